//! Makes one file durable.
//!
//! On macOS, `fsync` leaves the data in the drive's cache, so the standard library implements both
//! of its syncs with `F_FULLFSYNC`. Some file systems, such as SMB shares, reject that call.

use std::fs::File;
use std::io;

/// Makes a file's contents and length durable.
pub fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data().or_else(|error| fall_back(file, error))
}

/// Makes a file or a directory durable, with all of its metadata.
pub fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all().or_else(|error| fall_back(file, error))
}

#[cfg(target_os = "macos")]
use fsync_if_unsupported as fall_back;

#[cfg(not(target_os = "macos"))]
fn fall_back(_file: &File, error: io::Error) -> io::Result<()> {
    Err(error)
}

/// Uses `fsync` if the file system has nothing stronger. Any other error is final, because a second
/// sync could succeed although the data was lost.
#[cfg(any(target_os = "macos", all(test, unix)))]
fn fsync_if_unsupported(file: &File, error: io::Error) -> io::Result<()> {
    match error.raw_os_error() {
        Some(libc::ENOTSUP | libc::ENOTTY) => {
            Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?)
        }
        _ => Err(error),
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    #[test]
    fn fsync_replaces_an_unsupported_sync_but_never_a_failed_one() {
        let file = tempfile::tempfile().unwrap();
        let after = |code| fsync_if_unsupported(&file, io::Error::from_raw_os_error(code));
        assert!(after(libc::ENOTSUP).is_ok() && after(libc::ENOTTY).is_ok());
        for code in [libc::EIO, libc::ENOSPC] {
            assert_eq!(after(code).unwrap_err().raw_os_error(), Some(code));
        }
    }
}
