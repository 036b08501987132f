//! Workers: async handlers for typed events, with ordering by key, retries, a dead-letter topic,
//! deduplication and graceful shutdown.
//!
//! ```no_run
//! use highwater_client::event::Event;
//! use highwater_client::worker::{Context, Outcome, Unhandled};
//! use highwater_client::Client;
//! use serde::{Deserialize, Serialize};
//! use std::time::Duration;
//!
//! #[derive(Serialize, Deserialize, Event)]
//! #[event(name = "order.placed", key = "order_id")]
//! struct OrderPlaced { order_id: String }
//!
//! struct Shop { /* pools, clients, settings */ }
//!
//! async fn charge(event: OrderPlaced, context: Context<Shop>) -> Outcome {
//!     // ...
//!     Outcome::Done
//! }
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::from_env().await?;
//! let worker = client.worker("payments", Shop {}).topic("orders").on(charge);
//! let worker = worker.start().await?;
//! worker.run_until(async { _ = tokio::signal::ctrl_c().await }, Duration::from_secs(20)).await?;
//! # Ok(()) }
//! ```
//!
//! # Guarantees
//!
//! These apply in a consumer group. [`WorkerBuilder::queue`] describes what differs for a queue.
//!
//! - An event is handled at least once. Its offset is committed only after it is done, skipped, or
//!   durable in the dead-letter topic. With an [`Inbox`], duplicates are skipped for as long as the
//!   inbox remembers the event. With [`WorkerBuilder::exactly_once`], each event's output is
//!   published exactly once.
//! - Events with the same key are handled one at a time and in order, even during retries. Other
//!   keys are not blocked, until 10,000 events or 64 MiB are waiting.
//! - A partition moves, and a worker shuts down, as soon as the running handlers have returned. The
//!   next owner receives the events that were waiting.
//! - At most [`WorkerBuilder::concurrency`] handlers run concurrently, and the number of events in
//!   progress is bounded.
//! - A handler may run longer than the group's progress timeout, up to
//!   [`WorkerBuilder::handling_max`], because the worker extends that timeout. A worker does not
//!   start a second handler for an event in progress.
//! - While the [breaker](BreakerPolicy) is open, no handler is called and no failure is counted, so
//!   a database outage delays events but does not dead-letter them. Retries dead-letter an event
//!   only if it fails alone, or while others succeed.
//! - A worker never stalls silently. An error that retries cannot fix stops it: [`Worker::failed`]
//!   completes, and [`Worker::run_until`] returns the error.

mod attempt;
mod attribution;
mod committer;
mod dead_letter;
mod error;
mod executor;
mod group_reader;
mod handler;
mod inbox;
mod key_queues;
mod ledger;
mod load;
mod outcome;
mod queues;
mod runner;
mod unhandled;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tower::util::{BoxCloneSyncService, ServiceExt};
use tower::{Layer, Service};

use crate::breaker::CircuitBreaker;
pub use crate::breaker::{BreakerPolicy, BreakerState};
use crate::client::Client;
use crate::config::RetryPolicy;
use crate::env::clamp_duration;
use crate::event::{self, Cause};
use crate::group::GroupConsumerBuilder;
use crate::tasks::Task;

pub use dead_letter::{
    DEAD_LETTER_ATTEMPTS, DEAD_LETTER_GROUP, DEAD_LETTER_OFFSET, DEAD_LETTER_PARTITION,
    DEAD_LETTER_REASON, DEAD_LETTER_TIMESTAMP, DEAD_LETTER_TOPIC,
};
pub use error::WorkerError;
pub use handler::{Context, HandlerService};
pub use inbox::{EventId, Inbox, MemoryInbox};
pub use outcome::Outcome;
pub use unhandled::Unhandled;

use attribution::FailureAttribution;
use committer::Committer;
use executor::KeyedExecutor;
use handler::{Router, Routes};
use key_queues::KeyQueues;
use ledger::Ledger;
use load::LoadMeter;
use queues::QueueExecutor;
use runner::{Phase, Runner};
use unhandled::UnhandledLog;

/// Customizes the worker's group members.
type MembershipConfig = Box<dyn Fn(GroupConsumerBuilder) -> GroupConsumerBuilder + Send + Sync>;

/// A type-erased layer.
type BoxLayer<S> = Box<dyn FnOnce(HandlerService<S>) -> HandlerService<S> + Send>;

