//! Decides whether this node's data directory has gone back in time (ADR 129).
//!
//! A node reports how far its current run is durable, and each peer remembers the latest report. A
//! directory that only moves forward contains every point that it has reported. So if a peer knows
//! one that the directory lacks, the directory is an older copy. Reports include the runs before, so
//! two peers can also find that out while the node is down.

use std::sync::atomic::{AtomicU64, Ordering};

use highwater_storage::{Run, Runs};
use highwater_wire::internal::RunReport;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::sync::Notify;

/// A peer that has missed more starts than this proves nothing.
const OWN_RUNS_MAX: usize = 256;
/// A restored node skips this many boot counters. Other peers may know of still later runs, which
/// must not make it give up its replicas again.
const COUNTERS_SKIPPED: u64 = 1_000;

/// Returns the ID by which reports name the directory with this incarnation.
pub(crate) fn directory_id(incarnation: &str) -> u64 {
    let hash = digest(&SHA256, incarnation.as_bytes());
    let first = hash.as_ref().first_chunk().expect("a hash has 32 bytes");
    u64::from_be_bytes(*first) >> (u64::BITS - Runs::KEY_BITS)
}

/// The runs of this node and of its peers.
///
/// Invariant: the last own run is the current one, and its progress is durable.
pub(crate) struct RunHistory {
    directory: u64,
    runs: Mutex<Runs>,
    /// The highest boot counter of a run that peers know and this directory lacks, or 0.
    lost_run: AtomicU64,
    /// Notified when something should be stored or resolved without delay.
    pub(crate) changed: Notify,
}

impl RunHistory {
    /// Begins a run after the `stored` ones, with at least this boot counter.
    pub(crate) fn begin(incarnation: &str, mut stored: Runs, boot_counter: u64, id: u64) -> Self {
        let previous = stored.own.last().map_or(0, |run| run.boot_counter);
        let boot_counter = boot_counter.max(previous + 1);
        stored.own.push(Run { boot_counter, id: id.max(1), progress: 0 });
        let excess = stored.own.len().saturating_sub(OWN_RUNS_MAX);
        let forgotten = stored.own.drain(..excess).map(|run| run.boot_counter);
        stored.floor = forgotten.fold(stored.floor, u64::max);
        Self {
            directory: directory_id(incarnation),
            runs: Mutex::new(stored),
            lost_run: AtomicU64::new(0),
            changed: Notify::new(),
        }
    }

    pub(crate) fn boot_counter(&self) -> u64 {
        current(&self.runs.lock()).boot_counter
    }

    /// Returns the report of the current run.
    pub(crate) fn report(&self) -> RunReport {
        to_report(self.directory, &self.runs.lock().own)
    }

    /// Returns the latest report from the directory with this incarnation.
    pub(crate) fn report_of(&self, incarnation: &str) -> Option<RunReport> {
        let directory = directory_id(incarnation);
        self.runs.lock().peers.get(&directory).map(|runs| to_report(directory, runs))
    }

    /// Returns the latest report of every directory, including this one.
    pub(crate) fn all_reports(&self) -> Vec<RunReport> {
        let runs = self.runs.lock();
        let all = runs.peers.iter().chain([(&self.directory, &runs.own)]);
        all.map(|(directory, runs)| to_report(*directory, runs)).collect()
    }

    /// Whether `report` shows that two copies of a directory have run, one of which this node knew.
    pub(crate) fn shows_fork(&self, report: &RunReport) -> bool {
        let (runs, reported) = (self.runs.lock(), to_runs(report));
        let own = (report.directory == self.directory).then_some(&runs.own);
        let known = own.or_else(|| runs.peers.get(&report.directory));
        known.is_some_and(|known| ran_without(known, &reported) || ran_without(&reported, known))
    }

