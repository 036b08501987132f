//! The decisions of one stream of a named subscription: which events it holds, when their locks are
//! renewed, and how it ends.
//!
//! This is a state machine: its driver supplies the time and the responses, and sends the requests.
//!
//! - The client gets no event while it has `in_flight_max` that are neither settled nor lost.
//! - An event that a leader has locked for the stream is renewed until it is settled, released,
//!   overdue or lost, or the stream breaks. One that the client never got is released without a
//!   failure.
//! - A response has the events of one pull only, because leaders keep suspects apart by response.

mod deadlines;
mod pulls;
mod settlements;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::collections::hash_map::Entry;
use std::time::Duration;

use foldhash::HashMap;
use highwater_wire::internal::link_request::Message as Request;
use highwater_wire::internal::{LinkRequest, SubscriberState};
use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1::{self, QueueReceipt, SettleAction};

use self::deadlines::{Deadlines, Miss};
use self::pulls::Pulls;
use self::settlements::{Renewal, SETTLE_TIMEOUT, Settlements};
use super::receipts::{self, Action, RecentReceipts, ValidSettlement};
use crate::budget::Reservation;
use crate::cluster::{NodeId, QueueId};
use crate::service::memory_bytes;

/// Locks are renewed three times within their duration, and at least this often: a new leader waits
/// only 2 s for them.
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_millis(333);
/// A lock that no leader has confirmed for this long is reported as lost.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(10);
/// How long an event that arrived without a free slot waits for one, before another stream gets it.
const SURPLUS_WAIT_MAX: Duration = Duration::from_millis(250);
/// The limits of a response, which together stay below gRPC's default of 4 MiB. A larger event is
/// sent alone.
const RESPONSE_EVENT_BYTES_MAX: usize = 3 << 20;
const RESPONSE_RECEIPTS_MAX: usize = 5_000;
/// What a delivery adds to its record's size at most.
const DELIVERY_OVERHEAD_BYTES: usize = 128;
/// A client that closes its stream this soon after a postponement is leaving cleanly.
const LEAVING_MAX: Duration = Duration::from_secs(1);
/// How long the client of a stopping node may still settle its events.
const STOP_GRACE: Duration = Duration::from_millis(500);
/// How long a stream that the node ends, or that broke, waits for its last settlements.
const INTERRUPTED_WAIT_MAX: Duration = Duration::from_secs(2);
const BROKEN_WAIT_MAX: Duration = Duration::from_secs(1);

/// Why a stream ends, which decides what happens to the events that its client holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The client closed its sending side. They are released, unless the stream has a deadline: a
    /// proxy may report a crash in this way.
    Closed,
    /// The node stops. The client has a moment to settle them, and is then interrupted.
    Stopping,
    /// The node ends the stream, through no fault of the events. The client may still be handling
    /// them, so they stay locked for its next stream.
    Interrupted,
    /// The client is gone or broke the protocol. Each counts a failure, unless it is settled soon.
    Broken,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Delivering,
    /// The client gets no more events, and may settle those that it has.
    Stopping {
        until: Duration,
    },
    /// The client holds nothing, and the last settlements await their leaders.
    Flushing {
        until: Duration,
        is_clean: bool,
    },
    Ended {
        is_clean: bool,
    },
}

#[derive(Debug)]
struct Lock {
    /// `None` until the client gets the event.
    sent_at: Option<SendPosition>,
    /// 0 for an event of an earlier stream.
    attempt: u32,
    confirmed_at: Duration,
    deadline: Option<Duration>,
}

/// An event's position in the stream. The default precedes all, and is that of an earlier stream's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct SendPosition {
    response: u64,
    index: usize,
}

/// The events of one pull that the client has not got yet. Never empty.
#[derive(Debug)]
struct Arrival {
    messages: VecDeque<v1::QueueMessage>,
    memory: Reservation,
}

/// A delivery from a leader.
#[derive(Debug)]
pub(super) struct Pulled {
    pub(super) delivery: v1::WorkDelivery,
    /// Whether the pull's size limit may have cut it short.
    pub(super) fills_bytes: bool,
    /// `None` if the node has no memory for it.
    pub(super) memory: Option<Reservation>,
}

/// The contents of the next response to the client.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub(super) messages: Vec<v1::QueueMessage>,
    pub(super) settled: Vec<String>,
    pub(super) lost: Vec<String>,
    pub(super) resets: Vec<v1::QueueReset>,
    pub(super) memory: Reservation,
}

