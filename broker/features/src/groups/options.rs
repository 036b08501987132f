//! Configuration and fixed limits of consumer groups.

use std::time::Duration;

/// The internal topic that stores groups and their committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Maximum length of a group name or static id.
pub(super) const NAME_BYTES_MAX: usize = 249;
/// Maximum length of a member id that the client generates.
pub(super) const MEMBER_ID_BYTES_MAX: usize = 64;
/// Length to which client ids are truncated.
pub(super) const CLIENT_ID_BYTES_MAX: usize = 128;
/// Maximum number of topics per native member. Only the size of its group limits a Kafka member.
pub(super) const MEMBER_TOPICS_MAX: usize = 32;
/// Maximum size of a committed offset's metadata.
pub(super) const METADATA_BYTES_MAX: usize = 4 << 10;
/// Maximum number of offsets per commit.
pub(super) const COMMIT_OFFSETS_MAX: usize = 20_000;
/// Maximum number of offsets per group that await the outcome of their transactions.
pub(super) const PENDING_OFFSETS_MAX: usize = 2 * COMMIT_OFFSETS_MAX;
/// Maximum size of a stored group, below the record size limit.
pub(super) const GROUP_BYTES_MAX: usize = 768 << 10;
/// Maximum time for which a coordinator responds to members after it last confirmed its leadership.
/// A new coordinator extends the members' deadlines by this much, since the old one may still have
/// responded for that long.
pub(super) const LEADERSHIP_LEASE: Duration = Duration::from_secs(2);
/// A group that has been empty for this long raises no lag alert.
pub const IDLE_AFTER: Duration = Duration::from_hours(7 * 24);

/// Bounds of the session timeout.
const SESSION_TIMEOUT_MIN: Duration = Duration::from_millis(500);
const SESSION_TIMEOUT_MAX: Duration = Duration::from_secs(1_800);
/// Bounds of the progress timeout. The maximum also limits a single extension.
const PROGRESS_TIMEOUT_MIN: Duration = Duration::from_secs(1);
pub(super) const PROGRESS_TIMEOUT_MAX: Duration = Duration::from_secs(86_400);

/// The `groups.*` settings that the coordinator uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOptions {
    /// Partitions of the offsets topic, when it is created.
    pub offsets_partitions: u32,
    /// Replication factor of the offsets topic, capped at the number of nodes.
    pub offsets_replication_factor: u32,
    /// How long committed offsets are kept after their group becomes empty; `Duration::MAX` for good.
    pub offsets_retention: Duration,
    /// The default session timeout.
    pub session_timeout: Duration,
    /// The session timeout of KIP-848 members, which cannot choose one.
    pub consumer_session_timeout: Duration,
    /// The default progress timeout.
    pub progress_timeout: Duration,
    /// How long an empty classic group delays its first rebalance for more members.
    pub initial_delay: Duration,
    /// Maximum number of groups per coordinator (partition of the offsets topic).
    pub groups_max: usize,
    /// Maximum number of members per group.
    pub members_max: usize,
}

impl GroupOptions {
    /// Clamps a requested session timeout; 0 selects the default.
    pub fn session_timeout(&self, requested_ms: u32) -> Duration {
        clamp_or_default(
            requested_ms,
            self.session_timeout,
            SESSION_TIMEOUT_MIN,
            SESSION_TIMEOUT_MAX,
        )
    }

    /// Clamps a requested progress timeout; 0 selects the default.
    pub fn progress_timeout(&self, requested_ms: u32) -> Duration {
        clamp_or_default(
            requested_ms,
            self.progress_timeout,
            PROGRESS_TIMEOUT_MIN,
            PROGRESS_TIMEOUT_MAX,
        )
    }
}

fn clamp_or_default(
    requested_ms: u32,
    default: Duration,
    min: Duration,
    max: Duration,
) -> Duration {
    match requested_ms {
        0 => default,
        requested_ms => Duration::from_millis(requested_ms.into()).clamp(min, max),
    }
}
