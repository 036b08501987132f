//! The record of a run, which handlers write and the oracle reads.

use std::collections::BTreeSet;

use crate::scenario::{Behaviour, InstanceId, JobId, Scenario};

/// A logical time, which orders the starts and ends of all attempts.
pub(crate) type Tick = u64;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Status {
    Running,
    /// The handler returned `Done` or `Skip`.
    Succeeded,
    Failed,
    Rejected,
    Postponed,
    /// The handler's future was dropped.
    Cancelled,
}

/// One call of the handler.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    pub(crate) instance: InstanceId,
    pub(crate) started: Tick,
    /// `Tick::MAX` while it runs.
    pub(crate) ended: Tick,
    pub(crate) status: Status,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    now: Tick,
    /// The attempts of each job that has been published, in the order of their starts.
    pub(crate) attempts: Vec<Vec<Attempt>>,
    pub(crate) is_unparked: bool,
    /// The sum of `WorkerStats::unhandled` over the instances that have exited.
    pub(crate) unhandled: u64,
    /// Instances whose shutdown took so long that they may have given up their last commit.
    pub(crate) slow_shutdowns: BTreeSet<InstanceId>,
    /// Errors that the service saw, each of which fails the run.
    pub(crate) errors: Vec<String>,
}

impl History {
    /// Records the start of an attempt, and returns its index among the job's attempts.
    pub(crate) fn start(&mut self, job: JobId, instance: InstanceId) -> usize {
        self.now += 1;
        let attempt =
            Attempt { instance, started: self.now, ended: Tick::MAX, status: Status::Running };
        self.attempts[job].push(attempt);
        self.attempts[job].len() - 1
    }

    pub(crate) fn end(&mut self, job: JobId, index: usize, status: Status) {
        self.now += 1;
        let attempt = &mut self.attempts[job][index];
        (attempt.ended, attempt.status) = (self.now, status);
    }

    pub(crate) fn count(&self, job: JobId, status: Status) -> usize {
        self.attempts[job].iter().filter(|attempt| attempt.status == status).count()
    }

    /// Returns the time from which the worker may treat a job as finished.
    pub(crate) fn finished_at(&self, scenario: &Scenario, job: JobId) -> Option<Tick> {
        let (status, needed) = match scenario.jobs[job].behaviour {
            Behaviour::Unhandled => return Some(0),
            Behaviour::AlwaysFail => (Status::Failed, scenario.failures_min()),
            Behaviour::Reject => (Status::Rejected, 1),
            _ => (Status::Succeeded, 1),
        };
        let matching = self.attempts[job].iter().filter(|attempt| attempt.status == status);
        let mut ends: Vec<Tick> = matching.map(|attempt| attempt.ended).collect();
        ends.sort_unstable();
        ends.get(needed - 1).copied()
    }

    /// Returns the published jobs after the start position that still need an attempt.
    pub(crate) fn unfinished(&self, scenario: &Scenario) -> impl Iterator<Item = JobId> {
        let jobs = scenario.first_job()..self.attempts.len();
        jobs.filter(|job| self.finished_at(scenario, *job).is_none())
    }

    /// Describes a job and its last attempts, on lines of their own.
    pub(crate) fn describe(&self, scenario: &Scenario, job: JobId) -> String {
        const ATTEMPTS_MAX: usize = 20;
        let attempts = &self.attempts[job];
        let mut text =
            format!("\n    {job}: {:?}, {} attempts", scenario.jobs[job], attempts.len());
        for attempt in &attempts[attempts.len().saturating_sub(ATTEMPTS_MAX)..] {
            text += &format!("\n      {attempt:?}");
        }
        text
    }
}
