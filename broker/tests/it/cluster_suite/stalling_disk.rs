//! A disk whose syncs can be made to hang.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_storage::{Disk, DiskFile, RealDisk};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Real files, whose syncs wait while a [`Stall`] exists.
#[derive(Debug, Default)]
pub(super) struct StallingDisk {
    files: RealDisk,
    is_stalled: Arc<AtomicBool>,
}

#[derive(Debug)]
struct StallingFile {
    file: Arc<dyn DiskFile>,
    is_stalled: Arc<AtomicBool>,
}

/// Ends the stall when it is dropped, so that a failed test can stop its broker.
pub(super) struct Stall<'a>(&'a AtomicBool);

impl Drop for Stall<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

impl StallingDisk {
    pub(super) fn stall(&self) -> Stall<'_> {
        self.is_stalled.store(true, Ordering::SeqCst);
        Stall(&self.is_stalled)
    }

    fn wrap(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(StallingFile { file, is_stalled: Arc::clone(&self.is_stalled) })
    }
}

impl Disk for StallingDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.files.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.files.list(dir)
    }

    fn exists(&self, path: &Path) -> bool {
        self.try_exists(path).unwrap_or(false)
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        self.files.try_exists(path)
    }

    fn create(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(self.files.create(path, mapped_len)?))
    }

    fn open(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(self.files.open(path, mapped_len)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.files.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.files.remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.files.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.files.sync_dir(dir)
    }
}

impl DiskFile for StallingFile {
    fn len(&self) -> u64 {
        self.file.len()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }

    fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        self.file.write_at(offset, parts)
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.file.read(offset, len)
    }

    fn sync(&self) -> io::Result<()> {
        while self.is_stalled.load(Ordering::SeqCst) {
            std::thread::sleep(POLL_INTERVAL);
        }
        self.file.sync()
    }
}
