//! The page of one queue: why it is or is not delivering, and which messages hold it back.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use highwater_wire::v1::{self, QueueMessageState, QueuePartitionState};
use maud::{Html, html};

use super::frame::{self, amount, button};
use super::messages::{age, message_table};
use super::queue_changes::OUTCOMES;
use super::states;
use crate::service::{
    CHUNK_BYTES_DEFAULT, CallError, HISTORY_INTERVAL, History, Measure, SchemaDecoder, Subject,
    queue_status,
};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::{Number, Text};
use crate::web::console::events::held_back;
use crate::web::console::ui::chart::{Chart, Series};
use crate::web::console::ui::text::{UNKNOWN, number, partial_sum, rounded, timestamp};
use crate::web::console::ui::{parts, paths, rates};
use crate::web::console::{PageResult, done, head, table};

/// The most rows in each table. Those that need attention come first.
const ROWS_MAX: usize = 50;
/// The most messages on this page. Their own tab lists all.
const MESSAGES_MAX: usize = 10;
const TRANSACTIONS_MAX: usize = 5;

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    let outcome = done(&uri, &OUTCOMES)?;
    let request = v1::DescribeQueueRequest { name: name.clone() };
    let described = web.service.queues().describe(&caller.principal, request).await?;
    let status = queue_status(&described);
    let (summary, outcomes) =
        (status.summary.unwrap_or_default(), status.outcomes.unwrap_or_default());
    let v1::QueueServiceGetResponse { queue, partitions, workers } =
        described.description.unwrap_or_default();
    let queue = queue.unwrap_or_default();
    let state =
        html! { p { (states::of_queue(&summary, &outcomes)) " " (states::explanation(&summary)) } };
    if queue.is_topic_deleted {
        return Ok(frame::tab(&web, &caller, &queue, "Overview", state));
    }
    let transactions = blocking_transactions(&web, &caller, &queue.topic, &partitions).await;
    let (messages, history, stall) = tokio::join!(
        unfinished(&web, &caller, &queue),
        web.service.monitoring().history(&caller.principal, Subject::Queue(&name)),
        web.service.queues().explain_stall(&caller.principal, &name),
    );
    let (messages, history, counts) = (messages?, history?, summary.counts.unwrap_or_default());
    let sum =
        |count: u64| html! { (partial_sum(count, summary.partitions_missing as usize, number)) };
    let oldest_ms = partitions.iter().filter_map(|it| it.oldest_timestamp_ms).min();
    let filter = frame::setting(&queue, "filter");
    let content = html! {
        (outcome)
        div id="queue" data-refresh {
            @if let Some(stall) = stall { p.notice.bad { "This queue " (stall) "." } } @else { (state) }
            (transactions)
            (failures(&name, &counts, &outcomes, frame::may_change(&web, &caller, &queue)))
            dl.facts {
                div { dt { "Ready" } dd { (sum(counts.ready)) } }
                div { dt { "In flight" } dd { (sum(counts.in_flight)) } }
                div { dt { "Delayed" } dd { (sum(counts.delayed)) } }
                div { dt { "Stuck" } dd { (sum(counts.stuck)) } }
                div { dt { "Dead letters" } dd { (outcomes.waiting_letters.map_or_else(|| UNKNOWN.to_owned(), number)) } }
                div { dt { "Oldest event" } dd { (age(oldest_ms, web.service.clock.wall_ms())) } }
            }
            @if outcomes.unexamined > 0 {
                p.none { "Ready includes " (amount(outcomes.unexamined, "event")) " that the queue has not examined yet." }
            }
            (charts(&history))
            h2 { "Details" }
            (parts::properties(&[
                ("Topic", html! { a href=(paths::topic(&queue.topic, "")) { (queue.topic) } }),
                ("Filter", html! { @if filter.is_empty() { "none" } @else { code { (filter) } } }),
                ("Order", html! { (frame::setting(&queue, "order")) }),
                ("Acknowledged", sum(outcomes.succeeded)),
                ("Dead-lettered", sum(counts.dead_lettered)),
                ("Dropped", sum(counts.dropped)),
                ("Purged", sum(outcomes.purged)),
                ("Filtered out", sum(outcomes.filtered)),
                ("Expired", sum(counts.expired)),
            ]))
            @if !messages.is_empty() {
                h2 { "Delivered but not finished" }
                (message_table(&web, &caller, &queue, &messages))
                @if messages.len() == MESSAGES_MAX { p { a href=(paths::queue(&name, "/messages")) { "All unfinished events" } } }
            }
            h2 { "Workers" }
            (worker_table(&workers))
            h2 { "Partitions" }
            (partition_table(&queue, partitions.into_iter().zip(described.outcomes).collect()))
        }
    };
    Ok(frame::tab(&web, &caller, &queue, "Overview", content))
}

