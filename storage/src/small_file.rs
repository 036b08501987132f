//! Small checksummed files that are replaced as a whole: identity, checkpoints, manifests.
//!
//! This module defines their envelope (magic, version, length, checksum) and their atomic
//! replacement. Bodies are opaque.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};

/// Header layout, in bytes: magic 8, version 4, body length 4, checksum 4 (of the preceding fields
/// and the body).
const HEADER_BYTES: usize = 20;
const SECTOR_BYTES: u64 = 512;

/// Atomically and durably replaces the file at `path` with `body` (less than 4 GiB). Leftovers of
/// an interrupted write are overwritten.
pub fn write_small_file(
    disk: &dyn Disk,
    path: &Path,
    magic: [u8; 8],
    version: u32,
    body: &[u8],
) -> Result<(), StorageError> {
    StagedFile::write(disk, path, magic, version, body)?.store(disk)
}

/// Like [`write_small_file`], but needs no free space if the file exists with the same length, and
/// fits in one sector. A power loss leaves a sector's old or new contents.
pub(crate) fn write_small_file_even_if_full(
    disk: &dyn Disk,
    path: &Path,
    magic: [u8; 8],
    version: u32,
    body: &[u8],
) -> Result<(), StorageError> {
    let full = match write_small_file(disk, path, magic, version, body) {
        Err(error) if error.is_disk_full() => error,
        outcome => return outcome,
    };
    let len = (HEADER_BYTES + body.len()) as u64;
    let Some(file) = disk.open(path, 0).ok().filter(|it| it.len() == len && len <= SECTOR_BYTES)
    else {
        return Err(full);
    };
    file.write_at(0, &[&encode_header(magic, version, body)?, body]).io_context("write", path)?;
    file.sync().io_context("sync", path)
}

/// A small file that is written under a temporary name and not yet synced. Staging lets many files
/// share syncs: first of their contents, then of their directories.
#[derive(Debug)]
pub struct StagedFile {
    file: Arc<dyn DiskFile>,
    temporary: PathBuf,
    path: PathBuf,
}

impl StagedFile {
    /// Stages a replacement for the file at `path`, in the format of [`write_small_file`].
    pub fn write(
        disk: &dyn Disk,
        path: &Path,
        magic: [u8; 8],
        version: u32,
        body: &[u8],
    ) -> Result<Self, StorageError> {
        let temporary = temporary_path(path);
        let file = write_new_file(disk, &temporary, magic, version, body)?;
        Ok(Self { file, temporary, path: path.to_path_buf() })
    }

    /// Returns the file to sync before [`Self::rename_into_place`]. The sync may be skipped if
    /// losing the file is acceptable: [`read_small_file`] reports a torn file as corrupt.
    pub fn file(&self) -> &Arc<dyn DiskFile> {
        &self.file
    }

    /// Renames the file into place. Durable once the directory is synced.
    pub fn rename_into_place(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        disk.rename(&self.temporary, &self.path).io_context("rename into place", &self.path)
    }

    /// Syncs the file, renames it into place and syncs the directory.
    fn store(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        self.file.sync().io_context("sync", &self.temporary)?;
        self.rename_into_place(disk)?;
        let dir = self.path.parent().unwrap_or_else(|| Path::new(""));
        disk.sync_dir(dir).io_context("sync directory", dir)
    }
}

/// The latest version that this process has stored in a small file. It keeps concurrent writers
/// from replacing newer contents with older ones.
#[derive(Debug, Default)]
pub struct LatestVersion(Mutex<u64>);

impl LatestVersion {
    /// Calls `write` to stage version `number`, unless a newer one is stored. Other writers block
    /// until the result is dropped.
    pub fn stage(
        &self,
        number: u64,
        write: impl FnOnce() -> Result<StagedFile, StorageError>,
    ) -> Result<StagedVersion<'_>, StorageError> {
        let stored = self.0.lock();
        let file = (number >= *stored).then(write).transpose()?;
        Ok(StagedVersion { stored, number, file })
    }
}

/// A staged version of a small file, which holds the lock of its [`LatestVersion`].
#[derive(Debug)]
pub struct StagedVersion<'a> {
    stored: MutexGuard<'a, u64>,
    number: u64,
    /// `None` if a newer version is already stored.
    file: Option<StagedFile>,
}

