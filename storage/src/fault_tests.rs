//! Fails each I/O call of a node's storage in turn, with each error, and checks that a restart
//! finds everything that was acknowledged, and takes no journal for a lost one.

mod moved_files;
mod witnesses;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::disk::CallFault;
use crate::error::IoContext;
use crate::*;

const ROOT: &str = "data";
const LOGS: usize = 2;
/// The entries of each log before the fault. They fill two segments and part of a third.
const ENTRIES: u64 = 13;
/// Small enough that both halves have records.
const HALF_BYTES: u64 = 8192 + 3000;

type Outcome<T = ()> = Result<T, StorageError>;

fn dir(log: usize) -> PathBuf {
    Path::new(ROOT).join(format!("groups/{log}"))
}

fn options() -> LogOptions {
    LogOptions { segment_bytes: 1100, payload_bytes_max: 4096, ..LogOptions::default() }
}

fn entry(index: u64) -> StoredEntry {
    let meta = EntryMeta {
        index,
        term: 1,
        kind: 1,
        offset_span: 1,
        append_time_ms: 0,
        max_timestamp_ms: 0,
    };
    StoredEntry { meta, base_offset: index - 1, payload: vec![index.to_le_bytes()[0]; 100].into() }
}

fn vote(term: u64) -> HardState {
    HardState { term, vote: term + 1, commit: 0 }
}

/// What the node has promised to keep.
#[derive(Clone, Copy, Default)]
struct Acknowledged {
    entries: u64,
    term: u64,
}

struct Node {
    appends: JournaledDisk,
    hard_states: HardStateJournal,
    logs: Vec<(Log, Compacted)>,
}

/// Returns whether a start would take the append journal for lost.
fn has_lost_appends(sim: &SimDisk) -> Outcome<bool> {
    Ok(JournaledDisk::replay(&sim.fork(0), ROOT.as_ref())?.missing_half.is_some())
}

impl Node {
    fn start(sim: &SimDisk) -> Outcome<Self> {
        let mut node = Self::start_released(sim)?;
        node.appends.keep_witness()?;
        node.hard_states.keep_witness(sim)?;
        Ok(node)
    }

    /// Starts like a release that keeps no witnesses.
    fn start_released(sim: &SimDisk) -> Outcome<Self> {
        let root = Path::new(ROOT);
        DiskReserve::open(Arc::new(sim.clone()), root, 4096)?;
        let appends = JournaledDisk::open_with(Arc::new(sim.clone()), root, HALF_BYTES)?;
        let disk: Arc<dyn Disk> = Arc::new(appends.clone());
        let stored = StoredHardStates::read(sim, root)?;
        if stored.is_stale() {
            return Err(StorageError::corrupt(root, 0, "the hard-state journal looks lost"));
        }
        let hard_states = stored.open(&*disk)?;
        let mut logs = Vec::new();
        for dir in (0..LOGS).map(dir) {
            let (mut log, _) = Log::open(Arc::clone(&disk), &dir, options(), 0)?;
            log.set_write_behind(true);
            logs.push((log, Compacted::open(Arc::clone(&disk), &dir, OpenSealed::default())?));
        }
        Ok(Self { appends, hard_states, logs })
    }

    /// Appends `count` entries to every log, with a group sync for each.
    fn append(&mut self, count: u64, acknowledged: &mut Acknowledged) -> Outcome {
        for _ in 0..count {
            let mut points = Vec::new();
            for (log, _) in &mut self.logs {
                let entry = entry(log.last_index() + 1);
                log.append(&entry.meta, &[&entry.payload])?;
                points.push(log.sync_point());
            }
            sync_group(&points).io_context("sync", Path::new(ROOT))?;
            self.logs.iter_mut().zip(&points).for_each(|((log, _), point)| log.mark_durable(point));
            acknowledged.entries += 1;
        }
        Ok(())
    }

    /// Runs one iteration of the journal's background thread.
    fn poll(&self) -> Outcome {
        self.appends.checkpoint_full_half(Duration::ZERO).io_context("checkpoint", Path::new(ROOT))
    }

