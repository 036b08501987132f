//! Draws a scenario from a seed.
//!
//! Each seed enables only some behaviours, so that one kind of job does not mask another's faults.

use std::time::Duration;

use highwater_client::Start;
use highwater_client::worker::Unhandled;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::scenario::{
    BACKLOG_TIMESTAMP_MS, Behaviour, Breaker, InstanceId, InstancePlan, Job, Mistake, Options,
    Order, Output, Scenario, Source, Step,
};

/// Longer than the client's default timeouts and the default breaker's window.
const LONG_JOB: Duration = Duration::from_secs(31);
/// The last of every so many seeds runs long jobs.
///
/// That takes real time, because a jump of the client's clock would also expire its leases and
/// requests. The fixed position keeps these seeds out of short runs.
const LONG_JOBS_INTERVAL: u64 = 50;
/// A queue counts a crash as a failed delivery, so more kills could dead-letter a good job.
const KILLS_MAX: usize = 2;
/// The number of keys that ordinary traffic shares.
const SHARED_KEYS: usize = 3;

pub(crate) fn draw(seed: u64) -> Scenario {
    let mut generator = Generator::new(seed);
    if seed % LONG_JOBS_INTERVAL == LONG_JOBS_INTERVAL - 1 {
        generator.long_jobs();
    } else {
        generator.backlog();
        generator.start(0);
    }
    for _ in 0..generator.random.random_range(2..=6) {
        generator.episode();
    }
    generator.finish()
}

fn pick<T: Copy>(random: &mut SmallRng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())]
}

fn draw_options(random: &mut SmallRng) -> Options {
    let is_group = random.random_bool(0.65);
    let order = pick(random, &[Order::None, Order::Key, Order::Key, Order::Partition]);
    let after_backlog = Start::Timestamp(BACKLOG_TIMESTAMP_MS + 1);
    let later = pick(random, &[Start::Latest, Start::Latest, Start::Latest, after_backlog]);
    let custom = pick(random, &[Breaker::Sensitive, Breaker::Sensitive, Breaker::SlowCalls]);
    Options {
        source: if is_group { Source::Group } else { Source::Queues(order) },
        concurrency: pick(random, &[1, 1, 2, 3, 4, 8, 16, 16]),
        start: pick(random, &[Start::Earliest, later]),
        has_static_id: is_group && random.random_bool(0.3),
        is_exactly_once: is_group && random.random_bool(0.4),
        breaker: pick(random, &[Breaker::Disabled, Breaker::Default, custom]),
        failures_max: random.random_range(6..=8),
        backoff: Duration::from_millis(pick(random, &[1, 5, 20])),
        has_queue_retries: !is_group && random.random(),
        commit_interval: Duration::from_millis(pick(random, &[10, 100, 500])),
        unhandled: Unhandled::default(),
    }
}

fn draw_mistake(random: &mut SmallRng, source: Source) -> Mistake {
    use Mistake::*;
    let mut mistakes = vec![ZeroConcurrency, ZeroFailures, DuplicateHandler];
    match source {
        Source::Group => mistakes.extend([ExactlyOnceWithInbox, DeadLetterBeforeBreaker]),
        Source::Queues(_) => mistakes.extend([
            QueueWithExactlyOnce,
            QueueWithTransactionTimeout,
            QueueWithDeadLetterTopic,
            QueueWithMembership,
            QueueWithOtherTopic,
        ]),
    }
    pick(random, &mistakes)
}

struct Generator {
    random: SmallRng,
    scenario: Scenario,
    /// The behaviours and outputs that this seed's ordinary traffic draws from.
    behaviours: Vec<Behaviour>,
    outputs: Vec<Output>,
    /// The partition counts and the instances after the steps so far.
    partitions: Vec<u32>,
    running: Vec<InstanceId>,
}

