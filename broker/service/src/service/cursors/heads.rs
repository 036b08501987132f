//! The state that a topic's streams share on one node: the furthest position that any of them has
//! reached in each partition, and the records just before it. No clock and no I/O.
//!
//! Every slice that a leader has returned is offered here, whether a stream or the feed requested
//! it. The cache is only a shortcut: a stream that does not find its position reads for itself.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use highwater_wire::epochs::may_span_recovery;

use super::cursor::LogPosition;
use super::read::PartitionSlice;
use crate::service::consume::decode::memory_bytes;

/// The changes that are remembered. A stream that has missed more checks all of its partitions.
const CHANGES_MAX: usize = if cfg!(test) { 8 } else { 16_384 };
/// The bounds of how far the feed reads a partition ahead of the fastest stream.
const READ_AHEAD_BYTES_MIN: usize = if cfg!(test) { 512 } else { 64 << 10 };
const READ_AHEAD_BYTES_MAX: usize = 512 << 10;

/// Whether the feed waits for a partition's next records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Polling {
    Active,
    /// Until a stream reaches the head.
    Paused,
    /// The feed has met a gap, an error or a record that needs a fetch. Until a stream has read
    /// past that for itself.
    Interrupted,
}

/// One partition.
#[derive(Debug)]
struct Head {
    position: LogPosition,
    polling: Polling,
    /// What has arrived since a stream last reached the head.
    unread_bytes: usize,
    /// Ordered by their ends, none beyond `position`. There may be holes and overlaps.
    slices: VecDeque<PartitionSlice>,
}

/// What the shared state has at a stream's position.
#[derive(Debug)]
pub(super) enum Lookup<'a> {
    Cached(&'a PartitionSlice),
    /// Nothing follows yet, and a change will be recorded once something does.
    AtHead {
        epoch: Option<u64>,
    },
    /// The stream must read for itself.
    Missing,
}

/// The heads of a topic's partitions.
#[derive(Debug, Default)]
pub(super) struct Heads {
    heads: BTreeMap<u32, Head>,
    /// The partitions that changed last, and the number of all changes.
    changes: VecDeque<u32>,
    change_count: u64,
    /// For each cached slice, oldest first: its partition, its size and when it arrived.
    cached: VecDeque<(u32, usize, Duration)>,
    cached_bytes: usize,
    cached_bytes_max: usize,
    has_resumed: bool,
}

fn is_recovered(earlier: LogPosition, later: LogPosition) -> bool {
    earlier.epoch.zip(later.epoch).is_some_and(|(earlier, later)| may_span_recovery(earlier, later))
}

/// The memory of a slice that owns its records.
pub(super) fn slice_bytes(slice: &PartitionSlice) -> usize {
    size_of::<PartitionSlice>() + slice.records.iter().map(memory_bytes).sum::<usize>()
}

