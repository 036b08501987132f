//! The error types, one enum for each kind of operation, and [`Refusal`], which decodes a broker's
//! errors.
//!
//! Each error has `is_retriable()` (the same call may succeed later), `may_have_been_written()` (it
//! may have taken effect despite the error) and `reason()` (a machine-readable code; messages are
//! for humans).

pub mod reason;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::batch::BatchError;
use highwater_wire::v1;
use tonic::Code;
use tonic_types::StatusExt;

use crate::event::EncodeError;

/// A partition's leader, as reported by a broker that does not lead it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderHint {
    /// The leader's node id.
    pub node_id: u64,
    /// The leader's client address; empty if unknown.
    pub address: String,
}

/// An error from a broker or the connection: the status of a failed call, or the failure of one
/// batch in a stream.
///
/// Despite its name, it also covers timeouts and lost connections, after which the request may have
/// taken effect. Check [`Refusal::may_have_been_written`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message} ({reason})")]
pub struct Refusal {
    /// The gRPC status code.
    pub code: Code,
    /// The machine-readable [`reason`], or the name of the status code if the broker sent none.
    pub reason: String,
    /// A human-readable message.
    pub message: String,
    /// Details that accompany the reason.
    pub metadata: BTreeMap<String, String>,
    retriable: bool,
    may_have_been_written: bool,
}

/// A descriptive name for [`Refusal`].
pub type RequestError = Refusal;

impl Refusal {
    /// Converts the status of a failed call.
    pub fn from_status(status: &tonic::Status) -> Self {
        let info = status.get_details_error_info();
        let code = status.code();
        let Some(info) = info.filter(|info| !info.reason.is_empty()) else {
            return Self::from_transport(status);
        };
        let (retriable, may_have_been_written) = classify_reason(&info.reason);
        // The broker can override the default, for example for a limit that will not clear with
        // time.
        let retriable = info.metadata.get("retriable").map_or(retriable, |value| value == "true");
        Self {
            code,
            reason: info.reason,
            message: status.message().to_owned(),
            metadata: info.metadata.into_iter().collect(),
            retriable,
            may_have_been_written,
        }
    }

    /// Converts a status without a reason, which comes from the transport or a proxy rather than a
    /// broker.
    fn from_transport(status: &tonic::Status) -> Self {
        let code = status.code();
        let (scope, may_have_been_written) = match was_not_accepted(status) {
            true => (FailureScope::Connection, false),
            false => classify_code(code),
        };
        let is_connection = scope == FailureScope::Connection;
        Self {
            code,
            reason: if is_connection { reason::CONNECTION.to_owned() } else { code_name(code) },
            message: with_sources(status),
            metadata: BTreeMap::new(),
            retriable: scope != FailureScope::Call,
            may_have_been_written,
        }
    }

    /// Converts the failure of one item in a stream.
    pub fn from_detail(detail: &v1::ErrorDetail) -> Self {
        Self {
            code: Code::from_i32(detail.code),
            reason: detail.reason.clone(),
            message: detail.message.clone(),
            metadata: detail.metadata.clone().into_iter().collect(),
            retriable: detail.retriable,
            may_have_been_written: detail.may_have_been_written,
        }
    }

    /// Creates a connection error. Whether the request arrived is unknown.
    pub(crate) fn connection(message: impl Into<String>) -> Self {
        Self {
            code: Code::Unavailable,
            reason: reason::CONNECTION.to_owned(),
            message: message.into(),
            metadata: BTreeMap::new(),
            retriable: true,
            may_have_been_written: true,
        }
    }

    /// Creates the error for a background task that died with its runtime or panicked.
    pub(crate) fn stopped(task: &str) -> Self {
        Self {
            code: Code::Unavailable,
            reason: reason::STOPPED.to_owned(),
            message: format!(
                "{task} has stopped because its runtime shut down or it panicked; retry the operation"
            ),
            metadata: BTreeMap::new(),
            retriable: true,
            may_have_been_written: true,
        }
    }

    /// Marks the error as retriable.
    pub(crate) fn into_retriable(mut self) -> Self {
        self.retriable = true;
        self
    }

    /// Returns whether the topic was deleted or re-created.
    pub(crate) fn is_topic_gone(&self) -> bool {
        matches!(self.reason(), reason::TOPIC_ID_MISMATCH | reason::UNKNOWN_TOPIC)
    }

