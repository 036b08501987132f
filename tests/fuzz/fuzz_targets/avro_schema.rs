//! Fuzz target: Avro schemas and values.
#![no_main]

#[path = "../avro.rs"]
mod avro;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    avro::check(data);
});
