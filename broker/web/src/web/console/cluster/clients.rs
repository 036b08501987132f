//! The list of clients that are connected to any node.

use std::sync::Arc;

use axum::extract::{Request, State};
use maud::{Html, html};

use super::nodes;
use crate::service::{ClientStatistics, Statistics};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::form::Form;
use crate::web::console::ui::text::{count, number, timestamp, url_encode};
use crate::web::console::{PageResult, head, pages, select_page, table};
use crate::web::parameters::Parameters;

const CLIENTS_PER_PAGE: usize = 50;

/// The number of clients, marked if some nodes did not report all of theirs.
pub(in crate::web) fn total(statistics: &Statistics) -> String {
    let is_complete = statistics.silent_nodes.is_empty() && !statistics.has_unlisted_clients;
    format!("{}{}", if is_complete { "" } else { "at least " }, number(statistics.clients.len()))
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let parameters = Parameters::read(query(request.uri()), &["q", "page"])?;
    let filter = parameters.non_empty("q").unwrap_or_default().to_lowercase();
    let statistics = web.service.monitoring().statistics(&caller.principal).await;
    let is_match = |it: &&ClientStatistics| {
        let texts = [&it.client_id, &it.user, &it.host, &it.protocol];
        filter.is_empty() || texts.iter().any(|text| text.to_lowercase().contains(&filter))
    };
    let found: Vec<&ClientStatistics> = statistics.clients.iter().filter(is_match).collect();
    let (page, page_count) = select_page(&parameters, found.len(), CLIENTS_PER_PAGE)?;
    let shown = found.chunks(CLIENTS_PER_PAGE).nth(page - 1).unwrap_or_default();
    let form = Form::submitted(&parameters, None);
    let main = html! {
        h1 { "Connected clients" }
        form.filter method="get" action="/clients" role="search" {
            (form.text("q", "Client ID, user, address or protocol contains").search())
            button { "Search" }
        }
        div id="clients" data-refresh {
            @if !statistics.silent_nodes.is_empty() {
                p.notice.busy { "The clients of " (nodes::names(&statistics.silent_nodes)) " are unknown." }
            }
            @if statistics.has_unlisted_clients {
                p.notice.busy { "Some clients are missing, because a node has more than it can list." }
            }
            p {
                (count(i64::try_from(found.len()).unwrap_or(i64::MAX), "client"))
                @if statistics.nodes.is_none() { " of your own user" }
            }
            (table("Connected clients", rows(shown)))
            (pages(page, page_count, |page| format!("/clients?q={}&page={page}", url_encode(&filter))))
        }
    };
    Ok(web.page(&caller, "/clients", "Connected clients", main))
}

fn rows(clients: &[&ClientStatistics]) -> Html {
    let or_none = |text: &str, absent: &str| {
        html! { @if text.is_empty() { span.none { (absent) } } @else { (text) } }
    };
    html! {
        table.stack {
            (head(&[
                Text("Client ID"), Text("User"), Text("Address"), Text("Protocol"),
                Number("Connections"), Text("Connected to"), Text("Since"),
            ]))
            tbody {
                @for it in clients {
                    tr {
                        th scope="row" { (or_none(&it.client_id, "no ID")) }
                        td data-label="User" { (or_none(&it.user, "anonymous")) }
                        td data-label="Address" { (it.host) }
                        td data-label="Protocol" { (it.protocol) }
                        td.number data-label="Connections" { (number(it.connections)) }
                        td data-label="Connected to" { (nodes::names(&it.nodes)) }
                        td.time data-label="Since" { (timestamp(it.connected_at_ms / 1_000 * 1_000)) }
                    }
                }
                @if clients.is_empty() { tr { td colspan="7" { "No clients found." } } }
            }
        }
    }
}
