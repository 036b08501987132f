//! The types that describe consumer groups, and their conversions from protobuf.

use std::ops::Range;
use std::time::Duration;

use highwater_wire::{stall, v1};

use crate::backlog::Backlog;

/// The state of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupState {
    /// The group has committed offsets but no members.
    Empty,
    /// Partitions are moving between members.
    Rebalancing,
    /// Every partition is owned by its assigned member.
    Stable,
    /// A state that this version of the client does not know.
    Unknown,
}

impl From<v1::GroupState> for GroupState {
    fn from(state: v1::GroupState) -> Self {
        match state {
            v1::GroupState::Empty => Self::Empty,
            v1::GroupState::Rebalancing => Self::Rebalancing,
            v1::GroupState::Stable => Self::Stable,
            v1::GroupState::Unspecified => Self::Unknown,
        }
    }
}

impl std::fmt::Display for GroupState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Empty => "empty",
            Self::Rebalancing => "rebalancing",
            Self::Stable => "stable",
            Self::Unknown => "unknown",
        })
    }
}

/// A summary of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    /// The group's name.
    pub group: String,
    /// The group's state.
    pub state: GroupState,
    /// The number of members.
    pub members: u32,
    /// The coordinator's node id.
    pub coordinator: u64,
    /// For how long the group has had no member and no commit.
    pub idle_for: Duration,
}

impl From<v1::GroupListing> for GroupListing {
    fn from(listing: v1::GroupListing) -> Self {
        Self {
            state: listing.state().into(),
            group: listing.group,
            members: listing.members,
            coordinator: listing.coordinator_node_id,
            idle_for: Duration::from_millis(listing.idle_ms),
        }
    }
}

/// A group with its members and partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// The group's name.
    pub group: String,
    /// The group's state.
    pub state: GroupState,
    /// Increases whenever a partition changes owner.
    pub epoch: u64,
    /// The coordinator's node id.
    pub coordinator: u64,
    /// The group's members.
    pub members: Vec<GroupMember>,
    /// Its partitions, by topic and number.
    pub partitions: Vec<GroupPartition>,
}

impl GroupDescription {
    /// Returns the sum of all partitions' lag, or `None` if any of them is unknown.
    pub fn total_lag(&self) -> Option<i64> {
        self.partitions.iter().map(GroupPartition::known_lag).sum()
    }
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// The member's id.
    pub member_id: String,
    /// The member's static id; empty if it has none.
    pub static_id: String,
    /// The client id that the member reported.
    pub client_id: String,
    /// Whether it is connected to the coordinator.
    pub is_connected: bool,
    /// The topics it reads.
    pub topics: Vec<String>,
    /// How many partitions it owns.
    pub partitions: u32,
}

impl From<v1::GroupMember> for GroupMember {
    fn from(member: v1::GroupMember) -> Self {
        Self {
            member_id: member.member_id,
            static_id: member.static_id,
            client_id: member.client_id,
            is_connected: member.is_connected,
            topics: member.topics,
            partitions: member.partitions,
        }
    }
}

/// Whether a group is consuming a partition, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PartitionFlow {
    /// Events are being consumed.
    Reading,
    /// There is nothing more to read.
    CaughtUp,
    /// No member owns the partition: the group is empty, or an assignment is pending.
    NotAssigned,
    /// The owner is disconnected. Its partitions are reassigned when its session expires.
    MemberAway,
    /// The partition is assigned to another member, but its owner has not released it yet.
    Moving,
    /// The member's buffer holds events that are waiting for its handler.
    OutOfCredit,
    /// The application paused the partition.
    Paused,
    /// The partition has no leader, or its member cannot reach it.
    LeaderMissing,
    /// Retention has deleted the next event.
    RetentionPassed,
    /// The group has committed nothing in this partition, so its position is unknown. The member
    /// may be waiting at the end, or may not have processed its first event.
    NoCommittedOffset,
    /// The partition has a member, but events have waited for more than 35 seconds without a
    /// commit. The member's handler may hang.
    Stuck,
    /// The group waits for an open transaction to end: it has consumed everything before it, or the
    /// transaction's offsets keep the partition from being assigned.
    HeldBack,
}

