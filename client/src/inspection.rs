//! What needs attention in a cluster, and what a change would destroy.
//!
//! The broker computes both, and includes only what the caller may see. The types serialize to the
//! JSON of the HTTP API. Brokers before version 0.4.0 return `UNIMPLEMENTED`.

use std::collections::BTreeMap;

use highwater_proto::v1;
use highwater_proto::v1::preview_loss_request::Change as WireChange;
pub use highwater_proto::views::inspection::{Attention, Finding, LossPreview};

use crate::admin::Admin;
use crate::error::AdminError;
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
        });
        self.call(RetryMode::Always, v1::PreviewLossRequest { change }).await.map(LossPreview::from)
    }
}
