//! Keeps records local unless the store still has them, and rebuilds objects from the local log.
//!
//! Days can pass between an upload and the expiry of its local copy. An object that was lost
//! meanwhile is harmless until that copy is deleted.

use bytes::Bytes;
use highwater_remote::ErrorKind;
use highwater_remote::format::{Kind, ListedObject, ObjectIndex};
use tokio::sync::SemaphorePermit;

use super::{Slots, Uploader};
use crate::replica::{PartitionHandle, RemotePointer};
use crate::tiering::directory::Directory;
use crate::tiering::policy::Mode;
use crate::tiering::{TieringError, local_log};

/// The most objects that one step looks for, so that uploads do not wait long.
const OBJECTS_PER_STEP_MAX: usize = 16;
/// How many retention checks pass before a failed confirmation, which delays uploads, is repeated.
const PAUSED_CHECKS: u32 = 3;

impl Uploader {
    /// Advances the local start offset towards `to_offset`, past objects that are in the store.
    pub(super) async fn evict(
        &self,
        pointer: RemotePointer,
        to_offset: u64,
    ) -> Result<(), TieringError> {
        self.host.check_owner().await?;
        if !self.confirm_eviction().await {
            return Ok(());
        }
        let objects: Vec<ListedObject> = {
            let _slot = self.slots.manifests.acquire().await;
            let manifest = self.committed_manifest(pointer).await?;
            let from = pointer.local_start_offset.max(self.handle.log_start_offset());
            let local = manifest.objects_from(from).iter();
            let expired = local.take_while(|object| object.end_offset <= to_offset);
            expired.take(OBJECTS_PER_STEP_MAX).copied().collect()
        };
        let Some(local_start_offset) = objects.last().map(|object| object.end_offset) else {
            return Ok(());
        };
        for object in objects {
            if !self.directory.has(&object).await? {
                let _slot = self.slots.reserve_upload().await;
                let handle = self.handle.clone();
                let bytes = self.blocking(move || rebuild(&handle, &object)).await??;
                self.host.check_owner().await?;
                self.directory.put_again(&object, bytes).await?;
            }
        }
        self.commit(Some(pointer), RemotePointer { local_start_offset, ..pointer }).await
    }

    /// Whether the topic still exists, and is tiered. A leader that is cut off may be appending to a
    /// deleted topic, and can keep those events for its successor only while they are local (ADR 133).
    async fn confirm_eviction(&self) -> bool {
        let retry_at = self.progress.lock().retention_pause.as_ref().map(|(at, _)| *at);
        if retry_at.is_some_and(|at| self.host.now() < at) {
            return false;
        }
        let mode = self.host.confirmed_mode().await;
        self.progress.lock().retention_pause = mode.as_ref().err().map(|error| {
            let retry_at = self.host.now() + self.timing.retention_check * PAUSED_CHECKS;
            (retry_at, format!("local retention is paused: {error}"))
        });
        matches!(mode, Ok(Mode::Upload))
    }
}

impl Slots {
    /// Waits until the node may hold another object in memory.
    pub(in crate::tiering) async fn reserve_upload(&self) -> SemaphorePermit<'_> {
        self.uploads.acquire().await.expect("the semaphore is never closed")
    }
}

impl Directory {
    /// Whether the store has `object`, judging by the index at its end.
    async fn has(&self, object: &ListedObject) -> Result<bool, TieringError> {
        let key = self.key(object.name, Kind::Object);
        match self.store.get_range(&key, object.index_range()).await {
            Ok(index) => Ok(ObjectIndex::decode(object, &index).is_ok()),
            Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Corrupt) => {
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Writes the result of [`rebuild`]. The bytes are the original ones, so this needs no commit.
    /// If a sweep has deleted the object meanwhile, it becomes an orphan like any other.
    pub(in crate::tiering) async fn put_again(
        &self,
        object: &ListedObject,
        bytes: Bytes,
    ) -> Result<(), TieringError> {
        assert_eq!(bytes.len() as u64, object.bytes, "a name never gets other contents");
        let key = self.key(object.name, Kind::Object);
        self.store.put(&key, bytes).await?;
        self.metrics.remote_object_repaired();
        tracing::warn!(key, "uploaded an object again that the store had lost or damaged");
        Ok(())
    }
}

/// Encodes `object` again from the local log. Fails unless that reproduces it exactly. Blocks.
pub(in crate::tiering) fn rebuild(
    handle: &PartitionHandle,
    object: &ListedObject,
) -> Result<Bytes, TieringError> {
    let ListedObject { name, base_offset, end_offset, batch_bytes, .. } = *object;
    if base_offset >= handle.local_start_offset() {
        let (built, bytes) =
            local_log::build_object(handle, base_offset..end_offset, batch_bytes, name)?;
        // The index holds the checksum of every block.
        if (built.bytes, built.index_checksum) == (object.bytes, object.index_checksum) {
            return Ok(bytes);
        }
    }
    Err(TieringError::Blocked(format!(
        "the object {name} is missing or damaged, and cannot be rebuilt from the local log; put \
         back a copy, or trim the partition to offset {end_offset}"
    )))
}
