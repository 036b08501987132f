//! A simulated consume-transform-produce client.
//!
//! Its input is the numbers from 0. Each transaction writes one output per input to random
//! partitions, and commits the next input's offset. The client aborts, stalls and crashes at random.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::log_model::Payload;
use super::messages::{Body, Reply, Write};
use super::{Bug, CONSUMER_GROUPS, Context, PROTOCOLS, RETRY_MS};
use crate::error::{BrokerError, TransactionErrorKind as Kind};
use crate::replica::simulation::{Address, Cluster, Phase};
use crate::replica::{Outcome, ProducerEpoch};
use crate::transactions::machine::{Enlist, Protocol, Request, Response};

/// The commits that each consumer group must complete after all faults are healed.
const COMMITS_AFTER_HEALING: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The process is down.
    Stopped,
    Initializing,
    Fetching,
    /// Between two transactions.
    Idle,
    /// TV1 adds its partitions before it writes.
    Adding,
    Writing,
    Ending(Outcome),
}

#[derive(Debug, Default)]
struct Transaction {
    /// The oracle's ID.
    id: usize,
    inputs: Range<u64>,
    /// The batches that have not been acknowledged, by Raft group.
    writes: BTreeMap<u64, Write>,
    /// When to abort, even if batches are still in flight.
    abort_at: Option<Duration>,
}

#[derive(Debug)]
struct Pending {
    group: u64,
    body: Body,
    send_at: Duration,
}

#[derive(Debug)]
pub(super) struct Producer {
    index: usize,
    /// The index of its transactional ID.
    name: usize,
    consumer_group: usize,
    /// A rival starts only as a fault. The client that it displaces continues as a zombie.
    is_rival: bool,
    state: State,
    /// The client sends nothing before this time.
    paused_until: Duration,
    producer: Option<ProducerEpoch>,
    /// The next sequence number, by Raft group.
    sequences: BTreeMap<u64, i32>,
    next_input: u64,
    ownership_epoch: u64,
    /// The current or last transaction.
    transaction: Transaction,
    /// The requests without a response, by ID.
    pending: BTreeMap<u64, Pending>,
    /// The last request that ended a transaction, with its ID.
    last_end: Option<(u64, Pending)>,
    commits_since_healing: u32,
}

impl Producer {
    /// Creates a client. Each consumer group has two, the second being the rival.
    pub(super) fn new(index: usize) -> Self {
        let (consumer_group, is_rival) = (index % CONSUMER_GROUPS, index >= CONSUMER_GROUPS);
        let has_own_name = is_rival && !shares_name(consumer_group);
        Self {
            index,
            name: consumer_group + if has_own_name { PROTOCOLS.len() } else { 0 },
            consumer_group,
            is_rival,
            state: State::Stopped,
            paused_until: Duration::ZERO,
            producer: None,
            sequences: BTreeMap::new(),
            next_input: 0,
            ownership_epoch: 0,
            transaction: Transaction::default(),
            pending: BTreeMap::new(),
            last_end: None,
            commits_since_healing: 0,
        }
    }

    pub(super) fn is_finished(&self, phase: Phase) -> bool {
        match phase {
            Phase::Draining => self.state == State::Stopped,
            _ => self.is_rival || self.commits_since_healing >= COMMITS_AFTER_HEALING,
        }
    }

    pub(super) fn step(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        let now = cluster.now();
        if self.paused_until > now {
            return;
        }
        let last_phase = if self.is_rival { Phase::Faulty } else { Phase::Healed };
        let may_work = cluster.phase() <= last_phase;
        match self.state {
            State::Stopped if may_work && (!self.is_rival || cluster.fault_chance(1)) => {
                self.initialize(context);
            }
            State::Stopped => return,
            State::Idle if may_work => self.begin(cluster, context),
            State::Idle => self.stop(cluster, context),
            State::Writing if self.transaction.abort_at.is_some_and(|at| at <= now) => {
                self.end(context, Outcome::Abort);
            }
            State::Writing if self.transaction.writes.is_empty() => {
                let aborts = cluster.random().random_ratio(1, 8);
                self.end(context, if aborts { Outcome::Abort } else { Outcome::Commit });
            }
            _ => {}
        }
        for (id, pending) in self.pending.iter_mut().filter(|(_, it)| it.send_at <= now) {
            pending.send_at = cluster.after(RETRY_MS);
            let from = Address::Client(self.index);
            context.request(cluster, from, *id, pending.group, pending.body.clone());
        }
    }

    /// Abandons the pending requests, and sends `requests` instead.
    fn enter(&mut self, context: &mut Context, state: State, requests: Vec<(u64, Body)>) {
        self.state = state;
        for id in std::mem::take(&mut self.pending).keys() {
            context.awaited.remove(id);
        }
        for (group, body) in requests {
            let id = context.next_id();
            context.awaited.insert(id);
            self.pending.insert(id, Pending { group, body, send_at: Duration::ZERO });
        }
    }

