//! Summaries of the state of balancing, so that the CLI and the console agree.

use crate::v1::{GetBalanceResponse, MoveReason};

/// Returns the words that users see for why a partition moves.
pub fn describe_reason(reason: MoveReason) -> &'static str {
    match reason {
        MoveReason::Unspecified => "not recorded",
        MoveReason::Assignment => "placed by a user",
        MoveReason::Cancellation => "cancelled move",
        MoveReason::ReplicationFactor => "replication factor",
        MoveReason::Removal => "node removal",
        MoveReason::Replacement => "dead node",
        MoveReason::Racks => "rack spread",
        MoveReason::FreeSpace => "free space",
        MoveReason::TopicSpread => "topic spread",
        MoveReason::DiskUse => "disk use",
        MoveReason::ReplicaCount => "replica count",
        MoveReason::Leaders => "leader spread",
    }
}

impl GetBalanceResponse {
    /// Returns how many partitions are moving.
    pub fn moving(&self) -> u64 {
        self.totals.iter().map(|total| u64::from(total.moving)).sum()
    }

    /// Returns how many moves are planned, and have not started.
    pub fn planned(&self) -> u64 {
        self.totals.iter().map(|total| u64::from(total.planned)).sum()
    }

    /// Whether nothing is moving or planned, and no obstacle can be the reason for that.
    pub fn is_balanced(&self) -> bool {
        self.moving() + self.planned() == 0 && self.obstacles.is_empty()
    }
}
