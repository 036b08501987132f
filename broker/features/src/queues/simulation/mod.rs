//! Simulates queues: the real state machine and relay, on a real partition and its dead-letter
//! partition, under faults.
//!
//! [`worker`] and [`operator`] are the clients. [`leader`] stands in for the async driver, and marks
//! the step boundaries at which faults are injected. [`oracle`] checks invariants Q1 to Q10.

mod compaction;
mod filters;
mod leader;
mod operator;
mod oracle;
mod tests;
mod worker;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_filter::DeliveryFilter;
use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::feature_level;
use highwater_wire::v1::Acks;
use rand::RngExt;
use rand::rngs::SmallRng;

use self::compaction::Compaction;
use self::filters::{FILTERS, KIND, KINDS};
use self::leader::Leader;
use self::oracle::{Invariant, Oracle};
use self::worker::Client;
use super::machine::{Definition, Definitions, Outcome, Receipt, Settlement, Worker};
use crate::cluster::{KeptFilters, KeptRanges, QueueId, QueueOrder, QueueRetention, QueueSettings};
use crate::replica::simulation::{Address, Cluster, Delivery, Feature, Phase, Rpcs, poll_now};
use crate::replica::{AppendTicket, PartitionSettings};

/// The queues' IDs.
const KEYED: QueueId = 1;
const UNORDERED: QueueId = 2;
const CLIENTS: usize = 6;
const KEYS: u8 = 12;

/// A known bug, injected to show that the oracle detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// A leader confirms an acknowledgement before it is committed.
    EarlyConfirmation,
    /// A leader's locks and backoffs never end.
    NoTimers,
    /// A new leader has no grace period.
    NoGracePeriod,
    /// A new leader does not read the keys of the messages that precede its epoch.
    KeysNotRestored,
    /// A new leader forgets how many messages have expired.
    ExpiredNotRestored,
    /// A new leader sends the stored intent with a new producer ID.
    NewRelayProducer,
    /// A new leader does not find the queues, and starts them again.
    QueuesNotRestored,
    /// A new leader ignores the stored locks.
    LocksNotRestored,
    /// A leader delivers under a reservation that it has left out of its entry.
    ReservationNotStored,
    /// A leader takes a compacted record for a transaction's marker.
    CompactedAsMarker,
    /// A new leader forgets which dead letters are closed.
    ClosedLettersNotRestored,
    /// Retrying a dead-lettered message leaves its letter waiting.
    RetryLeavesLetter,
    /// A new leader applies the filter only to the events of its own epoch.
    BacklogNotFiltered,
    /// A new leader takes the events of earlier epochs for filtered ones.
    BacklogPassedOver,
    /// A leader applies only the current filter to the messages that a change has kept.
    KeptFiltersIgnored,
}

/// A workload in which a rare bug shows early, so that its test needs few seeds. No record is
/// deleted, and locks are long.
#[derive(Clone, Copy)]
struct Focus {
    /// The number of workers that have a stream.
    streams: usize,
    slow_jobs_in_20: i32,
}

impl Bug {
    fn focus(self) -> Option<Focus> {
        let (streams, slow_jobs_in_20) = match self {
            Self::NoGracePeriod | Self::KeptFiltersIgnored => (CLIENTS, 10),
            Self::LocksNotRestored => (0, 10),
            Self::ReservationNotStored => (0, 0),
            Self::ClosedLettersNotRestored | Self::RetryLeavesLetter => (CLIENTS, 0),
            _ => return None,
        };
        Some(Focus { streams, slow_jobs_in_20 })
    }
}

#[derive(Clone, Debug)]
enum Request {
    Pull { count: usize },
    Settle(Settlement),
}

#[derive(Clone, Debug)]
enum Response {
    Delivered(Vec<Receipt>),
    Settled(Settlement, Vec<Outcome>),
}

