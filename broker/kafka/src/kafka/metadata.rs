//! Metadata: brokers, topics and partition leaders, with automatic topic creation.
//!
//! Producers choose partitions from this list, so it includes leaderless ones. It contains only
//! Kafka listener addresses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors, topic_key, wire_id, write_node_ids};
use crate::error::BrokerError;
use crate::service::{
    NodeId, PartitionView, ReplicaSet, ReplicaStates, TopicView, VisibleCluster, is_internal,
};

/// The value of an authorized-operations field that the client did not request.
pub(super) const OPERATIONS_OMITTED: i32 = i32::MIN;

/// How long a request waits for a newly started node to catch up, before the client must try
/// another node.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(50);

struct MetadataRequest {
    /// The requested topics, each by name or by ID. `None` requests all topics.
    topics: Option<Vec<(Option<String>, Uuid)>>,
    allow_auto_topic_creation: bool,
    include_cluster_operations: bool,
    include_topic_operations: bool,
}

impl MetadataRequest {
    fn read(version: i16, body: &mut Reader) -> Result<Self, ProtocolError> {
        let topics = body.nullable_list(|body| {
            let id = if version >= 10 { body.uuid()? } else { Uuid::nil() };
            // With an ID, the Java client sends an empty name instead of null.
            let name = body.nullable_string()?.filter(|name| id.is_nil() || !name.is_empty());
            body.tags().map(|()| (name, id))
        })?;
        Ok(Self {
            // In version 0 an empty list means all topics.
            topics: topics.filter(|topics| version >= 1 || !topics.is_empty()),
            allow_auto_topic_creation: version < 4 || body.boolean()?,
            include_cluster_operations: (8..=10).contains(&version) && body.boolean()?,
            include_topic_operations: version >= 8 && body.boolean()?,
        })
    }
}

/// A topic in the response.
struct TopicResult {
    name: Option<String>,
    /// The ID in the request.
    id: Uuid,
    topic: Result<Arc<TopicView>, i16>,
}

/// A node as Metadata and DescribeCluster report it.
pub(super) struct ListedBroker<'a> {
    id: i32,
    host: String,
    port: i32,
    rack: &'a str,
    pub(super) is_fenced: bool,
}

impl ListedBroker<'_> {
    /// Writes the fields that both responses have.
    pub(super) fn write(&self, with_rack: bool, out: &mut Writer) {
        out.i32(self.id);
        out.string(&self.host);
        out.i32(self.port);
        if with_rack {
            out.nullable_string(Some(self.rack).filter(|rack| !rack.is_empty()));
        }
    }
}

/// The leader ID and epoch of a partition without a leader.
const NO_LEADER: (i32, i32) = (-1, -1);

/// A partition as Metadata and DescribeTopicPartitions report it.
pub(super) struct PartitionState {
    pub(super) leader_id: i32,
    pub(super) leader_epoch: i32,
    pub(super) replicas: Vec<NodeId>,
    pub(super) in_sync: Vec<NodeId>,
    pub(super) offline: Vec<NodeId>,
}

/// What this node knows about all partitions at one moment.
pub(super) struct PartitionStates<'a> {
    cluster: &'a VisibleCluster<'a>,
    replicas: ReplicaStates,
    alive: BTreeSet<NodeId>,
    /// The live nodes that have an address for clients of this listener.
    reachable: BTreeSet<NodeId>,
}

impl PartitionStates<'_> {
    pub(super) fn of(&self, partition: &PartitionView) -> PartitionState {
        let leader = self.cluster.leader(partition).filter(|(it, _)| self.reachable.contains(it));
        let leads = |node| leader.is_some_and(|(leader, _)| leader == node);
        let is_in_sync = |node: &NodeId| leads(*node) || self.replicas.is_in_sync(partition, *node);
        let is_offline = |node: &NodeId| {
            !self.alive.contains(node) || self.replicas.is_out_of_service(partition, *node)
        };
        let on_wire = |(node, epoch)| Some((wire_id(node)?, i32::try_from(epoch).unwrap_or(-1)));
        let (leader_id, leader_epoch) = leader.and_then(on_wire).unwrap_or(NO_LEADER);
        let replicas = ReplicaSet::of(partition).replicas;
        let in_sync = replicas.iter().copied().filter(is_in_sync).collect();
        let offline = replicas.iter().copied().filter(is_offline).collect();
        PartitionState { leader_id, leader_epoch, replicas, in_sync, offline }
    }
}

/// Returns the error code for a topic that cannot be described.
pub(super) fn code_for_topic(error: &BrokerError) -> i16 {
    match errors::code_for(error) {
        errors::NOT_LEADER_OR_FOLLOWER => errors::LEADER_NOT_AVAILABLE,
        code => code,
    }
}

