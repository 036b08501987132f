//! Fuzz target: manifests and objects from a remote store.
#![no_main]

#[path = "../remote_formats.rs"]
mod remote_formats;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    _ = remote_formats::decode(data);
});
