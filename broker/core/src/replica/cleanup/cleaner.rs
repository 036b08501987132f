//! Decides which records and markers a compaction pass keeps.

use std::collections::BTreeSet;

use highwater_storage::StoredEntry;
use highwater_wire::batch::{BatchView, CompactRecord, Compacted, is_loss};

use super::key_map::KeyMap;
use super::pass::PassError;
use crate::replica::state::marker_entry::MarkerEntry;
use crate::replica::state::visibility::transactional_producer;

pub(crate) fn offset_of(entry: &StoredEntry, record: CompactRecord<'_>) -> u64 {
    u64::try_from(record.offset).unwrap_or(entry.base_offset)
}

/// The state of one pass, which gets all entries except aborted batches, in order.
#[derive(Clone)]
pub(crate) struct Cleaner<'a> {
    pub(crate) map: &'a KeyMap,
    /// Records below this offset are deleted, also within a batch.
    pub(crate) start_offset: u64,
    /// Records at or after this offset are kept as they are.
    pub(crate) cleaned_to: u64,
    /// The record just before this offset is always kept, so that a consumer reading to the end
    /// finds one.
    pub(crate) end_offset: u64,
    pub(crate) now_ms: i64,
    /// The delete horizon for tombstones and markers that do not have one yet.
    pub(crate) delete_horizon_ms: i64,
    /// The earliest delete horizon among the tombstones and markers that are kept.
    pub(crate) next_horizon_ms: i64,
    /// The producers with a kept transactional batch since their last marker.
    pub(crate) awaiting_marker: BTreeSet<i64>,
    /// The offset after the last tombstone that has expired, and that no later record supersedes.
    pub(crate) removed_tombstones_end: u64,
}

