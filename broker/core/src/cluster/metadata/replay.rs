//! The feature levels at which the state machine has changed.
//!
//! A node replays the log from its own checkpoint, which may be older than the migration. So every
//! command must keep the effect that it had at its level, or the nodes would diverge.

/// The addresses of removed nodes are kept.
pub(super) const REMOVED_ADDRESSES: u32 = 4;
/// Commands carry an authorization, a request ID and limits.
pub(super) const CHECKED_COMMANDS: u32 = 6;
/// The history of the partitions' logs is recorded.
pub(super) const LOG_HISTORY: u32 = 6;
/// A recovery raises the cluster to at least this level.
pub(super) const RECOVERY: u32 = 6;
/// Topics can be tiered.
pub(super) const TIERING: u32 = 7;
/// The balancing mode and the drained nodes are stored.
pub(super) const BALANCE: u32 = 8;
/// A cluster claims its tiered objects.
pub(super) const OWNERSHIP: u32 = 8;
/// Replicas are compared, so a recovery may end a conflict.
pub(super) const DIGESTS: u32 = 9;
/// Tombstones have names, and topics have creation times.
pub(super) const SUCCESSORS: u32 = 9;
