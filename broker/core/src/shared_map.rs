//! An ordered map whose clones share their entries, for state that is published after every change.
//!
//! Cloning takes constant time, and changing a clone or comparing two touches few entries.
//!
//! The entries are stored in sorted chunks. A change copies one chunk and the list of chunks, which
//! has one pointer per roughly 64 entries.

use std::borrow::Borrow;
use std::sync::Arc;

/// Maximum entries per chunk. Small in tests, so that a few dozen keys cause splits and merges.
const CHUNK_MAX: usize = if cfg!(test) { 4 } else { 128 };

type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// A copy-on-write ordered map. No chunk is empty, and keys ascend within and across chunks.
#[derive(Clone, Debug)]
pub struct SharedMap<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { chunks: Arc::default(), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.find(key)?;
        Some(&self.chunks[chunk][at.ok()?].1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Returns a mutable reference to a value. Clones of the map are not affected.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (chunk, Ok(at)) = self.find(key)? else { return None };
        Some(&mut self.entries_mut(chunk)[at].1)
    }

    /// Adds an entry, or replaces the value of its key.
    pub fn insert(&mut self, key: K, value: V) {
        match self.find(&key) {
            Some((chunk, Ok(at))) => return self.entries_mut(chunk)[at].1 = value,
            Some((chunk, Err(at))) => {
                let entries = self.entries_mut(chunk);
                entries.insert(at, (key, value));
                if entries.len() > CHUNK_MAX {
                    let upper = entries.split_off(CHUNK_MAX / 2);
                    entries.shrink_to_fit();
                    Arc::make_mut(&mut self.chunks).insert(chunk + 1, Arc::new(upper));
                }
            }
            None => self.chunks = Arc::new(vec![Arc::new(vec![(key, value)])]),
        }
        self.len += 1;
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (chunk, Ok(at)) = self.find(key)? else { return None };
        let (_, value) = self.entries_mut(chunk).remove(at);
        self.len -= 1;
        if self.chunks[chunk].is_empty() {
            Arc::make_mut(&mut self.chunks).remove(chunk);
        } else {
            self.merge_if_small(chunk + 1);
        }
        self.merge_if_small(chunk);
        Some(value)
    }

    /// Returns the entries that are missing from `other` or have a different value there. Shared
    /// chunks are skipped, so comparing a map with an earlier clone is fast.
    pub fn difference(&self, other: &Self, is_same: fn(&V, &V) -> bool) -> Vec<&(K, V)> {
        let mut different = Vec::new();
        if Arc::ptr_eq(&self.chunks, &other.chunks) {
            return different;
        }
        for chunk in self.chunks.iter() {
            let theirs = other.chunk_of(&chunk[0].0).map(|at| &other.chunks[at]);
            if theirs.is_some_and(|theirs| Arc::ptr_eq(chunk, theirs)) {
                continue;
            }
            for entry in chunk.iter() {
                if !other.get(&entry.0).is_some_and(|value| is_same(&entry.1, value)) {
                    different.push(entry);
                }
            }
        }
        different
    }

    /// Returns the index of the chunk that holds or would hold `key`, or `None` if the map is
    /// empty.
    fn chunk_of<Q: Ord + ?Sized>(&self, key: &Q) -> Option<usize>
    where
        K: Borrow<Q>,
    {
        let (_, later) = self.chunks.split_first()?;
        Some(later.partition_point(|chunk| chunk[0].0.borrow() <= key))
    }

    /// Returns the key's chunk, and the result of a binary search in it.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(usize, Result<usize, usize>)>
    where
        K: Borrow<Q>,
    {
        let chunk = self.chunk_of(key)?;
        Some((chunk, self.chunks[chunk].binary_search_by(|(other, _)| other.borrow().cmp(key))))
    }

    fn entries_mut(&mut self, chunk: usize) -> &mut Vec<(K, V)> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[chunk])
    }

    /// Merges a chunk into its predecessor if both are small. Otherwise removals could leave many
    /// nearly empty chunks.
    fn merge_if_small(&mut self, chunk: usize) {
        let Some([lower, upper]) = self.chunks.get(chunk.wrapping_sub(1)..=chunk) else { return };
        if lower.len() + upper.len() <= CHUNK_MAX / 2 {
            let upper = Arc::make_mut(&mut self.chunks).remove(chunk);
            self.entries_mut(chunk - 1).extend_from_slice(&upper);
        }
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    type Model = BTreeMap<u8, u8>;

    fn assert_matches_model(map: &SharedMap<u8, u8>, model: &Model) {
        assert!(map.iter().map(|(key, value)| (key, value)).eq(model), "{map:?} is not {model:?}");
        assert_eq!(map.len(), model.len());
        assert!((0..=u8::MAX).all(|key| map.get(&key) == model.get(&key)));
        assert!(map.chunks.iter().all(|chunk| (1..=CHUNK_MAX).contains(&chunk.len())), "{map:?}");
        let is_sparse = |pair: &[Chunk<u8, u8>]| pair[0].len() + pair[1].len() <= CHUNK_MAX / 2;
        assert!(!map.chunks.windows(2).any(is_sparse), "{map:?}");
    }

    proptest! {
        #[test]
        fn behaves_like_a_btree_map_and_clones_are_unaffected_by_changes(
            steps in prop::collection::vec((0..3_u8, 0..40_u8, 0..3_u8), 0..150),
        ) {
            let (mut map, mut model) = (SharedMap::default(), Model::new());
            let mut copies = Vec::new();
            for (step, key, value) in steps {
                match step {
                    0 => {
                        map.insert(key, value);
                        model.insert(key, value);
                    }
                    1 => prop_assert_eq!(map.remove(&key), model.remove(&key)),
                    _ => {
                        let replace = |slot: &mut u8| std::mem::replace(slot, value);
                        let before = model.get_mut(&key).map(replace);
                        prop_assert_eq!(map.get_mut(&key).map(replace), before);
                    }
                }
                copies.push((map.clone(), model.clone()));
            }
            let differs = |a: &Model, b: &Model| -> Vec<(u8, u8)> {
                a.clone().into_iter().filter(|(key, value)| b.get(key) != Some(value)).collect()
            };
            for (copy, model_copy) in &copies {
                assert_matches_model(copy, model_copy);
                prop_assert!(map.difference(copy, u8::eq).into_iter().eq(&differs(&model, model_copy)));
                prop_assert!(copy.difference(&map, u8::eq).into_iter().eq(&differs(model_copy, &model)));
            }
        }
    }

    #[test]
    fn a_change_and_a_comparison_touch_one_chunk_of_many() {
        let value = Arc::new(());
        let before: SharedMap<u32, _> = (0..1_000).map(|key| (2 * key, value.clone())).collect();
        let mut after = before.clone();
        after.insert(777, value.clone());
        let copied = Arc::strong_count(&value) - 1 - after.len();
        assert!(copied <= CHUNK_MAX, "{copied} entries were copied");
        // With a predicate that is always false, the result is every entry that was compared.
        let compared = after.difference(&before, |_, _| false).len();
        assert!((1..=CHUNK_MAX + 1).contains(&compared), "{compared} entries were compared");
    }
}