impl StagedVersion<'_> {
    /// Returns the file to sync before [`Self::rename_into_place`].
    pub fn file(&self) -> Option<&Arc<dyn DiskFile>> {
        self.file.as_ref().map(StagedFile::file)
    }

    /// Renames the file into place. Drop `self` only after the directory is synced, because other
    /// writers then assume that this version is durable.
    pub fn rename_into_place(&mut self, disk: &dyn Disk) -> Result<(), StorageError> {
        self.commit_with(|file| file.rename_into_place(disk))
    }

    /// Syncs the file, renames it into place and syncs the directory. On success, this version or a
    /// newer one is durable.
    pub fn store(mut self, disk: &dyn Disk) -> Result<(), StorageError> {
        self.commit_with(|file| file.store(disk))
    }

    fn commit_with(
        &mut self,
        commit: impl FnOnce(&StagedFile) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        if let Some(file) = &self.file {
            commit(file)?;
            *self.stored = self.number;
        }
        Ok(())
    }
}

/// Writes a rebuildable file without syncing it. After a crash, `read_small_file` may find it
/// missing or corrupt.
pub(crate) fn write_small_file_unsynced(
    disk: &dyn Disk,
    path: &Path,
    magic: [u8; 8],
    version: u32,
    body: &[u8],
) -> Result<(), StorageError> {
    write_new_file(disk, path, magic, version, body).map(drop)
}

