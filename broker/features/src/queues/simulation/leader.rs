//! The synchronous stand-in for a partition's driver and its requests, during one leader epoch.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::batch::{BatchView, RecordView};
use highwater_wire::internal::{QueueHandOff, QueuesEntry};
use rand::RngExt;

use super::operator::Operator;
use super::{Bug, Context, KEYED, Message, Request, Response, UNORDERED, filters};
use crate::cluster::QueueId;
use crate::coordinator::Now;
use crate::error::BrokerError;
use crate::queues::dead_letters::Origin;
use crate::queues::machine::testing::{Slot, acquire};
use crate::queues::machine::{
    Action, Disconnect, Intent, Machine, Outcome, RelayResult, RelayStep, SurveyRequest, Takeover,
    Worker,
};
use crate::relay;
use crate::replica::simulation::{Address, Cluster, Pending, poll_now};
use crate::replica::{AppendTicket, PartitionHandle, QueueStates, RELAY_PRODUCER_IDS, Source};
use crate::time::TOLERANCE_MS;

/// The dead-letter topic rejects the messages whose offset is a multiple of this.
const REJECTED_OFFSETS: u64 = 11;
/// How long no stream reaches a leader after all have broken. It exceeds the grace period.
const OUTAGE: Duration = Duration::from_millis(2_500);

/// An entry that is being written.
struct Write {
    entry: QueuesEntry,
    /// The current attempt, and when it started.
    attempt: Option<(AppendTicket, Duration)>,
}

/// A response that waits for a commit, and for the leader's lease.
struct Reply {
    awaited_entry: u64,
    to: Address,
    queue: QueueId,
    sent_at: Duration,
    response: Response,
}

pub(super) struct Leader {
    pub(super) epoch: u64,
    pub(super) inbox: Vec<(Address, Message)>,
    loading: Pending<QueueStates>,
    running: Option<Running>,
    node: u64,
    handle: PartitionHandle,
}

/// A leader that has loaded its partition.
struct Running {
    node: u64,
    handle: PartitionHandle,
    takeover: Takeover,
    machine: Machine,
    write: Option<Write>,
    /// A confirmation of leadership, and when it started.
    confirmation: Option<(Pending<()>, Duration)>,
    replies: Vec<Reply>,
    /// Each relay's attempt in flight, and its deadline.
    attempts: BTreeMap<QueueId, (u32, Duration)>,
    /// Each survey's read in flight.
    surveys: BTreeMap<QueueId, SurveyRequest>,
    /// The streaming workers that have sent a request, by ID.
    streams: BTreeMap<u64, Worker>,
    outage_until: Duration,
    wants_transfer: bool,
    operator: Operator,
}

/// Returns a node's cluster time. Those of different nodes are as far apart as is tolerated.
fn time(cluster: &Cluster<'_>, node: u64) -> Now {
    let wall = cluster.now() + Duration::from_millis(node % 2 * TOLERANCE_MS);
    Now { monotonic: cluster.now(), wall_ms: wall.as_millis().try_into().expect("a run is short") }
}

/// Returns the record at `offset`, unless it was deleted.
pub(super) fn record(handle: &PartitionHandle, offset: u64) -> Option<RecordView> {
    let entry = handle.read(offset, 0, Source::Leader).ok()?.entries.into_iter().next()?;
    let records = BatchView::parse(entry.payload).and_then(|batch| batch.records());
    records.expect("the batch is valid").flatten().find(|it| it.offset.cast_unsigned() == offset)
}

impl Leader {
    pub(super) fn new(node: u64, epoch: u64, handle: PartitionHandle) -> Self {
        let loading = Box::pin(handle.queue_states());
        Self { epoch, inbox: Vec::new(), loading, running: None, node, handle }
    }

