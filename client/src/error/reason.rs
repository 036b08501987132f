//! The machine-readable error reasons, as sent on the wire. Later versions may add more.

/// No topic has this name.
pub const UNKNOWN_TOPIC: &str = "UNKNOWN_TOPIC";
/// The topic has no partition with this number.
pub const UNKNOWN_PARTITION: &str = "UNKNOWN_PARTITION";
/// The topic was deleted and created again.
pub const TOPIC_ID_MISMATCH: &str = "TOPIC_ID_MISMATCH";
/// Another node leads the partition, or it currently has no leader.
pub const NOT_LEADER: &str = "NOT_LEADER";
/// The batch may or may not have been written.
pub const OUTCOME_UNKNOWN: &str = "OUTCOME_UNKNOWN";
/// The batch is malformed.
pub const INVALID_BATCH: &str = "INVALID_BATCH";
/// A record, batch or request is larger than allowed.
pub const TOO_LARGE: &str = "TOO_LARGE";
/// An idempotent producer's batch does not follow its predecessor.
pub const OUT_OF_ORDER_SEQUENCE: &str = "OUT_OF_ORDER_SEQUENCE";
/// A newer instance of the producer has written.
pub const PRODUCER_FENCED: &str = "PRODUCER_FENCED";
/// The partition has no state for this producer.
pub const UNKNOWN_PRODUCER: &str = "UNKNOWN_PRODUCER";
/// The partition does not end at the expected offset.
pub const WRONG_OFFSET: &str = "WRONG_OFFSET";
/// Another writer has claimed the fence.
pub const WRITER_FENCED: &str = "WRITER_FENCED";
/// The partition has no record of the writer's claim, so the fence must be claimed again.
pub const UNKNOWN_FENCE: &str = "UNKNOWN_FENCE";
/// The idempotency key was already used for a different number of events.
pub const ID_REUSED: &str = "ID_REUSED";
/// Events that must be written together belong to different partitions.
pub const SEVERAL_PARTITIONS: &str = "SEVERAL_PARTITIONS";
/// The transaction was aborted, as after its timeout. Its producer can begin another.
pub const TRANSACTION_ABORTED: &str = "TRANSACTION_ABORTED";
/// No transaction has this name.
pub const UNKNOWN_TRANSACTION: &str = "UNKNOWN_TRANSACTION";
/// The request is not valid in the transaction's state.
pub const INVALID_TRANSACTION_STATE: &str = "INVALID_TRANSACTION_STATE";
/// The transaction's timeout exceeds the brokers' limit.
pub const INVALID_TRANSACTION_TIMEOUT: &str = "INVALID_TRANSACTION_TIMEOUT";
/// No pending or failed schedule has this ID.
pub const UNKNOWN_SCHEDULE: &str = "UNKNOWN_SCHEDULE";
/// The schedule is being published or has been published, so it cannot be changed.
pub const TOO_LATE: &str = "TOO_LATE";
/// The time of a schedule is more than 365 days ahead.
pub const BEYOND_HORIZON: &str = "BEYOND_HORIZON";
/// The offset is not in the log.
pub const OFFSET_OUT_OF_RANGE: &str = "OFFSET_OUT_OF_RANGE";
/// A recovery truncated the log before the reader's position.
pub const LOG_TRUNCATED: &str = "LOG_TRUNCATED";
/// Events were deleted or lost before the reader got them.
pub const EVENTS_MISSED: &str = "EVENTS_MISSED";
/// The node does not coordinate the consumer group.
pub const NOT_COORDINATOR: &str = "NOT_COORDINATOR";
/// No consumer group has this name.
pub const UNKNOWN_GROUP: &str = "UNKNOWN_GROUP";
/// The consumer group has members, and only they may change its committed offsets.
pub const GROUP_NOT_EMPTY: &str = "GROUP_NOT_EMPTY";
/// The caller is no longer a member of its consumer group.
pub const MEMBER_FENCED: &str = "MEMBER_FENCED";
/// No queue has this name.
pub const UNKNOWN_QUEUE: &str = "UNKNOWN_QUEUE";
/// A queue with this name already exists.
pub const QUEUE_EXISTS: &str = "QUEUE_EXISTS";
/// The queue's topic was deleted.
pub const QUEUE_TOPIC_DELETED: &str = "QUEUE_TOPIC_DELETED";
/// The lock on a queue's message was lost, so the message is or was delivered again.
pub const STALE_RECEIPT: &str = "STALE_RECEIPT";
/// The subject has no versions.
pub const UNKNOWN_SUBJECT: &str = "UNKNOWN_SUBJECT";
/// The subject does not have this version.
pub const UNKNOWN_SCHEMA_VERSION: &str = "UNKNOWN_SCHEMA_VERSION";
/// No schema has this ID, or the subject does not have this schema.
pub const UNKNOWN_SCHEMA: &str = "UNKNOWN_SCHEMA";
/// The subject is already soft-deleted.
pub const SUBJECT_DELETED: &str = "SUBJECT_DELETED";
/// The subject must be soft-deleted before it is deleted permanently.
pub const SUBJECT_NOT_DELETED: &str = "SUBJECT_NOT_DELETED";
/// The version is already soft-deleted.
pub const SCHEMA_VERSION_DELETED: &str = "SCHEMA_VERSION_DELETED";
/// The version must be soft-deleted before it is deleted permanently.
pub const SCHEMA_VERSION_NOT_DELETED: &str = "SCHEMA_VERSION_NOT_DELETED";
/// The schema breaks the subject's compatibility level.
pub const INCOMPATIBLE_SCHEMA: &str = "INCOMPATIBLE_SCHEMA";
/// The schema is malformed, or one of its references does not exist.
pub const INVALID_SCHEMA: &str = "INVALID_SCHEMA";
/// The version is neither positive nor -1.
pub const INVALID_SCHEMA_VERSION: &str = "INVALID_SCHEMA_VERSION";
/// The subject's name is not allowed.
pub const INVALID_SUBJECT: &str = "INVALID_SUBJECT";
/// The mode, or a limit of the schema registry, does not allow the operation.
pub const SCHEMA_OPERATION_NOT_PERMITTED: &str = "SCHEMA_OPERATION_NOT_PERMITTED";
/// Another schema refers to the version.
pub const SCHEMA_REFERENCED: &str = "SCHEMA_REFERENCED";
/// The schema exceeds a size limit.
pub const SCHEMA_TOO_LARGE: &str = "SCHEMA_TOO_LARGE";
/// The service instance is not registered, or its lease has expired.
pub const UNKNOWN_INSTANCE: &str = "UNKNOWN_INSTANCE";
/// The service has no instances. The request was not delivered.
pub const NO_RESPONDERS: &str = "NO_RESPONDERS";
/// Every instance of the service is at its concurrency limit. The request was not delivered.
pub const BUSY: &str = "BUSY";
/// The instance that received the request was lost. It may have handled the request.
pub const RESPONDER_LOST: &str = "RESPONDER_LOST";
/// No response arrived in time. The request may have taken effect.
pub const DEADLINE_EXCEEDED: &str = "DEADLINE_EXCEEDED";
/// A broker limit is temporarily exhausted.
pub const OVERLOADED: &str = "OVERLOADED";
/// The broker's disk is full.
pub const DISK_FULL: &str = "DISK_FULL";
/// The events exist, but the broker cannot read them from its remote store at the moment.
pub const REMOTE_UNAVAILABLE: &str = "REMOTE_UNAVAILABLE";
/// A mirror copies the topic, which is read-only until it is promoted or failed over.
pub const READ_ONLY_TOPIC: &str = "READ_ONLY_TOPIC";
/// No mirror has this name.
pub const UNKNOWN_MIRROR: &str = "UNKNOWN_MIRROR";
/// A mirror of this name exists.
pub const MIRROR_EXISTS: &str = "MIRROR_EXISTS";
/// Promoting the mirror could lose data. Nothing was changed.
pub const PROMOTE_REFUSED: &str = "PROMOTE_REFUSED";
/// The mirror cannot be deleted, because it has not stopped.
pub const MIRROR_ACTIVE: &str = "MIRROR_ACTIVE";
/// The replica holds corrupt data.
pub const QUARANTINED: &str = "QUARANTINED";
/// The node has not joined its cluster yet, or is shutting down.
pub const NOT_READY: &str = "NOT_READY";
/// The request timed out, and nothing was written.
pub const TIMEOUT: &str = "TIMEOUT";
/// A topic with this name already exists.
pub const TOPIC_EXISTS: &str = "TOPIC_EXISTS";
/// A field of the request is invalid.
pub const INVALID_ARGUMENT: &str = "INVALID_ARGUMENT";
/// The broker's version does not support the request.
pub const UNIMPLEMENTED: &str = "UNIMPLEMENTED";
/// A bug, or a fault of the broker's machine.
pub const INTERNAL: &str = "INTERNAL";
/// Raised by the client: the connection failed or broke.
pub const CONNECTION: &str = "CONNECTION";
/// Raised by the client: the broker's circuit breaker is open. Nothing was sent.
pub const CIRCUIT_OPEN: &str = "CIRCUIT_OPEN";
/// Raised by the client: a background task died, usually because its runtime shut down.
pub const STOPPED: &str = "STOPPED";
/// The credentials are missing, wrong or no longer valid.
pub const NOT_AUTHENTICATED: &str = "NOT_AUTHENTICATED";
/// The caller lacks a permission. The message names it and explains how to grant it.
pub const NOT_ALLOWED: &str = "NOT_ALLOWED";
