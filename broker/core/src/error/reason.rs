//! The reason codes of errors, on which clients and other nodes branch.

use strum::{Display, EnumString, IntoStaticStr};

/// Why a request failed. The wire has the name in upper case, such as `NOT_LEADER`.
#[derive(Clone, Copy, Debug, Display, EnumString, IntoStaticStr, PartialEq, Eq)]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
#[expect(missing_docs, reason = "the manual lists them")]
pub enum Reason {
    BeyondHorizon,
    Busy,
    DeadlineExceeded,
    DiskFull,
    FencedLeaderEpoch,
    GroupNotEmpty,
    IdReused,
    IncompatibleSchema,
    Internal,
    InvalidArgument,
    InvalidBatch,
    InvalidSchema,
    InvalidSchemaVersion,
    InvalidSubject,
    InvalidTransactionState,
    InvalidTransactionTimeout,
    MemberFenced,
    MirrorActive,
    MirrorExists,
    NotAllowed,
    NotAuthenticated,
    NotCoordinator,
    NotLeader,
    NotReady,
    NoResponders,
    OffsetOutOfRange,
    OutcomeUnknown,
    OutOfOrderSequence,
    Overloaded,
    ProducerFenced,
    PromoteRefused,
    Quarantined,
    QueueExists,
    QueueMismatch,
    QueueTopicDeleted,
    ReadOnlyTopic,
    RemoteUnavailable,
    ResponderLost,
    SchemaOperationNotPermitted,
    SchemaReferenced,
    SchemaTooLarge,
    SchemaVersionDeleted,
    SchemaVersionNotDeleted,
    SeveralPartitions,
    StaleReceipt,
    SubjectDeleted,
    SubjectNotDeleted,
    Timeout,
    TooLarge,
    TooLate,
    TopicExists,
    TopicIdMismatch,
    TransactionAborted,
    Unimplemented,
    UnknownFence,
    UnknownGroup,
    UnknownInstance,
    UnknownMirror,
    UnknownPartition,
    UnknownProducer,
    UnknownQueue,
    UnknownSchedule,
    UnknownSchema,
    UnknownSchemaVersion,
    UnknownSubject,
    UnknownTopic,
    UnknownTransaction,
    WriterFenced,
    WrongOffset,
}

impl Reason {
    /// Reads another node's reason. One that only a later version knows is `Internal`.
    pub fn from_wire(code: &str) -> Self {
        code.parse().unwrap_or(Self::Internal)
    }

    /// Returns the code on the wire.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

impl PartialEq<Reason> for String {
    fn eq(&self, reason: &Reason) -> bool {
        self == reason.as_str()
    }
}