    /// Creates an error that the client raises before sending anything.
    pub(crate) fn local(reason: &str, code: Code, message: impl Into<String>) -> Self {
        let (retriable, _) = classify_reason(reason);
        Self {
            code,
            reason: reason.to_owned(),
            message: message.into(),
            metadata: BTreeMap::new(),
            retriable,
            may_have_been_written: false,
        }
    }

    /// Marks the request as certainly not written.
    pub(crate) fn into_not_written(mut self) -> Self {
        self.may_have_been_written = false;
        self
    }

    /// Returns whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        self.retriable
    }

    /// Returns whether the request may have taken effect.
    pub fn may_have_been_written(&self) -> bool {
        self.may_have_been_written
    }

    /// Returns whether this is an authentication or authorization error.
    pub(crate) fn is_auth_error(&self) -> bool {
        matches!(self.reason(), reason::NOT_AUTHENTICATED | reason::NOT_ALLOWED)
    }

    /// Replaces a failure to reach a broker with an `earlier` response to the same call. The last
    /// attempt often goes to a node that is down, or has too little time left. An open circuit
    /// breaker is only the result of earlier failures, so any of them replaces it. The call may have
    /// been written if either attempt may have.
    pub(crate) fn explained_by(self, earlier: Option<Self>) -> Self {
        let explains = |earlier: &Self| {
            self.reason() == reason::CIRCUIT_OPEN
                || (earlier.is_broker_response() && !self.is_broker_response())
        };
        let Some(earlier) = earlier else { return self };
        let may_have_been_written = earlier.may_have_been_written || self.may_have_been_written;
        let mut refusal = if explains(&earlier) { earlier } else { self };
        refusal.may_have_been_written = may_have_been_written;
        refusal
    }

    /// Returns false if the broker could not be reached.
    pub(crate) fn is_broker_response(&self) -> bool {
        !matches!(self.reason(), reason::CONNECTION | reason::CIRCUIT_OPEN)
    }

    /// Returns the machine-readable reason.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Returns the current leader, if the broker reported one.
    pub fn leader_hint(&self) -> Option<LeaderHint> {
        let node_id = self.metadata.get("leader_node_id")?.parse().ok().filter(|id| *id != 0)?;
        let address = self.metadata.get("leader_address").cloned().unwrap_or_default();
        Some(LeaderHint { node_id, address })
    }
}

/// Returns `(retriable, may_have_been_written)` for a reason, since a call's status does not carry
/// these flags.
fn classify_reason(name: &str) -> (bool, bool) {
    match name {
        reason::NOT_LEADER
        | reason::NOT_COORDINATOR
        | reason::NO_RESPONDERS
        | reason::BUSY
        | reason::OVERLOADED
        | reason::DISK_FULL
        | reason::REMOTE_UNAVAILABLE
        | reason::QUARANTINED
        | reason::NOT_READY
        | reason::CIRCUIT_OPEN
        | reason::TIMEOUT => (true, false),
        reason::OUTCOME_UNKNOWN
        | reason::RESPONDER_LOST
        | reason::DEADLINE_EXCEEDED
        | reason::CONNECTION
        | reason::STOPPED => (true, true),
        reason::INTERNAL => (false, true),
        _ => (false, false),
    }
}

/// The scope of a failure that did not come from a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailureScope {
    /// The connection or an intermediary failed. A retry may succeed, also on another broker.
    Connection,
    /// A temporary condition.
    Transient,
    /// The call itself is at fault, and a retry would fail the same way.
    Call,
}

/// Classifies a status code without a reason: returns the fault and whether the call may have taken
/// effect.
///
/// The call may have taken effect whenever the code could refer to the *response* rather than the
/// request. For example, gRPC libraries report an oversized response as RESOURCE_EXHAUSTED or
/// OUT_OF_RANGE.
fn classify_code(code: Code) -> (FailureScope, bool) {
    match code {
        Code::Unavailable | Code::Unknown | Code::Cancelled => (FailureScope::Connection, true),
        Code::DeadlineExceeded | Code::ResourceExhausted | Code::Aborted => {
            (FailureScope::Transient, true)
        }
        Code::Internal | Code::OutOfRange | Code::DataLoss | Code::Ok => (FailureScope::Call, true),
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::Unauthenticated
        | Code::FailedPrecondition
        | Code::Unimplemented => (FailureScope::Call, false),
    }
}

