//! Tests of a node's start, with the real journals and a single-replica partition: each I/O call
//! fails in turn, a journal is missing or stale, or files are moved away.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use highwater_storage::disk::CallFault;
use highwater_storage::{Disk, DiskReserve, HardStateJournal, SimDisk, StorageError};
use highwater_wire::v1::Acks;

use super::test_group::{GROUP, batch_proposal, config};
use super::{Core, CoreConfig, Effects, NewCore, OpenError, Proposal, ProposalBody};
use crate::replica::files::journals::open_journals;

const DATA: &str = "/data";
const REPLICA: &str = "/data/groups/7";
const AWAY: &str = "/away";
const APPENDS: [&str; 2] = ["appends-a.journal", "appends-b.journal"];
const HARD_STATES: [&str; 2] = ["hard-state-a.journal", "hard-state-b.journal"];
/// The log start offset after the trim of the exhaustive test.
const TRIMMED_TO: u64 = 3;

/// What the node has promised to keep.
#[derive(Clone, Copy, Debug, Default)]
struct Acknowledged {
    events: u64,
    term: u64,
}

struct Node {
    core: Core,
    journal: HardStateJournal,
}

/// Opens the journals as the engine does, and returns the replica's configuration.
fn open_storage(sim: &SimDisk) -> Result<(CoreConfig, HardStateJournal), StorageError> {
    let disk: Arc<dyn Disk> = Arc::new(sim.clone());
    let reserve = Arc::new(DiskReserve::open(Arc::clone(&disk), DATA.as_ref(), 1 << 20)?);
    let (appends, journal) = open_journals(&disk, DATA.as_ref(), &reserve)?;
    Ok((CoreConfig { disk: Arc::new(appends), reserve, ..config(&empty_disk(0), 1, 0) }, journal))
}

fn empty_disk(seed: u64) -> SimDisk {
    let sim = SimDisk::new(seed);
    sim.create_dir_all(DATA.as_ref()).unwrap();
    sim.sync_tree("/".as_ref()).unwrap();
    sim
}

impl Node {
    fn open(sim: &SimDisk) -> Result<Self, OpenError> {
        let (config, journal) = open_storage(sim)?;
        let core = Core::open(config, journal.saved(GROUP))?.expect("the replica is on disk");
        Ok(Self { core, journal })
    }

    /// Calls the core and executes its effects, like a worker and its syncer.
    fn call(
        &mut self,
        acknowledged: &mut Acknowledged,
        call: impl FnOnce(&mut Core, &mut Effects),
    ) -> Result<(), Box<dyn Error>> {
        let Self { core, journal } = self;
        let mut effects = Effects::default();
        call(core, &mut effects);
        while let Some(persist) = effects.persist.take() {
            if let Some(state) = persist.hard_state {
                journal.put(&[(GROUP, state)])?;
                journal.sync_point().sync()?;
                acknowledged.term = state.term;
            }
            persist.point.sync()?;
            core.persisted(persist.number, &persist.point, &mut effects);
        }
        acknowledged.events = acknowledged.events.max(core.high_watermark);
        for checkpoint in std::mem::take(&mut effects.checkpoints) {
            core.files().write_checkpoint_unsynced(&core.reader(), &checkpoint)?;
        }
        if let Some(discard) = effects.discard.take() {
            core.discard(discard.store(), &mut effects);
        }
        effects.discarded.into_iter().for_each(|discarded| discarded.remove_files());
        core.quarantined().map_or(Ok(()), |quarantine| Err(quarantine.why.clone().into()))
    }

    /// Wins an election, and commits `bodies` one by one.
    fn lead(
        &mut self,
        acknowledged: &mut Acknowledged,
        bodies: impl IntoIterator<Item = ProposalBody>,
    ) -> Result<(), Box<dyn Error>> {
        self.call(acknowledged, Core::start)?;
        while !self.core.view().is_established_leader {
            self.call(acknowledged, |core, effects| core.tick(&BTreeSet::new(), effects))?;
        }
        for (token, body) in (1..).zip(bodies) {
            let proposals = vec![Proposal { token, body }];
            self.call(acknowledged, |core, effects| core.propose(proposals, 1, effects))?;
        }
        Ok(())
    }

