//! Limits the rate of password guesses without locking users out.
//!
//! Every password check takes a token from up to three buckets, and gives the tokens back unless
//! the password was wrong. When a bucket is empty, checks queue instead of failing, so a correct
//! password is still accepted. A correct password must wait as long as a wrong one: otherwise an
//! attacker could treat a slow response as a rejection and move on.
//!
//! The bucket of a user applies only to addresses from which that user has failed before. Guessing
//! from elsewhere therefore never delays a login.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use crate::env::Clock;

/// The limit on wrong passwords for one user from one address, for each [`Method`].
const PER_CLIENT: Rate = Rate { burst: 5, interval: Duration::from_millis(500) };
/// The limit on wrong passwords for one user from all addresses that have failed before.
const PER_USER: Rate = Rate { burst: 50, interval: Duration::from_millis(200) };
/// The limit on wrong passwords from one address for all users.
const PER_ADDRESS: Rate = Rate { burst: 100, interval: Duration::from_millis(100) };
/// How long the user's bucket applies to an address after a failure from that address.
const FAILURE_MEMORY: Duration = Duration::from_secs(600);
/// The longest time that a check waits in the queue. Even with [`FAILURE_DELAY`] added, the wait
/// stays below clients' usual timeout of 30 s.
pub const WAIT_MAX: Duration = Duration::from_secs(15);
/// The delay before a check that had to wait returns its error. With SCRAM, the broker cannot
/// detect that a client repeats one outdated password; the delay keeps such clients out of the
/// queue most of the time.
const FAILURE_DELAY: Duration = Duration::from_secs(5);
/// The maximum number of buckets, not counting those that a pending check uses.
const BUCKETS_MAX: usize = 20_000;

/// The mechanism by which a client presents its password. Separate queues keep clients that retry
/// SCRAM from delaying the others.
#[derive(Clone, Copy, Debug, Hash)]
pub enum Method {
    Plain,
    Scram,
}

/// The check was still queued after [`WAIT_MAX`].
#[derive(Debug)]
pub struct TooManyAttempts;

/// The token buckets of a node.
#[derive(Default)]
pub struct Attempts {
    /// Buckets are keyed by hash, because a client chooses the length of the name.
    hasher: RandomState,
    buckets: Mutex<Buckets>,
}

#[derive(Default)]
struct Buckets {
    by_key: HashMap<u64, Arc<Bucket>>,
    /// Buckets that the last eviction had to keep because they were in use.
    in_use: usize,
}

#[derive(Clone, Copy)]
struct Rate {
    burst: u32,
    /// The time it takes to refill one token.
    interval: Duration,
}

struct Bucket {
    rate: Rate,
    /// Tokio's mutex is fair, so waiting checks run in the order of their arrival.
    queue: Arc<tokio::sync::Mutex<()>>,
    state: Mutex<BucketState>,
}

#[derive(Default)]
struct BucketState {
    full_at: Duration,
    failed_at: Option<Duration>,
}

/// Permission to check one password. Dropping it returns its tokens.
#[derive(Default)]
pub struct Attempt {
    taken_from: Vec<Arc<Bucket>>,
    has_waited: bool,
    /// One client's checks run one at a time, so that each can use the result of the last.
    queue_guard: Option<OwnedMutexGuard<()>>,
}

impl Attempts {
    /// Waits until a password of `user` from `host` may be checked.
    pub async fn begin(
        &self,
        clock: &dyn Clock,
        method: Method,
        user: &str,
        host: &str,
    ) -> Result<Attempt, TooManyAttempts> {
        let address = network_of(host);
        let wait = async {
            let mut attempt = Attempt::default();
            let client = self.bucket(("client", method, user, address), PER_CLIENT);
            attempt.queue_guard = Some(attempt.take(&client, clock).await);
            let failed_at = client.state.lock().failed_at;
            if failed_at.is_some_and(|at| clock.monotonic() < at + FAILURE_MEMORY) {
                attempt.take(&self.bucket(("user", user), PER_USER), clock).await;
            }
            attempt.take(&self.bucket(("address", address), PER_ADDRESS), clock).await;
            attempt
        };
        tokio::time::timeout(WAIT_MAX, wait).await.map_err(|_| TooManyAttempts)
    }

    fn bucket(&self, key: impl Hash, rate: Rate) -> Arc<Bucket> {
        let key = self.hasher.hash_one(key);
        let mut buckets = self.buckets.lock();
        if buckets.by_key.len() >= BUCKETS_MAX + buckets.in_use {
            buckets.evict();
        }
        let new = || Arc::new(Bucket { rate, queue: Arc::default(), state: Mutex::default() });
        Arc::clone(buckets.by_key.entry(key).or_insert_with(new))
    }
}

impl Buckets {
    /// Evicts idle buckets until half of [`BUCKETS_MAX`] remain, starting with those that will be
    /// full soonest.
    fn evict(&mut self) {
        let idle = self.by_key.iter().filter(|(_, bucket)| Arc::strong_count(bucket) == 1);
        let mut idle: Vec<_> = idle.map(|(key, it)| (it.state.lock().full_at, *key)).collect();
        self.in_use = self.by_key.len() - idle.len();
        idle.sort_unstable();
        for (_, key) in &idle[..idle.len().saturating_sub(BUCKETS_MAX / 2)] {
            self.by_key.remove(key);
        }
    }
}

