//! Classifies what can go wrong with a source, and words it for operators.

use std::error::Error;
use std::fmt::Display;
use std::io;

use tokio_rustls::rustls;

use crate::kafka::errors;
use crate::mirrors::source::{SourceError, SourceErrorKind as Kind};
use crate::net::explain_rejection;

const UNKNOWN_LEADER_EPOCH: i16 = 75;
const OFFSET_NOT_AVAILABLE: i16 = 78;
const INCONSISTENT_TOPIC_ID: i16 = 103;

/// Converts an error code. `action` completes "cannot ...".
pub(super) fn from_code(action: &str, code: i16) -> SourceError {
    let (kind, why) = match code {
        errors::OFFSET_OUT_OF_RANGE => (Kind::OffsetOutOfRange, "the offset is outside its log"),
        errors::CORRUPT_MESSAGE | errors::INVALID_RECORD => {
            (Kind::UnreadableBatch, "its log is corrupt")
        }
        errors::UNKNOWN_TOPIC_OR_PARTITION | errors::UNKNOWN_TOPIC_ID | INCONSISTENT_TOPIC_ID => {
            (Kind::UnknownTopic, "the topic or partition does not exist")
        }
        errors::TOPIC_AUTHORIZATION_FAILED => (
            Kind::Denied,
            "the user needs Read and DescribeConfigs on the topic, or Highwater's consume and see",
        ),
        errors::GROUP_AUTHORIZATION_FAILED => {
            (Kind::Denied, "the user needs Describe on the group")
        }
        errors::CLUSTER_AUTHORIZATION_FAILED => {
            (Kind::Denied, "the user needs Describe on the cluster")
        }
        errors::UNSUPPORTED_VERSION => (Kind::Unsupported, "it does not support the request"),
        errors::LEADER_NOT_AVAILABLE => (Kind::Unavailable, "the partition has no leader"),
        errors::NOT_LEADER_OR_FOLLOWER
        | errors::FENCED_LEADER_EPOCH
        | UNKNOWN_LEADER_EPOCH
        | OFFSET_NOT_AVAILABLE => (Kind::Unavailable, "the partition's leader is changing"),
        errors::COORDINATOR_LOAD_IN_PROGRESS
        | errors::COORDINATOR_NOT_AVAILABLE
        | errors::NOT_COORDINATOR => (Kind::Unavailable, "a group coordinator is not ready"),
        errors::UNSTABLE_OFFSET_COMMIT => {
            (Kind::Unavailable, "an open transaction includes the group's offsets")
        }
        errors::KAFKA_STORAGE_ERROR => (Kind::Unavailable, "its storage has failed"),
        _ => (Kind::Unavailable, "the request failed"),
    };
    SourceError::new(kind, format!("cannot {action} at the source: {why} (Kafka error {code})"))
}

/// The error for a requested item that a response lacks.
pub(super) fn omitted(action: &str) -> SourceError {
    let message = format!("cannot {action} at the source: its response is incomplete");
    SourceError::new(Kind::Unavailable, message)
}

pub(super) fn invalid(sender: &str, why: impl Display) -> SourceError {
    SourceError::new(Kind::InvalidResponse, format!("{sender} sent an invalid response: {why}"))
}

pub(super) fn unreachable(address: &str, why: impl Display) -> SourceError {
    SourceError::new(Kind::Unreachable, format!("cannot reach {address}: {why}"))
}

pub(super) fn from_io(address: &str, error: &io::Error) -> SourceError {
    if let Some(tls) = error.get_ref().and_then(|it| it.downcast_ref::<rustls::Error>()) {
        let why = match explain_rejection(tls) {
            Some(predicate) => format!("its certificate {predicate}"),
            None => format!("{}; check tls, ca_file and cert_file", one_line(&tls.to_string())),
        };
        let message = format!("TLS with {address} failed: {why}");
        return SourceError::new(Kind::Authentication, message);
    }
    match error.kind() {
        io::ErrorKind::UnexpectedEof => unreachable(address, "it closed the connection"),
        _ => unreachable(address, error),
    }
}

pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// Makes a source's text fit for a log or a terminal.
pub(super) fn one_line(text: &str) -> String {
    const BYTES_MAX: usize = 240;
    text[..text.floor_char_boundary(BYTES_MAX)].replace(char::is_control, "?")
}
