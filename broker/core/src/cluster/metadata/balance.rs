//! The stored state of balancing: its mode, the metadata group's voters, nodes in maintenance, and
//! why partitions are where they are (ADR 115).

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::internal::{
    BalanceImage, Departure, MetadataOutcome, MoveCause, ReassignPartition, ReassignPartitions,
    SetMaintenance,
};
use highwater_wire::v1::MoveReason;

use super::Metadata;
use crate::cluster::{GroupId, NodeId};
use crate::shared_map::SharedMap;

/// For this long, balancing does not return a replica to a node that it has moved it off.
pub(crate) const DEPARTURE_MS: i64 = 3_600_000;

/// Whether a move only evens out a cluster that has all its replicas.
pub(crate) fn is_for_balance(reason: MoveReason) -> bool {
    reason >= MoveReason::Racks
}

/// Whether a move is made only while balancing is on.
pub(crate) fn is_automatic(cause: MoveCause) -> bool {
    cause.reason() == MoveReason::Replacement
        || (cause.is_background && is_for_balance(cause.reason()))
}

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Balance {
    pub(crate) is_on: bool,
    /// If none of them is an active node, the oldest nodes vote.
    pub(crate) voters: BTreeSet<NodeId>,
    /// May include times that have passed.
    maintenance_until_ms: BTreeMap<NodeId, i64>,
    /// The partitions that users have placed.
    pinned: SharedMap<GroupId, ()>,
    /// Only of partitions that are moving.
    causes: SharedMap<GroupId, MoveCause>,
    /// When balancing moved a replica off a node.
    departures: SharedMap<(GroupId, NodeId), i64>,
}

impl Balance {
    /// Returns when a node's maintenance ends, if it has not ended by `now_ms`.
    pub(crate) fn maintenance_until_ms(&self, node: NodeId, now_ms: i64) -> Option<i64> {
        self.maintenance_until_ms.get(&node).copied().filter(|until_ms| now_ms < *until_ms)
    }

    pub(crate) fn is_pinned(&self, group: GroupId) -> bool {
        self.pinned.contains_key(&group)
    }

    /// Returns why a partition is moving. The default means that this is not recorded.
    pub(crate) fn cause(&self, group: GroupId) -> MoveCause {
        self.causes.get(&group).copied().unwrap_or_default()
    }

    /// Returns the replicas that must not return yet.
    pub(crate) fn departures(&self, now_ms: i64) -> impl Iterator<Item = (GroupId, NodeId)> {
        let recent = self.departures.iter().filter(move |(_, at_ms)| now_ms - at_ms < DEPARTURE_MS);
        recent.map(|(replica, _)| *replica)
    }

    pub(super) fn pin(&mut self, group: GroupId) {
        self.pinned.insert(group, ());
    }

    pub(super) fn move_started(&mut self, reassign: &ReassignPartition) {
        let group = reassign.group_id;
        let reason = reassign.cause.unwrap_or_default().reason();
        // A user's choice counts from the end of its move, unless it ends by being cancelled.
        if self.cause(group).reason() == MoveReason::Assignment
            && !matches!(reason, MoveReason::Assignment | MoveReason::Cancellation)
        {
            self.pin(group);
        }
        match reassign.cause {
            Some(cause) => self.causes.insert(group, cause),
            None => _ = self.causes.remove(&group),
        }
        if is_for_balance(reason) {
            // Only an operator's rebalance moves a pinned partition, and takes it over.
            self.pinned.remove(&group);
        }
    }

    pub(super) fn move_finished(
        &mut self,
        group: GroupId,
        left: impl Iterator<Item = NodeId>,
        now_ms: i64,
    ) {
        let reason = self.causes.remove(&group).unwrap_or_default().reason();
        if reason == MoveReason::Assignment {
            self.pin(group);
        } else if is_for_balance(reason) {
            left.for_each(|node| self.departures.insert((group, node), now_ms));
        }
    }

    pub(super) fn forget_partition(&mut self, group: GroupId) {
        self.pinned.remove(&group);
        self.causes.remove(&group);
    }

    pub(super) fn forget_node(&mut self, node: NodeId) {
        self.voters.remove(&node);
        self.maintenance_until_ms.remove(&node);
    }

    fn forget_old_departures(&mut self, now_ms: i64) {
        let old = self.departures.iter().filter(|(_, at_ms)| now_ms - at_ms >= DEPARTURE_MS);
        for replica in old.map(|(replica, _)| *replica).collect::<Vec<_>>() {
            self.departures.remove(&replica);
        }
    }

    pub(super) fn to_image(&self) -> BalanceImage {
        let departure = |&((group_id, node_id), at_ms): &_| Departure { group_id, node_id, at_ms };
        BalanceImage {
            is_on: self.is_on,
            voter_node_ids: self.voters.iter().copied().collect(),
            maintenance_until_ms: self.maintenance_until_ms.clone(),
            pinned_group_ids: self.pinned.keys().copied().collect(),
            causes: self.causes.iter().copied().collect(),
            departures: self.departures.iter().map(departure).collect(),
        }
    }

    pub(super) fn from_image(image: BalanceImage) -> Self {
        let departure = |it: Departure| ((it.group_id, it.node_id), it.at_ms);
        Self {
            is_on: image.is_on,
            voters: image.voter_node_ids.into_iter().collect(),
            maintenance_until_ms: image.maintenance_until_ms,
            pinned: image.pinned_group_ids.into_iter().map(|group| (group, ())).collect(),
            causes: image.causes.into_iter().collect(),
            departures: image.departures.into_iter().map(departure).collect(),
        }
    }
}

impl Metadata {
    pub(super) fn set_maintenance(
        &mut self,
        change: &SetMaintenance,
        now_ms: i64,
    ) -> MetadataOutcome {
        if !self.nodes.contains_key(&change.node_id) {
            return self.no_such_node(change.node_id);
        }
        let ends = &mut self.balance.maintenance_until_ms;
        match change.duration_ms {
            0 => ends.remove(&change.node_id),
            duration_ms => ends.insert(change.node_id, now_ms.saturating_add_unsigned(duration_ms)),
        };
        MetadataOutcome::default()
    }

    pub(super) fn reassign_all(
        &mut self,
        batch: &ReassignPartitions,
        now_ms: i64,
    ) -> MetadataOutcome {
        self.balance.forget_old_departures(now_ms);
        for reassign in &batch.moves {
            // The controller may have planned it just before an operator turned balancing off.
            if self.balance.is_on || !reassign.cause.is_some_and(is_automatic) {
                // The proposer finds out from the metadata which ones were rejected.
                self.reassign(reassign);
            }
        }
        MetadataOutcome::default()
    }
}
