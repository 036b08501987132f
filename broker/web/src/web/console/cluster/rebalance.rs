//! Planning and starting a single rebalance. Unlike automatic balancing, it also moves the
//! partitions that users have placed.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_wire::v1;
use maud::{Html, html};

use super::balance;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::Column::Text;
use crate::web::console::ui::form::{Confirmation, confirm};
use crate::web::console::ui::text::{count, number};
use crate::web::console::{PageResult, command, head, redirect, table};
use crate::web::http_error::HttpError;

/// The limit on the moves that the table lists.
const ROWS_MAX: usize = 200;

pub(in crate::web) async fn show(State(web): State<Arc<Web>>, caller: Caller) -> PageResult {
    let moves = web.service.cluster().rebalance(&caller.principal, false).await?.moves;
    let main = html! {
        p.crumbs { a href="/nodes" { "Nodes" } }
        h1 { "Rebalance" }
        (plan(&moves))
    };
    Ok(web.page(&caller, "/nodes", "Rebalance", main))
}

fn plan(moves: &[v1::PlannedMove]) -> Html {
    if moves.is_empty() {
        return html! { p.notice.good role="status" { "The nodes that are up are balanced. There is nothing to move." } };
    }
    let changed = count(i64::try_from(moves.len()).unwrap_or(i64::MAX), "partition");
    let copied =
        moves.iter().filter(|it| it.to_node_ids.iter().any(|to| !it.from_node_ids.contains(to)));
    html! {
        (confirm(&Confirmation {
            effect: html! {
                "A rebalance changes " strong { (changed) } ". It copies " (number(copied.count()))
                " of them to other nodes, and gives the rest another preferred leader. Unlike automatic balancing, it "
                "also moves partitions that users have placed. Clients keep working meanwhile."
            },
            is_destructive: false,
            action: "/rebalance",
            fields: &[],
            button: "Start rebalance",
            cancel: "/nodes",
        }))
        (command("broker-cli cluster rebalance --execute"))
        (table("Moves", html! { table {
            (head(&[Text("Partition"), Text("From nodes"), Text("To nodes")]))
            tbody { @for planned in moves.iter().take(ROWS_MAX) { tr { (balance::move_cells(planned)) } } }
        } }))
        @if moves.len() > ROWS_MAX { p.none { "and " (number(moves.len() - ROWS_MAX)) " more" } }
    }
}

pub(in crate::web) async fn start(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.read_form(request, &[]).await?;
    let started = web.service.cluster().rebalance(&caller.principal, true).await?.started;
    Ok(redirect(if started > 0 { "/nodes?done=started" } else { "/rebalance" }))
}
