//! Gathers the state of partitions from their leaders and from nodes with quarantined replicas.
//!
//! All nodes are queried concurrently, with a short timeout.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::{internal, v1};

use super::PartitionService;
use crate::access::{Principal, Resource, Right};
use crate::cluster::topic_config::complete;
use crate::cluster::{
    GroupId, METADATA_GROUP, NodeId, PartitionView, SharedView, TopicView, fan_out,
};
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, PartitionStatus};
use crate::service::wire_offset;

/// Timeout for a node's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a leader to confirm its leadership. It is below [`RESPONSE_TIMEOUT`], so that one
/// slow Raft group does not fail a node's whole response.
const LEADERSHIP_TIMEOUT: Duration = Duration::from_millis(700);

/// The purpose of a query for partition state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DescribeFor {
    /// Exact end offsets. Leaders confirm their leadership, which wakes sleeping Raft groups.
    EndOffsets,
    /// Health only, from each leader's local state.
    Health,
}

/// The nodes' reports on one Raft group.
#[derive(Debug, Default)]
struct GroupState {
    /// The leader's report.
    led: Option<v1::Partition>,
    /// The replicas that their nodes report as quarantined.
    quarantined: Vec<v1::QuarantinedReplica>,
}

impl PartitionService {
    /// A topic with the confirmed offsets of its partitions.
    pub async fn get_topic(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<v1::Topic, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Topic(name))?;
        let topic = self.node.topic(name, "")?;
        Ok(self.describe_permitted(principal, &topic, DescribeFor::EndOffsets).await)
    }

    /// Returns the partitions of each topic in `topics` that `principal` may see, with the topic's
    /// name.
    pub async fn partition_states(
        &self,
        principal: &Principal,
        topics: &[Arc<TopicView>],
    ) -> Vec<(String, v1::Partition)> {
        let visible = topics
            .iter()
            .filter(|it| self.authorizer.may_see(principal, Resource::Topic(&it.name)));
        self.partitions_of(&visible.cloned().collect::<Vec<_>>(), DescribeFor::Health).await
    }

    /// Describes a topic, with an empty configuration if `principal` may not see the configuration.
    pub(in crate::service) async fn describe_permitted(
        &self,
        principal: &Principal,
        topic: &TopicView,
        purpose: DescribeFor,
    ) -> v1::Topic {
        let mut described = self.describe_topic(topic, purpose).await;
        if !self.authorizer.may_see_config(principal, &topic.name) {
            described.config.clear();
        }
        described
    }

    /// A topic with the state of its partitions.
    pub(in crate::service) async fn describe_topic(
        &self,
        topic: &TopicView,
        purpose: DescribeFor,
    ) -> v1::Topic {
        let placements: Vec<&PartitionView> = topic.partitions.iter().collect();
        let view = self.node.shared_view();
        let mut states = self.group_states(&view, &placements, purpose).await;
        let partitions = topic
            .partitions
            .iter()
            .zip(0_u32..)
            .map(|(placement, number)| {
                let state = states.remove(&placement.group).unwrap_or_default();
                self.merge_partition_state(&view, placement, number, state)
            })
            .collect();
        v1::Topic {
            name: topic.name.clone(),
            id: topic.id.clone(),
            partitions,
            config: complete(&topic.config),
            replication_factor: replication_factor(topic),
        }
    }

    /// Every partition of every topic, with its topic's name.
    pub(in crate::service) async fn all_partitions(&self) -> Vec<(String, v1::Partition)> {
        let topics: Vec<Arc<TopicView>> =
            self.node.shared_view().topics.values().cloned().collect();
        self.partitions_of(&topics, DescribeFor::Health).await
    }

    /// Every partition of these topics, with its topic's name.
    pub(in crate::service) async fn partitions_of(
        &self,
        topics: &[Arc<TopicView>],
        purpose: DescribeFor,
    ) -> Vec<(String, v1::Partition)> {
        let view = self.node.shared_view();
        let placements: Vec<&PartitionView> =
            topics.iter().flat_map(|topic| topic.partitions.iter()).collect();
        let mut states = self.group_states(&view, &placements, purpose).await;
        let mut all = Vec::new();
        for topic in topics {
            for (placement, number) in topic.partitions.iter().zip(0_u32..) {
                let state = states.remove(&placement.group).unwrap_or_default();
                all.push((
                    topic.name.clone(),
                    self.merge_partition_state(&view, placement, number, state),
                ));
            }
        }
        all
    }

    /// Returns the log start offset and high watermark of these partitions, from each leader's
    /// local state. Partitions whose leader does not respond are omitted.
    pub(in crate::service) async fn offset_bounds(
        &self,
        view: &SharedView,
        placements: &[&PartitionView],
    ) -> HashMap<GroupId, (i64, i64)> {
        let states = self.group_states(view, placements, DescribeFor::Health).await;
        let bounds = |it: v1::Partition| (it.log_start_offset, it.high_watermark);
        states.into_iter().filter_map(|(group, it)| Some((group, bounds(it.led?)))).collect()
    }

    /// Queries the leaders' state and the quarantined replicas of these partitions. A partition
    /// with neither a responding leader nor a quarantined replica is omitted.
    async fn group_states(
        &self,
        view: &SharedView,
        placements: &[&PartitionView],
        purpose: DescribeFor,
    ) -> HashMap<GroupId, GroupState> {
        let own = self.node.id();
        let mut states: HashMap<GroupId, GroupState> = HashMap::new();
        let wanted: HashSet<GroupId> = placements.iter().map(|placement| placement.group).collect();
        for (group, replica) in self.node.repairs().quarantined_replicas() {
            if wanted.contains(&group) {
                states.entry(group).or_default().quarantined.push(replica);
            }
        }
        let replicas = placements.iter().flat_map(|placement| {
            placement.replicas.iter().map(|(_, node)| (*node, placement.group))
        });
        let responses = fan_out(replicas, |node, groups| async move {
            if node == own || !self.node.is_alive(node) {
                return None;
            }
            Some((node, self.partitions_on(node, groups, purpose, RESPONSE_TIMEOUT).await?))
        });
        let own = self.led_partitions_here(wanted.iter().copied(), purpose);
        let (own, responses) = futures::join!(own, responses);
        for (group, led) in own {
            states.entry(group).or_default().led = Some(led);
        }
        for (node, response) in responses {
            for state in response.groups {
                // If two nodes claim to lead, trust the one that the metadata lists.
                if view.leaders.get(&state.group_id).is_some_and(|(leader, _)| *leader == node) {
                    states.entry(state.group_id).or_default().led = state.partition;
                }
            }
            for quarantined in response.quarantined {
                let state = states.entry(quarantined.group_id).or_default();
                state.quarantined.extend(quarantined.replica);
            }
        }
        states
    }

    /// Returns the quarantined replicas of the metadata group on all live nodes.
    pub(in crate::service) async fn quarantined_metadata_replicas(
        &self,
    ) -> Vec<v1::QuarantinedReplica> {
        let view = self.node.shared_view();
        let others = view.nodes.keys().filter(|node| **node != self.node.id());
        let requests = others.filter(|node| self.node.is_alive(**node)).map(|node| async move {
            let groups = vec![METADATA_GROUP];
            let response =
                self.partitions_on(*node, groups, DescribeFor::Health, RESPONSE_TIMEOUT).await?;
            Some(response.quarantined.into_iter().filter_map(|it| it.replica))
        });
        let own = self.node.repairs().quarantined_replicas().into_iter();
        let own = own.filter(|(group, _)| *group == METADATA_GROUP).map(|(_, replica)| replica);
        own.chain(join_all(requests).await.into_iter().flatten().flatten()).collect()
    }

    /// Returns another node's report on these Raft groups, unless it fails to respond in time.
    pub(in crate::service) async fn partitions_on(
        &self,
        node: NodeId,
        group_ids: Vec<GroupId>,
        purpose: DescribeFor,
        timeout: Duration,
    ) -> Option<internal::GetPartitionsResponse> {
        let address = self.node.internal_address_of(node).ok()?;
        let wants_ends = purpose == DescribeFor::EndOffsets;
        let request = internal::GetPartitionsRequest { group_ids, wants_ends };
        tokio::time::timeout(timeout, self.calls.get_partitions(&address, request)).await.ok()?.ok()
    }

    /// Returns the state of those of `groups` that this node leads. For end offsets, it omits the
    /// groups whose leadership it cannot confirm.
    pub async fn led_partitions_here(
        &self,
        groups: impl Iterator<Item = GroupId>,
        purpose: DescribeFor,
    ) -> Vec<(GroupId, v1::Partition)> {
        let led: Vec<PartitionHandle> = groups
            .filter_map(|group| self.node.replica(group).filter(PartitionHandle::is_leader))
            .collect();
        let voters = self.node.members().usable_voter_nodes(&led, purpose == DescribeFor::Health);
        let (view, announced) = (&self.node.shared_view(), &self.node.replica_states());
        let requests = led.iter().zip(voters).map(|(replica, mut voters)| async move {
            // A leader vouches for no replica while a move changes its members, which is no fault.
            if voters.is_empty()
                && let Some((.., placement)) = view.topics.locate(replica.group())
                && !placement.target.is_empty()
            {
                let holders = placement.replica_nodes();
                voters.extend(holders.filter(|node| announced.is_in_sync(placement, *node)));
            }
            let status = match purpose {
                DescribeFor::Health => replica.status(),
                DescribeFor::EndOffsets => {
                    let confirmed =
                        tokio::time::timeout(LEADERSHIP_TIMEOUT, replica.confirmed_status());
                    confirmed.await.ok()?.ok()?
                }
            };
            let mut partition = partition_from_status(&status, self.node.id());
            // An unreachable replica is not in sync even if it is up to date, because it would miss
            // the next batch. Neither is a replica that is being replaced.
            let is_counted = |node: &u64| self.node.is_alive(*node) && voters.contains(node);
            partition.in_sync.retain(is_counted);
            status.is_leader.then_some((replica.group(), partition))
        });
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// Combines the reports on a partition with the metadata from before the query.
    fn merge_partition_state(
        &self,
        view: &SharedView,
        placement: &PartitionView,
        number: u32,
        known: GroupState,
    ) -> v1::Partition {
        let replicas: Vec<NodeId> = placement.replicas.iter().map(|&(_, node)| node).collect();
        let GroupState { led, quarantined } = known;
        let Some(mut partition) = led else {
            // There is no leader, or it did not respond. A dead leader counts as none.
            let (leader, epoch) = view.leaders.get(&placement.group).copied().unwrap_or_default();
            let state = if leader == 0 || !self.node.is_alive(leader) {
                v1::PartitionState::Leaderless
            } else {
                v1::PartitionState::Unspecified
            };
            let leader = if state == v1::PartitionState::Leaderless { 0 } else { leader };
            return v1::Partition {
                partition: number,
                leader,
                epoch,
                replicas,
                state: state.into(),
                quarantined,
                ..v1::Partition::default()
            };
        };
        partition.partition = number;
        // A leader of an older version does not know about stalled disks.
        partition.in_sync.retain(|node| !self.node.is_disk_stalled(*node));
        let is_fully_in_sync = is_fully_in_sync(placement, &partition.in_sync);
        partition.set_state(match (quarantined.is_empty(), is_fully_in_sync) {
            (false, _) => v1::PartitionState::Quarantined,
            (true, true) => v1::PartitionState::Healthy,
            (true, false) => v1::PartitionState::UnderReplicated,
        });
        partition.replicas = replicas;
        partition.quarantined = quarantined;
        partition
    }
}

