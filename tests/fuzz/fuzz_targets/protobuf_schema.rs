//! Fuzz target: Protobuf schemas and values.
#![no_main]

#[path = "../protobuf.rs"]
mod protobuf;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    protobuf::check(data);
});