/// What the machine needs to know about its queue.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct QueueTraits {
    pub(super) partitions: u32,
    /// Whether no delivery depends on an acknowledgement.
    pub(super) may_defer_acks: bool,
    pub(super) lock_ms: u32,
    pub(super) max_deliveries: u32,
}

/// The state of one stream.
#[derive(Debug)]
pub(super) struct Machine {
    queue_id: QueueId,
    pub(super) queue: QueueTraits,
    in_flight_max: usize,
    phase: Phase,
    /// The events that the client holds, and those in `arrivals`. Leaders choose the keys, so the
    /// hash function need not resist collisions.
    locks: HashMap<QueueReceipt, Lock>,
    /// The number of locks that the client holds.
    sent: usize,
    arrivals: VecDeque<Arrival>,
    /// The losses that leaders have reported, and the client has not got yet.
    resets: Vec<v1::QueueReset>,
    /// When to release the events beyond `in_flight_max`, while there are any.
    release_surplus_at: Option<Duration>,
    /// The latest receipts that the client has retried, rejected or postponed.
    returned: RecentReceipts,
    /// The number of responses so far.
    responses: u64,
    /// The position of the newest event that the client has settled.
    newest_settled: SendPosition,
    /// Until this time, a close shows that the client is leaving cleanly.
    leaving_until: Option<Duration>,
    renewal_interval: Duration,
    renew_at: Duration,
    deadlines: Deadlines,
    pulls: Pulls,
    settlements: Settlements,
}

impl Machine {
    pub(super) fn new(
        queue_id: QueueId,
        in_flight_max: usize,
        ack_deadline: Option<Duration>,
    ) -> Self {
        Self {
            queue_id,
            queue: QueueTraits::default(),
            in_flight_max,
            phase: Phase::Delivering,
            locks: HashMap::default(),
            sent: 0,
            arrivals: VecDeque::new(),
            resets: Vec::new(),
            release_surplus_at: None,
            returned: RecentReceipts::default(),
            responses: 0,
            newest_settled: SendPosition::default(),
            leaving_until: None,
            renewal_interval: RENEWAL_INTERVAL_MAX,
            renew_at: Duration::ZERO,
            deadlines: Deadlines::new(ack_deadline),
            pulls: Pulls::new(in_flight_max, ack_deadline),
            settlements: Settlements::default(),
        }
    }

    /// Returns how many events the client may hold.
    fn slots(&self, now: Duration) -> usize {
        let is_held = |receipt| self.locks.contains_key(&receipt);
        let room = self.deadlines.room(now, self.queue.max_deliveries, is_held);
        self.in_flight_max.min(self.sent.saturating_add(room))
    }

    /// Whether `node` has reported that it leads partitions.
    pub(super) fn has_partitions(&self, node: NodeId) -> bool {
        self.settlements.has_partitions(node)
    }

    pub(super) fn lacks_a_leader(&self) -> bool {
        self.settlements.routed_partitions() < self.queue.partitions as usize
    }

    pub(super) fn on_assignment(&mut self, now: Duration, node: NodeId, partitions: Vec<u32>) {
        self.pulls.on_assignment(node, !partitions.is_empty());
        self.settlements.on_assignment(node, partitions.into_iter().collect());
        // A new leader or link keeps the locks only if they are reported to it.
        self.renew_at = now;
    }

    pub(super) fn on_ready(&mut self, node: NodeId) {
        self.pulls.on_ready(node);
    }

    pub(super) fn on_link_ended(&mut self, node: NodeId) {
        self.pulls.on_link_ended(node);
        self.settlements.on_link_ended(node);
    }

    pub(super) fn on_delivery(&mut self, now: Duration, node: NodeId, pulled: Pulled) {
        let Pulled { delivery, fills_bytes, memory } = pulled;
        let is_wanted = self.pulls.on_delivery(now, node, &delivery, fills_bytes, self.locks.len());
        self.resets.extend(delivery.resets);
        let mut messages = delivery.messages;
        let Some(memory) = memory.filter(|_| is_wanted && self.phase == Phase::Delivering) else {
            let receipts = messages.iter().filter_map(|message| message.receipt);
            return receipts.for_each(|receipt| self.release(now, receipt));
        };
        let had_locks = !self.locks.is_empty();
        // This one passes only if the client does not read. Sending an event starts it again.
        let deadline = self.deadlines.start(now, None);
        messages.retain(|message| match message.receipt.map(|it| self.locks.entry(it)) {
            Some(Entry::Vacant(entry)) => {
                let attempt = message.delivery_count;
                entry.insert(Lock { sent_at: None, attempt, confirmed_at: now, deadline });
                true
            }
            _ => false,
        });
        if messages.is_empty() {
            return;
        }
        self.arrivals.push_back(Arrival { messages: messages.into(), memory });
        self.renewal_interval =
            RENEWAL_INTERVAL_MAX.min(Duration::from_millis((delivery.lock_ms / 3).max(1)));
        let renew_at = now + self.renewal_interval;
        self.renew_at = if had_locks { self.renew_at.min(renew_at) } else { renew_at };
    }

