//! The main group's producers, which retry until acknowledged, and its consumers. The oracle checks
//! every response.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_storage::StorageError;
use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::v1::Acks;
use rand::RngExt;

use super::groups::MAIN_GROUP;
use super::machine::{Machine, SLICE_MS};
use super::plan::{GroupKind, InjectedBug};
use super::{Phase, World};
use crate::error::BrokerError;
use crate::replica::core::{Conditions, CoreResponse, Proposal, ProposalBody};

/// A producer with one batch or command in flight, which it retries until it is acknowledged as
/// durable.
#[derive(Debug)]
pub(super) struct Producer {
    id: i64,
    sequence: i32,
    body: Option<Bytes>,
    attempts: u32,
    next_at: u64,
    /// The leader that acknowledged its last request.
    leader: Option<u64>,
    /// The last batch (or command) that was acknowledged.
    last: Option<Bytes>,
    /// Batches acknowledged since the faults stopped.
    pub(super) acked_since_healing: u64,
}

/// A request that awaits its response.
#[derive(Debug)]
struct Attempt {
    index: usize,
    sequence: i32,
    body: Bytes,
    acks: Acks,
    node: u64,
}

#[derive(Debug)]
struct Consumer {
    position: u64,
    next_at: u64,
}

#[derive(Debug)]
pub(super) struct Clients {
    pub(super) producers: Vec<Producer>,
    consumers: Vec<Consumer>,
    /// The pending requests, by token.
    attempts: BTreeMap<u64, Attempt>,
    next_token: u64,
}

impl Clients {
    pub(super) fn new() -> Self {
        let producer = |id| Producer {
            id,
            sequence: 0,
            body: None,
            attempts: 0,
            next_at: 100,
            leader: None,
            last: None,
            acked_since_healing: 0,
        };
        Self {
            producers: (1..=3).map(producer).collect(),
            consumers: (0..2).map(|_| Consumer { position: 0, next_at: 0 }).collect(),
            attempts: BTreeMap::new(),
            next_token: 1,
        }
    }

    /// Returns whether every request has been acknowledged.
    pub(super) fn is_idle(&self) -> bool {
        self.producers.iter().all(|producer| producer.body.is_none())
    }
}

impl World {
    /// Lets each due producer send its next batch, or retry the current one.
    pub(super) fn produce(&mut self) {
        for index in 0..self.clients.producers.len() {
            let producer = &self.clients.producers[index];
            let is_idle = self.phase == Phase::Draining || self.idle_until.is_some();
            if producer.next_at <= self.now && (producer.body.is_some() || !is_idle) {
                self.send_next(index);
            }
        }
    }

    fn send_next(&mut self, index: usize) {
        let known = self.clients.producers[index].leader.take();
        let Some(node) = known.or_else(|| self.pick_node(MAIN_GROUP)) else { return };
        // Most batches are small, but some are larger than a segment.
        let bytes = match self.random.random_range(0..100) {
            0 => self.random.random_range(1_000..20_000usize),
            _ => self.random.random_range(1..1_200usize),
        };
        let kind = self.run_config.kind;
        let producer = &mut self.clients.producers[index];
        let (id, sequence) = (producer.id, producer.sequence);
        let body = producer.body.get_or_insert_with(|| match kind {
            GroupKind::Partition => batch(id, sequence, bytes),
            GroupKind::Machine => self.groups[MAIN_GROUP].oracle.next_command(&mut self.random),
        });
        let body = body.clone();
        producer.attempts += 1;
        // The client times out and retries.
        producer.next_at = self.now + self.random.random_range(100..250);
        if producer.attempts > 1 {
            self.counters.count("client retries");
        }
        // Only the first attempts use weaker acks, so every batch is eventually acknowledged as
        // durable.
        let acks = match self.random.random_range(0..10) {
            0 | 1 if producer.attempts < 3 => Acks::Quorum,
            2 | 3 if producer.attempts < 3 => Acks::Leader,
            _ => Acks::QuorumFsync,
        };
        self.propose(index, sequence, node, acks, body);
    }

