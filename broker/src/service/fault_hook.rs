//! Fault injection, for testing an application against a real broker.

use std::sync::Arc;

use crate::error::BrokerError;

/// An operation that a [`FaultHook`] can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultPoint {
    /// Publishing one batch. If it fails, nothing is written.
    Publish,
    /// Reading records. Checked when a read starts, and before each message of a subscription.
    Read,
    /// Committing a group's offsets. If it fails, no offset is stored.
    Commit,
}

/// Called with the topic's name before an operation runs. If it returns an error, the client
/// receives that error instead.
pub type FaultHook = Arc<dyn Fn(FaultPoint, &str) -> Result<(), BrokerError> + Send + Sync>;
