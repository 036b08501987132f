//! `syncfs`, with the additions that make it as reliable as an `fdatasync` of every file
//! (docs/adr/0001-group-sync-and-appends.md).

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::OnceLock;

use rustix::fs::{Mode, OFlags, StatVfsMountFlags};
use rustix::io::{Errno, retry_on_intr};

use crate::FileSystemSync;

/// A Linux version: major, minor and patch level.
type KernelVersion = (u32, u32, u32);

/// A file system type whose `syncfs` can be relied on. Overlayfs misses errors of the underlying
/// file system, and on most FUSE file systems `syncfs` is a no-op.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SyncfsKind {
    Ext4,
    Xfs,
}

impl SyncfsKind {
    /// Whether [`Syncfs::run`] reports failures on this kernel. `syncfs` returns writeback errors
    /// since 5.8, but those of the journal commit and the cache flush only since 5.17 and 5.15.36.
    fn reports_errors(self, kernel: KernelVersion) -> bool {
        match self {
            Self::Ext4 => kernel >= (5, 17, 0) || ((5, 15, 36)..(5, 16, 0)).contains(&kernel),
            // A failed log write shuts XFS down, which the subsequent `fdatasync` reports.
            Self::Xfs => kernel >= (5, 8, 0),
        }
    }
}

/// Syncs one whole file system.
#[derive(Debug)]
pub(super) struct Syncfs {
    /// Whether `syncfs` can return with writes still in the disk's volatile cache. XFS flushes that
    /// cache only if its log is dirty, and ext4 without a journal writes inodes after its flush.
    needs_flush: bool,
    /// An unnamed file that is never written, so that its `fdatasync` is exactly one cache flush.
    /// A directory would not do: XFS only forces the log for it.
    flush_file: OnceLock<File>,
}

impl Syncfs {
    /// Returns `None` if the kernel is too old. `dir` is any directory on `device`.
    pub(super) fn new(kind: SyncfsKind, device: u64, dir: &File) -> Option<Self> {
        running_kernel().filter(|kernel| kind.reports_errors(*kernel))?;
        let needs_flush = kind == SyncfsKind::Xfs || !has_internal_journal(device);
        let syncfs = Self { needs_flush, flush_file: OnceLock::new() };
        syncfs.prepare(dir);
        Some(syncfs)
    }
}

impl FileSystemSync for Syncfs {
    fn prepare(&self, dir: &File) -> bool {
        if !self.needs_flush || self.flush_file.get().is_some() {
            return true;
        }
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let Ok(file) = rustix::fs::openat(dir, ".", flags, Mode::WUSR) else { return false };
        self.flush_file.get_or_init(|| file.into());
        true
    }

    fn run(&self, dir: &File) -> io::Result<()> {
        assert_eq!(
            self.needs_flush,
            self.flush_file.get().is_some(),
            "`prepare` must succeed first"
        );
        retry_on_intr(|| rustix::fs::syncfs(dir))?;
        match self.flush_file.get() {
            Some(file) => file.sync_data(),
            None => check_not_aborted(dir),
        }
    }
}

/// Fails if ext4 has turned read-only or shut down after an error, because `syncfs` may then
/// succeed without writing anything. Does no disk I/O.
fn check_not_aborted(dir: &File) -> io::Result<()> {
    if rustix::fs::fstatvfs(dir)?.f_flag.contains(StatVfsMountFlags::RDONLY) {
        return Err(Errno::ROFS.into());
    }
    // After a shutdown, looking up any attribute fails with EIO.
    match rustix::fs::fgetxattr(dir, "user.highwater", &mut [0_u8; 0]) {
        Err(Errno::IO) => Err(Errno::IO.into()),
        _ => Ok(()),
    }
}

/// Whether the ext4 on `device` is known to keep a journal on that same device. The kernel lists
/// such a journal as `DEVICE-INODE`.
fn has_internal_journal(device: u64) -> bool {
    const JOURNAL_INODE: u32 = 8;
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let link = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).unwrap_or_default();
    link.file_name().is_some_and(|name| {
        let journal = format!("/proc/fs/jbd2/{}-{JOURNAL_INODE}", name.display());
        matches!(Path::new(&journal).try_exists(), Ok(true))
    })
}

fn running_kernel() -> Option<KernelVersion> {
    // Ubuntu's release always has patch level 0, but its signature ends with the upstream version.
    ["/proc/version_signature", "/proc/sys/kernel/osrelease"]
        .iter()
        .find_map(|path| parse_version(&fs::read_to_string(path).ok()?))
}

/// Parses the last word of `text`, such as "6.1.0-18-amd64".
fn parse_version(text: &str) -> Option<KernelVersion> {
    let release = text.split_whitespace().next_back()?;
    let version = release.split(|c: char| !c.is_ascii_digit() && c != '.').next()?;
    let mut numbers = version.split('.').map_while(|number| number.parse().ok());
    Some((numbers.next()?, numbers.next()?, numbers.next().unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncfs_is_used_only_on_kernels_that_report_its_errors() {
        for (release, on_ext4, on_xfs) in [
            ("unknown", false, false),
            ("5.4", false, false),
            ("5.14.0-427.el9.x86_64", false, true),
            ("5.15.0-91-generic", false, true),
            ("Ubuntu 5.15.0-91.101-generic 5.15.131\n", true, true),
            ("5.16.0", false, true),
            ("5.17.0", true, true),
            ("6.1.0-18-amd64\n", true, true),
        ] {
            let is_used = [SyncfsKind::Ext4, SyncfsKind::Xfs]
                .map(|kind| parse_version(release).is_some_and(|it| kind.reports_errors(it)));
            assert_eq!(is_used, [on_ext4, on_xfs], "{release}");
        }
    }
}
