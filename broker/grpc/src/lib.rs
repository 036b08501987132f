//! gRPC, for clients and between nodes.
//!
//! An internal crate, without a stable API: depend on `highwater-broker` instead.

#![allow(rustdoc::private_intra_doc_links, reason = "the readers of these docs see private items")]
#![allow(missing_docs, reason = "most items are public only for the broker's other crates")]

pub mod rpc;

use highwater_broker_core::{access, backoff, budget, cluster, env, error, log_throttle, metrics};
use highwater_broker_features::groups;
use highwater_broker_service::{config, net, service, traces};
