//! The transaction coordinator of one partition of `__transactions`, in one leader epoch, as a
//! state machine without a clock or I/O.
//!
//! The driver restores the committed records in log order and calls [`Machine::start`]. It then
//! repeats these steps:
//!
//! 1. Call [`Machine::handle`], [`Machine::markers_written`] and [`Machine::tick`].
//! 2. Take the [`Output`], and commit its records in this leader epoch. Without records, confirm
//!    leadership instead. On failure, discard the machine.
//! 3. Only then send the responses and markers. So no partition learns an outcome that a later
//!    coordinator could decide differently, and no client sees a state that never existed.

mod identity;
#[cfg(test)]
mod invariants;
mod messages;
mod pauses;
mod queries;
mod records;
#[cfg(test)]
mod tests;
mod transitions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::identity::Identity;
pub(crate) use self::messages::{Call, Ending, MarkerOrder, Output};
pub use self::messages::{Enlist, Protocol, Request, Response};
pub(crate) use self::pauses::PAUSE_MAX;
pub(crate) use self::queries::Snapshot;
pub use self::queries::UNFINISHED_STATES;
use self::transitions::Step;
pub(crate) use self::transitions::unknown_name;
use crate::cluster::GroupId;
pub(crate) use crate::coordinator::Now;
use crate::error::TransactionErrorKind;
use crate::replica::{Marker, Outcome, ProducerEpoch};

/// The most partitions in one transaction.
pub(crate) const PARTICIPANTS_MAX: usize = 10_000;
/// How long a request waits for the markers of the previous transaction. Waiting here is much
/// quicker than a client's backoff.
pub(crate) const MARKER_WAIT_MAX: Duration = Duration::from_secs(1);
/// The most requests that wait for one transaction's markers.
const WAITING_MAX: usize = 1_024;
/// The longest interval between searches for expired IDs.
const EXPIRY_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The most IDs that expire in one tick, which bounds the size of its write.
const EXPIRED_PER_TICK_MAX: usize = 10_000;

/// A point in monotonic time, in milliseconds. It is negative if it precedes the clock's origin.
type Millis = i64;

fn millis(duration: Duration) -> Millis {
    Millis::try_from(duration.as_millis()).unwrap_or(Millis::MAX)
}

/// The limits that an operator configures.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub timeout_ms_max: u32,
    /// How long an ID is kept after its last change.
    pub name_retention: Duration,
}

/// A transaction that is ongoing, or whose markers are not all committed.
#[derive(Debug)]
struct Unfinished<T> {
    participants: BTreeSet<GroupId>,
    /// A metadata index at which every participant had been created.
    metadata_index: u64,
    started: Millis,
    /// The wall-clock time of `started`, for display.
    started_at_ms: i64,
    /// Whether the transaction exceeded a limit, and can only be aborted.
    is_abort_only: bool,
    /// The producer and outcome of the markers. Once set, they never change.
    decision: Option<(ProducerEpoch, Outcome)>,
    /// Requests that wait for the markers or the end of a pause, oldest first.
    waiting: Vec<Waiting<T>>,
}

#[derive(Debug)]
struct Waiting<T> {
    token: T,
    call: Call,
    until: Millis,
}

/// The coordinator. `T` identifies a request, and is returned with its response.
///
/// Invariant: every name in `unfinished` is in `identities`, exactly the ongoing transactions are in
/// `timeouts`, and every waiting request is in `wait_deadlines`.
#[derive(Debug)]
pub(crate) struct Machine<T> {
    limits: Limits,
    coordinator_epoch: u64,
    /// The leader epoch of the partition's last `cluster recover`; 0 if it had none.
    recovery_epoch: u64,
    identities: BTreeMap<Box<str>, Identity>,
    unfinished: BTreeMap<Box<str>, Unfinished<T>>,
    /// The deadlines of ongoing transactions.
    timeouts: BTreeSet<(Millis, Box<str>)>,
    /// When waiting requests give up. An entry may outlive its request.
    wait_deadlines: BTreeSet<(Millis, Box<str>)>,
    next_expiry: Millis,
    /// When each pause of commits expires, by its ID.
    pauses: BTreeMap<u64, Millis>,
    commits: u64,
    /// The IDs whose record must be written. Several changes of one ID share a record.
    changed: BTreeSet<Box<str>>,
    output: Output<T>,
}

impl<T> Machine<T> {
    pub(crate) fn new(limits: Limits, coordinator_epoch: u64, recovery_epoch: u64) -> Self {
        Self {
            limits,
            coordinator_epoch,
            recovery_epoch,
            identities: BTreeMap::new(),
            unfinished: BTreeMap::new(),
            timeouts: BTreeSet::new(),
            wait_deadlines: BTreeSet::new(),
            next_expiry: 0,
            pauses: BTreeMap::new(),
            commits: 0,
            changed: BTreeSet::new(),
            output: Output::default(),
        }
    }

    /// Resumes the restored transactions: ongoing ones keep their remaining timeout, and decided
    /// ones get all their markers again.
    pub(crate) fn start(&mut self) {
        debug_assert!(self.timeouts.is_empty() && self.output.markers.is_empty(), "started twice");
        let names: Vec<Box<str>> = self.unfinished.keys().cloned().collect();
        for name in names {
            let transaction = &self.unfinished[&name];
            if transaction.decision.is_some() {
                self.order_markers(&name);
            } else {
                let deadline = self.identities[&name].deadline(transaction.started);
                self.timeouts.insert((deadline, name));
            }
        }
    }

