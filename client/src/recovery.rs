//! Recovery after the loss of a majority, with the object store as one of the copies.

use std::ops::Range;
use std::time::Duration;

use highwater_wire::epochs::may_span_recovery;
use highwater_wire::v1;
use tonic::Code;

use crate::admin::Admin;
use crate::error::AdminError;
use crate::operate::{Copies, Lost, ReplicaCopy};
use crate::unary::{CallOptions, RetryMode};

/// The work grows with the data, so in effect it has no deadline. The call fails if the node stops
/// responding to pings.
const ATTEMPT_TIMEOUT: Duration = Duration::from_hours(24);

/// What a recovery does if it cannot keep both the chosen replica's events and all uploaded ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum UploadsChoice {
    /// It fails.
    #[default]
    Fail,
    /// It gives up the uploads that cannot be read, or that conflict with the replica.
    Abandon,
    /// It continues from the uploads that can be read, and sets a conflicting replica aside.
    Prefer,
}

/// A tiered partition's newest history in the object store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UploadedCopy {
    /// The first offset.
    pub start_offset: i64,
    /// The offset after the last uploaded record.
    pub end_offset: i64,
    /// The size of its objects.
    pub bytes: u64,
    /// The leader epoch of the last record.
    pub leader_epoch: u64,
}

/// What a recovery from one node does.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryPlan {
    /// The node's ID.
    pub node: u64,
    /// The offset of the first new record.
    pub end_offset: i64,
    /// Whether the partition continues from the store instead of the node's copy.
    pub continues_uploads: bool,
    /// Human-readable descriptions of what is given up or damaged.
    pub warnings: Vec<String>,
    /// Why the recovery fails with this [`UploadsChoice`], if it does.
    pub obstacle: Option<String>,
    /// Whether the node's copy is damaged, so that only its intact part is kept.
    pub is_salvage: bool,
    /// The offsets whose events a salvage loses. Readers get a gap there.
    pub lost: Vec<Range<i64>>,
    /// The offsets of transactions whose outcome a salvage cannot tell. They become gaps too.
    pub withheld: Vec<Range<i64>>,
    /// If the copies conflict, the first offset at which they may differ.
    pub conflict_offset: Option<i64>,
    /// Whether the node leads the side of a conflict that keeps serving.
    pub is_serving: bool,
    /// Why the copy may lack acknowledged events, if `warnings` cannot say which.
    pub caveat: Option<String>,
    /// The nodes whose copies have more.
    pub more_complete_nodes: Vec<u64>,
    /// In a conflict, a node on the other side from which a recovery is possible.
    pub alternative_node: Option<u64>,
}

/// Partitions that have objects in the store, but are not in a node's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnknownUploads {
    /// The topic's ID.
    pub topic_id: String,
    /// Its name, unless no manifest can be read.
    pub topic: Option<String>,
    /// The partitions.
    pub partitions: Vec<u32>,
}

/// Returns the options of a call for which a node may read a whole replica.
pub(crate) fn slow_call(retry_mode: RetryMode) -> CallOptions<'static> {
    let (attempt_timeout, wait_max) = (Some(ATTEMPT_TIMEOUT), ATTEMPT_TIMEOUT);
    CallOptions { retry_mode, attempt_timeout, wait_max, ..CallOptions::default() }
}

