//! A simulated node: it appends relayed batches, and runs the coordinators of the partitions that
//! it leads.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_wire::batch::BatchHeader;
use highwater_wire::v1::Acks;

use super::coordinator::Coordinator;
use super::{Context, Message};
use crate::coordinator::simulation::Actor;
use crate::error::BrokerError;
use crate::relay::{Outcome, expected_sequence};
use crate::replica::simulation::{Address, Cluster, Pending, poll_now};
use crate::replica::{AppendTicket, Conditions, MaySync, PartitionHandle};

/// A relayed batch that has been proposed.
struct Append {
    id: u64,
    from: Address,
    partition: PartitionHandle,
    leader_epoch: u64,
    ticket: AppendTicket,
    /// After a sequence error: the expected number, and the leadership check that must precede it.
    confirming: Option<(i32, Pending<()>)>,
}

impl Append {
    fn poll(&mut self, cluster: &mut Cluster<'_>, node: u64) -> Option<Outcome> {
        if let Some((expected, confirmation)) = &mut self.confirming {
            let is_leader = poll_now(confirmation)?.is_ok()
                && self.partition.leader_epoch() == self.leader_epoch;
            let lost = Outcome::SequenceLost { expected: *expected };
            return Some(if is_leader { lost } else { Outcome::Unavailable });
        }
        let error = match poll_now(&mut self.ticket)? {
            Ok(appended) => {
                if appended.duplicate {
                    cluster.count("relayed batches deduplicated");
                }
                return Some(Outcome::Committed);
            }
            Err(error) => error,
        };
        let Some(expected) = expected_sequence(&error) else { return Some(Outcome::Unavailable) };
        cluster.count("relayed batches out of sequence");
        self.confirming =
            Some((expected, cluster.confirm_leadership(node, self.partition.group())));
        None
    }
}

/// The memory of one process.
pub(super) struct Node {
    id: u64,
    coordinators: BTreeMap<u64, Coordinator>,
    appends: Vec<Append>,
}

impl Node {
    pub(super) fn new(id: u64) -> Self {
        Self { id, coordinators: BTreeMap::new(), appends: Vec::new() }
    }

    fn append(
        &mut self,
        cluster: &Cluster<'_>,
        from: Address,
        id: u64,
        target: u64,
        batch: Bytes,
    ) -> Result<(), BrokerError> {
        let partition = cluster.partition(self.id, target).expect("the node is running");
        let (header, leader_epoch) = (BatchHeader::read(&batch)?, partition.leader_epoch());
        let conditions = Conditions { leader_epoch: Some(leader_epoch), ..Conditions::default() };
        let ticket =
            partition.append_with(batch, &header, Acks::QuorumFsync, conditions, MaySync::No)?;
        self.appends.push(Append { id, from, partition, leader_epoch, ticket, confirming: None });
        Ok(())
    }
}

impl Actor<Context, Message> for Node {
    fn receive(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        from: Address,
        message: Message,
    ) {
        match message {
            Message::Call { source, .. } => {
                if let Some(coordinator) = self.coordinators.get_mut(&source) {
                    coordinator.enqueue(from, message);
                }
            }
            Message::Append { id, target, batch } => {
                if self.append(cluster, from, id, target, batch).is_err() {
                    let response = Message::Appended { id, outcome: Outcome::Unavailable };
                    context.rpcs.send(cluster, Address::Node(self.id), from, response);
                }
            }
            Message::Appended { id, outcome } => {
                self.coordinators.values_mut().for_each(|it| it.attempt_ended(id, outcome));
            }
            Message::Response { .. } => panic!("a node received {message:?}"),
        }
    }

    fn step(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        let node = self.id;
        self.appends.retain_mut(|append| {
            let outcome = cluster.is_running(node).then(|| append.poll(cluster, node)).flatten();
            let Some(outcome) = outcome else { return true };
            if cluster.boundary(node, "faults: before a relayed batch is acknowledged") {
                let response = Message::Appended { id: append.id, outcome };
                context.rpcs.send(cluster, Address::Node(node), append.from, response);
            }
            false
        });
        for source in context.sources.clone() {
            if !cluster.is_running(node) {
                return;
            }
            let existing = self.coordinators.remove(&source);
            let Some(mut coordinator) =
                existing.or_else(|| Coordinator::start(cluster, node, source))
            else {
                continue;
            };
            match coordinator.step(cluster, context) {
                Ok(()) => _ = self.coordinators.insert(source, coordinator),
                Err(error) => assert!(!matches!(error, BrokerError::Internal(_)), "{error}"),
            }
        }
    }
}
