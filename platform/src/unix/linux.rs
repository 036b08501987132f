//! The Linux implementation of [`Platform`].

mod cgroup;
mod maps;
mod syncfs;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::SocketAddr;
use std::path::Path;
use std::sync::OnceLock;

use rustix::fs::{Advice, FallocateFlags, SeekFrom};
use rustix::io::{Errno, retry_on_intr};

use self::syncfs::{Syncfs, SyncfsKind};
use super::measure::{self, ProcessUsage};
use super::{FileSystem, PORTABLE_VARIABLE, Platform, Portable, SocketAlias, sys};

/// The file systems on which a mapping is known to prevent a write lease. A stacked one, such as
/// overlayfs, attaches the mapping to the file underneath, and grants the lease.
const LEASES_COVER_MAPPINGS: [&str; 6] = ["btrfs", "ext4", "f2fs", "tmpfs", "xfs", "zfs"];

pub(super) fn is_selected() -> bool {
    static IS_SELECTED: OnceLock<bool> = OnceLock::new();
    *IS_SELECTED.get_or_init(|| std::env::var_os(PORTABLE_VARIABLE).is_none_or(|it| it.is_empty()))
}

pub(super) struct Linux;

impl Platform for Linux {
    fn is_portable(&self) -> bool {
        false
    }

    fn file_system(&self, dir: &File) -> io::Result<FileSystem> {
        let (name, kind, reliable_preallocation) = file_system_type(magic_of(dir)?);
        let device = dir.metadata()?.dev();
        let syncfs = kind.and_then(|kind| Syncfs::new(kind, device, dir));
        Ok(FileSystem { name, syncfs: syncfs.map(|it| Box::new(it) as _), reliable_preallocation })
    }

    fn allocate(&self, file: &File, from: u64, to: u64) -> io::Result<()> {
        let flags = FallocateFlags::empty();
        match retry_on_intr(|| rustix::fs::fallocate(file, flags, from, to - from)) {
            Err(Errno::OPNOTSUPP) => Portable.allocate(file, from, to),
            outcome => Ok(outcome?),
        }
    }

    fn reallocate(&self, file: &File, from: u64, to: u64) -> io::Result<()> {
        let flags = FallocateFlags::UNSHARE_RANGE;
        match retry_on_intr(|| rustix::fs::fallocate(file, flags, from, to - from)) {
            // This file system shares no blocks.
            Err(Errno::OPNOTSUPP | Errno::INVAL) => self.allocate(file, from, to),
            outcome => Ok(outcome?),
        }
    }

    fn next_data(&self, file: &File, offset: u64, len: u64) -> io::Result<Option<u64>> {
        match rustix::fs::seek(file, SeekFrom::Data(offset)) {
            Err(Errno::NXIO) => Ok(None),
            // Not every file system supports `SEEK_DATA`.
            Err(Errno::INVAL | Errno::OPNOTSUPP) => Portable.next_data(file, offset, len),
            outcome => Ok(Some(outcome?)),
        }
    }

    fn start_writeback(&self, file: &File, offset: u64, bytes: u64) {
        sys::start_writeback(file, offset, bytes);
    }

    fn run_as_sole_user(&self, file: &File, work: &dyn Fn() -> io::Result<()>) -> io::Result<bool> {
        let (name, ..) = file_system_type(magic_of(file)?);
        if !LEASES_COVER_MAPPINGS.contains(&name) {
            return Portable.run_as_sole_user(file, work);
        }
        // The kernel grants a write lease only to a file's sole user, and holds back new ones.
        match sys::with_write_lease(file, work) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn disable_read_ahead(&self, file: &File) {
        let _ = rustix::fs::fadvise(file, 0, None, Advice::Random);
    }

    fn disable_huge_pages(&self) {
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }

    fn use_precise_timers(&self) {
        let _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1));
    }

    fn mapped_path<'a>(&self, address: usize, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
        maps::find_path(address, buffer)
    }

    fn mappings_max(&self) -> Option<u64> {
        fs::read_to_string("/proc/sys/vm/max_map_count").ok()?.trim().parse().ok()
    }

    fn memory_bytes(&self) -> Option<u64> {
        let cgroup_limit = cgroup::memory_limit(|path| fs::read_to_string(path).ok());
        // Unlike `sysconf`, this file shows the limit of an LXC container.
        let machine = measure::size_field("/proc/meminfo", "MemTotal");
        cgroup_limit.into_iter().chain(machine).min()
    }

    fn own_usage(&self) -> Option<ProcessUsage> {
        ProcessUsage::read("self")
    }

    fn socket_alias(&self, dir: &Path, name: &OsStr) -> io::Result<SocketAlias> {
        let directory = File::open(dir)?;
        let path = Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd())).join(name);
        Ok(SocketAlias { path, _directory: Some(directory), link: None })
    }

    fn socket_address(&self, address: &OsStr) -> io::Result<SocketAddr> {
        match address.as_bytes() {
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
            _ => Portable.socket_address(address),
        }
    }
}

fn magic_of(file: &File) -> io::Result<i128> {
    // The field's width and sign depend on the architecture.
    Ok(i128::from(rustix::fs::fstatfs(file)?.f_type) & 0xFFFF_FFFF)
}

/// Maps a `statfs` magic number to the type's name, its kind of `syncfs`, and whether its
/// preallocation is reliable.
fn file_system_type(magic: i128) -> (&'static str, Option<SyncfsKind>, bool) {
    match magic {
        0xEF53 => ("ext4", Some(SyncfsKind::Ext4), true),
        0x5846_5342 => ("xfs", Some(SyncfsKind::Xfs), true),
        0x0102_1994 => ("tmpfs", None, true),
        0x9123_683E => ("btrfs", None, false),
        0x2FC1_2FC1 => ("zfs", None, false),
        0xF2F5_2010 => ("f2fs", None, false),
        0x794C_7630 => ("overlayfs", None, false),
        0x6573_5546 => ("fuse", None, false),
        0x6969 => ("nfs", None, false),
        _ => ("unknown", None, false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_system_guarantees_follow_the_type() {
        assert_eq!(file_system_type(0xEF53), ("ext4", Some(SyncfsKind::Ext4), true));
        assert_eq!(file_system_type(0x5846_5342), ("xfs", Some(SyncfsKind::Xfs), true));
        assert_eq!(file_system_type(0x0102_1994), ("tmpfs", None, true));
        // Btrfs, ZFS, overlayfs, FUSE, and an unknown type.
        for magic in [0x9123_683E, 0x2FC1_2FC1, 0x794C_7630, 0x6573_5546, 1] {
            assert!(matches!(file_system_type(magic), (_, None, false)), "{magic:x}");
        }
    }

    #[test]
    fn at_sign_introduces_an_abstract_socket() {
        let parse = |text: &str| Linux.socket_address(text.as_ref()).unwrap();
        assert_eq!(parse("@notify").as_abstract_name(), Some(&b"notify"[..]));
        assert_eq!(parse("/run/@notify").as_pathname(), Some(Path::new("/run/@notify")));
    }
}
