//! Tests of compaction passes over real batches, including with a small key map.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{
    Compacted, Disk, EntryMeta, Log, LogOptions, LogStart, OpenSealed, SegmentInfo, SimDisk,
};
use highwater_wire::batch::{self, BatchBuilder, BatchView, Compression};

use super::compaction_policy::CompactionTriggers;
use super::compactor::CompactionPlan;
use super::pass::PassStats;
use crate::replica::core::ReplicaView;
use crate::replica::envelope;
use crate::replica::files::checkpoint::ReplicaFiles;
use crate::replica::options::PartitionSettings;
use crate::replica::partition_reader::PartitionReader;
use crate::replica::state::aborted_index::AbortedIndex;
use crate::replica::state::visibility::{Visibility, Visible};

const DIR: &str = "g";
const START: LogStart = LogStart { first_index: 6, prev_term: 5, next_offset: 0 };
const RETENTION_MS: i64 = 1_000;

type Records<'a> = &'a [(&'a str, Option<&'a str>)];

struct Partition {
    disk: Arc<dyn Disk>,
    log: Log,
    part: Compacted,
    settings: PartitionSettings,
    triggers: CompactionTriggers,
    map_bytes_max: u64,
    log_start: u64,
    term: u64,
}

impl Partition {
    fn new() -> Self {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let options = LogOptions::default();
        let log = Log::create(Arc::clone(&disk), Path::new(DIR), START, options).unwrap();
        let part =
            Compacted::open(Arc::clone(&disk), Path::new(DIR), OpenSealed::default()).unwrap();
        let settings = PartitionSettings {
            compact: true,
            delete_retention_ms: RETENTION_MS,
            ..PartitionSettings::default()
        };
        let triggers = CompactionTriggers::default();
        Self { disk, log, part, settings, triggers, map_bytes_max: 1 << 20, log_start: 0, term: 5 }
    }

    fn reader(&self) -> PartitionReader {
        let files = ReplicaFiles::new(Arc::clone(&self.disk), Path::new(DIR));
        let aborted = Arc::new(AbortedIndex::new(files, self.log.reader()));
        PartitionReader { log: self.log.reader(), compacted: self.part.reader(), aborted }
    }

    /// Returns a view in which the whole log is committed.
    fn view(&self) -> ReplicaView {
        ReplicaView {
            log_start_offset: self.log_start,
            local_start_offset: self.log_start,
            stable_offset: self.log.next_offset(),
            high_watermark: self.log.next_offset(),
            ..ReplicaView::default()
        }
    }

    /// Reads one batch.
    fn read(&self, from: u64) -> Visible {
        self.reader().read_offsets(from, 1, Visibility::Committed, &self.view()).unwrap()
    }

    /// Appends a batch of keys and values that share one timestamp.
    fn append(&mut self, codec: Compression, timestamp_ms: i64, records: Records<'_>) {
        let mut builder = BatchBuilder::new(codec);
        for (key, value) in records {
            let key = Some(key.as_bytes()).filter(|key| !key.is_empty());
            builder.push(timestamp_ms, key, value.map(str::as_bytes), &[]).unwrap();
        }
        self.append_batch(&builder.build().unwrap(), timestamp_ms);
    }

    fn append_batch(&mut self, batch: &[u8], timestamp_ms: i64) {
        let meta = EntryMeta {
            index: self.log.last_index() + 1,
            term: self.term,
            kind: 1,
            offset_span: batch::BatchHeader::read(batch).unwrap().offset_span(),
            append_time_ms: timestamp_ms,
            max_timestamp_ms: timestamp_ms,
        };
        let stamp = envelope::stamp(batch, self.log.next_offset(), self.term);
        self.log.append(&meta, &[&stamp, &batch[stamp.len()..]]).unwrap();
    }

    fn plan<'a>(&'a self, segments: &'a [SegmentInfo], now_ms: i64) -> Option<CompactionPlan<'a>> {
        let Self { settings, triggers, .. } = self;
        let sealed = &segments[..segments.len() - 1];
        CompactionPlan::if_due(&self.reader(), sealed, settings, *triggers, self.view(), now_ms)
            .unwrap()
    }

    fn is_due(&self, now_ms: i64) -> bool {
        self.plan(&self.log.segments(), now_ms).is_some()
    }

