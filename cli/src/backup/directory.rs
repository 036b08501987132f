//! A backup directory: its locks, its runs, and the order in which changes become durable.
//!
//! A run is committed when its manifest is renamed into `runs/`, after its data files are synced.
//! `backup.json` is updated next, and can be rebuilt from `runs/`.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use highwater_platform::private;
use serde::Serialize;

use super::manifest::{self, DecodeError, FORMAT, INDEX, Index, RUNS, Run, RunFile, TOPICS};
use super::staging::Staging;
use super::{Access, Checked, Damage, ReadError, entries, no_backup, sync_directory, with_path};
use crate::failure::Failure;
use crate::output::notice;

/// An open, locked backup directory.
pub(super) struct BackupDir {
    path: PathBuf,
    pub(super) index: Result<Index, Damage>,
    /// The runs that `backup.json` lists or that have a file in `runs/`.
    pub(super) runs: BTreeSet<u64>,
    _locks: Vec<File>,
}

impl BackupDir {
    /// Opens and locks a backup. Fails unless it holds a run, or `access` is `Create` and it is
    /// safe to start one.
    pub(super) fn open(path: &Path, access: Access) -> Result<Self, Failure> {
        if access == Access::Create {
            create_durably(path)?;
        } else if !path.try_exists().map_err(with_path(path))? {
            return Err(no_backup(path.display()));
        }
        let locks = lock(path, access)?;
        // Read the index before `runs/`, so that a concurrent commit cannot look like a missing
        // manifest.
        let index_path = path.join(INDEX);
        let index = read_json(&index_path, manifest::decode_index)?;
        let number = |path: &PathBuf| manifest::run_number(path.file_name()?.to_str()?);
        let runs = entries(&path.join(RUNS))?.iter().filter_map(number).collect();
        let mut backup_dir = Self { path: path.to_owned(), index, runs, _locks: locks };
        backup_dir.add_indexed_runs()?;
        if !backup_dir.runs.is_empty() {
            return Ok(backup_dir);
        }
        let has_index = index_path.try_exists().map_err(with_path(&index_path))?;
        match &backup_dir.index {
            Err(damage) if has_index || !entries(&path.join(TOPICS))?.is_empty() => {
                Err(Failure::from(damage.clone()).hint(
                    "nothing was changed; restore a copy of that file, or use another directory",
                ))
            }
            _ if access == Access::Create => Ok(backup_dir),
            _ => Err(no_backup(path.display())),
        }
    }

    fn add_indexed_runs(&mut self) -> Result<(), Failure> {
        let Ok(index) = &self.index else { return Ok(()) };
        self.runs.extend(&index.runs);
        if index.format != 1 {
            return Ok(());
        }
        // A format 1 backup is a single run. If an upgrade was interrupted, that run already has a
        // manifest, whose number is reused.
        let is_same = |run: Run| run.is_same(&index.newest);
        let number = match self.runs.last() {
            Some(last) if self.read_manifest(*last)?.is_ok_and(is_same) => *last,
            last => last.map_or(1, |last| last + 1),
        };
        self.runs.insert(number);
        if let Ok(index) = &mut self.index {
            index.newest.number = number;
        }
        Ok(())
    }

    pub(super) fn is_format_1(&self) -> bool {
        self.index.as_ref().is_ok_and(|index| index.format == 1)
    }

    pub(super) fn load(&self, number: u64) -> Checked<Run> {
        match self.indexed_run().filter(|run| run.number == number) {
            Some(run) => Ok(Ok(run.clone())),
            None => self.read_manifest(number),
        }
    }

    pub(super) fn check_manifest(&self, number: u64) -> Checked<()> {
        if self.is_format_1() && self.runs.last() == Some(&number) {
            return Ok(Ok(()));
        }
        Ok(self.read_manifest(number)?.map(drop))
    }

    fn indexed_run(&self) -> Option<&Run> {
        self.index.as_ref().ok().map(|index| &index.newest).filter(|run| run.number > 0)
    }

    fn manifest_path(&self, number: u64) -> PathBuf {
        self.path.join(manifest::run_path(number))
    }

    fn read_manifest(&self, number: u64) -> Checked<Run> {
        read_json(&self.manifest_path(number), |text| manifest::decode_run(text, number))
    }

    fn last_run(&self) -> u64 {
        let indexed = self.index.as_ref().map_or(0, |index| index.last_run);
        self.runs.last().map_or(indexed, |last| indexed.max(*last))
    }

    /// Prepares the next run, and returns its number.
    pub(super) fn begin(&self) -> Result<u64, Failure> {
        if self.runs.is_empty() {
            // An empty index distinguishes the data of an interrupted first run from data whose
            // manifests were lost.
            self.write_index(Run::default(), 0)?;
        }
        let is_own = |name: &str| [INDEX, RUNS, TOPICS].contains(&name);
        if let Err(error) = private::close_directory(&self.path, is_own) {
            notice(&format!(
                "warning: cannot close {} to other users: {error}",
                self.path.display()
            ));
        }
        let topics = self.path.join(TOPICS);
        private::create_dir_all(&topics).map_err(with_path(&topics))?;
        Ok(self.last_run().saturating_add(1))
    }

    pub(super) fn commit(&mut self, staging: Staging, run: &Run) -> Result<(), Failure> {
        self.preserve_indexed_run()?;
        staging.publish(&self.path, run)?;
        self.write_manifest(run)?;
        self.runs.insert(run.number);
        self.write_index(run.clone(), run.number)
    }

