//! Tracks node liveness, which sleeping groups rely on instead of Raft heartbeats.
//!
//! This module counts the batches received from each node and uses no clock. A worker samples the
//! counts once per tick, so a stall of the worker is not mistaken for an unresponsive peer.

use std::collections::BTreeSet;

use litemap::LiteMap;
use parking_lot::Mutex;

use crate::locks::{Rank, RankedLock};

/// The counts of batches received from one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ReceivedCounts {
    batches: u64,
    /// Batches with a heartbeat, which signals that the node's workers are healthy.
    beats: u64,
    /// Identifies the node's process, and changes on restart.
    process_id: u64,
}

/// The counts of received batches, by node.
#[derive(Debug)]
pub(crate) struct PeerHeartbeats(RankedLock<Mutex<LiteMap<u64, ReceivedCounts>>>);

impl Default for PeerHeartbeats {
    fn default() -> Self {
        Self(RankedLock::new(Rank::Leaf, Mutex::default()))
    }
}

impl PeerHeartbeats {
    /// Records a batch from `node`. `beat` identifies the sender's process, or is 0 if the batch
    /// has no heartbeat.
    pub(crate) fn record_peer(&self, node: u64, beat: u64) {
        let mut nodes = self.0.lock();
        let counts = nodes.entry(node).or_default();
        counts.batches += 1;
        if beat != 0 {
            counts.beats += 1;
            counts.process_id = beat;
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
const UNSEEN_PEER: PeerState = PeerState {
    last: ReceivedCounts { batches: 0, beats: 0, process_id: 0 },
    ticks_without_batch: u32::MAX,
    ticks_without_beat: u32::MAX,
};

/// A change in a node's liveness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The node sent no heartbeat for an election timeout, or has restarted.
    Unresponsive(u64),
    /// An unresponsive node sent a heartbeat.
    Responsive(u64),
}

/// A worker's view of the other nodes.
#[derive(Debug, Default)]
pub(crate) struct Liveness {
    peers: LiteMap<u64, PeerState>,
    live: BTreeSet<u64>,
}

impl Liveness {
    /// Returns the nodes from which any batch arrived within the last election timeout.
    pub(crate) fn live(&self) -> &BTreeSet<u64> {
        &self.live
    }

    /// Samples the counts and returns the changes. Call it once per tick.
    pub(crate) fn tick(&mut self, nodes: &PeerHeartbeats, election_ticks: u32) -> Vec<Change> {
        let mut changes = Vec::new();
        for (node, counts) in nodes.0.lock().iter() {
            let peer = self.peers.entry(*node).or_insert(UNSEEN_PEER);
            let count = |same: bool, ticks: u32| if same { ticks.saturating_add(1) } else { 0 };
            let was_unresponsive = peer.ticks_without_beat >= election_ticks;
            let has_restarted = !was_unresponsive && peer.last.process_id != counts.process_id;
            peer.ticks_without_batch =
                count(peer.last.batches == counts.batches, peer.ticks_without_batch);
            peer.ticks_without_beat =
                count(peer.last.beats == counts.beats, peer.ticks_without_beat);
            peer.last = *counts;
            let is_unresponsive = peer.ticks_without_beat >= election_ticks;
            if has_restarted {
                changes.extend([Change::Unresponsive(*node), Change::Responsive(*node)]);
            }
            match (was_unresponsive, is_unresponsive) {
                (false, true) => changes.push(Change::Unresponsive(*node)),
                (true, false) => changes.push(Change::Responsive(*node)),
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
    fn node_is_unresponsive_from_a_timeout_until_its_next_heartbeat() {
        let (nodes, mut liveness) = (PeerHeartbeats::default(), Liveness::default());
        assert_eq!(liveness.tick(&nodes, 3), []);
        nodes.record_peer(2, 7);
        assert_eq!(liveness.tick(&nodes, 3), [Change::Responsive(2)]);
        assert!(liveness.live().contains(&2));
        // The node still sends batches, but one of its workers is stuck.
        for tick in 1..=5 {
            nodes.record_peer(2, 0);
            let expected = if tick == 3 { vec![Change::Unresponsive(2)] } else { vec![] };
            assert_eq!(liveness.tick(&nodes, 3), expected, "tick {tick}");
            assert!(liveness.live().contains(&2));
        }
        for _ in 0..3 {
            assert_eq!(liveness.tick(&nodes, 3), []);
        }
        assert!(!liveness.live().contains(&2));
        nodes.record_peer(2, 7);
        assert_eq!(liveness.tick(&nodes, 3), [Change::Responsive(2)]);
        assert!(liveness.live().contains(&2));
        // The node restarts within one timeout.
        nodes.record_peer(2, 8);
        assert_eq!(liveness.tick(&nodes, 3), [Change::Unresponsive(2), Change::Responsive(2)]);
        nodes.record_peer(2, 8);
        assert_eq!(liveness.tick(&nodes, 3), []);
    }
}