impl Cleaner<'_> {
    /// Returns what remains of an entry, if anything, and counts the records that are `dropped`.
    pub(crate) fn clean(
        &mut self,
        entry: StoredEntry,
        dropped: &mut u64,
    ) -> Result<Option<StoredEntry>, PassError> {
        if let Some(marker) = MarkerEntry::of(&entry)? {
            return Ok(self.clean_marker(entry, marker));
        }
        let Some(entry) = self.cut_to_start(entry)? else { return Ok(None) };
        let kept = self.clean_batch(entry, dropped)?;
        self.awaiting_marker.extend(kept.as_ref().and_then(transactional_producer));
        Ok(kept)
    }

    /// Keeps a marker while its transaction has records, and then as long as a tombstone. A consumer
    /// that has read those records needs the marker to learn their outcome.
    fn clean_marker(&mut self, mut entry: StoredEntry, marker: MarkerEntry) -> Option<StoredEntry> {
        let has_records = self.awaiting_marker.remove(&marker.marker.producer.id);
        if has_records || entry.base_offset >= self.cleaned_to {
            return Some(entry);
        }
        let horizon_ms = match marker.delete_horizon_ms {
            Some(horizon_ms) if horizon_ms <= self.now_ms => {
                return (entry.end_offset() == self.end_offset).then_some(entry);
            }
            Some(horizon_ms) => horizon_ms,
            None => {
                let delete_horizon_ms = Some(self.delete_horizon_ms);
                let expiring = MarkerEntry { delete_horizon_ms, ..marker };
                entry.payload = expiring.encode_after(&entry.payload);
                self.delete_horizon_ms
            }
        };
        self.next_horizon_ms = self.next_horizon_ms.min(horizon_ms);
        Some(entry)
    }

    /// Returns the batch without its deleted records, or `None` if none remain.
    fn cut_to_start(&self, mut entry: StoredEntry) -> Result<Option<StoredEntry>, PassError> {
        if entry.base_offset >= self.start_offset || is_loss(&entry.payload) {
            return Ok(Some(entry));
        }
        let base_offset = entry.base_offset;
        let failed = |source| PassError::Batch { base_offset, source };
        let batch = BatchView::parse(entry.payload.clone()).map_err(failed)?;
        let keep = |record: CompactRecord<'_>| offset_of(&entry, record) >= self.start_offset;
        match batch.compact(keep, None).map_err(failed)? {
            Compacted::Empty if batch.header().record_count > 0 => return Ok(None),
            Compacted::Empty | Compacted::Unchanged => {}
            Compacted::Rebuilt(bytes) => {
                let rebuilt = BatchView::parse(bytes).map_err(failed)?;
                entry.meta.max_timestamp_ms = rebuilt.header().max_timestamp_ms;
                entry.payload = rebuilt.bytes().clone();
            }
        }
        Ok(Some(entry))
    }

    /// Returns the batch without its obsolete records, or `None` if none remain.
    fn clean_batch(
        &mut self,
        mut entry: StoredEntry,
        dropped: &mut u64,
    ) -> Result<Option<StoredEntry>, PassError> {
        // Readers must be able to tell a loss from the gaps that compaction leaves.
        if entry.base_offset >= self.cleaned_to || is_loss(&entry.payload) {
            return Ok(Some(entry));
        }
        let failed = |source| PassError::Batch { base_offset: entry.base_offset, source };
        let batch = BatchView::parse(entry.payload.clone()).map_err(failed)?;
        let expired = batch.header().delete_horizon_ms().is_some_and(|at| at <= self.now_ms);
        let mut tombstones = false;
        let mut removed_end = self.removed_tombstones_end;
        let keep = |record: CompactRecord<'_>| {
            let is_retained = self.retains(offset_of(&entry, record), record, expired);
            *dropped += u64::from(!is_retained);
            if !is_retained && !self.is_superseded(offset_of(&entry, record), record) {
                removed_end = offset_of(&entry, record) + 1;
            }
            let is_last = offset_of(&entry, record) + 1 == self.end_offset;
            tombstones |= is_retained && record.is_tombstone && !(is_last && expired);
            is_retained
        };
        let compacted = batch.compact(keep, Some(self.delete_horizon_ms)).map_err(failed)?;
        self.removed_tombstones_end = removed_end;
        match compacted {
            // A restore can end a log with offsets that have no record. Kafka consumers need a
            // batch there to reach the end.
            Compacted::Empty if entry.end_offset() == self.end_offset => {}
            Compacted::Empty => return Ok(None),
            Compacted::Unchanged => {
                self.update_next_horizon(tombstones, batch.header().delete_horizon_ms());
            }
            Compacted::Rebuilt(bytes) => {
                let rebuilt = BatchView::parse(bytes).map_err(failed)?;
                self.update_next_horizon(tombstones, rebuilt.header().delete_horizon_ms());
                entry.meta.max_timestamp_ms = rebuilt.header().max_timestamp_ms;
                entry.payload = rebuilt.bytes().clone();
            }
        }
        Ok(Some(entry))
    }

    fn retains(&self, offset: u64, record: CompactRecord<'_>, expired: bool) -> bool {
        // A keyless record predates compaction on this topic, and is never superseded.
        if record.key.is_none() || offset >= self.cleaned_to {
            return true;
        }
        // Older records with this key were dropped by the pass that first saw the tombstone, or are
        // dropped by this one.
        let is_removable = expired && record.is_tombstone && offset + 1 < self.end_offset;
        !self.is_superseded(offset, record) && !is_removable
    }

    fn is_superseded(&self, offset: u64, record: CompactRecord<'_>) -> bool {
        record.key.and_then(|key| self.map.get(key)).is_some_and(|last| last > offset)
    }

    fn update_next_horizon(&mut self, has_tombstones: bool, horizon_ms: Option<i64>) {
        if let Some(horizon_ms) = horizon_ms.filter(|_| has_tombstones) {
            self.next_horizon_ms = self.next_horizon_ms.min(horizon_ms);
        }
    }
}
