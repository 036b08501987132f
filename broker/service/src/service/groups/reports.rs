//! Reports a consumer group's lag in events and in time, and the state of each of its partitions.
//!
//! The data comes from the coordinator and the partition leaders. Time lag is not estimated: it is
//! the age of the first uncommitted event.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, StreamExt};
use highwater_wire::{stall, v1};

use super::GroupService;
use super::lag::next_and_lag;
use crate::access::Principal;
use crate::cluster::TopicView;
use crate::service::{DescribeFor, Isolation, Lag, offset_range};

/// The time lags that are not known by then are omitted. Each may wait for the remote store.
const TIME_LAG_WAIT_MAX: Duration = Duration::from_secs(5);

/// Concurrent reads of event timestamps.
const READ_CONCURRENCY: usize = 16;

/// Whether a group is consuming a partition, or why not. The command line uses the same terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsumptionState {
    Reading,
    Stuck,
    CaughtUp,
    HeldBack,
    NotAssigned,
    MemberAway,
    Moving,
    OutOfCredit,
    Paused,
    LeaderMissing,
    RetentionPassed,
    NoCommittedOffset,
}

impl fmt::Display for ConsumptionState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Reading => "reading",
            Self::Stuck => "stuck",
            Self::CaughtUp => "caught up",
            Self::HeldBack => "held back",
            Self::NotAssigned => "not assigned",
            Self::MemberAway => "member away",
            Self::Moving => "moving",
            Self::OutOfCredit => "out of credit",
            Self::Paused => "paused",
            Self::LeaderMissing => "leader missing",
            Self::RetentionPassed => "retention passed",
            Self::NoCommittedOffset => "no committed offset",
        })
    }
}

/// A consumer group with its lag.
#[derive(Debug)]
pub struct GroupReport {
    pub group: String,
    pub state: v1::GroupState,
    pub coordinator: u64,
    pub members: Vec<v1::GroupMember>,
    /// Sorted by topic and partition.
    pub partitions: Vec<PartitionReport>,
    /// Whether it also reads topics that the caller may not see.
    pub has_hidden_topics: bool,
}

/// A group's state in one partition.
#[derive(Debug)]
pub struct PartitionReport {
    pub topic: String,
    pub partition: u32,
    /// Empty if the partition is unassigned.
    pub member_id: String,
    pub committed_offset: Option<i64>,
    committed_at_ms: i64,
    /// The offsets that the partition holds; `None` if its leader did not respond.
    pub offsets: Option<Range<i64>>,
    /// The number of uncommitted events; `None` if the leader did not respond or the group's
    /// position is unknown.
    pub lag: Option<i64>,
    /// The age of the first uncommitted event, if it could be read.
    pub lag_ms: Option<i64>,
    /// Since when events have waited without a commit, if that is unusually long.
    pub stuck_since_ms: Option<i64>,
    /// The open transaction at which the group will have to stop.
    pub held_by: Option<v1::BlockingTransaction>,
    /// The offset that a new owner has to wait for. Only [`GroupService::report`] looks it up.
    pub pending: Option<v1::PendingOffset>,
    pub flow: ConsumptionState,
}

impl PartitionReport {
    /// Returns an upper bound of the events that an open transaction hides from the group.
    pub fn held_back(&self) -> u64 {
        let (Some(blocking), Some(offsets)) = (&self.held_by, &self.offsets) else { return 0 };
        u64::try_from(offsets.end - blocking.stable_offset).unwrap_or(0)
    }

    /// Returns when the transaction began, if the group has consumed everything before it.
    pub fn held_since_ms(&self) -> Option<i64> {
        self.held_by.as_ref().filter(|_| self.lag == Some(0)).map(|it| it.started_at_ms)
    }

    /// Returns the offsets from the group's position to the high watermark, if there are any.
    fn unread(&self) -> Option<Range<i64>> {
        let offsets = self.offsets.as_ref()?;
        let next = self.committed_offset.unwrap_or(0).max(offsets.start);
        Some(next..offsets.end).filter(|unread| !unread.is_empty())
    }

