//! Request errors, their reason codes and their retry semantics. `rpc/status.rs` maps them to gRPC
//! statuses.

mod argument;
mod capacity;
mod condition;
mod feature_level;
mod file_access;
mod mirror;
mod queue;
mod reason;
mod schema;
mod transaction;

use highwater_wire::batch::BatchError;
use highwater_wire::shell;

pub use self::argument::Argument;
pub use self::capacity::CapacityLimit;
pub use self::condition::ConditionError;
pub use self::feature_level::{check_feature_level, feature_level_message};
pub(crate) use self::file_access::data_dir_advice;
pub use self::file_access::read_advice;
pub use self::mirror::MirrorErrorKind;
pub use self::queue::QueueErrorKind;
pub use self::reason::Reason;
pub use self::schema::SchemaErrorKind;
pub use self::transaction::TransactionErrorKind;
use crate::ids::NodeId;

/// A failed request. Clients branch on [`BrokerError::reason`].
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    /// No topic has this name.
    #[error(
        "topic '{topic}' does not exist; create it with '{}'",
        shell::command("broker-cli topic create", topic, "")
    )]
    UnknownTopic {
        /// The requested topic.
        topic: String,
    },
    /// The topic has fewer partitions.
    #[error("topic '{topic}' has no partition {partition}: it has {partitions}, numbered from 0")]
    UnknownPartition {
        /// The topic.
        topic: String,
        /// The requested partition.
        partition: u32,
        /// The topic's partition count.
        partitions: u32,
    },
    /// The topic was deleted and created again since the client learned its id.
    #[error(
        "topic '{topic}' has the id {found}, not {expected}: it was deleted and created again, or \
         that id is another topic's"
    )]
    TopicIdMismatch {
        /// The topic.
        topic: String,
        /// The id the client holds.
        expected: String,
        /// The topic's current id.
        found: String,
    },
    /// Another node leads the partition, or none does at the moment.
    #[error("this node does not lead the partition; leader: {}", .leader.map_or("none known".to_owned(), |id| format!("node {id}")))]
    NotLeader {
        /// The leader as far as this node knows.
        leader: Option<NodeId>,
    },
    /// Leadership or a response was lost, or the wait for durability ended, during a write.
    #[error("outcome unknown: {why}; the data may have been written")]
    OutcomeUnknown {
        /// The cause.
        why: &'static str,
    },
    /// The batch is malformed or not allowed.
    #[error("record batch refused: {0}")]
    InvalidBatch(#[from] BatchError),
    /// A batch or record is larger than the topic allows.
    #[error("{what} of {bytes} bytes is larger than the {bytes_max} allowed ({setting})")]
    TooLarge {
        /// "record", "batch" or "request".
        what: &'static str,
        /// Its size.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
        /// The setting that holds the limit.
        setting: &'static str,
    },
    /// A batch of an idempotent producer does not follow its predecessor.
    #[error("out of order: producer {producer_id} sent sequence {found}, expected {expected}")]
    OutOfOrderSequence {
        /// The producer.
        producer_id: i64,
        /// The expected sequence number.
        expected: i32,
        /// The received sequence number.
        found: i32,
    },
    /// A newer instance of this producer has written.
    #[error("producer {producer_id} with epoch {epoch} is fenced by epoch {current}")]
    ProducerFenced {
        /// The producer.
        producer_id: i64,
        /// Its epoch.
        epoch: i16,
        /// The current epoch.
        current: i16,
    },
    /// The partition has no state for the producer, and the batch does not start at sequence 0.
    #[error(
        "producer {producer_id} is unknown to this partition and its batch does not start at sequence 0; request a new producer id"
    )]
    UnknownProducer {
        /// The producer.
        producer_id: i64,
    },
    /// A batch's condition does not hold.
    #[error(transparent)]
    Condition(#[from] ConditionError),
    /// A transactional request failed.
    #[error("{why}")]
    Transaction {
        /// The kind of failure.
        kind: TransactionErrorKind,
        /// What failed, and what to do.
        why: String,
    },
    /// A request for a queue failed.
    #[error("{why}")]
    Queue {
        /// The kind of failure.
        kind: QueueErrorKind,
        /// What failed, and what to do.
        why: String,
    },
    /// A request to the schema registry failed.
    #[error("{why}")]
    Schema {
        /// The kind of failure.
        kind: SchemaErrorKind,
        /// What failed, and what to do.
        why: String,
    },
    /// A request for a mirror or a mirrored topic failed.
    #[error("{why}")]
    Mirror {
        /// The kind of failure.
        kind: MirrorErrorKind,
        /// What failed, and what to do.
        why: String,
    },
    /// The records exist, but cannot be read from the remote store at the moment.
    #[error("remote storage is unavailable: {why}")]
    RemoteUnavailable {
        /// The cause.
        why: String,
    },
    /// The records must be downloaded from the remote store before they can be read.
    #[error("the event at offset {offset} has not been downloaded from remote storage yet")]
    NotCached {
        /// The offset of the read.
        offset: u64,
    },
    /// No pending or failed schedule has this ID.
    #[error("schedule '{id}' does not exist; it may have been published or cancelled")]
    UnknownSchedule {
        /// The requested ID.
        id: String,
    },
    /// The schedule can no longer be cancelled or replaced.
    #[error("too late: schedule '{id}' is being published, or has been published")]
    TooLate {
        /// The schedule's ID.
        id: String,
    },
    /// The time of a schedule is too far in the future.
    #[error("the time is beyond the horizon: an event can be scheduled at most 365 days ahead")]
    BeyondHorizon {
        /// The latest time that was allowed, in milliseconds since the Unix epoch.
        latest_ms: i64,
    },
    /// The offset is outside the readable range of the log.
    #[error(
        "offset {offset} is out of range: events {log_start_offset} to {high_watermark} (exclusive) can be read"
    )]
    OffsetOutOfRange {
        /// The requested offset.
        offset: i64,
        /// First retained offset.
        log_start_offset: u64,
        /// First offset that cannot be read yet.
        high_watermark: u64,
    },
    /// The client's leader epoch predates a recovery of the partition.
    #[error(
        "leader epoch {known} is outdated: the partition is at epoch {current}; refresh the metadata and validate the position"
    )]
    FencedLeaderEpoch {
        /// The epoch that the client sent.
        known: u64,
        /// The partition's epoch.
        current: u64,
    },
    /// Another node coordinates the consumer group or transaction, or none does at the moment.
    #[error("this node is not the coordinator; coordinator: {}", .leader.map_or("none known".to_owned(), |id| format!("node {id}")))]
    NotCoordinator {
        /// The coordinator as far as this node knows.
        leader: Option<NodeId>,
    },
    /// No consumer group has this name.
    #[error("consumer group '{group}' does not exist")]
    UnknownGroup {
        /// The requested group.
        group: String,
    },
    /// The group has members, and only they may change its committed offsets.
    #[error("consumer group '{group}' has {members} members; stop them first")]
    GroupNotEmpty {
        /// The group.
        group: String,
        /// The number of members.
        members: usize,
    },
    /// The caller is no longer a member of the group.
    #[error("removed from the consumer group: {why}")]
    MemberFenced {
        /// The machine-readable cause: SILENT, STUCK, REPLACED or REASSIGNED.
        cause: &'static str,
        /// The human-readable cause.
        why: &'static str,
    },
    /// The service instance was never announced, or its lease has expired.
    #[error(
        "service '{service}' has no instance '{id}': it was not announced, or its lease has expired; announce it again"
    )]
    UnknownInstance {
        /// The service.
        service: String,
        /// The instance's id.
        id: String,
    },
    /// The service has no instance that accepts requests. The request was not delivered.
    #[error("service '{service}' has no instance that accepts requests")]
    NoResponders {
        /// The service.
        service: String,
    },
    /// Every instance was at its concurrency limit until the deadline. The request was not
    /// delivered.
    #[error(
        "every instance of service '{service}' is busy: the request was not delivered; retry later, or start more instances"
    )]
    Busy {
        /// The service.
        service: String,
    },
    /// The instance disconnected after it received the request.
    #[error(
        "the instance of service '{service}' disconnected before it replied; it may have processed the request"
    )]
    ResponderLost {
        /// The service.
        service: String,
    },
    /// The request timed out: the instance received it but did not reply in time.
    #[error("service '{service}' did not reply in time; it may have processed the request")]
    NoAnswer {
        /// The service.
        service: String,
    },
    /// A limit was reached; try again when the load is lower.
    #[error("overloaded: {what} is at its limit of {limit}")]
    Overloaded {
        /// The exhausted resource.
        what: &'static str,
        /// The limit, with its unit.
        limit: String,
    },
    /// The broker's own form of [`Self::Overloaded`] for a limit on what the cluster holds.
    #[error("overloaded: {} is at its limit of {limit}{}", .kind.description(), .kind.advice())]
    Capacity {
        /// The limit that was reached.
        kind: CapacityLimit,
        /// Its value, with its unit.
        limit: String,
    },
    /// The disk is full: nothing was written. Reads still work.
    #[error(
        "no space left for partition data; free some space or lower retention; reads still work"
    )]
    DiskFull,
    /// The replica on this node found damaged data.
    #[error("the replica on this node is quarantined: {why}")]
    Quarantined {
        /// The reason for the quarantine.
        why: String,
    },
    /// The node has not joined its cluster yet, or is shutting down.
    #[error("node not ready: {why}")]
    NotReady {
        /// The reason.
        why: String,
    },
    /// The operation timed out, and nothing was written.
    #[error("timed out: {what}")]
    Timeout {
        /// The operation that timed out.
        what: String,
    },
    /// A topic of this name exists.
    #[error("topic '{topic}' already exists")]
    TopicExists {
        /// Its name.
        topic: String,
    },
    /// A field of the request has a value that is not allowed.
    #[error("{field}: {why}")]
    InvalidArgument {
        /// The field, as the client wrote it.
        field: String,
        /// The problem and how to fix it.
        why: String,
    },
    /// The broker's own form of [`Self::InvalidArgument`] for an argument with a specific Kafka
    /// error code.
    #[error("{field}: {why}")]
    Argument {
        /// What was rejected.
        kind: Argument,
        /// The field, as the client wrote it.
        field: String,
        /// The problem and how to fix it.
        why: String,
    },
    /// This version does not implement the feature.
    #[error("{what} is not available in this version")]
    Unimplemented {
        /// The requested feature.
        what: &'static str,
    },
    /// The caller's credentials are missing or invalid.
    #[error("not authenticated: {why}")]
    NotAuthenticated {
        /// The problem with the credentials.
        why: String,
    },
    /// The caller lacks a permission.
    #[error("not allowed: {why}")]
    NotAllowed {
        /// The missing permission, and how to grant it.
        why: String,
    },
    /// A bug in the broker, or a hardware or operating system failure.
    #[error("internal error: {0}")]
    Internal(String),
}