    pub(super) fn on_settled(&mut self, now: Duration, node: NodeId, settled: v1::WorkSettled) {
        for (receipt, renewal) in self.settlements.on_settled(now, node, settled) {
            match (renewal, self.locks.get_mut(&receipt)) {
                (Renewal::Confirmed, Some(lock)) => lock.confirmed_at = now,
                (Renewal::Lost, Some(_)) => self.lose(receipt),
                (Renewal::Unconfirmed, _) | (_, None) => {}
            }
        }
        self.drop_unlocked_arrivals();
    }

    /// Whether to read another request of the client. Not reading applies backpressure.
    pub(super) fn accepts_settlements(&self) -> bool {
        matches!(self.phase, Phase::Delivering | Phase::Stopping { .. })
            && self.settlements.has_capacity()
    }

    /// Takes the settlements of one request. Their leaders judge the receipts, also those of an
    /// earlier stream.
    pub(super) fn settle(&mut self, now: Duration, settlements: Vec<ValidSettlement>) {
        if self.deadlines.is_unresponsive() {
            // The waiting pulls ask for probes.
            self.pulls.cancel_waiting(now);
        }
        self.deadlines.on_request();
        if !settlements.is_empty() {
            self.settlements.on_client_request(now);
        }
        for ValidSettlement { text, queue_id, receipt, action } in settlements {
            let is_known = receipt.partition < self.queue.partitions
                || self.settlements.has_route(receipt.partition);
            // A leader would take an acknowledgement for a late one, and undo the first outcome.
            let is_repeat = self.returned.contains(&receipt) && !self.locks.contains_key(&receipt);
            if queue_id != self.queue_id || !is_known || is_repeat {
                self.settlements.reports.lost.push_back(text);
            } else if action.kind == SettleAction::Extend {
                if !self.extend(now, receipt, action.delay_ms.map(Duration::from_millis)) {
                    self.settlements.reports.lost.push_back(text);
                }
            } else {
                if action.kind != SettleAction::Acknowledge {
                    self.returned.insert(receipt);
                }
                if action.kind == SettleAction::Release {
                    self.on_postponement(now);
                }
                let position = self.unlock(receipt).unwrap_or_default();
                self.newest_settled = self.newest_settled.max(position);
                self.settlements.add(now, receipt, action, Some(text));
            }
        }
        self.drop_unlocked_arrivals();
    }

    pub(super) fn on_postponement(&mut self, now: Duration) {
        self.leaving_until = Some(now + LEAVING_MAX);
    }

    /// Restarts an event's deadline. If the event is from an earlier stream, the next renewal shows
    /// whether its lock still holds. Returns false if the stream has no room for it.
    fn extend(&mut self, now: Duration, receipt: QueueReceipt, duration: Option<Duration>) -> bool {
        let deadline = self.deadlines.start(now, duration);
        let has_room = self.locks.len() < self.in_flight_max + RECEIPTS_MAX;
        match self.locks.entry(receipt) {
            Entry::Occupied(mut lock) => lock.get_mut().deadline = deadline,
            Entry::Vacant(entry) if has_room => {
                entry.insert(Lock {
                    sent_at: Some(SendPosition::default()),
                    attempt: 0,
                    confirmed_at: now,
                    deadline,
                });
                self.sent += 1;
                self.renew_at = now;
            }
            Entry::Vacant(_) => return false,
        }
        true
    }

