//! Limits and names of work queues that the broker and its clients share.

use crate::v1::{QueueMessageState, QueuePartitionState};

/// The most receipts in one request, and the most messages in one response.
pub const RECEIPTS_MAX: usize = 10_000;

/// Returns the dead-letter topic of a queue whose settings name none.
pub fn default_dead_letter_topic(queue: &str) -> String {
    format!("{queue}.dead-letter")
}

/// Returns the name that users see for a partition's state.
pub fn state_name(state: QueuePartitionState) -> &'static str {
    match state {
        QueuePartitionState::Unspecified => "unknown",
        QueuePartitionState::Flowing => "flowing",
        QueuePartitionState::CaughtUp => "caught up",
        QueuePartitionState::NoWorkers => "no workers",
        QueuePartitionState::AllInFlight => "all in flight",
        QueuePartitionState::Delayed => "delayed until",
        QueuePartitionState::BlockedByKeys => "blocked by keys",
        QueuePartitionState::BlockedByTransaction => "blocked by transaction",
        QueuePartitionState::TooManyUnacknowledged => "too many unacknowledged",
        QueuePartitionState::WorkersReconnecting => "workers reconnecting",
        QueuePartitionState::Stuck => "stuck",
        QueuePartitionState::Paused => "paused",
        QueuePartitionState::LeaderMissing => "leader missing",
    }
}

/// Returns the name that users see for a message's state.
pub fn message_state_name(state: QueueMessageState) -> &'static str {
    match state {
        QueueMessageState::Unspecified => "unknown",
        QueueMessageState::Ready => "ready",
        QueueMessageState::InFlight => "in_flight",
        QueueMessageState::Delayed => "delayed",
        QueueMessageState::DeadLettering => "dead_lettering",
        QueueMessageState::Stuck => "stuck",
    }
}
