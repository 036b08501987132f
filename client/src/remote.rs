//! Diagnoses tiered storage, which moves topics' old events to an object store.

mod owner;

use std::ops::Range;
use std::time::Duration;

use highwater_wire::v1;
use serde::Serialize;

pub use self::owner::{TakeOverPlan, UnusedObjects};
use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::{CallOptions, RetryMode};

/// The least time allowed for a test, so that the nodes can report a store that does not respond.
const CHECK_TIMEOUT_MIN: Duration = Duration::from_secs(20);

/// One node's test of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct NodeCheck {
    /// The node's ID.
    pub node: u64,
    /// Its `remote.url`, if it has one.
    pub url: Option<String>,
    /// The steps that ran, in order.
    pub steps: Vec<CheckStep>,
    /// What could not be tested, and advice about the bucket.
    pub warnings: Vec<String>,
}

/// One step of a [`NodeCheck`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CheckStep {
    /// What was tested, such as `endpoint`, `credentials` or `write`.
    pub name: String,
    /// Why it failed.
    pub error: Option<String>,
}

/// The result of [`Admin::remote_status`]. All but the partitions need `see` on the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RemoteStatus {
    /// The store's URL, if there is one.
    pub url: Option<String>,
    /// The partitions of tiered topics.
    pub partitions: Vec<TieredPartition>,
    /// Why nodes cannot use the store.
    pub problems: Vec<NodeProblem>,
    /// Topic IDs in the store that the cluster does not know. Their objects are never deleted.
    pub unknown_topic_ids: Vec<String>,
    /// Deleted topics whose objects await deletion.
    pub deleted_topic_ids: Vec<String>,
    /// The nodes that did not respond.
    pub unreachable_nodes: Vec<u64>,
}

/// A node's problem with the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct NodeProblem {
    /// The node's ID.
    pub node: u64,
    /// A description for people.
    pub text: String,
}

/// One partition of a tiered topic. The numbers are `None` if no leader responded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TieredPartition {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// `ok`, `retrying`, `stalled`, `paused` by `remote.log.copy.disable`, or `unknown`.
    pub state: &'static str,
    /// The leader's node ID.
    pub leader: Option<u64>,
    /// The first offset in either tier.
    pub log_start_offset: Option<i64>,
    /// The first offset that is read from the local disk.
    pub local_start_offset: Option<i64>,
    /// The first offset that has not been uploaded.
    pub pending_start_offset: Option<i64>,
    /// The offset after the last one that can be uploaded.
    pub pending_end_offset: Option<i64>,
    /// How long an upload has been due.
    pub pending_age_ms: Option<u64>,
    /// The size on the leader's disk.
    pub local_bytes: Option<u64>,
    /// The size in the store.
    pub remote_bytes: Option<u64>,
    /// Why the last upload failed.
    pub error: Option<String>,
}

/// What a partition's leader last found when it compared the store with the partition's manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PartitionScrub {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// `ok`, `damaged`, `unknown` if the last scrub failed, or `unchecked` before the first.
    pub state: &'static str,
    /// The time since the last complete scrub.
    pub age_ms: Option<u64>,
    /// Why a later scrub failed.
    pub error: Option<String>,
    /// The number of damaged objects and manifests.
    pub damaged_objects: u64,
    /// The first 16 damaged ranges, by offset.
    pub damage: Vec<DamagedRange>,
    /// The first offset on the nodes' disks. Damage from there on affects no reader.
    pub local_start_offset: i64,
    /// The damage and its remedies, for people.
    pub description: Option<String>,
}

/// A damaged manifest, or consecutive objects with the same damage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DamagedRange {
    /// The first affected offset.
    pub start_offset: i64,
    /// The offset after the last affected one.
    pub end_offset: i64,
    /// `missing`, `truncated` or `corrupt`.
    pub cause: String,
    /// The key of the first object or of the manifest, below `remote.url`.
    pub key: String,
    /// The number of objects; 1 for a manifest.
    pub objects: u64,
}

impl PartitionScrub {
    /// Returns the damaged offsets that no node has on its disk.
    pub fn unreadable_offsets(&self) -> Vec<Range<i64>> {
        let remote_only = |range: &DamagedRange| {
            range.start_offset..range.end_offset.min(self.local_start_offset)
        };
        self.damage.iter().map(remote_only).filter(|offsets| !offsets.is_empty()).collect()
    }
}

