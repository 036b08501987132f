//! Starts a file's writeback without waiting for it. Neither `std` nor `rustix` offers this call.
#![expect(unsafe_code, reason = "`sync_file_range` has no safe wrapper")]

use std::fs::File;
use std::os::fd::AsRawFd;

/// Starts writing the dirty pages in a range; 0 `bytes` means up to the end of the file.
///
/// This makes nothing durable. It does not consume write errors either, so the next sync still
/// reports them.
pub(crate) fn start(file: &File, offset: u64, bytes: u64) {
    let (Ok(offset), Ok(bytes)) = (offset.try_into(), bytes.try_into()) else { return };
    // SAFETY: the call takes no pointers, and `file` keeps the descriptor open.
    unsafe { libc::sync_file_range(file.as_raw_fd(), offset, bytes, libc::SYNC_FILE_RANGE_WRITE) };
}
