//! Frees the space of removed files gradually, so that syncs do not queue behind it.
//!
//! A file system that discards freed blocks keeps the disk busy for tens of milliseconds per
//! segment. The reclaimer therefore keeps a large file open while its name is removed, and then
//! truncates it in steps. Closing a file frees the rest at once, which is the fallback whenever
//! pacing is unsafe or falls behind.

use std::collections::VecDeque;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_platform::process::{open_files_max, time_since_boot};
use highwater_platform::{free_reserved_and_total_bytes, platform};
use parking_lot::Mutex;

use crate::mapping::MappedFiles;

/// The space that one truncation frees.
const STEP_BYTES: u64 = 1 << 20;
/// The pause after a step, as a multiple of the time that the step took.
const PAUSE_PER_STEP: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_millis(20);
/// How long to wait for a file's other users, such as a reader that still holds a slice of it.
const SHARED_WAIT_MAX: Duration = Duration::from_secs(1);
/// Space is withheld only while at least this much is free, and at least as much as is withheld.
const FREE_BYTES_MIN: u64 = 2 << 30;
const WITHHELD_BYTES_MAX: u64 = 16 << 30;
/// The queue uses at most one in this many of the process's descriptors.
const DESCRIPTOR_DIVISOR: u64 = 64;

/// The removed files whose space is not free yet. Its thread runs only while there are any.
#[derive(Debug, Default)]
pub(super) struct Reclaimer {
    queue: Mutex<Queue>,
    /// Set once a removed file has kept a name. NFS and FUSE rename an open file instead of removing
    /// it, which would keep its directory from being removed.
    hides_open_files: AtomicBool,
    pub(super) mapped_files: Arc<MappedFiles>,
}

#[derive(Debug, Default)]
struct Queue {
    files: VecDeque<RemovedFile>,
    /// The total length of `files`.
    bytes: u64,
    has_thread: bool,
}

#[derive(Debug)]
struct RemovedFile {
    file: File,
    len: u64,
    removed_at: Duration,
}

/// The result of an attempt to free a part of a file.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Truncated,
    /// Another descriptor or a mapping still refers to the file.
    InUse,
    /// The file is empty, or must keep its contents.
    Finished,
}

impl Reclaimer {
    /// Removes a file's name now, and frees its space in the background.
    pub(super) fn remove(self: &Arc<Self>, path: &Path) -> io::Result<()> {
        // A hard link may be an operator's copy of the data directory.
        let is_worthwhile =
            |it: Metadata| it.is_file() && it.len() >= STEP_BYTES && it.nlink() == 1;
        let is_paced = !self.hides_open_files.load(Ordering::Relaxed)
            && fs::symlink_metadata(path).is_ok_and(is_worthwhile);
        let file = is_paced.then(|| OpenOptions::new().write(true).open(path));
        fs::remove_file(path)?;
        let Some(Ok(file)) = file else { return Ok(()) };
        match file.metadata() {
            Ok(metadata) if metadata.nlink() == 0 => {
                self.push(RemovedFile { file, len: metadata.len(), removed_at: time_since_boot() });
            }
            _ => self.hides_open_files.store(true, Ordering::Relaxed),
        }
        Ok(())
    }

    /// Queues a file, or closes it if the queue is full.
    fn push(self: &Arc<Self>, removed: RemovedFile) {
        let files_max = open_files_max().map_or(u64::MAX, |files| files / DESCRIPTOR_DIVISOR);
        let free_bytes = removed.free_bytes();
        let mut queue = self.queue.lock();
        if queue.files.len() as u64 >= files_max
            || !may_withhold(queue.bytes + removed.len, free_bytes)
        {
            return;
        }
        if !queue.has_thread {
            let reclaimer = Arc::clone(self);
            let thread = std::thread::Builder::new().name("reclaim".to_owned());
            queue.has_thread = thread.spawn(move || reclaimer.run()).is_ok();
        }
        if queue.has_thread {
            queue.bytes += removed.len;
            queue.files.push_back(removed);
        }
    }

