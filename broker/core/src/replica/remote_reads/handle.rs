//! The methods of a partition's handle that reach below its local start offset.

use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use highwater_remote::StoreError;
use highwater_remote::format::{Block, ListedObject, Manifest, ObjectIndex};
use highwater_storage::StoredEntry;

use super::range::ReadRequest;
use super::remote_log::LOOKUP_WAIT_MAX;
use super::{Downloader, RemoteLog};
use crate::error::BrokerError;
use crate::replica::core::ReplicaView;
use crate::replica::epochs::EpochEnd;
use crate::replica::handle::PartitionHandle;
use crate::replica::state::marker_entry::is_marker;
use crate::replica::state::visibility::{Visibility, Visible};

/// Completes when a read that failed with `NotCached` is worth repeating, or fails within seconds
/// with `RemoteUnavailable`. Dropping it does not cancel the download.
pub type Download = BoxFuture<'static, Result<(), BrokerError>>;

impl ReplicaView {
    /// Returns the retained offsets that only the remote store holds.
    #[inline]
    pub fn remote_offsets(&self) -> Range<u64> {
        self.log_start_offset..self.local_start_offset
    }

    /// Whether a read at `offset` needs the remote store.
    #[inline]
    pub fn is_remote(&self, offset: u64) -> bool {
        self.remote_offsets().contains(&offset)
    }
}

impl PartitionHandle {
    /// Gives the replica access to the store, unless it has that already.
    pub(crate) fn attach_downloader(&self, downloader: &Arc<Downloader>) {
        self.shared.remote_log.get_or_init(|| RemoteLog::new(Arc::clone(downloader), &self.shared));
    }

    fn remote_log(&self) -> Result<&RemoteLog, BrokerError> {
        self.shared.remote_log.get().ok_or_else(|| BrokerError::RemoteUnavailable {
            why: format!("remote.url is not set on node {}", self.shared.node),
        })
    }

    /// Like [`ReplicaView::remote_offsets`], but never behind the removal of local segments.
    pub(in crate::replica) fn remote_offsets(&self) -> Range<u64> {
        self.log_start_offset()..self.remote_pointer().map_or(0, |it| it.local_start_offset)
    }

    /// Downloads the committed manifest, if there is one.
    pub async fn manifest(&self) -> Result<Option<Arc<Manifest>>, BrokerError> {
        if self.remote_pointer().is_none() {
            return Ok(None);
        }
        let log = self.remote_log()?;
        log.within(LOOKUP_WAIT_MAX, log.current_manifest()).await.map(Some).map_err(unavailable)
    }

    /// Describes the last object that a reader found missing or corrupt, until the same records are
    /// read successfully or deleted.
    pub fn remote_damage(&self) -> Option<String> {
        self.shared.remote_log.get()?.damage()
    }

    /// Returns the offset at which that reader failed.
    pub fn remote_damaged_offset(&self) -> Option<u64> {
        self.shared.remote_log.get()?.damaged_offset()
    }

    /// Withdraws the report of damage at `offset`, whose object has proved to be intact.
    pub fn forget_remote_damage(&self, offset: u64) {
        if let Some(log) = self.shared.remote_log.get() {
            log.forget_damage(offset);
        }
    }

    /// Starts to download the records at the offset of a `NotCached` error.
    pub fn download(&self, offset: u64) -> Download {
        let flight = self.remote_log().map(|log| log.demand(offset));
        Box::pin(async move { flight?.outcome().await.map_err(unavailable) })
    }

    /// Reads from the cache, at a remote offset.
    #[cold]
    pub(in crate::replica) fn read_remote(
        &self,
        from: u64,
        bytes_max: u64,
        visibility: Visibility,
        view: &ReplicaView,
    ) -> Result<Visible, BrokerError> {
        if !view.is_leader {
            // Otherwise every replica would download and cache the same objects.
            return Err(self.not_leader(view));
        }
        let log = self.shared.remote_log.get().ok_or(BrokerError::NotCached { offset: from })?;
        log.read(ReadRequest { from, bytes_max, visibility, view })
    }

