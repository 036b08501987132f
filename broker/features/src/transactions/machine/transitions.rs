//! The rules for each request: which state it is valid in, and what it changes.
//!
//! A rule works on a copy of the ID's [`Identity`], and saves it last. So a request that fails or
//! needs a producer ID changes nothing.

use std::collections::BTreeSet;

use highwater_wire::internal::EpochChange;

use super::identity::Identity;
use super::{
    Call, Ending, Enlist, Machine, Now, PARTICIPANTS_MAX, Protocol, Request, Response, Unfinished,
    millis,
};
use crate::cluster::GroupId;
use crate::error::{BrokerError, TransactionErrorKind as Kind};
use crate::replica::{Outcome, ProducerEpoch};

/// What happens to a request that has not failed.
pub(super) enum Step {
    Respond(Response),
    /// Apply the request again when the transaction completes.
    WaitForMarkers,
    /// Apply the request again when commits are no longer paused.
    WaitForResume,
}

const NEEDS_PRODUCER_ID: Step = Step::Respond(Response::NeedsProducerId);

/// How far an ID's latest transaction has come.
#[derive(Clone, Copy)]
enum Phase {
    Complete,
    Ongoing,
    /// The outcome is final, and the markers are being written.
    Decided(Outcome),
}

impl<T> Machine<T> {
    pub(super) fn apply(&mut self, now: Now, call: &Call) -> Result<Step, BrokerError> {
        match &call.request {
            &Request::Initialize { timeout_ms, current } => {
                self.initialize(now, call, timeout_ms, current)
            }
            Request::Enlist { producer, participants, mode, metadata_index } => {
                self.enlist(now, &call.name, *producer, participants, *mode, *metadata_index)
            }
            &Request::End { producer, outcome, protocol } => {
                let identity = self.identity(&call.name)?;
                match identity.is_current(producer) {
                    true => self.end(now, call, identity, outcome, protocol),
                    false => self.repeat_end(now, call, identity, producer, outcome, protocol),
                }
            }
            &Request::Abort { producer, started_at_ms } => {
                self.force_abort(now, &call.name, producer, started_at_ms)
            }
        }
    }

    fn initialize(
        &mut self,
        now: Now,
        call: &Call,
        timeout_ms: u32,
        current: Option<ProducerEpoch>,
    ) -> Result<Step, BrokerError> {
        let (name, timeout_ms_max) = (call.name.as_str(), self.limits.timeout_ms_max);
        if !(1..=timeout_ms_max).contains(&timeout_ms) {
            return Err(Kind::InvalidTimeout.error(format!(
                "the transaction timeout must be 1 to {timeout_ms_max} ms \
                 (transactions.timeout_ms_max), not {timeout_ms} ms"
            )));
        }
        let Some(mut identity) = self.identities.get(name).copied() else {
            let Some(id) = call.spare_producer_id else { return Ok(NEEDS_PRODUCER_ID) };
            return Ok(self.save_and_hand_out(now, call, Identity::new(id, timeout_ms)));
        };
        // The previous producer is retrying, or recovering from an abort. Nobody else has been
        // given the current epoch, so it can have that.
        let previous_change = current.and_then(|it| identity.change_of(it));
        let is_previous = previous_change.is_some();
        if let Some(stale) = current.filter(|it| !is_previous && !identity.is_current(*it)) {
            return Err(identity.fenced_error(name, stale));
        }
        let change = current.map(|_| EpochChange::Initialized);
        match self.phase(name) {
            Phase::Decided(_) => return Ok(Step::WaitForMarkers),
            Phase::Ongoing => {
                self.abort(now, name, change, Ending::Aborted);
                let why = format!("the open transaction '{name}' is being aborted; retry");
                return Err(Kind::Concurrent.error(why));
            }
            // A retry of the previous producer's EndTxn still needs the outcome.
            Phase::Complete if previous_change == Some(EpochChange::Ended) => {}
            Phase::Complete if is_previous => identity.last_outcome = None,
            Phase::Complete => {
                identity.bump_epoch(change);
                identity.last_outcome = None;
            }
        }
        Ok(self.save_and_hand_out(now, call, Identity { timeout_ms, ..identity }))
    }

