//! A deterministic in-memory file system that simulates data loss on a crash.
//!
//! Every file has a volatile copy (what reads see) and a durable one (what survives). A crash
//! keeps any subset of the unsynced 4 KiB pages and of the unsynced directory changes. Pages may be
//! torn at 512-byte sectors, with garbage in sectors that had never been written.

mod contents;
mod faults;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Disk, DiskFile, DiskSpace, InUse, check_range};
use contents::{FileContents, PAGE, SECTOR, for_each_page};
use faults::ArmedFault;
pub use faults::CallFault;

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
                fault: None,
                halts_in: None,
                capacity: None,
                supports_sync_tree: true,
                has_writeback_error: false,
                reliable_preallocation: true,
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

    /// Runs `work` as a process that dies after `operations` disk operations: later ones fail and
    /// change nothing. Returns whether that cut the work short.
    #[doc(hidden)]
    pub fn halt_during(&self, operations: u32, work: impl FnOnce()) -> bool {
        self.state.lock().halts_in = Some(operations.into());
        work();
        self.state.lock().halts_in.take().is_some_and(i64::is_negative)
    }

    /// Simulates a failed background writeback: some dirty pages are marked clean without being
    /// durable. The next sync of an affected file reports the error once, unless all its handles
    /// were closed in between.
    pub fn fail_write_back(&self) {
        let mut state = self.state.lock();
        let inodes: Vec<u64> = state.files.keys().copied().collect();
        for inode in inodes {
            let stays_dirty = state.random_bool();
            let Some(file) = state.files.get_mut(&inode).filter(|file| !file.dirty.is_empty())
            else {
                continue;
            };
            file.has_writeback_error = file.open > 0;
            if !stays_dirty {
                file.dirty.clear();
            }
            state.has_writeback_error = true;
        }
    }

    /// Enables or disables support for `sync_tree`.
    pub fn set_supports_sync_tree(&self, is_supported: bool) {
        self.state.lock().supports_sync_tree = is_supported;
    }

    /// Sets whether preallocation is reliable. If not, every write uses new space, as with
    /// copy-on-write, and a full disk fails `write_at`.
    pub fn set_reliable_preallocation(&self, is_reliable: bool) {
        self.state.lock().reliable_preallocation = is_reliable;
    }

    /// Limits the total size of all files. Growing beyond it fails with `StorageFull`.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    /// The space that all files use.
    pub fn used_bytes(&self) -> u64 {
        self.state.lock().used_bytes()
    }

    /// Simulates corruption: flips the bits of `mask` in one byte of both copies of a file.
    pub fn flip(&self, path: &Path, offset: u64, mask: u8) -> io::Result<()> {
        let mut state = self.state.lock();
        let inode = state.file_at(path)?;
        let file = state.files.get_mut(&inode).ok_or(io::ErrorKind::NotFound)?;
        check_range(offset, 1, file.volatile.len)?;
        for contents in [&mut file.volatile, &mut file.durable] {
            let mut byte = [0];
            contents.read(offset, &mut byte);
            contents.write(offset, &[byte[0] ^ mask]);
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

#[derive(Clone, Debug)]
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
    fault: Option<ArmedFault>,
    /// The operations that may still run; negative once one was refused.
    halts_in: Option<i64>,
    capacity: Option<u64>,
    supports_sync_tree: bool,
    /// A writeback failed, and `sync_tree` has not reported it yet.
    has_writeback_error: bool,
    reliable_preallocation: bool,
}

#[derive(Clone, Debug, Default)]
struct FileState {
    volatile: FileContents,
    durable: FileContents,
    /// Pages that may differ between `volatile` and `durable`.
    dirty: BTreeSet<u64>,
    /// Pages within the length that have no space allocated.
    holes: BTreeSet<u64>,
    /// Number of open handles.
    open: usize,
    /// A writeback failed, and no sync has reported it yet.
    has_writeback_error: bool,
    /// Total bytes ever written: the space used when `reliable_preallocation` is off.
    written: u64,
}

impl State {
    /// SplitMix64.
    fn next_random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        crate::log::mix(self.random)
    }

    fn random_bool(&mut self) -> bool {
        self.next_random() & 1 == 0
    }

    fn is_halted(&self) -> bool {
        self.halts_in.is_some_and(i64::is_negative)
    }

    fn check_failure(&mut self, op: SimOp) -> io::Result<()> {
        self.halts_in = self.halts_in.map(|operations| operations - 1);
        if self.is_halted() {
            return Err(io::Error::other("the simulated process has died"));
        }
        self.check_call(op)?;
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
        if outcome.is_err() && !self.is_halted() {
            for inode in inodes {
                let stays_dirty = self.random_bool();
                if let Some(file) = self.files.get_mut(inode).filter(|_| !stays_dirty) {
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
                Node::File(inode) if self.reliable_preallocation => {
                    let file = self.files.get(inode)?;
                    Some(file.volatile.len.saturating_sub((file.holes.len() * PAGE) as u64))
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
        is_root(dir) || self.volatile.get(path_key(dir)) == Some(&Node::Dir)
    }

    /// Sets or removes a directory entry; not yet durable.
    fn set_entry(&mut self, path: &Path, node: Option<Node>) {
        let path = path_key(path);
        match node {
            Some(node) => self.volatile.insert(path.to_owned(), node),
            None => self.volatile.remove(path),
        };
        self.unsynced_names.insert(path.to_owned());
    }

    fn file_at(&self, path: &Path) -> io::Result<u64> {
        match self.volatile.get(path_key(path)) {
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

    /// Frees unreachable files whenever the number of files has doubled. Files with unsynced
    /// changes stay until the next crash: it draws random numbers for them, so freeing them would
    /// change the rest of the run.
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
        self.has_writeback_error = false;
        self.failures.clear();
        let inodes: Vec<u64> = self.files.keys().copied().collect();
        let lost = inodes.into_iter().map(|inode| self.crash_file(inode)).sum();
        self.crash_names();
        lost
    }

    /// Crashes one file and returns the number of its pages that lost writes.
    fn crash_file(&mut self, inode: u64) -> u64 {
        let Some(mut file) = self.files.remove(&inode) else { return 0 };
        (file.open, file.has_writeback_error) = (0, false);
        let mut lost = 0;
        let grew = file.volatile.len > file.durable.len;
        let len = if grew && self.random_bool() { file.volatile.len } else { file.durable.len };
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
                        } else if is_fresh && (page, sector) != (0, 0) && self.random_bool() {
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
            if new != old && self.random_bool() {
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
fn path_key(path: &Path) -> &str {
    path.to_str().unwrap_or_default()
}

/// Returns the common prefix of the paths below `dir`.
fn prefix(dir: &Path) -> String {
    let mut prefix = path_key(dir).to_owned();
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
    dir.is_empty() || dir == Path::new(".") || dir.parent().is_none()
}

impl Disk for SimDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_call("create_dir_all")?;
        for ancestor in dir.ancestors().filter(|ancestor| !is_root(ancestor)) {
            match state.volatile.get(path_key(ancestor)) {
                Some(Node::File(_)) => return Err(io::ErrorKind::AlreadyExists.into()),
                Some(Node::Dir) => {}
                None => {
                    state.set_entry(ancestor, Some(Node::Dir));
                }
            }
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut state = self.state.lock();
        state.check_call("list")?;
        let prefix = prefix(dir);
        let from = state.volatile.range(prefix.clone()..).map(|(path, _)| path);
        let below = from.take_while(|path| path.starts_with(&prefix));
        let children = below.filter(|path| is_child(path, &prefix));
        Ok(children.map(|path| path[prefix.len()..].to_owned()).collect())
    }

    fn exists(&self, path: &Path) -> bool {
        self.try_exists(path).unwrap_or(false)
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        let mut state = self.state.lock();
        state.check_call("exists")?;
        Ok(is_root(path) || state.volatile.contains_key(path_key(path)))
    }

    fn create(&self, path: &Path, _mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.check_failure(SimOp::Create)?;
        if state.volatile.contains_key(path_key(path)) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if !path.parent().is_some_and(|parent| state.dir_exists(parent)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        state.free_removed_files();
        let inode = state.next_inode;
        state.next_inode += 1;
        state.files.insert(inode, FileState::default());
        state.set_entry(path, Some(Node::File(inode)));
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
        if state.volatile.get(path_key(to)) == Some(&Node::Dir) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        state.set_entry(from, None);
        state.set_entry(to, Some(Node::File(inode)));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_failure(SimOp::Remove)?;
        state.file_at(path)?;
        state.set_entry(path, None);
        Ok(())
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_failure(SimOp::Remove)?;
        if !state.dir_exists(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let removed: Vec<String> = state
            .volatile
            .keys()
            .filter(|path| Path::new(path).starts_with(dir))
            .cloned()
            .collect();
        for path in removed {
            state.set_entry(Path::new(&path), None);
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
        let children: Vec<String> = from
            .take_while(|path| path.starts_with(&prefix))
            .filter(|path| is_child(path, &prefix))
            .cloned()
            .collect();
        for path in children {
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
        if !state.supports_sync_tree {
            return Ok(false);
        }
        let inodes: Vec<u64> = state.files.keys().copied().collect();
        state.check_sync_failure(&inodes)?;
        if std::mem::take(&mut state.has_writeback_error) {
            return Err(io::Error::other("simulated failure to write back"));
        }
        // Like `syncfs`, sync all files and directories.
        inodes.into_iter().for_each(|inode| state.sync_inode(inode));
        state.durable = state.volatile.clone();
        state.unsynced_names.clear();
        Ok(true)
    }

    fn free_bytes_if_unreservable(&self, _dir: &Path) -> io::Result<Option<u64>> {
        let mut state = self.state.lock();
        state.check_call("free_bytes")?;
        let free_bytes =
            || state.capacity.map_or(u64::MAX, |all| all.saturating_sub(state.used_bytes()));
        Ok((!state.reliable_preallocation).then(free_bytes))
    }

    fn space(&self, _dir: &Path) -> io::Result<Option<DiskSpace>> {
        let mut state = self.state.lock();
        state.check_call("space")?;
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
            file.has_writeback_error &= file.open > 0;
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
        if state.reliable_preallocation {
            state.check_capacity(len.saturating_sub(old))?;
        }
        state.handle(self.boot, self.inode)?.volatile.len = old.max(len);
        Ok(())
    }

    fn reallocate(&self, range: Range<u64>) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.check_call("reallocate")?;
        state.fill_holes(self.inode, range.start, range.end)
    }

    fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        let mut state = self.disk.lock();
        let failure = state.check_failure(SimOp::Write);
        if state.is_halted() {
            return failure;
        }
        let mut bytes = parts.concat();
        let old = state.handle(self.boot, self.inode)?.volatile.len;
        let written = bytes.len() as u64;
        match state.reliable_preallocation {
            true => state.check_capacity((offset + written).saturating_sub(old))?,
            false => state.check_capacity(written)?,
        }
        state.fill_holes(self.inode, offset, offset + written)?;
        state.handle(self.boot, self.inode)?.written += written;
        if failure.is_err() {
            // A failed write keeps either a prefix that ends at a sector boundary, or all bytes.
            let end = (offset + state.next_random() % (bytes.len() as u64 + 1)) / SECTOR as u64;
            let prefix_len = (end * SECTOR as u64).saturating_sub(offset);
            let kept = if state.random_bool() { prefix_len } else { bytes.len() as u64 };
            bytes.truncate(usize::try_from(kept).unwrap_or(0));
        }
        let file = state.handle(self.boot, self.inode)?;
        file.volatile.write(offset, &bytes);
        file.volatile.mark_written(offset, bytes.len());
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

    fn written_from(&self, offset: u64) -> io::Result<Option<u64>> {
        self.disk.lock().check_call("written_from")?;
        Ok((offset < self.len()).then_some(offset))
    }

    fn lease(&self) -> Option<InUse> {
        Some(InUse::new(&self.held))
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.handle(self.boot, self.inode)?;
        state.check_sync_failure(&[self.inode])?;
        if std::mem::take(&mut state.handle(self.boot, self.inode)?.has_writeback_error) {
            return Err(io::Error::other("simulated failure to write back"));
        }
        state.sync_inode(self.inode);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
