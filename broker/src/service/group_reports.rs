//! Reports a consumer group's lag in events and in time, and the state of each of its partitions.
//!
//! The data comes from the coordinator and the partition leaders. Time lag is not estimated: it is
//! the age of the first uncommitted event.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use highwater_proto::{stall, v1};

use super::lag::next_and_lag;
use super::{DescribeFor, Lag, Service, offset_range};
use crate::cluster::TopicView;

/// Concurrent reads of event timestamps.
const READ_CONCURRENCY: usize = 16;

/// Whether a group is consuming a partition, or why not. The command line uses the same terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConsumptionState {
    Reading,
    Stuck,
    CaughtUp,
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
pub(crate) struct GroupReport {
    pub(crate) group: String,
    pub(crate) state: v1::GroupState,
    pub(crate) coordinator: u64,
    pub(crate) members: Vec<v1::GroupMember>,
    pub(crate) partitions: Vec<PartitionReport>,
}

/// A group's state in one partition.
#[derive(Debug)]
pub(crate) struct PartitionReport {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    /// Empty if the partition is unassigned.
    pub(crate) member_id: String,
    pub(crate) committed_offset: Option<i64>,
    committed_at_ms: i64,
    /// The offsets that the partition holds; `None` if its leader did not respond.
    pub(crate) offsets: Option<Range<i64>>,
    /// The number of uncommitted events; `None` if the leader did not respond or the group's
    /// position is unknown.
    pub(crate) lag: Option<i64>,
    /// The age of the first uncommitted event, if it could be read.
    pub(crate) lag_ms: Option<i64>,
    /// Since when events have waited without a commit, if that is unusually long.
    pub(crate) stuck_since_ms: Option<i64>,
    pub(crate) flow: ConsumptionState,
}

impl GroupReport {
    /// Returns the lag summed over all partitions.
    pub(crate) fn lag(&self) -> Lag {
        self.partitions.iter().collect()
    }

    /// Returns the age of the oldest uncommitted event.
    pub(crate) fn lag_ms(&self) -> Option<i64> {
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
pub(super) fn stuck_since_ms(
    state: v1::GroupState,
    is_assigned: bool,
    now_ms: i64,
    committed_at_ms: i64,
    lag_ms: i64,
) -> Option<i64> {
    stall::stuck_since_ms(now_ms, committed_at_ms, lag_ms)
        .filter(|_| is_assigned || state != v1::GroupState::Stable)
}

impl Service {
    /// Adds the lag to group descriptions. Each topic is queried once, however many groups read it,
    /// and idle partitions stay asleep.
    pub(super) async fn with_lag(
        &self,
        groups: Vec<v1::GroupServiceDescribeResponse>,
    ) -> Vec<GroupReport> {
        let partitions = || groups.iter().flat_map(|group| &group.partitions);
        let names: BTreeSet<&str> = partitions().map(|it| it.topic.as_str()).collect();
        let view = self.node.shared_view();
        let topics: Vec<Arc<TopicView>> =
            names.into_iter().filter_map(|name| view.topics.get(name).cloned()).collect();
        let logs: HashMap<(String, u32), Range<i64>> = self
            .partitions_of(&topics, DescribeFor::Health)
            .await
            .into_iter()
            .filter_map(|(topic, it)| Some(((topic, it.partition), offset_range(&it)?)))
            .collect();
        let mut reports: Vec<GroupReport> =
            groups.into_iter().map(|group| report(group, &logs)).collect();
        let mut lagging = Vec::new();
        for group in &mut reports {
            for it in &mut group.partitions {
                if it.lag.is_some_and(|lag| lag > 0) && it.flow != ConsumptionState::LeaderMissing {
                    lagging.push(self.add_time_lag(group.state, it));
                }
            }
        }
        stream::iter(lagging).buffer_unordered(READ_CONCURRENCY).collect::<()>().await;
        reports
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

fn report(
    group: v1::GroupServiceDescribeResponse,
    logs: &HashMap<(String, u32), Range<i64>>,
) -> GroupReport {
    let away: BTreeSet<&str> = group
        .members
        .iter()
        .filter(|member| !member.is_connected)
        .map(|member| member.member_id.as_str())
        .collect();
    let partitions = group.partitions.iter().map(|it| {
        let offsets = logs.get(&(it.topic.clone(), it.partition));
        let lag = offsets.and_then(|offsets| next_and_lag(it.committed_offset, offsets));
        let lag = lag.map(|(_, lag)| i64::try_from(lag).unwrap_or(i64::MAX));
        PartitionReport {
            topic: it.topic.clone(),
            partition: it.partition,
            member_id: it.member_id.clone(),
            committed_offset: it.committed_offset,
            committed_at_ms: it.committed_at_ms,
            offsets: offsets.cloned(),
            lag,
            lag_ms: None,
            stuck_since_ms: None,
            flow: flow(it, offsets, away.contains(it.member_id.as_str())),
        }
    });
    let partitions = partitions.collect();
    GroupReport {
        state: group.state(),
        group: group.group,
        coordinator: group.coordinator_node_id,
        members: group.members,
        partitions,
    }
}

fn flow(
    partition: &v1::GroupPartition,
    offsets: Option<&Range<i64>>,
    is_away: bool,
) -> ConsumptionState {
    use v1::MemberActivity as Activity;
    let Some(offsets) = offsets else { return ConsumptionState::LeaderMissing };
    let lag = next_and_lag(partition.committed_offset, offsets).map(|(_, lag)| lag);
    let is_lost = partition.committed_offset.is_some_and(|offset| offset < offsets.start);
    match partition.activity() {
        Activity::RetentionPassed => ConsumptionState::RetentionPassed,
        _ if is_lost => ConsumptionState::RetentionPassed,
        _ if partition.member_id.is_empty() => ConsumptionState::NotAssigned,
        _ if is_away => ConsumptionState::MemberAway,
        _ if partition.is_moving => ConsumptionState::Moving,
        Activity::Paused => ConsumptionState::Paused,
        _ if lag == Some(0) => ConsumptionState::CaughtUp,
        Activity::NoLeader => ConsumptionState::LeaderMissing,
        Activity::OutOfCredit => ConsumptionState::OutOfCredit,
        _ if lag.is_none() => ConsumptionState::NoCommittedOffset,
        Activity::CaughtUp | Activity::Reading | Activity::Unspecified => ConsumptionState::Reading,
    }
}
