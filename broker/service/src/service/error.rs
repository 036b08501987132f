//! The errors of the service's calls.

pub use crate::cluster::call_error::{
    CallError, error_details, error_metadata, from_leader, from_peer, is_transient_error,
};
use crate::error::BrokerError;

/// Why a request with records failed.
#[derive(Debug)]
pub struct PublishError {
    /// The position in the request of the record that was rejected, if one is the cause. Nothing
    /// was written in that case.
    pub index: Option<usize>,
    pub error: CallError,
}

impl From<CallError> for PublishError {
    fn from(error: CallError) -> Self {
        Self { index: None, error }
    }
}

impl From<BrokerError> for PublishError {
    fn from(error: BrokerError) -> Self {
        CallError::from(error).into()
    }
}

/// Returns the error for a request's invalid `field`.
pub fn invalid(field: &str, why: impl Into<String>) -> BrokerError {
    BrokerError::InvalidArgument { field: field.to_owned(), why: why.into() }
}

/// Returns the error with which a stopping node ends a stream.
pub fn node_is_stopping() -> BrokerError {
    BrokerError::NotReady { why: "the node is stopping".into() }
}
