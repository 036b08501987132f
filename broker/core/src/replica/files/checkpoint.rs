//! The small files next to a replica's log: the `replica` file (identity and applied control state),
//! checkpoints of derived state, and the index of aborted transactions.
//!
//! A checkpoint is never ahead of the log: it is written only after its entry is durable. The
//! checkpoint itself must be durable before the log start moves past that entry. A checkpoint whose
//! entry was truncated is recognized by its term and ignored.
//!
//! From feature level 9 on, each file names the log that it belongs to. So neither a file nor a
//! segment from another machine can pass for this replica's.

use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{
    Disk, DiskFile, LatestVersion, Log, LogReader, StagedFile, StagedVersion, StorageError,
    read_small_file, write_small_file,
};
use highwater_wire::internal::{AbortedIndexFile, ReplicaCheckpoint, ReplicaState};
use parking_lot::Mutex;
use prost::Message;

const STATE_MAGIC: [u8; 8] = *b"HWREPLIC";
const CHECKPOINT_MAGIC: [u8; 8] = *b"HWCHECKP";
const ABORTED_MAGIC: [u8; 8] = *b"HWABORTS";
const VERSION: u32 = 1;
pub(super) const STATE_FILE: &str = "replica";
const CHECKPOINT_PREFIX: &str = "checkpoint-";
const ABORTED_PREFIX: &str = "aborted-";

/// A field that follows the message of every file. Older releases skip it.
#[derive(Message)]
struct Owner {
    #[prost(fixed64, optional, tag = "1000")]
    log_identity: Option<u64>,
}

/// The small files of one replica.
#[derive(Clone, Debug)]
pub struct ReplicaFiles {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The newest state stored by any clone, ordered by applied index.
    stored: Arc<LatestVersion>,
    /// Serializes the writing of checkpoints that may already exist.
    write_lock: Arc<Mutex<()>>,
    /// Once this is known, a file that names another log is corrupt.
    log_identity: Option<u64>,
}

impl ReplicaFiles {
    pub fn new(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        let (stored, write_lock) = Default::default();
        Self { disk, dir: dir.to_owned(), stored, write_lock, log_identity: None }
    }

    /// Makes these the files of the log with this identity.
    pub(crate) fn of_log(self, log_identity: Option<u64>) -> Self {
        Self { log_identity, ..self }
    }

    /// Like [`Self::of_log`], for a replica that exists. Fails if it had another log.
    pub(crate) fn of_opened_log(self, log: &Log) -> Result<Self, StorageError> {
        let named = self.load::<Owner>(STATE_FILE, STATE_MAGIC)?.and_then(|it| it.log_identity);
        if named.is_some_and(|named| named != log.identity()) {
            let detail = "its segments and its `replica` file belong to different logs".to_owned();
            return Err(StorageError::Corrupt { path: self.dir, index: 0, detail });
        }
        Ok(self.of_log(Some(log.identity())))
    }

    /// Returns the log identity that the `replica` file and each checkpoint names, if it is intact.
    pub(crate) fn named_logs(&self) -> Result<Vec<u64>, StorageError> {
        let checkpoints =
            self.checkpoints()?.into_iter().map(|it| (checkpoint_name(it), CHECKPOINT_MAGIC));
        let mut named = Vec::new();
        for (name, magic) in checkpoints.chain([(STATE_FILE.to_owned(), STATE_MAGIC)]) {
            match self.load::<Owner>(&name, magic) {
                Err(error) if error.is_corrupt() => {}
                loaded => named.extend(loaded?.and_then(|owner| owner.log_identity)),
            }
        }
        Ok(named)
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Loads the `replica` file. Returns `None` if the replica was never fully created.
    pub(crate) fn load_state(&self) -> Result<Option<ReplicaState>, StorageError> {
        self.load(STATE_FILE, STATE_MAGIC)
    }

    /// Like [`Self::load_state`], but a missing file is corruption.
    pub(crate) fn require_state(&self) -> Result<ReplicaState, StorageError> {
        self.load_state()?.ok_or_else(|| StorageError::Corrupt {
            path: self.dir.join(STATE_FILE),
            index: 0,
            detail: "the file is missing".to_owned(),
        })
    }

    /// Stores the state durably, unless a newer one is already stored. Segment discards store it
    /// concurrently with the thread that applies entries.
    pub(crate) fn store_state(&self, state: &ReplicaState) -> Result<(), StorageError> {
        self.stage_state(state)?.store(&*self.disk)
    }

    /// Writes the state without an fsync, so that many replicas can share one.
    pub(crate) fn stage_state(
        &self,
        state: &ReplicaState,
    ) -> Result<StagedVersion<'_>, StorageError> {
        let (path, body) = (self.dir.join(STATE_FILE), self.encode(state));
        self.stored.stage(state.applied_index, || {
            StagedFile::write(&*self.disk, &path, STATE_MAGIC, VERSION, &body)
        })
    }

