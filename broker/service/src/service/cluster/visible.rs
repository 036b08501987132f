//! The cluster as one principal may see it: all nodes, and the topics that it may describe.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt, future};
use highwater_wire::v1;
use tokio_stream::wrappers::WatchStream;

use super::ClusterService;
use super::topic_index::TopicIndex;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{REPLICA_ADDED, SharedView};
use crate::error::BrokerError;
use crate::service::topic_config::TopicConfig;
use crate::service::{NodeId, NodeView, PartitionView, ReplicaStates, TopicView, count};

/// The default of Kafka's `broker.session.timeout.ms`.
const FENCING_DELAY: Duration = Duration::from_secs(9);

/// Returns the address at which the caller reaches a node, which depends on its listener.
type AddressOf<'a> = &'a dyn Fn(&NodeView) -> String;

/// A snapshot of the metadata, filtered for a principal.
pub struct VisibleCluster<'a> {
    service: &'a ClusterService,
    principal: &'a Principal,
    view: Arc<SharedView>,
}

/// The number of partitions that a node leads, and the number of replicas that it hosts.
#[derive(Clone, Copy, Default)]
struct Load {
    leaders: usize,
    replicas: usize,
}

impl VisibleCluster<'_> {
    pub fn id(&self) -> &str {
        &self.view.cluster_id
    }

    /// All nodes, by ID.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeView> {
        self.view.nodes.values()
    }

    /// Checks that `nodes` can hold the replicas of one partition.
    pub fn check_assignment(&self, nodes: &[NodeId]) -> Result<(), String> {
        self.service.node.placement().check_assignment(nodes)
    }

    pub fn is_alive(&self, node: NodeId) -> bool {
        self.service.node.is_alive(node)
    }

    /// Whether Kafka's clients should forget a node. As in Kafka, that takes a session timeout
    /// during which the cluster had a majority.
    ///
    /// librdkafka discards a broker that Metadata omits, but keeps it as a cached coordinator, and
    /// may then wait for it forever. The node must stay listed until clients could find its
    /// successor.
    pub fn is_fenced(&self, id: NodeId) -> bool {
        let node = &self.service.node;
        !node.is_alive(id)
            && node.silence_of(id).duration >= FENCING_DELAY
            && node.has_reached_majority_for(FENCING_DELAY)
    }

    /// The visible topics, by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicView>> {
        let is_open = self.view.access.state() == v1::AuthState::Open;
        self.view.topics.values().filter(move |topic| is_open || self.may_see(&topic.name))
    }

    /// The visible topics, prepared for repeated searches.
    pub fn topic_index(&self) -> Arc<TopicIndex> {
        let build = || TopicIndex::new(self.topics());
        self.service.topic_indexes.get_or_build(&self.view, self.principal, build)
    }

    /// Whether the topic does not exist and the principal is allowed to know that.
    pub fn lacks_topic(&self, name: &str) -> bool {
        self.may_see(name) && !self.view.topics.contains_key(name)
    }

    /// The leader of a partition and its epoch, if known.
    pub fn leader(&self, partition: &PartitionView) -> Option<(NodeId, u64)> {
        self.view.leaders.get(&partition.group).copied()
    }

    pub fn replica_states(&self) -> ReplicaStates {
        self.service.node.replica_states()
    }

    /// The replication factor that a Kafka client gets for the one that it requests. Logs a
    /// difference.
    pub fn replicas_for_kafka(&self, topic: &str, requested: u32) -> u32 {
        let is_exact = self.service.config.kafka_exact_replicas;
        let replicas =
            count(self.service.node.placement().replicas_for_kafka(requested as usize, is_exact));
        if replicas != requested {
            tracing::info!(topic, "{REPLICA_ADDED}");
        }
        replicas
    }

    fn may_see(&self, topic: &str) -> bool {
        self.service.authorizer.may_see(self.principal, Resource::Topic(topic))
    }

    /// All nodes. Their loads cover only `topics` unless the principal may see the cluster.
    fn node_list(&self, topics: &[&Arc<TopicView>], address_of: AddressOf<'_>) -> Vec<v1::Node> {
        let sees_cluster = self.service.authorizer.may_see(self.principal, Resource::Cluster);
        let partial = (!sees_cluster).then(|| self.loads(topics));
        let nodes = self.nodes().map(|node| {
            let load = match &partial {
                Some(loads) => loads.get(&node.id).copied().unwrap_or_default(),
                None => Load {
                    leaders: self.view.led_by(node.id),
                    replicas: self.view.topics.partition_counts(node.id).replicas,
                },
            };
            v1::Node {
                id: node.id,
                address: address_of(node),
                internal_address: node.internal_address.clone(),
                alive: self.is_alive(node.id),
                leaders: count(load.leaders),
                replicas: count(load.replicas),
                version: node.version.clone(),
                state: match node.is_draining {
                    true => v1::NodeState::Draining.into(),
                    false => v1::NodeState::Active.into(),
                },
                rack: node.rack.clone(),
            }
        });
        nodes.collect()
    }

    fn loads(&self, topics: &[&Arc<TopicView>]) -> BTreeMap<NodeId, Load> {
        let mut loads: BTreeMap<NodeId, Load> = BTreeMap::new();
        for partition in topics.iter().flat_map(|topic| &topic.partitions) {
            if let Some((leader, _)) = self.leader(partition) {
                loads.entry(leader).or_default().leaders += 1;
            }
            for (_, node) in &partition.replicas {
                loads.entry(*node).or_default().replicas += 1;
            }
        }
        loads
    }

    /// Returns routing metadata for the topics in `names`, or for all visible topics if it is
    /// empty. The caller must have authorized `names`.
    fn routing(&self, names: &[String], address_of: AddressOf<'_>) -> v1::GetMetadataResponse {
        let topics: Vec<&Arc<TopicView>> = match names {
            [] => self.topics().collect(),
            names => names.iter().filter_map(|name| self.view.topics.get(name)).collect(),
        };
        v1::GetMetadataResponse {
            broker: Some(self.service.broker_info()),
            nodes: self.node_list(&topics, address_of),
            topics: topics.iter().map(|topic| self.topic_routing(topic)).collect(),
            version: self.view.version,
        }
    }

    fn topic_routing(&self, topic: &TopicView) -> v1::TopicMetadata {
        let partitions = topic.partitions.iter().zip(0_u32..).map(|(view, partition)| {
            let (leader, leader_epoch) = self.leader(view).unwrap_or_default();
            v1::PartitionMetadata { partition, leader, leader_epoch }
        });
        v1::TopicMetadata {
            name: topic.name.clone(),
            id: topic.id.clone(),
            partitions: partitions.collect(),
            record_bytes_max: TopicConfig::read(&topic.config).record_bytes_max,
        }
    }
}

