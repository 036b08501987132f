//! Evens out the nodes by moving replicas from those with the most of something to those with the
//! least.
//!
//! Every move lowers the sum of squares of its goal's measure, so each sweep ends. No move puts
//! more replicas of a partition into one rack. A sweep visits one topic at a time, and samples the
//! replicas of a node, so its time is linear in the number of partitions.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use highwater_wire::v1::MoveReason;

use super::fitness::Purpose;
use super::layout::{DISK_USE_MAX, Layout, Load, Node, Partition};

/// Bytes move once the use of two disks differs by the first share, and until it is within the second.
const DISK_SPREAD_MAX: f64 = 0.08;
const DISK_SPREAD_GOAL: f64 = 0.06;
/// A move for the number of replicas keeps disks this close to the mean, so that it never causes a
/// move for bytes.
const DISK_SLACK: f64 = DISK_SPREAD_MAX - DISK_SPREAD_GOAL;
/// A replica that takes less of its disk is not worth a move for bytes.
const DISK_SHARE_MIN: f64 = 1e-6;
/// Measurements of equally used disks differ by less, which must not change a plan.
const DISK_NOISE: f64 = 0.001;
/// The replicas among which the largest or smallest is chosen.
const SAMPLE: usize = 8;
/// For the lesser goals, a node offers a topic's replicas in vain to at most this many others.
const REFUSALS_MAX: usize = 4;
/// An exchange copies a small replica back, so it is tried first where that wastes the least.
const EXCHANGE_RATIOS: [u64; 2] = [20, 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    /// No disk is fuller than [`DISK_USE_MAX`].
    FreeSpace,
    /// The nodes' replicas of each topic differ by at most one.
    TopicSpread,
    /// Disk use is about equal. Where a move would spoil the topic's spread, a replica may be
    /// exchanged for one that is `exchange_ratio` times smaller.
    Bytes { exchange_ratio: Option<u64> },
    /// The nodes' replicas differ by at most one.
    ReplicaCount,
}

impl Goal {
    fn reason(self) -> MoveReason {
        match self {
            Self::FreeSpace => MoveReason::FreeSpace,
            Self::TopicSpread => MoveReason::TopicSpread,
            Self::Bytes { .. } => MoveReason::DiskUse,
            Self::ReplicaCount => MoveReason::ReplicaCount,
        }
    }
}

/// Between which nodes a sweep moves replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pairs {
    /// From above the mean to below it. No node then both receives and gives, which wastes copies.
    AcrossMean,
    /// Needed where racks keep a part of the nodes away from the mean.
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Size {
    Largest,
    Smallest,
}

/// Why a node has no replica for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusal {
    /// It has none for any node of that rack.
    Rack,
    Node,
}

/// A node's part in the topic that is being visited.
#[derive(Debug, Default)]
struct Holder {
    /// The partitions that it may give away.
    partitions: Vec<usize>,
    /// Where the next sample begins.
    cursor: usize,
    closed_racks: Vec<usize>,
    closed_nodes: Vec<usize>,
}

/// Averages over the nodes that take part.
#[derive(Clone, Copy, Debug)]
struct Means {
    disk_use: f64,
    replicas: f64,
    replica_bytes: f64,
    /// The difference in use between the fullest and the emptiest disk; 0 if one is unknown.
    disk_spread: f64,
}

/// One pass over all topics, for one goal.
struct Sweep<'a> {
    layout: &'a mut Layout,
    goal: Goal,
    pairs: Pairs,
    means: Means,
    /// The nodes that take part, by rack and then by ascending pressure. Those without a rack come
    /// together.
    receivers: Vec<Vec<usize>>,
    /// By node: the measure of the goal, as an integer for sorting.
    pressures: Vec<u64>,
    holders: Vec<Holder>,
}

fn takes_part(node: &Node) -> bool {
    node.facts.is_up() && !node.facts.is_leaving
}