    fn assert_has(&self, acknowledged: Acknowledged, case: &str) {
        let (log, state) = (self.core.reader(), self.core.hard_state());
        assert!(log.next_offset() >= acknowledged.events, "{case}: events are lost");
        assert!(log.start().next_offset <= TRIMMED_TO, "{case}: events were dropped");
        log.entries(log.first_index(), log.last_index() + 1, u64::MAX).expect(case);
        assert!((state.term, state.vote) >= (acknowledged.term, 1), "{case}: a vote is lost");
    }
}

fn batches(count: usize, bytes: usize) -> impl Iterator<Item = ProposalBody> {
    (0..count).map(move |_| batch_proposal(Acks::QuorumFsync, bytes))
}

/// Returns the disk of a killed node, whose latest events are only in the append journal.
fn killed_node() -> (SimDisk, Acknowledged) {
    let (sim, mut acknowledged) = (empty_disk(1), Acknowledged::default());
    let (config, journal) = open_storage(&sim).unwrap();
    let mut node = Node { core: Core::create(config, NewCore::single_replica()).unwrap(), journal };
    node.lead(&mut acknowledged, batches(4, 3_000).chain(batches(3, 100))).unwrap();
    assert_eq!(acknowledged.events, 7);
    sim.create_dir_all("/data/groups/new-8".as_ref()).unwrap();
    (sim.fork(1), acknowledged)
}

fn remove(sim: &SimDisk, names: &[&str]) {
    names.iter().for_each(|name| sim.remove_file(&Path::new(DATA).join(name)).unwrap());
    sim.sync_dir(DATA.as_ref()).unwrap();
}

fn assert_incomplete(sim: &SimDisk, case: &str) {
    let Err(OpenError::Storage(error)) = Node::open(sim) else { panic!("{case}: it opens") };
    assert!(error.is_corrupt() && error.to_string().contains("a journal"), "{case}: {error}");
}

#[test]
fn no_failed_call_of_a_start_an_election_or_a_trim_loses_anything() {
    // One less than the faults of a call, so that every call fails and the errors rotate.
    fail_calls(CallFault::all_at(0).count() - 1);
}

#[test]
#[ignore = "needs more time"]
fn no_error_at_any_call_of_a_start_an_election_or_a_trim_loses_anything() {
    fail_calls(1);
}

/// Tries one in `step` of all faults.
fn fail_calls(step: usize) {
    let (killed, before) = killed_node();
    let powered_off = killed.fork(2);
    powered_off.crash();
    for (stopped, how) in [(killed, "a kill"), (powered_off, "a power loss")] {
        for (seed, fault) in (0..).zip((0..).flat_map(CallFault::all_at).step_by(step)) {
            let (sim, mut acknowledged) = (stopped.fork(seed), before);
            let (outcome, failed_call) = sim.fail_during(fault, || {
                let trim = ProposalBody::AdvanceLogStart(TRIMMED_TO);
                let bodies = batches(1, 100).chain([trim]);
                Node::open(&sim).map(|mut node| node.lead(&mut acknowledged, bodies))
            });
            let Some(failed_call) = failed_call else {
                outcome.unwrap().unwrap();
                assert!(fault.call > 50 && acknowledged.events == before.events + 1);
                break;
            };
            let case = format!("{failed_call} {fault:?} after {how}");
            match outcome {
                Ok(_) | Err(OpenError::Storage(StorageError::Io { .. })) => {}
                Err(error) => panic!("{case} was reported as: {error}"),
            }
            let powered_off = sim.fork(seed);
            powered_off.crash();
            for sim in [sim.fork(seed), powered_off] {
                let node = Node::open(&sim).unwrap_or_else(|error| panic!("{case}: {error}"));
                node.assert_has(acknowledged, &case);
            }
        }
    }
}

#[test]
fn replica_stays_closed_after_a_lost_journal_wherever_that_start_fails() {
    let (killed, _) = killed_node();
    let all = [APPENDS, HARD_STATES].concat();
    for lost in [&APPENDS[..1], &APPENDS[1..], &APPENDS[..], &HARD_STATES[..], &all[..]] {
        let sim = killed.fork(1);
        remove(&sim, lost);
        after_each_failed_start(&sim, |sim, case| {
            assert_incomplete(sim, &format!("{lost:?} {case}"));
        });
    }
}

