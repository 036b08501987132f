//! Changes where a topic's partitions are replicated, and lists the changes in progress.
//!
//! As in Kafka, permissions on the cluster cover the placement of every topic, internal ones too.

use futures::{StreamExt, stream};
use highwater_wire::v1;

use super::ClusterService;
use super::leadership::find_partition;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{CONCURRENT_PROPOSALS_MAX, Node, ReassignError, ReplicaSet};
use crate::error::BrokerError;
use crate::service::{NodeId, TopicView, count, replication_factor};

/// A Kafka client's request for one partition.
pub struct Reassignment<'a> {
    pub topic: &'a str,
    pub partition: u32,
    /// The nodes, preferred leader first. `None` cancels the reassignment in progress.
    pub target: Option<Vec<NodeId>>,
}

/// The partitions of one topic that are being reassigned.
pub struct MovingTopic {
    pub name: String,
    pub partitions: Vec<(i32, ReplicaSet)>,
}

impl ClusterService {
    pub async fn set_replication_factor(
        &self,
        principal: &Principal,
        request: v1::SetReplicationFactorRequest,
    ) -> Result<v1::SetReplicationFactorResponse, BrokerError> {
        let v1::SetReplicationFactorRequest { topic, replication_factor: factor, validate_only } =
            request;
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let before = replication_factor(&*self.partitions.known_topic(&topic)?);
        let changed =
            node.placement().set_replication_factor(&topic, factor, validate_only).await?;
        if changed > 0 && !validate_only {
            let change = format!("replication factor {before} -> {factor}");
            self.authorizer.audit_change(principal, Resource::Topic(&topic).to_string(), change);
        }
        Ok(v1::SetReplicationFactorResponse { changed_partitions: count(changed) })
    }

    /// Starts or cancels reassignments, and returns their outcomes in order.
    pub async fn alter_reassignments(
        &self,
        principal: &Principal,
        requests: Vec<Reassignment<'_>>,
        may_change_factor: bool,
    ) -> Result<Vec<Result<(), ReassignError>>, BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        // The reassignments in progress may have been started through another node.
        node.confirm_metadata().await?;
        let alter = |request| self.alter_reassignment(principal, &node, request, may_change_factor);
        let changes: Vec<_> = requests.into_iter().map(alter).collect();
        Ok(stream::iter(changes).buffered(CONCURRENT_PROPOSALS_MAX).collect().await)
    }

    async fn alter_reassignment(
        &self,
        principal: &Principal,
        node: &Node,
        request: Reassignment<'_>,
        may_change_factor: bool,
    ) -> Result<(), ReassignError> {
        let Reassignment { topic: name, partition: number, target } = request;
        let topic = node.topic(name, "")?;
        let partition = find_partition(&topic, number)?;
        let change = match target {
            Some(target) => {
                let change = format!("partition {number} reassigned to nodes {target:?}");
                let is_exact = self.config.kafka_exact_replicas;
                node.placement()
                    .assign_partition(&topic, partition, target, may_change_factor, is_exact)
                    .await?;
                change
            }
            None => {
                node.placement().cancel_reassignment(partition).await?;
                format!("reassignment of partition {number} cancelled")
            }
        };
        self.authorizer.audit_change(principal, Resource::Topic(name).to_string(), change);
        Ok(())
    }

    /// Lists the reassignments in progress among the `wanted` partitions, or among all. Unknown
    /// partitions are left out, as in Kafka.
    pub async fn list_reassignments(
        &self,
        principal: &Principal,
        wanted: Option<&[(String, Vec<i32>)]>,
    ) -> Result<Vec<MovingTopic>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        // An empty list tells a tool that it may continue, so it must not come from a stale view.
        self.node.confirm_metadata().await?;
        let view = self.node.shared_member_view()?;
        Ok(match wanted {
            None => view.topics.values().filter_map(|topic| moving(topic, |_| true)).collect(),
            Some(wanted) => {
                let find = |(name, indexes): &(String, Vec<i32>)| {
                    moving(view.topics.get(name)?, |index| indexes.contains(&index))
                };
                wanted.iter().filter_map(find).collect()
            }
        })
    }
}

fn moving(topic: &TopicView, is_wanted: impl Fn(i32) -> bool) -> Option<MovingTopic> {
    let partitions: Vec<_> = (0..)
        .zip(&topic.partitions)
        .filter(|(index, partition)| !partition.target.is_empty() && is_wanted(*index))
        .map(|(index, partition)| (index, ReplicaSet::of(partition)))
        .filter(|(_, replicas)| replicas.is_changing())
        .collect();
    (!partitions.is_empty()).then(|| MovingTopic { name: topic.name.clone(), partitions })
}
