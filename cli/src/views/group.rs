//! The JSON views of `group`.

use std::collections::BTreeMap;

use highwater_client::queue::QueueListing;
use highwater_client::{GroupDescription, GroupHold, GroupListing, GroupMember, GroupPartition};
use serde::Serialize;

use super::BlockingView;

/// One line of `group list`.
#[derive(Debug, Serialize)]
pub(crate) struct GroupListView {
    pub(crate) group: String,
    pub(crate) state: String,
    pub(crate) members: u32,
    pub(crate) coordinator: u64,
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
    /// Null unless the lag of every partition is known.
    pub(crate) lag: Option<i64>,
    /// The lag in the partitions where it is known.
    pub(crate) lag_min: i64,
    pub(crate) lag_ms: Option<i64>,
    /// An upper bound of the further events that open transactions hide.
    pub(crate) held_back: i64,
}

/// The transactions that a group has to wait for, by topic and partition.
type Holds = BTreeMap<(String, u32), GroupHold>;

fn count_held_back(group: &GroupDescription, holds: &Holds) -> i64 {
    let count = |it: &GroupPartition| match holds.get(&(it.topic.clone(), it.partition)) {
        Some(GroupHold::Records(blocking)) => (it.high_watermark - blocking.stable_offset).max(0),
        _ => 0,
    };
    group.partitions.iter().map(count).sum()
}

impl GroupListView {
    pub(crate) fn set_lag(&mut self, group: &GroupDescription, holds: &Holds) {
        self.lag = group.total_lag();
        self.lag_min = group.partitions.iter().filter_map(GroupPartition::known_lag).sum();
        self.lag_ms = group.partitions.iter().filter_map(|it| it.lag_ms).max();
        self.held_back = count_held_back(group, holds);
    }

    /// Sets a share group's lag: the unfinished messages of its queues, named `GROUP:TOPIC`.
    pub(crate) fn set_share_lag(&mut self, queues: &[QueueListing]) {
        let is_own = |it: &&QueueListing| {
            it.queue.name.rsplit_once(':') == Some((&*self.group, &*it.queue.topic))
        };
        let own = queues.iter().filter(is_own);
        let lags: Vec<_> =
            own.map(|it| Some(it.counts.as_ref()?.unfinished().cast_signed())).collect();
        self.lag_min = lags.iter().flatten().sum();
        // Without a queue of its own, it has not started yet or reads a named queue.
        let is_known = !lags.is_empty() && lags.iter().all(Option::is_some);
        self.lag = is_known.then_some(self.lag_min);
    }

    pub(crate) fn of_share_group(listing: GroupListing) -> Self {
        Self { kind: "share", ..listing.into() }
    }
}

impl From<GroupListing> for GroupListView {
    fn from(listing: GroupListing) -> Self {
        let GroupListing { group, state, members, coordinator, .. } = listing;
        Self {
            group,
            state: state.to_string(),
            members,
            coordinator,
            kind: "consumer",
            lag: None,
            lag_min: 0,
            lag_ms: None,
            held_back: 0,
        }
    }
}

/// The output of `group describe`.
#[derive(Debug, Serialize)]
pub(crate) struct GroupView {
    pub(crate) group: String,
    pub(crate) state: String,
    pub(crate) epoch: u64,
    pub(crate) coordinator: u64,
    pub(crate) members: Vec<GroupMemberView>,
    pub(crate) partitions: Vec<GroupPartitionView>,
}

#[derive(Debug, Serialize)]
pub(crate) struct GroupMemberView {
    pub(crate) member_id: String,
    pub(crate) static_id: String,
    pub(crate) client_id: String,
    pub(crate) connected: bool,
    pub(crate) topics: Vec<String>,
    pub(crate) partitions: u32,
}

#[derive(Debug, Serialize)]
pub(crate) struct GroupPartitionView {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) member_id: Option<String>,
    pub(crate) committed_offset: Option<i64>,
    pub(crate) committed_at_ms: Option<i64>,
    /// Null if the partition's leader did not respond, as are `high_watermark` and `lag`.
    pub(crate) log_start_offset: Option<i64>,
    pub(crate) high_watermark: Option<i64>,
    /// Also null if the partition has records and no committed offset.
    pub(crate) lag: Option<i64>,
    pub(crate) lag_ms: Option<i64>,
    pub(crate) status: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) held_by: Option<BlockingView>,
}

