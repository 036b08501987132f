//! Tests of the hard-state journal under crashes, corruption and full disks.

use super::*;
use crate::disk::{SimDisk, SimOp};

fn state(term: u64) -> HardState {
    HardState { term, vote: term % 3, commit: term * 10 }
}

/// Returns states for ten Raft groups, so that a few thousand records fill a file.
fn ten_groups(term: u64) -> [(u64, HardState); 10] {
    std::array::from_fn(|group| (group as u64, state(term)))
}

/// The expected bytes are the first release's format, and must never change.
#[test]
fn header_and_record_match_golden_bytes() {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    assert_eq!(hex(&encode_header(3)), "485748415244000103000000000000007fd5909900000000");
    let record = encode_record(RecordKind::Put, &[(7, state(5))], 3, 9, 8);
    assert_eq!(
        hex(&record),
        concat!(
            "4857687302000000",
            "0300000000000000",
            "0900000000000000",
            "0800000000000000",
            "01000000a8f8a998",
            "0700000000000000",
            "0500000000000000",
            "0200000000000000",
            "3200000000000000"
        )
    );
}

fn sim(seed: u64) -> (SimDisk, Arc<dyn Disk>) {
    let disk = SimDisk::new(seed);
    disk.create_dir_all(Path::new("node")).unwrap();
    disk.sync_dir(Path::new("")).unwrap();
    (disk.clone(), Arc::new(disk))
}

fn open(disk: &Arc<dyn Disk>) -> (HardStateJournal, BTreeMap<u64, HardState>) {
    HardStateJournal::open(Arc::clone(disk), Path::new("node")).unwrap()
}

#[test]
fn puts_and_removals_survive_reopening() {
    let (_, disk) = sim(1);
    let (mut journal, states) = open(&disk);
    assert!(states.is_empty());
    journal.put(&[(1, state(1)), (2, state(2))]).unwrap();
    journal.put(&[(1, state(5))]).unwrap();
    journal.put(&[(3, state(3))]).unwrap();
    journal.remove(2).unwrap();
    let (_, states) = open(&disk);
    assert_eq!(states, BTreeMap::from([(1, state(5)), (3, state(3))]));
}

#[test]
fn progress_is_monotonic_keeps_votes_and_is_removed_with_its_group() {
    let (_, disk) = sim(1);
    let (mut journal, _) = open(&disk);
    let progress = |commit, sequence, index| ReplicaProgress {
        commit,
        promised: Some(DurablePosition { sequence, index }),
    };
    journal.record_progress(&[(1, progress(5, 1, 9))]).unwrap();
    assert_eq!(journal.saved(1), SavedState::default(), "a group without a hard state is skipped");
    journal.put(&[(1, state(1)), (2, state(2))]).unwrap();
    journal.record_progress(&[(1, progress(12, 3, 9)), (2, progress(3, 1, 4))]).unwrap();
    journal.record_progress(&[(1, progress(11, 2, 20))]).unwrap();
    let known = SavedState {
        state: Some(HardState { commit: 12, ..state(1) }),
        promised: Some(DurablePosition { sequence: 3, index: 9 }),
    };
    assert_eq!(journal.saved(1), known);
    drop(journal);
    let (mut journal, states) = open(&disk);
    assert_eq!(states, BTreeMap::from([(1, HardState { commit: 12, ..state(1) }), (2, state(2))]));
    assert_eq!(journal.saved(1), known);
    journal.remove(1).unwrap();
    drop(journal);
    let (mut journal, _) = open(&disk);
    assert_eq!(journal.saved(1), SavedState::default());
    // A late update for the removed group is ignored.
    journal.record_progress(&[(1, progress(50, 9, 90))]).unwrap();
    assert_eq!(journal.saved(1), SavedState::default());
}

