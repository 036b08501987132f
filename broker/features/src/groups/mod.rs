//! Consumer groups: partition assignment and committed offsets, independent of the transport.
//!
//! [`engine`] assigns partitions to native and KIP-848 members, and [`classic`] implements Kafka's
//! classic protocol. [`state`] combines them into one group, and [`records`] is its stored form.
//! [`coordinator`] and [`shard`] run the groups whose partition of the offsets topic this node
//! leads. [`pending`] holds the offsets of open transactions, and [`share`] the members of share
//! groups.

mod chunks;
pub mod classic;
mod commands;
mod consumer_protocol;
mod context;
mod coordinator;
mod dead_letters;
mod engine;
mod inspection;
mod jumps;
mod kafka_records;
mod loader;
pub(crate) mod mirrored;
mod offsets;
mod options;
mod pattern;
mod pending;
mod records;
mod rejected_joins;
mod returned;
mod shard;
mod share;
#[cfg(test)]
pub(crate) mod simulation;
mod state;
mod transactions;

pub use commands::{
    Activity, ActivityReport, AssignedPartition, CommitRejection, DescribedGroup, DescribedMember,
    DescribedPartition, FetchedOffsets, GroupStatus, GroupSummary, GroupType, Heartbeat,
    KafkaCommitResult, MemberName, MemberOffset, OffsetRejection, ToMember, VerifiedTransaction,
};
pub use consumer_protocol::{
    HeartbeatRequest, HeartbeatResponse, JoinRejection, MemberError, member_epoch,
};
pub use coordinator::{
    Groups, MemberConnection, check_group_name, check_member_id, check_partition_count,
};
pub use dead_letters::{
    dead_letter_topic_of, group_of_dead_letter_topic, is_dead_letter_topic, requeue_group_of,
};
pub use engine::{
    Assignor, JoinSpec, MemberProtocol, OwnedPartition, RemovalReason, TopicPartition,
};
pub use inspection::{ObservedGroup, ObservedOffset};
pub use kafka_records::to_kafka_record;
pub use offsets::{CommittedOffset, NewOffset};
pub use options::{GroupOptions, IDLE_AFTER, OFFSETS_TOPIC};
pub use pattern::compile as compile_pattern;
pub use pending::TransactionId;
pub use returned::{RETURNED_BYTES_MAX, ReturnedOffsets};
pub use share::{
    DescribedShareGroup, DescribedShareMember, ShareAssignment, ShareHeartbeat,
    ShareHeartbeatResponse,
};
pub(crate) use transactions::AbortRequest;
