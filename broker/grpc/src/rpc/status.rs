//! Maps broker errors to gRPC statuses and error details.

use std::collections::{BTreeMap, HashMap};

use highwater_wire::v1;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::error::{BrokerError, Reason};
use crate::service::error::error_metadata;
use crate::service::{CallError, NodeId, error_details, is_transient_error};

/// `ErrorInfo.domain` of every error.
pub(super) const DOMAIN: &str = "highwater";

/// The gRPC code of a reason.
pub(super) fn code(reason: Reason) -> Code {
    match reason {
        Reason::UnknownTopic
        | Reason::UnknownPartition
        | Reason::UnknownGroup
        | Reason::UnknownInstance
        | Reason::UnknownQueue
        | Reason::UnknownMirror
        | Reason::UnknownSchedule
        | Reason::UnknownSubject
        | Reason::UnknownSchema
        | Reason::UnknownSchemaVersion
        | Reason::UnknownTransaction => Code::NotFound,
        Reason::TransactionAborted => Code::Aborted,
        Reason::TopicExists | Reason::QueueExists | Reason::MirrorExists | Reason::IdReused => {
            Code::AlreadyExists
        }
        Reason::InvalidBatch
        | Reason::TooLarge
        | Reason::InvalidArgument
        | Reason::SeveralPartitions
        | Reason::BeyondHorizon
        | Reason::InvalidSchema
        | Reason::InvalidSchemaVersion
        | Reason::InvalidSubject
        | Reason::SchemaTooLarge
        | Reason::InvalidTransactionTimeout => Code::InvalidArgument,
        Reason::OffsetOutOfRange => Code::OutOfRange,
        Reason::TopicIdMismatch
        | Reason::OutOfOrderSequence
        | Reason::ProducerFenced
        | Reason::FencedLeaderEpoch
        | Reason::UnknownProducer
        | Reason::QueueTopicDeleted
        | Reason::QueueMismatch
        | Reason::StaleReceipt
        | Reason::ReadOnlyTopic
        | Reason::PromoteRefused
        | Reason::MirrorActive
        | Reason::WrongOffset
        | Reason::WriterFenced
        | Reason::UnknownFence
        | Reason::TooLate
        | Reason::IncompatibleSchema
        | Reason::SubjectDeleted
        | Reason::SubjectNotDeleted
        | Reason::SchemaVersionDeleted
        | Reason::SchemaVersionNotDeleted
        | Reason::SchemaOperationNotPermitted
        | Reason::SchemaReferenced
        | Reason::GroupNotEmpty
        | Reason::InvalidTransactionState
        | Reason::MemberFenced => Code::FailedPrecondition,
        // Libraries retry UNAVAILABLE automatically, so use it only when nothing was written.
        Reason::NotLeader
        | Reason::NotCoordinator
        | Reason::NotReady
        | Reason::Quarantined
        | Reason::NoResponders
        | Reason::RemoteUnavailable => Code::Unavailable,
        Reason::OutcomeUnknown | Reason::ResponderLost => Code::Unknown,
        Reason::Overloaded | Reason::DiskFull | Reason::Busy => Code::ResourceExhausted,
        Reason::Timeout | Reason::DeadlineExceeded => Code::DeadlineExceeded,
        Reason::NotAuthenticated => Code::Unauthenticated,
        Reason::NotAllowed => Code::PermissionDenied,
        Reason::Unimplemented => Code::Unimplemented,
        Reason::Internal => Code::Internal,
    }
}

/// The size limit of a status message. It is sent twice in the headers, which clients may limit to
/// 8 KiB.
const MESSAGE_BYTES_MAX: usize = 2 << 10;
/// The size limit of a metadata value.
const VALUE_BYTES_MAX: usize = 512;

fn truncated(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max));
        text.push_str("...");
    }
    text
}

/// Builds the status of a failed unary call.
pub(super) fn status(error: &BrokerError, address_of: &dyn Fn(NodeId) -> Option<String>) -> Status {
    with_info(error.reason(), &error.to_string(), error_metadata(error, address_of))
}

fn with_info(reason: Reason, message: &str, metadata: BTreeMap<String, String>) -> Status {
    with_code(code(reason), reason, message, metadata)
}

/// Builds a status with an `ErrorInfo`, truncating long messages and metadata values.
pub(super) fn with_code(
    code: Code,
    reason: Reason,
    message: &str,
    metadata: BTreeMap<String, String>,
) -> Status {
    let message = truncated(message.to_owned(), MESSAGE_BYTES_MAX);
    let metadata: HashMap<String, String> = metadata
        .into_iter()
        .map(|(name, value)| (name, truncated(value, VALUE_BYTES_MAX)))
        .collect();
    let details = ErrorDetails::with_error_info(reason.as_str(), DOMAIN, metadata);
    Status::with_error_details(code, message, details)
}

