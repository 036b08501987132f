//! Nodes, leadership, replica placement and feature levels.

mod admin;
mod balance;
mod exposure;
pub(super) mod features;
mod internal_tls;
pub(super) mod leadership;
mod node_info;
mod quorum;
pub(super) mod reassignments;
mod topic_index;
pub(super) mod visible;

use std::sync::Arc;

use self::topic_index::TopicIndexes;
use super::authorizer::Authorizer;
use super::partitions::PartitionService;
use super::shared::Shared;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::config::Config;
use crate::net::PeerStages;

/// Describes and administers the cluster.
pub struct ClusterService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    config: Arc<Config>,
    peer_stages: Arc<PeerStages>,
    authorizer: Arc<Authorizer>,
    partitions: Arc<PartitionService>,
    topic_indexes: TopicIndexes,
}

impl ClusterService {
    pub(super) fn new(shared: &Shared, partitions: &Arc<PartitionService>) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            calls: Arc::clone(&shared.calls),
            config: Arc::clone(&shared.config),
            peer_stages: Arc::clone(&shared.peer_stages),
            authorizer: Arc::clone(&shared.authorizer),
            partitions: Arc::clone(partitions),
            topic_indexes: TopicIndexes::default(),
        })
    }
}