/// Whether the peer closed the connection gracefully before it accepted the call (GOAWAY with
/// NO_ERROR, RFC 9113, section 6.8).
fn is_graceful_go_away(error: &h2::Error) -> bool {
    error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
}

/// Returns whether the call certainly had no effect: connecting failed, or the peer did not accept
/// it.
fn was_not_accepted(status: &tonic::Status) -> bool {
    let mut sources =
        std::iter::successors(std::error::Error::source(status), |error| error.source());
    sources.any(|error| {
        error.is::<tonic::ConnectError>()
            || error.downcast_ref().is_some_and(is_graceful_go_away)
            // The connection closed while the call was still queued.
            || error.downcast_ref().is_some_and(hyper::Error::is_canceled)
    })
}

/// Returns gRPC's name for a status code, such as `NOT_FOUND`.
fn code_name(code: Code) -> String {
    let camel = format!("{code:?}");
    let mut name = String::with_capacity(camel.len() + 4);
    for (at, letter) in camel.char_indices() {
        if at > 0 && letter.is_ascii_uppercase() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// Formats a status message with its sources, which hold details such as "connection refused".
fn with_sources(status: &tonic::Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        let next = error.to_string();
        if !text.contains(&next) {
            if !text.is_empty() {
                text.push_str(": ");
            }
            text.push_str(&next);
        }
        source = error.source();
    }
    if text.is_empty() { "no message".to_owned() } else { text }
}

/// The error of connecting to a cluster.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The address list or another option is invalid.
    #[error("{what} '{value}': {why}")]
    InvalidOption {
        /// The option's name.
        what: &'static str,
        /// Its value.
        value: String,
        /// A description of the problem and how to fix it.
        why: String,
    },
    /// Authentication failed: the credentials are missing, wrong or no longer valid.
    #[error("{0}")]
    #[doc(alias = "AuthenticationFailed")]
    NotLetIn(Refusal),
    /// No address responded in time.
    #[error("no broker responded within {after:?}{}", format_attempts(.attempts))]
    Unreachable {
        /// The connect timeout.
        after: Duration,
        /// Each address that was tried, with its last error.
        attempts: Vec<(String, Refusal)>,
    },
    /// The call was made outside a Tokio runtime.
    #[error("a client needs a tokio runtime: connect from within one")]
    NoRuntime,
}

fn format_attempts(attempts: &[(String, Refusal)]) -> String {
    let texts: Vec<_> =
        attempts.iter().map(|(address, why)| format!("{address}: {}", why.message)).collect();
    if texts.is_empty() { String::new() } else { format!(": {}", texts.join("; ")) }
}

impl ConnectError {
    /// Returns whether the same call may succeed later.
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::Unreachable { .. })
    }

    /// Returns false: connecting writes nothing.
    pub fn may_have_been_written(&self) -> bool {
        false
    }

    /// Returns the machine-readable [`reason`].
    pub fn reason(&self) -> &str {
        match self {
            Self::InvalidOption { .. } => reason::INVALID_ARGUMENT,
            Self::NotLetIn(refusal) => refusal.reason(),
            Self::Unreachable { .. } => reason::CONNECTION,
            Self::NoRuntime => reason::INTERNAL,
        }
    }
}