    /// Stores a checkpoint durably.
    pub(crate) fn store_checkpoint(
        &self,
        checkpoint: &ReplicaCheckpoint,
    ) -> Result<(), StorageError> {
        let path = self.dir.join(checkpoint_name(checkpoint.index));
        write_small_file(&*self.disk, &path, CHECKPOINT_MAGIC, VERSION, &self.encode(checkpoint))
    }

    /// Writes a checkpoint without an fsync. If a power loss drops or tears it, the next start just
    /// replays more of the log.
    ///
    /// Does nothing if the checkpoint's entry has been truncated, or if the checkpoint already
    /// exists: the existing file may be durable, and the log start may depend on it.
    pub(crate) fn write_checkpoint_unsynced(
        &self,
        log: &LogReader,
        checkpoint: &ReplicaCheckpoint,
    ) -> Result<(), StorageError> {
        // Make the existence check and the write atomic.
        let _writing = self.write_lock.lock();
        let (index, term) = (checkpoint.index, checkpoint.term);
        if log.term(index) != Some(term)
            || self.load_checkpoint(index)?.is_some_and(|existing| existing.term == term)
        {
            return Ok(());
        }
        let path = self.dir.join(checkpoint_name(index));
        let body = self.encode(checkpoint);
        StagedFile::write(&*self.disk, &path, CHECKPOINT_MAGIC, VERSION, &body)?
            .rename_into_place(&*self.disk)
    }

    /// Opens a checkpoint's file so that the caller can fsync it.
    pub(crate) fn checkpoint_file(&self, index: u64) -> Result<Arc<dyn DiskFile>, StorageError> {
        let path = self.dir.join(checkpoint_name(index));
        self.disk.open(&path, 0).map_err(self.io_error("open", &path))
    }

    /// Indexes of all checkpoints, ascending.
    pub(crate) fn checkpoints(&self) -> Result<Vec<u64>, StorageError> {
        self.indexes(CHECKPOINT_PREFIX)
    }

    /// Returns the indexes in the names of the files that start with `prefix`, ascending.
    fn indexes(&self, prefix: &str) -> Result<Vec<u64>, StorageError> {
        let names = self.disk.list(&self.dir).map_err(self.io_error("list", &self.dir))?;
        let mut found: Vec<u64> =
            names.iter().filter_map(|name| name.strip_prefix(prefix)?.parse().ok()).collect();
        found.sort_unstable();
        Ok(found)
    }

    /// Loads a checkpoint. Returns `None` if it is missing or corrupt, since an older one can be
    /// used instead. A checkpoint from a newer release is an error.
    pub(crate) fn load_checkpoint(
        &self,
        index: u64,
    ) -> Result<Option<ReplicaCheckpoint>, StorageError> {
        match self.load(&checkpoint_name(index), CHECKPOINT_MAGIC) {
            Err(error) if error.is_corrupt() => {
                tracing::warn!(%error, index, "ignoring a damaged checkpoint");
                Ok(None)
            }
            outcome => outcome,
        }
    }

    /// Returns the checkpoint at the start of the log that holds the entries `before + 1..=last`.
    /// A state machine's may lie within the log. A partition's must immediately precede it.
    pub(crate) fn start_checkpoint(
        &self,
        before: u64,
        last: u64,
        has_term: impl Fn(u64, u64) -> bool,
    ) -> Result<ReplicaCheckpoint, StorageError> {
        self.newest_checkpoint(before..=last, before, |found| {
            has_term(found.index, found.term)
                && (found.index == before || !found.state_machine.is_empty())
        })
    }

