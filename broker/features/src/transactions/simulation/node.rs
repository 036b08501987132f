//! A simulated node's handling of requests: it verifies and appends batches, appends markers, and
//! runs the coordinators of the partitions that it leads.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::v1::Acks;

use super::coordinator::Coordinator;
use super::group_coordinator::{Command, GroupCoordinator};
use super::messages::{Body, Message, Reply, ReplyTo, Write};
use super::reads::Reader;
use super::{Bug, Context};
use crate::error::{BrokerError, TransactionErrorKind};
use crate::replica::simulation::{Address, Cluster, poll_now};
use crate::replica::{AppendTicket, Appended, Conditions, MaySync, PartitionHandle, Verification};
use crate::transactions::machine::{Request, Response};

/// A batch that has not been proposed yet.
struct QueuedWrite {
    reply_to: ReplyTo,
    partition: PartitionHandle,
    write: Write,
    /// The high watermark before the coordinator was asked.
    requested_at_offset: u64,
}

/// A batch or marker that has been proposed.
struct Append {
    reply_to: ReplyTo,
    is_marker: bool,
    ticket: AppendTicket,
    result: Option<Result<Appended, BrokerError>>,
}

/// The memory of one process.
pub(super) struct Node {
    id: u64,
    pub(super) process: u64,
    coordinators: BTreeMap<u64, Coordinator>,
    group_coordinator: Option<GroupCoordinator>,
    /// Batches that wait for their coordinator, by request ID. They wait indefinitely, which is the
    /// worst case for a partition.
    verifying: BTreeMap<u64, QueuedWrite>,
    /// Batches to propose, by the time at which they are due and their request ID.
    verified: BTreeMap<(Duration, u64), (QueuedWrite, Verification)>,
    appends: Vec<Append>,
    /// The oracle's readers of this node's replicas, by Raft group.
    pub(super) readers: BTreeMap<u64, Reader>,
}

impl Node {
    pub(super) fn new(id: u64, process: u64) -> Self {
        Self {
            id,
            process,
            coordinators: BTreeMap::new(),
            group_coordinator: None,
            verifying: BTreeMap::new(),
            verified: BTreeMap::new(),
            appends: Vec::new(),
            readers: BTreeMap::new(),
        }
    }

    pub(super) fn receive(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        from: Address,
        message: Message,
    ) {
        match message {
            Message::Request { id, group, body } => {
                let reply_to = ReplyTo { to: from, id };
                if let Err(error) = self.handle(cluster, context, reply_to, group, body) {
                    context.respond(cluster, self.id, reply_to, Err(error));
                }
            }
            Message::Response { id, result } => match (self.verifying.remove(&id), result) {
                (
                    Some(queued),
                    Ok(Reply::Coordinator(Response::Enlisted { transaction_number })),
                ) => {
                    let requested_at_offset = queued.requested_at_offset;
                    let verification = Verification { transaction_number, requested_at_offset };
                    let due = cluster.after(if queued.write.is_slow { 200..1_200 } else { 0..1 });
                    self.verified.insert((due, id), (queued, verification));
                }
                (Some(queued), result) => {
                    let error = result.expect_err("a verification succeeds with `Enlisted`");
                    cluster.count("batches rejected by the coordinator");
                    context.forward(cluster, self.id, queued.reply_to, Err(error));
                }
                (None, Ok(_)) => {
                    self.coordinators.values_mut().for_each(|it| it.marker_acknowledged(id));
                }
                // The coordinator sends the marker again.
                (None, Err(_)) => {}
            },
        }
    }

    fn handle(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        reply_to: ReplyTo,
        group: u64,
        body: Body,
    ) -> Result<(), BrokerError> {
        let partition = cluster.partition(self.id, group).filter(PartitionHandle::is_leader);
        let partition = partition.ok_or(BrokerError::NotLeader { leader: None })?;
        let is_offsets = group == context.topology.offsets;
        match body {
            Body::Coordinate(call) => {
                let coordinator = self.coordinators.get_mut(&group);
                coordinator
                    .ok_or(BrokerError::NotCoordinator { leader: None })?
                    .enqueue(reply_to, call);
            }
            Body::Write(write) => {
                let requested_at_offset = partition.high_watermark();
                let (name, producer, mode) = (write.name, write.producer, write.enlist);
                let queued = QueuedWrite { reply_to, partition, write, requested_at_offset };
                if !is_offsets && queued.partition.has_open_transaction(producer) {
                    return self.append(&queued, None);
                }
                let participants = vec![group];
                let enlist = Request::Enlist { producer, participants, mode, metadata_index: 0 };
                let ((coordinator, body), id) = (context.call(name, enlist), context.next_id());
                self.verifying.insert(id, queued);
                context.request(cluster, Address::Node(self.id), id, coordinator, body);
            }
            Body::Marker(marker) if is_offsets => {
                self.enqueue(reply_to, Command::Marker(marker))?
            }
            Body::Marker(marker) => {
                let ticket = partition.append_marker(marker)?;
                self.appends.push(Append { reply_to, is_marker: true, ticket, result: None });
            }
            Body::FetchOffset(index) => self.enqueue(reply_to, Command::Fetch(index))?,
        }
        Ok(())
    }

