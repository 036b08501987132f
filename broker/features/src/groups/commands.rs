//! The commands and responses of a coordinator, shared by all client protocols. `shard` executes
//! them.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use highwater_wire::internal::MirroredOffsets;
use tokio::sync::mpsc;

use super::classic::{ClassicDescription, ClassicError, JoinRequest, Phase, Reply};
use super::consumer_protocol::{HeartbeatRequest, HeartbeatResponse, MemberError, TopicFilter};
use super::engine::{
    Assignor, JoinSpec, MemberProtocol, OwnedPartition, RemovalReason, TopicPartition,
};
use super::offsets::{CommittedOffset, NewOffset};
use super::pending::TransactionId;
use super::share::ShareCall;
use super::state::GroupState;
pub(super) use crate::coordinator::ResponseSender;
use crate::error::BrokerError;
use crate::replica::{Marker, OpenTransaction, Verification};

/// A message from the coordinator to a member.
#[derive(Debug)]
pub enum ToMember {
    /// The member's full assignment.
    Assignment { epoch: u64, partitions: Vec<AssignedPartition> },
    /// The outcome of a commit: the fenced partitions, or why nothing was stored.
    Committed { request_id: u64, outcome: Result<Vec<OwnedPartition>, BrokerError> },
    /// The response to a heartbeat.
    Heartbeat { sequence: u64 },
    /// The member was removed. This is the last message.
    Removed(RemovalReason),
}

/// A partition that a member owns.
#[derive(Clone, Debug)]
pub struct AssignedPartition {
    pub topic_id: String,
    pub owned: OwnedPartition,
    pub committed: Option<i64>,
    pub committed_at_ms: i64,
    pub is_revoking: bool,
    /// The coordinator cannot know this, so the member's session sets it.
    pub has_missed_tombstones: bool,
    /// The committed offset before it was raised to the log start.
    pub skipped_from: Option<i64>,
}

/// An offset that a member commits for a partition that it owns.
#[derive(Clone, Debug)]
pub struct MemberOffset {
    pub owned: OwnedPartition,
    pub offset: i64,
    pub metadata: String,
    pub leader_epoch: Option<i32>,
}

impl MemberOffset {
    pub(super) fn into_new(self, topic_id: String) -> NewOffset {
        let Self { owned: OwnedPartition { topic, partition, .. }, offset, metadata, leader_epoch } =
            self;
        NewOffset { topic, topic_id, partition, offset, metadata, leader_epoch }
    }
}

/// A transaction in which, as its coordinator has confirmed, a group's offsets take part.
#[derive(Debug)]
pub struct VerifiedTransaction {
    pub transaction: TransactionId,
    pub verification: Verification,
}

/// A group's committed offsets.
#[derive(Debug, Default)]
pub struct FetchedOffsets {
    pub committed: Vec<(TopicPartition, CommittedOffset)>,
    /// The partitions with offsets in open transactions.
    pub pending: BTreeSet<TopicPartition>,
    /// Those of them whose offsets are from a native member that no longer owns them.
    pub abandoned: BTreeSet<TopicPartition>,
}

/// A member's self-reported activity on a partition, opaque to the coordinator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Activity(pub i32);

/// A member's status report for one partition.
#[derive(Debug)]
pub struct ActivityReport {
    pub topic_partition: TopicPartition,
    pub activity: Activity,
}

/// A heartbeat.
#[derive(Debug)]
pub struct Heartbeat {
    pub sequence: u64,
    pub has_progressed: bool,
    pub extend: Duration,
    pub reports: Vec<ActivityReport>,
}

/// A group's rebalance status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupStatus {
    Empty,
    Rebalancing,
    Stable,
}

/// A group's type, as Kafka clients see it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupType {
    #[default]
    Classic,
    /// The group has KIP-848 members, or its last members were such.
    Consumer,
    /// A share group (KIP-932).
    Share,
}

/// A group's entry in a listing.
#[derive(Debug)]
pub struct GroupSummary {
    /// For how long the group has had no member and no commit.
    pub idle_for: Duration,
    pub group: String,
    pub status: GroupStatus,
    pub members: usize,
    pub group_type: GroupType,
    /// The phase and protocol type, if the group has only classic members.
    pub classic: Option<(Phase, String)>,
}

