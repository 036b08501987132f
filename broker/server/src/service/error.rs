//! The error of a request that ran locally or was forwarded, and its structured details.
//!
//! Each protocol maps these errors to its own codes.

use std::collections::BTreeMap;

use highwater_wire::v1;

use crate::cluster::NodeId;
use crate::cluster::forwarding::AttemptError;
use crate::cluster::peer::PeerError;
use crate::error::{Argument, BrokerError, CapacityLimit, ConditionError};

/// An error from this node, or from the node that the request was forwarded to.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// An error from this node.
    #[error(transparent)]
    Local(#[from] BrokerError),
    /// Another node's error, relayed unchanged.
    #[error("{message}")]
    Remote { reason: String, message: String, metadata: BTreeMap<String, String> },
}

impl From<v1::ErrorDetail> for CallError {
    /// Converts the error of one item in another node's response.
    fn from(detail: v1::ErrorDetail) -> Self {
        let v1::ErrorDetail { reason, message, mut metadata, .. } = detail;
        add_flags(&mut metadata, detail.retriable, detail.may_have_been_written);
        Self::Remote { reason, message, metadata }
    }
}

impl AttemptError for CallError {
    fn reason(&self) -> &str {
        Self::reason(self)
    }
}

impl CallError {
    /// Whether the request went to a node that is not the leader. It then had no effect and can be
    /// retried.
    pub(crate) fn is_not_leader(&self) -> bool {
        match self {
            Self::Local(error) => matches!(error, BrokerError::NotLeader { .. }),
            Self::Remote { reason, .. } => reason == "NOT_LEADER",
        }
    }

    /// Whether the same request may succeed shortly.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Local(error) => is_transient_error(error),
            Self::Remote { metadata, .. } => {
                metadata.get("retriable").is_some_and(|it| it == "true")
            }
        }
    }

    /// Whether an event may have been written despite the error.
    pub(crate) fn may_have_been_written(&self) -> bool {
        match self {
            Self::Local(error) => error.may_have_been_written(),
            Self::Remote { metadata, .. } => {
                metadata.get("may_have_been_written").is_some_and(|it| it == "true")
            }
        }
    }

    /// Copies the error of a forwarded call, for each item that the call carried. A lost response
    /// stays this node's error; any other gets the form that another node would send.
    pub(crate) fn duplicate(&self) -> Self {
        let metadata = match self {
            Self::Local(BrokerError::OutcomeUnknown { why }) => {
                return BrokerError::OutcomeUnknown { why }.into();
            }
            Self::Local(error) => error_metadata(error, &|_| None),
            Self::Remote { metadata, .. } => metadata.clone(),
        };
        Self::Remote { reason: self.reason().to_owned(), message: self.to_string(), metadata }
    }

    /// The reason code that clients branch on.
    pub(crate) fn reason(&self) -> &str {
        match self {
            Self::Local(error) => error.reason(),
            Self::Remote { reason, .. } => reason,
        }
    }

    /// Returns the kind of an invalid argument.
    pub(crate) fn argument(&self) -> Option<Argument> {
        match self {
            Self::Local(error) => Argument::from_error(error),
            Self::Remote { metadata, .. } => Argument::from_code(metadata.get("argument")?),
        }
    }

    /// Whether the request would exceed a [`CapacityLimit`].
    pub(crate) fn is_at_capacity(&self) -> bool {
        self.reason() == "OVERLOADED" && !self.is_transient()
    }

    /// Returns the log start offset, if the read failed because the requested offset is below it.
    pub(crate) fn log_start_above(&self, requested: i64) -> Option<i64> {
        let log_start_offset = match self {
            Self::Local(BrokerError::OffsetOutOfRange { log_start_offset, .. }) => {
                i64::try_from(*log_start_offset).ok()?
            }
            Self::Remote { reason, metadata, .. } if reason == "OFFSET_OUT_OF_RANGE" => {
                metadata.get("log_start_offset")?.parse().ok()?
            }
            _ => return None,
        };
        (requested < log_start_offset).then_some(log_start_offset)
    }
}

