//! The true state of the simulated cluster, and its metadata group.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::feature_level;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    Founding, FoundingMember, ListenerAddress, MetadataCommand, NodeStarted,
};
use prost::Message;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;

use super::logs::Log;
use super::machines::{Defect, KAFKA_LISTENER, Machine, Machines};
use crate::cluster::metadata::{Metadata, MetadataMachine};
use crate::cluster::node::DefaultReplicas;
use crate::cluster::placement::ClusterState;
use crate::cluster::placement::loads::Loads;
use crate::cluster::{BalancePolicy, GroupId, NodeId, PartitionView, command};
use crate::replica::StateMachine;
use crate::replica::simulation::Counters;

pub(super) const GIB: u64 = 1 << 30;
pub(super) const INTERNAL_REPLICAS: u32 = 3;
/// The feature level of every machine's release.
pub(super) const LEVEL: u32 = crate::cluster::FEATURE_LEVEL;
/// The probation of a node after any number of crashes, and a step for its status to arrive.
pub(super) const PROBATION_S_MAX: u64 = 85;
/// A node rejects clients once it has been without the metadata leader for this long.
const UNCONFIRMED_AFTER_S: u64 = 60;
/// The lines of the trace that the report of a failure ends with.
const TRACE_LINES_SHOWN: usize = 60;

pub(super) struct World {
    pub(super) random: SmallRng,
    /// In seconds.
    pub(super) now: u64,
    pub(super) policy: BalancePolicy,
    /// The racks in which machines are installed; empty if they have none.
    pub(super) racks: Vec<char>,
    pub(super) machines: Machines,
    pub(super) logs: BTreeMap<GroupId, Log>,
    state_machine: MetadataMachine,
    published: watch::Receiver<Arc<Metadata>>,
    /// The committed state. No node has an older one.
    pub(super) metadata: Arc<Metadata>,
    pub(super) applied_index: u64,
    /// The metadata group's actual members, which follow its target.
    pub(super) voters: BTreeSet<NodeId>,
    pub(super) followers: BTreeSet<NodeId>,
    pub(super) leader: Option<NodeId>,
    pub(super) is_upgrading: bool,
    /// The lowest replication factor of a new topic.
    pub(super) replicas_min: usize,
    pub(super) counters: Counters,
    pub(super) trace: Vec<String>,
}

pub(super) fn nodes_of(replicas: &[(u64, NodeId)]) -> impl Iterator<Item = NodeId> + Clone {
    replicas.iter().map(|(_, node)| *node)
}

pub(super) fn member(node_id: NodeId, rack: Option<char>) -> FoundingMember {
    FoundingMember {
        node_id,
        incarnation: format!("directory-{node_id}"),
        internal_address: format!("host-{node_id}:7421"),
        rack: rack.into_iter().collect(),
        listeners: vec![ListenerAddress { name: KAFKA_LISTENER.to_owned(), ..Default::default() }],
        feature_level: LEVEL,
        ..FoundingMember::default()
    }
}