#[test]
fn synced_states_survive_every_crash_and_unsynced_ones_are_lost_in_order() {
    for seed in 0..200 {
        let (sim, disk) = sim(seed);
        let (mut journal, _) = open(&disk);
        for term in 1..=20 {
            journal.put(&[(7, state(term)), (8 + term, state(term))]).unwrap();
            if term == 10 {
                journal.sync_point().sync().unwrap();
            }
            journal.check_invariants();
        }
        sim.crash();
        let (mut journal, states) = open(&disk);
        let term = states[&7].term;
        assert!((10..=20).contains(&term), "seed {seed}: {term}");
        for group in 9..=28 {
            let expected = (group - 8 <= term).then(|| state(group - 8));
            assert_eq!(states.get(&group).copied(), expected, "seed {seed}");
        }
        // The recovered state is durable, and the journal accepts more writes.
        journal.put(&[(7, state(30))]).unwrap();
        journal.sync_point().sync().unwrap();
        sim.crash();
        assert_eq!(open(&disk).1[&7], state(30));
    }
}

#[test]
fn journal_size_stays_bounded() {
    let (sim, disk) = sim(3);
    let (mut journal, _) = open(&disk);
    let generation = journal.generation;
    for term in 1..=5_000 {
        journal.put(&ten_groups(term)).unwrap();
    }
    assert!(journal.generation > generation);
    assert_eq!(sim.used_bytes(), 2 * FILE_BYTES_MIN);
    assert_eq!(open(&disk).1, BTreeMap::from(ten_groups(5_000)));
}

#[test]
fn a_crash_at_any_point_of_a_compaction_loses_nothing() {
    for skip in 0..3 {
        for op in [SimOp::Write, SimOp::Sync] {
            for seed in 0..20 {
                let (sim, disk) = sim(seed);
                let (mut journal, _) = open(&disk);
                journal.put(&[(1, state(4))]).unwrap();
                journal.sync_point().sync().unwrap();
                sim.fail_after(op, skip, io::ErrorKind::Other);
                // `open` compacts the journal. With a larger `skip`, it finishes before the crash.
                let _ = HardStateJournal::open(Arc::clone(&disk), Path::new("node"));
                sim.crash();
                assert_eq!(open(&disk).1[&1], state(4), "{op:?} {skip} {seed}");
            }
        }
    }
}

#[test]
fn a_full_disk_does_not_stop_the_journal() {
    let (sim, disk) = sim(4);
    let (mut journal, _) = open(&disk);
    sim.set_capacity(Some(sim.used_bytes()));
    let generation = journal.generation;
    for term in 1..=5_000 {
        journal.put(&ten_groups(term)).unwrap();
    }
    assert!(journal.generation > generation);
    assert_eq!(open(&disk).1[&1], state(5_000));
}

#[test]
fn a_failed_write_is_an_error_and_the_next_put_succeeds() {
    let (sim, disk) = sim(5);
    let (mut journal, _) = open(&disk);
    journal.put(&[(1, state(1))]).unwrap();
    sim.fail_next(SimOp::Write, io::ErrorKind::Other);
    journal.put(&[(1, state(2))]).unwrap_err();
    journal.put(&[(2, state(3))]).unwrap();
    journal.sync_point().sync().unwrap();
    let (_, states) = open(&disk);
    assert_eq!(states, BTreeMap::from([(1, state(1)), (2, state(3))]));
}

#[test]
fn put_after_a_failed_compaction_survives_a_restart() {
    for (op, skip) in [(SimOp::Write, 0), (SimOp::Write, 1), (SimOp::Sync, 0), (SimOp::Sync, 1)] {
        let (sim, disk) = sim(5);
        let (mut journal, _) = open(&disk);
        // The live file has no room for the first put, but it has for the second.
        let many: Vec<_> = (0..FILE_BYTES_MIN / 32).map(|group| (group, state(1))).collect();
        sim.fail_after(op, skip, io::ErrorKind::Other);
        journal.put(&many).unwrap_err();
        journal.put(&[(1, state(2))]).unwrap();
        journal.sync_point().sync().unwrap();
        sim.crash();
        assert_eq!(open(&disk).1, BTreeMap::from([(1, state(2))]), "{op:?} {skip}");
    }
}