impl ClusterService {
    /// The cluster as this node knows it, even while the node is catching up.
    pub fn visible_cluster<'a>(&'a self, principal: &'a Principal) -> VisibleCluster<'a> {
        VisibleCluster { service: self, principal, view: self.node.shared_view() }
    }

    /// The cluster once this node has caught up. Until then, newer topics would appear deleted.
    pub fn current_cluster<'a>(
        &'a self,
        principal: &'a Principal,
    ) -> Result<VisibleCluster<'a>, BrokerError> {
        Ok(VisibleCluster { service: self, principal, view: self.node.shared_member_view()? })
    }

    /// The nodes, and totals over the visible topics.
    pub fn summary(
        &self,
        principal: &Principal,
        address_of: AddressOf<'_>,
    ) -> v1::GetClusterResponse {
        let cluster = self.visible_cluster(principal);
        let view = &cluster.view;
        // Every client calls this when it connects, so skip the filter where it hides nothing.
        let (nodes, topics, partitions) = if view.access.state() == v1::AuthState::On {
            let topics: Vec<_> = cluster.topics().collect();
            let partitions = topics.iter().map(|topic| topic.partitions.len()).sum();
            (cluster.node_list(&topics, address_of), topics.len(), partitions)
        } else {
            (cluster.node_list(&[], address_of), view.topics.len(), view.topics.partition_count())
        };
        v1::GetClusterResponse {
            broker: Some(self.broker_info()),
            metadata_leader: self.node.metadata_leader(),
            nodes,
            topics: count(topics),
            partitions: count(partitions),
            removed_nodes: view.removed_nodes.clone(),
        }
    }

    /// The nodes with their whole load, for a principal that may see the cluster.
    pub fn list_nodes(
        &self,
        principal: &Principal,
        address_of: AddressOf<'_>,
    ) -> Result<Vec<v1::Node>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        Ok(self.visible_cluster(principal).node_list(&[], address_of))
    }

    /// Leaders and addresses for `topics`, or for all visible topics if that is empty.
    pub fn routing_metadata(
        &self,
        principal: &Principal,
        topics: &[String],
        address_of: AddressOf<'_>,
    ) -> Result<v1::GetMetadataResponse, BrokerError> {
        // Clients treat an outdated partition count or topic ID as fatal.
        let cluster = self.current_cluster(principal)?;
        self.authorize_describe(principal, topics)?;
        if let Some(missing) = topics.iter().find(|name| !cluster.view.topics.contains_key(name))
            && let error @ BrokerError::NotReady { .. } = self.node.unknown_topic(missing)
        {
            // Left out of the response, the topic would appear not to exist.
            return Err(error);
        }
        Ok(cluster.routing(topics, address_of))
    }

    /// Streams [`Self::routing_metadata`] now and after every change; a slow reader gets only the
    /// latest.
    ///
    /// The stream ends once a named topic becomes hidden, because omitting it would report a
    /// deletion.
    pub fn watch_routing_metadata<F: Fn(&NodeView) -> String + Send>(
        self: &Arc<Self>,
        principal: &Principal,
        topics: Vec<String>,
        address_of: F,
    ) -> Result<impl Stream<Item = v1::GetMetadataResponse> + Send + use<F>, BrokerError> {
        self.authorize_describe(principal, &topics)?;
        let (service, principal, node) = (Arc::clone(self), principal.clone(), self.node.clone());
        let views = WatchStream::new(self.node.watch_shared_view())
            .filter(move |_| future::ready(node.is_caught_up()));
        Ok(views.scan((), move |(), view| {
            let cluster = VisibleCluster { service: &service, principal: &principal, view };
            let is_allowed = topics.iter().all(|topic| cluster.may_see(topic));
            future::ready(is_allowed.then(|| cluster.routing(&topics, &address_of)))
        }))
    }

    /// Returns Kafka's bit field of authorized cluster operations, or 0 without DESCRIBE.
    pub fn cluster_operations(&self, principal: &Principal) -> i32 {
        match self.authorizer.may_see(principal, Resource::Cluster) {
            true => self.authorizer.authorized_operations(principal, Resource::Cluster),
            false => 0,
        }
    }

    /// Returns Kafka's bit field of authorized operations on the topic `name`.
    pub fn topic_operations(&self, principal: &Principal, name: &str) -> i32 {
        self.authorizer.authorized_operations(principal, Resource::Topic(name))
    }

    fn authorize_describe(
        &self,
        principal: &Principal,
        names: &[String],
    ) -> Result<(), BrokerError> {
        names.iter().try_for_each(|it| {
            self.authorizer.authorize(principal, Right::See, Resource::Topic(it))
        })
    }
}
