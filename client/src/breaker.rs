//! A circuit breaker, which suspends calls to a dependency that keeps failing.
//!
//! It is a state machine: the caller makes the calls, reports their outcomes and supplies the time.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::env::clamp_duration;

/// The number of buckets in the sliding window. Calls expire one bucket at a time.
const BUCKETS: u32 = 10;

/// The thresholds at which a circuit breaker opens and closes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BreakerPolicy {
    /// The sliding window over which calls are counted. Default: 10 s.
    pub window: Duration,
    /// The minimum number of calls in the window before the breaker can open. Default: 5.
    pub calls_min: u32,
    /// The fraction of failed calls, from 0 to 1, at which the breaker opens. Default: 0.5.
    pub failure_rate: f64,
    /// The duration from which a call counts as slow. Default: none does, because only the service
    /// knows how long its handlers should take.
    pub slow_call: Duration,
    /// The fraction of slow calls at which the breaker opens; a value above 1 disables this.
    /// Default: 0.8.
    pub slow_rate: f64,
    /// How long the breaker stays open before it allows probes. Default: 5 s.
    pub open_for: Duration,
    /// The number of calls allowed while half-open. The breaker closes if all succeed, and reopens
    /// if one fails or is slow. Default: 3.
    pub probes: u32,
}

impl Default for BreakerPolicy {
    fn default() -> Self {
        Self {
            window: Duration::from_secs(10),
            calls_min: 5,
            failure_rate: 0.5,
            slow_call: Duration::MAX,
            slow_rate: 0.8,
            open_for: Duration::from_secs(5),
            probes: 3,
        }
    }
}

/// The state of a circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BreakerState {
    /// All calls are allowed.
    Closed,
    /// No calls are allowed.
    Open,
    /// A few probe calls are allowed.
    HalfOpen,
}

impl BreakerPolicy {
    /// The policy for connections to brokers. It probes after only 250 ms, so that a restarted
    /// broker is used again promptly.
    pub(crate) fn for_connections() -> Self {
        Self {
            calls_min: 3,
            slow_call: Duration::from_millis(1_500),
            open_for: Duration::from_millis(250),
            probes: 1,
            ..Self::default()
        }
    }
}

impl std::fmt::Display for BreakerState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Closed => "closed",
            Self::Open => "open",
            Self::HalfOpen => "half-open",
        })
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    number: u64,
    calls: u32,
    failed: u32,
    slow: u32,
}

#[derive(Debug)]
enum Phase {
    Closed,
    Open { until: Instant },
    HalfOpen { in_flight: u32, succeeded: u32 },
}

#[derive(Debug)]
struct Core {
    phase: Phase,
    /// Incremented on every state change. Calls from an earlier generation are ignored.
    generation: u64,
    buckets: [Bucket; BUCKETS as usize],
}

/// A circuit breaker that concurrent callers share.
#[derive(Debug)]
pub(crate) struct CircuitBreaker {
    policy: BreakerPolicy,
    started: Instant,
    core: Mutex<Core>,
    states: watch::Sender<BreakerState>,
    /// Notified when a call that was denied may now be allowed.
    changed: Notify,
}

/// Permission to make one call. If it is dropped without an outcome, the call is not counted.
#[derive(Debug)]
pub(crate) struct Permit {
    breaker: Arc<CircuitBreaker>,
    generation: u64,
    is_finished: bool,
}

impl CircuitBreaker {
    pub(crate) fn new(policy: BreakerPolicy, now: Instant) -> Self {
        let policy = BreakerPolicy {
            window: clamp_duration(policy.window),
            slow_call: clamp_duration(policy.slow_call),
            open_for: clamp_duration(policy.open_for),
            ..policy
        };
        let core = Core { phase: Phase::Closed, generation: 0, buckets: Default::default() };
        let (states, _) = watch::channel(BreakerState::Closed);
        Self { policy, started: now, core: Mutex::new(core), states, changed: Notify::new() }
    }

    pub(crate) fn state(&self) -> BreakerState {
        *self.states.borrow()
    }

    /// Subscribes to the state.
    pub(crate) fn watch(&self) -> watch::Receiver<BreakerState> {
        self.states.subscribe()
    }

