//! Runs the real state machine on a simulated node, and sends its batches.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::internal::{ScheduleRecord, ScheduleRouteRecord};
use highwater_wire::v1::ScheduleState;
use prost::Message as _;

use super::{Bug, Context, LIMITS, Message};
use crate::coordinator::simulation::{CommitBoundaries, SimulatedDriver, decode_records};
use crate::coordinator::{Layout, Now, StoredRecord};
use crate::error::BrokerError;
use crate::relay::Outcome;
use crate::replica::RELAY_PRODUCER_IDS;
use crate::replica::simulation::{Address, Cluster, Phase};
use crate::schedules::machine::Machine;
use crate::schedules::store::{LEADERSHIP_KEY, ROUTE_KEY, SCHEDULE_KEY};

/// The time after which an attempt is given up, in milliseconds.
const ATTEMPT_MS: std::ops::Range<u64> = 400..700;

/// An attempt to relay a batch. It ends at `ends_at`, with `outcome`.
struct Attempt {
    target: u64,
    ends_at: Duration,
    outcome: Outcome,
}

/// The coordinator of one partition in one leader epoch.
pub(super) struct Coordinator {
    node: u64,
    source: u64,
    driver: SimulatedDriver,
    /// `None` until the partition is loaded.
    machine: Option<Machine>,
    calls: Vec<(Address, Message)>,
    attempts: BTreeMap<u64, Attempt>,
    /// Whether an iteration's records are being committed.
    is_writing: bool,
    /// The responses that wait for that commit.
    responses: Vec<(Address, Message)>,
}

impl Coordinator {
    /// Starts a coordinator if `node` leads `source`.
    pub(super) fn start(cluster: &mut Cluster<'_>, node: u64, source: u64) -> Option<Self> {
        let leadership_record = (Bytes::from_static(&[LEADERSHIP_KEY]), None);
        let driver = SimulatedDriver::start(cluster, node, source, leadership_record)?;
        let (calls, attempts, responses) = Default::default();
        Some(Self {
            node,
            source,
            driver,
            machine: None,
            calls,
            attempts,
            is_writing: false,
            responses,
        })
    }

    pub(super) fn enqueue(&mut self, from: Address, call: Message) {
        self.calls.push((from, call));
    }

    /// Records the outcome of attempt `id`, if it is this coordinator's.
    pub(super) fn attempt_ended(&mut self, id: u64, outcome: Outcome) {
        if let Some(attempt) = self.attempts.get_mut(&id) {
            (attempt.ends_at, attempt.outcome) = (Duration::ZERO, outcome);
        }
    }

