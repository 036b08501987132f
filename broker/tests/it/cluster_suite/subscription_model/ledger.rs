//! What the subscribers of one subscription have seen, and the rules that it must satisfy.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use highwater_broker::env::{Clock, SystemClock};

use super::{KEYS, LOCK};

/// The deliveries beyond `max_deliveries` after which any crash ends an event.
const SHARED_CRASHES_MAX: u32 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Quick,
    /// Runs until the faults have ended and every other job is finished.
    Longest,
    /// Crashes its subscriber.
    Poison,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    pub(super) id: u32,
    pub(super) kind: Kind,
}

impl Job {
    pub(super) fn key(self) -> u32 {
        self.id % KEYS
    }
}

/// What became of a job's latest delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// Held along with other jobs when its subscriber crashed.
    SharedCrash,
    /// Held when its stream's node stopped cleanly, at this time.
    Interrupted(Duration),
    /// None yet, still held, or given up in a way that may use up the job's deliveries.
    Other,
}

#[derive(Debug)]
struct Entry {
    job: Job,
    attempt: u32,
    fate: Fate,
    is_handled: bool,
}

#[derive(Debug)]
struct State {
    entries: Vec<Entry>,
    /// The latest job that was delivered, by key.
    latest: BTreeMap<u32, u32>,
    unfinished: u64,
}

/// The history of one subscription. A method panics if its observation violates a rule.
#[derive(Debug)]
pub(super) struct Ledger {
    seed: u64,
    is_ordered: bool,
    clock: SystemClock,
    state: Mutex<State>,
}

impl Ledger {
    pub(super) fn new(seed: u64, jobs: &[Job], is_ordered: bool) -> Self {
        let entry =
            |job: &Job| Entry { job: *job, attempt: 0, fate: Fate::Other, is_handled: false };
        let entries = jobs.iter().map(entry).collect();
        let state = State { entries, latest: BTreeMap::new(), unfinished: u64::MAX };
        Self { seed, is_ordered, clock: SystemClock::new(), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(super) fn delivered(&self, id: u32, attempt: u32) -> Job {
        let (seed, mut state) = (self.seed, self.state());
        let entry = &mut state.entries[id as usize];
        if let Fate::Interrupted(at) = entry.fate {
            // Most of the lock is a margin for a slow machine.
            let elapsed = self.clock.monotonic() - at;
            assert!(elapsed > LOCK / 3, "seed {seed}: S4: a clean stop lost the lock of {id}");
        }
        (entry.attempt, entry.fate) = (attempt, Fate::Other);
        let job = entry.job;
        let previous = state.latest.insert(job.key(), id).unwrap_or(0);
        assert!(!self.is_ordered || previous <= id, "seed {seed}: S4: {id} follows {previous}");
        job
    }

    pub(super) fn handled(&self, job: Job) {
        self.state().entries[job.id as usize].is_handled = true;
    }

    /// Records that a subscriber has crashed with these deliveries, each a job and its attempt.
    pub(super) fn crashed(&self, held: &[(Job, u32)]) {
        if held.len() > 1 {
            self.set_fate(held, Fate::SharedCrash);
        }
    }

    pub(super) fn interrupted(&self, held: &[(Job, u32)]) {
        self.set_fate(held, Fate::Interrupted(self.clock.monotonic()));
    }

    /// Records that a subscriber has given up the locks of an earlier stream.
    pub(super) fn released(&self, held: &[(Job, u32)]) {
        self.set_fate(held, Fate::Other);
    }

    fn set_fate(&self, held: &[(Job, u32)], fate: Fate) {
        for (job, attempt) in held {
            let entry = &mut self.state().entries[job.id as usize];
            if entry.attempt == *attempt {
                entry.fate = fate;
            }
        }
    }

    pub(super) fn set_unfinished(&self, count: u64) {
        self.state().unfinished = count;
    }

    pub(super) fn has_one_job_left(&self) -> bool {
        self.state().unfinished <= 1
    }

    /// Checks, once the queue is empty, that it had a reason for each job that it has given up.
    /// `letters` has the number of deliveries of each such job.
    pub(super) fn check_outcomes(&self, max_deliveries: u32, letters: &BTreeMap<u32, u32>) {
        let seed = self.seed;
        for entry in &self.state().entries {
            let Some(&deliveries) = letters.get(&entry.job.id) else {
                assert!(entry.is_handled, "seed {seed}: the queue has lost {entry:?}");
                continue;
            };
            // A subscriber may have crashed before it read the last delivery.
            let was_shared = entry.fate == Fate::SharedCrash && entry.attempt == deliveries;
            let is_innocent = was_shared && entry.job.kind != Kind::Poison;
            let limit = max_deliveries + if is_innocent { SHARED_CRASHES_MAX } else { 0 };
            assert!(deliveries >= limit, "seed {seed}: S2: gave up {entry:?} after {deliveries}");
        }
    }
}
