//! Divides a subscription's free slots among the leaders.
//!
//! While events trickle in, a pull waits at every leader with an equal part of the slots, so an
//! event needs no round trip. A leader with a backlog takes those parts back without waiting for
//! the others to respond, and so does any leader once a pull is overdue. No slot is therefore
//! stranded at an idle or frozen leader. The price is that more events than slots can arrive.
//!
//! Pulls claim that the client is idle, so that a leader offers an event that must run alone without
//! another round trip. If the claim was wrong, the event is released, and pulls stop claiming it.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::queue::isolation_window;
use highwater_wire::v1;

use crate::cluster::NodeId;

/// How long a waiting pull lasts: the most that leaders allow.
const WAIT_MS: u32 = 60_000;
/// How long a pull that does not wait keeps its slots from other leaders.
pub(super) const RESPONSE_WAIT_MAX: Duration = Duration::from_millis(100);
/// How long a stream that ends waits for the response to a pull.
const LAST_RESPONSE_WAIT_MAX: Duration = Duration::from_secs(1);

/// What is known about a leader's ready events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Supply {
    /// The leader will announce the next one.
    #[default]
    Unknown,
    Announced,
    /// Its last delivery was full.
    Backlog,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The leader responds once it has an event.
    Waiting,
    Immediate,
    /// A waiting pull, followed by the empty pull that ends it.
    Cancelled,
    /// That empty pull, after the response to the waiting one.
    Cancellation,
}

/// A pull that awaits its delivery.
#[derive(Clone, Copy, Debug)]
struct Pull {
    kind: Kind,
    count: usize,
    sent_at: Duration,
}

impl Pull {
    /// Returns when other leaders stop waiting for the response. `None` if they never wait.
    fn overdue_at(&self) -> Option<Duration> {
        (self.kind == Kind::Immediate).then_some(self.sent_at + RESPONSE_WAIT_MAX)
    }
}

#[derive(Debug, Default)]
struct Leader {
    has_partitions: bool,
    supply: Supply,
    pull: Option<Pull>,
    /// The leader with the lowest number gets the next slots.
    turn: u64,
}

impl Leader {
    fn is_available(&self) -> bool {
        self.has_partitions && self.pull.is_none()
    }
}

/// The pulls of one subscription. Each leader has at most one.
#[derive(Debug)]
pub(super) struct Pulls {
    in_flight_max: usize,
    job_ms_max: u32,
    leaders: BTreeMap<NodeId, Leader>,
    /// Set while the client holds an event that must run alone.
    alone_until: Option<Duration>,
    /// Whether such an event has been released since the client last held nothing.
    has_declined: bool,
    last_turn: u64,
    unsent: Vec<(NodeId, v1::WorkPull)>,
}

impl Pulls {
    pub(super) fn new(in_flight_max: usize, ack_deadline: Option<Duration>) -> Self {
        let (leaders, unsent) = Default::default();
        Self {
            in_flight_max,
            job_ms_max: ack_deadline.map_or(0, |it| it.as_millis().try_into().unwrap_or(u32::MAX)),
            leaders,
            alone_until: None,
            has_declined: false,
            last_turn: 0,
            unsent,
        }
    }

    pub(super) fn on_assignment(&mut self, node: NodeId, has_partitions: bool) {
        self.leaders.entry(node).or_default().has_partitions = has_partitions;
    }

    pub(super) fn on_ready(&mut self, node: NodeId) {
        let leader = self.leaders.entry(node).or_default();
        leader.supply = leader.supply.max(Supply::Announced);
    }

    pub(super) fn on_link_ended(&mut self, node: NodeId) {
        self.leaders.remove(&node);
    }

    /// Records the response to a pull, and returns whether the client may get its events. `held`
    /// counts the subscription's other events.
    pub(super) fn on_delivery(
        &mut self,
        now: Duration,
        node: NodeId,
        delivery: &v1::WorkDelivery,
        fills_bytes: bool,
        held: usize,
    ) -> bool {
        self.end_isolation(now, held);
        let Some(leader) = self.leaders.get_mut(&node) else { return false };
        let Some(pull) = leader.pull.take() else { return false };
        if pull.kind == Kind::Cancelled {
            leader.pull = Some(Pull { kind: Kind::Cancellation, ..pull });
        }
        let count = delivery.messages.len();
        let must_run_alone = delivery.must_drain && count == 1;
        if count >= pull.count || fills_bytes || must_run_alone {
            leader.supply = Supply::Backlog;
        }
        if !must_run_alone {
            return self.alone_until.is_none();
        }
        if held == 0 {
            let window = isolation_window(Duration::from_millis(delivery.lock_ms));
            self.alone_until = Some(now + window);
        } else {
            self.has_declined = true;
        }
        held == 0
    }

