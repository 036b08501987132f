//! The publish/subscribe API, which any node serves completely.
//!
//! Its types are `#[non_exhaustive]`: start from a constructor or from `Default`, and assign fields.

use bytes::Bytes;

/// The messages of package `highwater.pubsub.v1`.
pub use crate::generated::pubsub::v1;

impl v1::Header {
    /// Creates a header that has a value.
    pub fn new(name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        Self { name: name.into(), value: value.into(), null_value: false }
    }
}

impl v1::Position {
    /// Creates the position of an event.
    pub fn new(partition: u32, offset: i64) -> Self {
        Self { partition, offset }
    }
}
