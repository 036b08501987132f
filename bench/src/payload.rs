//! Incompressible, deterministic payloads, sliced from one random pool. Only stamped payloads
//! allocate.

use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

/// Large enough that the values of a batch never overlap, so no codec finds repetition.
const POOL_BYTES: usize = 32 << 20;
/// Size of the timestamp at the start of a stamped value.
const STAMP_BYTES: usize = 8;

/// An endless supply of values of one size.
#[derive(Clone, Debug)]
pub(crate) struct Payloads {
    pool: Bytes,
    record_bytes: usize,
    next: usize,
}

impl Payloads {
    pub(crate) fn new(seed: u64, record_bytes: usize) -> Self {
        Self::with_prefix(seed, record_bytes, &[])
    }

    /// Returns values that begin with `prefix`, which counts towards their size.
    pub(crate) fn with_prefix(seed: u64, record_bytes: usize, prefix: &[u8]) -> Self {
        let mut pool = vec![0; POOL_BYTES.max(2 * record_bytes)];
        SmallRng::seed_from_u64(seed).fill_bytes(&mut pool);
        for value in pool.chunks_exact_mut(record_bytes.max(1)) {
            value[..prefix.len()].copy_from_slice(prefix);
        }
        Self { pool: pool.into(), record_bytes, next: 0 }
    }

    /// Returns a generator for producer `index`, starting at a different position in the pool.
    pub(crate) fn for_producer(&self, index: usize, producers: usize) -> Self {
        let mut other = self.clone();
        let start = self.pool.len() / producers.max(1) * index;
        other.next = start - start % self.record_bytes.max(1);
        other
    }

    /// Returns the next value without copying it.
    pub(crate) fn next(&mut self) -> Bytes {
        if self.next + self.record_bytes > self.pool.len() {
            self.next = 0;
        }
        let begin = self.next;
        self.next += self.record_bytes;
        self.pool.slice(begin..self.next)
    }

    /// Returns the next value, with `stamp` in its first bytes.
    pub(crate) fn next_stamped(&mut self, stamp: u64) -> Bytes {
        let mut value = self.next().to_vec();
        value[..STAMP_BYTES].copy_from_slice(&stamp.to_le_bytes());
        value.into()
    }
}

/// Returns the timestamp at the start of a value, or `None` if the value is too short.
pub(crate) fn stamp_of(value: &[u8]) -> Option<u64> {
    value.first_chunk::<STAMP_BYTES>().map(|bytes| u64::from_le_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_deterministic_and_repeat_only_when_the_pool_wraps() {
        let mut one = Payloads::new(7, 1000);
        let mut two = Payloads::new(7, 1000);
        let first = one.next();
        assert_eq!(first, two.next());
        for _ in 1..POOL_BYTES / 1000 {
            let value = one.next();
            assert_eq!(value.len(), 1000);
            assert_ne!(value, first);
        }
        assert_eq!(one.next(), first, "the pool wraps around");
    }

    #[test]
    fn producers_start_at_different_pool_positions() {
        let payloads = Payloads::new(7, 100);
        let firsts: std::collections::HashSet<_> =
            (0..8).map(|index| payloads.for_producer(index, 8).next()).collect();
        assert_eq!(firsts.len(), 8);
    }

    #[test]
    fn every_value_of_every_producer_has_the_prefix() {
        let mut payloads = Payloads::with_prefix(7, 1000, b"prefix").for_producer(1, 3);
        assert!((0..=POOL_BYTES / 1000).all(|_| payloads.next().starts_with(b"prefix")));
    }

    #[test]
    fn stamps_can_be_read_back() {
        let value = Payloads::new(7, 100).next_stamped(42);
        assert_eq!((value.len(), stamp_of(&value)), (100, Some(42)));
        assert_eq!(stamp_of(b"short"), None);
    }
}
