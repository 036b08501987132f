//! Checks that the log has everything in the store, before a leader changes anything there.
//!
//! A log that went back in time still owns its objects, and would sweep the newer ones as the
//! orphans of an earlier leader. They may be the only copy of acknowledged events.

use std::sync::Arc;

use highwater_remote::format::{Kind, ListedObject, Name};
use highwater_remote::inventory;
use highwater_wire::epochs::may_span_recovery;

use super::Uploader;
use crate::tiering::{TieringError, local_log};

/// The most manifests after the committed one that are compared. Each leader leaves at most a few.
const LATER_MANIFESTS_MAX: usize = 16;
/// How long after a take-over the former owner may still have uploaded new records.
const HAND_OVER_MS: i64 = 2_000;

impl Uploader {
    /// Fails while the store has records that the log lacks, and that no operator has given up.
    pub(super) async fn check_history(&self) -> Result<(), TieringError> {
        let pointer = self.handle.remote_pointer().unwrap_or_default();
        let from = pointer.end_offset.max(self.handle.log_start_offset());
        let end = match self.find_other_history(pointer.manifest, from).await? {
            Some(end) => match self.host.check_owner().await {
                // The owner's history is none of a copy's business.
                Err(TieringError::NotOwner) => None,
                checked => checked.map(|()| Some(end))?,
            },
            None => None,
        };
        self.handle.report_store_conflict(self.leader_epoch, end.map(|_| from));
        let Some(end) = end else { return Ok(()) };
        Err(TieringError::Blocked(format!(
            "the object store has events at offsets {from} to {} that the partition lacks, as after \
             a disk was restored, so nothing is uploaded or deleted; 'broker-cli cluster recover \
             --all --prefer-uploads' continues from them, and --abandon-uploads gives them up",
            end - 1
        )))
    }

    /// Returns the end of a manifest after `committed` that has other records from offset `from` on.
    async fn find_other_history(
        &self,
        committed: Name,
        from: u64,
    ) -> Result<Option<u64>, TieringError> {
        let slots = Arc::clone(&self.slots);
        let _slot = slots.manifests.acquire().await;
        let listing = self.directory.list().await?.into_iter().rev();
        let later = listing.filter(|(name, kind)| {
            *kind == Kind::Manifest
                && name.generation >= committed.generation
                && *name != committed
                && name.random != self.writer_id
                // A recovery has compared the log with what was written before it.
                && !may_span_recovery(name.leader_epoch(), self.leader_epoch)
        });
        let tenure = self.host.tenure();
        let is_taken_over = |object: &ListedObject| {
            tenure.handovers > 0
                && object.last_append_time_ms <= tenure.handed_over_ms.saturating_add(HAND_OVER_MS)
        };
        for (name, _) in later.take(LATER_MANIFESTS_MAX) {
            let last = match self.read_manifest(name).await {
                Err(error) if error.is_data_loss() => None,
                read => read?.objects.pop(),
            };
            if let Some(last) = last.filter(|it| it.end_offset > from && !is_taken_over(it))
                && !self.has_records_of(last).await?
            {
                return Ok(Some(last.end_offset));
            }
        }
        Ok(None)
    }

    /// Compares an object's last batch. As in Raft, logs that agree there agree before it.
    async fn has_records_of(&self, object: ListedObject) -> Result<bool, TieringError> {
        let (handle, offset) = (self.handle.clone(), object.end_offset - 1);
        let own = self.blocking(move || local_log::entry_at(&handle, offset)).await??;
        let Some(own) = own.filter(|entry| entry.meta.term == object.last_epoch) else {
            return Ok(false);
        };
        // Two copies of a log reuse offsets and epochs, but not their times of appending.
        if (own.end_offset(), own.meta.append_time_ms)
            == (object.end_offset, object.last_append_time_ms)
        {
            return Ok(true);
        }
        let (store, path) = (&*self.directory.store, &self.directory.path);
        let stored = inventory::batch_at(store, path, &object, offset).await?;
        Ok(stored.is_some_and(|(batch, _)| batch == own.payload))
    }
}
