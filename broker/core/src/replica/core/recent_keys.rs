//! Remembers the idempotency keys that have left the table of keyed batches while they were young.
//!
//! Two minutes of keys do not fit into a checkpoint or a snapshot, so they are only in memory. Every
//! replica collects them as it appends, and again from its log when it opens. The log therefore keeps
//! its segments from the entry that evicted the oldest of them (ADR 48).

use std::collections::{HashMap, VecDeque};

use highwater_storage::{LogReader, StorageError};

use super::rebuild::{self, READ_BYTES};
use super::state::PartitionState;
use crate::error::BrokerError;
use crate::replica::files::checkpoint::ReplicaFiles;
use crate::replica::state::keyed_batches::{KeyedBatch, KeyedBatches};

/// The least time for which a key is remembered. Clients retry for as long.
const KEY_LIFETIME_MS: i64 = 120_000;
/// The span of append times in one generation. Generations are freed whole.
const GENERATION_MS: i64 = 30_000;
/// The most keys of a partition, at about 70 bytes each. New keys then wait for old ones to expire.
const RECENT_KEYS_MAX: usize = if cfg!(test) { 1_000 } else { 6_000_000 };

/// An entry of the log: its index, and its base offset.
pub(super) type LogEntry = (u64, u64);

#[derive(Debug)]
struct Generation {
    by_id: HashMap<i64, KeyedBatch>,
    /// The entry that was appended when its first key was added.
    begun_at: LogEntry,
    oldest_ms: i64,
    /// The append time and the index of its newest key.
    newest: (i64, u64),
}

/// Invariant: the generations ascend in time, and none is empty.
#[derive(Debug, Default)]
pub(crate) struct RecentKeys {
    generations: VecDeque<Generation>,
    /// The ID that was examined last, so that each is examined once.
    last_seen: Option<i64>,
}

impl RecentKeys {
    /// Collects the keys that were young at the last append of the log whose state is `derived`.
    pub(super) fn load(
        derived: &PartitionState,
        files: &ReplicaFiles,
        log: &LogReader,
    ) -> Result<Self, StorageError> {
        let (mut recent, table) = (Self::default(), &derived.keyed_batches);
        let since_ms = derived.append_time_ms - KEY_LIFETIME_MS;
        let oldest = table.next_evicted().and_then(|id| table.get(id));
        if oldest.is_none_or(|oldest| oldest.at.append_time_ms < since_ms) {
            return Ok(recent);
        }
        let segments = log.segments();
        let first = segments.iter().find(|segment| segment.last_append_time_ms >= since_ms);
        let mut index = first.map_or(log.first_index(), |segment| segment.first_index);
        let mut state = rebuild::state_after(index - 1, files, log)?.state;
        while index <= log.last_index() {
            for entry in log.entries(index, log.last_index() + 1, READ_BYTES)? {
                let time_ms = entry.meta.append_time_ms;
                recent.before_append(&state.keyed_batches, (index, entry.base_offset), time_ms);
                let applied = state.apply(&entry.meta, entry.base_offset, &entry.payload);
                applied.map_err(|error| error.in_log(files.dir()))?;
                index += 1;
            }
        }
        Ok(recent)
    }

    /// Takes over the key that `entry` may evict from `table`, if it is young.
    #[inline]
    pub(super) fn before_append(&mut self, table: &KeyedBatches, entry: LogEntry, now_ms: i64) {
        let next = table.next_evicted();
        if std::mem::replace(&mut self.last_seen, next) == next {
            return;
        }
        self.expire(now_ms);
        let Some((id, batch)) = next.and_then(|id| Some((id, table.get(id)?))) else { return };
        let newest = (batch.at.append_time_ms, batch.at.index);
        if now_ms - newest.0 > KEY_LIFETIME_MS {
            return;
        }
        if self.generations.back().is_none_or(|last| newest.0 - last.oldest_ms > GENERATION_MS) {
            let by_id = HashMap::new();
            self.generations.push_back(Generation {
                by_id,
                begun_at: entry,
                oldest_ms: newest.0,
                newest,
            });
        }
        if let Some(last) = self.generations.back_mut() {
            last.by_id.insert(id, batch);
            last.newest = last.newest.max(newest);
        }
    }

    pub(crate) fn expire(&mut self, now_ms: i64) {
        while self
            .generations
            .pop_front_if(|first| now_ms - first.newest.0 > KEY_LIFETIME_MS)
            .is_some()
        {}
    }

    /// Forgets the keys of the entries after `last_index`, which have been truncated.
    pub(super) fn truncate(&mut self, last_index: u64) {
        self.last_seen = None;
        self.generations.retain_mut(|generation| {
            if generation.newest.1 > last_index {
                generation.by_id.retain(|_, batch| batch.at.index <= last_index);
            }
            generation.begun_at.0 = generation.begun_at.0.min(last_index + 1);
            !generation.by_id.is_empty()
        });
    }

    pub(super) fn get(&self, id: i64) -> Option<&KeyedBatch> {
        self.generations.iter().rev().find_map(|generation| generation.by_id.get(&id))
    }

    /// Fails if there is no memory for another key.
    pub(super) fn check_room(&self) -> Result<(), BrokerError> {
        let count: usize = self.generations.iter().map(|generation| generation.by_id.len()).sum();
        if count < RECENT_KEYS_MAX {
            return Ok(());
        }
        let what = "the idempotency keys of the partition's last two minutes";
        Err(BrokerError::Overloaded { what, limit: RECENT_KEYS_MAX.to_string() })
    }

    /// Returns the first entry that the log must keep, so that it can yield these keys again.
    pub(crate) fn needed_from(&self) -> Option<LogEntry> {
        self.generations.front().map(|first| first.begun_at)
    }
}
