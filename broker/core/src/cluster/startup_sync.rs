//! Keeps a node unready after a start until its replicas are in sync.
//!
//! Orchestrators stop the next node as soon as this one is ready. The check passes once per start:
//! a replica that falls behind later must not take a serving node out of a load balancer.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::internal::GroupMembers;

use super::membership::majority::MemberReports;
use super::metadata::Metadata;
use super::node::Node;
use super::{GroupId, METADATA_GROUP, NodeId, ReplicaId};

/// Interval between two requests to the leaders.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Number of election timeouts to wait for a leader while a majority of the group's nodes is up.
const ELECTION_TIMEOUTS_MAX: u32 = 10;
/// Number of election timeouts to wait for a leader while a majority appears to be down. Running
/// nodes may not have connected yet.
const CONNECT_TIMEOUTS_MAX: u32 = 2;

/// The catch-up state of a local replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// It is in sync, or no leader will ever bring it in sync.
    Done,
    /// It lacks committed entries, or a node that may be its leader did not respond.
    Behind,
    /// Its group has no leader, and is given this many election timeouts to elect one.
    Leaderless { timeouts_max: u32 },
}

/// This node's assigned replica of a Raft group.
struct Assignment {
    replica: ReplicaId,
    /// The nodes that vote in the group.
    voters: Vec<NodeId>,
    /// The group's members are being changed, so a missing replica will be added.
    is_moving: bool,
}

impl Assignment {
    /// Returns the assignment of `node`; `None` if the group no longer exists or the node is not
    /// one of its voters, for example because the partition is still being moved there.
    fn find(metadata: &Metadata, raft_group: GroupId, node: NodeId) -> Option<Self> {
        let (replica, voters, is_moving) = if raft_group == METADATA_GROUP {
            let voters: Vec<NodeId> = metadata.metadata_target().voters.into_values().collect();
            (metadata.nodes.get(&node)?.metadata_replica_id, voters, false)
        } else {
            let partition = metadata.topics.partition(raft_group)?;
            let voters = partition.replica_nodes().collect();
            (partition.assigned_to(node)?, voters, !partition.target.is_empty())
        };
        voters.contains(&node).then_some(Self { replica, voters, is_moving })
    }

    fn progress(
        &self,
        leader_report: Option<&GroupMembers>,
        unresponsive: &[NodeId],
        is_alive: impl Fn(NodeId) -> bool,
    ) -> Progress {
        if self.voters.len() == 1 {
            return Progress::Done;
        }
        if let Some(report) = leader_report {
            let member = report.members.iter().find(|member| member.replica_id == self.replica);
            let is_done = member.map_or(!self.is_moving, |member| member.is_complete);
            return if is_done { Progress::Done } else { Progress::Behind };
        }
        if self.voters.iter().any(|node| unresponsive.contains(node)) {
            return Progress::Behind;
        }
        let alive = self.voters.iter().filter(|node| is_alive(**node)).count();
        let timeouts_max = match alive > self.voters.len() / 2 {
            true => ELECTION_TIMEOUTS_MAX,
            false => CONNECT_TIMEOUTS_MAX,
        };
        Progress::Leaderless { timeouts_max }
    }
}

impl Node {
    /// Returns how many replicas are still catching up; `None` until the node knows its
    /// assignments.
    pub(super) fn replicas_behind(&self) -> Option<usize> {
        *self.inner.replicas_behind.lock()
    }

    /// Waits until every replica is in sync or has no leader to catch up with. The metadata replica
    /// is awaited only after a restart, because that group does not yet depend on a new member.
    pub(super) async fn wait_for_replicas(&self, is_restart: bool) {
        let metadata = self.metadata();
        let partitions = metadata.topics.partitions().map(|partition| partition.group);
        let is_shared = |raft_group: &GroupId| {
            Assignment::find(&metadata, *raft_group, self.id())
                .is_some_and(|assignment| assignment.voters.len() > 1)
        };
        // Each group with the time since which it has had no leader.
        let mut pending: BTreeMap<GroupId, Option<Duration>> = partitions
            .chain(is_restart.then_some(METADATA_GROUP))
            .filter(is_shared)
            .map(|raft_group| (raft_group, None))
            .collect();
        let mut behind = pending.len();
        loop {
            *self.inner.replicas_behind.lock() = Some(behind);
            if behind == 0 {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            let reports = self
                .members()
                .fetch_member_reports(pending.keys().copied().collect(), Duration::MAX)
                .await;
            behind = self.count_behind(&mut pending, &reports);
        }
    }

    /// Removes finished groups from `pending`, and returns how many still block readiness.
    /// Leaderless groups stay in `pending`, since a leader may still appear.
    fn count_behind(
        &self,
        pending: &mut BTreeMap<GroupId, Option<Duration>>,
        reports: &MemberReports,
    ) -> usize {
        let (metadata, config) = (self.metadata(), &self.inner.config);
        let election_timeout = config.election_timeout();
        let now = self.inner.deps.clock.monotonic();
        let mut behind = 0;
        pending.retain(|raft_group, leaderless_since| {
            // Skip replicas that are out of service: a repair may need an operator, and `cluster
            // health` reports it.
            let assignment = Assignment::find(&metadata, *raft_group, self.id())
                .filter(|_| !self.inner.replicas.is_out_of_service(*raft_group))
                .filter(|assignment| {
                    !self.inner.fences.is_retired(*raft_group, assignment.replica)
                });
            let Some(assignment) = assignment else { return false };
            let report = reports.groups.get(raft_group);
            match assignment.progress(report, &reports.unresponsive, |node| self.is_alive(node)) {
                Progress::Done => return false,
                Progress::Behind => {
                    *leaderless_since = None;
                    behind += 1;
                }
                Progress::Leaderless { timeouts_max } => {
                    let waited = now.saturating_sub(*leaderless_since.get_or_insert(now));
                    behind += usize::from(waited < election_timeout * timeouts_max);
                }
            }
            true
        });
        behind
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::GroupMember;

    use super::*;

    fn assignment(is_moving: bool) -> Assignment {
        Assignment { replica: 7, voters: vec![1, 2, 3], is_moving }
    }

    fn report(replica_id: ReplicaId, is_complete: bool) -> GroupMembers {
        let member = GroupMember { replica_id, is_complete, ..GroupMember::default() };
        GroupMembers { group_id: 1, members: vec![member] }
    }

    #[test]
    fn leader_decides_whether_a_replica_is_in_sync() {
        for (report, is_moving, expected) in [
            (report(7, true), false, Progress::Done),
            (report(7, false), false, Progress::Behind),
            // An older replica on this node does not count.
            (report(6, true), true, Progress::Behind),
            // Not a member, and nothing will add it.
            (report(6, true), false, Progress::Done),
        ] {
            assert_eq!(assignment(is_moving).progress(Some(&report), &[], |_| true), expected);
        }
    }

    #[test]
    fn replica_is_behind_while_a_possible_leader_is_unresponsive() {
        assert_eq!(assignment(false).progress(None, &[2], |_| true), Progress::Behind);
    }

    #[test]
    fn group_without_a_leader_is_awaited_for_a_limited_time() {
        let progress = |alive: NodeId| assignment(false).progress(None, &[4], |node| node <= alive);
        assert_eq!(progress(2), Progress::Leaderless { timeouts_max: ELECTION_TIMEOUTS_MAX });
        assert_eq!(progress(1), Progress::Leaderless { timeouts_max: CONNECT_TIMEOUTS_MAX });
    }
}
