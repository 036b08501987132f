//! Checks whether a Raft group would keep a quorum without some of its replicas.
//!
//! Callers run this read-only check before removing a replica. It uses the membership that leaders
//! report. A replica is *complete* if it holds every committed entry.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{GetMembersRequest, GetMembersResponse, GroupMember, GroupMembers};

use super::ClusterMembers;
use crate::cluster::metadata::Metadata;
use crate::cluster::view::PartitionView;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId, ReplicaId};
use crate::findings::{Severity, format_list};
use crate::replica::{Members, PartitionHandle};

/// Timeout for a node to catch up with the metadata.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
const START_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The Raft group memberships reported by leaders.
#[derive(Default)]
pub struct MemberReports {
    /// Members by Raft group. A group is missing if it has no leader, or its leader is in
    /// `unresponsive`.
    pub(crate) groups: HashMap<GroupId, GroupMembers>,
    /// Nodes that are considered alive but did not respond.
    pub(crate) unresponsive: Vec<NodeId>,
}

/// The voters of the metadata group.
pub struct MetadataVoters {
    pub(crate) count: usize,
    /// The nodes whose replicas are not in sync.
    pub(crate) behind: Vec<NodeId>,
    /// Those of them that have caught up. They get their votes together with the others.
    pub(crate) waiting: Vec<NodeId>,
}

impl MetadataVoters {
    /// Describes the replicas that are not in sync, unless all of them are on `failed` nodes.
    pub fn shortfall(&self, failed: &[NodeId]) -> Option<String> {
        let (absent, live): (Vec<NodeId>, Vec<NodeId>) =
            self.behind.iter().partition(|it| failed.contains(it));
        let (waiting, lagging): (Vec<NodeId>, Vec<NodeId>) =
            live.iter().partition(|it| self.waiting.contains(it));
        let why = match (&lagging[..], &waiting[..], &absent[..]) {
            ([], [], _) => return None,
            ([], _, []) => format!("node {} is about to vote", format_list(&waiting)),
            ([], ..) => format!(
                "node {} has caught up, but cannot vote until node {} is back or removed",
                format_list(&waiting),
                format_list(&absent)
            ),
            _ => format!("node {} is catching up", format_list(&lagging)),
        };
        let (in_sync, count) = (self.count - self.behind.len(), self.count);
        Some(format!("the metadata group has {in_sync} of {count} replicas in sync: {why}"))
    }
}

/// Whether a replica is lost or about to be replaced.
pub(crate) fn is_lost_or_superseded(
    metadata: &Metadata,
    group: GroupId,
    replica: ReplicaId,
    node: NodeId,
) -> bool {
    let assigned = match group {
        METADATA_GROUP => metadata.nodes.get(&node).map(|known| known.metadata_replica_id),
        _ => metadata.topics.partition(group).and_then(|partition| partition.assigned_to(node)),
    };
    is_lost_or_superseded_by(metadata, assigned, replica, node)
}

/// Whether a replica is lost, or superseded by the newer replica `assigned` to its node, regardless
/// of its data.
fn is_lost_or_superseded_by(
    metadata: &Metadata,
    assigned: Option<ReplicaId>,
    replica: ReplicaId,
    node: NodeId,
) -> bool {
    metadata.nodes.get(&node).is_none_or(|known| known.awaits_directory)
        || assigned.is_some_and(|newer| newer > replica)
}

/// Returns the nodes whose replicas of a partition are lost or superseded.
pub(crate) fn lost_replica_nodes(metadata: &Metadata, partition: &PartitionView) -> Vec<NodeId> {
    let lost = partition.replicas.iter().filter(|(id, node)| {
        is_lost_or_superseded_by(metadata, partition.assigned_to(*node), *id, *node)
    });
    lost.map(|(_, node)| *node).collect()
}

