//! Opens a node's two journals, and detects that one was lost or is stale, or that
//! segments were away during its replay (ADR 107).
//!
//! Both are created before the first replica, so a replica proves that they existed. A start first
//! marks the replicas that may lack entries, and only then resets the journals and their witnesses.
//! A crash in between repeats the detection.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_storage::disk::Replayed;
use highwater_storage::{
    Disk, DiskReserve, HardStateJournal, JournaledDisk, LogMark, StorageError, StoredHardStates,
    UnreplayedAppends,
};

use super::checkpoint::ReplicaFiles;
use super::reserve::retry_with_reserve;
use super::staging::{io, remove_unfinished};
use crate::replica::core::{joined_key, journal_key};

/// Replays and opens the journals in the data directory `dir`, and prepares `groups/`.
pub(crate) fn open_journals(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    mut reserve: &Arc<DiskReserve>,
) -> Result<(JournaledDisk, HardStateJournal), StorageError> {
    let groups = dir.join("groups");
    let (appends, mut hard_states) = retry_with_reserve(&mut reserve, |_| {
        let replayed = highwater_storage::replay_into_segments(&**disk, dir)?;
        let stored = record_losses(disk, dir, &replayed)?;
        disk.create_dir_all(&groups).map_err(io("create", &groups))?;
        // This also syncs `dir`.
        let appends = JournaledDisk::open_replayed(Arc::clone(disk), dir, replayed)?;
        remove_unfinished(&appends, &groups)?;
        let hard_states = stored.open(&appends)?;
        Ok((appends, hard_states))
    })?;
    unless_full(reserve, "the hard-state journal may run out of space", || {
        hard_states.reallocate()
    })?;
    let risk = "the next start may not detect a stale journal";
    unless_full(reserve, risk, || appends.keep_witness())?;
    unless_full(reserve, risk, || hard_states.keep_witness(&**disk))?;
    Ok((appends, hard_states))
}

/// Runs `write`, and only logs the `risk` if the disk stays full. The node must start, so that the
/// operator can free space.
fn unless_full(
    mut reserve: &Arc<DiskReserve>,
    risk: &str,
    mut write: impl FnMut() -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    match retry_with_reserve(&mut reserve, |_| write()) {
        Err(error) if error.is_disk_full() => {
            tracing::warn!(%error, "{risk}");
            Ok(())
        }
        outcome => outcome,
    }
}

/// Marks the replicas that may lack acknowledged entries or votes, and returns the hard states.
/// This must precede the reset of the append journal, which destroys the evidence.
fn record_losses(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    replayed: &Replayed,
) -> Result<StoredHardStates, StorageError> {
    let mut stored = StoredHardStates::read(&**disk, dir)?;
    let lacks_hard_states = !stored.is_created()? || stored.is_stale();
    let lost_hard_states = lacks_hard_states.then(|| dir.join("hard-state-*.journal"));
    let lost_journal = replayed.missing_half.clone().or(lost_hard_states);
    let skipped = UnreplayedAppends::skipped_by(replayed, &**disk, dir)?;
    let mut kept = UnreplayedAppends::load(&**disk, dir)?;
    if lost_journal.is_none() && skipped.dirs().is_empty() && kept.dirs().is_empty() {
        return Ok(stored);
    }
    let replicas = Replicas::find(disk, dir.join("groups"), &stored)?;
    if replicas.on_disk.is_empty() && replicas.known.is_empty() {
        // The first start, or one that repeats it.
        return Ok(stored);
    }
    if replicas.on_disk.is_empty() && lost_journal.is_none() {
        let detail = "it has no replicas, but the append journal holds events for them. Mount it or move it back; nothing was changed";
        let path = replicas.groups;
        return Err(StorageError::Corrupt { path, index: 0, detail: detail.into() });
    }
    if !kept.dirs().is_empty() {
        let complete = replay_returned(&**disk, &replicas, &stored, &mut kept)?;
        // Writing the hard states would destroy the evidence that they are stale.
        if lost_journal.is_none() && !complete.is_empty() {
            stored = stored.mark(&**disk, complete, LogMark::Replayed)?;
        }
        // This must precede new marks, which could make another log pass for the appends' owner.
        kept.store(&**disk)?;
    }
    let awaiting = keep_skipped(&**disk, &replicas, skipped, &mut kept)?;
    for segment in kept.segments() {
        tracing::warn!(
            segment = %segment.display(),
            kept_in = %kept.path().display(),
            "a segment is missing, so its latest events were kept; if it was moved away, put it back and restart the node"
        );
    }
    match lost_journal {
        Some(journal) => {
            tracing::error!(
                journal = %journal.display(),
                "a journal is missing, truncated or stale, so every replica on this node may lack acknowledged events"
            );
            let all = replicas.known.into_iter().chain(replicas.on_disk.into_values());
            stored.mark(&**disk, all, LogMark::Incomplete)
        }
        None if awaiting.is_empty() => Ok(stored),
        None => stored.mark(&**disk, awaiting, LogMark::AwaitingAppends),
    }
}

