//! The token buckets of the users that are active on this node.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::token_bucket::{Ticket, TokenBucket};

/// Idle buckets are removed once there are this many, or twice as many as after the last removal.
const SWEEP_AT_MIN: usize = 1_000;

/// A rate that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    PublishBytes,
    ConsumeBytes,
    Requests,
}

pub(super) type SharedBucket = Arc<Mutex<TokenBucket>>;

#[derive(Debug, Default)]
pub(super) struct QuotaBuckets {
    /// Indexed by [`Limit`].
    buckets: [Mutex<Buckets>; 3],
    tickets: AtomicU64,
}

#[derive(Debug, Default)]
struct Buckets {
    by_user: HashMap<Box<str>, SharedBucket>,
    len_after_last_sweep: usize,
}

impl QuotaBuckets {
    pub(super) fn bucket(&self, now: Duration, user: &str, limit: Limit) -> SharedBucket {
        let mut buckets = self.buckets[limit as usize].lock();
        if let Some(bucket) = buckets.by_user.get(user) {
            return Arc::clone(bucket);
        }
        if buckets.by_user.len() >= SWEEP_AT_MIN.max(2 * buckets.len_after_last_sweep) {
            buckets.by_user.retain(|_, it| Arc::strong_count(it) > 1 || !it.lock().is_idle(now));
            buckets.len_after_last_sweep = buckets.by_user.len();
        }
        Arc::clone(buckets.by_user.entry(user.into()).or_default())
    }

    pub(super) fn next_ticket(&self) -> Ticket {
        self.tickets.fetch_add(1, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_idle_buckets_are_removed() {
        let quota_buckets = QuotaBuckets::default();
        let charge = |seconds: u64, user: &str, amount| {
            let now = Duration::from_secs(seconds);
            let bucket = quota_buckets.bucket(now, user, Limit::Requests);
            bucket.lock().set_rate(now, 1);
            bucket.lock().overdraw(now, amount)
        };
        charge(0, "debtor", 10_001);
        let in_use = quota_buckets.bucket(Duration::ZERO, "reader", Limit::Requests);
        for user in 0..3_000 {
            assert_eq!(charge(user, &user.to_string(), 1), Duration::ZERO);
        }
        assert!(
            quota_buckets.buckets[Limit::Requests as usize].lock().by_user.len() <= SWEEP_AT_MIN
        );
        assert_eq!(charge(3_000, "debtor", 0), Duration::from_secs(7_000));
        assert!(Arc::ptr_eq(
            &in_use,
            &quota_buckets.bucket(Duration::ZERO, "reader", Limit::Requests)
        ));
    }
}