    /// Remembers a peer's report. The peer must have passed [`Self::check`] for the previous one,
    /// which is the case on an open stream.
    pub(crate) fn record(&self, report: &RunReport) {
        let Some(run) = to_run(report) else { return };
        let mut runs = self.runs.lock();
        let remembered = runs.peers.entry(report.directory).or_default();
        let known = remembered.last().copied().unwrap_or_default();
        if run.boot_counter > known.boot_counter {
            self.changed.notify_one();
        }
        if (run.boot_counter, run.progress) >= (known.boot_counter, known.progress) {
            *remembered = to_runs(report);
        }
    }

    /// Compares this directory with what a peer remembers of it.
    pub(crate) fn check(&self, remembered: &RunReport) {
        let Some(run) = to_run(remembered).filter(|_| remembered.directory == self.directory)
        else {
            return;
        };
        let runs = self.runs.lock();
        if lacks(&runs, run) {
            self.lost_run.fetch_max(run.boot_counter, Ordering::AcqRel);
            self.changed.notify_one();
        }
    }

    /// Like [`Self::check`], for a peer that knows only a boot counter.
    pub(crate) fn check_counter(&self, incarnation: &str, boot_counter: u64) {
        let directory = directory_id(incarnation);
        self.check(&RunReport { directory, boot_counter, ..RunReport::default() });
    }

    /// Whether the directory has gone back, and its replicas are not marked yet. The node must not
    /// take part in Raft meanwhile.
    pub(crate) fn has_gone_back(&self) -> bool {
        self.lost_run.load(Ordering::Acquire) != 0
    }

    /// Whether the run `boot_counter` continues, and no peer has contradicted it.
    pub(crate) fn is_current(&self, boot_counter: u64) -> bool {
        !self.has_gone_back() && self.boot_counter() == boot_counter
    }

    /// Whether the directory has gone back at any time, or has forgotten its earliest runs.
    pub(crate) fn may_have_gone_back(&self) -> bool {
        self.has_gone_back() || self.runs.lock().floor > 0
    }

    /// Whether the replicas are marked, and the cluster has yet to replace them.
    pub(crate) fn is_restored(&self) -> bool {
        self.runs.lock().is_restored
    }

    /// Records that the cluster has replaced the replicas from before the run `boot_counter`.
    pub(crate) fn set_replaced(&self, boot_counter: u64) {
        let mut runs = self.runs.lock();
        runs.is_restored &= current(&runs).boot_counter != boot_counter;
        self.changed.notify_one();
    }

    /// Forgets the peers whose directories `is_member` rejects.
    pub(crate) fn retain_peers(&self, is_member: impl Fn(u64) -> bool) {
        self.runs.lock().peers.retain(|directory, _| is_member(*directory));
    }

    /// Returns the runs to store next.
    pub(crate) fn next(&self, has_written: bool) -> Runs {
        let mut runs = self.runs.lock().clone();
        let run = runs.own.last_mut().expect("there is a current run");
        run.progress += u64::from(has_written || run.progress == 0);
        runs
    }

    /// Returns the runs to store after all replicas are marked, which end in a new one with this `id`.
    pub(crate) fn next_after_going_back(&self, id: u64) -> Runs {
        let runs = self.runs.lock();
        let highest = current(&runs).boot_counter.max(self.lost_run.load(Ordering::Acquire));
        let floor = highest + COUNTERS_SKIPPED;
        let mut own = runs.own.clone();
        own.push(Run { boot_counter: floor + 1, id: id.max(1), progress: 1 });
        Runs { own, floor, is_restored: true, peers: runs.peers.clone() }
    }

    /// Records that a result of [`Self::next`] or [`Self::next_after_going_back`] is durable.
    pub(crate) fn set_stored(&self, stored: &Runs) {
        let mut runs = self.runs.lock();
        runs.own.clone_from(&stored.own);
        if stored.floor > runs.floor {
            (runs.floor, runs.is_restored) = (stored.floor, true);
            // `check` needs the lock, so no run is added meanwhile.
            if self.lost_run.load(Ordering::Acquire) <= stored.floor {
                self.lost_run.store(0, Ordering::Release);
            }
        }
    }
}

fn current(runs: &Runs) -> Run {
    *runs.own.last().expect("there is a current run")
}