#[test]
fn any_flipped_bit_in_durable_data_is_reported() {
    let (sim, disk) = sim(6);
    let (mut journal, _) = open(&disk);
    journal.put(&[(1, state(1)), (2, state(2))]).unwrap();
    journal.sync_point().sync().unwrap();
    let end = journal.position;
    // This record proves that the earlier ones had been durable.
    journal.put(&[(1, state(3))]).unwrap();
    let path = journal.path(journal.live);
    for offset in (0..20).chain(24..end) {
        sim.flip(&path, offset, 1 << (offset % 8)).unwrap();
        let result = HardStateJournal::open(Arc::clone(&disk), Path::new("node"));
        assert!(result.is_err_and(|error| error.is_corrupt()), "byte {offset}");
        sim.flip(&path, offset, 1 << (offset % 8)).unwrap();
    }
}

#[test]
fn missing_journal_file_is_reported_as_corrupt() {
    for which in 0..2 {
        let (_, disk) = sim(7);
        let (journal, _) = open(&disk);
        disk.remove_file(&journal.path(which)).unwrap();
        let result = HardStateJournal::open(Arc::clone(&disk), Path::new("node"));
        assert!(result.is_err_and(|error| error.is_corrupt()));
    }
}

#[test]
fn journal_that_replaces_a_lost_one_never_exists_without_its_marks() {
    let dir = Path::new("node");
    for seed in 0..60 {
        let (sim, disk) = sim(seed);
        let read = || StoredHardStates::read(&*disk, dir);
        let mark = || read()?.mark(&*disk, [1], LogMark::Incomplete);
        sim.halt_during(u32::try_from(seed / 2).unwrap(), || drop(mark()));
        sim.crash();
        if !read().unwrap().is_created().unwrap() {
            mark().unwrap();
        }
        assert!(open(&disk).0.saved(1).is_incomplete(), "seed {seed}");
    }
}

#[test]
fn interrupted_creation_is_restarted() {
    for seed in 0..100 {
        let (sim, disk) = sim(seed);
        sim.fail_after(SimOp::Sync, u32::try_from(seed % 4).unwrap(), io::ErrorKind::Other);
        let first = HardStateJournal::open(Arc::clone(&disk), Path::new("node"));
        assert!(first.is_err());
        sim.crash();
        assert!(open(&disk).1.is_empty(), "seed {seed}");
    }
}

#[test]
fn opening_corrupt_files_never_panics_or_returns_a_wrong_state() {
    let mut random = 1_u64;
    for round in 0..300 {
        let (_, disk) = sim(8);
        let (mut journal, _) = open(&disk);
        journal.put(&[(1, state(1))]).unwrap();
        let file = &journal.files[journal.live];
        for _ in 0..=round % 7 {
            random = crate::log::mix(random + 1);
            file.write_at(random % 160, &[&random.to_le_bytes()[..5]]).unwrap();
        }
        match HardStateJournal::open(Arc::clone(&disk), Path::new("node")) {
            // The record was not synced, so it may pass for a torn tail.
            Ok((_, states)) => assert!(states.into_iter().all(|found| found == (1, state(1)))),
            Err(error) => assert!(error.is_corrupt(), "round {round}: {error}"),
        }
    }
}

#[test]
fn runs_and_marks_survive_a_crash_and_are_no_raft_groups() {
    let (sim, disk) = sim(1);
    let (mut journal, _) = open(&disk);
    journal.put(&[(1, state(1))]).unwrap();
    let run = |boot_counter| Run { boot_counter, id: u64::MAX, progress: 3 };
    let last_key = (1 << Runs::KEY_BITS) - 1;
    let peers = [(0, vec![run(3), run(4)]), (last_key, vec![run(5)])].into();
    journal.put_runs(&Runs { own: vec![run(1), run(2)], peers, ..Runs::default() }).unwrap();
    journal.mark_all_incomplete(vec![2]).unwrap();
    let peers = [(last_key, Vec::from_iter((5..).take(Runs::PEER_RUNS_MAX).map(run)))].into();
    let runs = Runs { own: vec![run(last_key)], floor: 7, is_restored: true, peers };
    journal.put_runs(&runs).unwrap();
    journal.check_invariants();
    journal.sync_point().sync().unwrap();
    sim.crash();
    let (journal, states) = open(&disk);
    assert_eq!((journal.runs(), Vec::from_iter(states.into_keys())), (runs, vec![1, 2]));
    assert!(journal.saved(1).is_incomplete() && journal.saved(2).is_incomplete());
}
