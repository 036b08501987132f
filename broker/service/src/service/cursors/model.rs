//! Runs streams and their shared heads against simple logs, in random order and with faults.
//!
//! From any cursor, every stream must get every event once and in partition order, unless a gap
//! reports it. Once the faults end, every stream must reach the end without polling.

use std::time::Duration;

use bytes::Bytes;
use highwater_wire::epochs::{RECOVERY_STEP, may_span_recovery};
use highwater_wire::v1;
use proptest::prelude::*;

use super::cursor::{Cursor, LogPosition};
use super::heads::Heads;
use super::lanes::{Lanes, Route};
use super::read::{PartitionSlice, ReadOutcome};

const STREAMS: usize = 3;
const PARTITIONS_MAX: u32 = 5;

/// A partition at its leader.
#[derive(Default)]
struct Log {
    /// For each offset, the event's ID, or `None` for a marker.
    entries: Vec<Option<i64>>,
    start: i64,
    epoch: u64,
    /// For each recovery: the last epoch before it, and the log as it was.
    recoveries: Vec<(u64, Vec<Option<i64>>)>,
    /// For each recovery: the offset to which it truncated the log.
    truncations: Vec<i64>,
}

impl Log {
    fn end(&self) -> i64 {
        i64::try_from(self.entries.len()).unwrap()
    }

    /// Returns the events at some offsets, in the log as it was in `epoch`.
    fn events(&self, epoch: u64, from: i64, to: i64) -> Vec<(i64, i64)> {
        let earlier = self.recoveries.iter().find(|(last, _)| epoch <= *last);
        let entries = earlier.map_or(&self.entries, |(_, entries)| entries);
        let event = |offset: i64| Some((offset, entries[usize::try_from(offset).unwrap()]?));
        (from..to).filter_map(event).collect()
    }

    /// Returns the offset up to which a position from `epoch` is still valid.
    fn valid_end(&self, epoch: Option<u64>) -> i64 {
        let since = self.recoveries.iter().zip(&self.truncations);
        let since = since.filter(|((last, _), _)| epoch.is_some_and(|epoch| epoch <= *last));
        since.map(|(_, offset)| *offset).min().unwrap_or(i64::MAX)
    }

    fn needs_fetch(&self, position: LogPosition) -> bool {
        position.epoch.is_some_and(|epoch| may_span_recovery(epoch, self.epoch))
    }

    fn read(&self, partition: u32, position: LogPosition, count: i64) -> PartitionSlice {
        let (from, valid_end) = (position.offset, self.valid_end(position.epoch));
        if valid_end < from {
            let next = LogPosition { offset: valid_end, ..position };
            return PartitionSlice::gap(partition, from, next);
        }
        if from < self.start {
            let next = LogPosition { offset: self.start, epoch: Some(self.epoch) };
            return PartitionSlice::gap(partition, from, next);
        }
        let next = LogPosition { offset: self.end().min(from + count), epoch: Some(self.epoch) };
        let record = |(offset, timestamp_ms)| v1::FetchedRecord {
            offset,
            timestamp_ms,
            value: Some(Bytes::from_static(&[0; 100])),
            ..Default::default()
        };
        let records = self.events(self.epoch, from, next.offset).into_iter().map(record).collect();
        PartitionSlice { partition, from, records, next, ..PartitionSlice::default() }
    }
}

type Outcomes = Vec<(u32, ReadOutcome)>;

struct Stream {
    lanes: Lanes,
    /// The position after what the client has received.
    received: Cursor,
    requests: Vec<(Route, Vec<(u32, LogPosition)>)>,
    responses: Vec<(Route, Outcomes)>,
}

#[derive(Default)]
struct Model {
    logs: Vec<Log>,
    heads: Heads,
    streams: Vec<Stream>,
    /// The response to the feed's poll, until it is applied.
    polled: Outcomes,
    events: i64,
}

impl Model {
    fn new() -> Self {
        let mut model = Self { logs: vec![Log::default()], ..Self::default() };
        model.heads.set_cached_bytes_max(3_000);
        model.streams = (0..STREAMS).map(|_| model.open(model.cursor_at(0))).collect();
        model
    }

