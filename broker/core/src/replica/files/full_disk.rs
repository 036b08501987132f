//! Decides whether a node's disk is full, for health, metrics, leadership and reclaiming space.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{Disk, DiskReserve};
use parking_lot::Mutex;

use crate::env::Clock;

/// Minimum time for which a disk is treated as full after a failed write. Reported free space is
/// ignored meanwhile, because the write may have hit a disk quota, which that figure does not
/// reflect.
const FULL_DISK_HOLD: Duration = Duration::from_secs(5);
/// Free space at which a full disk is usable again: enough for the largest batch, and for the
/// largest step by which a segment grows.
const FREE_BYTES_MIN: u64 = 8 << 20;

/// Watches the space of the data directory's file system.
#[derive(Debug)]
pub(crate) struct DiskMonitor {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    pub(crate) reserve: Arc<DiskReserve>,
    clock: Arc<dyn Clock>,
    failures: FullDisk,
}

impl DiskMonitor {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        reserve: Arc<DiskReserve>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self { disk, dir, reserve, clock, failures: FullDisk::default() }
    }

    pub(crate) fn free_bytes(&self) -> Option<u64> {
        Some(self.disk.space(&self.dir).ok()??.free_bytes)
    }

    /// Whether writes fail for lack of space. A failure is dated by the first call after it.
    pub(crate) fn is_full(&self) -> bool {
        let is_intact = self.reserve.is_intact();
        // The space of a released reserve only looks free, and it may be released at any moment.
        let free_bytes = || match self.free_bytes() {
            free if is_intact && self.reserve.is_intact() => free,
            _ => Some(0),
        };
        self.failures.update(self.reserve.requests(), self.clock.monotonic(), free_bytes)
            || !is_intact
    }

    /// Whether the disk is full, or the next write may find it so.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.is_full() || self.free_bytes().is_some_and(|free| free < FREE_BYTES_MIN)
    }
}

/// Tracks whether space has become available since a write last failed on a full disk.
///
/// The state of the disk reserve does not show this: moments after the reserve is released, it
/// reallocates the space that it just freed and looks intact, although the next write would fail
/// again.
#[derive(Debug, Default)]
struct FullDisk(Mutex<FullDiskState>);

#[derive(Debug, Default)]
struct FullDiskState {
    failed_writes: u64,
    /// When the last failure was noticed; `None` once there is room again.
    failed_at: Option<Duration>,
}

impl FullDisk {
    /// Records the total number of failed writes so far, and returns whether the disk is full.
    fn update(
        &self,
        failed_writes: u64,
        now: Duration,
        free_bytes: impl FnOnce() -> Option<u64>,
    ) -> bool {
        let mut state = self.0.lock();
        if failed_writes > state.failed_writes {
            *state = FullDiskState { failed_writes, failed_at: Some(now) };
        }
        let Some(failed_at) = state.failed_at else { return false };
        let has_space = now.saturating_sub(failed_at) >= FULL_DISK_HOLD
            && free_bytes().is_none_or(|free| free >= FREE_BYTES_MIN);
        if has_space {
            state.failed_at = None;
        }
        !has_space
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LITTLE: Option<u64> = Some(FREE_BYTES_MIN - 1);
    const PLENTY: Option<u64> = Some(FREE_BYTES_MIN);

    #[test]
    fn disk_is_full_from_a_failed_write_until_space_is_freed() {
        let disk = FullDisk::default();
        assert!(!disk.update(0, Duration::ZERO, || LITTLE), "no write has failed");
        assert!(disk.update(1, Duration::ZERO, || LITTLE));
        assert!(disk.update(1, 100 * FULL_DISK_HOLD, || LITTLE));
        assert!(!disk.update(1, 100 * FULL_DISK_HOLD, || PLENTY));
        assert!(!disk.update(1, 101 * FULL_DISK_HOLD, || LITTLE), "no write has failed since");
    }

    #[test]
    fn recent_write_failure_overrides_reported_free_space() {
        for free_bytes in [PLENTY, None] {
            let disk = FullDisk::default();
            assert!(disk.update(1, Duration::ZERO, || free_bytes));
            assert!(disk.update(2, FULL_DISK_HOLD, || free_bytes));
            assert!(!disk.update(2, 2 * FULL_DISK_HOLD, || free_bytes));
        }
    }
}