    fn enlist(
        &mut self,
        now: Now,
        name: &str,
        producer: ProducerEpoch,
        participants: &[GroupId],
        mode: Enlist,
        metadata_index: u64,
    ) -> Result<Step, BrokerError> {
        let identity = self.identity(name)?;
        if !identity.is_current(producer) {
            return Err(identity.stale_error(name, producer));
        }
        let not_added = || {
            let why = format!("the partition is not part of an ongoing transaction '{name}'");
            Err(Kind::InvalidState.error(why))
        };
        match (self.phase(name), mode) {
            (Phase::Ongoing, _) => {}
            (_, Enlist::VerifyOnly) => return not_added(),
            (Phase::Decided(_), Enlist::Add) => return Ok(Step::WaitForMarkers),
            (Phase::Complete, Enlist::Add) => self.begin(now, name, identity),
        }
        let transaction = self.unfinished.get_mut(name).expect("the transaction is ongoing");
        let is_new = |group: &GroupId| !transaction.participants.contains(group);
        let mut added: BTreeSet<GroupId> = participants.iter().copied().filter(is_new).collect();
        if !added.is_empty() {
            if mode == Enlist::VerifyOnly {
                return not_added();
            }
            if transaction.participants.len() + added.len() > PARTICIPANTS_MAX {
                // A commit would now lack the records for these partitions.
                transaction.is_abort_only = true;
                self.mark_changed(now, name);
                return Err(too_many_partitions(name));
            }
            transaction.participants.append(&mut added);
            transaction.metadata_index = transaction.metadata_index.max(metadata_index);
            self.mark_changed(now, name);
        }
        let transaction_number = self.identities[name].transaction_number;
        Ok(Step::Respond(Response::Enlisted { transaction_number }))
    }

    fn begin(&mut self, now: Now, name: &str, identity: Identity) {
        let transaction = Unfinished {
            participants: BTreeSet::new(),
            metadata_index: 0,
            started: millis(now.monotonic),
            started_at_ms: now.wall_ms,
            is_abort_only: false,
            decision: None,
            waiting: Vec::new(),
        };
        self.timeouts.insert((identity.deadline(transaction.started), name.into()));
        let replaced = self.unfinished.insert(name.into(), transaction);
        assert!(replaced.is_none(), "'{name}' begins before its last transaction is complete");
        let transaction_number = identity.transaction_number + 1;
        self.save(now, name, Identity { previous: None, transaction_number, ..identity });
    }

    /// Ends a transaction for the current producer.
    fn end(
        &mut self,
        now: Now,
        call: &Call,
        mut identity: Identity,
        outcome: Outcome,
        protocol: Protocol,
    ) -> Result<Step, BrokerError> {
        let (name, phase) = (call.name.as_str(), self.phase(&call.name));
        match (phase, protocol, outcome) {
            (Phase::Decided(decided), Protocol::Tv1, _) if decided != outcome => {
                return Err(opposite_outcome(name, decided));
            }
            (Phase::Decided(_), ..) => return Ok(Step::WaitForMarkers),
            (Phase::Ongoing, _, Outcome::Commit) if self.unfinished[name].is_abort_only => {
                return Err(too_many_partitions(name));
            }
            (Phase::Ongoing, _, Outcome::Commit) if !self.pauses.is_empty() => {
                return Ok(Step::WaitForResume);
            }
            // A TV1 retry has the same epoch as the original.
            (Phase::Complete, Protocol::Tv1, _) if identity.last_outcome == Some(outcome) => {
                return Ok(Step::Respond(Response::Producer(identity.producer)));
            }
            (Phase::Complete, Protocol::Tv1, _)
            | (Phase::Complete, Protocol::Tv2, Outcome::Commit) => {
                return Err(Kind::InvalidState.error(format!("no transaction '{name}' is open")));
            }
            (Phase::Ongoing | Phase::Complete, ..) => {}
        }
        let mut marker_producer = identity.producer;
        if protocol != Protocol::Tv1 {
            if outcome == Outcome::Commit {
                identity.committed_epoch = Some(identity.producer.epoch);
            }
            marker_producer = identity.bump_epoch(Some(EpochChange::Ended));
        }
        let Some(next) = identity.usable_producer(call.spare_producer_id) else {
            return Ok(NEEDS_PRODUCER_ID);
        };
        self.save(now, name, Identity { last_outcome: Some(outcome), ..identity });
        if let Phase::Ongoing = phase {
            let ending =
                if outcome == Outcome::Commit { Ending::Committed } else { Ending::Aborted };
            self.decide(name, marker_producer, outcome, ending);
            if protocol == Protocol::Native {
                return Ok(Step::WaitForMarkers);
            }
        }
        Ok(Step::Respond(Response::Producer(next)))
    }

    /// Responds to a producer whose epoch has ended, with the stored outcome if it may know that.
    fn repeat_end(
        &mut self,
        now: Now,
        call: &Call,
        identity: Identity,
        producer: ProducerEpoch,
        outcome: Outcome,
        protocol: Protocol,
    ) -> Result<Step, BrokerError> {
        let name = call.name.as_str();
        let has_committed =
            producer.id == identity.producer.id && identity.committed_epoch == Some(producer.epoch);
        match (identity.change_of(producer), outcome, protocol) {
            // This holds for TV1 too: Flink commits with EndTxn v5, and retries with v4.
            (Some(EpochChange::Ended), ..) if identity.last_outcome == Some(outcome) => {}
            (Some(EpochChange::Ended), Outcome::Commit, Protocol::Native) => {
                return Err(Kind::Aborted.error(format!("transaction '{name}' was aborted")));
            }
            (Some(EpochChange::Ended), Outcome::Commit, _) => {
                return Err(opposite_outcome(name, Outcome::Abort));
            }
            (Some(EpochChange::Ended), Outcome::Abort, _) => {
                return Err(opposite_outcome(name, Outcome::Commit));
            }
            (
                Some(EpochChange::TimedOut | EpochChange::Aborted),
                Outcome::Abort,
                Protocol::Tv2 | Protocol::Native,
            ) => {}
            // Repeat the original response, although its producer may have been fenced since.
            (None, Outcome::Commit, Protocol::Native) if has_committed => {
                let next = ProducerEpoch { epoch: producer.epoch + 1, ..producer };
                return Ok(Step::Respond(Response::Producer(next)));
            }
            (None, Outcome::Abort, Protocol::Native) if has_committed => {
                return Err(opposite_outcome(name, Outcome::Commit));
            }
            _ => return Err(identity.stale_error(name, producer)),
        }
        Ok(match self.phase(name) {
            Phase::Complete => self.save_and_hand_out(now, call, identity),
            Phase::Ongoing | Phase::Decided(_) => Step::WaitForMarkers,
        })
    }