/// Configures a [`Worker`]; created by [`Client::worker`].
pub struct WorkerBuilder<S> {
    client: Client,
    group: String,
    state: Arc<S>,
    topics: BTreeSet<String>,
    queues: Vec<String>,
    routes: Routes<S>,
    /// A configuration error, which `start` reports.
    config_error: Option<String>,
    layers: Vec<BoxLayer<S>>,
    concurrency: usize,
    retry: Option<RetryPolicy>,
    failures_max: Option<u32>,
    dead_letter: Option<String>,
    inbox: Option<Arc<dyn Inbox>>,
    breaker: Option<BreakerPolicy>,
    membership: Option<MembershipConfig>,
    on_deleted_events: Option<fn(&str, u32, i64)>,
    handling_max: Duration,
    topic_wait: Duration,
    is_exactly_once: bool,
    transaction_timeout: Option<Duration>,
}

/// The defaults of `retry` and `failures_max` in a consumer group. A queue has its own.
const RETRY: RetryPolicy =
    RetryPolicy { backoff_first: Duration::from_millis(100), backoff_max: Duration::from_secs(30) };
const FAILURES_MAX: u32 = 10;
/// The default timeout of an attempt: the longest that a group waits for a member.
const HANDLING_MAX: Duration = Duration::from_secs(86_400);
/// The default of `topic_wait`. It is long because services often start before their topics exist.
const TOPIC_WAIT: Duration = Duration::from_secs(30);

impl<S> std::fmt::Debug for WorkerBuilder<S> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut debug = formatter.debug_struct("WorkerBuilder");
        debug.field("group", &self.group).field("topics", &self.topics);
        debug.field("queues", &self.queues).finish_non_exhaustive()
    }
}

impl Client {
    /// Returns a builder for a worker in the consumer group `group`, which for a worker of
    /// [queues](WorkerBuilder::queue) is only its name. All handlers share `state`; pass `()` if
    /// they need none.
    pub fn worker<S: Send + Sync + 'static>(
        &self,
        group: impl Into<String>,
        state: impl Into<Arc<S>>,
    ) -> WorkerBuilder<S> {
        WorkerBuilder {
            client: self.clone(),
            group: group.into(),
            state: state.into(),
            topics: BTreeSet::new(),
            queues: Vec::new(),
            routes: Routes::default(),
            config_error: None,
            layers: Vec::new(),
            concurrency: 16,
            retry: None,
            failures_max: None,
            dead_letter: None,
            inbox: None,
            breaker: Some(BreakerPolicy::default()),
            membership: None,
            on_deleted_events: None,
            handling_max: HANDLING_MAX,
            topic_wait: TOPIC_WAIT,
            is_exactly_once: false,
            transaction_timeout: None,
        }
    }
}

