//! The parameters of a run (kind of Raft group, network quality, fault rates, injected bugs), and
//! the counters of what happened in it.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::SmallRng;

/// The kind of entries that the Raft group replicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupKind {
    /// Record batches.
    Partition,
    /// Commands for a state machine, as in the metadata group.
    Machine,
}

/// A known bug, injected to show that the oracle detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InjectedBug {
    /// A sync is reported as done without being performed.
    SkipSync,
    /// A process starts without replaying the append journal.
    SkipReplay,
    /// A `quorum-fsync` batch is acknowledged as soon as the leader has appended it.
    AckAtAppend,
    /// Producer states survive the truncation of their batches, so an offset is assigned twice.
    ReuseOffset,
    /// A replica forgets its vote.
    VoteTwice,
    /// A sleeping replica ignores the failure of its leader's node.
    NeverWake,
    /// A leader reports the end offset without confirming its leadership.
    UnconfirmedRead,
    /// Consumers receive uncommitted entries.
    ReadAhead,
    /// An operator can replace a replica that the Raft group needs for a caught-up majority.
    UncheckedReplacement,
    /// An operator can move a Raft group to dead machines.
    MoveToDeadNodes,
}

/// The faults of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Faults {
    /// Messages lost per thousand. `duplicate` and `delay` use the same unit.
    pub(super) lose: u32,
    pub(super) duplicate: u32,
    pub(super) delay: u32,
    /// Mean time between fault events, in slices. `None` disables them.
    pub(super) mean_interval_slices: Option<u64>,
    /// Restricts the run to one kind of fault event.
    pub(super) only: Option<FaultEvent>,
    pub(super) injected_bug: Option<InjectedBug>,
    /// Whether each start of a process picks 1, 2 or 8 workers. Runs with an injected bug use one.
    pub(super) varies_workers: bool,
}

impl Faults {
    pub(super) const NONE: Self = Self {
        lose: 0,
        duplicate: 0,
        delay: 0,
        mean_interval_slices: None,
        only: None,
        injected_bug: None,
        varies_workers: false,
    };

    /// Enables all kinds of faults, at rates that depend on the seed.
    pub(super) fn all(random: &mut SmallRng) -> Self {
        let pick = |random: &mut SmallRng, from: [u32; 3]| from[random.random_range(0..from.len())];
        Self {
            lose: pick(random, [2, 10, 40]),
            duplicate: pick(random, [2, 10, 30]),
            delay: pick(random, [5, 20, 80]),
            mean_interval_slices: Some(u64::from(pick(random, [200, 350, 600]))),
            only: None,
            injected_bug: None,
            varies_workers: false,
        }
    }
}

/// A disruptive event. `WEIGHTS` has the relative frequencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultEvent {
    /// One machine loses power, and with it some or all unsynced writes.
    Crash,
    /// All machines lose power.
    CrashAll,
    /// One process is killed. Its writes survive, except for the appends that it still buffers.
    Kill,
    /// The network is partitioned.
    Cut,
    /// A process is paused and later resumes.
    Pause,
    SlowDisk,
    FullDisk,
    ClockJump,
    Transfer,
    Trim,
    /// Producers go idle for a while, and then the leader is paused for a long time.
    Idle,
    /// The membership changes, or a replica with a lost disk is replaced.
    Members,
    /// Operators issue several commands in a row, or a machine dies permanently.
    Operators,
}

const WEIGHTS: [(FaultEvent, u32); 13] = [
    (FaultEvent::Crash, 20),
    (FaultEvent::CrashAll, 4),
    (FaultEvent::Kill, 12),
    (FaultEvent::Cut, 24),
    (FaultEvent::Pause, 8),
    (FaultEvent::SlowDisk, 8),
    (FaultEvent::FullDisk, 6),
    (FaultEvent::ClockJump, 5),
    (FaultEvent::Transfer, 12),
    (FaultEvent::Trim, 12),
    (FaultEvent::Idle, 5),
    (FaultEvent::Members, 24),
    (FaultEvent::Operators, 12),
];

impl FaultEvent {
    pub(super) fn draw(random: &mut SmallRng) -> Self {
        let sum: u32 = WEIGHTS.iter().map(|(_, weight)| weight).sum();
        let mut at = random.random_range(0..sum);
        for (fault, weight) in WEIGHTS {
            if at < weight {
                return fault;
            }
            at -= weight;
        }
        Self::Crash
    }
}

