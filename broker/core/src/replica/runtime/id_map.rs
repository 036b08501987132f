//! A hash map for IDs that the broker assigns, such as Raft groups and request tokens.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// An odd multiplier that is unrelated to the one that assigns groups to workers.
const MULTIPLIER: u64 = 0xbf58_476d_1ce4_e5b9;

/// A map that hashes with one multiplication, so clients must not choose its keys. Its order
/// depends on the platform: sort wherever the order could affect a simulation.
pub(crate) type IdMap<V> = HashMap<u64, V, BuildHasherDefault<IdHasher>>;

#[derive(Debug, Default)]
pub(crate) struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u64(&mut self, id: u64) {
        self.0 = (self.0 ^ id).wrapping_mul(MULTIPLIER);
    }

    fn finish(&self) -> u64 {
        // The table indexes by the low bits, which are the weakest of a product.
        self.0 ^ (self.0 >> 32)
    }
}
