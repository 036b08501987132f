//! Checks whether a node or a rack can be stopped: the cluster keeps serving, and nothing depends on
//! those nodes alone.

use std::collections::BTreeSet;

use super::MonitoringService;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{Cutoff, Health, NodeId};
use crate::error::BrokerError;
use crate::findings::Kind;

impl MonitoringService {
    pub async fn health_without(
        &self,
        principal: &Principal,
        node: NodeId,
        cutoff: Cutoff,
    ) -> Result<Health, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let view = self.node.shared_member_view()?;
        if !view.nodes.contains_key(&node) {
            let known: Vec<String> = view.nodes.keys().map(ToString::to_string).collect();
            return Err(BrokerError::InvalidArgument {
                field: "without_node_id".into(),
                why: self.node.members().replaced_message(node).unwrap_or_else(|| {
                    format!("there is no node {node}; the cluster has nodes {}", known.join(", "))
                }),
            });
        }
        Ok(self.check_shutdown(principal, &[node], &format!("node {node}"), cutoff).await)
    }

    pub async fn health_without_rack(
        &self,
        principal: &Principal,
        rack: &str,
        cutoff: Cutoff,
    ) -> Result<Health, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let view = self.node.shared_member_view()?;
        let quoted = |rack: &str| format!("'{}'", rack.escape_debug());
        let in_racks = || view.nodes.values().filter(|node| !node.rack.is_empty());
        let nodes: Vec<NodeId> = in_racks().filter(|it| it.rack == rack).map(|it| it.id).collect();
        if nodes.is_empty() {
            let racks: BTreeSet<String> = in_racks().map(|node| quoted(&node.rack)).collect();
            let known = match racks.is_empty() {
                true => "no node has node.rack set".to_owned(),
                false => format!("the cluster has racks {}", Vec::from_iter(racks).join(", ")),
            };
            return Err(BrokerError::InvalidArgument {
                field: "rack".into(),
                why: format!("there is no rack {}; {known}", quoted(rack)),
            });
        }
        let subject = format!("rack {}", quoted(rack));
        let mut health = self.check_shutdown(principal, &nodes, &subject, cutoff).await;
        // A node without a rack, or with a mistyped one, may stop with it.
        health.extend(self.node.rack_notices());
        Ok(health)
    }

    /// `subject` names the nodes in the problems.
    async fn check_shutdown(
        &self,
        principal: &Principal,
        nodes: &[NodeId],
        subject: &str,
        cutoff: Cutoff,
    ) -> Health {
        let mut health = Health::default();
        if let Err(why) = cutoff.limit_metadata(self.node.members().catch_up_with_metadata()).await
        {
            let cause = format!("the metadata group has no responding leader ({why})");
            health.push(Kind::MetadataLeaderless.of_cluster(cause));
            return health;
        }
        let name = |topic: &str| self.authorizer.reported_name(principal, topic);
        health.extend(self.node.stop_blockers(nodes, subject, name, cutoff).await);
        health
    }
}