/// Whether a directory with these runs lacks a point that it has reported. An ID of 0 is unknown.
fn lacks(runs: &Runs, reported: Run) -> bool {
    if reported.boot_counter <= runs.floor {
        return false;
    }
    match runs.own.iter().find(|run| run.boot_counter == reported.boot_counter) {
        Some(own) => ![0, own.id].contains(&reported.id) || own.progress < reported.progress,
        // An earlier run without progress may have ended before it was stored.
        None => reported.progress > 0 || reported.boot_counter > current(runs).boot_counter,
    }
}

/// Whether a directory with these `runs` has stored a run while it lacked one of the `other` points.
fn ran_without(runs: &[Run], other: &[Run]) -> bool {
    let stored = |runs: &[Run]| Vec::from_iter(runs.iter().copied().filter(|it| it.progress > 0));
    let (runs, other) = (stored(runs), stored(other));
    other.iter().any(|point| {
        let started = runs.partition_point(|run| run.boot_counter <= point.boot_counter);
        let Some(run) = runs[..started].last() else { return false };
        let is_same_start = run.boot_counter == point.boot_counter;
        // A run that follows skipped counters has given up its replicas.
        let next =
            runs.get(started).filter(|it| it.boot_counter <= run.boot_counter + COUNTERS_SKIPPED);
        (is_same_start && run.id != point.id)
            || (next.is_some() && (!is_same_start || run.progress < point.progress))
    })
}

/// Reports the last of `runs`, with the stored ones before it.
fn to_report(directory: u64, runs: &[Run]) -> RunReport {
    let point = |&Run { boot_counter, id: run_id, progress }: &Run| RunReport {
        boot_counter,
        run_id,
        progress,
        ..RunReport::default()
    };
    let (last, earlier) = runs.split_last().expect("a report has a run");
    let stored = earlier.iter().rev().filter(|run| run.progress > 0);
    let mut earlier = Vec::from_iter(stored.take(Runs::PEER_RUNS_MAX - 1).map(point));
    earlier.reverse();
    RunReport { directory, earlier, ..point(last) }
}

fn to_runs(report: &RunReport) -> Vec<Run> {
    report.earlier.iter().chain([report]).filter_map(to_run).collect()
}