impl Layout {
    pub(super) fn even_out(&mut self) {
        // Large replicas do the most with the fewest moves, and small ones then fill the gaps.
        let mut topics: Vec<usize> = (0..self.topics.len()).collect();
        topics.sort_by_cached_key(|topic| {
            let partitions = &self.partitions[self.topics[*topic].partitions.clone()];
            Reverse(partitions.iter().map(|it| it.bytes).max())
        });
        let sweep = |layout: &mut Self, goal, pairs| Sweep::new(layout, goal, pairs).run(&topics);
        sweep(self, Goal::FreeSpace, Pairs::All);
        sweep(self, Goal::TopicSpread, Pairs::All);
        if self.means().disk_spread > DISK_SPREAD_MAX {
            for exchange_ratio in [None].into_iter().chain(EXCHANGE_RATIOS.map(Some)) {
                sweep(self, Goal::Bytes { exchange_ratio }, Pairs::AcrossMean);
            }
            // Failed exchanges use up a node's refusals, so plain moves need a sweep of their own.
            for exchange_ratio in [None, EXCHANGE_RATIOS.last().copied()] {
                sweep(self, Goal::Bytes { exchange_ratio }, Pairs::All);
            }
        }
        sweep(self, Goal::ReplicaCount, Pairs::AcrossMean);
        sweep(self, Goal::ReplicaCount, Pairs::All);
    }

    fn means(&self) -> Means {
        let nodes = || self.nodes.iter().filter(|it| takes_part(it));
        let capacity: u64 = nodes().filter_map(|it| Some(it.facts.disk?.capacity_bytes)).sum();
        let used: u64 = nodes().map(|it| it.used_bytes).sum();
        let replicas: usize = nodes().map(|it| it.replicas).sum();
        let bytes: u64 = self.partitions.iter().map(|it| it.bytes).sum();
        let uses = || nodes().map(Node::disk_use);
        let spread = uses().fold(0.0, f64::max) - uses().fold(1.0, f64::min);
        Means {
            disk_use: used as f64 / capacity.max(1) as f64,
            replicas: replicas as f64 / nodes().count().max(1) as f64,
            replica_bytes: bytes as f64 / self.partitions.len().max(1) as f64,
            disk_spread: if nodes().all(|it| it.facts.disk.is_some()) { spread } else { 0.0 },
        }
    }
}

impl<'a> Sweep<'a> {
    fn new(layout: &'a mut Layout, goal: Goal, pairs: Pairs) -> Self {
        let rack = |node: &usize| &layout.nodes[*node].facts.rack;
        let mut nodes: Vec<usize> =
            (0..layout.nodes.len()).filter(|it| takes_part(&layout.nodes[*it])).collect();
        nodes.sort_by_key(rack);
        Self {
            receivers: nodes.chunk_by(|a, b| rack(a) == rack(b)).map(<[_]>::to_vec).collect(),
            pressures: vec![0; layout.nodes.len()],
            holders: layout.nodes.iter().map(|_| Holder::default()).collect(),
            means: layout.means(),
            layout,
            goal,
            pairs,
        }
    }

    fn run(mut self, topics: &[usize]) {
        self.rank_all();
        for &topic in topics {
            if self.goal == Goal::TopicSpread {
                self.layout.focus(topic);
                if self.layout.counts.iter().all(|count| *count <= 1) {
                    continue;
                }
                self.rank_all();
                if self.is_even() {
                    continue;
                }
            } else if self.is_even() {
                return;
            }
            self.visit(topic);
        }
    }

    fn rank_all(&mut self) {
        for node in 0..self.pressures.len() {
            self.pressures[node] = self.pressure(node);
        }
        for rack in &mut self.receivers {
            rack.sort_unstable_by_key(|node| (self.pressures[*node], *node));
        }
    }

    /// Restores the order of the receivers after a node has gained or lost a replica.
    fn rank(&mut self, node: usize) {
        let key = |pressures: &[u64], node: usize| (pressures[node], node);
        let (before, after) = (key(&self.pressures, node), (self.pressure(node), node));
        for rack in &mut self.receivers {
            if let Ok(position) = rack.binary_search_by_key(&before, |it| key(&self.pressures, *it))
            {
                rack.remove(position);
                rack.insert(rack.partition_point(|it| key(&self.pressures, *it) < after), node);
                break;
            }
        }
        self.pressures[node] = after.0;
    }

    fn pressure(&self, index: usize) -> u64 {
        let node = &self.layout.nodes[index];
        match self.goal {
            // The bits of floats that are not negative have the same order as their values.
            Goal::FreeSpace => node.counted_use().to_bits(),
            Goal::Bytes { .. } => node.disk_use().to_bits(),
            // The later goals break ties.
            Goal::TopicSpread => {
                (self.layout.counts[index] as u64) << 40
                    | u64::from(node.fullness()) << 32
                    | node.replicas as u64
            }
            Goal::ReplicaCount => node.replicas as u64,
        }
    }

