//! Tests of the journals' witnesses: they expose an old or truncated copy, and never the right one.

use bytes::Bytes;

use super::*;

const APPENDS: [&str; 2] = ["appends-a.journal", "appends-b.journal"];
const HARD_STATES: [&str; 2] = ["hard-state-a.journal", "hard-state-b.journal"];
const WITNESSES: [&str; 2] = ["witness-appends", "witness-hard-state"];

/// Returns whether a start would take the append journal and the hard-state journal for lost.
fn lost_journals(sim: &SimDisk) -> Outcome<[bool; 2]> {
    Ok([has_lost_appends(sim)?, StoredHardStates::read(sim, ROOT.as_ref())?.is_stale()])
}

fn read(sim: &SimDisk, name: &str) -> Bytes {
    let file = sim.open(&Path::new(ROOT).join(name), 0).unwrap();
    file.read(0, usize::try_from(file.len()).unwrap()).unwrap()
}

fn replace(sim: &SimDisk, name: &str, bytes: &[u8]) {
    let path = Path::new(ROOT).join(name);
    sim.remove_file(&path).unwrap();
    sim.create(&path, 0).unwrap().write_at(0, &[bytes]).unwrap();
}

/// Returns a copy of `sim` in which the named files come from `old`.
fn put_back(sim: &SimDisk, old: &SimDisk, names: &[&str]) -> SimDisk {
    let sim = sim.fork(0);
    names.iter().for_each(|name| replace(&sim, name, &read(old, name)));
    sim
}

#[test]
fn journal_from_an_earlier_start_is_lost_even_after_a_power_loss() {
    let (old, _) = killed_node();
    let sim = old.fork(1);
    Node::start(&sim).unwrap();
    for sim in [after_power_loss(&sim, 1), sim] {
        let lost = |names: &[&str]| lost_journals(&put_back(&sim, &old, names)).unwrap();
        assert_eq!(lost(&[]), [false, false]);
        for names in [&APPENDS[..1], &APPENDS[1..], &APPENDS[..]] {
            assert_eq!(lost(names), [true, false], "{names:?}");
        }
        assert_eq!(lost(&HARD_STATES), [false, true]);
        assert_eq!(lost(&[APPENDS, HARD_STATES].concat()), [true, true]);
    }
}

#[test]
fn copy_from_the_same_run_is_lost_once_it_lacks_a_witnessed_record() {
    let (sim, mut acknowledged) = killed_node();
    let mut node = Node::start(&sim).unwrap();
    // An existing file's first sync bypasses the journal.
    node.append(2, &mut acknowledged).unwrap();
    let old = sim.fork(1);
    let lost = || lost_journals(&put_back(&sim, &old, &[APPENDS, HARD_STATES].concat())).unwrap();
    node.poll().unwrap();
    assert_eq!(lost(), [false, false]);
    node.vote(&mut acknowledged).unwrap();
    assert_eq!(lost(), [false, true]);
    node.append(2, &mut acknowledged).unwrap();
    node.poll().unwrap();
    assert_eq!(lost(), [true, true]);
}

#[test]
fn append_journal_of_a_node_with_as_many_starts_is_lost() {
    let (sim, other) = (killed_node().0, killed_node().0);
    assert_eq!(lost_journals(&put_back(&sim, &other, &APPENDS)).unwrap(), [true, false]);
}

#[test]
fn half_that_is_cut_at_an_earlier_length_is_lost_without_a_poll() {
    let (root, chunk) = (Path::new(ROOT), vec![7; 100 << 10]);
    let sim = SimDisk::new(1);
    sim.create_dir_all(root).unwrap();
    let lost_at = |len: usize| {
        let sim = sim.fork(1);
        replace(&sim, APPENDS[0], &read(&sim, APPENDS[0])[..len]);
        JournaledDisk::replay(&sim, root).unwrap().missing_half.is_some()
    };
    // The half grows in the first run, and already has its length in the later ones.
    for (name, chunks) in [("first", 12), ("second", 12), ("third", 1)] {
        let disk = JournaledDisk::open(Arc::new(sim.clone()), root).unwrap();
        disk.keep_witness().unwrap();
        let file = disk.create(&root.join(name), 2 << 20).unwrap();
        for _ in 0..chunks {
            file.write_at(file.len(), &[&chunk]).unwrap();
            disk.sync_many(std::slice::from_ref(&file), &[]).unwrap();
        }
        assert_eq!([8 << 10, 1 << 20, 2 << 20].map(lost_at), [true, chunks > 1, false], "{name}");
    }
}

#[test]
fn copy_of_a_lost_journal_never_passes_for_its_replacement() {
    let (old, _) = killed_node();
    (0..3).for_each(|_| drop(Node::start(&old).unwrap()));
    let (sim, all) = (old.fork(1), [APPENDS, HARD_STATES].concat());
    all.iter().for_each(|name| sim.remove_file(&Path::new(ROOT).join(name)).unwrap());
    JournaledDisk::open(Arc::new(sim.clone()), ROOT.as_ref()).unwrap().keep_witness().unwrap();
    let (mut journal, _) = HardStateJournal::open(Arc::new(sim.clone()), ROOT.as_ref()).unwrap();
    journal.keep_witness(&sim).unwrap();
    assert_eq!(lost_journals(&sim).unwrap(), [false, false]);
    assert_eq!(lost_journals(&put_back(&sim, &old, &all)).unwrap(), [true, true]);
}

#[test]
fn damaged_witness_proves_nothing_and_is_written_again() {
    let (old, _) = killed_node();
    let sim = old.fork(1);
    // The highest byte of the first generation.
    WITNESSES.iter().for_each(|name| sim.flip(&Path::new(ROOT).join(name), 15, 1).unwrap());
    assert_eq!(lost_journals(&sim).unwrap(), [false, false]);
    Node::start(&sim).unwrap();
    let all = [APPENDS, HARD_STATES].concat();
    assert_eq!(lost_journals(&put_back(&sim, &old, &all)).unwrap(), [true, true]);
}

#[test]
fn no_sequence_of_crashes_rollbacks_and_upgrades_makes_a_journal_look_lost() {
    let (killed, before) = killed_node();
    for seed in 0..40 {
        let (mut sim, mut acknowledged, mut random) = (killed.fork(seed), before, seed);
        for run in 0..5 {
            random = crate::log::mix(random + 1);
            let [is_released, loses_power, operations, ..] = random.to_le_bytes();
            let start = if is_released % 2 == 0 { Node::start_released } else { Node::start };
            let mut work = || -> Outcome {
                let mut node = start(&sim)?;
                for _ in 0..4 {
                    node.append(3, &mut acknowledged)?;
                    node.vote(&mut acknowledged)?;
                    node.poll()?;
                }
                Ok(())
            };
            sim.halt_during(operations.into(), || drop(work()));
            sim = if loses_power % 2 == 0 { after_power_loss(&sim, random) } else { sim.fork(run) };
            assert_eq!(lost_journals(&sim).unwrap(), [false, false], "seed {seed}, run {run}");
        }
        assert_eq!(Node::start(&sim).unwrap().find_loss(acknowledged).unwrap(), None, "{seed}");
    }
}
