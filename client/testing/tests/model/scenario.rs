//! The description of one run: the worker's options, the jobs, and the steps.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use highwater_client::Start;
use highwater_client::worker::Unhandled;

/// The timestamp of the backlog. All other jobs have the current time.
pub(crate) const BACKLOG_TIMESTAMP_MS: i64 = 1_000;

/// An index into [`Scenario::jobs`].
pub(crate) type JobId = usize;
/// An index into [`Scenario::instances`].
pub(crate) type InstanceId = usize;

#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) seed: u64,
    pub(crate) options: Options,
    /// A mistake with which the worker is started first, and must be rejected.
    pub(crate) mistake: Option<Mistake>,
    /// The initial partition count of each topic.
    pub(crate) topics: Vec<u32>,
    /// All jobs, in publishing order.
    pub(crate) jobs: Vec<Job>,
    /// The jobs that are published before the group or the queues exist.
    pub(crate) backlog: Range<JobId>,
    pub(crate) instances: Vec<InstancePlan>,
    pub(crate) steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) source: Source,
    pub(crate) concurrency: usize,
    pub(crate) start: Start,
    pub(crate) has_static_id: bool,
    pub(crate) is_exactly_once: bool,
    pub(crate) breaker: Breaker,
    pub(crate) failures_max: u32,
    pub(crate) backoff: Duration,
    /// Whether the queues' settings configure the retries, instead of the worker's.
    pub(crate) has_queue_retries: bool,
    pub(crate) commit_interval: Duration,
    pub(crate) unhandled: Unhandled,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Source {
    Group,
    /// One queue for each topic.
    Queues(Order),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Order {
    None,
    Key,
    Partition,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Breaker {
    Disabled,
    /// The default policy. The scenario has too few failures to open it.
    Default,
    /// Opens after a few failures, for milliseconds.
    Sensitive,
    /// Like `Sensitive`, and slow jobs open it too.
    SlowCalls,
}

/// An invalid combination of options.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mistake {
    ZeroConcurrency,
    ZeroFailures,
    DuplicateHandler,
    ExactlyOnceWithInbox,
    DeadLetterBeforeBreaker,
    QueueWithExactlyOnce,
    QueueWithTransactionTimeout,
    QueueWithDeadLetterTopic,
    QueueWithMembership,
    QueueWithOtherTopic,
}

/// An input event, and what the handler does with it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Job {
    pub(crate) topic: usize,
    pub(crate) partition: u32,
    pub(crate) offset: i64,
    pub(crate) key: Option<usize>,
    pub(crate) behaviour: Behaviour,
    pub(crate) output: Output,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Behaviour {
    Succeed,
    Skip,
    Slow,
    /// Runs until the next [`Step::OpenGate`].
    Gated,
    FailTwice,
    PanicOnce,
    AlwaysFail,
    Reject,
    /// Postpones itself briefly, `failures_max` times.
    Postpone,
    /// Postpones itself for an hour, on every attempt before [`Step::Unpark`].
    Park,
    /// Has an event type for which the worker has no handler.
    Unhandled,
}

/// What each attempt publishes, whatever its outcome.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Output {
    None,
    /// One event, with a producer from the worker's state.
    Publish,
    /// One event, with a producer from `context.client`.
    PublishWithContext,
    /// Two events, with `publish_together`.
    PublishTogether,
}

impl Output {
    pub(crate) fn events(self) -> usize {
        match self {
            Self::None => 0,
            Self::Publish | Self::PublishWithContext => 1,
            Self::PublishTogether => 2,
        }
    }
}

/// One process of the service, from its start to its exit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InstancePlan {
    /// The number in its static ID, which its replacement inherits.
    pub(crate) pod: usize,
    /// Whether the run has to wait for its session to expire. Only such an instance gets a short
    /// session timeout, and may therefore lose its partitions at any time on a busy machine.
    pub(crate) has_short_session: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Step {
    Start(InstanceId),
    /// Shuts an instance down, with this time to drain.
    Stop(InstanceId, Duration),
    Kill(InstanceId),
    Publish(Range<JobId>),
    AddPartition {
        topic: usize,
        total: u32,
    },
    Sleep(Duration),
    /// Waits until no deliverable job is left for a free handler.
    ExpectProgress,
    /// Waits until the running instances own all partitions, and none is moving.
    ExpectStableGroup,
    /// Lets the gated jobs that have been published finish.
    OpenGate,
    /// Lets parked jobs succeed. No instance runs during this step.
    Unpark,
}

/// Identifies jobs that must run one at a time and in order: topic, partition and key.
pub(crate) type OrderingKey = (usize, u32, Option<usize>);

impl Scenario {
    pub(crate) fn is_group(&self) -> bool {
        self.options.source == Source::Group
    }

    /// Returns the first job after the start position.
    pub(crate) fn first_job(&self) -> JobId {
        if self.options.start == Start::Earliest { 0 } else { self.backlog.end }
    }

    pub(crate) fn ordering_key(&self, id: JobId) -> Option<OrderingKey> {
        let Job { topic, partition, key, .. } = self.jobs[id];
        match self.options.source {
            Source::Group | Source::Queues(Order::Key) => key.map(|_| (topic, partition, key)),
            Source::Queues(Order::Partition) => Some((topic, partition, None)),
            Source::Queues(Order::None) => None,
        }
    }

    pub(crate) fn kills(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step, Step::Kill(_))).count()
    }

    pub(crate) fn is_killed(&self, instance: InstanceId) -> bool {
        self.steps.contains(&Step::Kill(instance))
    }

    /// Returns the fewest failed attempts that justify a dead letter. A queue also counts crashes.
    pub(crate) fn failures_min(&self) -> usize {
        self.options.failures_max as usize - if self.is_group() { 0 } else { self.kills() }
    }

    /// Returns the name of the worker and its group, which prefixes all other names.
    pub(crate) fn name(&self) -> String {
        format!("seed-{}", self.seed)
    }

    /// Returns the name of an input topic, and of its queue.
    pub(crate) fn input(&self, topic: usize) -> String {
        format!("{}.input-{topic}", self.name())
    }

    pub(crate) fn inputs(&self) -> impl Iterator<Item = String> {
        (0..self.topics.len()).map(|topic| self.input(topic))
    }

    pub(crate) fn output_topic(&self) -> String {
        format!("{}.output", self.name())
    }

    pub(crate) fn dead_letter_topic(&self) -> String {
        format!("{}.dead-letter", self.name())
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "  {:?}\n  {:?}", self.options, self.instances)?;
        write!(f, "  partitions {:?}, backlog {:?}", self.topics, self.backlog)?;
        for (index, step) in self.steps.iter().enumerate() {
            write!(f, "\n  {index:2}. {step:?}")?;
            let Step::Publish(jobs) = step else { continue };
            for run in self.jobs[jobs.clone()].chunk_by(|a, b| a.behaviour == b.behaviour) {
                write!(f, ", {} {:?}", run.len(), run[0].behaviour)?;
            }
        }
        Ok(())
    }
}
