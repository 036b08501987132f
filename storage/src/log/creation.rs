//! Creates a log, and gives it the identity that all of its frames carry.

use std::path::Path;
use std::sync::Arc;

use super::active::ActiveSegment;
use super::frame::{SegmentHeader, mix};
use super::scan::Scan;
use super::state::State;
use super::{Log, LogOptions, LogStart, recovery};
use crate::disk::Disk;
use crate::error::{IoContext, StorageError};

impl Log {
    /// Durably creates `dir` and a log in it that starts at `start`. Returns `AlreadyExists` if
    /// there is a log. Leftovers of an interrupted creation are replaced.
    pub fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        start: LogStart,
        options: LogOptions,
    ) -> Result<Self, StorageError> {
        Self::create_salted(disk, dir, start, options, 0)
    }

    /// Like [`Self::create`]. A random `salt` distinguishes the log from those that other machines
    /// have at the same path.
    #[doc(hidden)]
    pub fn create_salted(
        disk: Arc<dyn Disk>,
        dir: &Path,
        start: LogStart,
        options: LogOptions,
        salt: u64,
    ) -> Result<Self, StorageError> {
        let start = LogStart { first_index: start.first_index.max(1), ..start };
        let next_sequence = recovery::prepare_creation(&*disk, dir)?;
        // Logs on a node differ in directory, and successive logs in a directory differ in first
        // sequence. Hashing both distinguishes their frames even without a salt.
        let path_hash =
            dir.as_os_str().as_encoded_bytes().iter().fold(next_sequence ^ salt, |hash, byte| {
                mix(hash ^ u64::from(*byte)).wrapping_add(0x9E37_79B9_7F4A_7C15)
            });
        let identity = mix(path_hash ^ mix(start.first_index) ^ start.next_offset.rotate_left(32));
        let header = SegmentHeader {
            log_identity: identity,
            sequence: next_sequence,
            start,
            durable_index: start.first_index - 1,
            resets: true,
            recycled: false,
        };
        let active = ActiveSegment::create(&*disk, dir, header, &options)
            .map_err(|failure| failure.error)?;
        active.file.sync().io_context("sync", &active.segment.path)?;
        recovery::sync_dir_and_parents(&*disk, dir)?;
        let mut state = State::new(start);
        state.push_segment(Arc::clone(&active.segment), &Scan::empty(start));
        Ok(Self::assemble(disk, dir, options, identity, active, next_sequence + 1, state))
    }

    /// Returns the number that distinguishes this log's segments from any other's.
    #[doc(hidden)]
    pub fn identity(&self) -> u64 {
        self.identity
    }
}
