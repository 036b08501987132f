//! Divides a subscription's free slots among the leaders.
//!
//! While events trickle in, a pull waits at every leader with an equal part of the slots, so an
//! event needs no round trip. A leader with a backlog takes those parts back without waiting for
//! the others to respond, and so does any leader once a pull is overdue. No slot is therefore
//! stranded at an idle or frozen leader. The price is that more events than slots can arrive.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::queue::isolation_window;
use highwater_wire::v1;

use crate::cluster::NodeId;

/// How long a waiting pull lasts: the most that leaders allow.
const WAIT_MS: u32 = 60_000;
/// How long a pull that does not wait keeps its slots from other leaders.
pub(super) const RESPONSE_WAIT_MAX: Duration = Duration::from_millis(100);
/// How long pulls pause so that the client becomes idle for an event that must run alone, and how
/// long a pull's response is waited for when none may be outstanding.
const DRAIN_MAX: Duration = Duration::from_secs(1);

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
    /// Sent while the client holds nothing, so it may return an event that must run alone.
    Exclusive,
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
        match self.kind {
            Kind::Immediate => Some(self.sent_at + RESPONSE_WAIT_MAX),
            Kind::Exclusive => Some(self.sent_at + DRAIN_MAX),
            Kind::Waiting | Kind::Cancelled | Kind::Cancellation => None,
        }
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

/// Keeps an event that has crashed other clients apart from all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Isolation {
    None,
    /// Such an event waits at `node` until the client holds nothing.
    Draining {
        node: NodeId,
        until: Duration,
    },
    /// The client holds such an event.
    Alone {
        until: Duration,
    },
}

/// The pulls of one subscription. Each leader has at most one.
#[derive(Debug)]
pub(super) struct Pulls {
    in_flight_max: usize,
    leaders: BTreeMap<NodeId, Leader>,
    isolation: Isolation,
    last_turn: u64,
    unsent: Vec<(NodeId, v1::WorkPull)>,
}

impl Pulls {
    pub(super) fn new(in_flight_max: usize) -> Self {
        let (leaders, unsent) = Default::default();
        Self { in_flight_max, leaders, isolation: Isolation::None, last_turn: 0, unsent }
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
        if count >= pull.count || fills_bytes || delivery.must_drain {
            leader.supply = Supply::Backlog;
        }
        if matches!(self.isolation, Isolation::Alone { .. }) {
            return false;
        }
        if !delivery.must_drain {
            return true;
        }
        let must_run_alone = pull.kind == Kind::Exclusive && count == 1;
        if must_run_alone && held == 0 {
            let window = isolation_window(Duration::from_millis(delivery.lock_ms));
            self.isolation = Isolation::Alone { until: now + window };
        } else if self.isolation == Isolation::None {
            self.isolation = Isolation::Draining { node, until: now + DRAIN_MAX };
        }
        !must_run_alone || held == 0
    }

    fn end_isolation(&mut self, now: Duration, held: usize) {
        let has_ended = match self.isolation {
            Isolation::None => false,
            Isolation::Draining { until, .. } => now >= until,
            Isolation::Alone { until } => held == 0 || now >= until,
        };
        if has_ended {
            self.isolation = Isolation::None;
        }
    }

    pub(super) fn is_isolating(&self) -> bool {
        self.isolation != Isolation::None
    }

    /// Requests events for the slots that `held` events leave free.
    pub(super) fn pull(&mut self, now: Duration, held: usize) {
        self.end_isolation(now, held);
        let free = self.in_flight_max.saturating_sub(held);
        match self.isolation {
            Isolation::None => self.divide(now, free),
            Isolation::Alone { .. } => self.cancel_waiting(now),
            Isolation::Draining { node, .. } => {
                self.cancel_waiting(now);
                let is_available = self.leaders.get(&node).is_some_and(Leader::is_available);
                if is_available && held == 0 && now >= self.answered_at() {
                    self.isolation = Isolation::None;
                    self.send(now, node, Kind::Exclusive, free);
                }
            }
        }
    }

    fn divide(&mut self, now: Duration, free: usize) {
        let (mut reserved, mut waiting) = (0, 0);
        for pull in self.pulls() {
            match pull.kind {
                Kind::Waiting => waiting += pull.count,
                Kind::Immediate if pull.overdue_at() > Some(now) => reserved += pull.count,
                Kind::Exclusive if pull.overdue_at() > Some(now) => return,
                Kind::Immediate | Kind::Exclusive | Kind::Cancelled | Kind::Cancellation => {}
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
            is_busy_elsewhere: kind != Kind::Exclusive,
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
        pulls.map(|pull| pull.sent_at + DRAIN_MAX).max().unwrap_or_default()
    }

    /// Returns the times at which [`Self::pull`] may decide otherwise. Some may have passed.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Duration> {
        let drain = match self.isolation {
            Isolation::Draining { until, .. } => Some([until, self.answered_at()]),
            Isolation::Alone { until } => Some([until; 2]),
            Isolation::None => None,
        };
        self.pulls().filter_map(Pull::overdue_at).chain(drain.into_iter().flatten())
    }
}