    fn end_isolation(&mut self, now: Duration, held: usize) {
        self.alone_until.take_if(|until| held == 0 || now >= *until);
    }

    pub(super) fn is_isolating(&self) -> bool {
        self.alone_until.is_some() || self.has_declined
    }

    /// Requests events for those of `slots` that `held` events leave free.
    pub(super) fn pull(&mut self, now: Duration, slots: usize, held: usize) {
        self.end_isolation(now, held);
        if held == 0 && std::mem::take(&mut self.has_declined) {
            // The waiting pulls state that the client is busy.
            self.cancel_waiting(now);
        }
        match self.alone_until {
            None => self.divide(now, slots.saturating_sub(held)),
            Some(_) => self.cancel_waiting(now),
        }
    }

    fn divide(&mut self, now: Duration, free: usize) {
        let (mut reserved, mut waiting) = (0, 0);
        for pull in self.pulls() {
            match pull.kind {
                Kind::Waiting => waiting += pull.count,
                Kind::Immediate if pull.overdue_at() > Some(now) => reserved += pull.count,
                Kind::Immediate | Kind::Cancelled | Kind::Cancellation => {}
            }
        }
        let leaders = self.leaders.values().filter(|leader| leader.has_partitions).count().max(1);
        let is_calm = reserved == 0 && self.available(Supply::Backlog).next().is_none();
        while is_calm
            && let count @ 1.. = (free / leaders).min(free.saturating_sub(waiting))
            && let Some(node) = self.next_in_turn(Supply::Unknown)
        {
            self.send(now, node, Kind::Waiting, count);
            waiting += count;
        }
        while reserved < free
            && let Some(node) = self.next_in_turn(Supply::Announced)
        {
            let (spare, ready) = (free - reserved, self.available(Supply::Announced).count());
            // Dividing a few slots again and again would end in deliveries of single events.
            let count = spare.div_ceil(ready).max(self.in_flight_max / leaders).min(spare);
            self.send(now, node, Kind::Immediate, count);
            reserved += count;
        }
        if reserved + waiting > free {
            self.cancel_waiting(now);
        }
    }

    /// Returns the leaders that can take a pull and have at least this supply.
    fn available(&self, supply: Supply) -> impl Iterator<Item = (&NodeId, &Leader)> {
        self.leaders.iter().filter(move |(_, it)| it.is_available() && it.supply >= supply)
    }

    fn next_in_turn(&self, supply: Supply) -> Option<NodeId> {
        self.available(supply).min_by_key(|(_, leader)| leader.turn).map(|(node, _)| *node)
    }

    fn send(&mut self, now: Duration, node: NodeId, kind: Kind, count: usize) {
        let leader = self.leaders.entry(node).or_default();
        debug_assert!(leader.is_available(), "node {node} cannot take a pull");
        debug_assert!((1..=self.in_flight_max).contains(&count), "a pull of {count} events");
        self.last_turn += 1;
        (leader.supply, leader.turn) = (Supply::Unknown, self.last_turn);
        leader.pull = Some(Pull { kind, count, sent_at: now });
        let pull = v1::WorkPull {
            count_max: u32::try_from(count).unwrap_or(u32::MAX),
            bytes_max: 0,
            wait_ms_max: if kind == Kind::Waiting { WAIT_MS } else { 0 },
            is_busy_elsewhere: self.has_declined,
            job_ms_max: self.job_ms_max,
        };
        self.unsent.push((node, pull));
    }

    pub(super) fn cancel_waiting(&mut self, now: Duration) {
        for (node, leader) in &mut self.leaders {
            if let Some(pull) = leader.pull.as_mut().filter(|pull| pull.kind == Kind::Waiting) {
                (pull.kind, pull.sent_at) = (Kind::Cancelled, now);
                self.unsent.push((*node, v1::WorkPull::default()));
            }
        }
    }

    /// Returns the pulls to send, without their size limits.
    pub(super) fn take_requests(&mut self) -> impl Iterator<Item = (NodeId, v1::WorkPull)> {
        self.unsent.drain(..)
    }

    fn pulls(&self) -> impl Iterator<Item = &Pull> {
        self.leaders.values().filter_map(|leader| leader.pull.as_ref())
    }

    /// Returns from when on no more events are expected, once the waiting pulls are cancelled.
    pub(super) fn answered_at(&self) -> Duration {
        let pulls = self.pulls().filter(|pull| pull.kind != Kind::Cancellation);
        pulls.map(|pull| pull.sent_at + LAST_RESPONSE_WAIT_MAX).max().unwrap_or_default()
    }

    /// Returns the times at which [`Self::pull`] may decide otherwise. Some may have passed.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Duration> {
        self.pulls().filter_map(Pull::overdue_at).chain(self.alone_until)
    }
}
