//! The Rust samples of the last release's manual, which `scripts/compatibility/check` unpacks.

include!(env!("HIGHWATER_RELEASED_TESTS"));
