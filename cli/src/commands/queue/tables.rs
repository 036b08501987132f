//! The tables of `queue list`, `queue describe` and `queue stuck`.

use highwater_client::escape;
use highwater_client::queue::QueueState;

use crate::output::{human_duration_ms, or_dash, or_unknown, table};
use crate::position::Timestamp;
use crate::shell::quote;
use crate::views::{
    CountsView, QueueDescriptionView, QueueListView, QueuePartitionView, StuckView, Text,
};

pub(super) fn list(queues: &[QueueListView]) -> String {
    let row = |QueueListView { queue, state, counts }: &QueueListView| {
        let CountsView { ready, in_flight, delayed, stuck, dead_lettered, .. } = *counts;
        let counts = [ready, in_flight, delayed, stuck, dead_lettered].map(or_unknown);
        let names = [queue.name.clone(), queue.topic.clone()];
        names.into_iter().chain(counts).chain([(*state).to_owned()])
    };
    let headings =
        ["queue", "topic", "ready", "in flight", "delayed", "stuck", "dead letters", "state"];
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
        text += &format!("\n{}", table(&headings, partitions.iter().map(partition_row)));
    }
    let notes: String = partitions.iter().flat_map(notes).collect();
    if !notes.is_empty() {
        let command = format!("broker-cli queue stuck {}", quote(&queue.name));
        text += &format!("\n{notes}To list the unfinished messages: {command}\n");
    }
    if !workers.is_empty() {
        let rows = workers.iter().map(|worker| [worker.name.clone(), worker.in_flight.to_string()]);
        text += &format!("\n{}", table(&["worker", "in flight"], rows));
    }
    let settings = queue.config.iter().map(|(key, value)| [key.clone(), value.clone()]);
    text + "\n" + &table(&["setting", "value"], settings)
}

fn partition_row(view: &QueuePartitionView) -> Vec<String> {
    let CountsView {
        ready, in_flight, delayed, stuck, acknowledged, expired, dead_lettered, ..
    } = view.counts;
    let counts = [ready, in_flight, delayed, stuck, acknowledged, expired, dead_lettered];
    let state = match view.delayed_until_ms.filter(|_| view.state == QueueState::Delayed.as_str()) {
        Some(until_ms) => format!("{} {}", view.state, Timestamp(until_ms)),
        None => view.state.to_owned(),
    };
    [view.partition.to_string()].into_iter().chain(counts.map(or_unknown)).chain([state]).collect()
}

/// Returns a line for each finding that has no column.
fn notes(view: &QueuePartitionView) -> Vec<String> {
    let positive = |count: Option<u64>| count.filter(|count| *count > 0);
    let findings = [
        view.blocking_offset.map(|offset| format!("is held back by offset {offset}")),
        positive(view.counts.stuck).map(|count| format!("has {count} stuck message(s)")),
        positive(view.counts.dead_lettering)
            .map(|count| format!("is copying {count} message(s) to the dead-letter topic")),
        positive(view.counts.dropped).map(|count| format!("has dropped {count} failed message(s)")),
    ];
    let line = |finding| format!("Partition {} {finding}.\n", view.partition);
    findings.into_iter().flatten().map(line).collect()
}

pub(super) fn stuck(messages: &[StuckView]) -> String {
    let row = |message: &StuckView| {
        let key = message.key.as_ref().map(|key| match key {
            Text::Utf8(text) => text.clone(),
            Text::Binary { base64 } => format!("base64:{base64}"),
        });
        [
            message.partition.to_string(),
            message.offset.to_string(),
            or_dash(key),
            message.state.to_owned(),
            message.delivery_count.to_string(),
            or_unknown(message.age_ms.map(human_duration_ms)),
            or_dash(message.worker.as_ref()),
            or_dash(message.reason.as_ref()),
        ]
    };
    let headings = ["partition", "offset", "key", "state", "deliveries", "age", "worker", "reason"];
    table(&headings, messages.iter().map(row))
}
