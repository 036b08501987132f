//! Finds a group's leader before a recovery, and checks that the recovered replica leads it afterwards.
//!
//! Both ask the nodes themselves, because this node learns of a new leader only some time after its
//! election.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{Fence, GetMembersRequest, GroupMembers};

use super::copies::FoundCopies;
use super::peers::ask;
use super::planner::Leadership;
use super::{LostGroup, recovery_error};
use crate::cluster::membership::majority::{quorum_shortfall, voters_of};
use crate::cluster::node::Node;
use crate::cluster::{GroupId, NodeId};
use crate::error::BrokerError;

/// How long a leader may take to be elected, or to hear from its followers.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Asks this node and the running ones whether one of them leads the group.
pub(super) async fn find_leadership(
    node: &Node,
    lost: &LostGroup,
    found: &FoundCopies,
) -> Leadership {
    let copies = &found.replicas.copies;
    let mut others = node.other_nodes();
    others.retain(|id, _| node.is_alive(*id) || copies.iter().any(|copy| copy.node_id == *id));
    let report = match settled_members(node, lost.group, &others).await {
        Ok(Some(report)) => report,
        Ok(None) => return Leadership::None,
        Err(unresponsive) => return Leadership::Unknown(unresponsive),
    };
    let voters = voters_of(&report);
    if lost.partition.as_ref().is_some_and(|it| node.metadata().lacks_move(it, &voters)) {
        Leadership::Misassigned(voters.into_values().collect())
    } else if has_majority(&report) {
        Leadership::Serving
    } else {
        Leadership::None
    }
}

fn has_majority(report: &GroupMembers) -> bool {
    quorum_shortfall(report, |_| false).is_none()
}

/// Returns the group's members if this node or one of `others` leads it. After an election or a change
/// of members, a leader briefly reports no complete majority, so it is given time. Fails with a
/// running node that does not respond, unless another one leads a majority.
async fn settled_members(
    node: &Node,
    group: GroupId,
    others: &BTreeMap<NodeId, String>,
) -> Result<Option<GroupMembers>, NodeId> {
    let clock = &node.inner.deps.clock;
    let (mut last, mut deadline) = (None, None);
    loop {
        let peers = others.iter().map(|(id, address)| Some((*id, address.as_str()))).chain([None]);
        let reports = join_all(peers.map(|peer| led_members(node, group, peer))).await;
        let unresponsive = reports.iter().find_map(|it| it.as_ref().err().copied());
        last = reports.into_iter().filter_map(|it| it.ok()?).max_by_key(has_majority).or(last);
        let deadline = *deadline.get_or_insert(clock.monotonic() + LEADER_TIMEOUT);
        if last.as_ref().map_or(unresponsive.is_none(), has_majority) {
            return Ok(last);
        } else if clock.monotonic() >= deadline {
            return unresponsive.map_or(Ok(last), Err);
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
        while !matches!(led_members(node, fence.group_id, None).await, Ok(Some(_))) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    // The recovery is durable, however long the election takes.
    _ = tokio::time::timeout(LEADER_TIMEOUT, elected).await;
    node.fencing().fetch_peer_states(addresses).await;
    check_is_latest(node, fence)
}

/// Fails if this node knows of a later recovery than the one that raises `fence`.
pub(super) fn check_is_latest(node: &Node, fence: Fence) -> Result<(), BrokerError> {
    match node.inner.fences.is_fenced(fence.group_id, fence.first_replica_id) {
        true => Err(recovery_error("a later recovery of the group has replaced this one".into())),
        false => Ok(()),
    }
}

/// Returns the group's members if `peer`, or else this node, is its confirmed leader.
async fn led_members(
    node: &Node,
    group: GroupId,
    peer: Option<(NodeId, &str)>,
) -> Result<Option<GroupMembers>, NodeId> {
    let request =
        GetMembersRequest { group_ids: vec![group], wants_proof: true, ..Default::default() };
    let response = async {
        match peer {
            Some((_, address)) => node.inner.deps.calls.get_members(address, request).await,
            None => Ok(node.members().led_group_members(&request).await),
        }
    };
    let response = ask(peer.map_or(node.id(), |(id, _)| id), response, |id| node.is_alive(id));
    Ok(response.await?.and_then(|mut it| it.groups.pop()))
}
