//! Tracks each peer's liveness and feature level. Peer addresses are in the `addresses` module.

pub(super) mod addresses;
pub(super) mod claim;
pub(super) mod claims;
pub(super) mod foreign_clusters;
pub(super) mod in_sync;
pub(super) mod leadership;
mod pauses;
pub(super) mod search;
mod silent_links;
pub(super) mod stability;
pub(super) mod status_board;
pub(super) mod status_reports;
pub(super) mod statuses;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use litemap::LiteMap;
use parking_lot::Mutex;

use super::NodeId;
use crate::env::Clock;

/// The process counts as paused if it has not called [`Peers::listening_since`] for this long.
const PAUSE_MIN: Duration = Duration::from_secs(4);

/// The time for which a process has run without a pause.
struct Listening {
    since: Duration,
    until: Duration,
}

/// The state of the other nodes, as observed by this process.
pub(super) struct Peers {
    clock: Arc<dyn Clock>,
    started_at: Duration,
    listening: Mutex<Listening>,
    /// Monotonic time of each peer's last message.
    last_seen: Mutex<LiteMap<NodeId, Duration>>,
    /// When a message of each peer was first missed.
    awaited_since: Mutex<LiteMap<NodeId, Duration>>,
    /// The feature level in each peer's last handshake.
    levels: Mutex<HashMap<NodeId, u32>>,
    /// Peers whose stream has broken since their last handshake.
    disconnected: Mutex<BTreeSet<NodeId>>,
}

impl Peers {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        let now = clock.monotonic();
        Self {
            started_at: now,
            listening: Mutex::new(Listening { since: now, until: now }),
            clock,
            last_seen: Mutex::default(),
            awaited_since: Mutex::default(),
            levels: Mutex::default(),
            disconnected: Mutex::default(),
        }
    }

    /// Records that a message arrived from a node.
    pub(super) fn record_message(&self, node: NodeId) {
        let now = self.clock.monotonic();
        self.last_seen.lock().insert(node, now);
    }

    /// Returns the time since a node's last message; `None` if none has arrived.
    pub(super) fn silence(&self, node: NodeId) -> Option<Duration> {
        let last_seen = self.last_seen.lock().get(&node).copied()?;
        Some(self.clock.monotonic().saturating_sub(last_seen))
    }

    /// Returns the time since the first call for a node. One that has just joined was not silent
    /// before that.
    pub(super) fn awaited_for(&self, node: NodeId) -> Duration {
        let now = self.clock.monotonic();
        now.saturating_sub(*self.awaited_since.lock().entry(node).or_insert(now))
    }

    /// Returns when this process started, or last resumed from a pause. The status loop calls this
    /// several times a second.
    pub(super) fn listening_since(&self) -> Duration {
        let mut listening = self.listening.lock();
        let now = self.clock.monotonic();
        if now.saturating_sub(std::mem::replace(&mut listening.until, now)) >= PAUSE_MIN {
            listening.since = now;
        }
        listening.since
    }

    pub(super) fn uptime(&self) -> Duration {
        self.clock.monotonic().saturating_sub(self.started_at)
    }

    /// Whether a message arrived from a node within `time`.
    pub(super) fn was_seen_within(&self, node: NodeId, time: Duration) -> bool {
        self.silence(node).is_some_and(|silence| silence < time)
    }

    pub(super) fn record_handshake(&self, node: NodeId) {
        self.record_message(node);
        self.disconnected.lock().remove(&node);
    }

    pub(super) fn record_disconnect(&self, node: NodeId) {
        self.disconnected.lock().insert(node);
    }

    pub(super) fn is_disconnected(&self, node: NodeId) -> bool {
        self.disconnected.lock().contains(&node)
    }

    /// Records the feature level that a node reported.
    pub(super) fn record_level(&self, node: NodeId, feature_level: u32) {
        self.levels.lock().insert(node, feature_level);
    }

    /// Returns a node's supported feature level; 0 if it has not reported one.
    pub(super) fn level(&self, node: NodeId) -> u32 {
        self.levels.lock().get(&node).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::{ManualClock, SystemClock};

    #[test]
    fn pause_restarts_the_time_of_listening() {
        let clock = Arc::new(ManualClock::default());
        let peers = Peers::new(clock.clone());
        let since_at = |seconds| {
            *clock.0.lock() = Duration::from_secs(seconds);
            peers.listening_since().as_secs()
        };
        assert_eq!([3, 6, 60, 61].map(since_at), [0, 0, 60, 60]);
    }

    #[test]
    fn new_member_is_awaited_only_from_its_join() {
        let clock = Arc::new(ManualClock::default());
        let peers = Peers::new(clock.clone());
        let awaited_at = |seconds| {
            *clock.0.lock() = Duration::from_secs(seconds);
            peers.awaited_for(4).as_secs()
        };
        assert_eq!([60, 62].map(awaited_at), [0, 2]);
    }

    #[test]
    fn unseen_peer_is_not_alive_and_has_level_zero() {
        let peers = Peers::new(Arc::new(SystemClock::new()));
        assert!(!peers.was_seen_within(2, Duration::MAX));
        assert_eq!(peers.level(2), 0);
        peers.record_message(2);
        peers.record_level(2, 3);
        assert!(
            peers.was_seen_within(2, Duration::MAX) && !peers.was_seen_within(3, Duration::MAX)
        );
        assert_eq!((peers.level(2), peers.level(3)), (3, 0));
    }
}
