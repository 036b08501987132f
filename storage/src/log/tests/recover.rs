//! Opening after crashes, torn tails, bit flips and lost files.

use super::*;
use crate::disk::RealDisk;

#[test]
fn unsynced_entries_survive_a_clean_reopen() {
    let (_, disk) = sim(1);
    let mut log = create(&disk);
    fill(&mut log, 23, 1);
    let entries = all(&log);
    drop(log);
    let (log, report) = open(&disk);
    assert_eq!(all(&log), entries);
    assert_eq!((log.durable_index(), report.cut_from), (23, None));
}

#[test]
fn crash_keeps_synced_entries_and_a_prefix_of_unsynced_ones() {
    let (mut cut, mut kept) = (0, 0);
    for seed in 0..300 {
        let (sim, disk) = sim(seed);
        let mut log = create(&disk);
        fill(&mut log, 1 + seed % 13, 1);
        sync(&mut log);
        let durable = log.last_index();
        fill(&mut log, seed % 17, 2);
        let entries = all(&log);
        sim.crash();
        let (mut log, report) = try_open(&disk, durable).unwrap();
        let last = log.last_index();
        assert!(last >= durable, "seed {seed}");
        assert_eq!(all(&log), entries[..usize::try_from(last).unwrap()], "seed {seed}");
        cut += u64::from(report.cut_from.is_some());
        kept += last - durable;
        // The recovered log accepts appends and survives a second crash.
        fill(&mut log, 3, 3);
        sync(&mut log);
        let entries = all(&log);
        sim.crash();
        assert_eq!(all(&open(&disk).0), entries, "seed {seed}");
    }
    assert!(cut > 0 && kept > 0, "the crashes tore {cut} tails and kept {kept} entries");
}

#[test]
fn log_shortened_below_its_saved_durable_position_is_corrupt() {
    let (sim, disk) = sim(1);
    let mut log = create(&disk);
    fill(&mut log, 4, 1);
    sync(&mut log);
    let saved_floor = |log: &Log| DurableFloor { committed: 0, promised: log.durable_position() };
    let (floor, newest) = (saved_floor(&log), files(&disk, "log").pop().unwrap());
    drop(log);
    let original = disk.open(&newest, 0).unwrap().read(0, 1024).unwrap();
    let shorten = |to: usize| {
        disk.remove_file(&newest).unwrap();
        let file = disk.create(&newest, 0).unwrap();
        file.write_at(0, &[&original[..to]]).unwrap();
        file.sync().unwrap();
    };
    // Keep the header and three frames of 184 bytes.
    shorten(128 + 3 * 184);
    assert_eq!(open(&disk).0.last_index(), 3, "without a floor the loss is undetectable");
    expect_corrupt(try_open(&disk, floor), 4);
    expect_corrupt(
        Repair::begin(Arc::clone(&disk), Path::new(DIR), options(), floor).map(|_| unreachable!()),
        4,
    );
    // A deliberate truncation voids the recorded position.
    shorten(original.len());
    let mut log = try_open(&disk, floor).unwrap().0;
    log.truncate_suffix(3).unwrap();
    drop(log);
    sim.crash();
    let mut log = try_open(&disk, floor).unwrap().0;
    assert_eq!(log.last_index(), 2);
    fill(&mut log, 1, 2);
    sync(&mut log);
    let floor = saved_floor(&log);
    drop(log);
    // Without the segment that follows the truncation, the truncated entries would reappear.
    disk.remove_file(&files(&disk, "log").pop().unwrap()).unwrap();
    assert!(try_open(&disk, floor).is_err_and(|error| error.is_corrupt()));
}

#[test]
fn peek_end_matches_open_and_changes_nothing() {
    let mut torn = 0;
    for seed in 0..100 {
        let (sim, disk) = sim(seed);
        let mut log = create(&disk);
        fill(&mut log, 1 + seed % 13, 1);
        sync(&mut log);
        fill(&mut log, seed % 17, 2);
        drop(log);
        sim.crash();
        let bytes = |path: PathBuf| {
            let file = disk.open(&path, 0).unwrap();
            let len = usize::try_from(file.len()).unwrap();
            (path, file.read(0, len).unwrap())
        };
        let contents = || disk.list(Path::new(DIR)).unwrap().into_iter();
        let contents = || contents().map(|name| bytes(Path::new(DIR).join(name)));
        let before: Vec<_> = contents().collect();
        let end = Log::peek_end(&*disk, Path::new(DIR)).unwrap();
        let range = Log::peek_range(&*disk, Path::new(DIR)).unwrap();
        assert!(contents().eq(before), "seed {seed}: the files were modified");
        let (log, report) = open(&disk);
        assert_eq!((end, range), (log.end(), log.start()..log.end()), "seed {seed}");
        torn += u64::from(report.cut_from.is_some());
    }
    assert!(torn > 0);
}

