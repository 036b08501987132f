//! The real file system: writes with `pwritev`, and reads through a mapping.
//!
//! A file is never shortened while it has a name or a reader.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::{Range, RangeInclusive};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_platform::private;
use highwater_platform::{
    FileSystem, free_reserved_and_total_bytes, platform, sync_all, sync_data, write_zeroes,
};
use parking_lot::Mutex;

use super::group_commit::GroupCommit;
use super::reclaimer::Reclaimer;
use super::{Disk, DiskFile, DiskSpace, InUse, check_range};
use crate::error::is_out_of_descriptors;
use crate::mapping::{MappedFiles, Mapping};

/// The maximum number of slices in one `pwritev`.
const IO_SLICES_MAX: usize = 1024;

/// The minimum number of files for which one `syncfs` is cheaper than an fsync per file
/// (docs/adr/0001-group-sync-and-appends.md). `syncfs` also waits for unrelated writes to the file
/// system, so it does not pay off for fewer.
const SYNCFS_FILES_MIN: usize = 8;

/// The numbers of files for which a group sync first starts the writeback of all, so that the disk
/// writes them in parallel. For more, that costs too much CPU time beside `syncfs`.
const PARALLEL_WRITEBACK_FILES: RangeInclusive<usize> = 2..=32;

/// Interval between attempts to open a directory while no descriptor is free.
const DESCRIPTOR_RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The machine's file systems. Clones share their per-file-system state.
#[derive(Clone, Debug)]
pub struct RealDisk {
    anchors: Arc<Mutex<Vec<Arc<SyncfsAnchor>>>>,
    reclaimer: Arc<Reclaimer>,
}

/// A descriptor for `syncfs`, opened before this disk's first write to the file system. `syncfs`
/// reports only errors that occurred after its descriptor was opened.
#[derive(Debug)]
struct SyncfsAnchor {
    device: u64,
    dir: File,
    /// A descriptor that is closed to make room for a directory that must be synced.
    spare: Mutex<Option<File>>,
    kind: FileSystem,
    /// One `syncfs` serves all threads that wait for it.
    group: GroupCommit<(), ()>,
    sync_latch: SyncLatch,
}

impl SyncfsAnchor {
    fn supports_syncfs(&self) -> bool {
        self.kind.syncfs.as_ref().is_some_and(|syncfs| syncfs.prepare(&self.dir))
    }

    /// Makes everything on the file system durable.
    fn sync(&self) -> io::Result<()> {
        let syncfs = self.kind.syncfs.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        self.group.run((), |_| self.sync_latch.run(|| syncfs.run(&self.dir)))
    }

    /// Syncs `dir` although the process has no free descriptor. The caller cannot tell an error
    /// from a failed sync, so this waits for a descriptor if another thread takes the spare.
    fn sync_dir_without_descriptor(&self, dir: &Path) -> io::Result<()> {
        if self.supports_syncfs() {
            return self.sync();
        }
        let mut spare = self.spare.lock();
        *spare = None;
        loop {
            match open_dir(dir) {
                Err(error) if is_out_of_descriptors(&error) => {
                    std::thread::sleep(DESCRIPTOR_RETRY_INTERVAL);
                }
                opened => return sync_all(spare.insert(opened?)),
            }
        }
    }

    fn space(&self) -> io::Result<DiskSpace> {
        let [free_bytes, _, total_bytes] = free_reserved_and_total_bytes(&self.dir)?;
        Ok(DiskSpace { free_bytes, total_bytes })
    }
}

/// Serializes the syncs of one descriptor and makes a failure permanent.
///
/// The kernel reports a write error once per descriptor, so a concurrent or later sync would
/// falsely succeed.
#[derive(Debug, Default)]
struct SyncLatch(Mutex<bool>);

impl SyncLatch {
    fn run(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut has_failed = self.0.lock();
        if *has_failed {
            return Err(io::Error::other("an earlier sync of this descriptor failed"));
        }
        let outcome = sync();
        *has_failed = outcome.is_err();
        outcome
    }
}

impl RealDisk {
    /// Creates a handle to the machine's file systems.
    pub fn new() -> Self {
        Self { anchors: Arc::default(), reclaimer: Arc::default() }
    }

    fn file(&self, file: File, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let metadata = file.metadata()?;
        let anchor = self.anchor(metadata.dev(), path.parent().unwrap_or(path))?;
        let (len, mapped_files) = (metadata.len(), Arc::clone(&self.reclaimer.mapped_files));
        let mapping = if mapped_len == 0 {
            None
        } else {
            let mapped_len = usize::try_from(mapped_len.max(len)).map_err(io::Error::other)?;
            Some(Mapping::new(&file, &metadata, mapped_len, &mapped_files)?)
        };
        let (len, sync_latch) = (AtomicU64::new(len), SyncLatch::default());
        Ok(Arc::new(RealFile { file, mapping, mapped_files, len, anchor, sync_latch }))
    }

