//! What broker and client share of HTTP/2: bodies whose payloads are not copied, and tasks that find out by themselves that there is nothing
//! left to do.
//!
//! Owns: both, and the code that is unsafe because of them. Never: knows a message, or what a call means.

pub mod grpc;
pub mod socket_path;
pub mod tasks;
