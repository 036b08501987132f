//! Retries a request until it reaches a leader, for every feature and protocol (ADR 71).
//!
//! [`Node::call_leader`] runs each attempt on this node, or forwards it once. The reason of its error
//! decides what follows:
//!
//! | reason | the attempt | it is repeated |
//! | --- | --- | --- |
//! | `NOT_LEADER` | had no effect | always |
//! | `NOT_READY` | had no effect | unless the mode is `AtMostOnce` or `ReadOnce` |
//! | `OUTCOME_UNKNOWN`, `NOT_COORDINATOR` | may have had an effect | likewise |
//! | any other | was decided | never |
//!
//! A write that may have had an effect ends with a leader's decision or with `OUTCOME_UNKNOWN`.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::call_error::{CallError, from_leader, from_peer};
use super::peer::{PeerCalls, PeerError};
use super::{Node, NodeId, SharedView};
use crate::backoff::Backoff;
use crate::env::Clock;
use crate::error::{BrokerError, Reason};
use crate::findings::{Finding, Kind, Step, THIS_NODE};

/// The time limit of a request.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for one leader, which may have stalled and been replaced.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// A forwarded request that gets no response for this long counts towards [`stalled`].
pub const STALLED_AFTER: Duration = Duration::from_secs(5);
/// The time kept for the last attempt, so that the deadline does not make its outcome unknown.
const LAST_ATTEMPT_MIN: Duration = Duration::from_millis(250);
/// The backoff between attempts. A change of the view ends it early.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));

/// Whether a request can be repeated. The text names its recipient in errors.
#[derive(Clone, Copy, Debug)]
pub enum RetryMode {
    /// A write that must not run twice.
    AtMostOnce,
    /// A read, or another harmless request, whose caller retries it.
    ReadOnce,
    /// A read, or another request whose unnoticed success is harmless.
    Read(&'static str),
    /// A read whose attempt can wait at the leader until the deadline.
    LongPoll(&'static str),
    /// A write that takes effect once, however often it is sent.
    IdempotentWrite(&'static str),
}

impl RetryMode {
    /// Converts the error of a forwarded attempt. Without a response, a write's outcome is unknown.
    pub fn error(self, error: PeerError) -> CallError {
        match self {
            Self::AtMostOnce | Self::IdempotentWrite(_) => from_leader(error),
            Self::ReadOnce | Self::Read(_) | Self::LongPoll(_) => from_peer(error),
        }
    }
}

/// Sends a request to the node at an address.
pub trait Forward<T>:
    for<'a> Fn(&'a dyn PeerCalls, &'a str) -> BoxFuture<'a, Result<T, PeerError>>
{
}

impl<T, F> Forward<T> for F where
    F: for<'a> Fn(&'a dyn PeerCalls, &'a str) -> BoxFuture<'a, Result<T, PeerError>>
{
}

/// The error of one attempt.
pub trait AttemptError: From<BrokerError> + Display {
    /// Returns the reason code.
    fn reason(&self) -> Reason;
}

impl AttemptError for BrokerError {
    fn reason(&self) -> Reason {
        Self::reason(self)
    }
}

impl AttemptError for CallError {
    fn reason(&self) -> Reason {
        Self::reason(self)
    }
}

/// The time that a request has. Several calls to leaders can share it.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    started_at: Duration,
    limit: Duration,
    has_caller_timeout: bool,
}

impl Deadline {
    /// Returns a deadline at this monotonic time, which may be beyond [`REQUEST_TIMEOUT`].
    pub fn at(clock: &dyn Clock, end: Duration) -> Self {
        let started_at = clock.monotonic();
        Self { started_at, limit: end.saturating_sub(started_at), has_caller_timeout: false }
    }

    fn new(clock: &dyn Clock, caller_timeout: Option<Duration>) -> Self {
        let limit = caller_timeout.map_or(REQUEST_TIMEOUT, |it| REQUEST_TIMEOUT.min(it - it / 4));
        Self { started_at: clock.monotonic(), limit, has_caller_timeout: caller_timeout.is_some() }
    }

    fn remaining(self, clock: &dyn Clock) -> Duration {
        (self.started_at + self.limit).saturating_sub(clock.monotonic())
    }
}

/// The attempts of one request.
pub struct Retries<'a> {
    clock: &'a dyn Clock,
    views: &'a watch::Sender<Arc<SharedView>>,
    stopped: &'a CancellationToken,
    mode: RetryMode,
    deadline: Deadline,
    backoff: Backoff,
    /// When the latest retry started.
    retried_at: Option<Duration>,
    may_have_written: bool,
}

impl Retries<'_> {
    /// Repeats `attempt`, which must limit its own duration.
    pub async fn run<T, E: AttemptError, F>(&mut self, attempt: impl Fn() -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        // This is compiled for each caller, so all decisions are in `back_off`.
        loop {
            let error = match attempt().await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            self.back_off(error).await?;
        }
    }

