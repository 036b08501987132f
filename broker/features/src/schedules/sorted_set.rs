//! An ordered set that takes little more memory than its items.
//!
//! A `BTreeSet` leaves up to half of each node empty, which would double the memory of a schedule.

/// The most items in a block, which bounds the bytes that an insertion moves.
const BLOCK_ITEMS_MAX: usize = 256;
/// The number of items by which a block's allocation grows.
const GROWTH_ITEMS: usize = 16;

/// A value that has a smaller form for storage.
pub(super) trait Packable: Copy + Ord {
    type Packed: Copy + std::fmt::Debug;

    fn pack(self) -> Self::Packed;
    fn unpack(packed: &Self::Packed) -> Self;
}

/// Invariant: no block is empty, and the items ascend across all blocks.
#[derive(Debug)]
pub(super) struct SortedSet<T: Packable> {
    blocks: Vec<Vec<T::Packed>>,
    len: usize,
}

impl<T: Packable> Default for SortedSet<T> {
    fn default() -> Self {
        Self { blocks: Vec::new(), len: 0 }
    }
}

impl<T: Packable> PartialEq for SortedSet<T> {
    fn eq(&self, other: &Self) -> bool {
        let theirs = other.blocks.iter().flatten().map(T::unpack);
        self.blocks.iter().flatten().map(T::unpack).eq(theirs)
    }
}

impl<T: Packable> SortedSet<T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn first(&self) -> Option<T> {
        self.blocks.first()?.first().map(T::unpack)
    }

    /// Returns the items that are at least `from`, in ascending order.
    pub(super) fn iter_from(&self, from: T) -> impl Iterator<Item = T> {
        let mut blocks = self.blocks[self.block_of(from)..].iter();
        let first =
            blocks.next().map(|block| &block[block.partition_point(|it| T::unpack(it) < from)..]);
        first.into_iter().flatten().chain(blocks.flatten()).map(T::unpack)
    }

    pub(super) fn contains(&self, item: T) -> bool {
        self.iter_from(item).next() == Some(item)
    }

    pub(super) fn insert(&mut self, item: T) {
        if self.blocks.is_empty() {
            self.blocks.push(Vec::new());
        }
        let index = self.block_of(item).min(self.blocks.len() - 1);
        let block = &mut self.blocks[index];
        let Err(position) = block.binary_search_by_key(&item, T::unpack) else { return };
        if block.len() == block.capacity() {
            block.reserve_exact(GROWTH_ITEMS);
        }
        block.insert(position, item.pack());
        self.len += 1;
        if block.len() == BLOCK_ITEMS_MAX {
            let upper = block.split_off(BLOCK_ITEMS_MAX / 2);
            // `shrink_to_fit` would keep the allocation with some allocators.
            *block = block.clone();
            self.blocks.insert(index + 1, upper);
        }
    }

    /// Returns whether the item was present.
    pub(super) fn remove(&mut self, item: T) -> bool {
        let index = self.block_of(item);
        let Some(block) = self.blocks.get_mut(index) else { return false };
        let Ok(position) = block.binary_search_by_key(&item, T::unpack) else { return false };
        block.remove(position);
        self.len -= 1;
        if block.is_empty() {
            self.blocks.remove(index);
        } else if block.capacity() > block.len() + 2 * GROWTH_ITEMS {
            *block = block.clone();
        }
        true
    }

    /// Returns the index of the first block that has an item at or above `item`.
    fn block_of(&self, item: T) -> usize {
        self.blocks.partition_point(|block| block.last().is_some_and(|last| T::unpack(last) < item))
    }

    /// Returns the size of the set's allocations.
    #[cfg(test)]
    pub(super) fn allocated_bytes(&self) -> usize {
        let items: usize = self.blocks.iter().map(Vec::capacity).sum();
        items * size_of::<T::Packed>() + self.blocks.capacity() * size_of::<Vec<T>>()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    impl Packable for u32 {
        type Packed = Self;

        fn pack(self) -> Self {
            self
        }

        fn unpack(packed: &Self) -> Self {
            *packed
        }
    }

    #[test]
    fn behaves_like_a_btree_set() {
        let mut random = SmallRng::seed_from_u64(1);
        let (mut set, mut model) = (SortedSet::default(), BTreeSet::new());
        // The set grows to many blocks, and then shrinks to nothing.
        for insert_percent in [90, 50, 0] {
            for _ in 0..10_000 {
                let item = random.random_range(0..1_200_u32);
                if random.random_ratio(insert_percent, 100) {
                    set.insert(item);
                    model.insert(item);
                } else {
                    assert_eq!(set.remove(item), model.remove(&item));
                }
                assert_eq!((set.len(), set.first()), (model.len(), model.first().copied()));
                assert!(set.iter_from(item).take(3).eq(model.range(item..).take(3).copied()));
            }
            assert!(set.iter_from(0).eq(model.iter().copied()));
        }
    }
}