    /// Whether the goal calls for a move between two nodes. If not, it calls for none from a node
    /// with less pressure, or to one with more.
    fn is_uneven(&self, from: usize, to: usize) -> bool {
        let (giver, receiver) = (&self.layout.nodes[from], &self.layout.nodes[to]);
        let is_pair = |high: f64, mean: f64, low: f64| {
            self.pairs == Pairs::All || (high > mean && mean > low)
        };
        match self.goal {
            Goal::FreeSpace => {
                giver.counted_use() > DISK_USE_MAX && receiver.counted_use() < DISK_USE_MAX
            }
            Goal::TopicSpread => self.layout.counts[from] > self.layout.counts[to] + 1,
            Goal::Bytes { .. } => {
                let (high, low) = (giver.disk_use(), receiver.disk_use());
                high - low > DISK_SPREAD_GOAL && is_pair(high, self.means.disk_use, low)
            }
            Goal::ReplicaCount => {
                giver.replicas > receiver.replicas + 1
                    && is_pair(giver.replicas as f64, self.means.replicas, receiver.replicas as f64)
            }
        }
    }

    fn has_excess(&self, node: usize) -> bool {
        self.receivers.iter().any(|rack| self.is_uneven(node, rack[0]))
    }

    fn is_even(&self) -> bool {
        !self.receivers.iter().filter_map(|rack| rack.last()).any(|node| self.has_excess(*node))
    }

    /// Moves replicas of one topic, always from the node with the most pressure.
    fn visit(&mut self, topic: usize) {
        self.layout.focus(topic);
        let mut holding = Vec::new();
        for partition in self.layout.topics[topic].partitions.clone() {
            let Partition { nodes, is_fixed, .. } = &self.layout.partitions[partition];
            for &node in nodes.iter().filter(|it| !is_fixed && takes_part(&self.layout.nodes[**it]))
            {
                if self.holders[node].partitions.is_empty() {
                    holding.push(node);
                }
                self.holders[node].partitions.push(partition);
            }
        }
        let givers = holding.iter().filter(|node| self.has_excess(**node));
        let mut givers: BinaryHeap<_> = givers.map(|node| (self.pressures[*node], *node)).collect();
        while let Some((_, from)) = givers.pop() {
            if let Some(to) = self.give(from) {
                self.rank(from);
                self.rank(to);
                givers.push((self.pressures[from], from));
            }
        }
        for node in holding {
            let Holder { partitions, closed_racks, closed_nodes, .. } = &mut self.holders[node];
            [partitions, closed_racks, closed_nodes].into_iter().for_each(Vec::clear);
        }
    }

    /// Moves one replica away from a node, and returns its receiver.
    fn give(&mut self, from: usize) -> Option<usize> {
        let is_thorough = matches!(self.goal, Goal::FreeSpace | Goal::TopicSpread);
        while is_thorough || self.holders[from].closed_nodes.len() < REFUSALS_MAX {
            let to = self.best_receiver(from)?;
            match self.transfer(from, to) {
                Ok(()) => return Some(to),
                Err(Refusal::Node) => self.holders[from].closed_nodes.push(to),
                Err(Refusal::Rack) => {
                    self.holders[from].closed_racks.push(self.layout.nodes[to].rack)
                }
            }
        }
        None
    }

    fn best_receiver(&self, from: usize) -> Option<usize> {
        let Holder { partitions, closed_racks, closed_nodes, .. } = &self.holders[from];
        if partitions.is_empty() {
            return None;
        }
        let is_closed = |node: &usize| closed_racks.contains(&self.layout.nodes[*node].rack);
        let may_receive = |to: &usize| {
            (self.keeps_spread(from, *to) || self.exchange_ratio().is_some())
                && !closed_nodes.contains(to)
                && !is_closed(to)
                && self.layout.nodes[*to].accepts(Load::default(), self.layout.purpose)
        };
        let has_name = |rack: &[usize]| !self.layout.nodes[rack[0]].facts.rack.is_empty();
        let racks = self.receivers.iter().filter(|rack| !(has_name(rack) && is_closed(&rack[0])));
        let best_of_racks = racks.filter_map(|rack| {
            rack.iter().copied().take_while(|to| self.is_uneven(from, *to)).find(may_receive)
        });
        best_of_racks.min_by_key(|to| self.pressures[*to])
    }

    /// Whether a move leaves the topic's spread as good as it is, or may ignore it.
    fn keeps_spread(&self, from: usize, to: usize) -> bool {
        self.goal == Goal::FreeSpace || self.layout.counts[from] > self.layout.counts[to]
    }

    fn exchange_ratio(&self) -> Option<u64> {
        if let Goal::Bytes { exchange_ratio } = self.goal { exchange_ratio } else { None }
    }

