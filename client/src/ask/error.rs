//! The errors of requests to services.

use highwater_wire::v1;

use crate::error::{Refusal, reason};

/// An application error that a service's handler returns to the caller.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("{}{}{message}", .reason, if .reason.is_empty() || .message.is_empty() { "" } else { ": " })]
pub struct ServiceError {
    /// A machine-readable reason; may be empty.
    pub reason: String,
    /// A human-readable message.
    pub message: String,
}

impl ServiceError {
    /// Creates an error from a machine-readable reason and a human-readable message.
    pub fn new(reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self { reason: reason.into(), message: message.into() }
    }
}

impl From<String> for ServiceError {
    fn from(message: String) -> Self {
        Self::new("", message)
    }
}

impl From<&str> for ServiceError {
    fn from(message: &str) -> Self {
        Self::new("", message)
    }
}

impl From<v1::ServiceError> for ServiceError {
    fn from(error: v1::ServiceError) -> Self {
        Self::new(error.reason, error.message)
    }
}

impl From<ServiceError> for v1::ServiceError {
    fn from(error: ServiceError) -> Self {
        Self { reason: error.reason, message: error.message }
    }
}

/// The error of a request to a service.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AskError {
    /// The service's handler returned an error.
    #[error("the service returned an error: {0}")]
    Service(ServiceError),
    /// No response arrived. [`AskError::reason`] gives the cause.
    #[error("{0}")]
    Refused(Refusal),
    /// The request cannot be serialized as JSON.
    #[error("cannot serialize the request as JSON: {why}")]
    NotEncoded {
        /// The serializer's error.
        why: String,
    },
    /// The response cannot be deserialized as the expected type.
    #[error("cannot decode the response of service '{service}': {why}")]
    NotDecoded {
        /// The service.
        service: String,
        /// The deserializer's error.
        why: String,
    },
}

impl AskError {
    pub(super) fn not_encoded(error: serde_json::Error) -> Self {
        Self::NotEncoded { why: error.to_string() }
    }

    /// Returns whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.is_retriable(),
            _ => false,
        }
    }

    /// Returns whether an instance may have handled the request despite the error.
    pub fn may_have_been_handled(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.may_have_been_written(),
            Self::Service(_) | Self::NotDecoded { .. } => true,
            Self::NotEncoded { .. } => false,
        }
    }

    /// Returns the machine-readable reason: [`reason::NO_RESPONDERS`], [`reason::BUSY`],
    /// [`reason::RESPONDER_LOST`], [`reason::DEADLINE_EXCEEDED`], another [`reason`], or the one
    /// that the handler returned.
    pub fn reason(&self) -> &str {
        match self {
            Self::Service(error) => &error.reason,
            Self::Refused(refusal) => refusal.reason(),
            Self::NotEncoded { .. } => reason::INVALID_ARGUMENT,
            Self::NotDecoded { .. } => "MALFORMED",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_error_displays_with_an_empty_reason_or_message() {
        assert_eq!(ServiceError::new("OUT_OF_STOCK", "no tea").to_string(), "OUT_OF_STOCK: no tea");
        assert_eq!(ServiceError::from("no tea").to_string(), "no tea");
        assert_eq!(ServiceError::new("OUT_OF_STOCK", "").to_string(), "OUT_OF_STOCK");
    }
}
