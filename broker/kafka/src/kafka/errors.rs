//! Maps broker errors to Kafka error codes.
//!
//! The code alone decides whether a client retries, refreshes its metadata or gives up, so a wrong
//! one can lose records or stop a service.

use highwater_wire::batch::BatchError;

use crate::error::{Argument, BrokerError, CapacityLimit, Reason, TransactionErrorKind};
use crate::groups::classic::ClassicError;
use crate::groups::{JoinRejection, MemberError};
use crate::service::{CallError, CommitError};

pub(super) const UNKNOWN_SERVER_ERROR: i16 = -1;
pub(super) const NONE: i16 = 0;
pub(super) const OFFSET_OUT_OF_RANGE: i16 = 1;
pub(super) const CORRUPT_MESSAGE: i16 = 2;
pub(super) const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
pub(super) const LEADER_NOT_AVAILABLE: i16 = 5;
pub(super) const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const REQUEST_TIMED_OUT: i16 = 7;
pub(super) const MESSAGE_TOO_LARGE: i16 = 10;
pub(super) const OFFSET_METADATA_TOO_LARGE: i16 = 12;
pub(super) const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
pub(super) const COORDINATOR_NOT_AVAILABLE: i16 = 15;
pub(super) const NOT_COORDINATOR: i16 = 16;
pub(super) const INVALID_TOPIC_EXCEPTION: i16 = 17;
const NOT_ENOUGH_REPLICAS: i16 = 19;
pub(super) const INVALID_REQUIRED_ACKS: i16 = 21;
const ILLEGAL_GENERATION: i16 = 22;
const INCONSISTENT_GROUP_PROTOCOL: i16 = 23;
pub(super) const INVALID_GROUP_ID: i16 = 24;
pub(super) const UNKNOWN_MEMBER_ID: i16 = 25;
pub(super) const INVALID_SESSION_TIMEOUT: i16 = 26;
const REBALANCE_IN_PROGRESS: i16 = 27;
pub(super) const INVALID_TIMESTAMP: i16 = 32;
pub(super) const UNSUPPORTED_VERSION: i16 = 35;
pub(super) const TOPIC_ALREADY_EXISTS: i16 = 36;
pub(super) const INVALID_PARTITIONS: i16 = 37;
pub(super) const INVALID_REPLICATION_FACTOR: i16 = 38;
pub(super) const INVALID_REPLICA_ASSIGNMENT: i16 = 39;
pub(super) const INVALID_CONFIG: i16 = 40;
pub(super) const INVALID_REQUEST: i16 = 42;
pub(super) const POLICY_VIOLATION: i16 = 44;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
const INVALID_PRODUCER_EPOCH: i16 = 47;
pub(super) const INVALID_TXN_STATE: i16 = 48;
const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
const INVALID_TRANSACTION_TIMEOUT: i16 = 50;
pub(super) const CONCURRENT_TRANSACTIONS: i16 = 51;
pub(super) const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: i16 = 53;
pub(super) const OPERATION_NOT_ATTEMPTED: i16 = 55;
pub(super) const KAFKA_STORAGE_ERROR: i16 = 56;
const UNKNOWN_PRODUCER_ID: i16 = 59;
const NON_EMPTY_GROUP: i16 = 68;
pub(super) const GROUP_ID_NOT_FOUND: i16 = 69;
pub(super) const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
pub(super) const INVALID_FETCH_SESSION_EPOCH: i16 = 71;
pub(super) const FENCED_LEADER_EPOCH: i16 = 74;
const UNSUPPORTED_COMPRESSION_TYPE: i16 = 76;
const MEMBER_ID_REQUIRED: i16 = 79;
pub(super) const PREFERRED_LEADER_NOT_AVAILABLE: i16 = 80;
pub(super) const ELIGIBLE_LEADERS_NOT_AVAILABLE: i16 = 83;
pub(super) const ELECTION_NOT_NEEDED: i16 = 84;
pub(super) const NO_REASSIGNMENT_IN_PROGRESS: i16 = 85;
const GROUP_MAX_SIZE_REACHED: i16 = 81;
pub(super) const FENCED_INSTANCE_ID: i16 = 82;
pub(super) const GROUP_SUBSCRIBED_TO_TOPIC: i16 = 86;
pub(super) const INVALID_RECORD: i16 = 87;
pub(super) const UNSTABLE_OFFSET_COMMIT: i16 = 88;
const THROTTLING_QUOTA_EXCEEDED: i16 = 89;
const PRODUCER_FENCED: i16 = 90;
pub(super) const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
pub(super) const GROUP_AUTHORIZATION_FAILED: i16 = 30;
pub(super) const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
pub(super) const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
pub(super) const SASL_AUTHENTICATION_FAILED: i16 = 58;
pub(super) const RESOURCE_NOT_FOUND: i16 = 91;
pub(super) const UNKNOWN_TOPIC_ID: i16 = 100;
pub(super) const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;
pub(super) const FETCH_SESSION_TOPIC_ID_ERROR: i16 = 106;
const FENCED_MEMBER_EPOCH: i16 = 110;
const UNRELEASED_INSTANCE_ID: i16 = 111;
pub(super) const UNSUPPORTED_ASSIGNOR: i16 = 112;
const STALE_MEMBER_EPOCH: i16 = 113;
pub(super) const MISMATCHED_ENDPOINT_TYPE: i16 = 114;
pub(super) const UNSUPPORTED_ENDPOINT_TYPE: i16 = 115;
pub(super) const TRANSACTION_ABORTABLE: i16 = 120;
pub(super) const INVALID_RECORD_STATE: i16 = 121;
pub(super) const SHARE_SESSION_NOT_FOUND: i16 = 122;
pub(super) const INVALID_SHARE_SESSION_EPOCH: i16 = 123;
pub(super) const INVALID_REGULAR_EXPRESSION: i16 = 128;
pub(super) const SHARE_SESSION_LIMIT_REACHED: i16 = 133;

