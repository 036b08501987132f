//! Model tests: the log must match a vector under random operations and crashes.

use proptest::prelude::*;

use super::*;
use crate::UnreplayedAppends;
use crate::disk::{JournaledDisk, SimOp};

/// An operation or fault.
#[derive(Clone, Debug)]
enum Step {
    Append {
        span: u32,
        bytes: usize,
        new_term: bool,
    },
    Sync,
    /// Takes a sync point, which a later `MarkPoint` syncs and marks durable.
    TakePoint,
    MarkPoint,
    /// Records the durable position outside the log, for all later startups.
    SaveDurablePosition,
    Roll,
    /// Truncates up to this many entries from the end.
    TruncateSuffix(u64),
    /// Drops up to this many entries from the front.
    TruncatePrefix(u64),
    Reset,
    Reopen,
    /// Reopens after syncing the whole tree.
    ReopenAfterTreeSync,
    /// Loses power and reopens, with or without a known durable floor.
    Crash {
        floor_known: bool,
    },
    /// Kills the process, with the page cache intact.
    Kill {
        is_flushed: bool,
    },
    FullDisk,
    FailAppend(SimOp),
    FailRoll(SimOp),
    /// A sync fails and the process restarts, with the page cache intact.
    FailSync,
    /// A truncation fails, and is followed by a retry or a power loss.
    FailTruncate {
        op: SimOp,
        count: u64,
        crash: bool,
    },
}

fn op() -> impl Strategy<Value = SimOp> {
    prop::sample::select(vec![
        SimOp::Create,
        SimOp::Allocate,
        SimOp::Write,
        SimOp::Sync,
        SimOp::SyncDir,
        SimOp::Remove,
        SimOp::Rename,
        SimOp::Read,
    ])
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (0_u32..4, 0_usize..600, any::<bool>())
            .prop_map(|(span, bytes, new_term)| Step::Append { span, bytes, new_term }),
        4 => Just(Step::Sync),
        2 => Just(Step::TakePoint),
        2 => Just(Step::MarkPoint),
        3 => Just(Step::SaveDurablePosition),
        1 => Just(Step::Roll),
        2 => (1_u64..8).prop_map(Step::TruncateSuffix),
        3 => (1_u64..30).prop_map(Step::TruncatePrefix),
        1 => Just(Step::Reset),
        1 => Just(Step::Reopen),
        1 => Just(Step::ReopenAfterTreeSync),
        3 => any::<bool>().prop_map(|floor_known| Step::Crash { floor_known }),
        2 => any::<bool>().prop_map(|is_flushed| Step::Kill { is_flushed }),
        1 => Just(Step::FullDisk),
        1 => op().prop_map(Step::FailAppend),
        1 => op().prop_map(Step::FailRoll),
        1 => Just(Step::FailSync),
        1 => (op(), 1_u64..8, any::<bool>())
            .prop_map(|(op, count, crash)| Step::FailTruncate { op, count, crash }),
    ]
}

/// The expected state of the log: it holds `entries`, and everything up to `durable` must survive a
/// crash.
struct Model {
    start: LogStart,
    entries: Vec<StoredEntry>,
    term: u64,
    durable: u64,
    point: Option<SyncPoint>,
    saved_position: Option<DurablePosition>,
    /// Entries whose append failed. They may reappear until something durable replaces them.
    failed_appends: Vec<StoredEntry>,
}

impl Model {
    fn next_index(&self) -> u64 {
        self.start.first_index + self.entries.len() as u64
    }

    fn next_offset(&self) -> u64 {
        self.entries.last().map_or(self.start.next_offset, StoredEntry::end_offset)
    }

