//! Remembers how each node has run lately: its crashes, its probation, and its outage (ADR 133).
//!
//! Every node keeps this for all others, so a new metadata leader already knows it. It has no clock
//! or I/O, and its times are monotonic.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::internal::NodeStatus;

use super::statuses::NodeStatuses;
use crate::cluster::metadata::Metadata;
use crate::cluster::planner::NodeFacts;
use crate::cluster::{BalancePolicy, NodeId};

/// Each crash in a row doubles the probation, up to this many times.
const DOUBLINGS_MAX: u32 = 3;
/// A run that outlasts this many probations ends a series of crashes.
const STABLE_PROBATIONS: u32 = 3;
/// After an outage, the last machine may be up this much later than the first.
const BOOT_TIME: Duration = Duration::from_secs(300);

/// The latest that was seen of one run of a node's process.
#[derive(Clone, Copy, Debug)]
struct Run {
    boot_counter: u64,
    uptime: Duration,
    is_stopping: bool,
}

impl Run {
    fn of(status: &NodeStatus) -> Self {
        let uptime = status.uptime_ms.map_or(Duration::MAX, Duration::from_millis);
        Self { boot_counter: status.boot_counter, uptime, is_stopping: status.is_stopping }
    }
}

#[derive(Clone, Debug)]
struct Record {
    last_run: Option<Run>,
    /// The crashes in a row.
    crashes: u32,
    /// When it was last seen past its probation, or else first looked for.
    proven_at: Duration,
    /// When it had last been down for long enough to be replaced.
    overdue_at: Option<Duration>,
}

impl Record {
    fn probation(&self, policy: &BalancePolicy) -> Duration {
        (policy.probation * (1 << self.crashes.min(DOUBLINGS_MAX))).min(policy.replace_after)
    }

    fn observe(&mut self, run: Run, policy: &BalancePolicy, now: Duration) {
        let ended = self.last_run.replace(run).filter(|it| it.boot_counter != run.boot_counter);
        if let Some(ended) = ended {
            if ended.uptime >= self.probation(policy) * STABLE_PROBATIONS {
                self.crashes = 0;
            }
            self.crashes += u32::from(!ended.is_stopping);
        }
        if run.uptime >= self.probation(policy) {
            self.proven_at = now;
        }
    }
}

/// One node's memory of all members.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stability(BTreeMap<NodeId, Record>);

impl Stability {
    /// Takes in the current statuses. The caller repeats this at short intervals.
    pub(crate) fn observe(
        &mut self,
        metadata: &Metadata,
        statuses: &NodeStatuses,
        policy: &BalancePolicy,
        now: Duration,
    ) {
        // A node that crash-loops is replaced between its starts, and must not return as a new one.
        self.0.retain(|node, _| {
            metadata.nodes.contains_key(node) || metadata.replaced_nodes.contains_key(node)
        });
        for &node in metadata.nodes.keys() {
            let new = || Record { last_run: None, crashes: 0, proven_at: now, overdue_at: None };
            let record = self.0.entry(node).or_insert_with(new);
            if let Some(status) = statuses.by_node.get(&node) {
                record.observe(Run::of(status), policy, now);
            } else if statuses.silence_of(node).is_some_and(|it| it >= policy.replace_after) {
                record.overdue_at = Some(now);
            }
        }
    }

    /// Describes every member for the planner, with what this memory adds to the statuses.
    pub(crate) fn facts(
        &self,
        metadata: &Metadata,
        statuses: &NodeStatuses,
        policy: &BalancePolicy,
        (now, now_ms): (Duration, i64),
    ) -> Vec<NodeFacts> {
        let mut nodes = statuses.facts(metadata, now_ms);
        for node in &mut nodes {
            let status = statuses.by_node.get(&node.id);
            self.amend(node, status.map(|it| &**it), policy, now);
        }
        nodes
    }

    fn amend(
        &self,
        node: &mut NodeFacts,
        status: Option<&NodeStatus>,
        policy: &BalancePolicy,
        now: Duration,
    ) {
        let record = self.0.get(&node.id);
        let probation = record.map_or(policy.probation, |it| it.probation(policy));
        let run = status.map(Run::of).or(record.and_then(|it| it.last_run));
        node.is_on_probation = run.is_some_and(|it| it.uptime < probation);
        let Some(record) = record else { return };
        node.crashes = record.crashes;
        match &mut node.down_for {
            // A run that ended during its probation has not ended the outage.
            Some(down_for) if node.is_on_probation && !down_for.is_zero() => {
                *down_for = now.saturating_sub(record.proven_at).max(*down_for);
            }
            Some(_) => {}
            None => {
                // It may restart so fast that it is never seen to be down.
                let unproven_for = now.saturating_sub(record.proven_at);
                node.crashing_for = node.is_crashing().then_some(unproven_for);
                let boot_time = BOOT_TIME.min(policy.replace_after);
                node.has_just_returned = record.overdue_at.is_some_and(|at| now < at + boot_time);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the crashes and the probation in seconds, after runs of these seconds have ended.
    fn after(runs: &[u64], is_stopping: bool) -> (u32, u64) {
        let policy = BalancePolicy::default();
        let mut record =
            Record { last_run: None, crashes: 0, proven_at: Duration::ZERO, overdue_at: None };
        for (boot_counter, seconds) in (1..).zip(runs.iter().chain(&[0])) {
            let run = Run { boot_counter, uptime: Duration::from_secs(*seconds), is_stopping };
            record.observe(run, &policy, Duration::ZERO);
        }
        (record.crashes, record.probation(&policy).as_secs())
    }

    #[test]
    fn probation_doubles_with_each_crash_in_a_row() {
        assert_eq!(after(&[], false), (0, 10));
        assert_eq!(after(&[3_600], false), (1, 20));
        assert_eq!(after(&[30, 30], false), (2, 40));
        assert_eq!(after(&[3; 9], false), (9, 80));
        assert_eq!(after(&[3, 3, 3, 240], false), (1, 20));
        assert_eq!(after(&[3; 9], true), (0, 10), "a restart is not a crash");
    }
}