#[derive(Clone, Debug)]
enum Message {
    Request {
        queue: QueueId,
        worker: Worker,
        sent_at: Duration,
        request: Request,
    },
    /// `sent_at` is that of the request.
    Response {
        sent_at: Duration,
        response: Response,
    },
    /// A relay's attempt to append dead letters.
    Append {
        attempt: u32,
        batch: Bytes,
    },
    Appended {
        attempt: u32,
    },
}

/// What clients and leaders share.
#[derive(Default)]
struct Context {
    /// The Raft groups of the queues' partition and of their dead letters.
    source: u64,
    letters: u64,
    /// The queue and the original's offset of each committed dead letter, in order.
    dead_letters: Vec<(QueueId, u64)>,
    definitions: Definitions,
    bug: Option<Bug>,
    oracle: Oracle,
    /// Set if the topic is compacted.
    compaction: Option<Compaction>,
    /// Whether the queues get filters.
    has_filters: bool,
    /// What the metadata stores, by queue.
    kept_filters: BTreeMap<QueueId, KeptFilters>,
    rpcs: Rpcs<Message>,
    /// The last ID given to a worker, a producer or an attempt.
    last_id: u32,
}

impl Context {
    fn next_id(&mut self) -> u32 {
        self.last_id += 1;
        self.last_id
    }

    fn follow_commits(&mut self, cluster: &mut Cluster<'_>) {
        self.dead_letters.extend(self.oracle.follow_commits(cluster, self.source, self.letters));
    }

    fn set_filter(&mut self, queue: QueueId, text: &str, keeps_waiting: bool) {
        let definition = self.definitions.by_id.get_mut(&queue).expect("the queue exists");
        let filter = DeliveryFilter::parse(text).expect("the filter is valid");
        let kept = self.kept_filters.entry(queue).or_default();
        *kept = match keeps_waiting {
            true => {
                let waiting = [(0, self.oracle.waiting(queue))].into();
                let changed = kept.after_change(
                    definition.settings.filter.as_ref(),
                    filter.as_ref(),
                    &waiting,
                );
                changed.expect("there are fewer filters than the limit")
            }
            false => KeptFilters::default(),
        };
        self.oracle.filter_changed(queue, filter.clone(), keeps_waiting);
        (definition.settings.filter, definition.kept) = (filter, kept.in_partition(0));
        self.definitions.metadata_index += 1;
    }

    fn focus(&self) -> Option<Focus> {
        self.bug?.focus()
    }

    fn is_compacted(&self, offset: u64) -> bool {
        self.compaction.as_ref().is_some_and(|it| it.has_removed(offset))
    }

    fn send_to_leader(
        &mut self,
        cluster: &mut Cluster<'_>,
        from: Address,
        group: u64,
        message: Message,
    ) {
        if let Some(node) = cluster.route(group) {
            self.rpcs.send(cluster, from, Address::Node(node), message);
        }
    }
}

/// The memory of one process.
struct Node {
    process: u64,
    leader: Option<Leader>,
    /// Relays' batches that are being appended here, with their senders and attempts.
    appends: Vec<(AppendTicket, Address, u32)>,
}

/// The simulated feature.
#[derive(Default)]
struct Simulation {
    context: Context,
    clients: Vec<Client>,
    nodes: BTreeMap<u64, Node>,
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

    /// Drops the memory of processes that have exited and of epochs that have ended.
    fn follow_process(&mut self, cluster: &Cluster<'_>, node: u64) {
        let Some(process) = cluster.process(node) else {
            self.nodes.remove(&node);
            return;
        };
        if self.nodes.get(&node).is_none_or(|state| state.process != process) {
            self.nodes.insert(node, Node { process, leader: None, appends: Vec::new() });
        }
        let state = self.nodes.get_mut(&node).expect("it was just inserted");
        let handle = cluster.partition(node, self.context.source).expect("the node is up");
        let epoch = handle.is_established_leader().then(|| handle.leader_epoch());
        if cluster.is_running(node) && state.leader.as_ref().map(|it| it.epoch) != epoch {
            state.leader = epoch.map(|epoch| Leader::new(node, epoch, handle));
        }
    }

