//! Tests of the crate through its public interface.
#![cfg(feature = "formats")]

mod avro;
mod json_schema;