    /// Runs one iteration. Returns false if the leader has stopped.
    pub(super) fn step(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) -> bool {
        if let Some(running) = &mut self.running {
            let is_running = running.step(cluster, context, &mut self.inbox);
            // An injected bug is for the oracle to find.
            if context.bug.is_none() {
                running.machine.check_invariants();
            }
            return is_running;
        }
        match poll_now(&mut self.loading) {
            Some(Ok(stored)) => self.running = Some(self.load(cluster, context, stored)),
            Some(Err(_)) => return false,
            None => {}
        }
        true
    }

    fn load(
        &self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        mut stored: QueueStates,
    ) -> Running {
        cluster.count(match stored.hand_off {
            Some(_) => "leaders loaded with a hand-off",
            None => "leaders loaded without a hand-off",
        });
        for (_, lock) in stored.by_id.values().flat_map(|queue| queue.locks.iter()) {
            cluster.count(if lock.is_reserved {
                "reservations restored"
            } else {
                "locks restored"
            });
        }
        match context.bug {
            Some(Bug::LocksNotRestored) => {
                stored.by_id.values_mut().for_each(|it| it.locks = Default::default())
            }
            Some(Bug::NoGracePeriod) => {
                _ = stored.hand_off.get_or_insert_with(QueueHandOff::default)
            }
            Some(Bug::ExpiredNotRestored) => {
                stored.by_id.values_mut().for_each(|it| it.expired = 0)
            }
            Some(Bug::ClosedLettersNotRestored) => {
                stored.by_id.values_mut().for_each(|it| it.redriven = None)
            }
            Some(Bug::QueuesNotRestored) => stored.by_id.clear(),
            Some(Bug::NewRelayProducer) => {
                for route in stored.by_id.values_mut().filter_map(|it| it.route.as_mut()) {
                    (route.producer_id, route.first_sequence) = (new_producer_id(context), 0);
                }
            }
            _ => {}
        }
        let previous = self.handle.epoch_end(self.epoch - 1).expect("the log is not compacted");
        let takeover = Takeover {
            raft_group: context.source,
            leader_epoch: self.epoch,
            previous_epoch: previous.leader_epoch,
            offset: previous.end_offset,
            is_time_disputed: cluster.fault_chance(100),
        };
        let (now, log) = (time(cluster, self.node), (&self.handle.replica_view()).into());
        let mut machine = Machine::new(stored, &context.definitions, takeover, now, log);
        machine.configure(&context.definitions, &BTreeMap::from([(KEYED, 0), (UNORDERED, 0)]));
        Running {
            node: self.node,
            handle: self.handle.clone(),
            takeover,
            machine,
            write: None,
            confirmation: None,
            replies: Vec::new(),
            attempts: BTreeMap::new(),
            surveys: BTreeMap::new(),
            streams: BTreeMap::new(),
            outage_until: Duration::ZERO,
            wants_transfer: false,
            operator: Operator::new(self.epoch),
        }
    }
}

fn new_producer_id(context: &mut Context) -> i64 {
    RELAY_PRODUCER_IDS.start + i64::from(context.next_id())
}

impl Running {
    fn step(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        inbox: &mut Vec<(Address, Message)>,
    ) -> bool {
        self.machine.observe(time(cluster, self.node), (&self.handle.replica_view()).into());
        if !self.finish_write(cluster) {
            return false;
        }
        // Each boundary may pause the node or end its process.
        if !cluster.is_running(self.node) {
            return true;
        }
        self.renew_lease(cluster);
        if context.has_filters {
            self.survey(cluster, context);
        }
        if context.bug != Some(Bug::NoTimers) {
            self.machine.tick();
        }
        if self.machine.has_lease() && !self.machine.is_resuming() {
            for (from, message) in inbox.drain(..) {
                self.receive(cluster, context, from, message);
            }
            self.reply(cluster, context);
            self.operate(cluster, context);
            self.compact(cluster, context);
        }
        self.hand_off(cluster);
        for queue in [KEYED, UNORDERED] {
            if self.write.is_none() && cluster.now().subsec_millis().is_multiple_of(100) {
                let described =
                    self.machine.queue(queue).map(|it| (it.describe(true), it.outcomes().filtered));
                context.oracle.check_counts(self.takeover.leader_epoch, queue, described);
            }
            self.relay(cluster, context, queue);
            if !cluster.is_running(self.node) {
                return true;
            }
        }
        self.begin_write(cluster, context);
        true
    }

