//! What needs attention in a cluster, and what a change would destroy.
//!
//! The broker computes both, and includes only what the caller may see. The types serialize to the
//! JSON of the HTTP API.

use std::collections::BTreeMap;

#[doc(hidden)]
pub use highwater_wire::consent::Consent;
#[doc(hidden)]
pub use highwater_wire::deletion::{DEAD_LETTER_KEYS, DESTRUCTIVE_QUEUE_KEYS, RESTORE_MARKER_BASE};
use highwater_wire::v1;
use highwater_wire::v1::loss_service_preview_request::Change as ConsumerChange;
use highwater_wire::v1::preview_loss_request::Change as WireChange;
#[doc(hidden)]
pub use highwater_wire::views::inspection::is_risk;
pub use highwater_wire::views::inspection::{Attention, Finding, LossPreview};

use crate::admin::Admin;
use crate::error::AdminError;
use crate::queue::NewQueue;
use crate::types::Start;
use crate::unary::RetryMode;

/// A change to preview.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Deleting this topic.
    DeleteTopic(String),
    /// Deleting a topic's oldest events.
    TrimTopic {
        /// The topic's name.
        topic: String,
        /// The first offset to keep, by partition.
        before_offsets: BTreeMap<u32, i64>,
    },
    /// Changing a topic.
    UpdateTopic {
        /// The topic's name.
        topic: String,
        /// The settings to set.
        set: BTreeMap<String, String>,
        /// The settings to return to their defaults.
        unset: Vec<String>,
        /// The new number of partitions; 0 keeps it.
        partitions: u32,
    },
    /// Deleting this queue.
    DeleteQueue(String),
    /// Deleting this consumer group.
    DeleteGroup(String),
    /// Changing a queue's settings. The finding `unmatched_messages` counts the waiting messages
    /// that a new filter passes over, unless they are kept.
    UpdateQueue {
        /// The queue's name.
        queue: String,
        /// The settings to set.
        set: BTreeMap<String, String>,
        /// The settings to return to their defaults.
        unset: Vec<String>,
    },
    /// Moving a queue.
    SeekQueue {
        /// The queue's name.
        queue: String,
        /// The partition; `None` for all.
        partition: Option<u32>,
        /// The first message to deliver.
        to: Start,
    },
    /// Resetting a group's committed offsets in one topic.
    ResetOffsets {
        /// The group's name.
        group: String,
        /// The topic's name.
        topic: String,
        /// The partitions; empty for all.
        partitions: Vec<u32>,
        /// The first event to consume.
        to: Start,
    },
}

impl Admin {
    /// Lists what needs attention. A large cluster's result may be some seconds old.
    pub async fn attention(&self) -> Result<Attention, AdminError> {
        self.call(RetryMode::Always, v1::GetAttentionRequest {}).await.map(Attention::from)
    }

    /// Reports what a change would destroy, without making it.
    pub async fn preview_loss(&self, change: Change) -> Result<LossPreview, AdminError> {
        let change = Some(match change {
            Change::DeleteTopic(name) => WireChange::DeleteTopic(name),
            Change::TrimTopic { topic, before_offsets } => {
                WireChange::TrimTopic(v1::TopicTrim { topic, before_offsets })
            }
            Change::UpdateTopic { topic: name, set, unset, partitions } => {
                WireChange::UpdateTopic(v1::TopicServiceUpdateRequest {
                    name,
                    set,
                    unset,
                    partitions,
                })
            }
            Change::DeleteQueue(name) => WireChange::DeleteQueue(name),
            Change::DeleteGroup(name) => WireChange::DeleteGroup(name),
            Change::UpdateQueue { queue: name, set, unset } => {
                let update =
                    v1::QueueServiceUpdateRequest { name, set, unset, validate_only: true };
                return self.preview_consumer_loss(ConsumerChange::UpdateQueue(update)).await;
            }
            Change::SeekQueue { queue, partition, to } => {
                let seek = v1::QueueServiceSeekRequest {
                    queue,
                    partition,
                    position: Some(to.into()),
                    unreported: 0,
                };
                return self.preview_consumer_loss(ConsumerChange::SeekQueue(seek)).await;
            }
            Change::ResetOffsets { group, topic, partitions, to } => {
                let to = Some(to.into());
                let reset = v1::ResetOffsetsRequest { group, topic, to, dry_run: true, partitions };
                return self.preview_consumer_loss(ConsumerChange::ResetOffsets(reset)).await;
            }
        });
        self.call(RetryMode::Always, v1::PreviewLossRequest { change }).await.map(LossPreview::from)
    }

    /// Reports what creating a queue would delete from its topic.
    pub async fn preview_queue_creation(&self, queue: NewQueue) -> Result<LossPreview, AdminError> {
        self.preview_consumer_loss(ConsumerChange::CreateQueue(queue.0)).await
    }

    async fn preview_consumer_loss(
        &self,
        change: ConsumerChange,
    ) -> Result<LossPreview, AdminError> {
        let request = v1::LossServicePreviewRequest { change: Some(change) };
        self.call(RetryMode::Always, request).await.map(LossPreview::from)
    }
}