    fn propose(&mut self, index: usize, sequence: i32, node: u64, acks: Acks, body: Bytes) {
        let token = self.clients.next_token;
        self.clients.next_token += 1;
        let effective_acks = match (self.run_config.injected_bug, acks) {
            (Some(InjectedBug::AckAtAppend), _) => Acks::Leader,
            (_, acks) => acks,
        };
        let proposal = match self.run_config.kind {
            GroupKind::Partition => {
                let header = BatchHeader::read(&body).expect("the generated batch is valid");
                ProposalBody::Batch {
                    batch: body.clone(),
                    header,
                    acks: effective_acks,
                    conditions: Conditions::default(),
                }
            }
            GroupKind::Machine => ProposalBody::Command(body.clone()),
        };
        let attempt = Attempt { index, sequence, body, acks, node };
        self.clients.attempts.insert(token, attempt);
        let machine = self.machine(node);
        machine.proposals.push((MAIN_GROUP, Proposal { token, body: proposal }));
    }

    /// Picks a node for a request: usually the newest leader, sometimes a stale leader or any node.
    pub(super) fn pick_node(&mut self, group: u64) -> Option<u64> {
        let up = |machine: &&Machine| machine.running.is_some();
        let term = |machine: &Machine| machine.core(group).map_or(0, |core| core.view().term);
        let leaders = self.machines.values().filter(up).filter(|machine| machine.is_leader(group));
        let newest = leaders.clone().max_by_key(|machine| term(machine)).map(|m| m.node);
        let any: Vec<u64> = match self.random.random_range(0..20) {
            0 => self.machines.values().filter(up).map(|machine| machine.node).collect(),
            1 | 2 => leaders.map(|machine| machine.node).collect(),
            _ => return newest,
        };
        (!any.is_empty()).then(|| any[self.random.random_range(0..any.len())])
    }

    pub(super) fn handle_response(
        &mut self,
        token: u64,
        response: Result<CoreResponse, BrokerError>,
    ) {
        if self.handle_confirmation(token, &response) || self.handle_end_response(token, &response)
        {
            return;
        }
        let Some(attempt) = self.clients.attempts.remove(&token) else { return };
        let Attempt { index, sequence, body, acks, node } = attempt;
        let id = self.clients.producers[index].id;
        match response {
            Ok(CoreResponse::Appended(appended)) => {
                let running =
                    self.machines[&node].running.as_ref().expect("the responding node is running");
                let by = (running.core(MAIN_GROUP).replica(), &running.replicas[MAIN_GROUP].view);
                self.groups[MAIN_GROUP].oracle.check_ack(
                    by,
                    (id, sequence),
                    acks,
                    &appended,
                    &body,
                );
                if appended.duplicate {
                    self.counters.count("duplicate batches detected");
                }
                self.log_event(format_args!(
                    "ack {id}:{sequence} {acks:?} at {} of {}",
                    appended.base_offset, appended.leader_epoch
                ));
                self.counters.count(match acks {
                    Acks::Leader => "acknowledged: appended by the leader",
                    Acks::Quorum => "acknowledged: appended by a majority",
                    _ => "acknowledged: synced by a majority",
                });
                if acks == Acks::QuorumFsync {
                    self.complete_request(index, sequence, node, body);
                } else if self.clients.producers[index].sequence == sequence {
                    self.clients.producers[index].next_at = self.now + 5;
                }
            }
            Ok(CoreResponse::Applied(outcome)) => {
                let label = self.groups[MAIN_GROUP].oracle.check_response(&body, &outcome);
                self.log_event(format_args!("{id}:{sequence} {label}"));
                self.counters.count(label);
                self.counters.count("commands applied");
                self.complete_request(index, sequence, node, body);
            }
            Ok(other) => panic!("unexpected response to a batch: {other:?}"),
            Err(error) => self.handle_error(index, sequence, node, &error),
        }
    }

