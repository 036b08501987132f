//! Highwater's broker as a library: replicates logs with Raft and serves them.
//!
//! Each layer depends only on those to its right: `protocols -> service -> groups -> cluster ->
//! replica -> storage`. A [`Broker`] owns all layers and uses no globals, so several can run in
//! one process.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use highwater_broker::{Broker, config::Config};
//!
//! let broker = Broker::start(Config::in_process("/tmp/highwater")).await?;
//! broker.wait_ready().await;
//! println!("clients connect to {}", broker.client_addr());
//! broker.stop().await;
//! # Ok(())
//! # }
//! ```

mod access;
mod broker;
mod budget;
mod cgroup;
pub mod cluster;
pub mod config;
mod coordinator;
pub mod env;
pub mod error;
mod fingerprint;
mod groups;
mod http;
mod ids;
mod internal_topics;
mod join;
mod kafka;
mod locks;
pub mod metrics;
mod net;
pub mod open_files;
mod queues;
mod relay;
pub mod replica;
mod rpc;
mod schedules;
mod schemas;
mod service;
pub mod service_manager;
mod shared_map;
mod time;
mod traces;
mod transactions;
mod web;

/// Tests use the same allocator as the binary. With the C library's, the simulator spends a third
/// of its time allocating.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

pub use broker::{Broker, BrokerOptions};
pub use cluster::StartError;
pub use net::certificate_warnings;
/// The former name of [`FaultPoint`]. A re-export, because variants cannot be imported through an
/// alias.
pub use service::FaultPoint as Call;
pub use service::{AFTER_TRANSACTION_COMMIT, BEFORE_TRANSACTION_COMMIT, FaultHook, FaultPoint};
/// The former name of [`FaultHook`].
#[deprecated(note = "it is called FaultHook")]
pub type Screen = FaultHook;
