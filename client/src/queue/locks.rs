//! The messages that a consumer holds: when to extend each lock, and which settlements still await
//! their confirmation.
//!
//! This is a state machine: the driver supplies the time and the responses, and sends the requests.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1::{self, SettleAction};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::stream::StreamId;
use crate::error::Refusal;

/// How long a lock stays valid after the request that confirmed it was sent, even if the leader
/// fails. A new leader waits twice as long before it redelivers the message.
const CONFIRMATION_VALIDITY: Duration = Duration::from_secs(1);
/// How often a lock is extended within that time.
const EXTENSIONS_PER_VALIDITY: u32 = 3;
/// The delay before an action is sent again after a retriable error.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long to wait for a response before an action is sent again on the same stream.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a settlement is resent before it fails.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest delay that brokers accept.
const DELAY_MAX: Duration = Duration::from_secs(12 * 3_600);
/// The length at which a reason is truncated, and the most actions in one request. Together they
/// bound its size.
const REASON_BYTES_MAX: usize = 4 << 10;
const ACTIONS_MAX: usize = 128;

/// Identifies a delivery within one consumer.
pub(super) type LockId = u64;

/// Receives the outcome of a settlement.
pub(super) type Reply = oneshot::Sender<Result<(), Refusal>>;

/// What to do with a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Action {
    kind: SettleAction,
    reason: String,
    delay_ms: Option<u64>,
}

impl Action {
    pub(super) const ACKNOWLEDGE: Self = Self::plain(SettleAction::Acknowledge);
    pub(super) const RELEASE: Self = Self::plain(SettleAction::Release);
    const EXTEND: Self = Self::plain(SettleAction::Extend);

    const fn plain(kind: SettleAction) -> Self {
        Self { kind, reason: String::new(), delay_ms: None }
    }

    pub(super) fn new(kind: SettleAction, mut reason: String, delay: Option<Duration>) -> Self {
        let fits = |end: &usize| reason.is_char_boundary(*end);
        let end = (0..=reason.len().min(REASON_BYTES_MAX)).rfind(fits).unwrap_or(0);
        reason.truncate(end);
        let ms = |delay: Duration| u64::try_from(delay.min(DELAY_MAX).as_millis());
        Self { kind, reason, delay_ms: delay.and_then(|delay| ms(delay).ok()) }
    }
}

/// The time until which a lock is certainly valid, shared with its message.
#[derive(Clone, Debug, Default)]
pub(super) struct Validity(Arc<Mutex<Option<Instant>>>);

impl Validity {
    pub(super) fn covers(&self, now: Instant) -> bool {
        self.0.lock().is_some_and(|until| now < until)
    }

    /// Returns whether the lock is lost for good, or the message is settled.
    pub(super) fn has_ended(&self) -> bool {
        self.0.lock().is_none()
    }

    fn set(&self, until: Option<Instant>) {
        *self.0.lock() = until;
    }
}

#[derive(Debug)]
enum Stage {
    /// The application has the message.
    Held,
    /// The application has the message, but the lock is lost. An acknowledgement may still succeed.
    Lost,
    /// The application has settled the message, and the broker has not confirmed that yet.
    Settling { action: Action, reply: Option<Reply>, deadline: Instant },
}

#[derive(Debug)]
struct Lock {
    receipt: v1::QueueReceipt,
    stage: Stage,
    validity: Validity,
    /// How long each confirmation is valid.
    valid_for: Duration,
    /// The stream that delivered the message, or carried its latest action.
    stream: StreamId,
    /// The request with the latest action. Responses to earlier ones are ignored.
    request: Option<u64>,
    /// When to send the next action, unless the partition moves to another stream first.
    due: Instant,
}

impl Lock {
    fn confirm(&mut self, requested_at: Instant) {
        self.validity.set(Some(requested_at + self.valid_for));
        self.due = requested_at + self.valid_for / EXTENSIONS_PER_VALIDITY;
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.validity.set(None);
    }
}

#[derive(Debug)]
struct Request {
    stream: StreamId,
    sent_at: Instant,
    locks: Vec<LockId>,
}

/// The messages of one consumer, from their delivery to the confirmation of their settlement.
#[derive(Debug, Default)]
pub(super) struct Locks {
    locks: BTreeMap<LockId, Lock>,
    /// The number of locks that are not [`Stage::Settling`].
    held: usize,
    /// The locks whose action goes into the next request.
    unsent: BTreeSet<LockId>,
    /// The requests that await a response, oldest first.
    requests: BTreeMap<u64, Request>,
    next_id: u64,
}

