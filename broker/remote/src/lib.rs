//! Object storage for tiered topics and backups (ADR 92).
//!
//! [`Store`] is the interface, [`StoreConfig::open`] returns its S3 implementation, and
//! [`MemoryStore`] is an implementation for tests that can fail.

mod config;
mod diagnosis;
pub mod format;
pub mod inventory;
mod memory;
pub mod rebuild;
#[cfg(feature = "s3")]
mod s3;
mod store;
#[cfg(test)]
mod test_writer;

pub use config::{Credentials, StoreConfig, StoreUrl};
pub use diagnosis::{Check, check_conditional_writes, diagnose};
pub use memory::{Fault, MemoryStore, Operation};
pub use store::{ETag, ErrorKind, ObjectInfo, Store, StoreError};