/// Returns a log with entries 1..=12 in three segments. They are synced in two rounds, so the
/// frames of 10..=12 record the earlier entries as durable.
fn log_synced_twice(disk: &Arc<dyn Disk>) -> Log {
    let mut log = create(disk);
    fill(&mut log, 9, 1);
    sync(&mut log);
    fill(&mut log, 3, 1);
    sync(&mut log);
    log
}

fn expect_corrupt(result: Result<(Log, RecoveryReport), StorageError>, at: u64) {
    match result {
        Err(StorageError::Corrupt { index, .. }) => assert_eq!(index, at),
        other => panic!("expected corruption at {at}: {other:?}"),
    }
}

#[test]
fn flipped_bit_in_durable_data_is_reported_and_never_truncated() {
    let (sim, disk) = sim(1);
    drop(log_synced_twice(&disk));
    let newest = files(&disk, "log").pop().unwrap();
    // Entry 9 is the first of the newest segment, and later frames record it as durable.
    for offset in (128..128 + 80 + 100).filter(|offset| *offset != 128 + 6 && *offset != 128 + 7) {
        sim.flip(&newest, offset, 1 << (offset % 8)).unwrap();
        expect_corrupt(try_open(&disk, 0), 9);
        sim.flip(&newest, offset, 1 << (offset % 8)).unwrap();
    }
    let (log, report) = open(&disk);
    assert_eq!((log.last_index(), report.cut_from), (12, None));
}

#[test]
fn a_flipped_bit_in_a_segment_header_is_reported() {
    let (sim, disk) = sim(1);
    drop(log_synced_twice(&disk));
    for (path, first_index) in files(&disk, "log").into_iter().zip([1, 5, 9]) {
        for offset in [0, 9, 24, 33, 60, 127] {
            sim.flip(&path, offset, 16).unwrap();
            expect_corrupt(try_open(&disk, 0), first_index);
            sim.flip(&path, offset, 16).unwrap();
        }
    }
}

#[test]
fn damage_at_the_end_is_a_torn_tail_unless_it_was_committed() {
    let (sim, disk) = sim(1);
    drop(log_synced_twice(&disk));
    let newest = files(&disk, "log").pop().unwrap();
    // Corrupt the last entry, 12. No later frame records it as durable.
    let offset = 128 + 3 * 184 + 85;
    sim.flip(&newest, offset, 1).unwrap();
    // Opening verifies the payload only if the durable floor does not cover the entry.
    let (log, _) = try_open(&disk, 12).unwrap();
    assert!(log.reader().entries(12, 13, 10).unwrap_err().is_corrupt());
    drop(log);
    sim.flip(&newest, offset - 80, 1).unwrap();
    expect_corrupt(try_open(&disk, 12), 12);
    let (mut log, report) = try_open(&disk, 11).unwrap();
    assert_eq!((log.last_index(), report.cut_from), (11, Some(12)));
    fill(&mut log, 2, 4);
    sync(&mut log);
    assert_eq!(open(&disk).0.last_index(), 13);
}

#[test]
fn a_log_that_ends_below_the_floor_is_corrupt() {
    let (_, disk) = sim(1);
    drop(log_synced_twice(&disk));
    expect_corrupt(try_open(&disk, 13), 13);
    assert_eq!(try_open(&disk, 12).unwrap().0.last_index(), 12);
}

#[test]
fn missing_first_or_middle_segment_is_reported_as_corrupt() {
    for missing in 0..2 {
        let (_, disk) = sim(1);
        drop(log_synced_twice(&disk));
        disk.remove_file(&files(&disk, "log")[missing]).unwrap();
        assert!(try_open(&disk, 0).unwrap_err().is_corrupt(), "segment {missing}");
    }
    let (_, disk) = sim(1);
    let mut log = log_synced_twice(&disk);
    log.truncate_prefix(5).unwrap();
    drop(log);
    disk.remove_file(&files(&disk, "log")[0]).unwrap();
    assert!(try_open(&disk, 0).unwrap_err().is_corrupt());
}