    fn transition_to(&self, core: &mut Core, phase: Phase) {
        let state = match phase {
            Phase::Closed => BreakerState::Closed,
            Phase::Open { .. } => BreakerState::Open,
            Phase::HalfOpen { .. } => BreakerState::HalfOpen,
        };
        core.phase = phase;
        core.generation += 1;
        core.buckets = Default::default();
        self.states.send_replace(state);
        self.changed.notify_waiters();
    }

    /// Returns a permit if a call is allowed now. Otherwise returns when to try again, or `None` to
    /// wait for [`CircuitBreaker::changed`].
    pub(crate) fn try_permit(self: &Arc<Self>, now: Instant) -> Result<Permit, Option<Instant>> {
        let mut core = self.core.lock();
        if let Phase::Open { until } = core.phase {
            if now < until {
                return Err(Some(until));
            }
            self.transition_to(&mut core, Phase::HalfOpen { in_flight: 0, succeeded: 0 });
        }
        if let Phase::HalfOpen { in_flight, succeeded } = &mut core.phase {
            if *in_flight + *succeeded >= self.probes() {
                return Err(None);
            }
            *in_flight += 1;
        }
        let generation = core.generation;
        Ok(Permit { breaker: Arc::clone(self), generation, is_finished: false })
    }

    /// Waits for a permit. `now` reads the clock.
    pub(crate) async fn permit(self: &Arc<Self>, now: impl Fn() -> Instant) -> Permit {
        loop {
            let changed = self.changed.notified();
            match self.try_permit(now()) {
                Ok(permit) => return permit,
                Err(None) => changed.await,
                Err(Some(until)) => tokio::select! {
                    () = tokio::time::sleep_until(until) => {}
                    () = changed => {}
                },
            }
        }
    }

    /// Returns the number of calls allowed while half-open.
    pub(crate) fn probes(&self) -> u32 {
        self.policy.probes.max(1)
    }

    /// Returns the window, within which repeated failures of one item count once.
    pub(crate) fn window(&self) -> Duration {
        self.policy.window
    }

    /// Records a call's outcome. Returns true if a failure is attributable to the call rather than
    /// to an outage: the breaker has stayed closed since the call started, or the outcome is
    /// [`CallOutcome::RepeatedFailure`].
    fn record(
        &self,
        generation: u64,
        call_outcome: CallOutcome,
        elapsed: Duration,
        now: Instant,
    ) -> bool {
        let mut core = self.core.lock();
        if core.generation != generation {
            return false;
        }
        let (slow, failed) = (self.is_slow(elapsed), call_outcome != CallOutcome::Success);
        match &mut core.phase {
            // This item's failure has already been counted.
            Phase::Closed if call_outcome == CallOutcome::RepeatedFailure => true,
            Phase::Closed => {
                self.count(&mut core.buckets, failed, slow, now);
                if self.has_tripped(&core.buckets, now) {
                    self.transition_to(
                        &mut core,
                        Phase::Open { until: now + self.policy.open_for },
                    );
                    return false;
                }
                true
            }
            Phase::HalfOpen { in_flight, .. } if call_outcome == CallOutcome::RepeatedFailure => {
                // Release the probe permit for another call. Otherwise one failing item would keep
                // the breaker open forever.
                *in_flight = in_flight.saturating_sub(1);
                self.changed.notify_waiters();
                true
            }
            Phase::HalfOpen { in_flight, succeeded } => {
                *in_flight = in_flight.saturating_sub(1);
                if failed || (slow && self.policy.slow_rate <= 1.0) {
                    self.transition_to(
                        &mut core,
                        Phase::Open { until: now + self.policy.open_for },
                    );
                    return false;
                }
                *succeeded += 1;
                if *succeeded >= self.probes() {
                    self.transition_to(&mut core, Phase::Closed);
                }
                false
            }
            // Unreachable: no permit has the generation of an open breaker.
            Phase::Open { .. } => false,
        }
    }

    pub(crate) fn is_slow(&self, elapsed: Duration) -> bool {
        elapsed >= self.policy.slow_call
    }

    fn bucket_number(&self, now: Instant) -> u64 {
        let bucket = (self.policy.window / BUCKETS).max(Duration::from_millis(1));
        let number = now.saturating_duration_since(self.started).as_nanos() / bucket.as_nanos();
        u64::try_from(number).unwrap_or(u64::MAX)
    }

