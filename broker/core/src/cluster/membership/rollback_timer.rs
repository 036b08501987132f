//! Times the window in which an upgrade can be rolled back (ADR 58).

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::StorageError;
use highwater_wire::internal::RollbackWindow;
use parking_lot::Mutex;

use crate::cluster::options::{NodeConfig, NodeDeps};
use crate::cluster::saved_message::SavedMessage;

/// The default of `cluster.finalize_after_ms`.
pub const FINALIZE_AFTER_MS: u64 = 24 * 3_600_000;

const MAGIC: [u8; 8] = *b"HWROLLBK";
/// The elapsed time is saved this many times per window, so a restart loses little of it.
const SAVES_PER_WINDOW: u64 = 100;

/// Measures for how long all nodes have run a version above the cluster's feature level.
///
/// Each node keeps its own count, because the previous version must still read the metadata. It
/// counts monotonic time, so that no wrong clock can end the window.
pub(crate) struct RollbackTimer {
    length_ms: u64,
    window: Mutex<RollbackWindow>,
    saved: SavedMessage<RollbackWindow>,
}

impl RollbackTimer {
    pub(crate) fn open(
        config: &NodeConfig,
        deps: &NodeDeps,
        boot_counter: u64,
        length_ms: u64,
    ) -> Result<Self, StorageError> {
        let path = config.data_dir.join("rollback-window");
        let saved = SavedMessage::<RollbackWindow>::open(Arc::clone(&deps.disk), path, MAGIC)?;
        // A start that is missing from the file may have been a downgrade.
        let resumed = saved.get().filter(|window| window.boot_counter + 1 == boot_counter);
        let window = RollbackWindow { boot_counter, ..resumed.unwrap_or_default() };
        Ok(Self { length_ms, window: Mutex::new(window), saved })
    }

    /// Counts `time` towards `level`, which is 0 if the feature level cannot rise.
    pub(crate) fn advance(&self, level: u32, time: Duration) {
        let mut window = self.window.lock();
        let time_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        window.elapsed_ms = match level != 0 && level == window.level {
            true => window.elapsed_ms.saturating_add(time_ms),
            false => 0,
        };
        window.level = level;
    }

    /// Returns the time until the window ends; `None` if none is open.
    pub(crate) fn remaining_ms(&self) -> Option<u64> {
        let window = self.window.lock();
        (window.level != 0).then(|| self.length_ms.saturating_sub(window.elapsed_ms))
    }

    /// Returns the window if it has changed enough to be saved.
    pub(crate) fn unsaved(&self) -> Option<RollbackWindow> {
        let step_ms = (self.length_ms / SAVES_PER_WINDOW).max(1_000);
        let progress = |it: RollbackWindow| {
            (it.level != 0).then_some((it.level, it.boot_counter, it.elapsed_ms / step_ms))
        };
        let window = *self.window.lock();
        (progress(window) != self.saved.get().and_then(progress)).then_some(window)
    }

    pub(crate) fn save(&self, window: RollbackWindow) -> Result<(), StorageError> {
        self.saved.save(window)
    }
}