    /// Follows the filters, and completes some reads of the surveys.
    fn survey(&mut self, cluster: &mut Cluster<'_>, context: &Context) {
        self.machine.configure(&context.definitions, &BTreeMap::new());
        for id in [KEYED, UNORDERED].into_iter().filter(|_| cluster.random().random_ratio(1, 3)) {
            let queue = self.machine.queue(id).expect("the queue exists");
            if let Some(request) = self.surveys.remove(&id) {
                filters::serve(context, queue, &request, self.takeover.offset, |it| {
                    record(&self.handle, it)
                });
            }
            self.surveys.extend(queue.survey_request().map(|request| (id, request)));
        }
    }

    fn begin_write(&mut self, cluster: &mut Cluster<'_>, context: &Context) {
        if let Some(mut entry) = self.machine.take_entry() {
            if context.bug == Some(Bug::ReservationNotStored) {
                for change in entry.changes.values_mut() {
                    change.locked.retain(|it| it.lock.as_ref().is_some_and(|it| !it.is_reserved));
                }
            }
            self.write = Some(Write { entry, attempt: None });
        }
        match &mut self.write {
            Some(Write { entry, attempt: attempt @ None }) => {
                let ticket = self.handle.append_queues(entry, self.takeover.leader_epoch);
                *attempt = ticket.ok().map(|ticket| (ticket, cluster.now()));
            }
            Some(_) => _ = cluster.boundary(self.node, "faults: while changes are replicated"),
            None => {}
        }
    }

    /// Returns false if the outcome of the write is unknown.
    fn finish_write(&mut self, cluster: &mut Cluster<'_>) -> bool {
        let Some(Write { entry, attempt }) = &mut self.write else { return true };
        let Some((ticket, started)) = attempt else { return true };
        match poll_now(ticket) {
            Some(Ok(appended)) => {
                self.machine.confirm_leadership(*started);
                self.machine.committed(entry, appended.append_time_ms);
                self.write = None;
                cluster.boundary(self.node, "faults: before changes are confirmed");
            }
            Some(Err(BrokerError::OutcomeUnknown { .. })) => return false,
            Some(Err(_)) => *attempt = None,
            None => {}
        }
        true
    }

    fn renew_lease(&mut self, cluster: &mut Cluster<'_>) {
        if let Some((confirmation, started)) = &mut self.confirmation {
            let Some(result) = poll_now(confirmation) else { return };
            if result.is_ok() {
                self.machine.confirm_leadership(*started);
            }
            self.confirmation = None;
        }
        if !self.machine.has_lease() {
            let confirmation = cluster.confirm_leadership(self.node, self.takeover.raft_group);
            self.confirmation = Some((confirmation, cluster.now()));
        }
    }

