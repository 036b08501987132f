//! Checks the invariants of transactions against the committed logs, and against what the clients
//! requested and received. It never influences a run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_storage::StoredEntry;
use highwater_wire::internal::TransactionRecord;
use highwater_wire::v1::{TransactionDescription, TransactionState};
use prost::Message;

use super::Topology;
use super::coordinator::NAME_KEY;
use super::log_model::{LogModel, Payload, decode_marker, header};
use crate::coordinator::StoredRecord;
use crate::coordinator::simulation::{Checks, decode_records, take_batches};
use crate::replica::simulation::Cluster;
use crate::replica::{Marker, Outcome, ProducerEpoch};

/// The longest that an undisturbed cluster may take to elect leaders, load the coordinator and
/// deliver markers, while it still loses messages.
const FAILOVER_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invariant {
    /// Below the stable offsets, a committed read returns all batches of a transaction or none,
    /// with the same outcome in every partition.
    T1,
    /// The stable offset never decreases, and a transaction holds it for at most its timeout plus
    /// one failover.
    T2,
    /// A stored outcome never changes, and every marker carries it.
    T3,
    /// Each input has exactly one committed output.
    T4,
    /// No batch follows the marker of its epoch, or is appended on a verification that predates its
    /// producer's last marker.
    T5,
    /// Responses to clients agree with the logs.
    Responses,
}

/// A transaction as its client sees it.
#[derive(Debug)]
struct Transaction {
    timeout: Duration,
    /// The Raft groups in which it has no batch that a marker has ended.
    unmarked: BTreeSet<u64>,
    /// The highest transaction number that its batch was verified for, by Raft group.
    verified: BTreeMap<u64, u64>,
    /// The offset of its last committed batch, by Raft group.
    stored: BTreeMap<u64, u64>,
    is_commit_requested: bool,
    /// The outcome of the first marker that followed one of its batches.
    outcome: Option<Outcome>,
    /// The outcome that its client received.
    reported: Option<Outcome>,
}

/// The last stored state of a transactional ID with an unfinished transaction.
#[derive(Debug)]
struct Unfinished {
    started_at_ms: i64,
    /// When the transaction's first record was committed.
    since: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Oracle {
    pub(super) checks: Checks<Invariant>,
    /// By ID.
    transactions: Vec<Transaction>,
    /// The participants' logs, by Raft group.
    logs: BTreeMap<u64, LogModel>,
    /// The stored outcomes, by producer ID and transaction number.
    decisions: BTreeMap<(i64, u64), Outcome>,
    unfinished: BTreeMap<String, Unfinished>,
    /// The inputs with a committed output, by consumer group.
    outputs: BTreeMap<usize, BTreeSet<u64>>,
    /// The committed input offsets, by consumer group.
    offsets: BTreeMap<usize, u64>,
    /// Every producer ID and epoch that a client has received.
    producers: BTreeSet<ProducerEpoch>,
}

impl Oracle {
    pub(super) fn reporting_only(invariant: Invariant) -> Self {
        Self { checks: Checks::only(invariant), ..Self::default() }
    }

    pub(super) fn log(&self, group: u64) -> &LogModel {
        &self.logs[&group]
    }

    /// Registers a client's transaction, and returns its ID.
    pub(super) fn begin(&mut self, participants: &[u64], timeout: Duration) -> usize {
        self.transactions.push(Transaction {
            timeout,
            unmarked: participants.iter().copied().collect(),
            verified: BTreeMap::new(),
            stored: BTreeMap::new(),
            is_commit_requested: false,
            outcome: None,
            reported: None,
        });
        self.transactions.len() - 1
    }

    pub(super) fn verified(&mut self, id: usize, group: u64, transaction_number: u64) {
        let highest = self.transactions[id].verified.entry(group).or_default();
        *highest = transaction_number.max(*highest);
    }

    pub(super) fn commit_requested(&mut self, id: usize) {
        self.transactions[id].is_commit_requested = true;
    }

    /// Records and checks the outcome that a client received.
    pub(super) fn reported(&mut self, id: usize, outcome: Outcome) {
        self.transactions[id].reported = Some(outcome);
        self.check_report(id);
    }

    fn check_report(&self, id: usize) {
        let Transaction { outcome: Some(outcome), reported: Some(reported), .. } =
            self.transactions[id]
        else {
            return;
        };
        self.checks.require(
            Invariant::Responses,
            outcome == reported,
            format_args!(
                "transaction {id} ended with {outcome:?}, its client received {reported:?}"
            ),
        );
    }

