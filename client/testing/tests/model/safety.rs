//! The oracle for safety: checks a finished run's attempts, output and dead letters.

use std::collections::BTreeMap;

use highwater_client::worker::Unhandled;

use crate::Result;
use crate::handler::Attempted;
use crate::history::{Attempt, History, Status};
use crate::scenario::{Behaviour, JobId, Scenario, Step};

/// Everything that a finished run has left behind.
pub(crate) struct Results<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) history: &'a History,
    pub(crate) output: Vec<Attempted>,
    pub(crate) dead_letters: Vec<JobId>,
}

impl Results<'_> {
    pub(crate) fn check(&self) -> Result {
        self.check_overlaps()?;
        self.check_attempt_order()?;
        for job in 0..self.scenario.first_job() {
            let is_untouched =
                self.history.attempts[job].is_empty() && !self.dead_letters.contains(&job);
            self.require(is_untouched, "a job before the start position was delivered", &[job])?;
        }
        for job in self.scenario.first_job()..self.scenario.jobs.len() {
            let is_finished = self.history.finished_at(self.scenario, job).is_some();
            self.require(is_finished, "a job was lost", &[job])?;
            self.check_dead_letters(job)?;
            self.check_repeats(job)?;
            self.check_output(job)?;
        }
        self.check_unhandled()?;
        self.check_output_order()
    }

    fn require(&self, holds: bool, violation: &str, jobs: &[JobId]) -> Result {
        if holds {
            return Ok(());
        }
        let details: String =
            jobs.iter().map(|job| self.history.describe(self.scenario, *job)).collect();
        Err(format!("{violation}{details}").into())
    }

    /// Returns whether the attempt may have outlived its instance's ownership of the partition.
    fn may_be_stale(&self, attempt: &Attempt) -> bool {
        self.scenario.instances[attempt.instance].has_short_session
    }

    /// Returns whether the attempt's outcome may never have reached the broker.
    fn may_be_forgotten(&self, attempt: &Attempt) -> bool {
        self.may_be_stale(attempt)
            || self.scenario.is_killed(attempt.instance)
            || self.history.slow_shutdowns.contains(&attempt.instance)
    }

    /// Checks the concurrency limit, and that a job or a key has one handler at a time.
    fn check_overlaps(&self) -> Result {
        let jobs = self.history.attempts.iter().enumerate();
        let mut attempts: Vec<(JobId, &Attempt)> =
            jobs.flat_map(|(job, all)| all.iter().map(move |attempt| (job, attempt))).collect();
        attempts.sort_by_key(|(_, attempt)| attempt.started);
        let mut running: Vec<(JobId, &Attempt)> = Vec::new();
        for (job, attempt) in attempts {
            running.retain(|(_, other)| other.ended > attempt.started);
            let busy = running.iter().filter(|(_, other)| other.instance == attempt.instance);
            let has_room = busy.count() < self.scenario.options.concurrency;
            self.require(has_room, "more handlers ran than the concurrency allows", &[job])?;
            let key = self.scenario.ordering_key(job);
            for &(other_job, other) in &running {
                let conflicts = other_job == job
                    || (key.is_some() && key == self.scenario.ordering_key(other_job));
                let is_excused = other.instance != attempt.instance
                    && (self.may_be_stale(other) || self.may_be_stale(attempt));
                self.require(
                    !conflicts || is_excused,
                    "two handlers ran for one key",
                    &[other_job, job],
                )?;
            }
            running.push((job, attempt));
        }
        Ok(())
    }

    /// Checks that a job starts after its predecessor has finished, and that redeliveries leave
    /// the later job's effect last.
    fn check_attempt_order(&self) -> Result {
        let mut latest = BTreeMap::new();
        for (job, attempts) in self.history.attempts.iter().enumerate() {
            let (Some(first), Some(last)) = (attempts.first(), attempts.last()) else { continue };
            let Some(key) = self.scenario.ordering_key(job) else { continue };
            let Some((previous, previous_last)) = latest.insert(key, (job, last)) else { continue };
            let finished = self.history.finished_at(self.scenario, previous);
            let has_waited = finished.is_some_and(|tick| tick < first.started);
            self.require(has_waited, "a job overtook another with its key", &[previous, job])?;
            let is_last = previous_last.started < last.started || self.may_be_stale(previous_last);
            self.require(is_last, "a key's jobs were repeated out of order", &[previous, job])?;
        }
        Ok(())
    }

    fn check_dead_letters(&self, job: JobId) -> Result {
        let Scenario { options, steps, jobs, .. } = self.scenario;
        // An instance may exit between publishing a letter and committing its job.
        let has_exit = steps.iter().any(|step| matches!(step, Step::Stop(..) | Step::Kill(_)));
        let is_bad = match jobs[job].behaviour {
            Behaviour::AlwaysFail | Behaviour::Reject => true,
            Behaviour::Unhandled => options.unhandled != Unhandled::Skip,
            _ => false,
        };
        let may_repeat = self.scenario.is_group() && !options.is_exactly_once && has_exit;
        let count = self.dead_letters.iter().filter(|letter| **letter == job).count();
        let is_expected =
            if is_bad && may_repeat { count > 0 } else { count == usize::from(is_bad) };
        self.require(is_expected, &format!("a job has {count} dead letters"), &[job])
    }

    /// Checks that a job runs again after a success only for a documented reason.
    fn check_repeats(&self, job: JobId) -> Result {
        // An exactly-once worker discards its uncommitted work in any rebalance.
        if self.scenario.options.is_exactly_once && self.scenario.instances.len() > 1 {
            return Ok(());
        }
        for pair in self.history.attempts[job].windows(2) {
            let is_allowed = pair[0].status != Status::Succeeded
                || self.may_be_forgotten(&pair[0])
                || self.may_be_stale(&pair[1]);
            self.require(is_allowed, "a finished job ran again", &[job])?;
        }
        Ok(())
    }

    /// Checks the workers' statistics, the only trace of attempts that found no handler.
    fn check_unhandled(&self) -> Result {
        let Scenario { options, instances, jobs, .. } = self.scenario;
        let jobs = jobs[self.scenario.first_job()..].iter();
        let jobs = jobs.filter(|job| job.behaviour == Behaviour::Unhandled).count();
        let is_retried = options.unhandled == Unhandled::Retry;
        let expected = jobs * if is_retried { self.scenario.failures_min() } else { 1 };
        let counted = usize::try_from(self.history.unhandled)?;
        let may_repeat = jobs > 0 && instances.len() > 1;
        let violation = format!("{counted} attempts were counted as unhandled, not {expected}");
        self.require(counted == expected || (may_repeat && counted > expected), &violation, &[])
    }

    /// Checks that a successful attempt's output is complete. With exactly-once, it must be the
    /// job's only output.
    fn check_output(&self, job: JobId) -> Result {
        let found: Vec<&Attempted> = self.output.iter().filter(|event| event.job == job).collect();
        let parts = self.scenario.jobs[job].output.events();
        let is_complete =
            |attempt| (0..parts).all(|part| found.contains(&&Attempted { job, attempt, part }));
        let attempts = &self.history.attempts[job];
        let mut successes =
            (0..attempts.len()).filter(|index| attempts[*index].status == Status::Succeeded);
        let is_expected = if !self.scenario.options.is_exactly_once {
            successes.all(is_complete)
        } else if self.history.count(job, Status::Succeeded) == 0 {
            found.is_empty()
        } else {
            found.len() == parts && successes.any(is_complete)
        };
        self.require(is_expected, &format!("a job has the wrong output: {found:?}"), &[job])
    }

    fn check_output_order(&self) -> Result {
        if !self.scenario.options.is_exactly_once {
            return Ok(());
        }
        let mut latest = BTreeMap::new();
        for &Attempted { job, part, .. } in &self.output {
            let Some(key) = self.scenario.ordering_key(job) else { continue };
            let Some(previous) = latest.insert(key, (job, part)) else { continue };
            self.require(
                previous < (job, part),
                "a key's output is out of order",
                &[previous.0, job],
            )?;
        }
        Ok(())
    }
}