impl World {
    /// `founders` is the range of their number.
    pub(super) fn new(seed: u64, founders: RangeInclusive<usize>) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let policy = BalancePolicy {
            replace_after: Duration::from_secs(*[60, 300, 900].choose(&mut random).unwrap()),
            move_bytes_per_s: *[8 << 20, 64 << 20].choose(&mut random).unwrap(),
            ..BalancePolicy::default()
        };
        let racks = ('a'..).take(*[0, 0, 1, 2, 3, 3, 3, 3, 4].choose(&mut random).unwrap());
        let (sender, published) = watch::channel(Arc::default());
        let mut world = Self {
            is_upgrading: random.random_ratio(1, 6),
            random,
            now: 0,
            policy,
            racks: racks.collect(),
            machines: Machines::default(),
            logs: BTreeMap::new(),
            state_machine: MetadataMachine::new(sender),
            published,
            metadata: Arc::default(),
            applied_index: 1,
            voters: BTreeSet::new(),
            followers: BTreeSet::new(),
            leader: None,
            replicas_min: 1,
            counters: Counters::default(),
            trace: Vec::new(),
        };
        world.bootstrap(founders);
        world
    }

    fn bootstrap(&mut self, founders: RangeInclusive<usize>) {
        let (count, order) = (self.random.random_range(founders), self.random.random_range(0..3));
        let feature_level = if self.is_upgrading { feature_level::MIN } else { LEVEL };
        let mut founding = Founding { feature_level, ..Founding::default() };
        for number in 0..count {
            let rack = match order {
                0 => self.racks.get(number * self.racks.len() / count),
                1 => self.racks.iter().cycle().nth(number),
                _ => self.racks.choose(&mut self.random),
            };
            founding.members.push(self.install_machine(rack.copied()));
        }
        self.machines.ids().for_each(|node| self.machines[node].is_founder = true);
        let image = Metadata::bootstrapped(&founding).to_image().encode_to_vec();
        self.state_machine.restore(self.applied_index, &image.into()).unwrap();
        self.metadata = self.published.borrow().clone();
        self.voters = self.metadata.metadata_target().voters.into_values().collect();
        self.followers = self.members().collect();
    }

    pub(super) fn install_machine(&mut self, rack: Option<char>) -> FoundingMember {
        let capacity_bytes = *[10, 20, 20, 20, 40].choose(&mut self.random).unwrap() * GIB;
        let has_few_files = self.random.random_ratio(1, 6);
        let replicas_max = if has_few_files { self.random.random_range(15..60) } else { 10_000 };
        member(self.machines.add(Machine::new(rack, capacity_bytes, replicas_max, self.now)), rack)
    }

    /// Counts an event, and adds it to the trace.
    pub(super) fn record(&mut self, event: &'static str, details: impl std::fmt::Display) {
        self.counters.count(event);
        self.trace.push(format!("{:>6} s  {event}: {details}", self.now));
    }

    fn now_ms(&self) -> i64 {
        i64::try_from(self.now * 1_000).unwrap()
    }

    pub(super) fn commit(&mut self, change: Command) {
        assert!(self.leader.is_some(), "only a metadata leader commits");
        let command = MetadataCommand { time_ms: Some(self.now_ms()), ..command(change) };
        self.applied_index += 1;
        self.state_machine.apply(self.applied_index, &command.encode_to_vec().into());
        self.metadata = self.published.borrow().clone();
    }

    pub(super) fn advance(&mut self, seconds: u64) {
        self.now += seconds;
        for node in self.machines.ids() {
            self.machines[node].apply_defect(self.now, seconds);
            self.register(node);
        }
        let members: Vec<NodeId> = self.members().collect();
        self.machines.advance(self.now, &members, &self.policy);
        for &node in members.iter().filter(|it| self.machines[**it].is_running).collect::<Vec<_>>()
        {
            let (statuses, now) =
                (self.machines.statuses(node, false), Duration::from_secs(self.now));
            self.machines[node].stability.observe(&self.metadata, &statuses, &self.policy, now);
        }
        self.leader = self.leader.filter(|node| self.may_lead_metadata(*node));
        if self.leader.is_none() {
            self.elect();
        }
        for node in members {
            if self.leader.is_some_and(|leader| self.machines.are_connected(leader, node)) {
                self.machines[node].confirmed_at = self.now;
            }
        }
    }

    /// Tells the metadata leader that a replaced node has returned, or that a node's listeners have
    /// changed.
    fn register(&mut self, node: NodeId) {
        let (machine, links) = (&self.machines[node], &self.machines.broken_links);
        let has_listener = !machine.has(Defect::NoListener);
        let is_due = match self.metadata.nodes.get(&node) {
            Some(known) => known.listeners.is_empty() == has_listener && self.is_up(node),
            None => {
                self.metadata.replaced_nodes.contains_key(&node)
                    && !machine.downtime.contains(&self.now)
                    && links.iter().all(|link| link.from != node && link.to != node)
            }
        };
        if !is_due || self.leader.is_none() {
            return;
        }
        let FoundingMember { incarnation, internal_address, mut listeners, rack, .. } =
            member(node, machine.rack);
        listeners.truncate(usize::from(has_listener));
        let started = NodeStarted {
            node_id: node,
            incarnation,
            boot_counter: machine.boot_counter,
            internal_address,
            listeners,
            rack,
            feature_level: LEVEL,
            ..NodeStarted::default()
        };
        if !self.metadata.nodes.contains_key(&node) {
            self.record("replaced nodes that return", node);
            self.machines[node].downtime.end = self.now;
        }
        self.commit(Command::NodeStarted(started));
    }

    fn may_lead_metadata(&self, node: NodeId) -> bool {
        self.voters.contains(&node) && self.machines.has_quorum(node, self.voters.iter().copied())
    }

    /// The new leader starts from a snapshot, which must therefore hold all that it needs.
    fn elect(&mut self) {
        let able: Vec<NodeId> = self.members().filter(|it| self.may_lead_metadata(*it)).collect();
        self.leader = able.into_iter().choose(&mut self.random);
        let Some(leader) = self.leader else {
            return self.counters.count("steps without a metadata leader");
        };
        self.record("metadata leaders elected", leader);
        let image = self.state_machine.image();
        self.state_machine.restore(self.applied_index, &image).unwrap();
        self.metadata = self.published.borrow().clone();
    }

    /// Stands in for `Node::cluster_state`.
    pub(super) fn cluster_state(
        &self,
        node: NodeId,
        loads: &Arc<Loads>,
        is_fresh: bool,
    ) -> ClusterState {
        let statuses = self.machines.statuses(node, is_fresh);
        let now = (Duration::from_secs(self.now), self.now_ms());
        let nodes =
            self.machines[node].stability.facts(&self.metadata, &statuses, &self.policy, now);
        ClusterState {
            metadata: Arc::clone(&self.metadata),
            nodes,
            loads: Arc::clone(loads),
            stalled_moves: BTreeMap::new(),
            now_ms: self.now_ms(),
            is_upgrading: self.is_upgrading,
            policy: self.policy,
            default_replicas: DefaultReplicas { internal: INTERNAL_REPLICAS, topics: 3 },
        }
    }

    /// Stands in for `Placement::survey`.
    pub(super) fn survey(&self, surveyor: NodeId) -> ClusterState {
        let mut loads = Loads::default();
        loads.is_complete = true;
        for node in self.members().filter(|node| self.machines.are_connected(surveyor, *node)) {
            let replicas = self.logs.iter().filter_map(|(group, log)| log.load_on(*group, node));
            loads.record(&self.metadata, node, &replicas.collect::<Vec<_>>());
        }
        self.cluster_state(surveyor, &Arc::new(loads), true)
    }

    pub(super) fn members(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.machines.ids().filter(|node| self.metadata.nodes.contains_key(node))
    }

    /// Returns the members that are not being removed.
    pub(super) fn staying(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.members().filter(|node| !self.is_leaving(*node))
    }

    pub(super) fn is_leaving(&self, node: NodeId) -> bool {
        self.metadata.nodes.get(&node).is_some_and(|it| it.is_draining)
    }

    pub(super) fn is_in_maintenance(&self, node: NodeId) -> bool {
        self.metadata.balance.maintenance_until_ms(node, self.now_ms()).is_some()
    }

    /// Whether a node is connected to the metadata leader.
    pub(super) fn is_up(&self, node: NodeId) -> bool {
        self.leader.is_some_and(|leader| self.machines.are_connected(leader, node))
    }

    /// Whether a node is connected neither to the metadata leader, nor to a node that reaches it.
    pub(super) fn is_isolated(&self, node: NodeId) -> bool {
        let reports = |peer| self.leader.is_some_and(|leader| self.machines.reaches(peer, leader));
        !self.is_up(node)
            && !self
                .members()
                .any(|it| it != node && reports(it) && self.machines.are_connected(it, node))
    }

    /// Whether a node can take a vote or a replica.
    pub(super) fn is_healthy(&self, node: NodeId) -> bool {
        self.is_up(node) && self.machines[node].can_store() && !self.is_leaving(node)
    }

    /// Whether a node is healthy, has no defect, and must be past its probation.
    pub(super) fn is_fit(&self, node: NodeId) -> bool {
        let machine = &self.machines[node];
        self.is_healthy(node)
            && machine.defect.is_none()
            && self.has_listener(node)
            && machine.uptime(self.now) >= PROBATION_S_MAX
    }

    /// Whether a node has had contact with the metadata leader recently enough to serve clients.
    pub(super) fn is_confirmed(&self, node: NodeId) -> bool {
        self.now < self.machines[node].confirmed_at + UNCONFIRMED_AFTER_S
    }

    /// Whether Kafka clients find a listener on a node.
    pub(super) fn has_listener(&self, node: NodeId) -> bool {
        self.metadata.nodes.get(&node).is_some_and(|it| !it.listeners.is_empty())
    }

    /// Counts the `nodes` in the rack of `node`. A node without a rack shares none.
    pub(super) fn in_rack_of(&self, node: NodeId, nodes: impl Iterator<Item = NodeId>) -> usize {
        let rack = self.machines[node].rack;
        nodes
            .filter(|it| *it == node || (rack.is_some() && self.machines[*it].rack == rack))
            .count()
    }

    /// Counts the pairs of `nodes` that share a rack.
    pub(super) fn rack_pairs(&self, nodes: &[NodeId]) -> usize {
        let later = |at: usize| self.in_rack_of(nodes[at], nodes[at + 1..].iter().copied());
        (0..nodes.len()).map(later).sum()
    }

    /// Returns the partitions that have, or are getting, a replica on a node.
    pub(super) fn partitions_on(&self, node: NodeId) -> impl Iterator<Item = &PartitionView> {
        let is_on = move |it: &&PartitionView| {
            nodes_of(&it.replicas).chain(nodes_of(&it.target)).any(|on| on == node)
        };
        self.metadata.topics.partitions().filter(is_on)
    }

    /// Counts the replicas that a node keeps open, including those of abandoned targets.
    pub(super) fn open_replicas(&self, node: NodeId) -> usize {
        self.metadata.topics.partitions().filter(|it| it.assigned_to(node).is_some()).count()
    }

    /// Whether a node could take a replica even after all moves to it, with room to spare.
    pub(super) fn has_ample_room(&self, node: NodeId, bytes: u64) -> bool {
        let machine = &self.machines[node];
        let lacking = self.partitions_on(node).map(|it| self.logs[&it.group].lacking_on(node));
        self.is_fit(node)
            && !self.is_in_maintenance(node)
            && machine.use_with(lacking.sum::<u64>() + bytes) < 0.7
            && self.open_replicas(node) < machine.replicas_max
    }

    /// Describes the state, and the end of the trace.
    pub(super) fn failure_report(&self) -> String {
        let Self { now, policy, leader, voters, is_upgrading, metadata, machines, .. } = self;
        let links: Vec<_> = machines.broken_links.iter().map(|it| (it.from, it.to)).collect();
        let mut text = format!(
            "{now} s, {policy:?}\nmetadata leader {leader:?}, voters {voters:?}, level {}, \
             balancing {}, upgrading {is_upgrading}\nbroken links: {links:?}\n",
            metadata.feature_level, metadata.balance.is_on,
        );
        for node in self.members() {
            let Machine { rack, capacity_bytes, replicas_max, downtime, defect, .. } =
                &machines[node];
            let conditions = [
                (!self.is_up(node), " DOWN"),
                (machines[node].is_stalled, " STALLED"),
                (self.is_leaving(node), " LEAVING"),
                (self.is_in_maintenance(node), " MAINTENANCE"),
            ];
            _ = writeln!(
                text,
                "node {node}: rack {}, {:.1} % of {} GiB, {} of {replicas_max} replicas, \
                 downtime {downtime:?}, defect {defect:?}{}",
                rack.unwrap_or('-'),
                machines[node].use_with(0) * 100.0,
                capacity_bytes / GIB,
                self.open_replicas(node),
                conditions.iter().filter(|it| it.0).map(|it| it.1).collect::<String>(),
            );
        }
        for topic in metadata.topics.values() {
            let partitions = topic.partitions.iter().map(|it| self.describe(it));
            _ = writeln!(text, "{}: {}", topic.name, partitions.collect::<Vec<_>>().join("; "));
        }
        text + &self.trace[self.trace.len().saturating_sub(TRACE_LINES_SHOWN)..].join("\n")
    }

    pub(super) fn describe(&self, partition: &PartitionView) -> String {
        let (group, balance) = (partition.group, &self.metadata.balance);
        let mib = self.logs.get(&group).map_or(0, |log| log.bytes >> 20);
        let pin = if balance.is_pinned(group) { " pinned" } else { "" };
        let nodes = |replicas| nodes_of(replicas).collect::<Vec<_>>();
        let mut text = format!("#{group}{pin} {mib} MiB {:?}", nodes(&partition.replicas));
        if !partition.target.is_empty() {
            _ = write!(
                text,
                " to {:?} for {:?}",
                nodes(&partition.target),
                balance.cause(group).reason()
            );
        }
        text
    }
}
