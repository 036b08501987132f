//! Remembers how each node has run lately: its crashes, its probation, and its outage (ADR 133).
//!
//! Every node keeps this for all others, so a new metadata leader already knows it. A node that has
//! restarted learns of crashes, including its own, from the others' statuses. This module has no clock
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

fn probation(crashes: u32, policy: &BalancePolicy) -> Duration {
    (policy.probation * (1 << crashes.min(DOUBLINGS_MAX))).min(policy.replace_after)
}

impl Record {
    fn probation(&self, policy: &BalancePolicy) -> Duration {
        probation(self.crashes, policy)
    }

    /// Returns the crashes in a row, unless the last run has ended their series.
    fn recent_crashes(&self, policy: &BalancePolicy) -> u32 {
        let stable_after = self.probation(policy) * STABLE_PROBATIONS;
        if self.last_run.is_some_and(|it| it.uptime >= stable_after) { 0 } else { self.crashes }
    }

    fn observe(&mut self, run: Run, policy: &BalancePolicy, now: Duration) {
        if let Some(ended) = self.last_run.filter(|it| it.boot_counter != run.boot_counter) {
            self.crashes = self.recent_crashes(policy) + u32::from(!ended.is_stopping);
        }
        self.last_run = Some(run);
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

    /// Returns the crashes for this node's status.
    pub(crate) fn recent_crashes(&self, policy: &BalancePolicy) -> BTreeMap<NodeId, u32> {
        let counts = self.0.iter().map(|(node, record)| (*node, record.recent_crashes(policy)));
        counts.filter(|(_, crashes)| *crashes > 0).collect()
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
            let reported = statuses.by_node.values().filter_map(|it| it.crashes.get(&node.id));
            node.crashes = reported.copied().max().unwrap_or(0);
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
        node.crashes = node.crashes.max(record.map_or(0, |it| it.crashes));
        let run = status.map(Run::of).or(record.and_then(|it| it.last_run));
        node.is_on_probation = run.is_some_and(|it| it.uptime < probation(node.crashes, policy));
        let Some(record) = record else { return };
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
    use highwater_wire::internal::NodeImage;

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

    #[test]
    fn restarted_node_learns_that_it_keeps_crashing() {
        let nodes = [1, 2].map(|id| (id, NodeImage { id, ..NodeImage::default() }));
        let metadata = Metadata { nodes: nodes.into_iter().collect(), ..Metadata::default() };
        let (policy, now) = (BalancePolicy::default(), Duration::ZERO);
        let statuses = |own, boot_counter, crashes| {
            let stable = NodeStatus { crashes, ..NodeStatus::default() };
            let new = NodeStatus { boot_counter, uptime_ms: Some(0), ..NodeStatus::default() };
            NodeStatuses { own, by_node: [(1, stable.into()), (2, new.into())].into() }
        };
        let mut witness = Stability::default();
        for boot_counter in 1..=3 {
            witness.observe(&metadata, &statuses(1, boot_counter, [].into()), &policy, now);
        }
        let (mut restarted, told) =
            (Stability::default(), statuses(2, 3, witness.recent_crashes(&policy)));
        restarted.observe(&metadata, &told, &policy, now);
        let facts = restarted.facts(&metadata, &told, &policy, (now, 0));
        assert_eq!(Vec::from_iter(facts.iter().map(NodeFacts::is_crashing)), [false, true]);
    }
}
