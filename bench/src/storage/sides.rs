//! The append implementations under comparison: a bare file and the log, writing the same number of
//! bytes.

use std::fs::{self, File, OpenOptions};
use std::hint::black_box;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_platform::measure::evict_pages;
use highwater_storage::{Disk, EntryMeta, Log, LogOptions, LogStart, RealDisk, RecycledFiles};

use super::compare::Side;

pub(crate) const KIB: usize = 1 << 10;
pub(crate) const MIB: usize = 1 << 20;
pub(super) const START: LogStart = LogStart { first_index: 1, prev_term: 0, next_offset: 0 };
/// Bare files are as large as a segment, and are written from the start again when they are full.
pub(super) const FILE_BYTES: usize = 64 * MIB;
const FRAME_HEADER_BYTES: usize = 80;

/// Returns the number of bytes that the log writes for a payload of this size.
pub(super) fn frame_bytes(payload: usize) -> usize {
    (FRAME_HEADER_BYTES + payload).next_multiple_of(8)
}

/// The step that follows each write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterWrite {
    Nothing,
    /// The loop checksums what it writes, as the log does, and nothing is synced.
    Checksum,
    Sync,
}

/// A sequentially written file. When full, it is overwritten if `recycled`, and otherwise
/// recreated.
pub(crate) struct BareAppend {
    file: File,
    path: PathBuf,
    recycled: bool,
    position: usize,
    body: Vec<u8>,
    after: AfterWrite,
}

impl BareAppend {
    pub(crate) fn new(
        path: &Path,
        recycled: bool,
        payload_bytes: usize,
        after: AfterWrite,
    ) -> anyhow::Result<Self> {
        let file = open_new(path)?;
        highwater_platform::platform().allocate(&file, 0, FILE_BYTES as u64)?;
        if recycled {
            file.write_all_at(&payload(FILE_BYTES), 0)?;
        }
        file.sync_all()?;
        let body = payload(frame_bytes(payload_bytes));
        Ok(Self { file, path: path.to_path_buf(), recycled, position: 0, body, after })
    }
}

impl Side for BareAppend {
    fn operation(&mut self) -> anyhow::Result<()> {
        if self.position + self.body.len() > FILE_BYTES {
            if !self.recycled {
                fs::remove_file(&self.path)?;
                let payload_bytes = self.body.len() - FRAME_HEADER_BYTES;
                *self = Self::new(&self.path.clone(), false, payload_bytes, self.after)?;
            }
            self.position = 0;
        }
        if self.after == AfterWrite::Checksum {
            black_box(crc32fast::hash(&self.body));
        }
        self.file.write_all_at(&self.body, self.position as u64)?;
        self.position += self.body.len();
        if self.after == AfterWrite::Sync {
            self.file.sync_data()?;
        }
        Ok(())
    }
}

/// A log that deletes its sealed segments between rounds, so that the disk does not fill up.
pub(super) struct LogAppend {
    pub(super) log: Log,
    body: Vec<u8>,
    after: AfterWrite,
}

impl LogAppend {
    /// With `recycled`, warms up the log until its segments use recycled files.
    pub(super) fn new(
        dir: &Path,
        recycled: bool,
        payload_bytes: usize,
        after: AfterWrite,
    ) -> anyhow::Result<Self> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
        let spares = recycled.then(|| RecycledFiles::new(1 << 30));
        let options = LogOptions { spares, ..LogOptions::default() };
        let log = Log::create(disk, dir, START, options)?;
        let mut new = Self { log, body: payload(MIB), after: AfterWrite::Nothing };
        while recycled && new.log.first_index() < 100 {
            new.operation()?;
            new.clean_up()?;
        }
        sync(&mut new.log)?;
        Ok(Self { body: payload(payload_bytes), after, ..new })
    }
}

impl Side for LogAppend {
    fn operation(&mut self) -> anyhow::Result<()> {
        append(&mut self.log, &self.body)?;
        if self.after == AfterWrite::Sync { sync(&mut self.log) } else { Ok(()) }
    }

    fn clean_up(&mut self) -> anyhow::Result<()> {
        let segments = self.log.segments();
        if let (true, Some(active)) = (segments.len() > 1, segments.last()) {
            self.log.truncate_prefix(active.first_index)?;
        }
        Ok(())
    }
}

pub(super) fn append(log: &mut Log, body: &[u8]) -> anyhow::Result<()> {
    let index = log.last_index() + 1;
    black_box(log.append(&meta(index), &[body])?);
    Ok(())
}

/// Appends a body with a precomputed CRC-32C.
pub(super) fn append_summed(log: &mut Log, body: &[u8], crc32c: u32) -> anyhow::Result<()> {
    let index = log.last_index() + 1;
    black_box(log.append_with_checksum(&meta(index), &[body], crc32c)?);
    Ok(())
}

pub(super) fn sync(log: &mut Log) -> anyhow::Result<()> {
    let point = log.sync_point();
    point.sync()?;
    log.mark_durable(&point);
    Ok(())
}

pub(super) fn open_new(path: &Path) -> anyhow::Result<File> {
    Ok(OpenOptions::new().read(true).write(true).create_new(true).open(path)?)
}

/// Syncs the files in a directory and evicts them from the page cache.
pub(super) fn evict_page_cache(dir: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(dir)? {
        let file = File::open(entry?.path())?;
        file.sync_all()?;
        evict_pages(&file, 0, None)?;
    }
    Ok(())
}

fn meta(index: u64) -> EntryMeta {
    EntryMeta {
        index,
        term: 1,
        kind: 1,
        offset_span: 1,
        append_time_ms: 0,
        max_timestamp_ms: i64::try_from(index).unwrap_or(0),
    }
}

/// Returns `len` incompressible bytes.
pub(super) fn payload(len: usize) -> Vec<u8> {
    let mut word = 1_u64;
    let mut bytes = Vec::with_capacity(len + 8);
    while bytes.len() < len {
        word = word.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        bytes.extend_from_slice(&word.to_be_bytes());
    }
    bytes.truncate(len);
    bytes
}
