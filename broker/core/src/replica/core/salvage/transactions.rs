//! Finds the transactional batches of a damaged log whose marker may be lost. Such a transaction
//! may have been aborted, and its producer's next marker must not decide it.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_storage::{Piece, StoredEntry};

use crate::replica::envelope::EntryKind;
use crate::replica::state::marker_entry::MarkerEntry;
use crate::replica::state::visibility::transactional_producer;

/// The state of a log's transactions while it is read in order.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// The offsets of the batches without a marker, by producer.
    undecided: BTreeMap<i64, Vec<Range<u64>>>,
    unknown: Vec<Range<u64>>,
    /// The end of the last hole that may have had a marker.
    blind_to: u64,
}

impl Outcomes {
    pub(super) fn record(&mut self, piece: &Piece) {
        match piece {
            Piece::Entry(entry) => self.record_entry(entry),
            Piece::Hole(hole) => {
                let may_be_marker = hole.kind.is_none_or(|kind| kind == EntryKind::Marker as u8);
                if may_be_marker && !hole.offsets.is_empty() {
                    self.blind_to = hole.offsets.end;
                }
            }
        }
    }

    fn record_entry(&mut self, entry: &StoredEntry) {
        if let Ok(Some(MarkerEntry { marker, first_offset, .. })) = MarkerEntry::of(entry) {
            // A marker names where its transaction began. Earlier batches belong to another.
            let batches = self.undecided.remove(&marker.producer.id).unwrap_or_default();
            let first_offset = first_offset.unwrap_or(entry.base_offset);
            self.unknown.extend(batches.into_iter().filter(|batch| batch.start < first_offset));
        } else if entry.meta.kind == EntryKind::Batch as u8
            && let Some(producer) = transactional_producer(entry)
        {
            self.undecided.entry(producer).or_default().push(entry.base_offset..entry.end_offset());
        }
    }

    /// Returns the offsets of each batch whose outcome is unknown, in order. The other undecided
    /// ones are still open.
    pub(super) fn unknown(mut self, lacks_tail: bool) -> Vec<Range<u64>> {
        let undecided = self.undecided.into_values().flatten();
        self.unknown.extend(undecided.filter(|batch| lacks_tail || batch.start < self.blind_to));
        self.unknown.sort_unstable_by_key(|batch| batch.start);
        self.unknown
    }
}