impl<S: Send + Sync + 'static> WorkerBuilder<S> {
    /// Adds a topic to consume.
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.topics.insert(topic.into());
        self
    }

    /// Consumes a [queue](crate::queue) instead of joining a consumer group, with the same handlers.
    ///
    /// The queue's settings then decide the order, the backoff, the number of deliveries and the
    /// dead-letter topic. Every failed attempt counts as a failed delivery, and
    /// [`Context::attempt`] is the delivery count. While the breaker is open, the worker takes no
    /// messages.
    ///
    /// A worker with several queues prefers them in the order in which they were added. It may then
    /// hold up to [`concurrency`](Self::concurrency) messages of each.
    pub fn queue(mut self, queue: impl Into<String>) -> Self {
        self.queues.push(queue.into());
        self
    }

    /// Registers the handler for events of type `E`. An `E` that cannot be decoded is
    /// dead-lettered, and [`unhandled`](Self::unhandled) applies to events of other types.
    ///
    /// If `E` has a [schema](event::Event::SCHEMA), the handler also receives events without a
    /// `ce_type` whose schema has the same Protobuf message name. A JSON Schema must have the same
    /// `title` or, if no handler's does, be in `E`'s subject.
    pub fn on<E, F, Fut>(mut self, handler: F) -> Self
    where
        E: event::Event,
        F: Fn(E, Context<S>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output: Into<Outcome>> + Send + 'static,
    {
        if !self.routes.add(handler) {
            self.config_error = Some(format!("{} has two handlers; remove one", E::event_type()));
        }
        self
    }

    /// Skips events of type `E`, which this service has no use for, whatever
    /// [`unhandled`](Self::unhandled) is set to.
    pub fn ignore<E: event::Event>(mut self) -> Self {
        self.routes.ignored.insert(E::event_type());
        // For events that only their schema identifies.
        self.on(|_: E, _| std::future::ready(Outcome::Skip))
    }

    /// Sets what happens to an event that has no handler and is not [ignored](Self::ignore). The
    /// worker logs such events, and counts them in [`WorkerStats::unhandled`].
    ///
    /// The default is [`Unhandled::Retry`], which loses nothing when events of a new type arrive
    /// before every instance can handle them.
    pub fn unhandled(mut self, action: Unhandled) -> Self {
        self.routes.unhandled = action;
        self
    }

    /// Wraps all handlers in a tower layer. The last layer added is the outermost.
    ///
    /// A layer applies to each attempt, and an error from it is a failed attempt. A service that is
    /// not `Clone`, such as [`tower::limit::RateLimit`], needs a buffer around it.
    ///
    /// ```no_run
    /// # use highwater_client::worker::WorkerBuilder;
    /// # fn with(builder: WorkerBuilder<()>) -> WorkerBuilder<()> {
    /// use std::time::Duration;
    ///
    /// use tower::ServiceBuilder;
    /// use tower::timeout::TimeoutLayer;
    ///
    /// builder
    ///     .layer(TimeoutLayer::new(Duration::from_secs(5)))
    ///     .layer(ServiceBuilder::new().buffer(64).rate_limit(100, Duration::from_secs(1)).into_inner())
    /// # }
    /// ```
    pub fn layer<L>(mut self, layer: L) -> Self
    where
        L: Layer<HandlerService<S>> + Send + 'static,
        L::Service: Service<Context<S>, Response = Outcome, Error: Into<Cause>, Future: Send>
            + Clone
            + Send
            + Sync
            + 'static,
    {
        self.layers.push(Box::new(move |inner| {
            BoxCloneSyncService::new(layer.layer(inner).map_err(Into::into))
        }));
        self
    }

    /// Sets how many handlers run concurrently. Default: 16.
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.concurrency = handlers;
        self
    }

    /// Sets the backoff between attempts. Default: 100 ms doubling to 30 s, with jitter; for a
    /// queue, its own backoff.
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        let (backoff_first, backoff_max) =
            (clamp_duration(policy.backoff_first), clamp_duration(policy.backoff_max));
        self.retry = Some(RetryPolicy { backoff_first, backoff_max });
        self
    }

    /// Sets the number of failed attempts after which an event is dead-lettered. Default: 10.
    ///
    /// Failures during an outage do not count. That covers failures that open the breaker, failures
    /// while it is not closed, and failures while other events also fail and none succeeds. The
    /// value must exceed [`BreakerPolicy::calls_min`], so that the breaker can open before an event
    /// is dead-lettered.
    ///
    /// For a queue, every failure counts, and the value can only lower its `max_deliveries`.
    pub fn failures_max(mut self, failures: u32) -> Self {
        self.failures_max = Some(failures);
        self
    }

    /// Sets the dead-letter topic, which is created with one partition if it does not exist.
    /// Default: `GROUP.dead-letter`.
    pub fn dead_letter(mut self, topic: impl Into<String>) -> Self {
        self.dead_letter = Some(topic.into());
        self
    }

    /// Skips events that this inbox has already recorded. Default: no inbox.
    pub fn inbox(mut self, inbox: impl Inbox) -> Self {
        self.inbox = Some(Arc::new(inbox));
        self
    }

    /// Sets the policy of the circuit breaker that pauses the worker when handlers keep failing.
    /// Default: [`BreakerPolicy::default`].
    pub fn breaker(mut self, policy: BreakerPolicy) -> Self {
        self.breaker = Some(policy);
        self
    }

    /// Disables the circuit breaker, so that the worker continues however many handlers fail.
    pub fn without_breaker(mut self) -> Self {
        self.breaker = None;
        self
    }

    /// Sets the timeout of one attempt, after which the handler's future is dropped and the attempt
    /// fails. Default: one day.
    ///
    /// Until then the worker keeps the event's partition, regardless of the group's progress
    /// timeout. To detect hung handlers sooner, lower this or add tower's timeout as a
    /// [layer](Self::layer).
    pub fn handling_max(mut self, time: Duration) -> Self {
        self.handling_max = clamp_duration(time);
        self
    }

    /// Sets how long [`WorkerBuilder::start`] waits for a topic or a queue to be created. Default:
    /// 30 s.
    pub fn topic_wait(mut self, time: Duration) -> Self {
        self.topic_wait = clamp_duration(time);
        self
    }

    /// Sets a function that is called when a queue has lost unfinished events, instead of stopping the
    /// worker with [`QueueError::Missed`](crate::queue::QueueError::Missed). Its arguments are the topic,
    /// the partition and the offset at which the queue continues. For a group, use [`Self::membership`].
    pub fn on_deleted_events(mut self, report: fn(&str, u32, i64)) -> Self {
        self.on_deleted_events = Some(report);
        self
    }

    /// Customizes the group membership, such as its timeouts, start position or static id.
    pub fn membership(
        mut self,
        change: impl Fn(GroupConsumerBuilder) -> GroupConsumerBuilder + Send + Sync + 'static,
    ) -> Self {
        self.membership = Some(Box::new(change));
        self
    }

    /// Publishes each event's output exactly once, by committing it in one transaction with the
    /// event's offset. The handlers need no change.
    ///
    /// What a handler publishes to this cluster, with any [`Producer`](crate::Producer), is held in
    /// memory, and its ticket resolves immediately with the offset -1. The output of an attempt
    /// that fails is discarded. That of a successful one, or the event's dead letter, is committed
    /// once all earlier events of the partition are finished. Many events share a transaction.
    ///
    /// A handler may still run more than once for an event, so its other effects must be
    /// idempotent. A task that it spawns must publish through [`Context::client`]; other producers
    /// publish outside the transaction there.
    ///
    /// Each worker names its transactions `GROUP.worker-RANDOM`, and needs permission to write to
    /// that name. An [`inbox`](Self::inbox) cannot be combined with this setting.
    pub fn exactly_once(mut self) -> Self {
        self.is_exactly_once = true;
        self
    }

    /// Sets the timeout of an [exactly-once](Self::exactly_once) worker's transactions: the longest
    /// that a crashed worker delays the readers of its output. Handlers run before the transaction
    /// begins, and may take longer. Default: 10 s.
    pub fn transaction_timeout(mut self, timeout: Duration) -> Self {
        self.transaction_timeout = Some(timeout);
        self
    }

    fn check(&self) -> Result<(), WorkerError> {
        let invalid = |why: &str| Err(WorkerError::Misconfigured { why: why.to_owned() });
        if let Some(config_error) = &self.config_error {
            return invalid(config_error);
        }
        if self.topics.is_empty() && self.queues.is_empty() {
            return invalid("there is no topic to read: call .topic(\"...\") or .queue(\"...\")");
        }
        if self.routes.is_empty() {
            return invalid("there is no handler: call .on(...)");
        }
        if self.concurrency == 0 || self.failures_max == Some(0) {
            return invalid("concurrency and failures_max must be at least 1");
        }
        if self.is_exactly_once && self.inbox.is_some() {
            return invalid(
                "an inbox would skip an event that is redelivered because its output was not committed: \
                 remove .inbox(...) or .exactly_once()",
            );
        }
        if self.transaction_timeout.is_some() && !self.is_exactly_once {
            return invalid("transaction_timeout requires .exactly_once()");
        }
        if !self.queues.is_empty() {
            return self.group_only_setting().map_or(Ok(()), invalid);
        }
        let calls_min = self.breaker.map_or(0, |policy| policy.calls_min);
        let failures_max = self.failures_max.unwrap_or(FAILURES_MAX);
        if failures_max <= calls_min {
            return invalid(&format!(
                "with failures_max {failures_max} an event is dead-lettered before the breaker can open after {calls_min} calls: \
                 set failures_max above the breaker's calls_min"
            ));
        }
        Ok(())
    }

    /// Describes a setting that a worker of queues cannot apply.
    fn group_only_setting(&self) -> Option<&'static str> {
        if self.is_exactly_once {
            Some("a transaction cannot acknowledge a queue's events: remove .exactly_once()")
        } else if self.dead_letter.is_some() {
            Some("the queue's setting dead_letter_topic applies: remove .dead_letter(...)")
        } else if self.membership.is_some() {
            Some("the worker of a queue joins no consumer group: remove .membership(...)")
        } else {
            None
        }
    }

    /// Joins the group, or connects to the queues, and starts handling events.
    pub async fn start(mut self) -> Result<Worker, WorkerError> {
        self.check()?;
        let runner = Arc::new(self.take_runner());
        let tasks = match self.queues.is_empty() {
            true => self.start_in_group(&runner).await?,
            false => self.start_on_queues(&runner).await?,
        };
        Ok(Worker { control: runner, tasks })
    }

    /// Moves the handlers and their layers into a runner.
    fn take_runner(&mut self) -> Runner<S> {
        let routes = Arc::new(std::mem::take(&mut self.routes));
        let router = Router { routes: Arc::clone(&routes) };
        let router = router.map_err(|never: Infallible| -> Cause { match never {} });
        let mut service: HandlerService<S> = BoxCloneSyncService::new(router);
        for layer in self.layers.drain(..) {
            service = layer(service);
        }
        let now = self.client.shared.env.now();
        Runner {
            client: self.client.clone(),
            group: self.group.clone(),
            state: Arc::clone(&self.state),
            routes,
            service,
            retry: self.retry.unwrap_or(RETRY),
            inbox: self.inbox.take(),
            breaker: self.breaker.map(|policy| Arc::new(CircuitBreaker::new(policy, now))),
            running: Arc::new(Semaphore::new(self.concurrency.min(Semaphore::MAX_PERMITS))),
            load: LoadMeter::default(),
            unhandled_log: UnhandledLog::default(),
            phase: watch::Sender::new(Phase::Running),
            stats: Mutex::default(),
            error: Mutex::default(),
            handling_max: self.handling_max,
        }
    }

    async fn start_in_group(
        self,
        runner: &Arc<Runner<S>>,
    ) -> Result<Vec<JoinHandle<()>>, WorkerError> {
        let dead_letter_topic =
            self.dead_letter.unwrap_or_else(|| format!("{}.dead-letter", self.group));
        dead_letter::ensure_topic(&self.client, &dead_letter_topic).await.map_err(|error| {
            let (topic, error) = (dead_letter_topic.clone(), Box::new(error));
            WorkerError::DeadLetterTopic { topic, error }
        })?;
        let executor = Arc::new(KeyedExecutor {
            runner: Arc::clone(runner),
            failures_max: self.failures_max.unwrap_or(FAILURES_MAX),
            dead_letter_producer: self.client.producer(&dead_letter_topic).build(),
            // With a second event ready, a handler that returns does not wait for the reader.
            runnable_max: self.concurrency.saturating_mul(2),
            queues: KeyQueues::default(),
            attribution: FailureAttribution::default(),
            ledger: self.is_exactly_once.then(Ledger::default),
        });
        let committer = Committer::start(&executor, self.transaction_timeout).await?;
        // The executor limits its memory itself. A limit on uncommitted events would let one
        // postponed event stop its whole topic.
        let member = self.client.consumer("").topic_wait(self.topic_wait);
        let mut member = member.group(self.group).unacked_events_max(usize::MAX);
        if let Some(customize) = &self.membership {
            member = customize(member);
        }
        let joined = member.join_as_worker(self.topics.clone(), self.is_exactly_once).await;
        let topics = joined.map_err(|error| WorkerError::Consume(Box::new(error)))?;
        if let Some(breaker) = &runner.breaker {
            topics.iter().for_each(|topic| topic.report_pauses_from(breaker.watch()));
        }
        let reading = watch::Sender::new(());
        let reader = group_reader::read(executor, topics, reading.subscribe());

        let mut tasks = vec![runner.spawn(Task::WorkerReader, reader)];
        if let Some(committer) = committer {
            tasks.push(runner.spawn(Task::WorkerCommitter, committer.run(reading)));
        }
        Ok(tasks)
    }

    async fn start_on_queues(
        self,
        runner: &Arc<Runner<S>>,
    ) -> Result<Vec<JoinHandle<()>>, WorkerError> {
        let mut found = Vec::new();
        for queue in self.queues {
            let mut consumer =
                self.client.queue(queue).name(&self.group).queue_wait(self.topic_wait);
            if let Some(report) = self.on_deleted_events {
                consumer = consumer.on_deleted_events(report);
            }
            let queue = consumer.find_queue().await?;
            found.push((consumer.in_flight_max(self.concurrency), queue));
        }
        let has_queue = |topic: &String| found.iter().any(|(_, queue)| queue.topic == *topic);
        if let Some(topic) = self.topics.into_iter().find(|topic| !has_queue(topic)) {
            let why = format!(
                "none of its queues is of topic '{topic}', and it cannot also join a group: remove .topic(...)"
            );
            return Err(WorkerError::Misconfigured { why });
        }
        let mut consumers = Vec::new();
        for (consumer, queue) in found {
            consumers.push(consumer.subscribe_to(queue).await?);
        }
        let executor =
            QueueExecutor::new(Arc::clone(runner), self.concurrency, self.retry, self.failures_max);
        Ok(vec![runner.spawn(Task::WorkerReader, executor.read(consumers))])
    }
}

