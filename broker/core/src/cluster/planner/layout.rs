//! The planner's copy of the cluster, which keeps each node's totals current.

use std::ops::Range;

use highwater_wire::v1::MoveReason;

use super::fitness::{Disk, NodeFacts, Purpose};
use crate::cluster::{GroupId, NodeId};

/// No replacement fills a disk beyond this share, and replicas leave a fuller one.
pub(super) const DISK_USE_MAX: f64 = 0.8;
/// Balancing stops short of that, so that a little growth does not undo a move.
const BALANCED_USE_MAX: f64 = 0.75;
/// Of a disk's used space, those limits count this much, plus a multiple of its replicas' size. So
/// other programs' files block nothing while 1 GiB, plus four times the replicas' size, is free.
const COUNTED_BYTES_BASE: u64 = 4 << 30;
const COUNTED_PER_REPLICA_BYTE: u64 = 16;
/// Even an operator's request leaves a twentieth of a disk free, within these bounds.
const FREE_BYTES_MIN: Range<u64> = (16 << 20)..(1 << 30);

/// What a replica needs of its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) bytes: u64,
    pub(crate) is_tiered: bool,
}

/// A node with its planned totals.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) facts: NodeFacts,
    /// Whether it is fit for any partition, which spares the inner loops the search for a reason.
    pub(super) is_fit: bool,
    /// The index of its rack's first node. A node without a rack shares none.
    pub(super) rack: usize,
    pub(super) replicas: usize,
    /// The partitions whose preferred leader it is.
    pub(super) leaders: usize,
    pub(super) used_bytes: u64,
    /// The part of that which is known not to be replicas.
    other_bytes: u64,
    /// The totals if every replica arrives before any leaves, because moves finish in any order.
    peak_replicas: usize,
    peak_bytes: u64,
}

impl Node {
    /// Returns the share of its disk that `bytes` take; 0 if its size is unknown.
    pub(super) fn share(&self, bytes: u64) -> f64 {
        self.facts.disk.map_or(0.0, |disk| bytes as f64 / disk.capacity_bytes.max(1) as f64)
    }

    pub(super) fn disk_use(&self) -> f64 {
        self.share(self.used_bytes)
    }

    /// Returns the use of its disk that the limits apply to.
    pub(super) fn counted_use(&self) -> f64 {
        self.counted_share(self.used_bytes)
    }

    fn counted_share(&self, used_bytes: u64) -> f64 {
        let replica_bytes = used_bytes.saturating_sub(self.other_bytes);
        let counted_max = replica_bytes.saturating_mul(COUNTED_PER_REPLICA_BYTE);
        let ignored = used_bytes.saturating_sub(counted_max).saturating_sub(COUNTED_BYTES_BASE);
        self.facts.disk.map_or(0.0, |disk| {
            (used_bytes - ignored) as f64
                / (disk.capacity_bytes.saturating_sub(ignored)).max(1) as f64
        })
    }

    pub(super) fn has_files(&self) -> bool {
        self.facts.replicas_max.is_none_or(|max| self.peak_replicas < max)
    }

    pub(super) fn has_space(&self, bytes: u64, purpose: Purpose) -> bool {
        let Some(Disk { capacity_bytes, .. }) = self.facts.disk else { return true };
        let peak_bytes = self.peak_bytes.saturating_add(bytes);
        let free_min = (capacity_bytes / 20).clamp(FREE_BYTES_MIN.start, FREE_BYTES_MIN.end);
        let use_max = match purpose {
            Purpose::Balance => BALANCED_USE_MAX,
            Purpose::Replacement => DISK_USE_MAX,
            Purpose::Request | Purpose::Assignment => 1.0,
        };
        self.counted_share(peak_bytes) < use_max
            && capacity_bytes.saturating_sub(peak_bytes) >= free_min
    }

    /// Whether a move to this node may start.
    pub(super) fn accepts(&self, load: Load, purpose: Purpose) -> bool {
        !self.facts.is_unmeasured
            && self.has_files()
            && self.has_space(load.bytes, purpose)
            && (self.is_fit || self.facts.unfit_for(purpose, load.is_tiered).is_none())
    }

    fn receive(&mut self, bytes: u64) {
        self.replicas += 1;
        self.peak_replicas += 1;
        self.used_bytes += bytes;
        self.peak_bytes += bytes;
    }
}

