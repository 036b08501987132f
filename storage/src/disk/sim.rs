//! A deterministic in-memory file system that simulates data loss on a crash.
//!
//! Every file has a volatile image (what reads see) and a durable one (what survives). A crash
//! keeps any subset of the unsynced 4 KiB pages and of the unsynced directory changes. Pages may be
//! torn at 512-byte sectors, with garbage in sectors that had never been written.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Disk, DiskFile, DiskSpace, InUse, check_range};

const PAGE: usize = 4096;
const SECTOR: usize = 512;

/// An operation that `SimDisk::fail_next` can make fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimOp {
    /// `Disk::create`.
    Create,
    /// `Disk::open`.
    Open,
    /// `DiskFile::allocate`.
    Allocate,
    /// `DiskFile::write_at`. Some or all of the bytes may still be written.
    Write,
    /// `DiskFile::read`.
    Read,
    /// `DiskFile::sync` and `Disk::sync_tree`. As in the kernel's page cache, unwritten pages may
    /// be marked clean, so that a later sync succeeds without them.
    Sync,
    /// `Disk::sync_dir`.
    SyncDir,
    /// `Disk::rename`.
    Rename,
    /// `Disk::remove_file` and `Disk::remove_dir_all`.
    Remove,
}

/// A simulated disk. Clones share its state. Handles opened before a crash fail afterwards.
#[derive(Clone, Debug)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

impl SimDisk {
    /// Creates an empty disk whose random choices derive from `seed`.
    pub fn new(seed: u64) -> Self {
        Self {
            state: Arc::new(Mutex::new(State {
                random: seed,
                boot: 0,
                next_inode: 0,
                volatile: BTreeMap::new(),
                durable: BTreeMap::new(),
                unsynced_names: BTreeSet::new(),
                files: BTreeMap::new(),
                files_to_free_at: 0,
                failures: Vec::new(),
                capacity: None,
                syncs_as_a_whole: true,
                has_failed: false,
                keeps_space: true,
            })),
        }
    }

    /// Simulates a power loss: drops a random part of the unsynced data and invalidates open files.
    /// Returns the number of pages that lost writes.
    pub fn crash(&self) -> u64 {
        self.state.lock().crash()
    }

    /// Makes the next `op` fail with `kind`. Repeated calls queue further failures.
    pub fn fail_next(&self, op: SimOp, kind: io::ErrorKind) {
        self.fail_after(op, 0, kind);
    }

    /// Lets `skip` operations of this kind succeed, and fails the next one.
    pub fn fail_after(&self, op: SimOp, skip: u32, kind: io::ErrorKind) {
        self.state.lock().failures.push((op, skip, kind));
    }

    /// Cancels all pending failures.
    pub fn clear_failures(&self) {
        self.state.lock().failures.clear();
    }

    /// Simulates a failed background writeback: some dirty pages are marked clean without being
    /// durable. The next sync of an affected file reports the error once, unless all its handles
    /// were closed in between.
    pub fn fail_write_back(&self) {
        let mut state = self.state.lock();
        let inodes: Vec<u64> = state.files.keys().copied().collect();
        for inode in inodes {
            let stays = state.coin();
            let Some(file) = state.files.get_mut(&inode).filter(|file| !file.dirty.is_empty())
            else {
                continue;
            };
            file.has_failed = file.open > 0;
            if !stays {
                file.dirty.clear();
            }
            state.has_failed = true;
        }
    }

    /// Enables or disables support for `sync_tree`.
    pub fn set_syncs_as_a_whole(&self, can: bool) {
        self.state.lock().syncs_as_a_whole = can;
    }

    /// Sets whether preallocation is reliable. If not, every write uses new space, as with
    /// copy-on-write, and a full disk fails `write_at`.
    pub fn set_keeps_space(&self, keeps: bool) {
        self.state.lock().keeps_space = keeps;
    }

    /// Limits the total size of all files. Growing beyond it fails with `StorageFull`.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    /// The sum of all files' lengths.
    pub fn used_bytes(&self) -> u64 {
        self.state.lock().used_bytes()
    }