#[test]
fn index_files_are_rebuilt_when_they_are_missing_or_wrong() {
    let (sim, disk) = sim(1);
    let mut log = create(&disk);
    fill(&mut log, 23, 1);
    sync(&mut log);
    let entries = all(&log);
    drop(log);
    let indexes = files(&disk, "index");
    assert_eq!(indexes.len(), 5);
    assert_eq!(open(&disk).1.index_files_rebuilt, 0);
    let corruptions: [&dyn Fn(&Path); 4] = [
        &|path| disk.remove_file(path).unwrap(),
        &|path| sim.flip(path, 40, 1).unwrap(),
        &|path| sim.flip(path, 3, 1).unwrap(),
        &|path| {
            // Substitute the valid index file of another segment.
            disk.remove_file(path).unwrap();
            disk.rename(&indexes[4], path).unwrap();
        },
    ];
    for corrupt in corruptions {
        corrupt(&indexes[1]);
        disk.remove_file(&Path::new(DIR).join(summary::FILE)).unwrap();
        let (log, report) = open(&disk);
        assert!((1..=2).contains(&report.index_files_rebuilt), "{report:?}");
        assert_eq!(all(&log), entries);
        assert_eq!(files(&disk, "index"), indexes);
        // With a summary, the index file is not needed until the first read.
        corrupt(&indexes[1]);
        let (log, report) = open(&disk);
        assert_eq!(report.index_files_rebuilt, 0);
        assert_eq!(all(&log), entries);
        assert_eq!(files(&disk, "index"), indexes);
        drop(log);
        disk.remove_file(&Path::new(DIR).join(summary::FILE)).unwrap();
        assert_eq!(open(&disk).1.index_files_rebuilt, 0);
    }
}

/// Returns a log with 30 sealed segments, all of them in the summary.
fn summarized_log(disk: &Arc<dyn Disk>) -> Log {
    let mut log = create(disk);
    while log.segments().len() <= 30 {
        fill(&mut log, 1, 1);
    }
    sync(&mut log);
    drop(log);
    open(disk).0
}

#[test]
fn sealed_segments_in_the_summary_are_not_opened() {
    let (sim, disk) = sim(1);
    let log = summarized_log(&disk);
    let entries = all(&log);
    drop(log);
    for path in files(&disk, "log").iter().take(26) {
        // Opening does not read this header; a scrub does.
        sim.flip(path, 9, 1).unwrap();
    }
    let (log, _) = open(&disk);
    assert_eq!(all(&log), entries);
    assert_eq!(log.reader().scrub(0, u64::MAX).unwrap().findings.len(), 26);
    drop(log);
    disk.remove_file(&Path::new(DIR).join(summary::FILE)).unwrap();
    assert!(try_open(&disk, 0).unwrap_err().is_corrupt());
}

#[test]
fn missing_corrupt_or_stale_summary_does_not_affect_recovery() {
    let path = Path::new(DIR).join(summary::FILE);
    for seed in 0..60 {
        let (sim, disk) = sim(seed);
        let mut log = summarized_log(&disk);
        let stale = disk.open(&path, 0).unwrap();
        let stale = stale.read(0, usize::try_from(stale.len()).unwrap()).unwrap();
        // Make the summary stale.
        if seed % 2 == 0 {
            log.truncate_suffix(log.last_index() - seed).unwrap();
        }
        if seed % 3 == 0 {
            log.truncate_prefix(seed).unwrap();
        }
        fill(&mut log, seed % 30, 2);
        sync(&mut log);
        let entries = all(&log);
        drop(log);
        match seed % 4 {
            0 => disk.remove_file(&path).unwrap(),
            1 => sim.flip(&path, 25 + seed * 50, 1).unwrap(),
            2 => {
                disk.remove_file(&path).unwrap();
                disk.create(&path, 0).unwrap().write_at(0, &[&stale]).unwrap();
            }
            _ => {}
        }
        let (log, report) = open(&disk);
        assert_eq!(report.cut_from, None, "seed {seed}");
        assert_eq!(all(&log), entries, "seed {seed}");
    }
}

#[test]
fn segments_with_an_index_file_are_not_scanned() {
    let (_, disk) = sim(1);
    let mut log = create(&disk);
    fill(&mut log, 23, 1);
    sync(&mut log);
    drop(log);
    assert_eq!(open(&disk).1.frames_checked, 3);
}

#[test]
fn log_creation_can_be_retried_after_a_crash() {
    for seed in 0..50 {
        let (sim, disk) = sim(seed);
        sim.fail_next(crate::disk::SimOp::Sync, std::io::ErrorKind::Other);
        Log::create(Arc::clone(&disk), Path::new(DIR), START, options()).unwrap_err();
        sim.crash();
        match Log::create(Arc::clone(&disk), Path::new(DIR), START, options()) {
            Ok(_) | Err(StorageError::AlreadyExists { .. }) => {}
            Err(error) => panic!("seed {seed}: {error}"),
        }
        assert_eq!(open(&disk).0.last_index(), 0, "seed {seed}");
    }
}