/// Replays the kept appends whose segments have returned, and discards those whose replica was
/// replaced, recovered or deleted. Returns the marked replicas that await no more appends.
fn replay_returned(
    disk: &dyn Disk,
    replicas: &Replicas,
    stored: &StoredHardStates,
    kept: &mut UnreplayedAppends,
) -> Result<Vec<u64>, StorageError> {
    for dir in kept.dirs() {
        match replicas.on_disk.get(&dir) {
            // A marked replica has not run, so the segments are still its own.
            Some(key) if stored.is_incomplete(*key) => kept.replay(disk, &dir)?,
            None if replicas.owners(&dir).into_iter().any(|key| stored.is_incomplete(key)) => {}
            Some(_) | None => kept.discard(&dir),
        }
    }
    let awaiting = kept.dirs();
    let complete = replicas.on_disk.iter().filter(|(dir, _)| !awaiting.contains(*dir));
    Ok(complete.map(|(_, key)| *key).filter(|key| stored.is_incomplete(*key)).collect())
}

/// Durably keeps the skipped appends, except those of deleted replicas. Returns the replicas that
/// they may belong to.
fn keep_skipped(
    disk: &dyn Disk,
    replicas: &Replicas,
    mut skipped: UnreplayedAppends,
    kept: &mut UnreplayedAppends,
) -> Result<BTreeSet<u64>, StorageError> {
    let mut awaiting = BTreeSet::new();
    for dir in skipped.dirs() {
        let owners = replicas.owners(&dir);
        if owners.is_empty() {
            skipped.discard(&dir);
        }
        awaiting.extend(owners);
    }
    if !awaiting.is_empty() {
        kept.merge(skipped);
        kept.store(disk)?;
    }
    Ok(awaiting)
}

/// A node's replicas, as their keys in the hard-state journal.
struct Replicas {
    groups: PathBuf,
    /// The replicas in `groups`, by their directories.
    on_disk: BTreeMap<PathBuf, u64>,
    /// The replicas that have a hard state. No other has acknowledged anything.
    known: BTreeSet<u64>,
    /// The known replicas that are not on disk.
    missing: BTreeSet<u64>,
}

impl Replicas {
    fn find(
        disk: &Arc<dyn Disk>,
        groups: PathBuf,
        stored: &StoredHardStates,
    ) -> Result<Self, StorageError> {
        let mut on_disk = BTreeMap::new();
        for name in disk.list(&groups).map_err(io("list", &groups))? {
            let Ok(group) = name.parse::<u64>() else { continue };
            let dir = groups.join(name);
            let key = match ReplicaFiles::new(Arc::clone(disk), &dir).load_state() {
                Ok(Some(state)) => journal_key(&state),
                // The replica's creation was interrupted.
                Ok(None) => continue,
                // The replica cannot be opened, whatever its key is.
                Err(error) if error.is_corrupt() => group,
                Err(error) => return Err(error),
            };
            on_disk.insert(dir, key);
        }
        let known: BTreeSet<u64> = stored.groups().collect();
        let missing = &known - &on_disk.values().copied().collect::<BTreeSet<u64>>();
        Ok(Self { groups, on_disk, known, missing })
    }

    /// Returns the known replicas whose directory `dir` may be.
    fn owners(&self, dir: &Path) -> Vec<u64> {
        if let Some(key) = self.on_disk.get(dir).filter(|key| self.known.contains(*key)) {
            return vec![*key];
        }
        // Only its directory shows the group of a replica that joined later.
        let may_own =
            |key: &u64| *key == joined_key(*key) || self.groups.join(key.to_string()) == dir;
        self.missing.iter().copied().filter(may_own).collect()
    }
}