    fn count(&self, buckets: &mut [Bucket], failed: bool, slow: bool, now: Instant) {
        let number = self.bucket_number(now);
        let index = usize::try_from(number % u64::from(BUCKETS)).unwrap_or(0);
        let bucket = &mut buckets[index];
        if bucket.number != number {
            *bucket = Bucket { number, ..Bucket::default() };
        }
        bucket.calls = bucket.calls.saturating_add(1);
        bucket.failed = bucket.failed.saturating_add(failed.into());
        bucket.slow = bucket.slow.saturating_add(slow.into());
    }

    fn has_tripped(&self, buckets: &[Bucket], now: Instant) -> bool {
        let newest = self.bucket_number(now);
        let counted = buckets.iter().filter(|bucket| bucket.number + u64::from(BUCKETS) > newest);
        let (mut calls, mut failed, mut slow) = (0.0, 0.0, 0.0);
        for bucket in counted {
            calls += f64::from(bucket.calls);
            failed += f64::from(bucket.failed);
            slow += f64::from(bucket.slow);
        }
        calls >= f64::from(self.policy.calls_min.max(1))
            && (failed >= calls * self.policy.failure_rate || slow >= calls * self.policy.slow_rate)
    }
}

/// The outcome of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallOutcome {
    Success,
    Failure,
    /// Another failure of an item (such as an event) whose first failure was already counted, at a
    /// time when no other item is failing. Retries of a single item do not indicate an outage.
    RepeatedFailure,
}

