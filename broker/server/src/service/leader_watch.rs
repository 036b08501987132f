//! Ends the reads of a node that reaches the leader of none of a topic's partitions.
//!
//! Such a node is probably cut off. Its streams would stay open and empty, while their clients could
//! be served by another node. The metadata group plays no part, because partitions outlive its
//! majority (ADR 29).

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
    topic.partitions.iter().any(|partition| live_leader(node, partition).is_some())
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