impl Heads {
    /// Finds what follows `position`. Only a position that a leader has accepted, or that was at
    /// the head, `is_verified`: another may be in records that were deleted since they were cached.
    pub(super) fn look_up(
        &mut self,
        partition: u32,
        position: LogPosition,
        is_verified: bool,
    ) -> Lookup<'_> {
        let Some(head) = self.heads.get_mut(&partition) else { return Lookup::Missing };
        if is_recovered(position, head.position) || is_recovered(head.position, position) {
            return Lookup::Missing;
        }
        let index = head.slices.partition_point(|it| it.next.offset <= position.offset);
        let is_at_head = position.offset == head.position.offset;
        let is_cached =
            is_verified && head.slices.get(index).is_some_and(|it| it.from <= position.offset);
        if is_at_head || (is_cached && index + 1 == head.slices.len()) {
            head.unread_bytes = 0;
            if head.polling == Polling::Paused {
                (head.polling, self.has_resumed) = (Polling::Active, true);
            }
        }
        if is_cached {
            Lookup::Cached(&head.slices[index])
        } else if is_at_head && head.polling == Polling::Active {
            Lookup::AtHead { epoch: head.position.epoch.max(position.epoch) }
        } else {
            Lookup::Missing
        }
    }

    /// Whether offering a slice that ends at `next` would move the head.
    pub(super) fn is_behind(&self, partition: u32, next: LogPosition) -> bool {
        self.heads.get(&partition).is_none_or(|Head { position, .. }| {
            is_recovered(*position, next)
                || (position.offset < next.offset && !is_recovered(next, *position))
        })
    }

    /// Takes note of a slice that a leader has returned. Caches `copy` if the head moves.
    pub(super) fn offer(
        &mut self,
        slice: &PartitionSlice,
        copy: Option<PartitionSlice>,
        now: Duration,
    ) {
        assert!(!slice.is_gap && slice.from <= slice.next.offset);
        let PartitionSlice { partition, next, .. } = *slice;
        let moves = self.is_behind(partition, next);
        let read_ahead = (self.cached_bytes_max / 2 / self.heads.len().max(1))
            .clamp(READ_AHEAD_BYTES_MIN, READ_AHEAD_BYTES_MAX);
        let head = self.heads.entry(partition).or_insert_with(|| Head {
            position: next,
            polling: Polling::Paused,
            unread_bytes: 0,
            slices: VecDeque::new(),
        });
        let is_at_head = next.offset == head.position.offset && !is_recovered(next, head.position);
        if !moves && !is_at_head {
            return;
        }
        if is_recovered(head.position, next) {
            head.slices.clear();
            self.cached.retain(|(it, ..)| *it != partition);
            self.cached_bytes = self.cached.iter().map(|(_, bytes, _)| bytes).sum();
        }
        head.position = LogPosition { epoch: head.position.epoch.max(next.epoch), ..next };
        if head.polling == Polling::Interrupted {
            head.polling = Polling::Paused;
        }
        if !moves {
            return;
        }
        let bytes = slice_bytes(slice);
        head.unread_bytes += bytes;
        if head.unread_bytes > read_ahead {
            head.polling = Polling::Paused;
        }
        if let Some(copy) = copy.filter(|it| it.from < next.offset) {
            assert!(head.slices.back().is_none_or(|last| last.next.offset < next.offset));
            head.slices.push_back(copy);
            self.cached.push_back((partition, bytes, now));
            self.cached_bytes += bytes;
            self.evict(None);
        }
        self.record_change(partition);
    }

    /// Stops polling a partition, and makes the streams at its head read for themselves.
    pub(super) fn interrupt(&mut self, partition: u32) {
        if let Some(head) = self.heads.get_mut(&partition) {
            head.polling = Polling::Interrupted;
            self.record_change(partition);
        }
    }

    /// Returns the positions at which the feed waits for records, ordered by partition.
    pub(super) fn polled(&self) -> Vec<(u32, LogPosition)> {
        let active = self.heads.iter().filter(|(_, head)| head.polling == Polling::Active);
        active.map(|(partition, head)| (*partition, head.position)).collect()
    }

    /// Whether a partition has joined [`Self::polled`] since the last call.
    pub(super) fn take_resumed(&mut self) -> bool {
        std::mem::take(&mut self.has_resumed)
    }

    pub(super) fn change_count(&self) -> u64 {
        self.change_count
    }

    /// Returns the partitions that changed after the first `count` changes, if they are all known.
    pub(super) fn changes_since(&self, count: u64) -> Option<impl Iterator<Item = u32> + '_> {
        let missed = usize::try_from(self.change_count - count).ok()?;
        Some(self.changes.range(self.changes.len().checked_sub(missed)?..).copied())
    }

    pub(super) fn set_cached_bytes_max(&mut self, bytes_max: usize) {
        self.cached_bytes_max = bytes_max;
    }

    /// Drops the oldest slices while the cache is too large, or they arrived before `expired`.
    pub(super) fn evict(&mut self, expired: Option<Duration>) {
        while let Some(&(partition, bytes, arrived_at)) = self.cached.front()
            && (self.cached_bytes > self.cached_bytes_max || Some(arrived_at) < expired)
        {
            let slice = self.heads.get_mut(&partition).and_then(|head| head.slices.pop_front());
            assert!(slice.is_some(), "every entry of `cached` has its slice");
            self.cached.pop_front();
            self.cached_bytes -= bytes;
        }
    }

    fn record_change(&mut self, partition: u32) {
        if self.changes.len() == CHANGES_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back(partition);
        self.change_count += 1;
    }
}