/// Event counts of a run, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counters(BTreeMap<&'static str, u64>);

/// Expected events per simulated hour, for every kind of Raft group.
pub(super) const EXPECTED: &[(&str, u64)] = &[
    ("client retries", 3_000),
    ("elections started", 200),
    ("leaders elected", 150),
    ("leadership transfers", 30),
    ("log truncations", 15),
    ("snapshots installed", 25),
    ("membership changes started", 100),
    ("membership changes finished", 70),
    ("joint configurations", 70),
    ("reassignments reverted", 5),
    ("replicas replaced in place", 5),
    ("disks lost and replicas replaced", 2),
    ("replica replacements requested", 15),
    ("reassignments requested", 15),
    ("operator commands rejected", 5),
    ("permanent machine failures", 3),
    ("power losses", 100),
    ("power losses with lost pages", 100),
    ("power losses of all machines", 15),
    ("processes killed", 40),
    ("processes stopped with journaled appends", 60),
    ("processes stopped during a disk operation", 10),
    ("processes stopped during a replay", 20),
    ("network partitions: isolated node", 30),
    ("network partitions: one-way", 30),
    ("network partitions: bridged", 10),
    ("network partitions: split in half", 20),
    ("process pauses", 30),
    ("leaders paused after an idle period", 10),
    ("slow disks", 30),
    ("full disks", 25),
    ("clock jumps", 15),
    ("messages lost", 500),
    ("messages duplicated", 1_000),
    ("messages delayed", 1_000),
];

/// Additional expected events per simulated hour, for partitions.
pub(super) const EXPECTED_FOR_PARTITIONS: &[(&str, u64)] = &[
    ("acknowledged: synced by a majority", 4_000),
    ("acknowledged: appended by a majority", 1_000),
    ("acknowledged: appended by the leader", 1_000),
    ("duplicate batches detected", 2_000),
    ("reads by consumers", 8_000),
    ("end offset requests", 10_000),
    ("end offset responses", 8_000),
    ("end offset requests rejected", 500),
    ("end offset requests to sleeping leaders", 10),
    ("log start offset advances", 100),
    ("rejected: disk full", 50),
    ("leaders asleep", 50),
    ("followers asleep", 100),
    ("wake-ups by an unresponsive node", 4),
];

impl Counters {
    pub(crate) fn count(&mut self, label: &'static str) {
        self.add(label, 1);
    }

    pub(crate) fn add(&mut self, label: &'static str, times: u64) {
        *self.0.entry(label).or_insert(0) += times;
    }

    pub(crate) fn get(&self, label: &str) -> u64 {
        self.0.get(label).copied().unwrap_or(0)
    }

    pub(crate) fn add_all(&mut self, other: &Self) {
        for (label, times) in &other.0 {
            self.add(label, *times);
        }
    }

    /// Returns the events that occurred less than half as often as expected. Events that are too
    /// rare for the simulated time are skipped, because they may be missing by chance.
    pub(crate) fn too_rare(&self, common: &[(&str, u64)], specific: &[(&str, u64)]) -> Vec<String> {
        const EXPECTED_COUNT_MIN: u64 = 10;
        let seconds = self.get("simulated seconds");
        let expected = common.iter().chain(specific);
        expected
            .filter(|(_, per_hour)| per_hour * seconds >= EXPECTED_COUNT_MIN * 3_600)
            .filter(|(label, per_hour)| self.get(label) * 7_200 < per_hour * seconds)
            .map(|(label, per_hour)| {
                let times = self.get(label);
                format!("{label}: {times} in {seconds} s, expected {per_hour} per hour")
            })
            .collect()
    }

    /// Returns the events that occurred less often than their minimum per hour.
    pub(super) fn below_minimum(&self, minimums: &[(&str, u64)]) -> Vec<String> {
        let seconds = self.get("simulated seconds");
        let below = minimums
            .iter()
            .filter(|(label, per_hour)| self.get(label) * 3_600 < per_hour * seconds);
        below.map(|(label, _)| format!("{label}: {} in {seconds} s", self.get(label))).collect()
    }
}

impl std::fmt::Display for Counters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|(label, times)| writeln!(f, "{label:<44} {times:>12}"))
    }
}