    fn complete_request(&mut self, index: usize, sequence: i32, node: u64, body: Bytes) {
        let backoff = self.random.random_range(5..100);
        let producer = &mut self.clients.producers[index];
        if producer.sequence == sequence {
            producer.leader = Some(node);
            producer.last = Some(body);
            producer.body = None;
            producer.sequence += 1;
            producer.attempts = 0;
            producer.next_at = self.now + backoff;
            producer.acked_since_healing += 1;
        }
    }

    fn handle_error(&mut self, index: usize, sequence: i32, node: u64, error: &BrokerError) {
        let reason = error.reason().as_str();
        self.log_event(format_args!("{}:{sequence} rejected by {node}: {reason}", index + 1));
        match error {
            BrokerError::DiskFull => self.counters.count("rejected: disk full"),
            BrokerError::UnknownProducer { .. } | BrokerError::OutOfOrderSequence { .. } => {
                // Only a stale leader can be missing acknowledged batches.
                let running = self.machines[&node].running.as_ref();
                let term = running.map_or(0, |running| running.core(MAIN_GROUP).view().term);
                let current = self.clients.producers[index].sequence == sequence;
                assert!(
                    !current || term < self.groups[MAIN_GROUP].newest_term,
                    "node {node}: {error}"
                );
                self.counters.count("rejected: stale producer state");
            }
            _ => self.counters.count("rejected: not leader or leadership lost"),
        }
        let backoff = self.random.random_range(5..60);
        let producer = &mut self.clients.producers[index];
        if producer.sequence == sequence {
            producer.next_at = producer.next_at.min(self.now + backoff);
        }
    }

    /// Lets consumers read from a random replica, up to its high watermark.
    pub(super) fn consume(&mut self) {
        for index in 0..self.clients.consumers.len() {
            if self.clients.consumers[index].next_at > self.now {
                continue;
            }
            let backoff = self.random.random_range(10..200);
            let node = self.random.random_range(1..=self.machines.len() as u64);
            let consumer = &mut self.clients.consumers[index];
            consumer.next_at = self.now + backoff;
            let Some(running) = &self.machines[&node].running else { continue };
            let published = running.core(MAIN_GROUP).view();
            consumer.position = consumer.position.max(published.log_start_offset);
            let to = match self.run_config.injected_bug {
                Some(InjectedBug::ReadAhead) => published.log_end_offset,
                _ => published.high_watermark,
            };
            let from = consumer.position;
            if from >= to {
                continue;
            }
            match running.core(MAIN_GROUP).reader().read_offsets(from, to, 8 << 10) {
                Ok(stored) => {
                    for entry in &stored {
                        self.groups[MAIN_GROUP].oracle.check_read(entry, consumer.position);
                        consumer.position = entry.end_offset();
                    }
                    self.counters.add("reads by consumers", stored.len() as u64);
                }
                Err(StorageError::Compacted { .. }) => panic!("{from} should be readable"),
                Err(error) => panic!("a consumer of node {node}: {error}"),
            }
        }
    }

    /// Makes each producer resend its last batch, as if the response had been lost.
    pub(super) fn resend_last_batches(&mut self) {
        let Some(leader) = self.machines.values().find(|machine| machine.is_leader(MAIN_GROUP))
        else {
            return;
        };
        let node = leader.node;
        for index in 0..self.clients.producers.len() {
            let producer = &mut self.clients.producers[index];
            if let Some(body) = producer.last.clone() {
                producer.sequence -= 1;
                let sequence = producer.sequence;
                producer.body = Some(body.clone());
                producer.next_at = self.now + 500;
                self.propose(index, sequence, node, Acks::QuorumFsync, body);
            }
        }
    }

    /// The deadline for making progress, far above the mean time between a producer's batches.
    pub(super) const LIVENESS_DEADLINE_SLICES: u64 = 20_000 / SLICE_MS as u64;
}

fn batch(id: i64, sequence: i32, bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(id, 0, sequence);
    let value = format!("{id}:{sequence}:{}", "x".repeat(bytes));
    builder.push(0, None, Some(value.as_bytes()), &[]).expect("a record fits");
    builder.build().expect("a batch builds")
}
