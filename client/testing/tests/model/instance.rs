//! Configures, starts, stops and kills an instance of the service.
//!
//! Each instance has its own thread, runtime and client. Dropping the runtime is like `kill -9`:
//! the sockets close, and no task runs again to commit or to leave the group.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::worker::{MemoryInbox, Worker, WorkerBuilder, WorkerError};
use highwater_client::{BreakerPolicy, BreakerState, Client, RetryPolicy};
use tokio::sync::{oneshot, watch};

use crate::Result;
use crate::handler::{SLOW_JOB, Service, World, handle};
use crate::scenario::{Breaker, InstanceId, Mistake, Step};

/// The timeout of the sessions and transactions whose expiry the run waits for.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of all other sessions. It outlasts the watchdog, so an expiry cannot hide a stall.
const LONG_TIMEOUT: Duration = Duration::from_secs(600);
/// A shutdown that takes this long may have timed out on its last commit.
const SLOW_SHUTDOWN: Duration = Duration::from_secs(4);

type BreakerStates = Option<watch::Receiver<BreakerState>>;

/// A running instance. Dropping it kills the instance.
pub(crate) struct Instance {
    breaker: BreakerStates,
    shutdown: oneshot::Sender<Duration>,
    exited: oneshot::Receiver<()>,
}

impl Instance {
    /// Returns once the worker's `start` has returned.
    pub(crate) async fn start(world: Arc<World>, servers: String, id: InstanceId) -> Result<Self> {
        let (started_tx, started) = oneshot::channel::<Result<BreakerStates>>();
        let (shutdown, shutdown_rx) = oneshot::channel();
        let (exited_tx, exited) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name("test-worker".to_owned()).spawn(move || {
            match runtime.block_on(start_worker(&world, servers, id)) {
                Ok(worker) => {
                    _ = started_tx.send(Ok(worker.breaker()));
                    runtime.block_on(serve(&world, id, worker, shutdown_rx));
                }
                Err(error) => _ = started_tx.send(Err(error)),
            }
            drop(runtime);
            _ = exited_tx.send(());
        })?;
        Ok(Self { breaker: started.await??, shutdown, exited })
    }

    pub(crate) async fn stop(self, drain: Duration) -> Result {
        // A worker that has already stopped has recorded its error.
        _ = self.shutdown.send(drain);
        Ok(self.exited.await?)
    }

    pub(crate) async fn kill(self) -> Result {
        drop(self.shutdown);
        Ok(self.exited.await?)
    }

    /// Returns whether the breaker is open or half-open.
    pub(crate) fn is_throttled(&self) -> bool {
        self.breaker.as_ref().is_some_and(|state| *state.borrow() != BreakerState::Closed)
    }
}

async fn start_worker(world: &Arc<World>, servers: String, id: InstanceId) -> Result<Worker> {
    // The client ID identifies the instance in the group's description.
    let mut client = Client::builder().servers(servers).client_id(id.to_string());
    let grows = world.scenario.steps.iter().any(|step| matches!(step, Step::AddPartition { .. }));
    if grows && !world.scenario.is_group() {
        // A queue's worker finds added partitions when it refreshes its metadata.
        client = client.metadata_age_max(SHORT_TIMEOUT);
    }
    Ok(configure(world, &client.connect().await?, id).start().await?)
}

async fn serve(
    world: &World,
    id: InstanceId,
    worker: Worker,
    shutdown: oneshot::Receiver<Duration>,
) {
    let drain = tokio::select! {
        drain = shutdown => drain,
        () = worker.failed() => Ok(Duration::ZERO),
    };
    world.history.lock().unhandled += worker.stats().unhandled;
    let Ok(drain) = drain else { return };
    let slow = tokio::time::sleep(SLOW_SHUTDOWN);
    let mut stopping = std::pin::pin!(worker.shutdown(drain));
    let stopped = tokio::select! {
        biased;
        () = slow => {
            world.history.lock().slow_shutdowns.insert(id);
            stopping.await
        }
        stopped = &mut stopping => stopped,
    };
    if let Err(error) = stopped {
        world.history.lock().errors.push(format!("instance {id} stopped: {error}"));
    }
}

