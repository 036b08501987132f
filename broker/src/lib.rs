//! Highwater's broker as a library: replicates logs with Raft and serves them.
//!
//! A [`Broker`] uses no globals, so several can run in one process.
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

mod broker;
mod data_directory;
mod http;
mod self_check;
pub mod service_manager;

use highwater_broker_core::{findings, metrics, time};
use highwater_broker_features::tiering;
use highwater_broker_grpc::rpc;
use highwater_broker_kafka::kafka;
use highwater_broker_service::{net, service, traces};
use highwater_broker_web::web;

pub use broker::{Broker, BrokerOptions};
pub use highwater_broker_core::cluster::StartError;
pub use highwater_broker_core::{cluster, env, error, open_files, replica};
pub use highwater_broker_service::config;
pub use net::certificate_warnings;
pub use service::{AFTER_TRANSACTION_COMMIT, BEFORE_TRANSACTION_COMMIT, FaultHook, FaultPoint};
