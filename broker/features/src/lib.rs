//! The features built on replicated partitions: consumer groups, transactions, queues, schedules
//! and the schema registry. Each is a state machine and a small driver.
//!
//! An internal crate, without a stable API: depend on `highwater-broker` instead.

#![allow(rustdoc::private_intra_doc_links, reason = "the readers of these docs see private items")]
#![allow(missing_docs, reason = "most items are public only for the broker's other crates")]

mod coordinator;
pub mod groups;
pub mod mirrors;
pub mod queues;
mod relay;
pub mod schedules;
pub mod schemas;
pub mod tiering;
pub mod transactions;

use highwater_broker_core::{
    access, backoff, budget, cluster, env, error, findings, internal_topics, log_throttle, metrics,
    replica, time,
};

/// Tests use the same allocator as the binary. With the C library's, the simulator spends a third
/// of its time allocating.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