fn configure(world: &Arc<World>, client: &Client, id: InstanceId) -> WorkerBuilder<Service> {
    let scenario = &world.scenario;
    let (options, plan) = (scenario.options, scenario.instances[id]);
    let output = client.producer(scenario.output_topic()).build();
    let service = Service { world: Arc::clone(world), instance: id, output };
    let mut worker = client
        .worker(scenario.name(), service)
        .on(handle)
        .unhandled(options.unhandled)
        .concurrency(options.concurrency);
    if !options.has_queue_retries {
        let retry =
            RetryPolicy { backoff_first: options.backoff, backoff_max: 2 * options.backoff };
        worker = worker.retry(retry).failures_max(options.failures_max);
    }
    let sensitive = BreakerPolicy {
        window: Duration::from_millis(200),
        calls_min: 3,
        open_for: Duration::from_millis(20),
        probes: 2,
        ..BreakerPolicy::default()
    };
    worker = match options.breaker {
        Breaker::Disabled => worker.without_breaker(),
        Breaker::Default => worker,
        Breaker::Sensitive => worker.breaker(sensitive),
        Breaker::SlowCalls => {
            worker.breaker(BreakerPolicy { slow_call: SLOW_JOB, slow_rate: 0.3, ..sensitive })
        }
    };
    if !scenario.is_group() {
        return scenario.inputs().fold(worker, WorkerBuilder::queue);
    }
    if options.is_exactly_once {
        worker = worker.exactly_once();
        if scenario.is_killed(id) {
            worker = worker.transaction_timeout(SHORT_TIMEOUT);
        }
    }
    scenario.inputs().fold(worker, WorkerBuilder::topic).membership(move |member| {
        let member = member
            .start(options.start)
            .commit_interval(options.commit_interval)
            .session_timeout(if plan.has_short_session { SHORT_TIMEOUT } else { LONG_TIMEOUT });
        if options.has_static_id { member.static_id(format!("pod-{}", plan.pod)) } else { member }
    })
}

/// Checks that a worker with a mistake does not start, and that its error names the setting.
pub(crate) async fn expect_rejection(
    world: &Arc<World>,
    client: &Client,
    mistake: Mistake,
) -> Result {
    let worker = configure(world, client, 0);
    let (worker, setting) = match mistake {
        Mistake::ZeroConcurrency => (worker.concurrency(0), "concurrency"),
        Mistake::ZeroFailures => (worker.failures_max(0), "failures_max"),
        Mistake::DuplicateHandler => (worker.on(handle), "job.requested"),
        Mistake::ExactlyOnceWithInbox => {
            (worker.exactly_once().inbox(MemoryInbox::new(1)), "inbox")
        }
        Mistake::DeadLetterBeforeBreaker => {
            let policy = BreakerPolicy::default();
            (worker.breaker(policy).failures_max(policy.calls_min), "calls_min")
        }
        Mistake::QueueWithExactlyOnce => (worker.exactly_once(), "exactly_once"),
        Mistake::QueueWithTransactionTimeout => {
            (worker.transaction_timeout(SHORT_TIMEOUT), "transaction_timeout")
        }
        Mistake::QueueWithDeadLetterTopic => (worker.dead_letter("other"), "dead_letter"),
        Mistake::QueueWithMembership => (worker.membership(|member| member), "membership"),
        Mistake::QueueWithOtherTopic => (worker.topic("other"), "'other'"),
    };
    match worker.start().await {
        Err(WorkerError::Misconfigured { why }) if why.contains(setting) => Ok(()),
        other => Err(format!("{mistake:?} was not rejected with its reason: {other:?}").into()),
    }
}