/// The error of an event that was not acknowledged. Cheap to clone, since all events of a batch
/// share it.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// The batch was rejected and is not retried.
    #[error("rejected by the broker: {refusal}")]
    Refused {
        /// The cause.
        refusal: Refusal,
        /// Whether an attempt to send the batch may have been written.
        may_have_been_written: bool,
    },
    /// The delivery timeout expired before an acknowledgement arrived.
    #[error("not acknowledged within {after:?}{}{}", outcome_text(*.may_have_been_written), last_error_text(.last))]
    TimedOut {
        /// The delivery timeout.
        after: Duration,
        /// Whether the event may have been written anyway.
        may_have_been_written: bool,
        /// The last error before the timeout, if any.
        last: Option<Refusal>,
    },
    /// The broker lost this producer's sequence numbers, and an earlier attempt may have been
    /// written. Sending the event again could duplicate it.
    #[error(
        "the broker lost this producer's sequence numbers: {refusal}; the event may have been written"
    )]
    SequenceBroken {
        /// The last error.
        refusal: Refusal,
    },
    /// The record can never be sent: it is too large or malformed.
    #[error("the event cannot be encoded: {source}")]
    InvalidRecord {
        /// The encoder's error.
        #[from]
        source: std::sync::Arc<BatchError>,
    },
    /// The typed event cannot be serialized.
    #[error(transparent)]
    NotEncoded(#[from] EncodeError),
    /// The record is larger than the topic allows.
    #[error("the event's {bytes} bytes exceed the limit of {bytes_max} (max.message.bytes)")]
    TooLarge {
        /// Size of key, value and headers in bytes.
        bytes: usize,
        /// The topic's limit.
        bytes_max: usize,
    },
    /// The topic or partition does not exist, or its metadata cannot be fetched.
    #[error("cannot route the event: {0}")]
    Unroutable(Refusal),
    /// The event cannot be queued yet: `unacked_bytes_max` is reached, or the topic's metadata has
    /// not been fetched. Only `try_send` returns this.
    #[error("the producer's buffer is full, or its topic lookup is still pending")]
    Full,
    /// The producer was closed before it accepted the event.
    #[error("the producer is closed")]
    Closed,
    /// An exactly-once handler's attempt has ended, or has reached its limit on output.
    #[error("the event cannot join the worker's transaction: {0}")]
    NotInTransaction(Refusal),
    /// An atomic batch or its conditions are invalid, and nothing was sent. The reason is
    /// `TOO_LARGE`, `SEVERAL_PARTITIONS` or `INVALID_ARGUMENT`.
    #[error("the batch cannot be sent: {0}")]
    InvalidBatch(Refusal),
    /// The partition does not end at the expected offset.
    #[error("{refusal}")]
    #[non_exhaustive]
    WrongOffset {
        /// The end of the partition when the batch was checked.
        next_offset: i64,
        /// The broker's error.
        refusal: Refusal,
    },
    /// Another producer has claimed the fence.
    #[error("{refusal}")]
    #[non_exhaustive]
    WriterFenced {
        /// The epoch of the newest claim.
        newest: u64,
        /// The broker's error.
        refusal: Refusal,
    },
}

fn outcome_text(may_have_been_written: bool) -> &'static str {
    if may_have_been_written { "; it may have been written" } else { "; it was not written" }
}

fn last_error_text(last: &Option<Refusal>) -> String {
    last.as_ref().map_or_else(String::new, |last| format!("; last error: {last}"))
}