#[test]
fn first_start_can_be_repeated_wherever_it_loses_power() {
    for seed in 0..150 {
        let sim = empty_disk(seed);
        sim.halt_during(u32::try_from(seed / 3).unwrap(), || drop(open_storage(&sim)));
        sim.crash();
        let (config, _) = open_storage(&sim).unwrap();
        drop(Core::create(config, NewCore::single_replica()).unwrap());
        assert!(Node::open(&sim).is_ok(), "seed {seed}");
    }
}

#[test]
fn journal_that_is_put_back_restores_every_event_for_the_recovery() {
    let (sim, acknowledged) = killed_node();
    let move_journals = |from: &str, to: &str| {
        for name in APPENDS {
            sim.rename(&Path::new(from).join(name), &Path::new(to).join(name)).unwrap();
        }
    };
    let recovered_events = |sim: &SimDisk| {
        Core::make_sole_member(&open_storage(sim).unwrap().0, 0, 2, 1).unwrap();
        Core::open_new(open_storage(sim).unwrap().0, true).unwrap().reader().next_offset()
    };
    move_journals(DATA, "/");
    assert_incomplete(&sim, "without the journal");
    assert!(recovered_events(&sim.fork(1)) < acknowledged.events);
    move_journals("/", DATA);
    assert_eq!(recovered_events(&sim), acknowledged.events);
}

#[test]
fn replica_stays_closed_after_a_stale_journal_wherever_that_start_fails() {
    let (old, mut acknowledged) = killed_node();
    let killed = old.fork(1);
    Node::open(&killed).unwrap().lead(&mut acknowledged, batches(3, 100)).unwrap();
    for stale in [APPENDS, HARD_STATES] {
        let put_back = killed.fork(1);
        for path in stale.iter().map(|name| Path::new(DATA).join(name)) {
            let file = old.open(&path, 0).unwrap();
            let bytes = file.read(0, usize::try_from(file.len()).unwrap()).unwrap();
            put_back.remove_file(&path).unwrap();
            let copy = put_back.create(&path, 0).unwrap();
            copy.write_at(0, &[&bytes]).and_then(|()| copy.sync()).unwrap();
        }
        put_back.sync_dir(DATA.as_ref()).unwrap();
        after_each_failed_start(&put_back, |sim, case| {
            assert_incomplete(sim, &format!("{stale:?} {case}"));
        });
    }
}

/// Calls `check` with a copy of `stopped` after a start that fails from each of its calls on, and
/// after one that succeeds. Every second copy then loses power.
fn after_each_failed_start(stopped: &SimDisk, check: impl Fn(&SimDisk, &str)) {
    for call in 0.. {
        let sim = stopped.fork(call);
        let fault = CallFault::all_at(call).find(|fault| fault.persists).unwrap();
        let (_, failed_call) = sim.fail_during(fault, || open_storage(&sim).map(drop));
        // These leave the same files as a failure of the next call does.
        if matches!(failed_call.as_deref(), Some("Open" | "Read" | "\"exists\"" | "\"list\"")) {
            continue;
        }
        if call % 2 == 0 {
            sim.crash();
        }
        check(&sim, &format!("{failed_call:?} {fault:?}"));
        if failed_call.is_none() {
            break;
        }
    }
}

/// Durably moves the files of `from` whose names `select` accepts.
fn move_files(sim: &SimDisk, from: &str, to: &str, select: impl Fn(&str) -> bool) {
    let (from, to) = (Path::new(from), Path::new(to));
    sim.create_dir_all(to).unwrap();
    for name in sim.list(from).unwrap().iter().filter(|name| select(name)) {
        sim.rename(&from.join(name), &to.join(name)).unwrap();
    }
    if sim.list(from).unwrap().is_empty() {
        sim.remove_dir_all(from).unwrap();
    }
    for dir in [from, to].iter().flat_map(|dir| dir.ancestors()) {
        if sim.try_exists(dir).unwrap() {
            sim.sync_dir(dir).unwrap();
        }
    }
}

/// Like [`killed_node`], with a second replica, so that `groups/` never looks unmounted.
fn killed_node_with_two_replicas() -> (SimDisk, Acknowledged) {
    let (sim, acknowledged) = killed_node();
    let other = CoreConfig { dir: "/data/groups/9".into(), ..config(&sim, 1, 0) };
    drop(Core::create(other, NewCore { group: 9, ..NewCore::single_replica() }).unwrap());
    (sim, acknowledged)
}

