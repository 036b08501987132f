//! Reads a partition's records by offset. A small cache lets many workers share a batch that was
//! verified and decompressed once.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::batch::{self, BatchError, BatchHeader, BatchView, Compression, RecordView};
use highwater_wire::dead_letter::is_redriven_copy;

use super::machine::Missing;
use crate::budget::{BatchKey, PART_BYTES_MAX, Parts};
use crate::env::Tasks;
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Source, Visibility};

/// The size of a sequential read from the log. Other reads take one batch.
const READ_BYTES: u64 = 128 << 10;
/// The cache exceeds this size only by the batch in use and by one read.
const CACHE_BYTES_MAX: usize = 1 << 20;

/// A stored batch, or a range of offsets without one.
#[derive(Debug, Default)]
struct Span {
    start: u64,
    batch: Option<Bytes>,
    /// Whether its events were lost to damage.
    is_loss: bool,
    parts: Option<Parts>,
    /// The index and the records of the part that was decoded last.
    decoded: Option<(usize, Vec<RecordView>)>,
}

impl Span {
    fn memory_bytes(&self) -> usize {
        let parts = self.parts.iter().flat_map(|parts| parts.iter());
        let decoded = self.decoded.as_ref().map_or(0, |(_, records)| size_of_val(&records[..]));
        let stored = self.batch.as_ref().map_or(0, Bytes::len);
        size_of::<Self>() + decoded + stored.max(parts.map(|part| part.decompressed_bytes()).sum())
    }
}

/// Where a sparse reader is in one part of a batch.
#[derive(Debug)]
struct Cursor {
    /// The offsets that `rest` can still reach.
    offsets: Range<u64>,
    rest: batch::Records,
    record: Option<RecordView>,
}

/// The records from a requested offset up to `end`. Other offsets before `end` have no record.
pub(super) struct Records<'a> {
    pub(super) records: &'a [RecordView],
    pub(super) end: u64,
    pub(super) missing: Missing,
}

/// Reads one partition on its leader. [`Self::batch`] and [`Self::records`] do not wait for the
/// remote store, and fail with `NotCached`.
#[derive(Debug)]
pub(super) struct Reader {
    handle: PartitionHandle,
    topic: String,
    tasks: Tasks,
    visibility: Visibility,
    /// By end offset.
    cache: BTreeMap<u64, Span>,
    cache_bytes: usize,
    /// Whether it decodes only the requested records, because a filter rejects those between them.
    is_sparse: bool,
    cursor: Option<Cursor>,
    /// Where the last read from the log ended, and the highest such offset.
    last_read_end: u64,
    highest_read_end: u64,
    /// When the cache was first seen unused since its last use.
    idle_since: Option<Duration>,
}

/// Returns a stored record's offset, which is never negative.
pub(super) fn offset_of(record: &RecordView) -> u64 {
    record.offset.cast_unsigned()
}

pub(super) fn unreadable(offset: u64, error: &BatchError) -> BrokerError {
    BrokerError::Internal(format!("the event at offset {offset} cannot be read: {error}"))
}

impl Reader {
    /// Creates a reader that sees all records, as is right for messages that were delivered.
    pub(super) fn new(handle: PartitionHandle, topic: String, tasks: Tasks) -> Self {
        Self {
            handle,
            topic,
            tasks,
            visibility: Visibility::Uncommitted,
            cache: BTreeMap::new(),
            cache_bytes: 0,
            is_sparse: false,
            cursor: None,
            last_read_end: 0,
            highest_read_end: 0,
            idle_since: None,
        }
    }

    pub(super) fn set_visibility(&mut self, visibility: Visibility) {
        if std::mem::replace(&mut self.visibility, visibility) != visibility {
            self.clear();
        }
    }

    pub(super) fn is_sparse(&self) -> bool {
        self.is_sparse
    }

    pub(super) fn set_sparse(&mut self, is_sparse: bool) {
        self.is_sparse = is_sparse;
    }