    fn cursor_at(&self, offset: i64) -> Cursor {
        let mut cursor = Cursor::new("t", "id", true);
        for (log, partition) in self.logs.iter().zip(0..) {
            let offset = offset.min(log.end());
            cursor.set(partition, LogPosition { offset, epoch: Some(log.epoch) });
        }
        cursor
    }

    fn open(&self, received: Cursor) -> Stream {
        let lanes = Lanes::new(received.clone(), &self.heads);
        Stream { lanes, received, requests: Vec::new(), responses: Vec::new() }
    }

    fn offer(&mut self, outcomes: &Outcomes, is_cached: bool) {
        for (_, outcome) in outcomes {
            if let ReadOutcome::Slice(slice @ PartitionSlice { is_gap: false, .. }) = outcome {
                self.heads.offer(slice, is_cached.then(|| slice.clone()), Duration::ZERO);
            }
        }
    }

    /// Takes one slice, and checks it against the log. Returns whether there was one.
    fn take(&mut self, index: usize, bytes_max: usize) -> bool {
        let Stream { lanes, received, requests, .. } = &mut self.streams[index];
        lanes.grow_to(u32::try_from(self.logs.len()).unwrap());
        lanes.apply_changes(&self.heads);
        let slice = lanes.take(&mut self.heads, bytes_max, &|it| Some(u64::from(it % 2)));
        requests.extend(std::iter::from_fn(|| lanes.start_read()));
        // Without a slice, the cursor passes only offsets that have no event.
        for (log, partition) in self.logs.iter().zip(0..) {
            let (old, new) = (received.position(partition), lanes.cursor().position(partition));
            assert!(old.offset <= new.offset);
            assert_eq!(log.events(new.epoch.unwrap_or(log.epoch), old.offset, new.offset), []);
        }
        let Some(slice) = slice else {
            received.clone_from(lanes.cursor());
            return false;
        };
        let (log, before) =
            (&self.logs[slice.partition as usize], lanes.cursor().position(slice.partition));
        assert_eq!(slice.from, before.offset);
        if !slice.is_gap {
            let epoch = slice.next.epoch.unwrap();
            let got: Vec<_> = slice.records.iter().map(|it| (it.offset, it.timestamp_ms)).collect();
            assert_eq!(got, log.events(epoch, slice.from, slice.next.offset));
            if let Some(earlier) = before.epoch {
                let history = |epoch| log.events(epoch, 0, slice.from);
                assert_eq!(history(earlier), history(epoch), "a recovery went unreported");
            }
        }
        lanes.advance_to(None);
        received.clone_from(lanes.cursor());
        true
    }

    /// Serves a stream's oldest request, with room for `room` partitions.
    fn serve(&mut self, index: usize, room: usize, count: i64, is_cached: bool) {
        let requests = &mut self.streams[index].requests;
        let Some((route, positions)) = (!requests.is_empty()).then(|| requests.remove(0)) else {
            return;
        };
        let read = |(partition, position): (u32, LogPosition)| {
            let log = &self.logs[partition as usize];
            if matches!(route, Route::Read(_)) && log.needs_fetch(position) {
                return (partition, ReadOutcome::NeedsFetch);
            }
            (partition, ReadOutcome::Slice(log.read(partition, position, count)))
        };
        let outcomes: Outcomes = positions.into_iter().take(room).map(read).collect();
        self.offer(&outcomes, is_cached);
        self.streams[index].responses.push((route, outcomes));
    }

    fn respond(&mut self, index: usize) {
        let Stream { lanes, responses, .. } = &mut self.streams[index];
        if let Some((route, outcomes)) = responses.pop() {
            lanes.finish_read(route, outcomes);
        }
    }

    /// Applies the last poll's response, and polls again. Returns whether either had anything.
    fn poll(&mut self, count: i64, is_cached: bool) -> bool {
        let outcomes = std::mem::take(&mut self.polled);
        self.offer(&outcomes, is_cached);
        for (partition, outcome) in &outcomes {
            if !matches!(outcome, ReadOutcome::Slice(PartitionSlice { is_gap: false, .. })) {
                self.heads.interrupt(*partition);
            }
        }
        for (partition, position) in self.heads.polled() {
            let log = &self.logs[partition as usize];
            if log.needs_fetch(position) {
                self.polled.push((partition, ReadOutcome::NeedsFetch));
            } else if position.offset < log.end() {
                let slice = log.read(partition, position, count);
                self.polled.push((partition, ReadOutcome::Slice(slice)));
            }
        }
        !outcomes.is_empty() || !self.polled.is_empty()
    }

