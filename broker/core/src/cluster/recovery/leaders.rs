//! Checks that a group needs a recovery, and that the recovered replica leads it afterwards.
//!
//! Both ask the nodes themselves, because this node learns of a new leader only some time after its
//! election.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{Fence, GetMembersRequest, GroupMembers};
use highwater_wire::v1::ReplicaCopy;

use super::copies::FoundCopies;
use super::peers::ask;
use super::voters::Voters;
use super::{LostGroup, recovery_error};
use crate::cluster::membership::majority::{quorum_shortfall, voters_of};
use crate::cluster::node::Node;
use crate::cluster::{GroupId, NodeId};
use crate::error::BrokerError;
use crate::findings::format_list;

/// How long a leader may take to be elected, or to hear from its followers.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why a group needs a recovery.
pub(super) enum Need {
    /// It has lost its majority, or is in conflict.
    Lost,
    /// It has moved to these nodes, which a recovery of the metadata has forgotten. Neither a move nor
    /// a repair can change its members then.
    Misassigned(Vec<NodeId>),
}

/// Fails while the group has a leader or could elect one, since no data needs to be given up then.
pub(super) async fn find_need(
    node: &Node,
    lost: &LostGroup,
    found: &FoundCopies,
    voters: &Voters,
) -> Result<Need, String> {
    let copies = &found.replicas.copies;
    let mut others = node.other_nodes();
    others.retain(|id, _| node.is_alive(*id) || copies.iter().any(|copy| copy.node_id == *id));
    let report = settled_members(node, lost.group, &others).await.map_err(|id| {
        format!("node {id} may lead the group, but does not respond; try again, or restart it")
    })?;
    if let Some(report) = report {
        let voters = voters_of(&report);
        if lost.partition.as_ref().is_some_and(|it| node.metadata().lacks_move(it, &voters)) {
            return Ok(Need::Misassigned(voters.into_values().collect()));
        }
        if has_majority(&report) {
            let why =
                "the group has a leader and a majority of its replicas, and needs no recovery";
            return Err(why.to_owned());
        }
    }
    if let Some(nodes) = &voters.moved_to {
        return Ok(Need::Misassigned(nodes.clone()));
    }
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
            None => Ok(node.led_group_members(&request).await),
        }
    };
    let response = ask(peer.map_or(node.id(), |(id, _)| id), response, |id| node.is_alive(id));
    Ok(response.await?.and_then(|mut it| it.groups.pop()))
}