impl From<GroupMember> for GroupMemberView {
    fn from(member: GroupMember) -> Self {
        Self {
            member_id: member.member_id,
            static_id: member.static_id,
            client_id: member.client_id,
            connected: member.is_connected,
            topics: member.topics,
            partitions: member.partitions,
        }
    }
}

impl From<GroupPartition> for GroupPartitionView {
    fn from(partition: GroupPartition) -> Self {
        let (offsets, lag) = (partition.offsets(), partition.known_lag());
        Self {
            topic: partition.topic,
            partition: partition.partition,
            member_id: partition.member_id,
            committed_offset: partition.committed_offset,
            committed_at_ms: partition.committed_at_ms,
            log_start_offset: offsets.as_ref().map(|offsets| offsets.start),
            high_watermark: offsets.map(|offsets| offsets.end),
            lag,
            lag_ms: partition.lag_ms,
            status: partition.flow.to_string(),
            held_by: None,
        }
    }
}

impl From<GroupDescription> for GroupView {
    fn from(group: GroupDescription) -> Self {
        Self {
            group: group.group,
            state: group.state.to_string(),
            epoch: group.epoch,
            coordinator: group.coordinator,
            members: group.members.into_iter().map(Into::into).collect(),
            partitions: group.partitions.into_iter().map(Into::into).collect(),
        }
    }
}

impl GroupView {
    /// Adds the transactions that the group has to wait for, given by topic and partition.
    pub(crate) fn held_by(mut self, mut blocking: Holds) -> Self {
        for it in &mut self.partitions {
            it.held_by = blocking.remove(&(it.topic.clone(), it.partition)).map(Into::into);
        }
        self
    }
}

/// The output of `group lag`: the total lag in records, and the maximum lag in time.
#[derive(Debug, Serialize)]
pub(crate) struct LagView {
    pub(crate) group: String,
    /// A lower bound if `unknown_partitions` is not 0, and then null instead of 0.
    pub(crate) lag: Option<i64>,
    pub(crate) lag_ms: Option<i64>,
    /// The number of partitions that have records and no committed offset.
    pub(crate) unknown_partitions: usize,
    /// An upper bound of the further events that open transactions hide.
    pub(crate) held_back: i64,
    pub(crate) partitions: Vec<PartitionLagView>,
}

#[derive(Debug, Serialize)]
pub(crate) struct PartitionLagView {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) committed_offset: Option<i64>,
    pub(crate) high_watermark: i64,
    pub(crate) lag: Option<i64>,
    pub(crate) lag_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) held_by: Option<BlockingView>,
}

impl LagView {
    /// Returns `None` if the leader of any partition did not respond.
    pub(crate) fn complete(group: &GroupDescription, mut holds: Holds) -> Option<Self> {
        let held_back = count_held_back(group, &holds);
        let partitions = group.partitions.iter().map(|partition| {
            Some(PartitionLagView {
                topic: partition.topic.clone(),
                partition: partition.partition,
                committed_offset: partition.committed_offset,
                high_watermark: partition.offsets()?.end,
                lag: partition.known_lag(),
                lag_ms: partition.lag_ms,
                held_by: holds
                    .remove(&(partition.topic.clone(), partition.partition))
                    .map(Into::into),
            })
        });
        let partitions: Vec<PartitionLagView> = partitions.collect::<Option<_>>()?;
        let known: i64 = partitions.iter().filter_map(|partition| partition.lag).sum();
        let unknown_partitions =
            partitions.iter().filter(|partition| partition.lag.is_none()).count();
        Some(Self {
            group: group.group.clone(),
            lag: (known > 0 || unknown_partitions == 0).then_some(known),
            lag_ms: partitions.iter().filter_map(|partition| partition.lag_ms).max(),
            unknown_partitions,
            held_back,
            partitions,
        })
    }
}

/// The output of `group reset-offsets`.
#[derive(Debug, Serialize)]
pub(crate) struct ResetView {
    pub(crate) group: String,
    pub(crate) executed: bool,
    pub(crate) offsets: Vec<OffsetChangeView>,
}

