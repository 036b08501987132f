//! Conventions that the broker and the client share for the admin socket.
//!
//! A client on the socket cannot reach other nodes, so it sends every call through the socket and
//! specifies the node in the metadata [`TARGET_NODE_KEY`]. Responses to such calls identify nodes
//! by [`node_address`]. A call without that metadata is served by the socket's own node.

/// The request metadata key for the ID of the node that should serve a call; 0 is the node that
/// receives it. Client listeners accept it too: see [`responder`](crate::responder).
pub const TARGET_NODE_KEY: &str = "highwater-target-node";

/// The request metadata key with which `GetCluster` returns the nodes' addresses on the default
/// listener, instead of those from [`node_address`].
pub const NETWORK_ADDRESSES_KEY: &str = "highwater-network-addresses";

/// Node addresses have no path, because the client and the broker may see the socket under
/// different paths.
const NODE_ADDRESS_PREFIX: &str = "unix:#node=";

/// Returns the address of a node that is reached through the socket.
pub fn node_address(node: u64) -> String {
    format!("{NODE_ADDRESS_PREFIX}{node}")
}

/// Returns the node ID in an address from [`node_address`].
pub fn parse_node_address(address: &str) -> Option<u64> {
    address.strip_prefix(NODE_ADDRESS_PREFIX)?.parse().ok()
}