    /// Returns the index of the first object with any of `offsets` that `is_wanted` accepts.
    async fn find_index(
        &self,
        offsets: Range<u64>,
        is_wanted: impl FnMut(ListedObject) -> bool,
    ) -> Result<Option<Arc<ObjectIndex>>, BrokerError> {
        if offsets.is_empty() {
            return Ok(None);
        }
        let log = self.remote_log()?;
        let find = async {
            match log.find_object(offsets, is_wanted).await? {
                Some(object) => log.index(object).outcome().await.map(Some),
                None => Ok(None),
            }
        };
        Box::pin(log.within(LOOKUP_WAIT_MAX, find)).await.map_err(unavailable)
    }

    /// Searches one block of the remote `offsets` for a visible batch whose maximum timestamp is at
    /// least `timestamp_ms`. Returns the offset at which to continue, and the batch if it found one.
    pub(in crate::replica) async fn search_remote(
        &self,
        timestamp_ms: i64,
        offsets: Range<u64>,
        visibility: Visibility,
    ) -> Result<(u64, Option<StoredEntry>), BrokerError> {
        let index = self.find_index(offsets.clone(), |it| it.max_timestamp_ms >= timestamp_ms);
        let Some(index) = index.await? else { return Ok((offsets.end, None)) };
        let may_match =
            |it: &&Block| it.offsets.end > offsets.start && it.max_timestamp_ms >= timestamp_ms;
        let Some(block) = index.blocks.iter().find(may_match) else {
            return Ok((index.blocks.last().map_or(offsets.end, |it| it.offsets.end), None));
        };
        let from = block.offsets.start.max(offsets.start);
        let view = self.replica_view();
        if from < view.log_start_offset || from >= offsets.end {
            return Ok((from, None));
        }
        // A read of the block's size reaches at least the block's end.
        let read = self.read_remote(from, block.bytes.end - block.bytes.start, visibility, &view);
        let entries = match read {
            Err(BrokerError::NotCached { offset }) => {
                return self.download(offset).await.map(|()| (from, None));
            }
            read => read?.entries,
        };
        let is_match =
            |it: &StoredEntry| !is_marker(&it.meta) && it.meta.max_timestamp_ms >= timestamp_ms;
        let found = entries.into_iter().find(is_match);
        Ok((found.as_ref().map_or(block.offsets.end, StoredEntry::end_offset), found))
    }

    /// Returns an upper bound on the timestamps of the remote records, if there are any.
    pub(in crate::replica) async fn remote_timestamp_max(
        &self,
    ) -> Result<Option<i64>, BrokerError> {
        let mut max: Option<i64> = None;
        let include = |object: ListedObject| {
            max = max.max(Some(object.max_timestamp_ms));
            false
        };
        self.find_index(self.remote_offsets(), include).await?;
        Ok(max)
    }

    /// Corrects a result of [`Self::epoch_end`], which reports that every epoch before the local
    /// segments ends where they begin.
    pub async fn remote_epoch_end(&self, local: EpochEnd) -> Result<EpochEnd, BrokerError> {
        let epoch = local.leader_epoch;
        if self.shared.reader.log.start().prev_term <= epoch {
            return Ok(local);
        }
        let offsets = self.remote_offsets();
        let index = self.find_index(offsets, |it| it.last_epoch > epoch).await?;
        let later =
            index.and_then(|index| index.epochs.iter().copied().find(|it| it.leader_epoch > epoch));
        let end_offset = later.map_or(u64::MAX, |it| it.base_offset).min(local.end_offset);
        Ok(EpochEnd { end_offset, ..local })
    }

    /// Like [`Self::epoch_before`], but also exact for a remote record.
    pub async fn remote_epoch_before(&self, offset: u64) -> Result<u64, BrokerError> {
        let local = self.epoch_before(offset);
        let Some(last) = offset.checked_sub(1).filter(|it| self.replica_view().is_remote(*it))
        else {
            return Ok(local);
        };
        Ok(self.find_index(last..offset, |_| true).await?.map_or(local, |it| it.epoch_at(last)))
    }
}

fn unavailable(error: StoreError) -> BrokerError {
    BrokerError::RemoteUnavailable { why: error.to_string() }
}