    /// Simulates corruption: flips the bits of `mask` in one byte of both images of a file.
    pub fn flip(&self, path: &Path, offset: u64, mask: u8) -> io::Result<()> {
        let mut state = self.state.lock();
        let inode = state.file_at(path)?;
        let file = state.files.get_mut(&inode).ok_or(io::ErrorKind::NotFound)?;
        check_range(offset, 1, file.volatile.len)?;
        for image in [&mut file.volatile, &mut file.durable] {
            let mut byte = [0];
            image.read(offset, &mut byte);
            image.write(offset, &[byte[0] ^ mask]);
        }
        Ok(())
    }
}

/// Maps paths to nodes. Keys are strings because comparing `Path`s would dominate a simulation's
/// run time.
type Names = BTreeMap<String, Node>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Node {
    Dir,
    File(u64),
}

#[derive(Debug)]
struct State {
    random: u64,
    /// Counts crashes; a file handle of an earlier boot is stale.
    boot: u64,
    next_inode: u64,
    volatile: Names,
    durable: Names,
    /// Paths that may differ between `volatile` and `durable`.
    unsynced_names: BTreeSet<String>,
    files: BTreeMap<u64, FileState>,
    /// The file count at which [`State::free_removed_files`] next runs.
    files_to_free_at: usize,
    failures: Vec<(SimOp, u32, io::ErrorKind)>,
    capacity: Option<u64>,
    syncs_as_a_whole: bool,
    /// A writeback failed, and `sync_tree` has not reported it yet.
    has_failed: bool,
    keeps_space: bool,
}

#[derive(Debug, Default)]
struct FileState {
    volatile: Image,
    durable: Image,
    /// Pages that differ (or may) between the images.
    dirty: BTreeSet<u64>,
    /// Number of open handles.
    open: usize,
    /// A writeback failed, and no sync has reported it yet.
    has_failed: bool,
    /// Total bytes ever written: the space used when `keeps_space` is off.
    written: u64,
}

/// A file's content. Pages that were never written are not kept; they read as zeroes.
#[derive(Clone, Debug, Default)]
struct Image {
    len: u64,
    /// Shared with the file's other image while the two are equal: syncs and crashes copy no bytes.
    pages: BTreeMap<u64, Arc<[u8; PAGE]>>,
    /// Per page, a bitmap of the written sectors, since a written sector may hold zeroes.
    written: BTreeMap<u64, u8>,
}

impl Image {
    fn note_written(&mut self, offset: u64, len: usize) {
        for_each_page(offset, len, |page, at, range| {
            let sectors = at / SECTOR..=(at + range.len() - 1) / SECTOR;
            *self.written.entry(page).or_default() |= sectors.fold(0, |all, it| all | 1 << it);
        });
    }

    fn read(&self, offset: u64, into: &mut [u8]) {
        for_each_page(offset, into.len(), |page, at, range| {
            if let Some(bytes) = self.pages.get(&page) {
                into[range.clone()].copy_from_slice(&bytes[at..at + range.len()]);
            } else {
                into[range].fill(0);
            }
        });
    }

    fn page_mut(&mut self, page: u64) -> &mut [u8; PAGE] {
        Arc::make_mut(self.pages.entry(page).or_insert_with(|| Arc::new([0; PAGE])))
    }

    fn write(&mut self, offset: u64, from: &[u8]) {
        for_each_page(offset, from.len(), |page, at, range| {
            let bytes = self.page_mut(page);
            bytes[at..at + range.len()].copy_from_slice(&from[range]);
        });
        self.len = self.len.max(offset + from.len() as u64);
    }
}

/// Calls `each(page number, offset in the page, range of the buffer)` for every page that is
/// touched.
fn for_each_page(
    offset: u64,
    len: usize,
    mut each: impl FnMut(u64, usize, std::ops::Range<usize>),
) {
    let mut done = 0;
    while done < len {
        let position = offset + done as u64;
        #[expect(clippy::cast_possible_truncation, reason = "a remainder of PAGE is below PAGE")]
        let at = (position % PAGE as u64) as usize;
        let now = (PAGE - at).min(len - done);
        each(position / PAGE as u64, at, done..done + now);
        done += now;
    }
}