/// The description of a group.
#[derive(Debug)]
pub struct DescribedGroup {
    /// For how long the group has had no member and no commit.
    pub idle_for: Duration,
    pub status: GroupStatus,
    pub epoch: u64,
    pub members: Vec<DescribedMember>,
    pub partitions: Vec<DescribedPartition>,
    pub group_type: GroupType,
    pub assignor: Assignor,
    /// The classic protocol's state, if the group has only classic members.
    pub classic: Option<ClassicDescription>,
}

/// The description of a member.
#[derive(Debug)]
pub struct DescribedMember {
    pub member_id: String,
    pub static_id: String,
    pub client_id: String,
    pub client_host: String,
    pub protocol: MemberProtocol,
    pub is_connected: bool,
    /// The subscribed topics, including those that its pattern matches.
    pub topics: Vec<String>,
    pub partitions: usize,
    pub session_ends_in: Duration,
    pub progress_due_in: Duration,
}

/// The description of one of a group's partitions.
#[derive(Debug)]
pub struct DescribedPartition {
    pub topic_partition: TopicPartition,
    /// The owner's member id; empty while the partition is unassigned.
    pub member_id: String,
    /// The member that will own the partition once the rebalance completes; empty if none will.
    pub target_member_id: String,
    /// The topic's id, if the engine assigns the partition.
    pub topic_id: String,
    pub epoch: u64,
    pub is_moving: bool,
    pub activity: Activity,
    pub committed: Option<CommittedOffset>,
    pub pending: Option<DescribedPending>,
}

/// The oldest offset of a partition that an open transaction may still commit.
#[derive(Debug)]
pub struct DescribedPending {
    pub transaction: TransactionId,
    pub sent_at_ms: i64,
}

impl DescribedPartition {
    pub(super) fn unassigned(topic_partition: TopicPartition) -> Self {
        Self {
            topic_partition,
            member_id: String::new(),
            target_member_id: String::new(),
            topic_id: String::new(),
            epoch: 0,
            is_moving: false,
            activity: Activity::default(),
            committed: None,
            pending: None,
        }
    }
}

/// Identifies a member's stream to its coordinator.
#[derive(Clone, Debug)]
pub(crate) struct MemberSession {
    pub(crate) group: String,
    pub(crate) member_id: String,
    pub(super) stream_id: u64,
}

/// Reads a coordinator's groups, by name, at a monotonic time.
pub(super) type Inspection = Box<dyn FnOnce(&HashMap<String, GroupState>, usize, Duration) + Send>;