    /// Repeats `attempt`, and abandons each one after `timeout` or at the deadline.
    pub async fn run_with_timeout<T, E: AttemptError, F>(
        &mut self,
        timeout: Duration,
        attempt: impl Fn() -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let (clock, deadline) = (self.clock, self.deadline);
        self.run(|| within(timeout.min(deadline.remaining(clock)), attempt())).await
    }

    /// Whether a failed attempt of a write may have had an effect.
    pub fn may_have_written(&self) -> bool {
        self.may_have_written
    }

    /// Waits for the next attempt, or returns the request's error if there is none.
    pub async fn back_off<E: AttemptError>(&mut self, error: E) -> Result<(), E> {
        let is_lost = matches!(error.reason(), Reason::OutcomeUnknown | Reason::NotCoordinator);
        let recipient = match (self.mode, error.reason()) {
            (_, Reason::NotLeader) => "the leader",
            (
                RetryMode::Read(name)
                | RetryMode::LongPoll(name)
                | RetryMode::IdempotentWrite(name),
                reason,
            ) if is_lost || reason == Reason::NotReady => name,
            // This error comes before the leader looks for an earlier attempt.
            (_, Reason::DiskFull) if self.may_have_written => {
                return Err(BrokerError::OutcomeUnknown { why: "the leader's disk is full" }.into());
            }
            _ => return Err(error),
        };
        tracing::debug!(%error, "cannot reach {recipient}");
        self.may_have_written |= is_lost && matches!(self.mode, RetryMode::IdempotentWrite(_));
        let delay = self.backoff.next_delay();
        let is_late = self.deadline.remaining(self.clock) <= self.reserve(is_lost) + delay;
        if is_late || self.stopped.is_cancelled() {
            return Err(if self.may_have_written {
                response_lost().into()
            } else if is_lost {
                BrokerError::NotReady { why: format!("{recipient} did not respond") }.into()
            } else {
                error
            });
        }
        let mut views = self.views.subscribe();
        _ = tokio::time::timeout(delay, views.changed()).await;
        self.retried_at = Some(self.clock.monotonic());
        Ok(())
    }

    /// Returns how long before the deadline the retries end.
    fn reserve(&self, is_lost: bool) -> Duration {
        if self.may_have_written || matches!(self.mode, RetryMode::LongPoll(_)) {
            Duration::ZERO
        } else if self.deadline.has_caller_timeout
            || matches!(self.mode, RetryMode::AtMostOnce | RetryMode::ReadOnce)
        {
            // This node may be cut off, so leave the client time to try another.
            self.deadline.limit / 2
        } else {
            // The next rejection may be as slow. Cutting it short would hide its reason.
            let retried_at = self.retried_at.filter(|_| !is_lost);
            let took = retried_at.map(|at| self.clock.monotonic().saturating_sub(at));
            LAST_ATTEMPT_MIN + took.unwrap_or_default()
        }
    }
}

