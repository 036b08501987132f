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
pub(super) fn insert_identity(metadata: &mut MetadataMap, cluster_id: &str, node: NodeId) {
    // The broker generates both ids, so they are ASCII.
    if let (false, Ok(value)) = (cluster_id.is_empty(), cluster_id.parse()) {
        metadata.insert(CLUSTER, value);
    }
    if node != 0 {
        metadata.insert(NODE, node.into());
    }
}

/// Like [`insert_identity`], for metadata in which a client may have claimed one.
pub(super) fn replace_identity(metadata: &mut MetadataMap, cluster_id: &str, node: NodeId) {
    metadata.remove(CLUSTER);
    metadata.remove(NODE);
    insert_identity(metadata, cluster_id, node);
}

/// The sender of a call. Older versions send no identity.
pub(super) struct Sender<'a> {
    /// The cluster id that it claims.
    cluster: Option<&'a str>,
    /// The node id that it claims.
    pub(super) node: Option<NodeId>,
    /// The node id in its certificate; `None` without TLS.
    pub(super) certificate_node: Option<NodeId>,
}

impl<'a> Sender<'a> {
    pub(super) fn from_request<T>(request: &'a Request<T>) -> Self {
        Self::read(request.metadata(), request.extensions())
    }

    fn read(metadata: &'a MetadataMap, extensions: &Extensions) -> Self {
        let header = |name| metadata.get(name).and_then(|value| value.to_str().ok());
        Self {
            cluster: header(CLUSTER),
            node: header(NODE).and_then(|text| text.parse().ok()),
            certificate_node: extensions.get::<Caller>().and_then(|caller| caller.node),
        }
    }

    /// Rejects a sender from another cluster, or whose claimed id differs from its certificate.
    /// `own_cluster_id` is this node's cluster id, or empty.
    pub(super) fn check(&self, own_cluster_id: &str) -> Result<(), Status> {
        let reject = |why: String| {
            let error = BrokerError::InvalidArgument { field: "sender".to_owned(), why };
            Err(status::status(&error, &|_| None))
        };
        if let Some(cluster) = self.cluster
            && !own_cluster_id.is_empty()
            && cluster != own_cluster_id
        {
            return reject(format!(
                "it belongs to cluster {cluster}, but this node belongs to cluster {own_cluster_id}"
            ));
        }
        match self.node {
            Some(node) => check_node(self.certificate_node, node).or_else(reject),
            None => Ok(()),
        }
    }

    /// Like [`Self::check`], and also rejects nodes that were removed from the cluster.
    pub(super) fn check_member(&self, view: &SharedView) -> Result<(), Status> {
        self.check(&view.cluster_id)?;
        match self.removed(view) {
            // If the removed node forwarded a client's request, the request had no effect, so the
            // client may retry through another node.
            Some(node) => {
                let error = BrokerError::NotReady { why: removed_message(node) };
                Err(status::status(&error, &|_| None))
            }
            None => Ok(()),
        }
    }

    /// Returns the sender's id if it was removed from the cluster.
    pub(super) fn removed(&self, view: &SharedView) -> Option<NodeId> {
        self.certificate_node.or(self.node).filter(|node| view.removed_nodes.contains(node))
    }
}

/// Fails if the claimed node id differs from the one in the certificate.
pub(super) fn check_node(certificate_node: Option<NodeId>, node: NodeId) -> Result<(), String> {
    match certificate_node {
        Some(certificate_node) if certificate_node != node => Err(format!(
            "it claims to be node {node}, but its certificate is node {certificate_node}'s"
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(cluster: &str, node: NodeId, certificate_node: Option<NodeId>) -> Request<()> {
        let mut request = Request::new(());
        insert_identity(request.metadata_mut(), cluster, node);
        request.extensions_mut().insert(Caller { node: certificate_node });
        request
    }

    #[test]
    fn wrong_cluster_or_node_id_is_rejected() {
        for (cluster, node, certificate_node, own_cluster_id, is_accepted) in [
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
            let outcome = Sender::from_request(&request(cluster, node, certificate_node))
                .check(own_cluster_id);
            assert_eq!(
                outcome.is_ok(),
                is_accepted,
                "{cluster} {node} {certificate_node:?} {own_cluster_id}"
            );
        }
    }

    #[test]
    fn removed_node_is_rejected_despite_a_valid_certificate() {
        let mut view = SharedView::default();
        (view.cluster_id, view.removed_nodes) = ("a".into(), vec![4]);
        for (node, certificate_node, is_accepted) in
            [(4, Some(4), false), (0, Some(4), false), (4, None, false), (3, Some(3), true)]
        {
            let request = request("a", node, certificate_node);
            let sender = Sender::from_request(&request);
            assert!(sender.check("a").is_ok(), "a join request must get as far as its rejection");
            let outcome = sender.check_member(&view);
            assert_eq!(outcome.is_ok(), is_accepted, "{node} {certificate_node:?}");
            if let Err(status) = outcome {
                assert!(status.message().contains("node 4 was removed"), "{status}");
            }
        }
    }
}
