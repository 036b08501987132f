//! Decides whether a consumer group is stuck in a partition, so that the broker and its clients
//! agree.
//!
//! Heartbeats cannot show it, because Kafka's libraries keep sending them while a handler hangs.

/// How long an event may wait without a commit before its group counts as stuck. Kafka Streams
/// commits every 30 seconds by default.
pub const STALL_MS: i64 = 35_000;

/// Returns since when a group has been stuck, or `None` if it is not. `lag_ms` is the age of the
/// first uncommitted event. Times are in milliseconds since the Unix epoch.
pub fn stuck_since_ms(now_ms: i64, committed_at_ms: i64, lag_ms: i64) -> Option<i64> {
    let since_ms = committed_at_ms.max(now_ms.saturating_sub(lag_ms));
    (now_ms.saturating_sub(since_ms) >= STALL_MS).then_some(since_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_stuck_once_both_its_commit_and_its_next_event_are_old() {
        let now_ms = 1_000_000;
        assert_eq!(stuck_since_ms(now_ms, 0, 1_000), None, "a new event in a quiet topic");
        assert_eq!(stuck_since_ms(now_ms, now_ms - 1_000, 900_000), None, "working off a backlog");
        assert_eq!(stuck_since_ms(now_ms, 0, STALL_MS), Some(now_ms - STALL_MS));
        assert_eq!(stuck_since_ms(now_ms, 500_000, 900_000), Some(500_000));
    }
}
