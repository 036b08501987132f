//! Tests of the planner's goals on small clusters, and of its cost and results on a large one.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_wire::v1::MoveReason;

use super::*;
use crate::cluster::NodeId;

const GIB: u64 = 1 << 30;
/// A cluster is balanced after fewer plans.
pub(crate) const PLANS_MAX: usize = 8;

/// A cluster to which plans are applied.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<NodeFacts>,
    pub(crate) topics: Vec<Vec<Placed>>,
}

#[derive(Clone, Default)]
pub(crate) struct Placed {
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) bytes: u64,
    pub(crate) events_per_s: u64,
    is_fixed: bool,
}

impl Cluster {
    /// `racks` has one letter for each node from 1 on, or a dash for none.
    fn new(racks: &str) -> Self {
        let node = |(id, rack): (NodeId, char)| NodeFacts {
            id,
            rack: rack.to_string().replace('-', ""),
            disk: Some(Disk { capacity_bytes: 100 * GIB, free_bytes: 100 * GIB }),
            ..NodeFacts::default()
        };
        Self { nodes: (1..).zip(racks.chars()).map(node).collect(), topics: Vec::new() }
    }

    fn with_topic(mut self, bytes: u64, placed: &[&[NodeId]]) -> Self {
        let partition =
            |nodes: &&[NodeId]| Placed { nodes: nodes.to_vec(), bytes, ..Placed::default() };
        self.topics.push(placed.iter().map(partition).collect());
        self
    }

    fn node(&mut self, id: usize) -> &mut NodeFacts {
        &mut self.nodes[id - 1]
    }

    /// Sums a measure over the replicas of each node. It also gets the replica's position.
    fn sum(&self, measure: impl Fn(&Placed, usize) -> u64) -> Vec<u64> {
        let mut sums = vec![0; self.nodes.len()];
        for partition in self.topics.iter().flatten() {
            for (position, node) in partition.nodes.iter().enumerate() {
                sums[index(*node)] += measure(partition, position);
            }
        }
        sums
    }

    fn replicas(&self) -> Vec<u64> {
        self.sum(|_, _| 1)
    }

    fn leaders(&self) -> Vec<u64> {
        self.sum(|_, position| u64::from(position == 0))
    }

    fn bytes(&self) -> Vec<u64> {
        self.sum(|partition, _| partition.bytes)
    }

    fn only(&self, topic: usize) -> Self {
        Self { nodes: self.nodes.clone(), topics: vec![self.topics[topic].clone()] }
    }

    /// Returns the nodes, with the replicas on their disks.
    pub(crate) fn facts(&self) -> Vec<NodeFacts> {
        let mut nodes = self.nodes.clone();
        for (node, bytes) in nodes.iter_mut().zip(self.bytes()) {
            node.disk
                .iter_mut()
                .for_each(|disk| disk.free_bytes = disk.free_bytes.saturating_sub(bytes));
        }
        nodes
    }

    fn layout(&self) -> Layout {
        let (nodes, replicas, leaders) = (self.facts(), self.replicas(), self.leaders());
        let count = |counts: &[u64], id| usize::try_from(counts[index(id)]).unwrap();
        let mut layout = Layout::new(&nodes, |id| (count(&replicas, id), count(&leaders, id)));
        for (node, bytes) in nodes.iter().zip(self.bytes()) {
            layout.set_replica_bytes(node.id, bytes);
        }
        for topic in &self.topics {
            layout.add_topic(false);
            for Placed { nodes, bytes, events_per_s, is_fixed } in topic {
                let mut partition = Partition::new(0, Load { bytes: *bytes, is_tiered: false });
                (partition.events_per_s, partition.is_fixed) = (*events_per_s, *is_fixed);
                layout.add_partition(partition, nodes.iter().copied());
            }
        }
        layout
    }

    fn create(&mut self, partitions: usize, replicas: usize) {
        let mut layout = self.layout();
        layout.add_topic(false);
        let new: Vec<usize> = (0..partitions).map(|_| layout.place(&[], replicas)).collect();
        layout.choose_leaders(new[0]..new[0] + partitions);
        let partition = |it| Placed { nodes: layout.nodes_of(it), ..Placed::default() };
        self.topics.push(new.into_iter().map(partition).collect());
    }