    /// Replaces the lag in offsets with the number of records that the group can read.
    fn set_backlog(&mut self, backlog: v1::PartitionBacklog) {
        if self.lag.is_some() || backlog.records == 0 {
            self.lag = Some(i64::try_from(backlog.records).unwrap_or(i64::MAX));
        }
        // A group that is already past the transaction reads uncommitted records.
        self.held_by = backlog.held_by.filter(|it| self.committed_offset <= Some(it.stable_offset));
    }
}

impl GroupReport {
    /// Returns the lag summed over all partitions.
    pub fn lag(&self) -> Lag {
        self.partitions.iter().collect()
    }

    pub fn held_back(&self) -> u64 {
        self.partitions.iter().map(PartitionReport::held_back).sum()
    }

    /// Returns the age of the oldest uncommitted event.
    pub fn lag_ms(&self) -> Option<i64> {
        self.partitions.iter().filter_map(|partition| partition.lag_ms).max()
    }
}

impl<'a> FromIterator<&'a PartitionReport> for Lag {
    fn from_iter<I: IntoIterator<Item = &'a PartitionReport>>(partitions: I) -> Self {
        let mut sum = Self::default();
        partitions.into_iter().for_each(|partition| sum += Self::of(partition.lag));
        sum
    }
}

/// Returns since when a group has been stuck in a partition whose next event is `lag_ms` old. A
/// stable group has given up the partitions that it assigns to no member, and is not stuck there.
pub(in crate::service) fn stuck_since_ms(
    state: v1::GroupState,
    is_assigned: bool,
    now_ms: i64,
    committed_at_ms: i64,
    lag_ms: i64,
) -> Option<i64> {
    stall::stuck_since_ms(now_ms, committed_at_ms, lag_ms)
        .filter(|_| is_assigned || state != v1::GroupState::Stable)
}

impl GroupService {
    /// Adds the lag to group descriptions. Each topic is queried once, however many groups read it,
    /// and idle partitions stay asleep.
    pub(super) async fn with_lag(
        &self,
        principal: &Principal,
        groups: Vec<v1::GroupServiceDescribeResponse>,
    ) -> Vec<GroupReport> {
        let partitions = || groups.iter().flat_map(|group| &group.partitions);
        let names: BTreeSet<&str> = partitions().map(|it| it.topic.as_str()).collect();
        let view = self.node.shared_view();
        let topics: Vec<Arc<TopicView>> =
            names.into_iter().filter_map(|name| view.topics.get(name).cloned()).collect();
        let logs: HashMap<(String, u32), Range<i64>> = self
            .partitions
            .partitions_of(&topics, DescribeFor::Health)
            .await
            .into_iter()
            .filter_map(|(topic, it)| Some(((topic, it.partition), offset_range(&it)?)))
            .collect();
        let mut partitions: Vec<Vec<PartitionReport>> = groups
            .iter()
            .map(|group| group.partitions.iter().map(|it| partition_report(it, &logs)).collect())
            .collect();
        self.add_backlogs(principal, partitions.iter_mut().flatten().collect()).await;
        let mut reports: Vec<GroupReport> =
            groups.into_iter().zip(partitions).map(|(group, it)| report(group, it)).collect();
        let mut lagging = Vec::new();
        for group in &mut reports {
            for it in &mut group.partitions {
                if let Some(since_ms) = it.held_since_ms() {
                    it.lag_ms = Some(self.clock.wall_ms().saturating_sub(since_ms).max(0));
                } else if it.lag.is_some_and(|lag| lag > 0)
                    && it.flow != ConsumptionState::LeaderMissing
                {
                    lagging.push(self.add_time_lag(group.state, it));
                }
            }
        }
        let reads = stream::iter(lagging).buffer_unordered(READ_CONCURRENCY).collect::<()>();
        _ = tokio::time::timeout(TIME_LAG_WAIT_MAX, reads).await;
        reports
    }

    /// Has the leaders count the unread records, and names the transactions that hide some.
    async fn add_backlogs(&self, principal: &Principal, partitions: Vec<&mut PartitionReport>) {
        let view = self.node.shared_view();
        let (mut ranges, mut behind) = (Vec::new(), Vec::new());
        for it in partitions {
            if let Some((placement, unread)) =
                view.placement(&it.topic, it.partition).zip(it.unread())
            {
                ranges.push((placement.group, unread));
                behind.push(it);
            }
        }
        let backlogs = self.partitions.measure(&ranges, Isolation::Committed).await;
        for (partition, backlog) in behind.iter_mut().zip(backlogs) {
            if let Some(backlog) = backlog {
                partition.set_backlog(backlog);
            }
        }
        let blocking = behind.into_iter().filter_map(|it| it.held_by.as_mut()).collect();
        self.transaction_service.name_transactions(principal, blocking).await;
    }

