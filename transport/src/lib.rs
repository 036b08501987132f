//! HTTP/2 support shared by the broker and the client: zero-copy gRPC bodies, a task wrapper that
//! avoids needless wakeups, and long Unix socket paths.
//!
//! This crate contains the `unsafe` code that these need. It does not depend on any message type.

pub mod grpc;
pub mod socket_path;
pub mod tasks;
