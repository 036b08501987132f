//! Keeps an empty file in the data directory while authorization is on, so that a node whose metadata
//! cannot be read still knows that it must not serve clients (ADR 29).

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{Disk, StorageError};
use highwater_wire::v1::AuthState;

use crate::cluster::node::Node;

const FILE_NAME: &str = "authorization-on";
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) fn exists(disk: &dyn Disk, data_dir: &Path) -> Result<bool, StorageError> {
    let path = data_dir.join(FILE_NAME);
    disk.try_exists(&path).map_err(|source| StorageError::Io { operation: "read", path, source })
}

/// Durably creates or removes the file. Safe to repeat.
pub(crate) fn store(disk: &dyn Disk, data_dir: &Path, is_on: bool) -> io::Result<()> {
    let path = data_dir.join(FILE_NAME);
    match (is_on, disk.try_exists(&path)?) {
        (true, false) => disk.create(&path, 0).map(drop)?,
        (false, true) => disk.remove_file(&path)?,
        _ => {}
    }
    disk.sync_dir(data_dir)
}

impl Node {
    /// Keeps the file in step with the metadata, until the node stops.
    pub(crate) async fn authorization_marker_loop(self) {
        let mut views = self.watch_shared_view();
        let mut is_marked = self.inner.confirmation.had_authorization;
        loop {
            // In this order, so that the view covers the confirmation.
            let is_confirmed = self.is_metadata_confirmed() && !self.has_abandoned_metadata();
            let is_on = views.borrow_and_update().access.state() == AuthState::On;
            if is_on != is_marked && (is_on || is_confirmed) {
                let inner = Arc::clone(&self.inner);
                let work = move || store(&*inner.deps.disk, &inner.config.data_dir, is_on);
                match self.run_blocking(work).await {
                    Ok(()) => is_marked = is_on,
                    Err(error) => tracing::warn!(%error, "cannot update {FILE_NAME}; retrying"),
                }
            }
            tokio::select! {
                changed = views.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RETRY_INTERVAL), if is_on != is_marked => {}
                () = self.inner.cancel.cancelled() => return,
            }
        }
    }
}