async fn blocking_transactions(
    web: &Web,
    caller: &Caller,
    topic: &str,
    partitions: &[v1::QueuePartition],
) -> Html {
    if !partitions.iter().any(|it| it.state() == QueuePartitionState::BlockedByTransaction) {
        return html! {};
    }
    // The caller may see the queue without seeing its topic.
    let holds = web.service.groups().holds(&caller.principal, topic, None).await;
    html! {
        @for hold in holds.iter().flatten().take(TRANSACTIONS_MAX) {
            p.notice.busy { "Partition " (hold.partition) " is blocked. " (held_back::explanation(&hold.transaction)) }
        }
    }
}

fn charts(history: &History) -> Html {
    let chart = |title, format: fn(f64) -> String, measures: [(&'static str, Measure); 3]| {
        let series = measures.map(|(name, measure)| Series::new(name, history.series(measure)));
        Chart { title, interval: HISTORY_INTERVAL, format, series: series.into() }
    };
    let depth = [
        ("Unfinished", Measure::Unfinished),
        ("Ready", Measure::Ready),
        ("In flight", Measure::InFlight),
    ];
    let flow = [
        ("Published", Measure::Published),
        ("Acknowledged", Measure::Consumed),
        ("Failed", Measure::Failed),
    ];
    html! {
        div.panels { (chart("Depth", rounded, depth)) (chart("Rates", rates::per_second, flow)) }
        @if let Some(caveat) = &history.caveat { p.none { (caveat) } }
    }
}

/// Returns the first unfinished messages: the stuck ones, then those that failed, then the rest.
async fn unfinished(
    web: &Web,
    caller: &Caller,
    queue: &v1::Queue,
) -> Result<Vec<v1::BrowsedMessage>, CallError> {
    use QueueMessageState::{DeadLettering, Delayed, InFlight, Ready, Stuck};
    let list = |states: &[QueueMessageState]| {
        let request = v1::QueueServiceListStuckRequest {
            queue: queue.name.clone(),
            states: states.iter().copied().map(i32::from).collect(),
            count_max: u32::try_from(MESSAGES_MAX).unwrap_or(u32::MAX),
            ..Default::default()
        };
        web.service.queues().list_stuck(&caller.principal, request)
    };
    let lists = [list(&[Stuck]), list(&[DeadLettering, Delayed, Ready]), list(&[InFlight])];
    let mut messages = Vec::new();
    for page in futures::future::join_all(lists).await {
        messages.extend(page?.messages);
    }
    messages.truncate(MESSAGES_MAX);
    decode_keys(web, caller, &queue.topic, &mut messages).await;
    Ok(messages
        .into_iter()
        .map(|it| v1::BrowsedMessage { message: Some(it), value: None })
        .collect())
}

/// Replaces the keys that have a schema with their decoded form.
async fn decode_keys(
    web: &Web,
    caller: &Caller,
    topic: &str,
    messages: &mut [v1::UnfinishedMessage],
) {
    let mut records: VecDeque<_> = messages
        .iter()
        .map(|it| v1::FetchedRecord { key: it.key.clone(), ..Default::default() })
        .collect();
    let (principal, decoder) = (&caller.principal, SchemaDecoder::default());
    let chunk = web.service.schemas().decode_chunk(
        principal,
        &decoder,
        topic,
        &mut records,
        CHUNK_BYTES_DEFAULT,
    );
    // The page must not fail with its keys, because the user needs it to diagnose an outage.
    let Ok(chunk) = chunk.await else { return };
    for (message, record) in messages.iter_mut().zip(&chunk.records) {
        message.key = record.readable_key().map(|key| key.into_owned().into());
    }
}

/// Renders the failures that an operator should act on.
fn failures(
    name: &str,
    counts: &v1::QueueCounts,
    outcomes: &v1::QueueOutcomes,
    may_change: bool,
) -> Html {
    html! {
        @if counts.stuck > 0 {
            div.notice.bad {
                p {
                    "Stuck events: " (number(counts.stuck)) ". They have failed, and no dead-letter topic has taken them. "
                    "They stay until you retry or skip them."
                }
                @if may_change { (button(name, "retry", None, "Retry all stuck")) }
            }
        }
        @if let Some(waiting) = outcomes.waiting_letters.filter(|it| *it > 0) {
            p.notice.busy {
                a href=(paths::queue(name, "/dead-letters")) { (amount(waiting, "dead letter")) } " waiting to be redriven or dismissed."
            }
        }
        @if counts.expired > 0 {
            p.notice { "Events that were deleted before they were finished: " (number(counts.expired)) "." }
        }
    }
}

fn worker_table(workers: &[v1::QueueWorker]) -> Html {
    let rows = html! {
        table {
            (head(&[Text("Worker"), Number("In flight")]))
            tbody {
                @for it in workers.iter().take(ROWS_MAX) {
                    tr { th scope="row" { (it.name) } td.number { (number(it.in_flight)) } }
                }
            }
        }
    };
    html! {
        @if workers.is_empty() { p.none { "No worker has a stream or holds an event." } }
        @else { (table("Workers", rows)) }
        (omitted(workers.len()))
    }
}

fn partition_table(
    queue: &v1::Queue,
    mut partitions: Vec<(v1::QueuePartition, v1::QueueOutcomes)>,
) -> Html {
    use QueuePartitionState::{CaughtUp, Flowing, LeaderMissing};
    if partitions.len() > ROWS_MAX {
        partitions.sort_by_key(|(it, _)| matches!(it.state(), CaughtUp | Flowing));
    }
    let rows = html! {
        table.stack {
            (head(&[
                Text("Partition"), Text("State"), Number("Ready"), Number("In flight"),
                Number("Delayed"), Number("Stuck"), Number("Acknowledged"), Text("Held back by"),
            ]))
            tbody {
                @for (it, outcomes) in partitions.iter().take(ROWS_MAX) {
                    @let counts = it.counts.unwrap_or_default();
                    @let known = |count: u64| if it.state() == LeaderMissing { UNKNOWN.to_owned() } else { number(count) };
                    tr {
                        th scope="row" { (it.partition) }
                        td data-label="State" {
                            (states::of_partition(it.state()))
                            @if let Some(until_ms) = it.delayed_until_ms.filter(|_| it.state() == QueuePartitionState::Delayed) {
                                " until " (timestamp(until_ms))
                            }
                        }
                        td.number data-label="Ready" { (known(counts.ready)) }
                        td.number data-label="In flight" { (known(counts.in_flight)) }
                        td.number data-label="Delayed" { (known(counts.delayed)) }
                        td.number data-label="Stuck" { (known(counts.stuck)) }
                        td.number data-label="Acknowledged" { (known(outcomes.succeeded)) }
                        td data-label="Held back by" {
                            @if let Some(offset) = it.blocking_offset {
                                a href=(paths::event(&queue.topic, it.partition, offset)) { "offset " (offset) }
                            }
                        }
                    }
                }
            }
        }
    };
    html! { (table("Partitions", rows)) (omitted(partitions.len())) }
}

fn omitted(rows: usize) -> Html {
    html! {
        @if rows > ROWS_MAX {
            p.none { (number(rows - ROWS_MAX)) " more; " code { "broker-cli queue describe" } " lists them." }
        }
    }
}