/// Reads the body of a file that `write_small_file_unsynced` wrote. Returns `None` if it is missing,
/// damaged or from a newer release, and an error only if that is unknown.
pub(crate) fn read_rebuildable_file(
    disk: &dyn Disk,
    path: &Path,
    magic: [u8; 8],
    version_max: u32,
) -> Result<Option<Bytes>, StorageError> {
    match read_small_file(disk, path, magic, version_max) {
        Ok(found) => Ok(found.map(|(_, body)| body)),
        Err(StorageError::Corrupt { .. } | StorageError::UnsupportedVersion { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

fn encode_header(
    magic: [u8; 8],
    version: u32,
    body: &[u8],
) -> Result<[u8; HEADER_BYTES], StorageError> {
    let body_len = u32::try_from(body.len()).map_err(|_| StorageError::PayloadTooLarge {
        bytes: body.len() as u64,
        bytes_max: u32::MAX,
    })?;
    let mut header = [0_u8; HEADER_BYTES];
    header[0..8].copy_from_slice(&magic);
    header[8..12].copy_from_slice(&version.to_le_bytes());
    header[12..16].copy_from_slice(&body_len.to_le_bytes());
    let crc = checksum(&header[..16], body);
    header[16..20].copy_from_slice(&crc.to_le_bytes());
    Ok(header)
}

fn write_new_file(
    disk: &dyn Disk,
    path: &Path,
    magic: [u8; 8],
    version: u32,
    body: &[u8],
) -> Result<Arc<dyn DiskFile>, StorageError> {
    let header = encode_header(magic, version, body)?;
    if disk.try_exists(path).io_context("look up", path)? {
        disk.remove_file(path).io_context("remove", path)?;
    }
    let file = disk.create(path, 0).io_context("create", path)?;
    file.write_at(0, &[&header, body]).io_context("write", path)?;
    Ok(file)
}

/// Reads the version and body of a file that `write_small_file` wrote, or `None` if it does not
/// exist. Returns `Corrupt` for a wrong magic, length or checksum, and `UnsupportedVersion` for a
/// version above `version_max`.
pub fn read_small_file(
    disk: &dyn Disk,
    path: &Path,
    magic: [u8; 8],
    version_max: u32,
) -> Result<Option<(u32, Bytes)>, StorageError> {
    if !disk.try_exists(path).io_context("look up", path)? {
        return Ok(None);
    }
    let file = disk.open(path, 0).io_context("open", path)?;
    let len = usize::try_from(file.len())
        .map_err(|_| StorageError::corrupt(path, 0, "too large for a small file"))?;
    if len < HEADER_BYTES {
        return Err(StorageError::corrupt(path, 0, "shorter than its header"));
    }
    let bytes = file.read(0, len).io_context("read", path)?;
    let body = bytes.slice(HEADER_BYTES..);
    if bytes[0..8] != magic {
        return Err(StorageError::corrupt(path, 0, "wrong file type (magic bytes do not match)"));
    }
    if le_u32(&bytes[16..20]) != checksum(&bytes[..16], &body) {
        return Err(StorageError::corrupt(path, 0, "wrong checksum"));
    }
    if u64::from(le_u32(&bytes[12..16])) != body.len() as u64 {
        return Err(StorageError::corrupt(path, 0, "wrong length"));
    }
    let version = le_u32(&bytes[8..12]);
    if version == 0 || version > version_max {
        return Err(StorageError::UnsupportedVersion {
            path: path.to_path_buf(),
            version,
            version_max,
        });
    }
    Ok(Some((version, body)))
}

fn temporary_path(path: &Path) -> PathBuf {
    let mut name = OsString::from(path.as_os_str());
    name.push(".new");
    PathBuf::from(name)
}

fn checksum(header: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(header);
    hasher.update(body);
    hasher.finalize()
}

fn le_u32(bytes: &[u8]) -> u32 {
    u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{SimDisk, SimOp};

    const MAGIC: [u8; 8] = *b"HWTEST\0\0";

    fn sim(seed: u64) -> SimDisk {
        let disk = SimDisk::new(seed);
        disk.create_dir_all(Path::new("d")).unwrap();
        disk.sync_dir(Path::new("")).unwrap();
        disk
    }

    #[test]
    fn a_file_reads_back_and_a_missing_one_is_none() {
        let disk = sim(1);
        let path = Path::new("d/f");
        assert_eq!(read_small_file(&disk, path, MAGIC, 3).unwrap(), None);
        write_small_file(&disk, path, MAGIC, 2, b"body").unwrap();
        let (version, body) = read_small_file(&disk, path, MAGIC, 3).unwrap().unwrap();
        assert_eq!((version, &body[..]), (2, &b"body"[..]));
        let error = read_small_file(&disk, path, MAGIC, 1).unwrap_err();
        assert!(matches!(error, StorageError::UnsupportedVersion { version: 2, .. }));
        assert!(read_small_file(&disk, path, *b"HWOTHER\0", 3).unwrap_err().is_corrupt());
        assert_eq!(disk.list(Path::new("d")).unwrap(), ["f"]);
    }

    #[test]
    fn old_or_new_body_survives_any_failure_and_crash() {
        for seed in 0..100 {
            for op in [SimOp::Create, SimOp::Write, SimOp::Sync, SimOp::Rename, SimOp::SyncDir] {
                let disk = sim(seed);
                let path = Path::new("d/f");
                write_small_file(&disk, path, MAGIC, 1, &[1; 5000]).unwrap();
                disk.fail_next(op, std::io::ErrorKind::Other);
                write_small_file(&disk, path, MAGIC, 1, &[2; 6000]).unwrap_err();
                disk.crash();
                let (_, body) = read_small_file(&disk, path, MAGIC, 1).unwrap().unwrap();
                assert!(body == vec![1; 5000] || body == vec![2; 6000], "{op:?} {seed}");
                write_small_file(&disk, path, MAGIC, 1, b"third").unwrap();
                disk.crash();
                let (_, body) = read_small_file(&disk, path, MAGIC, 1).unwrap().unwrap();
                assert_eq!(&body[..], b"third");
            }
        }
    }

    #[test]
    fn any_bit_flip_or_truncation_is_reported_as_corrupt() {
        let disk = sim(1);
        let path = Path::new("d/f");
        write_small_file(&disk, path, MAGIC, 1, b"some body").unwrap();
        let original = disk.open(path, 0).unwrap().read(0, 29).unwrap();
        for bit in 0..29 * 8 {
            disk.flip(path, bit / 8, 1 << (bit % 8)).unwrap();
            assert!(read_small_file(&disk, path, MAGIC, 1).unwrap_err().is_corrupt(), "bit {bit}");
            disk.flip(path, bit / 8, 1 << (bit % 8)).unwrap();
        }
        for len in 0..original.len() {
            disk.remove_file(path).unwrap();
            disk.create(path, 0).unwrap().write_at(0, &[&original[..len]]).unwrap();
            assert!(read_small_file(&disk, path, MAGIC, 1).unwrap_err().is_corrupt(), "{len}");
        }
    }
}
