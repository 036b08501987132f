//! Tracks node liveness, which sleeping groups rely on instead of Raft heartbeats.
//!
//! This module counts the batches received from each node and uses no clock. A worker samples the
//! counts once per tick, so a stall of the worker is not mistaken for an unresponsive peer.

use std::collections::BTreeSet;

use litemap::LiteMap;
use parking_lot::Mutex;

use crate::locks::{Ordered, Rank};

/// The counts of batches received from one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ReceivedCounts {
    batches: u64,
    /// Batches with a heartbeat, which signals that the node's workers are healthy.
    beats: u64,
    /// Identifies the node's process, and changes on restart.
    start: u64,
}

/// The counts of received batches, by node.
#[derive(Debug)]
pub(super) struct PeerHeartbeats(Ordered<Mutex<LiteMap<u64, ReceivedCounts>>>);

impl Default for PeerHeartbeats {
    fn default() -> Self {
        Self(Ordered::new(Rank::Leaf, Mutex::default()))
    }
}

impl PeerHeartbeats {
    /// Records a batch from `node`. `beat` identifies the sender's process, or is 0 if the batch
    /// has no heartbeat.
    pub(super) fn record_peer(&self, node: u64, beat: u64) {
        let mut nodes = self.0.lock();
        let counts = nodes.entry(node).or_default();
        counts.batches += 1;
        if beat != 0 {
            counts.beats += 1;
            counts.start = beat;
        }
    }
}

#[derive(Debug)]
struct PeerState {
    last: ReceivedCounts,
    ticks_without_batch: u32,
    ticks_without_beat: u32,
}

/// The state of a node that has never sent a heartbeat.
const NEVER: PeerState = PeerState {
    last: ReceivedCounts { batches: 0, beats: 0, start: 0 },
    ticks_without_batch: u32::MAX,
    ticks_without_beat: u32::MAX,
};

/// A change in a node's liveness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The node sent no heartbeat for an election timeout, or has restarted.
    Silent(u64),
    /// An unresponsive node sent a heartbeat.
    Back(u64),
}

/// A worker's view of the other nodes.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    peers: LiteMap<u64, PeerState>,
    live: BTreeSet<u64>,
}

impl Liveness {
    /// Returns the nodes from which any batch arrived within the last election timeout.
    pub(super) fn live(&self) -> &BTreeSet<u64> {
        &self.live
    }

    /// Samples the counts and returns the changes. Call it once per tick.
    pub(super) fn tick(&mut self, nodes: &PeerHeartbeats, election_ticks: u32) -> Vec<Change> {
        let mut changes = Vec::new();
        for (node, counts) in nodes.0.lock().iter() {
            let peer = self.peers.entry(*node).or_insert(NEVER);
            let count = |same: bool, ticks: u32| if same { ticks.saturating_add(1) } else { 0 };
            let was_silent = peer.ticks_without_beat >= election_ticks;
            let has_restarted = !was_silent && peer.last.start != counts.start;
            peer.ticks_without_batch =
                count(peer.last.batches == counts.batches, peer.ticks_without_batch);
            peer.ticks_without_beat =
                count(peer.last.beats == counts.beats, peer.ticks_without_beat);
            peer.last = *counts;
            let is_silent = peer.ticks_without_beat >= election_ticks;
            if has_restarted {
                changes.extend([Change::Silent(*node), Change::Back(*node)]);
            }
            match (was_silent, is_silent) {
                (false, true) => changes.push(Change::Silent(*node)),
                (true, false) => changes.push(Change::Back(*node)),
                _ => {}
            }
            if peer.ticks_without_batch < election_ticks {
                self.live.insert(*node);
            } else {
                self.live.remove(node);
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_silent_after_a_timeout_and_back_with_the_next_heartbeat() {
        let (nodes, mut watch) = (PeerHeartbeats::default(), Liveness::default());
        assert_eq!(watch.tick(&nodes, 3), []);
        nodes.record_peer(2, 7);
        assert_eq!(watch.tick(&nodes, 3), [Change::Back(2)]);
        assert!(watch.live().contains(&2));
        // The node still sends batches, but one of its workers is stuck.
        for tick in 1..=5 {
            nodes.record_peer(2, 0);
            let expected = if tick == 3 { vec![Change::Silent(2)] } else { vec![] };
            assert_eq!(watch.tick(&nodes, 3), expected, "tick {tick}");
            assert!(watch.live().contains(&2));
        }
        for _ in 0..3 {
            assert_eq!(watch.tick(&nodes, 3), []);
        }
        assert!(!watch.live().contains(&2));
        nodes.record_peer(2, 7);
        assert_eq!(watch.tick(&nodes, 3), [Change::Back(2)]);
        assert!(watch.live().contains(&2));
        // The node restarts within one timeout.
        nodes.record_peer(2, 8);
        assert_eq!(watch.tick(&nodes, 3), [Change::Silent(2), Change::Back(2)]);
        nodes.record_peer(2, 8);
        assert_eq!(watch.tick(&nodes, 3), []);
    }
}
