//! Decides which copies speak for a group's voters, and what they prove about its committed entries.

use highwater_wire::internal::CopyHistory;
use highwater_wire::v1::ReplicaCopy;

use super::LostGroup;
use super::copies::FoundCopies;
use crate::cluster::NodeId;
use crate::cluster::node::Node;

/// The voters of a group that has no leader.
#[derive(Default)]
pub(super) struct Voters {
    pub(super) nodes: Vec<NodeId>,
    /// Those whose replicas are lost or superseded.
    lost: Vec<NodeId>,
    /// Whether a move may have given other nodes a vote.
    is_moving: bool,
    /// Whether this is the metadata of a single node. If that is damaged, `nodes` is empty.
    is_alone: bool,
    /// The leader epoch of the last recovery.
    recovered_at: u64,
    /// The nodes that vote instead according to the best copy, if the metadata lacks that move.
    pub(super) moved_to: Option<Vec<NodeId>>,
}

impl Voters {
    pub(super) fn of(node: &Node, group: &LostGroup, found: &FoundCopies) -> Self {
        let recovered_at = node.inner.fences.get(group.group).leader_epoch;
        let Some(partition) = &group.partition else {
            let nodes = node.metadata().metadata_target().voters.into_values().collect();
            let is_alone = group.holders.len() == 1;
            let (lost, moved_to) = (Vec::new(), None);
            return Self { nodes, lost, is_moving: false, is_alone, recovered_at, moved_to };
        };
        let mut logged = found.candidates().into_iter().map(|(_, history)| history.voters);
        let logged = logged.find(|voters| !voters.is_empty());
        let moved = logged.filter(|voters| node.metadata().lacks_move(partition, voters));
        Self {
            nodes: partition.replica_nodes().collect(),
            lost: node.members().nodes_with_lost_replicas(partition),
            is_moving: !partition.target.is_empty() || moved.is_some(),
            is_alone: false,
            recovered_at,
            moved_to: moved.map(|voters| voters.into_values().collect()),
        }
    }

    /// Whether a voter has the copy. An empty one was just created, and an older one is fenced.
    pub(super) fn includes(&self, copy: &ReplicaCopy) -> bool {
        self.nodes.contains(&copy.node_id)
            && !self.lost.contains(&copy.node_id)
            && copy.last_index > 0
            && copy.leader_epoch >= self.recovered_at
    }

    /// Returns the leader epoch and index from which a copy has every committed entry, given each
    /// node's `best` copy. That is known only if every majority includes a log whose end is known.
    pub(super) fn complete_from(&self, best: &[(&ReplicaCopy, CopyHistory)]) -> Option<(u64, u64)> {
        if self.is_alone {
            return Some((0, 0));
        }
        let known = best.iter().filter(|(copy, history)| {
            let has_tail = history.salvage.as_ref().map_or(!copy.is_set_aside, |it| !it.lacks_tail);
            has_tail && self.includes(copy)
        });
        let ends = Vec::from_iter(known.map(|(copy, _)| (copy.leader_epoch, copy.last_index)));
        let is_enough = !self.is_moving && ends.len() >= self.nodes.len().div_ceil(2);
        ends.into_iter().max().filter(|_| is_enough)
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::SalvageSurvey;

    use super::*;

    #[test]
    fn copy_is_complete_only_if_the_known_logs_meet_every_majority() {
        let complete_from = |voters: u64, copies: &[(u64, Option<bool>)]| {
            let nodes = (1..=voters).collect();
            let voters = Voters {
                nodes,
                lost: Vec::new(),
                is_moving: false,
                is_alone: false,
                recovered_at: 0,
                moved_to: None,
            };
            let copy = |(node_id, &(last_index, lacks_tail)): (u64, &(u64, Option<bool>))| {
                let salvage =
                    lacks_tail.map(|lacks_tail| SalvageSurvey { lacks_tail, ..Default::default() });
                let copy = ReplicaCopy { node_id, last_index, ..Default::default() };
                (copy, CopyHistory { salvage, ..Default::default() })
            };
            let copies = Vec::from_iter((1..).zip(copies).map(copy));
            let best = Vec::from_iter(copies.iter().map(|(copy, history)| (copy, history.clone())));
            voters.complete_from(&best).map(|(_, index)| index)
        };
        assert_eq!(complete_from(1, &[(7, Some(false))]), Some(7));
        assert_eq!(complete_from(1, &[(7, Some(true))]), None);
        assert_eq!(complete_from(1, &[(0, None)]), None);
        assert_eq!(complete_from(2, &[(7, None)]), Some(7));
        assert_eq!(complete_from(3, &[(7, None)]), None);
        assert_eq!(complete_from(3, &[(7, Some(false)), (9, Some(true))]), None);
        assert_eq!(complete_from(3, &[(7, None), (9, Some(false))]), Some(9));
    }
}
