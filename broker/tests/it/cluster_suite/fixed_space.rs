//! A disk whose reported space does not depend on the machine, for tests of placement.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_storage::{Disk, DiskFile, DiskSpace, RealDisk, UnsyncedDisk};

/// Real files on a file system that always reports the same space. It skips syncs, because every
/// new replica takes several.
#[derive(Debug)]
pub(super) struct FixedSpaceDisk {
    files: UnsyncedDisk,
    space: DiskSpace,
}

impl FixedSpaceDisk {
    pub(super) fn new(space: DiskSpace) -> Self {
        Self { files: UnsyncedDisk::new(Arc::new(RealDisk::new())), space }
    }
}

impl Disk for FixedSpaceDisk {
    fn space(&self, _dir: &Path) -> io::Result<Option<DiskSpace>> {
        Ok(Some(self.space))
    }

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
        self.files.create(path, mapped_len)
    }

    fn open(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.files.open(path, mapped_len)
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
