//! The JSON views that the HTTP API and `broker-cli -o json` have in common.
//!
//! Scripts depend on the keys and their types, so keys may be added but never changed or removed.
//! The doc comments of the views are the descriptions in the OpenAPI document. The hidden modules
//! are only for the broker and the CLI; `highwater-client` re-exports the types of the others.

#[doc(hidden)]
pub mod access;
#[doc(hidden)]
pub mod health;
pub mod inspection;
pub mod mirror;
#[doc(hidden)]
pub mod queue;
#[doc(hidden)]
pub mod record;
#[doc(hidden)]
pub mod schedule;
#[doc(hidden)]
pub mod service;
#[doc(hidden)]
pub mod topic;
#[doc(hidden)]
pub mod transaction;

/// Returns `None` for an empty string, which stands for an absent one in a protobuf message.
fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}
