//! Writing the data files of a run. They stay in a staging directory until the run commits, so an
//! interrupted run leaves nothing among the files of completed runs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use highwater_client::StoredBatch;

use super::data::Digest;
use super::manifest::{DataFile, Run, TOPICS};
use super::{blocking, sync_directory, with_path};
use crate::failure::Failure;

const STAGING: &str = ".incomplete-run";
/// The size at which a new file is started. Files are the unit of reuse, pruning and damage.
const FILE_BYTES_MAX: u64 = 128 << 20;
const BUFFER_BYTES: usize = 256 << 10;

/// The staging directory of the run in progress. Dropping it deletes the files that were not moved
/// into place.
pub(crate) struct Staging {
    backup_dir: PathBuf,
    run: u64,
    files_created: Cell<u64>,
    /// The destination and the staged path of every finished file.
    finished: RefCell<Vec<(String, PathBuf)>>,
}

impl Staging {
    /// Deletes the files of an interrupted run. The caller must hold the backup's write lock.
    pub(super) fn clear(backup_dir: &Path) -> Result<(), Failure> {
        let path = backup_dir.join(STAGING);
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(with_path(&path)(error)),
            _ => Ok(()),
        }
    }

    pub(super) fn new(backup_dir: &Path, run: u64) -> Result<Self, Failure> {
        Self::clear(backup_dir)?;
        let path = backup_dir.join(STAGING);
        fs::create_dir(&path).map_err(with_path(&path))?;
        let (files_created, finished) = Default::default();
        Ok(Self { backup_dir: backup_dir.to_owned(), run, files_created, finished })
    }

    pub(crate) fn run(&self) -> u64 {
        self.run
    }

    /// Starts the new files of a partition, or of a topic's schedules. `is_first` gives the first
    /// of them the plain name `PARTITION.log` if that is free.
    pub(crate) fn writer(
        &self,
        directory: &str,
        partition: impl Display,
        is_first: bool,
    ) -> Writer<'_> {
        let stem = format!("{directory}/{partition}");
        Writer { staging: self, stem, is_first, current: None, files: Vec::new() }
    }

    /// Durably moves the staged files that `run` uses to their destinations.
    pub(super) fn publish(&self, run: &Run) -> Result<(), Failure> {
        let mut used: BTreeSet<&str> = run.files().map(|file| file.path.as_str()).collect();
        let mut directories = BTreeSet::new();
        // Newest first: a partition that was copied again has staged the same destination twice.
        for (destination, staged) in self.finished.take().into_iter().rev() {
            if !used.remove(destination.as_str()) {
                continue;
            }
            let destination = self.backup_dir.join(destination);
            if let Some(directory) = destination.parent() {
                fs::create_dir_all(directory).map_err(with_path(directory))?;
                directories.insert(directory.to_owned());
            }
            fs::rename(&staged, &destination).map_err(with_path(&destination))?;
        }
        directories.iter().try_for_each(|directory| sync_directory(directory))?;
        sync_directory(&self.backup_dir.join(TOPICS))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // If this fails, the next run cleans up.
        let _ = Self::clear(&self.backup_dir);
    }
}

/// Writes one partition's new batches to a sequence of staged files.
pub(crate) struct Writer<'a> {
    staging: &'a Staging,
    stem: String,
    is_first: bool,
    current: Option<OpenFile>,
    files: Vec<DataFile>,
}

struct OpenFile {
    writer: BufWriter<File>,
    path: PathBuf,
    digest: Digest,
}

impl Writer<'_> {
    pub(crate) async fn write(&mut self, batch: &StoredBatch) -> Result<(), Failure> {
        let file = match self.current.take() {
            Some(file) => file,
            None => self.create_file()?,
        };
        let file = self.current.insert(file);
        file.writer.write_all(batch.bytes()).map_err(with_path(&file.path))?;
        file.digest.add(batch);
        if file.digest.bytes >= FILE_BYTES_MAX {
            self.finish_file().await?;
        }
        Ok(())
    }

    /// Syncs the last file and returns the manifest entries of all files written.
    pub(crate) async fn finish(mut self) -> Result<Vec<DataFile>, Failure> {
        self.finish_file().await?;
        Ok(self.files)
    }

    fn create_file(&self) -> Result<OpenFile, Failure> {
        let Staging { backup_dir, files_created, .. } = self.staging;
        let number = files_created.replace(files_created.get() + 1);
        let path = backup_dir.join(STAGING).join(number.to_string());
        let file = File::create_new(&path).map_err(with_path(&path))?;
        let writer = BufWriter::with_capacity(BUFFER_BYTES, file);
        Ok(OpenFile { writer, path, digest: Digest::default() })
    }

    /// Syncs and closes the current file. The next batch starts another.
    pub(crate) async fn finish_file(&mut self) -> Result<(), Failure> {
        let Some(OpenFile { mut writer, path, digest }) = self.current.take() else {
            return Ok(());
        };
        let synced = blocking(move || {
            writer.flush().and_then(|()| highwater_platform::sync_all(writer.get_ref()))
        });
        synced.await.map_err(with_path(&path))?;
        let destination = self.free_name()?;
        self.files.push(digest.file(destination.clone()));
        self.staging.finished.borrow_mut().push((destination, path));
        Ok(())
    }

    /// Picks a destination that replaces no existing file, even one that no readable manifest
    /// lists.
    fn free_name(&self) -> Result<String, Failure> {
        let Self { staging, stem, files, .. } = self;
        let mut number = if self.is_first && files.is_empty() { 0 } else { files.len() + 1 };
        loop {
            let name = match number {
                0 => format!("{stem}.log"),
                _ => format!("{stem}.{}.{number}.log", staging.run),
            };
            let path = staging.backup_dir.join(&name);
            let exists = path.try_exists().map_err(with_path(&path))?;
            if !exists && files.iter().all(|file| file.path != name) {
                return Ok(name);
            }
            number += 1;
        }
    }
}