    fn deliver(&mut self, cluster: &mut Cluster<'_>, delivery: Delivery<Message>) {
        let Delivery { from, to, message } = delivery;
        match (to, message) {
            (Address::Client(index), Message::Response { sent_at, response }) => {
                self.clients[index].receive(cluster, sent_at, response);
            }
            (Address::Client(_), message) => panic!("a client received {message:?}"),
            (Address::Node(node), Message::Append { attempt, batch }) => {
                let target = cluster.partition(node, self.context.letters).expect("the node is up");
                let header = BatchHeader::read(&batch).expect("the batch is valid");
                if let Ok(ticket) = target.append(batch, &header, Acks::QuorumFsync) {
                    self.node(node).appends.push((ticket, from, attempt));
                }
            }
            (Address::Node(node), message) => {
                if let Some(leader) = &mut self.node(node).leader {
                    leader.inbox.push((from, message));
                }
            }
        }
    }

    fn node(&mut self, node: u64) -> &mut Node {
        self.nodes.get_mut(&node).expect("the node is up")
    }

    fn publish(&mut self, cluster: &mut Cluster<'_>) {
        let group = self.context.source;
        let Some(partition) = cluster.route(group).and_then(|it| cluster.partition(it, group))
        else {
            return;
        };
        let mut builder = BatchBuilder::new(Compression::None);
        for _ in 0..cluster.random().random_range(1..=3) {
            // A few keys are frequent, so that their messages wait for each other.
            let keys = if cluster.random().random() { 3 } else { KEYS };
            let key = [cluster.random().random_range(0..keys)];
            let kind = self
                .context
                .has_filters
                .then(|| (KIND, Some(KINDS[cluster.random().random_range(0..KINDS.len())])));
            builder.push(0, Some(&key), Some(b"job"), kind.as_slice()).expect("a record fits");
        }
        let batch = builder.build().expect("a batch builds");
        let header = BatchHeader::read(&batch).expect("the batch is valid");
        // The oracle learns from the log whether it was appended.
        _ = partition.append(batch, &header, Acks::QuorumFsync);
    }
}

impl Feature for Simulation {
    fn set_up(
        &mut self,
        random: &mut SmallRng,
        add_partition: &mut dyn FnMut(PartitionSettings) -> u64,
    ) {
        let focus = self.context.focus();
        // Small segments cause frequent checkpoints, and retention causes snapshots.
        let settings = PartitionSettings { segment_bytes: 4 << 10, ..PartitionSettings::default() };
        let retention_bytes = [None, Some(16 << 10)][random.random_range(0..2)];
        let retention_bytes = if focus.is_some() { None } else { retention_bytes };
        self.context.source = add_partition(PartitionSettings { retention_bytes, ..settings });
        self.context.letters = add_partition(settings);
        self.context.compaction =
            (random.random::<bool>() && focus.is_none()).then(Compaction::default);
        self.context.definitions.feature_level = feature_level::SAFE_QUEUES;
        for (id, order) in [(KEYED, QueueOrder::Key), (UNORDERED, QueueOrder::None)] {
            let name = id.to_string();
            let retentions =
                [QueueRetention::Topic, QueueRetention::Hold, QueueRetention::Acknowledged];
            let mut settings = QueueSettings {
                order,
                // The longer lock outlasts an election and the grace period.
                lock: Duration::from_secs([2, 5][random.random_range(0..2)]),
                lock_max: Duration::from_secs(6),
                max_deliveries: random.random_range(3..=4),
                backoff: Duration::from_millis(100),
                unacked_max: [40, 10_000][random.random_range(0..2)],
                retention: retentions[random.random_range(0..retentions.len())],
                ..QueueSettings::defaults(&name)
            };
            if focus.is_some() {
                settings.lock = settings.lock_max;
            }
            // The simulated compaction waits for no queue.
            if focus.is_some() || self.context.compaction.is_some() {
                settings.retention = QueueRetention::Topic;
            }
            self.context.definitions.by_id.insert(
                id,
                Definition { name, settings, kept: KeptRanges::default(), share_group: None },
            );
            self.context.definitions.metadata_index = id;
        }
        let queue = |index: usize| [KEYED, UNORDERED][index % 2];
        let streams = 2 * random.random_range(0..=CLIENTS / 2);
        let streams = focus.map_or(streams, |it| it.streams);
        let client = |index| Client::new(index, queue(index), index < streams, &mut self.context);
        self.clients = (0..CLIENTS).map(client).collect();
        self.context.has_filters = match self.context.bug {
            Some(bug) => matches!(
                bug,
                Bug::BacklogNotFiltered | Bug::BacklogPassedOver | Bug::KeptFiltersIgnored
            ),
            None => random.random(),
        };
        if self.context.has_filters {
            self.context.set_filter(KEYED, FILTERS[1], false);
            self.context.set_filter(UNORDERED, FILTERS[0], false);
        }
    }