fn has_unreplayed_appends(sim: &SimDisk) -> bool {
    sim.try_exists("/data/unreplayed-appends".as_ref()).unwrap()
}

#[test]
fn start_without_any_replica_fails_and_changes_nothing() {
    let (sim, acknowledged) = killed_node();
    move_files(&sim, REPLICA, AWAY, |_| true);
    assert!(open_storage(&sim).is_err_and(|error| error.is_corrupt()));
    move_files(&sim, AWAY, REPLICA, |_| true);
    Node::open(&sim).unwrap().assert_has(acknowledged, "mounted again");
}

#[test]
fn replica_that_was_away_returns_with_every_event_wherever_a_start_fails() {
    let (away, acknowledged) = killed_node_with_two_replicas();
    let assert_complete = |sim: &SimDisk, case: &str| {
        let node = Node::open(sim).unwrap_or_else(|error| panic!("{case}: {error}"));
        node.assert_has(acknowledged, case);
        assert!(!has_unreplayed_appends(sim), "{case}");
    };
    move_files(&away, REPLICA, AWAY, |_| true);
    after_each_failed_start(&away, |sim, case| {
        move_files(sim, AWAY, REPLICA, |_| true);
        assert_complete(sim, case);
    });
    (0..2).for_each(|_| open_storage(&away).map(drop).unwrap());
    move_files(&away, AWAY, REPLICA, |_| true);
    after_each_failed_start(&away, assert_complete);
}

#[test]
fn replica_stays_closed_until_its_segment_returns() {
    let (sim, acknowledged) = killed_node();
    let names = sim.list(REPLICA.as_ref()).unwrap();
    let newest = names.into_iter().rfind(|name| name.ends_with(".log")).unwrap();
    move_files(&sim, REPLICA, AWAY, |name| name == newest);
    (0..2).for_each(|_| assert_incomplete(&sim, "without the segment"));
    move_files(&sim, AWAY, REPLICA, |_| true);
    let without_journal = sim.fork(1);
    Node::open(&sim).unwrap().assert_has(acknowledged, "moved back");
    remove(&without_journal, &APPENDS);
    (0..2).for_each(|_| assert_incomplete(&without_journal, "without the journal"));
}

#[test]
fn kept_appends_never_reach_the_replica_that_replaces_their_own() {
    let (sim, _) = killed_node_with_two_replicas();
    move_files(&sim, REPLICA, AWAY, |_| true);
    let (config, _) = open_storage(&sim).unwrap();
    assert!(has_unreplayed_appends(&sim));
    let joining = NewCore { replica: 2, voters: [].into(), ..NewCore::single_replica() };
    drop(Core::create(config, joining).unwrap());
    // The new log has a segment of the same name.
    let names = sim.list(AWAY.as_ref()).unwrap();
    let newest = names.into_iter().rfind(|name| name.ends_with(".log")).unwrap();
    let segment = sim.create(&Path::new(REPLICA).join(newest), 0).unwrap();
    segment.allocate(1 << 16).unwrap();
    open_storage(&sim).map(drop).unwrap();
    assert!(segment.read(0, 1 << 16).unwrap().iter().all(|byte| *byte == 0));
    assert!(!has_unreplayed_appends(&sim));
}

#[test]
fn truncated_journal_never_passes_for_a_complete_one() {
    let (killed, acknowledged) = killed_node();
    let lengths = [20, 100, 4_096, 5_000, 8_192].into_iter().chain((8_200..30_000).step_by(509));
    for len in lengths {
        for name in [APPENDS, HARD_STATES].concat() {
            let (sim, path) = (killed.fork(1), Path::new(DATA).join(name));
            let Ok(bytes) = sim.open(&path, 0).unwrap().read(0, len) else { continue };
            sim.remove_file(&path).unwrap();
            sim.create(&path, 0).unwrap().write_at(0, &[&bytes]).unwrap();
            let case = format!("{name} cut to {len} bytes");
            match Node::open(&sim) {
                Ok(node) => node.assert_has(acknowledged, &case),
                Err(OpenError::Storage(error)) => assert!(error.is_corrupt(), "{case}: {error}"),
                Err(error) => panic!("{case}: {error}"),
            }
        }
    }
}
