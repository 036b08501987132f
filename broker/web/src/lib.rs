//! The HTTP API, the schema registry's REST API and the console.
//!
//! An internal crate, without a stable API: depend on `highwater-broker` instead.

#![allow(rustdoc::private_intra_doc_links, reason = "the readers of these docs see private items")]
#![allow(missing_docs, reason = "most items are public only for the broker's other crates")]

pub mod web;

use highwater_broker_core::{access, budget, error, findings};
use highwater_broker_service::{config, net, service};
