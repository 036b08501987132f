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

pub use highwater_broker_core::cluster::StartError;
pub use highwater_broker_core::{cluster, env, error, open_files, replica};
pub use highwater_broker_server::{
    AFTER_TRANSACTION_COMMIT, BEFORE_TRANSACTION_COMMIT, Broker, BrokerOptions, FaultHook,
    FaultPoint, certificate_warnings, config, service_manager,
};
