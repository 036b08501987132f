//! Repeats a write with the space of the disk reserve.

use highwater_storage::{DiskReserve, StorageError};

/// Runs `write`, and if the disk is full, releases the reserve of `owner` and retries once. `write`
/// must be safe to repeat after a failure.
#[inline]
pub(crate) fn retry_with_reserve<Owner: AsRef<DiskReserve>, T>(
    owner: &mut Owner,
    mut write: impl FnMut(&mut Owner) -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    match write(owner) {
        Err(error) if error.is_disk_full() => {
            if Owner::as_ref(owner).release() {
                tracing::warn!(%error, "the disk is full; publishing is paused until space is freed");
            }
            // Retry even if another writer has just released the reserve.
            write(owner)
        }
        outcome => outcome,
    }
}