impl Admin {
    /// Makes every node write, read, list and delete a test object, read the other nodes' test
    /// objects, and scrub its partitions. It needs `admin` on the cluster, and waits at least 20
    /// seconds for a store that does not respond.
    pub async fn check_remote(&self) -> Result<Vec<NodeCheck>, AdminError> {
        let timeout = self.client.shared.config.request_timeout.max(CHECK_TIMEOUT_MIN);
        let request = v1::RemoteScrubServiceCheckRequest::default();
        let v1::RemoteScrubServiceCheckResponse { nodes, warnings, .. } =
            self.call_with(CallOptions::waiting(timeout), request).await?.into_inner();
        let warnings_of = |node: u64| -> Vec<String> {
            warnings.iter().filter(|it| it.node_id == node).map(|it| it.message.clone()).collect()
        };
        let step =
            |v1::RemoteCheckStep { name, error }| CheckStep { name, error: non_empty(error) };
        let nodes = nodes.into_iter().map(|it| NodeCheck {
            node: it.node_id,
            url: non_empty(it.url),
            steps: it.steps.into_iter().map(step).collect(),
            warnings: warnings_of(it.node_id),
        });
        Ok(nodes.collect())
    }

    /// Returns the last scrubs of one topic, or of all topics that the caller may see. A partition
    /// whose leader did not report it is absent.
    pub async fn remote_scrubs(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<PartitionScrub>, AdminError> {
        let mut request = v1::ListScrubsRequest::default();
        request.topics.extend(topic.map(str::to_owned));
        let listed = self.call(RetryMode::Always, request).await?;
        Ok(listed.partitions.into_iter().map(scrub).collect())
    }

    /// Like [`Self::remote_scrubs`], but first scrubs the tiered ones of `topics` for at most 8
    /// seconds. It needs `consume` on each.
    pub async fn scrub_topics(&self, topics: &[String]) -> Result<Vec<PartitionScrub>, AdminError> {
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let request = v1::ListScrubsRequest { topics: topics.to_vec(), scrubs_first: true };
        let timeout = self.client.shared.config.request_timeout.max(CHECK_TIMEOUT_MIN);
        let listed = self.call_with(CallOptions::waiting(timeout), request).await?;
        Ok(listed.into_inner().partitions.into_iter().map(scrub).collect())
    }

    /// Describes the tiered partitions of one topic, or of all topics that the caller may see.
    pub async fn remote_status(&self, topic: Option<&str>) -> Result<RemoteStatus, AdminError> {
        let request = v1::GetRemoteStatusRequest { topic: topic.unwrap_or_default().to_owned() };
        let status = self.call(RetryMode::Always, request).await?;
        let problem =
            |it: v1::RemoteNodeProblem| NodeProblem { node: it.node_id, text: it.message };
        Ok(RemoteStatus {
            url: non_empty(status.url),
            partitions: status.partitions.into_iter().map(partition).collect(),
            problems: status.problems.into_iter().map(problem).collect(),
            unknown_topic_ids: status.unknown_topic_ids,
            deleted_topic_ids: status.deleted_topic_ids,
            unreachable_nodes: status.silent_node_ids,
        })
    }
}

fn partition(wire: v1::RemotePartitionStatus) -> TieredPartition {
    let is_known = wire.is_known();
    TieredPartition {
        state: wire.state_name(),
        topic: wire.topic,
        partition: wire.partition,
        leader: is_known.then_some(wire.leader_node_id),
        log_start_offset: is_known.then_some(wire.log_start_offset),
        local_start_offset: is_known.then_some(wire.local_start_offset),
        pending_start_offset: is_known.then_some(wire.pending_start_offset),
        pending_end_offset: is_known.then_some(wire.pending_end_offset),
        pending_age_ms: is_known.then_some(wire.pending_age_ms),
        local_bytes: is_known.then_some(wire.local_bytes),
        remote_bytes: is_known.then_some(wire.remote_bytes),
        error: non_empty(wire.error),
    }
}

fn scrub(wire: v1::PartitionScrub) -> PartitionScrub {
    let range = |v1::RemoteDamage { start_offset, end_offset, cause, key, objects, .. }| {
        DamagedRange { start_offset, end_offset, cause, key, objects }
    };
    PartitionScrub {
        state: wire.state_name(),
        description: wire.describe_damage(),
        topic: wire.topic,
        partition: wire.partition,
        age_ms: wire.age_ms,
        error: non_empty(wire.error),
        damaged_objects: wire.damaged_objects,
        damage: wire.damage.into_iter().map(range).collect(),
        local_start_offset: wire.local_start_offset,
    }
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}