    fn run(&self) {
        while let Some((mut removed, withheld_bytes)) = self.pop() {
            while may_withhold(withheld_bytes, removed.free_bytes()) {
                let started = time_since_boot();
                let pause = match removed.step(started, &self.mapped_files) {
                    Step::Truncated => time_since_boot().saturating_sub(started) * PAUSE_PER_STEP,
                    Step::InUse => PAUSE_MAX,
                    Step::Finished => break,
                };
                std::thread::sleep(pause.min(PAUSE_MAX));
            }
        }
    }

    /// Returns the next file, and the bytes that it and the queue withhold. After `None`, the thread
    /// must exit.
    fn pop(&self) -> Option<(RemovedFile, u64)> {
        let mut queue = self.queue.lock();
        let (removed, withheld_bytes) = (queue.files.pop_front(), queue.bytes);
        queue.bytes -= removed.as_ref().map_or(0, |removed| removed.len);
        queue.has_thread = removed.is_some();
        removed.map(|removed| (removed, withheld_bytes))
    }
}

fn may_withhold(bytes: u64, free_bytes: u64) -> bool {
    free_bytes >= FREE_BYTES_MIN && bytes <= free_bytes.min(WITHHELD_BYTES_MAX)
}

impl RemovedFile {
    /// Returns the free space of the file's disk. Unknown space counts as a full disk.
    fn free_bytes(&self) -> u64 {
        free_reserved_and_total_bytes(&self.file).map_or(0, |[free_bytes, ..]| free_bytes)
    }

