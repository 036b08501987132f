//! Consumer groups: partition assignment and committed offsets, independent of the transport.
//!
//! [`engine`] is a group's state machine, and [`records`] its stored form. [`coordinator`] and
//! [`shard`] run the groups whose partition of the offsets topic this node leads.

pub(crate) mod classic;
mod commands;
mod consumer_protocol;
mod coordinator;
mod dead_letters;
mod engine;
mod offsets;
mod options;
mod records;
mod rejected_joins;
mod shard;
mod state;

pub(crate) use commands::{
    Activity, ActivityReport, AssignedPartition, DescribedGroup, DescribedMember, GroupOffsets,
    GroupStatus, GroupSummary, Heartbeat, MemberName, MemberOffset, OffsetRejection, ToMember,
};
pub(crate) use consumer_protocol::{HeartbeatRequest, HeartbeatResponse, MemberError};
pub(crate) use coordinator::{Groups, MemberConnection, check_partition_count};
pub(crate) use dead_letters::{dead_letter_topic_of, is_dead_letter_topic, requeue_group_of};
pub(crate) use engine::{JoinSpec, OwnedPartition, RemovalReason, TopicPartition};
pub(crate) use offsets::{CommittedOffset, NewOffset};
pub(crate) use options::{GroupOptions, OFFSETS_TOPIC};
