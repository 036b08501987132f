//! Runs the real coordinator state machine on a simulated node, and delivers its markers.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::internal::TransactionRecord;
use prost::Message as _;

use super::messages::{Body, Reply, ReplyTo};
use super::{Bug, Context, RETRY_MS};
use crate::coordinator::simulation::{CommitBoundaries, SimulatedDriver, decode_records};
use crate::coordinator::{Now, StoredRecord};
use crate::error::BrokerError;
use crate::replica::ProducerEpoch;
use crate::replica::simulation::{Address, Cluster};
use crate::transactions::machine::{
    Call, Ending, Machine, MarkerOrder, Output, Protocol, Request, Response,
};

/// The first byte of the key of a transactional ID's record.
pub(super) const NAME_KEY: u8 = 1;
const OUTCOME_BOUNDARIES: CommitBoundaries = CommitBoundaries {
    during: "faults: while a coordinator stores an outcome",
    after: "faults: after a coordinator stored an outcome",
};

/// A request with its sender, which the machine returns with the response.
type Token = (ReplyTo, Call);

/// A marker that not every participant has acknowledged.
struct Delivery {
    order: MarkerOrder,
    /// The Raft group and the next attempt of each unacknowledged request, by its ID.
    requests: BTreeMap<u64, (u64, Duration)>,
}

/// The coordinator of one partition in one leader epoch.
pub(super) struct Coordinator {
    node: u64,
    group: u64,
    driver: SimulatedDriver,
    /// `None` until the partition is loaded.
    machine: Option<Machine<Token>>,
    queue: VecDeque<Token>,
    /// The output whose records are being committed.
    output: Option<Output<Token>>,
    deliveries: Vec<Delivery>,
}

impl Coordinator {
    /// Starts a coordinator if `node` leads `group`.
    pub(super) fn start(cluster: &mut Cluster<'_>, node: u64, group: u64) -> Option<Self> {
        let driver =
            SimulatedDriver::start(cluster, node, group, (Bytes::from_static(&[0]), None))?;
        let (queue, deliveries) = (VecDeque::new(), Vec::new());
        Some(Self { node, group, driver, machine: None, queue, output: None, deliveries })
    }

    pub(super) fn enqueue(&mut self, reply_to: ReplyTo, call: Call) {
        self.queue.push_back((reply_to, call));
    }

    /// Records that a marker is committed, if request `id` is this coordinator's.
    pub(super) fn marker_acknowledged(&mut self, id: u64) {
        for delivery in &mut self.deliveries {
            delivery.requests.remove(&id);
        }
    }

