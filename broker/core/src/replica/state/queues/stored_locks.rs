//! The locks of one queue that are part of the log state.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use highwater_wire::internal::{LockedOffsets, StoredLock};

use super::limits::UNFINISHED_MAX;
use crate::replica::OffsetSet;

/// Locks by offset. Messages that were locked together share their [`StoredLock`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoredLocks(BTreeMap<u64, Arc<StoredLock>>);

impl StoredLocks {
    pub fn iter(&self) -> impl Iterator<Item = (u64, &Arc<StoredLock>)> {
        self.0.iter().map(|(offset, lock)| (*offset, lock))
    }

    pub(super) fn insert(&mut self, groups: &[LockedOffsets]) {
        for group in groups {
            let lock = Arc::new(group.lock.clone().unwrap_or_default());
            // Only a malformed entry reaches the limit.
            let offsets = OffsetSet::decode(&group.offsets).flatten().take(UNFINISHED_MAX);
            self.0.extend(offsets.map(|offset| (offset, Arc::clone(&lock))));
        }
    }

    pub(super) fn remove(&mut self, offsets: Range<u64>) {
        self.0.extract_if(offsets, |_, _| true).for_each(drop);
    }

    pub(super) fn to_proto(&self) -> Vec<LockedOffsets> {
        let locks: Vec<_> = self.iter().collect();
        let group = |equal: &[(u64, &Arc<StoredLock>)]| {
            let offsets: OffsetSet = equal.iter().map(|(offset, _)| *offset..offset + 1).collect();
            LockedOffsets { offsets: offsets.encode(), lock: Some(StoredLock::clone(equal[0].1)) }
        };
        locks.chunk_by(|one, next| one.1 == next.1).map(group).collect()
    }
}
