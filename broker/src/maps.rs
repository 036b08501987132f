//! Ordered maps that are quick to compile.
//!
//! Owns: that a map is put together without sorting. Never: maps.
//!
//! A `BTreeMap` is compiled anew for each pair of key and value type, at 3,000 to 10,000 lines. A
//! [`LiteMap`] is a sorted list, and costs far less. Inserting into it moves all later entries, so
//! it suits few entries, or entries that arrive in order. A map whose size a request decides stays
//! a `BTreeMap`.

use std::collections::BTreeMap;

use litemap::LiteMap;

/// For lists of pairs and iterators over them.
pub(crate) trait IntoMap<K: Ord, V>: IntoIterator<Item = (K, V)> + Sized {
    /// Like `collect`, where the last value of a key wins, but without instantiating a 3,000-line
    /// sort per call site.
    fn into_map(self) -> BTreeMap<K, V> {
        let mut map = BTreeMap::new();
        map.extend(self);
        map
    }

    /// Collects into a [`LiteMap`].
    fn into_lite_map(self) -> LiteMap<K, V> {
        let mut map = LiteMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }
}

impl<K: Ord, V, I: IntoIterator<Item = (K, V)>> IntoMap<K, V> for I {}