    async fn add_time_lag(&self, state: v1::GroupState, partition: &mut PartitionReport) {
        let Some(lag_ms) = self.age_of_first(partition).await else { return };
        let (is_assigned, now_ms) = (!partition.member_id.is_empty(), self.clock.wall_ms());
        partition.lag_ms = Some(lag_ms);
        partition.stuck_since_ms =
            stuck_since_ms(state, is_assigned, now_ms, partition.committed_at_ms, lag_ms);
        if partition.stuck_since_ms.is_some() && partition.flow == ConsumptionState::Reading {
            partition.flow = ConsumptionState::Stuck;
        }
    }

    async fn age_of_first(&self, partition: &PartitionReport) -> Option<i64> {
        let offsets = partition.offsets.as_ref()?;
        let (next, _) = next_and_lag(partition.committed_offset, offsets)?;
        let created = self.record_timestamp_ms(&partition.topic, partition.partition, next).await?;
        Some(self.clock.wall_ms().saturating_sub(created).max(0))
    }
}

/// Returns a report with the lag in offsets. [`report`] sets its state.
fn partition_report(
    described: &v1::GroupPartition,
    logs: &HashMap<(String, u32), Range<i64>>,
) -> PartitionReport {
    let offsets = logs.get(&(described.topic.clone(), described.partition));
    let lag = offsets.and_then(|offsets| next_and_lag(described.committed_offset, offsets));
    PartitionReport {
        topic: described.topic.clone(),
        partition: described.partition,
        member_id: described.member_id.clone(),
        committed_offset: described.committed_offset,
        committed_at_ms: described.committed_at_ms,
        offsets: offsets.cloned(),
        lag: lag.map(|(_, lag)| i64::try_from(lag).unwrap_or(i64::MAX)),
        lag_ms: None,
        stuck_since_ms: None,
        held_by: None,
        pending: None,
        flow: ConsumptionState::Reading,
    }
}

fn report(
    group: v1::GroupServiceDescribeResponse,
    mut partitions: Vec<PartitionReport>,
) -> GroupReport {
    let away: BTreeSet<&str> = group
        .members
        .iter()
        .filter(|member| !member.is_connected)
        .map(|member| member.member_id.as_str())
        .collect();
    for (described, report) in group.partitions.iter().zip(&mut partitions) {
        report.flow = flow(described, report, away.contains(described.member_id.as_str()));
    }
    GroupReport {
        has_hidden_topics: false,
        state: group.state(),
        group: group.group,
        coordinator: group.coordinator_node_id,
        members: group.members,
        partitions,
    }
}

fn flow(
    partition: &v1::GroupPartition,
    report: &PartitionReport,
    is_away: bool,
) -> ConsumptionState {
    use v1::MemberActivity as Activity;
    let Some(offsets) = &report.offsets else { return ConsumptionState::LeaderMissing };
    let lag = report.lag;
    let is_lost = partition.committed_offset.is_some_and(|offset| offset < offsets.start);
    match partition.activity() {
        Activity::RetentionPassed => ConsumptionState::RetentionPassed,
        _ if is_lost => ConsumptionState::RetentionPassed,
        _ if partition.member_id.is_empty() => ConsumptionState::NotAssigned,
        _ if is_away => ConsumptionState::MemberAway,
        _ if partition.is_moving => ConsumptionState::Moving,
        Activity::Paused => ConsumptionState::Paused,
        _ if lag == Some(0) && report.held_by.is_some() => ConsumptionState::HeldBack,
        _ if lag == Some(0) => ConsumptionState::CaughtUp,
        Activity::NoLeader => ConsumptionState::LeaderMissing,
        Activity::OutOfCredit => ConsumptionState::OutOfCredit,
        _ if lag.is_none() => ConsumptionState::NoCommittedOffset,
        Activity::CaughtUp | Activity::Reading | Activity::Unspecified => ConsumptionState::Reading,
    }
}