    fn receive(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        from: Address,
        message: Message,
    ) {
        match message {
            Message::Request { queue, worker, sent_at, request }
                if !self.machine.is_handing_off() =>
            {
                let Some(response) = self.serve(cluster, context, queue, &worker, request) else {
                    return;
                };
                let stores = match &response {
                    Response::Delivered(receipts) => {
                        self.machine.queue(queue).is_some_and(|queue| {
                            receipts.iter().any(|it| queue.is_storing_lock(it.offset))
                        })
                    }
                    Response::Settled(it, _) => {
                        !(worker.has_stream() && matches!(it.action, Action::Extend))
                    }
                };
                if let (Response::Delivered(receipts), false) =
                    (&response, stores || worker.has_stream())
                {
                    cluster.count("deliveries under a reservation");
                    context.oracle.check_reserved(self.takeover.leader_epoch, queue, receipts);
                    if cluster.fault_chance(100) {
                        // Without a hand-off, the next leader finds only the reservation.
                        cluster.transfer_leadership(self.node, self.takeover.raft_group);
                    }
                }
                let waits = stores && context.bug != Some(Bug::EarlyConfirmation);
                let awaited_entry = if waits { self.machine.awaited_entry() } else { 0 };
                self.replies.push(Reply { awaited_entry, to: from, queue, sent_at, response });
            }
            Message::Appended { attempt } => {
                let done: Vec<_> =
                    self.attempts.extract_if(.., |_, (it, _)| *it == attempt).collect();
                for (queue, _) in done {
                    self.finish_relay_step(queue, RelayResult::Sent(relay::Outcome::Committed));
                }
            }
            _ => {}
        }
    }

    fn serve(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        id: QueueId,
        worker: &Worker,
        request: Request,
    ) -> Option<Response> {
        let (handle, takeover) = (&self.handle, self.takeover);
        let queue = self.machine.queue(id).filter(|queue| queue.is_started())?;
        if worker.has_stream() {
            self.streams.insert(worker.id, worker.clone());
            if cluster.now() < self.outage_until {
                return None;
            }
            if cluster.fault_chance(10) {
                cluster.count("streams broken");
                queue.disconnect(worker, Disconnect::Broken);
                // An outage would only delay the detection of an injected bug.
                if context.bug.is_none() && cluster.random().random_ratio(1, 3) {
                    self.streams.values().for_each(|it| queue.disconnect(it, Disconnect::Broken));
                    self.outage_until = cluster.now() + OUTAGE;
                }
                return None;
            }
        }
        match request {
            Request::Pull { count } => {
                let read = |offset| {
                    let is_hidden =
                        context.bug == Some(Bug::KeysNotRestored) && offset < takeover.offset;
                    let key = record(handle, offset)?.key.filter(|_| !is_hidden);
                    Some(match context.is_compacted(offset) {
                        true if context.bug == Some(Bug::CompactedAsMarker) => Slot::Gap,
                        true => Slot::Compacted,
                        false => Slot::Message { key: key.map(Vec::from) },
                    })
                };
                let (deliveries, runs_alone) = acquire(queue, worker, count, read);
                for delivery in &deliveries {
                    cluster.count(if runs_alone {
                        "messages delivered alone"
                    } else {
                        "messages delivered"
                    });
                    let (offset, definition) = (delivery.receipt.offset, queue.definition());
                    let filter = definition.settings.filter.as_ref();
                    if record(handle, offset)
                        .is_some_and(|it| !filters::accepts(filter, &definition.kept, &it))
                    {
                        context.oracle.check_exempt(id, offset);
                    }
                    let log_start = handle.log_start_offset();
                    context.oracle.delivered(
                        takeover.leader_epoch,
                        id,
                        delivery.receipt,
                        log_start,
                    );
                }
                let receipts: Vec<_> = deliveries.iter().map(|delivery| delivery.receipt).collect();
                (!receipts.is_empty()).then_some(Response::Delivered(receipts))
            }
            Request::Settle(settlement) => {
                if matches!(settlement.action, Action::Acknowledge) {
                    context.oracle.acknowledgements_requested(id, &settlement.receipts);
                }
                let outcomes = queue.settle(worker, std::slice::from_ref(&settlement));
                Some(Response::Settled(settlement, outcomes))
            }
        }
    }

