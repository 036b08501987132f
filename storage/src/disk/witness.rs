//! A record outside a journal of how far that journal had been durable (ADR 107).
//!
//! A witness is a lower bound: it is written only after the sync that it describes. It may
//! therefore lag, be lost in a power failure, or be ignored by an older release, and still never
//! contradicts the right journal. Only its first write is synced.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Disk, DiskFile, open_or_create};
use crate::error::{IoContext, StorageError};

/// The last byte is the format version. Layout: magic, `N` little-endian words, and a checksum of
/// both. That fits in one sector, so a power loss leaves the old or the new version.
const MAGIC: [u8; 8] = *b"HWSEEN\0\x01";
const CHECKSUM_BYTES: usize = 4;

/// An open witness of `N` words, which ascend lexicographically as the journal advances.
#[derive(Debug)]
pub(crate) struct Witness<const N: usize> {
    file: Arc<dyn DiskFile>,
    written: Mutex<[u64; N]>,
}

impl<const N: usize> Witness<N> {
    /// Reads a witness. Returns `None` if it is missing or damaged, and so proves nothing.
    pub(crate) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<[u64; N]>, StorageError> {
        if !disk.try_exists(path).io_context("look up", path)? {
            return Ok(None);
        }
        let file = disk.open(path, 0).io_context("open", path)?;
        let len = MAGIC.len() + 8 * N + CHECKSUM_BYTES;
        if file.len() < len as u64 {
            return Ok(None);
        }
        let bytes = file.read(0, len).io_context("read", path)?;
        let (chunks, _) = bytes[MAGIC.len()..].as_chunks::<8>();
        let words = std::array::from_fn(|at| u64::from_le_bytes(chunks[at]));
        Ok((encode(&words) == bytes).then_some(words))
    }

    /// Opens or creates a witness, and durably replaces its contents.
    pub(crate) fn begin(
        disk: &dyn Disk,
        path: &Path,
        words: [u64; N],
    ) -> Result<Self, StorageError> {
        let file = open_or_create(disk, path)?;
        file.write_at(0, &[&encode(&words)]).io_context("write", path)?;
        file.sync().io_context("sync", path)?;
        let dir = path.parent().unwrap_or(Path::new(""));
        disk.sync_dir(dir).io_context("sync directory", dir)?;
        Ok(Self { file, written: Mutex::new(words) })
    }

    /// Records `words` unless later ones are recorded. A failure only leaves the witness behind
    /// until the next call.
    pub(crate) fn advance(&self, words: [u64; N]) {
        let mut written = self.written.lock();
        if words > *written && self.file.write_at(0, &[&encode(&words)]).is_ok() {
            *written = words;
        }
    }

    /// Ignores all later progress. After a failed sync, a successful one proves nothing.
    pub(crate) fn freeze(&self) {
        *self.written.lock() = [u64::MAX; N];
    }
}

fn encode(words: &[u64]) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend(words.iter().flat_map(|word| word.to_le_bytes()));
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}
