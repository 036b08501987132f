//! The rules of [`PartitionCopy`], against a modelled source and log.

mod resuming;

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use highwater_wire::batch::{
    self, BatchBuilder, BatchHeader, BatchView, Compression, MarkerBatch, RecordView,
};
use proptest::collection::vec;
use proptest::prelude::*;

use super::comparison::{Comparison, Outcome};
use super::{Need, PartitionCopy, Step, Tail};
use crate::mirrors::source::{Fetched, SourceEpochEnd, SourceError, SourceErrorKind};
use crate::replica::{MirrorPosition, MirrorProgress, MirrorStatus};

const EPOCH: i32 = 4;
const HOUR_MS: i64 = 3_600_000;

fn at(offset: u64, batch: &[u8]) -> Bytes {
    let prefix = batch::stamped_prefix(batch, offset.cast_signed(), EPOCH);
    [&prefix[..], &batch[prefix.len()..]].concat().into()
}

/// Three records. `producer` makes them transactional.
fn three(offset: u64, compression: Compression, producer: Option<i64>) -> Bytes {
    let mut builder = BatchBuilder::new(compression);
    builder.set_producer(producer.unwrap_or(0), 0, 0);
    builder.set_transactional(producer.is_some());
    for number in offset..offset + 3 {
        builder
            .push(number.cast_signed(), Some(&number.to_be_bytes()), Some(&[7; 50]), &[])
            .unwrap();
    }
    at(offset, &builder.build().unwrap())
}

fn plain(offset: u64) -> Bytes {
    three(offset, Compression::None, None)
}

fn records(batch: &Bytes) -> Vec<RecordView> {
    BatchView::parse(batch.clone()).unwrap().records().unwrap().map(Result::unwrap).collect()
}

fn fetched(log_start_offset: u64, end: u64, bytes: &[u8]) -> Fetched {
    let (records, aborted) = (BytesMut::from(bytes), Vec::new());
    Fetched { log_start_offset, stable_offset: end, high_watermark: end, aborted, records }
}

/// A state machine and the log that it writes.
struct Leader {
    copy: PartitionCopy,
    position: MirrorPosition,
    records: Vec<RecordView>,
    /// The last batch that has records.
    last_batch: Option<Bytes>,
    start: u64,
    now_ms: i64,
}

impl Leader {
    fn new() -> Self {
        let position = MirrorPosition { leader_epoch: 1, log_end_offset: 0, status: None };
        Self {
            copy: PartitionCopy::new(&position),
            position,
            records: Vec::new(),
            last_batch: None,
            start: 0,
            now_ms: 1,
        }
    }

    fn with_first_batch() -> Self {
        let mut leader = Self::new();
        leader.receive(fetched(0, 3, &plain(0)));
        leader
    }

    fn receive(&mut self, fetched: Fetched) {
        let step = self.copy.on_fetched(Ok(fetched), self.now_ms);
        self.apply(step);
    }

    fn apply(&mut self, step: Step) {
        self.copy.check_invariants();
        for write in step.writes {
            assert_eq!(write.base_offset, self.position.log_end_offset);
            self.position.status =
                Some(MirrorStatus { progress: write.progress, stopped_at: None });
            let Some((batch, header)) = write.batch else { continue };
            assert_eq!(header, BatchHeader::read(&batch).unwrap());
            assert!(!header.is_idempotent() && !header.is_transactional());
            let batch = at(write.base_offset, &batch);
            self.records.extend(records(&batch));
            if header.record_count > 0 {
                self.last_batch = Some(batch);
            }
            self.position.log_end_offset += u64::from(header.offset_span());
        }
        self.start = step.trim_to.unwrap_or(self.start);
    }

    fn restart(&mut self) {
        self.copy = PartitionCopy::new(&self.position);
        self.validate();
    }

    /// Passes the checks before copying resumes, without comparing any record.
    fn validate(&mut self) {
        self.copy.on_epoch_end(Ok(Some(SourceEpochEnd { epoch: EPOCH, end_offset: u64::MAX })));
        if let Need::Tail { end, .. } = self.copy.need() {
            self.copy.on_tail(Tail::new(end, &[], 0).unwrap());
        }
    }