/// The first version of Produce that knows `TRANSACTION_ABORTABLE`.
const PRODUCE_ABORTABLE_VERSION: i16 = 11;
/// The first version of Produce that adds its partitions to the transaction (KIP-890).
pub(super) const PRODUCE_TV2_VERSION: i16 = 12;

/// The attribute bit of control batches, which only brokers may write.
const ATTRIBUTE_CONTROL: i16 = 1 << 5;

/// Returns the code for a request that reads, writes or changes topics.
pub(super) fn code_for(error: &BrokerError) -> i16 {
    match error {
        BrokerError::InvalidBatch(error) => code_for_batch(error),
        BrokerError::Transaction { .. } => code_for_transaction(error, false),
        BrokerError::Argument { kind, .. } => code_for_argument(*kind),
        // Clients would retry the code for overload until their timeout.
        BrokerError::Capacity { .. } => POLICY_VIOLATION,
        _ => code_for_reason(error.reason()),
    }
}

/// Like [`code_for`], for an error that may come from another node.
pub(super) fn code_for_call(error: &CallError) -> i16 {
    match error {
        CallError::Local(error) => code_for(error),
        CallError::Remote { .. } if error.is_at_capacity() => POLICY_VIOLATION,
        CallError::Remote { reason, .. } => {
            error.argument().map_or_else(|| code_for_reason(*reason), code_for_argument)
        }
    }
}

fn code_for_argument(kind: Argument) -> i16 {
    match kind {
        Argument::TopicName => INVALID_TOPIC_EXCEPTION,
        Argument::TopicConfig => INVALID_CONFIG,
        Argument::Partitions => INVALID_PARTITIONS,
        Argument::ReplicationFactor => INVALID_REPLICATION_FACTOR,
        // Only requests about groups and credentials have codes for these.
        Argument::Group
        | Argument::GroupType
        | Argument::OffsetMetadata
        | Argument::MissingCredential
        | Argument::InvalidCredential => INVALID_REQUEST,
    }
}

/// The code for a request that needs a permission on the cluster.
pub(super) fn code_for_cluster(error: &BrokerError) -> i16 {
    match code_for(error) {
        TOPIC_AUTHORIZATION_FAILED => CLUSTER_AUTHORIZATION_FAILED,
        code => code,
    }
}

