//! Writing the data files of a run.
//!
//! In a directory, they stay in a staging directory until the run commits, so an interrupted run
//! leaves nothing among the files of completed runs. For a bucket, each is collected in memory and
//! uploaded under a unique name.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use highwater_client::StoredBatch;
use highwater_platform::private;

use super::data::Digest;
use super::location::{Files, Location};
use super::manifest::{DataFile, Run, TOPICS};
use super::remote::Remote;
use super::{blocking, sync_directory, unique_name, with_path};
use crate::failure::Failure;

const STAGING: &str = ".incomplete-run";
/// The size at which a new file is started. Files are the unit of reuse, pruning and damage.
const FILE_BYTES_MAX: u64 = 128 << 20;
/// The same limit in a bucket, where it also bounds the memory of a writer.
const OBJECT_BYTES_MAX: usize = 32 << 20;
const BUFFER_BYTES: usize = 256 << 10;

/// The new files of the run in progress. Dropping it deletes those in the staging directory.
pub(crate) struct Staging {
    files: Files,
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

    pub(super) fn new(files: Files, run: u64) -> Result<Self, Failure> {
        if let Location::Directory(backup_dir) = &files.location {
            Self::clear(backup_dir)?;
            let path = backup_dir.join(STAGING);
            fs::create_dir(&path).map_err(with_path(&path))?;
        }
        let (files_created, finished) = Default::default();
        Ok(Self { files, run, files_created, finished })
    }

    pub(crate) fn run(&self) -> u64 {
        self.run
    }

    /// Starts the new files of a partition, or of a topic's schedules. `is_first` gives the first
    /// of them the plain name `PARTITION.log` if that is free in a directory.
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
    pub(super) fn publish(&self, backup_dir: &Path, run: &Run) -> Result<(), Failure> {
        let mut used: BTreeSet<&str> = run.files().map(|file| file.path.as_str()).collect();
        let mut directories = BTreeSet::new();
        // Newest first: a partition that was copied again has staged the same destination twice.
        for (destination, staged) in self.finished.take().into_iter().rev() {
            if !used.remove(destination.as_str()) {
                continue;
            }
            let destination = backup_dir.join(destination);
            if let Some(directory) = destination.parent() {
                private::create_dir_all(directory).map_err(with_path(directory))?;
                directories.insert(directory.to_owned());
            }
            fs::rename(&staged, &destination).map_err(with_path(&destination))?;
        }
        directories.iter().try_for_each(|directory| sync_directory(directory))?;
        sync_directory(&backup_dir.join(TOPICS))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if let Location::Directory(backup_dir) = &self.files.location {
            // If this fails, the next run cleans up.
            let _ = Self::clear(backup_dir);
        }
    }
}

/// Writes one partition's new batches to a sequence of staged files.
pub(crate) struct Writer<'a> {
    staging: &'a Staging,
    stem: String,
    is_first: bool,
    current: Option<(OpenFile<'a>, Digest)>,
    files: Vec<DataFile>,
}

enum OpenFile<'a> {
    Staged { backup_dir: &'a Path, path: PathBuf, writer: BufWriter<File> },
    Buffered { remote: &'a Remote, bytes: Vec<u8> },
}

impl<'a> Writer<'a> {
    pub(crate) async fn write(&mut self, batch: &StoredBatch) -> Result<(), Failure> {
        let current = match self.current.take() {
            Some(current) => current,
            None => (self.create_file()?, Digest::default()),
        };
        let (file, digest) = self.current.insert(current);
        match file {
            OpenFile::Staged { path, writer, .. } => {
                writer.write_all(batch.bytes()).map_err(with_path(path))?
            }
            OpenFile::Buffered { bytes, .. } => bytes.extend_from_slice(batch.bytes()),
        }
        digest.add(batch);
        self.staging.files.meter.count_written(batch);
        if digest.bytes >= FILE_BYTES_MAX || self.buffered_bytes() >= OBJECT_BYTES_MAX {
            self.finish_file().await?;
        }
        Ok(())
    }

    /// Returns the size of the data that waits in memory for its upload.
    pub(crate) fn buffered_bytes(&self) -> usize {
        match &self.current {
            Some((OpenFile::Buffered { bytes, .. }, _)) => bytes.len(),
            _ => 0,
        }
    }

    /// Finishes the last file and returns the manifest entries of all files written.
    pub(crate) async fn finish(mut self) -> Result<Vec<DataFile>, Failure> {
        self.finish_file().await?;
        Ok(self.files)
    }

    fn create_file(&self) -> Result<OpenFile<'a>, Failure> {
        let Staging { files, files_created, .. } = self.staging;
        let backup_dir = match &files.location {
            Location::Directory(backup_dir) => backup_dir,
            Location::Bucket(remote) => {
                return Ok(OpenFile::Buffered { remote, bytes: Vec::new() });
            }
        };
        let number = files_created.replace(files_created.get() + 1);
        let path = backup_dir.join(STAGING).join(number.to_string());
        let file = private::file_options()
            .read(true)
            .write(true)
            .create_new(true)
            .open(&path)
            .map_err(with_path(&path))?;
        let writer = BufWriter::with_capacity(BUFFER_BYTES, file);
        Ok(OpenFile::Staged { backup_dir, path, writer })
    }

    /// Makes the current file durable. The next batch starts another.
    pub(crate) async fn finish_file(&mut self) -> Result<(), Failure> {
        match self.current.take() {
            None => {}
            Some((OpenFile::Staged { backup_dir, path, mut writer }, digest)) => {
                let synced = blocking(move || {
                    writer.flush().and_then(|()| highwater_platform::sync_all(writer.get_ref()))
                });
                synced.await.map_err(with_path(&path))?;
                let destination = self.free_name(backup_dir)?;
                self.files.push(digest.file(destination.clone(), None));
                self.staging.finished.borrow_mut().push((destination, path));
            }
            Some((OpenFile::Buffered { remote, bytes }, digest)) => {
                let key = format!("{}.{}.{}.log", self.stem, self.staging.run, unique_name());
                let etag = remote.put(&key, bytes.into()).await?;
                self.files.push(digest.file(key, Some(etag.0)));
            }
        }
        Ok(())
    }

    /// Picks a destination that replaces no existing file, even one that no readable manifest
    /// lists.
    fn free_name(&self, backup_dir: &Path) -> Result<String, Failure> {
        let Self { staging, stem, files, .. } = self;
        let mut number = if self.is_first && files.is_empty() { 0 } else { files.len() + 1 };
        loop {
            let name = match number {
                0 => format!("{stem}.log"),
                _ => format!("{stem}.{}.{number}.log", staging.run),
            };
            let path = backup_dir.join(&name);
            let exists = path.try_exists().map_err(with_path(&path))?;
            if !exists && files.iter().all(|file| file.path != name) {
                return Ok(name);
            }
            number += 1;
        }
    }
}
