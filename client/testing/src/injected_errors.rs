//! Error injection: which requests the brokers reject, with which error, and how often.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_broker::error::{BrokerError, ConditionError, TransactionErrorKind};
use highwater_broker::{FaultHook, FaultPoint};
use parking_lot::Mutex;

/// An error to inject. There is one variant for each class of error that a service must handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// OVERLOADED: nothing was written, and a retry may succeed. Clients retry until their
    /// deadline.
    Overloaded,
    /// DISK_FULL: nothing was written, and a retry may succeed once disk space is freed.
    DiskFull,
    /// OUTCOME_UNKNOWN: the client must assume that the write may have happened (it did not). A
    /// retry may succeed.
    OutcomeUnknown,
    /// TOO_LARGE: nothing was written, and retrying does not help.
    TooLarge,
    /// INTERNAL: a broker bug. The client must assume that the write may have happened (it did
    /// not). Retrying does not help.
    Internal,
}

/// A descriptive name for [`Refusal`], which does not clash with the client's type of that name.
pub type InjectedError = Refusal;

/// The message of every injected error.
const WHY: &str = "injected by the test";

impl Refusal {
    fn to_broker_error(self) -> BrokerError {
        match self {
            Self::Overloaded => BrokerError::Overloaded { what: WHY, limit: "none".to_owned() },
            Self::DiskFull => BrokerError::DiskFull,
            Self::OutcomeUnknown => BrokerError::OutcomeUnknown { why: WHY },
            Self::TooLarge => {
                BrokerError::TooLarge { what: "batch", bytes: 1, bytes_max: 0, setting: WHY }
            }
            Self::Internal => BrokerError::Internal(WHY.to_owned()),
        }
    }
}

/// What a rule makes the broker return.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Injection {
    Error(Refusal),
    TransactionAborted,
    WrongOffset { next_offset: u64 },
}

impl Injection {
    fn to_broker_error(self) -> BrokerError {
        match self {
            Self::Error(error) => error.to_broker_error(),
            Self::WrongOffset { next_offset } => {
                // The hook does not see the batch, so the message names a made-up expectation.
                ConditionError::WrongOffset { expected: next_offset.abs_diff(1), next_offset }
                    .into()
            }
            Self::TransactionAborted => BrokerError::Transaction {
                kind: TransactionErrorKind::Aborted,
                why: WHY.to_owned(),
            },
        }
    }
}

#[derive(Debug)]
struct Rule {
    error: Injection,
    /// Remaining failures; `None` means until cleared.
    times: Option<u32>,
}

/// The injected errors, shared by all brokers of a cluster.
#[derive(Debug, Default)]
pub(crate) struct InjectedErrors {
    rules: Mutex<BTreeMap<(FaultPoint, String), Rule>>,
}

impl InjectedErrors {
    pub(crate) fn inject(
        &self,
        call: FaultPoint,
        topic: &str,
        error: Injection,
        times: Option<u32>,
    ) {
        self.rules.lock().insert((call, topic.to_owned()), Rule { error, times });
    }

    pub(crate) fn clear(&self) {
        self.rules.lock().clear();
    }

    fn check(&self, call: FaultPoint, topic: &str) -> Result<(), BrokerError> {
        let mut rules = self.rules.lock();
        match rules.get_mut(&(call, topic.to_owned())) {
            None | Some(Rule { times: Some(0), .. }) => Ok(()),
            Some(Rule { error, times }) => {
                *times = times.map(|times| times - 1);
                Err(error.to_broker_error())
            }
        }
    }

    /// Returns a broker hook that applies these rules.
    pub(crate) fn hook(self: Arc<Self>) -> FaultHook {
        Arc::new(move |call, topic| self.check(call, topic))
    }
}