    /// Gives up the events whose deadlines have passed.
    fn expire(&mut self, now: Duration) {
        if !self.deadlines.is_due(now) {
            return;
        }
        let is_overdue = |lock: &Lock| lock.deadline.is_some_and(|deadline| deadline <= now);
        let (limit, was_alone) = (self.queue.max_deliveries, self.sent == 1);
        if self.locks.values().any(is_overdue) {
            self.deadlines
                .on_overdue(now, limit, || begun_events(&self.locks, self.newest_settled));
            self.pulls.cancel_waiting(now);
        }
        let judge = |(&receipt, lock): (&QueueReceipt, &Lock)| {
            let miss = Miss { receipt, attempt: lock.attempt, was_alone };
            match lock.sent_at {
                Some(_) => (receipt, self.deadlines.judge(now, limit, miss)),
                // The client has not even read it.
                None => (receipt, Action::new(SettleAction::Release, 0)),
            }
        };
        let overdue = self.locks.iter().filter(|(_, lock)| is_overdue(lock));
        for (receipt, action) in overdue.map(judge).collect::<Vec<_>>() {
            self.lose(receipt);
            self.settlements.add(now, receipt, action, None);
        }
        self.drop_unlocked_arrivals();
        self.deadlines.set_next(now, self.locks.values().filter_map(|lock| lock.deadline).min());
    }

    /// Stops renewing a lock. Returns the position of its event, if the client had it.
    fn unlock(&mut self, receipt: QueueReceipt) -> Option<SendPosition> {
        let position = self.locks.remove(&receipt)?.sent_at?;
        self.sent -= 1;
        Some(position)
    }

    fn lose(&mut self, receipt: QueueReceipt) {
        if self.unlock(receipt).is_some() {
            self.settlements.reports.lost.push_back(receipts::encode(self.queue_id, &receipt));
        }
    }

    fn release(&mut self, now: Duration, receipt: QueueReceipt) {
        self.unlock(receipt);
        self.settlements.add(now, receipt, Action::new(SettleAction::Release, 0), None);
    }

    fn unsent(&self) -> usize {
        self.arrivals.iter().map(|arrival| arrival.messages.len()).sum()
    }

    fn drop_unlocked_arrivals(&mut self) {
        if self.sent + self.unsent() == self.locks.len() {
            return;
        }
        self.arrivals.retain_mut(|Arrival { messages, .. }| {
            messages
                .retain(|message| message.receipt.is_some_and(|it| self.locks.contains_key(&it)));
            !messages.is_empty()
        });
        debug_assert_eq!(self.sent + self.unsent(), self.locks.len());
    }

    /// Releases the latest `count` events that the client has not got, or all of them.
    fn release_unsent(&mut self, now: Duration, count: usize) {
        let messages = self.arrivals.iter().flat_map(|arrival| &arrival.messages);
        let latest: Vec<_> = messages.rev().take(count).filter_map(|it| it.receipt).collect();
        latest.into_iter().rev().for_each(|receipt| self.release(now, receipt));
        self.drop_unlocked_arrivals();
    }

    /// Releases the events that crossed the last requests of a client which is leaving cleanly. If
    /// it has crashed instead, its next stream gets them before it can postpone anything.
    fn release_unseen(&mut self, now: Duration) {
        if self.leaving_until.is_none_or(|until| now > until) {
            return;
        }
        let is_unseen = |position: SendPosition| position.response > self.newest_settled.response;
        let unseen = self.locks.iter().filter(|(_, lock)| lock.sent_at.is_some_and(is_unseen));
        for receipt in unseen.map(|(receipt, _)| *receipt).collect::<Vec<_>>() {
            self.release(now, receipt);
        }
    }

    /// Begins to end the stream. A later call can only shorten the time that this takes.
    pub(super) fn end(&mut self, now: Duration, ending: Ending) {
        self.release_unsent(now, usize::MAX);
        if ending == Ending::Closed {
            self.release_unseen(now);
        }
        self.pulls.cancel_waiting(now);
        let until = now
            + match ending {
                Ending::Closed => SETTLE_TIMEOUT,
                Ending::Stopping | Ending::Interrupted => INTERRUPTED_WAIT_MAX,
                Ending::Broken => BROKEN_WAIT_MAX,
            };
        self.phase = match (self.phase, ending) {
            (Phase::Delivering, Ending::Stopping) => Phase::Stopping { until: now + STOP_GRACE },
            (Phase::Delivering, Ending::Closed)
                if self.sent == 0 || !self.deadlines.has_default() =>
            {
                self.settle_held(now, &Action::new(SettleAction::Release, 0));
                Phase::Flushing { until, is_clean: true }
            }
            (Phase::Delivering, Ending::Closed | Ending::Broken) => {
                self.locks.clear();
                self.sent = 0;
                Phase::Flushing { until, is_clean: false }
            }
            (Phase::Delivering, Ending::Interrupted) | (Phase::Stopping { .. }, _) => {
                // An older leader only delays the events, which also keeps their order.
                let release = Action::new(SettleAction::Release, self.queue.lock_ms);
                self.settle_held(
                    now,
                    &Action { subscriber: SubscriberState::Reconnecting, ..release },
                );
                Phase::Flushing { until: now + INTERRUPTED_WAIT_MAX, is_clean: true }
            }
            (Phase::Flushing { until: earlier, is_clean }, _) => {
                Phase::Flushing { until: until.min(earlier), is_clean }
            }
            (ended @ Phase::Ended { .. }, _) => ended,
        };
    }

