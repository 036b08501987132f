//! Distinguishes a partition recovery from an ordinary election, by the size of the leader epoch's
//! increase.
//!
//! An election raises a partition's leader epoch by one and keeps every committed event. A recovery
//! may lose events, and raises the epoch by [`RECOVERY_STEP`]. Readers therefore validate their
//! position only after a large increase, and an ordinary failover costs them no extra request.

use crate::v1::FindEpochResponse;

/// The amount by which a recovery raises a partition's leader epoch above the highest known one.
pub const RECOVERY_STEP: u64 = 1_000;

/// Returns the highest epoch that cannot result from a recovery after `epoch`.
///
/// The threshold is half of [`RECOVERY_STEP`], which leaves a margin on both sides: for elections
/// that the reader has missed, and for elections among the lost replicas that were unknown at the
/// time of the recovery.
pub fn last_before_recovery(epoch: u64) -> u64 {
    epoch.saturating_add(RECOVERY_STEP / 2 - 1)
}

/// Whether the partition may have been recovered between an `earlier` and a `later` epoch.
pub fn may_span_recovery(earlier: u64, later: u64) -> bool {
    later > last_before_recovery(earlier)
}

/// Returns the offset to which a recovery has truncated the log, if that is before `position`.
///
/// `position` was valid in `leader_epoch`, and `found` is the result of looking up
/// [`last_before_recovery`]`(leader_epoch)`.
pub fn truncated_to(found: &FindEpochResponse, position: i64, leader_epoch: u64) -> Option<i64> {
    let was_recovered = may_span_recovery(leader_epoch, found.current_leader_epoch);
    (was_recovered && found.end_offset < position).then_some(found.end_offset)
}
