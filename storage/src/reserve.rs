//! Disk space held back for writes that must succeed when the disk is full.
//!
//! The reserve is a fixed-size file without data. It is removed when the space is needed and
//! recreated when space is available. The caller decides what may use the space.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::disk::Disk;
use crate::error::{IoContext, StorageError};

const FILE_NAME: &str = "reserve";
/// The free space (one segment) required on top of the reserve if preallocation is unreliable.
const HEADROOM_BYTES: u64 = 64 << 20;

/// A node's reserve of disk space, shared by all writers.
#[derive(Debug)]
pub struct DiskReserve {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    bytes: u64,
    /// Whether free space is polled, because a file cannot reserve space on this file system.
    polls_free_space: bool,
    /// Bytes drawn since the reserve was last full.
    drawn: Mutex<u64>,
    /// Changes only under the lock of `drawn`. Every append reads it.
    is_intact: AtomicBool,
    release_calls: AtomicU64,
    /// The number of running calls to [`Self::lend`].
    loans: AtomicU64,
}

impl DiskReserve {
    /// Opens a reserve of `bytes` (0 for none) in `dir`, which must exist. If the disk is already
    /// full, the reserve starts empty.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, bytes: u64) -> Result<Self, StorageError> {
        let (drawn, is_intact) = (Mutex::new(0), AtomicBool::new(bytes == 0));
        let polls_free_space = bytes > 0
            && disk
                .free_bytes_if_unreservable(dir)
                .io_context("check the free space in", dir)?
                .is_some();
        let (path, release_calls) = (dir.join(FILE_NAME), AtomicU64::new(0));
        let loans = AtomicU64::new(0);
        let reserve =
            Self { disk, path, bytes, polls_free_space, drawn, is_intact, release_calls, loans };
        match reserve.refill() {
            Err(error) if !error.is_disk_full() => Err(error),
            _ => Ok(reserve),
        }
    }

    /// Returns whether [`Self::refill`] must be called periodically even while the reserve is
    /// intact.
    pub fn polls_free_space(&self) -> bool {
        self.polls_free_space
    }

    /// Returns whether the reserve is intact: false from its release until it is refilled.
    pub fn is_intact(&self) -> bool {
        self.is_intact.load(Ordering::Acquire)
    }

    /// Charges `bytes` of non-urgent writes to the reserve, and returns whether they are allowed.
    /// Such writes may use half of the reserve between refills.
    pub fn draw(&self, bytes: u64) -> bool {
        let mut drawn = self.drawn.lock();
        let fits = drawn.saturating_add(bytes) <= self.bytes / 2;
        if fits {
            *drawn += bytes;
        }
        fits
    }

    /// Returns the number of calls to [`Self::release`], which writers make when the disk is full.
    pub fn requests(&self) -> u64 {
        self.release_calls.load(Ordering::Relaxed)
    }

    /// Frees the reserved space. Returns false if there was none to free.
    pub fn release(&self) -> bool {
        self.release_calls.fetch_add(1, Ordering::Relaxed);
        self.free()
    }

    /// Frees the reserved space for `work`, which needs space in order to free more.
    /// [`Self::refill`] does not take it back until `work` returns.
    pub fn lend<T>(&self, work: impl FnOnce() -> T) -> T {
        self.loans.fetch_add(1, Ordering::Relaxed);
        self.free();
        let outcome = work();
        self.loans.fetch_sub(1, Ordering::Relaxed);
        outcome
    }

    fn free(&self) -> bool {
        let _guard = self.drawn.lock();
        if !self.is_intact() || self.bytes == 0 {
            return false;
        }
        // A file that cannot be removed is useless as a reserve, so mark it empty either way.
        self.is_intact.store(false, Ordering::Release);
        self.polls_free_space || self.disk.remove_file(&self.path).is_ok()
    }

    /// Reserves the space again after a release. Fails with a disk-full error while there is not
    /// enough.
    pub fn refill(&self) -> Result<(), StorageError> {
        let mut drawn = self.drawn.lock();
        if self.polls_free_space {
            let dir = self.path.parent().unwrap_or(&self.path);
            let free = self
                .disk
                .free_bytes_if_unreservable(dir)
                .io_context("check the free space in", dir)?;
            self.is_intact.store(
                free.is_none_or(|free| free >= self.bytes.saturating_add(HEADROOM_BYTES)),
                Ordering::Release,
            );
            if !self.is_intact() {
                let full: io::Result<()> = Err(io::ErrorKind::StorageFull.into());
                return full.io_context("find free space in", dir);
            }
            *drawn = 0;
            return Ok(());
        }
        if self.is_intact() {
            return Ok(());
        }
        if self.loans.load(Ordering::Relaxed) > 0 {
            let lent: io::Result<()> = Err(io::ErrorKind::StorageFull.into());
            return lent.io_context("allocate space in", &self.path);
        }
        if self.disk.try_exists(&self.path).io_context("look up", &self.path)? {
            let file = self.disk.open(&self.path, 0).io_context("open", &self.path)?;
            // The file of a copied directory has the right length, but may own no space.
            if file.len() == self.bytes && file.reallocate(0..self.bytes).is_ok() {
                *drawn = 0;
                self.is_intact.store(true, Ordering::Release);
                return Ok(());
            }
            drop(file);
            self.disk.remove_file(&self.path).io_context("remove", &self.path)?;
        }
        let file = self.disk.create(&self.path, 0).io_context("create", &self.path)?;
        if let Err(error) = file.allocate(self.bytes) {
            drop(file);
            let _ = self.disk.remove_file(&self.path);
            return Err(error).io_context("allocate space in", &self.path);
        }
        *drawn = 0;
        self.is_intact.store(true, Ordering::Release);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimDisk;

    #[test]
    fn reserve_frees_space_on_a_full_disk_and_refills_later() {
        let disk = SimDisk::new(1);
        let dir = Path::new("data");
        disk.create_dir_all(dir).unwrap();
        disk.set_capacity(Some(3_000));
        let reserve = DiskReserve::open(Arc::new(disk.clone()), dir, 1_000).unwrap();
        assert!(reserve.is_intact());
        let file = disk.create(&dir.join("data"), 0).unwrap();
        file.allocate(2_000).unwrap();
        file.allocate(2_500).unwrap_err();
        assert!(reserve.release() && !reserve.release());
        file.allocate(2_500).unwrap();
        assert!(reserve.refill().unwrap_err().is_disk_full() && !reserve.is_intact());
        // Reopening on the full disk succeeds with an empty reserve.
        let reserve = DiskReserve::open(Arc::new(disk.clone()), dir, 1_000).unwrap();
        assert!(!reserve.is_intact() && !reserve.release());
        disk.set_capacity(Some(5_000));
        reserve.refill().unwrap();
        assert!(reserve.is_intact());
        assert_eq!(disk.used_bytes(), 3_500);
    }

    #[test]
    fn reserve_follows_free_space_where_preallocation_is_unreliable() {
        let disk = SimDisk::new(1);
        let dir = Path::new("data");
        disk.create_dir_all(dir).unwrap();
        disk.set_reliable_preallocation(false);
        disk.set_capacity(Some(HEADROOM_BYTES + 3_000));
        let reserve = DiskReserve::open(Arc::new(disk.clone()), dir, 1_000).unwrap();
        assert!(reserve.is_intact() && reserve.polls_free_space());
        let file = disk.create(&dir.join("data"), 0).unwrap();
        file.write_at(0, &[&[1; 2_000]]).unwrap();
        reserve.refill().unwrap();
        // Overwriting uses new space.
        file.write_at(0, &[&[2; 2_000]]).unwrap();
        assert!(reserve.refill().unwrap_err().is_disk_full() && !reserve.is_intact());
        disk.set_capacity(None);
        reserve.refill().unwrap();
        assert!(reserve.is_intact());
    }

    #[test]
    fn sparse_copy_of_a_reserve_is_allocated_or_reported_as_empty() {
        for (capacity, used_bytes) in [(1 << 20, 1 << 20), (1 << 19, 0)] {
            let (disk, dir) = (SimDisk::new(1), Path::new("data"));
            disk.create_dir_all(dir).unwrap();
            DiskReserve::open(Arc::new(disk.clone()), dir, 1 << 20).unwrap();
            disk.make_sparse();
            disk.set_capacity(Some(capacity));
            let reserve = DiskReserve::open(Arc::new(disk.clone()), dir, 1 << 20).unwrap();
            assert_eq!((reserve.is_intact(), disk.used_bytes()), (used_bytes > 0, used_bytes));
        }
    }

    #[test]
    fn lent_reserve_is_not_refilled() {
        let disk = SimDisk::new(1);
        disk.create_dir_all(Path::new("data")).unwrap();
        let reserve = DiskReserve::open(Arc::new(disk.clone()), Path::new("data"), 1_000).unwrap();
        assert!(reserve.lend(|| reserve.refill()).unwrap_err().is_disk_full());
        assert!(!reserve.is_intact());
        reserve.refill().unwrap();
        assert_eq!((reserve.is_intact(), reserve.requests()), (true, 0));
    }

    #[test]
    fn zero_size_reserve_is_always_intact_and_frees_nothing() {
        let disk = SimDisk::new(1);
        disk.create_dir_all(Path::new("data")).unwrap();
        let reserve = DiskReserve::open(Arc::new(disk), Path::new("data"), 0).unwrap();
        assert!(reserve.is_intact() && !reserve.release());
    }
}