    fn check(&self, log: &Log) {
        log.check_invariants();
        let reader = log.reader();
        assert_eq!(log.first_index(), self.start.first_index);
        assert_eq!(log.last_index() + 1, self.next_index());
        assert_eq!(log.next_offset(), self.next_offset());
        assert_eq!(all(log), self.entries);
        assert_eq!(reader.term(self.start.first_index - 1), Some(self.start.prev_term));
        for entry in &self.entries {
            assert_eq!(reader.term(entry.meta.index), Some(entry.meta.term));
            assert_eq!(reader.end_offset(entry.meta.index), Some(entry.end_offset()));
        }
        let visible: Vec<&StoredEntry> =
            self.entries.iter().filter(|entry| entry.meta.offset_span > 0).collect();
        let offsets = reader.read_offsets(self.start.next_offset, u64::MAX, u64::MAX).unwrap();
        assert!(offsets.iter().eq(visible.iter().copied()));
        for entry in self.entries.iter().rev().take(3) {
            let (index, only) = (entry.meta.index, std::slice::from_ref(entry));
            assert_eq!(reader.entries(index, index + 1, 0).unwrap(), only);
            for offset in entry.base_offset..entry.end_offset() {
                assert_eq!(reader.read_offsets(offset, entry.end_offset(), 0).unwrap(), only);
            }
        }
        for time in [0, 100, 200] {
            let expected = visible.iter().find(|entry| entry.meta.max_timestamp_ms >= time);
            let got = reader.entry_at_time(time, u64::MAX).unwrap();
            assert_eq!(got.as_ref(), expected.copied());
        }
        assert!(log.durable_index() >= self.durable.min(log.last_index()));
    }

    fn append(&mut self, log: &mut Log, span: u32, bytes: usize) -> Result<(), StorageError> {
        let mut meta = meta(self.next_index(), self.term, span);
        meta.max_timestamp_ms = i64::try_from(meta.index * 37 % 256).unwrap();
        let payload: Vec<u8> =
            payload(meta.index + self.term).into_iter().cycle().take(bytes).collect();
        let base_offset = self.next_offset();
        let appended = log.append(&meta, &[&payload]);
        let entry = StoredEntry { meta, base_offset, payload: payload.into() };
        match appended {
            Ok(got) => {
                assert_eq!(got, base_offset);
                self.entries.push(entry);
                Ok(())
            }
            Err(error) => {
                self.failed_appends.push(entry);
                Err(error)
            }
        }
    }

    /// Returns the durable floor for a startup.
    fn floor(&self, committed: u64) -> DurableFloor {
        DurableFloor { committed, promised: self.saved_position }
    }

    /// Returns the first index that a truncation of `count` entries removes.
    fn cut_point(&self, count: u64) -> u64 {
        self.next_index().saturating_sub(count).max(self.start.first_index)
    }

    fn cut(&mut self, from: u64) {
        self.entries.truncate(usize::try_from(from - self.start.first_index).unwrap());
    }

    /// Updates the model to match a reopened log, which may end anywhere between the last durable
    /// and the last appended entry.
    fn resync_after_reopen(&mut self, log: &Log) {
        assert!(log.last_index() >= self.durable, "{} < {}", log.last_index(), self.durable);
        let last = all(log).pop();
        if let Some(reappeared) = last.filter(|last| self.failed_appends.contains(last)) {
            self.cut(reappeared.meta.index.min(self.next_index()));
            self.entries.push(reappeared);
        }
        let kept = log.last_index() + 1 - self.start.first_index;
        self.entries.truncate(usize::try_from(kept).unwrap());
        self.durable = log.last_index();
        self.point = None;
    }
}

/// A second log on the same journal, so that group syncs go through the journal.
struct Companion {
    log: Log,
    durable: u64,
}

const COMPANION_DIR: &str = "data/p1";

impl Companion {
    fn create(disk: &Arc<dyn Disk>) -> Self {
        let dir = Path::new(COMPANION_DIR);
        Self { log: Log::create(Arc::clone(disk), dir, START, options()).unwrap(), durable: 0 }
    }

    /// Appends to the companion and syncs both logs together.
    fn sync_with(&mut self, log: &mut Log) {
        fill(&mut self.log, 1, 1);
        let points = [log.sync_point(), self.log.sync_point()];
        sync_group(&points).unwrap();
        log.mark_durable(&points[0]);
        self.log.mark_durable(&points[1]);
        self.durable = self.log.last_index();
    }

    fn reopen(&mut self, disk: &Arc<dyn Disk>) {
        let dir = Path::new(COMPANION_DIR);
        self.log = Log::open(Arc::clone(disk), dir, options(), self.durable).unwrap().0;
        self.durable = self.log.last_index();
        let entries = all(&self.log);
        assert!(entries.iter().all(|entry| entry.payload == payload(entry.meta.index)));
    }
}

