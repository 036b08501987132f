//! Everything that differs between operating systems (docs/adr/0072-platforms.md).
//!
//! This crate is internal to Highwater, and its API may change in any release. The client and the
//! CLI depend on it, so it must also compile on systems where the broker does not.

pub mod private;
mod sync;
#[cfg(unix)]
mod unix;

pub use sync::{sync_all, sync_data};
#[cfg(unix)]
pub use unix::*;

/// The longest path that fits into a Unix socket address.
pub const SOCKET_PATH_BYTES_MAX: usize = if cfg!(target_os = "linux") { 107 } else { 103 };

/// Whether a shared mapping is known to show later writes to its file, including those that extend
/// the file. POSIX guarantees neither.
pub const HAS_COHERENT_MAPPINGS: bool = cfg!(any(target_os = "linux", target_os = "macos"));
