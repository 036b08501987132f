//! Consumer groups: partition assignment and committed offsets, independent of the transport.
//!
//! [`engine`] is a group's state machine, and [`records`] its stored form. [`coordinator`] and
//! [`shard`] run the groups whose partition of the offsets topic this node leads.

pub(crate) mod classic;
mod commands;
mod coordinator;
mod dead_letters;
mod engine;
mod offsets;
mod options;
mod polled;
mod records;
mod refused;
mod shard;
mod state;

pub(crate) use commands::{
    Activity, AssignedPartition, DescribedGroup, DescribedMember, GroupOffsets, GroupStatus,
    GroupSummary, Heartbeat, MemberName, MemberOffset, NotStored, Report, ToMember,
};
pub(crate) use coordinator::{Groups, MemberConnection, check_count};
pub(crate) use dead_letters::{dead_letter_topic_of, holds_dead_letters, returns_of};
pub(crate) use engine::{JoinSpec, OwnedPartition, RemovalReason, TopicPartition};
pub(crate) use offsets::{CommittedOffset, NewOffset};
pub(crate) use options::{GroupOptions, OFFSETS_TOPIC};
pub(crate) use polled::{HeartbeatRequest, HeartbeatResponse, MemberError};
