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
    /// The message in flight for each key. It is the key's oldest, unless an older one was reopened.
    in_flight: BTreeMap<KeyHash, u64>,
}

impl Keys {
    /// Adds a message. Returns the key's former oldest message, if the new one precedes it.
    pub(super) fn insert(&mut self, offset: u64, key: &[u8]) -> Option<u64> {
        let key = hash(key);
        let displaced = self.oldest(key).filter(|oldest| *oldest > offset);
        self.by_offset.insert(offset, key);
        self.by_key.insert((key, offset));
        displaced
    }

    /// Removes finished messages, and returns the oldest remaining message of each of their keys.
    pub(super) fn remove(&mut self, offsets: Range<u64>) -> Vec<u64> {
        let removed: Vec<_> = self.by_offset.extract_if(offsets, |_, _| true).collect();
        for (offset, key) in &removed {
            self.by_key.remove(&(*key, *offset));
        }
        removed.into_iter().filter_map(|(_, key)| self.oldest(key)).collect()
    }

    /// Returns whether the message may be delivered. One without a key always may.
    pub(super) fn allows(&self, offset: u64) -> bool {
        self.by_offset.get(&offset).is_none_or(|key| {
            self.oldest(*key) == Some(offset) && !self.in_flight.contains_key(key)
        })
    }

    /// Returns the oldest message with the same key, which may be the message itself.
    pub(super) fn oldest_like(&self, offset: u64) -> u64 {
        self.by_offset.get(&offset).and_then(|key| self.oldest(*key)).unwrap_or(offset)
    }

    /// Returns the message that the first waiting message waits for.
    pub(super) fn first_blocking(&self) -> Option<u64> {
        let with_oldest = self.by_offset.keys().map(|offset| (*offset, self.oldest_like(*offset)));
        with_oldest.filter(|(offset, oldest)| offset != oldest).map(|(_, oldest)| oldest).next()
    }

    pub(super) fn locked(&mut self, offset: u64) {
        if let Some(key) = self.by_offset.get(&offset) {
            self.in_flight.insert(*key, offset);
        }
    }

    pub(super) fn unlocked(&mut self, offset: u64) {
        if let Some(key) = self.by_offset.get(&offset)
            && self.in_flight.get(key) == Some(&offset)
        {
            self.in_flight.remove(key);
        }
    }

    fn oldest(&self, key: KeyHash) -> Option<u64> {
        self.by_key.range((key, 0)..=(key, u64::MAX)).next().map(|(_, offset)| *offset)
    }
}