impl Generator {
    fn new(seed: u64) -> Self {
        use Behaviour::{AlwaysFail, FailTwice, PanicOnce, Postpone, Reject, Skip, Slow, Succeed};
        let mut random = SmallRng::seed_from_u64(seed);
        let options = draw_options(&mut random);
        let mistake = random.random_bool(0.2).then(|| draw_mistake(&mut random, options.source));
        let (topics, partitions_max) = match random.random_range(0..100) {
            0..45 => (1, 4),
            45..90 => (random.random_range(2..=4), 3),
            90..95 => (random.random_range(5..=32), 1),
            _ => (random.random_range(33..=40), 1),
        };
        let partitions: Vec<u32> =
            (0..topics).map(|_| random.random_range(1..=partitions_max)).collect();
        let mut behaviours = vec![
            Skip,
            Slow,
            FailTwice,
            PanicOnce,
            AlwaysFail,
            Reject,
            Postpone,
            Behaviour::Unhandled,
        ];
        behaviours.retain(|_| random.random());
        behaviours.extend([Succeed; 4]);
        let mut outputs =
            vec![Output::Publish, Output::PublishWithContext, Output::PublishTogether];
        outputs.retain(|_| random.random_bool(if options.is_exactly_once { 0.5 } else { 0.15 }));
        outputs.push(Output::None);
        let scenario = Scenario {
            seed,
            options,
            mistake,
            topics: partitions.clone(),
            jobs: Vec::new(),
            backlog: 0..0,
            instances: Vec::new(),
            steps: Vec::new(),
        };
        Self { random, scenario, behaviours, outputs, partitions, running: Vec::new() }
    }

    fn episode(&mut self) {
        match self.random.random_range(0..12) {
            0..2 => self.traffic(),
            2..6 => {
                self.deploy();
                self.traffic();
            }
            6..8 => {
                self.saturate();
                self.open_gate();
            }
            8 => self.hot_key(),
            9..11 => self.park(),
            _ => self.add_partition(),
        }
        let pause = Duration::from_millis(self.random.random_range(0..40));
        let should_wait = self.random.random();
        self.step(if should_wait { Step::ExpectProgress } else { Step::Sleep(pause) });
    }

    fn finish(mut self) -> Scenario {
        if self.has(Behaviour::Unhandled) {
            let choices = [Unhandled::Skip, Unhandled::Retry, Unhandled::DeadLetter];
            self.scenario.options.unhandled = pick(&mut self.random, &choices);
        }
        self.step(Step::ExpectProgress);
        if self.has(Behaviour::Park) {
            let running = std::mem::take(&mut self.running);
            running.iter().for_each(|id| self.step(Step::Stop(*id, Duration::ZERO)));
            self.step(Step::Unpark);
            running.iter().for_each(|id| self.start(self.scenario.instances[*id].pod));
            self.step(Step::ExpectProgress);
        }
        self.scenario
    }

    fn step(&mut self, step: Step) {
        self.scenario.steps.push(step);
    }

    fn has(&self, behaviour: Behaviour) -> bool {
        self.scenario.jobs.iter().any(|job| job.behaviour == behaviour)
    }

    fn any_partition(&mut self) -> (usize, u32) {
        let topic = self.random.random_range(0..self.partitions.len());
        (topic, self.random.random_range(0..self.partitions[topic]))
    }

    fn unused_key(&self) -> usize {
        SHARED_KEYS + self.scenario.jobs.len()
    }

    fn any_behaviour(&mut self) -> Behaviour {
        use Behaviour::{AlwaysFail, FailTwice, PanicOnce, Succeed};
        let behaviour = pick(&mut self.random, &self.behaviours);
        let is_allowed = match (self.scenario.options.breaker, behaviour) {
            (Breaker::Disabled, _) => true,
            (Breaker::Default, AlwaysFail) => false,
            (Breaker::Default, FailTwice | PanicOnce) => {
                !self.has(FailTwice) && !self.has(PanicOnce)
            }
            // In a group, two jobs that keep failing count as an outage, and are retried forever.
            (_, AlwaysFail) => !self.scenario.is_group() || !self.has(AlwaysFail),
            _ => true,
        };
        if is_allowed { behaviour } else { Succeed }
    }

    fn add_job(
        &mut self,
        (topic, partition): (usize, u32),
        key: Option<usize>,
        behaviour: Behaviour,
    ) {
        let jobs = &mut self.scenario.jobs;
        let previous = jobs.iter().rfind(|job| (job.topic, job.partition) == (topic, partition));
        let offset = previous.map_or(0, |job| job.offset + 1);
        let output = pick(&mut self.random, &self.outputs);
        jobs.push(Job { topic, partition, offset, key, behaviour, output });
    }

    fn add_ordinary_job(&mut self) {
        let (partition, behaviour) = (self.any_partition(), self.any_behaviour());
        let key = self.random.random_bool(0.85).then(|| self.random.random_range(0..SHARED_KEYS));
        self.add_job(partition, key, behaviour);
    }

    fn publish(&mut self, count: usize, mut add_job: impl FnMut(&mut Self)) {
        let first = self.scenario.jobs.len();
        (0..count).for_each(|_| add_job(self));
        self.step(Step::Publish(first..first + count));
    }