impl BrokerError {
    /// The error for a member that another process or stream has replaced.
    pub fn member_replaced() -> Self {
        Self::MemberFenced { cause: "REPLACED", why: "another stream replaced this member" }
    }

    /// The error for a transaction whose offsets are from a partition's former owner.
    pub fn partition_reassigned() -> Self {
        let why = "it no longer owns a partition whose offset it sent in a transaction";
        Self::MemberFenced { cause: "REASSIGNED", why }
    }

    /// Whether the reason is `INVALID_ARGUMENT`, with or without an [`Argument`].
    pub fn is_invalid_argument(&self) -> bool {
        matches!(self, Self::InvalidArgument { .. } | Self::Argument { .. })
    }

    /// Whether a limit on load or a [`CapacityLimit`] was reached.
    pub fn is_at_limit(&self) -> bool {
        matches!(self, Self::Overloaded { .. } | Self::Capacity { .. })
    }

    /// The machine-readable reason, part of the wire contract.
    pub fn reason(&self) -> Reason {
        match self {
            Self::UnknownTopic { .. } => Reason::UnknownTopic,
            Self::UnknownPartition { .. } => Reason::UnknownPartition,
            Self::TopicIdMismatch { .. } => Reason::TopicIdMismatch,
            Self::NotLeader { .. } => Reason::NotLeader,
            Self::OutcomeUnknown { .. } => Reason::OutcomeUnknown,
            Self::InvalidBatch(_) => Reason::InvalidBatch,
            Self::TooLarge { .. } => Reason::TooLarge,
            Self::OutOfOrderSequence { .. } => Reason::OutOfOrderSequence,
            Self::ProducerFenced { .. } => Reason::ProducerFenced,
            Self::UnknownProducer { .. } => Reason::UnknownProducer,
            Self::Condition(error) => error.reason(),
            Self::Transaction { kind, .. } => kind.reason(),
            Self::Queue { kind, .. } => kind.reason(),
            Self::Schema { kind, .. } => kind.reason(),
            Self::Mirror { kind, .. } => kind.reason(),
            Self::RemoteUnavailable { .. } | Self::NotCached { .. } => Reason::RemoteUnavailable,
            Self::UnknownSchedule { .. } => Reason::UnknownSchedule,
            Self::TooLate { .. } => Reason::TooLate,
            Self::BeyondHorizon { .. } => Reason::BeyondHorizon,
            Self::OffsetOutOfRange { .. } => Reason::OffsetOutOfRange,
            Self::FencedLeaderEpoch { .. } => Reason::FencedLeaderEpoch,
            Self::NotCoordinator { .. } => Reason::NotCoordinator,
            Self::UnknownGroup { .. } => Reason::UnknownGroup,
            Self::GroupNotEmpty { .. } => Reason::GroupNotEmpty,
            Self::MemberFenced { .. } => Reason::MemberFenced,
            Self::UnknownInstance { .. } => Reason::UnknownInstance,
            Self::NoResponders { .. } => Reason::NoResponders,
            Self::Busy { .. } => Reason::Busy,
            Self::ResponderLost { .. } => Reason::ResponderLost,
            Self::NoAnswer { .. } => Reason::DeadlineExceeded,
            Self::Overloaded { .. } | Self::Capacity { .. } => Reason::Overloaded,
            Self::DiskFull => Reason::DiskFull,
            Self::Quarantined { .. } => Reason::Quarantined,
            Self::NotReady { .. } => Reason::NotReady,
            Self::Timeout { .. } => Reason::Timeout,
            Self::TopicExists { .. } => Reason::TopicExists,
            Self::InvalidArgument { .. } | Self::Argument { .. } => Reason::InvalidArgument,
            Self::Unimplemented { .. } => Reason::Unimplemented,
            Self::NotAuthenticated { .. } => Reason::NotAuthenticated,
            Self::NotAllowed { .. } => Reason::NotAllowed,
            Self::Internal(_) => Reason::Internal,
        }
    }

    /// Whether a retry may succeed, on this node or on the leader that the error specifies.
    pub fn is_retriable(&self) -> bool {
        if let Self::Transaction { kind, .. } = self {
            return kind.is_retriable();
        }
        matches!(
            self,
            Self::NotLeader { .. }
                | Self::NotCoordinator { .. }
                | Self::OutcomeUnknown { .. }
                | Self::NoResponders { .. }
                | Self::Busy { .. }
                | Self::ResponderLost { .. }
                | Self::NoAnswer { .. }
                | Self::Overloaded { .. }
                | Self::Capacity { .. }
                | Self::DiskFull
                | Self::RemoteUnavailable { .. }
                | Self::NotCached { .. }
                | Self::Quarantined { .. }
                | Self::NotReady { .. }
                | Self::Timeout { .. }
        )
    }

    /// Whether the event may have been written, or the request processed, despite the error.
    pub fn may_have_been_written(&self) -> bool {
        matches!(
            self,
            Self::OutcomeUnknown { .. }
                | Self::ResponderLost { .. }
                | Self::NoAnswer { .. }
                | Self::Internal(_)
        )
    }
}
