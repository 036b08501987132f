//! Simulates transactions: the real coordinator state machine, and real partitions with their
//! checks, markers and visibility filter, as several Raft groups under faults.
//!
//! [`producer`] has the clients. [`node`], [`coordinator`] and [`group_coordinator`] stand in for
//! the async code between the real parts, and mark the step boundaries at which faults are
//! injected. [`oracle`] checks invariants T1 to T5. Compaction is not simulated.

mod coordinator;
mod group_coordinator;
mod log_model;
mod messages;
mod node;
mod oracle;
mod producer;
mod reads;
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::internal::TransactionsImage;
use highwater_wire::v1::Acks;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use self::messages::{Body, Message, Reply, ReplyTo};
use self::node::Node;
use self::oracle::{Invariant, Oracle};
use self::producer::Producer;
use super::machine::{Call, Limits, Protocol, Request};
use crate::error::BrokerError;
use crate::replica::PartitionSettings;
use crate::replica::simulation::{Address, Cluster, Delivery, Feature, Phase, Rpcs};

const PROTOCOLS: [Protocol; 3] = [Protocol::Tv1, Protocol::Tv2, Protocol::Native];
/// Two for each protocol: one whose clients share a transactional ID, and one whose clients do not.
const CONSUMER_GROUPS: usize = 2 * PROTOCOLS.len();
/// The number of transactional IDs.
const NAMES: usize = 3 * PROTOCOLS.len();
/// The time after which a request is sent again, in milliseconds.
const RETRY_MS: std::ops::Range<u64> = 400..700;
/// The time without messages after which no node still works on a request.
const QUIET: Duration = Duration::from_millis(500);

/// A known bug, injected to show that the oracle detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// A TV1 `EndTxn` may arrive during the producer's next transaction (KAFKA-17754). No broker
    /// can prevent this, so the other runs drop such requests.
    LateTv1End,
    /// A restarted replica does not know that it has aborted transactions.
    AbortedRangesNotRestored,
    /// A restarted replica does not know its open transactions.
    OpenTransactionsNotRestored,
    /// A partition does not remember its producers' last markers.
    MarkersForgotten,
    /// A new coordinator does not send the markers of decided transactions again.
    MarkersNotResent,
    /// A new coordinator gives ongoing transactions their full timeout.
    TimeoutRestarts,
    /// A new coordinator loads decided transactions as ongoing.
    DecisionNotRestored,
    /// A coordinator sends markers before it has stored the outcome.
    MarkersBeforeDecision,
    /// An offset fetch does not wait for pending offsets.
    UnstableOffsetFetch,
    /// A partition accepts a verification, whichever transaction it is for.
    StaleVerification,
}

impl Bug {
    /// Returns the change that the bug makes to a replica's state after an iteration.
    fn in_partition(self, is_restarted: bool) -> Option<fn(&mut TransactionsImage)> {
        match self {
            Self::AbortedRangesNotRestored if is_restarted => Some(|it| it.aborted_end_offset = 0),
            Self::OpenTransactionsNotRestored if is_restarted => Some(|it| it.open.clear()),
            Self::MarkersForgotten => Some(|it| it.markers.clear()),
            _ => None,
        }
    }
}

/// A transactional ID and its settings.
#[derive(Clone, Debug)]
struct Name {
    name: String,
    protocol: Protocol,
    timeout: Duration,
    /// The Raft group of its coordinator.
    coordinator: u64,
}

/// The partitions and transactional IDs of a run.
#[derive(Clone, Debug, Default)]
struct Topology {
    coordinators: Vec<u64>,
    outputs: Vec<u64>,
    /// The partition that stores the input offsets.
    offsets: u64,
    names: Vec<Name>,
    name_retention: Duration,
}