fn code_for_reason(reason: Reason) -> i16 {
    match reason {
        Reason::UnknownTopic | Reason::UnknownPartition | Reason::UnknownQueue => {
            UNKNOWN_TOPIC_OR_PARTITION
        }
        Reason::TopicIdMismatch | Reason::QueueTopicDeleted => UNKNOWN_TOPIC_ID,
        Reason::NotLeader | Reason::NotReady => NOT_LEADER_OR_FOLLOWER,
        // The client retries, and an idempotent producer's retry is deduplicated.
        Reason::OutcomeUnknown | Reason::Timeout => REQUEST_TIMED_OUT,
        Reason::InvalidBatch => INVALID_RECORD,
        Reason::TooLarge => MESSAGE_TOO_LARGE,
        // An unknown producer's first batches are missing. This code makes the producer resend
        // those batches.
        Reason::OutOfOrderSequence | Reason::UnknownProducer => OUT_OF_ORDER_SEQUENCE_NUMBER,
        Reason::ProducerFenced => INVALID_PRODUCER_EPOCH,
        Reason::OffsetOutOfRange => OFFSET_OUT_OF_RANGE,
        Reason::FencedLeaderEpoch => FENCED_LEADER_EPOCH,
        Reason::NotCoordinator => NOT_COORDINATOR,
        Reason::UnknownGroup => GROUP_ID_NOT_FOUND,
        Reason::GroupNotEmpty => NON_EMPTY_GROUP,
        Reason::MemberFenced => UNKNOWN_MEMBER_ID,
        Reason::Overloaded => THROTTLING_QUOTA_EXCEEDED,
        Reason::ReadOnlyTopic => POLICY_VIOLATION,
        Reason::RemoteUnavailable => KAFKA_STORAGE_ERROR,
        Reason::TopicExists => TOPIC_ALREADY_EXISTS,
        Reason::InvalidArgument => INVALID_REQUEST,
        Reason::Unimplemented => UNSUPPORTED_VERSION,
        Reason::NotAuthenticated | Reason::NotAllowed => TOPIC_AUTHORIZATION_FAILED,
        // Not UNKNOWN_SERVER_ERROR: producers treat that as fatal and drop the records.
        _ => KAFKA_STORAGE_ERROR,
    }
}

fn code_for_batch(error: &BatchError) -> i16 {
    match error {
        // Corrupted in transit, so a retry can succeed. A batch that is too short would fail again.
        BatchError::ChecksumMismatch { .. } => CORRUPT_MESSAGE,
        BatchError::TimestampNotAllowed { .. } => INVALID_TIMESTAMP,
        BatchError::UnknownCompression(_) => UNSUPPORTED_COMPRESSION_TYPE,
        BatchError::ForbiddenAttributes(bits) if bits & ATTRIBUTE_CONTROL == 0 => INVALID_TXN_STATE,
        // The client splits the batch and resends the parts.
        error if error.is_over_limit() => MESSAGE_TOO_LARGE,
        _ => INVALID_RECORD,
    }
}

/// Returns the index of the invalid record, so that the client can fail only that one.
pub(super) fn invalid_record(error: &BrokerError) -> Option<i32> {
    match error {
        BrokerError::InvalidBatch(
            BatchError::InvalidRecord { index, .. }
            | BatchError::TimestampNotAllowed { index, .. }
            | BatchError::SchemaNotAllowed { index, .. },
        ) => i32::try_from(*index).ok(),
        _ => None,
    }
}

/// Returns the code for Produce. Overload is transient but has no code that producers know, so it
/// is reported as a timeout.
pub(super) fn code_for_produce(error: &BrokerError, version: i16) -> i16 {
    use TransactionErrorKind as Kind;
    match (error, Kind::from_error(error)) {
        _ if error.is_at_limit() => REQUEST_TIMED_OUT,
        (_, Some(Kind::InvalidState)) if version >= PRODUCE_ABORTABLE_VERSION => {
            TRANSACTION_ABORTABLE
        }
        (_, Some(Kind::Concurrent)) if version >= PRODUCE_TV2_VERSION => CONCURRENT_TRANSACTIONS,
        // The producer aborts and takes a new epoch. A sequence error is fatal to librdkafka.
        (_, Some(Kind::SequenceReused)) => UNKNOWN_PRODUCER_ID,
        // Every producer retries this code, and knows that nothing was written.
        (_, Some(_)) if error.is_retriable() => NOT_ENOUGH_REPLICAS,
        _ => code_for(error),
    }
}

