//! Tests of segment file recycling with concurrent readers and crashes.

use std::io::Read;

use super::*;
use crate::disk::{RealDisk, SimOp};

/// Appends until the log rolls to a new segment.
fn fill_until_roll(log: &mut Log) {
    let count = log.segments().len();
    while log.segments().len() == count {
        fill(log, 1, log.last_term().max(1));
    }
}

/// Returns a log whose active segment has one entry and uses a recycled file.
fn recycled(disk: &Arc<dyn Disk>) -> Log {
    let mut log = create(disk);
    fill_until_roll(&mut log);
    sync(&mut log);
    log.truncate_prefix(log.last_index()).unwrap();
    assert_eq!(files(disk, "spare").len(), 1);
    fill_until_roll(&mut log);
    assert_eq!(files(disk, "spare").len(), 0);
    assert!(log.active.segment.header.recycled);
    log
}

#[test]
fn many_small_segments_are_all_recycled() {
    let (_, disk) = sim(1);
    let mut log = create(&disk);
    (0..5).for_each(|_| fill_until_roll(&mut log));
    sync(&mut log);
    log.truncate_prefix(log.last_index()).unwrap();
    assert_eq!(files(&disk, "spare").len(), 5);
}

#[test]
fn stale_frames_in_a_recycled_segment_are_not_a_torn_tail() {
    let (_, disk) = sim(1);
    let mut log = recycled(&disk);
    sync(&mut log);
    let entries = all(&log);
    // Old and new frames have the same size, so a stale frame lies exactly at the tail.
    let (active, position) = (Arc::clone(&log.active.file), log.active.position);
    assert!(active.read(position, 4).unwrap()[..] == *b"HWfr");
    drop((log, active));
    let (mut log, report) = open(&disk);
    assert_eq!((all(&log), report.cut_from), (entries, None));
    assert!(log.active.segment.header.recycled, "appends continue in the same file");
    fill(&mut log, 2, 2);
    sync(&mut log);
    let entries = all(&log);
    assert_eq!(all(&open(&disk).0), entries);
}

#[test]
fn leaving_a_recycled_file_erases_its_stale_frames() {
    type Leave = fn(&mut Log) -> Result<(), StorageError>;
    let ways: [Leave; 3] =
        [Log::roll, Log::leave_recycled_file, |log| log.truncate_suffix(log.last_index())];
    for leave in ways {
        let (sim, disk) = sim(1);
        let mut log = recycled(&disk);
        fill(&mut log, 1, 1);
        sync(&mut log);
        let (file, end) = (Arc::clone(&log.active.file), log.active.position);
        let tail_len = usize::try_from(file.len() - end).unwrap();
        let is_erased = || file.read(end, tail_len).unwrap().iter().all(|byte| *byte == 0);
        assert!(!is_erased());
        leave(&mut log).unwrap();
        assert!(is_erased() && !log.reader().is_active_recycled());
        sync(&mut log);
        let entries = all(&log);
        drop((log, file));
        sim.crash();
        assert_eq!(all(&open(&disk).0), entries);
    }
}

#[test]
fn empty_segment_leaves_its_recycled_file() {
    let (_, disk) = sim(1);
    let mut log = create(&disk);
    fill_until_roll(&mut log);
    sync(&mut log);
    log.truncate_prefix(log.last_index()).unwrap();
    log.roll().unwrap();
    assert!(log.reader().is_active_recycled());
    let (path, entries) = (log.active.segment.path.clone(), all(&log));
    log.leave_recycled_file().unwrap();
    assert!(!log.reader().is_active_recycled() && !files(&disk, "log").contains(&path));
    assert_eq!(all(&open(&disk).0), entries);
}

#[test]
fn append_never_completes_a_header_that_a_power_loss_tore() {
    const BOUNDARY: u64 = 512;
    // Up to these lengths, the headers of two entries with the same index are equal.
    for head_len in [8, 16, 24] {
        let (_, disk) = sim(1);
        let mut log = recycled(&disk);
        let start = BOUNDARY - head_len as u64;
        let filler = vec![0; usize::try_from(start - log.active.position).unwrap() - 80];
        log.append(&meta(log.last_index() + 1, 1, 1), &[&filler]).unwrap();
        sync(&mut log);
        let (index, file) = (log.last_index() + 1, Arc::clone(&log.active.file));
        log.append(&meta(index, 1, 1), &[b"lost"]).unwrap();
        let second_sector = file.read(BOUNDARY, 128).unwrap().to_vec();
        drop(log);

        // The first power loss keeps only the second sector of the entry.
        file.write_at(start, &[&vec![0; head_len]]).unwrap();
        let (mut log, _) = open(&disk);
        assert_eq!(log.last_index(), index - 1);
        log.append(&meta(index, 2, 1), &[b"next"]).unwrap();
        drop(log);

        // The second keeps only the first sector of its replacement.
        file.write_at(BOUNDARY, &[&second_sector]).unwrap();
        assert_ne!(open(&disk).0.reader().term(index), Some(1), "{head_len} bytes");
    }
}

