//! Real files without fsync.
//!
//! Writes survive a restart or kill of the broker, because they are in the page cache. They would
//! not survive a power loss, which tests do not need.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{Disk, DiskFile, DiskSpace, InUse, RealDisk};

/// A [`RealDisk`] whose syncs are no-ops.
#[derive(Debug, Default)]
pub(crate) struct NoSyncDisk {
    real: RealDisk,
}

#[derive(Debug)]
struct NoSyncFile {
    real: Arc<dyn DiskFile>,
}

fn without_sync(real: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
    Arc::new(NoSyncFile { real })
}

impl Disk for NoSyncDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.real.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.real.list(dir)
    }

    fn exists(&self, path: &Path) -> bool {
        self.try_exists(path).unwrap_or(false)
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        self.real.try_exists(path)
    }

    fn create(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.real.create(path, mapped_len).map(without_sync)
    }

    fn open(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.real.open(path, mapped_len).map(without_sync)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.real.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.real.remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.real.remove_dir_all(dir)
    }

    fn space(&self, dir: &Path) -> io::Result<Option<DiskSpace>> {
        self.real.space(dir)
    }

    fn reserved_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.real.reserved_bytes(dir)
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_tree(&self, _root: &Path) -> io::Result<bool> {
        Ok(true)
    }

    fn sync_many(&self, _files: &[Arc<dyn DiskFile>], _dirs: &[PathBuf]) -> io::Result<()> {
        Ok(())
    }
}

impl DiskFile for NoSyncFile {
    fn len(&self) -> u64 {
        self.real.len()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.real.allocate(len)
    }

    fn reallocate(&self, range: Range<u64>) -> io::Result<()> {
        self.real.reallocate(range)
    }

    fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        self.real.write_at(offset, parts)
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.real.read(offset, len)
    }

    fn written_from(&self, offset: u64) -> io::Result<Option<u64>> {
        self.real.written_from(offset)
    }

    fn lease(&self) -> Option<InUse> {
        self.real.lease()
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn file_system(&self) -> Option<u64> {
        self.real.file_system()
    }
}
