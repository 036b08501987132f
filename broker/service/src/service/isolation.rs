//! Maps a reader's isolation level to what a replica returns to it.

pub use highwater_wire::isolation::Isolation;

use crate::replica::Visibility;

/// Returns the visibility for a reader that leaves it to the broker to drop markers and aborted
/// records.
pub(super) fn filtered(isolation: Isolation) -> Visibility {
    match isolation {
        Isolation::Committed => Visibility::Committed,
        Isolation::Uncommitted => Visibility::Uncommitted,
    }
}

/// Returns the visibility for a Kafka client, which drops them itself.
pub(super) fn unfiltered(isolation: Isolation) -> Visibility {
    match isolation {
        Isolation::Committed => Visibility::KafkaCommitted,
        Isolation::Uncommitted => Visibility::KafkaUncommitted,
    }
}
