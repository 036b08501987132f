//! Chooses the nodes that gain or lose a replica of one partition, with one order of preference for
//! new partitions, removals, replacements and racks.

use highwater_wire::v1::MoveReason;

use super::fitness::{Purpose, Unfit};
use super::layout::{Layout, Load, Node, Partition};
use crate::cluster::NodeId;

/// Disks whose use differs by less than this count as equally full.
const DISK_USE_STEP: f64 = 0.02;

impl Node {
    /// Returns its disk use in steps that ignore small differences.
    #[expect(clippy::cast_possible_truncation, reason = "it rounds down, and saturates")]
    pub(super) fn fullness(&self) -> u8 {
        (self.disk_use() / DISK_USE_STEP) as u8
    }
}

impl Layout {
    /// Returns the best node for another replica, among those that are `eligible`.
    fn choose(
        &mut self,
        partition: usize,
        leaving: Option<usize>,
        eligible: impl Fn(&Node) -> bool,
    ) -> Option<usize> {
        self.focus(self.partitions[partition].topic);
        let Partition { nodes: holders, bytes, is_tiered, is_new, .. } =
            &self.partitions[partition];
        // Ties go to another node for each partition, so that followers are spread over pairs too.
        let first = partition % self.nodes.len().max(1);
        let rotated = (first..self.nodes.len()).chain(0..first);
        let free = rotated.filter(|it| !holders.contains(it) && eligible(&self.nodes[*it]));
        free.min_by_key(|&index| {
            let node = &self.nodes[index];
            // A move that tolerates a node on probation is usually meant for it.
            let unfit = node.facts.unfit(*is_tiered).find(|it| *is_new || *it > Unfit::Starting);
            let cannot_store =
                unfit >= Some(Unfit::Crashing) || !node.has_space(*bytes, Purpose::Request);
            // Of the nodes that are down, the one that was seen last is the likeliest to return.
            let is_unusable =
                (!node.has_files(), cannot_store, node.facts.down_for, node.facts.is_stopping);
            let in_rack = self.in_rack_of(partition, index, leaving);
            let is_tight = !node.has_space(*bytes, Purpose::Replacement);
            // Empty partitions would all go to the emptiest disk, and fill it together.
            let fullness = if *bytes == 0 { 0 } else { node.fullness() };
            let fitness = (unfit.filter(|it| *it > Unfit::Starting), is_tight, unfit);
            (
                is_unusable,
                in_rack,
                fitness,
                self.counts[index],
                fullness,
                node.replicas,
                node.leaders,
            )
        })
    }

    /// Moves a replica to a node that is fit for `purpose`. Returns false if there is none.
    pub(crate) fn replace(
        &mut self,
        partition: usize,
        node: NodeId,
        purpose: Purpose,
        reason: MoveReason,
    ) -> bool {
        let (nodes, load) = (&self.partitions[partition].nodes, self.partitions[partition].load());
        let from = nodes.iter().copied().find(|it| self.nodes[*it].facts.id == node);
        assert!(from.is_some(), "node {node} has no replica to replace");
        let to = self.choose(partition, from, |it| it.accepts(load, purpose));
        if to.is_some() {
            self.shift(partition, from, to, reason);
        }
        to.is_some()
    }

    /// Adds replicas until there are `count`, on nodes that have room for them. Returns whether
    /// there are that many.
    pub(crate) fn grow(&mut self, partition: usize, count: usize) -> bool {
        let load = self.partitions[partition].load();
        self.grow_on(partition, count, |it| it.accepts(load, Purpose::Request))
    }

    /// Like [`Self::grow`], but uses nodes that are down or full if there are no others.
    pub(crate) fn fill(&mut self, partition: usize, count: usize) -> bool {
        self.grow_on(partition, count, |it| !it.facts.is_leaving)
    }

    fn grow_on(
        &mut self,
        partition: usize,
        count: usize,
        eligible: impl Fn(&Node) -> bool,
    ) -> bool {
        while self.partitions[partition].nodes.len() < count {
            let Some(to) = self.choose(partition, None, &eligible) else { return false };
            self.shift(partition, None, Some(to), MoveReason::ReplicationFactor);
        }
        true
    }

    /// Removes replicas until there are `count`. Those that are out of sync or on a leaving node go
    /// first, and the preferred leader last.
    pub(crate) fn shrink(
        &mut self,
        partition: usize,
        count: usize,
        is_in_sync: impl Fn(NodeId) -> bool,
    ) {
        while self.partitions[partition].nodes.len() > count {
            self.focus(self.partitions[partition].topic);
            let holders = self.partitions[partition].nodes.iter().copied().enumerate();
            let worst = holders.max_by_key(|&(position, index)| {
                let Node { facts, replicas, .. } = &self.nodes[index];
                let in_rack = self.in_rack_of(partition, index, None);
                (
                    !is_in_sync(facts.id),
                    facts.is_leaving,
                    position > 0,
                    in_rack,
                    self.counts[index],
                    *replicas,
                )
            });
            let from = worst.map(|(_, index)| index);
            self.shift(partition, from, None, MoveReason::ReplicationFactor);
        }
    }

    /// Adds a partition with `count` replicas to the last topic. Its first nodes are `assigned`, and
    /// if there are any, the first of them leads.
    pub(crate) fn place(&mut self, assigned: &[NodeId], count: usize) -> usize {
        let is_fixed = !assigned.is_empty();
        // Its topic may be tiered later.
        let new = Partition { is_fixed, is_new: true, is_tiered: true, ..Partition::default() };
        let partition = self.add_partition(new, []);
        self.focus(self.partitions[partition].topic);
        for id in assigned {
            let to = self.nodes.iter().position(|it| it.facts.id == *id);
            self.shift(partition, None, to, MoveReason::Assignment);
        }
        self.fill(partition, count);
        partition
    }

    /// Moves replicas that share a rack to racks with fewer of them. Each move reduces the pairs
    /// of replicas in one rack.
    pub(super) fn separate_racks(&mut self) {
        let purpose = self.purpose;
        let mut open: Vec<usize> = (0..self.nodes.len())
            .filter(|it| self.nodes[*it].accepts(Load::default(), purpose))
            .collect();
        open.sort_by_key(|it| self.nodes[*it].rack);
        open.dedup_by_key(|it| self.nodes[*it].rack);
        for partition in 0..self.partitions.len() {
            let (is_fixed, load) =
                (self.partitions[partition].is_fixed, self.partitions[partition].load());
            // Followers go first, which keeps the leader.
            for position in (0..self.partitions[partition].nodes.len()).rev() {
                let from = self.partitions[partition].nodes[position];
                let sharing = self.in_rack_of(partition, from, Some(from));
                let is_better =
                    |layout: &Self, to| layout.in_rack_of(partition, to, Some(from)) < sharing;
                let is_movable = sharing > 0 && !is_fixed && self.nodes[from].facts.is_up();
                if !is_movable || !open.iter().any(|to| is_better(self, *to)) {
                    continue;
                }
                let to = self.choose(partition, Some(from), |it| it.accepts(load, purpose));
                if to.is_some_and(|to| is_better(self, to)) {
                    self.shift(partition, Some(from), to, MoveReason::Racks);
                }
            }
        }
    }
}
