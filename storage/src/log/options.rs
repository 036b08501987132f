//! A log's size limits and shared resources.

use super::open_sealed::OpenSealed;
use super::spare::RecycledFiles;

/// Options of a log. All sizes are in bytes.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The segment rolls before an entry would make it exceed this size.
    pub segment_bytes: u64,
    /// The maximum payload size.
    pub payload_bytes_max: u32,
    /// Distance between points of the sparse index.
    pub index_interval_bytes: u32,
    /// The maximum preallocation step. Steps start small and double up to this.
    pub allocate_step_bytes: u64,
    /// The pool for recycling the files of dropped segments, shared by all logs of a node. With
    /// `None`, the files are removed.
    pub spares: Option<RecycledFiles>,
    /// The cache that limits the number of open sealed segments. All logs of a node share one.
    pub open_sealed: OpenSealed,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            payload_bytes_max: 8 << 20,
            index_interval_bytes: 16 << 10,
            allocate_step_bytes: 4 << 20,
            spares: None,
            open_sealed: OpenSealed::default(),
        }
    }
}