#[test]
fn corrupt_files_yield_the_written_entries_or_an_error() {
    let (mut random, mut entries_read, mut errors) = (7_u64, 0, 0);
    for round in 0..400_u64 {
        let (sim, disk) = sim(round);
        let mut log = log_synced_twice(&disk);
        fill(&mut log, 2, 1);
        let (written, durable) = (all(&log), log.durable_index());
        drop(log);
        let mut paths = files(&disk, "log");
        paths.extend(files(&disk, "index"));
        for _ in 0..=round % 5 {
            random = mix(random + 1);
            let path = &paths[usize::try_from(random % paths.len() as u64).unwrap()];
            let len = disk.open(path, 0).unwrap().len();
            let _ = sim.flip(path, (random >> 8) % len.min(900), (random >> 40).to_le_bytes()[0]);
        }
        let log = match try_open(&disk, durable) {
            Ok((log, _)) => log,
            Err(error) => {
                assert!(error.is_corrupt(), "round {round}: {error}");
                continue;
            }
        };
        assert!(log.first_index() == 1 && log.last_index() >= durable, "round {round}");
        let (reader, kept) = (log.reader(), &written[..usize::try_from(log.last_index()).unwrap()]);
        let at_time = reader.entry_at_time(50, u64::MAX).map(Vec::from_iter);
        for (read, expected) in [
            (reader.entries(1, log.last_index() + 1, u64::MAX), kept),
            (reader.read_offsets(0, u64::MAX, u64::MAX), kept),
            (at_time, &written[5..6]),
        ] {
            match read {
                Ok(entries) => {
                    assert_eq!(entries, expected, "round {round}");
                    entries_read += entries.len();
                }
                Err(error) => {
                    assert!(error.is_corrupt(), "round {round}: {error}");
                    errors += 1;
                }
            }
        }
    }
    assert!(entries_read > 0 && errors > 0, "{entries_read} entries, {errors} errors");
}

#[test]
fn log_on_a_real_disk_survives_growth_truncation_and_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("topic/0");
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
    let options = LogOptions { segment_bytes: 300_000, ..LogOptions::default() };
    let mut log = Log::create(Arc::clone(&disk), &path, START, options.clone()).unwrap();
    let body = vec![5; 10_000];
    let reader = log.reader();
    for index in 1..=100 {
        log.append(&meta(index, 1, 1), &[&body[..5000], &body[5000..]]).unwrap();
        assert_eq!(reader.entries(index, index + 1, 0).unwrap()[0].payload, body);
    }
    assert_eq!(log.segments().len(), 4);
    let held = reader.entries(95, 97, u64::MAX).unwrap();
    log.truncate_suffix(96).unwrap();
    log.append(&meta(96, 2, 1), &[b"other"]).unwrap();
    log.truncate_prefix(40).unwrap();
    let entries = all(&log);
    drop((log, reader));
    assert!(held.iter().all(|entry| entry.payload == body));
    let (mut log, report) = Log::open(Arc::clone(&disk), &path, options.clone(), 95).unwrap();
    assert_eq!(report.cut_from, None);
    assert_eq!(all(&log), entries);
    for index in 97..=120 {
        log.append(&meta(index, 2, 1), &[&body]).unwrap();
    }
    sync(&mut log);
    let entries = all(&log);
    drop(log);
    // The Finder creates this file in directories that it displays.
    std::fs::write(path.join(".DS_Store"), "view options").unwrap();
    let (log, _) = Log::open(Arc::clone(&disk), &path, options, 120).unwrap();
    assert_eq!(all(&log), entries);
}

#[test]
fn group_sync_makes_many_logs_durable_on_a_real_disk() {
    let dir = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
    let mut logs: Vec<Log> = (0..20)
        .map(|p| {
            let path = dir.path().join(format!("{p}"));
            let mut log = Log::create(Arc::clone(&disk), &path, START, options()).unwrap();
            fill(&mut log, 9, 1);
            log
        })
        .collect();
    let points: Vec<SyncPoint> = logs.iter().map(Log::sync_point).collect();
    sync_group(&points).unwrap();
    for (log, point) in logs.iter_mut().zip(&points) {
        log.mark_durable(point);
        assert_eq!(log.durable_index(), 9);
    }
}
