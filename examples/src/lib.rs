//! Code shared by the examples and the end-to-end check: flight data, run histories and their
//! checker.
//!
//! Applications should depend on `highwater-client`, not on this crate.

pub mod check;
pub mod env;
pub mod flight;
pub mod history;