    /// Applies a plan, and returns the partitions that it changes and the bytes that it copies.
    fn apply(&mut self, layout: &Layout) -> (usize, u64) {
        let (mut changed, mut copied) = (0, 0);
        for (number, partition) in self.topics.iter_mut().flatten().enumerate() {
            let nodes = layout.nodes_of(number);
            changed += usize::from(nodes != partition.nodes);
            let new = nodes.iter().filter(|it| !partition.nodes.contains(it));
            copied += new.count() as u64 * partition.bytes;
            partition.nodes = nodes;
        }
        (changed, copied)
    }

    /// Balances until nothing is planned, and returns the bytes that were copied.
    fn converge(&mut self) -> u64 {
        let mut total = 0;
        for _ in 0..PLANS_MAX {
            let mut layout = self.layout();
            layout.balance(Purpose::Balance);
            match self.apply(&layout) {
                (0, _) => return total,
                (_, copied) => total += copied,
            }
        }
        panic!("planning does not converge");
    }

    fn shares_racks(&self) -> bool {
        self.topics.iter().flatten().any(|partition| {
            let racks = partition.nodes.iter().map(|node| &self.nodes[index(*node)].rack);
            racks.collect::<BTreeSet<_>>().len() < partition.nodes.len()
        })
    }
}

fn index(node: NodeId) -> usize {
    usize::try_from(node).unwrap() - 1
}

#[test]
fn a_new_topic_spreads_its_replicas_and_leaders() {
    for (racks, partitions, replicas) in
        [("-----", 10, 3), ("---", 3, 2), ("----", 8, 2), ("abcabc", 12, 3)]
    {
        let mut cluster = Cluster::new(racks);
        cluster.create(partitions, replicas);
        let share = (partitions / racks.len()) as u64;
        assert_eq!(cluster.leaders(), vec![share; racks.len()]);
        assert_eq!(cluster.replicas(), vec![share * replicas as u64; racks.len()]);
    }
}

#[test]
fn a_topic_that_is_created_after_growth_uses_all_nodes() {
    let mut cluster = Cluster::new("------").with_topic(0, &[[1, 2, 3].as_slice(); 24]);
    cluster.create(6, 3);
    assert_eq!(cluster.only(1).replicas(), [3; 6]);
    cluster.create(1, 1);
    assert!(cluster.topics[2][0].nodes[0] > 3);
}

#[test]
fn a_node_that_is_down_or_full_gets_new_partitions_only_if_it_must() {
    let faults: [fn(&mut NodeFacts); 4] = [
        |node| node.down_for = Some(Duration::ZERO),
        |node| node.is_impaired = true,
        |node| node.replicas_max = Some(0),
        |node| node.disk = Some(Disk { capacity_bytes: GIB, free_bytes: 0 }),
    ];
    for fault in faults {
        let mut cluster = Cluster::new("----");
        fault(cluster.node(4));
        cluster.create(6, 3);
        assert_eq!(cluster.replicas(), [6, 6, 6, 0]);
        cluster.create(6, 4);
        assert_eq!(cluster.replicas()[3], 6);
    }
}

#[test]
fn a_new_partition_that_needs_a_down_node_takes_the_one_with_the_shortest_outage() {
    let mut cluster = Cluster::new("---");
    cluster.node(1).down_for = Some(Duration::from_secs(2));
    cluster.node(3).down_for = Some(Duration::from_millis(10));
    cluster.create(4, 2);
    assert_eq!(cluster.replicas(), [0, 4, 4]);
}

#[test]
fn a_replacement_needs_a_live_node_with_room_and_prefers_another_rack() {
    let mut cluster = Cluster::new("xyxz").with_topic(10 * GIB, &[&[2, 1]]);
    let replace = |cluster: &Cluster, purpose| {
        let mut layout = cluster.layout();
        layout.replace(0, 2, purpose, MoveReason::Replacement).then(|| layout.nodes_of(0))
    };
    assert_eq!(replace(&cluster, Purpose::Replacement), Some(vec![4, 1]));
    cluster.node(4).disk = Some(Disk { capacity_bytes: 100 * GIB, free_bytes: 25 * GIB });
    assert_eq!(replace(&cluster, Purpose::Replacement), Some(vec![3, 1]));
    cluster.node(3).down_for = Some(Duration::ZERO);
    assert_eq!(replace(&cluster, Purpose::Replacement), None);
    assert_eq!(replace(&cluster, Purpose::Request), Some(vec![4, 1]));
    cluster.node(4).replicas_max = Some(0);
    assert_eq!(replace(&cluster, Purpose::Request), None);
}