impl Locks {
    /// Returns the number of messages that the application has not settled.
    pub(super) fn held(&self) -> usize {
        self.held
    }

    /// Returns whether the application has a message whose lock is not lost.
    pub(super) fn holds_valid(&self) -> bool {
        self.held > 0 && self.locks.values().any(|lock| matches!(lock.stage, Stage::Held))
    }

    /// Returns whether a crash would cost no message a delivery.
    pub(super) fn are_all_lost(&self) -> bool {
        self.locks.values().all(|lock| matches!(lock.stage, Stage::Lost))
    }

    /// Returns the number of actions that wait to be sent.
    pub(super) fn unsent(&self) -> usize {
        self.unsent.len()
    }

    /// Returns whether every message is settled and confirmed.
    pub(super) fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    /// Returns the number of requests that await a response.
    pub(super) fn requests_in_flight(&self) -> usize {
        self.requests.len()
    }

    /// Returns when the oldest request without a response was sent.
    pub(super) fn oldest_request(&self) -> Option<Instant> {
        self.requests.values().next().map(|request| request.sent_at)
    }

    fn new_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Adds a message that `stream` delivered in response to a pull sent at `pulled_at`.
    pub(super) fn insert(
        &mut self,
        receipt: v1::QueueReceipt,
        duration: Duration,
        stream: StreamId,
        pulled_at: Instant,
    ) -> (LockId, Validity) {
        let (id, validity) = (self.new_id(), Validity::default());
        let mut lock = Lock {
            receipt,
            stage: Stage::Held,
            validity: validity.clone(),
            valid_for: duration.min(CONFIRMATION_VALIDITY),
            stream,
            request: None,
            due: pulled_at,
        };
        lock.confirm(pulled_at);
        self.locks.insert(id, lock);
        self.held += 1;
        (id, validity)
    }

    /// Settles a message. If it is already settled, `reply` is dropped.
    pub(super) fn settle(
        &mut self,
        id: LockId,
        action: Action,
        reply: Option<Reply>,
        now: Instant,
    ) {
        let Some(lock) = self.locks.get_mut(&id) else { return };
        if matches!(lock.stage, Stage::Settling { .. }) {
            return;
        }
        lock.stage = Stage::Settling { action, reply, deadline: now + SETTLE_TIMEOUT };
        lock.validity.set(None);
        (lock.request, lock.due) = (None, now);
        self.held -= 1;
        self.unsent.insert(id);
    }

    /// Releases every message that the application has not settled.
    pub(super) fn release_all(&mut self, now: Instant) {
        let ids: Vec<LockId> = self.locks.keys().copied().collect();
        ids.into_iter().for_each(|id| self.settle(id, Action::RELEASE, None, now));
    }

    /// Queues the actions that are due or whose partition has moved, and fails the settlements that
    /// have timed out. `route` returns the stream that serves a partition.
    pub(super) fn tick(&mut self, now: Instant, route: impl Fn(u32) -> Option<StreamId>) {
        let unsent = &mut self.unsent;
        self.locks.retain(|id, lock| {
            match &mut lock.stage {
                Stage::Lost => return true,
                Stage::Settling { reply, deadline, .. } if now >= *deadline => {
                    let text = format!("no leader confirmed it within {SETTLE_TIMEOUT:?}");
                    respond(reply.take(), Err(Refusal::connection(text)));
                    return false;
                }
                Stage::Held | Stage::Settling { .. } => {}
            }
            if route(lock.receipt.partition).is_some_and(|it| it != lock.stream || now >= lock.due)
            {
                unsent.insert(*id);
            }
            true
        });
    }

    /// Returns the requests to send. An action whose partition has no stream waits for a later
    /// [`Locks::tick`].
    pub(super) fn take_requests(
        &mut self,
        now: Instant,
        route: impl Fn(u32) -> Option<StreamId>,
    ) -> Vec<(StreamId, v1::WorkSettle)> {
        // Extensions get their own requests, whose responses do not wait for a commit.
        let mut by_stream: BTreeMap<(StreamId, bool), Vec<LockId>> = BTreeMap::new();
        for id in std::mem::take(&mut self.unsent) {
            let lock = self.locks.get(&id).filter(|lock| !matches!(lock.stage, Stage::Lost));
            if let Some(stream) = lock.and_then(|lock| route(lock.receipt.partition)) {
                let is_extension = lock.is_some_and(|lock| matches!(lock.stage, Stage::Held));
                by_stream.entry((stream, is_extension)).or_default().push(id);
            }
        }
        let mut requests = Vec::new();
        for ((stream, _), ids) in by_stream {
            let mut rest = &ids[..];
            while !rest.is_empty() {
                requests.push((stream, self.build_request(stream, &mut rest, now)));
            }
        }
        requests
    }