    /// Handles a request. Its response appears in this iteration's output, or in a later one within
    /// [`MARKER_WAIT_MAX`].
    pub(crate) fn handle(&mut self, now: Now, token: T, call: Call) {
        let until = millis(now.monotonic) + millis(MARKER_WAIT_MAX);
        self.attempt(now, Waiting { token, call, until });
    }

    fn attempt(&mut self, now: Now, request: Waiting<T>) {
        let response = match self.apply(now, &request.call) {
            Ok(Step::Respond(response)) => Ok(response),
            Ok(Step::WaitForMarkers | Step::WaitForResume) => return self.wait(request),
            Err(error) => Err(error),
        };
        self.output.responses.push((request.token, response));
    }

    fn wait(&mut self, request: Waiting<T>) {
        let name = request.call.name.as_str();
        match self.unfinished.get_mut(name) {
            Some(transaction) if transaction.waiting.len() < WAITING_MAX => {
                self.wait_deadlines.insert((request.until, name.into()));
                transaction.waiting.push(request);
            }
            _ => self.give_up(request),
        }
    }

    fn give_up(&mut self, Waiting { token, call, .. }: Waiting<T>) {
        let name = call.name;
        let why = format!("the last transaction '{name}' is still being completed; retry");
        self.output.responses.push((token, Err(TransactionErrorKind::Concurrent.error(why))));
    }

    /// Completes a transaction, once every participant of its [`MarkerOrder`] has committed the
    /// marker or no longer exists.
    pub(crate) fn markers_written(&mut self, now: Now, name: &str, transaction_number: u64) {
        let is_current =
            self.identities.get(name).is_some_and(|it| it.transaction_number == transaction_number);
        let is_decided = self.unfinished.get(name).is_some_and(|it| it.decision.is_some());
        if !is_current || !is_decided {
            return;
        }
        let waiting = self.unfinished.remove(name).map(|it| it.waiting).unwrap_or_default();
        self.mark_changed(now, name);
        // Requests can share a deadline, so remove all of them before any request waits again.
        for request in &waiting {
            self.wait_deadlines.remove(&(request.until, name.into()));
        }
        for request in waiting {
            self.attempt(now, request);
        }
    }

    /// Aborts transactions that have timed out, ends waits, and expires idle IDs.
    pub(crate) fn tick(&mut self, now: Now) {
        self.expire_pauses(now);
        while let Some(name) = pop_due(&mut self.timeouts, now) {
            self.time_out(now, &name);
        }
        while let Some(name) = pop_due(&mut self.wait_deadlines, now) {
            let Some(transaction) = self.unfinished.get_mut(&name) else { continue };
            let due: Vec<_> = transaction
                .waiting
                .extract_if(.., |it| it.until <= millis(now.monotonic))
                .collect();
            due.into_iter().for_each(|request| self.give_up(request));
        }
        if millis(now.monotonic) >= self.next_expiry {
            self.expire_idle(now);
        }
    }

    fn expire_idle(&mut self, now: Now) {
        let retention = self.limits.name_retention;
        let changed_before = millis(now.monotonic).saturating_sub(millis(retention));
        let idle = self.identities.iter().filter(|(_, it)| it.changed <= changed_before);
        let expired = idle.map(|(name, _)| name).filter(|it| !self.unfinished.contains_key(*it));
        let expired: Vec<Box<str>> = expired.take(EXPIRED_PER_TICK_MAX).cloned().collect();
        if expired.len() < EXPIRED_PER_TICK_MAX {
            self.next_expiry =
                millis(now.monotonic) + millis(EXPIRY_INTERVAL_MAX.min(retention / 4));
        }
        for name in expired {
            self.identities.remove(&name);
            self.changed.insert(name);
        }
    }

    /// Returns the monotonic time at which [`Self::tick`] has work to do.
    pub(crate) fn next_deadline(&self) -> Duration {
        let deadlines = self.timeouts.first().into_iter().chain(self.wait_deadlines.first());
        let deadlines = deadlines.map(|(at, _)| at).chain(self.pauses.values());
        let next = deadlines.copied().fold(self.next_expiry, Millis::min);
        Duration::from_millis(u64::try_from(next).unwrap_or(0))
    }

    /// Takes everything that the calls since the last output have produced.
    pub(crate) fn take_output(&mut self, now: Now) -> Output<T> {
        let changed = std::mem::take(&mut self.changed);
        let records = changed.iter().map(|name| self.encode(now, name)).collect();
        Output { records, ..std::mem::take(&mut self.output) }
    }

    fn mark_changed(&mut self, now: Now, name: &str) {
        if let Some(identity) = self.identities.get_mut(name) {
            identity.changed = millis(now.monotonic);
        }
        self.changed.insert(name.into());
    }

    /// Orders the markers of a decided transaction.
    fn order_markers(&mut self, name: &str) {
        let transaction = &self.unfinished[name];
        let (producer, outcome) = transaction.decision.expect("markers follow the decision");
        self.output.markers.push(MarkerOrder {
            name: name.to_owned(),
            marker: Marker {
                producer,
                outcome,
                coordinator_epoch: self.coordinator_epoch,
                transaction_number: self.identities[name].transaction_number,
            },
            participants: transaction.participants.iter().copied().collect(),
            metadata_index: transaction.metadata_index,
        });
    }
}

fn pop_due(deadlines: &mut BTreeSet<(Millis, Box<str>)>, now: Now) -> Option<Box<str>> {
    deadlines.first().filter(|(at, _)| *at <= millis(now.monotonic))?;
    deadlines.pop_first().map(|(_, name)| name)
}
