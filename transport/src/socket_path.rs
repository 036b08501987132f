//! Support for Unix socket paths that are too long for a socket address.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// The longest path that fits into a socket address.
pub const PATH_BYTES_MAX: usize = if cfg!(target_os = "linux") { 107 } else { 103 };

/// A path to bind or connect to. It is valid while this value lives.
#[derive(Debug)]
pub struct SocketPath {
    path: PathBuf,
    _directory: Option<File>,
}

impl SocketPath {
    /// On Linux, shortens a path that is too long by opening its directory and going through
    /// `/proc/self/fd`. Any other path stays as it is.
    pub fn new(path: &Path) -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        if path.as_os_str().len() > PATH_BYTES_MAX
            && let (Some(directory), Some(name)) = (path.parent(), path.file_name())
        {
            let directory = File::open(directory)?;
            let descriptor = std::os::fd::AsRawFd::as_raw_fd(&directory);
            let path = Path::new(&format!("/proc/self/fd/{descriptor}")).join(name);
            return Ok(Self { path, _directory: Some(directory) });
        }
        Ok(Self { path: path.to_owned(), _directory: None })
    }

    /// The path, shortened if necessary.
    pub fn as_path(&self) -> &Path {
        &self.path
    }
}