    fn pass(&mut self, now_ms: i64) -> PassStats {
        let (reader, segments) = (self.reader(), self.log.segments());
        let plan = self.plan(&segments, now_ms).expect("a pass is due");
        let (mut staged, report) =
            plan.execute(&reader, self.map_bytes_max, [1, 2], &mut || Ok(())).unwrap();
        self.part.install(&mut staged).unwrap();
        self.log.truncate_prefix(self.part.end().unwrap().first_index).unwrap();
        report
    }

    /// Offset, timestamp, key and value of all records.
    fn records(&self) -> Vec<(u64, i64, String, Option<String>)> {
        let (mut out, mut from) = (Vec::new(), self.log_start);
        loop {
            let stored = self.read(from);
            if stored.next_offset == from {
                return out;
            }
            for entry in stored.entries {
                let view = BatchView::parse(entry.payload).unwrap();
                for record in view.records().unwrap().map(Result::unwrap) {
                    let text = |bytes: Bytes| String::from_utf8(bytes.to_vec()).unwrap();
                    let offset = u64::try_from(record.offset).unwrap();
                    let key = record.key.map(text).unwrap_or_default();
                    out.push((offset, record.timestamp_ms, key, record.value.map(text)));
                }
            }
            from = stored.next_offset;
        }
    }

    fn offsets(&self) -> Vec<u64> {
        self.records().into_iter().map(|(offset, ..)| offset).collect()
    }
}

#[test]
fn the_last_record_of_each_key_stays_at_its_offset_with_every_codec() {
    for codec in Compression::ALL {
        let mut partition = Partition::new();
        partition.append(codec, 10, &[("a", Some("1")), ("b", Some("1")), ("c", Some("1"))]);
        partition.append(codec, 20, &[("a", Some("2")), ("d", Some("1"))]);
        partition.append(codec, 30, &[("a", Some("3")), ("b", Some("2"))]);
        let untouched = partition.read(5).entries[0].payload.clone();
        partition.log.roll().unwrap();
        partition.append(codec, 40, &[("a", Some("4"))]);
        let report = partition.pass(100);
        assert_eq!(report.records_dropped, 3);
        let record = |offset, time, key: &str, value: &str| {
            (offset, time, key.to_owned(), Some(value.to_owned()))
        };
        // The active segment is not scanned, so the records that it supersedes remain.
        let expected = [
            record(2, 10, "c", "1"),
            record(4, 20, "d", "1"),
            record(5, 30, "a", "3"),
            record(6, 30, "b", "2"),
            record(7, 40, "a", "4"),
        ];
        assert_eq!(partition.records(), expected);
        let kept = partition.read(5).entries[0].payload.clone();
        assert_eq!(kept, untouched, "an unchanged batch is byte-identical");
        assert_eq!(partition.read(0).next_offset, 3, "offset spans are preserved");
        assert!(!partition.is_due(100), "nothing new is sealed");
    }
}

#[test]
fn tombstone_is_kept_until_it_expires() {
    for codec in Compression::ALL {
        let mut partition = Partition::new();
        partition.append(codec, 10, &[("a", Some("1")), ("b", Some("1"))]);
        partition.append(codec, 5_000_000, &[("a", None), ("c", Some("1"))]);
        partition.log.roll().unwrap();
        partition.pass(6_000_000);
        let expected = [(1, 10, "b"), (2, 5_000_000, "a"), (3, 5_000_000, "c")];
        let brief = |p: &Partition| -> Vec<_> {
            p.records().into_iter().map(|(offset, time, key, _)| (offset, time, key)).collect()
        };
        let owned = |(offset, time, key): (u64, i64, &str)| (offset, time, key.to_owned());
        assert_eq!(brief(&partition), expected.map(owned), "timestamps are preserved");
        assert!(!partition.is_due(6_000_000 + RETENTION_MS - 1));
        assert!(partition.is_due(6_000_000 + RETENTION_MS), "the tombstone has expired");
        partition.pass(6_000_000 + RETENTION_MS);
        assert_eq!(partition.offsets(), [1, 3]);
        assert!(!partition.is_due(1 << 60));
    }
}

#[test]
fn final_record_is_kept_even_as_a_tombstone_until_another_follows() {
    let mut partition = Partition::new();
    partition.append(Compression::None, 10, &[("a", Some("1")), ("a", None)]);
    partition.log.roll().unwrap();
    partition.pass(100);
    partition.pass(100 + RETENTION_MS);
    assert_eq!(partition.offsets(), [1]);
    assert!(!partition.is_due(1 << 60), "it does not trigger further passes");
    partition.append(Compression::None, 20, &[("b", Some("1"))]);
    partition.log.roll().unwrap();
    partition.pass(200 + RETENTION_MS);
    assert_eq!(partition.offsets(), [2]);
}

