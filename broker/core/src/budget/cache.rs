//! A least-recently-used cache bounded by bytes.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// A least-recently-used cache with a size limit in bytes.
///
/// Invariant: `by_use` has one key for each entry, and `bytes` is the sum of the entries' sizes.
#[derive(Debug)]
pub(super) struct LruCache<K, V> {
    entries: HashMap<K, Entry<V>>,
    by_use: BTreeMap<u64, K>,
    uses: u64,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    bytes: usize,
    last_use: u64,
}

impl<K: Copy + Eq + Hash, V: Clone> LruCache<K, V> {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { entries: HashMap::new(), by_use: BTreeMap::new(), uses: 0, bytes: 0, bytes_max }
    }

    pub(super) fn get(&mut self, key: &K) -> Option<V> {
        let entry = self.entries.get_mut(key)?;
        self.uses += 1;
        self.by_use.remove(&std::mem::replace(&mut entry.last_use, self.uses));
        self.by_use.insert(self.uses, *key);
        Some(entry.value.clone())
    }

    /// Adds a value that owns `bytes` bytes, and evicts entries until the cache is within its
    /// limit.
    pub(super) fn insert(&mut self, key: K, value: V, bytes: usize) {
        self.remove(&key);
        let bytes = bytes + size_of::<(K, Entry<V>)>() + size_of::<(u64, K)>();
        self.uses += 1;
        self.bytes += bytes;
        self.by_use.insert(self.uses, key);
        self.entries.insert(key, Entry { value, bytes, last_use: self.uses });
        while self.bytes > self.bytes_max
            && let Some((_, &oldest)) = self.by_use.first_key_value()
        {
            self.remove(&oldest);
        }
    }

    fn remove(&mut self, key: &K) {
        if let Some(entry) = self.entries.remove(key) {
            self.by_use.remove(&entry.last_use);
            self.bytes -= entry.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let mut cache = LruCache::new(2_500);
        cache.insert('a', 1, 1_000);
        cache.insert('b', 2, 1_000);
        cache.insert('b', 3, 1_000);
        assert_eq!((cache.get(&'b'), cache.get(&'a')), (Some(3), Some(1)));
        cache.insert('c', 4, 1_000);
        assert_eq!(['a', 'b', 'c'].map(|key| cache.get(&key)), [Some(1), None, Some(4)]);
        cache.insert('d', 5, 9_000);
        assert_eq!((cache.get(&'d'), cache.bytes), (None, 0));
    }
}
