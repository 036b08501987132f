//! Runs a group coordinator's real offsets on a simulated node. Its partition is a participant of
//! every transaction that commits an input offset.
//!
//! Membership is reduced to ownership: a fetch takes over a consumer group's input, and a new
//! coordinator revokes every owner.

use std::collections::BTreeMap;

use super::messages::{Reply, ReplyTo, Write};
use super::{Bug, Context};
use crate::coordinator::simulation::{CommitBoundaries, SimulatedDriver};
use crate::coordinator::{TransactionalWrite, WriteOutcome};
use crate::error::{BrokerError, TransactionErrorKind};
use crate::groups::TransactionId;
use crate::groups::simulation::SimulatedOffsets;
use crate::replica::simulation::Cluster;
use crate::replica::{Marker, Verification};
use crate::transactions::machine::Enlist;

const BOUNDARIES: CommitBoundaries = CommitBoundaries {
    during: "faults: while a group coordinator writes",
    after: "faults: after a group coordinator wrote",
};

pub(super) enum Command {
    Commit(Write, Verification),
    Marker(Marker),
    /// Takes over the input of a consumer group, and fetches its offset unless one is pending.
    Fetch(usize),
}

/// What to do for a command once its iteration is committed.
enum Completion {
    /// Confirm or discard the pending offset with this write ID.
    Commit(u64),
    Marker(Marker),
    Respond(Result<Reply, BrokerError>),
}

/// The coordinator of the offsets partition in one leader epoch.
pub(super) struct GroupCoordinator {
    node: u64,
    driver: SimulatedDriver,
    /// `None` until the partition is loaded.
    offsets: Option<SimulatedOffsets>,
    /// The ownership epochs, by consumer group.
    owners: BTreeMap<usize, u64>,
    queue: Vec<(ReplyTo, Command)>,
    /// The commands of the iteration that is being committed.
    in_flight: Vec<(ReplyTo, Completion)>,
}

impl GroupCoordinator {
    /// Starts a coordinator if `node` leads `group`.
    pub(super) fn start(cluster: &mut Cluster<'_>, node: u64, group: u64) -> Option<Self> {
        let record = SimulatedOffsets::leadership_record();
        let driver = SimulatedDriver::start(cluster, node, group, record)?;
        Some(Self {
            node,
            driver,
            offsets: None,
            owners: BTreeMap::new(),
            queue: Vec::new(),
            in_flight: Vec::new(),
        })
    }

    pub(super) fn enqueue(&mut self, reply_to: ReplyTo, command: Command) {
        self.queue.push((reply_to, command));
    }

    /// Takes the next steps. After an error, the coordinator must be dropped.
    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
    ) -> Result<(), BrokerError> {
        let is_writing = !self.in_flight.is_empty();
        if !self.driver.may_continue(cluster, is_writing.then_some(BOUNDARIES))? {
            return Ok(());
        }
        if self.offsets.is_none() {
            self.offsets = Some(SimulatedOffsets::load(self.driver.stored_batches()?));
            cluster.count("group coordinators loaded");
        }
        self.complete(cluster, context);
        self.iterate(cluster, context)
    }

    fn complete(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        let offsets = self.offsets.as_mut().expect("the partition is loaded");
        let mut outcomes = self.driver.take_outcomes().into_iter();
        let mut next_outcome = || outcomes.next().expect("every write has an outcome");
        for (reply_to, completion) in self.in_flight.drain(..) {
            let result = match completion {
                Completion::Commit(write_id) => {
                    let result = next_outcome().into_result();
                    offsets.finish_write(write_id, result.is_ok());
                    result.map(|()| Reply::Stored(None))
                }
                Completion::Marker(marker) => {
                    let outcome = next_outcome();
                    if matches!(outcome, WriteOutcome::Committed) {
                        offsets.apply_marker(marker.producer.id, marker.outcome);
                    }
                    outcome.into_result().map(|()| Reply::Stored(None))
                }
                Completion::Respond(result) => result,
            };
            context.respond(cluster, self.node, reply_to, result);
        }
    }

    /// Handles the queued commands, and starts to commit their writes.
    fn iterate(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
    ) -> Result<(), BrokerError> {
        let offsets = self.offsets.as_mut().expect("the partition is loaded");
        let mut writes = Vec::new();
        for (reply_to, command) in self.queue.drain(..) {
            let completion = match command {
                // Offsets have no sequence numbers. So in TV1, late ones would join the next
                // transaction, for the same reason that a late `EndTxn` would end it.
                Command::Commit(Write { enlist: Enlist::VerifyOnly, .. }, _)
                    if !context.awaited.contains(&reply_to.id) =>
                {
                    continue;
                }
                Command::Commit(Write { ownership_epoch: Some(epoch), records, .. }, _)
                    if self.owners.get(&records[0].consumer_group) != Some(&epoch) =>
                {
                    cluster.count("offsets rejected: not the owner");
                    Completion::Respond(Err(BrokerError::partition_reassigned()))
                }
                Command::Commit(Write { name, producer, records, .. }, verification) => {
                    let (payload, write_id) = (records[0], context.next_id());
                    let name = context.topology.names[name].name.as_str().into();
                    let records = vec![offsets.add_pending(
                        payload.consumer_group.to_string(),
                        write_id,
                        TransactionId { name, producer },
                        payload.input.cast_signed(),
                        payload.to_string(),
                    )];
                    writes.push(TransactionalWrite::Records { producer, verification, records });
                    Completion::Commit(write_id)
                }
                Command::Marker(marker) => {
                    writes.push(TransactionalWrite::Marker(marker));
                    Completion::Marker(marker)
                }
                Command::Fetch(index) => {
                    let (group, ownership_epoch) = (index.to_string(), context.next_id());
                    self.owners.insert(index, ownership_epoch);
                    let offset = offsets.committed(&group).unwrap_or(0).cast_unsigned();
                    if offsets.has_pending(&group) && context.bug != Some(Bug::UnstableOffsetFetch)
                    {
                        cluster.count("offset fetches rejected: pending");
                        let error = TransactionErrorKind::Concurrent.error("an offset is pending");
                        Completion::Respond(Err(error))
                    } else {
                        Completion::Respond(Ok(Reply::Fetched { offset, ownership_epoch }))
                    }
                }
            };
            self.in_flight.push((reply_to, completion));
        }
        if self.in_flight.is_empty() {
            return Ok(());
        }
        self.driver.commit(cluster, Vec::new(), writes)
    }
}