#[test]
fn reads_skip_the_gap_left_by_superseded_batches() {
    let mut partition = Partition::new();
    for round in 0..5 {
        partition.append(Compression::Lz4, round, &[("a", Some("x")), ("b", Some("y"))]);
    }
    partition.log.roll().unwrap();
    partition.pass(100);
    assert_eq!(partition.offsets(), [8, 9]);
    let reader = partition.reader();
    for from in 0..8 {
        assert_eq!(partition.read(from).entries[0].base_offset, 8);
    }
    assert_eq!(reader.entry_at_time(0, 0, 10).unwrap().unwrap().base_offset, 8);
    assert_eq!(partition.read(10).next_offset, 10);
}

#[test]
fn empty_batch_of_a_restore_is_kept_while_it_is_the_last() {
    let mut partition = Partition::new();
    partition.append(Compression::None, 10, &[("a", Some("1"))]);
    partition.append_batch(&batch::gap(3), -1);
    partition.log.roll().unwrap();
    partition.pass(100);
    assert_eq!(partition.read(1).entries[0].end_offset(), 4);
    for key in ["b", "c", "d", "e"] {
        partition.append(Compression::None, 20, &[(key, Some("1"))]);
    }
    partition.log.roll().unwrap();
    partition.pass(200);
    assert_eq!(partition.read(1).entries[0].base_offset, 4);
}

#[test]
fn keyless_records_are_kept() {
    let mut partition = Partition::new();
    partition.append(Compression::None, 1, &[("", Some("1")), ("a", Some("1")), ("", Some("2"))]);
    partition.append(Compression::None, 1, &[("a", Some("2"))]);
    partition.log.roll().unwrap();
    partition.pass(100);
    assert_eq!(partition.offsets(), [0, 2, 3]);
}

#[test]
fn small_key_map_reaches_the_same_result_in_more_passes() {
    let mut partition = Partition::new();
    // Eight slots of 24 bytes, of which three quarters may be used, hold six keys.
    partition.map_bytes_max = 8 * 24;
    let mut live = BTreeMap::new();
    for n in 0..400_u64 {
        let (key, value) = (format!("key-{}", n * n % 37), n.to_string());
        partition.append(Compression::ALL[(n % 5) as usize], 1, &[(&key, Some(&value))]);
        live.insert(key, n);
        if n % 40 == 39 {
            partition.log.roll().unwrap();
        }
    }
    let mut expected: Vec<u64> = live.into_values().collect();
    expected.sort_unstable();
    let mut passes = 0;
    let mut cleaned_to = 0;
    while partition.is_due(100) {
        partition.pass(100);
        passes += 1;
        let now = partition.part.manifest().unwrap().cleaned_to;
        assert!(now > cleaned_to, "every pass makes progress");
        cleaned_to = now;
        let live = |p: &Partition| -> BTreeMap<String, Option<String>> {
            p.records().into_iter().map(|(.., key, value)| (key, value)).collect()
        };
        assert_eq!(live(&partition).len(), expected.len());
    }
    assert!(passes > 3, "{passes}");
    // Less than half is still dirty, which does not trigger another pass.
    let (offsets, manifest) = (partition.offsets(), partition.part.manifest().unwrap());
    assert!(expected.iter().all(|offset| offsets.contains(offset)));
    let clean = |offsets: &[u64]| offsets.iter().filter(|o| **o < manifest.cleaned_to).count();
    assert!(clean(&offsets) <= expected.len());
    partition.map_bytes_max = 1 << 20;
    partition.append(Compression::None, 1, &[("key-0", Some(&"x".repeat(100_000)))]);
    partition.log.roll().unwrap();
    partition.pass(100);
    expected.retain(|offset| offset * offset % 37 != 0);
    expected.push(400);
    assert_eq!(partition.offsets(), expected);
    let part = Compacted::open(Arc::clone(&partition.disk), Path::new(DIR), OpenSealed::default())
        .unwrap();
    assert_eq!(part.manifest(), partition.part.manifest(), "the manifest is persisted");
}