impl State {
    /// SplitMix64.
    fn next_random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        crate::log::mix(self.random)
    }

    fn coin(&mut self) -> bool {
        self.next_random() & 1 == 0
    }

    fn check_failure(&mut self, op: SimOp) -> io::Result<()> {
        let Some(at) = self.failures.iter().position(|failure| failure.0 == op) else {
            return Ok(());
        };
        if self.failures[at].1 > 0 {
            self.failures[at].1 -= 1;
            return Ok(());
        }
        let (_, _, kind) = self.failures.remove(at);
        Err(io::Error::new(kind, format!("simulated failure of {op:?}")))
    }

    /// Applies a pending sync failure. Each file either stays dirty or is marked clean without
    /// being durable.
    fn check_sync_failure(&mut self, inodes: &[u64]) -> io::Result<()> {
        let outcome = self.check_failure(SimOp::Sync);
        if outcome.is_err() {
            for inode in inodes {
                let stays = self.coin();
                if let Some(file) = self.files.get_mut(inode).filter(|_| !stays) {
                    file.dirty.clear();
                }
            }
        }
        outcome
    }

    fn used_bytes(&self) -> u64 {
        self.volatile
            .values()
            .filter_map(|node| match node {
                Node::File(inode) if self.keeps_space => {
                    self.files.get(inode).map(|file| file.volatile.len)
                }
                Node::File(inode) => self.files.get(inode).map(|file| file.written),
                Node::Dir => None,
            })
            .sum()
    }

    fn check_capacity(&self, growth: u64) -> io::Result<()> {
        match self.capacity {
            Some(capacity) if growth > 0 && self.used_bytes() + growth > capacity => {
                Err(io::ErrorKind::StorageFull.into())
            }
            _ => Ok(()),
        }
    }

    fn dir_exists(&self, dir: &Path) -> bool {
        is_root(dir) || self.volatile.get(text(dir)) == Some(&Node::Dir)
    }

    /// Sets or removes a directory entry; not yet durable.
    fn name(&mut self, path: &Path, node: Option<Node>) {
        let path = text(path);
        match node {
            Some(node) => self.volatile.insert(path.to_owned(), node),
            None => self.volatile.remove(path),
        };
        self.unsynced_names.insert(path.to_owned());
    }

    fn file_at(&self, path: &Path) -> io::Result<u64> {
        match self.volatile.get(text(path)) {
            Some(Node::File(inode)) => Ok(*inode),
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn handle(&mut self, boot: u64, inode: u64) -> io::Result<&mut FileState> {
        if boot != self.boot {
            return Err(io::Error::other("the file was opened before a crash"));
        }
        self.files.get_mut(&inode).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Frees unreachable files whenever the number of files has doubled. Those with unsynced
    /// changes stay until the next crash, which draws random numbers for them.
    fn free_removed_files(&mut self) {
        if self.files.len() < self.files_to_free_at {
            return;
        }
        let named: BTreeSet<u64> =
            inodes_of(&self.volatile).chain(inodes_of(&self.durable)).collect();
        self.files.retain(|inode, file| {
            let is_synced = file.dirty.is_empty() && file.volatile.len <= file.durable.len;
            named.contains(inode) || file.open > 0 || !is_synced
        });
        self.files_to_free_at = 2 * self.files.len();
    }

    fn crash(&mut self) -> u64 {
        self.boot += 1;
        self.has_failed = false;
        self.failures.clear();
        let inodes: Vec<u64> = self.files.keys().copied().collect();
        let lost = inodes.into_iter().map(|inode| self.crash_file(inode)).sum();
        self.crash_names();
        lost
    }

    /// Crashes one file and returns the number of its pages that lost writes.
    fn crash_file(&mut self, inode: u64) -> u64 {
        let Some(mut file) = self.files.remove(&inode) else { return 0 };
        (file.open, file.has_failed) = (0, false);
        let mut lost = 0;
        let grew = file.volatile.len > file.durable.len;
        let len = if grew && self.coin() { file.volatile.len } else { file.durable.len };
        for page in std::mem::take(&mut file.dirty) {
            let Some(new) = file.volatile.pages.get(&page) else { continue };
            let written = file.durable.written.get(&page).copied().unwrap_or_default();
            let (old, new) = (file.durable.page_mut(page), &**new);
            match self.next_random() % 3 {
                0 => {}
                1 => *old = *new,
                _ => {
                    let sectors = self.next_random();
                    for sector in 0..PAGE / SECTOR {
                        let range = sector * SECTOR..(sector + 1) * SECTOR;
                        let (old, new) = (&mut old[range.clone()], &new[range]);
                        // A never-written sector may expose stale disk contents. Only a file's
                        // first sector is written atomically.
                        let is_fresh = old != new
                            && written >> sector & 1 == 0
                            && old.iter().all(|byte| *byte == 0);
                        if sectors >> sector & 1 == 1 {
                            old.copy_from_slice(new);
                        } else if is_fresh && (page, sector) != (0, 0) && self.coin() {
                            old.iter_mut()
                                .for_each(|byte| *byte = self.next_random().to_le_bytes()[0]);
                        }
                    }
                }
            }
            lost += u64::from(*old != *new);
            if *old == *new {
                let written = file.volatile.written.get(&page).copied().unwrap_or_default();
                file.durable.written.insert(page, written);
            }
        }
        // Bytes past the surviving length must read as zeroes if the file grows again.
        file.durable.pages.retain(|page, _| page * PAGE as u64 <= len);
        if let Some(bytes) = file.durable.pages.get_mut(&(len / PAGE as u64)) {
            #[expect(clippy::cast_possible_truncation, reason = "a remainder of PAGE")]
            Arc::make_mut(bytes)[(len % PAGE as u64) as usize..].fill(0);
        }
        file.durable.len = len;
        file.volatile = file.durable.clone();
        self.files.insert(inode, file);
        lost
    }

    /// Randomly keeps or reverts each unsynced directory change.
    fn crash_names(&mut self) {
        let unsynced = std::mem::take(&mut self.unsynced_names);
        let mut kept = std::mem::take(&mut self.durable);
        for path in unsynced {
            let (new, old) = (self.volatile.get(&path).copied(), kept.get(&path).copied());
            if new != old && self.coin() {
                match new {
                    Some(node) => kept.insert(path, node),
                    None => kept.remove(&path),
                };
            }
        }
        let mut names = Names::new();
        // A directory's path is a prefix of its children's, so it sorts before them.
        for (path, node) in kept {
            let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
            if parent.is_empty() || names.get(parent) == Some(&Node::Dir) {
                names.insert(path, node);
            }
        }
        let inodes: BTreeSet<u64> = inodes_of(&names).collect();
        self.files.retain(|inode, _| inodes.contains(inode));
        self.volatile = names.clone();
        self.durable = names;
    }
}

fn inodes_of(names: &Names) -> impl Iterator<Item = u64> {
    names.values().filter_map(|node| match node {
        Node::File(inode) => Some(*inode),
        Node::Dir => None,
    })
}

/// A path as the key of [`Names`].
fn text(path: &Path) -> &str {
    path.to_str().unwrap_or_default()
}

/// Returns the common prefix of the paths below `dir`.
fn prefix(dir: &Path) -> String {
    let mut prefix = text(dir).to_owned();
    if !prefix.is_empty() && !prefix.ends_with('/') {
        prefix.push('/');
    }
    prefix
}

/// Returns whether `path`, which starts with `prefix`, is a direct child of that directory.
fn is_child(path: &str, prefix: &str) -> bool {
    path.len() > prefix.len() && !path[prefix.len()..].contains('/')
}

/// Returns whether `dir` is the root or the working directory, which always exist.
fn is_root(dir: &Path) -> bool {
    dir.as_os_str().is_empty() || dir == Path::new(".") || dir.parent().is_none()
}

impl Disk for SimDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        for ancestor in dir.ancestors().filter(|ancestor| !is_root(ancestor)) {
            match state.volatile.get(text(ancestor)) {
                Some(Node::File(_)) => return Err(io::ErrorKind::AlreadyExists.into()),
                Some(Node::Dir) => {}
                None => {
                    state.name(ancestor, Some(Node::Dir));
                }
            }
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let state = self.state.lock();
        let prefix = prefix(dir);
        let from = state.volatile.range(prefix.clone()..).map(|(path, _)| path);
        let below = from.take_while(|path| path.starts_with(&prefix));
        let here = below.filter(|path| is_child(path, &prefix));
        Ok(here.map(|path| path[prefix.len()..].to_owned()).collect())
    }

    fn exists(&self, path: &Path) -> bool {
        let state = self.state.lock();
        is_root(path) || state.volatile.contains_key(text(path))
    }

    fn create(&self, path: &Path, _mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.check_failure(SimOp::Create)?;
        if state.volatile.contains_key(text(path)) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if !path.parent().is_some_and(|parent| state.dir_exists(parent)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        state.free_removed_files();
        let inode = state.next_inode;
        state.next_inode += 1;
        state.files.insert(inode, FileState::default());
        state.name(path, Some(Node::File(inode)));
        Ok(self.handle(&mut state, inode))
    }

    fn open(&self, path: &Path, _mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.check_failure(SimOp::Open)?;
        let inode = state.file_at(path)?;
        Ok(self.handle(&mut state, inode))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_failure(SimOp::Rename)?;
        let inode = state.file_at(from)?;
        if state.volatile.get(text(to)) == Some(&Node::Dir) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        state.name(from, None);
        state.name(to, Some(Node::File(inode)));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_failure(SimOp::Remove)?;
        state.file_at(path)?;
        state.name(path, None);
        Ok(())
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_failure(SimOp::Remove)?;
        if !state.dir_exists(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let gone: Vec<String> = state
            .volatile
            .keys()
            .filter(|path| Path::new(path).starts_with(dir))
            .cloned()
            .collect();
        for path in gone {
            state.name(Path::new(&path), None);
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_failure(SimOp::SyncDir)?;
        if !state.dir_exists(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let prefix = prefix(dir);
        let from = state.unsynced_names.range(prefix.clone()..);
        let now: Vec<String> = from
            .take_while(|path| path.starts_with(&prefix))
            .filter(|path| is_child(path, &prefix))
            .cloned()
            .collect();
        for path in now {
            state.unsynced_names.remove(&path);
            match state.volatile.get(&path).copied() {
                Some(node) => state.durable.insert(path, node),
                None => state.durable.remove(&path),
            };
        }
        Ok(())
    }

    fn sync_tree(&self, _root: &Path) -> io::Result<bool> {
        let mut state = self.state.lock();
        if !state.syncs_as_a_whole {
            return Ok(false);
        }
        let inodes: Vec<u64> = state.files.keys().copied().collect();
        state.check_sync_failure(&inodes)?;
        if std::mem::take(&mut state.has_failed) {
            return Err(io::Error::other("simulated failure to write back"));
        }
        // Like `syncfs`, sync all files and directories.
        inodes.into_iter().for_each(|inode| state.sync_inode(inode));
        state.durable = state.volatile.clone();
        state.unsynced_names.clear();
        Ok(true)
    }

    fn room(&self, _dir: &Path) -> io::Result<Option<u64>> {
        let state = self.state.lock();
        let room = || state.capacity.map_or(u64::MAX, |all| all.saturating_sub(state.used_bytes()));
        Ok((!state.keeps_space).then(room))
    }

    fn space(&self, _dir: &Path) -> io::Result<Option<DiskSpace>> {
        let state = self.state.lock();
        let used_bytes = state.used_bytes();
        let space = |total_bytes: u64| DiskSpace {
            free_bytes: total_bytes.saturating_sub(used_bytes),
            total_bytes,
        };
        Ok(state.capacity.map(space))
    }
}

impl State {
    fn sync_inode(&mut self, inode: u64) {
        let Some(file) = self.files.get_mut(&inode) else { return };
        for page in std::mem::take(&mut file.dirty) {
            if let Some(bytes) = file.volatile.pages.get(&page) {
                file.durable.pages.insert(page, Arc::clone(bytes));
                let written = file.volatile.written.get(&page).copied().unwrap_or_default();
                file.durable.written.insert(page, written);
            }
        }
        file.durable.len = file.volatile.len;
    }
}

impl SimDisk {
    fn handle(&self, state: &mut State, inode: u64) -> Arc<dyn DiskFile> {
        let boot = state.boot;
        if let Some(file) = state.files.get_mut(&inode) {
            file.open += 1;
        }
        Arc::new(SimFile { disk: Arc::clone(&self.state), boot, inode, held: Arc::new(()) })
    }
}

#[derive(Debug)]
struct SimFile {
    disk: Arc<Mutex<State>>,
    boot: u64,
    inode: u64,
    /// Shared with every slice, as the mapping of a real file is.
    held: Arc<()>,
}

impl Drop for SimFile {
    fn drop(&mut self) {
        if let Ok(file) = self.disk.lock().handle(self.boot, self.inode) {
            file.open -= 1;
            file.has_failed &= file.open > 0;
        }
    }
}

/// The result of a read, which keeps its file marked as in use.
struct SimSlice {
    bytes: Vec<u8>,
    _held: Arc<()>,
}

impl AsRef<[u8]> for SimSlice {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl DiskFile for SimFile {
    fn len(&self) -> u64 {
        let mut state = self.disk.lock();
        state.handle(self.boot, self.inode).map_or(0, |file| file.volatile.len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.check_failure(SimOp::Allocate)?;
        let old = state.handle(self.boot, self.inode)?.volatile.len;
        if state.keeps_space {
            state.check_capacity(len.saturating_sub(old))?;
        }
        state.handle(self.boot, self.inode)?.volatile.len = old.max(len);
        Ok(())
    }

    fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        let mut state = self.disk.lock();
        let failure = state.check_failure(SimOp::Write);
        let mut bytes = parts.concat();
        let old = state.handle(self.boot, self.inode)?.volatile.len;
        let written = bytes.len() as u64;
        match state.keeps_space {
            true => state.check_capacity((offset + written).saturating_sub(old))?,
            false => state.check_capacity(written)?,
        }
        state.handle(self.boot, self.inode)?.written += written;
        if failure.is_err() {
            // A failed write keeps either a prefix that ends at a sector boundary, or all bytes.
            let end = (offset + state.next_random() % (bytes.len() as u64 + 1)) / SECTOR as u64;
            let some = (end * SECTOR as u64).saturating_sub(offset);
            let kept = if state.coin() { some } else { bytes.len() as u64 };
            bytes.truncate(usize::try_from(kept).unwrap_or(0));
        }
        let file = state.handle(self.boot, self.inode)?;
        file.volatile.write(offset, &bytes);
        file.volatile.note_written(offset, bytes.len());
        for_each_page(offset, bytes.len(), |page, _, _| {
            file.dirty.insert(page);
        });
        failure
    }

    fn fill(&self, offset: u64, bytes: u64) {
        let Ok(bytes) = usize::try_from(bytes) else { return };
        if let Ok(file) = self.disk.lock().handle(self.boot, self.inode) {
            file.volatile.write(offset, &vec![0; bytes]);
            for_each_page(offset, bytes, |page, _, _| {
                file.dirty.insert(page);
            });
        }
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let mut state = self.disk.lock();
        state.check_failure(SimOp::Read)?;
        let file = state.handle(self.boot, self.inode)?;
        check_range(offset, len, file.volatile.len)?;
        let mut bytes = vec![0; len];
        file.volatile.read(offset, &mut bytes);
        Ok(Bytes::from_owner(SimSlice { bytes, _held: Arc::clone(&self.held) }))
    }

    fn lease(&self) -> Option<InUse> {
        Some(InUse::new(&self.held))
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.handle(self.boot, self.inode)?;
        state.check_sync_failure(&[self.inode])?;
        if std::mem::take(&mut state.handle(self.boot, self.inode)?.has_failed) {
            return Err(io::Error::other("simulated failure to write back"));
        }
        state.sync_inode(self.inode);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk_with_file(seed: u64) -> (SimDisk, Arc<dyn DiskFile>) {
        let disk = SimDisk::new(seed);
        disk.create_dir_all(Path::new("d")).unwrap();
        disk.sync_dir(Path::new("")).unwrap();
        let file = disk.create(Path::new("d/f"), 0).unwrap();
        (disk, file)
    }

    #[test]
    fn synced_bytes_and_names_survive_every_crash() {
        for seed in 0..50 {
            let (disk, file) = disk_with_file(seed);
            file.write_at(5000, &[b"kept"]).unwrap();
            file.sync().unwrap();
            disk.sync_dir(Path::new("d")).unwrap();
            file.write_at(9000, &[b"maybe"]).unwrap();
            disk.crash();
            assert!(file.read(0, 1).is_err(), "handles opened before the crash are stale");
            let file = disk.open(Path::new("d/f"), 0).unwrap();
            assert_eq!(&file.read(5000, 4).unwrap()[..], b"kept");
        }
    }

    #[test]
    fn removed_file_is_freed_unless_open_or_restorable_by_a_crash() {
        let (disk, open) = disk_with_file(1);
        open.write_at(0, &[b"open"]).unwrap();
        open.sync().unwrap();
        disk.remove_file(Path::new("d/f")).unwrap();
        disk.create(Path::new("durable"), 0).unwrap();
        disk.sync_dir(Path::new("")).unwrap();
        disk.remove_file(Path::new("durable")).unwrap();
        for _ in 0..100 {
            disk.create(Path::new("d/short"), 0).unwrap();
            disk.remove_file(Path::new("d/short")).unwrap();
        }
        assert_eq!(&open.read(0, 4).unwrap()[..], b"open");
        let state = disk.state.lock();
        assert!(inodes_of(&state.durable).all(|inode| state.files.contains_key(&inode)));
        assert!(state.files.len() <= 4, "{} files", state.files.len());
    }

    #[test]
    fn unsynced_bytes_and_names_are_lost_in_some_crashes_and_kept_in_others() {
        let (mut lost_name, mut kept_name, mut lost_byte, mut kept_byte) = (0, 0, 0, 0);
        for seed in 0..50 {
            let (disk, file) = disk_with_file(seed);
            file.allocate(4096).unwrap();
            file.sync().unwrap();
            file.write_at(0, &[b"x"]).unwrap();
            disk.crash();
            match disk.open(Path::new("d/f"), 0) {
                Err(_) => lost_name += 1,
                Ok(file) if file.read(0, 1).unwrap()[0] == b'x' => (kept_name, kept_byte) = (1, 1),
                Ok(_) => lost_byte += 1,
            }
        }
        assert!(lost_name > 0 && kept_name > 0 && lost_byte > 0 && kept_byte > 0);
    }

    #[test]
    fn synced_zeroes_survive_a_torn_write_after_them() {
        for seed in 0..200 {
            let (disk, file) = disk_with_file(seed);
            disk.sync_dir(Path::new("d")).unwrap();
            file.write_at(SECTOR as u64 - 1, &[&[7, 0]]).unwrap();
            file.sync().unwrap();
            file.write_at(SECTOR as u64 + 1, &[b"the next entry"]).unwrap();
            disk.crash();
            let file = disk.open(Path::new("d/f"), 0).unwrap();
            assert_eq!(file.read(SECTOR as u64 - 1, 2).unwrap()[..], [7, 0], "{seed}");
        }
    }

    #[test]
    fn a_page_may_be_torn_between_sectors_and_hold_garbage() {
        let page = |seed| {
            let (disk, file) = disk_with_file(seed);
            disk.sync_dir(Path::new("d")).unwrap();
            file.allocate(4096).unwrap();
            file.sync().unwrap();
            file.write_at(0, &[&[7; PAGE]]).unwrap();
            disk.crash();
            disk.open(Path::new("d/f"), 0).unwrap().read(0, PAGE).unwrap()
        };
        let sectors = |bytes: &Bytes, byte: u8| bytes.chunks(SECTOR).any(|s| s == [byte; SECTOR]);
        assert!((0..50).any(|seed| sectors(&page(seed), 0) && sectors(&page(seed), 7)));
        let is_garbage = |byte: &u8| ![0, 7].contains(byte);
        assert!((0..50).any(|seed| page(seed).iter().any(is_garbage)));
        assert!(!(0..50).any(|seed| page(seed)[..SECTOR].iter().any(is_garbage)));
    }

    #[test]
    fn injected_failures_and_a_full_disk_are_temporary() {
        let (disk, file) = disk_with_file(1);
        disk.fail_after(SimOp::Sync, 1, io::ErrorKind::Other);
        file.sync().unwrap();
        file.sync().unwrap_err();
        file.sync().unwrap();
        disk.set_capacity(Some(100));
        let full = file.allocate(101).unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
        let space = disk.space(Path::new("d")).unwrap();
        assert_eq!(space, Some(DiskSpace { free_bytes: 100, total_bytes: 100 }));
        disk.set_capacity(None);
        file.allocate(101).unwrap();
        assert_eq!(disk.used_bytes(), 101);
    }

    #[test]
    fn crashes_are_deterministic_for_a_seed() {
        let run = || {
            let (disk, file) = disk_with_file(42);
            disk.sync_dir(Path::new("d")).unwrap();
            file.allocate(64 << 10).unwrap();
            file.sync().unwrap();
            file.write_at(0, &[&[9; 64 << 10]]).unwrap();
            disk.crash();
            disk.open(Path::new("d/f"), 0).unwrap().read(0, 64 << 10).unwrap()
        };
        assert_eq!(run(), run());
    }
}
