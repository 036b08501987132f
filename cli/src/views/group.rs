//! The JSON views of `group`.

use std::collections::BTreeMap;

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
}

impl GroupListView {
    pub(crate) fn of_share_group(listing: GroupListing) -> Self {
        Self { kind: "share", ..listing.into() }
    }
}

impl From<GroupListing> for GroupListView {
    fn from(listing: GroupListing) -> Self {
        let GroupListing { group, state, members, coordinator } = listing;
        Self { group, state: state.to_string(), members, coordinator, kind: "consumer" }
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
    pub(crate) fn held_by(mut self, mut blocking: BTreeMap<(String, u32), GroupHold>) -> Self {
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
}

impl LagView {
    /// Returns `None` if the leader of any partition did not respond.
    pub(crate) fn complete(group: &GroupDescription) -> Option<Self> {
        let partitions = group.partitions.iter().map(|partition| {
            Some(PartitionLagView {
                topic: partition.topic.clone(),
                partition: partition.partition,
                committed_offset: partition.committed_offset,
                high_watermark: partition.offsets()?.end,
                lag: partition.known_lag(),
                lag_ms: partition.lag_ms,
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
            group: "billing".into(),
            state: GroupState::Empty,
            members: 0,
            coordinator: 3,
        };
        assert_snapshot!(
            json(&GroupListView::from(listing)),
            @r#"{"group":"billing","state":"empty","members":0,"coordinator":3,"type":"consumer"}"#
        );
        assert_snapshot!(
            json(&GroupView::from(group())),
            @r#"{"group":"billing","state":"stable","epoch":4,"coordinator":2,"members":[{"member_id":"m","static_id":"pod-1","client_id":"billing","connected":true,"topics":["orders"],"partitions":1}],"partitions":[{"topic":"orders","partition":0,"member_id":"m","committed_offset":7,"committed_at_ms":1769860800000,"log_start_offset":1,"high_watermark":9,"lag":2,"lag_ms":1500,"status":"out of credit"},{"topic":"orders","partition":1,"member_id":null,"committed_offset":null,"committed_at_ms":null,"log_start_offset":1,"high_watermark":9,"lag":null,"lag_ms":null,"status":"not assigned"}]}"#
        );
        assert_snapshot!(
            json(&LagView::complete(&group())),
            @r#"{"group":"billing","lag":2,"lag_ms":1500,"unknown_partitions":1,"partitions":[{"topic":"orders","partition":0,"committed_offset":7,"high_watermark":9,"lag":2,"lag_ms":1500},{"topic":"orders","partition":1,"committed_offset":null,"high_watermark":9,"lag":null,"lag_ms":null}]}"#
        );
    }

    #[test]
    fn total_lag_is_0_only_if_every_partition_is_known() {
        let mut group = group();
        (group.partitions[0].committed_offset, group.partitions[0].lag) = (Some(9), 0);
        assert_eq!(LagView::complete(&group).unwrap().lag, None);
        group.partitions.pop();
        assert_eq!(LagView::complete(&group).unwrap().lag, Some(0));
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
