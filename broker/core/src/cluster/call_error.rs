//! The error of a request that ran locally or was forwarded, and its structured details.
//!
//! Each protocol maps these errors to its own codes.

use std::collections::BTreeMap;

use highwater_wire::v1;

use super::NodeId;
use super::peer::PeerError;
use crate::error::{Argument, BrokerError, CapacityLimit, ConditionError, Reason};

/// An error from this node, or from the node that the request was forwarded to.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// An error from this node.
    #[error(transparent)]
    Local(#[from] BrokerError),
    /// Another node's error, relayed unchanged.
    #[error("{message}")]
    Remote {
        /// The reason code.
        reason: Reason,
        /// The human-readable message.
        message: String,
        /// As from [`error_metadata`].
        metadata: BTreeMap<String, String>,
    },
}

impl From<v1::ErrorDetail> for CallError {
    /// Converts the error of one item in another node's response.
    fn from(detail: v1::ErrorDetail) -> Self {
        let v1::ErrorDetail { reason, message, mut metadata, .. } = detail;
        add_flags(&mut metadata, detail.retriable, detail.may_have_been_written);
        Self::Remote { reason: Reason::from_wire(&reason), message, metadata }
    }
}

impl CallError {
    /// Whether the request went to a node that is not the leader. It then had no effect and can be
    /// retried.
    pub fn is_not_leader(&self) -> bool {
        self.reason() == Reason::NotLeader
    }

    /// Whether the same request may succeed shortly.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Local(error) => is_transient_error(error),
            Self::Remote { metadata, .. } => {
                metadata.get("retriable").is_some_and(|it| it == "true")
            }
        }
    }

    /// Whether an event may have been written despite the error.
    pub fn may_have_been_written(&self) -> bool {
        match self {
            Self::Local(error) => error.may_have_been_written(),
            Self::Remote { metadata, .. } => {
                metadata.get("may_have_been_written").is_some_and(|it| it == "true")
            }
        }
    }

    /// Copies the error of a forwarded call, for each item that the call carried. A lost response
    /// stays this node's error; any other gets the form that another node would send.
    pub fn duplicate(&self) -> Self {
        let metadata = match self {
            Self::Local(BrokerError::OutcomeUnknown { why }) => {
                return BrokerError::OutcomeUnknown { why }.into();
            }
            Self::Local(error) => error_metadata(error, &|_| None),
            Self::Remote { metadata, .. } => metadata.clone(),
        };
        Self::Remote { reason: self.reason(), message: self.to_string(), metadata }
    }

    /// The reason code that clients branch on.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Local(error) => error.reason(),
            Self::Remote { reason, .. } => *reason,
        }
    }

    /// Returns the kind of an invalid argument.
    pub fn argument(&self) -> Option<Argument> {
        match self {
            Self::Local(error) => Argument::from_error(error),
            Self::Remote { metadata, .. } => Argument::from_code(metadata.get("argument")?),
        }
    }

    /// Whether the request would exceed a [`CapacityLimit`].
    pub fn is_at_capacity(&self) -> bool {
        self.reason() == Reason::Overloaded && !self.is_transient()
    }

    /// Returns the log start offset, if the read failed because the requested offset is below it.
    pub fn log_start_above(&self, requested: i64) -> Option<i64> {
        let log_start_offset = match self {
            Self::Local(BrokerError::OffsetOutOfRange { log_start_offset, .. }) => {
                i64::try_from(*log_start_offset).ok()?
            }
            Self::Remote { reason: Reason::OffsetOutOfRange, metadata, .. } => {
                metadata.get("log_start_offset")?.parse().ok()?
            }
            _ => return None,
        };
        (requested < log_start_offset).then_some(log_start_offset)
    }
}

/// Converts the error of a forwarded request that is safe to retry.
pub fn from_peer(error: PeerError) -> CallError {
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
pub fn from_leader(error: PeerError) -> CallError {
    match error {
        rejected @ PeerError::Refused { .. } => from_peer(rejected),
        PeerError::Unreachable { .. } => {
            let why = "the leader did not respond to the forwarded request";
            BrokerError::OutcomeUnknown { why }.into()
        }
    }
}

/// Returns an error's structured details as key-value pairs.
pub fn error_details(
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
pub fn error_metadata(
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
pub fn is_transient_error(error: &BrokerError) -> bool {
    error.is_retriable() && CapacityLimit::from_error(error).is_none()
}
