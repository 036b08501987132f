//! The deadline for acknowledgements, which detects a frozen client behind any proxy.
//!
//! A missed deadline is evidence against an event only if the client held nothing else. Otherwise
//! the event may have waited behind another one, and the miss counts like a crash.
//!
//! A client that has missed one is *unresponsive* until its next request. It then only gets
//! *probes*: single events that no other worker takes. It may be frozen, or alive with only events
//! that hang its handler. The two look the same. So the events that it had begun to handle use up
//! their deliveries, and other probes become dead letters ever more rarely, but never cease to.

use std::time::Duration;

use foldhash::HashSet;
use highwater_wire::internal::SubscriberState;
use highwater_wire::v1::{QueueReceipt, SettleAction};

use crate::service::pubsub::named::receipts::Action;

/// The shortest interval between two passes over the locks.
const RESOLUTION: Duration = Duration::from_millis(20);
/// At first, probes are spared for this many deadlines for each retry that their queue allows.
const SPARED_DEADLINES_PER_RETRY: u32 = 20;
/// Once a probe is exhausted, the next is spared for this multiple of the client's silence.
const SPARING_FACTOR: u32 = 3;
const REASON: &str = "the acknowledgement deadline passed";

/// The deadlines of one stream.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// `None` if only an extension sets a deadline.
    default: Option<Duration>,
    /// No deadline passes before this time.
    next: Option<Duration>,
    probing: Option<Probing>,
}

/// The state of a client that is unresponsive.
#[derive(Debug)]
struct Probing {
    since: Duration,
    /// The partition and the offset of each event that the client had begun to handle then.
    begun: HashSet<(u32, i64)>,
    latest_probe: Option<QueueReceipt>,
    /// Before this time, no other probe is exhausted.
    spared_until: Duration,
}

/// An event whose deadline has passed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Miss {
    pub(super) receipt: QueueReceipt,
    pub(super) attempt: u32,
    /// Whether the client held nothing else.
    pub(super) was_alone: bool,
}

impl Deadlines {
    pub(super) fn new(default: Option<Duration>) -> Self {
        Self { default, ..Self::default() }
    }

    pub(super) fn has_default(&self) -> bool {
        self.default.is_some()
    }

    pub(super) fn is_unresponsive(&self) -> bool {
        self.probing.is_some()
    }

    pub(super) fn is_due(&self, now: Duration) -> bool {
        self.next.is_some_and(|next| now >= next)
    }

    /// Returns the times at which a deadline passes, or [`Self::room`] changes. Some may have passed.
    pub(super) fn timers(&self) -> impl Iterator<Item = Duration> {
        let spared_until = self.probing.as_ref().map(|probing| probing.spared_until);
        self.next.into_iter().chain(spared_until)
    }

    /// Returns how many further events the client may get, if it has the slots. `limit` is the
    /// queue's `max_deliveries`.
    pub(super) fn room(
        &self,
        now: Duration,
        limit: u32,
        is_held: impl Fn(QueueReceipt) -> bool,
    ) -> usize {
        match &self.probing {
            None => usize::MAX,
            // An event that may not be delivered twice can be spared only by not sending it.
            Some(probing) if limit == 1 && now < probing.spared_until => 0,
            Some(probing) => usize::from(!probing.latest_probe.is_some_and(is_held)),
        }
    }

    /// Starts a deadline of `duration`, or the default one, and returns when it passes.
    pub(super) fn start(&mut self, now: Duration, duration: Option<Duration>) -> Option<Duration> {
        let deadline = now + duration.or(self.default)?;
        self.next = Some(self.next.map_or(deadline, |next| next.min(deadline)));
        Some(deadline)
    }

    /// Records the earliest deadline that remains after a pass over the locks.
    pub(super) fn set_next(&mut self, now: Duration, next: Option<Duration>) {
        self.next = next.map(|next| next.max(now + RESOLUTION));
    }

    pub(super) fn on_request(&mut self) {
        self.probing = None;
    }

    pub(super) fn on_sent(&mut self, receipt: QueueReceipt) {
        if let Some(probing) = &mut self.probing {
            probing.latest_probe = Some(receipt);
        }
    }

    /// Records that a deadline has passed. `begun` lists the events that the client is known to
    /// have begun to handle.
    pub(super) fn on_overdue(
        &mut self,
        now: Duration,
        limit: u32,
        begun: impl FnOnce() -> Vec<QueueReceipt>,
    ) {
        let deadlines = SPARED_DEADLINES_PER_RETRY.saturating_mul(limit.saturating_sub(1));
        let spared_until = now + self.default.unwrap_or_default() * deadlines;
        self.probing.get_or_insert_with(|| Probing {
            since: now,
            begun: begun().iter().map(|receipt| (receipt.partition, receipt.offset)).collect(),
            latest_probe: None,
            spared_until,
        });
    }

    /// Decides about an event that the client has not settled by its deadline.
    pub(super) fn judge(&mut self, now: Duration, limit: u32, miss: Miss) -> Action {
        let retry = |delay_ms, subscriber| Action {
            kind: SettleAction::Retry,
            reason: REASON.to_owned(),
            delay_ms,
            subscriber,
        };
        let probing = self.probing.as_mut().expect("`on_overdue` comes first");
        let is_probe = probing.latest_probe == Some(miss.receipt);
        let had_begun = probing.begun.contains(&(miss.receipt.partition, miss.receipt.offset));
        if had_begun && (is_probe || miss.was_alone) {
            return retry(None, SubscriberState::Unspecified);
        }
        if !is_probe {
            return retry(Some(0), SubscriberState::Unresponsive);
        }
        if miss.attempt >= limit {
            if now < probing.spared_until {
                return Action::new(SettleAction::Release, 0);
            }
            probing.spared_until = now + (now - probing.since) * SPARING_FACTOR;
        }
        retry(Some(0), SubscriberState::Unspecified)
    }
}