    fn vote(&mut self, acknowledged: &mut Acknowledged) -> Outcome {
        self.hard_states.put(&[(1, vote(acknowledged.term + 1))])?;
        self.hard_states.sync_point().sync().io_context("sync", Path::new(ROOT))?;
        acknowledged.term += 1;
        Ok(())
    }

    /// Moves the first log's oldest segment into its compacted part, and keeps every entry.
    fn compact(&mut self) -> Outcome {
        let (log, compacted) = &mut self.logs[0];
        let end = log.segments()[1].start;
        let mut writer = compacted.reader().writer(options().segment_bytes);
        (1..end.first_index).try_for_each(|index| writer.append(&entry(index)))?;
        compacted.install(&mut writer.finish(end, end.next_offset, i64::MAX)?)?;
        log.truncate_prefix(end.first_index).map(drop)
    }

    /// Returns a description of what is lost, if anything is.
    fn find_loss(&self, acknowledged: Acknowledged) -> Outcome<Option<String>> {
        let state = self.hard_states.get(1).unwrap_or_default();
        if state.term < acknowledged.term || state != vote(state.term) {
            return Ok(Some(format!("the vote of term {} became {state:?}", acknowledged.term)));
        }
        for (log, compacted) in &self.logs {
            compacted.verify()?;
            let mut found = compacted.reader().read_offsets(0, u64::MAX, u64::MAX)?;
            let first = compacted.end().map_or(1, |end| end.first_index);
            found.extend(log.reader().entries(first, log.last_index() + 1, u64::MAX)?);
            let is_intact = |(found, index): &(&StoredEntry, u64)| **found == entry(*index);
            let intact = found.iter().zip(1..).take_while(is_intact).count() as u64;
            if intact < acknowledged.entries {
                return Ok(Some(format!("{intact} of {} entries are left", acknowledged.entries)));
            }
        }
        Ok(None)
    }
}

/// Repairs the second log, if it is damaged.
fn repair(disk: &JournaledDisk) -> Outcome {
    let mut repair = Repair::begin(Arc::new(disk.clone()), &dir(1), options(), 0)?;
    while let Some(gap) = repair.gap() {
        let entries: Vec<_> = (gap.first_index..gap.end_index).map(entry).collect();
        repair.supply(&entries, Origin { last_term: Some(1), end_term: Some(1), committed: 0 })?;
    }
    Ok(())
}

/// Returns the disk of a killed node, whose latest entries are only in the append journal.
fn killed_node() -> (SimDisk, Acknowledged) {
    let sim = SimDisk::new(1);
    let start = LogStart { first_index: 1, prev_term: 0, next_offset: 0 };
    for log in 0..LOGS {
        Log::create(Arc::new(sim.clone()), &dir(log), start, options()).unwrap();
    }
    sim.sync_tree(Path::new("")).unwrap();
    let (mut node, mut acknowledged) = (Node::start(&sim).unwrap(), Acknowledged::default());
    node.vote(&mut acknowledged).unwrap();
    node.append(ENTRIES, &mut acknowledged).unwrap();
    node.compact().unwrap();
    (sim.fork(1), acknowledged)
}

/// Runs `scenario` once for each fault, after a kill and after a power loss. The scenario returns
/// the result of [`SimDisk::fail_during`]. `resume` runs before the restart that follows.
fn fail_each_call(
    scenario: impl Fn(&SimDisk, CallFault, &mut Acknowledged) -> (Outcome, Option<String>),
    resume: impl Fn(&SimDisk) -> Outcome,
) {
    fail_calls(1, scenario, resume);
}

