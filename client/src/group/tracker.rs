//! Tracks the delivered events of one partition, so that the committed offset never passes an event
//! that is not done.

use std::collections::VecDeque;
use std::ops::Range;

use super::finished::{Anchor, FinishedOffsets};

/// The state of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EntryState {
    /// The application is handling it.
    Handling,
    /// It is done.
    Done,
    /// It was dropped without an acknowledgement, and will be redelivered to the partition's next
    /// reader.
    Dropped,
}

/// Events that were delivered together.
#[derive(Clone, Copy, Debug)]
struct Entry {
    /// The first offset, which identifies the entry.
    first: i64,
    events: usize,
    state: EntryState,
}

/// The deliveries of one partition.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    /// The offset after the last event delivered.
    position: Option<i64>,
    /// The deliveries from the first one that is not done, in offset order. Adjacent ones that are
    /// done are merged, so the length follows the number of unfinished events.
    entries: VecDeque<Entry>,
    /// The number of events in `entries`.
    unacked: usize,
    /// The number of entries being handled.
    handling: usize,
    /// The offsets that the partition's previous owner has finished.
    inherited: Vec<Range<i64>>,
    /// The last event that commits may list as finished. Only a worker sets it.
    anchor: Option<Anchor>,
}

impl Tracker {
    /// Takes over the events that the partition's previous owner has finished.
    pub(super) fn inherit(&mut self, finished: FinishedOffsets) {
        self.inherited = finished.ranges;
        self.anchor_at(finished.anchor);
    }

    /// Returns whether the previous owner has finished the event at `offset`.
    pub(super) fn is_inherited(&self, offset: i64) -> bool {
        let index = self.inherited.partition_point(|range| range.end <= offset);
        self.inherited.get(index).is_some_and(|range| range.contains(&offset))
    }

    pub(super) fn anchor_at(&mut self, anchor: Anchor) {
        self.anchor = self.anchor.max(Some(anchor));
    }

    /// Returns the finished events beyond the committable offset, if there are any to list.
    pub(super) fn finished(&self) -> Option<FinishedOffsets> {
        let (anchor, position) = self.anchor.zip(self.position)?;
        let ends = self.entries.iter().skip(1).map(|entry| entry.first).chain([position]);
        let done = self.entries.iter().zip(ends).filter(|(it, _)| it.state == EntryState::Done);
        let done = done.map(|(entry, end)| entry.first..end.min(anchor.offset + 1));
        let unread = self.inherited.iter().map(|range| range.start.max(position)..range.end);
        let ranges: Vec<_> = done.chain(unread).filter(|range| !range.is_empty()).collect();
        (!ranges.is_empty()).then_some(FinishedOffsets { ranges, anchor })
    }

    /// Records the delivery of `events` events with offsets `first..=last`. Deliveries must be in
    /// offset order.
    pub(super) fn delivered(&mut self, first: i64, last: i64, events: usize) {
        debug_assert!(self.position <= Some(first), "deliveries must be in offset order");
        self.position = Some(last + 1);
        self.entries.push_back(Entry { first, events, state: EntryState::Handling });
        self.unacked += events;
        self.handling += 1;
    }

    /// Extends the entry that starts at `first` to the offset `last`.
    pub(super) fn extend(&mut self, first: i64, last: i64) {
        if self.find(first).is_some() {
            self.position = Some(last + 1);
        }
    }

    /// Records that there are no further events before `position`.
    pub(super) fn skip_to(&mut self, position: i64) {
        self.position = self.position.max(Some(position));
    }

    /// Marks the entry that starts at `first` as done, even if it was dropped earlier.
    pub(super) fn done(&mut self, first: i64) {
        self.set(first, EntryState::Done);
        let index = self.entries.partition_point(|entry| entry.first < first);
        self.merge_if_done(index + 1);
        self.merge_if_done(index);
        if let Some(entry) = self.entries.pop_front_if(|entry| entry.state == EntryState::Done) {
            self.unacked -= entry.events;
        }
    }

    /// Merges the entry at `index` into the one before it, if both are done.
    fn merge_if_done(&mut self, index: usize) {
        let is_done =
            |index| self.entries.get(index).is_some_and(|it| it.state == EntryState::Done);
        if index > 0
            && is_done(index - 1)
            && is_done(index)
            && let Some(merged) = self.entries.remove(index)
        {
            self.entries[index - 1].events += merged.events;
        }
    }

    /// Marks the entry that starts at `first` as dropped.
    pub(super) fn dropped(&mut self, first: i64) {
        if self.find(first).is_some_and(|entry| entry.state == EntryState::Handling) {
            self.set(first, EntryState::Dropped);
        }
    }