    fn anchor(&self, device: u64, dir: &Path) -> io::Result<Arc<SyncfsAnchor>> {
        let mut anchors = self.anchors.lock();
        if let Some(anchor) = anchors.iter().find(|anchor| anchor.device == device) {
            return Ok(Arc::clone(anchor));
        }
        let dir = open_dir(dir)?;
        let kind = platform().file_system(&dir)?;
        let (group, sync_latch) = Default::default();
        let spare = Mutex::new(Some(dir.try_clone()?));
        let anchor = Arc::new(SyncfsAnchor { device, dir, spare, kind, group, sync_latch });
        anchors.push(Arc::clone(&anchor));
        Ok(anchor)
    }

    /// Needs no descriptor once a file of that file system has been opened.
    fn anchor_for_dir(&self, dir: &Path) -> io::Result<Arc<SyncfsAnchor>> {
        self.anchor(fs::metadata(or_working_dir(dir))?.dev(), dir)
    }

    /// Returns the file systems of `files` and `dirs` if all of them support `syncfs`.
    fn syncfs_targets(
        &self,
        files: &[Arc<dyn DiskFile>],
        dirs: &[PathBuf],
    ) -> io::Result<Option<Vec<Arc<SyncfsAnchor>>>> {
        let mut syncfs_targets: Vec<Arc<SyncfsAnchor>> = Vec::new();
        for device in files.iter().map(|file| file.file_system()) {
            if syncfs_targets.iter().any(|known| Some(known.device) == device) {
                continue;
            }
            let anchors = self.anchors.lock();
            let Some(anchor) = anchors.iter().find(|anchor| Some(anchor.device) == device) else {
                return Ok(None);
            };
            syncfs_targets.push(Arc::clone(anchor));
        }
        for dir in dirs {
            let anchor = self.anchor_for_dir(dir)?;
            if !syncfs_targets.iter().any(|known| known.device == anchor.device) {
                syncfs_targets.push(anchor);
            }
        }
        let all_support_syncfs = syncfs_targets.iter().all(|anchor| anchor.supports_syncfs());
        Ok(all_support_syncfs.then_some(syncfs_targets))
    }
}

fn open_dir(dir: &Path) -> io::Result<File> {
    File::open(or_working_dir(dir))
}

/// Replaces the empty path with the working directory.
fn or_working_dir(dir: &Path) -> &Path {
    if dir.is_empty() { Path::new(".") } else { dir }
}

