//! Tests scrubbing, reads that race with segment removal, and the syncs that opening a log
//! performs.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::disk::RealDisk;

/// Scrubs the log in steps of `bytes_max`. Returns the findings, the steps and the bytes read.
fn scrub_all(log: &Log, bytes_max: u64) -> (Vec<Finding>, usize, u64) {
    let reader = log.reader();
    let (mut findings, mut steps, mut bytes, mut next) = (Vec::new(), 0, 0, Some(0));
    while let Some(from) = next {
        let step = reader.scrub(from, bytes_max).unwrap();
        assert!(
            step.bytes <= bytes_max.saturating_add(128 + 2 * 184),
            "{} bytes in a step",
            step.bytes
        );
        findings.extend(step.findings);
        (steps, bytes, next) = (steps + 1, bytes + step.bytes, step.next_index);
        assert!(next.is_none_or(|next| next > from), "the scrub must advance");
    }
    (findings, steps, bytes)
}

#[test]
fn scrub_reads_every_sealed_byte_once_in_steps_of_the_requested_size() {
    let (_, disk) = sim(1);
    let mut log = create(&disk);
    fill(&mut log, 23, 1);
    sync(&mut log);
    let sealed: u64 = log.segments().iter().rev().skip(1).map(|segment| segment.bytes).sum();
    assert_eq!(scrub_all(&log, u64::MAX), (Vec::new(), 1, sealed));
    let (findings, steps, bytes) = scrub_all(&log, 1);
    assert_eq!((findings, bytes), (Vec::new(), sealed));
    assert!(steps >= 20, "one frame per step: {steps}");
    log.truncate_prefix(12).unwrap();
    assert!(scrub_all(&log, 300).2 < sealed);
}

#[test]
fn scrub_reports_every_flipped_bit_and_continues() {
    let (sim, disk) = sim(1);
    let mut log = create(&disk);
    fill(&mut log, 23, 1);
    sync(&mut log);
    let paths = files(&disk, "log");
    let (first, third) = (&paths[0], &paths[2]);
    let info = log.segments()[2];
    for offset in (0..info.bytes).filter(|offset| {
        // No checksum covers padding.
        *offset < 128 || (offset - 128) % 184 < 180
    }) {
        sim.flip(first, 140, 2).unwrap();
        sim.flip(third, offset, 1).unwrap();
        let (findings, _, _) = scrub_all(&log, 500);
        let expected = info.first_index + offset.saturating_sub(128) / 184;
        let found: Vec<(&PathBuf, u64)> =
            findings.iter().map(|finding| (&finding.path, finding.index)).collect();
        assert_eq!(found, [(first, 1), (third, expected)], "offset {offset}");
        sim.flip(first, 140, 2).unwrap();
        sim.flip(third, offset, 1).unwrap();
    }
    assert_eq!(scrub_all(&log, 500).0, []);
}

#[test]
fn reads_stay_intact_during_retention_truncation_and_recycling() {
    let dir = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
    let can_recycle = disk.free_bytes_if_unreservable(dir.path()).unwrap().is_none();
    let options = LogOptions { segment_bytes: 16 << 10, ..options() };
    let mut log = Log::create(disk, &dir.path().join("log"), START, options).unwrap();
    let done = AtomicBool::new(false);
    // The payload depends on the term, so that a rewritten entry differs from the original.
    let payload_of = |index: u64, term: u64| payload(index + term);
    let append = |log: &mut Log, count: u64, term: u64| {
        for index in log.last_index() + 1..=log.last_index() + count {
            log.append(&meta(index, term, 2), &[&payload_of(index, term)]).unwrap();
        }
    };
    let read = |reader: LogReader| {
        let mut held = std::collections::VecDeque::new();
        while !done.load(Ordering::Acquire) {
            let end = reader.last_index() + 1;
            for from in [reader.first_index(), end.saturating_sub(20)] {
                match reader.entries(from, (from + 40).min(end), u64::MAX) {
                    Ok(entries) => held.push_back(entries),
                    Err(StorageError::Compacted { .. } | StorageError::Unavailable { .. }) => {}
                    Err(error) => panic!("{error}"),
                }
            }
            while held.len() > 8 {
                held.pop_front();
            }
            // Held entries must not change after their segment is retired or truncated.
            for entry in held.iter().flatten() {
                assert_eq!(entry.payload, payload_of(entry.meta.index, entry.meta.term));
            }
        }
    };
    let mut recycled = 0;
    std::thread::scope(|scope| {
        for _ in 0..2 {
            let reader = log.reader();
            scope.spawn(move || read(reader));
        }
        let scrubber = log.reader();
        scope.spawn(|| {
            let scrubber = scrubber;
            while !done.load(Ordering::Acquire) {
                assert_eq!(scrubber.scrub(0, u64::MAX).unwrap().findings, []);
            }
        });
        for term in 1..=300 {
            append(&mut log, 40, term);
            sync(&mut log);
            log.truncate_suffix(log.last_index() - term % 30).unwrap();
            let keep = log.last_index().saturating_sub(100);
            log.truncate_prefix(keep).unwrap();
            recycled += u32::from(log.active.segment.header.recycled);
        }
        // Without readers, the next files are certain to be recycled.
        done.store(true, Ordering::Release);
    });
    for term in 301..=310 {
        append(&mut log, 100, term);
        sync(&mut log);
        log.truncate_prefix(log.last_index()).unwrap();
        recycled += u32::from(log.active.segment.header.recycled);
    }
    assert_eq!(recycled > 0, can_recycle);
}

#[test]
fn logs_skip_their_own_sync_after_a_tree_sync() {
    let (sim, disk) = sim(1);
    let mut log = create(&disk);
    fill(&mut log, 9, 1);
    let entries = all(&log);
    drop(log);
    let elsewhere = SyncedTree::below(&*disk, Path::new("other")).unwrap();
    assert!(!elsewhere.covers(Path::new(DIR)));
    let synced_tree = SyncedTree::below(&*disk, Path::new("data")).unwrap();
    for op in [crate::disk::SimOp::Sync, crate::disk::SimOp::SyncDir] {
        sim.fail_next(op, std::io::ErrorKind::Other);
    }
    let open_after_tree_sync = |floor| {
        Log::open_after_tree_sync(Arc::clone(&disk), Path::new(DIR), options(), floor, &synced_tree)
    };
    let (log, _) = open_after_tree_sync(9).unwrap();
    assert_eq!(all(&log), entries);
    drop(log);
    // Without a floor the log must sync: the tree sync may have skipped pages that an earlier
    // failed sync marked clean.
    open_after_tree_sync(0).unwrap_err();
    // Without a `SyncedTree`, opening also syncs the directory.
    try_open(&disk, 9).unwrap_err();
    sim.crash();
    assert_eq!(all(&open(&disk).0), entries, "the entries must survive the crash");
}

#[test]
fn open_makes_entries_durable_after_a_failed_sync() {
    for seed in 0..100 {
        let (sim, disk) = sim(seed);
        let mut log = create(&disk);
        fill(&mut log, 3 + seed % 7, 1);
        sync(&mut log);
        fill(&mut log, 1 + seed % 9, 1);
        sim.fail_next(crate::disk::SimOp::Sync, std::io::ErrorKind::Other);
        log.sync_point().sync().unwrap_err();
        drop(log);
        // No power loss yet: the page cache still has everything, possibly marked clean.
        let entries = all(&open(&disk).0);
        sim.crash();
        assert_eq!(all(&open(&disk).0), entries, "seed {seed}");
    }
}
