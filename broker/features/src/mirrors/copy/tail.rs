//! Reads the last records of a copy, which are compared with the source before copying resumes.
//!
//! They come from the log and not from memory, so every leader has them, whichever version wrote them.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use bytes::Bytes;
use highwater_storage::StoredEntry;
use highwater_wire::batch::{BatchError, BatchHeader, BatchView, RecordView};
use tokio::sync::oneshot;

use super::host::Host;
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Source, Visibility};

/// Batches before the last one are included up to this total, because the source sends them again.
const TAIL_BYTES_MAX: usize = 4 << 10;
pub(super) const TAIL_RECORDS_MAX: usize = 256;
/// The most batches to search backwards for one that has records.
const TAIL_BATCHES_MAX: usize = 4_096;

/// Identifies a record whatever its batch, which compaction and quotas change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Digest {
    pub(super) offset: u64,
    /// The hash of the timestamp, key, value and headers.
    pub(super) contents: u64,
    /// The hash of the key, if there is one.
    pub(super) key: Option<u64>,
    pub(super) is_tombstone: bool,
}

impl Digest {
    pub(super) fn of(record: &RecordView) -> Self {
        let RecordView { offset, timestamp_ms, key, value, headers } = record;
        Self {
            offset: offset.cast_unsigned(),
            contents: hash((timestamp_ms, key, value, headers)),
            key: key.as_ref().map(hash),
            is_tombstone: value.is_none(),
        }
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// All records of a copy from one offset to its end.
#[derive(Clone, Debug)]
pub struct Tail {
    pub(super) from: u64,
    pub(super) records: VecDeque<Digest>,
    /// Below this offset, local compaction may have removed records that the source still has.
    pub(super) compacted_end: u64,
}

impl Tail {
    /// Decodes the consecutive `batches` that end a log, and ignores their records below `from`.
    pub fn new(from: u64, batches: &[Bytes], compacted_end: u64) -> Result<Self, BatchError> {
        let mut tail = Self { from, records: VecDeque::new(), compacted_end };
        for batch in batches {
            for record in BatchView::parse_verified(batch.clone())?.records()? {
                let digest = Digest::of(&record?);
                if digest.offset >= from {
                    tail.records.push_back(digest);
                }
                if tail.records.len() > TAIL_RECORDS_MAX {
                    tail.records.pop_front();
                    tail.from = tail.records[0].offset;
                }
            }
        }
        Ok(tail)
    }

    /// Reads a tail within `offsets`, once the log is committed up to their end. Returns `None` if
    /// it ends elsewhere, because a write has failed.
    pub(super) async fn read(
        host: &dyn Host,
        mirror: &str,
        handle: &PartitionHandle,
        offsets: Range<u64>,
    ) -> Result<Option<Self>, BrokerError> {
        debug_assert!(offsets.end > 0, "an empty log has no tail");
        if handle.high_watermark() != offsets.end {
            if handle.mirror_position().await?.log_end_offset != offsets.end {
                return Ok(None);
            }
            handle.wait_visible(offsets.end - 1, Source::Leader, Visibility::Uncommitted).await?;
        }
        let start = offsets.start.max(handle.log_start_offset()).min(offsets.end);
        let (from, batches) = last_batches(handle, start..offsets.end).await?;
        let compacted_end = handle.compacted_end_offset();
        let (sender, mut decoded) = oneshot::channel();
        let decode = move || _ = sender.send(Self::new(from, &batches, compacted_end));
        host.run_decoding(mirror, handle, Box::new(decode)).await?;
        Ok(Some(decoded.try_recv().expect("the work has completed")?))
    }
}

/// Returns the last batches with records in `offsets`, and the offset from which there are no others.
async fn last_batches(
    handle: &PartitionHandle,
    offsets: Range<u64>,
) -> Result<(u64, Vec<Bytes>), BrokerError> {
    let (mut from, mut batches, mut bytes) = (offsets.end, Vec::new(), 0);
    for _ in 0..TAIL_BATCHES_MAX {
        // Only the last batch is worth a download.
        let has_last = !batches.is_empty();
        if from == offsets.start || (has_last && handle.replica_view().is_remote(from - 1)) {
            break;
        }
        let Some(entry) = last_batch(handle, offsets.start..from).await? else { break };
        let is_gap = BatchHeader::read(&entry.payload)?.record_count == 0;
        if has_last && (is_gap || bytes + entry.payload.len() > TAIL_BYTES_MAX) {
            break;
        }
        from = entry.base_offset.max(offsets.start);
        if !is_gap {
            bytes += entry.payload.len();
            batches.push(entry.payload);
        }
    }
    batches.reverse();
    Ok((from, batches))
}

/// Returns the last batch with any of `offsets`. Compaction removes whole batches, and a log can
/// only be read forward, so this bisects if the last offset is not in a batch.
async fn last_batch(
    handle: &PartitionHandle,
    offsets: Range<u64>,
) -> Result<Option<StoredEntry>, BrokerError> {
    let (mut unknown, mut probe, mut last) = (offsets.clone(), offsets.end - 1, None);
    while !unknown.is_empty() {
        match next_batch(handle, probe).await?.filter(|it| it.base_offset < offsets.end) {
            Some(entry) => (unknown.start, last) = (entry.end_offset(), Some(entry)),
            None => unknown.end = probe,
        }
        probe = unknown.start.midpoint(unknown.end);
    }
    Ok(last)
}

/// Returns the first batch that ends after `offset`, from either tier.
async fn next_batch(
    handle: &PartitionHandle,
    mut offset: u64,
) -> Result<Option<StoredEntry>, BrokerError> {
    loop {
        match handle.read_visible(offset, 1, Source::Leader, Visibility::Uncommitted) {
            Ok(read) if read.entries.is_empty() && read.next_offset > offset => {
                offset = read.next_offset;
            }
            Ok(read) => return Ok(read.entries.into_iter().next()),
            Err(BrokerError::NotCached { offset }) => handle.download(offset).await?,
            Err(error) => return Err(error),
        }
    }
}
