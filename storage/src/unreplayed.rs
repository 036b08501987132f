//! Keeps the journaled appends of segments that were away during a replay (ADR 107).
//!
//! The caller must discard a directory's appends once another log uses that directory, because
//! segment names repeat between logs.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};

use crate::disk::{Disk, FileAppends, Replayed, replay_file};
use crate::error::{IoContext, StorageError};
use crate::log::missing::lacks_segment;
use crate::small_file::{read_small_file, write_small_file};

const FILE_NAME: &str = "unreplayed-appends";
/// The body lists the appends: offset 8, length 8, path length 8, the path, the bytes.
const MAGIC: [u8; 8] = *b"HWUNPLAY";
const VERSION: u32 = 1;

/// Appends that wait for their segments to return.
#[doc(hidden)]
#[derive(Debug)]
pub struct UnreplayedAppends {
    root: PathBuf,
    /// By path, relative to `root`.
    files: BTreeMap<PathBuf, FileAppends>,
}

impl UnreplayedAppends {
    /// Returns what a replay below `root` skipped, except for segments that their logs had dropped.
    /// A log that was deleted as a whole looks like one that was moved away.
    pub fn skipped_by(
        replayed: &Replayed,
        disk: &dyn Disk,
        root: &Path,
    ) -> Result<Self, StorageError> {
        let mut files = BTreeMap::new();
        for (path, appends) in &replayed.skipped {
            if lacks_segment(disk, &root.join(path))? {
                files.insert(path.clone(), appends.clone());
            }
        }
        Ok(Self { root: root.to_path_buf(), files })
    }

    /// Reads what [`Self::store`] kept in `root`, which is usually nothing.
    pub fn load(disk: &dyn Disk, root: &Path) -> Result<Self, StorageError> {
        let mut loaded = Self { root: root.to_path_buf(), files: BTreeMap::new() };
        if let Some((_, body)) = read_small_file(disk, &loaded.path(), MAGIC, VERSION)? {
            let undecodable = StorageError::corrupt(&loaded.path(), 0, "cannot decode the appends");
            loaded.files = decode(body).ok_or(undecodable)?;
        }
        Ok(loaded)
    }

    /// Durably replaces the stored appends. Removes their file if there are none.
    pub fn store(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        let path = self.path();
        if !self.files.is_empty() {
            return write_small_file(disk, &path, MAGIC, VERSION, &self.encode());
        }
        if disk.try_exists(&path).io_context("look up", &path)? {
            disk.remove_file(&path).io_context("remove", &path)?;
        }
        disk.sync_dir(&self.root).io_context("sync directory", &self.root)
    }

    /// Returns the file that stores the appends.
    pub fn path(&self) -> PathBuf {
        self.root.join(FILE_NAME)
    }

    /// Returns the segments that have appends.
    pub fn segments(&self) -> impl Iterator<Item = PathBuf> {
        self.files.keys().map(|path| self.root.join(path))
    }

    /// Returns the directories of [`Self::segments`].
    pub fn dirs(&self) -> BTreeSet<PathBuf> {
        self.segments().filter_map(|path| path.parent().map(Path::to_path_buf)).collect()
    }

    /// Adds the appends of `other` that are not here yet. A start that is repeated skips the same
    /// ones again, or only those of one half.
    pub fn merge(&mut self, other: Self) {
        for (path, appends) in other.files {
            let kept = self.files.entry(path).or_default();
            let offsets: HashSet<_> = kept.iter().map(|(at, bytes)| (*at, bytes.len())).collect();
            kept.extend(appends.into_iter().filter(|(at, it)| !offsets.contains(&(*at, it.len()))));
        }
    }

    /// Forgets the appends of the log in `dir`.
    pub fn discard(&mut self, dir: &Path) {
        self.files.retain(|path, _| self.root.join(path).parent() != Some(dir));
    }

    /// Durably writes and forgets the appends of the segments that have returned to `dir`.
    pub fn replay(&mut self, disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        let mut returned = Vec::new();
        for (relative, appends) in &self.files {
            let path = self.root.join(relative);
            if path.parent() == Some(dir) && disk.try_exists(&path).io_context("look up", &path)? {
                replay_file(disk, &path, appends)?.sync().io_context("sync", &path)?;
                returned.push(relative.clone());
            }
        }
        if !returned.is_empty() {
            // A power loss must not take away a copied segment once its appends are forgotten.
            for dir in dir.ancestors().take(2) {
                disk.sync_dir(dir).io_context("sync directory", dir)?;
            }
        }
        self.files.retain(|path, _| !returned.contains(path));
        Ok(())
    }

    fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        for (path, appends) in &self.files {
            let path = path.as_os_str().as_encoded_bytes();
            for (offset, bytes) in appends {
                for word in [*offset, bytes.len() as u64, path.len() as u64] {
                    body.extend(word.to_le_bytes());
                }
                body.extend_from_slice(path);
                body.extend_from_slice(bytes);
            }
        }
        body
    }
}

fn decode(mut body: Bytes) -> Option<BTreeMap<PathBuf, FileAppends>> {
    let take = |body: &mut Bytes, len: u64| {
        let len = usize::try_from(len).ok().filter(|len| *len <= body.len())?;
        Some(body.split_to(len))
    };
    let mut files: BTreeMap<PathBuf, FileAppends> = BTreeMap::new();
    while !body.is_empty() {
        let mut header = take(&mut body, 24)?;
        let [offset, len, path_len] = [(); 3].map(|()| header.get_u64_le());
        let path = PathBuf::from(str::from_utf8(&take(&mut body, path_len)?).ok()?);
        files.entry(path).or_default().push((offset, take(&mut body, len)?));
    }
    Some(files)
}
