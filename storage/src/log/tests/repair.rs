//! Tests of repairing a damaged log from an intact one.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::log::repair::{Origin, Repair};
use crate::log::salvage::exchange::{Source, Supply};
use crate::log::salvage::{DamagedLog, Piece};

/// Creates two identical logs of 40 durable entries in terms 1 and 2. Returns the disk of the one
/// to damage, and the other (the donor).
fn identical_logs(seed: u64) -> (SimDisk, Arc<dyn Disk>, Log) {
    let (sim, disk) = sim(seed);
    let (_, donor_disk) = super::sim(seed);
    let mut donor = create(&donor_disk);
    let mut log = create(&disk);
    for log in [&mut donor, &mut log] {
        for term in [1, 1, 2, 2] {
            fill(log, 10, term);
            sync(log);
        }
    }
    (sim, disk, donor)
}

fn begin(disk: &Arc<dyn Disk>, floor: u64) -> Result<Repair, StorageError> {
    Repair::begin(Arc::clone(disk), Path::new(DIR), options(), floor)
}

/// Fills every gap from `donor`, a few entries at a time, and returns the requested indexes.
fn fill_gaps(repair: &mut Repair, donor: &Log, committed: u64) -> Result<Vec<u64>, StorageError> {
    let mut requested = Vec::new();
    let reader = donor.reader();
    while let Some(gap) = repair.gap() {
        let entries = reader.entries(gap.first_index, gap.end_index, 250).unwrap();
        requested.extend(entries.iter().map(|entry| entry.meta.index));
        repair.supply(&entries, origin(donor, gap, committed))?;
    }
    Ok(requested)
}

fn origin(donor: &Log, gap: Gap, committed: u64) -> Origin {
    let term = |index| donor.reader().term(index);
    Origin { last_term: term(gap.end_index - 1), end_term: term(gap.end_index), committed }
}

fn damage(sim: &SimDisk, path: &Path, offset: u64) {
    sim.flip(path, offset, 0x55).unwrap();
}

#[test]
fn only_damaged_entries_are_requested() {
    let (sim, disk, donor) = identical_logs(1);
    let segments = files(&disk, "log");
    // The payload of the second frame of the third segment.
    damage(&sim, &segments[2], 128 + 184 + 80 + 3);
    let first = donor.segments()[2].first_index;
    // Opening trusts the segment's index file, so only a read finds the damage.
    let log = open(&disk).0;
    assert!(log.reader().entries(first + 1, first + 2, 1).unwrap_err().is_corrupt());
    drop(log);
    let mut repair = begin(&disk, 0).unwrap();
    assert_eq!(fill_gaps(&mut repair, &donor, 0).unwrap(), [first + 1]);
    assert_eq!(repair.segments_repaired(), 1);
    let log = open(&disk).0;
    assert_eq!(all(&log), all(&donor));
    assert_eq!(disk.list(&Path::new(DIR).join("damaged")).unwrap().len(), 1);
}

#[test]
fn logs_with_different_damage_repair_each_other() {
    let logs = [1, 1].map(identical_logs);
    // Payloads of neighbouring frames, a frame header, and a whole segment.
    let frame = |number: u64| 128 + number * 184;
    let [(sim, disk, expected), (other_sim, other_disk, _)] = &logs;
    let segments = files(disk, "log");
    damage(sim, &segments[0], frame(1) + 83);
    damage(other_sim, &segments[0], frame(2) + 83);
    damage(other_sim, &segments[1], frame(1) + 20);
    disk.remove_file(&segments[2]).unwrap();
    let mut repairs = [(disk, other_disk), (other_disk, disk)]
        .map(|(own, source)| (begin(own, 0).unwrap(), damaged_log(source)));
    for (repair, source) in &mut repairs {
        assert!(repair.gap().is_some());
        while let Some(gap) = repair.gap() {
            let Ok(Supply::Entries(entries, origin)) = source.supply(gap, 250) else {
                panic!("{gap:?}")
            };
            repair.supply(&entries, origin).unwrap();
        }
    }
    assert_eq!([disk, other_disk].map(|it| all(&open(it).0)), [all(expected), all(expected)]);
}