impl Admin {
    /// Does what [`Admin::recover`] does, or without `from_node` what [`Admin::copies`] does, and
    /// also describes the uploaded events. It may take longer than the request timeout.
    ///
    /// Brokers up to version 0.4.0 ignore the store, and fail any other choice than
    /// [`UploadsChoice::Fail`] with [`Code::Unimplemented`](crate::Code).
    pub async fn recover_with(
        &self,
        target: Lost<'_>,
        from_node: Option<u64>,
        choice: UploadsChoice,
    ) -> Result<Copies, AdminError> {
        let target = target.to_request(from_node.unwrap_or(0));
        let mut request = v1::RecoveryServiceRecoverRequest::default();
        request.target = Some(target.clone());
        request.set_uploads(match choice {
            UploadsChoice::Fail => v1::UploadsChoice::Unspecified,
            UploadsChoice::Abandon => v1::UploadsChoice::Abandon,
            UploadsChoice::Prefer => v1::UploadsChoice::Prefer,
        });
        let retry_mode =
            if from_node.is_some() { RetryMode::IfNotApplied } else { RetryMode::Always };
        let response = match self.call_with(slow_call(retry_mode), request).await {
            Err(error) if error.code() == Code::Unimplemented && choice == UploadsChoice::Fail => {
                return Ok(Copies::of_replicas(self.call(retry_mode, target).await?));
            }
            response => response?.into_inner(),
        };
        let non_empty = |text: String| (!text.is_empty()).then_some(text);
        let non_zero = |node: u64| (node != 0).then_some(node);
        let ranges = |all: &[v1::LostOffsets]| all.iter().map(|it| it.start..it.end).collect();
        let plans = response.plans.into_iter().map(|plan| RecoveryPlan {
            node: plan.node_id,
            end_offset: plan.end_offset,
            continues_uploads: plan.continues_uploads,
            warnings: plan.warnings,
            obstacle: non_empty(plan.obstacle),
            is_salvage: plan.is_salvage,
            lost: ranges(&plan.lost),
            withheld: ranges(&plan.withheld),
            conflict_offset: plan.conflict_offset,
            is_serving: plan.is_serving,
            caveat: non_empty(plan.caveat),
            more_complete_nodes: plan.more_complete_node_ids,
            alternative_node: non_zero(plan.alternative_node_id),
        });
        let unknown = response.unknown_uploads.into_iter().map(|unknown| UnknownUploads {
            topic_id: unknown.topic_id,
            topic: non_empty(unknown.topic),
            partitions: unknown.partitions,
        });
        Ok(Copies {
            uploaded: response.uploaded.map(|copy| UploadedCopy {
                start_offset: copy.start_offset,
                end_offset: copy.end_offset,
                bytes: copy.bytes,
                leader_epoch: copy.leader_epoch,
            }),
            store_error: non_empty(response.store_error),
            plans: plans.collect(),
            unknown_uploads: unknown.collect(),
            rejection: non_empty(response.rejection),
            chosen_node: non_zero(response.chosen_node_id),
            obstacle: non_empty(response.obstacle),
            busy_nodes: response.busy_node_ids,
            ..Copies::of_replicas(response.replicas.unwrap_or_default())
        })
    }
}

impl Lost<'_> {
    pub(crate) fn to_request(self, from_node_id: u64) -> v1::RecoverRequest {
        let (topic, partition) = match self {
            Self::Partition(topic, partition) => (topic.to_owned(), partition),
            Self::Metadata => (String::new(), 0),
        };
        v1::RecoverRequest { topic, partition, from_node_id }
    }
}

impl Copies {
    /// Whether the group has been recovered from the copy on `node` since the listing `before`.
    pub fn is_recovered_since(&self, before: &Self, node: u64) -> bool {
        let earlier = before.copies.iter().map(|copy| copy.leader_epoch).max().unwrap_or(0);
        self.copies
            .iter()
            .any(|copy| copy.node == node && may_span_recovery(earlier, copy.leader_epoch))
    }

    pub(crate) fn of_replicas(response: v1::RecoverResponse) -> Self {
        let copy = |copy: v1::ReplicaCopy| ReplicaCopy {
            node: copy.node_id,
            leader_epoch: copy.leader_epoch,
            last_index: copy.last_index,
            end_offset: copy.end_offset,
            is_set_aside: copy.is_set_aside,
            damage: copy.damage,
        };
        Self {
            copies: response.copies.into_iter().map(copy).collect(),
            silent_nodes: response.silent_node_ids,
            uploaded: None,
            rejection: None,
            chosen_node: None,
            obstacle: None,
            busy_nodes: Vec::new(),
            store_error: None,
            plans: Vec::new(),
            unknown_uploads: Vec::new(),
        }
    }
}
