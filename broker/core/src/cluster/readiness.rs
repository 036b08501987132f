//! The state that a node's readiness checks keep between calls.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;

use super::NodeId;

/// How long a node stays ready without a metadata leader. All nodes lose it at the same moment, so
/// a leadership transfer would otherwise leave a load balancer without any node.
const ELECTION_GRACE: Duration = Duration::from_secs(1);

/// What the readiness checks remember.
#[derive(Debug, Default)]
pub(super) struct Readiness {
    pub(super) is_stop_announced: AtomicBool,
    /// When a check last found a metadata leader.
    led_at: Mutex<Option<Duration>>,
}

impl Readiness {
    /// Whether the metadata group has a `leader` (0 is none), or had one a moment before `now`.
    pub(super) fn is_led(&self, leader: NodeId, now: Duration) -> bool {
        let mut led_at = self.led_at.lock();
        if leader != 0 {
            *led_at = Some(now);
        }
        led_at.is_some_and(|led_at| now < led_at + ELECTION_GRACE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brief_election_keeps_a_node_ready() {
        let (readiness, start) = (Readiness::default(), Duration::from_secs(5));
        assert!(!readiness.is_led(0, Duration::ZERO), "it has never had a leader");
        assert!(readiness.is_led(2, start));
        assert!(readiness.is_led(0, start + ELECTION_GRACE / 2));
        assert!(!readiness.is_led(0, start + ELECTION_GRACE));
    }
}
