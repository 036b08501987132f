//! The file system abstraction: the [`Disk`] and [`DiskFile`] traits.
//!
//! `RealDisk` is used in production. `SimDisk` keeps files in memory, loses unsynced data on a
//! crash, and is deterministic for a given seed.

mod group_commit;
mod journaled;
mod real;
mod reclaimer;
mod sim;
mod unsynced;
mod witness;

use std::any::Any;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use bytes::Bytes;

use crate::error::{IoContext, StorageError};

#[doc(hidden)]
pub use journaled::Replayed;
#[cfg(any(test, feature = "fuzzing"))]
pub use journaled::fuzzing::append_journal;
pub(crate) use journaled::{FileAppends, replay, replay_file};
pub use journaled::{JournaledDisk, Unsynced};
pub use real::RealDisk;
#[doc(hidden)]
pub use sim::CallFault;
pub use sim::{SimDisk, SimOp};
pub use unsynced::UnsyncedDisk;
pub(crate) use witness::Witness;

/// A file system. Paths are absolute or relative to the working directory.
pub trait Disk: Send + Sync + std::fmt::Debug + 'static {
    /// Creates `dir` and any missing parents. Durable once the parents are synced.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// The names of the files and directories in `dir`, sorted; empty if `dir` is missing.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Like [`Self::try_exists`], but returns false after an error. Base no decision on it.
    fn exists(&self, path: &Path) -> bool;
    /// Returns whether a file or directory exists at `path`, or an error if that is unknown.
    #[expect(clippy::disallowed_methods, reason = "the listing confirms a negative result")]
    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        if self.exists(path) {
            return Ok(true);
        }
        let (Some(dir), Some(name)) = (path.parent(), path.file_name()) else { return Ok(false) };
        Ok(self.list(dir)?.iter().any(|listed| name == listed.as_str()))
    }
    /// Creates an empty file, or fails if it exists. `mapped_len` is the length of its memory
    /// mapping, and so its maximum size. If that is 0, the file is not mapped and reads copy the
    /// data.
    fn create(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and writing. `mapped_len` is as in `create`. If a file is
    /// open more than once, sync each write through the handle that made it.
    fn open(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>>;
    /// Renames a file, replacing `to`. Durable once the directory is synced. To keep using the
    /// file, reopen it under its new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. Slices of it that readers hold stay valid.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Like [`Self::remove_file`], but may free the space later, so as not to delay syncs.
    #[doc(hidden)]
    fn remove_file_lazily(&self, path: &Path) -> io::Result<()> {
        self.remove_file(path)
    }
    /// Removes a directory and everything in it.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Makes the directory entries of `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Makes all files and directory entries below `root` durable in one step. Returns false, and
    /// does nothing, if that is unsupported. The tree must be on one file system.
    fn sync_tree(&self, _root: &Path) -> io::Result<bool> {
        Ok(false)
    }
    /// Returns the type of the file system that holds `dir`, if known.
    fn file_system_name(&self, _dir: &Path) -> Option<&'static str> {
        None
    }
    /// Returns the free bytes of `dir`'s file system if writes to preallocated space can still run
    /// out of space there, or `None` if preallocation is reliable.
    fn free_bytes_if_unreservable(&self, _dir: &Path) -> io::Result<Option<u64>> {
        Ok(None)
    }
    /// Returns the size and free space of `dir`'s file system, if known. For reporting only: base
    /// decisions on [`Self::free_bytes_if_unreservable`].
    fn space(&self, _dir: &Path) -> io::Result<Option<DiskSpace>> {
        Ok(None)
    }
    /// Returns the part of [`DiskSpace::total_bytes`] that is unused, but reserved for root.
    fn reserved_bytes(&self, _dir: &Path) -> io::Result<u64> {
        Ok(0)
    }
    /// Returns whether a journal still refers to `path` or a path below it. Renaming or reusing
    /// such a path must first wait for a sync.
    fn is_path_journaled(&self, _path: &Path) -> bool {
        false
    }
    /// Makes the contents of `files` and the entries of `dirs` durable (a *group sync*). The
    /// default implementation syncs them one by one.
    fn sync_many(&self, files: &[Arc<dyn DiskFile>], dirs: &[PathBuf]) -> io::Result<()> {
        files.iter().try_for_each(|file| file.sync())?;
        dirs.iter().try_for_each(|dir| self.sync_dir(dir))
    }
}

/// The size and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes that this process can still write, excluding blocks reserved for root.
    pub free_bytes: u64,
    /// Total size in bytes.
    pub total_bytes: u64,
}

