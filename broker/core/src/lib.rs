//! The broker's core: replicated partitions, the cluster's metadata, and access control.
//!
//! An internal crate, without a stable API: depend on `highwater-broker` instead.

#![allow(rustdoc::private_intra_doc_links, reason = "the readers of these docs see private items")]
#![allow(missing_docs, reason = "most items are public only for the broker's other crates")]
#![cfg_attr(
    not(feature = "test-util"),
    allow(unreachable_pub, reason = "the simulator exposes more")
)]

pub mod access;
pub mod backoff;
pub mod budget;
pub mod cluster;
pub mod env;
pub mod error;
pub mod findings;

mod ids;
pub mod internal_topics;
mod locks;
pub mod log_throttle;
pub mod metrics;
pub mod open_files;
pub mod replica;
mod shared_map;
pub mod time;

/// Tests use the same allocator as the binary. With the C library's, the simulator spends a third
/// of its time allocating.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
