//! Checks that a group is lost before a recovery, and that the recovered replica leads it afterwards.
//!
//! Both ask the nodes themselves, because this node learns of a new leader only some time after its
//! election.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{Fence, GetMembersRequest, GroupMembers};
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

/// Fails while the group has a leader or could elect one, since no data needs to be given up then.
pub(super) async fn check_is_lost(
    node: &Node,
    lost: &LostGroup,
    copies: &[ReplicaCopy],
) -> Result<(), String> {
    let mut others = node.other_nodes();
    others.retain(|id, _| node.is_alive(*id) || copies.iter().any(|copy| copy.node_id == *id));
    if is_serving(node, lost.group, &others).await {
        return Err(
            "the group has a leader and a majority of its replicas, and needs no recovery".into()
        );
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
    Ok(())
}

/// Whether this node or one of `others` leads a majority of complete replicas. After an election or
/// a change of members, a leader briefly reports too few, so a group with a leader is given time.
async fn is_serving(node: &Node, group: GroupId, others: &BTreeMap<NodeId, String>) -> bool {
    let clock = &node.inner.deps.clock;
    let mut deadline = None;
    loop {
        let addresses = others.values().map(|address| Some(address.as_str())).chain([None]);
        let reports = join_all(addresses.map(|address| led_members(node, group, address))).await;
        for members in reports.iter().flatten() {
            if quorum_shortfall(members, |_| false).is_none() {
                return true;
            }
            deadline.get_or_insert(clock.monotonic() + LEADER_TIMEOUT);
        }
        if deadline.is_none_or(|deadline| clock.monotonic() >= deadline) {
            return false;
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