    fn find_out_of_range(&mut self, start: u64, end: u64) {
        self.copy.on_fetched(Err(SourceError::new(SourceErrorKind::OffsetOutOfRange, "")), 1);
        assert_eq!(self.copy.need(), Need::Bounds);
        self.copy.on_bounds(start, end);
    }

    fn stored(&self) -> MirrorProgress {
        self.position.status.unwrap().progress
    }

    fn failure(&self) -> &str {
        self.copy.progress().failure.as_deref().unwrap_or_default()
    }
}

/// A source's log with interleaved transactions.
#[derive(Default)]
struct SourceLog {
    end: u64,
    /// By the offset after each batch.
    batches: BTreeMap<u64, Bytes>,
    open: BTreeMap<i64, Vec<RecordView>>,
    /// By the offset of the marker.
    aborted: BTreeMap<u64, (u64, i64)>,
    committed: Vec<RecordView>,
}

impl SourceLog {
    fn publish(&mut self, compression: Compression, producer: Option<i64>) {
        let batch = three(self.end, compression, producer);
        match producer {
            Some(id) => self.open.entry(id).or_default().extend(records(&batch)),
            None => self.committed.extend(records(&batch)),
        }
        self.end += 3;
        self.batches.insert(self.end, batch);
    }

    fn finish(&mut self, producer_id: i64, is_commit: bool) {
        let pending = self.open.remove(&producer_id).unwrap_or_default();
        if is_commit {
            self.committed.extend(pending);
        } else if let Some(first) = pending.first() {
            self.aborted.insert(self.end, (first.offset.cast_unsigned(), producer_id));
        }
        let marker =
            MarkerBatch { producer_id, producer_epoch: 0, is_commit, coordinator_epoch: 0 };
        self.batches.insert(self.end + 1, at(self.end, &marker.encode(0)));
        self.end += 1;
    }

    fn fetch(&self, from: u64, bytes_max: usize) -> Fetched {
        let bytes = self.batches.range(from + 1..).flat_map(|(_, batch)| batch.iter().copied());
        let aborted = self.aborted.range(from..).map(|(_, aborted)| *aborted).collect();
        Fetched { aborted, ..fetched(0, self.end, &bytes.take(bytes_max).collect::<Vec<u8>>()) }
    }
}

proptest! {
    #[test]
    fn copy_equals_the_committed_records_wherever_responses_and_writes_are_cut(
        actions in vec((0..6_u8, 0..3_i64), 0..30),
        cuts in vec((0..1_500_usize, 0..6_usize), 0..12),
    ) {
        let mut source = SourceLog::default();
        for (action, producer) in actions {
            match action {
                0 => source.publish(Compression::Snappy, None),
                1 | 2 => source.publish(Compression::None, Some(producer)),
                3 | 4 => source.finish(producer, action == 3),
                _ => source.end += 5,
            }
        }
        (0..3).for_each(|producer| source.finish(producer, producer == 0));
        source.committed.sort_by_key(|record| record.offset);
        let mut leader = Leader::new();
        for (bytes_max, writes_max) in cuts.into_iter().chain([(usize::MAX, usize::MAX)]) {
            let Need::Records(from) = leader.copy.need() else { panic!("{:?}", leader.copy) };
            let mut step = leader.copy.on_fetched(Ok(source.fetch(from, bytes_max)), 1);
            let crashes = step.writes.len() > writes_max;
            step.writes.truncate(writes_max);
            leader.apply(step);
            if crashes {
                leader.restart();
            }
        }
        prop_assert_eq!(leader.position.log_end_offset, source.end);
        prop_assert_eq!(leader.records, source.committed);
    }

    /// `Leader::apply` checks that the writes are consecutive and readable.
    #[test]
    fn mutated_batches_give_few_and_valid_writes(
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        end in 0..u64::MAX >> 1,
    ) {
        let mut bytes = plain(3).to_vec();
        for (index, byte) in changes {
            *index.get_mut(&mut bytes) = byte;
        }
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        let mut leader = Leader::with_first_batch();
        let step = leader.copy.on_fetched(Ok(fetched(0, end, &bytes)), 1);
        prop_assert!(step.writes.len() < 70);
        leader.apply(step);
    }
}