    /// Returns the offset below which compaction may have removed records.
    pub(super) fn compacted_end(&self) -> u64 {
        self.handle.compacted_end_offset()
    }

    /// Describes the offsets without a record in the span of `offset`, which was just read.
    pub(super) fn missing(&self, offset: u64) -> Missing {
        let is_lost = self.cached(offset).is_some_and(|end| self.cache[&end].is_loss);
        Missing { is_lost, compacted_end: self.handle.cleaned_offset() }
    }

    fn clear(&mut self) {
        (self.cache, self.cache_bytes, self.cursor) = (BTreeMap::new(), 0, None);
    }

    /// Drops the cache if it was unused for `idle`. Returns when to check again, if at all.
    pub(super) fn drop_cache_if_idle(&mut self, now: Duration, idle: Duration) -> Option<Duration> {
        let due = *self.idle_since.get_or_insert(now) + idle;
        if due <= now {
            self.clear();
        }
        (!self.cache.is_empty() || self.cursor.is_some()).then_some(due)
    }

    /// Returns the end of the batch or gap that contains `offset`, and the batch. Returns `None` if
    /// the offset is not readable yet.
    pub(super) fn batch(
        &mut self,
        offset: u64,
    ) -> Result<Option<(u64, Option<Bytes>)>, BrokerError> {
        Ok(self.find(offset)?.map(|end| (end, self.cache[&end].batch.clone())))
    }