    /// Publishes jobs with distinct keys, either to one partition or to any.
    fn publish_independent(&mut self, count: usize, behaviour: Behaviour) {
        let only = self.random.random_bool(0.4).then(|| self.any_partition());
        self.publish(count, |this| {
            let partition = only.unwrap_or_else(|| this.any_partition());
            this.add_job(partition, Some(this.unused_key()), behaviour);
        });
    }

    fn backlog(&mut self) {
        self.scenario.backlog = 0..pick(&mut self.random, &[0, 3, 10]);
        self.scenario.backlog.clone().for_each(|_| self.add_ordinary_job());
    }

    fn traffic(&mut self) {
        let count = self.random.random_range(1..=16);
        self.publish(count, Self::add_ordinary_job);
    }

    /// Occupies every handler, with up to two jobs to spare.
    fn saturate(&mut self) {
        self.prepare_gate();
        let handlers = self.scenario.options.concurrency * self.running.len();
        let count = handlers + self.random.random_range(0..=2);
        self.publish_independent(count, Behaviour::Gated);
        self.step(Step::ExpectProgress);
    }

    /// Lets rebalances finish, because a gated handler would keep its partition from moving.
    fn prepare_gate(&mut self) {
        self.step(Step::ExpectProgress);
        if self.scenario.is_group() {
            self.step(Step::ExpectStableGroup);
        }
    }

    fn open_gate(&mut self) {
        if self.random.random() {
            self.deploy();
        }
        self.step(Step::OpenGate);
    }

    /// Checks that all handlers are still available after each has run a long job.
    fn long_jobs(&mut self) {
        self.scenario.options.breaker = Breaker::Default;
        self.scenario.options.concurrency = 16;
        self.start(0);
        self.saturate();
        self.step(Step::Sleep(LONG_JOB));
        self.step(Step::OpenGate);
        self.saturate();
        self.open_gate();
    }

    /// Queues many jobs after a blocked one with the same key. Other keys must overtake them.
    fn hot_key(&mut self) {
        self.prepare_gate();
        let (partition, key) = (self.any_partition(), Some(self.unused_key()));
        let first = pick(&mut self.random, &[Behaviour::Gated, Behaviour::Park]);
        self.publish(1, |this| this.add_job(partition, key, first));
        let count = 2 * self.scenario.options.concurrency + self.random.random_range(1..=10);
        self.publish(count, |this| this.add_job(partition, key, Behaviour::Succeed));
        self.publish(2, |this| {
            this.add_job(partition, Some(this.unused_key()), Behaviour::Succeed)
        });
        self.step(Step::ExpectProgress);
        self.open_gate();
    }

    /// Postpones jobs beyond the end of the run. They must block neither handlers nor rebalances.
    fn park(&mut self) {
        let count = pick(&mut self.random, &[1, 4, 2 * self.scenario.options.concurrency + 1]);
        self.publish_independent(count, Behaviour::Park);
        self.step(Step::ExpectProgress);
        if self.random.random() {
            self.deploy();
        }
        self.traffic();
    }

    fn add_partition(&mut self) {
        let (topic, _) = self.any_partition();
        let added = self.partitions[topic];
        self.partitions[topic] += 1;
        self.step(Step::AddPartition { topic, total: added + 1 });
        let key = Some(self.unused_key());
        self.publish(2, |this| this.add_job((topic, added), key, Behaviour::Succeed));
    }

    fn start(&mut self, pod: usize) {
        let id = self.scenario.instances.len();
        self.scenario.instances.push(InstancePlan { pod, has_short_session: false });
        self.running.push(id);
        self.step(Step::Start(id));
    }

    /// Adds, removes or replaces an instance. One or two run afterwards.
    fn deploy(&mut self) {
        if self.running.len() == 1 && self.random.random() {
            return self.start(self.scenario.instances.len());
        }
        let id = self.running.remove(self.random.random_range(0..self.running.len()));
        let is_killed = self.scenario.kills() < KILLS_MAX && self.random.random();
        let drain = Duration::from_millis(pick(&mut self.random, &[0, 200]));
        self.step(if is_killed { Step::Kill(id) } else { Step::Stop(id, drain) });
        let is_replaced = self.running.is_empty() || self.random.random();
        // A static member never leaves, but its replacement takes over its session.
        let expires = if self.scenario.options.has_static_id { !is_replaced } else { is_killed };
        self.scenario.instances[id].has_short_session = expires && self.scenario.is_group();
        if is_replaced {
            match self.random.random_range(0..8) {
                0..5 => self.traffic(),
                5 => self.add_partition(),
                _ => {}
            }
            self.start(self.scenario.instances[id].pod);
        }
    }
}