    /// Checks that every batch of a transaction is followed by a committed marker.
    pub(super) fn check_marked(&self, id: usize) {
        let unmarked = &self.transactions[id].unmarked;
        self.checks.require(
            Invariant::Responses,
            unmarked.is_empty(),
            format_args!("transaction {id} is reported complete, but not in {unmarked:?}"),
        );
    }

    /// Checks that an acknowledged batch is committed, and at `offset` if that was reported.
    pub(super) fn check_acknowledgement(&self, id: usize, group: u64, offset: Option<u64>) {
        let stored = self.transactions[id].stored.get(&group).copied();
        self.checks.require(
            Invariant::Responses,
            stored.is_some() && offset.is_none_or(|_| offset == stored),
            format_args!("{group} acknowledged {id} at {offset:?}, but has it at {stored:?}"),
        );
    }

    /// Checks that no client has received this producer ID and epoch before.
    pub(super) fn check_unique(&mut self, producer: ProducerEpoch) {
        let is_new = self.producers.insert(producer);
        self.checks.require(
            Invariant::Responses,
            is_new,
            format_args!("{producer:?} was issued twice"),
        );
    }

    /// Checks and records the entries that were committed since the last call.
    pub(super) fn follow_commits(&mut self, cluster: &mut Cluster<'_>, topology: &Topology) {
        for group in &topology.coordinators {
            for entry in take_batches(cluster, *group) {
                for record in decode_records(entry.payload) {
                    self.follow_coordinator(cluster, record);
                }
            }
        }
        for group in topology.participants() {
            self.logs.entry(group).or_default();
            for entry in take_batches(cluster, group) {
                match decode_marker(&entry) {
                    Some(marker) => self.follow_marker(cluster, topology, group, &entry, marker),
                    None => self.follow_batch(cluster, topology, group, &entry),
                }
            }
        }
    }

    fn follow_coordinator(&mut self, cluster: &mut Cluster<'_>, record: StoredRecord) {
        let key = record.key.unwrap_or_default();
        let Some(name) = key.strip_prefix(&[NAME_KEY]) else { return };
        let name = String::from_utf8_lossy(name).into_owned();
        let before = self.unfinished.remove(&name);
        let Some(value) = record.value else { return cluster.count("transactional IDs expired") };
        let record = TransactionRecord::decode(value).expect("a stored record is valid");
        let Some(unfinished) = record.unfinished else { return };
        let started_at_ms = unfinished.started_at_ms;
        let before = before.filter(|before| before.started_at_ms == started_at_ms);
        let since = before.map_or(cluster.now(), |before| before.since);
        let producer = unfinished.marker_producer.or(record.producer).expect("it has a producer");
        let key = (producer.id, record.transaction_number);
        let outcome = unfinished.marker_producer.and(record.last_committed);
        let outcome = outcome.map(Outcome::from_is_commit);
        let stored = self.decisions.get(&key).copied();
        self.checks.require(
            Invariant::T3,
            stored.is_none() || stored == outcome,
            format_args!("the outcome of {key:?} of {name} changes from {stored:?} to {outcome:?}"),
        );
        self.decisions.extend(outcome.map(|outcome| (key, outcome)));
        self.unfinished.insert(name, Unfinished { started_at_ms, since });
    }

    fn follow_batch(
        &mut self,
        cluster: &Cluster<'_>,
        topology: &Topology,
        group: u64,
        entry: &StoredEntry,
    ) {
        let header = header(entry);
        let mut records = Vec::new();
        if header.is_transactional() {
            records = Payload::decode_all(entry, group == topology.offsets);
            self.transactions[records[0].transaction].stored.insert(group, entry.base_offset);
        }
        let log = self.log(group);
        if let Some(Payload { transaction: id, .. }) = records.first()
            && let Some(marker) = log.last_markers.get(&header.producer_id)
        {
            let verified = self.transactions[*id].verified.get(&group).copied();
            let is_verified = log.open.contains_key(&header.producer_id)
                || verified > Some(marker.transaction_number);
            self.checks.require(
                Invariant::T5,
                is_verified && header.producer_epoch >= marker.producer.epoch,
                format_args!(
                    "a batch of transaction {id} with epoch {}, verified for number {verified:?}, \
                     follows {marker:?} at {} of {group}",
                    header.producer_epoch, entry.base_offset
                ),
            );
        }
        self.logs.entry(group).or_default().append_batch(entry, records, cluster.now());
    }

