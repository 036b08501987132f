//! Fuzz target: parsing, printing and comparing JSON schemas.
#![no_main]

#[path = "../json_schema.rs"]
mod json_schema;

libfuzzer_sys::fuzz_target!(|data: &[u8]| json_schema::check(data));
