//! The most recent writes to a file, in memory. They serve the journal, which would otherwise read
//! them back, and readers, until the file itself has them.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use crate::disk::DiskFile;

/// Approximate memory for a write besides its bytes.
const WRITE_OVERHEAD_BYTES: u64 = 96;

#[derive(Debug)]
struct Write {
    offset: u64,
    bytes: Bytes,
}

impl Write {
    fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }

    fn memory_bytes(&self) -> u64 {
        self.bytes.len() as u64 + WRITE_OVERHEAD_BYTES
    }

    /// Returns the part of `bytes` that lies in `range` of the file.
    #[expect(clippy::cast_possible_truncation, reason = "at most the length of `bytes`")]
    fn overlap(&self, range: &Range<u64>) -> Range<usize> {
        let index = |at: u64| (at.clamp(self.offset, self.end()) - self.offset) as usize;
        index(range.start)..index(range.end)
    }
}

/// Invariant: `writes` are contiguous, end at `unwritten.end`, and include all of `unwritten`.
#[derive(Debug)]
pub(super) struct Tail {
    writes: VecDeque<Write>,
    /// The range that the file does not have yet.
    unwritten: Range<u64>,
    /// The memory of all tails of the disk.
    total_bytes: Arc<AtomicU64>,
}

impl Tail {
    pub(super) fn new(total_bytes: Arc<AtomicU64>) -> Self {
        Self { writes: VecDeque::new(), unwritten: 0..0, total_bytes }
    }

    pub(super) fn end(&self) -> u64 {
        self.unwritten.end
    }

    pub(super) fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty()
    }

    pub(super) fn unwritten(&self) -> Range<u64> {
        self.unwritten.clone()
    }

    /// Returns where the part of `range` that the file already has ends.
    pub(super) fn written_end(&self, range: &Range<u64>) -> u64 {
        match self.unwritten.is_empty() || range.start >= self.end() {
            true => range.end,
            false => self.unwritten.start.clamp(range.start, range.end),
        }
    }

    /// Empties a fully written tail, and continues it at `offset`.
    pub(super) fn restart(&mut self, offset: u64) {
        debug_assert!(self.unwritten.is_empty());
        self.trim(u64::MAX);
        debug_assert!(self.writes.is_empty());
        self.unwritten = offset..offset;
    }

    /// Appends bytes that the file does not have yet.
    pub(super) fn push(&mut self, bytes: Bytes) {
        let write = Write { offset: self.end(), bytes };
        self.total_bytes.fetch_add(write.memory_bytes(), Ordering::Relaxed);
        self.unwritten.end = write.end();
        self.writes.push_back(write);
    }

    /// Appends bytes that the file already has to a fully written tail.
    pub(super) fn push_written(&mut self, bytes: Bytes) {
        debug_assert!(self.unwritten.is_empty());
        self.push(bytes);
        self.unwritten.start = self.end();
    }

    /// Writes the unwritten bytes before `end` to `file`.
    pub(super) fn write_out(&mut self, file: &dyn DiskFile, end: u64) -> io::Result<()> {
        let range = self.unwritten.start..end.min(self.end());
        if !range.is_empty() {
            file.write_at(range.start, &self.parts(&range))?;
            self.unwritten.start = range.end;
        }
        Ok(())
    }

    /// Forgets the written bytes before `end`.
    pub(super) fn trim(&mut self, end: u64) {
        let end = end.min(self.unwritten.start);
        let count = self.writes.iter().take_while(|write| write.end() <= end).count();
        if count > 0 {
            let freed = self.writes.drain(..count).map(|write| write.memory_bytes()).sum();
            self.total_bytes.fetch_sub(freed, Ordering::Relaxed);
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.writes.shrink_to_fit();
    }

    /// Returns the bytes of `range` if the tail has all of them.
    pub(super) fn get(&self, range: &Range<u64>) -> Option<Bytes> {
        let first = self.prefix(range).filter(|_| range.end <= self.end())?;
        let is_whole = first.len() as u64 == range.end - range.start;
        Some(if is_whole { first } else { self.parts(range).concat().into() })
    }

    /// Returns as much of the start of `range` as one write holds, without copying.
    pub(super) fn prefix(&self, range: &Range<u64>) -> Option<Bytes> {
        let write = self.writes.get(self.position(range.start))?;
        (write.offset <= range.start).then(|| write.bytes.slice(write.overlap(range)))
    }

    /// Panics if the type's invariant is violated.
    pub(super) fn check_invariants(&self) {
        let mut start = self.end();
        for write in self.writes.iter().rev() {
            assert_eq!(write.end(), start, "the writes of a tail must be contiguous");
            start = write.offset;
        }
        assert!((start..=self.end()).contains(&self.unwritten.start), "unwritten bytes are lost");
    }

    /// Returns the bytes of `range`, which the tail must have.
    fn parts(&self, range: &Range<u64>) -> Vec<&[u8]> {
        debug_assert!(self.writes.front().is_some_and(|first| first.offset <= range.start));
        debug_assert!(range.end <= self.end());
        let writes = self.writes.range(self.position(range.start)..);
        writes.map(|write| &write.bytes[write.overlap(range)]).collect()
    }

    /// Returns the position of the first write that ends after `offset`.
    fn position(&self, offset: u64) -> usize {
        match self.writes.back() {
            Some(last) if last.offset == offset => self.writes.len() - 1,
            _ => self.writes.partition_point(|write| write.end() <= offset),
        }
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        let freed = self.writes.iter().map(Write::memory_bytes).sum();
        self.total_bytes.fetch_sub(freed, Ordering::Relaxed);
    }
}