impl Kafka {
    pub(super) async fn metadata(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = MetadataRequest::read(version, body)?;
        let cluster = self.caught_up_cluster().await?;
        let mut results = Vec::new();
        match request.topics {
            None => results.extend(cluster.topics().map(|topic| TopicResult {
                name: Some(topic.name.clone()),
                id: Uuid::nil(),
                topic: Ok(Arc::clone(topic)),
            })),
            Some(topics) => {
                let may_create = request.allow_auto_topic_creation
                    && self.service.config.kafka.auto_create_topics;
                for (name, id) in topics {
                    results.push(match name {
                        Some(name) => self.topic_by_name(name, id, may_create).await,
                        None => self.topic_by_id(id).await,
                    });
                }
            }
        }
        // A topic that was just created has leaders that the earlier snapshot lacks.
        let cluster = self.service.cluster().visible_cluster(&self.caller);
        self.write_nodes(version, &cluster, out);
        let states = self.partition_states(&cluster);
        out.list(results, |out, TopicResult { name, id, topic }| {
            let code = topic.as_ref().err().copied().unwrap_or(errors::NONE);
            let authorized = name.as_deref().filter(|_| code != errors::TOPIC_AUTHORIZATION_FAILED);
            out.i16(code);
            match version {
                12.. => out.nullable_string(name.as_deref()),
                _ => out.string(name.as_deref().unwrap_or_default()),
            }
            if version >= 10 {
                let found = topic.as_ref().ok().and_then(|it| Uuid::parse_str(&it.id).ok());
                out.uuid(found.unwrap_or(id));
            }
            if version >= 1 {
                out.boolean(authorized.is_some_and(is_internal));
            }
            let partitions = topic.as_ref().map_or(&[][..], |topic| &topic.partitions[..]);
            Self::write_partitions(version, &states, partitions, out);
            if version >= 8 {
                let name = authorized.filter(|_| request.include_topic_operations);
                let operations = |name| self.service.cluster().topic_operations(&self.caller, name);
                out.i32(name.map_or(OPERATIONS_OMITTED, operations));
            }
            out.tags();
        });
        if (8..=10).contains(&version) {
            out.i32(self.cluster_operations(request.include_cluster_operations));
        }
        if version >= 13 {
            out.i16(errors::NONE);
        }
        Ok(())
    }

    pub(super) fn cluster_operations(&self, is_included: bool) -> i32 {
        if is_included {
            self.service.cluster().cluster_operations(&self.caller)
        } else {
            OPERATIONS_OMITTED
        }
    }

    /// Waits until this node has caught up. Until then, newer topics would appear deleted.
    pub(super) async fn caught_up_cluster(&self) -> Result<VisibleCluster<'_>, ProtocolError> {
        let deadline = self.service.clock.monotonic() + CATCH_UP_MAX;
        loop {
            match self.service.cluster().current_cluster(&self.caller) {
                Ok(cluster) => return Ok(cluster),
                Err(_) if self.service.clock.monotonic() < deadline => {
                    tokio::time::sleep(CATCH_UP_POLL_INTERVAL).await;
                }
                Err(_) => {
                    return Err(ProtocolError("this node has not caught up with the cluster yet"));
                }
            }
        }
    }

    async fn topic_by_name(&self, name: String, id: Uuid, may_create: bool) -> TopicResult {
        let found = match may_create {
            true => self.service.topics().get_or_create(&self.caller, &name).await,
            false => self.service.partitions().topic_for(&self.caller, &name),
        };
        TopicResult { name: Some(name), id, topic: found.map_err(|error| code_for_topic(&error)) }
    }

    async fn topic_by_id(&self, id: Uuid) -> TopicResult {
        match self.service.partitions().topic_name_by_id(&self.caller, id) {
            Ok(name) => {
                let TopicResult { name, id, topic } = self.topic_by_name(name, id, false).await;
                // READ or WRITE permission is enough to resolve an ID, so hide the name if DESCRIBE
                // is denied.
                TopicResult { name: name.filter(|_| topic.is_ok()), id, topic }
            }
            Err(error) => TopicResult { name: None, id, topic: Err(topic_key::code_of(error)) },
        }
    }

    /// Writes every partition, including leaderless ones, because clients count them.
    fn write_partitions(
        version: i16,
        states: &PartitionStates<'_>,
        partitions: &[PartitionView],
        out: &mut Writer,
    ) {
        out.list(partitions.iter().zip(0..i32::MAX), |out, (partition, index)| {
            let state = states.of(partition);
            out.i16(if state.leader_id < 0 { errors::LEADER_NOT_AVAILABLE } else { errors::NONE });
            out.i32(index);
            out.i32(state.leader_id);
            if version >= 7 {
                out.i32(state.leader_epoch);
            }
            write_node_ids(&state.replicas, out);
            write_node_ids(&state.in_sync, out);
            if version >= 5 {
                write_node_ids(&state.offline, out);
            }
            out.tags();
        });
    }

    pub(super) fn partition_states<'a>(
        &self,
        cluster: &'a VisibleCluster<'a>,
    ) -> PartitionStates<'a> {
        let alive: Vec<_> = cluster.nodes().filter(|node| cluster.is_alive(node.id)).collect();
        let reachable = alive.iter().filter(|node| self.address_of(node).is_some());
        PartitionStates {
            cluster,
            replicas: cluster.replica_states(),
            reachable: reachable.map(|node| node.id).collect(),
            alive: alive.iter().map(|node| node.id).collect(),
        }
    }

    /// Writes the unfenced brokers and the cluster fields. Any broker accepts controller requests.
    fn write_nodes(&self, version: i16, cluster: &VisibleCluster<'_>, out: &mut Writer) {
        if version >= 3 {
            out.i32(0);
        }
        out.list(self.brokers(cluster, false), |out, broker| {
            broker.write(version >= 1, out);
            out.tags();
        });
        if version >= 2 {
            out.nullable_string(Some(cluster.id()));
        }
        if version >= 1 {
            out.i32(wire_id(self.service.cluster().node_id()).unwrap_or(-1));
        }
    }

    /// Returns the nodes that have an address for clients of this listener.
    pub(super) fn brokers<'a>(
        &self,
        cluster: &'a VisibleCluster<'_>,
        include_fenced: bool,
    ) -> Vec<ListedBroker<'a>> {
        let brokers = cluster.nodes().filter_map(|node| {
            let ((host, port), is_fenced) = (self.address_of(node)?, cluster.is_fenced(node.id));
            Some(ListedBroker { id: wire_id(node.id)?, host, port, rack: &node.rack, is_fenced })
        });
        brokers.filter(|broker| include_fenced || !broker.is_fenced).collect()
    }
}