/// Tracks whether an open file, or a slice read from it, is still referenced.
#[derive(Clone, Debug)]
pub struct InUse(Weak<dyn Any + Send + Sync>);

impl InUse {
    /// Tracks `held` and its clones.
    pub fn new<T: Any + Send + Sync>(held: &Arc<T>) -> Self {
        let held: Arc<dyn Any + Send + Sync> = Arc::<T>::clone(held);
        Self(Arc::downgrade(&held))
    }

    /// Returns whether the file is open or any slice of it is alive. Once false, it stays false.
    pub fn is_held(&self) -> bool {
        self.0.strong_count() > 0
    }
}

/// An open file.
pub trait DiskFile: Send + Sync + std::fmt::Debug {
    /// Length in bytes, allocated space included.
    fn len(&self) -> u64;
    /// True if the length is 0.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// Grows the file to `len` and preallocates the space; never shrinks it. A full disk is thus an
    /// error here, not a later fault on a mapped page. New bytes read as zeroes.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Gives the part of `range` that lies within the file space of its own, and keeps its bytes.
    /// A length proves no allocation: a copy of a file may have holes, or share its blocks.
    fn reallocate(&self, _range: Range<u64>) -> io::Result<()> {
        Ok(())
    }
    /// Writes `parts` consecutively at `offset`. An error may leave a partial write.
    fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()>;
    /// Like `write_at`, but may keep the bytes in memory. Reads and syncs through the same disk
    /// include them, but a killed process loses them unless they were flushed or synced.
    fn write_behind(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        self.write_at(offset, parts)
    }
    /// Passes the bytes that `write_behind` kept in memory to the operating system.
    fn flush_writes(&self) -> io::Result<()> {
        Ok(())
    }
    /// Zero-fills preallocated, unwritten space, because the first write to a block is more
    /// expensive to sync than later ones. This is only a hint and need not be durable.
    fn fill(&self, _offset: u64, _bytes: u64) {}
    /// Reads exactly `len` bytes. Fails, without allocating, if the range extends past the end of
    /// the file.
    ///
    /// For a mapped file the result is a zero-copy slice that keeps the mapping alive. The caller
    /// must not write to the range while the slice lives.
    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes>;
    /// Like `read` of `len_max` bytes, but may stop after `len_min` if the rest is stored elsewhere.
    fn read_at_least(&self, offset: u64, _len_min: usize, len_max: usize) -> io::Result<Bytes> {
        self.read(offset, len_max)
    }
    /// Returns the first position at or after `offset` that may have been written, like
    /// `SEEK_DATA`, or `None` if there is none. The skipped bytes read as zeroes.
    fn written_from(&self, offset: u64) -> io::Result<Option<u64>> {
        Ok((offset < self.len()).then_some(offset))
    }
    /// Returns a tracker of references to this file and its slices, or `None` if unsupported. Only
    /// unreferenced files are ever overwritten.
    fn lease(&self) -> Option<InUse> {
        None
    }
    /// Returns whether the file may have a second name, or be open other than through this handle,
    /// as during an operator's backup. Such a file must not be overwritten.
    #[doc(hidden)]
    fn is_shared(&self) -> bool {
        false
    }
    /// Starts writeback of a range without waiting for it; 0 `bytes` means up to the end of the
    /// file. This is only a hint.
    fn start_sync(&self, _offset: u64, _bytes: u64) {}
    /// Makes the bytes written so far durable.
    fn sync(&self) -> io::Result<()>;
    /// Returns the ID of the file's file system, if known.
    fn file_system(&self) -> Option<u64> {
        None
    }
    /// Returns the file's unsynced writes, if the disk tracks them.
    fn unsynced(&self) -> Option<&Unsynced> {
        None
    }
}

/// Opens a file without mapping it, and creates it if it is missing.
pub(crate) fn open_or_create(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Arc<dyn DiskFile>, StorageError> {
    if disk.try_exists(path).io_context("look up", path)? {
        disk.open(path, 0).io_context("open", path)
    } else {
        disk.create(path, 0).io_context("create", path)
    }
}

/// Fails unless `offset..offset + len` lies within `file_len`; returns the end of the range.
fn check_range(offset: u64, len: usize, file_len: u64) -> io::Result<u64> {
    let end = u64::try_from(len).ok().and_then(|len| offset.checked_add(len));
    match end {
        Some(end) if end <= file_len => Ok(end),
        _ => Err(io::Error::new(
            io::ErrorKind::UnexpectedEof,
            format!("{len} bytes at {offset} extend past the end of the file at {file_len}"),
        )),
    }
}
