//! Finds records by their timestamps.

use highwater_storage::StoredEntry;
use highwater_wire::batch::{BatchError, BatchHeader};

use super::core::ReplicaView;
use super::handle::PartitionHandle;
use super::state::visibility::Visibility;
use crate::budget::BatchKey;
use crate::env::Tasks;
use crate::error::BrokerError;

/// The decompression queue of all timestamp lookups. Queues are normally named by topic, but
/// replicas do not know theirs. No topic has this name.
const QUEUE: &str = "";

impl PartitionHandle {
    /// Returns the offset and timestamp of the first record at or after `timestamp_ms`, if any.
    /// Confirms leadership first.
    pub async fn record_at(
        &self,
        timestamp_ms: i64,
        visibility: Visibility,
    ) -> Result<Option<(u64, i64)>, BrokerError> {
        self.find_time(timestamp_ms, visibility, &self.acknowledged_view().await?).await
    }

    /// Returns the offset and timestamp of the record with the largest timestamp.
    pub async fn newest_record(
        &self,
        visibility: Visibility,
    ) -> Result<Option<(u64, i64)>, BrokerError> {
        let view = self.acknowledged_view().await?;
        // A lookup that ends in the remote part costs a download, so start at its newest record.
        let remote_max = self.remote_timestamp_max().await?;
        let starts = remote_max.map_or(Vec::new(), |max| vec![max.saturating_add(1), max]);
        let mut first = None;
        for timestamp_ms in starts.into_iter().chain([i64::MIN]) {
            if first.is_none() {
                first = self.find_time(timestamp_ms, visibility, &view).await?;
            }
        }
        let Some(mut found) = first else { return Ok(None) };
        // Binary search: some record has a timestamp of at least `low`, and none exceeds `high`.
        // The index makes each of the roughly 60 lookups fast.
        let (mut low, mut high) = (found.1.max(0), i64::MAX);
        while low < high {
            let middle = low + (high - low) / 2 + 1;
            match self.find_time(middle, visibility, &view).await? {
                Some(later) => (found, low) = (later, later.1.max(middle)),
                None => high = middle - 1,
            }
        }
        Ok(Some(found))
    }

    pub(super) async fn find_time(
        &self,
        timestamp_ms: i64,
        visibility: Visibility,
        view: &ReplicaView,
    ) -> Result<Option<(u64, i64)>, BrokerError> {
        // Records below the log start offset may still be on disk, but must not be returned.
        let start = view.log_start_offset;
        let mut from = start;
        while let Some(entry) = self.batch_at_time(timestamp_ms, from, visibility, view).await? {
            from = entry.end_offset();
            let found = first_in_batch(self, entry, timestamp_ms, start).await?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Like `PartitionReader::batch_at_time`, for the remote part and then the local one.
    async fn batch_at_time(
        &self,
        timestamp_ms: i64,
        mut from: u64,
        visibility: Visibility,
        view: &ReplicaView,
    ) -> Result<Option<StoredEntry>, BrokerError> {
        let remote_from = |from: u64| {
            let offsets = self.remote_offsets();
            offsets.start.max(from)..offsets.end
        };
        loop {
            let offsets = remote_from(from);
            if !offsets.is_empty() {
                let local_start = offsets.end;
                match Box::pin(self.search_remote(timestamp_ms, offsets, visibility)).await? {
                    (next_offset, None) => from = next_offset.min(local_start),
                    (_, found) => return Ok(found),
                }
                continue;
            }
            let found = self.shared.reader.batch_at_time(timestamp_ms, from, visibility, view);
            // If the local start has advanced meanwhile, the lookup may have missed segments.
            if remote_from(from).is_empty() {
                return found.map_err(|error| self.read_error(error));
            }
        }
    }
}

/// Returns the offset and timestamp of the batch's first record whose offset is at least `start`
/// and whose timestamp is at least `timestamp_ms`.
async fn first_in_batch(
    handle: &PartitionHandle,
    entry: StoredEntry,
    timestamp_ms: i64,
    start: u64,
) -> Result<Option<(u64, i64)>, BrokerError> {
    let internal = |error: BatchError| BrokerError::Internal(error.to_string());
    let key = BatchKey::new(handle.group(), &BatchHeader::read(&entry.payload).map_err(internal)?);
    let decompressor = handle.decompressor();
    let parts = match decompressor.try_parts(QUEUE, key, &entry.payload)? {
        Some(parts) => parts,
        None => {
            let tasks = Tasks::new(tokio::runtime::Handle::current());
            decompressor.parts(&tasks, QUEUE, key, entry.payload).await?
        }
    };
    let retained = |offset: i64| u64::try_from(offset).ok().filter(|offset| *offset >= start);
    for part in parts.iter() {
        if part.max_timestamp_ms() < timestamp_ms || retained(part.last_offset()).is_none() {
            continue;
        }
        for record in part.records().map_err(internal)? {
            let record = record.map_err(internal)?;
            if record.timestamp_ms >= timestamp_ms
                && let Some(offset) = retained(record.offset)
            {
                return Ok(Some((offset, record.timestamp_ms)));
            }
        }
    }
    Ok(None)
}
