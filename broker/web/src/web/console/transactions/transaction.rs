//! The page of one transaction name, and aborting its open transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use highwater_wire::shell;
use highwater_wire::v1::{self, TransactionState};
use highwater_wire::views::transaction::transaction_state;
use maud::{Html, html};

use crate::service::Action;
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::Text;
use crate::web::console::ui::form::{CONFIRMED, Confirmation, confirm};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{count, duration, timestamp, url_encode};
use crate::web::console::{PageResult, command, done, head, redirect, table};
use crate::web::http_error::HttpError;

const OUTCOMES: [(&str, &str); 2] = [
    ("aborted", "The transaction was aborted."),
    ("ended", "Nothing was aborted, because that transaction had already ended."),
];

/// Returns the path of a name's page, followed by `end`.
pub(in crate::web) fn path(name: &str, end: &str) -> String {
    format!("/transactions/{}{end}", url_encode(name))
}

/// Formats the transaction's age, or a dash if it is not open.
pub(in crate::web) fn open_for(transaction: &v1::TransactionDescription) -> String {
    let age = |ms: u64| duration(i64::try_from(ms).unwrap_or(i64::MAX));
    transaction.open_ms.map_or_else(|| "-".to_owned(), age)
}

pub(in crate::web) fn timeout(transaction: &v1::TransactionDescription) -> String {
    duration(transaction.timeout_ms.into())
}

/// Returns the start time of a transaction that can still be aborted.
fn abortable_since(transaction: &v1::TransactionDescription) -> Option<i64> {
    transaction.started_at_ms.filter(|_| transaction.state() == TransactionState::Ongoing)
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    let outcome = done(&uri, &OUTCOMES)?;
    let transaction = web.service.transactions().describe(&caller.principal, &name, None).await?;
    let producer = transaction.producer.unwrap_or_default();
    let may_abort = web.may(&caller, Action::AbortTransaction(&name));
    let main = html! {
        p.crumbs { a href="/transactions" { "Transactions" } }
        h1 { (name) }
        (outcome)
        div id="transaction" data-refresh {
            (summary(&transaction))
            dl.facts {
                div { dt { "State" } dd { (transaction_state(transaction.state())) } }
                div { dt { "Open for" } dd { (open_for(&transaction)) } }
                div { dt { "Timeout" } dd { (timeout(&transaction)) } }
                div { dt { "Producer ID" } dd { (producer.id) } }
                div { dt { "Epoch" } dd { (producer.epoch) } }
                div { dt { "Coordinator" } dd { "node " (transaction.coordinator_node_id) } }
            }
            @if may_abort && abortable_since(&transaction).is_some() {
                p { a.button.danger href=(path(&name, "/abort")) { "Abort…" } }
            }
            (partitions(&transaction))
        }
    };
    Ok(web.page(&caller, "/transactions", &name, main))
}

/// Explains what the state means for readers.
fn summary(transaction: &v1::TransactionDescription) -> Html {
    html! {
        p.notice.busy[transaction.started_at_ms.is_some()] {
            @if let Some(at) = transaction.started_at_ms { "The transaction began at " (timestamp(at)) ". " }
            @match transaction.state() {
                TransactionState::Ongoing => "Readers of its partitions wait until it is committed or aborted, or times out.",
                TransactionState::PrepareCommit => "It is committed. Readers of a partition wait until that partition has stored the outcome.",
                TransactionState::PrepareAbort => "It is aborted. Readers of a partition wait until that partition has stored the outcome.",
                TransactionState::CompleteCommit => "No transaction is open. The last one was committed.",
                TransactionState::CompleteAbort => "No transaction is open. The last one was aborted.",
                TransactionState::Empty | TransactionState::Unspecified => "No transaction is open.",
            }
        }
    }
}

fn partitions(transaction: &v1::TransactionDescription) -> Html {
    let mut by_topic: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for it in &transaction.partitions {
        by_topic.entry(&it.topic).or_default().push(it.partition.to_string());
    }
    let visible = u32::try_from(transaction.partitions.len()).unwrap_or(u32::MAX);
    let hidden = transaction.partition_count.saturating_sub(visible);
    let rows = html! {
        table {
            (head(&[Text("Topic"), Text("Partitions")]))
            tbody {
                @for (topic, numbers) in &by_topic {
                    tr {
                        th scope="row" { a href=(paths::topic(topic, "")) { (topic) } }
                        td { (numbers.join(", ")) }
                    }
                }
            }
        }
    };
    html! {
        @if transaction.partition_count > 0 { h2 { "Partitions" } }
        @if visible > 0 { (table("Partitions", rows)) }
        @if hidden > 0 { p.none { "In hidden or deleted topics: " (count(hidden.into(), "partition")) } }
    }
}

pub(in crate::web) async fn ask_to_abort(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
) -> Result<Response, HttpError> {
    let transaction = web.service.transactions().describe(&caller.principal, &name, None).await?;
    let Some(started_at_ms) = abortable_since(&transaction) else {
        return Ok(redirect(&path(&name, "?done=ended")));
    };
    let title = format!("Abort {name}?");
    let question = Confirmation {
        effect: html! {
            p {
                "This discards the events and offsets that the transaction has written to "
                strong { (count(transaction.partition_count.into(), "partition")) }
                ". It has been open for " (open_for(&transaction)) "."
            }
            p { "Its producer gets an error, and readers that wait for it continue." }
        },
        is_destructive: true,
        action: &path(&name, "/abort"),
        fields: &[(CONFIRMED, &started_at_ms.to_string())],
        button: "Abort transaction",
        cancel: &path(&name, ""),
    };
    let main = html! {
        p.crumbs { a href=(path(&name, "")) { (name) } }
        h1 { (title) }
        @if web.may(&caller, Action::AbortTransaction(&name)) {
            (confirm(&question))
            (command(&shell::command("broker-cli transaction abort", &name, "")))
        } @else {
            p.notice role="status" { "You may not abort this transaction here." }
        }
        (partitions(&transaction))
    };
    Ok(web.page(&caller, "/transactions", &title, main).into_response())
}

/// Aborts the transaction that the user saw, and never a later one of the same name.
pub(in crate::web) async fn abort(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let started_at_ms = web.read_form(request, &[CONFIRMED]).await?.number::<i64>(CONFIRMED)?;
    if started_at_ms.is_none() {
        return Ok(redirect(&path(&name, "/abort")));
    }
    let request =
        v1::TransactionServiceAbortRequest { name: name.clone(), producer: None, started_at_ms };
    let was_open =
        web.service.transactions().abort(&caller.principal, request, None).await?.was_open;
    Ok(redirect(&path(&name, if was_open { "?done=aborted" } else { "?done=ended" })))
}
