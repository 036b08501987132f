//! How far compaction has removed tombstones, so that a reader who was away can be told.

/// What this process knows about its own passes. Those of an earlier process, or of the leader that
/// sent a snapshot, may have removed a tombstone anywhere in the compacted part.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RemovedTombstones {
    /// The end of the compacted part after the last pass.
    compacted_end: u64,
    /// The offset after the last tombstone that was removed.
    end: u64,
}

impl RemovedTombstones {
    pub(crate) fn end_at(self, compacted_end: u64) -> u64 {
        if compacted_end == self.compacted_end { self.end } else { compacted_end }
    }

    /// Records a pass that takes the compacted part from one end to another.
    pub(super) fn record_pass(&mut self, from: u64, to: u64, removed_end: u64) {
        *self = Self { compacted_end: to, end: self.end_at(from).max(removed_end) };
    }
}