/// A partition. The layout refers to nodes by their index.
#[derive(Debug, Default)]
pub(crate) struct Partition {
    pub(crate) group: GroupId,
    /// The size of one replica.
    pub(crate) bytes: u64,
    pub(crate) is_tiered: bool,
    pub(crate) events_per_s: u64,
    /// Whether balancing must leave it as it is.
    pub(crate) is_fixed: bool,
    /// The nodes to which balancing must not return it.
    pub(crate) departed: Vec<NodeId>,
    /// Whether it is being created.
    pub(super) is_new: bool,
    /// The planned nodes, preferred leader first.
    pub(super) nodes: Vec<usize>,
    pub(super) topic: usize,
    /// The goal of its first change.
    pub(super) reason: Option<MoveReason>,
}

impl Partition {
    pub(crate) fn new(group: GroupId, Load { bytes, is_tiered }: Load) -> Self {
        Self { group, bytes, is_tiered, ..Self::default() }
    }

    pub(super) fn load(&self) -> Load {
        Load { bytes: self.bytes, is_tiered: self.is_tiered }
    }
}

#[derive(Debug)]
pub(super) struct Topic {
    pub(super) partitions: Range<usize>,
    /// Whether its leaders are coordinators, and must be spread whatever other topics need.
    pub(super) is_internal: bool,
}

/// All nodes, and the topics that the planner may change.
#[derive(Debug)]
pub(crate) struct Layout {
    /// Sorted by ID.
    pub(super) nodes: Vec<Node>,
    pub(super) topics: Vec<Topic>,
    pub(super) partitions: Vec<Partition>,
    /// Who has asked for its balancing.
    pub(super) purpose: Purpose,
    /// The topic that `counts` describes.
    focus: Option<usize>,
    /// That topic's replicas on each node.
    pub(super) counts: Vec<usize>,
}

impl Layout {
    /// `totals` returns a node's replicas and preferred leaders, once the moves in progress have
    /// finished. They include the topics that will be added to the layout.
    pub(crate) fn new(facts: &[NodeFacts], totals: impl Fn(NodeId) -> (usize, usize)) -> Self {
        assert!(facts.is_sorted_by(|a, b| a.id < b.id), "the nodes must be sorted by ID");
        let node = |(index, node): (usize, &NodeFacts)| {
            let first = facts.iter().position(|it| !it.rack.is_empty() && it.rack == node.rack);
            let (replicas, leaders) = totals(node.id);
            let used_bytes =
                node.disk.map_or(0, |it| it.capacity_bytes.saturating_sub(it.free_bytes));
            Node {
                facts: node.clone(),
                is_fit: node.unfit(true).next().is_none(),
                rack: first.unwrap_or(index),
                replicas,
                leaders,
                used_bytes,
                other_bytes: 0,
                peak_replicas: replicas,
                peak_bytes: used_bytes,
            }
        };
        Self {
            nodes: facts.iter().enumerate().map(node).collect(),
            topics: Vec::new(),
            partitions: Vec::new(),
            purpose: Purpose::Balance,
            focus: None,
            counts: vec![0; facts.len()],
        }
    }

    fn index_of(&self, node: NodeId) -> Option<usize> {
        self.nodes.binary_search_by_key(&node, |it| it.facts.id).ok()
    }

    /// Records the size of a node's replicas. Until then, all its used space counts as replicas.
    pub(crate) fn set_replica_bytes(&mut self, node: NodeId, bytes: u64) {
        let Some(index) = self.index_of(node) else { return };
        self.nodes[index].other_bytes = self.nodes[index].used_bytes.saturating_sub(bytes);
    }

    /// Accounts for the bytes that a move in progress has yet to copy to a node.
    pub(crate) fn expect_arrival(&mut self, node: NodeId, bytes: u64) {
        let Some(index) = self.index_of(node) else { return };
        self.nodes[index].used_bytes += bytes;
        self.nodes[index].peak_bytes += bytes;
    }

    /// Accounts for a replica that a move in progress will remove from a node.
    pub(crate) fn expect_departure(&mut self, node: NodeId, bytes: u64) {
        let Some(index) = self.index_of(node) else { return };
        let node = &mut self.nodes[index];
        node.used_bytes = node.used_bytes.saturating_sub(bytes);
        node.peak_replicas += 1;
    }

    /// Reserves room for one replica on each of `nodes`. Fails with the first that has none.
    pub(crate) fn reserve(
        &mut self,
        nodes: &[NodeId],
        load: Load,
        purpose: Purpose,
    ) -> Result<(), NodeId> {
        let find = |node: &NodeId| {
            self.index_of(*node).filter(|it| self.nodes[*it].accepts(load, purpose)).ok_or(*node)
        };
        for index in nodes.iter().map(find).collect::<Result<Vec<_>, _>>()? {
            self.nodes[index].receive(load.bytes);
        }
        Ok(())
    }

