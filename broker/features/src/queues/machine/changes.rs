//! The changes to one queue that share an entry.

use std::collections::BTreeMap;

use highwater_wire::internal::{
    DeadLetterRoute, FailedMessage, QueueChange, QueueRetentionMode, RedrivenLetters,
};

use super::survey::Tally;
use crate::replica::OffsetSet;

/// A [`QueueChange`] that is not committed yet.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Changes {
    pub(super) start_offset: Option<u64>,
    pub(super) retention: Option<QueueRetentionMode>,
    pub(super) seek_offset: Option<u64>,
    pub(super) failed: BTreeMap<u64, FailedMessage>,
    pub(super) expired: OffsetSet,
    pub(super) acknowledged: OffsetSet,
    pub(super) dead_lettered: u64,
    pub(super) dropped: u64,
    pub(super) purged: u64,
    pub(super) route: Option<DeadLetterRoute>,
    pub(super) redriven: Option<RedrivenLetters>,
    /// The messages whose stored lock changes.
    pub(super) locks: OffsetSet,
    /// Those of them whose worker waits to learn of its lock, and those that were released.
    pub(super) promised: OffsetSet,
    pub(super) released: OffsetSet,
    /// The finished offsets in which a delivery's read found no event.
    pub(super) skipped: Tally,
    pub(super) lost: u64,
    pub(super) reported: u64,
    pub(super) expired_total: Option<u64>,
    /// The finished offsets that the survey has excluded, and how many of them are in `expired`.
    pub(super) excluded: Tally,
    pub(super) expired_excluded: u64,
    /// With a filter: those of `acknowledged` that no worker has settled. Later messages wait for them.
    pub(super) passed: OffsetSet,
    /// How many of the changed messages were locked, and how many were finished.
    pub(super) unlocked: u64,
    pub(super) reopened: u64,
    pub(super) reason_bytes: usize,
    /// Whether `acknowledged` includes offsets without a message.
    pub(super) has_gaps: bool,
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether the changes replace the state of every message.
    pub(super) fn moves_queue(&self) -> bool {
        self.start_offset.is_some() || self.seek_offset.is_some()
    }

    pub(super) fn finishes(&self, offset: u64) -> bool {
        self.acknowledged.contains(offset) || self.expired.contains(offset)
    }

    pub(super) fn includes(&self, offset: u64) -> bool {
        self.failed.contains_key(&offset) || self.finishes(offset) || self.released.contains(offset)
    }

    /// Removes the changed messages from `offsets`.
    pub(super) fn remove_from(&self, offsets: &mut OffsetSet) {
        let Some(bounds) = offsets.first().map(|first| first..offsets.end()) else { return };
        let failed = self.failed.range(bounds.clone()).map(|(offset, _)| *offset..offset + 1);
        let finished = self.acknowledged.within(bounds.clone()).chain(self.expired.within(bounds));
        finished.chain(failed).for_each(|range| offsets.remove(range));
    }

    /// Returns the change without its locks, which are read from leader memory.
    pub(super) fn to_proto(&self) -> QueueChange {
        let unread = self.skipped + self.excluded;
        QueueChange {
            start_offset: self.start_offset,
            retention: self.retention.map(Into::into),
            seek_offset: self.seek_offset,
            failed: self.failed.values().cloned().collect(),
            expired: self.expired.encode(),
            acknowledged: self.acknowledged.encode(),
            dead_lettered: self.dead_lettered,
            dropped: self.dropped,
            purged: self.purged,
            route: self.route.clone(),
            redriven: self.redriven.clone(),
            compacted: unread.removed(),
            gaps: unread.gaps,
            filtered: unread.filtered,
            lost: self.lost,
            reported: self.reported,
            expired_total: self.expired_total,
            expired_excluded: self.expired_excluded,
            ..QueueChange::default()
        }
    }
}
