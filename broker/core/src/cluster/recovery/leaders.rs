//! Checks that a group needs a recovery, and that the recovered replica leads it afterwards.
//!
//! Both ask the nodes themselves, because this node learns of a new leader only some time after its
//! election.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{Fence, GetMembersRequest, GroupMember, GroupMembers};
use highwater_wire::v1::ReplicaCopy;

use super::voters::Voters;
use super::{LostGroup, recovery_error};
use crate::cluster::membership::majority::quorum_shortfall;
use crate::cluster::node::Node;
use crate::cluster::{GroupId, NodeId};
use crate::error::BrokerError;
use crate::findings::format_list;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a leader may take to be elected, or to hear from its followers.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why a group needs a recovery.
pub(super) enum Need {
    /// It has lost its majority, or is in conflict.
    Lost,
    /// It has a leader and runs on these nodes, but with members that a recovery of the metadata has
    /// forgotten. Neither a move nor a repair can change those.
    Misassigned(Vec<NodeId>),
}

/// Fails while the group has a leader or could elect one, since no data needs to be given up then.
pub(super) async fn find_need(
    node: &Node,
    lost: &LostGroup,
    copies: &[ReplicaCopy],
) -> Result<Need, String> {
    let mut others = node.other_nodes();
    others.retain(|id, _| node.is_alive(*id) || copies.iter().any(|copy| copy.node_id == *id));
    if let Some(report) = settled_members(node, lost.group, &others).await {
        let voters = report.members.iter().filter(|member| member.is_voter);
        if voters.clone().any(|voter| is_forgotten(node, lost, voter)) {
            return Ok(Need::Misassigned(voters.map(|voter| voter.node_id).collect()));
        }
        if has_majority(&report) {
            let why =
                "the group has a leader and a majority of its replicas, and needs no recovery";
            return Err(why.to_owned());
        }
    }
    let voters = Voters::of(node, lost);
    let is_usable =
        |copy: &&ReplicaCopy| voters.includes(copy) && copy.damage.is_empty() && !copy.is_set_aside;
    let mut usable: Vec<NodeId> = copies.iter().filter(is_usable).map(|it| it.node_id).collect();
    usable.sort_unstable();
    if usable.len() > voters.count() / 2 {
        return Err(format!(
            "the group has a majority of its replicas (on node {}) and will elect a leader; 'cluster health' shows what it is waiting for",
            format_list(&usable)
        ));
    }
    Ok(Need::Lost)
}

/// Whether a partition's member predates a recovery of the metadata, which does not know it.
fn is_forgotten(node: &Node, lost: &LostGroup, member: &GroupMember) -> bool {
    let Some(partition) = &lost.partition else { return false };
    let known = [&partition.replicas, &partition.target, &partition.leaving];
    member.replica_id < node.metadata().id_floor
        && known.into_iter().flatten().all(|(replica, _)| *replica != member.replica_id)
}

fn has_majority(report: &GroupMembers) -> bool {
    quorum_shortfall(report, |_| false).is_none()
}

/// Returns the group's members if this node or one of `others` leads it. After an election or a change
/// of members, a leader briefly reports no complete majority, so it is given time.
async fn settled_members(
    node: &Node,
    group: GroupId,
    others: &BTreeMap<NodeId, String>,
) -> Option<GroupMembers> {
    let clock = &node.inner.deps.clock;
    let (mut last, mut deadline) = (None, None);
    loop {
        let addresses = others.values().map(|address| Some(address.as_str())).chain([None]);
        let reports = join_all(addresses.map(|address| led_members(node, group, address))).await;
        last = reports.into_iter().flatten().max_by_key(has_majority).or(last);
        let deadline = *deadline.get_or_insert(clock.monotonic() + LEADER_TIMEOUT);
        if last.as_ref().is_none_or(has_majority) || clock.monotonic() >= deadline {
            return last;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the replica that was recovered under `fence` leads, so that the next request does not
/// recover the group again. Fails if one of the nodes at `addresses` knows of a later recovery, which
/// can run while this node is paused.
pub(super) async fn confirm_recovery(
    node: &Node,
    fence: Fence,
    addresses: impl IntoIterator<Item = String>,
) -> Result<(), BrokerError> {
    let elected = async {
        while led_members(node, fence.group_id, None).await.is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    // The recovery is durable, however long the election takes.
    _ = tokio::time::timeout(LEADER_TIMEOUT, elected).await;
    node.fetch_peer_states(addresses).await;
    check_is_latest(node, fence)
}

/// Fails if this node knows of a later recovery than the one that raises `fence`.
pub(super) fn check_is_latest(node: &Node, fence: Fence) -> Result<(), BrokerError> {
    match node.inner.fences.is_fenced(fence.group_id, fence.first_replica_id) {
        true => Err(recovery_error("a later recovery of the group has replaced this one".into())),
        false => Ok(()),
    }
}

/// Returns the group's members if the node at `address`, or else this one, is its confirmed leader.
async fn led_members(node: &Node, group: GroupId, address: Option<&str>) -> Option<GroupMembers> {
    let request =
        GetMembersRequest { group_ids: vec![group], wants_proof: true, ..Default::default() };
    let response = async {
        match address {
            Some(address) => node.inner.deps.calls.get_members(address, request).await.ok(),
            None => Some(node.led_group_members(&request).await),
        }
    };
    tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok()??.groups.pop()
}
