//! The deadline for acknowledgements, which detects a frozen client behind any proxy.
//!
//! A client that has missed one is *unresponsive* until its next request. It then only gets
//! *probes*: single events that no other worker takes.

use std::time::Duration;

use highwater_wire::internal::SubscriberState;
use highwater_wire::v1::SettleAction;

use crate::service::pubsub::named::receipts::Action;

/// The shortest interval between two passes over the locks.
const RESOLUTION: Duration = Duration::from_millis(20);
const REASON: &str = "the acknowledgement deadline passed";

/// The deadlines of one stream.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// `None` if only an extension sets a deadline.
    default: Option<Duration>,
    /// No deadline passes before this time.
    next: Option<Duration>,
    last_request_at: Duration,
    /// While the client is unresponsive: the number of probes that it was sent.
    probes: Option<u32>,
}

impl Deadlines {
    pub(super) fn new(default: Option<Duration>) -> Self {
        Self { default, ..Self::default() }
    }

    pub(super) fn has_default(&self) -> bool {
        self.default.is_some()
    }

    pub(super) fn is_unresponsive(&self) -> bool {
        self.probes.is_some()
    }

    pub(super) fn next(&self) -> Option<Duration> {
        self.next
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

    pub(super) fn on_request(&mut self, now: Duration) {
        (self.last_request_at, self.probes) = (now, None);
    }

    pub(super) fn on_sent(&mut self) {
        self.probes = self.probes.map(|probes| probes.saturating_add(1));
    }

    pub(super) fn on_missed(&mut self) {
        self.probes.get_or_insert(0);
    }

    /// Returns what happens to an event whose deadline has passed in its `attempt`, while the client
    /// holds `held` events. Call it before [`Self::on_missed`].
    pub(super) fn judge(&self, now: Duration, attempt: u32, held: usize, limit: u32) -> Action {
        let retry = |subscriber| Action {
            kind: SettleAction::Retry,
            reason: REASON.to_owned(),
            delay_ms: Some(0),
            subscriber,
        };
        let is_silent = now >= self.last_request_at + self.default.unwrap_or_default() / 2;
        match self.probes {
            // There were enough probes to exhaust one event. A frozen client gets no further.
            Some(probes) if probes >= limit && attempt >= limit => {
                Action::new(SettleAction::Release, 0)
            }
            Some(1..) => retry(SubscriberState::Unspecified),
            // Any of its events may have frozen the client, as in a crash.
            probes if is_silent && (held > 1 || probes.is_some()) => {
                retry(SubscriberState::Unresponsive)
            }
            _ => retry(SubscriberState::Unspecified),
        }
    }
}
