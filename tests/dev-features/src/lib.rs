//! An empty dev-dependency of every crate, which enables the features that `cargo test --workspace`
//! enables.
//!
//! Cargo unifies features only among the packages that a command selects. Without this crate, each
//! `cargo test -p CRATE` would compile its own variant of most dependencies. `.ci/run rebuilds` fails
//! if a feature is missing here.