    fn call(&mut self, context: &mut Context, state: State, request: Request) {
        let request = context.call(self.name, request);
        self.enter(context, state, vec![request]);
    }

    fn stop(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        self.enter(context, State::Stopped, Vec::new());
        self.producer = None;
        self.paused_until = cluster.after(200..3_000);
    }

    /// Takes over the transactional ID, or recovers with a new epoch if it has a producer.
    fn initialize(&mut self, context: &mut Context) {
        let timeout = context.topology.names[self.name].timeout;
        let timeout_ms = timeout.as_millis().try_into().expect("timeouts are short");
        let request = Request::Initialize { timeout_ms, current: self.producer };
        self.call(context, State::Initializing, request);
    }

    fn fetch(&mut self, context: &mut Context) {
        let fetch = (context.topology.offsets, Body::FetchOffset(self.consumer_group));
        self.enter(context, State::Fetching, vec![fetch]);
    }

    fn protocol(&self, context: &Context) -> Protocol {
        context.topology.names[self.name].protocol
    }

    fn begin(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        let protocol = self.protocol(context);
        let producer = self.producer.expect("the producer is initialized");
        let is_empty = protocol == Protocol::Native && cluster.random().random_ratio(1, 20);
        let count = if is_empty { 0 } else { cluster.random().random_range(1..5) };
        let inputs = self.next_input..self.next_input + count;
        let mut records: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for input in inputs.clone() {
            let group = context.topology.outputs.choose(cluster.random());
            records.entry(*group.expect("there are outputs")).or_default().push(input);
        }
        if !is_empty {
            records.insert(context.topology.offsets, vec![inputs.end]);
        }
        let participants: Vec<u64> = records.keys().copied().collect();
        let timeout = context.topology.names[self.name].timeout;
        let id = context.oracle.begin(&participants, timeout);
        let enlist = if protocol == Protocol::Tv1 { Enlist::VerifyOnly } else { Enlist::Add };
        let mut writes = BTreeMap::new();
        for (group, inputs) in records {
            let (name, consumer_group) = (self.name, self.consumer_group);
            let payload = |input| Payload { transaction: id, consumer_group, input };
            let records: Vec<Payload> = inputs.into_iter().map(payload).collect();
            let sequence = self.sequences.entry(group).or_default();
            let base_sequence = *sequence;
            *sequence += i32::try_from(records.len()).expect("batches are small");
            let ownership_epoch = (!shares_name(consumer_group)).then_some(self.ownership_epoch);
            let write = Write {
                name,
                producer,
                enlist,
                base_sequence,
                records,
                ownership_epoch,
                is_slow: false,
            };
            writes.insert(group, write);
        }
        cluster.log(format_args!("client {} begins {id}: {producer:?}, {inputs:?}", self.index));
        self.transaction = Transaction { id, inputs, writes, abort_at: None };
        if protocol == Protocol::Tv1 {
            let mode = Enlist::Add;
            let request = Request::Enlist { producer, participants, mode, metadata_index: 0 };
            self.call(context, State::Adding, request);
        } else {
            self.write(cluster, context);
        }
    }

    fn write(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        // An abort at this point races with the batches and their verifications.
        self.transaction.abort_at = cluster.fault_chance(150).then(|| cluster.after(0..80));
        for write in self.transaction.writes.values_mut() {
            write.is_slow = self.transaction.abort_at.is_some() && cluster.fault_chance(700);
        }
        let writes = self.transaction.writes.iter();
        let requests = writes.map(|(group, write)| (*group, Body::Write(write.clone()))).collect();
        self.enter(context, State::Writing, requests);
    }

    fn end(&mut self, context: &mut Context, outcome: Outcome) {
        let producer = self.producer.expect("the producer is initialized");
        if outcome == Outcome::Commit {
            context.oracle.commit_requested(self.transaction.id);
        }
        let protocol = self.protocol(context);
        self.call(context, State::Ending(outcome), Request::End { producer, outcome, protocol });
    }