    fn reply(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        let committed = self.machine.entries_committed();
        for Reply { to, queue, sent_at, response, .. } in
            self.replies.extract_if(.., |reply| reply.awaited_entry <= committed)
        {
            if let Response::Settled(settlement, outcomes) = &response
                && matches!(settlement.action, Action::Acknowledge)
            {
                let done =
                    settlement.receipts.iter().zip(outcomes).filter(|it| *it.1 == Outcome::Done);
                for (receipt, _) in done {
                    cluster.count("acknowledgements confirmed");
                    context.oracle.confirmed(self.takeover.leader_epoch, queue, *receipt);
                }
            }
            context.rpcs.send(
                cluster,
                Address::Node(self.node),
                to,
                Message::Response { sent_at, response },
            );
        }
    }

    fn operate(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        let id = if cluster.random().random() { KEYED } else { UNORDERED };
        let recent =
            self.handle.high_watermark().saturating_sub(cluster.random().random_range(1..30));
        let is_handing_off = self.machine.is_handing_off();
        let Some(queue) = self.machine.queue(id).filter(|it| it.is_started() && !is_handing_off)
        else {
            return;
        };
        self.operator.step(cluster, context, queue, recent);
    }

    /// Occasionally compacts, as if no queue held compaction back.
    fn compact(&self, cluster: &mut Cluster<'_>, context: &mut Context) {
        if let Some(compaction) = &mut context.compaction
            && cluster.fault_chance(5)
        {
            context.oracle.compacted(compaction.run(&self.handle, self.handle.high_watermark()));
        }
    }

    /// Occasionally hands off. Some transfers then never start.
    fn hand_off(&mut self, cluster: &mut Cluster<'_>) {
        if cluster.fault_chance(2) {
            self.machine.begin_hand_off();
            self.wants_transfer = cluster.random().random_ratio(3, 4);
        }
        if self.machine.has_handed_off() && std::mem::take(&mut self.wants_transfer) {
            cluster.transfer_leadership(self.node, self.takeover.raft_group);
        }
    }

    fn finish_relay_step(&mut self, id: QueueId, result: RelayResult) {
        self.machine.queue(id).expect("the queue exists").finish_relay_step(result);
    }

    fn relay(&mut self, cluster: &mut Cluster<'_>, context: &mut Context, id: QueueId) {
        if let Some((_, deadline)) = self.attempts.get(&id) {
            if *deadline <= cluster.now() {
                self.attempts.remove(&id);
                self.finish_relay_step(id, RelayResult::Sent(relay::Outcome::Unavailable));
            } else {
                cluster.boundary(self.node, "faults: while dead letters are sent");
            }
            return;
        }
        let queue = self.machine.queue(id).expect("the queue exists");
        match queue.take_relay_step() {
            Some(RelayStep::Prepare(offsets)) => {
                let (rejected, offsets): (Vec<u64>, _) =
                    offsets.into_iter().partition(|offset| offset.is_multiple_of(REJECTED_OFFSETS));
                let rejected =
                    rejected.into_iter().map(|it| (it, "too large".to_owned())).collect();
                let producer_id =
                    queue.relay_route().map_or_else(|| new_producer_id(context), |it| it.1);
                let intent = Some(Intent {
                    target: context.letters,
                    metadata_index: 0,
                    producer_id,
                    offsets,
                });
                queue.finish_relay_step(RelayResult::Prepared { intent, rejected });
            }
            Some(RelayStep::Send { target, route, letters, .. }) => {
                let originals: Vec<_> = letters
                    .iter()
                    .map(|it| {
                        record(&self.handle, it.offset).filter(|_| !context.is_compacted(it.offset))
                    })
                    .collect();
                let letters: Vec<_> = letters.into_iter().zip(originals).collect();
                let origin = Origin { queue: queue.definition(), topic: "jobs", partition: 0 };
                let batch = origin.batch(&route, &letters, true, 0).expect("the letters fit");
                let attempt = context.next_id();
                self.attempts.insert(id, (attempt, cluster.after(300..600)));
                let from = Address::Node(self.node);
                context.send_to_leader(cluster, from, target, Message::Append { attempt, batch });
            }
            None => {}
        }
    }
}