/// Returns `None` for numbers that no node reports, and that could not be stored.
fn to_run(report: &RunReport) -> Option<Run> {
    let RunReport { directory, boot_counter, run_id, progress, .. } = *report;
    let is_valid = directory >> Runs::KEY_BITS == 0 && boot_counter >> (Runs::KEY_BITS - 1) == 0;
    is_valid.then_some(Run { boot_counter, id: run_id, progress })
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const NAME: &str = "incarnation";

    /// A data directory, and the stored points that it has really passed through.
    #[derive(Clone, Default)]
    struct Directory {
        boot_counter: u64,
        runs: Runs,
        past: Vec<RunReport>,
    }

    fn point(report: RunReport) -> RunReport {
        RunReport { earlier: Vec::new(), ..report }
    }

    impl Directory {
        fn start(&mut self, id: u64) -> RunHistory {
            let history = RunHistory::begin(NAME, self.runs.clone(), self.boot_counter + 1, id);
            self.boot_counter = history.report().boot_counter;
            history
        }

        fn store(&mut self, history: &RunHistory, runs: Runs) {
            history.set_stored(&runs);
            self.runs = runs;
            self.past.push(point(history.report()));
        }
    }

    #[test]
    fn directory_has_gone_back_exactly_if_it_lacks_a_stored_point_that_a_peer_knows() {
        let mut detections = 0;
        for seed in 0..2_000 {
            let mut random = SmallRng::seed_from_u64(seed);
            let (mut directory, mut snapshots) = (Directory::default(), vec![Directory::default()]);
            let mut own = directory.start(random.random());
            let peers = [1, 2].map(|id| RunHistory::begin("peer", Runs::default(), 1, id));
            let mut was_restored = false;
            while !own.has_gone_back() && random.random_ratio(49, 50) {
                match random.random_range(0..10) {
                    0 => snapshots.push(directory.clone()),
                    1 => {
                        directory = snapshots[random.random_range(0..snapshots.len())].clone();
                        (own, was_restored) = (directory.start(random.random()), true);
                    }
                    // A power cut.
                    2 | 3 => own = directory.start(random.random()),
                    4..7 => directory.store(&own, own.next(random.random())),
                    _ => {
                        let peer = &peers[random.random_range(0..peers.len())];
                        if let Some(known) = peer.report_of(NAME).map(point) {
                            own.check(&known);
                            let is_lost = known.progress > 0 && !directory.past.contains(&known);
                            assert!(
                                own.has_gone_back() || !is_lost,
                                "A2: missed\nseed {seed} fails"
                            );
                            let is_blameless = directory.past.contains(&known) || !was_restored;
                            assert!(
                                !(own.has_gone_back() && is_blameless),
                                "A2: false alarm\nseed {seed} fails"
                            );
                        }
                        if !own.has_gone_back() {
                            peer.record(&own.report());
                        }
                        assert!(
                            was_restored || !see_fork(&peers),
                            "A2: false fork\nseed {seed} fails"
                        );
                    }
                }
            }
            if own.has_gone_back() {
                detections += 1;
                directory.store(&own, own.next_after_going_back(random.random()));
                for own in [own, directory.start(random.random())] {
                    peers.iter().filter_map(|it| it.report_of(NAME)).for_each(|it| own.check(&it));
                    assert!(!own.has_gone_back() && own.is_restored(), "seed {seed}");
                }
            }
        }
        assert!(detections > 500, "{detections}");
    }

    fn see_fork([first, second]: &[RunHistory; 2]) -> bool {
        let sees = |own: &RunHistory, other: &RunHistory| {
            other.report_of(NAME).is_some_and(|report| own.shows_fork(&report))
        };
        assert_eq!(sees(first, second), sees(second, first));
        sees(first, second)
    }

    #[test]
    fn peers_see_a_fork_exactly_if_the_old_copy_has_run_before_it_gave_up_its_replicas() {
        let cases = (0..4).flat_map(|lost| (0..4).map(move |old| (lost, old)));
        for ((lost_starts, old_starts), gives_up) in cases.flat_map(|it| [(it, false), (it, true)])
        {
            let peers = [1, 2].map(|id| RunHistory::begin("peer", Runs::default(), 1, id));
            let (mut directory, mut ids) = (Directory::default(), 1..);
            let mut run = |directory: &mut Directory| {
                let own = directory.start(ids.next().unwrap());
                directory.store(&own, own.next(true));
                own
            };
            let own = run(&mut directory);
            let mut snapshot = directory.clone();
            directory.store(&own, own.next(true));
            peers[0].record(&own.report());
            (0..lost_starts).for_each(|_| peers[0].record(&run(&mut directory).report()));
            (0..old_starts).for_each(|_| peers[1].record(&run(&mut snapshot).report()));
            if gives_up {
                let own = snapshot.start(99);
                own.check(&peers[0].report_of(NAME).unwrap());
                snapshot.store(&own, own.next_after_going_back(100));
                peers[1].record(&own.report());
            }
            assert_eq!(see_fork(&peers), old_starts > 0, "{lost_starts} {old_starts} {gives_up}");
        }
    }

    #[test]
    fn two_starts_from_one_copy_are_told_apart_without_storing_anything() {
        let [first, second] = [1, 2].map(|id| Directory::default().start(id));
        second.check_counter(NAME, 1);
        second.check_counter("another", 2);
        assert!(!second.has_gone_back());
        second.check(&first.report());
        assert!(second.has_gone_back());
    }

    #[test]
    fn peer_that_has_missed_very_many_starts_proves_nothing() {
        let (mut directory, mut first) = (Directory::default(), None);
        for id in 1..=OWN_RUNS_MAX as u64 + 2 {
            let own = directory.start(id);
            directory.store(&own, own.next(true));
            own.check(first.get_or_insert_with(|| own.report()));
            assert!(!own.has_gone_back() && directory.runs.own.len() <= OWN_RUNS_MAX);
        }
    }
}