    /// Whether a node's disk is not known to be too small for `bytes` more.
    pub(crate) fn has_space_for(&self, node: NodeId, bytes: u64) -> bool {
        self.index_of(node).is_none_or(|it| self.nodes[it].has_space(bytes, Purpose::Request))
    }

    /// Returns the live nodes whose disks are fuller than the goal allows.
    pub(crate) fn short_of_space(&self) -> Vec<NodeId> {
        let full = self
            .nodes
            .iter()
            .filter(|node| node.facts.is_up() && node.counted_use() > DISK_USE_MAX);
        full.map(|node| node.facts.id).collect()
    }

    /// Begins a topic, to which [`Self::add_partition`] adds.
    pub(crate) fn add_topic(&mut self, is_internal: bool) {
        let start = self.partitions.len();
        self.topics.push(Topic { partitions: start..start, is_internal });
    }

    /// Adds a partition that the totals include, and returns its index.
    pub(crate) fn add_partition(
        &mut self,
        partition: Partition,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> usize {
        let topic = self.topics.len() - 1;
        let nodes: Vec<usize> = nodes.into_iter().filter_map(|id| self.index_of(id)).collect();
        if self.focus == Some(topic) {
            nodes.iter().for_each(|node| self.counts[*node] += 1);
        }
        self.topics[topic].partitions.end += 1;
        self.partitions.push(Partition { nodes, topic, ..partition });
        self.partitions.len() - 1
    }

    /// Returns a partition's planned nodes, preferred leader first.
    pub(crate) fn nodes_of(&self, partition: usize) -> Vec<NodeId> {
        self.partitions[partition].nodes.iter().map(|node| self.nodes[*node].facts.id).collect()
    }

    /// Returns the partitions that the planner has changed, although it may have changed them back.
    pub(crate) fn changes(&self) -> impl Iterator<Item = (GroupId, MoveReason, Vec<NodeId>)> {
        let partitions = self.partitions.iter().enumerate();
        partitions.filter_map(|(index, it)| Some((it.group, it.reason?, self.nodes_of(index))))
    }

    /// Makes `counts` describe a topic.
    pub(super) fn focus(&mut self, topic: usize) {
        if self.focus.replace(topic) == Some(topic) {
            return;
        }
        self.counts.fill(0);
        for partition in &self.partitions[self.topics[topic].partitions.clone()] {
            partition.nodes.iter().for_each(|node| self.counts[*node] += 1);
        }
    }

    /// Counts a partition's replicas in the rack of `node`, apart from one on `leaving`.
    pub(super) fn in_rack_of(
        &self,
        partition: usize,
        node: usize,
        leaving: Option<usize>,
    ) -> usize {
        let others = self.partitions[partition].nodes.iter().filter(|it| Some(**it) != leaving);
        others.filter(|it| self.nodes[**it].rack == self.nodes[node].rack).count()
    }

    /// Changes a partition of the topic in focus. It gains a replica on `to` in place of the one on
    /// `from`; either may be absent.
    pub(super) fn shift(
        &mut self,
        partition: usize,
        from: Option<usize>,
        to: Option<usize>,
        reason: MoveReason,
    ) {
        let Partition { nodes, bytes, topic, reason: first, .. } = &mut self.partitions[partition];
        assert_eq!(self.focus, Some(*topic));
        first.get_or_insert(reason);
        nodes.first().inspect(|leader| self.nodes[**leader].leaders -= 1);
        let position = nodes.iter().position(|it| Some(*it) == from);
        assert_eq!(position.is_some(), from.is_some(), "a node gives up a replica that it lacks");
        if let Some(from) = position.map(|it| nodes.remove(it)) {
            self.counts[from] -= 1;
            let node = &mut self.nodes[from];
            node.replicas -= 1;
            node.used_bytes = node.used_bytes.saturating_sub(*bytes);
        }
        if let Some(to) = to {
            assert!(!nodes.contains(&to), "a node gets a second replica of a partition");
            nodes.insert(position.unwrap_or(nodes.len()), to);
            self.counts[to] += 1;
            self.nodes[to].receive(*bytes);
        }
        nodes.first().inspect(|leader| self.nodes[**leader].leaders += 1);
    }

    /// Makes one of a partition's nodes its preferred leader.
    pub(super) fn lead(&mut self, partition: usize, node: usize) {
        let Partition { nodes, reason, .. } = &mut self.partitions[partition];
        let position = nodes.iter().position(|it| *it == node);
        assert!(position.is_some(), "a node leads a partition that it lacks");
        reason.get_or_insert(MoveReason::Leaders);
        self.nodes[nodes[0]].leaders -= 1;
        self.nodes[node].leaders += 1;
        nodes.swap(0, position.unwrap_or_default());
    }
}