    /// Takes the next steps. After an error, the coordinator must be dropped.
    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
    ) -> Result<(), BrokerError> {
        let boundaries = self.is_writing.then_some(CommitBoundaries::CHANGE);
        if !self.driver.may_continue(cluster, boundaries)? {
            return Ok(());
        }
        for (to, response) in self.responses.drain(..) {
            context.rpcs.send(cluster, Address::Node(self.node), to, response);
        }
        let is_new = self.machine.is_none();
        let mut machine = self.machine.take().map_or_else(|| self.load(cluster, context), Ok)?;
        if std::mem::take(&mut self.is_writing) || is_new {
            let (index, end_offset) = machine.index();
            context.oracle.check_index(cluster, self.source, index, end_offset);
        }
        // Once nothing is pending at the end of a run, expiry must not keep the log growing.
        let is_active = cluster.phase() != Phase::Draining || context.oracle.has_pending();
        let now = Now { monotonic: cluster.now(), wall_ms: context.wall_ms(cluster, self.node) };
        if is_active || !self.calls.is_empty() {
            machine.begin_iteration(now, Arc::clone(&context.view), false);
            let has_work = is_new
                || !self.calls.is_empty()
                || self.attempts.values().any(|it| it.ends_at <= now.monotonic)
                || machine.next_deadline().is_some_and(|at| at <= now.monotonic);
            if self.send_batches(cluster, context, &mut machine, now)? && has_work {
                self.iterate(cluster, context, &mut machine, now)?;
            }
        }
        self.machine = Some(machine);
        Ok(())
    }

    fn load(&self, cluster: &mut Cluster<'_>, context: &Context) -> Result<Machine, BrokerError> {
        let log = cluster.partition(self.node, self.source).expect("the node is running");
        let (mut machine, mut log_end) = (Machine::new(LIMITS, Box::new(log), 0), 0);
        for batch in self.driver.stored_batches()? {
            for record in decode_records(batch.payload) {
                log_end = record.offset + 1;
                if let Some(record) = corrupt(record, context.bug, self.driver.leader_epoch()) {
                    machine.restore(record)?;
                }
            }
        }
        machine.start(log_end);
        cluster.count("coordinators loaded");
        Ok(machine)
    }

    /// Sends the batches that are due. Returns whether the process still runs.
    fn send_batches(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        machine: &mut Machine,
        now: Now,
    ) -> Result<bool, BrokerError> {
        let error_ms = if context.bug == Some(Bug::SentEarly) { 500 } else { 0 };
        let batches =
            machine.take_batches(Now { wall_ms: now.wall_ms + error_ms, ..now }, false)?;
        let has_sent = !batches.is_empty();
        for (target, batch) in batches {
            context.oracle.check_due(batch.clone(), now.wall_ms);
            let (id, ends_at) = (context.next_id(), cluster.after(ATTEMPT_MS));
            self.attempts.insert(id, Attempt { target, ends_at, outcome: Outcome::Unavailable });
            let append = Message::Append { id, target, batch };
            context.send_to_leader(cluster, Address::Node(self.node), target, append);
        }
        Ok(!has_sent || cluster.boundary(self.node, "faults: after a batch was sent"))
    }

    /// Runs the rest of one iteration, and starts to commit its output.
    fn iterate(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        machine: &mut Machine,
        now: Now,
    ) -> Result<(), BrokerError> {
        if machine.needs_producer_id() {
            machine.set_producer_id(RELAY_PRODUCER_IDS.start + context.next_id::<i64>());
        }
        for (_, attempt) in self.attempts.extract_if(.., |_, it| it.ends_at <= now.monotonic) {
            machine.finish_attempt(attempt.target, attempt.outcome)?;
        }
        for (from, call) in self.calls.drain(..) {
            if let Message::Call { id, request, expires_at, .. } = call
                && now.monotonic <= expires_at
            {
                let result =
                    machine.serve(*request).map(drop).map_err(|error| error.reason().as_str());
                self.responses.push((from, Message::Response { id, result }));
            }
        }
        machine.tick()?;
        // An injected bug is for the oracle to find.
        if context.bug.is_none() {
            machine.check_invariants();
        }
        let output = machine.take_output();
        self.is_writing = !output.records.is_empty();
        if self.is_writing || !self.responses.is_empty() {
            // With a batch for each record, a crash can keep any prefix of the write.
            self.driver.layout = Layout { batch_bytes: 1, base_offset: Some(output.base_offset) };
            self.driver.commit(cluster, output.records, Vec::new())?;
        }
        Ok(())
    }
}

/// Applies an injected bug to a record that is being loaded.
fn corrupt(mut record: StoredRecord, bug: Option<Bug>, leader_epoch: u64) -> Option<StoredRecord> {
    let kind = *record.key.as_ref()?.first()?;
    match (bug, kind, record.value.clone()) {
        (Some(Bug::TombstonesNotRestored), SCHEDULE_KEY, None) => return None,
        (Some(Bug::CancellationsNotRestored), SCHEDULE_KEY, Some(value)) => {
            let schedule = ScheduleRecord::decode(value).ok()?.schedule?;
            return (schedule.state() != ScheduleState::Cancelled).then_some(record);
        }
        (Some(Bug::ProgressNotRestored), SCHEDULE_KEY, Some(value)) => {
            let recurring = ScheduleRecord::decode(value).ok()?.recurring;
            return recurring.is_none_or(|it| it.last_at_ms.is_none()).then_some(record);
        }
        (Some(Bug::ProducerIdChanges), ROUTE_KEY, Some(value)) => {
            let mut route = ScheduleRouteRecord::decode(value).ok()?;
            route.producer_id += leader_epoch.cast_signed() << 32;
            route.first_sequence = 0;
            record.value = Some(route.encode_to_vec().into());
        }
        _ => {}
    }
    Some(record)
}