#[derive(Debug, Serialize)]
pub(crate) struct OffsetChangeView {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) from: Option<i64>,
    pub(crate) to: i64,
}

#[cfg(test)]
mod tests {
    use highwater_client::{GroupState, PartitionFlow};
    use insta::assert_snapshot;

    use super::*;

    fn json<T: Serialize>(view: &T) -> String {
        serde_json::to_string(view).unwrap()
    }

    fn group() -> GroupDescription {
        let member = GroupMember {
            member_id: "m".into(),
            static_id: "pod-1".into(),
            client_id: "billing".into(),
            is_connected: true,
            topics: vec!["orders".into()],
            partitions: 1,
        };
        let owned = GroupPartition {
            topic: "orders".into(),
            partition: 0,
            member_id: Some("m".into()),
            committed_offset: Some(7),
            committed_at_ms: Some(1_769_860_800_000),
            log_start_offset: 1,
            high_watermark: 9,
            lag: 2,
            lag_ms: Some(1_500),
            flow: PartitionFlow::OutOfCredit,
        };
        let free = GroupPartition {
            partition: 1,
            member_id: None,
            committed_offset: None,
            committed_at_ms: None,
            lag: 8,
            lag_ms: None,
            flow: PartitionFlow::NotAssigned,
            ..owned.clone()
        };
        GroupDescription {
            group: "billing".into(),
            state: GroupState::Stable,
            epoch: 4,
            coordinator: 2,
            members: vec![member],
            partitions: vec![owned, free],
        }
    }

    #[test]
    fn group_views_have_stable_json_keys() {
        let listing = GroupListing {
            idle_for: std::time::Duration::ZERO,
            group: "billing".into(),
            state: GroupState::Empty,
            members: 0,
            coordinator: 3,
        };
        let mut listed = GroupListView::from(listing);
        listed.set_lag(&group(), &Holds::new());
        assert_snapshot!(
            json(&listed),
            @r#"{"group":"billing","state":"empty","members":0,"coordinator":3,"type":"consumer","lag":null,"lag_min":2,"lag_ms":1500,"held_back":0}"#
        );
        assert_snapshot!(
            json(&GroupView::from(group())),
            @r#"{"group":"billing","state":"stable","epoch":4,"coordinator":2,"members":[{"member_id":"m","static_id":"pod-1","client_id":"billing","connected":true,"topics":["orders"],"partitions":1}],"partitions":[{"topic":"orders","partition":0,"member_id":"m","committed_offset":7,"committed_at_ms":1769860800000,"log_start_offset":1,"high_watermark":9,"lag":2,"lag_ms":1500,"status":"out of credit"},{"topic":"orders","partition":1,"member_id":null,"committed_offset":null,"committed_at_ms":null,"log_start_offset":1,"high_watermark":9,"lag":null,"lag_ms":null,"status":"not assigned"}]}"#
        );
        assert_snapshot!(
            json(&LagView::complete(&group(), Holds::new())),
            @r#"{"group":"billing","lag":2,"lag_ms":1500,"unknown_partitions":1,"held_back":0,"partitions":[{"topic":"orders","partition":0,"committed_offset":7,"high_watermark":9,"lag":2,"lag_ms":1500},{"topic":"orders","partition":1,"committed_offset":null,"high_watermark":9,"lag":null,"lag_ms":null}]}"#
        );
    }

    #[test]
    fn total_lag_is_0_only_if_every_partition_is_known() {
        let mut group = group();
        (group.partitions[0].committed_offset, group.partitions[0].lag) = (Some(9), 0);
        assert_eq!(LagView::complete(&group, Holds::new()).unwrap().lag, None);
        group.partitions.pop();
        assert_eq!(LagView::complete(&group, Holds::new()).unwrap().lag, Some(0));
    }

    #[test]
    fn reset_view_has_stable_json_keys() {
        let moved = OffsetChangeView { topic: "orders".into(), partition: 0, from: None, to: 3 };
        let view = ResetView { group: "billing".into(), executed: false, offsets: vec![moved] };
        assert_snapshot!(
            json(&view),
            @r#"{"group":"billing","executed":false,"offsets":[{"topic":"orders","partition":0,"from":null,"to":3}]}"#
        );
    }
}