    /// Returns at least the record at `offset`, if it has one, or `None` if it is not readable yet.
    pub(super) async fn records(
        &mut self,
        offset: u64,
    ) -> Result<Option<Records<'_>>, BrokerError> {
        if self.is_sparse && self.cached(offset).is_none() {
            // Each message of a response may cost a read of its own.
            tokio::task::yield_now().await;
        }
        let Some(key) = self.find(offset)? else { return Ok(None) };
        let missing = self.missing(offset);
        if let Span { batch: Some(batch), parts: None, .. } = &self.cache[&key] {
            let parts = self.split(batch.clone()).await?;
            self.update(key, |span| span.parts = Some(parts));
        }
        let span = &self.cache[&key];
        let parts = span.parts.as_deref().unwrap_or_default();
        let index = parts.partition_point(|part| part.last_offset().cast_unsigned() < offset);
        let Some(part) = parts.get(index) else {
            return Ok(Some(Records { records: &[], end: key, missing }));
        };
        let end = part.last_offset().cast_unsigned() + 1;
        let unreadable = |error| unreadable(offset, &error);
        if self.is_sparse {
            let mut rest = match self
                .cursor
                .take()
                .filter(|it| it.offsets.contains(&offset) && it.offsets.end == end)
            {
                Some(cursor) => cursor.rest,
                None => part.records().map_err(unreadable)?,
            };
            let record = rest.next_where(|it| it.offset.cast_unsigned() >= offset);
            let record = record.transpose().map_err(unreadable)?;
            let next = record.as_ref().map_or(end, |it| offset_of(it) + 1);
            let cursor = self.cursor.insert(Cursor { offsets: next..end, rest, record });
            return Ok(Some(Records { records: cursor.record.as_slice(), end: next, missing }));
        }
        if span.decoded.as_ref().is_none_or(|(decoded, _)| *decoded != index) {
            let records = part.records().and_then(Iterator::collect).map_err(unreadable)?;
            self.update(key, |span| span.decoded = Some((index, records)));
        }
        let records = self.cache[&key].decoded.as_ref().map_or(&[][..], |(_, records)| records);
        let first = records.partition_point(|record| offset_of(record) < offset);
        Ok(Some(Records { records: &records[first..], end, missing }))
    }

    /// Like [`Self::records`], but waits for the remote store.
    pub(super) async fn downloaded_records(
        &mut self,
        offset: u64,
    ) -> Result<Option<Records<'_>>, BrokerError> {
        while matches!(self.find(offset), Err(BrokerError::NotCached { .. })) {
            self.handle.download(offset).await?;
        }
        self.records(offset).await
    }

    /// Returns the record at `offset`, unless retention or compaction has deleted it.
    pub(super) async fn record(&mut self, offset: u64) -> Result<Option<RecordView>, BrokerError> {
        match self.downloaded_records(offset).await {
            Ok(found) => {
                let first = found.and_then(|found| found.records.first());
                Ok(first.filter(|record| offset_of(record) == offset).cloned())
            }
            Err(BrokerError::OffsetOutOfRange { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Splits a batch that was read from the log, which has verified its checksum.
    pub(super) async fn split(&self, batch: Bytes) -> Result<Parts, BrokerError> {
        let header = BatchHeader::read(&batch)?;
        if matches!(header.compression(), Ok(Compression::None)) {
            let parts = BatchView::parse_verified(batch)
                .and_then(|it| it.split(PART_BYTES_MAX, usize::MAX));
            return Ok(parts
                .map_err(|error| unreadable(header.base_offset.cast_unsigned(), &error))?
                .into());
        }
        let key = BatchKey::new(self.handle.group(), &header);
        let decompressor = self.handle.decompressor();
        match decompressor.try_parts(&self.topic, key, &batch)? {
            Some(parts) => Ok(parts),
            None => decompressor.parts(&self.tasks, &self.topic, key, batch).await,
        }
    }

    /// Caches the span that contains `offset`, and returns its key.
    fn find(&mut self, offset: u64) -> Result<Option<u64>, BrokerError> {
        self.idle_since = None;
        if let Some(end) = self.cached(offset) {
            return Ok(Some(end));
        }
        // With order by key, the ready messages are scattered over more than the cache holds.
        // Reading ahead of each would verify batches that are evicted before they are needed.
        let is_scattered = offset < self.highest_read_end && offset != self.last_read_end;
        let bytes_max = if is_scattered { 1 } else { READ_BYTES };
        let read = self.handle.read_visible(offset, bytes_max, Source::Leader, self.visibility)?;
        self.last_read_end = read.next_offset;
        self.highest_read_end = self.highest_read_end.max(read.next_offset);
        self.evict(None);
        let mut start = offset;
        for entry in read.entries {
            let end = entry.end_offset();
            self.insert(entry.base_offset, Span { start, ..Span::default() });
            let is_loss = batch::is_loss(&entry.payload);
            // A group's redrive repeats an event that the queue has had already.
            let batch = (!is_loss && !is_redriven_copy(&entry.payload)).then_some(entry.payload);
            self.insert(end, Span { start: entry.base_offset, batch, is_loss, ..Span::default() });
            start = end;
        }
        self.insert(read.next_offset, Span { start, ..Span::default() });
        Ok(self.cached(offset))
    }

    fn cached(&self, offset: u64) -> Option<u64> {
        let (end, span) = self.cache.range((Excluded(offset), Unbounded)).next()?;
        (span.start <= offset).then_some(*end)
    }

    /// Adds a span, in place of any that it overlaps.
    fn insert(&mut self, end: u64, span: Span) {
        if span.start >= end {
            return;
        }
        for (_, old) in self.cache.extract_if(span.start + 1..=end, |_, _| true) {
            self.cache_bytes -= old.memory_bytes();
        }
        self.cache_bytes += span.memory_bytes();
        self.cache.insert(end, span);
    }

    fn update(&mut self, key: u64, change: impl FnOnce(&mut Span)) {
        if let Some(span) = self.cache.get_mut(&key) {
            self.cache_bytes -= span.memory_bytes();
            change(span);
            self.cache_bytes += span.memory_bytes();
        }
        self.evict(Some(key));
    }

    /// Evicts the lowest offsets, which were usually delivered first.
    fn evict(&mut self, keep: Option<u64>) {
        while self.cache_bytes > CACHE_BYTES_MAX
            && let Some(key) = self.cache.keys().copied().find(|key| Some(*key) != keep)
        {
            self.cache_bytes -= self.cache.remove(&key).map_or(0, |span| span.memory_bytes());
        }
    }
}
