//! Moves records from a source partition to target partitions exactly once, although either leader
//! may fail at any step. docs/adr/0049-the-relay.md explains the design.
//!
//! The source commits an *intent*: the records of its next batch to a target, and the batch's
//! sequence number. Every later leader sends the same batch, which the target deduplicates.
//! [`Relay`] holds these rules, and [`RelaySender`] appends a batch on any node.

mod machine;
mod sender;

pub(crate) use machine::{INTENT_BYTES_MAX, INTENT_RECORDS_MAX, Outcome, Progress, Relay, Route};
pub(crate) use sender::RelaySender;
#[cfg(test)]
pub(crate) use sender::expected_sequence;

use crate::cluster::{Node, QueueId};
use crate::error::BrokerError;
use crate::replica::{RELAY_PRODUCER_IDS, RelayOwner};

/// Allocates a producer ID that targets never evict. The source must store it before it uses it.
pub(crate) async fn allocate_producer_id(node: &Node) -> Result<i64, BrokerError> {
    Ok(RELAY_PRODUCER_IDS.start + node.allocate_producer_id().await?)
}

/// Allocates a producer ID that targets keep until `queue` or its topic is deleted.
pub(crate) async fn allocate_queue_producer_id(
    node: &Node,
    queue: QueueId,
) -> Result<i64, BrokerError> {
    Ok(RelayOwner::of_queue(queue).producer_id(node.allocate_producer_id().await?))
}