/// Like [`status()`], for an error that may come from another node.
pub(super) fn call_status(
    error: &CallError,
    address_of: &dyn Fn(NodeId) -> Option<String>,
) -> Status {
    match error {
        CallError::Local(error) => status(error, address_of),
        CallError::Remote { reason, message, metadata } => {
            let mut metadata = metadata.clone();
            // The remote node does not know which listener the client used.
            let leader = metadata.get("leader_node_id").and_then(|id| id.parse().ok());
            if let Some(address) = leader.and_then(address_of) {
                metadata.insert("leader_address".to_owned(), address);
            }
            with_info(*reason, message, metadata)
        }
    }
}

/// Converts the error of a single item in a stream.
pub(super) fn detail(
    error: &BrokerError,
    address_of: &dyn Fn(NodeId) -> Option<String>,
) -> v1::ErrorDetail {
    let mut metadata = error_details(error, address_of);
    // Only a stream's client builds its own batches, and so knows which record this is.
    if let BrokerError::InvalidBatch(error) = error {
        metadata.extend(
            error.record_index().map(|index| ("record_index".to_owned(), index.to_string())),
        );
    }
    v1::ErrorDetail {
        code: code(error.reason()).into(),
        reason: error.reason().to_string(),
        message: error.to_string(),
        metadata,
        retriable: is_transient_error(error),
        may_have_been_written: error.may_have_been_written(),
    }
}

/// Converts another node's error to that of a single item.
pub(super) fn remote_detail(
    reason: Reason,
    message: &str,
    mut metadata: BTreeMap<String, String>,
) -> v1::ErrorDetail {
    let mut take_flag = |name| metadata.remove(name).is_some_and(|value| value == "true");
    v1::ErrorDetail {
        code: code(reason).into(),
        reason: reason.to_string(),
        message: message.to_owned(),
        retriable: take_flag("retriable"),
        may_have_been_written: take_flag("may_have_been_written"),
        metadata,
    }
}

