//! Highwater's broker as a library: replicates logs with Raft and serves them.
//!
//! Layers, each naming only those to its right: `doors -> service -> groups -> cluster -> replica -> storage`. [`Broker`] is the whole of it as one
//! value: several can live in one process, and nothing is global.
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
pub mod cluster;
pub mod config;
pub mod env;
pub mod error;
mod groups;
mod http;
mod ids;
mod internal_topics;
mod kafka;
mod locks;
mod maps;
pub mod metrics;
mod net;
pub mod open_files;
mod quantity;
pub mod replica;
mod rpc;
mod service;
pub mod service_manager;
mod shared_map;
mod sorting;
mod together;
mod traces;
mod web;

/// That of the program. The simulator spends a third of its time in the C library's.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

pub use broker::{Broker, BrokerOptions};
pub use cluster::StartError;
pub use net::certificate_warnings;
/// The name that [`FaultPoint`] had. A second import and no type alias, through which nobody could import its variants.
pub use service::FaultPoint as Call;
pub use service::{FaultHook, FaultPoint};
/// The name that [`FaultHook`] had.
#[deprecated(note = "it is called FaultHook")]
pub type Screen = FaultHook;