/// Like [`fail_each_call`], but tries only one in `step` of all faults.
fn fail_calls(
    step: usize,
    scenario: impl Fn(&SimDisk, CallFault, &mut Acknowledged) -> (Outcome, Option<String>),
    resume: impl Fn(&SimDisk) -> Outcome,
) {
    let (killed, before) = killed_node();
    let mut problems = Vec::new();
    let mut seed = 0;
    for loses_power in [false, true] {
        for fault in (0..).flat_map(CallFault::all_at).step_by(step) {
            seed += 1;
            let (sim, mut acknowledged) = (killed.fork(seed), before);
            // Cover both ways of syncing a checkpoint's files.
            sim.set_supports_sync_tree(loses_power);
            // One outcome of the power loss for all faults, so that a number always means one call.
            let sim = if loses_power { after_power_loss(&sim, 0).fork(seed) } else { sim };
            let (outcome, failed_call) = scenario(&sim, fault, &mut acknowledged);
            let Some(failed_call) = failed_call else {
                outcome.unwrap();
                assert!(fault.call > 2, "the scenario does no I/O");
                break;
            };
            let mut report = |problem: String| {
                problems
                    .push(format!("{failed_call} {fault:?}, power lost: {loses_power}: {problem}"));
            };
            if let Some(error) = outcome.err().filter(|it| !matches!(it, StorageError::Io { .. })) {
                report(format!("the fault was reported as: {error}"));
            }
            for sim in [sim.fork(seed), after_power_loss(&sim, seed)] {
                if matches!(has_lost_appends(&sim), Ok(true)) {
                    report("the append journal looks lost".into());
                }
                let loss = resume(&sim).and_then(|()| Node::start(&sim)?.find_loss(acknowledged));
                if let Some(loss) = loss.unwrap_or_else(|error| Some(error.to_string())) {
                    report(loss);
                }
            }
        }
    }
    assert!(problems.is_empty(), "{} problems:\n{}", problems.len(), problems.join("\n"));
}

fn after_power_loss(sim: &SimDisk, seed: u64) -> SimDisk {
    let sim = sim.fork(seed);
    sim.crash();
    sim
}

#[test]
fn no_failed_call_of_a_start_or_its_replay_loses_anything() {
    fail_each_call(
        |sim, fault, _| sim.fail_during(fault, || Node::start(sim).map(drop)),
        |_| Ok(()),
    );
}

#[test]
fn no_failed_call_of_an_append_or_a_checkpoint_loses_anything() {
    let scenario = |sim: &SimDisk, fault, acknowledged: &mut Acknowledged| {
        let mut node = Node::start(sim).unwrap();
        sim.fail_during(fault, || {
            node.append(2, acknowledged)?;
            node.poll()?;
            node.append(2, acknowledged)?;
            node.appends.checkpoint_all().io_context("checkpoint", Path::new(ROOT))
        })
    };
    fail_each_call(scenario, |_| Ok(()));
}

#[test]
fn no_failed_call_of_a_hard_state_compaction_loses_anything() {
    let scenario = |sim: &SimDisk, fault, acknowledged: &mut Acknowledged| {
        let mut node = Node::start(sim).unwrap();
        // After a failed write, the next one switches files.
        sim.fail_next(SimOp::Write, std::io::ErrorKind::Other);
        node.vote(acknowledged).unwrap_err();
        let outcome = sim.fail_during(fault, || node.vote(acknowledged));
        // The background thread syncs the journal even after a failed write.
        let _ = node.hard_states.sync_point().sync();
        outcome
    };
    fail_each_call(scenario, |_| Ok(()));
}

#[test]
fn no_failed_call_of_a_log_compaction_loses_anything() {
    let scenario = |sim: &SimDisk, fault, _: &mut Acknowledged| {
        let mut node = Node::start(sim).unwrap();
        sim.fail_during(fault, || node.compact())
    };
    fail_each_call(scenario, |_| Ok(()));
}

#[test]
fn no_failed_call_of_a_repair_loses_anything() {
    let scenario = |sim: &SimDisk, fault, _: &mut Acknowledged| {
        let appends = Node::start(sim).unwrap().appends;
        let names = sim.list(&dir(1)).unwrap();
        let oldest = names.iter().find(|name| name.ends_with(".log")).unwrap();
        // The payload of its second entry.
        sim.flip(&dir(1).join(oldest), 400, 1).unwrap();
        sim.fail_during(fault, || repair(&appends))
    };
    let resume =
        |sim: &SimDisk| repair(&JournaledDisk::open(Arc::new(sim.clone()), ROOT.as_ref())?);
    fail_each_call(scenario, resume);
}
