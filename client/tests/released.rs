//! The Rust samples of the last release's manual, which `scripts/compatibility` unpacks.

include!(env!("HIGHWATER_RELEASED_TESTS"));
