//! Checks that a group is lost before a recovery, and that the recovered replica leads it afterwards.
//!
//! Both ask the nodes themselves, because this node learns of a new leader only some time after its
//! election.

use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{Fence, GetMembersRequest};
use highwater_wire::v1::ReplicaCopy;

use super::voters::Voters;
use super::{LostGroup, recovery_error};
use crate::cluster::membership::majority::quorum_shortfall;
use crate::cluster::node::Node;
use crate::cluster::{GroupId, NodeId};
use crate::error::BrokerError;
use crate::findings::format_list;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Fails while the group has a leader or could elect one, since no data needs to be given up then.
pub(super) async fn check_is_lost(
    node: &Node,
    lost: &LostGroup,
    copies: &[ReplicaCopy],
) -> Result<(), String> {
    let mut others = node.other_nodes();
    others.retain(|id, _| node.is_alive(*id) || copies.iter().any(|copy| copy.node_id == *id));
    let addresses = others.values().map(|address| Some(address.as_str())).chain([None]);
    let leads = join_all(addresses.map(|address| leads_majority(node, lost.group, address))).await;
    if leads.contains(&true) {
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

/// Waits until the replica that was recovered under `fence` leads, so that the next request does not
/// recover the group again. Fails if one of the nodes at `addresses` knows of a later recovery, which
/// can run while this node is paused.
pub(super) async fn confirm_recovery(
    node: &Node,
    fence: Fence,
    addresses: impl IntoIterator<Item = String>,
) -> Result<(), BrokerError> {
    let elected = async {
        while !leads_majority(node, fence.group_id, None).await {
            tokio::time::sleep(ELECTION_POLL_INTERVAL).await;
        }
    };
    // The recovery is durable, however long the election takes.
    _ = tokio::time::timeout(ELECTION_TIMEOUT, elected).await;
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

/// Whether the node at `address`, or else this one, leads a majority of complete replicas.
async fn leads_majority(node: &Node, group: GroupId, address: Option<&str>) -> bool {
    let request =
        GetMembersRequest { group_ids: vec![group], wants_proof: true, ..Default::default() };
    let response = async {
        match address {
            Some(address) => node.inner.deps.calls.get_members(address, request).await.ok(),
            None => Some(node.led_group_members(&request).await),
        }
    };
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok().flatten();
    let led = response.map(|it| it.groups).unwrap_or_default();
    led.iter().any(|members| quorum_shortfall(members, |_| false).is_none())
}
