//! Keeps a message that has crashed other workers apart from everything else that a stream delivers.

use std::time::Duration;

use highwater_wire::queue::isolation_window;
use highwater_wire::v1;

/// How long a worker gets no messages, so that it becomes idle for one that must run alone.
const DRAIN_MAX: Duration = Duration::from_secs(1);
/// A worker that stays busy is asked to drain during one in this many isolation windows.
const DRAIN_PERIOD: u128 = 10;

/// An estimate of what the worker holds from this node. It only decides when a message that has
/// crashed other workers is delivered.
#[derive(Debug, Default)]
pub(super) struct Holdings {
    count: usize,
    /// When every lock will have expired, unless it is extended.
    expires_at: Duration,
    /// Until then, the worker gets nothing beside a message that must run alone.
    alone_until: Duration,
    /// Until then, the worker gets messages only once it is idle.
    drain_until: Duration,
    /// Since when the worker has been asked to drain, without becoming idle.
    first_drain_at: Option<Duration>,
}

impl Holdings {
    pub(super) fn is_empty(&self, now: Duration) -> bool {
        self.count == 0 || now >= self.expires_at
    }

    pub(super) fn is_draining(&self, now: Duration) -> bool {
        now < self.drain_until
    }

    pub(super) fn may_receive(&self, now: Duration, is_busy_elsewhere: bool) -> bool {
        match self.is_empty(now) {
            true => !is_busy_elsewhere || !self.is_draining(now),
            false => now >= self.alone_until && !self.is_draining(now),
        }
    }

    /// Returns whether the worker may be asked to drain, which one with a hung handler never does.
    pub(super) fn may_drain(&self, now: Duration, lock: Duration) -> bool {
        let elapsed = now.saturating_sub(self.first_drain_at.unwrap_or(now));
        let windows = elapsed.as_millis() / isolation_window(lock).as_millis().max(1);
        windows.is_multiple_of(DRAIN_PERIOD)
    }

    /// Records that the worker was idle, or that no message waits for that any more.
    pub(super) fn forget_drains(&mut self) {
        self.first_drain_at = None;
    }

    /// Records that the worker holds nothing elsewhere. The message that it drained for may have
    /// gone to another worker, and its later pulls must not wait for that.
    pub(super) fn end_drain_if_empty(&mut self, now: Duration) {
        if self.is_empty(now) {
            self.drain_until = Duration::ZERO;
        }
    }

    /// Checks the estimate if it keeps messages from the worker. Locks also end without a
    /// settlement on this stream: in a single request, or when their partition moves.
    pub(super) fn verify(&mut self, now: Duration, has_locks: impl FnOnce() -> bool) {
        if !self.may_receive(now, false) && !has_locks() {
            self.count = 0;
        }
    }

    pub(super) fn delivered(&mut self, now: Duration, delivery: &v1::WorkDelivery) {
        let (held, added) =
            (if self.is_empty(now) { 0 } else { self.count }, delivery.messages.len());
        let lock = Duration::from_millis(delivery.lock_ms);
        self.count = held + added;
        if added > 0 {
            self.expires_at = now + lock;
        }
        (self.alone_until, self.drain_until) = Default::default();
        if delivery.must_drain && added > 0 && held == 0 {
            self.alone_until = now + isolation_window(lock);
        } else if delivery.must_drain {
            self.drain_until = now + DRAIN_MAX;
            self.first_drain_at.get_or_insert(now);
        }
    }

    pub(super) fn settled(&mut self, now: Duration, lock: Duration, settlement: &v1::Settlement) {
        match settlement.action() {
            v1::SettleAction::Extend => self.expires_at = now + lock,
            _ => self.count = self.count.saturating_sub(settlement.receipts.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCK: Duration = Duration::from_secs(30);

    fn delivery(count: usize, must_drain: bool) -> v1::WorkDelivery {
        v1::WorkDelivery { messages: vec![Default::default(); count], lock_ms: 30_000, must_drain }
    }

    fn settlement(action: v1::SettleAction) -> v1::Settlement {
        let receipts = vec![Default::default()];
        v1::Settlement { action: action.into(), receipts, ..Default::default() }
    }

    #[test]
    fn message_that_runs_alone_blocks_others_until_it_is_settled_or_hangs() {
        let (mut holdings, start) = (Holdings::default(), Duration::ZERO);
        holdings.delivered(start, &delivery(1, true));
        assert!(!holdings.may_receive(LOCK / 2, false) && holdings.may_receive(LOCK, false));
        holdings.settled(LOCK / 2, LOCK, &settlement(v1::SettleAction::Extend));
        assert!(!holdings.may_receive(LOCK / 2, false) && holdings.may_receive(LOCK, false));
        holdings.settled(LOCK / 2, LOCK, &settlement(v1::SettleAction::Acknowledge));
        assert!(holdings.may_receive(LOCK / 2, true));
    }

    #[test]
    fn worker_that_stays_busy_is_rarely_asked_to_drain() {
        let mut holdings = Holdings::default();
        holdings.delivered(Duration::ZERO, &delivery(0, true));
        holdings.delivered(LOCK / 2, &delivery(0, true));
        let asked = (0..25).filter(|window| holdings.may_drain(LOCK * *window, LOCK));
        assert_eq!(asked.collect::<Vec<_>>(), [0, 10, 20]);
        holdings.forget_drains();
        assert!(holdings.may_drain(LOCK, LOCK));
    }

    #[test]
    fn lock_that_has_ended_elsewhere_blocks_nothing() {
        let (mut holdings, start) = (Holdings::default(), Duration::ZERO);
        holdings.delivered(start, &delivery(1, true));
        for has_locks in [true, false] {
            holdings.verify(start, || has_locks);
            assert_eq!(holdings.may_receive(start, false), !has_locks);
        }
    }

    #[test]
    fn busy_worker_drains_until_it_is_idle_but_not_forever() {
        let (mut holdings, start) = (Holdings::default(), Duration::ZERO);
        holdings.delivered(start, &delivery(1, false));
        holdings.delivered(start, &delivery(0, true));
        assert!(!holdings.may_receive(start, false) && holdings.may_receive(DRAIN_MAX, false));
        holdings.settled(start, LOCK, &settlement(v1::SettleAction::Retry));
        assert!(holdings.may_receive(start, false) && !holdings.may_receive(start, true));
        holdings.end_drain_if_empty(start);
        assert!(holdings.may_receive(start, true));
    }
}
