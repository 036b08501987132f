//! The headers with which a client learns which node it has reached at an address.
//!
//! A client that sends [`EXPECTED_CLUSTER_HEADER`] receives [`RESPONDER_HEADER`] with each response.
//! A broker of another cluster rejects the call without running it. Older brokers ignore both.
//!
//! To reach a node through another, a client names it in
//! [`TARGET_NODE_KEY`](crate::admin_socket::TARGET_NODE_KEY), and sends `NODE@CLUSTER` as the
//! expected cluster. A broker that cannot forward calls takes that for another cluster's ID, and so
//! rejects the call instead of running it on the wrong node.

/// The request header with the ID of the cluster that the call is meant for, a value from
/// [`encode`], or [`ANY_CLUSTER`].
pub const EXPECTED_CLUSTER_HEADER: &str = "highwater-expected-cluster";

/// The value of [`EXPECTED_CLUSTER_HEADER`] that every broker accepts.
pub const ANY_CLUSTER: &str = "*";

/// The response header that identifies the broker, as `NODE@CLUSTER`.
pub const RESPONDER_HEADER: &str = "highwater-responder";

/// The response header with the ID of the node that forwarded the call, or failed to.
pub const FORWARDER_HEADER: &str = "highwater-forwarder";

/// Returns the value of [`RESPONDER_HEADER`]. A broker that has not joined a cluster yet has an
/// empty cluster ID, and may have the node ID 0.
pub fn encode(node: u64, cluster: &str) -> String {
    format!("{node}@{cluster}")
}

/// Returns the node ID and the cluster ID in a value from [`encode`].
pub fn decode(value: &str) -> Option<(u64, &str)> {
    let (node, cluster) = value.split_once('@')?;
    Some((node.parse().ok()?, cluster))
}
