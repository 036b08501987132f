//! Both ends of the calls and streams between nodes.
//!
//! Unlike the client protocols, this module may use `cluster` directly: forwarded requests were
//! authorized on the node that received them.

mod batches;
mod copy_guard;
mod dial;
pub(super) mod failures;
mod forwarded_calls;
mod forwarding;
mod http2_keepalive;
mod keepalive;
mod link;
mod node_methods;
mod nodes;
mod peer_calls;
mod peer_streams;
mod pieces;
mod preflight;
mod probe;
mod queue;
mod raft_transport;
mod route_finder;
mod routes;
mod sender;
mod tunnels;
mod work_links;

pub use copy_guard::CopyGuard;
pub use dial::Dialer;
pub(super) use http2_keepalive::with_http2_keepalive;
pub(super) use nodes::NodeService;
pub use peer_calls::GrpcPeerCalls;
pub use peer_streams::GrpcPeerStreams;
pub use preflight::Preflight;
pub(super) use raft_transport::RaftTransport;
pub(super) use routes::Wire;
pub(super) use tunnels::RelayService;
pub(super) use work_links::{GrpcWorkLinks, LINKS_PER_CONNECTION_MAX};
