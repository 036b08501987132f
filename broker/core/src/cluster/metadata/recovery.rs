//! Applies a recovery of the metadata group to its state by advancing every id counter.
//!
//! The recovered copy may lack committed commands, and the ids that those commands issued are
//! unknown. All ids and the metadata index therefore continue from a common floor, far above any id
//! that can have been issued.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::feature_level;
use highwater_wire::internal::{ChangeAccess, MetadataOutcome, RecoverMetadata};
use highwater_wire::v1::AuthState;

use super::replay;
use super::{Metadata, rejected};
use crate::cluster::topic_config::CLEANUP_PAUSED;
use crate::cluster::view::PartitionView;
use crate::cluster::{NodeId, ReplicaId};
use crate::error::Reason;
use crate::internal_topics::is_internal;

/// Number of ids skipped per counter. It exceeds what the lost commands can have issued.
const IDS_SKIPPED: u64 = 1 << 32;
/// Number of node ids skipped. It exceeds what the lost commands can have issued, but is small
/// because Kafka's protocol limits node ids to 31 bits.
const NODE_IDS_SKIPPED: NodeId = 1_000;
/// Ids by which the floor rises for each millisecond of wall-clock time.
const IDS_PER_MS: u64 = 1 << 10;
/// Caps the effect of a wrong clock, so that ids stay exact in JSON numbers.
const CLOCK_FLOOR_MAX: u64 = 1 << 52;

impl Metadata {
    /// Returns the id floor for a recovery from this state. `earlier` is the floor of the last
    /// known recovery. The wall clock keeps the result above the floors of recoveries unknown to
    /// all running nodes.
    pub(crate) fn next_id_floor(&self, earlier: u64, now_ms: i64) -> u64 {
        let producer_id = self.next_producer_id.unsigned_abs();
        let counters = [self.next_group_id, self.next_replica_id, producer_id, self.applied_index];
        let highest = counters.into_iter().fold(earlier, u64::max);
        let by_clock = u64::try_from(now_ms).unwrap_or(0).saturating_mul(IDS_PER_MS);
        highest.saturating_add(IDS_SKIPPED).max(by_clock.min(CLOCK_FLOOR_MAX))
    }

    pub(super) fn recover(&mut self, recover: &RecoverMetadata) -> MetadataOutcome {
        let RecoverMetadata { node_id, id_floor, highest_node_id, .. } = *recover;
        if id_floor <= self.id_floor {
            // A retry.
            return MetadataOutcome::default();
        }
        let Ok(producer_id_floor) = i64::try_from(id_floor) else {
            return rejected(
                Reason::InvalidArgument,
                &format!("the id floor {id_floor} is too high"),
            );
        };
        self.id_floor = id_floor;
        self.feature_level = self.feature_level.max(replay::RECOVERY);
        self.next_group_id = self.next_group_id.max(id_floor);
        self.next_producer_id = self.next_producer_id.max(producer_id_floor);
        // The lost commands may have deleted topics or recovered partitions.
        Arc::make_mut(&mut self.log_history).begin(self.next_producer_id);
        self.epoch_floors.assume_unknown_deletions();
        if self.feature_level >= replay::DIGESTS {
            // Discarded metadata may have let clients publish to a topic that this one has deleted.
            // Without its tombstone, nodes set the topic's replicas aside instead of deleting them.
            self.deleted_topic_ids = Default::default();
        }
        self.node_id_floor =
            self.next_node_id().max(highest_node_id).saturating_add(NODE_IDS_SKIPPED);
        self.keep_safe(recover);
        self.replace_metadata_replicas(node_id, id_floor);
        // The source is now the oldest node, and must vote.
        self.balance.voters.clear();
        // Resetting `reassignments` invalidates commands that were planned on the lost state.
        let partitions: Vec<PartitionView> = self.topics.partitions().cloned().collect();
        for partition in partitions {
            self.topics.replace_partition(PartitionView { reassignments: id_floor, ..partition });
        }
        MetadataOutcome::default()
    }

