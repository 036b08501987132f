//! The token buckets of the users and client IDs that are active on this node.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::token_bucket::{BURST, Ticket, TokenBucket};
use crate::access::{CLIENT_ID_BYTES_MAX, ClientScope, DEFAULT_QUOTA_NAME, Principal, QuotaScope};

/// Idle buckets are removed once there are this many, or twice as many as after the last removal.
const SWEEP_AT_MIN: usize = 1_000;
/// Clients choose their IDs freely, so a default quota creates buckets only while a limit has fewer
/// than this many. Further IDs share one bucket in each scope.
const BUCKETS_MAX: usize = 10_000;

/// A rate that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::service) enum Limit {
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

/// Identifies a bucket. A name is empty if the scope covers all of them.
///
/// Requests with the same key always match the same quota. That matters because a bucket is
/// refilled whenever its rate changes.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Key {
    user: Box<str>,
    client_id: Box<str>,
}

#[derive(Debug, Default)]
struct Buckets {
    by_key: HashMap<Key, SharedBucket>,
    len_after_last_sweep: usize,
    swept_at: Duration,
}

impl QuotaBuckets {
    /// Returns the bucket that `principal` shares with the others in `scope`.
    pub(super) fn bucket(
        &self,
        now: Duration,
        principal: &Principal,
        scope: QuotaScope,
        limit: Limit,
    ) -> SharedBucket {
        let user = if scope.is_per_user { principal.name() } else { "" };
        let client_id = match scope.clients {
            ClientScope::All => "",
            _ if principal.client_id().len() > CLIENT_ID_BYTES_MAX => DEFAULT_QUOTA_NAME,
            ClientScope::Named | ClientScope::Each => principal.client_id(),
        };
        let mut key = Key { user: user.into(), client_id: client_id.into() };
        let mut buckets = self.buckets[limit as usize].lock();
        if let Some(bucket) = buckets.by_key.get(&key) {
            return Arc::clone(bucket);
        }
        buckets.sweep_if_due(now);
        if scope.clients == ClientScope::Each && buckets.by_key.len() >= BUCKETS_MAX {
            key.client_id = DEFAULT_QUOTA_NAME.into();
        }
        Arc::clone(buckets.by_key.entry(key).or_default())
    }

    pub(super) fn next_ticket(&self) -> Ticket {
        self.tickets.fetch_add(1, Ordering::Relaxed)
    }
}

impl Buckets {
    /// Removes idle buckets if the table has doubled, or at most once per [`BURST`] if it is full.
    fn sweep_if_due(&mut self, now: Duration) {
        let len = self.by_key.len();
        let has_doubled = len >= SWEEP_AT_MIN.max(2 * self.len_after_last_sweep);
        if has_doubled || (len >= BUCKETS_MAX && now >= self.swept_at + BURST) {
            self.by_key.retain(|_, it| Arc::strong_count(it) > 1 || !it.lock().is_idle(now));
            (self.len_after_last_sweep, self.swept_at) = (self.by_key.len(), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::AuthMethod;

    const PER_USER: QuotaScope = QuotaScope { is_per_user: true, clients: ClientScope::All };
    const PER_CLIENT: QuotaScope = QuotaScope { is_per_user: false, clients: ClientScope::Each };

    impl QuotaBuckets {
        fn at(&self, seconds: u64, user: &str, client_id: &str, scope: QuotaScope) -> SharedBucket {
            let principal =
                Principal::authenticated(user, AuthMethod::Certificate).with_client_id(client_id);
            self.bucket(Duration::from_secs(seconds), &principal, scope, Limit::Requests)
        }

        fn len(&self) -> usize {
            self.buckets[Limit::Requests as usize].lock().by_key.len()
        }
    }

    /// Charges a bucket that earns one token per second, and returns its debt in seconds.
    fn charge(bucket: &SharedBucket, seconds: u64, amount: u64) -> u64 {
        let (mut bucket, now) = (bucket.lock(), Duration::from_secs(seconds));
        bucket.set_rate(now, 1);
        bucket.overdraw(now, amount).as_secs()
    }

    #[test]
    fn only_idle_buckets_are_removed() {
        let buckets = QuotaBuckets::default();
        charge(&buckets.at(0, "debtor", "", PER_USER), 0, 10_001);
        let in_use = buckets.at(0, "reader", "", PER_USER);
        for user in 0..3_000 {
            assert_eq!(charge(&buckets.at(user, &user.to_string(), "", PER_USER), user, 1), 0);
        }
        assert!(buckets.len() <= SWEEP_AT_MIN);
        assert_eq!(charge(&buckets.at(3_000, "debtor", "", PER_USER), 3_000, 0), 7_000);
        assert!(Arc::ptr_eq(&in_use, &buckets.at(0, "reader", "", PER_USER)));
    }

    #[test]
    fn scope_decides_which_requests_share_a_bucket() {
        let per_pair = QuotaScope { is_per_user: true, clients: ClientScope::Each };
        for (scope, expected) in
            [(PER_USER, [true, false]), (PER_CLIENT, [false, true]), (per_pair, [false, false])]
        {
            let buckets = QuotaBuckets::default();
            let own = buckets.at(0, "ada", "etl", scope);
            let others = [buckets.at(0, "ada", "web", scope), buckets.at(0, "bob", "etl", scope)];
            assert_eq!(others.map(|other| Arc::ptr_eq(&own, &other)), expected, "{scope:?}");
        }
    }

    #[test]
    fn client_ids_beyond_the_bound_share_a_bucket_until_others_are_idle() {
        let buckets = QuotaBuckets::default();
        for id in 0..3 * BUCKETS_MAX {
            charge(&buckets.at(0, "ada", &id.to_string(), PER_CLIENT), 0, 2);
        }
        assert_eq!(buckets.len(), BUCKETS_MAX + 1);
        assert_eq!(charge(&buckets.at(0, "ada", "0", PER_CLIENT), 0, 0), 1);
        assert!(charge(&buckets.at(0, "ada", "new", PER_CLIENT), 0, 0) > 10_000);
        let named = QuotaScope { clients: ClientScope::Named, ..PER_CLIENT };
        assert_eq!(charge(&buckets.at(0, "ada", "etl", named), 0, 0), 0);
        assert_eq!(charge(&buckets.at(5, "ada", "new", PER_CLIENT), 5, 0), 0);
        let long = "x".repeat(CLIENT_ID_BYTES_MAX + 1);
        assert!(charge(&buckets.at(5, "ada", &long, PER_CLIENT), 5, 0) > 10_000);
    }
}
