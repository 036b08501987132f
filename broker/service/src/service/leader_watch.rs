//! Ends a stream whose node reaches none of the leaders that feed it.
//!
//! Such a node is probably cut off. Its streams would stay open and empty, while their clients could
//! be served by another node. For a topic's streams the metadata group plays no part, because
//! partitions outlive its majority (ADR 29).

use std::time::Duration;

use crate::cluster::{Node, NodeId, PartitionView, TopicView};
use crate::error::BrokerError;

/// The longest interval between two calls of [`LeaderWatch::check`].
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A read outlasts an election that takes up to this long.
const LEADERLESS_MAX: Duration = Duration::from_secs(4);
/// How long a new read waits for an election, and how often it checks.
const OPEN_WAIT_MAX: Duration = Duration::from_secs(3);
const OPEN_INTERVAL: Duration = Duration::from_millis(50);

/// Returns a partition's leader, unless it is known to be down.
pub(super) fn live_leader(node: &Node, partition: &PartitionView) -> Option<NodeId> {
    match node.replica(partition.group).is_some_and(|replica| replica.is_leader()) {
        true => Some(node.id()),
        false => node.leader_of(partition.group).filter(|id| node.is_alive(*id)),
    }
}

fn reaches_a_leader(node: &Node, topic: &TopicView) -> bool {
    let mut leaders = topic.partitions.iter().filter_map(|partition| live_leader(node, partition));
    leaders.any(|leader| node.reaches(leader))
}

fn unreachable_error(node: &Node, topic: &TopicView) -> BrokerError {
    let why = format!(
        "node {} reaches the leader of no partition of topic '{}'; try another node",
        node.id(),
        topic.name
    );
    BrokerError::NotReady { why }
}

/// Fails unless the node reaches a leader soon. Call it before a read begins.
pub(super) async fn check_reachable(node: &Node, topic: &TopicView) -> Result<(), BrokerError> {
    let elected = async {
        while !reaches_a_leader(node, topic) {
            tokio::time::sleep(OPEN_INTERVAL).await;
        }
    };
    tokio::time::timeout(OPEN_WAIT_MAX, elected).await.map_err(|_| unreachable_error(node, topic))
}

/// Completes once the metadata may have been changing without this node for longer than an election
/// takes. A node that reaches most others knows that they have no metadata leader either.
pub(super) async fn wait_until_cut_off(node: &Node) -> BrokerError {
    let mut cut_off_for = Duration::ZERO;
    while cut_off_for <= LEADERLESS_MAX {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let (leader, view) = (node.metadata_leader(), node.shared_view());
        let is_connected = (leader != 0 && node.reaches(leader))
            || 2 * view.nodes.keys().filter(|id| node.reaches(**id)).count() > view.nodes.len();
        cut_off_for = if is_connected { Duration::ZERO } else { cut_off_for + CHECK_INTERVAL };
    }
    let why = format!("node {} reaches no majority of the nodes; try another node", node.id());
    BrokerError::NotReady { why }
}

/// Remembers since when one read has had no leader.
#[derive(Debug, Default)]
pub(super) struct LeaderWatch {
    leaderless_since: Option<Duration>,
}

impl LeaderWatch {
    /// Fails once the node has reached no leader for longer than an election takes.
    pub(super) fn check(
        &mut self,
        node: &Node,
        topic: &TopicView,
        now: Duration,
    ) -> Result<(), BrokerError> {
        if reaches_a_leader(node, topic) {
            self.leaderless_since = None;
        } else if now >= *self.leaderless_since.get_or_insert(now) + LEADERLESS_MAX {
            return Err(unreachable_error(node, topic));
        }
        Ok(())
    }
}