/// Whether a partition has all its replicas in sync. Towards the end of a move, its new replicas
/// vote while the metadata still lists the old ones.
fn is_fully_in_sync(placement: &PartitionView, in_sync: &[NodeId]) -> bool {
    let PartitionView { replicas, target, .. } = placement;
    let covers = |set: &[(_, NodeId)]| set.iter().all(|(_, node)| in_sync.contains(node));
    covers(replicas) || (target.len() >= replicas.len() && covers(target))
}

/// Returns the offset range of a described partition, or `None` if no leader responded. In that
/// case the offset and size fields are zero only because the wire format cannot omit them.
pub fn offset_range(partition: &v1::Partition) -> Option<Range<i64>> {
    use v1::PartitionState::{Healthy, Leaderless, Quarantined, UnderReplicated, Unspecified};
    match partition.state() {
        Healthy | UnderReplicated | Quarantined => {
            Some(partition.log_start_offset..partition.high_watermark)
        }
        Leaderless | Unspecified => None,
    }
}

/// Returns the number of replicas per partition, once any reassignment has finished.
pub fn replication_factor(topic: &TopicView) -> u32 {
    let replicas = topic.partitions.first().map_or(0, |placement| placement.target_nodes().count());
    u32::try_from(replicas).unwrap_or(u32::MAX)
}