/// Returns the entries that a walk finds in the first of `logs` with the help of the others, which
/// know `committed`. Its pieces must cover all of `whole` without a gap.
fn merged(logs: &[DamagedLog], whole: &Log, committed: u64) -> Vec<StoredEntry> {
    let fetchers = Vec::from_iter(logs[1..].iter().map(|log| {
        move |gap| match log.supply(gap, 250).unwrap() {
            Supply::Entries(entries, it) => {
                Some(Supply::Entries(entries, Origin { committed, ..it }))
            }
            none => Some(none),
        }
    }));
    let sources = Vec::from_iter(fetchers.iter().map(|fetch| fetch as Source<'_>));
    let end = Piece::Entry(all(whole).pop().unwrap()).end();
    let (mut at, mut entries) = (whole.start(), Vec::new());
    let walked = logs[0].walk_filled(at, Some(end), &sources, &mut |piece| {
        let start = match &piece {
            Piece::Entry(entry) => (entry.meta.index, entry.base_offset),
            Piece::Hole(hole) => (hole.indexes.start, hole.offsets.start),
        };
        assert_eq!(start, (at.first_index, at.next_offset));
        assert!(piece.end().prev_term >= at.prev_term);
        at = piece.end();
        if let Piece::Entry(entry) = piece {
            entries.push(entry);
        }
        Ok(ControlFlow::Continue(()))
    });
    assert_eq!((walked.unwrap(), at), ((), end));
    entries
}

fn damaged_log(disk: &Arc<dyn Disk>) -> DamagedLog {
    DamagedLog::open(Arc::clone(disk), Path::new(DIR), &[]).unwrap()
}

#[test]
fn a_filled_walk_has_every_entry_that_any_copy_has() {
    for seed in 0..100 {
        let mut random = SmallRng::seed_from_u64(seed);
        let copies = [1, 1, 1].map(identical_logs);
        for (sim, disk, _) in &copies {
            for segment in files(disk, "log") {
                match random.random_range(0..4) {
                    0 => disk.remove_file(&segment).unwrap(),
                    flips => {
                        (0..flips).for_each(|_| damage(sim, &segment, random.random_range(0..500)))
                    }
                }
            }
        }
        let (logs, whole) = (copies.each_ref().map(|it| damaged_log(&it.1)), &copies[0].2);
        let alone = logs.chunks(1).flat_map(|log| merged(log, whole, 0));
        let intact: BTreeSet<u64> = alone.map(|entry| entry.meta.index).collect();
        let mut expected = all(whole);
        expected.retain(|entry| intact.contains(&entry.meta.index));
        assert_eq!(merged(&logs, whole, u64::MAX), expected, "seed {seed}");
    }
}

#[test]
fn a_filled_walk_takes_nothing_from_a_log_that_may_differ() {
    let (sim, disk, whole) = identical_logs(4);
    let (_, other_disk) = super::sim(9);
    // A deposed leader, whose entries after 20 were never committed.
    let mut other = create(&other_disk);
    fill(&mut other, 40, 1);
    sync(&mut other);
    let at = whole.segments().iter().position(|it| it.first_index > 20).unwrap();
    damage(&sim, &files(&disk, "log")[at], 128 + 20);
    let logs = [&disk, &other_disk].map(damaged_log);
    assert_eq!(merged(&logs, &whole, 20), merged(&logs[..1], &whole, 20));
    assert_eq!(merged(&logs, &whole, 20).len(), 39);
}

#[test]
fn intact_log_needs_no_repair() {
    let (_, disk, donor) = identical_logs(2);
    let repair = begin(&disk, 40).unwrap();
    assert_eq!((repair.gap(), repair.segments_repaired()), (None, 0));
    assert_eq!(all(&open(&disk).0), all(&donor));
}

#[test]
fn lost_tail_cannot_be_repaired() {
    let (_, disk, donor) = identical_logs(3);
    let newest = files(&disk, "log").pop().unwrap();
    disk.remove_file(&newest).unwrap();
    let first_lost = donor.segments().last().unwrap().first_index;
    match begin(&disk, 40) {
        Err(StorageError::Corrupt { index, .. }) => assert_eq!(index, first_lost),
        other => panic!("{other:?}"),
    }
}

#[test]
fn lost_tail_behind_a_gap_ends_the_repair() {
    let (sim, disk, donor) = identical_logs(3);
    let mut segments = files(&disk, "log");
    disk.remove_file(&segments.pop().unwrap()).unwrap();
    damage(&sim, segments.last().unwrap(), 128 + 83);
    let mut repair = begin(&disk, 40).unwrap();
    assert!(fill_gaps(&mut repair, &donor, 40).unwrap_err().is_corrupt());
    assert_eq!(repair.gap(), None, "no other replica can help");
}

#[test]
fn gap_before_a_damaged_header_accepts_only_committed_entries() {
    let (sim, disk, donor) = identical_logs(3);
    let segments = files(&disk, "log");
    let first = donor.segments()[2].first_index;
    // Damage the last frame of one segment and the header of the next.
    let frames = donor.segments()[1].end_index - donor.segments()[1].first_index;
    damage(&sim, &segments[1], 128 + (frames - 1) * 184 + 20);
    damage(&sim, &segments[2], 20);
    let mut repair = begin(&disk, 0).unwrap();
    let gap = repair.gap();
    assert_eq!(gap, Some(Gap { first_index: first - 1, end_index: first }));
    assert!(fill_gaps(&mut repair, &donor, first - 2).unwrap_err().is_corrupt());
    assert_eq!(repair.gap(), gap, "the rebuild restarts");
    fill_gaps(&mut repair, &donor, first - 1).unwrap();
    assert_eq!(all(&open(&disk).0), all(&donor));
}

#[test]
fn entries_from_a_divergent_log_are_rejected() {
    let (sim, disk, donor) = identical_logs(4);
    let (_, other_disk) = super::sim(9);
    let mut other = create(&other_disk);
    // This log equals the donor up to entry 20; a later leader wrote the rest.
    fill(&mut other, 20, 1);
    fill(&mut other, 20, 3);
    let at = donor.segments().iter().position(|s| s.first_index > 20).unwrap();
    damage(&sim, &files(&disk, "log")[at], 128 + 20);
    let mut repair = begin(&disk, 0).unwrap();
    let gap = repair.gap();
    assert!(fill_gaps(&mut repair, &other, 40).unwrap_err().is_corrupt());
    assert_eq!(repair.gap(), gap, "the rebuild restarts");
    fill_gaps(&mut repair, &donor, 0).unwrap();
    assert_eq!(all(&open(&disk).0), all(&donor));
}

/// The source log has different entries at the start of the gap, and nothing after them.
#[test]
fn partial_fill_from_a_divergent_log_is_rejected() {
    let (sim, disk, donor) = identical_logs(6);
    let (_, other_disk) = super::sim(9);
    let mut other = create(&other_disk);
    let at = donor.segments().iter().position(|s| s.first_index > 20).unwrap();
    let first = donor.segments()[at].first_index;
    // Entries of the same sizes and terms as the lost ones, of which the first two were never
    // committed.
    fill(&mut other, first - 1, 1);
    for index in [first, first + 1] {
        other.append(&meta(index, 2, 2), &[&[9; 100]]).unwrap();
    }
    let path = &files(&disk, "log")[at];
    for frame in 0..3 {
        damage(&sim, path, 128 + frame * 184 + 20);
    }
    let mut repair = begin(&disk, 0).unwrap();
    let gap = repair.gap().unwrap();
    assert_eq!(gap, Gap { first_index: first, end_index: first + 3 });
    let wrong = other.reader().entries(first, first + 2, u64::MAX).unwrap();
    assert!(repair.supply(&wrong, origin(&other, gap, 0)).unwrap_err().is_corrupt());
    fill_gaps(&mut repair, &donor, 0).unwrap();
    assert_eq!(all(&open(&disk).0), all(&donor));
}

#[test]
fn torn_tail_needs_no_repair() {
    let (sim, disk, _) = identical_logs(5);
    let mut log = open(&disk).0;
    fill(&mut log, 4, 2);
    let newest = files(&disk, "log").pop().unwrap();
    let first = log.segments().last().unwrap().first_index;
    let position = 128 + (42 - first) * 184;
    drop(log);
    // Damage entry 42 of 44. Only 40 are known to have been durable.
    damage(&sim, &newest, position + 100);
    assert_eq!(begin(&disk, 40).unwrap().gap(), None);
    assert_eq!(try_open(&disk, 40).unwrap().0.last_index(), 41);
    // With a saved commit of 43 it is corruption, and the intact entries 43 and 44 are kept.
    let (sim, disk, _) = identical_logs(5);
    let mut log = open(&disk).0;
    fill(&mut log, 4, 2);
    let original = all(&log);
    drop(log);
    damage(&sim, &newest, position + 100);
    let mut repair = begin(&disk, 43).unwrap();
    assert_eq!(repair.gap(), Some(Gap { first_index: 42, end_index: 43 }));
    let origin = Origin { last_term: Some(2), end_term: Some(2), committed: 0 };
    repair.supply(&original[41..42], origin).unwrap();
    assert_eq!(all(&try_open(&disk, 43).unwrap().0), original);
}

/// Applies random damage and repairs it, with crashes during the repair.
#[test]
fn random_damage_is_repaired_despite_crashes() {
    let (mut repaired, mut unrepairable, mut crashed) = (0, 0, 0);
    for seed in 0..400 {
        let mut random = SmallRng::seed_from_u64(seed);
        let (sim, disk, donor) = identical_logs(seed);
        for _ in 0..random.random_range(1..4) {
            let segments = files(&disk, "log");
            let path = &segments[random.random_range(0..segments.len())];
            let len = disk.open(path, 0).unwrap().len().min(1100);
            let offset = random.random_range(0..len);
            match random.random_range(0..6) {
                0 if segments.len() > 4 => disk.remove_file(path).unwrap(),
                1 => {
                    // A few sectors of zeroes.
                    let bytes = usize::try_from((len - offset).min(400)).unwrap();
                    let bytes = disk.open(path, 0).unwrap().read(offset, bytes).unwrap();
                    for (at, byte) in (offset..).zip(&bytes) {
                        sim.flip(path, at, *byte).unwrap();
                    }
                }
                2 => disk.remove_file(&path.with_extension("index")).unwrap_or(()),
                _ => damage(&sim, path, offset),
            }
        }
        let outcome = begin(&disk, 40).and_then(|mut repair| {
            if random.random_bool(0.3) {
                // Lose power during the repair and start over.
                let gap = repair.gap();
                if let Some(gap) = gap {
                    let entries =
                        donor.reader().entries(gap.first_index, gap.end_index, 250).unwrap();
                    repair.supply(&entries, origin(&donor, gap, 40))?;
                }
                drop(repair);
                sim.crash();
                crashed += 1;
                repair = begin(&disk, 40)?;
            }
            fill_gaps(&mut repair, &donor, 40)
        });
        match outcome {
            Ok(_) => {
                let log = try_open(&disk, 40).unwrap_or_else(|e| panic!("seed {seed}: {e}")).0;
                assert_eq!(all(&log), all(&donor), "seed {seed}");
                log.reader().scrub(0, u64::MAX).unwrap();
                repaired += 1;
            }
            // The first segment's header or the log's tail is lost, which cannot be repaired.
            Err(StorageError::Corrupt { .. }) => unrepairable += 1,
            Err(other) => panic!("seed {seed}: {other}"),
        }
    }
    assert!(
        repaired > 250 && unrepairable < 140 && crashed > 50,
        "{repaired} {unrepairable} {crashed}"
    );
}