    /// Returns the newest checkpoint in `indexes` that satisfies `is_usable`. If there is none, the
    /// state before the log's first entry (`before + 1`) is unknown, which is reported as
    /// corruption.
    pub(crate) fn newest_checkpoint(
        &self,
        indexes: RangeInclusive<u64>,
        before: u64,
        is_usable: impl Fn(&ReplicaCheckpoint) -> bool,
    ) -> Result<ReplicaCheckpoint, StorageError> {
        for index in self.checkpoints()?.into_iter().rev().filter(|index| indexes.contains(index)) {
            if let Some(found) = self.load_checkpoint(index)?.filter(&is_usable) {
                return Ok(found);
            }
        }
        let detail = "the checkpoint for the start of the log is missing or damaged".into();
        Err(StorageError::Corrupt { path: self.dir.clone(), index: before, detail })
    }

    /// Removes the selected checkpoints. A crash may bring them back until [`Self::sync_dir`] is
    /// called.
    pub(crate) fn remove_checkpoints(
        &self,
        should_remove: impl Fn(u64) -> bool,
    ) -> Result<(), StorageError> {
        self.remove(CHECKPOINT_PREFIX, should_remove)
    }

    /// Loads the aborted transactions of the segment that starts at `first_index`. Returns `None`
    /// if the file is missing or corrupt, since the segment can be scanned instead.
    pub(crate) fn load_aborted(
        &self,
        first_index: u64,
    ) -> Result<Option<AbortedIndexFile>, StorageError> {
        match self.load(&indexed_name(ABORTED_PREFIX, first_index), ABORTED_MAGIC) {
            Err(error) if error.is_corrupt() => Ok(None),
            // The segment has left the log, and its file was removed during the read.
            Err(StorageError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                Ok(None)
            }
            outcome => outcome,
        }
    }

    /// Writes the aborted transactions of a segment without an fsync.
    pub(crate) fn write_aborted_unsynced(
        &self,
        aborted: &AbortedIndexFile,
    ) -> Result<(), StorageError> {
        let path = self.dir.join(indexed_name(ABORTED_PREFIX, aborted.first_index));
        StagedFile::write(&*self.disk, &path, ABORTED_MAGIC, VERSION, &self.encode(aborted))?
            .rename_into_place(&*self.disk)
    }

    /// Removes the files of aborted transactions of the segments that start before `first_index`.
    pub(crate) fn remove_aborted_before(&self, first_index: u64) -> Result<(), StorageError> {
        self.remove(ABORTED_PREFIX, |index| index < first_index)
    }

    fn remove(
        &self,
        prefix: &str,
        should_remove: impl Fn(u64) -> bool,
    ) -> Result<(), StorageError> {
        for index in self.indexes(prefix)?.into_iter().filter(|index| should_remove(*index)) {
            let path = self.dir.join(indexed_name(prefix, index));
            match self.disk.remove_file(&path) {
                // Another thread removed it first.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                outcome => outcome.map_err(self.io_error("remove", &path))?,
            }
        }
        Ok(())
    }

    /// Removes the replica's directory. The `replica` file goes last: after a failure, it identifies
    /// the rest as data that may be deleted.
    pub(crate) fn remove_all(&self) -> Result<(), StorageError> {
        let others = || {
            let names = self.disk.list(&self.dir).map_err(self.io_error("list", &self.dir))?;
            Ok::<_, StorageError>(names.into_iter().filter(|name| name != STATE_FILE))
        };
        let mut first_error = None;
        for path in others()?.map(|name| self.dir.join(name)) {
            if let Err(error) = self.disk.remove_file_lazily(&path)
                && self.disk.remove_dir_all(&path).is_err()
            {
                first_error.get_or_insert(error);
            }
        }
        // NFS and FUSE keep a removed file under another name while it is open.
        let removed = match others()?.next() {
            Some(_) => Err(first_error.unwrap_or_else(|| ErrorKind::DirectoryNotEmpty.into())),
            None => self.disk.remove_dir_all(&self.dir),
        };
        removed.map_err(self.io_error("remove", &self.dir))
    }

    /// Fsyncs the directory.
    pub(crate) fn sync_dir(&self) -> Result<(), StorageError> {
        self.disk.sync_dir(&self.dir).map_err(self.io_error("sync", &self.dir))
    }

    fn encode(&self, message: &impl Message) -> Vec<u8> {
        let mut body = message.encode_to_vec();
        let owner = Owner { log_identity: self.log_identity };
        body.extend(owner.encode_to_vec());
        body
    }