/// Returns the code for a request about a transactional ID. Old versions of a request have no
/// `PRODUCER_FENCED`.
///
/// A request whose outcome is unknown gets a code for an unavailable coordinator. Applications take
/// the others, even a timeout, to mean that a transaction has not committed.
pub(super) fn code_for_transaction(error: &BrokerError, knows_producer_fenced: bool) -> i16 {
    use TransactionErrorKind as Kind;
    let fenced = if knows_producer_fenced { PRODUCER_FENCED } else { INVALID_PRODUCER_EPOCH };
    match error {
        BrokerError::Transaction { kind, .. } => match kind {
            Kind::Unknown => INVALID_PRODUCER_ID_MAPPING,
            Kind::Fenced | Kind::Aborted => fenced,
            Kind::InvalidState => INVALID_TXN_STATE,
            Kind::Concurrent => CONCURRENT_TRANSACTIONS,
            Kind::SequenceReused => UNKNOWN_PRODUCER_ID,
            Kind::InvalidTimeout => INVALID_TRANSACTION_TIMEOUT,
            // Not MESSAGE_TOO_LARGE, which makes a producer split its batch and try again.
            Kind::TooManyPartitions => POLICY_VIOLATION,
            Kind::TooManyOpen | Kind::CoordinatorUnavailable | Kind::CoordinatorFenced => {
                COORDINATOR_NOT_AVAILABLE
            }
        },
        BrokerError::ProducerFenced { .. } => fenced,
        BrokerError::NotCoordinator { .. } | BrokerError::NotLeader { .. } => NOT_COORDINATOR,
        BrokerError::NotAllowed { .. } | BrokerError::NotAuthenticated { .. } => {
            TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        }
        _ if error.is_invalid_argument() => INVALID_REQUEST,
        _ => COORDINATOR_NOT_AVAILABLE,
    }
}

/// Returns the code for a request to a group coordinator.
pub(super) fn code_for_group(error: &BrokerError) -> i16 {
    match error {
        BrokerError::NotCoordinator { .. } | BrokerError::NotLeader { .. } => NOT_COORDINATOR,
        BrokerError::Overloaded { .. } => COORDINATOR_LOAD_IN_PROGRESS,
        BrokerError::Capacity { kind: CapacityLimit::GroupBytes, .. } => GROUP_MAX_SIZE_REACHED,
        BrokerError::Argument { kind: Argument::Group, .. } => INVALID_GROUP_ID,
        BrokerError::Argument { kind: Argument::GroupType, .. } => GROUP_ID_NOT_FOUND,
        BrokerError::Argument { kind: Argument::OffsetMetadata, .. } => OFFSET_METADATA_TOO_LARGE,
        BrokerError::TooLarge { .. } => INVALID_REQUEST,
        BrokerError::NotAllowed { .. } | BrokerError::NotAuthenticated { .. } => {
            GROUP_AUTHORIZATION_FAILED
        }
        error => match code_for(error) {
            NOT_LEADER_OR_FOLLOWER | KAFKA_STORAGE_ERROR | REQUEST_TIMED_OUT => {
                COORDINATOR_NOT_AVAILABLE
            }
            code => code,
        },
    }
}

/// Returns the code for an offset commit that stored nothing.
pub(super) fn code_for_commit(error: &CommitError) -> i16 {
    match error {
        CommitError::Group(error) => code_for_group(error),
        CommitError::Transaction(error) => code_for_transaction(error, false),
        CommitError::ClassicMember(error) => code_for_classic(error),
        CommitError::ConsumerMember(error) => code_for_member(error),
    }
}

/// Returns the code for a rejection in the classic group protocol.
pub(super) fn code_for_classic(error: &ClassicError) -> i16 {
    match error {
        ClassicError::MemberIdRequired(_) => MEMBER_ID_REQUIRED,
        ClassicError::UnknownMember => UNKNOWN_MEMBER_ID,
        ClassicError::IllegalGeneration => ILLEGAL_GENERATION,
        ClassicError::RebalanceInProgress => REBALANCE_IN_PROGRESS,
        ClassicError::InconsistentProtocol => INCONSISTENT_GROUP_PROTOCOL,
        ClassicError::FencedInstance => FENCED_INSTANCE_ID,
        ClassicError::GroupFull => GROUP_MAX_SIZE_REACHED,
    }
}

