//! The order of messages that share a key. Only unfinished messages that were scanned are here, so
//! its size does not depend on the backlog or on the number of keys.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::messages::hash;

/// The hash of a key. Keys that collide are ordered as one, which is safe.
type KeyHash = u64;

#[derive(Debug, Default)]
pub(super) struct Keys {
    by_offset: BTreeMap<u64, KeyHash>,
    by_key: BTreeSet<(KeyHash, u64)>,
    /// The number of different keys.
    key_count: usize,
    /// The locked messages. A key has several only under an earlier leader's reservation.
    in_flight: BTreeSet<(KeyHash, u64)>,
}

impl Keys {
    /// Adds a message. Returns the key's former oldest message, if the new one precedes it.
    pub(super) fn insert(&mut self, offset: u64, key: &[u8]) -> Option<u64> {
        debug_assert!(!self.by_offset.contains_key(&offset), "{offset} is scanned twice");
        let key = hash(key);
        let oldest = self.oldest(key);
        self.key_count += usize::from(oldest.is_none());
        self.by_offset.insert(offset, key);
        self.by_key.insert((key, offset));
        oldest.filter(|oldest| *oldest > offset)
    }

    /// Removes finished messages, and returns the oldest remaining message of each of their keys.
    pub(super) fn remove(&mut self, offsets: Range<u64>) -> Vec<u64> {
        let removed: Vec<_> = self.by_offset.extract_if(offsets, |_, _| true).collect();
        for (offset, key) in &removed {
            debug_assert!(!self.in_flight.contains(&(*key, *offset)), "{offset} is still locked");
            self.by_key.remove(&(*key, *offset));
            self.key_count -= usize::from(self.oldest(*key).is_none());
        }
        removed.into_iter().filter_map(|(_, key)| self.oldest(key)).collect()
    }

    /// Returns whether the message may be delivered. One without a key always may.
    pub(super) fn allows(&self, offset: u64) -> bool {
        self.by_offset.get(&offset).is_none_or(|key| {
            self.oldest(*key) == Some(offset) && first_from(&self.in_flight, *key, 0).is_none()
        })
    }

    /// Returns the oldest message with the same key, which may be the message itself.
    pub(super) fn oldest_like(&self, offset: u64) -> u64 {
        self.by_offset.get(&offset).and_then(|key| self.oldest(*key)).unwrap_or(offset)
    }

    /// Returns the next message with the same key, for each of `offsets` that has one.
    pub(super) fn successors(&self, offsets: Range<u64>) -> impl Iterator<Item = u64> {
        self.by_offset.range(offsets).filter_map(|(at, key)| first_from(&self.by_key, *key, at + 1))
    }

    /// Returns the number of messages that wait for an earlier one with their key.
    pub(super) fn waiting(&self) -> u64 {
        (self.by_offset.len() - self.key_count) as u64
    }

    /// Returns the message that the first waiting message waits for.
    pub(super) fn first_blocking(&self) -> Option<u64> {
        let with_oldest = self.by_offset.keys().map(|offset| (*offset, self.oldest_like(*offset)));
        with_oldest.filter(|(offset, oldest)| offset != oldest).map(|(_, oldest)| oldest).next()
    }

    pub(super) fn locked(&mut self, offset: u64) {
        if let Some(key) = self.by_offset.get(&offset) {
            self.in_flight.insert((*key, offset));
        }
    }

    pub(super) fn unlocked(&mut self, offset: u64) {
        if let Some(key) = self.by_offset.get(&offset) {
            self.in_flight.remove(&(*key, offset));
        }
    }

    fn oldest(&self, key: KeyHash) -> Option<u64> {
        first_from(&self.by_key, key, 0)
    }

    #[cfg(test)]
    pub(super) fn offsets(&self) -> impl Iterator<Item = u64> {
        self.by_offset.keys().copied()
    }

    /// Panics unless the indexes agree with each other, and with the queue's locks.
    #[cfg(test)]
    pub(super) fn check_invariants(&self, is_locked: impl Fn(u64) -> bool) {
        assert_eq!(self.by_key.len(), self.by_offset.len());
        let mut key_count = 0;
        let mut previous_key = None;
        for (key, offset) in &self.by_key {
            assert_eq!(self.by_offset.get(offset), Some(key));
            key_count += usize::from(previous_key != Some(key));
            previous_key = Some(key);
        }
        assert_eq!(self.key_count, key_count);
        let locked = self.by_key.iter().filter(|(_, offset)| is_locked(*offset));
        assert!(locked.eq(&self.in_flight), "the keys in flight differ from the locks");
    }
}

fn first_from(messages: &BTreeSet<(KeyHash, u64)>, key: KeyHash, from: u64) -> Option<u64> {
    messages.range((key, from)..=(key, u64::MAX)).next().map(|(_, offset)| *offset)
}
