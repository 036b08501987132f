//! Looks up the end offsets of leader epochs in a partition's log (KIP-101, KIP-320).

use highwater_storage::StorageError;

use super::partition_reader::PartitionReader;

/// A leader epoch and the offset at which it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    pub leader_epoch: u64,
    /// The first offset of a later epoch, or the log end offset if there is none.
    pub end_offset: u64,
}

impl PartitionReader {
    /// Returns the latest epoch that is at most `leader_epoch`, and its end offset. May read from
    /// disk.
    ///
    /// Retention and compaction can delete the boundaries of old epochs. Such an epoch is reported
    /// as ending at the first remaining record of a later one, which is safe because no record in
    /// between can be read.
    pub(super) fn epoch_end(&self, leader_epoch: u64) -> Result<EpochEnd, StorageError> {
        let epochs = self.log.epochs();
        let later = epochs.partition_point(|epoch| epoch.term <= leader_epoch);
        if let Some(found) = epochs[..later].last() {
            let next = epochs.get(later).map(|next| next.base_offset);
            let end_offset = next.unwrap_or_else(|| self.log.next_offset());
            return Ok(EpochEnd { leader_epoch: found.term, end_offset });
        }
        let start = self.log.start();
        if start.prev_term <= leader_epoch {
            return Ok(EpochEnd { leader_epoch: start.prev_term, end_offset: start.next_offset });
        }
        let end_offset = self.first_compacted_after(leader_epoch)?.unwrap_or(start.next_offset);
        Ok(EpochEnd { leader_epoch, end_offset })
    }

    /// Returns the epoch of the record before `offset`. If that record precedes the uncompacted
    /// log, returns the last epoch before the log start, which also ends at or after `offset`.
    pub(super) fn epoch_before(&self, offset: u64) -> u64 {
        let epochs = self.log.epochs();
        let found = epochs.iter().rfind(|epoch| epoch.base_offset < offset);
        found.map_or_else(|| self.log.start().prev_term, |epoch| epoch.term)
    }

    /// Finds the base offset of the first compacted batch with an epoch above `leader_epoch`, by
    /// binary search.
    fn first_compacted_after(&self, leader_epoch: u64) -> Result<Option<u64>, StorageError> {
        let (mut low, mut high, mut found) = (0, self.compacted.end_offset(), None);
        while low < high {
            let middle = low + (high - low) / 2;
            match self.compacted.read_offsets(middle, u64::MAX, 0)?.first() {
                Some(entry) if entry.meta.term <= leader_epoch => low = entry.end_offset(),
                Some(entry) => {
                    found = Some(entry.base_offset);
                    high = middle.min(entry.base_offset);
                }
                None => high = middle,
            }
        }
        Ok(found)
    }
}