#[test]
fn added_replicas_prefer_live_nodes_in_other_racks() {
    let mut cluster = Cluster::new("aabcd").with_topic(0, &[&[1]]);
    cluster.node(3).down_for = Some(Duration::ZERO);
    let mut layout = cluster.layout();
    assert!(!layout.grow(0, 5) && layout.fill(0, 5));
    assert_eq!(layout.nodes_of(0), [1, 4, 5, 2, 3]);
}

#[test]
fn removed_replicas_are_those_out_of_sync_and_then_those_that_share_a_rack() {
    for (behind, count, expected) in
        [(0, 3, &[1, 3, 4][..]), (4, 3, &[1, 2, 3]), (0, 1, &[1]), (1, 3, &[2, 3, 4])]
    {
        let mut layout = Cluster::new("aabc").with_topic(0, &[&[1, 2, 3, 4]]).layout();
        layout.shrink(0, count, |node| node != behind);
        assert_eq!(layout.nodes_of(0), expected);
    }
}

#[test]
fn new_nodes_get_their_share_of_each_topic_with_the_fewest_copies() {
    let old = [[1, 2, 3].as_slice(); 24];
    for racks in ["------", "abcabc"] {
        let mut cluster = Cluster::new(racks).with_topic(0, &old).with_topic(1, &old);
        assert_eq!(cluster.converge(), 36);
        assert_eq!([0, 1].map(|topic| cluster.only(topic).replicas()), [[12; 6]; 2]);
        assert_eq!(cluster.leaders(), [8; 6]);
    }
}

#[test]
fn small_topics_even_out_the_number_of_replicas() {
    let mut cluster = (0..8).fold(Cluster::new("----"), |it, _| it.with_topic(1, &[&[1, 2, 3]]));
    assert_eq!(cluster.converge(), 6);
    assert_eq!((cluster.replicas(), cluster.leaders()), (vec![6; 4], vec![2; 4]));
}

#[test]
fn leaders_change_along_a_chain_without_copying_data() {
    let mut cluster = Cluster::new("---");
    for nodes in [[1, 2], [1, 2], [1, 2], [2, 3], [2, 3], [3, 1]] {
        cluster = cluster.with_topic(1, &[&nodes]);
    }
    let mut layout = cluster.layout();
    layout.balance_leaders();
    assert_eq!(cluster.apply(&layout), (2, 0));
    assert_eq!(cluster.leaders(), [2; 3]);
}

#[test]
fn busy_leaders_are_spread_by_their_traffic() {
    let placed: [&[NodeId]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
    let mut cluster = Cluster::new("---").with_topic(0, &placed.repeat(3));
    cluster.topics[0].iter_mut().step_by(3).for_each(|it| it.events_per_s = 1_000);
    cluster.converge();
    assert_eq!(
        cluster.sum(|it, position| if position == 0 { it.events_per_s } else { 0 }),
        [1_000; 3]
    );
    assert_eq!(cluster.leaders(), [3; 3]);
}

#[test]
fn dead_nodes_and_fixed_partitions_stay_as_they_are() {
    let mut cluster = Cluster::new("----").with_topic(1, &[&[1, 2], &[1, 2], &[4, 2], &[4, 2]]);
    cluster.node(4).down_for = Some(Duration::ZERO);
    cluster.topics[0][0].is_fixed = true;
    cluster.converge();
    assert_eq!(cluster.replicas(), [2; 4]);
    assert_eq!(cluster.topics[0][0].nodes, [1, 2]);
}

#[test]
fn replicas_in_one_rack_are_separated() {
    let mut cluster = Cluster::new("xxyy").with_topic(1, &[&[1, 2], &[3, 4], &[1, 3], &[2, 4]]);
    assert_eq!(cluster.converge(), 2);
    assert!(!cluster.shares_racks());
}

#[test]
fn free_space_comes_before_the_spread_of_a_topic() {
    let mut cluster = Cluster::new("--").with_topic(GIB, &[[1].as_slice(), &[2]].repeat(10));
    cluster.node(1).disk = Some(Disk { capacity_bytes: 100 * GIB, free_bytes: 25 * GIB });
    cluster.converge();
    assert_eq!(cluster.replicas(), [5, 15]);
}

#[test]
fn other_programs_files_block_only_replicas_that_are_large_for_the_free_space() {
    let is_accepted = |free_bytes, bytes| {
        let mut cluster = Cluster::new("-");
        cluster.node(1).disk = Some(Disk { capacity_bytes: 100 * GIB, free_bytes });
        let load = Load { bytes, is_tiered: false };
        cluster.layout().reserve(&[1], load, Purpose::Replacement).is_ok()
    };
    assert!(is_accepted(11 * GIB, GIB));
    assert!(!is_accepted(11 * GIB, 3 * GIB));
    assert!(!is_accepted(GIB, 1 << 20));
    assert!(is_accepted(31 * GIB, 10 * GIB));
    assert!(!is_accepted(29 * GIB, 10 * GIB));
}

/// A generator that is the same in every version.
struct Random(u64);

impl Random {
    /// Returns a number in `(0, 1]`.
    fn next(&mut self) -> f64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 11) + 1) as f64 / (1u64 << 53) as f64
    }
}

