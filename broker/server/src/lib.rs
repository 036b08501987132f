//! The broker's server: configuration, listeners, protocols, and the service that they call.
//!
//! An internal crate, without a stable API: depend on `highwater-broker` instead.

mod broker;
pub mod config;
mod data_directory;
mod http;
mod kafka;
mod net;
mod rpc;
mod self_check;
mod service;
pub mod service_manager;
mod traces;
mod web;

use highwater_broker_core::{
    access, backoff, budget, cluster, env, error, findings, internal_topics, log_throttle, metrics,
    open_files, replica, time,
};
use highwater_broker_features::{
    groups, mirrors, queues, schedules, schemas, tiering, transactions,
};

pub use broker::{Broker, BrokerOptions};
pub use net::certificate_warnings;
pub use service::{AFTER_TRANSACTION_COMMIT, BEFORE_TRANSACTION_COMMIT, FaultHook, FaultPoint};