    fn step(&mut self, cluster: &mut Cluster<'_>) {
        for node in cluster.nodes() {
            self.follow_process(cluster, node);
        }
        while let Some(delivery) = self.context.rpcs.receive(cluster) {
            self.deliver(cluster, delivery);
        }
        let context = &mut self.context;
        context.follow_commits(cluster);
        for client in &mut self.clients {
            client.step(cluster, context);
        }
        context
            .oracle
            .check_locks(self.clients.iter().flat_map(|it| it.valid_locks(cluster.now())));
        let changes_per_thousand =
            if context.bug == Some(Bug::KeptFiltersIgnored) { 30 } else { 3 };
        if context.has_filters && cluster.fault_chance(changes_per_thousand) {
            let keeps_waiting = cluster.random().random_ratio(2, 3);
            cluster.count(if keeps_waiting {
                "filters changed, keeping"
            } else {
                "filters changed"
            });
            let queue = if cluster.random().random() { KEYED } else { UNORDERED };
            let text = FILTERS[cluster.random().random_range(0..FILTERS.len())];
            context.set_filter(queue, text, keeps_waiting);
        }
        if cluster.fault_chance(1) && context.focus().is_none() {
            cluster.trim(context.source);
        }
        if cluster.phase() != Phase::Draining && cluster.random().random_ratio(1, 20) {
            self.publish(cluster);
        }
        for (id, node) in &mut self.nodes {
            if !cluster.is_running(*id) {
                continue;
            }
            // The sender of a batch that fails times out.
            node.appends.retain_mut(|(ticket, sender, attempt)| {
                let result = poll_now(ticket);
                if let Some(Ok(appended)) = &result {
                    cluster.count(if appended.duplicate {
                        "dead letters repeated"
                    } else {
                        "dead letters appended"
                    });
                    let appended = Message::Appended { attempt: *attempt };
                    self.context.rpcs.send(cluster, Address::Node(*id), *sender, appended);
                }
                result.is_none()
            });
            if node.leader.as_mut().is_some_and(|it| !it.step(cluster, &mut self.context)) {
                node.leader = None;
            }
        }
    }

    fn check_node(&mut self, cluster: &mut Cluster<'_>, _node: u64) {
        self.context.follow_commits(cluster);
    }

    fn unfinished(&self, cluster: &Cluster<'_>) -> Option<String> {
        self.context.oracle.unfinished().filter(|_| cluster.phase() == Phase::Draining)
    }

    fn check_final_state(&mut self, cluster: &mut Cluster<'_>) {
        self.context.follow_commits(cluster);
        let Context { oracle, source, .. } = &self.context;
        oracle.check_dead_letters();
        for node in cluster.nodes() {
            if cluster.is_running(node) {
                oracle.check_replica(node, cluster.core(node, *source).queue_states());
            }
        }
    }
}
