//! The requests, responses and descriptions of the classic protocol.

use std::time::Duration;

use bytes::Bytes;

/// A `JoinGroup` request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JoinRequest {
    /// The id assigned earlier; empty for a new member.
    pub(crate) member_id: String,
    /// A unique id from the protocol layer, assigned if the member is new.
    pub(crate) generated_id: String,
    /// The static membership id (KIP-345), which identifies a member across restarts.
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    /// The client's IP address.
    pub(crate) client_host: String,
    /// How long the member stays alive without a heartbeat.
    pub(crate) session_timeout: Duration,
    /// How long a rebalance waits for the member.
    pub(crate) rebalance_timeout: Duration,
    pub(crate) protocol_type: String,
    /// Supported assignment protocols in order of preference, each with its metadata.
    pub(crate) protocols: Vec<(String, Bytes)>,
    /// Whether a new member must first obtain an id and rejoin with it (KIP-394), so that a lost
    /// response leaves no ghost member.
    pub(crate) requires_known_member_id: bool,
    /// Whether the client can be made leader without computing a new assignment (KIP-814).
    pub(crate) may_skip_assignment: bool,
}

/// A successful `JoinGroup` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JoinResponse {
    pub(crate) generation: i32,
    pub(crate) protocol_type: String,
    pub(crate) protocol: String,
    pub(crate) leader_id: String,
    pub(crate) member_id: String,
    /// For the leader only: each member's id, static id and protocol metadata.
    pub(crate) members: Vec<(String, Option<String>, Bytes)>,
    pub(crate) skips_assignment: bool,
}

/// A successful `SyncGroup` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SyncResponse {
    pub(crate) protocol_type: String,
    pub(crate) protocol: String,
    pub(crate) assignment: Bytes,
}

/// A response to a pending `JoinGroup` or `SyncGroup` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Joined(JoinResponse),
    Synced(SyncResponse),
    Error(ClassicError),
}

/// An error of the classic protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClassicError {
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
pub(crate) enum Phase {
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
pub(crate) struct ClassicDescription {
    pub(crate) phase: Phase,
    pub(crate) protocol_type: String,
    pub(crate) protocol: String,
    pub(crate) members: Vec<ClassicMember>,
}

/// The description of a classic member.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClassicMember {
    pub(crate) member_id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    /// The client's IP address.
    pub(crate) client_host: String,
    pub(crate) metadata: Bytes,
    pub(crate) assignment: Bytes,
}