/// Opens the disk as a starting process would.
fn open_disk(sim: &SimDisk, journaled: bool) -> Arc<dyn Disk> {
    let disk: Arc<dyn Disk> = Arc::new(sim.clone());
    if !journaled {
        return disk;
    }
    let replayed = JournaledDisk::replay(sim, Path::new("data")).unwrap();
    let skipped = UnreplayedAppends::skipped_by(&replayed, sim, Path::new("data")).unwrap();
    assert_eq!(skipped.segments().next(), None, "a dropped segment looks moved away");
    // A few records fill a half.
    Arc::new(JournaledDisk::open_with(disk, Path::new("data"), 20_000).unwrap())
}

/// Reopens the log as a new process would, optionally after a power loss. `durable` is the floor.
fn restart(
    log: Log,
    sim: &SimDisk,
    disk: &mut Arc<dyn Disk>,
    companion: &mut Option<Companion>,
    (power_loss, durable): (bool, DurableFloor),
) -> Log {
    drop(log);
    if power_loss {
        sim.crash();
    }
    *disk = open_disk(sim, companion.is_some());
    if let Some(companion) = companion {
        companion.reopen(disk);
    }
    try_open(disk, durable).unwrap().0
}

fn run(seed: u64, steps: Vec<Step>, journaled: bool) {
    let (sim, disk) = sim(seed);
    disk.create_dir_all(Path::new("data")).unwrap();
    disk.sync_dir(Path::new("")).unwrap();
    let mut disk = open_disk(&sim, journaled);
    let mut log = create(&disk);
    let mut companion = journaled.then(|| Companion::create(&disk));
    let mut model = Model {
        start: START,
        entries: Vec::new(),
        term: 1,
        durable: 0,
        point: None,
        saved_position: None,
        failed_appends: Vec::new(),
    };
    // A failed sync is fatal: unwritten pages may be marked clean, which only a power loss reveals.
    // So is a failed write of buffered appends.
    let writes_behind = journaled && !seed.is_multiple_of(4);
    let is_fatal =
        |op| matches!(op, SimOp::Sync | SimOp::SyncDir) || (writes_behind && op == SimOp::Write);
    for step in steps {
        log.set_write_behind(writes_behind);
        match step {
            Step::Append { span, bytes, new_term } => {
                model.term += u64::from(new_term);
                model.append(&mut log, span, bytes).unwrap();
            }
            Step::Sync => {
                match &mut companion {
                    Some(companion) => companion.sync_with(&mut log),
                    None => sync(&mut log),
                }
                model.durable = log.last_index();
            }
            Step::TakePoint => model.point = Some(log.sync_point()),
            Step::MarkPoint => {
                if let Some(point) = model.point.take() {
                    point.sync().unwrap();
                    log.mark_durable(&point);
                    model.durable = log.durable_index();
                }
            }
            Step::SaveDurablePosition => {
                model.saved_position = model.saved_position.max(log.durable_position());
            }
            Step::Roll => log.roll().unwrap(),
            Step::TruncateSuffix(count) => {
                let from = model.cut_point(count);
                log.truncate_suffix(from).unwrap();
                model.cut(from);
                model.durable = log.durable_index();
            }
            Step::TruncatePrefix(count) => {
                // Callers drop only committed entries.
                let first_index = (model.start.first_index + count).min(model.durable + 1);
                log.truncate_prefix(first_index).unwrap();
                let dropped = log.first_index() - model.start.first_index;
                model.entries.drain(..usize::try_from(dropped).unwrap());
                model.start = log.start();
                assert!(model.start.first_index <= first_index.max(1));
            }
            Step::Reset => {
                let start = LogStart {
                    first_index: model.next_index() + 10,
                    prev_term: model.term,
                    next_offset: model.next_offset() + 5,
                };
                log.reset(start).unwrap();
                model = Model { start, entries: Vec::new(), point: None, ..model };
                model.durable = start.first_index - 1;
            }
            Step::Reopen => {
                let next = model.next_index();
                drop(log);
                log = try_open(&disk, model.floor(0)).unwrap().0;
                model.resync_after_reopen(&log);
                assert!(log.last_index() + 1 >= next);
            }
            Step::ReopenAfterTreeSync => {
                drop(log);
                let synced_tree = SyncedTree::below(&*disk, Path::new("data")).unwrap();
                // Opening syncs only if it must rewrite or truncate the tail. It then fails, and is
                // repeated below.
                sim.fail_next(SimOp::Sync, std::io::ErrorKind::Other);
                let (again, dir, floor) = (Arc::clone(&disk), Path::new(DIR), model.floor(0));
                let opened = Log::open_after_tree_sync(again, dir, options(), floor, &synced_tree);
                sim.clear_failures();
                log = opened
                    .unwrap_or_else(|_| {
                        disk = open_disk(&sim, journaled);
                        companion.iter_mut().for_each(|companion| companion.reopen(&disk));
                        try_open(&disk, floor).unwrap()
                    })
                    .0;
                model.resync_after_reopen(&log);
            }
            Step::Crash { floor_known } => {
                let floor = model.floor(if floor_known { model.durable } else { 0 });
                log = restart(log, &sim, &mut disk, &mut companion, (true, floor));
                model.resync_after_reopen(&log);
            }
            Step::Kill { is_flushed } => {
                let floor = model.floor(model.durable);
                if is_flushed {
                    log.flush().unwrap();
                    model.durable = log.last_index();
                }
                log = restart(log, &sim, &mut disk, &mut companion, (false, floor));
                model.resync_after_reopen(&log);
            }
            Step::FullDisk => {
                sim.set_capacity(Some(sim.used_bytes()));
                let big = model.append(&mut log, 1, 4000);
                sim.set_capacity(None);
                assert!(big.is_ok() || big.is_err_and(|error| error.is_disk_full()));
            }
            Step::FailAppend(op) => {
                sim.fail_next(op, std::io::ErrorKind::Other);
                let _ = model.append(&mut log, 2, 300);
                sim.clear_failures();
                // Replacing an empty segment can itself fail halfway.
                let _ = log.truncate_suffix(model.next_index());
                if is_fatal(op) {
                    let restart_mode = (true, model.floor(model.durable));
                    log = restart(log, &sim, &mut disk, &mut companion, restart_mode);
                    model.resync_after_reopen(&log);
                }
            }
            Step::FailRoll(op) => {
                sim.fail_next(op, std::io::ErrorKind::Other);
                let _ = log.roll();
                sim.clear_failures();
                let _ = log.truncate_suffix(model.next_index());
                if is_fatal(op) {
                    let restart_mode = (true, model.floor(model.durable));
                    log = restart(log, &sim, &mut disk, &mut companion, restart_mode);
                    model.resync_after_reopen(&log);
                }
            }
            Step::FailSync => {
                sim.fail_next(SimOp::Sync, std::io::ErrorKind::Other);
                let _ = log.sync_point().sync();
                sim.clear_failures();
                let restart_mode = (false, model.floor(model.durable));
                log = restart(log, &sim, &mut disk, &mut companion, restart_mode);
                model.resync_after_reopen(&log);
            }
            Step::FailTruncate { op, count, crash } => {
                let from = model.cut_point(count);
                sim.fail_next(op, std::io::ErrorKind::Other);
                let result = log.truncate_suffix(from);
                sim.clear_failures();
                if result.is_err() && (crash || is_fatal(op)) {
                    // The truncation may or may not have taken effect.
                    model.durable = model.durable.min(from - 1);
                    let restart_mode = (true, model.floor(model.durable));
                    log = restart(log, &sim, &mut disk, &mut companion, restart_mode);
                    model.resync_after_reopen(&log);
                } else {
                    log.truncate_suffix(from).unwrap();
                    model.cut(from);
                    model.durable = model.durable.min(from - 1);
                }
            }
        }
        model.check(&log);
    }
}

#[test]
fn append_to_a_segment_that_was_empty_at_a_kill_survives_a_power_loss() {
    let append = || Step::Append { span: 1, bytes: 10, new_term: false };
    for seed in 0..20 {
        let (kill, crash) = (Step::Kill { is_flushed: false }, Step::Crash { floor_known: false });
        run(seed, vec![append(), Step::Sync, Step::Roll, kill, append(), Step::Sync, crash], true);
    }
}

/// `HIGHWATER_LOG_CASES` sets the number of cases for these properties alone.
fn config() -> ProptestConfig {
    let default = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    match std::env::var("HIGHWATER_LOG_CASES") {
        Ok(cases) => ProptestConfig { cases: cases.parse().unwrap(), ..default },
        Err(_) => default,
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn log_matches_the_model(
        seed in any::<u64>(),
        steps in prop::collection::vec(step(), 1..80),
    ) {
        run(seed, steps, false);
    }

    #[test]
    fn journaled_log_matches_the_model(
        seed in any::<u64>(),
        steps in prop::collection::vec(step(), 1..80),
    ) {
        run(seed, steps, true);
    }
}