/// Runs one attempt, whose response counts as lost after `timeout`.
pub async fn within<T, E: From<BrokerError>>(
    timeout: Duration,
    attempt: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    tokio::time::timeout(timeout, attempt).await.unwrap_or_else(|_| Err(response_lost().into()))
}

/// Returns the failure to record while a request to `leader` waits. The connection may seem to work,
/// as when a proxy acknowledges its pings.
pub fn stalled(leader: NodeId) -> Finding {
    Kind::ForwardingStalled
        .of_cluster(format!("its clients' requests keep waiting for a response from node {leader}"))
        .advise("check that node's load, and the network and any proxy between the two")
        .remedy([Step::RepairNetwork(THIS_NODE), Step::RepairNetwork(leader)])
}

/// Returns the error of an attempt that may have had an effect.
pub fn response_lost() -> BrokerError {
    let why = "no leader confirmed the request in time; a majority of the nodes must be up";
    BrokerError::OutcomeUnknown { why }
}

/// Converts the error of a preparatory write, such as creating a topic on first use. Whatever its
/// outcome, the request that needed it has had no effect.
pub fn prerequisite_failed(error: BrokerError) -> BrokerError {
    match error {
        BrokerError::OutcomeUnknown { why } => BrokerError::NotReady { why: why.to_owned() },
        error => error,
    }
}

impl Node {
    /// Returns a deadline early enough for a caller with this timeout to receive the error.
    /// Otherwise the caller could not tell a missing leader from a dead node.
    pub fn deadline(&self, caller_timeout: Option<Duration>) -> Deadline {
        Deadline::new(&*self.inner.deps.clock, caller_timeout)
    }

