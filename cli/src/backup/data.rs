//! Reading and checking data files.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use futures::future::try_join_all;
use highwater_client::{LARGE_BATCH_BYTES_MAX, StoredBatch};
use highwater_remote::format::Object;

use super::location::{Files, Location};
use super::manifest::{BatchId, DataFile, StoredObject};
use super::remote::Remote;
use super::{Checked, Damage, ReadError, blocking};

/// The size of the base offset and length fields that start a batch.
const BATCH_PREFIX_BYTES: usize = 12;
const BUFFER_BYTES: usize = 64 << 10;
/// An object is downloaded in ranges of this size, several at a time.
const RANGE_BYTES: u64 = 4 << 20;
const CONCURRENT_RANGES: u64 = 5;

/// A running summary of consecutive batches.
#[derive(Clone, Debug, Default)]
pub(crate) struct Digest {
    hasher: crc32fast::Hasher,
    pub(crate) bytes: u64,
    pub(crate) records: u64,
    pub(crate) next_offset: i64,
    first_offset: Option<i64>,
    pub(super) last_batch: Option<BatchId>,
}

impl Digest {
    pub(crate) fn add(&mut self, batch: &StoredBatch) {
        self.hasher.update(batch.bytes());
        self.bytes += batch.bytes().len() as u64;
        self.records += batch.record_count();
        self.next_offset = batch.next_offset();
        self.first_offset.get_or_insert(batch.first_offset());
        self.last_batch = Some(BatchId::from_batch(batch));
    }

    /// Describes a file that holds exactly these batches. A file in a bucket has an `etag`.
    pub(super) fn file(&self, path: String, etag: Option<String>) -> DataFile {
        let Self { bytes, records, next_offset, first_offset, last_batch, .. } = *self;
        let object = etag.and_then(|etag| {
            Some(StoredObject { etag, first_offset: first_offset?, last_batch: last_batch? })
        });
        let crc32 = Some(self.hasher.clone().finalize());
        DataFile { path, bytes, records, next_offset, crc32, object }
    }

    /// Whether a file holds exactly these batches.
    pub(crate) fn matches(&self, file: &DataFile) -> bool {
        self.file(file.path.clone(), None) == DataFile { object: None, ..file.clone() }
    }
}

/// Counts a batch's records at or after `start`. The result is an upper bound if the batch contains
/// `start` and has been compacted.
pub(crate) fn records_from(batch: &StoredBatch, start: i64) -> u64 {
    let offsets = u64::try_from(batch.next_offset().saturating_sub(start)).unwrap_or(0);
    batch.record_count().min(offsets)
}

/// The result of reading an intact file in full.
#[derive(Debug, Default)]
pub(crate) struct Scan {
    pub(crate) digest: Digest,
    /// Whether a format 1 file has bytes that its manifest does not count.
    pub(crate) has_trailing_bytes: bool,
    /// The number of records from the `start` offset passed to [`scan`]. This field and those below
    /// skip batches that end before that offset.
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    pub(crate) first_offset: Option<i64>,
}

/// What a new run needs to know about an intact file to reuse it.
pub(crate) struct Summary {
    /// The entry for the new manifest.
    pub(crate) file: DataFile,
    /// The number of records from the new run's first offset.
    pub(crate) records: u64,
    pub(crate) last_batch: Option<BatchId>,
    pub(crate) has_trailing_bytes: bool,
}

/// Reads a whole file and checks it against its manifest entry.
pub(crate) async fn scan(files: &Files, file: &DataFile, start: i64) -> Checked<Scan> {
    ReadError::separate(match files.location {
        Location::Bucket(_) => scan_batches(files, file, start).await,
        // Local reads never yield, so they get their own thread.
        Location::Directory(_) => {
            let (files, file) = (files.clone(), file.clone());
            blocking(move || futures::executor::block_on(scan_batches(&files, &file, start))).await
        }
    })
}

