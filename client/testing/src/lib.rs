//! Runs the real broker inside a test's process, so that services can be tested without Docker.
//!
//! Each broker has its own ports and data directory, and runs the production code over real sockets
//! and files. The only difference is that it skips fsync.
//!
//! ```
//! use highwater_testing::Broker;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let broker = Broker::start().await;
//! broker.create_topic("orders", 3).await;
//!
//! let producer = broker.client().await.producer("orders").build();
//! producer.send(("customer-7", "order placed")).await?.await?;
//!
//! assert_eq!(broker.records("orders").await[0].value_str(), Some("order placed"));
//! # Ok(()) }
//! ```
//!
//! A test can control:
//!
//! - the brokers: [`Broker::restart`], [`Cluster::kill`], [`Cluster::move_leader`],
//!   [`Cluster::start_empty`];
//! - the network between clients and a broker: [`Faults`];
//! - the errors that brokers return: [`Cluster::inject_error`];
//! - transactions: [`Cluster::fail_commits`], [`Cluster::abort_transactions`],
//!   [`Cluster::fence_transactions`];
//! - duplicate events: [`Cluster::publish_again`], [`Cluster::deliver_again`];
//! - scheduled events: [`Cluster::schedules`], [`Cluster::publish_schedules`];
//! - the brokers' clocks: [`Cluster::advance`].
//!
//! All methods wait with a generous timeout, and panic with a description instead of returning an
//! error.

mod cluster;
mod conditions;
#[doc(hidden)]
pub mod direct;
mod disk;
mod env;
mod faults;
mod injected_errors;
mod node;
mod ports;
#[doc(hidden)]
pub mod proxy;
mod queues;
mod schedules;
mod transactions;

pub use cluster::{Broker, Cluster, ClusterBuilder};
pub use env::{soon, until};
pub use faults::Faults;
/// The kind of request that an injected error applies to.
pub use highwater_broker::FaultPoint;
/// Former name of [`FaultPoint`]. It is a re-export because variants cannot be imported through a
/// type alias.
pub use highwater_broker::FaultPoint as Call;
/// The broker configuration; see [`ClusterBuilder::configure`].
pub use highwater_broker::config::Config;
pub use injected_errors::{InjectedError, Refusal};
pub use ports::free_address;
pub use transactions::CommitFault;