    fn load<M: Message + Default>(
        &self,
        name: &str,
        magic: [u8; 8],
    ) -> Result<Option<M>, StorageError> {
        let path = self.dir.join(name);
        let Some((_, body)): Option<(u32, Bytes)> =
            read_small_file(&*self.disk, &path, magic, VERSION)?
        else {
            return Ok(None);
        };
        let named = Owner::decode(body.clone()).ok().and_then(|owner| owner.log_identity);
        if named.zip(self.log_identity).is_some_and(|(named, own)| named != own) {
            let detail = "it belongs to another log".to_owned();
            return Err(StorageError::Corrupt { path, index: 0, detail });
        }
        M::decode(body).map(Some).map_err(|error| {
            let detail =
                format!("its checksum is valid but its content cannot be decoded: {error}");
            StorageError::Corrupt { path, index: 0, detail }
        })
    }

    fn io_error<'a>(
        &self,
        operation: &'static str,
        path: &'a Path,
    ) -> impl FnOnce(std::io::Error) -> StorageError + 'a {
        move |source| StorageError::Io { operation, path: path.to_owned(), source }
    }
}

fn checkpoint_name(index: u64) -> String {
    indexed_name(CHECKPOINT_PREFIX, index)
}

fn indexed_name(prefix: &str, index: u64) -> String {
    format!("{prefix}{index:020}")
}

#[cfg(test)]
mod tests {
    use highwater_storage::{EntryMeta, Log, LogOptions, LogStart, SimDisk};

    use super::*;

    fn append(log: &mut Log, index: u64, term: u64) {
        let meta = EntryMeta {
            index,
            term,
            kind: 2,
            offset_span: 0,
            append_time_ms: 0,
            max_timestamp_ms: 0,
        };
        log.append(&meta, &[]).unwrap();
    }

    /// While a checkpoint waited for a slow disk, its entry was replaced and the log start moved
    /// past the replacement.
    #[test]
    fn checkpoint_of_a_truncated_entry_does_not_overwrite_its_replacement() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let dir = Path::new("/group");
        disk.create_dir_all(dir).unwrap();
        let start = LogStart { first_index: 6, prev_term: 5, next_offset: 0 };
        let mut log = Log::create(Arc::clone(&disk), dir, start, LogOptions::default()).unwrap();
        let files = ReplicaFiles::new(disk, dir);
        let checkpoint =
            |term| ReplicaCheckpoint { index: 7, term, ..ReplicaCheckpoint::default() };
        append(&mut log, 6, 6);
        append(&mut log, 7, 6);
        let waiting = checkpoint(6);
        log.truncate_suffix(7).unwrap();
        append(&mut log, 7, 7);
        files.store_checkpoint(&checkpoint(7)).unwrap();
        files.write_checkpoint_unsynced(&log.reader(), &waiting).unwrap();
        assert_eq!(files.load_checkpoint(7).unwrap().unwrap().term, 7);
        files.write_checkpoint_unsynced(&log.reader(), &checkpoint(7)).unwrap();
        assert_eq!(files.load_checkpoint(7).unwrap().unwrap().term, 7);
    }

    /// The log start moved past the entry before the background thread wrote the entry's
    /// checkpoint.
    #[test]
    fn unsynced_write_does_not_replace_a_durable_checkpoint() {
        for seed in 0..20 {
            let sim = SimDisk::new(seed);
            let disk: Arc<dyn Disk> = Arc::new(sim.clone());
            let dir = Path::new("/group");
            disk.create_dir_all(dir).unwrap();
            let start = LogStart { first_index: 6, prev_term: 5, next_offset: 0 };
            let log = Log::create(Arc::clone(&disk), dir, start, LogOptions::default()).unwrap();
            let files = ReplicaFiles::new(disk, dir);
            let checkpoint = ReplicaCheckpoint { index: 5, term: 5, ..Default::default() };
            files.store_checkpoint(&checkpoint).unwrap();
            sim.sync_tree(Path::new("/")).unwrap();
            files.write_checkpoint_unsynced(&log.reader(), &checkpoint).unwrap();
            sim.crash();
            assert_eq!(files.load_checkpoint(5).unwrap(), Some(checkpoint), "{seed}");
        }
    }
}