async fn scan_batches(files: &Files, file: &DataFile, start: i64) -> Result<Scan, ReadError> {
    let mut batches = Batches::open(files, file).await?;
    let mut scan = Scan::default();
    while let Some(batch) = batches.next_batch().await? {
        if batch.next_offset() <= start {
            continue;
        }
        scan.records += records_from(&batch, start);
        scan.bytes += batch.bytes().len() as u64;
        scan.first_offset.get_or_insert(batch.first_offset());
    }
    Ok(Scan { digest: batches.digest, has_trailing_bytes: batches.has_trailing_bytes, ..scan })
}

/// Classifies a failed read of a data file. A bad sector is damage, so that `verify` lists it and
/// `create` copies the events again. That is safe because no data file is ever replaced, and only
/// manifests decide which are deleted.
fn read_error(path: &Path, error: &io::Error) -> ReadError {
    const EIO: i32 = 5;
    match error.raw_os_error() {
        Some(EIO) => Damage::new(path, error).into(),
        _ => ReadError::io(path, error),
    }
}

/// The source of a file's bytes.
enum Input<'a> {
    File(BufReader<File>, PathBuf),
    /// `buffered` ends at the byte `position`.
    Object {
        remote: &'a Remote,
        buffered: VecDeque<Bytes>,
        position: u64,
    },
}

impl Input<'_> {
    async fn read_exact(&mut self, file: &DataFile, mut out: &mut [u8]) -> Result<(), ReadError> {
        let (remote, buffered, position) = match self {
            Self::File(reader, path) => {
                return reader.read_exact(out).map_err(|error| read_error(path, &error));
            }
            Self::Object { remote, buffered, position } => (*remote, buffered, position),
        };
        while !out.is_empty() {
            if buffered.is_empty() {
                let first = *position;
                let ranges = (0..CONCURRENT_RANGES)
                    .map(|index| first + index * RANGE_BYTES)
                    .filter(|start| *start < file.bytes)
                    .map(|start| {
                        remote.get_range(&file.path, start..file.bytes.min(start + RANGE_BYTES))
                    });
                buffered.extend(try_join_all(ranges).await?);
                *position += CONCURRENT_RANGES * RANGE_BYTES;
            }
            let Some(chunk) = buffered.front_mut() else {
                return Err(remote.damage(&file.path, "the file is truncated").into());
            };
            let length = chunk.len().min(out.len());
            chunk.copy_to_slice(&mut out[..length]);
            out = &mut out[length..];
            if chunk.is_empty() {
                buffered.pop_front();
            }
        }
        Ok(())
    }
}

/// The batches of one data file. The file's checksum is compared after the last batch.
pub(crate) struct Batches<'a> {
    files: &'a Files,
    input: Input<'a>,
    expected: DataFile,
    digest: Digest,
    has_trailing_bytes: bool,
}

impl<'a> Batches<'a> {
    pub(crate) async fn open(files: &'a Files, expected: &DataFile) -> Result<Self, ReadError> {
        let (mut expected, mut has_trailing_bytes) = (expected.clone(), false);
        let input = match (&files.location, files.tiered.get(&expected.path)) {
            (Location::Directory(backup_dir), _) => {
                let path = backup_dir.join(&expected.path);
                let file = File::open(&path).map_err(|error| read_error(&path, &error))?;
                let bytes = file.metadata().map_err(|error| read_error(&path, &error))?.len();
                has_trailing_bytes = bytes > expected.bytes;
                // An interrupted backup run in format 1 (which has no `crc32`) leaves trailing
                // bytes, which are ignored.
                if bytes < expected.bytes || (has_trailing_bytes && expected.crc32.is_some()) {
                    let problem = format!("it has {bytes} bytes instead of {}", expected.bytes);
                    return Err(Damage::new(&path, problem).into());
                }
                Input::File(BufReader::with_capacity(BUFFER_BYTES, file), path)
            }
            (Location::Bucket(remote), None) => {
                Input::Object { remote, buffered: VecDeque::new(), position: 0 }
            }
            // Decoding verifies a tiered object. Its committed batches then form the file.
            (Location::Bucket(remote), Some(listed)) => {
                let object = Object::decode(listed, &remote.get(&expected.path).await?);
                let batches = object
                    .map_err(|error| remote.format_error(&expected.path, error))?
                    .into_committed();
                let counts = batches.iter().map(|batch| batch.header.record_count);
                expected.records = counts.map(|count| u64::try_from(count).unwrap_or(0)).sum();
                expected.bytes = batches.iter().map(|batch| batch.bytes.len() as u64).sum();
                expected.crc32 = None;
                let buffered = batches.into_iter().map(|batch| batch.bytes).collect();
                Input::Object { remote, buffered, position: expected.bytes }
            }
        };
        Ok(Self { files, input, expected, digest: Digest::default(), has_trailing_bytes })
    }