    /// Writes the manifest of a run that only `backup.json` describes, before that file is
    /// replaced. This upgrades a format 1 backup, and repairs a damaged manifest.
    fn preserve_indexed_run(&self) -> Result<(), Failure> {
        let runs = self.path.join(RUNS);
        private::create_dir_all(&runs).map_err(with_path(&runs))?;
        sync_directory(&self.path)?;
        match self.indexed_run() {
            Some(run) if self.read_manifest(run.number)?.is_err() => self.write_manifest(run),
            _ => Ok(()),
        }
    }

    fn write_manifest(&self, run: &Run) -> Result<(), Failure> {
        let file = RunFile { format: FORMAT, run: run.clone() };
        write_atomically(&self.manifest_path(run.number), &file)
    }

    fn write_index(&self, newest: Run, last_run: u64) -> Result<(), Failure> {
        let runs = self.runs.iter().copied().collect();
        let index = Index { format: FORMAT, runs, last_run, revision: None, newest };
        write_atomically(&self.path.join(INDEX), &index)
    }

    /// Returns the relative paths and the sizes of all data files.
    pub(super) fn data_files(&self) -> Result<Vec<(String, u64)>, Failure> {
        let mut files = Vec::new();
        for directory in entries(&self.path.join(TOPICS))? {
            if !directory.metadata().map_err(with_path(&directory))?.is_dir() {
                continue;
            }
            for path in entries(&directory)? {
                let relative = path.strip_prefix(&self.path).ok().and_then(Path::to_str);
                if let Some(relative) = relative.filter(|path| path.ends_with(".log")) {
                    let bytes = path.metadata().map_err(with_path(&path))?.len();
                    files.push((relative.to_owned(), bytes));
                }
            }
        }
        Ok(files)
    }

    pub(super) fn prune(
        &mut self,
        runs: &[u64],
        files: &[(String, u64)],
        newest: Run,
    ) -> Result<(), Failure> {
        // A format 1 backup has only one run, which is always kept.
        if !self.is_format_1() || !runs.is_empty() {
            let last_run = self.last_run();
            self.preserve_indexed_run()?;
            self.runs.retain(|number| !runs.contains(number));
            self.write_index(newest, last_run)?;
            runs.iter().try_for_each(|number| remove_file(&self.manifest_path(*number)))?;
            sync_directory(&self.path.join(RUNS))?;
        }
        files.iter().try_for_each(|(path, _)| remove_file(&self.path.join(path)))?;
        for directory in entries(&self.path.join(TOPICS))? {
            // Succeeds only for a directory that is now empty.
            let _ = fs::remove_dir(directory);
        }
        Staging::clear(&self.path)
    }
}

/// Locks the backup directory to exclude other writers, including format 1 releases, and `topics/`
/// to keep readers and `prune` apart. The operating system releases both locks when a process is
/// killed.
fn lock(backup_dir: &Path, access: Access) -> Result<Vec<File>, Failure> {
    let busy = |by: &str| Failure::error(format!("{} is locked by {by}", backup_dir.display()));
    let mut locks = Vec::new();
    if access != Access::Read {
        let file = File::open(backup_dir).map_err(with_path(backup_dir))?;
        match file.try_lock() {
            Ok(()) => locks.push(file),
            Err(TryLockError::WouldBlock) => return Err(busy("another backup create or prune")),
            Err(TryLockError::Error(error)) => return Err(with_path(backup_dir)(error)),
        }
    }
    let topics = backup_dir.join(TOPICS);
    let file = match File::open(&topics) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(locks),
        file => file.map_err(with_path(&topics))?,
    };
    match access {
        Access::Create => {}
        // A file system without locks can still be read; `prune` cannot run on it.
        Access::Read => {
            if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
                return Err(busy("a backup prune"));
            }
        }
        Access::Prune => match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(busy("a backup restore, verify or list")),
            Err(TryLockError::Error(error)) => return Err(with_path(&topics)(error)),
        },
    }
    locks.push(file);
    Ok(locks)
}

/// Creates a directory and its missing parents, and syncs each new entry.
fn create_durably(path: &Path) -> Result<(), Failure> {
    let path = std::path::absolute(path).map_err(with_path(path))?;
    let mut missing = 0;
    for ancestor in path.ancestors() {
        if ancestor.try_exists().map_err(with_path(ancestor))? {
            break;
        }
        missing += 1;
    }
    private::create_dir_all(&path).map_err(with_path(&path))?;
    path.ancestors().skip(1).take(missing).try_for_each(sync_directory)
}

fn read_json<T>(path: &Path, decode: impl FnOnce(&[u8]) -> Result<T, DecodeError>) -> Checked<T> {
    ReadError::separate(match fs::read(path) {
        Ok(text) => decode(&text).map_err(|error| error.in_file(path.display())),
        Err(error) => Err(ReadError::io(path, &error)),
    })
}

fn write_atomically(path: &Path, manifest: &impl Serialize) -> Result<(), Failure> {
    let temporary = path.with_extension("json.new");
    let write = || {
        let mut file =
            private::file_options().write(true).create(true).truncate(true).open(&temporary)?;
        file.write_all(&manifest::encode(manifest)?)?;
        highwater_platform::sync_all(&file)
    };
    write().map_err(with_path(&temporary))?;
    fs::rename(&temporary, path).map_err(with_path(path))?;
    path.parent().map_or(Ok(()), sync_directory)
}

fn remove_file(path: &Path) -> Result<(), Failure> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(with_path(path)(error)),
        _ => Ok(()),
    }
}
