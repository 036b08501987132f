//! The oracle for progress: a free handler and a deliverable job never wait for each other.
//!
//! These conditions must become true without further input, so the driver polls them and measures
//! no time. Gated jobs keep their handlers, which makes unused concurrency a permanent state.

use std::collections::BTreeSet;

use highwater_client::{GroupDescription, GroupPartition, GroupState};

use crate::history::{History, Status};
use crate::scenario::{Behaviour, InstanceId, JobId, Scenario};
use crate::watchdog::Check;

/// A run's state at one moment.
pub(crate) struct Snapshot<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) history: &'a History,
    /// Gated jobs from this ID on cannot finish.
    pub(crate) gate: JobId,
    pub(crate) running: Vec<InstanceId>,
    pub(crate) group: Option<&'a GroupDescription>,
}

impl Snapshot<'_> {
    /// Checks that every unfinished job has a documented reason to wait.
    pub(crate) fn check_jobs(&self) -> Check {
        let mut blocked_keys = BTreeSet::new();
        let mut waiting = Vec::new();
        for job in self.history.unfinished(self.scenario) {
            let is_next =
                self.scenario.ordering_key(job).is_none_or(|key| blocked_keys.insert(key));
            if is_next && !self.is_suspended(job) && self.has_free_handler(job) {
                waiting.push(job);
            }
        }
        let Some(first) = waiting.first() else { return Check::Ready(()) };
        let busy: Vec<usize> = self.running.iter().map(|id| self.gated_handlers(*id)).collect();
        let mut text = format!(
            "jobs {waiting:?} are deliverable, while instances {:?} use {busy:?} of {} handlers{}",
            self.running,
            self.scenario.options.concurrency,
            self.history.describe(self.scenario, *first),
        );
        if let Some(partition) = self.partition_of(*first) {
            text += &format!("\n    {partition:?}");
        }
        Check::Pending(text)
    }

    /// Checks that the group consists of the running instances, and that they own every partition.
    pub(crate) fn check_assignment(&self) -> Check {
        let Some(group) = self.group else { return Check::Ready(()) };
        let members: BTreeSet<InstanceId> =
            group.members.iter().filter_map(|member| member.client_id.parse().ok()).collect();
        let is_stable = group.state == GroupState::Stable
            && members.iter().eq(&self.running)
            && group.partitions.iter().all(|partition| partition.member_id.is_some());
        match is_stable {
            true => Check::Ready(()),
            false => Check::Pending(format!("the rebalance does not end\n    {group:?}")),
        }
    }

    /// Checks that the group has committed every job.
    pub(crate) fn check_lag(&self) -> Check {
        let mut jobs = self.scenario.first_job()..self.scenario.jobs.len();
        let Some(job) = jobs.find(|job| !self.is_committed(*job)) else { return Check::Ready(()) };
        let (details, partition) =
            (self.history.describe(self.scenario, job), self.partition_of(job));
        Check::Pending(format!("a finished job stays uncommitted{details}\n    {partition:?}"))
    }

    pub(crate) fn is_committed(&self, job: JobId) -> bool {
        let committed = self.partition_of(job).and_then(|partition| partition.committed_offset);
        committed.is_some_and(|offset| offset > self.scenario.jobs[job].offset)
    }

    /// Returns how many of an instance's handlers wait for the gate.
    pub(crate) fn gated_handlers(&self, instance: InstanceId) -> usize {
        (self.gate..self.history.attempts.len())
            .filter(|job| self.scenario.jobs[*job].behaviour == Behaviour::Gated)
            .flat_map(|job| &self.history.attempts[job])
            .filter(|attempt| attempt.instance == instance && attempt.status == Status::Running)
            .count()
    }

    /// Returns whether a job has reached its handler, and now waits for a later step.
    fn is_suspended(&self, job: JobId) -> bool {
        let has = |status| self.history.count(job, status) > 0;
        match self.scenario.jobs[job].behaviour {
            Behaviour::Gated => job >= self.gate && has(Status::Running),
            Behaviour::Park => !self.history.is_unparked && has(Status::Postponed),
            _ => false,
        }
    }

    fn has_free_handler(&self, job: JobId) -> bool {
        let is_free =
            |id: &InstanceId| self.gated_handlers(*id) < self.scenario.options.concurrency;
        if self.scenario.is_group() {
            self.owner_of(job).as_ref().is_none_or(is_free)
        } else if self.scenario.topics.len() == 1 {
            self.running.iter().any(is_free)
        } else {
            // A busy worker with several queues may hold messages of each.
            self.running.iter().all(is_free)
        }
    }

    fn partition_of(&self, job: JobId) -> Option<&GroupPartition> {
        let job = self.scenario.jobs[job];
        let topic = self.scenario.input(job.topic);
        self.group?.partitions.iter().find(|it| it.partition == job.partition && it.topic == topic)
    }

    fn owner_of(&self, job: JobId) -> Option<InstanceId> {
        let owner = self.partition_of(job)?.member_id.as_ref()?;
        self.group?.members.iter().find(|member| member.member_id == *owner)?.client_id.parse().ok()
    }
}