    pub(crate) async fn next_batch(&mut self) -> Result<Option<StoredBatch>, ReadError> {
        let remaining = self.expected.bytes - self.digest.bytes;
        if remaining == 0 {
            return self.check_end().map(|()| None);
        }
        let mut prefix = [0; BATCH_PREFIX_BYTES];
        self.input.read_exact(&self.expected, &mut prefix).await?;
        let length = StoredBatch::length(&prefix)
            .filter(|length| *length <= LARGE_BATCH_BYTES_MAX && *length as u64 <= remaining)
            .ok_or_else(|| self.bad_batch("its length is invalid"))?;
        let mut bytes = vec![0; length];
        let (head, rest) = bytes.split_at_mut(BATCH_PREFIX_BYTES);
        head.copy_from_slice(&prefix);
        self.input.read_exact(&self.expected, rest).await?;
        let batch = StoredBatch::parse(bytes.into()).map_err(|cause| self.bad_batch(&cause))?;
        // A batch's checksum does not cover its base offset, and format 1 has no file checksum.
        if !(self.digest.next_offset..self.expected.next_offset).contains(&batch.first_offset())
            || batch.next_offset() > self.expected.next_offset
        {
            return Err(self.bad_batch(&format!("offset {} is out of order", batch.first_offset())));
        }
        self.digest.add(&batch);
        self.files.meter.count_read(&batch);
        Ok(Some(batch))
    }

    fn check_end(&self) -> Result<(), ReadError> {
        let (actual, expected) = (self.digest.file(String::new(), None), &self.expected);
        if actual.records != expected.records {
            let problem =
                format!("it has {} events instead of {}", actual.records, expected.records);
            return Err(self.damage(problem));
        }
        if expected.crc32.is_some() && actual.crc32 != expected.crc32 {
            return Err(self.damage("its checksum does not match"));
        }
        Ok(())
    }

    fn damage(&self, problem: impl std::fmt::Display) -> ReadError {
        self.files.damage(&self.expected.path, problem).into()
    }

    fn bad_batch(&self, problem: &str) -> ReadError {
        self.damage(format!("batch at byte {}: {problem}", self.digest.bytes))
    }
}

/// Reads a partition's files in order, and skips batches that end before `from`.
pub(crate) struct PartitionBatches<'a> {
    files: &'a Files,
    remaining: std::slice::Iter<'a, DataFile>,
    current: Option<Batches<'a>>,
    from: i64,
}

impl<'a> PartitionBatches<'a> {
    pub(crate) fn new(files: &'a Files, entries: &'a [DataFile], from: i64) -> Self {
        Self { files, remaining: entries.iter(), current: None, from }
    }

    pub(crate) async fn next_batch(&mut self) -> Result<Option<StoredBatch>, ReadError> {
        loop {
            if let Some(current) = &mut self.current {
                while let Some(batch) = current.next_batch().await? {
                    if batch.next_offset() > self.from {
                        return Ok(Some(batch));
                    }
                }
            }
            match self.remaining.find(|file| file.next_offset > self.from) {
                Some(file) => self.current = Some(Batches::open(self.files, file).await?),
                None => return Ok(None),
            }
        }
    }
}
