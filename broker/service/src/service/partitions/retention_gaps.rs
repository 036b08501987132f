//! Advances a group member past events that retention has deleted.
//!
//! This module finds the log start offsets; the coordinator stores the new committed offsets.

use std::collections::HashMap;
use std::time::Duration;

use super::PartitionService;
use super::describe::DescribeFor;
use crate::cluster::{GroupId, fan_out};
use crate::groups::{AssignedPartition, OwnedPartition};
use crate::service::wire_offset;

/// Timeout for leaders to report their log start offsets. Without a response, the member discovers
/// the gap when it reads, and has to retry.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

impl PartitionService {
    /// Raises each committed offset in an assignment that is below its log start offset. Returns
    /// the affected partitions with their new offsets.
    pub(in crate::service) async fn skip_deleted_offsets(
        &self,
        assigned: &mut [AssignedPartition],
    ) -> Vec<(OwnedPartition, i64)> {
        let view = self.node.shared_view();
        let group_of = |it: &AssignedPartition| {
            let topic = view.topics.get(&it.owned.topic).filter(|topic| topic.id == it.topic_id)?;
            Some(topic.partitions.get(it.owned.partition as usize)?.group)
        };
        let with_offsets =
            assigned.iter_mut().filter(|it| it.committed.is_some() && !it.is_revoking);
        let with_offsets: Vec<(GroupId, &mut AssignedPartition)> =
            with_offsets.filter_map(|it| Some((group_of(it)?, it))).collect();
        let starts = self.log_starts(with_offsets.iter().map(|(group, _)| *group)).await;
        let mut advanced = Vec::new();
        for (group, it) in with_offsets {
            if let Some(start) = starts.get(&group).filter(|start| it.committed < Some(**start)) {
                it.skipped_from = it.committed.replace(*start);
                advanced.push((it.owned.clone(), *start));
            }
        }
        advanced
    }

    /// Returns the log start offsets of these Raft groups, from a local replica or else from the
    /// leader.
    async fn log_starts(&self, groups: impl Iterator<Item = GroupId>) -> HashMap<GroupId, i64> {
        let view = self.node.shared_view();
        let mut starts = HashMap::new();
        let mut elsewhere = Vec::new();
        for group in groups {
            if let Some(replica) = self.node.replica(group) {
                starts.insert(group, wire_offset(replica.log_start_offset()));
            } else if let Some((leader, _)) = view.leaders.get(&group)
                && self.node.is_alive(*leader)
            {
                elsewhere.push((*leader, group));
            }
        }
        let responses = fan_out(elsewhere, |leader, groups| {
            self.partitions_on(leader, groups, DescribeFor::Health, RESPONSE_TIMEOUT)
        });
        for state in responses.await.into_iter().flat_map(|response| response.groups) {
            starts.extend(state.partition.map(|led| (state.group_id, led.log_start_offset)));
        }
        starts
    }
}