impl std::fmt::Display for PartitionFlow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Reading => "reading",
            Self::CaughtUp => "caught up",
            Self::NotAssigned => "not assigned",
            Self::MemberAway => "member away",
            Self::Moving => "moving",
            Self::OutOfCredit => "out of credit",
            Self::Paused => "paused",
            Self::LeaderMissing => "leader missing",
            Self::RetentionPassed => "retention passed",
            Self::NoCommittedOffset => "no committed offset",
            Self::Stuck => "stuck",
            Self::HeldBack => "held back",
        })
    }
}

/// A group's progress in one partition.
///
/// If the partition's leader did not respond, `log_start_offset`, `high_watermark` and `lag` are
/// placeholders set to 0, and [`GroupPartition::offsets`] and [`GroupPartition::known_lag`] return
/// `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The member that owns it.
    pub member_id: Option<String>,
    /// The next offset to read, as committed.
    pub committed_offset: Option<i64>,
    /// The time of the commit, in milliseconds since the Unix epoch.
    pub committed_at_ms: Option<i64>,
    /// First retained offset.
    pub log_start_offset: i64,
    /// First offset that is not readable yet.
    pub high_watermark: i64,
    /// The number of committed records from the committed offset, or else the log start offset, on.
    /// Without a committed offset this is only an upper bound; prefer
    /// [`GroupPartition::known_lag`].
    pub lag: i64,
    /// The age of the first unconsumed record in milliseconds; `None` if there is none, it cannot
    /// be read, or the group has no committed offset. While the group waits at an open transaction,
    /// it is the age of that transaction.
    pub lag_ms: Option<i64>,
    /// Whether the partition is being consumed, and if not, why.
    pub flow: PartitionFlow,
}

impl GroupPartition {
    /// Returns the partition's range of retained offsets, or `None` if its leader did not respond.
    pub fn offsets(&self) -> Option<Range<i64>> {
        // `LeaderMissing` also covers a member that cannot reach a healthy leader. In that case the
        // offsets are known and the lag is above 0.
        let is_unknown = self.flow == PartitionFlow::LeaderMissing && self.lag == 0;
        (!is_unknown).then_some(self.log_start_offset..self.high_watermark)
    }

    /// Returns the lag, or `None` if it is unknown: the partition's leader did not respond, or the
    /// partition has records and the group has no committed offset in it.
    pub fn known_lag(&self) -> Option<i64> {
        let has_position = self.committed_offset.is_some() || self.lag == 0;
        self.offsets().filter(|_| has_position).map(|_| self.lag)
    }

    /// Records the age of the first unconsumed record, which shows whether the member is stuck.
    pub(super) fn set_time_lag(&mut self, lag_ms: i64, now_ms: i64) {
        self.lag_ms = Some(lag_ms);
        let since_ms = stall::stuck_since_ms(now_ms, self.committed_at_ms.unwrap_or(0), lag_ms);
        if self.flow == PartitionFlow::Reading && since_ms.is_some() {
            self.flow = PartitionFlow::Stuck;
        }
    }
}

/// A group's committed offset in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The next offset to read.
    pub offset: i64,
}

impl From<v1::CommittedOffset> for GroupOffset {
    fn from(offset: v1::CommittedOffset) -> Self {
        Self { topic: offset.topic, partition: offset.partition, offset: offset.offset }
    }
}