#[test]
fn data_below_the_log_start_is_dropped_once_it_is_half_of_the_bytes() {
    let mut partition = Partition::new();
    for key in ["a", "b", "c", "d"] {
        partition.append(Compression::None, 1, &[(key, Some("1"))]);
        partition.log.roll().unwrap();
    }
    partition.pass(100);
    assert_eq!(partition.offsets(), [0, 1, 2, 3]);
    let bytes = partition.part.manifest().unwrap().bytes();
    // No new records: only retention has moved the log start.
    partition.log_start = 2;
    assert!(!partition.is_due(100), "their segment still holds retained records");
    partition.log_start = 4;
    assert!(partition.is_due(100));
    partition.pass(100);
    let manifest = partition.part.manifest().unwrap();
    assert!(bytes > 0 && manifest.segments.is_empty(), "{manifest:?}");
    assert!(!partition.is_due(1 << 60), "no further pass is due");
    partition.append(Compression::None, 1, &[("a", Some("2"))]);
    partition.log.roll().unwrap();
    partition.pass(100);
    assert_eq!(partition.offsets(), [4]);
}

#[test]
fn an_epoch_ends_at_the_first_remaining_record_of_a_later_one() {
    let mut partition = Partition::new();
    let written = [(5, "a"), (5, "b"), (7, "x"), (7, "c"), (9, "x"), (12, "x"), (12, "d")];
    for (term, key) in written {
        partition.term = term;
        partition.append(Compression::None, 10, &[(key, Some("1"))]);
    }
    partition.log.roll().unwrap();
    partition.term = 14;
    partition.append(Compression::None, 10, &[("e", Some("1"))]);
    let ends = |partition: &Partition| {
        [4, 5, 6, 7, 9, 12, 13, 14, 15].map(|epoch| {
            let end = partition.reader().epoch_end(epoch).unwrap();
            (end.leader_epoch, end.end_offset)
        })
    };
    let dense = [(4, 0), (5, 2), (5, 2), (7, 4), (9, 5), (12, 7), (12, 7), (14, 8), (14, 8)];
    assert_eq!(ends(&partition), dense);
    let before = |offset| partition.reader().epoch_before(offset);
    assert_eq!([0, 2, 3, 5, 8].map(before), [5, 5, 7, 9, 14]);
    partition.pass(100);
    assert_eq!(partition.offsets(), [0, 1, 3, 5, 6, 7]);
    let compacted = [(4, 0), (5, 3), (6, 3), (7, 5), (9, 5), (12, 7), (12, 7), (14, 8), (14, 8)];
    assert_eq!(ends(&partition), compacted);
}

#[test]
fn little_new_data_is_compacted_at_its_deadline_or_with_a_lower_ratio() {
    let mut partition = Partition::new();
    partition.append(Compression::None, 0, &[("a", Some("1")), ("b", Some(&"x".repeat(5_000)))]);
    partition.log.roll().unwrap();
    partition.pass(100);
    partition.append(Compression::None, 200, &[("a", Some("2"))]);
    partition.append(Compression::None, 900, &[("c", Some("1"))]);
    partition.log.roll().unwrap();
    assert!(!partition.is_due(1 << 60));
    partition.triggers.dirty_ratio_min = 0.01;
    assert!(partition.is_due(900));
    partition.triggers =
        CompactionTriggers { dirty_ratio_min: 1.0, lag_ms_max: Some(1_000), ..Default::default() };
    assert!(!partition.is_due(1_199), "the deadline counts from the oldest new record");
    partition.pass(1_200);
    assert_eq!(partition.offsets(), [1, 2, 3]);
    assert!(!partition.is_due(1 << 60));
}

#[test]
fn large_files_that_lose_nothing_are_kept() {
    let mut partition = Partition::new();
    partition.settings.segment_bytes = 1_000;
    partition.triggers.dirty_ratio_min = 0.0;
    let value = "v".repeat(600);
    let mut add_and_compact = |keys: &[&str]| {
        for key in keys {
            partition.append(Compression::None, 1, &[(key, Some(&value))]);
        }
        partition.log.roll().unwrap();
        partition.pass(1);
        let files =
            partition.part.manifest().unwrap().segments.into_iter().map(|segment| segment.file);
        (Vec::from_iter(files), partition.offsets())
    };
    assert_eq!(add_and_compact(&["a", "b", "c"]), (vec![1, 2, 3], vec![0, 1, 2]));
    assert_eq!(add_and_compact(&["d"]), (vec![1, 2, 3, 4], vec![0, 1, 2, 3]));
    assert_eq!(add_and_compact(&["b"]), (vec![1, 3, 4, 5], vec![0, 2, 3, 4]));
}