    fn follow_marker(
        &mut self,
        cluster: &mut Cluster<'_>,
        topology: &Topology,
        group: u64,
        entry: &StoredEntry,
        marker: Marker,
    ) {
        cluster.log(format_args!("{group} commits at {}: {marker:?}", entry.base_offset));
        let stored = self.decisions.get(&(marker.producer.id, marker.transaction_number));
        self.checks.require(
            Invariant::T3,
            stored == Some(&marker.outcome),
            format_args!("{group} has {marker:?}, but the stored outcome is {stored:?}"),
        );
        let records = self.logs.entry(group).or_default().append_marker(entry, marker);
        if records.is_empty() {
            cluster.count("markers without a batch");
        }
        for Payload { transaction: id, consumer_group, input } in records {
            let transaction = &mut self.transactions[id];
            transaction.unmarked.remove(&group);
            let first = *transaction.outcome.get_or_insert(marker.outcome);
            let is_allowed = marker.outcome == Outcome::Abort || transaction.is_commit_requested;
            self.checks.require(
                Invariant::T1,
                first == marker.outcome && is_allowed,
                format_args!("{marker:?} in {group} ends {id}: {:?}", self.transactions[id]),
            );
            self.check_report(id);
            if marker.outcome == Outcome::Commit && group == topology.offsets {
                self.offsets.insert(consumer_group, input);
            } else if marker.outcome == Outcome::Commit {
                let is_new = self.outputs.entry(consumer_group).or_default().insert(input);
                let violation =
                    format_args!("input {input} of group {consumer_group} has a second output");
                self.checks.require(Invariant::T4, is_new, violation);
            }
        }
    }

    /// Checks that a coordinator, which has just processed its timeouts, has not extended one.
    pub(super) fn check_deadline(
        &self,
        cluster: &Cluster<'_>,
        description: &TransactionDescription,
    ) {
        let TransactionDescription { name, started_at_ms, timeout_ms, .. } = description;
        let stored =
            self.unfinished.get(name).filter(|it| Some(it.started_at_ms) == *started_at_ms);
        // A new coordinator measures the time since the last record on two wall clocks.
        if let Some(Unfinished { since, .. }) = stored
            && description.state() == TransactionState::Ongoing
            && cluster.are_clocks_right()
        {
            let age = cluster.now() - *since;
            self.checks.require(
                Invariant::T2,
                age <= Duration::from_millis((*timeout_ms).into()),
                format_args!("{name} is ongoing after {age:?}, with a timeout of {timeout_ms} ms"),
            );
        }
    }

    /// Checks that no transaction has held back a stable offset for too long.
    pub(super) fn check_open_transactions(&self, cluster: &Cluster<'_>) {
        if cluster.undisturbed_for() < FAILOVER_MAX {
            return;
        }
        for (group, log) in &self.logs {
            for open in log.open.values() {
                let id = open.records[0].transaction;
                let age = cluster.undisturbed_for().min(cluster.now() - open.since);
                self.checks.require(
                    Invariant::T2,
                    age <= self.transactions[id].timeout + FAILOVER_MAX,
                    format_args!("transaction {id} holds the stable offset of {group} for {age:?}"),
                );
            }
        }
    }

    /// Describes a transaction that is unfinished at its coordinator or in a partition, if any.
    pub(super) fn unfinished(&self) -> Option<String> {
        let stored = self.unfinished.keys().map(|name| format!("{name} is unfinished"));
        let open = self.logs.iter().flat_map(|(group, log)| {
            log.open.values().map(move |open| format!("{group} still has {open:?}"))
        });
        stored.chain(open).next()
    }

    /// Checks that committed transactions are complete, and that no input was skipped.
    pub(super) fn check_final_state(&self) {
        for (id, transaction) in self.transactions.iter().enumerate() {
            let is_committed =
                transaction.outcome.or(transaction.reported) == Some(Outcome::Commit);
            self.checks.require(
                Invariant::T1,
                !is_committed || transaction.unmarked.is_empty(),
                format_args!("transaction {id} is committed only in part: {transaction:?}"),
            );
        }
        for (group, outputs) in &self.outputs {
            let offset = self.offsets.get(group).copied().unwrap_or(0);
            self.checks.require(
                Invariant::T4,
                outputs.iter().copied().eq(0..offset),
                format_args!("group {group} is at input {offset}, with outputs for {outputs:?}"),
            );
        }
    }
}