/// Why a request with records failed.
#[derive(Debug)]
pub(crate) struct PublishError {
    /// The position in the request of the record that was rejected, if one is the cause. Nothing
    /// was written in that case.
    pub(crate) index: Option<usize>,
    pub(crate) error: CallError,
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

/// Converts the error of a forwarded request that is safe to retry.
pub(crate) fn from_peer(error: PeerError) -> CallError {
    match error {
        PeerError::Refused { reason, message, metadata, .. } => {
            CallError::Remote { reason, message, metadata }
        }
        unreachable @ PeerError::Unreachable { .. } => {
            CallError::Local(BrokerError::NotReady { why: unreachable.to_string() })
        }
    }
}

/// Converts the error of a forwarded write, whose outcome is unknown if the connection broke.
pub(crate) fn from_leader(error: PeerError) -> CallError {
    match error {
        rejected @ PeerError::Refused { .. } => from_peer(rejected),
        PeerError::Unreachable { .. } => {
            let why = "the leader did not respond to the forwarded request";
            BrokerError::OutcomeUnknown { why }.into()
        }
    }
}

/// Returns an error's structured details as key-value pairs.
pub(crate) fn error_details(
    error: &BrokerError,
    address_of: &dyn Fn(NodeId) -> Option<String>,
) -> BTreeMap<String, String> {
    let pairs: Vec<(&str, String)> = match error {
        BrokerError::NotLeader { leader: Some(leader) }
        | BrokerError::NotCoordinator { leader: Some(leader) } => {
            let mut pairs = vec![("leader_node_id", leader.to_string())];
            pairs.extend(address_of(*leader).map(|address| ("leader_address", address)));
            pairs
        }
        BrokerError::OffsetOutOfRange { log_start_offset, high_watermark, .. } => vec![
            ("log_start_offset", log_start_offset.to_string()),
            ("high_watermark", high_watermark.to_string()),
        ],
        BrokerError::OutOfOrderSequence { expected, .. } => {
            vec![("expected_sequence", expected.to_string())]
        }
        BrokerError::ProducerFenced { current, .. } => {
            vec![("current_epoch", current.to_string())]
        }
        BrokerError::Condition(ConditionError::WrongOffset { next_offset, .. }) => {
            vec![("next_offset", next_offset.to_string())]
        }
        BrokerError::Condition(ConditionError::WriterFenced { newest, .. }) => {
            vec![("newest", newest.to_string())]
        }
        BrokerError::UnknownTopic { topic } => vec![("topic", topic.clone())],
        BrokerError::TopicIdMismatch { found, .. } => vec![("topic_id", found.clone())],
        BrokerError::UnknownPartition { partitions, .. } => {
            vec![("partitions", partitions.to_string())]
        }
        BrokerError::TooLarge { bytes_max, setting, .. } => {
            vec![("bytes_max", bytes_max.to_string()), ("setting", (*setting).to_owned())]
        }
        BrokerError::BeyondHorizon { latest_ms } => vec![("latest_ms", latest_ms.to_string())],
        BrokerError::MemberFenced { cause, .. } => vec![("cause", (*cause).to_owned())],
        BrokerError::InvalidArgument { field, .. } => vec![("field", field.clone())],
        BrokerError::Argument { kind, field, .. } => {
            vec![("field", field.clone()), ("argument", kind.code().to_owned())]
        }
        _ => Vec::new(),
    };
    pairs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Returns an error's details, plus `retriable` and `may_have_been_written`, each "true" or "false".
pub(crate) fn error_metadata(
    error: &BrokerError,
    address_of: &dyn Fn(NodeId) -> Option<String>,
) -> BTreeMap<String, String> {
    let mut metadata = error_details(error, address_of);
    add_flags(&mut metadata, is_transient_error(error), error.may_have_been_written());
    metadata
}

fn add_flags(metadata: &mut BTreeMap<String, String>, retriable: bool, may_be_written: bool) {
    metadata.insert("retriable".to_owned(), retriable.to_string());
    metadata.insert("may_have_been_written".to_owned(), may_be_written.to_string());
}

/// Whether the same request may succeed shortly. A limit on load clears without intervention, but a
/// limit on the number of resources does not.
pub(crate) fn is_transient_error(error: &BrokerError) -> bool {
    error.is_retriable() && CapacityLimit::from_error(error).is_none()
}

/// Returns the error for a request's invalid `field`.
pub(crate) fn invalid(field: &str, why: impl Into<String>) -> BrokerError {
    BrokerError::InvalidArgument { field: field.to_owned(), why: why.into() }
}

/// Returns the error with which a stopping node ends a stream.
pub(crate) fn node_is_stopping() -> BrokerError {
    BrokerError::NotReady { why: "the node is stopping".into() }
}
