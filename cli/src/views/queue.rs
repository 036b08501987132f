//! The JSON views of `queue` and `consume --queue`.

use std::collections::BTreeMap;

use highwater_client::dead_letters::Letter;
use highwater_client::queue::{
    Queue, QueueDescription, QueueListing, QueueMessage, QueuePartition, UnfinishedMessage,
    ValuePreview,
};
use highwater_client::views::queue::{
    BrowsedMessageView, CountsView, DeadLetterView, PreviewView, QueuePartitionView,
    QueueWorkerView, StuckMessageView,
};
use highwater_client::views::record::Text;
use serde::Serialize;

use super::{BlockingView, RecordView};
use crate::output::or_dash;

/// The most characters of a value in a table.
const CELL_CHARS_MAX: usize = 60;

#[derive(Debug, Serialize)]
pub(crate) struct QueueView {
    pub(crate) name: String,
    pub(crate) topic: String,
    pub(crate) topic_deleted: bool,
    /// Every setting, including defaults.
    pub(crate) config: BTreeMap<String, String>,
}

impl From<Queue> for QueueView {
    fn from(Queue { name, topic, is_topic_deleted, settings, .. }: Queue) -> Self {
        Self { name, topic, topic_deleted: is_topic_deleted, config: settings }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct QueueListView {
    #[serde(flatten)]
    pub(crate) queue: QueueView,
    pub(crate) state: &'static str,
    #[serde(flatten)]
    pub(crate) counts: CountsView,
}

impl From<QueueListing> for QueueListView {
    fn from(listing: QueueListing) -> Self {
        let QueueListing { queue, state, counts, waiting_dead_letters, .. } = listing;
        let state = if queue.is_topic_deleted { "topic deleted" } else { state.as_str() };
        Self { queue: queue.into(), state, counts: CountsView::new(counts, waiting_dead_letters) }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct QueueDescriptionView {
    #[serde(flatten)]
    pub(crate) queue: QueueView,
    pub(crate) partitions: Vec<HeldPartitionView>,
    pub(crate) workers: Vec<QueueWorkerView>,
}

impl From<QueueDescription> for QueueDescriptionView {
    fn from(QueueDescription { queue, partitions, workers, .. }: QueueDescription) -> Self {
        let workers = workers.into_iter();
        Self {
            queue: queue.into(),
            partitions: partitions.into_iter().map(Into::into).collect(),
            workers: workers
                .map(|it| QueueWorkerView { name: it.name, in_flight: it.in_flight })
                .collect(),
        }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct HeldPartitionView {
    #[serde(flatten)]
    pub(crate) view: QueuePartitionView,
    /// The open transaction at `blocking_offset`.
    pub(crate) held_by: Option<BlockingView>,
}

impl From<QueuePartition> for HeldPartitionView {
    fn from(partition: QueuePartition) -> Self {
        let counts = CountsView::new(partition.counts, partition.waiting_dead_letters);
        Self { view: QueuePartitionView::new(&partition.details, counts), held_by: None }
    }
}

/// A message with the time since its event's timestamp.
#[derive(Debug, Serialize)]
pub(crate) struct AgedView<T> {
    #[serde(flatten)]
    pub(crate) view: T,
    pub(crate) age_ms: Option<u64>,
}

pub(crate) fn stuck_message(message: UnfinishedMessage, now_ms: i64) -> AgedView<StuckMessageView> {
    let view = StuckMessageView {
        partition: message.partition,
        offset: message.offset,
        state: message.state.as_str(),
        key: message.key.map(Text::from),
        delivery_count: message.delivery_count,
        reason: message.reason,
        worker: message.worker,
        until_ms: message.until_ms,
    };
    let age_ms = |at: i64| u64::try_from(now_ms.saturating_sub(at)).unwrap_or(0);
    AgedView { view, age_ms: message.timestamp_ms.map(age_ms) }
}

pub(crate) fn browsed_message(
    message: UnfinishedMessage,
    value: Option<ValuePreview>,
    now_ms: i64,
) -> AgedView<BrowsedMessageView> {
    let timestamp_ms = message.timestamp_ms;
    let AgedView { view: message, age_ms } = stuck_message(message, now_ms);
    AgedView { view: BrowsedMessageView { message, timestamp_ms, preview: preview(value) }, age_ms }
}

pub(crate) fn dead_letter(letter: Letter) -> DeadLetterView {
    DeadLetterView {
        partition: letter.partition,
        offset: letter.offset,
        key: letter.key.map(Text::from),
        preview: preview(letter.value),
        timestamp_ms: letter.timestamp_ms,
        original_partition: letter.original.as_ref().map(|(_, partition, _)| *partition),
        original_offset: letter.original.as_ref().map(|(_, _, offset)| *offset),
        original_topic: letter.original.map(|(topic, ..)| topic),
        group: letter.group,
        attempts: letter.attempts,
        reason: letter.reason,
    }
}

fn preview(value: Option<ValuePreview>) -> PreviewView {
    value.map(|value| PreviewView::new(value.prefix, value.is_truncated)).unwrap_or_default()
}

pub(crate) fn preview_cell(preview: &PreviewView) -> String {
    let text = or_dash(preview.value.as_ref());
    match text.char_indices().nth(CELL_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct SeekView {
    pub(crate) partition: u32,
    pub(crate) offset: i64,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct RedriveView {
    pub(crate) reopened: u64,
    pub(crate) republished: u64,
    pub(crate) missing: u64,
    pub(crate) lost: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) dismissed: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) expired: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) rejected: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// One message, as `consume --queue` prints it.
#[derive(Debug, Serialize)]
pub(crate) struct MessageView<'a> {
    #[serde(flatten)]
    record: RecordView<'a>,
    delivery_count: u32,
}

impl<'a> MessageView<'a> {
    pub(crate) fn new(record: RecordView<'a>, message: &QueueMessage) -> Self {
        Self { record, delivery_count: message.delivery_count() }
    }
}