/// Returns 200 nodes in three racks, of which the last 50 are new. The disks have three sizes, and
/// the sizes of topics and partitions each span three orders of magnitude.
#[expect(clippy::cast_possible_truncation, reason = "any rounding will do")]
fn grown_cluster(partitions: usize) -> Cluster {
    let mut cluster = Cluster::new(&"abc".repeat(67)[..200]);
    let (mut random, mut left) = (Random(7), partitions);
    let mut layout = Layout::new(&cluster.nodes[..150], |_| (0, 0));
    while left > 0 {
        let count = left.min(1_000f64.powf(random.next().powi(2)) as usize);
        let bytes = 1e7 * 100f64.powf(random.next());
        layout.add_topic(false);
        let new: Vec<usize> = (0..count).map(|_| layout.place(&[], 3)).collect();
        layout.choose_leaders(new[0]..new[0] + count);
        let partition = |it| Placed {
            nodes: layout.nodes_of(it),
            bytes: (bytes * 30f64.powf(random.next())) as u64,
            events_per_s: 1_000f64.powf(random.next().powi(4)) as u64,
            is_fixed: false,
        };
        cluster.topics.push(new.into_iter().map(partition).collect());
        left -= count;
    }
    let mean_bytes = cluster.bytes().iter().sum::<u64>() / 200;
    for (number, node) in cluster.nodes.iter_mut().enumerate() {
        let capacity_bytes = mean_bytes * [2, 3, 4][number / 3 % 3];
        node.disk = Some(Disk { capacity_bytes, free_bytes: capacity_bytes });
    }
    cluster
}

/// Checks the result of `converge`, which returns the bytes that it has copied.
pub(crate) fn check_large_cluster(partitions: usize, converge: impl FnOnce(&mut Cluster) -> u64) {
    let mut cluster = grown_cluster(partitions);
    let before = cluster.bytes();
    let (copied, after) = (converge(&mut cluster), cluster.bytes());

    // No plan reaches the same disk use with less than what the nodes have gained.
    let necessary: u64 = after.iter().zip(&before).map(|(a, b)| a.saturating_sub(*b)).sum();
    let waste = copied as f64 / necessary as f64;
    let disks = cluster.nodes.iter().map(|node| node.disk.unwrap().capacity_bytes as f64);
    let uses: Vec<f64> =
        disks.zip(&after).map(|(capacity, used)| *used as f64 / capacity).collect();
    let spread =
        uses.iter().copied().fold(0.0, f64::max) - uses.iter().copied().fold(1.0, f64::min);
    println!("{partitions} partitions: {waste:.2} times the bytes, disks within {spread:.3}");
    assert!(waste <= 1.2 && spread <= 0.1 && !cluster.shares_racks());
    for topic in &cluster.topics {
        let mut counts = [0; 200];
        topic.iter().flat_map(|it| &it.nodes).for_each(|node| counts[index(*node)] += 1);
        for rack in 0..3 {
            let in_rack = || counts.iter().skip(rack).step_by(3);
            assert!(in_rack().max().unwrap() - in_rack().min().unwrap() <= 1, "{counts:?}");
        }
    }
}

#[test]
fn a_large_cluster_converges_with_little_waste() {
    check_large_cluster(50_000, Cluster::converge);
}