impl Topology {
    fn new(random: &mut SmallRng, add_partition: &mut dyn FnMut(PartitionSettings) -> u64) -> Self {
        // Small segments cause frequent checkpoints, and retention causes snapshots.
        let internal = PartitionSettings { segment_bytes: 8 << 10, ..PartitionSettings::default() };
        let coordinators: Vec<u64> =
            (0..random.random_range(1..=2)).map(|_| add_partition(internal)).collect();
        let offsets = add_partition(internal);
        let outputs = (0..random.random_range(2..=3)).map(|_| {
            add_partition(PartitionSettings {
                segment_bytes: 4 << 10,
                retention_bytes: [None, Some(8 << 10)][random.random_range(0..2)],
                retention_ms: [None, Some(5_000)][random.random_range(0..2)],
                ..PartitionSettings::default()
            })
        });
        let outputs = outputs.collect();
        let names = (0..NAMES).map(|index| Name {
            name: format!("t{index}"),
            protocol: PROTOCOLS[index % PROTOCOLS.len()],
            timeout: Duration::from_millis(random.random_range(1_500..5_000)),
            coordinator: coordinators[index % coordinators.len()],
        });
        let names = names.collect();
        let name_retention = Duration::from_secs([4, 86_400][random.random_range(0..2)]);
        Self { coordinators, outputs, offsets, names, name_retention }
    }

    fn participants(&self) -> impl Iterator<Item = u64> + use<> {
        self.outputs.clone().into_iter().chain([self.offsets])
    }

    fn limits(&self) -> Limits {
        Limits { timeout_ms_max: 60_000, name_retention: self.name_retention }
    }
}

/// What producers and nodes share.
#[derive(Default)]
struct Context {
    topology: Topology,
    bug: Option<Bug>,
    oracle: Oracle,
    rpcs: Rpcs<Message>,
    /// The last ID given to a request or a producer.
    last_id: u32,
    /// The requests whose responses the producers still wait for.
    awaited: BTreeSet<u64>,
}

impl Context {
    fn next_id<T: From<u32>>(&mut self) -> T {
        self.last_id += 1;
        self.last_id.into()
    }

    fn request(
        &mut self,
        cluster: &mut Cluster<'_>,
        from: Address,
        id: u64,
        group: u64,
        body: Body,
    ) {
        if let Some(node) = cluster.route(group) {
            self.rpcs.send(
                cluster,
                from,
                Address::Node(node),
                Message::Request { id, group, body },
            );
        }
    }

    fn respond(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: u64,
        reply_to: ReplyTo,
        result: Result<Reply, BrokerError>,
    ) {
        self.forward(cluster, node, reply_to, result.map_err(Rc::new));
    }

    /// Responds with a result that another node has sent.
    fn forward(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: u64,
        ReplyTo { to, id }: ReplyTo,
        result: Result<Reply, Rc<BrokerError>>,
    ) {
        self.rpcs.send(cluster, Address::Node(node), to, Message::Response { id, result });
    }

    /// Returns the Raft group and the body of a request to a transactional ID's coordinator.
    fn call(&self, name: usize, request: Request) -> (u64, Body) {
        let Name { name, coordinator, .. } = &self.topology.names[name];
        let call = Call { name: name.clone(), request, spare_producer_id: None };
        (*coordinator, Body::Coordinate(call))
    }
}

/// The simulated feature.
#[derive(Default)]
struct Simulation {
    context: Context,
    producers: Vec<Producer>,
    nodes: BTreeMap<u64, Node>,
    last_delivery: Duration,
}

impl Simulation {
    /// Creates a simulation with a bug, whose oracle reports only violations of `invariant`.
    fn with_bug(bug: Bug, invariant: Invariant) -> Self {
        let oracle = Oracle::reporting_only(invariant);
        Self {
            context: Context { bug: Some(bug), oracle, ..Context::default() },
            ..Self::default()
        }
    }

    /// Drops the memory of a process that has exited, and creates that of a new one.
    fn follow_process(&mut self, cluster: &Cluster<'_>, node: u64) {
        match cluster.process(node) {
            None => _ = self.nodes.remove(&node),
            Some(process) if self.nodes.get(&node).is_some_and(|it| it.process == process) => {}
            Some(process) => _ = self.nodes.insert(node, Node::new(node, process)),
        }
    }

    fn deliver(&mut self, cluster: &mut Cluster<'_>, delivery: Delivery<Message>) {
        let Delivery { from, to, message } = delivery;
        self.last_delivery = cluster.now();
        match (to, message) {
            (Address::Node(node), message) => {
                let node = self.nodes.get_mut(&node).expect("the node is running");
                node.receive(cluster, &mut self.context, from, message);
            }
            (Address::Client(index), Message::Response { id, result }) => {
                // Responses to the operator have no producer.
                if let Some(producer) = self.producers.get_mut(index) {
                    producer.receive(cluster, &mut self.context, id, result);
                }
            }
            (Address::Client(_), request) => panic!("a client received {request:?}"),
        }
    }

