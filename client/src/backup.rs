//! Calls with which a backup tool saves transactions whole, and plans a restore.

use std::time::Duration;

use futures::future::join_all;
use highwater_wire::v1;

use crate::admin::Admin;
use crate::error::AdminError;
use crate::stored::StoredBatch;
use crate::unary::RetryMode;

/// How long a request to pause or resume is retried. A pause lasts no longer than this.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The transactions that were committed in a partition at one time; see [`Admin::partition_cut`].
/// The default is the cut of a partition that did not exist yet.
#[derive(Clone, Debug, Default)]
pub struct PartitionCut(v1::GetPartitionCutResponse);

impl PartitionCut {
    /// Returns the first offset that was retained.
    pub fn log_start_offset(&self) -> i64 {
        self.0.log_start_offset
    }

    /// Returns the offset at which committed reads stopped. All that they returned is in the cut.
    pub fn stable_offset(&self) -> i64 {
        self.0.stable_offset
    }

    /// Returns the offset at which uncommitted reads stopped.
    pub fn high_watermark(&self) -> i64 {
        self.0.high_watermark
    }

    /// Returns the epoch of the leader that responded.
    pub fn leader_epoch(&self) -> u64 {
        self.0.leader_epoch
    }

    /// Whether a batch at or after the stable offset belongs to a transaction that was open, was
    /// aborted, or had not begun.
    pub fn excludes(&self, batch: &StoredBatch) -> bool {
        let Some(producer_id) = batch.transactional_producer() else { return false };
        let (offset, ranges) = (batch.first_offset(), &self.0.uncommitted);
        let after =
            ranges.partition_point(|it| (it.producer_id, it.start) <= (producer_id, offset));
        offset >= self.0.high_watermark
            || ranges[..after]
                .last()
                .is_some_and(|it| it.producer_id == producer_id && offset < it.end)
    }
}

/// What a restore adds to a cluster; see [`Admin::exceeded_limits`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestoreSize {
    /// The number of new topics.
    pub topics: u64,
    /// The number of their partitions.
    pub partitions: u64,
    /// The number of new queues.
    pub queues: u64,
    /// The consumer groups that get offsets, whether or not they exist.
    pub groups: Vec<String>,
    /// Whether schedules are created.
    pub has_schedules: bool,
    /// Whether schemas are registered.
    pub has_schemas: bool,
}

/// What the caller's permissions can hide from a backup; see [`Admin::backup_visibility`].
pub type BackupVisibility = v1::CheckVisibilityResponse;

impl Admin {
    /// Returns what the caller's permissions can hide from a backup of `topics`, which are names or
    /// prefixes with `*`, or empty for all. Brokers omit hidden resources from lists without an
    /// error.
    pub async fn backup_visibility(
        &self,
        topics: &[String],
    ) -> Result<BackupVisibility, AdminError> {
        let request = v1::CheckVisibilityRequest { topics: topics.to_vec() };
        self.call(RetryMode::Always, request).await
    }

    /// Awaits `read` while the commits of all transactions wait, for at most 5 s. Committed offsets
    /// and [partition cuts](Admin::partition_cut) that it reads agree on every transaction.
    ///
    /// Returns `None` if a transaction may have committed meanwhile, because the pause expired or a
    /// coordinator moved. It requires the admin permission on the cluster.
    pub async fn with_commits_paused<T>(
        &self,
        read: impl Future<Output = T>,
    ) -> Result<Option<T>, AdminError> {
        let id = self.new_request_id();
        let first = self.pause_commits(id, 0).await?;
        let others = (1..first.coordinators).map(|it| self.pause_commits(id, it));
        // Every request finishes first, so that none can arrive after its resume.
        let others: Result<Vec<_>, _> = join_all(others).await.into_iter().collect();
        let value = if others.is_ok() { Some(read.await) } else { None };
        let resumed = (0..first.coordinators.max(1)).map(|it| self.resume_commits(id, it));
        let resumed = join_all(resumed).await;
        let was_held = [first].into_iter().chain(others?).zip(resumed).all(|(before, after)| {
            after.is_ok_and(|it| {
                (it.coordinators, it.commit_version) == (before.coordinators, before.commit_version)
            })
        });
        Ok(value.filter(|_| was_held))
    }

    async fn pause_commits(
        &self,
        pause_id: u64,
        coordinator: u32,
    ) -> Result<v1::PauseCommitsResponse, AdminError> {
        let request = v1::PauseCommitsRequest { pause_id, coordinator };
        self.call_with_timeout(PAUSE_TIMEOUT, request).await
    }

    async fn resume_commits(
        &self,
        pause_id: u64,
        coordinator: u32,
    ) -> Result<v1::ResumeCommitsResponse, AdminError> {
        let request = v1::ResumeCommitsRequest { pause_id, coordinator };
        self.call_with_timeout(PAUSE_TIMEOUT, request).await
    }

    /// Returns which transactions are committed in a partition. An empty id matches any topic.
    pub async fn partition_cut(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
    ) -> Result<PartitionCut, AdminError> {
        let (topic, topic_id) = (topic.to_owned(), topic_id.to_owned());
        let request = v1::GetPartitionCutRequest { topic, topic_id, partition };
        let mut cut = self.call(RetryMode::Always, request).await?;
        cut.uncommitted.sort_unstable_by_key(|it| (it.producer_id, it.start));
        Ok(PartitionCut(cut))
    }

    /// Describes each limit of the cluster that a restore would exceed. It requires permission to
    /// see the cluster.
    pub async fn exceeded_limits(&self, size: RestoreSize) -> Result<Vec<String>, AdminError> {
        let RestoreSize { topics, partitions, queues, groups, has_schedules, has_schemas } = size;
        let request = v1::CheckCapacityRequest {
            topics,
            partitions,
            queues,
            groups,
            has_schedules,
            has_schemas,
        };
        Ok(self.call(RetryMode::Always, request).await?.exceeded_limits)
    }
}
