//! Executes a scenario's steps, and applies the oracle during and after them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::GroupState;
use highwater_testing::Broker;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::Result;
use crate::coverage::Coverage;
use crate::fixture::Fixture;
use crate::handler::World;
use crate::history::Status;
use crate::instance::{Instance, expect_rejection};
use crate::progress::Snapshot;
use crate::safety::Results;
use crate::scenario::{Behaviour, Breaker, InstanceId, JobId, Scenario, Step};
use crate::watchdog::{Check, soon, until};

/// Runs a scenario, and returns the situations that occurred.
///
/// Each run has its own broker, because concurrent runs would overload one metadata log.
pub(crate) async fn run(scenario: &Scenario) -> Result<Coverage> {
    let broker = Broker::start_with(|config| {
        // A single node needs no fast elections, and slower ticks make idle partitions cheaper.
        config.raft.tick_ms = 100;
        config.storage.reserve_bytes = 0;
    })
    .await;
    let fixture = Fixture { client: broker.client().await, scenario };
    let world = World {
        scenario: scenario.clone(),
        history: Mutex::default(),
        gate: watch::Sender::new(0),
    };
    let driver = Driver {
        scenario,
        fixture: &fixture,
        servers: broker.servers(),
        world: Arc::new(world),
        instances: BTreeMap::new(),
        coverage: Coverage::default(),
    };
    let outcome = driver.run().await;
    broker.kill(0).await;
    outcome
}

struct Driver<'a> {
    scenario: &'a Scenario,
    fixture: &'a Fixture<'a>,
    servers: String,
    world: Arc<World>,
    instances: BTreeMap<InstanceId, Instance>,
    coverage: Coverage,
}

impl Driver<'_> {
    async fn run(mut self) -> Result<Coverage> {
        self.world.history.lock().attempts.resize(self.scenario.backlog.end, Vec::new());
        self.fixture.create().await?;
        if let Some(mistake) = self.scenario.mistake {
            soon(expect_rejection(&self.world, &self.fixture.client, mistake)).await?;
        }
        for (index, step) in self.scenario.steps.iter().enumerate() {
            self.coverage.count_step(step, self.instances.len());
            self.execute(step).await.map_err(|why| format!("step {index}: {why}"))?;
        }
        self.finish().await?;
        Ok(self.coverage)
    }

    async fn execute(&mut self, step: &Step) -> Result {
        match *step {
            Step::Start(id) => {
                let starting = Instance::start(Arc::clone(&self.world), self.servers.clone(), id);
                self.instances.insert(id, soon(starting).await?);
            }
            Step::Stop(id, drain) => soon(self.take(id).stop(drain)).await?,
            Step::Kill(id) => soon(self.take(id).kill()).await?,
            Step::Publish(ref jobs) => {
                self.world.history.lock().attempts.resize(jobs.end, Vec::new());
                self.fixture.publish(jobs.clone()).await?;
            }
            Step::AddPartition { topic, total } => {
                let admin = self.fixture.client.admin();
                admin.add_partitions(&self.scenario.input(topic), total).await?;
            }
            Step::Sleep(time) => tokio::time::sleep(time).await,
            Step::ExpectProgress => {
                let result = self.expect(|state| self.check_progress(state)).await?;
                self.coverage.count(format!("progress: {result}"));
            }
            Step::ExpectStableGroup => self.expect(|state| state.check_assignment()).await?,
            Step::OpenGate => {
                let published = self.world.history.lock().attempts.len();
                self.world.gate.send_replace(published);
            }
            Step::Unpark => self.unpark().await?,
        }
        Ok(())
    }

    fn take(&mut self, id: InstanceId) -> Instance {
        self.instances.remove(&id).expect("a scenario stops only running instances")
    }

    /// Waits for a condition. Meanwhile, no worker may stop or commit an unfinished job.
    async fn expect<T>(&self, condition: impl Fn(&Snapshot) -> Check<T>) -> Result<T> {
        let (scenario, admin) = (self.scenario, self.fixture.client.admin());
        until(async || {
            self.check_errors()?;
            // The offsets are read first, so the history contains everything that they cover.
            let group = match scenario.is_group() {
                true => Some(admin.describe_group(&scenario.name()).await?),
                false => None,
            };
            let gate = *self.world.gate.borrow();
            let history = &*self.world.history.lock();
            let running = self.instances.keys().copied().collect();
            let state = Snapshot { scenario, history, gate, running, group: group.as_ref() };
            if let Some(job) = history.unfinished(scenario).find(|job| state.is_committed(*job)) {
                let details = history.describe(scenario, job);
                return Err(format!("the group committed past an unfinished job{details}").into());
            }
            Ok(condition(&state))
        })
        .await
    }

    fn check_errors(&self) -> Result {
        self.world.history.lock().errors.first().map_or(Ok(()), |error| Err(error.as_str().into()))
    }

    /// Checks progress, and returns a label for the coverage. A gated handler may block other jobs
    /// in two cases: as a breaker's trial call, and on a partition that has to move.
    fn check_progress(&self, state: &Snapshot) -> Check<&'static str> {
        let is_gated = state.running.iter().any(|id| state.gated_handlers(*id) > 0);
        let is_throttled = self.instances.values().any(Instance::is_throttled);
        let may_throttle = self.scenario.options.breaker != Breaker::Default;
        let is_moving = state.group.is_some_and(|group| group.state == GroupState::Rebalancing);
        let may_move =
            state.running.iter().any(|id| self.scenario.instances[*id].has_short_session);
        match state.check_jobs() {
            Check::Ready(()) if is_gated => Check::Ready("checked with gated handlers"),
            Check::Ready(()) => Check::Ready("checked"),
            _ if is_gated && is_throttled && may_throttle => Check::Ready("limited by the breaker"),
            _ if is_gated && is_moving && may_move => Check::Ready("limited by an expired session"),
            Check::Pending(what) if is_throttled => {
                Check::Pending(format!("the breaker is not closed, and {what}"))
            }
            Check::Pending(what) => Check::Pending(what),
        }
    }

    /// Makes the parked jobs deliverable. In a group, their delays ended with the instances.
    async fn unpark(&self) -> Result {
        self.world.history.lock().is_unparked = true;
        if self.scenario.is_group() {
            return Ok(());
        }
        self.fixture.expect_queues(|counts| counts.in_flight == 0).await?;
        let is_parked = |job: &JobId| {
            self.scenario.jobs[*job].behaviour == Behaviour::Park
                && self.world.history.lock().count(*job, Status::Postponed) > 0
        };
        for job in (0..self.scenario.jobs.len()).filter(is_parked) {
            self.fixture.make_ready(job).await?;
        }
        Ok(())
    }

    async fn finish(&mut self) -> Result {
        // The lag must reach zero while the workers run, without the commit of a shutdown.
        match self.scenario.is_group() {
            true => self.expect(|state| state.check_lag()).await?,
            false => self.fixture.expect_queues(|counts| counts.unfinished() == 0).await?,
        }
        // An idle worker must stop at once, however long it may drain.
        while let Some((_, instance)) = self.instances.pop_first() {
            soon(instance.stop(Duration::MAX)).await.map_err(|why| format!("shutdown: {why}"))?;
        }
        self.check_errors()?;
        let (output, dead_letters) =
            (self.fixture.output().await?, self.fixture.dead_letters().await?);
        let history = &*self.world.history.lock();
        for attempt in history.attempts.iter().flatten() {
            self.coverage.count(format!("attempt: {:?}", attempt.status));
        }
        Results { scenario: self.scenario, history, output, dead_letters }.check()
    }
}