impl SendError {
    /// Returns whether sending the event again may succeed. If [`SendError::may_have_been_written`]
    /// is also true, that may duplicate it.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Refused { refusal, .. } | Self::Unroutable(refusal) => refusal.is_retriable(),
            Self::TimedOut { .. } | Self::SequenceBroken { .. } | Self::Full => true,
            Self::InvalidRecord { .. }
            | Self::NotEncoded(_)
            | Self::TooLarge { .. }
            | Self::Closed
            | Self::NotInTransaction(_)
            | Self::InvalidBatch(_)
            | Self::WrongOffset { .. }
            | Self::WriterFenced { .. } => false,
        }
    }

    /// Returns whether the event may be in the log despite the error.
    pub fn may_have_been_written(&self) -> bool {
        match self {
            Self::Refused { may_have_been_written, .. }
            | Self::TimedOut { may_have_been_written, .. } => *may_have_been_written,
            Self::SequenceBroken { .. } => true,
            Self::WrongOffset { refusal, .. } | Self::WriterFenced { refusal, .. } => {
                refusal.may_have_been_written()
            }
            _ => false,
        }
    }

    /// Returns the machine-readable [`reason`]: the broker's, or the equivalent for a local error.
    pub fn reason(&self) -> &str {
        match self {
            Self::Refused { refusal, .. }
            | Self::Unroutable(refusal)
            | Self::NotInTransaction(refusal)
            | Self::InvalidBatch(refusal)
            | Self::WrongOffset { refusal, .. }
            | Self::WriterFenced { refusal, .. }
            | Self::SequenceBroken { refusal } => refusal.reason(),
            Self::TimedOut { may_have_been_written: true, .. } => reason::OUTCOME_UNKNOWN,
            Self::TimedOut { .. } => reason::TIMEOUT,
            Self::InvalidRecord { .. } | Self::NotEncoded(_) => reason::INVALID_BATCH,
            Self::TooLarge { .. } => reason::TOO_LARGE,
            Self::Full => reason::OVERLOADED,
            Self::Closed => "CLOSED",
        }
    }

    /// Returns the underlying broker or connection error, if there is one.
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused { refusal, .. }
            | Self::Unroutable(refusal)
            | Self::InvalidBatch(refusal)
            | Self::WrongOffset { refusal, .. }
            | Self::WriterFenced { refusal, .. }
            | Self::SequenceBroken { refusal } => Some(refusal),
            Self::TimedOut { last, .. } => last.as_ref(),
            _ => None,
        }
    }

    /// If the broker has rejected a batch because of one event, returns that event's
    /// [`Ticket::index_in_batch`](crate::Ticket::index_in_batch).
    pub fn rejected_index(&self) -> Option<u32> {
        self.refusal()?.metadata.get("record_index")?.parse().ok()
    }

    /// Converts a rejection for a failed condition to its own variant.
    pub(crate) fn into_condition_error(self) -> Self {
        let Self::Refused { refusal, may_have_been_written } = &self else { return self };
        let refusal = Refusal { may_have_been_written: *may_have_been_written, ..refusal.clone() };
        let detail = |name: &str| refusal.metadata.get(name).and_then(|it| it.parse::<u64>().ok());
        match (refusal.reason(), detail("next_offset"), detail("newest")) {
            (reason::WRONG_OFFSET, Some(offset), _) => {
                Self::WrongOffset { next_offset: offset.cast_signed(), refusal }
            }
            (reason::WRITER_FENCED, _, Some(newest)) => Self::WriterFenced { newest, refusal },
            _ => self,
        }
    }
}

/// The error of a subscription or a consumer group member.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConsumeError {
    /// A partition failed permanently. The others continue, and `seek` restarts this one.
    #[error("partition {partition} of '{topic}' ended: {refusal}")]
    PartitionEnded {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// The cause, such as `OFFSET_OUT_OF_RANGE`.
        refusal: Refusal,
    },
    /// A partition has been unreachable for the stall timeout. The consumer keeps retrying, and
    /// resumes without a gap.
    #[error("partition {partition} of '{topic}' unreachable for {silent:?}: {last}")]
    Stalled {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// How long the partition has been unreachable.
        silent: Duration,
        /// The last error.
        last: Refusal,
    },
    /// `cluster recover` truncated the log before the position. Reading continues at
    /// `truncated_to`, so offsets from there on are delivered again, with different events.
    #[error(
        "partition {partition} of '{topic}' was truncated by a recovery: offsets {truncated_to} to {position} (exclusive) were lost; reading continues at {truncated_to}"
    )]
    #[non_exhaustive]
    Truncated {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// The consumer's position before it detected the truncation.
        position: i64,
        /// The offset at which reading continues.
        truncated_to: i64,
    },
    /// Compaction may have removed tombstones while the group was away, so a copy of the topic's keys may
    /// still have deleted ones. This is reported once, and reading continues at the committed offset.
    #[error(
        "partition {partition} of '{topic}': tombstones may have expired before the group read them; to rebuild a copy of its keys, reset the group to the start"
    )]
    #[non_exhaustive]
    MissedTombstones {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
    },
    /// Events were deleted before the reader got them, or were lost to damage. This is reported once,
    /// and reading continues after `offsets`.
    #[error("partition {partition} of '{topic}': offsets {} to {} (exclusive) are gone; reading continues after them", offsets.start, offsets.end)]
    #[non_exhaustive]
    Missed {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// The offsets that the reader skips.
        offsets: std::ops::Range<i64>,
    },
    /// A corrupt batch arrived. The partition stops until `seek` restarts it.
    #[error("partition {partition} of '{topic}': corrupt batch at offset {offset}: {source}")]
    Damaged {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// The first offset that was not delivered.
        offset: i64,
        /// The decoder's error.
        source: std::sync::Arc<BatchError>,
    },
    /// The subscription could not be started.
    #[error("cannot subscribe to '{topic}': {refusal}")]
    CannotSubscribe {
        /// The topic.
        topic: String,
        /// The cause.
        refusal: Refusal,
    },
    /// Another process with the same static id replaced this member of the consumer group. The
    /// stream ends.
    #[error("fenced from consumer group '{group}': {refusal}")]
    Fenced {
        /// The group.
        group: String,
        /// The coordinator's error.
        refusal: Refusal,
    },
    /// The membership expired or the coordinator revoked it, so the partitions go to other members.
    /// The consumer keeps trying to rejoin.
    #[error("lost the membership of consumer group '{group}': {last}")]
    MembershipLost {
        /// The group.
        group: String,
        /// The last error.
        last: Refusal,
    },
    /// Offsets could not be committed. The commit is retried in the background.
    #[error("offsets were not committed: {refusal}")]
    NotCommitted {
        /// The cause.
        refusal: Refusal,
    },
    /// The background task died with its runtime or panicked, or the one topic that a group member
    /// may read was replaced. The stream ends; subscribe again.
    #[error("the subscription to '{topic}' stopped: {refusal}")]
    Stopped {
        /// The topic.
        topic: String,
        /// The cause.
        refusal: Refusal,
    },
    /// The subscription does not have this partition.
    #[error("the subscription to '{topic}' has no partition {partition}")]
    NoSuchPartition {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
    },
}