    /// Settles each lock by its receipt. Closing the links would miss one whose leader is changing.
    fn settle_held(&mut self, now: Duration, action: &Action) {
        self.sent = 0;
        for (receipt, _) in self.locks.drain() {
            self.settlements.add(now, receipt, action.clone(), None);
        }
    }

    /// Ends the stream now, and reports the pending settlements as lost.
    pub(super) fn abort(&mut self, now: Duration) {
        self.end(now, Ending::Interrupted);
        self.settlements.give_up();
        if let Phase::Flushing { is_clean, .. } = self.phase {
            self.phase = Phase::Ended { is_clean };
        }
    }

    /// Whether nothing remains to be done but to send the last responses.
    pub(super) fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended { .. })
    }

    /// Whether the leaders should release whatever they still have locked for the stream.
    pub(super) fn has_ended_cleanly(&self) -> bool {
        self.phase == Phase::Ended { is_clean: true }
    }

    /// Does what is due, and returns the requests to send in this order. Call it after other
    /// inputs, and at [`Self::next_deadline`].
    pub(super) fn advance(
        &mut self,
        now: Duration,
        may_pull: bool,
    ) -> impl Iterator<Item = (NodeId, LinkRequest)> {
        if let Phase::Stopping { until } = self.phase
            && (now >= until || self.locks.is_empty())
        {
            self.end(now, Ending::Interrupted);
        }
        self.expire(now);
        self.release_surplus(now);
        self.renew(now);
        let is_delivering = self.phase == Phase::Delivering;
        let may_defer = is_delivering && self.queue.may_defer_acks && !self.pulls.is_isolating();
        self.settlements.send(now, may_defer);
        // An event that has a slot and still waits means that the client is not reading.
        if is_delivering && may_pull && !self.has_deliveries(now) {
            self.pulls.pull(now, self.slots(now), self.locks.len());
        }
        if let Phase::Flushing { until, .. } = self.phase
            && (now >= until || (self.settlements.is_empty() && now >= self.pulls.answered_at()))
        {
            self.abort(now);
        }
        // A leader must learn of the settlements before a pull claims that the client is idle.
        let puller = match self.deadlines.is_unresponsive() {
            true => SubscriberState::Unresponsive,
            false => SubscriberState::Unspecified,
        };
        let settles = self.settlements.take_requests();
        let settles = settles.map(|(to, settle, state)| (to, Request::Settle(settle), state));
        let pulls = self.pulls.take_requests();
        let pulls = pulls.map(move |(to, pull)| (to, Request::Pull(pull), puller));
        settles.chain(pulls).map(|(to, message, state)| {
            (to, LinkRequest { message: Some(message), subscriber: state.into() })
        })
    }

    fn release_surplus(&mut self, now: Duration) {
        let surplus = self.locks.len().saturating_sub(self.slots(now).max(self.sent));
        if surplus == 0 {
            self.release_surplus_at = None;
        } else if now >= *self.release_surplus_at.get_or_insert(now + SURPLUS_WAIT_MAX) {
            self.release_unsent(now, surplus);
            self.release_surplus_at = None;
        }
    }

    fn renew(&mut self, now: Duration) {
        if self.locks.is_empty() || now < self.renew_at {
            return;
        }
        self.renew_at = now + self.renewal_interval;
        let overdue = self.locks.iter().filter(|(_, it)| now >= it.confirmed_at + UNCONFIRMED_MAX);
        let overdue: Vec<QueueReceipt> = overdue.map(|(receipt, _)| *receipt).collect();
        overdue.into_iter().for_each(|receipt| self.lose(receipt));
        self.drop_unlocked_arrivals();
        self.settlements.renew(self.locks.keys().copied());
    }

    /// Returns when [`Self::advance`], which has just been called, has more to do.
    pub(super) fn next_deadline(&self, now: Duration) -> Option<Duration> {
        let (phase, answered) = match self.phase {
            Phase::Delivering | Phase::Ended { .. } => (None, None),
            Phase::Stopping { until } => (Some(until), None),
            Phase::Flushing { until, .. } => (Some(until), Some(self.pulls.answered_at())),
        };
        let renewal = (!self.locks.is_empty()).then_some(self.renew_at);
        let own = [phase, answered, renewal, self.release_surplus_at];
        let own = own.into_iter().flatten().chain(self.deadlines.timers());
        let all = own.chain(self.pulls.deadlines()).chain(self.settlements.deadlines());
        all.filter(|deadline| *deadline > now).min()
    }

    fn has_deliveries(&self, now: Duration) -> bool {
        !self.arrivals.is_empty() && self.sent < self.slots(now)
    }

    pub(super) fn has_output(&self, now: Duration) -> bool {
        self.has_deliveries(now) || self.settlements.reports.count() > 0 || !self.resets.is_empty()
    }

    /// Returns the next response. From now on, the client holds its events.
    pub(super) fn take_output(&mut self, now: Duration) -> Option<Output> {
        if !self.has_output(now) {
            return None;
        }
        let take = |receipts: &mut VecDeque<String>| -> Vec<String> {
            receipts.drain(..receipts.len().min(RESPONSE_RECEIPTS_MAX)).collect()
        };
        let slots = self.slots(now);
        let reports = &mut self.settlements.reports;
        let (settled, lost) = (take(&mut reports.settled), take(&mut reports.lost));
        let has_reports = !(settled.is_empty() && lost.is_empty());
        let resets = std::mem::take(&mut self.resets);
        let mut output = Output { settled, lost, resets, ..Output::default() };
        // The client must learn of a lost lock before another event takes its slot.
        let Some(arrival) = self.arrivals.front_mut().filter(|_| reports.lost.is_empty()) else {
            return Some(output);
        };
        let mut bytes = 0;
        self.responses += 1;
        while self.sent < slots
            && let Some(message) = arrival.messages.front()
        {
            bytes += message.record.as_ref().map_or(0, memory_bytes) + DELIVERY_OVERHEAD_BYTES;
            if bytes > RESPONSE_EVENT_BYTES_MAX && (has_reports || !output.messages.is_empty()) {
                break;
            }
            let receipt = message.receipt.unwrap_or_default();
            let lock = self.locks.get_mut(&receipt).expect("an event that has arrived has a lock");
            lock.sent_at =
                Some(SendPosition { response: self.responses, index: output.messages.len() });
            lock.deadline = self.deadlines.start(now, None);
            self.deadlines.on_sent(receipt);
            self.sent += 1;
            output.messages.extend(arrival.messages.pop_front());
        }
        if arrival.messages.is_empty() {
            output.memory = std::mem::take(&mut arrival.memory);
            self.arrivals.pop_front();
        }
        Some(output)
    }

    #[cfg(test)]
    fn check_invariants(&self) {
        let is_own = |lock: &&Lock| lock.sent_at.is_some() && lock.attempt > 0;
        assert!(self.locks.values().filter(is_own).count() <= self.in_flight_max);
        assert_eq!(self.sent, self.locks.values().filter(|lock| lock.sent_at.is_some()).count());
        assert_eq!(self.sent + self.unsent(), self.locks.len());
        assert!(self.arrivals.iter().all(|arrival| !arrival.messages.is_empty()));
        match self.phase {
            Phase::Delivering => {}
            Phase::Stopping { .. } => assert!(self.arrivals.is_empty()),
            Phase::Flushing { .. } | Phase::Ended { .. } => assert!(self.locks.is_empty()),
        }
        self.settlements.check_invariants();
    }
}

/// Returns the held events that cannot be waiting behind another: those before the newest settled
/// one, and a single one after it.
fn begun_events(
    locks: &HashMap<QueueReceipt, Lock>,
    newest_settled: SendPosition,
) -> Vec<QueueReceipt> {
    let held = locks.iter().filter_map(|(receipt, lock)| Some((*receipt, lock.sent_at?)));
    let later = held.clone().filter(|(_, position)| *position >= newest_settled).count();
    let begun = held.filter(|(_, position)| *position < newest_settled || later == 1);
    begun.map(|(receipt, _)| receipt).collect()
}
