//! What a copy checks before it resumes: the source's last records, and its tombstone settings.

use highwater_wire::batch::Compacted;

use super::*;
use crate::mirrors::source::SourceSetting;

/// A batch of records written as `KEY=VALUE`, or `KEY` for a tombstone.
fn keyed(offset: u64, records: &str) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::Lz4);
    for record in records.split(' ') {
        let (key, value) = record.split_once('=').map_or((record, None), |(k, v)| (k, Some(v)));
        builder.push(1, Some(key.as_bytes()), value.map(str::as_bytes), &[]).unwrap();
    }
    at(offset, &builder.build().unwrap())
}

impl SourceLog {
    /// Batches are separated by commas. `abort` precedes the records of an aborted transaction.
    fn of(batches: &str) -> Self {
        let mut log = Self::default();
        for batch in batches.split(", ") {
            if batch == "abort" {
                log.publish(Compression::None, Some(1));
                log.finish(1, false);
            } else {
                log.push(batch);
            }
        }
        log
    }

    fn push(&mut self, text: &str) {
        let batch = keyed(self.end, text);
        self.committed.extend(records(&batch));
        self.end += text.split(' ').count() as u64;
        self.batches.insert(self.end, batch);
    }

    /// Removes the records at `offsets`, and the batches that become empty.
    fn without(mut self, offsets: &[i64]) -> Self {
        self.committed.retain(|record| !offsets.contains(&record.offset));
        self.batches.retain(|_, batch| {
            let view = BatchView::parse(batch.clone()).unwrap();
            match view.compact(|record| !offsets.contains(&record.offset), None).unwrap() {
                Compacted::Empty => return false,
                Compacted::Rebuilt(rebuilt) => *batch = rebuilt,
                Compacted::Unchanged => {}
            }
            true
        });
        self
    }
}

impl Leader {
    fn copying(source: &SourceLog, delete_retention_ms: Option<u64>) -> Self {
        let mut leader = Self::new();
        leader.copy.set_delete_retention_ms(delete_retention_ms);
        leader.follow(source, 0);
        assert_eq!(leader.records, source.committed);
        leader
    }

    /// Serves the copy's requests with one batch each, from a source whose epochs reveal nothing.
    fn follow(&mut self, source: &SourceLog, start: u64) {
        for _ in 0..2 * source.batches.len() + 8 {
            match self.copy.need() {
                Need::EpochEnd(epoch) => {
                    self.copy.on_epoch_end(Ok(Some(SourceEpochEnd { epoch, end_offset: u64::MAX })))
                }
                Need::Tail { from, .. } => {
                    let last = Vec::from_iter(self.last_batch.clone());
                    let base = last.first().map(|it| BatchHeader::read(it).unwrap().base_offset);
                    let from = from.max(base.unwrap_or(0).cast_unsigned());
                    self.copy.on_tail(Tail::new(from, &last, 0).unwrap());
                }
                Need::Bounds => self.copy.on_bounds(start, source.end),
                Need::Records(from) if !(start..=source.end).contains(&from) => {
                    self.find_out_of_range(start, source.end);
                }
                Need::Records(from) => {
                    let bytes = source.batches.range(from + 1..).next().map_or(0, |it| it.1.len());
                    self.receive(Fetched { log_start_offset: start, ..source.fetch(from, bytes) });
                }
                Need::Nothing => break,
            }
        }
    }

    fn reconnect(&mut self, source: &SourceLog, start: u64) {
        self.copy.on_error("disconnected".to_owned());
        self.follow(source, start);
    }

    fn has_caught_up_with(&self, source: &SourceLog) -> bool {
        self.copy.progress().source_high_watermark == Some(source.end)
            && self.position.log_end_offset == source.end
    }
}

#[test]
fn rolled_back_source_fails_the_copy_and_adds_nothing() {
    for (before, after, expected) in [
        ("a=1, b=1 c=1", "a=1", "truncated to offset 1"),
        ("a=1, b=1 c=1", "a=1, b=1", "truncated to offset 2"),
        ("a=1, b=1 c=1", "a=1, b=1 c=2", "at offset 2"),
        ("a=1, b=1 c=1", "a=1, b=2, c=1 d=1, e=1", "at offset 1"),
        ("a=1, b=1, c=1", "a=1, b=1 x=1 y=1", "at offset 2"),
        ("a=1, b=1", "a=1, abort, b=1", "at offset 1"),
        ("a=1, abort", "a=1, b=1 c=1 d=1 e=1, f=1", "at offset 1"),
        ("abort", "a=1 b=1 c=1 d=1", "at offset 0"),
    ] {
        let original = SourceLog::of(before);
        let mut leader = Leader::copying(&original, None);
        leader.reconnect(&SourceLog::of(after), 0);
        assert!(leader.failure().contains(expected), "{before} / {after}: {:?}", leader.copy);
        assert_eq!(leader.records, original.committed);
    }
}

#[test]
fn requested_comparison_is_reported_only_once_it_has_succeeded() {
    let source = SourceLog::of("a=1, b=1");
    let mut leader = Leader::copying(&source, None);
    leader.copy.request_comparison(7);
    assert_eq!(leader.copy.progress().compared_ticket, 0);
    leader.follow(&source, 0);
    leader.copy.request_comparison(7);
    assert_eq!((leader.copy.progress().compared_ticket, leader.copy.need()), (7, Need::Records(2)));
    leader.copy.request_comparison(8);
    leader.follow(&SourceLog::of("a=1, b=2"), 0);
    assert_eq!((leader.copy.progress().compared_ticket, leader.copy.need()), (0, Need::Nothing));
}

