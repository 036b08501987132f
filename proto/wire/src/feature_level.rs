//! The feature level from which each stored format and each call between nodes may be used.
//!
//! A cluster's level rises only when all of its nodes support it (`docs/reference/versions.md`). Never
//! change a released value.

/// That of 0.6.0, the oldest version that may run beside this one. A start raises an older cluster to it.
pub const MIN: u32 = 9;

/// Topics can follow the cluster's default replication factor.
pub const DEFAULT_REPLICAS: u32 = 10;
/// Queues hold their unfinished messages by default, and tell a worker of those that are lost. Share
/// groups read only committed events, and keep those that use up their deliveries.
pub const SAFE_QUEUES: u32 = 10;
/// All nodes accept cursors with a time of issue.
pub const CURSOR_TIMES: u32 = 10;
/// Replicas can tell a trim from retention, and erase its records within their segment.
pub const ERASING_TRIMS: u32 = 10;
/// Schedules of different topics may have the same ID.
pub const SCHEDULE_IDS_BY_TOPIC: u32 = 10;
/// Topics have the setting `cleanup.paused`, which a recovery of the metadata sets.
pub const PAUSED_CLEANUP: u32 = 10;
/// The metadata records the gaps that a restore or a mirror has copied.
pub const COPIED_GAPS: u32 = 10;
/// Schedule coordinators count the pending schedules of each topic.
pub const SCHEDULE_COUNTS: u32 = 10;
/// A node stores several runs of each peer.
pub const PEER_RUNS: u32 = 10;
