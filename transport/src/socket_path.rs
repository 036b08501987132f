//! Support for Unix socket paths that are too long for a socket address.

use std::io;
use std::path::{Path, PathBuf};

/// The longest path that fits into a socket address.
pub const PATH_BYTES_MAX: usize = highwater_platform::SOCKET_PATH_BYTES_MAX;

/// A path to bind or connect to. It is valid while this value lives.
#[derive(Debug)]
pub struct SocketPath {
    path: PathBuf,
    #[cfg(unix)]
    _alias: Option<highwater_platform::SocketAlias>,
}

impl SocketPath {
    /// Replaces a path that is too long with a short alias. Any other path stays as it is.
    pub fn new(path: &Path) -> io::Result<Self> {
        #[cfg(unix)]
        if path.as_os_str().len() > PATH_BYTES_MAX
            && let (Some(directory), Some(name)) = (path.parent(), path.file_name())
        {
            let alias = highwater_platform::platform().socket_alias(directory, name)?;
            return Ok(Self { path: alias.path().to_owned(), _alias: Some(alias) });
        }
        Ok(Self {
            path: path.to_owned(),
            #[cfg(unix)]
            _alias: None,
        })
    }

    /// The path, shortened if necessary.
    pub fn as_path(&self) -> &Path {
        &self.path
    }
}
