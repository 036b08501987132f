//! The list of transactions: the oldest open ones, and then every name in use.
//!
//! A cluster can hold hundreds of thousands of names. Pages therefore continue after a name, and
//! nothing counts them all.

use std::sync::Arc;

use axum::extract::{Request, State};
use highwater_wire::v1;
use highwater_wire::views::transaction::transaction_state;
use maud::{Html, html};

use super::transaction::{open_for, path, timeout};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::form::Form;
use crate::web::console::ui::text::{number, url_encode};
use crate::web::console::{PageResult, head, table};
use crate::web::parameters::Parameters;

const NAMES_PER_PAGE: u32 = 25;
/// The most open transactions that the first page lists.
const OPEN_MAX: usize = 25;

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let parameters = Parameters::read(query(request.uri()), &["q", "after"])?;
    let prefix = parameters.non_empty("q").unwrap_or_default();
    let after = parameters.text("after").unwrap_or_default();
    let request = v1::TransactionServiceListRequest {
        prefix: prefix.to_owned(),
        after: after.to_owned(),
        count_max: NAMES_PER_PAGE,
        ..Default::default()
    };
    let page = web.service.transactions().list(&caller.principal, request, None).await?;
    let open = match after {
        "" => Some(web.service.transactions().oldest(&caller.principal, prefix, OPEN_MAX).await?),
        _ => None,
    };
    let first_page = format!("/transactions?q={}", url_encode(prefix));
    let last = page.transactions.last().filter(|_| page.has_more);
    let form = Form::submitted(&parameters, None);
    let main = html! {
        h1 { "Transactions" }
        form.filter method="get" action="/transactions" role="search" {
            (form.text("q", "Name begins with").search())
            button { "Search" }
        }
        @if let Some(open) = &open {
            section id="open" data-refresh {
                h2 { "Open" }
                @if open.is_empty() { p.none { "No transaction is open." } } @else {
                    p {
                        "Readers of their partitions wait until these end. "
                        @if open.len() == OPEN_MAX { "The " (OPEN_MAX) " oldest are shown." } @else { "The oldest is first." }
                    }
                    (table("Open transactions", rows(open)))
                }
            }
        }
        section id="names" data-refresh {
            h2 { "All names" }
            @if page.transactions.is_empty() {
                p.none { "No names found. A name is listed once a transactional producer has used it." }
            } @else {
                (table("All transaction names", rows(&page.transactions)))
            }
            @if last.is_some() || !after.is_empty() {
                nav.pages aria-label="Pages" {
                    @if !after.is_empty() { a href=(first_page) { "First" } }
                    @if let Some(last) = last {
                        a rel="next" href={ (first_page) "&after=" (url_encode(&last.name)) } { "Next" }
                    }
                }
            }
        }
    };
    Ok(web.page(&caller, "/transactions", "Transactions", main))
}

fn rows(transactions: &[v1::TransactionDescription]) -> Html {
    html! {
        table.stack {
            (head(&[
                Text("Name"), Text("State"), Number("Open for"), Number("Timeout"),
                Number("Partitions"), Number("Producer ID"),
            ]))
            tbody {
                @for it in transactions {
                    tr {
                        th scope="row" { a href=(path(&it.name, "")) { (it.name) } }
                        td.unbroken data-label="State" { (transaction_state(it.state())) }
                        td.number data-label="Open for" { (open_for(it)) }
                        td.number data-label="Timeout" { (timeout(it)) }
                        td.number data-label="Partitions" { (number(it.partition_count)) }
                        td.number data-label="Producer ID" { (it.producer.unwrap_or_default().id) }
                    }
                }
            }
        }
    }
}