    pub(super) fn receive(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        id: u64,
        result: Result<Reply, Rc<BrokerError>>,
    ) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        if result.as_ref().is_err_and(|error| error.is_retriable()) {
            pending.send_at = pending.send_at.min(cluster.after(20..150));
            return;
        }
        let group = pending.group;
        let request = self.pending.remove(&id);
        if matches!(self.state, State::Ending(_)) {
            self.last_end = request.map(|request| (id, request));
        }
        context.awaited.remove(&id);
        cluster.log(format_args!(
            "client {} in {:?}, from {group}: {result:?}",
            self.index, self.state
        ));
        match result {
            Ok(reply) => self.succeed(cluster, context, group, reply),
            Err(error) => self.fail(cluster, context, &error),
        }
        if cluster.fault_chance(5) {
            cluster.count("producers crashed");
            self.stop(cluster, context);
        } else if cluster.fault_chance(8) {
            cluster.count("producers stalled");
            self.paused_until = cluster.after(0..1_000) + context.topology.names[self.name].timeout;
        }
    }

    fn succeed(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        group: u64,
        reply: Reply,
    ) {
        match (self.state, reply) {
            (State::Initializing, Reply::Coordinator(Response::Producer(producer))) => {
                assert_ne!(self.producer, Some(producer), "initializing did not change the epoch");
                self.adopt(context, producer);
                self.fetch(context);
            }
            (State::Fetching, Reply::Fetched { offset, ownership_epoch }) => {
                (self.next_input, self.ownership_epoch) = (offset, ownership_epoch);
                self.state = State::Idle;
            }
            (State::Adding, Reply::Coordinator(Response::Enlisted { .. })) => {
                self.write(cluster, context);
            }
            (State::Writing, Reply::Stored(offset)) => {
                context.oracle.check_acknowledgement(self.transaction.id, group, offset);
                self.transaction.writes.remove(&group);
                // The worst time for a copy of the previous transaction's last request to arrive.
                if let Some((id, Pending { group, body, .. })) = self.last_end.take()
                    && (context.bug == Some(Bug::LateTv1End) || cluster.fault_chance(300))
                {
                    context.request(cluster, Address::Client(self.index), id, group, body);
                }
            }
            (State::Ending(outcome), Reply::Coordinator(Response::Producer(next))) => {
                self.ended(cluster, context, outcome, next);
            }
            (state, reply) => panic!("unexpected response in state {state:?}: {reply:?}"),
        }
    }

    fn ended(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        outcome: Outcome,
        next: ProducerEpoch,
    ) {
        let protocol = self.protocol(context);
        context.oracle.reported(self.transaction.id, outcome);
        cluster.count(match (outcome, protocol) {
            (Outcome::Abort, _) => "transactions aborted by their producer",
            (Outcome::Commit, Protocol::Tv1) => "transactions committed: TV1",
            (Outcome::Commit, Protocol::Tv2) => "transactions committed: TV2",
            (Outcome::Commit, Protocol::Native) => "transactions committed: native",
        });
        if outcome == Outcome::Commit {
            self.next_input = self.transaction.inputs.end;
            self.commits_since_healing += u32::from(cluster.phase() != Phase::Faulty);
            if protocol == Protocol::Native {
                context.oracle.check_marked(self.transaction.id);
            }
        }
        self.adopt(context, next);
        self.state = State::Idle;
        self.paused_until = cluster.after(0..60);
        if outcome == Outcome::Commit {
            return;
        }
        if self.is_rival {
            self.stop(cluster, context);
        } else if protocol == Protocol::Tv1 && !self.transaction.writes.is_empty() {
            // The partitions' sequence numbers are unknown, so continue in a new epoch (KIP-360).
            self.initialize(context);
        } else {
            self.fetch(context);
        }
    }

    fn adopt(&mut self, context: &mut Context, producer: ProducerEpoch) {
        if self.producer.replace(producer) != Some(producer) {
            self.sequences.clear();
            context.oracle.check_unique(producer);
        }
    }

    fn fail(&mut self, cluster: &mut Cluster<'_>, context: &mut Context, error: &BrokerError) {
        cluster.count("requests of producers failed");
        match (self.state, Kind::from_error(error)) {
            (State::Adding | State::Writing, _) => self.end(context, Outcome::Abort),
            // These leave the outcome unknown.
            (State::Initializing | State::Ending(_), Some(Kind::Fenced | Kind::Unknown)) => {
                cluster.count("producers fenced");
                self.stop(cluster, context);
            }
            (State::Ending(outcome), Some(kind @ (Kind::Aborted | Kind::InvalidState))) => {
                // In TV1, a late `AddPartitionsToTxn` opens an empty transaction in the same epoch.
                // `Aborted` may refer to that one, so Kafka clients see it as being fenced.
                let is_ambiguous = kind == Kind::Aborted && self.protocol(context) == Protocol::Tv1;
                if outcome == Outcome::Commit && !is_ambiguous {
                    cluster.count("commits rejected");
                    context.oracle.reported(self.transaction.id, Outcome::Abort);
                }
                self.initialize(context);
            }
            (state, _) => panic!("unexpected error in state {state:?}: {error}"),
        }
    }
}

/// Whether a consumer group's clients share a transactional ID, by which they fence each other.
/// Otherwise the group coordinator fences them (KIP-447).
fn shares_name(consumer_group: usize) -> bool {
    consumer_group < PROTOCOLS.len()
}
