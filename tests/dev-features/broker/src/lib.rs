//! Adds the features of the broker and the client to those of `highwater-dev-features`.
//!
//! It is a separate crate so that the unit tests of the lower layers do not depend on the broker.
