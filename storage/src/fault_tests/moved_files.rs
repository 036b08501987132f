//! Tests of a start while segments are moved away: their appends are kept, and the marks undone.

use super::*;

fn segments(sim: &SimDisk, log: usize) -> Vec<PathBuf> {
    let names = sim.list(&dir(log)).unwrap().into_iter().filter(|name| name.ends_with(".log"));
    names.map(|name| dir(log).join(name)).collect()
}

/// Replays and resets the append journal, and keeps what it skipped.
fn keep_skipped(sim: &SimDisk) -> Outcome {
    let root = Path::new(ROOT);
    let replayed = JournaledDisk::replay(sim, root)?;
    let mut kept = UnreplayedAppends::load(sim, root)?;
    kept.merge(UnreplayedAppends::skipped_by(&replayed, sim, root)?);
    kept.store(sim)?;
    JournaledDisk::open_replayed(Arc::new(sim.clone()), root, replayed).map(drop)
}

fn replay_kept(sim: &SimDisk) -> Outcome {
    let mut kept = UnreplayedAppends::load(sim, ROOT.as_ref())?;
    kept.dirs().iter().try_for_each(|dir| kept.replay(sim, dir))?;
    kept.store(sim)
}

fn move_file(sim: &SimDisk, from: &Path, to: &Path) {
    sim.rename(from, to).unwrap();
    [from, to].iter().for_each(|path| sim.sync_dir(path.parent().unwrap()).unwrap());
}

#[test]
fn no_failed_call_of_starts_without_a_segment_loses_anything() {
    // One less than the faults of a call, so that every call fails and the errors rotate.
    let step = CallFault::all_at(0).count() - 1;
    let away = Path::new(ROOT).join("away");
    let newest = segments(&killed_node().0, 1).pop().unwrap();
    let scenario = |sim: &SimDisk, fault, _: &mut Acknowledged| {
        move_file(sim, &newest, &away);
        sim.fail_during(fault, || keep_skipped(sim))
    };
    fail_calls(step, scenario, |sim| {
        keep_skipped(sim)?;
        move_file(sim, &away, &newest);
        replay_kept(sim)
    });
    let scenario = |sim: &SimDisk, fault, _: &mut Acknowledged| {
        move_file(sim, &newest, &away);
        keep_skipped(sim).unwrap();
        move_file(sim, &away, &newest);
        sim.fail_during(fault, || replay_kept(sim))
    };
    fail_calls(step, scenario, replay_kept);
}

#[test]
fn another_machines_journal_changes_no_segment() {
    for restarts in [0, 5] {
        replay_journal_of_other_machine(restarts);
    }
}

/// Each of the other machine's `restarts` raises its journal's generation.
fn replay_journal_of_other_machine(restarts: usize) {
    let root = Path::new(ROOT);
    let [own, other] = [(1, 0), (2, restarts)].map(|(seed, restarts)| {
        let sim = SimDisk::new(seed);
        let start = LogStart { first_index: 1, prev_term: 0, next_offset: 0 };
        for log in 0..LOGS {
            Log::create_salted(Arc::new(sim.clone()), &dir(log), start, options(), seed).unwrap();
        }
        (0..restarts).for_each(|_| drop(Node::start(&sim).unwrap()));
        let (mut node, mut acknowledged) = (Node::start(&sim).unwrap(), Acknowledged::default());
        node.vote(&mut acknowledged).unwrap();
        node.append(ENTRIES, &mut acknowledged).unwrap();
        sim.fork(seed)
    });
    let contents = |sim: &SimDisk, path: &Path| {
        let file = sim.open(path, 0).unwrap();
        file.read(0, file.len().try_into().unwrap()).unwrap().to_vec()
    };
    let logs = |sim: &SimDisk| Vec::from_iter(segments(sim, 1).iter().map(|it| contents(sim, it)));
    JournaledDisk::open(Arc::new(own.clone()), root).unwrap().keep_witness().unwrap();
    for name in ["appends-a.journal", "appends-b.journal"] {
        let path = root.join(name);
        own.remove_file(&path).unwrap();
        own.create(&path, 0).unwrap().write_at(0, &[&contents(&other, &path)]).unwrap();
    }
    let (before, unchecked) = (logs(&own), own.fork(3));
    assert!(crate::replay_into_segments(&own, root).unwrap().missing_half.is_some());
    assert!(logs(&own) == before);
    JournaledDisk::replay(&unchecked, root).unwrap();
    assert!(logs(&unchecked) != before, "the journal has appends for these segments");
}

#[test]
fn appends_are_kept_for_any_segment_but_a_dropped_one() {
    let (root, away) = (Path::new(ROOT), Path::new("away"));
    let killed = SimDisk::new(1);
    let start = LogStart { first_index: 1, prev_term: 0, next_offset: 0 };
    for log in 0..LOGS {
        Log::create(Arc::new(killed.clone()), &dir(log), start, options()).unwrap();
    }
    let (mut node, mut acknowledged) = (Node::start(&killed).unwrap(), Acknowledged::default());
    node.vote(&mut acknowledged).unwrap();
    node.append(ENTRIES, &mut acknowledged).unwrap();
    let all = segments(&killed, 1);
    assert_eq!(all.len(), 3);
    for segment in &all {
        let sim = killed.fork(1);
        move_file(&sim, segment, away);
        keep_skipped(&sim).unwrap();
        let kept = UnreplayedAppends::load(&sim, root).unwrap();
        assert_eq!(kept.segments().collect::<Vec<_>>(), std::slice::from_ref(segment));
        move_file(&sim, away, segment);
        replay_kept(&sim).unwrap();
        assert!(!sim.try_exists(&kept.path()).unwrap());
        assert_eq!(Node::start(&sim).unwrap().find_loss(acknowledged).unwrap(), None);
    }
    let log = &mut node.logs[1].0;
    log.truncate_prefix(log.segments()[1].start.first_index).unwrap();
    log.truncate_suffix(log.last_index() - 4).unwrap();
    let sim = killed.fork(1);
    for dropped in [&all[0], &all[2]].into_iter().filter(|path| sim.try_exists(path).unwrap()) {
        sim.remove_file(dropped).unwrap();
    }
    let replayed = JournaledDisk::replay(&sim, root).unwrap();
    assert!(!replayed.skipped.is_empty());
    assert!(UnreplayedAppends::skipped_by(&replayed, &sim, root).unwrap().dirs().is_empty());
}

#[test]
fn replay_undoes_only_the_mark_that_awaited_it() {
    use LogMark::{AwaitingAppends, Incomplete, Replayed};
    let (killed, _) = killed_node();
    let mut journal = Node::start(&killed).unwrap().hard_states;
    let promised = Some(DurablePosition { sequence: 2, index: 9 });
    journal.record_progress(&[(1, ReplicaProgress { commit: 7, promised })]).unwrap();
    let after = |marks: &[LogMark]| {
        let sim = killed.fork(1);
        let mut stored = StoredHardStates::read(&sim, ROOT.as_ref()).unwrap();
        for mark in marks {
            stored = stored.mark(&sim, [1], *mark).unwrap();
        }
        assert!(stored.groups().eq([1]));
        stored.open(&sim).unwrap().saved(1)
    };
    assert!(after(&[AwaitingAppends]).is_incomplete());
    assert_eq!(after(&[AwaitingAppends, AwaitingAppends, Replayed]), journal.saved(1));
    assert!(after(&[AwaitingAppends, Incomplete, Replayed]).is_incomplete());
    assert!(after(&[Incomplete, AwaitingAppends, Replayed]).is_incomplete());
}
