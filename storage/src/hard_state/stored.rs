//! The hard-state journal as a start finds it, and the marks on replicas that may lack entries.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::{
    DURABLE_POSITION_BIT, FILE_BYTES_MIN, FILE_NAMES, HardState, HardStateJournal,
    HardStateWitness, NUMBER_MAX, ReplayResult, UNMARKED_BITS, WITNESS_NAME, groups, load,
    read_generation, saved,
};
use crate::disk::{Disk, open_or_create};
use crate::error::{IoContext, StorageError};
use crate::log::DurablePosition;

/// What a start knows about a replica's log.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogMark {
    /// The log may lack entries that were durable. It can never be opened again.
    Incomplete,
    /// The log lacks appends that were kept. It cannot be opened until they are replayed.
    AwaitingAppends,
    /// Those appends were replayed. This undoes only [`Self::AwaitingAppends`].
    Replayed,
}

/// The contents of a hard-state journal that is not open.
#[doc(hidden)]
#[derive(Debug)]
pub struct StoredHardStates {
    dir: PathBuf,
    /// 0 for a missing or blank file.
    generations: [u64; 2],
    truncated: Option<PathBuf>,
    newest: ReplayResult,
    /// The generation and sequence that the witness has seen; zeroes if there is none.
    witnessed: [u64; 2],
}

impl StoredHardStates {
    /// Reads the journal in `dir`, if there is one. Changes nothing.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Self, StorageError> {
        let paths = FILE_NAMES.map(|name| dir.join(name));
        let (mut files, mut generations, mut truncated) = ([None, None], [0; 2], None);
        for (at, path) in paths.iter().enumerate() {
            if disk.try_exists(path).io_context("look up", path)? {
                let file = disk.open(path, 0).io_context("open", path)?;
                generations[at] = read_generation(&*file, path)?;
                // This length is durable before the header is written.
                if generations[at] > 0 && file.len() < FILE_BYTES_MIN {
                    truncated = Some(path.clone());
                }
                files[at] = Some(file);
            }
        }
        let live = live_file(generations);
        let newest = match &files[live] {
            Some(file) if !is_new(generations) => {
                if generations[1 - live] == 0 {
                    // Creation writes both files, so a blank file must have been wiped afterwards.
                    let detail = "the file or its header is missing";
                    return Err(StorageError::corrupt(&paths[1 - live], 0, detail));
                }
                load(&**file, &paths[live], generations[live], file.len())?
            }
            _ => ReplayResult::default(),
        };
        let witnessed = HardStateWitness::read(disk, &dir.join(WITNESS_NAME))?.unwrap_or_default();
        Ok(Self { dir: dir.to_path_buf(), generations, truncated, newest, witnessed })
    }

    /// Returns whether the journal's creation was completed, or `Corrupt` if one of its files was
    /// cut short.
    pub fn is_created(&self) -> Result<bool, StorageError> {
        match &self.truncated {
            Some(path) => Err(StorageError::corrupt(path, 0, "the file is truncated")),
            None => Ok(!is_new(self.generations)),
        }
    }

    /// Returns whether the journal lacks records that its witness has seen.
    pub fn is_stale(&self) -> bool {
        [self.generations[live_file(self.generations)], self.newest.sequence] < self.witnessed
    }

    /// Returns the Raft groups that have a hard state.
    pub fn groups(&self) -> impl Iterator<Item = u64> {
        groups(&self.newest.states)
    }

    /// Returns whether a mark keeps a Raft group's log from being opened.
    pub fn is_incomplete(&self, group: u64) -> bool {
        saved(&self.newest.states, group).is_incomplete()
    }

    /// Durably marks the logs of `groups`. If the journal does not exist, it is created and marked
    /// in one atomic step. It is not stale afterwards.
    pub fn mark(
        mut self,
        disk: &dyn Disk,
        groups: impl IntoIterator<Item = u64>,
        mark: LogMark,
    ) -> Result<Self, StorageError> {
        groups.into_iter().for_each(|group| apply_mark(&mut self.newest.states, group, mark));
        let journal = self.open(disk)?;
        Self::read(disk, &journal.dir)
    }

    /// Opens the journal, which must not have changed since it was read. Creates it if it is new.
    pub fn open(self, disk: &dyn Disk) -> Result<HardStateJournal, StorageError> {
        let Self { dir, generations, newest, witnessed: [witnessed, _], .. } = self;
        let [a, b] = FILE_NAMES.map(|name| {
            let path = dir.join(name);
            let file = open_or_create(disk, &path)?;
            file.allocate(FILE_BYTES_MIN).io_context("allocate space in", &path)?;
            Ok::<_, StorageError>(file)
        });
        let files = [a?, b?];
        disk.sync_dir(&dir).io_context("sync directory", &dir)?;
        let live = live_file(generations);
        let mut journal = HardStateJournal {
            dir,
            files,
            live,
            generation: generations[live],
            sequence: newest.sequence,
            durable_sequence: Arc::new(AtomicU64::new(0)),
            position: 0,
            states: newest.states,
            must_compact: true,
            witness: None,
        };
        journal.switch_files_at_start()?;
        if journal.generation <= witnessed {
            // Otherwise a copy of the lost journal would pass for a later one.
            journal.generation = witnessed.min(NUMBER_MAX);
            journal.compact()?;
        }
        Ok(journal)
    }
}

impl HardStateJournal {
    /// Gives every known log, and those of `others`, a [`LogMark::Incomplete`]; not yet durable.
    #[doc(hidden)]
    pub fn mark_all_incomplete(&mut self, others: Vec<u64>) -> Result<(), StorageError> {
        let mut marked = self.states.clone();
        for group in groups(&self.states).chain(others) {
            apply_mark(&mut marked, group, LogMark::Incomplete);
        }
        // First, so that no replay of kept appends can undo a mark that is durable.
        self.remove_keys(
            self.states.keys().copied().filter(|it| !marked.contains_key(it)).collect(),
        )?;
        self.put(&Vec::from_iter(marked))
    }
}

fn apply_mark(states: &mut BTreeMap<u64, HardState>, group: u64, mark: LogMark) {
    let before = saved(states, group);
    let (commit, position) = match mark {
        LogMark::Incomplete => {
            states.remove(&(group | UNMARKED_BITS));
            (DurablePosition::UNKNOWN.index, DurablePosition::UNKNOWN)
        }
        LogMark::AwaitingAppends if before.is_incomplete() => return,
        LogMark::AwaitingAppends => {
            let (term, commit) = before.promised.map_or((0, 0), |it| (it.sequence, it.index));
            let vote = before.state.map_or(0, |state| state.commit);
            states.insert(group | UNMARKED_BITS, HardState { term, vote, commit });
            (DurablePosition::UNKNOWN.index, DurablePosition::UNKNOWN)
        }
        LogMark::Replayed => match states.remove(&(group | UNMARKED_BITS)) {
            Some(HardState { term, vote, commit }) if before.is_incomplete() => {
                (vote, DurablePosition { sequence: term, index: commit })
            }
            _ => return,
        },
    };
    // The first release ignores durable positions, but not the commit index.
    states.entry(group).or_default().commit = commit;
    let position = HardState { term: position.sequence, vote: 0, commit: position.index };
    states.insert(group | DURABLE_POSITION_BIT, position);
}

fn live_file(generations: [u64; 2]) -> usize {
    usize::from(generations[1] >= generations[0])
}

/// Whether files of these generations are new, or their creation was interrupted.
fn is_new(generations: [u64; 2]) -> bool {
    matches!(generations, [0, 0] | [1, 0] | [1, 2])
}
