//! A data directory's identity file, and the lock that keeps a second process out.

use std::fs::{File, OpenOptions, TryLockError};
use std::path::{Path, PathBuf};

use crate::disk::Disk;
use crate::error::{IoContext, StorageError};
use crate::small_file::{read_small_file, write_small_file_even_if_full};

const MAGIC: [u8; 8] = *b"HWIDENT\0";
const VERSION: u32 = 1;
const FILE_NAME: &str = "identity";
const LOCK_NAME: &str = "lock";
/// Maximum length of the cluster ID and of the incarnation.
const TEXT_BYTES_MAX: usize = 256;

/// The cluster and node that a data directory belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's ID; empty until the node bootstraps or joins one.
    pub cluster_id: String,
    /// The node in the cluster; 0 before one is assigned.
    pub node_id: u64,
    /// Generated when the directory is created, to distinguish it from a wiped predecessor.
    pub incarnation: String,
    /// Incremented at every startup. Peers reject a node that returns with a lower value.
    pub boot_counter: u64,
}

impl Identity {
    /// Reads the identity in `dir`; `None` if the directory has none yet.
    pub fn load(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, StorageError> {
        let path = dir.join(FILE_NAME);
        let Some((_, body)) = read_small_file(disk, &path, MAGIC, VERSION)? else {
            return Ok(None);
        };
        Self::decode(&body)
            .map(Some)
            .ok_or_else(|| StorageError::corrupt(&path, 0, "cannot decode the identity"))
    }

    /// Writes the identity into `dir`, atomically and durably. The directory must exist.
    pub fn store(&self, disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        for text in [&self.cluster_id, &self.incarnation] {
            if text.len() > TEXT_BYTES_MAX {
                return Err(StorageError::PayloadTooLarge {
                    bytes: text.len() as u64,
                    bytes_max: 256,
                });
            }
        }
        // Every start writes it, and only a running node can free space.
        write_small_file_even_if_full(disk, &dir.join(FILE_NAME), MAGIC, VERSION, &self.encode())
    }

    /// Encodes node ID, boot counter, and both strings with two-byte length prefixes.
    /// Little-endian.
    fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        body.extend_from_slice(&self.node_id.to_le_bytes());
        body.extend_from_slice(&self.boot_counter.to_le_bytes());
        for text in [&self.cluster_id, &self.incarnation] {
            let len = u16::try_from(text.len()).unwrap_or(u16::MAX);
            body.extend_from_slice(&len.to_le_bytes());
            body.extend_from_slice(text.as_bytes());
        }
        body
    }

    fn decode(body: &[u8]) -> Option<Self> {
        let (node_id, rest) = body.split_first_chunk::<8>()?;
        let (boot_counter, rest) = rest.split_first_chunk::<8>()?;
        let (cluster_id, rest) = decode_text(rest)?;
        let (incarnation, rest) = decode_text(rest)?;
        rest.is_empty().then_some(Self {
            cluster_id,
            node_id: u64::from_le_bytes(*node_id),
            incarnation,
            boot_counter: u64::from_le_bytes(*boot_counter),
        })
    }
}

fn decode_text(bytes: &[u8]) -> Option<(String, &[u8])> {
    let (len, rest) = bytes.split_first_chunk::<2>()?;
    let (text, rest) = rest.split_at_checked(usize::from(u16::from_le_bytes(*len)))?;
    let text = std::str::from_utf8(text).ok()?;
    Some((text.to_owned(), rest))
}

/// An exclusive lock on a data directory. The kernel releases it however the process exits.
#[derive(Debug)]
pub struct DirLock {
    file: File,
}

impl DirLock {
    /// Locks `dir`, which must exist. Fails at once with `Locked` if another process (or another
    /// `DirLock` in this one) holds it. Real directories only: the simulator has no processes.
    pub fn acquire(dir: &Path) -> Result<Self, StorageError> {
        let path: PathBuf = dir.join(LOCK_NAME);
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .io_context("open", &path)?;
        match file.try_lock() {
            Ok(()) => Ok(Self { file }),
            Err(TryLockError::WouldBlock) => Err(StorageError::Locked { dir: dir.to_path_buf() }),
            Err(TryLockError::Error(source)) => {
                Err(StorageError::Io { operation: "lock", path, source })
            }
        }
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Closing is not enough: a child process shares the lock between its fork and its exec.
        _ = self.file.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimDisk;

    fn identity() -> Identity {
        Identity {
            cluster_id: "c-1".to_owned(),
            node_id: 3,
            incarnation: "i-9".to_owned(),
            boot_counter: 12,
        }
    }

    #[test]
    fn an_identity_is_stored_and_loaded() {
        let disk = SimDisk::new(1);
        let dir = Path::new("node");
        disk.create_dir_all(dir).unwrap();
        disk.sync_dir(Path::new("")).unwrap();
        assert_eq!(Identity::load(&disk, dir).unwrap(), None);
        let unassigned =
            Identity { cluster_id: String::new(), node_id: 0, boot_counter: 1, ..identity() };
        unassigned.store(&disk, dir).unwrap();
        assert_eq!(Identity::load(&disk, dir).unwrap(), Some(unassigned));
        identity().store(&disk, dir).unwrap();
        disk.crash();
        assert_eq!(Identity::load(&disk, dir).unwrap(), Some(identity()));
        disk.flip(&dir.join(FILE_NAME), 30, 1).unwrap();
        assert!(Identity::load(&disk, dir).unwrap_err().is_corrupt());
    }

    #[test]
    fn boot_counter_is_stored_on_a_full_disk() {
        let (disk, dir) = (SimDisk::new(1), Path::new(""));
        identity().store(&disk, dir).unwrap();
        disk.set_capacity(Some(disk.used_bytes()));
        let restarted = Identity { boot_counter: 13, ..identity() };
        restarted.store(&disk, dir).unwrap();
        let longer = Identity { cluster_id: "c-10".to_owned(), ..identity() };
        assert!(longer.store(&disk, dir).unwrap_err().is_disk_full());
        disk.crash();
        assert_eq!(Identity::load(&disk, dir).unwrap(), Some(restarted));
    }

    #[test]
    fn truncated_padded_and_oversized_identities_are_rejected() {
        let body = identity().encode();
        assert_eq!(Identity::decode(&body), Some(identity()));
        for len in 0..body.len() {
            assert_eq!(Identity::decode(&body[..len]), None);
        }
        assert_eq!(Identity::decode(&[&body[..], b"x"].concat()), None);
        let long = Identity { incarnation: "x".repeat(257), ..identity() };
        assert!(long.store(&SimDisk::new(1), Path::new("node")).is_err());
    }

    #[test]
    fn directory_lock_is_exclusive() {
        let dir = tempfile::tempdir().unwrap();
        let lock = DirLock::acquire(dir.path()).unwrap();
        let error = DirLock::acquire(dir.path()).unwrap_err();
        assert!(matches!(&error, StorageError::Locked { dir: named } if named == dir.path()));
        drop(lock);
        DirLock::acquire(dir.path()).unwrap();
    }

    #[test]
    fn directory_lock_is_released_although_a_child_process_has_its_descriptor() {
        let dir = tempfile::tempdir().unwrap();
        let lock = DirLock::acquire(dir.path()).unwrap();
        let _inherited = lock.file.try_clone().unwrap();
        drop(lock);
        DirLock::acquire(dir.path()).unwrap();
    }
}
