//! Queues' counts, workers, unfinished messages and dead letters.

use bytes::Bytes;
use serde::Serialize;

use super::non_empty;
use super::record::Text;
use crate::queue::{QueueCounts, message_state_name, state_name};
use crate::v1;

/// Numbers of messages, which are all `None` if a leader did not respond.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct CountsView {
    pub ready: Option<u64>,
    pub in_flight: Option<u64>,
    pub delayed: Option<u64>,
    pub dead_lettering: Option<u64>,
    pub stuck: Option<u64>,
    /// Finished without being dead-lettered, dropped or purged.
    pub acknowledged: Option<u64>,
    pub expired: Option<u64>,
    /// Copied to the dead-letter topic so far.
    pub dead_lettered: Option<u64>,
    /// Discarded by on_failure=drop so far.
    pub dropped: Option<u64>,
    /// Purged so far.
    pub purged: Option<u64>,
    /// Events that do not match the queue's filter.
    pub filtered: Option<u64>,
    /// Those of ready that the broker has not examined yet, and that may not be messages.
    pub unexamined: Option<u64>,
    /// Acknowledged, dead-lettered, dropped or purged, and not reopened since.
    pub finished: Option<u64>,
    /// Neither redriven, dismissed nor expired; null if unknown.
    pub waiting_dead_letters: Option<u64>,
}

impl CountsView {
    pub fn new(counts: Option<QueueCounts>, waiting_dead_letters: Option<u64>) -> Self {
        Self {
            ready: counts.map(|counts| counts.ready),
            in_flight: counts.map(|counts| counts.in_flight),
            delayed: counts.map(|counts| counts.delayed),
            dead_lettering: counts.map(|counts| counts.dead_lettering),
            stuck: counts.map(|counts| counts.stuck),
            acknowledged: counts.map(|counts| counts.succeeded),
            expired: counts.map(|counts| counts.expired),
            dead_lettered: counts.map(|counts| counts.dead_lettered),
            dropped: counts.map(|counts| counts.dropped),
            purged: counts.map(|counts| counts.purged),
            filtered: counts.map(|counts| counts.filtered),
            unexamined: counts.map(|counts| counts.unexamined),
            finished: counts.map(|counts| counts.acknowledged),
            waiting_dead_letters,
        }
    }
}

/// The counts and offsets are null if no leader responded.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct QueuePartitionView {
    pub partition: u32,
    /// Why it is or is not delivering: flowing, caught up, no workers, ...
    pub state: &'static str,
    #[serde(flatten)]
    pub counts: CountsView,
    pub leader: Option<u64>,
    /// Every message below this offset is finished, unless an operator has reopened it.
    pub ack_floor: Option<i64>,
    pub high_watermark: Option<i64>,
    /// The unfinished message that holds back others.
    pub blocking_offset: Option<i64>,
    pub delayed_until_ms: Option<i64>,
    pub oldest_timestamp_ms: Option<i64>,
}

impl QueuePartitionView {
    pub fn new(wire: &v1::QueuePartition, counts: CountsView) -> Self {
        let is_known = wire.state() != v1::QueuePartitionState::LeaderMissing;
        Self {
            partition: wire.partition,
            state: state_name(wire.state()),
            counts,
            leader: Some(wire.leader_node_id).filter(|id| *id != 0),
            ack_floor: is_known.then_some(wire.ack_floor),
            high_watermark: is_known.then_some(wire.high_watermark),
            blocking_offset: wire.blocking_offset,
            delayed_until_ms: wire.delayed_until_ms,
            oldest_timestamp_ms: wire.oldest_timestamp_ms,
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct QueueWorkerView {
    pub name: String,
    pub in_flight: u64,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct ChangedCountView {
    /// The number of messages whose state changed.
    pub count: u64,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct StuckMessageView {
    pub partition: u32,
    pub offset: i64,
    pub state: &'static str,
    /// The first 256 bytes. A string if the bytes are UTF-8, otherwise an object with `base64`;
    /// null if absent.
    pub key: Option<Text<'static>>,
    pub delivery_count: u32,
    pub reason: Option<String>,
    pub worker: Option<String>,
    /// When its lock or backoff ends.
    pub until_ms: Option<i64>,
}

impl From<v1::UnfinishedMessage> for StuckMessageView {
    fn from(wire: v1::UnfinishedMessage) -> Self {
        Self {
            partition: wire.partition,
            offset: wire.offset,
            state: message_state_name(wire.state()),
            key: wire.key.map(Text::from),
            delivery_count: wire.delivery_count,
            reason: non_empty(wire.reason),
            worker: non_empty(wire.worker),
            until_ms: wire.until_ms,
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct BrowsedMessageView {
    #[serde(flatten)]
    pub message: StuckMessageView,
    #[cfg_attr(feature = "json-schema", schemars(with = "i64"))]
    pub timestamp_ms: Option<i64>,
    #[serde(flatten)]
    pub preview: PreviewView,
}

impl From<v1::BrowsedMessage> for BrowsedMessageView {
    fn from(wire: v1::BrowsedMessage) -> Self {
        let message = wire.message.unwrap_or_default();
        let timestamp_ms = message.timestamp_ms;
        Self { message: message.into(), timestamp_ms, preview: preview(wire.value) }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct DeadLetterView {
    pub partition: u32,
    pub offset: i64,
    /// The first 256 bytes. A string if the bytes are UTF-8, otherwise an object with `base64`;
    /// null if absent.
    pub key: Option<Text<'static>>,
    #[serde(flatten)]
    pub preview: PreviewView,
    /// When it failed. A letter from before version 0.5.0 has its original's timestamp.
    pub timestamp_ms: i64,
    pub original_topic: Option<String>,
    pub original_partition: Option<u32>,
    pub original_offset: Option<i64>,
    /// The queue or consumer group.
    pub group: String,
    pub attempts: u32,
    pub reason: String,
}

impl From<v1::DeadLetter> for DeadLetterView {
    fn from(wire: v1::DeadLetter) -> Self {
        Self {
            partition: wire.partition,
            offset: wire.offset,
            key: wire.key.map(Text::from),
            preview: preview(wire.value),
            timestamp_ms: wire.timestamp_ms,
            original_topic: wire.original.map(|_| wire.original_topic),
            original_partition: wire.original.map(|original| original.partition),
            original_offset: wire.original.map(|original| original.offset),
            group: wire.group,
            attempts: wire.attempts,
            reason: wire.reason,
        }
    }
}

#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct PreviewView {
    /// The first 1,024 bytes, as JSON text if it has a schema. A string if the bytes are UTF-8,
    /// otherwise an object with `base64`; null if absent.
    pub value: Option<Text<'static>>,
    value_truncated: bool,
}

impl PreviewView {
    pub fn new(prefix: Bytes, is_truncated: bool) -> Self {
        Self { value: Some(prefix.into()), value_truncated: is_truncated }
    }
}

fn preview(value: Option<v1::ValuePreview>) -> PreviewView {
    value.map(|value| PreviewView::new(value.prefix, value.is_truncated)).unwrap_or_default()
}
