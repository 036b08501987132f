//! A map by Raft group that many threads read at once. Even a read lock writes to memory, so a
//! single one would move its cache line between all cores on every request.

use parking_lot::RwLock;

use super::id_map::IdMap;
use crate::locks::{Rank, RankedLock};

/// A prime, so that every Nth group uses all shards.
const SHARDS: u64 = 61;

/// A part of a [`ShardedMap`]. A thread may lock only one at a time.
pub(crate) type Shard<V> = RankedLock<RwLock<IdMap<V>>>;

#[repr(align(128))]
struct CacheAligned<T>(T);

pub(crate) struct ShardedMap<V>(Box<[CacheAligned<Shard<V>>]>);

impl<V> ShardedMap<V> {
    pub(crate) fn new(rank: Rank) -> Self {
        Self((0..SHARDS).map(|_| CacheAligned(RankedLock::new(rank, RwLock::default()))).collect())
    }

    /// Returns the shard that holds `group`.
    pub(crate) fn shard(&self, group: u64) -> &Shard<V> {
        &self.0[usize::try_from(group % SHARDS).unwrap_or(0)].0
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = &Shard<V>> {
        self.0.iter().map(|aligned| &aligned.0)
    }

    /// Visits all entries in no particular order, one shard at a time.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(u64, &V)) {
        for shard in self.shards() {
            shard.read().iter().for_each(|(group, value)| visit(*group, value));
        }
    }
}
