//! The decisions of one stream: which partition is next, and whether its records come from the
//! shared [`Heads`] or from a read of its own. No clock and no I/O.

use std::collections::{BTreeMap, VecDeque};

use super::cursor::{Cursor, LogPosition};
use super::heads::{Heads, Lookup};
use super::read::{PartitionSlice, ReadOutcome};
use crate::cluster::NodeId;

/// The most partitions in one request. Only a few fit into the response if they have records.
const REQUEST_PARTITIONS_MAX: usize = if cfg!(test) { 2 } else { 512 };

/// Where a stream's own read goes. Each route has at most one read in flight, so a leader that is
/// slow, or a fetch that waits for a download, delays no other route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    /// One request for many partitions.
    Read(NodeId),
    /// A fetch of one partition.
    Fetch(NodeId),
}

/// What a partition is waiting for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// Its turn, in `due`.
    #[default]
    Due,
    /// A change of its head.
    AtHead,
    /// Its route, in `queued`.
    Queued,
    /// A response, in `in_flight`.
    InFlight,
    /// The end of a backoff, in `delayed`.
    Delayed,
}

/// One partition of a stream.
#[derive(Debug, Default)]
struct Lane {
    state: State,
    /// Whether the position is known to be in the log.
    is_verified: bool,
    /// Whether the last read of its own made no progress. Another would spin.
    was_empty: bool,
    /// The result of a read of its own, until all of it is taken.
    slice: Option<Box<PartitionSlice>>,
}

/// The partitions of one stream.
///
/// Invariant: each partition of the cursor is in the one list that its [`State`] names, once.
#[derive(Debug)]
pub(super) struct Lanes {
    cursor: Cursor,
    /// The partition and the end of the last slice, until the cursor has reached it.
    unfinished: Option<(u32, LogPosition)>,
    lanes: BTreeMap<u32, Lane>,
    due: VecDeque<u32>,
    queued: BTreeMap<Route, VecDeque<u32>>,
    in_flight: BTreeMap<Route, Vec<u32>>,
    delayed: Vec<u32>,
    /// How many changes of the heads have been applied.
    change_count: u64,
}

impl Lanes {
    pub(super) fn new(cursor: Cursor, heads: &Heads) -> Self {
        Self {
            lanes: cursor.next.keys().map(|partition| (*partition, Lane::default())).collect(),
            due: cursor.next.keys().copied().collect(),
            cursor,
            unfinished: None,
            queued: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            delayed: Vec::new(),
            change_count: heads.change_count(),
        }
    }

    pub(super) fn set_issue_time(&mut self, issued_ms: Option<i64>) {
        self.cursor.issued_ms = issued_ms;
    }

    pub(super) fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Moves the cursor to an offset in the last slice, or with `None` to the slice's end.
    pub(super) fn advance_to(&mut self, offset: Option<i64>) {
        let Some((partition, end)) = self.unfinished else { return };
        match offset {
            Some(offset) => {
                assert!((self.cursor.position(partition).offset..=end.offset).contains(&offset));
                self.cursor.set(partition, LogPosition { offset, ..end });
            }
            None => {
                self.cursor.set(partition, end);
                self.unfinished = None;
            }
        }
    }

    /// Adds the partitions that the topic has gained.
    pub(super) fn grow_to(&mut self, partitions: u32) {
        for partition in self.cursor.grow_to(partitions) {
            self.lanes.insert(partition, Lane::default());
            self.due.push_back(partition);
        }
    }

    /// Makes the partitions due whose heads have changed.
    pub(super) fn apply_changes(&mut self, heads: &Heads) {
        let changed: Vec<u32> = match heads.changes_since(self.change_count) {
            Some(changed) => changed.collect(),
            None => self.lanes.keys().copied().collect(),
        };
        self.change_count = heads.change_count();
        for partition in changed {
            if self.lanes.get(&partition).is_some_and(|lane| lane.state == State::AtHead) {
                self.make_due(partition, State::AtHead);
            }
        }
    }

    /// Makes the delayed partitions due, and the queued ones, whose leaders may have changed.
    pub(super) fn retry(&mut self) {
        for partition in std::mem::take(&mut self.queued).into_values().flatten() {
            self.make_due(partition, State::Queued);
        }
        for partition in std::mem::take(&mut self.delayed) {
            self.make_due(partition, State::Delayed);
        }
    }

    /// Whether [`Self::take`] or [`Self::start_read`] has something to do.
    pub(super) fn has_work(&self) -> bool {
        !self.due.is_empty() || self.free_route().is_some()
    }

    pub(super) fn has_delayed(&self) -> bool {
        !self.delayed.is_empty()
    }

    /// Whether no partition needs a read of its own.
    pub(super) fn is_following(&self) -> bool {
        self.queued.is_empty() && self.in_flight.is_empty() && self.delayed.is_empty()
    }