/// Returns the code for a rejected ConsumerGroupHeartbeat (KIP-848) or ShareGroupHeartbeat.
pub(super) fn code_for_member(error: &MemberError) -> i16 {
    match error {
        MemberError::Unknown => UNKNOWN_MEMBER_ID,
        MemberError::Replaced => FENCED_INSTANCE_ID,
        MemberError::InstanceInUse => UNRELEASED_INSTANCE_ID,
        MemberError::Fenced => FENCED_MEMBER_EPOCH,
        MemberError::StaleEpoch => STALE_MEMBER_EPOCH,
        MemberError::NoSubscription => INVALID_REQUEST,
        MemberError::HiddenTopic => TOPIC_AUTHORIZATION_FAILED,
        MemberError::InvalidPattern(_) => INVALID_REGULAR_EXPRESSION,
        MemberError::Rejected(JoinRejection::Incompatible(_)) => GROUP_ID_NOT_FOUND,
        MemberError::Rejected(JoinRejection::Full(_)) => GROUP_MAX_SIZE_REACHED,
        MemberError::Broker(error) => code_for_group(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::{error_details, is_transient_error};

    /// Returns the error as another node relays it, with a different message.
    fn forwarded(error: &BrokerError) -> CallError {
        let mut metadata = error_details(error, &|_| None);
        metadata.insert("retriable".to_owned(), is_transient_error(error).to_string());
        CallError::Remote { reason: error.reason(), message: "reworded".into(), metadata }
    }

    /// Returns the codes for a request about a topic and about a group.
    fn codes(error: &BrokerError) -> (i16, i16) {
        assert_eq!(code_for_call(&forwarded(error)), code_for(error), "forwarded: {error}");
        (code_for(error), code_for_group(error))
    }

    #[test]
    fn code_of_an_invalid_argument_does_not_depend_on_its_wording() {
        let fields = Argument::ALL.map(Argument::name);
        for field in fields.into_iter().chain(["config 'retention.ms'", "reworded"]) {
            for (kind, expected) in [
                (Argument::TopicName, (INVALID_TOPIC_EXCEPTION, INVALID_TOPIC_EXCEPTION)),
                (Argument::TopicConfig, (INVALID_CONFIG, INVALID_CONFIG)),
                (Argument::Partitions, (INVALID_PARTITIONS, INVALID_PARTITIONS)),
                (
                    Argument::ReplicationFactor,
                    (INVALID_REPLICATION_FACTOR, INVALID_REPLICATION_FACTOR),
                ),
                (Argument::Group, (INVALID_REQUEST, INVALID_GROUP_ID)),
                (Argument::GroupType, (INVALID_REQUEST, GROUP_ID_NOT_FOUND)),
                (Argument::OffsetMetadata, (INVALID_REQUEST, OFFSET_METADATA_TOO_LARGE)),
            ] {
                let error = BrokerError::Argument { kind, field: field.into(), why: field.into() };
                assert_eq!(codes(&error), expected, "{kind:?}, {field}");
            }
            let error = BrokerError::InvalidArgument { field: field.into(), why: field.into() };
            assert_eq!(codes(&error), (INVALID_REQUEST, INVALID_REQUEST), "{field}");
        }
    }

    #[test]
    fn code_of_a_limit_does_not_depend_on_its_wording() {
        for (kind, what, group_code) in [
            (CapacityLimit::Topics, "number of topics (limits.topics)", POLICY_VIOLATION),
            (CapacityLimit::GroupBytes, "the group", GROUP_MAX_SIZE_REACHED),
        ] {
            assert_eq!(codes(&kind.exceeded("5".into())), (POLICY_VIOLATION, group_code));
            let load = BrokerError::Overloaded { what, limit: "5".into() };
            assert_eq!(codes(&load), (THROTTLING_QUOTA_EXCEEDED, COORDINATOR_LOAD_IN_PROGRESS));
        }
    }
}