impl ClusterMembers<'_> {
    /// Handles `NodeService.GetMembers`: reports the members of the requested Raft groups that this
    /// node leads, and the node's own health.
    pub async fn led_group_members(self, request: &GetMembersRequest) -> GetMembersResponse {
        if request.wants_loads {
            return self.node.placement().local_loads(request).await;
        }
        if request.wants_start_check {
            let check = self.node.inner.deps.metrics.findings().check_start();
            // The last result is the best that a slow check can give.
            _ = tokio::time::timeout(START_CHECK_TIMEOUT, check).await;
        }
        let led = request.group_ids.iter().filter_map(|group| {
            let replica = self.node.replica(*group).filter(PartitionHandle::is_leader)?;
            Some(async move {
                if request.wants_proof {
                    replica.confirmed_status().await.ok()?;
                }
                Some(replica)
            })
        });
        let led: Vec<_> = join_all(led).await.into_iter().flatten().collect();
        let (metadata, findings) = (self.node.metadata(), self.node.own_findings());
        let problems = findings.iter().filter(|it| it.severity() == Severity::Problem);
        GetMembersResponse {
            groups: led.iter().map(|leader| self.member_report(leader, &metadata)).collect(),
            metadata_index: metadata.applied_index,
            problems: problems.map(|it| it.text()).collect(),
            findings,
            is_stopping: self.node.is_stop_announced(),
            declines_leadership: self.node.declines_leadership(),
            status: request.group_ids.is_empty().then(|| self.node.own_status()),
            ..GetMembersResponse::default()
        }
    }

    /// Builds a leader's report on its group's members.
    fn member_report(self, leader: &PartitionHandle, metadata: &Metadata) -> GroupMembers {
        let (members, group) = (leader.members(), leader.group());
        let has_all_entries = completeness_check(leader);
        let member = |(&replica, &node): (&u64, &u64)| GroupMember {
            replica_id: replica,
            node_id: node,
            is_voter: members.voters.contains(&replica),
            is_outgoing: members.outgoing.contains(&replica),
            is_complete: has_all_entries(replica)
                && self.node.is_alive(node)
                && !self.node.is_disk_stalled(node)
                && !is_lost_or_superseded(metadata, group, replica, node),
        };
        GroupMembers { group_id: group, members: members.nodes.iter().map(member).collect() }
    }

    /// Returns, for each of `leaders`, the nodes with a voter that is not lost, superseded or on a
    /// stalled disk. With `complete`, only voters known to hold every committed entry are included.
    pub fn usable_voter_nodes(
        self,
        leaders: &[PartitionHandle],
        complete: bool,
    ) -> Vec<BTreeSet<NodeId>> {
        let metadata = self.node.metadata();
        let stalled: Vec<NodeId> = metadata
            .nodes
            .keys()
            .copied()
            .filter(|node| self.node.is_disk_stalled(*node))
            .collect();
        let voters_of = |leader: &PartitionHandle| {
            let (members, group) = (leader.members(), leader.group());
            let has_all_entries = completeness_check(leader);
            let is_usable = |id: &u64, node: &u64| {
                members.voters.contains(id)
                    && !is_lost_or_superseded(&metadata, group, *id, *node)
                    && !stalled.contains(node)
                    && (!complete || has_all_entries(*id))
            };
            let usable = members.nodes.iter().filter(|(id, node)| is_usable(id, node));
            usable.map(|(_, node)| *node).collect()
        };
        leaders.iter().map(voters_of).collect()
    }

    /// Fails with a human-readable reason unless the group would keep a majority of complete, live
    /// replicas without `nodes`.
    pub(crate) async fn check_quorum_without(
        self,
        group: GroupId,
        nodes: &[NodeId],
    ) -> Result<(), String> {
        let metadata = self.node.metadata();
        let report = self.fetch_members_at_index(group, metadata.applied_index).await?;
        let is_removed = |member: &GroupMember| {
            nodes.contains(&member.node_id)
                || is_lost_or_superseded(&metadata, group, member.replica_id, member.node_id)
        };
        quorum_shortfall(&report, is_removed).map_or(Ok(()), Err)
    }

    /// Whether the group has a leader that a majority of its voters confirms.
    pub(crate) async fn has_confirmed_leader(self, group: GroupId) -> bool {
        self.fetch_members(group).await.is_ok()
    }

    /// Waits until this node has applied all metadata committed before the call. Returns a
    /// description of any metadata voters that are not in sync. Fails if the leader is unavailable
    /// or this node cannot catch up.
    pub async fn catch_up_with_metadata(self) -> Result<Option<String>, String> {
        Ok(self.check_metadata_group().await?.shortfall(&[]))
    }

    /// Like [`Self::catch_up_with_metadata`], but returns the voters that are behind.
    pub async fn check_metadata_group(self) -> Result<MetadataVoters, String> {
        // The request would only time out.
        if self.node.node_statuses().is_silent_to(self.node.metadata_leader(), self.node.id()) {
            return Err("its leader receives nothing from this node".to_owned());
        }
        let (report, index) = self.fetch_members(METADATA_GROUP).await?;
        let mut seen = self.node.inner.metadata.applied.subscribe();
        let applied = seen.wait_for(|metadata| metadata.applied_index >= index);
        let applied =
            tokio::time::timeout(CATCH_UP_TIMEOUT, applied).await.map(|seen| seen.is_ok());
        if applied != Ok(true) {
            return Err("this node has not caught up with the cluster's metadata".to_owned());
        }
        // A new view wakes all that watch it, and every scrape of the metrics gets here.
        if self.node.shared_view().metadata_index < index {
            self.node.refresh_view();
        }
        let metadata = self.node.metadata();
        let target = metadata.metadata_target().voters;
        let mut voters =
            MetadataVoters { count: target.len(), behind: Vec::new(), waiting: Vec::new() };
        for (replica, node) in target {
            let member = report.members.iter().find(|it| it.replica_id == replica);
            let complete = member.filter(|it| {
                it.is_complete && !is_lost_or_superseded(&metadata, METADATA_GROUP, replica, node)
            });
            if complete.is_none_or(|it| !it.is_voter) {
                voters.behind.push(node);
                voters.waiting.extend(complete.map(|it| it.node_id));
            }
        }
        Ok(voters)
    }

    /// Returns the nodes that are allowed to rejoin with an empty data directory and have not yet
    /// done so.
    pub fn awaited_nodes(self) -> Vec<NodeId> {
        let metadata = self.node.metadata();
        metadata.nodes.values().filter(|node| node.awaits_directory).map(|node| node.id).collect()
    }

    /// Returns the nodes whose replicas of a partition are lost or superseded.
    pub fn nodes_with_lost_replicas(self, partition: &PartitionView) -> Vec<NodeId> {
        lost_replica_nodes(&self.node.metadata(), partition)
    }

    /// Fetches the members of `groups` from every live node that leads any of them.
    pub(crate) async fn fetch_member_reports(
        self,
        groups: Vec<GroupId>,
        timeout: Duration,
    ) -> MemberReports {
        let view = self.node.shared_view();
        let request = &GetMembersRequest { group_ids: groups, ..Default::default() };
        let others = view.nodes.values().filter(|node| node.id != self.node.id());
        let requests = others.filter(|node| self.node.is_alive(node.id)).map(|node| async move {
            let response =
                self.node.inner.deps.calls.get_members(&node.internal_address, request.clone());
            let response = tokio::time::timeout(timeout, response).await.ok().and_then(Result::ok);
            (node.id, response.map(|it| it.groups))
        });
        let (own, responses) = futures::join!(self.led_group_members(request), join_all(requests));
        let mut reports = MemberReports { groups: HashMap::new(), unresponsive: Vec::new() };
        for (node, response) in responses.into_iter().chain([(self.node.id(), Some(own.groups))]) {
            match response {
                Some(led) => {
                    reports.groups.extend(led.into_iter().map(|group| (group.group_id, group)))
                }
                None => reports.unresponsive.push(node),
            }
        }
        reports
    }

    /// Fetches a group's members from a leader that has applied the metadata up to `index`. A
    /// lagging leader might still add a superseded replica.
    async fn fetch_members_at_index(
        self,
        group: GroupId,
        index: u64,
    ) -> Result<GroupMembers, String> {
        let give_up_at = self.node.inner.deps.clock.monotonic() + CATCH_UP_TIMEOUT;
        loop {
            let (report, known) = self.fetch_members(group).await?;
            if known >= index {
                return Ok(report);
            }
            if self.node.inner.deps.clock.monotonic() >= give_up_at {
                return Err("its leader has not caught up with the cluster's metadata".to_owned());
            }
            tokio::time::sleep(CATCH_UP_POLL_INTERVAL).await;
        }
    }

    /// Fetches a group's members and the applied metadata index from its leader, which first
    /// confirms its leadership.
    async fn fetch_members(self, group: GroupId) -> Result<(GroupMembers, u64), String> {
        let no_leader = || "the group has no leader".to_owned();
        let request =
            GetMembersRequest { group_ids: vec![group], wants_proof: true, ..Default::default() };
        let view = self.node.shared_view();
        let leader = match group {
            METADATA_GROUP => self.node.metadata_leader(),
            _ => view.leaders.get(&group).map_or(0, |(node, _)| *node),
        };
        if leader == self.node.id() {
            let report = self.led_group_members(&request).await;
            return single_group_report(report).ok_or_else(no_leader);
        }
        let leader = view.nodes.get(&leader).filter(|node| self.node.is_alive(node.id));
        let address = &leader.ok_or_else(no_leader)?.internal_address;
        let report = self.node.inner.deps.calls.get_members(address, request).await;
        single_group_report(report.map_err(|error| error.to_string())?).ok_or_else(no_leader)
    }
}