    fn set(&mut self, first: i64, state: EntryState) {
        if let Some(entry) = self.find(first) {
            let was_handling = std::mem::replace(&mut entry.state, state) == EntryState::Handling;
            self.handling -= usize::from(was_handling);
        }
    }

    fn find(&mut self, first: i64) -> Option<&mut Entry> {
        let index = self.entries.binary_search_by_key(&first, |entry| entry.first).ok()?;
        self.entries.get_mut(index)
    }

    /// Returns the offset at which a new reader should resume, or `None` if nothing was delivered.
    pub(super) fn committable(&self) -> Option<i64> {
        let position = self.position?;
        Some(self.entries.front().map_or(position, |entry| entry.first))
    }

    /// Returns what [`Tracker::committable`] would if the entries that start at the offsets in
    /// `also_done`, which is sorted, were done.
    pub(super) fn committable_with(&self, also_done: &[i64]) -> Option<i64> {
        let is_open = |entry: &&Entry| {
            entry.state != EntryState::Done && also_done.binary_search(&entry.first).is_err()
        };
        self.entries.iter().find(is_open).map(|entry| entry.first).or(self.position)
    }

    /// Returns the offset after the last event delivered.
    pub(super) fn position(&self) -> Option<i64> {
        self.position
    }

    /// Returns the number of tracked events: those from the first one that is not done.
    pub(super) fn unacked(&self) -> usize {
        self.unacked
    }

    /// Returns the number of events or batches being handled.
    pub(super) fn handling(&self) -> usize {
        self.handling
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committable_offset_stops_at_the_first_unfinished_event() {
        let mut tracker = Tracker::default();
        assert_eq!(tracker.committable(), None);
        for offset in [10, 11, 14] {
            tracker.delivered(offset, offset, 1);
        }
        assert_eq!((tracker.committable(), tracker.handling()), (Some(10), 3));
        tracker.done(11);
        assert_eq!(tracker.committable(), Some(10));
        tracker.done(10);
        assert_eq!(tracker.committable(), Some(14), "compaction gaps are skipped");
        tracker.done(14);
        tracker.done(14);
        assert_eq!((tracker.committable(), tracker.handling()), (Some(15), 0));
    }

    #[test]
    fn dropped_event_is_not_being_handled_but_blocks_the_commit() {
        let mut tracker = Tracker::default();
        tracker.delivered(0, 0, 1);
        tracker.delivered(1, 1, 1);
        tracker.dropped(0);
        tracker.done(1);
        assert_eq!((tracker.committable(), tracker.handling()), (Some(0), 0));
        assert_eq!(tracker.unacked(), 2, "the later event is still tracked");
        tracker.dropped(1);
        tracker.done(0);
        assert_eq!(tracker.committable(), Some(2));
    }

    #[test]
    fn trailing_gap_is_committed_once_the_events_before_it_are_done() {
        let mut tracker = Tracker::default();
        tracker.delivered(3, 4, 2);
        tracker.skip_to(9);
        assert_eq!(tracker.committable(), Some(3));
        tracker.done(3);
        assert_eq!(tracker.committable(), Some(9));
    }

    #[test]
    fn finished_events_are_merged_and_pass_from_owner_to_owner() {
        let mut first = Tracker::default();
        (0..8).for_each(|offset| first.delivered(offset, offset, 1));
        first.anchor_at(Anchor { offset: 7, checksum: 0 });
        first.skip_to(10);
        [1, 3, 2, 7, 6].into_iter().for_each(|offset| first.done(offset));
        assert_eq!((first.entries.len(), first.unacked()), (5, 8));
        assert_eq!(first.finished().unwrap().ranges, [1..4, 6..8], "nothing beyond the anchor");

        let mut second = Tracker::default();
        second.inherit(first.finished().unwrap());
        assert!((0..10).filter(|offset| second.is_inherited(*offset)).eq([1, 2, 3, 6, 7]));
        second.delivered(0, 0, 1);
        assert_eq!(second.finished(), first.finished());
    }

    #[test]
    fn a_batch_is_done_as_a_whole() {
        let mut tracker = Tracker::default();
        tracker.delivered(5, 5, 1);
        tracker.delivered(6, 19, 9);
        assert_eq!((tracker.unacked(), tracker.position()), (10, Some(20)));
        tracker.done(6);
        assert_eq!((tracker.committable(), tracker.unacked()), (Some(5), 10));
        tracker.done(5);
        assert_eq!((tracker.committable(), tracker.unacked()), (Some(20), 0));
    }
}