impl Default for RealDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl Disk for RealDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        private::create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(dir) {
            Ok(entries) => entries,
            // A dangling link, as to a volume that is not mounted, is not an empty directory.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && fs::read_link(dir).is_err() =>
            {
                return Ok(Vec::new());
            }
            Err(error) => return Err(error),
        };
        let mut names = Vec::new();
        for entry in entries {
            // Skip names that are not UTF-8: this crate never creates them.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn exists(&self, path: &Path) -> bool {
        self.try_exists(path).unwrap_or(false)
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn create(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let file = private::file_options().read(true).write(true).create_new(true).open(path)?;
        self.file(file, path, mapped_len)
    }

    fn open(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        if mapped_len == 0 {
            // Pages read ahead would stay cached, and be mapped on the first access to the file.
            platform().disable_read_ahead(&file);
        }
        self.file(file, path, mapped_len)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_file_lazily(&self, path: &Path) -> io::Result<()> {
        self.reclaimer.remove(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match open_dir(dir) {
            Err(error) if is_out_of_descriptors(&error) => {
                self.anchor_for_dir(dir)?.sync_dir_without_descriptor(dir)
            }
            opened => sync_all(&opened?),
        }
    }

    fn sync_tree(&self, root: &Path) -> io::Result<bool> {
        let anchor = self.anchor_for_dir(root)?;
        if !anchor.supports_syncfs() {
            return Ok(false);
        }
        anchor.sync().map(|()| true)
    }

    /// Syncs a few files one by one, and many with `syncfs`, which also covers the directories.
    fn sync_many(&self, files: &[Arc<dyn DiskFile>], dirs: &[PathBuf]) -> io::Result<()> {
        if PARALLEL_WRITEBACK_FILES.contains(&files.len()) {
            files.iter().for_each(|file| file.start_sync(0, 0));
        }
        if files.len() + dirs.len() >= SYNCFS_FILES_MIN
            && let Some(syncfs_targets) = self.syncfs_targets(files, dirs)?
        {
            return syncfs_targets.iter().try_for_each(|anchor| anchor.sync());
        }
        files.iter().try_for_each(|file| file.sync())?;
        dirs.iter().try_for_each(|dir| self.sync_dir(dir))
    }

    fn file_system_name(&self, dir: &Path) -> Option<&'static str> {
        Some(self.anchor_for_dir(dir).ok()?.kind.name)
    }

    fn free_bytes_if_unreservable(&self, dir: &Path) -> io::Result<Option<u64>> {
        let anchor = self.anchor_for_dir(dir)?;
        if anchor.kind.reliable_preallocation {
            return Ok(None);
        }
        Ok(Some(anchor.space()?.free_bytes))
    }

    fn space(&self, dir: &Path) -> io::Result<Option<DiskSpace>> {
        self.anchor_for_dir(dir)?.space().map(Some)
    }

    fn reserved_bytes(&self, dir: &Path) -> io::Result<u64> {
        let [_, reserved_bytes, _] = free_reserved_and_total_bytes(&self.anchor_for_dir(dir)?.dir)?;
        Ok(reserved_bytes)
    }
}

/// An open file, optionally mapped.
///
/// Invariant: `len` only grows, and space is allocated for whatever this handle added to it.
#[derive(Debug)]
struct RealFile {
    file: File,
    mapping: Option<Mapping>,
    mapped_files: Arc<MappedFiles>,
    len: AtomicU64,
    anchor: Arc<SyncfsAnchor>,
    sync_latch: SyncLatch,
}

impl DiskFile for RealFile {
    fn len(&self) -> u64 {
        self.len.load(Ordering::Acquire)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let old = self.len();
        if len <= old {
            return Ok(());
        }
        platform().allocate(&self.file, old, len)?;
        self.len.fetch_max(len, Ordering::AcqRel);
        Ok(())
    }

    fn reallocate(&self, range: Range<u64>) -> io::Result<()> {
        let end = range.end.min(self.len());
        if range.start >= end || !self.anchor.kind.reliable_preallocation {
            return Ok(());
        }
        platform().reallocate(&self.file, range.start, end)
    }

    fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        let mut position = offset;
        let mut all: Vec<IoSlice<'_>> =
            parts.iter().filter(|part| !part.is_empty()).map(|part| IoSlice::new(part)).collect();
        let mut slices = &mut all[..];
        while !slices.is_empty() {
            let chunk_len = slices.len().min(IO_SLICES_MAX);
            match rustix::io::pwritev(&self.file, &slices[..chunk_len], position) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    IoSlice::advance_slices(&mut slices, written);
                    position += written as u64;
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.len.fetch_max(position, Ordering::AcqRel);
        Ok(())
    }

    fn fill(&self, offset: u64, bytes: u64) {
        if !self.anchor.kind.reliable_preallocation {
            // Later writes would need new blocks anyway.
            return;
        }
        // The next sync reports any error.
        let _ = write_zeroes(&self.file, offset, offset + bytes);
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        check_range(offset, len, self.len())?;
        if len == 0 {
            return Ok(Bytes::new());
        }
        let Some(mapping) = &self.mapping else {
            let mut bytes = vec![0; len];
            self.file.read_exact_at(&mut bytes, offset)?;
            return Ok(bytes.into());
        };
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        check_range(offset as u64, len, mapping.len() as u64)?;
        Ok(mapping.slice(offset, len))
    }

    fn written_from(&self, offset: u64) -> io::Result<Option<u64>> {
        // Moves the descriptor's position, which nothing else uses.
        platform().next_data(&self.file, offset, self.len())
    }

    fn lease(&self) -> Option<InUse> {
        self.mapping.as_ref().map(Mapping::lease)
    }

    fn is_shared(&self) -> bool {
        self.file.metadata().map_or(true, |it| it.nlink() > 1 || self.mapped_files.contains(&it))
            || !matches!(platform().run_as_sole_user(&self.file, &|| Ok(())), Ok(true))
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_latch.run(|| sync_data(&self.file))
    }

    fn start_sync(&self, offset: u64, bytes: u64) {
        platform().start_writeback(&self.file, offset, bytes);
    }

    fn file_system(&self) -> Option<u64> {
        Some(self.anchor.device)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mapped_file_is_readable_while_growing_and_after_removal() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::new();
        let path = dir.path().join("f");
        let file = disk.create(&path, 1 << 20).unwrap();
        assert!(file.is_empty() && file.read(0, 1).is_err());
        file.allocate(8192).unwrap();
        assert_eq!(file.read(8000, 192).unwrap(), vec![0; 192]);
        assert!(file.read(8000, 193).is_err());
        file.write_at(5000, &[b"ab", b"", b"cd"]).unwrap();
        let held = file.read(5000, 4).unwrap();
        assert_eq!(&held[..], b"abcd");
        file.allocate(1 << 20).unwrap();
        file.allocate(10).unwrap();
        assert_eq!(file.len(), 1 << 20);
        file.write_at((1 << 20) - 1, &[b"z"]).unwrap();
        assert_eq!(&file.read((1 << 20) - 1, 1).unwrap()[..], b"z");
        file.sync().unwrap();
        drop(file);
        disk.remove_file(&path).unwrap();
        assert_eq!(&held[..], b"abcd");
    }

    #[test]
    fn written_from_never_skips_written_data() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::new().create(&dir.path().join("f"), 1 << 20).unwrap();
        file.allocate(1 << 20).unwrap();
        file.write_at(10, &[b"a"]).unwrap();
        file.write_at((512 << 10) + 7, &[b"b"]).unwrap();
        file.sync().unwrap();
        assert_eq!(file.written_from(0).unwrap(), Some(0));
        // The granularity varies by file system, but written data is never skipped.
        let next = file.written_from(64 << 10).unwrap().unwrap();
        assert!((64 << 10..=(512 << 10) + 7).contains(&next), "{next}");
        assert_eq!(file.written_from(1 << 20).unwrap(), None);
        if let Some(rest) = file.written_from(768 << 10).unwrap() {
            assert_eq!(rest, 768 << 10, "a file system without SEEK_DATA");
        }
    }

    #[test]
    fn out_of_range_reads_are_errors() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::new();
        let file = disk.create(&dir.path().join("f"), 4096).unwrap();
        file.allocate(8192).unwrap();
        assert!(file.read(4096, 1).is_err());
        assert!(file.read(u64::MAX, usize::MAX).is_err());
        assert!(file.read(4095, 1).is_ok());
        assert!(disk.create(&dir.path().join("f"), 4096).is_err());
        assert!(disk.open(&dir.path().join("none"), 4096).is_err());
    }

    #[test]
    fn parts_beyond_the_iovec_limit_are_written_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::new().create(&dir.path().join("f"), 0).unwrap();
        let bytes: Vec<u8> = (0..3000_u32).map(|n| n.to_le_bytes()[0]).collect();
        let parts: Vec<&[u8]> = bytes.chunks(1).collect();
        file.write_at(7, &parts).unwrap();
        assert_eq!(file.read(7, 3000).unwrap(), bytes);
    }

    #[test]
    fn listing_is_sorted_and_empty_for_a_missing_directory() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::new();
        assert!(disk.list(&dir.path().join("none")).unwrap().is_empty());
        disk.create_dir_all(&dir.path().join("b/c")).unwrap();
        disk.create(&dir.path().join("a"), 0).unwrap();
        assert_eq!(disk.list(dir.path()).unwrap(), ["a", "b"]);
        disk.rename(&dir.path().join("a"), &dir.path().join("c")).unwrap();
        disk.remove_dir_all(&dir.path().join("b")).unwrap();
        disk.sync_dir(dir.path()).unwrap();
        let exists = |name: &str| disk.try_exists(&dir.path().join(name));
        assert!(exists("c").unwrap() && !exists("b").unwrap());
        std::os::unix::fs::symlink("loop", dir.path().join("loop")).unwrap();
        assert!(exists("loop").is_err(), "a failed lookup is not a missing file");
    }

    #[test]
    #[ignore = "needs a tmpfs at /dev/shm"]
    fn syncfs_is_not_used_where_it_may_hide_errors() {
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let disk = RealDisk::new();
        assert_eq!(disk.file_system_name(dir.path()), Some("tmpfs"));
        assert!(!disk.sync_tree(dir.path()).unwrap());
        let files: Vec<_> = (0..SYNCFS_FILES_MIN)
            .map(|n| disk.create(&dir.path().join(n.to_string()), 0).unwrap())
            .collect();
        assert!(disk.syncfs_targets(&files, &[dir.path().to_owned()]).unwrap().is_none());
        disk.sync_many(&files, &[dir.path().to_owned()]).unwrap();
        assert_eq!(
            disk.free_bytes_if_unreservable(dir.path()).unwrap(),
            None,
            "preallocation is reliable on tmpfs"
        );
    }

    #[test]
    fn concurrent_and_later_syncs_fail_after_a_sync_error() {
        let sync_latch = &SyncLatch::default();
        let (has_failed, failure_seen) = std::sync::mpsc::channel();
        let (resume, resumed) = std::sync::mpsc::channel();
        std::thread::scope(|scope| {
            let first = scope.spawn(move || {
                sync_latch.run(|| {
                    // The kernel has reported the error to this thread only, which is slow to
                    // return it.
                    has_failed.send(()).unwrap();
                    resumed.recv().unwrap();
                    Err(io::ErrorKind::Other.into())
                })
            });
            failure_seen.recv().unwrap();
            assert!(sync_latch.0.is_locked(), "a concurrent sync must wait");
            resume.send(()).unwrap();
            assert!(first.join().unwrap().is_err());
        });
        assert!(sync_latch.run(|| Ok(())).is_err(), "later syncs must fail too");
    }
}
