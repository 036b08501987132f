//! Simulated producers, which retry until acknowledged, and consumers. The oracle checks every
//! response.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_proto::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_proto::v1::Acks;
use highwater_storage::StorageError;
use rand::Rng;

use super::World;
use super::machine::{Machine, SLICE_MS};
use super::plan::{InjectedBug, Kind};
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
    pub(super) since_healing: u64,
}

/// A request that awaits its response.
#[derive(Debug)]
struct Attempt {
    at: usize,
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
    /// Clients send no new requests.
    pub(super) quiet: bool,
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
            since_healing: 0,
        };
        Self {
            producers: (1..=3).map(producer).collect(),
            consumers: (0..2).map(|_| Consumer { position: 0, next_at: 0 }).collect(),
            attempts: BTreeMap::new(),
            next_token: 1,
            quiet: false,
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
        for at in 0..self.clients.producers.len() {
            let producer = &self.clients.producers[at];
            let is_quiet = self.clients.quiet || self.quiet_until.is_some();
            if producer.next_at <= self.now && (producer.body.is_some() || !is_quiet) {
                self.send_next(at);
            }
        }
    }

    fn send_next(&mut self, at: usize) {
        let known = self.clients.producers[at].leader.take();
        let Some(node) = known.or_else(|| self.pick_node()) else { return };
        // Most batches are small, but some are larger than a segment.
        let bytes = match self.random.random_range(0..100) {
            0 => self.random.random_range(1_000..20_000usize),
            _ => self.random.random_range(1..1_200usize),
        };
        let kind = self.setting.kind;
        let producer = &mut self.clients.producers[at];
        let (id, sequence) = (producer.id, producer.sequence);
        let body = producer.body.get_or_insert_with(|| match kind {
            Kind::Partition => batch(id, sequence, bytes),
            Kind::Machine => self.oracle.next_command(&mut self.random),
        });
        let body = body.clone();
        producer.attempts += 1;
        // The client times out and retries.
        producer.next_at = self.now + self.random.random_range(100..250);
        if producer.attempts > 1 {
            self.tally.count("client retries");
        }
        // Only the first attempts use weaker acks, so every batch is eventually acknowledged as
        // durable.
        let acks = match self.random.random_range(0..10) {
            0 | 1 if producer.attempts < 3 => Acks::Quorum,
            2 | 3 if producer.attempts < 3 => Acks::Leader,
            _ => Acks::QuorumFsync,
        };
        self.propose(at, sequence, node, acks, body);
    }

    fn propose(&mut self, at: usize, sequence: i32, node: u64, acks: Acks, body: Bytes) {
        let token = self.clients.next_token;
        self.clients.next_token += 1;
        let asked = match (self.setting.injected_bug, acks) {
            (Some(InjectedBug::AckAtAppend), _) => Acks::Leader,
            (_, acks) => acks,
        };
        let proposal = match self.setting.kind {
            Kind::Partition => {
                let header = BatchHeader::read(&body).expect("the generated batch is valid");
                ProposalBody::Batch {
                    batch: body.clone(),
                    header,
                    acks: asked,
                    conditions: Conditions::default(),
                }
            }
            Kind::Machine => ProposalBody::Command(body.clone()),
        };
        let attempt = Attempt { at, sequence, body, acks, node };
        self.clients.attempts.insert(token, attempt);
        let machine = self.machine(node);
        machine.proposals.push(Proposal { token, body: proposal });
    }

    /// Picks a node for a request: usually the newest leader, sometimes a stale leader or any node.
    fn pick_node(&mut self) -> Option<u64> {
        let up = |machine: &&Machine| machine.running.is_some();
        let term = |machine: &Machine| {
            machine.running.as_ref().map_or(0, |running| running.core().visible().term)
        };
        let leaders = self.machines.values().filter(up).filter(|machine| machine.leads());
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
        answer: Result<CoreResponse, BrokerError>,
    ) {
        if self.proved(token, &answer) || self.handle_end_response(token, &answer) {
            return;
        }
        let Some(attempt) = self.clients.attempts.remove(&token) else { return };
        let Attempt { at, sequence, body, acks, node } = attempt;
        let id = self.clients.producers[at].id;
        match answer {
            Ok(CoreResponse::Appended(appended)) => {
                let running =
                    self.machines[&node].running.as_ref().expect("the responding node is running");
                let by = (running.core().replica(), &running.view);
                self.oracle.acknowledged(by, (id, sequence), acks, &appended, &body);
                if appended.duplicate {
                    self.tally.count("duplicate batches detected");
                }
                self.note(format_args!(
                    "ack {id}:{sequence} {acks:?} at {} of {}",
                    appended.base_offset, appended.leader_epoch
                ));
                self.tally.count(match acks {
                    Acks::Leader => "acknowledged: appended by the leader",
                    Acks::Quorum => "acknowledged: appended by a majority",
                    _ => "acknowledged: synced by a majority",
                });
                if acks == Acks::QuorumFsync {
                    self.done(at, sequence, node, body);
                } else if self.clients.producers[at].sequence == sequence {
                    self.clients.producers[at].next_at = self.now + 5;
                }
            }
            Ok(CoreResponse::Applied(outcome)) => {
                let what = self.oracle.answered(&body, &outcome);
                self.note(format_args!("{id}:{sequence} {what}"));
                self.tally.count(what);
                self.tally.count("commands applied");
                self.done(at, sequence, node, body);
            }
            Ok(other) => panic!("unexpected response to a batch: {other:?}"),
            Err(error) => self.refused(at, sequence, node, &error),
        }
    }

    fn done(&mut self, at: usize, sequence: i32, node: u64, body: Bytes) {
        let pause = self.random.random_range(5..100);
        let producer = &mut self.clients.producers[at];
        if producer.sequence == sequence {
            producer.leader = Some(node);
            producer.last = Some(body);
            producer.body = None;
            producer.sequence += 1;
            producer.attempts = 0;
            producer.next_at = self.now + pause;
            producer.since_healing += 1;
        }
    }

    fn refused(&mut self, at: usize, sequence: i32, node: u64, error: &BrokerError) {
        let reason = error.reason();
        self.note(format_args!("{}:{sequence} rejected by {node}: {reason}", at + 1));
        match error {
            BrokerError::DiskFull => self.tally.count("rejected: disk full"),
            BrokerError::UnknownProducer { .. } | BrokerError::OutOfOrderSequence { .. } => {
                // Only a stale leader can be missing acknowledged batches.
                let running = self.machines[&node].running.as_ref();
                let term = running.map_or(0, |running| running.core().visible().term);
                let current = self.clients.producers[at].sequence == sequence;
                assert!(!current || term < self.newest_term, "node {node}: {error}");
                self.tally.count("rejected: stale producer state");
            }
            _ => self.tally.count("rejected: not leader or leadership lost"),
        }
        let pause = self.random.random_range(5..60);
        let producer = &mut self.clients.producers[at];
        if producer.sequence == sequence {
            producer.next_at = producer.next_at.min(self.now + pause);
        }
    }

    /// Lets consumers read from a random replica, up to its high watermark.
    pub(super) fn consume(&mut self) {
        for at in 0..self.clients.consumers.len() {
            if self.clients.consumers[at].next_at > self.now {
                continue;
            }
            let pause = self.random.random_range(10..200);
            let node = self.random.random_range(1..=self.machines.len() as u64);
            let consumer = &mut self.clients.consumers[at];
            consumer.next_at = self.now + pause;
            let Some(running) = &self.machines[&node].running else { continue };
            let visible = running.core().visible();
            consumer.position = consumer.position.max(visible.log_start_offset);
            let to = match self.setting.injected_bug {
                Some(InjectedBug::ReadAhead) => visible.log_end_offset,
                _ => visible.high_watermark,
            };
            let from = consumer.position;
            if from >= to {
                continue;
            }
            match running.core().reader().read_offsets(from, to, 8 << 10) {
                Ok(stored) => {
                    for entry in &stored {
                        self.oracle.read(entry, consumer.position);
                        consumer.position = entry.end_offset();
                    }
                    self.tally.add("reads by consumers", stored.len() as u64);
                }
                Err(StorageError::Compacted { .. }) => panic!("{from} should be readable"),
                Err(error) => panic!("a consumer of node {node}: {error}"),
            }
        }
    }

    /// Makes each producer resend its last batch, as if the response had been lost.
    pub(super) fn send_last_again(&mut self) {
        let Some(leader) = self.machines.values().find(|machine| machine.leads()) else { return };
        let node = leader.node;
        for at in 0..self.clients.producers.len() {
            let producer = &mut self.clients.producers[at];
            if let Some(body) = producer.last.clone() {
                producer.sequence -= 1;
                let sequence = producer.sequence;
                producer.body = Some(body.clone());
                producer.next_at = self.now + 500;
                self.propose(at, sequence, node, Acks::QuorumFsync, body);
            }
        }
    }

    /// The deadline for making progress, far above the mean time between a producer's batches.
    pub(super) const SERVICE_SLICES: u64 = 20_000 / SLICE_MS as u64;
}

fn batch(id: i64, sequence: i32, bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(id, 0, sequence);
    let value = format!("{id}:{sequence}:{}", "x".repeat(bytes));
    builder.push(0, None, Some(value.as_bytes()), &[]).expect("a record fits");
    builder.build().expect("a batch builds")
}
