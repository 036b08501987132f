//! The service's events and its handler, which acts out each job's behaviour and records it.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::event::Event;
use highwater_client::worker::{Context, Outcome};
use highwater_client::{Producer, SendError};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::history::{History, Status};
use crate::scenario::{Behaviour, InstanceId, JobId, Output, Scenario};

pub(crate) const SLOW_JOB: Duration = Duration::from_millis(30);
const POSTPONE_DELAY: Duration = Duration::from_millis(5);
const PARK_DELAY: Duration = Duration::from_secs(3_600);

#[derive(Serialize, Deserialize, Event)]
#[event(name = "job.requested")]
pub(crate) struct Requested {
    pub(crate) job: JobId,
}

/// A version for which the worker has no handler.
#[derive(Serialize, Deserialize, Event)]
#[event(name = "job.requested", version = 2)]
pub(crate) struct RequestedV2 {
    pub(crate) job: JobId,
}

/// One event of an attempt's output.
#[derive(Debug, PartialEq, Serialize, Deserialize, Event)]
#[event(name = "job.attempted")]
pub(crate) struct Attempted {
    pub(crate) job: JobId,
    pub(crate) attempt: usize,
    pub(crate) part: usize,
}

/// The state that the driver shares with all instances.
pub(crate) struct World {
    pub(crate) scenario: Scenario,
    pub(crate) history: Mutex<History>,
    /// Gated jobs below this ID may finish.
    pub(crate) gate: watch::Sender<JobId>,
}

/// The state of one instance's handlers.
pub(crate) struct Service {
    pub(crate) world: Arc<World>,
    pub(crate) instance: InstanceId,
    pub(crate) output: Producer,
}

/// Records the end of an attempt, even if the handler panics or is cancelled.
struct AttemptGuard<'a> {
    history: &'a Mutex<History>,
    job: JobId,
    index: usize,
    status: Status,
}

impl AttemptGuard<'_> {
    fn end(mut self, status: Status) {
        self.status = status;
    }
}

impl Drop for AttemptGuard<'_> {
    fn drop(&mut self) {
        self.history.lock().end(self.job, self.index, self.status);
    }
}

pub(crate) async fn handle(Requested { job }: Requested, context: Context<Service>) -> Outcome {
    let World { scenario, history, gate } = &*context.state.world;
    let index = history.lock().start(job, context.state.instance);
    let attempt = AttemptGuard { history, job, index, status: Status::Cancelled };
    if let Err(error) = publish(&context, job, index).await {
        return Outcome::Fatal(format!("{:?} failed: {error}", scenario.jobs[job].output));
    }
    let behaviour = scenario.jobs[job].behaviour;
    match behaviour {
        Behaviour::Slow => tokio::time::sleep(SLOW_JOB).await,
        Behaviour::Gated => _ = gate.subscribe().wait_for(|end| job < *end).await,
        // Yielding gives the worker a chance to start a conflicting attempt.
        _ => tokio::task::yield_now().await,
    }
    let failure = (Status::Failed, Outcome::Retry("injected failure".to_owned()));
    let (status, outcome) = match behaviour {
        Behaviour::Skip => (Status::Succeeded, Outcome::Skip),
        Behaviour::AlwaysFail => failure,
        Behaviour::FailTwice if index < 2 => failure,
        Behaviour::PanicOnce if index == 0 => {
            attempt.end(Status::Failed);
            // Unlike `panic!`, this prints nothing.
            std::panic::resume_unwind(Box::new("injected panic"));
        }
        Behaviour::Reject => (Status::Rejected, Outcome::DeadLetter("rejected".to_owned())),
        Behaviour::Postpone if index < scenario.options.failures_max as usize => {
            (Status::Postponed, Outcome::RetryAfter(POSTPONE_DELAY))
        }
        Behaviour::Park if !history.lock().is_unparked => {
            (Status::Postponed, Outcome::RetryAfter(PARK_DELAY))
        }
        _ => (Status::Succeeded, Outcome::Done),
    };
    attempt.end(status);
    outcome
}

async fn publish(context: &Context<Service>, job: JobId, attempt: usize) -> Result<(), SendError> {
    let Service { world, output, .. } = &*context.state;
    let event = |part| Attempted { job, attempt, part };
    match world.scenario.jobs[job].output {
        Output::None => Ok(()),
        Output::Publish => output.publish(&event(0)).await?.await.map(drop),
        Output::PublishWithContext => {
            let producer = context.client.producer(output.topic()).build();
            producer.publish(&event(0)).await?.await.map(drop)
        }
        Output::PublishTogether => output.publish_together(&[event(0), event(1)]).await.map(drop),
    }
}