#[test]
fn stale_frames_are_never_recovered_after_a_crash() {
    let (mut lost, mut kept, mut cut) = (0, 0, 0);
    for seed in 0..400 {
        let (sim, disk) = sim(seed);
        let mut log = recycled(&disk);
        let durable = if seed % 3 == 0 {
            log.durable_index()
        } else {
            sync(&mut log);
            log.last_index()
        };
        fill(&mut log, seed % 4, 2);
        let (first, entries) = (log.first_index(), all(&log));
        drop(log);
        sim.crash();
        let (mut log, report) = try_open(&disk, durable).unwrap();
        assert!(log.last_index() >= durable, "seed {seed}");
        let found = all(&log);
        assert_eq!((log.first_index(), &found[..]), (first, &entries[..found.len()]), "{seed}");
        (lost, kept) = (lost + entries.len() - found.len(), kept + log.last_index() - durable);
        cut += u64::from(report.cut_from.is_some());
        assert!(files(&disk, "spare").is_empty(), "spares do not outlive a restart");
        // Continue through another prefix truncation, roll and crash.
        fill_until_roll(&mut log);
        sync(&mut log);
        log.truncate_prefix(log.last_index()).unwrap();
        fill_until_roll(&mut log);
        sync(&mut log);
        let entries = all(&log);
        sim.crash();
        assert_eq!(all(&open(&disk).0), entries, "seed {seed}");
    }
    assert!(lost > 0 && kept > 0 && cut > 0, "{lost} lost, {kept} kept, {cut} cut");
}

#[test]
fn corruption_in_a_recycled_segment_is_reported_not_truncated() {
    let (sim, disk) = sim(1);
    let mut log = recycled(&disk);
    let first = log.last_index();
    sync(&mut log);
    fill(&mut log, 2, 1);
    sync(&mut log);
    drop(log);
    let newest = files(&disk, "log").pop().unwrap();
    for offset in [128, 128 + 20, 128 + 79, 128 + 80, 128 + 179] {
        sim.flip(&newest, offset, 4).unwrap();
        match try_open(&disk, 0) {
            Err(StorageError::Corrupt { index, .. }) => assert_eq!(index, first),
            other => panic!("expected corruption at {first}: {other:?}"),
        }
        sim.flip(&newest, offset, 4).unwrap();
    }
    assert_eq!(open(&disk).1.cut_from, None);
}

#[test]
fn copy_by_hard_link_or_in_progress_is_not_overwritten() {
    for is_linked in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (path, link) = (dir.path().join("log"), dir.path().join("link"));
        let mut log = Log::create(Arc::new(RealDisk::new()), &path, START, options()).unwrap();
        let segment = log.active.segment.path.clone();
        fill_until_roll(&mut log);
        sync(&mut log);
        let original = std::fs::read(&segment).unwrap();
        let reader = if is_linked {
            std::fs::hard_link(&segment, &link).unwrap();
            None
        } else {
            Some(std::fs::File::open(&segment).unwrap())
        };
        log.truncate_prefix(log.last_index()).unwrap();
        fill_until_roll(&mut log);
        sync(&mut log);
        let mut copy = Vec::new();
        let mut reader = reader.unwrap_or_else(|| std::fs::File::open(&link).unwrap());
        reader.read_to_end(&mut copy).unwrap();
        assert!(copy == original, "linked: {is_linked}");
    }
}

