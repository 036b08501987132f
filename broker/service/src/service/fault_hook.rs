//! Fault injection, for testing an application against a real broker.

use std::sync::Arc;

use crate::error::{BrokerError, TransactionErrorKind};

/// An operation that a [`FaultHook`] can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultPoint {
    /// Publishing one batch. If it fails, nothing is written.
    Publish,
    /// Reading records. Checked when a read starts, and before each message of a subscription.
    Read,
    /// Committing a group's offsets. If it fails, no offset is stored. Also checked around the
    /// commit of a transaction, with [`BEFORE_TRANSACTION_COMMIT`] and [`AFTER_TRANSACTION_COMMIT`]
    /// in place of a topic.
    Commit,
}

/// What a [`FaultHook`] receives before a transaction commits. An error leaves the transaction
/// open, except that `TRANSACTION_ABORTED` aborts it.
pub const BEFORE_TRANSACTION_COMMIT: &str = "__transactions";

/// What a [`FaultHook`] receives after a transaction has committed. An error replaces the response.
pub const AFTER_TRANSACTION_COMMIT: &str = "__transactions/committed";

/// Called with the topic's name before an operation runs. If it returns an error, the client
/// receives that error instead.
pub type FaultHook = Arc<dyn Fn(FaultPoint, &str) -> Result<(), BrokerError> + Send + Sync>;

/// A broker's hook, which only tests install.
#[derive(Clone)]
pub(super) struct Faults(pub(super) Option<FaultHook>);

impl Faults {
    /// Runs the hook.
    pub(super) fn check(&self, point: FaultPoint, topic: &str) -> Result<(), BrokerError> {
        self.0.as_ref().map_or(Ok(()), |hook| hook(point, topic))
    }

    /// Runs the hook before a transaction commits. Returns the injected error inside `Ok` if the
    /// transaction must be aborted instead.
    pub(super) fn injected_abort(&self) -> Result<Option<BrokerError>, BrokerError> {
        match self.check(FaultPoint::Commit, BEFORE_TRANSACTION_COMMIT) {
            Err(error @ BrokerError::Transaction { kind: TransactionErrorKind::Aborted, .. }) => {
                Ok(Some(error))
            }
            checked => checked.map(|()| None),
        }
    }
}
