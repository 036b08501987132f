//! The sender's identity in calls between nodes: sent as metadata, and checked against its
//! certificate.

use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status};

use crate::cluster::{NodeId, SharedView, removed_message};
use crate::error::BrokerError;
use crate::net::Caller;
use crate::rpc::status;

/// The sender's cluster id; absent until it has joined a cluster.
const CLUSTER: &str = "highwater-cluster-id";
/// The sender's node id; absent until it has one.
const NODE: &str = "highwater-node-id";

/// Adds the sender's identity to the metadata.
pub(super) fn put(metadata: &mut MetadataMap, cluster_id: &str, node: NodeId) {
    // The broker generates both ids, so they are ASCII.
    if let (false, Ok(value)) = (cluster_id.is_empty(), cluster_id.parse()) {
        metadata.insert(CLUSTER, value);
    }
    if node != 0 {
        metadata.insert(NODE, node.into());
    }
}

/// The sender of a call. Older versions send no identity.
pub(super) struct Sender<'a> {
    /// The cluster id that it claims.
    cluster: Option<&'a str>,
    /// The node id that it claims.
    pub(super) node: Option<NodeId>,
    /// The node id in its certificate; `None` without TLS.
    pub(super) certified: Option<NodeId>,
}

impl<'a> Sender<'a> {
    pub(super) fn of<T>(request: &'a Request<T>) -> Self {
        Self::read(request.metadata(), request.extensions())
    }

    fn read(metadata: &'a MetadataMap, extensions: &Extensions) -> Self {
        let header = |name| metadata.get(name).and_then(|value| value.to_str().ok());
        Self {
            cluster: header(CLUSTER),
            node: header(NODE).and_then(|text| text.parse().ok()),
            certified: extensions.get::<Caller>().and_then(|caller| caller.node),
        }
    }

    /// Rejects a sender from another cluster, or whose claimed id differs from its certificate.
    /// `own` is this node's cluster id, or empty.
    pub(super) fn check(&self, own: &str) -> Result<(), Status> {
        let reject = |why: String| {
            let error = BrokerError::InvalidArgument { field: "sender".to_owned(), why };
            Err(status::status(&error, &|_| None))
        };
        if let Some(cluster) = self.cluster
            && !own.is_empty()
            && cluster != own
        {
            return reject(format!(
                "it belongs to cluster {cluster}, but this node belongs to cluster {own}"
            ));
        }
        match self.node {
            Some(node) => check_node(self.certified, node).or_else(reject),
            None => Ok(()),
        }
    }

    /// Like [`Self::check`], and also rejects nodes that were removed from the cluster.
    pub(super) fn check_member(&self, view: &SharedView) -> Result<(), Status> {
        self.check(&view.cluster_id)?;
        match self.removed(view) {
            // A request that it forwarded had no effect, so the client may retry through another
            // node.
            Some(node) => {
                let error = BrokerError::NotReady { why: removed_message(node) };
                Err(status::status(&error, &|_| None))
            }
            None => Ok(()),
        }
    }

    /// Returns the sender's id if it was removed from the cluster.
    pub(super) fn removed(&self, view: &SharedView) -> Option<NodeId> {
        self.certified.or(self.node).filter(|node| view.removed_nodes.contains(node))
    }
}

/// Fails if the claimed node id differs from the one in the certificate.
pub(super) fn check_node(certified: Option<NodeId>, node: NodeId) -> Result<(), String> {
    match certified {
        Some(certified) if certified != node => {
            Err(format!("it claims to be node {node}, but its certificate is node {certified}'s"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(cluster: &str, node: NodeId, certified: Option<NodeId>) -> Request<()> {
        let mut request = Request::new(());
        put(request.metadata_mut(), cluster, node);
        request.extensions_mut().insert(Caller { node: certified });
        request
    }

    #[test]
    fn wrong_cluster_or_node_id_is_rejected() {
        for (cluster, node, certified, own, is_accepted) in [
            ("a", 3, Some(3), "a", true),
            ("a", 3, None, "a", true),
            // One of the two belongs to no cluster yet.
            ("", 3, Some(3), "a", true),
            ("a", 3, Some(3), "", true),
            // The sender runs an older version, or has no id yet.
            ("", 0, Some(3), "a", true),
            ("b", 3, Some(3), "a", false),
            ("a", 4, Some(3), "a", false),
        ] {
            let outcome = Sender::of(&request(cluster, node, certified)).check(own);
            assert_eq!(outcome.is_ok(), is_accepted, "{cluster} {node} {certified:?} {own}");
        }
    }

    #[test]
    fn removed_node_is_rejected_despite_a_valid_certificate() {
        let mut view = SharedView::default();
        (view.cluster_id, view.removed_nodes) = ("a".into(), vec![4]);
        for (node, certified, is_accepted) in
            [(4, Some(4), false), (0, Some(4), false), (4, None, false), (3, Some(3), true)]
        {
            let request = request("a", node, certified);
            let sender = Sender::of(&request);
            assert!(sender.check("a").is_ok(), "a join request must get as far as its rejection");
            let outcome = sender.check_member(&view);
            assert_eq!(outcome.is_ok(), is_accepted, "{node} {certified:?}");
            if let Err(status) = outcome {
                assert!(status.message().contains("node 4 was removed"), "{status}");
            }
        }
    }
}