/// Combines the coordinator's view of a partition with its leader's offsets and count of unread
/// records. `is_disconnected` returns whether a member is disconnected.
pub(super) fn partition(
    described: v1::GroupPartition,
    offsets: Option<Range<i64>>,
    backlog: Option<&Backlog>,
    is_disconnected: impl Fn(&str) -> bool,
) -> GroupPartition {
    use v1::MemberActivity as Activity;
    let is_known = offsets.is_some();
    let Range { start: log_start_offset, end: high_watermark } = offsets.unwrap_or_default();
    let from = described.committed_offset.unwrap_or(log_start_offset);
    let lag = match backlog {
        Some(backlog) => i64::try_from(backlog.records).unwrap_or(i64::MAX),
        None => (high_watermark - from.max(log_start_offset)).max(0),
    };
    let is_held_back = backlog.is_some_and(|backlog| backlog.held_by.is_some());
    let is_before_log_start =
        described.committed_offset.is_some_and(|offset| offset < log_start_offset);
    let flow = match described.activity() {
        _ if !is_known => PartitionFlow::LeaderMissing,
        Activity::RetentionPassed => PartitionFlow::RetentionPassed,
        _ if is_before_log_start => PartitionFlow::RetentionPassed,
        _ if described.member_id.is_empty() => PartitionFlow::NotAssigned,
        _ if is_disconnected(&described.member_id) => PartitionFlow::MemberAway,
        _ if described.is_moving => PartitionFlow::Moving,
        Activity::Paused => PartitionFlow::Paused,
        _ if lag == 0 && is_held_back => PartitionFlow::HeldBack,
        _ if lag == 0 => PartitionFlow::CaughtUp,
        Activity::NoLeader => PartitionFlow::LeaderMissing,
        Activity::OutOfCredit => PartitionFlow::OutOfCredit,
        _ if described.committed_offset.is_none() => PartitionFlow::NoCommittedOffset,
        Activity::CaughtUp | Activity::Reading | Activity::Unspecified => PartitionFlow::Reading,
    };
    GroupPartition {
        topic: described.topic,
        partition: described.partition,
        member_id: Some(described.member_id).filter(|id| !id.is_empty()),
        committed_offset: described.committed_offset,
        committed_at_ms: Some(described.committed_at_ms).filter(|at| *at > 0),
        log_start_offset,
        high_watermark,
        lag,
        lag_ms: None,
        flow,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_that_does_not_commit_waiting_events_is_stuck() {
        let flow_at = |now_ms| {
            let described = v1::GroupPartition {
                member_id: "m".to_owned(),
                committed_offset: Some(7),
                committed_at_ms: 1_000,
                ..Default::default()
            };
            let mut partition = partition(described, Some(5..9), None, |_| false);
            partition.set_time_lag(now_ms, now_ms);
            partition.flow
        };
        assert_eq!(flow_at(stall::STALL_MS), PartitionFlow::Reading);
        assert_eq!(flow_at(stall::STALL_MS + 1_000), PartitionFlow::Stuck);
    }

    #[test]
    fn flow_explains_why_a_partition_is_not_consumed() {
        use v1::MemberActivity as Activity;
        let log = Some(&(5..9));
        let flow_of =
            |activity: Activity, committed_offset, member: &str, log: Option<&Range<i64>>| {
                let described = v1::GroupPartition {
                    member_id: member.to_owned(),
                    committed_offset,
                    activity: activity.into(),
                    ..Default::default()
                };
                let partition = partition(described, log.cloned(), None, |member| member == "away");
                (partition.flow, partition.known_lag())
            };
        assert_eq!(
            flow_of(Activity::Reading, Some(7), "m", None),
            (PartitionFlow::LeaderMissing, None)
        );
        assert_eq!(
            flow_of(Activity::Reading, Some(7), "m", log),
            (PartitionFlow::Reading, Some(2))
        );
        assert_eq!(
            flow_of(Activity::Reading, Some(9), "m", log),
            (PartitionFlow::CaughtUp, Some(0))
        );
        assert_eq!(
            flow_of(Activity::CaughtUp, None, "m", log),
            (PartitionFlow::NoCommittedOffset, None)
        );
        assert_eq!(
            flow_of(Activity::Unspecified, None, "m", Some(&(9..9))),
            (PartitionFlow::CaughtUp, Some(0))
        );
        assert_eq!(
            flow_of(Activity::Reading, Some(3), "m", log),
            (PartitionFlow::RetentionPassed, Some(4))
        );
        assert_eq!(flow_of(Activity::Unspecified, Some(7), "", log).0, PartitionFlow::NotAssigned);
        assert_eq!(flow_of(Activity::Reading, Some(7), "away", log).0, PartitionFlow::MemberAway);
        assert_eq!(flow_of(Activity::OutOfCredit, Some(7), "m", log).0, PartitionFlow::OutOfCredit);
        assert_eq!(flow_of(Activity::Paused, Some(7), "m", log).0, PartitionFlow::Paused);
        assert_eq!(
            flow_of(Activity::NoLeader, Some(7), "m", log),
            (PartitionFlow::LeaderMissing, Some(2))
        );
    }
}
