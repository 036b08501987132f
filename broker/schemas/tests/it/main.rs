//! Tests of the crate through its public interface.
#![cfg(feature = "formats")]
#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

mod avro;
mod json_schema;
mod protobuf;
