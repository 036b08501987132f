//! What the client tells its application about the way it reaches the cluster.

use std::fmt;

/// A route that works, but may not be the intended one. A client reports each kind once.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RoutingNotice {
    /// The client cannot connect to a node, so another node forwards its calls.
    #[non_exhaustive]
    Forwarding {
        /// The node that the calls are for.
        node: u64,
        /// That node's advertised address.
        advertised: String,
        /// The address to which the client sends the calls.
        entry: String,
    },
    /// A bootstrap address leads to another cluster than before, which the client now uses.
    #[non_exhaustive]
    OtherCluster {
        /// The bootstrap address.
        address: String,
        /// The ID of the cluster that earlier calls went to.
        previous: String,
        /// The ID of the cluster that has responded now.
        current: String,
    },
}

impl fmt::Display for RoutingNotice {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Forwarding { node, advertised, entry } if advertised == entry => write!(
                out,
                "cannot connect directly to node {node}, because {entry} also leads to other \
                 nodes; calls are forwarded"
            ),
            Self::Forwarding { node, advertised, entry } => write!(
                out,
                "cannot connect directly to node {node} at {advertised}; calls are forwarded \
                 through {entry}"
            ),
            Self::OtherCluster { address, previous, current } => write!(
                out,
                "{address} leads to cluster {current}, but earlier calls went to cluster {previous}"
            ),
        }
    }
}
