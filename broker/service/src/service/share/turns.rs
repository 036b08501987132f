//! Lets the leaders of a topic take turns at the last deliveries of failed messages.
//!
//! Java's consumer fetches from all nodes at once, and merges their responses into one poll. Two
//! messages that failed in one poll would otherwise arrive together again, although each node
//! delivers its own alone.

use std::collections::BTreeSet;

use crate::cluster::{NodeId, SharedView, TopicView};

/// The length of a turn, and of the pause after it. Together they differ from the usual wait of a
/// fetch, 500 ms, or a client that visits the nodes in rotation could miss every turn.
const TURN_MS: u64 = 200;

/// This node's position among the nodes that lead a topic's partitions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turns {
    rank: u64,
    nodes: u64,
}

impl Turns {
    pub(super) fn new(view: &SharedView, topic: &TopicView, own: NodeId) -> Self {
        let leaders = topic.partitions.iter().filter_map(|it| view.leaders.get(&it.group));
        let nodes: BTreeSet<NodeId> = leaders.map(|(node, _)| *node).chain([own]).collect();
        Self { rank: nodes.range(..own).count() as u64, nodes: nodes.len() as u64 }
    }

    /// Returns whether it is this node's turn at this cluster time.
    pub(super) fn is_own(self, now_ms: i64) -> bool {
        self.nodes == 1 || now_ms.unsigned_abs() / TURN_MS % (2 * self.nodes) == 2 * self.rank
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_separates_the_turns_of_several_nodes() {
        let owners = |nodes| {
            [0, 200, 400, 600, 800]
                .map(|ms| (0..nodes).find(|&rank| Turns { rank, nodes }.is_own(ms)))
        };
        assert_eq!(owners(1), [Some(0); 5]);
        assert_eq!(owners(2), [Some(0), None, Some(1), None, Some(0)]);
    }
}
