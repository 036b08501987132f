//! The schema registry, and its use on published and consumed records.

pub(super) mod decoding;
mod registry;
mod validation;