/// A worker's controls, with its state type erased.
trait WorkerControl: Send + Sync {
    fn enter(&self, phase: Phase);
    fn stats(&self) -> WorkerStats;
    fn breaker(&self) -> Option<watch::Receiver<BreakerState>>;
    fn phases(&self) -> watch::Receiver<Phase>;
    fn take_error(&self) -> Option<WorkerError>;
}

impl<S: Send + Sync + 'static> WorkerControl for Runner<S> {
    fn enter(&self, phase: Phase) {
        Runner::enter(self, phase);
    }

    fn stats(&self) -> WorkerStats {
        let mut stats = *self.stats.lock();
        stats.at_hand = u32::try_from(self.load.get().events).unwrap_or(u32::MAX);
        stats
    }

    fn breaker(&self) -> Option<watch::Receiver<BreakerState>> {
        self.breaker.as_ref().map(|breaker| breaker.watch())
    }

    fn phases(&self) -> watch::Receiver<Phase> {
        self.phase.subscribe()
    }

    fn take_error(&self) -> Option<WorkerError> {
        self.error.lock().take()
    }
}

/// A running worker. Dropping it cancels the handlers and leaves the group; unfinished events are
/// redelivered.
pub struct Worker {
    control: Arc<dyn WorkerControl>,
    tasks: Vec<JoinHandle<()>>,
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Worker").field("stats", &self.stats()).finish_non_exhaustive()
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.control.enter(Phase::Abandoned);
    }
}