#[test]
fn batch_stays_in_the_response_buffer_and_keeps_its_append_time() {
    let batch = three(0, Compression::Zstd, Some(5));
    let batch = batch::stamp_append_time(&batch, &BatchHeader::read(&batch).unwrap(), 777);
    let response = fetched(0, 3, &batch);
    let buffer = response.records.as_ptr();
    let step = Leader::new().copy.on_fetched(Ok(response), 1);
    let (copied, _) = step.writes[0].batch.clone().unwrap();
    assert_eq!(copied.as_ptr(), buffer);
    assert_eq!(copied[batch::HEADER_BYTES..], batch[batch::HEADER_BYTES..]);
    assert!(records(&copied).iter().all(|record| record.timestamp_ms == 777));
}

#[test]
fn events_that_the_source_has_lost_are_a_loss_in_the_copy() {
    let loss = at(3, &batch::loss(5));
    for sent in [batch::gap_marker(&loss).unwrap(), loss] {
        let step = Leader::with_first_batch().copy.on_fetched(Ok(fetched(0, 8, &sent)), 1);
        let copied = step.writes.into_iter().filter_map(|it| Some((it.base_offset, it.batch?.0)));
        assert_eq!(Vec::from_iter(copied), [(3, batch::loss(5))]);
    }
}

#[test]
fn a_copy_keeps_the_last_events_that_the_source_has_lost() {
    let mut comparison = Comparison::new(Tail::new(0, &[plain(0)], 0).unwrap(), 3);
    let marker = batch::gap_marker(&at(0, &batch::loss(3))).unwrap();
    comparison.advance(fetched(0, 3, &marker), false).unwrap();
    assert_eq!(comparison.outcome(), Outcome::Equal);
}

#[test]
fn whole_batch_after_its_excerpt_adds_only_the_rest() {
    let mut leader = Leader::new();
    let first = BatchView::parse(plain(0)).unwrap().excerpt(0, 0).unwrap();
    leader.receive(fetched(0, 3, &first));
    assert_eq!(leader.copy.need(), Need::Records(1));
    leader.receive(fetched(0, 3, &plain(0)));
    assert_eq!(leader.records, records(&plain(0)));
}

#[test]
fn distant_log_start_within_a_batch_is_reached_without_counting() {
    let (mut leader, base) = (Leader::new(), 300_000_000_000);
    let batch = three(base, Compression::Zstd, None);
    leader.find_out_of_range(base + 1, base + 3);
    for _ in 0..3 {
        assert_eq!(leader.copy.need(), Need::Records(base + 1));
        leader.receive(fetched(base + 1, base + 3, &batch));
    }
    assert_eq!(leader.records, records(&batch));
    assert_eq!((leader.start, leader.stored().skipped_offsets), (base + 1, 0));
}

#[test]
fn skipped_offsets_count_once_if_a_crash_loses_the_gap() {
    let mut leader = Leader::with_first_batch();
    for _ in 0..2 {
        leader.position.log_end_offset = 3;
        leader.restart();
        leader.find_out_of_range(10, 10);
        leader.receive(fetched(10, 10, &[]));
        assert_eq!((leader.start, leader.stored().skipped_offsets), (10, 7));
    }
    // The last batch's epoch may have ended before the gap, which is not a truncation.
    assert_eq!(PartitionCopy::new(&leader.position).need(), Need::Tail { from: 10, end: 10 });
}

#[test]
fn records_that_a_new_leader_still_has_are_not_skipped() {
    let mut leader = Leader::with_first_batch();
    leader.find_out_of_range(9, 12);
    leader.receive(fetched(0, 12, &plain(9)));
    assert_eq!(leader.copy.need(), Need::Tail { from: 0, end: 3 });
    leader.validate();
    assert_eq!((leader.copy.need(), leader.start), (Need::Records(3), 0));
}