impl ConsumeError {
    /// Returns whether polling the stream again, or repeating the call, may succeed without other
    /// action.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Stalled { .. }
            | Self::MembershipLost { .. }
            | Self::Truncated { .. }
            | Self::MissedTombstones { .. }
            | Self::Missed { .. } => true,
            Self::CannotSubscribe { refusal, .. } | Self::NotCommitted { refusal } => {
                refusal.is_retriable()
            }
            Self::PartitionEnded { .. }
            | Self::Damaged { .. }
            | Self::Fenced { .. }
            | Self::Stopped { .. }
            | Self::NoSuchPartition { .. } => false,
        }
    }

    /// Returns false: reading writes nothing.
    pub fn may_have_been_written(&self) -> bool {
        false
    }

    /// Returns the machine-readable [`reason`].
    pub fn reason(&self) -> &str {
        match self {
            Self::PartitionEnded { refusal, .. }
            | Self::Fenced { refusal, .. }
            | Self::Stopped { refusal, .. }
            | Self::NotCommitted { refusal }
            | Self::CannotSubscribe { refusal, .. } => refusal.reason(),
            Self::Stalled { last, .. } | Self::MembershipLost { last, .. } => last.reason(),
            Self::Damaged { .. } => reason::INVALID_BATCH,
            Self::Truncated { .. } => reason::LOG_TRUNCATED,
            Self::MissedTombstones { .. } | Self::Missed { .. } => reason::EVENTS_MISSED,
            Self::NoSuchPartition { .. } => reason::UNKNOWN_PARTITION,
        }
    }
}

/// The error of an administrative call or a unary fetch.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// A broker rejected the call, or none could be reached in time.
    #[error("{0}")]
    Refused(Refusal),
    /// The response is invalid, for example because a required field is missing.
    #[error("malformed response: {what}")]
    Malformed {
        /// A description of the problem.
        what: String,
    },
}

impl AdminError {
    /// Returns whether the same call may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.is_retriable(),
            Self::Malformed { .. } => false,
        }
    }

    /// Returns whether the change may have been applied despite the error.
    pub fn may_have_been_written(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.may_have_been_written(),
            Self::Malformed { .. } => true,
        }
    }

    /// Returns the machine-readable [`reason`].
    pub fn reason(&self) -> &str {
        match self {
            Self::Refused(refusal) => refusal.reason(),
            Self::Malformed { .. } => "MALFORMED",
        }
    }

    /// Returns the gRPC status code.
    pub fn code(&self) -> Code {
        match self {
            Self::Refused(refusal) => refusal.code,
            Self::Malformed { .. } => Code::Internal,
        }
    }

    /// Returns the underlying broker or connection error, if there is one.
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused(refusal) => Some(refusal),
            Self::Malformed { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests;