    /// Keeps the lost commands from taking events or protection with them: one may have raised a
    /// topic's retention, or turned authorization on.
    fn keep_safe(&mut self, recover: &RecoverMetadata) {
        if recover.pauses_cleanup {
            self.adopt_feature_level(feature_level::PAUSED_CLEANUP);
            let names = self.topics.values().map(|topic| topic.name.clone());
            // A mirrored topic has its source's settings.
            let is_own = |name: &String| !is_internal(name) && !self.mirrors.is_read_only(name);
            for name in Vec::from_iter(names.filter(is_own)) {
                if let Some(config) = self.topics.config_mut(&name) {
                    config.insert(CLEANUP_PAUSED.to_owned(), "true".to_owned());
                }
            }
        }
        if recover.keeps_authorization {
            self.change_access(&ChangeAccess {
                state: AuthState::On.into(),
                ..ChangeAccess::default()
            });
        }
    }

    /// Whether a recovery may have lost a partition's last move. A replica that has joined since
    /// then proves that the assignment is right.
    pub(crate) fn may_lack_move(&self, partition: &PartitionView) -> bool {
        partition.group < self.id_floor
            && partition.replicas.iter().all(|(replica, _)| *replica < self.id_floor)
    }

    /// Whether a partition's actual `voters` result from a move that a recovery has lost.
    pub(crate) fn lacks_move(
        &self,
        partition: &PartitionView,
        voters: &BTreeMap<ReplicaId, NodeId>,
    ) -> bool {
        let PartitionView { replicas, target, .. } = partition;
        let is_old = |replica: &ReplicaId| *replica < self.id_floor;
        let has_added = voters.iter().any(|(id, node)| is_old(id) && !partition.knows(*id, *node));
        let mut staying = replicas.iter().filter(|it| target.is_empty() || target.contains(it));
        // A newer voter is from a later change, which this node may not have applied yet.
        let has_removed =
            voters.keys().all(is_old) && staying.any(|(id, _)| !voters.contains_key(id));
        self.may_lack_move(partition) && (has_added || has_removed)
    }