    fn transfer(&mut self, from: usize, to: usize) -> Result<(), Refusal> {
        let is_useful = |bytes| self.is_useful(from, to, bytes);
        let given =
            self.sample(from, to, self.preferred_size(from, to), self.layout.purpose, is_useful)?;
        if let Some(ratio) = self.exchange_ratio().filter(|_| !self.keeps_spread(from, to)) {
            let bytes_max =
                self.layout.partitions[self.holders[from].partitions[given]].bytes / ratio;
            let purpose = if self.layout.purpose == Purpose::Balance {
                Purpose::Replacement
            } else {
                self.layout.purpose
            };
            if self.layout.nodes[from].facts.unfit_for(self.layout.purpose, false).is_some() {
                return Err(Refusal::Node);
            }
            let returned =
                self.sample(to, from, Size::Smallest, purpose, |bytes| bytes <= bytes_max);
            self.shift(to, returned.map_err(|_| Refusal::Node)?, from);
        }
        self.shift(from, given, to);
        Ok(())
    }

    fn shift(&mut self, from: usize, position: usize, to: usize) {
        let holder = &mut self.holders[from];
        let partition = holder.partitions.swap_remove(position);
        holder.cursor = position + SAMPLE;
        self.layout.shift(partition, Some(from), Some(to), self.goal.reason());
    }

    /// Lets the moves for a count even out the disks too, so that few bytes have to move twice.
    fn preferred_size(&self, from: usize, to: usize) -> Size {
        let use_with_mean_count = |node: usize| {
            let node = &self.layout.nodes[node];
            let missing = self.means.replicas - node.replicas as f64;
            node.disk_use() + missing * self.means.replica_bytes * node.share(1)
        };
        match self.goal {
            Goal::FreeSpace | Goal::Bytes { .. } => Size::Largest,
            _ if use_with_mean_count(from) > use_with_mean_count(to) + DISK_NOISE => Size::Largest,
            Goal::TopicSpread | Goal::ReplicaCount => Size::Smallest,
        }
    }

    /// Whether moving a replica of this size serves the goal, and harms no earlier one.
    fn is_useful(&self, from: usize, to: usize, bytes: u64) -> bool {
        let (giver, receiver) = (&self.layout.nodes[from], &self.layout.nodes[to]);
        let is_significant = giver.share(bytes) >= DISK_SHARE_MIN;
        let (high, low) =
            (giver.disk_use() - giver.share(bytes), receiver.disk_use() + receiver.share(bytes));
        let Means { disk_use: mean, disk_spread, .. } = self.means;
        match self.goal {
            Goal::FreeSpace => is_significant,
            Goal::TopicSpread => true,
            Goal::Bytes { .. } => is_significant && high >= low,
            Goal::ReplicaCount => {
                let is_near_mean = high >= mean - DISK_SLACK && low <= mean + DISK_SLACK;
                // What is significant for the receiver's disk would move on for bytes.
                let is_negligible = !is_significant && receiver.share(bytes) < DISK_SHARE_MIN;
                is_negligible || high >= low || (is_near_mean && disk_spread <= DISK_SPREAD_MAX)
            }
        }
    }

    /// Chooses a replica that may move, and returns its position in the holder's list.
    fn sample(
        &self,
        from: usize,
        to: usize,
        size: Size,
        purpose: Purpose,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Result<usize, Refusal> {
        let (layout, Holder { partitions, cursor, .. }) = (&*self.layout, &self.holders[from]);
        let (receiver, first) = (&layout.nodes[to], cursor % partitions.len().max(1));
        let is_same_rack = layout.nodes[from].rack == receiver.rack;
        let mut refusal = Refusal::Rack;
        let movable = (first..partitions.len()).chain(0..first).filter_map(|position| {
            let partition = partitions[position];
            let in_rack = |node| layout.in_rack_of(partition, node, Some(from));
            if !is_same_rack && in_rack(to) > in_rack(from) {
                return None;
            }
            refusal = Refusal::Node;
            let Partition { nodes, bytes, departed, .. } = &layout.partitions[partition];
            let may_move = !nodes.contains(&to)
                && (self.goal == Goal::FreeSpace || !departed.contains(&receiver.facts.id))
                && is_wanted(*bytes)
                && receiver.accepts(layout.partitions[partition].load(), purpose);
            may_move.then_some((*bytes, position))
        });
        let chosen = match size {
            Size::Largest => movable.take(SAMPLE).max(),
            Size::Smallest => movable.take(SAMPLE).min(),
        };
        chosen.map(|(_, position)| position).ok_or(refusal)
    }
}
