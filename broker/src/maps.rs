//! Maps from pairs.
//!
//! Owns: that a map is put together without sorting. Never: maps.

use std::collections::BTreeMap;

/// For lists of pairs and iterators over them.
pub(crate) trait IntoMap<K: Ord, V>: IntoIterator<Item = (K, V)> + Sized {
    /// What `collect` gives: of several values with one key the last counts. But `collect` sorts first, and each place that calls it has a sort of its
    /// own, of 3,000 lines for the compiler.
    fn into_map(self) -> BTreeMap<K, V> {
        let mut map = BTreeMap::new();
        map.extend(self);
        map
    }
}

impl<K: Ord, V, I: IntoIterator<Item = (K, V)>> IntoMap<K, V> for I {}