#[test]
fn file_is_recycled_only_when_no_slice_refers_to_it() {
    let dir = tempfile::tempdir().unwrap();
    let real: Arc<dyn Disk> = Arc::new(RealDisk::new());
    let options = LogOptions { segment_bytes: 16 << 10, ..options() };
    let path = dir.path().join("log");
    let mut log = Log::create(Arc::clone(&real), &path, START, options).unwrap();
    let reader = log.reader();
    // Without leases, a node cannot rule out that another program has the file open.
    let can_recycle = real.free_bytes_if_unreservable(&path).unwrap().is_none()
        && !highwater_platform::platform().is_portable();
    for held in [true, false, true] {
        let first = log.first_index();
        let index = log.last_index().max(first);
        fill_until_roll(&mut log);
        sync(&mut log);
        let slices = reader.entries(index, log.last_index(), u64::MAX).unwrap();
        assert!(slices.len() > 10);
        // Close and reopen the segment: slices of the first mapping must still be tracked.
        log.shared.state.read().segments[0].segment.close();
        let again = reader.entries(index, log.last_index(), u64::MAX).unwrap();
        drop(again);
        let slices = held.then_some(slices);
        log.truncate_prefix(log.last_index()).unwrap();
        fill_until_roll(&mut log);
        sync(&mut log);
        assert_eq!(log.active.segment.header.recycled, can_recycle && !held, "held: {held}");
        for entry in slices.iter().flatten() {
            assert_eq!(entry.payload, payload(entry.meta.index));
        }
        log.truncate_prefix(log.last_index()).unwrap();
        log.shared.spares.lock().clear();
    }
}

#[test]
fn reading_a_recycled_segment_fails_as_no_longer_retained() {
    let (_, disk) = sim(1);
    let mut log = create(&disk);
    fill_until_roll(&mut log);
    sync(&mut log);
    let old = log.shared.state.read().segments[0].clone();
    log.truncate_prefix(log.last_index()).unwrap();
    fill_until_roll(&mut log);
    let error = log.reader().frame_at(&old, 1).unwrap_err();
    assert!(matches!(error, StorageError::Compacted { .. }), "{error}");
}

#[test]
fn spare_budget_is_shared_by_logs_and_released_on_reuse() {
    let (_, disk) = sim(1);
    // Room for one file, not for two.
    let options = LogOptions { spares: Some(RecycledFiles::new(1500)), ..options() };
    let mut logs: Vec<Log> = ["a", "b"]
        .map(|name| {
            Log::create(Arc::clone(&disk), Path::new(name), START, options.clone()).unwrap()
        })
        .into();
    let spares = |disk: &Arc<dyn Disk>| {
        let names = ["a", "b"].map(|dir| disk.list(Path::new(dir)).unwrap());
        names.concat().iter().filter(|name| name.ends_with("spare")).count()
    };
    for log in &mut logs {
        fill_until_roll(log);
        sync(log);
        log.truncate_prefix(log.last_index()).unwrap();
    }
    assert_eq!(spares(&disk), 1);
    let has_spare = |log: &Log| !log.shared.spares.lock().is_empty();
    assert!(has_spare(&logs[0]) && !has_spare(&logs[1]));
    fill_until_roll(&mut logs[0]);
    sync(&mut logs[1]);
    fill_until_roll(&mut logs[1]);
    sync(&mut logs[1]);
    let last = logs[1].last_index();
    logs[1].truncate_prefix(last).unwrap();
    assert_eq!(spares(&disk), 1);
    assert!(has_spare(&logs[1]));
}

#[test]
fn unusable_spare_is_discarded_without_data_loss() {
    for op in [SimOp::Open, SimOp::Write, SimOp::Rename] {
        let (sim, disk) = sim(1);
        let mut log = create(&disk);
        fill_until_roll(&mut log);
        sync(&mut log);
        log.truncate_prefix(log.last_index()).unwrap();
        while !log.will_roll(100) {
            fill(&mut log, 1, 1);
        }
        sim.fail_next(op, std::io::ErrorKind::Other);
        let next = log.last_index() + 1;
        // The roll fails only if the header may have been written, and can then be retried. Other
        // failures fall back to a new file.
        let appended = log.append(&meta(next, 1, 2), &[&payload(next)]);
        assert_eq!(appended.is_ok(), op != SimOp::Write, "{op:?}");
        if appended.is_err() {
            fill(&mut log, 1, 1);
        }
        sync(&mut log);
        let entries = all(&log);
        assert_eq!(log.last_index(), next);
        sim.crash();
        assert_eq!(all(&open(&disk).0), entries, "{op:?}");
        assert!(files(&disk, "spare").is_empty());
    }
}
