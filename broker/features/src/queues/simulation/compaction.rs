//! A stand-in for the compactor, which the simulated cluster does not run. It hides records from the
//! leaders instead of rewriting segments.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::leader::record;
use crate::replica::PartitionHandle;

#[derive(Default)]
pub(super) struct Compaction {
    end_offset: u64,
    /// The offset of each key's latest record below `end_offset`.
    latest: BTreeMap<Bytes, u64>,
    removed: BTreeSet<u64>,
}

impl Compaction {
    /// Removes the records that another below `end_offset` supersedes, and returns their offsets.
    pub(super) fn run(&mut self, log: &PartitionHandle, end_offset: u64) -> Vec<u64> {
        let supersede = |offset| self.latest.insert(record(log, offset)?.key?, offset);
        let removed: Vec<u64> = (self.end_offset..end_offset).filter_map(supersede).collect();
        self.end_offset = self.end_offset.max(end_offset);
        self.removed.extend(&removed);
        removed
    }

    pub(super) fn has_removed(&self, offset: u64) -> bool {
        self.removed.contains(&offset)
    }
}