#[test]
fn every_error_makes_lag_unknown_and_requires_an_epoch_check() {
    for (found, next) in [
        (Some((EPOCH, 3)), Need::Tail { from: 0, end: 3 }),
        (Some((EPOCH, 2)), Need::Nothing),
        (Some((EPOCH - 1, 50)), Need::Nothing),
        (None, Need::EpochEnd(EPOCH)),
    ] {
        let mut copy = Leader::with_first_batch().copy;
        copy.on_error("disconnected".to_owned());
        assert_eq!(copy.need(), Need::EpochEnd(EPOCH));
        copy.on_epoch_end(
            Ok(found.map(|(epoch, end_offset)| SourceEpochEnd { epoch, end_offset })),
        );
        assert_eq!((copy.need(), copy.progress().source_high_watermark), (next, None), "{found:?}");
    }
}

#[test]
fn unreadable_batch_fails_the_copy_on_the_second_attempt() {
    let flipped = |at: usize, bits: u8| {
        let mut bytes = plain(3).to_vec();
        bytes[at] ^= bits;
        bytes
    };
    for (bytes, expected) in [
        (flipped(16, 3), "format (magic) 1"),
        (flipped(8, 2), "more than"),
        // The bit that marks a control batch.
        (flipped(22, 1 << 5), "checksum"),
        (three(2, Compression::Zstd, None).to_vec(), "overlaps"),
    ] {
        let mut leader = Leader::with_first_batch();
        for _ in 0..2 {
            assert_eq!(leader.copy.need(), Need::Records(3));
            leader.receive(fetched(0, 6, &bytes));
            leader.validate();
        }
        let failure = leader.failure();
        assert!(failure.contains("offset 3") && failure.contains(expected), "{failure}");
    }
}

#[test]
fn missing_offsets_fail_a_compacted_copy_only_after_a_stall() {
    let retention = Some(HOUR_MS.cast_unsigned());
    for (retention_ms, stall_ms, next_offset, fails) in [
        (retention, 2 * HOUR_MS, 6, true),
        (retention, 2 * HOUR_MS, 3, false),
        (retention, HOUR_MS / 2, 6, false),
        (None, 2 * HOUR_MS, 6, false),
    ] {
        let mut leader = Leader::with_first_batch();
        // A long time without records is not a stall, even for the next leader.
        leader.copy.set_delete_retention_ms(retention_ms);
        leader.now_ms += 9 * HOUR_MS;
        leader.receive(fetched(0, 3, &[]));
        leader.restart();
        leader.copy.set_delete_retention_ms(retention_ms);
        leader.now_ms += stall_ms;
        leader.receive(fetched(0, 9, &plain(next_offset)));
        assert_eq!(leader.failure().contains("tombstones"), fails, "{stall_ms} {next_offset}");
        assert_eq!(leader.records.len(), if fails { 3 } else { 6 });
    }
}

#[test]
fn empty_responses_write_nothing_and_are_reported_if_records_wait() {
    for (end, is_reported) in [(3, false), (9, true)] {
        let mut copy = Leader::with_first_batch().copy;
        for now_ms in [1, HOUR_MS] {
            assert!(copy.on_fetched(Ok(fetched(0, end, &[])), now_ms).writes.is_empty());
        }
        assert_eq!(copy.progress().problem.is_some(), is_reported);
    }
}

#[test]
fn response_that_waited_through_a_pause_does_not_hide_the_stall() {
    let mut leader = Leader::with_first_batch();
    leader.copy.set_delete_retention_ms(Some(HOUR_MS.cast_unsigned()));
    leader.copy.on_fetch_sent(leader.now_ms);
    leader.now_ms += 2 * HOUR_MS;
    leader.receive(fetched(0, 3, &[]));
    leader.receive(fetched(0, 9, &plain(6)));
    assert!(leader.failure().contains("tombstones"), "{:?}", leader.copy);
}

#[test]
fn waiting_behind_other_partitions_is_not_a_problem() {
    let mut copy = Leader::with_first_batch().copy;
    for now_ms in [1, HOUR_MS] {
        copy.on_large_response();
        copy.on_fetched(Ok(fetched(0, 9, &[])), now_ms);
    }
    assert_eq!(copy.progress().problem, None);
}