/// Returns the `code` label of `highwater_requests_total`.
pub(super) fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::batch::BatchError;

    use super::*;
    use crate::cluster::peer::PeerError;
    use crate::error::{Argument, CapacityLimit, ConditionError, MirrorErrorKind};
    use crate::rpc::peers::failures::peer_error;
    use crate::service::error::from_peer;

    fn every_error() -> Vec<BrokerError> {
        let text = || "x".to_owned();
        vec![
            BrokerError::UnknownTopic { topic: text() },
            BrokerError::UnknownPartition { topic: text(), partition: 4, partitions: 3 },
            BrokerError::TopicIdMismatch { topic: text(), expected: text(), found: "new".into() },
            BrokerError::NotLeader { leader: Some(2) },
            BrokerError::NotLeader { leader: None },
            BrokerError::OutcomeUnknown { why: "x" },
            BrokerError::InvalidBatch(BatchError::Empty),
            BrokerError::TooLarge { what: "record", bytes: 2, bytes_max: 1, setting: "s" },
            BrokerError::OutOfOrderSequence { producer_id: 1, expected: 2, found: 3 },
            BrokerError::ProducerFenced { producer_id: 1, epoch: 2, current: 3 },
            BrokerError::UnknownProducer { producer_id: 1 },
            ConditionError::WrongOffset { expected: 1, next_offset: 2 }.into(),
            ConditionError::WriterFenced { fence: text(), epoch: 1, newest: 2 }.into(),
            ConditionError::UnknownFence { fence: text(), epoch: 1 }.into(),
            ConditionError::IdReused { records: 1, original_records: 2 }.into(),
            ConditionError::SeveralPartitions(0, 1).into(),
            BrokerError::OffsetOutOfRange { offset: 9, log_start_offset: 1, high_watermark: 5 },
            BrokerError::NotCoordinator { leader: Some(2) },
            BrokerError::UnknownGroup { group: text() },
            BrokerError::GroupNotEmpty { group: text(), members: 2 },
            BrokerError::MemberFenced { cause: "SILENT", why: "x" },
            BrokerError::UnknownInstance { service: text(), id: text() },
            BrokerError::NoResponders { service: text() },
            BrokerError::Busy { service: text() },
            BrokerError::ResponderLost { service: text() },
            BrokerError::NoAnswer { service: text() },
            BrokerError::Overloaded { what: "x", limit: text() },
            BrokerError::UnknownSchedule { id: text() },
            BrokerError::TooLate { id: text() },
            BrokerError::BeyondHorizon { latest_ms: 1 },
            BrokerError::DiskFull,
            BrokerError::RemoteUnavailable { why: text() },
            BrokerError::NotCached { offset: 1 },
            MirrorErrorKind::ReadOnlyTopic.error("x"),
            MirrorErrorKind::Unknown.error("x"),
            MirrorErrorKind::Exists.error("x"),
            MirrorErrorKind::PromoteRefused.error("x"),
            MirrorErrorKind::Active.error("x"),
            BrokerError::Quarantined { why: text() },
            BrokerError::NotReady { why: text() },
            BrokerError::Timeout { what: text() },
            BrokerError::TopicExists { topic: text() },
            BrokerError::InvalidArgument { field: text(), why: text() },
            Argument::TopicName.error("x"),
            BrokerError::Unimplemented { what: "x" },
            BrokerError::NotAuthenticated { why: text() },
            BrokerError::NotAllowed { why: text() },
            BrokerError::Internal(text()),
        ]
    }

    fn address_of(node: NodeId) -> Option<String> {
        Some(format!("node-{node}:7420"))
    }

    #[test]
    fn errors_keep_reason_message_and_metadata_between_nodes() {
        for error in every_error() {
            let status = status(&error, &address_of);
            assert_eq!(status.code(), code(error.reason()), "{error}");
            let PeerError::Refused { reason, message, metadata, address } =
                peer_error("h:1", &status)
            else {
                panic!("{error} lost its details");
            };
            assert_eq!((reason.as_str(), address.as_str()), (error.reason().as_str(), "h:1"));
            assert_eq!(message, error.to_string());
            assert_eq!(metadata["retriable"], error.is_retriable().to_string());
            let here = detail(&error, &address_of);
            for (name, value) in &here.metadata {
                assert_eq!(metadata.get(name), Some(value));
            }
        }
    }

    #[test]
    fn resource_count_limit_is_not_retriable() {
        let retriable = |error: BrokerError| {
            let info = status(&error, &address_of).get_details_error_info().unwrap();
            (info.reason, info.metadata["retriable"] == "true")
        };
        let reason = || "OVERLOADED".to_owned();
        let capacity = CapacityLimit::Topics.exceeded("5".to_owned());
        assert_eq!(retriable(capacity), (reason(), false));
        let load = BrokerError::Overloaded { what: "bytes in flight", limit: "5".to_owned() };
        assert_eq!(retriable(load), (reason(), true));
    }

    #[test]
    fn forwarded_error_keeps_its_kind() {
        let forward = |error| from_peer(peer_error("h:1", &status(&error, &address_of)));
        for kind in Argument::ALL {
            let error = BrokerError::Argument { kind, field: "reworded".into(), why: "x".into() };
            assert_eq!(forward(error).argument(), Some(kind));
        }
        assert!(forward(CapacityLimit::Topics.exceeded("5".into())).is_at_capacity());
        assert!(
            !forward(BrokerError::Overloaded { what: "x", limit: "5".into() }).is_at_capacity()
        );
    }

    #[test]
    fn status_fits_the_header_limit_of_clients() {
        let long = "x".repeat(20 << 10);
        let error = BrokerError::InvalidArgument { field: long.clone(), why: long };
        let status = status(&error, &address_of);
        assert!(status.message().len() + status.details().len() < 6 << 10);
    }

    #[test]
    fn only_defects_are_internal() {
        for error in every_error() {
            let is_defect = matches!(error, BrokerError::Internal(_));
            assert_eq!(code(error.reason()) == Code::Internal, is_defect, "{error}");
        }
    }

    #[test]
    fn possibly_written_errors_are_never_unavailable() {
        for error in every_error() {
            if error.may_have_been_written() {
                assert_ne!(code(error.reason()), Code::Unavailable, "{error}");
            }
        }
    }

    #[test]
    fn not_leader_includes_leader_id_and_address() {
        let detail = detail(&BrokerError::NotLeader { leader: Some(2) }, &address_of);
        assert_eq!(detail.metadata["leader_node_id"], "2");
        assert_eq!(detail.metadata["leader_address"], "node-2:7420");
        assert!(detail.retriable && !detail.may_have_been_written);
    }

    #[test]
    fn forwarded_error_gets_the_address_on_the_clients_listener() {
        let there = from_peer(peer_error(
            "h:1",
            &status(&BrokerError::NotLeader { leader: Some(3) }, &|_| None),
        ));
        assert!(there.is_not_leader());
        let status = call_status(&there, &address_of);
        assert_eq!(status.code(), Code::Unavailable);
        let info = status.get_details_error_info().unwrap();
        assert_eq!(info.metadata["leader_address"], "node-3:7420");
    }

    #[test]
    fn transport_status_means_unreachable() {
        let error = peer_error("h:1", &Status::unavailable("connection refused"));
        assert!(
            matches!(&error, PeerError::Unreachable { why, .. } if why == "connection refused")
        );
        let CallError::Local(BrokerError::NotReady { why }) = from_peer(error) else {
            panic!("an unreachable peer must map to NotReady");
        };
        assert!(why.contains("h:1"));
    }
}