impl Worker {
    /// Returns the worker's statistics.
    pub fn stats(&self) -> WorkerStats {
        self.control.stats()
    }

    /// Subscribes to the circuit breaker's state. Returns `None` if the breaker is disabled.
    pub fn breaker(&self) -> Option<watch::Receiver<BreakerState>> {
        self.control.breaker()
    }

    /// Completes when an error has stopped the worker. [`Worker::shutdown`] returns the error.
    ///
    /// The causes are: a handler returned [`Outcome::Fatal`], another process fenced the member, an
    /// event could be neither handled nor dead-lettered, transactions keep failing with an error
    /// that is not retriable, a queue was deleted, or the runtime shut down.
    pub async fn failed(&self) {
        let mut phases = self.control.phases();
        // The sender lives as long as `self`.
        _ = phases.wait_for(|phase| *phase == Phase::Abandoned).await;
    }

    /// Shuts down gracefully: stops consuming, lets running handlers finish for up to `drain`,
    /// commits and leaves the group. Events that are still unfinished are redelivered later.
    pub async fn shutdown(mut self, drain: Duration) -> Result<(), WorkerError> {
        self.control.enter(Phase::Draining);
        let tasks = std::mem::take(&mut self.tasks);
        let mut ending = futures::future::join_all(tasks);
        if tokio::time::timeout(drain, &mut ending).await.is_err() {
            self.control.enter(Phase::Abandoned);
            // Leaving the group has its own timeout.
            ending.await;
        }
        self.control.take_error().map_or(Ok(()), Err)
    }

