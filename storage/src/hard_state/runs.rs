//! Stores the runs of a node and of its peers as pseudo-states of the journal (ADR 129).
//!
//! They then need no space on a full disk, and cannot be lost or restored apart from the votes.

use std::collections::BTreeMap;

use super::{DURABLE_POSITION_BIT, HardState, HardStateJournal};
use crate::error::StorageError;

/// Each key is one of these, plus a boot counter or a directory's ID.
const FLOOR_KEY: u64 = DURABLE_POSITION_BIT | 1 << 60;
const OWN_KEYS: u64 = FLOOR_KEY + (1 << Runs::KEY_BITS);
/// One block of keys for each remembered run of a peer, the latest first.
const PEER_KEYS: u64 = OWN_KEYS + (1 << Runs::KEY_BITS);
const KEYS_END: u64 = PEER_KEYS + ((Runs::PEER_RUNS_MAX as u64) << Runs::KEY_BITS);
const _: () = assert!(KEYS_END <= super::UNMARKED_BITS);

/// The time between one start and the next on a data directory.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Run {
    /// The boot counter of its start.
    pub boot_counter: u64,
    /// A random number, which tells it from a run on another copy of the directory.
    pub id: u64,
    /// Rises while the node writes. It is 0 until the run is stored.
    pub progress: u64,
}

/// A node's own runs, and the latest runs of each peer.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Runs {
    /// Oldest first.
    pub own: Vec<Run>,
    /// Own runs up to this boot counter no longer matter.
    pub floor: u64,
    /// The directory has gone back in time, and the cluster has not recorded that yet.
    pub is_restored: bool,
    /// By the ID of the peer's directory, oldest first.
    pub peers: BTreeMap<u64, Vec<Run>>,
}

impl Runs {
    /// Boot counters and the IDs of directories have at most this many bits.
    pub const KEY_BITS: u32 = 56;
    /// The most runs that are stored for one peer.
    pub const PEER_RUNS_MAX: usize = 12;

    fn to_states(&self) -> BTreeMap<u64, HardState> {
        let state = |keys: u64, number: u64, run: &Run| {
            assert!(number >> Self::KEY_BITS == 0, "{number} would overwrite another record");
            (
                keys + number,
                HardState { term: run.boot_counter, vote: run.id, commit: run.progress },
            )
        };
        let own = self.own.iter().map(|run| state(OWN_KEYS, run.boot_counter, run));
        let peers = self.peers.iter().flat_map(|(directory, runs)| {
            let blocks = (PEER_KEYS..KEYS_END).step_by(1 << Self::KEY_BITS);
            blocks.zip(runs.iter().rev()).map(move |(keys, run)| state(keys, *directory, run))
        });
        let floor = HardState { term: self.floor, vote: self.is_restored.into(), commit: 0 };
        own.chain(peers).chain([(FLOOR_KEY, floor)]).collect()
    }
}

impl HardStateJournal {
    /// Returns the latest runs, durable or not.
    #[doc(hidden)]
    pub fn runs(&self) -> Runs {
        let run = |it: &HardState| Run { boot_counter: it.term, id: it.vote, progress: it.commit };
        let floor = self.get(FLOOR_KEY).unwrap_or_default();
        let mut peers = BTreeMap::<u64, Vec<Run>>::new();
        for (key, state) in self.states.range(PEER_KEYS..KEYS_END) {
            let runs = peers.entry(key % (1 << Runs::KEY_BITS)).or_default();
            // A crash may have kept a run in two blocks.
            if runs.first().is_none_or(|later| state.term < later.boot_counter) {
                runs.insert(0, run(state));
            }
        }
        Runs {
            own: self.states.range(OWN_KEYS..PEER_KEYS).map(|(_, state)| run(state)).collect(),
            floor: floor.term,
            is_restored: floor.vote != 0,
            peers,
        }
    }

    /// Replaces the runs; not yet durable. A crash may keep some that `runs` no longer has.
    #[doc(hidden)]
    pub fn put_runs(&mut self, runs: &Runs) -> Result<(), StorageError> {
        let mut states = runs.to_states();
        let keys = self.states.range(FLOOR_KEY..KEYS_END).map(|(key, _)| *key);
        let removed = keys.filter(|key| !states.contains_key(key)).collect();
        states.retain(|key, state| self.states.get(key) != Some(state));
        self.put(&Vec::from_iter(states))?;
        self.remove_keys(removed)
    }
}