/// A request to a coordinator.
pub(super) enum Command {
    Join {
        session: MemberSession,
        spec: JoinSpec,
        is_rejoin: bool,
        outbox: mpsc::Sender<ToMember>,
        reply_to: ResponseSender<()>,
    },
    Heartbeat(MemberSession, Heartbeat),
    Release(MemberSession, Vec<OwnedPartition>),
    Commit {
        session: MemberSession,
        request_id: u64,
        offsets: Vec<MemberOffset>,
    },
    /// Reports that retention has deleted the records before these offsets.
    SkipDeleted(MemberSession, Vec<(OwnedPartition, i64)>),
    Leave(MemberSession),
    Disconnected(MemberSession),
    CommitAsNonMember {
        group: String,
        offsets: Vec<NewOffset>,
        reply_to: ResponseSender<()>,
    },
    Reset {
        group: String,
        offsets: Vec<NewOffset>,
        dry_run: bool,
        reply_to: ResponseSender<()>,
    },
    Mirror {
        offsets: MirroredOffsets,
        reply_to: ResponseSender<u64>,
    },
    Fetch {
        group: String,
        reply_to: ResponseSender<FetchedOffsets>,
    },
    Describe {
        group: String,
        reply_to: ResponseSender<DescribedGroup>,
    },
    Delete {
        group: String,
        reply_to: ResponseSender<()>,
    },
    List {
        reply_to: ResponseSender<Vec<GroupSummary>>,
    },
    /// Reads the groups without confirming leadership, for monitoring.
    Inspect(Inspection),
    /// Deletes committed offsets. Returns the partitions that were skipped because members
    /// subscribe to their topics.
    DeleteOffsets {
        group: String,
        topic_partitions: Vec<TopicPartition>,
        reply_to: ResponseSender<Vec<TopicPartition>>,
    },
    Classic {
        group: String,
        call: ClassicCall,
    },
    Share {
        group: String,
        call: ShareCall,
    },
    ConsumerHeartbeat {
        request: Box<HeartbeatRequest>,
        is_visible: TopicFilter,
        reply_to: ResponseSender<Result<HeartbeatResponse, MemberError>>,
    },
    /// Kafka's `OffsetCommit`, in either protocol.
    KafkaCommit {
        group: String,
        member: MemberName,
        /// The generation of a classic member, or the epoch of a KIP-848 member.
        generation: i32,
        offsets: Vec<NewOffset>,
        reply_to: ResponseSender<KafkaCommitResult>,
    },
    /// Kafka's `TxnOffsetCommit`.
    KafkaTransactionalCommit {
        group: String,
        verified: VerifiedTransaction,
        member: MemberName,
        generation: i32,
        offsets: Vec<NewOffset>,
        reply_to: ResponseSender<KafkaCommitResult>,
    },
    NativeTransactionalCommit {
        group: String,
        verified: VerifiedTransaction,
        /// Empty if the group has no members.
        member_id: String,
        offsets: Vec<MemberOffset>,
        reply_to: ResponseSender<()>,
    },
    WriteMarker {
        marker: Marker,
        reply_to: ResponseSender<()>,
    },
    AbortOrphan {
        open: OpenTransaction,
        reply_to: ResponseSender<()>,
    },
}

impl Command {
    /// Returns the consumer group whose members or deadlines the command may change.
    pub(super) fn affected_group(&self) -> Option<&str> {
        match self {
            Self::Join { session, .. }
            | Self::Heartbeat(session, _)
            | Self::Release(session, _)
            | Self::Commit { session, .. }
            | Self::Leave(session) => Some(&session.group),
            Self::Classic { group, .. }
            | Self::KafkaCommit { group, .. }
            | Self::KafkaTransactionalCommit { group, .. }
            | Self::NativeTransactionalCommit { group, .. } => Some(group),
            Self::ConsumerHeartbeat { request, .. } => Some(&request.group),
            Self::SkipDeleted(..)
            | Self::Disconnected(_)
            | Self::CommitAsNonMember { .. }
            | Self::Reset { .. }
            | Self::Mirror { .. }
            | Self::Fetch { .. }
            | Self::Describe { .. }
            | Self::Delete { .. }
            | Self::List { .. }
            | Self::Inspect(_)
            | Self::Share { .. }
            | Self::WriteMarker { .. }
            | Self::AbortOrphan { .. }
            | Self::DeleteOffsets { .. } => None,
        }
    }
}

/// A member's id and optional static id.
pub type MemberName = (String, Option<String>);

/// A request of the classic protocol. Protocol errors are returned as responses.
#[derive(Debug)]
pub(super) enum ClassicCall {
    Join {
        request: JoinRequest,
        reply_to: ResponseSender<Reply>,
    },
    Sync {
        member: MemberName,
        generation: i32,
        /// Protocol type and name, if the member sent them.
        protocol: Option<(String, String)>,
        assignments: Vec<(String, bytes::Bytes)>,
        reply_to: ResponseSender<Reply>,
    },
    Heartbeat {
        member: MemberName,
        generation: i32,
        reply_to: ResponseSender<Result<(), ClassicError>>,
    },
    Leave {
        members: Vec<MemberName>,
        reply_to: ResponseSender<Vec<Result<(), ClassicError>>>,
    },
}

/// The offsets that a Kafka commit did not store, or why it stored none.
pub type KafkaCommitResult = Result<Vec<(TopicPartition, OffsetRejection)>, CommitRejection>;

/// Why the sender of a Kafka commit may not commit.
#[derive(Debug)]
pub enum CommitRejection {
    Classic(ClassicError),
    Consumer(MemberError),
}

/// Why one offset of a commit was not stored, although the others were.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetRejection {
    NoSuchPartition,
    MetadataTooLarge,
}