    /// Returns the next records or gap that needs no read, taking the partitions in turn. The cursor
    /// stays before the slice, until [`Self::advance_to`].
    pub(super) fn take(
        &mut self,
        heads: &mut Heads,
        bytes_max: usize,
        leader_of: &dyn Fn(u32) -> Option<NodeId>,
    ) -> Option<PartitionSlice> {
        assert!(self.unfinished.is_none(), "the last slice is finished");
        while let Some(partition) = self.due.pop_front() {
            let Some(slice) = self.visit(partition, heads, bytes_max, leader_of) else { continue };
            self.due.push_back(partition);
            if slice.is_gap || !slice.records.is_empty() {
                self.unfinished = Some((partition, slice.next));
                return Some(slice);
            }
            self.cursor.set(partition, slice.next);
        }
        None
    }

    /// Returns a due partition's next slice, or else moves it to the state in which it waits.
    fn visit(
        &mut self,
        partition: u32,
        heads: &mut Heads,
        bytes_max: usize,
        leader_of: &dyn Fn(u32) -> Option<NodeId>,
    ) -> Option<PartitionSlice> {
        let position = self.cursor.position(partition);
        let lane = self.lane(partition, State::Due);
        if let Some(own) = lane.slice.take() {
            if own.is_gap {
                return Some(*own);
            }
            let excerpt = own.excerpt(position, bytes_max);
            lane.slice = Some(own).filter(|own| excerpt.next.offset < own.next.offset);
            return Some(excerpt);
        }
        let was_empty = std::mem::take(&mut lane.was_empty);
        match heads.look_up(partition, position, lane.is_verified) {
            Lookup::Cached(slice) => return Some(slice.excerpt(position, bytes_max)),
            Lookup::AtHead { epoch } => {
                (lane.state, lane.is_verified) = (State::AtHead, true);
                self.cursor.set(partition, LogPosition { epoch, ..position });
            }
            Lookup::Missing => match leader_of(partition).filter(|_| !was_empty) {
                Some(leader) => self.enqueue(partition, State::Due, Route::Read(leader)),
                None => self.delay(partition, State::Due),
            },
        }
        None
    }

    /// Returns a read to start, if a route has partitions and no read in flight.
    pub(super) fn start_read(&mut self) -> Option<(Route, Vec<(u32, LogPosition)>)> {
        let route = self.free_route()?;
        let mut queue = self.queued.remove(&route)?;
        let count = if matches!(route, Route::Read(_)) { REQUEST_PARTITIONS_MAX } else { 1 };
        let partitions: Vec<u32> = queue.drain(..count.min(queue.len())).collect();
        if !queue.is_empty() {
            self.queued.insert(route, queue);
        }
        let mut positions = Vec::with_capacity(partitions.len());
        for &partition in &partitions {
            self.lane(partition, State::Queued).state = State::InFlight;
            positions.push((partition, self.cursor.position(partition)));
        }
        self.in_flight.insert(route, partitions);
        Some((route, positions))
    }

    /// Applies a route's response. Its slices must have been offered to the heads.
    pub(super) fn finish_read(&mut self, route: Route, outcomes: Vec<(u32, ReadOutcome)>) {
        let (Route::Read(leader) | Route::Fetch(leader)) = route;
        let mut outcomes: BTreeMap<u32, ReadOutcome> = outcomes.into_iter().collect();
        let mut answered = Vec::with_capacity(outcomes.len());
        // The partitions for which there was no room go first next time.
        for partition in self.in_flight.remove(&route).unwrap_or_default() {
            match outcomes.remove(&partition) {
                Some(outcome) => answered.push((partition, outcome)),
                None => self.make_due(partition, State::InFlight),
            }
        }
        for (partition, outcome) in answered {
            match outcome {
                ReadOutcome::Slice(slice) => {
                    assert_eq!(slice.from, self.cursor.position(partition).offset);
                    let lane = self.lane(partition, State::InFlight);
                    lane.is_verified = !slice.is_gap;
                    lane.was_empty = slice.next.offset == slice.from;
                    lane.slice = Some(Box::new(slice));
                    self.make_due(partition, State::InFlight);
                }
                ReadOutcome::NeedsFetch => {
                    self.enqueue(partition, State::InFlight, Route::Fetch(leader));
                }
                ReadOutcome::NotLeader => self.delay(partition, State::InFlight),
            }
        }
    }

    /// Delays the partitions of a route's read, which has failed with a transient error.
    pub(super) fn fail_read(&mut self, route: Route) {
        for partition in self.in_flight.remove(&route).unwrap_or_default() {
            self.delay(partition, State::InFlight);
        }
    }

    fn free_route(&self) -> Option<Route> {
        self.queued.keys().copied().find(|route| !self.in_flight.contains_key(route))
    }

    fn lane(&mut self, partition: u32, expected: State) -> &mut Lane {
        let lane = self.lanes.get_mut(&partition).expect("every listed partition has a lane");
        assert_eq!(lane.state, expected, "partition {partition}");
        lane
    }

    fn make_due(&mut self, partition: u32, from: State) {
        self.lane(partition, from).state = State::Due;
        self.due.push_back(partition);
    }

    fn enqueue(&mut self, partition: u32, from: State, route: Route) {
        self.lane(partition, from).state = State::Queued;
        self.queued.entry(route).or_default().push_back(partition);
    }

    fn delay(&mut self, partition: u32, from: State) {
        self.lane(partition, from).state = State::Delayed;
        self.delayed.push(partition);
    }
}
