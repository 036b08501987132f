//! Fuzz target: decoding the responses of a mirror's source.
#![no_main]

#[path = "../kafka_responses.rs"]
mod kafka_responses;

libfuzzer_sys::fuzz_target!(|data: &[u8]| kafka_responses::read(data));
