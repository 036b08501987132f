//! The tables of `queue list`, `describe`, `stuck` and `messages`.

use highwater_client::escape;
use highwater_client::queue::QueueState;
use highwater_client::shell;
use highwater_client::views::queue::{
    BrowsedMessageView, CountsView, QueuePartitionView, StuckMessageView,
};

use crate::output::{self, human_duration_ms, or_dash, or_unknown, table};
use crate::position::Timestamp;
use crate::views::{
    AgedView, HeldPartitionView, QueueDescriptionView, QueueListView, preview_cell,
};

pub(super) fn list(queues: &[QueueListView]) -> String {
    let row = |QueueListView { queue, state, counts }: &QueueListView| {
        let CountsView {
            ready,
            in_flight,
            delayed,
            stuck,
            dropped,
            expired,
            waiting_dead_letters,
            ..
        } = *counts;
        let counts = [ready, in_flight, delayed, stuck, dropped, expired, waiting_dead_letters]
            .map(or_unknown);
        let names = [queue.name.clone(), queue.topic.clone()];
        names.into_iter().chain(counts).chain([(*state).to_owned()])
    };
    let headings = [
        "queue",
        "topic",
        "ready",
        "in flight",
        "delayed",
        "stuck",
        "dropped",
        "expired",
        "dead letters",
        "state",
    ];
    table(&headings, queues.iter().map(row))
}

pub(super) fn description(view: &QueueDescriptionView) -> String {
    let QueueDescriptionView { queue, partitions, workers } = view;
    let deleted = if queue.topic_deleted { " (deleted)" } else { "" };
    let mut text =
        format!("queue  {}\ntopic  {}{deleted}\n", escape::line(&queue.name), queue.topic);
    if !partitions.is_empty() {
        let headings = [
            "partition",
            "ready",
            "in flight",
            "delayed",
            "stuck",
            "acknowledged",
            "expired",
            "dead letters",
            "state",
        ];
        text +=
            &format!("\n{}", table(&headings, partitions.iter().map(|it| partition_row(&it.view))));
    }
    let notes: String = partitions.iter().flat_map(notes).collect();
    if !notes.is_empty() {
        text += &format!("\n{notes}{}", advice(view));
    }
    if !workers.is_empty() {
        let rows = workers.iter().map(|worker| [worker.name.clone(), worker.in_flight.to_string()]);
        text += &format!("\n{}", table(&["worker", "in flight"], rows));
    }
    let settings = queue
        .config
        .iter()
        .map(|(key, value)| [key.clone(), or_dash(Some(value).filter(|it| !it.is_empty()))]);
    text + "\n" + &table(&["setting", "value"], settings)
}

/// Names the commands that show more about the notes.
fn advice(view: &QueueDescriptionView) -> String {
    let command = |command: &str| shell::command(command, &view.queue.name, "");
    let any =
        |test: fn(&QueuePartitionView) -> bool| view.partitions.iter().any(|it| test(&it.view));
    let mut text = String::new();
    if any(is_blocked_by_transaction) {
        text += "To list the open transactions: broker-cli transaction list --open\n";
    }
    if any(|it| it.counts.stuck.max(it.counts.dead_lettering) > Some(0))
        || any(|it| it.blocking_offset.is_some() && !is_blocked_by_transaction(it))
    {
        text += &format!("To list the unfinished events: {}\n", command("broker-cli queue stuck"));
    }
    if any(|it| it.counts.waiting_dead_letters > Some(0)) {
        text += &format!(
            "To list the waiting dead letters: {}\n",
            command("broker-cli queue dead-letters")
        );
    }
    text
}

pub(super) fn is_blocked_by_transaction(view: &QueuePartitionView) -> bool {
    view.state == QueueState::BlockedByTransaction.as_str()
}

fn partition_row(view: &QueuePartitionView) -> Vec<String> {
    let CountsView {
        ready,
        in_flight,
        delayed,
        stuck,
        acknowledged,
        expired,
        waiting_dead_letters,
        ..
    } = view.counts;
    let counts = [ready, in_flight, delayed, stuck, acknowledged, expired, waiting_dead_letters];
    let state = match view.delayed_until_ms.filter(|_| view.state == QueueState::Delayed.as_str()) {
        Some(until_ms) => format!("{} {}", view.state, Timestamp(until_ms)),
        None => view.state.to_owned(),
    };
    [view.partition.to_string()].into_iter().chain(counts.map(or_unknown)).chain([state]).collect()
}

/// Returns a line for each finding that has no column.
fn notes(HeldPartitionView { view, held_by }: &HeldPartitionView) -> Vec<String> {
    let positive = |count: Option<u64>| count.filter(|count| *count > 0);
    let findings = [
        view.blocking_offset.map(|offset| match held_by {
            Some(transaction) => transaction.to_string(),
            None => format!("is held back by offset {offset}"),
        }),
        positive(view.counts.stuck)
            .map(|count| format!("has {}", output::count(count, "stuck event"))),
        positive(view.counts.dead_lettering).map(|count| {
            format!("is copying {} to the dead-letter topic", output::count(count, "event"))
        }),
        positive(view.counts.dropped)
            .map(|count| format!("has dropped {}", output::count(count, "failed event"))),
        positive(view.counts.dead_lettered)
            .map(|count| format!("has written {} so far", output::count(count, "dead letter"))),
        positive(view.counts.purged)
            .map(|count| format!("has had {} purged", output::count(count, "event"))),
        positive(view.counts.filtered)
            .map(|count| format!("has filtered out {}", output::count(count, "event"))),
        positive(view.counts.unexamined).map(|count| {
            format!(
                "counts {} as ready that it has not examined yet",
                output::count(count, "event")
            )
        }),
    ];
    let line = |finding| format!("Partition {} {finding}.\n", view.partition);
    findings.into_iter().flatten().map(line).collect()
}

const MESSAGE_HEADINGS: [&str; 8] =
    ["partition", "offset", "key", "state", "deliveries", "age", "worker", "reason"];

fn message_row(message: &StuckMessageView, age_ms: Option<u64>) -> [String; 8] {
    [
        message.partition.to_string(),
        message.offset.to_string(),
        or_dash(message.key.as_ref()),
        message.state.to_owned(),
        message.delivery_count.to_string(),
        or_unknown(age_ms.map(human_duration_ms)),
        or_dash(message.worker.as_ref()),
        or_dash(message.reason.as_ref()),
    ]
}

pub(super) fn stuck(messages: &[AgedView<StuckMessageView>]) -> String {
    table(&MESSAGE_HEADINGS, messages.iter().map(|aged| message_row(&aged.view, aged.age_ms)))
}

pub(super) fn browsed(messages: &[AgedView<BrowsedMessageView>]) -> String {
    let row = |AgedView { view, age_ms }: &AgedView<BrowsedMessageView>| {
        message_row(&view.message, *age_ms).into_iter().chain([preview_cell(&view.preview)])
    };
    table(&[&MESSAGE_HEADINGS[..], &["value"]].concat(), messages.iter().map(row))
}
