//! Node-wide limits on the memory and CPU time that go into decompressing and decoding records.
//!
//! A batch of a few kilobytes can decompress to 32 MiB, so its stored size does not predict its
//! cost. See ADR 27.

mod cache;
mod decompressor;
mod fair_limit;
mod memory;

pub use decompressor::{BatchKey, Decompressor, PART_BYTES_MAX, Parts};
pub use memory::{MemoryBudget, ReadLimits, Reservation, UNRESERVED_BYTES_MAX};

/// The number of CPU cores that this process may use.
fn cores() -> u32 {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    u32::try_from(cores).unwrap_or(u32::MAX).min(256)
}
