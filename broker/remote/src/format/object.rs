//! An object: record batches and markers exactly as a Kafka consumer receives them, followed by
//! their index.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use highwater_wire::batch::BatchHeader;

use super::codec::verify;
use super::{Aborted, Block, EpochStart, FormatError, ListedObject, Name, ObjectIndex, require};

/// Maximum size of an object's batches.
pub const OBJECT_BYTES_MAX: u64 = 64 << 20;
/// Maximum size of a block, unless it is a single batch.
const BLOCK_BYTES_MAX: u64 = 128 << 10;

/// A record batch or a marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Its header, whose base offset is not negative.
    pub header: BatchHeader,
    /// All of it, including the header.
    pub bytes: Bytes,
}

impl Batch {
    /// Returns the offsets that it occupies.
    pub fn offsets(&self) -> Range<u64> {
        offsets_of(&self.header)
    }

    /// Returns the latest timestamp of its records, or `i64::MIN` for a marker.
    pub fn max_timestamp_ms(&self) -> i64 {
        max_timestamp_of(&self.header)
    }
}

fn read_header(bytes: &[u8]) -> Result<BatchHeader, FormatError> {
    let is_valid = |it: &BatchHeader| it.base_offset >= 0 && it.total_bytes() <= bytes.len();
    let header = BatchHeader::read(bytes).ok().filter(is_valid);
    header.ok_or(FormatError::Malformed("a batch has an invalid header"))
}

fn offsets_of(header: &BatchHeader) -> Range<u64> {
    let base_offset = header.base_offset.cast_unsigned();
    base_offset..base_offset + u64::from(header.offset_span())
}

fn max_timestamp_of(header: &BatchHeader) -> i64 {
    if header.is_control() { i64::MIN } else { header.max_timestamp_ms }
}

impl Block {
    /// Returns this block's part of `bytes`, which start at `position` in the object.
    pub fn slice(&self, bytes: &Bytes, position: u64) -> Result<Bytes, FormatError> {
        let relative = |at: u64| usize::try_from(at.checked_sub(position)?).ok();
        match (relative(self.bytes.start), relative(self.bytes.end)) {
            (Some(start), Some(end)) if end <= bytes.len() => Ok(bytes.slice(start..end)),
            _ => Err(FormatError::Malformed("a block is truncated")),
        }
    }

    /// Verifies the checksum of the block's bytes.
    pub fn verify(&self, bytes: &[u8]) -> Result<(), FormatError> {
        verify(bytes, self.checksum)
    }

    /// Splits the block's bytes, which must have passed [`Self::verify`].
    pub fn batches(&self, mut bytes: Bytes) -> Result<Vec<Batch>, FormatError> {
        let (mut batches, mut next_offset) = (Vec::new(), self.offsets.start);
        while !bytes.is_empty() {
            let header = read_header(&bytes)?;
            let offsets = offsets_of(&header);
            require(offsets.start == next_offset, "the batches' offsets are not contiguous")?;
            next_offset = offsets.end;
            batches.push(Batch { header, bytes: bytes.split_to(header.total_bytes()) });
        }
        require(next_offset == self.offsets.end, "a block does not have its indexed offsets")?;
        Ok(batches)
    }
}

/// A whole object, verified and decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// Its batches and markers, with contiguous offsets.
    pub batches: Vec<Batch>,
    /// Its index.
    pub index: ObjectIndex,
}

impl Object {
    /// Verifies and decodes the object that `listed` describes.
    pub fn decode(listed: &ListedObject, bytes: &Bytes) -> Result<Self, FormatError> {
        let index = usize::try_from(listed.batch_bytes).ok().and_then(|at| bytes.get(at..));
        let index = index.ok_or(FormatError::Malformed("the object is truncated"))?;
        let index = ObjectIndex::decode(listed, index)?;
        let mut batches = Vec::new();
        for block in &index.blocks {
            let bytes = block.slice(bytes, 0)?;
            block.verify(&bytes)?;
            batches.extend(block.batches(bytes)?);
        }
        Ok(Self { batches, index })
    }

    /// Returns the batches without markers and aborted transactions.
    pub fn into_committed(mut self) -> Vec<Batch> {
        let mut aborted = self.index.aborted.iter().peekable();
        let mut aborted_until = BTreeMap::new();
        self.batches.retain(|batch| {
            let (header, offset) = (&batch.header, batch.offsets().start);
            while let Some(begun) = aborted.next_if(|it| it.first_offset <= offset) {
                aborted_until.insert(begun.producer_id, begun.marker_offset);
            }
            let is_aborted = header.is_transactional()
                && aborted_until.get(&header.producer_id).is_some_and(|end| offset < *end);
            !is_aborted && !header.is_control()
        });
        self.batches
    }
}