    /// Gives every node a new metadata replica id. `source` gets `first`, which it already uses.
    fn replace_metadata_replicas(&mut self, source: NodeId, first: ReplicaId) {
        self.next_replica_id = self.next_replica_id.max(first + 1);
        for (id, node) in self.nodes.iter_mut() {
            if *id == source {
                node.metadata_replica_id = first;
            } else {
                node.metadata_replica_id = self.next_replica_id;
                self.next_replica_id += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::metadata_command::Command;
    use highwater_wire::internal::{
        FinishReassignment, FoundingMember, JoinNode, LeaseProducerIds, ReassignPartition,
    };

    use super::super::MetadataMachine;
    use super::super::tests::{apply, create, machine};
    use super::*;
    use crate::replica::StateMachine;

    const NOW_MS: i64 = 1_800_000_000_000;

    fn recover(machine: &mut MetadataMachine, index: u64, now_ms: i64) -> Command {
        let id_floor = machine.state.next_id_floor(0, now_ms);
        let recover = RecoverMetadata { node_id: 3, id_floor, ..RecoverMetadata::default() };
        let command = Command::RecoverMetadata(recover);
        assert_eq!(apply(machine, index, command.clone()).reason, "");
        command
    }

    #[test]
    fn tombstones_end_with_a_recovery_once_every_node_agrees_on_that() {
        for (feature_level, left) in [(replay::DIGESTS - 1, 1), (replay::DIGESTS, 0)] {
            let mut machine = machine();
            machine.state.feature_level = feature_level;
            machine.state.deleted_topic_ids.insert("deleted".into(), None);
            recover(&mut machine, 10, NOW_MS);
            assert_eq!(machine.state.deleted_topic_ids.keys().count(), left);
        }
    }

    /// Issues a group, replica, producer and node id and a metadata index, in this order.
    fn issue_ids(machine: &mut MetadataMachine, index: u64, name: &str) -> [u64; 5] {
        assert_eq!(apply(machine, index, create(name, name, &[1])).reason, "");
        let partition = machine.state.topics[name].partitions[0].clone();
        let lease = Command::LeaseProducerIds(LeaseProducerIds { node_id: 1, count: 1_000 });
        let producer_id = apply(machine, index + 1, lease).first_producer_id.unsigned_abs();
        let node = FoundingMember {
            incarnation: name.into(),
            internal_address: name.into(),
            feature_level: replay::RECOVERY,
            ..FoundingMember::default()
        };
        let joined = apply(machine, index + 2, Command::JoinNode(JoinNode { node: Some(node) }));
        let node = machine.state.nodes.values().find(|node| node.incarnation == name).unwrap();
        [partition.group, partition.replicas[0].0, producer_id, node.id, joined.applied_index]
    }

    #[test]
    fn recovery_from_an_older_copy_reuses_no_id() {
        // Includes wrong clock readings.
        for now_ms in [NOW_MS, 0, -1, i64::MAX] {
            let (mut lost, mut older) = (machine(), machine());
            let last = (0..50).map(|n| issue_ids(&mut lost, 6 + 3 * n, &n.to_string())).last();
            recover(&mut older, 6, now_ms);
            let new = issue_ids(&mut older, 7, "new");
            assert!(new.iter().zip(last.unwrap()).all(|(new, old)| *new > old), "{new:?}");
            assert!(new.iter().all(|id| *id < 1 << 53) && i32::try_from(new[3]).is_ok());
        }
    }

    #[test]
    fn later_recovery_stays_above_an_unknown_earlier_one() {
        let (mut first, mut second) = (machine(), machine());
        recover(&mut first, 6, NOW_MS);
        issue_ids(&mut first, 7, "first");
        recover(&mut second, 6, NOW_MS + 1_000);
        assert!(second.state.id_floor > first.state.next_producer_id.unsigned_abs());
        let known = first.state.id_floor;
        assert!(machine().state.next_id_floor(known, 0) >= known + IDS_SKIPPED);
    }

    #[test]
    fn recovery_replaces_every_metadata_replica_once() {
        let mut machine = machine();
        let command = recover(&mut machine, 6, NOW_MS);
        let id_floor = machine.state.id_floor;
        let voters = machine.state.metadata_target().voters;
        assert_eq!(voters.first_key_value(), Some((&id_floor, &3)));
        assert_eq!((voters.len(), machine.state.feature_level), (5, replay::RECOVERY));
        let image = machine.image();
        assert_eq!(apply(&mut machine, 6, command).reason, "");
        assert_eq!(machine.image(), image);
    }

    #[test]
    fn floors_survive_a_snapshot() {
        let (mut recovered, mut restored) = (machine(), machine());
        recover(&mut recovered, 6, NOW_MS);
        restored.restore(6, &recovered.image()).unwrap();
        assert_eq!(issue_ids(&mut restored, 7, "a"), issue_ids(&mut recovered, 7, "a"));
    }

    #[test]
    fn finish_reassignment_from_before_recovery_is_rejected_as_stale() {
        let mut machine = machine();
        apply(&mut machine, 6, create("a", "a", &[1]));
        recover(&mut machine, 7, NOW_MS);
        let reassignments = machine.state.topics["a"].partitions[0].reassignments;
        let reassign = ReassignPartition {
            group_id: 1,
            node_ids: vec![2],
            reassignments,
            ..Default::default()
        };
        assert_eq!(apply(&mut machine, 8, Command::ReassignPartition(reassign)).reason, "");
        let stale =
            Command::FinishReassignment(FinishReassignment { group_id: 1, reassignments: 1 });
        assert_eq!(apply(&mut machine, 9, stale).reason, "STALE_REASSIGNMENT");
    }
}
