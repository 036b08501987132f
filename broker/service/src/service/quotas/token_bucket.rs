//! The rate limiter behind quotas: a token bucket with a queue, without a clock or a runtime.
//!
//! A request is granted when the bucket is not in debt, and is then charged in full. A request of
//! any size therefore makes progress, and the debt never exceeds what requests in progress have
//! used. Requests that wait are not charged, so a cancelled one costs nothing.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::task::Waker;
use std::time::Duration;

/// Unused rate accumulates for this long.
pub(super) const BURST: Duration = Duration::from_secs(1);
/// How often a waiting request checks for a new rate, and for a stalled request ahead of it.
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// [`Demand::UpTo`] requests that wait together share a debt of `ROUND` times the rate. Each gets
/// at least `SHARE_MIN` times the rate.
const ROUND: Duration = Duration::from_millis(250);
const SHARE_MIN: Duration = Duration::from_millis(10);

/// Balances are in billionths of a unit, so that a nanosecond adds exactly `rate`.
const SCALE: i128 = 1_000_000_000;

/// A position in the queue. Lower tickets are served first.
pub(super) type Ticket = u64;

/// The tokens that a request needs. A token is a byte or a request, depending on the quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Demand {
    Exactly(u64),
    /// Any amount up to this one, for a response that can be truncated.
    UpTo(u64),
}

/// An amount that has been charged, and can be adjusted once.
#[derive(Debug)]
pub(super) struct Grant {
    pub(super) amount: u64,
    generation: u64,
}

/// One limit of one user.
///
/// Invariants: the balance is at most [`BURST`] of the rate, and a ticket is in at most one of
/// `waiting` and `granted`.
#[derive(Debug, Default)]
pub(super) struct TokenBucket {
    /// Units per second; 0 only before the first request.
    rate: u64,
    /// Counts changes of the rate.
    generation: u64,
    /// Negative while the bucket is in debt.
    balance: i128,
    refilled_at: Duration,
    waiting: BTreeMap<Ticket, (Demand, Waker)>,
    /// Grants that their requests have not collected yet. Any poll issues the grants that are due,
    /// so a request that is not being polled does not block the queue.
    granted: BTreeMap<Ticket, Grant>,
}

impl TokenBucket {
    /// Sets the rate, which must be positive. A new rate starts with a full bucket: debt that was
    /// reasonable under the old rate could take hours to repay under the new one.
    pub(super) fn set_rate(&mut self, now: Duration, rate: u64) {
        debug_assert!(rate > 0, "a user without a limit has no bucket");
        if rate != self.rate {
            self.rate = rate;
            self.generation += 1;
            (self.balance, self.refilled_at) = (self.earned_in(BURST), now);
        }
    }

    /// Queues a request unless it is already queued, and returns its grant if it has one.
    /// Otherwise the caller polls again after the returned time, or when `waker` is woken.
    pub(super) fn poll(
        &mut self,
        now: Duration,
        ticket: Ticket,
        demand: Demand,
        waker: &Waker,
    ) -> Result<Grant, Duration> {
        self.refill(now);
        if let Some(grant) = self.granted.remove(&ticket) {
            return Ok(grant);
        }
        if self.waiting.is_empty() && self.balance >= 0 {
            return Ok(self.charge(demand));
        }
        self.waiting.insert(ticket, (demand, waker.clone()));
        self.grant_waiting(ticket);
        self.granted.remove(&ticket).ok_or_else(|| match self.waiting.first_key_value() {
            Some((first, _)) if *first == ticket => self.debt().min(RECHECK_INTERVAL),
            _ => RECHECK_INTERVAL,
        })
    }

    /// Removes a request that will not be polled again.
    pub(super) fn cancel(&mut self, ticket: Ticket) {
        self.waiting.remove(&ticket);
        match self.granted.remove(&ticket) {
            Some(grant) => self.adjust(grant, 0),
            None => self.wake_first(),
        }
    }

    /// Adjusts a grant to the amount used, and returns how long the debt takes to repay.
    pub(super) fn reconcile(&mut self, now: Duration, grant: Grant, used: u64) -> Duration {
        self.refill(now);
        self.adjust(grant, used);
        self.debt()
    }

    /// Refunds an unused grant.
    pub(super) fn refund(&mut self, grant: Grant) {
        self.adjust(grant, 0);
    }

    /// Charges an amount that was used without a grant. Returns how long the debt takes to repay.
    pub(super) fn overdraw(&mut self, now: Duration, used: u64) -> Duration {
        self.reconcile(now, Grant { amount: 0, generation: self.generation }, used)
    }

    /// Whether the bucket is the same as a new one.
    pub(super) fn is_idle(&mut self, now: Duration) -> bool {
        self.refill(now);
        self.balance == self.earned_in(BURST) && self.waiting.is_empty() && self.granted.is_empty()
    }

    /// Returns how long the bucket takes to earn `amount` tokens.
    pub(super) fn cost(&self, amount: u64) -> Duration {
        self.time_to_earn(i128::from(amount) * SCALE)
    }

    fn debt(&self) -> Duration {
        self.time_to_earn(-self.balance)
    }

    fn refill(&mut self, now: Duration) {
        // Threads read the clock before they take the lock, so `now` may be slightly in the past.
        self.add(self.earned_in(now.saturating_sub(self.refilled_at)));
        self.refilled_at = self.refilled_at.max(now);
    }

    fn grant_waiting(&mut self, polling: Ticket) {
        let mut has_granted = false;
        while self.balance >= 0
            && let Some((ticket, (demand, waker))) = self.waiting.pop_first()
        {
            let grant = self.charge(demand);
            self.granted.insert(ticket, grant);
            if ticket != polling {
                waker.wake();
            }
            has_granted = true;
        }
        if has_granted {
            self.wake_first();
        }
    }

    fn charge(&mut self, demand: Demand) -> Grant {
        let amount = match demand {
            Demand::Exactly(amount) => amount,
            Demand::UpTo(amount_max) => {
                let sharers = u32::try_from(self.waiting.len() + 1).unwrap_or(u32::MAX);
                let share = self.earned_in((ROUND / sharers).max(SHARE_MIN));
                let available = u64::try_from((self.balance + share) / SCALE).unwrap_or(u64::MAX);
                available.max(1).min(amount_max)
            }
        };
        self.add(-i128::from(amount) * SCALE);
        Grant { amount, generation: self.generation }
    }

    fn adjust(&mut self, grant: Grant, used: u64) {
        if grant.generation == self.generation && grant.amount != used {
            self.add((i128::from(grant.amount) - i128::from(used)) * SCALE);
            self.wake_first();
        }
    }

    /// Makes the first request in the queue set its timer again.
    fn wake_first(&self) {
        if let Some((_, (_, waker))) = self.waiting.first_key_value() {
            waker.wake_by_ref();
        }
    }

    fn add(&mut self, scaled: i128) {
        self.balance = self.balance.saturating_add(scaled).min(self.earned_in(BURST));
    }

    fn earned_in(&self, time: Duration) -> i128 {
        i128::from(self.rate).saturating_mul(time.as_nanos().cast_signed())
    }

    fn time_to_earn(&self, scaled: i128) -> Duration {
        let nanos = scaled.max(0).cast_unsigned().div_ceil(self.rate.max(1).into());
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }
}