impl Bucket {
    /// The time until a token is available.
    fn wait(&self, now: Duration) -> Duration {
        let refill = self.state.lock().full_at.saturating_sub(now);
        refill.saturating_sub(self.rate.interval * (self.rate.burst - 1))
    }
}

impl Attempt {
    /// Waits for a token. The next check in the bucket's queue waits until the guard is dropped.
    async fn take(&mut self, bucket: &Arc<Bucket>, clock: &dyn Clock) -> OwnedMutexGuard<()> {
        let queue_guard = Arc::clone(&bucket.queue).lock_owned().await;
        let wait = bucket.wait(clock.monotonic());
        if !wait.is_zero() {
            self.has_waited = true;
            tokio::time::sleep(wait).await;
        }
        let mut state = bucket.state.lock();
        state.full_at = state.full_at.max(clock.monotonic()) + bucket.rate.interval;
        self.taken_from.push(Arc::clone(bucket));
        queue_guard
    }

    /// Counts a wrong password, and returns how long to delay the error.
    #[must_use]
    pub fn fail(mut self, now: Duration) -> Duration {
        for bucket in self.taken_from.drain(..) {
            bucket.state.lock().failed_at = Some(now);
        }
        if self.has_waited { FAILURE_DELAY } else { Duration::ZERO }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        for bucket in &self.taken_from {
            let mut state = bucket.state.lock();
            state.full_at = state.full_at.saturating_sub(bucket.rate.interval);
        }
    }
}

/// The address by which a client is throttled. One IPv6 host usually has a whole /64.
fn network_of(host: &str) -> Option<IpAddr> {
    Some(match host.parse().ok()? {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::task::unconstrained;

    use super::*;
    use crate::env::ManualClock;

    #[derive(Default)]
    struct Node {
        attempts: Attempts,
        clock: ManualClock,
    }

    impl Node {
        /// Begins an attempt, or returns `None` if it would have to wait.
        fn try_begin(&self, user: &str, host: &str) -> Option<Attempt> {
            let begin = self.attempts.begin(&self.clock, Method::Plain, user, host);
            unconstrained(begin).now_or_never().map(Result::unwrap)
        }

        /// Whether a wrong password is checked without a wait.
        fn guess(&self, user: &str, host: &str) -> bool {
            self.try_begin(user, host).map(|it| it.fail(self.clock.monotonic())).is_some()
        }

        fn advance(&self, time: Duration) {
            *self.clock.0.lock() += time;
        }
    }

    #[tokio::test]
    async fn guesses_are_limited_and_other_addresses_and_users_do_not_wait() {
        let node = Node::default();
        let mut checked = 0;
        for _ in 0..1_000 {
            node.advance(Duration::from_millis(10));
            checked += u32::from(node.guess("ada", "10.0.0.1"));
            assert!(node.try_begin("ada", "10.0.0.2").is_some());
            assert!(node.try_begin("bob", "10.0.0.1").is_some());
        }
        assert_eq!(checked, PER_CLIENT.burst + 19, "two a second for ten seconds");
    }

    #[tokio::test]
    async fn correct_passwords_use_no_tokens_and_do_not_reset_the_limit() {
        let node = Node::default();
        for _ in 0..PER_CLIENT.burst {
            assert!((0..500).all(|_| node.try_begin("ada", "10.0.0.1").is_some()));
            assert!(node.guess("ada", "10.0.0.1"));
        }
        assert!(!node.guess("ada", "10.0.0.1"));
    }

    #[tokio::test]
    async fn an_empty_bucket_delays_a_check_instead_of_failing_it() {
        let node = Node::default();
        while node.guess("ada", "10.0.0.1") {}
        let attempt = node.attempts.begin(&node.clock, Method::Plain, "ada", "10.0.0.1").await;
        assert_eq!(attempt.unwrap().fail(Duration::ZERO), FAILURE_DELAY);
    }

    #[tokio::test]
    async fn guesses_from_many_addresses_share_the_limit_of_the_user() {
        let node = Node::default();
        let round = || (0..200).filter(|n| node.guess("ada", &format!("10.0.1.{n}"))).count();
        assert_eq!(round(), 200, "the first check from an address never waits");
        assert_eq!(round() + round(), PER_USER.burst as usize);
        assert!(node.try_begin("ada", "10.0.2.1").is_some());
        node.advance(FAILURE_MEMORY);
        assert_eq!(round(), 200);
    }

    #[tokio::test]
    async fn guesses_for_many_users_share_the_limit_of_the_network() {
        let node = Node::default();
        let guess = |n: &u32| node.guess(&format!("user-{n}"), &format!("2001:db8::{n:x}"));
        assert_eq!((0..1_000).filter(guess).count(), PER_ADDRESS.burst as usize);
        assert!(node.try_begin("user-1", "2001:db8:0:1::1").is_some());
    }

    #[tokio::test]
    async fn memory_is_bounded_and_a_flood_does_not_evict_an_empty_bucket() {
        let node = Node::default();
        while node.guess("ada", "10.0.0.1") {}
        for n in 0..2 * BUCKETS_MAX {
            assert!(node.guess(&format!("user-{n}"), &format!("10.1.{}.{}", n / 256, n % 256)));
            assert!(node.attempts.buckets.lock().by_key.len() <= BUCKETS_MAX + 3);
        }
        assert!(!node.guess("ada", "10.0.0.1"));
    }
}
