//! The service that all protocols call, with its configuration and listeners.
//!
//! An internal crate, without a stable API: depend on `highwater-broker` instead.

#![allow(rustdoc::private_intra_doc_links, reason = "the readers of these docs see private items")]
#![allow(missing_docs, reason = "most items are public only for the broker's other crates")]

pub mod config;
pub mod net;
pub mod service;
pub mod traces;

use highwater_broker_core::{
    access, backoff, budget, cluster, env, error, findings, internal_topics, log_throttle, metrics,
    open_files, replica,
};
use highwater_broker_features::{
    groups, mirrors, queues, schedules, schemas, tiering, transactions,
};