    fn step(&mut self, now: Duration, mapped_files: &MappedFiles) -> Step {
        // A hard link may be an operator's copy of the data directory.
        let nameless = self.file.metadata().ok().filter(|metadata| metadata.nlink() == 0);
        let Some(metadata) = nameless.filter(|_| self.len > 0) else { return Step::Finished };
        let len = self.len.saturating_sub(STEP_BYTES);
        let truncated = if mapped_files.contains(&metadata) {
            Ok(false)
        } else {
            // The lease protects other programs, such as a backup tool.
            platform().run_as_sole_user(&self.file, &|| self.file.set_len(len))
        };
        match truncated {
            Ok(true) => {
                self.len = len;
                Step::Truncated
            }
            Ok(false) if now < self.removed_at + SHARED_WAIT_MAX => Step::InUse,
            Ok(false) | Err(_) => Step::Finished,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::mapping::Mapping;

    const LEN: u64 = 2 * STEP_BYTES + 1;

    /// Creates a file, calls `before_removal` with its path, and removes it.
    fn removed<T>(dir: &Path, before_removal: impl FnOnce(&Path) -> T) -> (RemovedFile, T) {
        let path = dir.join("segment");
        let file = File::create(&path).unwrap();
        file.set_len(LEN).unwrap();
        let other = before_removal(&path);
        fs::remove_file(&path).unwrap();
        (RemovedFile { file, len: LEN, removed_at: Duration::ZERO }, other)
    }

    /// Maps a file and closes it, as the log does while a reader still holds a slice.
    fn map(path: &Path, mapped: &Arc<MappedFiles>) -> bytes::Bytes {
        let file = File::open(path).unwrap();
        Mapping::new(&file, &file.metadata().unwrap(), 1, mapped).unwrap().slice(0, 1)
    }

    #[test]
    fn file_is_truncated_only_after_its_last_mapping_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let mapped = Arc::default();
        let (mut removed, [slice, other]) =
            removed(dir.path(), |path| [map(path, &mapped), map(path, &mapped)]);
        drop(other);
        assert!(mapped.contains(&removed.file.metadata().unwrap()));
        assert_eq!(removed.step(Duration::ZERO, &mapped), Step::InUse);
        assert_eq!(removed.step(SHARED_WAIT_MAX, &mapped), Step::Finished);
        assert_eq!(slice, [0][..]);
        drop(slice);
        assert!(!mapped.contains(&removed.file.metadata().unwrap()));
        let lengths = std::iter::from_fn(|| {
            let is_truncated = removed.step(SHARED_WAIT_MAX, &mapped) == Step::Truncated;
            is_truncated.then(|| removed.file.metadata().unwrap().len())
        });
        let lengths = Vec::from_iter(lengths);
        let has_leases = platform().run_as_sole_user(&removed.file, &|| Ok(())).is_ok();
        let expected: &[u64] = if has_leases { &[STEP_BYTES + 1, 1, 0] } else { &[] };
        assert_eq!(lengths, expected);
    }

    #[test]
    #[ignore = "needs permission to mount overlayfs"]
    fn mapped_file_on_overlayfs_keeps_its_contents() {
        let dir = tempfile::tempdir().unwrap();
        let run = |script: &str| {
            let status = Command::new("sh").args(["-ec", script]).current_dir(&dir).status();
            assert!(status.unwrap().success(), "{script}");
        };
        // The tmpfs, because the temporary directory may itself be on overlayfs.
        run("mkdir layers merged; mount -t tmpfs tmpfs layers; cd layers; mkdir lower upper work
             mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work ../merged");
        let mapped = Arc::default();
        let (mut removed, _slice) = removed(&dir.path().join("merged"), |path| map(path, &mapped));
        run("umount --lazy merged layers");
        assert!(mapped.contains(&removed.file.metadata().unwrap()));
        assert_eq!(removed.step(SHARED_WAIT_MAX, &mapped), Step::Finished);
        assert_eq!(removed.file.metadata().unwrap().len(), LEN);
    }

    #[test]
    fn file_that_another_program_reads_or_has_linked_keeps_its_contents() {
        let dir = tempfile::tempdir().unwrap();
        let (mut open, reader) = removed(dir.path(), |path| File::open(path).unwrap());
        assert_ne!(open.step(Duration::ZERO, &MappedFiles::default()), Step::Truncated);
        assert_eq!(reader.metadata().unwrap().len(), LEN);
        let copy = dir.path().join("copy");
        let (mut linked, ()) = removed(dir.path(), |path| fs::hard_link(path, &copy).unwrap());
        assert_eq!(linked.step(Duration::ZERO, &MappedFiles::default()), Step::Finished);
        assert_eq!(fs::metadata(&copy).unwrap().len(), LEN);
    }

    #[test]
    fn target_of_a_symbolic_link_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (target, link) = (dir.path().join("target"), dir.path().join("link"));
        File::create(&target).unwrap().set_len(LEN).unwrap();
        std::os::unix::fs::symlink(&target, &link).unwrap();
        let reclaimer = Arc::<Reclaimer>::default();
        reclaimer.remove(&link).unwrap();
        assert!(!reclaimer.queue.lock().has_thread);
        assert_eq!(fs::metadata(&target).unwrap().len(), LEN);
        assert_eq!(reclaimer.remove(&link).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn thread_exits_once_the_queue_is_empty() {
        let dir = tempfile::tempdir().unwrap();
        let files = [(); 2].map(|()| removed(dir.path(), |_| ()).0).into();
        let queue = Mutex::new(Queue { files, bytes: 2 * LEN, has_thread: true });
        let reclaimer = Reclaimer { queue, ..Reclaimer::default() };
        reclaimer.run();
        let queue = reclaimer.queue.lock();
        assert_eq!((queue.files.len(), queue.bytes, queue.has_thread), (0, 0, false));
    }

    #[test]
    fn space_is_not_withheld_from_a_disk_that_is_filling_up() {
        assert!(may_withhold(1 << 30, FREE_BYTES_MIN));
        assert!(!may_withhold(1, FREE_BYTES_MIN - 1));
        assert!(!may_withhold(FREE_BYTES_MIN + 1, FREE_BYTES_MIN));
        assert!(!may_withhold(WITHHELD_BYTES_MAX + 1, u64::MAX));
    }
}