/// Converts a leader's status. The caller fills in the partition number and the replicas.
fn partition_from_status(status: &PartitionStatus, node: NodeId) -> v1::Partition {
    v1::Partition {
        partition: 0,
        leader: node,
        epoch: status.leader_epoch,
        replicas: Vec::new(),
        in_sync: status.in_sync.clone(),
        log_start_offset: wire_offset(status.log_start_offset),
        high_watermark: wire_offset(status.high_watermark),
        size_bytes: status.size_bytes,
        ..v1::Partition::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moving_partition_is_in_sync_on_its_old_or_on_its_new_nodes() {
        let placement = |target: &[NodeId]| PartitionView {
            replicas: vec![(1, 1), (2, 2), (3, 3)],
            target: target.iter().map(|node| (*node, *node)).collect(),
            ..PartitionView::default()
        };
        assert!(is_fully_in_sync(&placement(&[1, 2, 4]), &[1, 2, 3]));
        assert!(is_fully_in_sync(&placement(&[1, 2, 4]), &[1, 2, 4]));
        assert!(!is_fully_in_sync(&placement(&[1, 2, 4]), &[1, 2]));
        assert!(!is_fully_in_sync(&placement(&[1]), &[1]));
        assert!(!is_fully_in_sync(&placement(&[]), &[1, 2]));
    }
}