    /// Builds a request from the first of `ids`, and leaves those that do not fit.
    fn build_request(
        &mut self,
        stream: StreamId,
        ids: &mut &[LockId],
        now: Instant,
    ) -> v1::WorkSettle {
        let request_id = self.new_id();
        let mut actions: Vec<(Action, Vec<v1::QueueReceipt>)> = Vec::new();
        let mut locks = Vec::new();
        while actions.len() < ACTIONS_MAX
            && locks.len() < RECEIPTS_MAX
            && let Some(id) = ids.split_off_first()
        {
            let Some(lock) = self.locks.get_mut(id) else { continue };
            let extend = Action::EXTEND;
            let action = match &lock.stage {
                Stage::Settling { action, .. } => action,
                Stage::Held | Stage::Lost => &extend,
            };
            match actions.last_mut() {
                Some((last, receipts)) if last == action => receipts.push(lock.receipt),
                _ => actions.push((action.clone(), vec![lock.receipt])),
            }
            (lock.stream, lock.request) = (stream, Some(request_id));
            lock.due = now + RESPONSE_TIMEOUT;
            locks.push(*id);
        }
        self.requests.insert(request_id, Request { stream, sent_at: now, locks });
        let settlement = |(Action { kind, reason, delay_ms }, receipts)| v1::Settlement {
            action: kind.into(),
            receipts,
            reason,
            delay_ms,
        };
        v1::WorkSettle {
            id: request_id,
            settlements: actions.into_iter().map(settlement).collect(),
        }
    }

    /// Applies a response. Returns a retriable error, if there was one.
    pub(super) fn on_settled(&mut self, settled: v1::WorkSettled, now: Instant) -> Option<Refusal> {
        let request = self.requests.remove(&settled.id)?;
        let mut failures = HashMap::new();
        for v1::SettlementFailure { receipts, error } in settled.failures {
            let refusal = Arc::new(Refusal::from_detail(&error.unwrap_or_default()));
            failures.extend(receipts.into_iter().map(|receipt| (receipt, Arc::clone(&refusal))));
        }
        for id in request.locks {
            let lock = self.locks.get_mut(&id).filter(|lock| lock.request == Some(settled.id));
            let Some(lock) = lock else { continue };
            match (&mut lock.stage, failures.get(&lock.receipt)) {
                (_, Some(refusal)) if refusal.is_retriable() => lock.due = now + RETRY_DELAY,
                (Stage::Settling { reply, .. }, failure) => {
                    respond(reply.take(), failure.map_or(Ok(()), |it| Err(Refusal::clone(it))));
                    self.locks.remove(&id);
                }
                (_, None) => lock.confirm(request.sent_at),
                (_, Some(refusal)) => {
                    let v1::QueueReceipt { partition, offset, .. } = lock.receipt;
                    tracing::warn!(partition, offset, %refusal, "lost the lock on an event");
                    lock.stage = Stage::Lost;
                    lock.validity.set(None);
                }
            }
        }
        failures.into_values().find(|refusal| refusal.is_retriable()).map(Arc::unwrap_or_clone)
    }

    /// Forgets the requests of a stream that has ended. Their actions are sent again once their
    /// partitions have another stream.
    pub(super) fn on_stream_ended(&mut self, stream: StreamId) {
        self.requests.retain(|_, request| request.stream != stream);
    }

    /// Forgets every message, and fails the pending settlements. Returns whether one of them was
    /// more than a release, which takes effect anyway when its lock expires.
    pub(super) fn fail_all(&mut self, refusal: &Refusal) -> bool {
        let mut was_pending = false;
        for lock in std::mem::take(self).locks.values_mut() {
            if let Stage::Settling { action, reply, .. } = &mut lock.stage {
                was_pending |= *action != Action::RELEASE;
                respond(reply.take(), Err(refusal.clone()));
            }
        }
        was_pending
    }
}

fn respond(reply: Option<Reply>, outcome: Result<(), Refusal>) {
    if let Some(Err(Err(refusal))) = reply.map(|reply| reply.send(outcome)) {
        tracing::warn!(%refusal, "an event was not settled, and may be delivered again");
    }
}

#[cfg(test)]
mod tests;