    /// Occasionally publishes without a transaction, trims a partition, saves an index file, or
    /// aborts a transaction as an operator.
    fn run_background_work(&mut self, cluster: &mut Cluster<'_>) {
        let context = &mut self.context;
        let group = *context.topology.outputs.choose(cluster.random()).expect("there are outputs");
        if cluster.random().random_ratio(1, 30)
            && let Some(partition) =
                cluster.route(group).and_then(|it| cluster.partition(it, group))
        {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.push(0, None, Some(b"plain"), &[]).expect("a record fits");
            let batch = builder.build().expect("a batch builds");
            let header = BatchHeader::read(&batch).expect("the batch is valid");
            // The oracle learns from the log whether it was appended.
            _ = partition.append(batch, &header, Acks::QuorumFsync);
        }
        if cluster.fault_chance(2) {
            cluster.trim(group);
        }
        if cluster.random().random_ratio(1, 10) {
            let node = *cluster.nodes().choose(cluster.random()).expect("there are nodes");
            cluster.save_index(node, group);
        }
        if cluster.fault_chance(3) {
            let name = cluster.random().random_range(0..NAMES);
            let (group, body) =
                context.call(name, Request::Abort { producer: None, started_at_ms: None });
            let id = context.next_id();
            context.request(cluster, Address::Client(self.producers.len()), id, group, body);
        }
    }
}

impl Feature for Simulation {
    fn set_up(
        &mut self,
        random: &mut SmallRng,
        add_partition: &mut dyn FnMut(PartitionSettings) -> u64,
    ) {
        self.context.topology = Topology::new(random, add_partition);
        self.producers = (0..2 * CONSUMER_GROUPS).map(Producer::new).collect();
    }

    fn step(&mut self, cluster: &mut Cluster<'_>) {
        self.context.oracle.follow_commits(cluster, &self.context.topology);
        self.context.oracle.check_open_transactions(cluster);
        for node in cluster.nodes() {
            self.follow_process(cluster, node);
        }
        while let Some(delivery) = self.context.rpcs.receive(cluster) {
            self.deliver(cluster, delivery);
        }
        for producer in &mut self.producers {
            producer.step(cluster, &mut self.context);
        }
        if cluster.phase() != Phase::Draining {
            self.run_background_work(cluster);
        }
        for node in self.nodes.values_mut() {
            node.step(cluster, &mut self.context);
        }
    }

    fn check_node(&mut self, cluster: &mut Cluster<'_>, node: u64) {
        self.context.oracle.follow_commits(cluster, &self.context.topology);
        self.follow_process(cluster, node);
        let Some(state) = self.nodes.get_mut(&node) else { return };
        for group in self.context.topology.participants() {
            let is_restarted = !state.readers.contains_key(&group);
            if let Some(edit) = self.context.bug.and_then(|bug| bug.in_partition(is_restarted)) {
                cluster.edit_core(node, group, |core| core.edit_transactions(edit));
            }
            let partition = cluster.partition(node, group).expect("the node is running");
            let reader = state.readers.entry(group).or_default();
            reader.check(cluster, &self.context.oracle, &partition);
        }
    }

    fn unfinished(&self, cluster: &Cluster<'_>) -> Option<String> {
        let producer = self.producers.iter().find(|it| !it.is_finished(cluster.phase()));
        if let Some(producer) = producer {
            return Some(format!("a producer is not served: {producer:?}"));
        }
        if cluster.phase() != Phase::Draining {
            return None;
        }
        let is_busy = !self.context.rpcs.is_empty() || cluster.now() < self.last_delivery + QUIET;
        self.context.oracle.unfinished().or(is_busy.then(|| "messages are in flight".to_owned()))
    }

    fn check_final_state(&mut self, cluster: &mut Cluster<'_>) {
        let Context { oracle, topology, .. } = &mut self.context;
        oracle.follow_commits(cluster, topology);
        oracle.check_final_state();
        for node in cluster.nodes() {
            for group in topology.participants() {
                if let Some(partition) = cluster.partition(node, group) {
                    reads::check_whole_replica(cluster, oracle, &partition);
                }
            }
        }
    }
}
