//! The requests, responses and descriptions of the classic protocol.

use std::time::Duration;

use bytes::Bytes;

/// A `JoinGroup` request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinRequest {
    /// The id assigned earlier; empty for a new member.
    pub member_id: String,
    /// A unique id from the protocol layer, assigned if the member is new.
    pub generated_id: String,
    /// The static membership id (KIP-345), which identifies a member across restarts.
    pub instance_id: Option<String>,
    pub client_id: String,
    /// The client's IP address.
    pub client_host: String,
    /// How long the member stays alive without a heartbeat.
    pub session_timeout: Duration,
    /// How long a rebalance waits for the member.
    pub rebalance_timeout: Duration,
    pub protocol_type: String,
    /// Supported assignment protocols in order of preference, each with its metadata.
    pub protocols: Vec<(String, Bytes)>,
    /// Whether a new member must first obtain an id and rejoin with it (KIP-394), so that a lost
    /// response leaves no ghost member.
    pub requires_known_member_id: bool,
    /// Whether the client can be made leader without computing a new assignment (KIP-814).
    pub may_skip_assignment: bool,
}

/// A successful `JoinGroup` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinResponse {
    pub generation: i32,
    pub protocol_type: String,
    pub protocol: String,
    pub leader_id: String,
    pub member_id: String,
    /// For the leader only: each member's id, static id and protocol metadata.
    pub members: Vec<(String, Option<String>, Bytes)>,
    pub skips_assignment: bool,
}

/// A successful `SyncGroup` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SyncResponse {
    pub protocol_type: String,
    pub protocol: String,
    pub assignment: Bytes,
}

/// A response to a pending `JoinGroup` or `SyncGroup` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Joined(JoinResponse),
    Synced(SyncResponse),
    Error(ClassicError),
}

/// An error of the classic protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClassicError {
    /// `MEMBER_ID_REQUIRED`: rejoin with this id.
    MemberIdRequired(String),
    UnknownMember,
    IllegalGeneration,
    RebalanceInProgress,
    InconsistentProtocol,
    /// Another process has taken over the static id.
    FencedInstance,
    GroupFull,
}

/// The sender of a request: its member id and optional static id.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberIdentity<'a> {
    pub(crate) member_id: &'a str,
    pub(crate) instance_id: Option<&'a str>,
}

/// The state of a classic group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Empty,
    /// Waiting for members to join.
    Preparing,
    /// Waiting for the leader's assignment.
    Completing,
    Stable,
}

/// The description of a classic group.
#[derive(Clone, Debug, Default)]
pub struct ClassicDescription {
    pub phase: Phase,
    pub protocol_type: String,
    pub protocol: String,
    pub members: Vec<ClassicMember>,
}

/// The description of a classic member.
#[derive(Clone, Debug, Default)]
pub struct ClassicMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    /// The client's IP address.
    pub client_host: String,
    pub metadata: Bytes,
    pub assignment: Bytes,
}