/// Returns a predicate for whether a replica holds every committed entry, according to its leader.
/// It is always false during a membership change: no replica in the pending configuration may be
/// removed before the outcome is known.
fn completeness_check(leader: &PartitionHandle) -> impl Fn(ReplicaId) -> bool {
    let (own, followers) = (leader.replica_id(), leader.followers());
    let is_changing = leader.is_changing_members();
    let has_all = move |id| followers.iter().any(|other| other.replica == id && other.caught_up);
    move |id| !is_changing && (id == own || has_all(id))
}

/// Returns the node of each voter.
pub(crate) fn voters_of(report: &GroupMembers) -> BTreeMap<ReplicaId, NodeId> {
    report.members.iter().filter(|it| it.is_voter).map(|it| (it.replica_id, it.node_id)).collect()
}

/// Extracts the result of a request for a single group.
fn single_group_report(report: GetMembersResponse) -> Option<(GroupMembers, u64)> {
    report.groups.into_iter().next().map(|group| (group, report.metadata_index))
}

/// Describes the group's quorum shortfall without the members that match `is_removed`; `None` if it
/// keeps a quorum.
pub(crate) fn quorum_shortfall(
    report: &GroupMembers,
    is_removed: impl Fn(&GroupMember) -> bool,
) -> Option<String> {
    let ids = |votes: fn(&GroupMember) -> bool| {
        report
            .members
            .iter()
            .filter(|member| votes(member))
            .map(|member| member.replica_id)
            .collect()
    };
    let members = Members {
        voters: ids(|member| member.is_voter),
        outgoing: ids(|member| member.is_outgoing),
        ..Members::default()
    };
    let remaining =
        report.members.iter().filter(|member| member.is_complete && !is_removed(member));
    let remaining: BTreeMap<ReplicaId, NodeId> =
        remaining.map(|member| (member.replica_id, member.node_id)).collect();
    if members.has_complete_majority(|id| remaining.contains_key(&id)) {
        return None;
    }
    let voting = remaining.iter().filter(|(id, _)| members.voters.contains(id));
    let nodes: Vec<NodeId> = voting.map(|(_, node)| *node).collect();
    let needed = match members.voters.len() / 2 + 1 {
        1 => "one is needed".to_owned(),
        needed => format!("{needed} are needed"),
    };
    Some(match nodes.as_slice() {
        [] => format!("no other replicas are in sync, and {needed}"),
        [node] => format!("1 other replica (on node {node}) is in sync, and {needed}"),
        nodes => format!(
            "{} other replicas (on node {}) are in sync, and {needed}",
            nodes.len(),
            format_list(nodes)
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(members: &[(ReplicaId, bool, bool, bool)]) -> GroupMembers {
        let member = |&(replica_id, is_voter, is_outgoing, is_complete): &_| GroupMember {
            replica_id,
            node_id: replica_id,
            is_voter,
            is_outgoing,
            is_complete,
        };
        GroupMembers { group_id: 7, members: members.iter().map(member).collect() }
    }

    fn without(report: &GroupMembers, nodes: &[NodeId]) -> Option<String> {
        quorum_shortfall(report, |member| nodes.contains(&member.node_id))
    }

    #[test]
    fn quorum_survives_losing_one_of_three_in_sync_replicas() {
        let in_sync =
            group(&[(1, true, false, true), (2, true, false, true), (3, true, false, true)]);
        assert_eq!(without(&in_sync, &[1]), None);
        let why = without(&in_sync, &[1, 2]).unwrap();
        assert_eq!(why, "1 other replica (on node 3) is in sync, and 2 are needed");
        let behind =
            group(&[(1, true, false, false), (2, true, false, true), (3, true, false, true)]);
        assert_eq!(without(&behind, &[]), None);
        assert!(without(&behind, &[2]).is_some());
    }

    #[test]
    fn sole_replica_cannot_be_removed() {
        let why = without(&group(&[(1, true, false, true)]), &[1]).unwrap();
        assert_eq!(why, "no other replicas are in sync, and one is needed");
    }

    #[test]
    fn learner_does_not_count_towards_quorum() {
        let learner = group(&[(1, true, false, true), (2, false, false, true)]);
        assert!(without(&learner, &[1]).is_some());
    }
}