    /// Takes the next steps. After an error, the coordinator must be dropped.
    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
    ) -> Result<(), BrokerError> {
        if !self.send_markers(cluster, context) {
            return Ok(());
        }
        let writing = self.output.as_ref().filter(|output| !output.records.is_empty());
        let boundaries = writing.map(|output| match output.endings.is_empty() {
            true => CommitBoundaries::CHANGE,
            false => OUTCOME_BOUNDARIES,
        });
        if !self.driver.may_continue(cluster, boundaries)? {
            return Ok(());
        }
        if let Some(output) = self.output.take() {
            self.release(cluster, context, output);
        }
        self.iterate(cluster, context)
    }

    fn load(
        &self,
        cluster: &mut Cluster<'_>,
        context: &Context,
    ) -> Result<Machine<Token>, BrokerError> {
        let now = self.driver.now(cluster);
        let mut machine = Machine::new(context.topology.limits(), self.driver.leader_epoch(), 0);
        let mut records = self.nearly_exhausted_names(context, now);
        for batch in self.driver.stored_batches()? {
            records.extend(decode_records(batch.payload));
        }
        for StoredRecord { key, value, .. } in records {
            let value = value.map(|value| corrupt(value, context.bug, now));
            machine
                .restore(now, &key.unwrap_or_default(), value.as_deref())
                .expect("a stored record is valid");
        }
        machine.start();
        cluster.count("coordinators loaded");
        if context.bug == Some(Bug::MarkersNotResent) {
            machine.take_output(now);
        }
        Ok(machine)
    }

    /// Returns the records that the partition is taken to start with. Half of the transactional
    /// IDs begin near the last epoch, which no run would reach otherwise.
    fn nearly_exhausted_names(&self, context: &Context, now: Now) -> Vec<StoredRecord> {
        let names = &context.topology.names;
        let names = names.iter().zip(0..).step_by(2);
        let own = names.filter(|(name, _)| name.coordinator == self.group);
        own.map(|(name, index)| {
            let producer = ProducerEpoch { id: i64::from(u32::MAX) + index, epoch: i16::MAX - 4 };
            let record = TransactionRecord {
                producer: Some(producer.into()),
                written_at_ms: now.wall_ms,
                ..TransactionRecord::default()
            };
            let key = [&[NAME_KEY], name.name.as_bytes()].concat();
            StoredRecord {
                offset: 0,
                key: Some(key.into()),
                value: Some(record.encode_to_vec().into()),
            }
        })
        .collect()
    }

    /// Runs one iteration of the machine, and starts to commit its output.
    fn iterate(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
    ) -> Result<(), BrokerError> {
        let now = self.driver.now(cluster);
        let is_new = self.machine.is_none();
        if is_new {
            self.machine = Some(self.load(cluster, context)?);
        }
        let machine = self.machine.as_mut().expect("the machine is loaded");
        let is_delivered = |delivery: &Delivery| delivery.requests.is_empty();
        if self.deliveries.iter().any(is_delivered) {
            if !cluster.boundary(self.node, "faults: after the last marker") {
                return Ok(());
            }
        } else if !is_new && self.queue.is_empty() && machine.next_deadline() > now.monotonic {
            return Ok(());
        }
        for Delivery { order, .. } in self.deliveries.extract_if(.., |it| is_delivered(it)) {
            machine.markers_written(now, &order.name, order.marker.transaction_number);
        }
        for (reply_to, call) in self.queue.drain(..) {
            if let Request::End { protocol, .. } = call.request
                && !context.awaited.contains(&reply_to.id)
            {
                if protocol == Protocol::Tv1 && context.bug != Some(Bug::LateTv1End) {
                    continue;
                }
                cluster.count("late requests to end a transaction");
            }
            machine.handle(now, (reply_to, call.clone()), call);
        }
        machine.tick(now);
        // An injected bug is for the oracle to find.
        if context.bug.is_none() {
            machine.check_invariants();
        }
        for snapshot in machine.describe_unfinished(now) {
            context.oracle.check_deadline(cluster, &snapshot.description);
        }
        let mut output = machine.take_output(now);
        if is_new {
            output.markers.iter().for_each(|_| cluster.count("transactions resumed after loading"));
        }
        if context.bug == Some(Bug::MarkersBeforeDecision) {
            output.markers.drain(..).for_each(|order| self.deliver(context, order));
        }
        if output.records.is_empty() && output.responses.is_empty() && output.markers.is_empty() {
            return Ok(());
        }
        self.driver.commit(cluster, output.records.clone(), Vec::new())?;
        self.output = Some(output);
        Ok(())
    }

    /// Sends an iteration's responses and markers, once its records are committed.
    fn release(&mut self, cluster: &mut Cluster<'_>, context: &mut Context, output: Output<Token>) {
        for ((reply_to, call), result) in output.responses {
            if let Ok(Response::NeedsProducerId) = result {
                if matches!(call.request, Request::End { .. }) {
                    cluster.count("epochs exhausted at the end of a transaction");
                }
                self.enqueue(reply_to, Call { spare_producer_id: Some(context.next_id()), ..call });
                continue;
            }
            if let Ok(Response::Aborted { was_open: true }) = result {
                cluster.count("transactions aborted by an operator");
            }
            context.respond(cluster, self.node, reply_to, result.map(Reply::Coordinator));
        }
        for (name, ending) in output.endings {
            cluster.log(format_args!("{name}: {ending:?}, stored by {}", self.node));
            if ending == Ending::TimedOut {
                cluster.count("transactions timed out");
            }
        }
        for order in output.markers {
            self.deliver(context, order);
        }
    }

    fn deliver(&mut self, context: &mut Context, order: MarkerOrder) {
        let request = |group: &u64| (context.next_id(), (*group, Duration::ZERO));
        let requests = order.participants.iter().map(request).collect();
        self.deliveries.push(Delivery { order, requests });
    }

    /// Sends the markers that are due. Returns whether the process still runs.
    fn send_markers(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) -> bool {
        for Delivery { order, requests } in &mut self.deliveries {
            for (id, (group, send_at)) in requests {
                if *send_at > cluster.now() {
                    continue;
                }
                *send_at = cluster.after(RETRY_MS);
                let from = Address::Node(self.node);
                context.request(cluster, from, *id, *group, Body::Marker(order.marker));
                if !cluster.boundary(self.node, "faults: between two markers") {
                    return false;
                }
            }
        }
        true
    }
}

/// Applies an injected bug to a record that is being loaded.
fn corrupt(value: Bytes, bug: Option<Bug>, now: Now) -> Bytes {
    let Some(bug @ (Bug::TimeoutRestarts | Bug::DecisionNotRestored)) = bug else { return value };
    let mut record = TransactionRecord::decode(value).expect("a stored record is valid");
    match &mut record.unfinished {
        Some(unfinished) if bug == Bug::TimeoutRestarts => {
            (unfinished.open_ms, record.written_at_ms) = (0, now.wall_ms);
        }
        Some(unfinished) => unfinished.marker_producer = None,
        None => {}
    }
    record.encode_to_vec().into()
}