impl ListedObject {
    /// Verifies an object whose manifest is lost, and returns its entry for a new one.
    pub fn describe(
        name: Name,
        bytes: &Bytes,
        last_append_time_ms: i64,
    ) -> Result<Self, FormatError> {
        let base_offset = offsets_of(&read_header(bytes)?).start;
        let (mut batch_bytes, mut end_offset) = (0, base_offset);
        // The index starts where the bytes no longer continue the batches.
        while let Ok(header) = read_header(&bytes[batch_bytes..])
            && offsets_of(&header).start == end_offset
        {
            (batch_bytes, end_offset) =
                (batch_bytes + header.total_bytes(), offsets_of(&header).end);
        }
        let listed = Self {
            name,
            base_offset,
            end_offset,
            bytes: bytes.len() as u64,
            batch_bytes: batch_bytes as u64,
            index_checksum: crc32fast::hash(&bytes[batch_bytes..]),
            last_append_time_ms,
            ..Self::default()
        };
        let Object { batches, index } = Object::decode(&listed, bytes)?;
        let max_timestamp_ms = batches.iter().map(Batch::max_timestamp_ms).fold(i64::MIN, i64::max);
        Ok(Self { max_timestamp_ms, last_epoch: index.epoch_at(end_offset - 1), ..listed })
    }
}

/// Encodes an object from consecutive batches.
#[derive(Debug, Default)]
pub struct ObjectBuilder {
    out: Vec<u8>,
    index: ObjectIndex,
    aborted: BTreeSet<Aborted>,
    last_append_time_ms: i64,
}

impl ObjectBuilder {
    /// Creates a builder with memory for about `bytes` of batches and their index.
    pub fn with_capacity(bytes: u64) -> Self {
        let bytes = usize::try_from(bytes.min(OBJECT_BYTES_MAX)).unwrap_or(0);
        Self { out: Vec::with_capacity(bytes + bytes / 1_024), ..Self::default() }
    }

    /// Returns the size of the batches so far.
    pub fn batch_bytes(&self) -> u64 {
        self.out.len() as u64
    }

    /// Returns the offset after the last batch, if there is any.
    pub fn end_offset(&self) -> Option<u64> {
        self.index.blocks.last().map(|block| block.offsets.end)
    }

    /// Adds a stored batch or a marker's control batch, or returns `false` if the object is full.
    /// Fails unless the batch begins at [`Self::end_offset`].
    pub fn push(
        &mut self,
        batch: &[u8],
        leader_epoch: u64,
        append_time_ms: i64,
    ) -> Result<bool, FormatError> {
        let header = read_header(batch)?;
        require(header.total_bytes() == batch.len(), "bytes follow a batch")?;
        let (offsets, max_timestamp_ms) = (offsets_of(&header), max_timestamp_of(&header));
        let is_next = self.end_offset().is_none_or(|end| end == offsets.start);
        require(is_next, "the batches' offsets are not contiguous")?;
        let bytes = self.batch_bytes()..self.batch_bytes() + batch.len() as u64;
        if bytes.end > OBJECT_BYTES_MAX {
            return Ok(false);
        }
        if self.index.epochs.last().is_none_or(|last| last.leader_epoch != leader_epoch) {
            self.index.epochs.push(EpochStart { leader_epoch, base_offset: offsets.start });
        }
        match self.index.blocks.last_mut() {
            Some(block) if bytes.end - block.bytes.start <= BLOCK_BYTES_MAX => {
                let mut checksum = crc32fast::Hasher::new_with_initial(block.checksum);
                checksum.update(batch);
                block.checksum = checksum.finalize();
                (block.bytes.end, block.offsets.end) = (bytes.end, offsets.end);
                block.max_timestamp_ms = block.max_timestamp_ms.max(max_timestamp_ms);
            }
            _ => {
                let checksum = crc32fast::hash(batch);
                self.index.blocks.push(Block { bytes, offsets, max_timestamp_ms, checksum });
            }
        }
        self.out.extend_from_slice(batch);
        self.last_append_time_ms = append_time_ms;
        Ok(true)
    }

    /// Records an aborted transaction. Every one that overlaps the batches must be added, in any
    /// order. Duplicates and other transactions are ignored.
    pub fn add_aborted(&mut self, aborted: Aborted) {
        self.aborted.insert(aborted);
    }

    /// Returns the object's entry in the manifest and its bytes, or `None` if it has no batches.
    pub fn finish(self, name: Name) -> Option<(ListedObject, Bytes)> {
        let offsets = self.index.blocks.first()?.offsets.start..self.end_offset()?;
        let Self { mut out, mut index, aborted, last_append_time_ms } = self;
        index.aborted = aborted.into_iter().collect();
        let overlapping = index.aborted_in(offsets.clone()).collect();
        index.aborted = overlapping;
        let batch_bytes = out.len();
        index.encode(&mut out);
        let listed = ListedObject {
            name,
            base_offset: offsets.start,
            end_offset: offsets.end,
            bytes: out.len() as u64,
            batch_bytes: batch_bytes as u64,
            index_checksum: crc32fast::hash(&out[batch_bytes..]),
            max_timestamp_ms: index.blocks.iter().map(|block| block.max_timestamp_ms).max()?,
            last_append_time_ms,
            last_epoch: index.epochs.last()?.leader_epoch,
        };
        Some((listed, out.into()))
    }
}