    /// Runs until `signal` completes or the worker fails, then calls [`Worker::shutdown`].
    pub async fn run_until(
        self,
        signal: impl Future<Output = ()>,
        drain: Duration,
    ) -> Result<(), WorkerError> {
        tokio::select! {
            () = signal => {}
            () = self.failed() => {}
        }
        self.shutdown(drain).await
    }
}

/// A worker's statistics since it started. An exactly-once worker counts an event as done, skipped
/// or dead-lettered when its transaction commits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkerStats {
    /// Events handled successfully.
    pub done: u64,
    /// Events that were skipped: by their handler, as ignored, or for lack of a handler.
    pub skipped: u64,
    /// Attempts that found no handler. Each also counts as skipped, retried or dead-lettered.
    pub unhandled: u64,
    /// Events skipped because the inbox contained them.
    pub duplicates: u64,
    /// Attempts that were followed by a retry.
    pub retried: u64,
    /// Events published to the dead-letter topic.
    pub dead_lettered: u64,
    /// Events in progress: received and not yet finished, including those that are waiting.
    pub at_hand: u32,
    /// Events in progress that are waiting for a retry or for the breaker.
    pub waiting: u32,
}

impl WorkerStats {
    /// Returns the number of events in progress, which the field `at_hand` holds.
    pub fn in_progress(&self) -> u32 {
        self.at_hand
    }
}
