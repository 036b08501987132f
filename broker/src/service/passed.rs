//! Where retention has passed a group: its members go on at the first event that is left.
//!
//! Owns: finding where the logs of a member's partitions begin. Never: what the group is said to have done; its coordinator stores that.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use highwater_proto::internal::GetPartitionsRequest;

use super::Service;
use crate::cluster::{GroupId, NodeId};
use crate::groups::{Assigned, Owned};
use crate::together::join_all;

/// How long leaders have to say where their logs begin. Without an answer a member finds out by itself, and has to ask again.
const ANSWER_MAX: Duration = Duration::from_millis(500);

impl Service {
    /// Moves the progress that a member is told to where its partitions begin, if that is behind it. Answers what was moved, and to where.
    pub(super) async fn pass_retention(&self, assigned: &mut [Assigned]) -> Vec<(Owned, i64)> {
        let view = self.node.shared_view();
        let group_of = |it: &Assigned| {
            let topic = view.topics.get(&it.owned.topic).filter(|topic| topic.id == it.topic_id)?;
            Some(topic.partitions.get(it.owned.partition as usize)?.group)
        };
        let begun = assigned.iter_mut().filter(|it| it.committed.is_some() && !it.is_wanted_back);
        let begun: Vec<(GroupId, &mut Assigned)> =
            begun.filter_map(|it| Some((group_of(it)?, it))).collect();
        let starts = self.log_starts(begun.iter().map(|(group, _)| *group)).await;
        let mut moved = Vec::new();
        for (group, it) in begun {
            if let Some(start) = starts.get(&group).filter(|start| it.committed < Some(**start)) {
                it.committed = Some(*start);
                moved.push((it.owned.clone(), *start));
            }
        }
        moved
    }

    /// Where the logs of these groups begin: as a replica here knows, or else their leaders.
    async fn log_starts(&self, groups: impl Iterator<Item = GroupId>) -> HashMap<GroupId, i64> {
        let view = self.node.shared_view();
        let mut starts = HashMap::new();
        let mut elsewhere: BTreeMap<NodeId, Vec<GroupId>> = BTreeMap::new();
        for group in groups {
            if let Some(replica) = self.node.replica(group) {
                starts.insert(group, super::wire_offset(replica.log_start_offset()));
            } else if let Some((leader, _)) = view.leaders.get(&group) {
                elsewhere.entry(*leader).or_default().push(group);
            }
        }
        let alive = elsewhere.into_iter().filter(|(node, _)| self.node.is_alive(*node));
        let asked = alive.map(|(node, group_ids)| async move {
            let address = self.internal_address_of(node).ok()?;
            let request = GetPartitionsRequest { group_ids, wants_ends: false };
            let answer = self.calls.get_partitions(&address, request);
            tokio::time::timeout(ANSWER_MAX, answer).await.ok()?.ok()
        });
        for state in join_all(asked).await.into_iter().flatten().flat_map(|answer| answer.groups) {
            starts.extend(state.partition.map(|led| (state.group_id, led.log_start_offset)));
        }
        starts
    }
}