    fn enqueue(&mut self, reply_to: ReplyTo, command: Command) -> Result<(), BrokerError> {
        let coordinator = self.group_coordinator.as_mut();
        coordinator.ok_or(BrokerError::NotCoordinator { leader: None })?.enqueue(reply_to, command);
        Ok(())
    }

    fn append_verified(
        &mut self,
        context: &mut Context,
        queued: QueuedWrite,
        mut verification: Verification,
    ) -> Result<(), BrokerError> {
        let (id, group) = (queued.write.records[0].transaction, queued.partition.group());
        context.oracle.verified(id, group, verification.transaction_number);
        if context.bug == Some(Bug::StaleVerification) {
            verification.transaction_number = u64::MAX;
        }
        match group == context.topology.offsets {
            true => self.enqueue(queued.reply_to, Command::Commit(queued.write, verification)),
            false => self.append(&queued, Some(verification)),
        }
    }

    fn append(
        &mut self,
        QueuedWrite { reply_to, partition, write, .. }: &QueuedWrite,
        verification: Option<Verification>,
    ) -> Result<(), BrokerError> {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(write.producer.id, write.producer.epoch, write.base_sequence);
        builder.set_transactional(true);
        for payload in &write.records {
            let key = payload.to_string();
            builder.push(0, Some(key.as_bytes()), Some(&[0; 100]), &[]).expect("a record fits");
        }
        let batch = builder.build().expect("a batch builds");
        let header = BatchHeader::read(&batch).expect("the batch is valid");
        let conditions = Conditions { verification, ..Conditions::default() };
        let ticket =
            partition.append_with(batch, &header, Acks::QuorumFsync, conditions, MaySync::No)?;
        self.appends.push(Append { reply_to: *reply_to, is_marker: false, ticket, result: None });
        Ok(())
    }

    /// Takes the steps that are due, until the process is paused or exits.
    pub(super) fn step(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        for index in 0..context.topology.coordinators.len() {
            if cluster.is_running(self.id) {
                self.step_coordinator(cluster, context, context.topology.coordinators[index]);
            }
        }
        while self.verified.keys().next().is_some_and(|(due, _)| *due <= cluster.now())
            && cluster.boundary(self.id, "faults: after a verification")
        {
            let (_, (queued, verification)) = self.verified.pop_first().expect("it is not empty");
            let reply_to = queued.reply_to;
            if let Err(error) = self.append_verified(context, queued, verification) {
                context.respond(cluster, self.id, reply_to, Err(error));
            }
        }
        let node = self.id;
        self.appends.retain_mut(|append| !append.try_complete(cluster, context, node));
        if cluster.is_running(node) {
            self.group_coordinator = match self.group_coordinator.take() {
                Some(mut running) => running.step(cluster, context).ok().map(|()| running),
                None => GroupCoordinator::start(cluster, node, context.topology.offsets),
            };
        }
    }

    fn step_coordinator(&mut self, cluster: &mut Cluster<'_>, context: &mut Context, group: u64) {
        let coordinator = match self.coordinators.remove(&group) {
            Some(mut running) => running.step(cluster, context).ok().map(|()| running),
            None => Coordinator::start(cluster, self.id, group),
        };
        self.coordinators.extend(coordinator.map(|coordinator| (group, coordinator)));
    }
}

impl Append {
    /// Responds if the result is known, and returns whether it did.
    fn try_complete(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        node: u64,
    ) -> bool {
        if self.result.is_none() {
            self.result = poll_now(&mut self.ticket);
        }
        let boundary = match (self.is_marker, self.result.is_some()) {
            (false, false) => "faults: while a batch is replicated",
            (false, true) => "faults: before a batch is acknowledged",
            (true, false) => "faults: while a marker is replicated",
            (true, true) => "faults: before a marker is acknowledged",
        };
        if !cluster.boundary(node, boundary) {
            return false;
        }
        let Some(result) = self.result.take() else { return false };
        match (&result, result.as_ref().err().and_then(TransactionErrorKind::from_error)) {
            (Ok(Appended { duplicate: true, .. }), _) if self.is_marker => {
                cluster.count("duplicate markers");
            }
            (Err(BrokerError::ProducerFenced { .. }), _) => {
                cluster.count("batches rejected: old epoch");
            }
            (_, Some(TransactionErrorKind::InvalidState)) => {
                cluster.count("batches rejected: transaction ended");
            }
            (_, Some(TransactionErrorKind::CoordinatorFenced)) => {
                cluster.count("markers rejected: old coordinator");
            }
            _ => {}
        }
        context.respond(
            cluster,
            node,
            self.reply_to,
            result.map(|it| Reply::Stored(Some(it.base_offset))),
        );
        true
    }
}
