//! Calls and streams between nodes, both ends.
//!
//! This is no door: what a node passes on was checked where the client came in, and it may name `cluster`. Owns: who a node's peers are taken to
//! be. Never: clients.

mod admin_socket;
mod dial;
pub(super) mod failures;
mod node_methods;
mod nodes;
mod peer_calls;
mod peer_streams;
mod raft_transport;
mod sender;

pub(crate) use dial::Dialer;
pub(super) use nodes::Nodes;
pub(crate) use peer_calls::GrpcPeerCalls;
pub(crate) use peer_streams::GrpcPeerStreams;
pub(super) use raft_transport::RaftTransport;
