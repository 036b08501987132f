//! How far a consumer group is behind, in events and in time, and what each of its partitions waits for.
//!
//! Owns: that sum, from what the coordinator and the partitions' leaders say. Never: estimates; the time is that of the first event which is not
//! done.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use highwater_proto::v1;

use super::lag::left;
use super::{DescribeFor, Service};
use crate::cluster::TopicView;

/// Events looked at at once for their age.
const LOOKS_AT_ONCE: usize = 16;

/// How a partition's events flow to a group, or why they do not. The command line uses the same words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Reading,
    CaughtUp,
    NotAssigned,
    MemberAway,
    Moving,
    OutOfCredit,
    Paused,
    LeaderMissing,
    RetentionPassed,
}

impl fmt::Display for Flow {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Reading => "reading",
            Self::CaughtUp => "caught up",
            Self::NotAssigned => "not assigned",
            Self::MemberAway => "member away",
            Self::Moving => "moving",
            Self::OutOfCredit => "out of credit",
            Self::Paused => "paused",
            Self::LeaderMissing => "leader missing",
            Self::RetentionPassed => "retention passed",
        })
    }
}

/// A group with how far it is behind.
#[derive(Debug)]
pub(crate) struct GroupReport {
    pub(crate) group: String,
    pub(crate) state: v1::GroupState,
    pub(crate) coordinator: u64,
    pub(crate) members: Vec<v1::GroupMember>,
    pub(crate) partitions: Vec<PartitionReport>,
}

/// One of its partitions.
#[derive(Debug)]
pub(crate) struct PartitionReport {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    /// Empty if nobody owns it.
    pub(crate) member_id: String,
    pub(crate) committed_offset: Option<i64>,
    pub(crate) log_start_offset: i64,
    pub(crate) high_watermark: i64,
    /// Events that are not done.
    pub(crate) lag: i64,
    /// How long ago the first of them was published, where that can be read.
    pub(crate) lag_ms: Option<i64>,
    pub(crate) flow: Flow,
}

impl GroupReport {
    /// Events that are not done, in all partitions.
    pub(crate) fn lag(&self) -> i64 {
        self.partitions.iter().map(|partition| partition.lag).sum()
    }

    /// How long ago the first of them was published.
    pub(crate) fn lag_ms(&self) -> Option<i64> {
        self.partitions.iter().filter_map(|partition| partition.lag_ms).max()
    }
}

/// What a partition's leader says.
#[derive(Clone, Copy, Debug, Default)]
struct Log {
    has_leader: bool,
    log_start_offset: i64,
    high_watermark: i64,
}

impl Service {
    /// Adds to groups how far they are behind. Each topic is looked at once, however many of them read it.
    pub(crate) async fn with_lag(
        &self,
        groups: Vec<v1::GroupServiceDescribeResponse>,
    ) -> Vec<GroupReport> {
        let partitions = || groups.iter().flat_map(|group| &group.partitions);
        let names: BTreeSet<&str> = partitions().map(|it| it.topic.as_str()).collect();
        let view = self.node.shared_view();
        let topics: Vec<Arc<TopicView>> =
            names.into_iter().filter_map(|name| view.topics.get(name).cloned()).collect();
        let logs: HashMap<(String, u32), Log> = self
            .partitions_of(&topics, DescribeFor::Ends)
            .await
            .into_iter()
            .map(|(topic, it)| {
                let log = Log {
                    has_leader: it.leader != 0,
                    log_start_offset: it.log_start_offset,
                    high_watermark: it.high_watermark,
                };
                ((topic, it.partition), log)
            })
            .collect();
        let mut reports: Vec<GroupReport> =
            groups.into_iter().map(|group| report(group, &logs)).collect();
        let late = reports.iter_mut().flat_map(|group| &mut group.partitions);
        let late = late.filter(|it| it.lag > 0 && it.flow != Flow::LeaderMissing);
        stream::iter(late)
            .for_each_concurrent(LOOKS_AT_ONCE, |partition| async {
                partition.lag_ms = self.age_of_first(partition).await;
            })
            .await;
        reports
    }

    async fn age_of_first(&self, it: &PartitionReport) -> Option<i64> {
        let (next, _) = left(it.committed_offset, it.log_start_offset, it.high_watermark);
        let created = self.created_ms(&it.topic, it.partition, next).await?;
        Some(self.clock.wall_ms().saturating_sub(created).max(0))
    }
}

fn report(
    group: v1::GroupServiceDescribeResponse,
    logs: &HashMap<(String, u32), Log>,
) -> GroupReport {
    let away: BTreeSet<&str> = group
        .members
        .iter()
        .filter(|member| !member.is_connected)
        .map(|member| member.member_id.as_str())
        .collect();
    let partitions = group.partitions.iter().map(|it| {
        let log = logs.get(&(it.topic.clone(), it.partition)).copied().unwrap_or_default();
        let (_, lag) = left(it.committed_offset, log.log_start_offset, log.high_watermark);
        let lag = i64::try_from(lag).unwrap_or(i64::MAX);
        PartitionReport {
            topic: it.topic.clone(),
            partition: it.partition,
            member_id: it.member_id.clone(),
            committed_offset: it.committed_offset,
            log_start_offset: log.log_start_offset,
            high_watermark: log.high_watermark,
            lag,
            lag_ms: None,
            flow: flow(it, log, lag, away.contains(it.member_id.as_str())),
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

fn flow(it: &v1::GroupPartition, log: Log, lag: i64, is_away: bool) -> Flow {
    use v1::MemberActivity as Activity;
    let is_lost = it.committed_offset.is_some_and(|offset| offset < log.log_start_offset);
    match it.activity() {
        _ if !log.has_leader => Flow::LeaderMissing,
        Activity::RetentionPassed => Flow::RetentionPassed,
        _ if is_lost => Flow::RetentionPassed,
        _ if it.member_id.is_empty() => Flow::NotAssigned,
        _ if is_away => Flow::MemberAway,
        _ if it.is_moving => Flow::Moving,
        Activity::Paused => Flow::Paused,
        _ if lag == 0 => Flow::CaughtUp,
        Activity::NoLeader => Flow::LeaderMissing,
        Activity::OutOfCredit => Flow::OutOfCredit,
        Activity::CaughtUp | Activity::Reading | Activity::Unspecified => Flow::Reading,
    }
}
