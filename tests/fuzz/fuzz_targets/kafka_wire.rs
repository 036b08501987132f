//! Fuzz target: decoding the fields of Kafka requests.
#![no_main]

#[path = "../kafka.rs"]
mod kafka;

libfuzzer_sys::fuzz_target!(|data: &[u8]| kafka::read(data));
