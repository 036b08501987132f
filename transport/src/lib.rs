//! HTTP support shared by the broker and its clients: zero-copy gRPC bodies, a task wrapper that
//! avoids needless wakeups, long Unix socket paths, and an HTTP/1.1 client.
//!
//! This crate contains the `unsafe` code that these need. It does not depend on any message type.

#[doc(hidden)]
pub mod any_message;
pub mod grpc;
#[cfg(feature = "http1")]
#[doc(hidden)]
pub mod http1;
pub mod socket_path;
pub mod tasks;