    fn force_abort(
        &mut self,
        now: Now,
        name: &str,
        producer: Option<ProducerEpoch>,
        started_at_ms: Option<i64>,
    ) -> Result<Step, BrokerError> {
        let identity = self.identity(name)?;
        let was_open = self.unfinished.get(name).is_some_and(|transaction| {
            transaction.decision.is_none()
                && producer.is_none_or(|it| it == identity.producer)
                && started_at_ms.is_none_or(|it| it == transaction.started_at_ms)
        });
        if was_open {
            self.abort(now, name, Some(EpochChange::Aborted), Ending::Aborted);
        }
        Ok(Step::Respond(Response::Aborted { was_open }))
    }

    pub(super) fn time_out(&mut self, now: Now, name: &str) {
        self.abort(now, name, Some(EpochChange::TimedOut), Ending::TimedOut);
    }

    /// Aborts the ongoing transaction and fences its producer. With a `change`, that producer may
    /// recover.
    fn abort(&mut self, now: Now, name: &str, change: Option<EpochChange>, ending: Ending) {
        let mut identity = self.identities[name];
        let marker_producer = identity.bump_epoch(change);
        self.save(now, name, Identity { last_outcome: Some(Outcome::Abort), ..identity });
        self.decide(name, marker_producer, Outcome::Abort, ending);
    }

    fn decide(&mut self, name: &str, producer: ProducerEpoch, outcome: Outcome, ending: Ending) {
        let transaction = self.unfinished.get_mut(name).expect("the transaction is ongoing");
        assert!(transaction.decision.is_none(), "the outcome of '{name}' is decided twice");
        if outcome == Outcome::Commit {
            assert!(!transaction.is_abort_only, "'{name}' commits without all of its partitions");
            debug_assert!(self.pauses.is_empty(), "'{name}' commits during a pause");
        }
        debug_assert_eq!(ending == Ending::Committed, outcome == Outcome::Commit);
        transaction.decision = Some((producer, outcome));
        self.timeouts.remove(&(self.identities[name].deadline(transaction.started), name.into()));
        self.commits += u64::from(outcome == Outcome::Commit);
        self.output.endings.push((name.to_owned(), ending));
        self.order_markers(name);
    }

    /// Saves `identity` if it has changed, and responds with its producer.
    fn save_and_hand_out(&mut self, now: Now, call: &Call, mut identity: Identity) -> Step {
        let Some(producer) = identity.usable_producer(call.spare_producer_id) else {
            return NEEDS_PRODUCER_ID;
        };
        if self.identities.get(call.name.as_str()) != Some(&identity) {
            self.save(now, &call.name, identity);
        }
        Step::Respond(Response::Producer(producer))
    }

    fn save(&mut self, now: Now, name: &str, identity: Identity) {
        let before = self.identities.insert(name.into(), identity);
        debug_assert!(
            before.is_none_or(|before| identity.may_follow(&before)),
            "'{name}' goes back from {before:?} to {identity:?}"
        );
        self.mark_changed(now, name);
    }

    fn identity(&self, name: &str) -> Result<Identity, BrokerError> {
        self.identities.get(name).copied().ok_or_else(|| unknown_name(name))
    }

    fn phase(&self, name: &str) -> Phase {
        match self.unfinished.get(name).map(|transaction| transaction.decision) {
            None => Phase::Complete,
            Some(None) => Phase::Ongoing,
            Some(Some((_, outcome))) => Phase::Decided(outcome),
        }
    }
}

pub(crate) fn unknown_name(name: &str) -> BrokerError {
    Kind::Unknown
        .error(format!("transaction '{name}' does not exist: it was never used, or has expired"))
}

fn opposite_outcome(name: &str, decided: Outcome) -> BrokerError {
    let decided = if decided == Outcome::Commit { "committed" } else { "aborted" };
    Kind::InvalidState.error(format!("transaction '{name}' is already {decided}"))
}

fn too_many_partitions(name: &str) -> BrokerError {
    Kind::TooManyPartitions.error(format!(
        "transaction '{name}' exceeds the limit of {PARTICIPANTS_MAX} partitions, and can only be \
         aborted"
    ))
}
