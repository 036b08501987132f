//! Tracks the delivered events of one partition, so that the committed offset never passes an event
//! that is not done.

use std::collections::VecDeque;

/// The state of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// The application is handling it.
    Out,
    /// It is done.
    Done,
    /// It was dropped without an acknowledgement, and will be redelivered to the partition's next
    /// reader.
    Dropped,
}

/// Events that were delivered together.
#[derive(Clone, Copy, Debug)]
struct Portion {
    /// The first offset, which identifies the entry.
    first: i64,
    events: usize,
    fate: Fate,
}

/// The deliveries of one partition.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    /// The offset after the last event delivered.
    position: Option<i64>,
    /// The deliveries from the first one that is not done, in offset order.
    portions: VecDeque<Portion>,
    /// The number of events in `entries`.
    undone: usize,
    /// The number of entries being handled.
    out: usize,
}

impl Tracker {
    /// Records the delivery of `events` events with offsets `first..=last`. Deliveries must be in
    /// offset order.
    pub(super) fn handed_out(&mut self, first: i64, last: i64, events: usize) {
        debug_assert!(self.position <= Some(first), "events of a partition come in order");
        self.position = Some(last + 1);
        self.portions.push_back(Portion { first, events, fate: Fate::Out });
        self.undone += events;
        self.out += 1;
    }

    /// Extends the entry that starts at `first` to the offset `last`.
    pub(super) fn grown(&mut self, first: i64, last: i64) {
        if self.find(first).is_some() {
            self.position = Some(last + 1);
        }
    }

    /// Marks the entry that starts at `first` as done, even if it was dropped earlier.
    pub(super) fn done(&mut self, first: i64) {
        self.set(first, Fate::Done);
        while let Some(portion) = self.portions.front().filter(|it| it.fate == Fate::Done) {
            self.undone -= portion.events;
            self.portions.pop_front();
        }
    }

    /// Marks the entry that starts at `first` as dropped.
    pub(super) fn dropped(&mut self, first: i64) {
        if self.find(first).is_some_and(|portion| portion.fate == Fate::Out) {
            self.set(first, Fate::Dropped);
        }
    }

    fn set(&mut self, first: i64, fate: Fate) {
        if let Some(portion) = self.find(first) {
            let was_out = std::mem::replace(&mut portion.fate, fate) == Fate::Out;
            self.out -= usize::from(was_out);
        }
    }

    fn find(&mut self, first: i64) -> Option<&mut Portion> {
        let place = self.portions.binary_search_by_key(&first, |portion| portion.first).ok()?;
        self.portions.get_mut(place)
    }

    /// Returns the offset at which a new reader should resume, or `None` if nothing was delivered.
    pub(super) fn committable(&self) -> Option<i64> {
        let position = self.position?;
        Some(self.portions.front().map_or(position, |portion| portion.first))
    }

    /// Returns the offset after the last event delivered.
    pub(super) fn position(&self) -> Option<i64> {
        self.position
    }

    /// Returns the number of tracked events: those from the first one that is not done.
    pub(super) fn undone(&self) -> usize {
        self.undone
    }

    /// Returns the number of events or batches being handled.
    pub(super) fn out(&self) -> usize {
        self.out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_stops_at_the_first_event_that_is_not_done() {
        let mut tracker = Tracker::default();
        assert_eq!(tracker.committable(), None);
        for offset in [10, 11, 14] {
            tracker.handed_out(offset, offset, 1);
        }
        assert_eq!((tracker.committable(), tracker.out()), (Some(10), 3));
        tracker.done(11);
        assert_eq!(tracker.committable(), Some(10));
        tracker.done(10);
        assert_eq!(tracker.committable(), Some(14), "compaction gaps are skipped");
        tracker.done(14);
        tracker.done(14);
        assert_eq!((tracker.committable(), tracker.out()), (Some(15), 0));
    }

    #[test]
    fn what_was_dropped_is_in_nobodys_hands_but_holds_progress_up() {
        let mut tracker = Tracker::default();
        tracker.handed_out(0, 0, 1);
        tracker.handed_out(1, 1, 1);
        tracker.dropped(0);
        tracker.done(1);
        assert_eq!((tracker.committable(), tracker.out()), (Some(0), 0));
        assert_eq!(tracker.undone(), 2, "the later event is still tracked");
        tracker.dropped(1);
        tracker.done(0);
        assert_eq!(tracker.committable(), Some(2));
    }

    #[test]
    fn a_batch_is_done_as_a_whole() {
        let mut tracker = Tracker::default();
        tracker.handed_out(5, 5, 1);
        tracker.handed_out(6, 19, 9);
        assert_eq!((tracker.undone(), tracker.position()), (10, Some(20)));
        tracker.done(6);
        assert_eq!((tracker.committable(), tracker.undone()), (Some(5), 10));
        tracker.done(5);
        assert_eq!((tracker.committable(), tracker.undone()), (Some(20), 0));
    }
}