    fn step(&mut self, action: u8, target: u8, amount: u8) {
        let (index, partition) = (target as usize % STREAMS, target as usize % self.logs.len());
        let (count, is_cached) = (i64::from(amount % 6) + 1, !amount.is_multiple_of(5));
        let log = &mut self.logs[partition];
        let retained = log.start + i64::from(amount) % (log.end() - log.start + 1);
        match action {
            0..20 => {
                for _ in 0..count {
                    self.events += 1;
                    log.entries.push(Some(self.events).filter(|id| id % 4 != 0));
                }
            }
            20..45 => _ = self.take(index, 3 * amount as usize),
            45..60 => self.serve(index, amount as usize % 2 + 1, count, is_cached),
            60..75 => self.respond(index),
            75..88 => _ = self.poll(count, is_cached),
            88 | 89 => self.streams[index].lanes.retry(),
            90 => log.start = retained,
            91 => log.epoch += 1,
            // A position without an epoch cannot detect a recovery, so every stream has one.
            92 if self
                .streams
                .iter()
                .all(|it| it.received.epochs.keys().any(|it| *it as usize == partition)) =>
            {
                log.recoveries.push((log.epoch, log.entries.clone()));
                log.truncations.push(retained);
                log.entries.truncate(usize::try_from(retained).unwrap());
                log.epoch += RECOVERY_STEP;
            }
            93 if self.logs.len() < PARTITIONS_MAX as usize => self.logs.push(Log::default()),
            94 | 95 => {
                let text = self.streams[index].received.to_compact_text();
                self.streams[index] = self.open(Cursor::parse("t", &text).unwrap());
            }
            96 => self.streams[index] = self.open(self.cursor_at(amount.into())),
            97 => self.heads.interrupt(u32::try_from(partition).unwrap()),
            98 => self.heads.evict(Some(Duration::MAX)),
            _ => {
                let Stream { lanes, requests, .. } = &mut self.streams[index];
                if let Some((route, _)) = requests.pop() {
                    lanes.fail_read(route);
                }
            }
        }
    }

    /// Runs without faults until nothing is left to do.
    fn finish(&mut self) {
        for _ in 0..10_000 {
            let mut is_busy = self.poll(5, true);
            for index in 0..STREAMS {
                self.streams[index].lanes.retry();
                self.serve(index, usize::MAX, 5, true);
                self.respond(index);
                is_busy |= self.take(index, 1_000) || !self.streams[index].lanes.is_following();
            }
            if !is_busy && !self.poll(5, true) && self.are_all_idle() {
                return;
            }
        }
        panic!("the streams keep reading");
    }

    fn are_all_idle(&mut self) -> bool {
        self.streams.iter_mut().all(|stream| {
            stream.lanes.apply_changes(&self.heads);
            !stream.lanes.has_work()
        })
    }
}

proptest! {
    #[test]
    fn every_stream_gets_every_event_once_and_in_order(
        steps in prop::collection::vec((0_u8..100, any::<u8>(), any::<u8>()), 0..400),
    ) {
        let mut model = Model::new();
        for (action, target, amount) in steps {
            model.step(action, target, amount);
        }
        model.finish();
        for stream in &model.streams {
            prop_assert_eq!(&stream.received.next, &model.cursor_at(i64::MAX).next);
        }
    }
}

#[test]
fn streams_at_the_head_need_no_reads_of_their_own() {
    let mut model = Model::new();
    model.finish();
    for _ in 0..20 {
        model.step(0, 0, 1);
        while model.poll(5, true) {}
        for index in 0..STREAMS {
            assert!(model.take(index, 1_000) && !model.take(index, 1_000));
            assert!(model.streams[index].lanes.is_following());
        }
    }
}

#[test]
fn feed_stops_reading_ahead_of_stalled_streams() {
    let mut model = Model::new();
    model.finish();
    (0..100).for_each(|_| model.step(0, 0, 5));
    while model.poll(5, true) {}
    assert!(model.heads.polled().is_empty());
    assert!(model.heads.is_behind(0, LogPosition { offset: 30, epoch: Some(0) }));
}
