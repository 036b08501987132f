//! Short paths to Unix sockets whose own paths do not fit into a socket address.

use std::ffi::OsStr;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use crate::SOCKET_PATH_BYTES_MAX;

/// A short path to a socket. It is valid while this value lives.
#[derive(Debug)]
pub struct SocketAlias {
    pub(super) path: PathBuf,
    /// The open directory that `path` goes through, if any.
    pub(super) _directory: Option<fs::File>,
    /// The temporary link that `path` goes through, if any.
    pub(super) link: Option<PathBuf>,
}

impl SocketAlias {
    /// Links to `dir` from the temporary directory, or from `/tmp` if that path is too long itself.
    pub(super) fn through_link(dir: &Path, name: &OsStr) -> io::Result<Self> {
        let link_name = format!("highwater-{:016x}", RandomState::new().hash_one(dir));
        let mut link = env::temp_dir().join(&link_name);
        if link.join(name).as_os_str().len() > SOCKET_PATH_BYTES_MAX {
            link = Path::new("/tmp").join(link_name);
        }
        std::os::unix::fs::symlink(dir.canonicalize()?, &link)?;
        Ok(Self { path: link.join(name), _directory: None, link: Some(link) })
    }

    /// The path to bind or connect to.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for SocketAlias {
    fn drop(&mut self) {
        if let Some(link) = &self.link {
            let _ = fs::remove_file(link);
        }
    }
}