    /// Starts a request. Without a deadline, it has [`REQUEST_TIMEOUT`] from now.
    pub fn retries(&self, mode: RetryMode, deadline: Option<Deadline>) -> Retries<'_> {
        Retries {
            clock: &*self.inner.deps.clock,
            views: &self.inner.metadata.view,
            stopped: &self.inner.cancel,
            mode,
            deadline: deadline.unwrap_or_else(|| self.deadline(None)),
            backoff: BACKOFF,
            retried_at: None,
            may_have_written: false,
        }
    }

    /// Serves a request with `local`. If that names another node as the leader or coordinator, sends
    /// it there with `forward`. Retries as `mode` allows.
    pub async fn call_leader<T, E: Into<CallError>, F: Future<Output = Result<T, E>>>(
        &self,
        mode: RetryMode,
        deadline: Option<Deadline>,
        local: impl Fn() -> F,
        forward: impl Forward<T>,
    ) -> Result<T, CallError> {
        let attempt = || async {
            let address = match local().await.map_err(Into::into) {
                Err(CallError::Local(error)) => self.forwarding_address(error)?,
                outcome => return outcome,
            };
            forward(&*self.inner.deps.calls, &address).await.map_err(|error| mode.error(error))
        };
        self.retries(mode, deadline).run(attempt).await
    }

    /// Repeats `attempt`, which chooses a node itself, while it fails with `NOT_LEADER`.
    pub async fn retry_at_leader<T, E: AttemptError, F>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        self.retries(RetryMode::AtMostOnce, None).run(attempt).await
    }

    /// Returns the internal address of the other node that `error` names as the leader, or else
    /// the error.
    pub fn forwarding_address(&self, error: BrokerError) -> Result<String, BrokerError> {
        match error {
            BrokerError::NotLeader { leader: Some(leader) }
            | BrokerError::NotCoordinator { leader: Some(leader) }
                if leader != self.id() =>
            {
                self.internal_address_of(leader)
            }
            error => Err(error),
        }
    }

    /// Returns the address at which other nodes reach `node`.
    pub fn internal_address_of(&self, node: NodeId) -> Result<String, BrokerError> {
        let view = self.shared_view();
        view.nodes.get(&node).map(|node| node.internal_address.clone()).ok_or_else(|| {
            BrokerError::NotReady { why: format!("node {node} is not in this node's metadata yet") }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::Instant;

    use self::Step::*;
    use super::*;

    const READ: RetryMode = RetryMode::Read("the coordinator");
    const WRITE: RetryMode = RetryMode::IdempotentWrite("the coordinator");

    /// Follows the runtime's paused time.
    #[derive(Debug)]
    struct VirtualClock(Instant);

    impl Clock for VirtualClock {
        fn monotonic(&self) -> Duration {
            self.0.elapsed()
        }

        fn wall_ms(&self) -> i64 {
            0
        }
    }

    /// What happens to one attempt.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Step {
        NoLeader,
        SlowRejection,
        Loading,
        FullDisk,
        // The leader applies the request in all of the following.
        ConnectionBreaks,
        CoordinatorStops,
        Stalls,
        Responds,
    }

    struct Fixture {
        clock: VirtualClock,
        views: watch::Sender<Arc<SharedView>>,
        stopped: CancellationToken,
        caller_timeout: Option<Duration>,
        end: Option<Duration>,
        applied: Cell<u32>,
    }

    impl Fixture {
        #[expect(clippy::disallowed_methods, reason = "the runtime's time is paused")]
        fn new() -> Self {
            Self {
                clock: VirtualClock(Instant::now()),
                views: watch::Sender::new(Arc::default()),
                stopped: CancellationToken::new(),
                caller_timeout: None,
                end: None,
                applied: Cell::new(0),
            }
        }

        async fn attempt(&self, step: Step) -> Result<(), BrokerError> {
            let is_applied = !matches!(step, NoLeader | SlowRejection | Loading | FullDisk);
            self.applied.set(self.applied.get() + u32::from(is_applied));
            match step {
                NoLeader => Err(BrokerError::NotLeader { leader: None }),
                Loading => Err(BrokerError::NotReady { why: "loading".to_owned() }),
                SlowRejection => {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    Err(BrokerError::NotLeader { leader: None })
                }
                FullDisk => Err(BrokerError::DiskFull),
                ConnectionBreaks => Err(response_lost()),
                CoordinatorStops => Err(BrokerError::NotCoordinator { leader: None }),
                Stalls => std::future::pending().await,
                Responds => Ok(()),
            }
        }

        /// Runs a request, and returns its reason or `OK`. The last step repeats.
        async fn run(&self, mode: RetryMode, steps: &[Step]) -> &'static str {
            let mut retries = Retries {
                clock: &self.clock,
                views: &self.views,
                stopped: &self.stopped,
                mode,
                deadline: match self.end {
                    Some(end) => Deadline::at(&self.clock, end),
                    None => Deadline::new(&self.clock, self.caller_timeout),
                },
                backoff: BACKOFF,
                retried_at: None,
                may_have_written: false,
            };
            let next = Cell::new(0_usize);
            let attempt = || self.attempt(steps[next.replace(next.get() + 1).min(steps.len() - 1)]);
            let result = retries.run_with_timeout(ATTEMPT_TIMEOUT, attempt).await;
            result.map_or_else(|error| error.reason().as_str(), |()| "OK")
        }
    }

    fn all_sequences() -> impl Iterator<Item = [Step; 3]> {
        const ALL: [Step; 7] =
            [NoLeader, Loading, FullDisk, ConnectionBreaks, CoordinatorStops, Stalls, Responds];
        ALL.into_iter().flat_map(|a| ALL.into_iter().flat_map(move |b| ALL.map(|c| [a, b, c])))
    }

    #[tokio::test(start_paused = true)]
    async fn slow_rejections_end_with_their_own_reason() {
        for mode in [READ, WRITE] {
            assert_eq!(Fixture::new().run(mode, &[SlowRejection]).await, "NOT_LEADER");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn failed_write_has_an_unknown_outcome_exactly_if_a_response_was_lost() {
        for steps in all_sequences() {
            let fixture = Fixture::new();
            let reason = fixture.run(WRITE, &steps).await;
            let is_applied = fixture.applied.get() > 0;
            assert_eq!(matches!(reason, "OK" | "OUTCOME_UNKNOWN"), is_applied, "{steps:?}");
            let decisive = steps.into_iter().find(|step| matches!(step, FullDisk | Responds));
            assert_eq!(reason == "OK", decisive == Some(Responds), "{steps:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn at_most_once_request_is_repeated_only_while_there_is_no_leader() {
        for steps in all_sequences() {
            let fixture = Fixture::new();
            let reason = fixture.run(RetryMode::AtMostOnce, &steps).await;
            assert!(fixture.applied.get() <= 1, "{steps:?}");
            let decisive = steps.into_iter().find(|step| *step != NoLeader);
            assert_eq!(reason == "OK", decisive == Some(Responds), "{steps:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn read_is_repeated_after_a_lost_response_and_has_no_unknown_outcome() {
        for lost in [ConnectionBreaks, CoordinatorStops, Stalls] {
            assert_eq!(Fixture::new().run(READ, &[lost, Responds]).await, "OK");
            assert_eq!(Fixture::new().run(READ, &[lost]).await, "NOT_READY");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn all_modes_share_one_deadline_that_precedes_the_callers() {
        for (mode, step, caller_timeout_s, expected_ms) in [
            (RetryMode::AtMostOnce, NoLeader, None, 5_000),
            (READ, ConnectionBreaks, None, 9_750),
            (WRITE, NoLeader, None, 9_750),
            (WRITE, ConnectionBreaks, None, 10_000),
            (WRITE, Stalls, Some(u64::MAX), 10_000),
            (WRITE, Stalls, Some(8), 6_000),
            (READ, Loading, Some(8), 3_000),
            (READ, Stalls, Some(0), 0),
        ] {
            let caller_timeout = caller_timeout_s.map(Duration::from_secs);
            let fixture = Fixture { caller_timeout, ..Fixture::new() };
            fixture.run(mode, &[step]).await;
            let error = fixture.clock.monotonic().abs_diff(Duration::from_millis(expected_ms));
            assert!(error <= BACKOFF.delay_after(u32::MAX), "{mode:?}, {step:?}: off by {error:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn long_poll_is_repeated_until_its_own_deadline() {
        let mode = RetryMode::LongPoll("the controller");
        // The third attempt starts although less time is left than the second took.
        let fixture = Fixture { end: Some(Duration::from_millis(2_500)), ..Fixture::new() };
        assert_eq!(fixture.run(mode, &[SlowRejection, SlowRejection, Responds]).await, "OK");

        let end = 3 * REQUEST_TIMEOUT;
        let fixture = Fixture { end: Some(end), ..Fixture::new() };
        assert_eq!(fixture.run(mode, &[NoLeader, Loading]).await, "NOT_READY");
        assert!(end - fixture.clock.monotonic() <= BACKOFF.delay_after(u32::MAX));
    }

    #[tokio::test(start_paused = true)]
    async fn new_view_ends_the_backoff() {
        let fixture = Fixture::new();
        let elect = async { fixture.views.send_replace(Arc::default()) };
        let (reason, _) = futures::join!(fixture.run(READ, &[NoLeader, Responds]), elect);
        assert_eq!((reason, fixture.clock.monotonic()), ("OK", Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn stopped_node_does_not_retry() {
        let fixture = Fixture::new();
        fixture.stopped.cancel();
        assert_eq!(fixture.run(WRITE, &[Loading, Responds]).await, "NOT_READY");
        assert_eq!(fixture.run(WRITE, &[ConnectionBreaks, Responds]).await, "OUTCOME_UNKNOWN");
    }
}