#[test]
fn retention_at_the_source_is_not_a_difference() {
    let source = SourceLog::of("a=1, b=1 c=1, abort, d=1, e=1");
    for start in 0..=source.end {
        let mut leader = Leader::copying(&SourceLog::of("a=1, b=1 c=1, abort"), None);
        leader.reconnect(&source, start);
        assert!(leader.has_caught_up_with(&source), "{start}: {:?}", leader.copy);
    }
}

#[test]
fn missing_record_must_have_been_replaced_at_the_source() {
    let retention_ms = Some(HOUR_MS.cast_unsigned());
    for (before, after, removed, is_equal) in [
        ("a=1, b=1", "a=1, b=1, c=1, b=2", &[1][..], true),
        ("a=1, b=1", "a=1, b=1, c=1, b", &[1], true),
        // The source's last batch was a tombstone, so it sends nothing.
        ("a=1, a", "a=1, a", &[0, 1], true),
        // The tombstone was purged before it was copied.
        ("a=1, b=1", "a=1, b=1, b, c=1", &[1, 2], false),
        // The source was rolled back, and has compacted its new records.
        ("a=1, b=1", "a=1, c=1, c=2", &[1], false),
    ] {
        let mut leader = Leader::copying(&SourceLog::of(before), retention_ms);
        let (copied, source) = (leader.records.clone(), SourceLog::of(after).without(removed));
        leader.reconnect(&source, 0);
        assert_eq!(leader.has_caught_up_with(&source), is_equal, "{after}: {:?}", leader.copy);
        assert!(is_equal || leader.failure().contains("tombstones") && leader.records == copied);
    }
}

proptest! {
    /// The two logs stand for replicas of the source that were compacted at different times.
    #[test]
    fn compaction_is_not_a_difference(
        batches in vec(vec((0..4_u8, any::<bool>(), any::<[bool; 2]>()), 1..4), 1..8),
        copied_batches in any::<prop::sample::Index>(),
    ) {
        let text = |&(key, is_tombstone, _): &(u8, bool, [bool; 2])| {
            if is_tombstone { key.to_string() } else { format!("{key}=1") }
        };
        let replica = |count: usize, side: usize| {
            let mut log = SourceLog::default();
            for batch in &batches[..count] {
                log.push(&batch.iter().map(text).collect::<Vec<_>>().join(" "));
            }
            let all = batches[..count].concat();
            let removed = (0..all.len()).filter(|&index| {
                all[index].2[side] && all[index + 1..].iter().any(|later| later.0 == all[index].0)
            });
            log.without(&removed.map(|index| i64::try_from(index).unwrap()).collect::<Vec<_>>())
        };
        let first = replica(copied_batches.index(batches.len()) + 1, 0);
        let mut leader = Leader::copying(&first, Some(HOUR_MS.cast_unsigned()));
        let second = replica(batches.len(), 1);
        leader.reconnect(&second, 0);
        prop_assert!(leader.has_caught_up_with(&second), "{:?}", leader.copy);
    }
}

#[test]
fn stall_is_judged_by_the_sources_current_settings() {
    let day_ms = 24 * HOUR_MS.cast_unsigned();
    for (local, policy, retention_ms, fails) in [
        (Some(day_ms), "compact", "100", true),
        (None, "compact,delete", "100", true),
        (Some(100), "compact", "86400000", true),
        (Some(day_ms), "compact", "86400000", false),
        (None, "compact", "-1", false),
        (None, "delete", "100", false),
    ] {
        let mut leader = Leader::with_first_batch();
        leader.copy.set_delete_retention_ms(local);
        let (whole, holed) = (fetched(0, 9, &plain(3)), fetched(0, 9, &plain(6)));
        assert!(!leader.copy.needs_settings(&holed, leader.now_ms), "the copy is not behind");
        leader.now_ms += 60_000;
        assert!(!leader.copy.needs_settings(&whole, leader.now_ms), "no record is missing");
        assert!(leader.copy.needs_settings(&holed, leader.now_ms));
        let settings = [("cleanup.policy", policy), ("delete.retention.ms", retention_ms)];
        let settings = settings.map(|(name, value)| SourceSetting {
            name: name.to_owned(),
            value: value.to_owned(),
            is_default: false,
            is_topic_override: true,
        });
        leader.copy.on_settings(&settings, leader.now_ms);
        assert!(!leader.copy.needs_settings(&holed, leader.now_ms));
        leader.receive(holed);
        assert_eq!(leader.failure().contains("tombstones"), fails, "{policy} {retention_ms}");
    }
}

#[test]
fn gap_of_a_source_that_is_a_copy_may_hide_a_tombstone() {
    let mut leader = Leader::with_first_batch();
    leader.copy.set_delete_retention_ms(Some(100));
    leader.now_ms += HOUR_MS;
    leader.receive(fetched(0, 4, &batch::gap_marker(&at(3, &batch::gap(1))).unwrap()));
    assert!(leader.failure().contains("tombstones"), "{:?}", leader.copy);
}