impl Permit {
    /// Records the call's outcome. Returns true if a failure is attributable to the call rather
    /// than to an outage.
    pub(crate) fn finish(
        mut self,
        call_outcome: CallOutcome,
        elapsed: Duration,
        now: Instant,
    ) -> bool {
        self.is_finished = true;
        self.breaker.record(self.generation, call_outcome, elapsed, now)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.is_finished {
            return;
        }
        let mut core = self.breaker.core.lock();
        if core.generation == self.generation
            && let Phase::HalfOpen { in_flight, .. } = &mut core.phase
        {
            *in_flight = in_flight.saturating_sub(1);
            drop(core);
            self.breaker.changed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUICK: Duration = Duration::from_millis(1);

    /// A breaker with a clock that the test advances.
    struct Fixture {
        breaker: Arc<CircuitBreaker>,
        now: Instant,
    }

    impl Fixture {
        fn new() -> Self {
            let policy = BreakerPolicy {
                window: Duration::from_secs(10),
                calls_min: 4,
                slow_call: Duration::from_secs(1),
                slow_rate: 0.5,
                open_for: Duration::from_secs(5),
                probes: 2,
                ..BreakerPolicy::default()
            };
            #[expect(clippy::disallowed_methods, reason = "the origin of the test's clock")]
            let now = Instant::now();
            Self { breaker: Arc::new(CircuitBreaker::new(policy, now)), now }
        }

        fn permit(&self) -> Permit {
            self.breaker.try_permit(self.now).expect("the breaker allows calls")
        }

        fn call(&self, failed: bool) -> bool {
            let call_outcome = if failed { CallOutcome::Failure } else { CallOutcome::Success };
            self.permit().finish(call_outcome, QUICK, self.now)
        }

        fn state(&self) -> BreakerState {
            self.breaker.state()
        }

        fn advance(&mut self, seconds: u64) {
            self.now += Duration::from_secs(seconds);
        }

        fn open(&mut self) {
            while self.state() != BreakerState::Open {
                self.call(true);
            }
        }
    }

    #[test]
    fn breaker_opens_only_after_enough_failures() {
        let fixture = Fixture::new();
        assert!(fixture.call(true), "three failures could be three bad events");
        assert!(fixture.call(true));
        assert!(fixture.call(true));
        assert!(!fixture.call(true), "the fourth is not the event's fault");
        assert_eq!(fixture.state(), BreakerState::Open);
        assert_eq!(
            fixture.breaker.try_permit(fixture.now).err(),
            Some(Some(fixture.now + Duration::from_secs(5)))
        );
    }

    #[test]
    fn repeated_failures_of_one_item_do_not_open_the_breaker_or_keep_it_open() {
        let mut fixture = Fixture::new();
        assert!(fixture.call(true));
        for _ in 0..50 {
            assert!(
                fixture.permit().finish(CallOutcome::RepeatedFailure, QUICK, fixture.now),
                "the item is at fault"
            );
        }
        assert_eq!(fixture.state(), BreakerState::Closed);
        fixture.open();
        fixture.advance(5);
        for _ in 0..5 {
            assert!(
                fixture.permit().finish(CallOutcome::RepeatedFailure, QUICK, fixture.now),
                "the item is at fault"
            );
        }
        fixture.call(false);
        fixture.call(false);
        assert_eq!(fixture.state(), BreakerState::Closed);
    }

    #[test]
    fn maximum_durations_do_not_overflow() {
        let policy = BreakerPolicy {
            window: Duration::MAX,
            slow_call: Duration::MAX,
            open_for: Duration::MAX,
            ..BreakerPolicy::default()
        };
        let mut fixture = Fixture::new();
        fixture.breaker = Arc::new(CircuitBreaker::new(policy, fixture.now));
        fixture.open();
        fixture.advance(1 << 29);
        assert!(fixture.breaker.try_permit(fixture.now).is_err());
    }

    #[test]
    fn failure_rate_below_the_threshold_keeps_the_breaker_closed() {
        let fixture = Fixture::new();
        for _ in 0..50 {
            assert!(fixture.call(false) && fixture.call(false) && fixture.call(true));
        }
        assert_eq!(fixture.state(), BreakerState::Closed);
    }

    #[test]
    fn failures_outside_the_window_expire() {
        let mut fixture = Fixture::new();
        for _ in 0..20 {
            fixture.call(true);
            fixture.advance(4);
        }
        assert_eq!(fixture.state(), BreakerState::Closed, "never four within ten seconds");
    }

    #[test]
    fn slow_calls_open_the_breaker() {
        let fixture = Fixture::new();
        for _ in 0..4 {
            fixture.permit().finish(CallOutcome::Success, Duration::from_secs(2), fixture.now);
        }
        assert_eq!(fixture.state(), BreakerState::Open);
    }

    #[test]
    fn half_open_admits_probes_and_closes_when_all_succeed() {
        let mut fixture = Fixture::new();
        fixture.open();
        fixture.advance(5);
        let (one, two) = (fixture.permit(), fixture.permit());
        assert_eq!(fixture.state(), BreakerState::HalfOpen);
        assert_eq!(fixture.breaker.try_permit(fixture.now).err(), Some(None));
        one.finish(CallOutcome::Success, QUICK, fixture.now);
        assert_eq!(
            fixture.breaker.try_permit(fixture.now).err(),
            Some(None),
            "one probe is still in flight"
        );
        two.finish(CallOutcome::Success, QUICK, fixture.now);
        assert_eq!(fixture.state(), BreakerState::Closed);
        assert!(fixture.call(true), "the window was reset");
    }

    #[test]
    fn failed_probe_reopens_the_breaker() {
        let mut fixture = Fixture::new();
        fixture.open();
        fixture.advance(5);
        assert!(!fixture.call(true), "a probe's failure is attributed to the outage");
        assert_eq!(fixture.state(), BreakerState::Open);
        fixture.advance(4);
        assert!(fixture.breaker.try_permit(fixture.now).is_err());
        fixture.advance(1);
        assert!(fixture.breaker.try_permit(fixture.now).is_ok());
    }

    #[test]
    fn dropped_probe_frees_its_permit() {
        let mut fixture = Fixture::new();
        fixture.open();
        fixture.advance(5);
        let (one, two) = (fixture.permit(), fixture.permit());
        drop(one);
        let three = fixture.permit();
        two.finish(CallOutcome::Success, QUICK, fixture.now);
        three.finish(CallOutcome::Success, QUICK, fixture.now);
        assert_eq!(fixture.state(), BreakerState::Closed);
    }

    #[test]
    fn call_started_before_opening_is_ignored() {
        let mut fixture = Fixture::new();
        let early = fixture.permit();
        fixture.open();
        fixture.advance(5);
        let (one, two) = (fixture.permit(), fixture.permit());
        assert!(!early.finish(CallOutcome::Failure, QUICK, fixture.now));
        one.finish(CallOutcome::Success, QUICK, fixture.now);
        two.finish(CallOutcome::Success, QUICK, fixture.now);
        assert_eq!(fixture.state(), BreakerState::Closed);
    }
}
