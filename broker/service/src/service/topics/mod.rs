//! Administration of topics.

pub(super) mod creation;
pub(super) mod deletion;
mod retention_preview;
pub(super) mod update;

use std::sync::Arc;

use super::authorizer::Authorizer;
use super::cluster::ClusterService;
use super::partitions::PartitionService;
use super::partitions::topic_lookup::TopicNames;
use super::shared::Shared;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::config::Config;
use crate::env::{Clock, Tasks};

/// Creates, lists, changes, trims and deletes topics.
pub struct TopicService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    config: Arc<Config>,
    topic_names: Arc<TopicNames>,
    authorizer: Arc<Authorizer>,
    partitions: Arc<PartitionService>,
    cluster: Arc<ClusterService>,
}

impl TopicService {
    pub(super) fn new(
        shared: &Shared,
        partitions: &Arc<PartitionService>,
        cluster: &Arc<ClusterService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(&shared.clock),
            tasks: shared.tasks.clone(),
            config: Arc::clone(&shared.config),
            topic_names: Arc::clone(&shared.topic_names),
            authorizer: Arc::clone(&shared.authorizer),
            partitions: Arc::clone(partitions),
            cluster: Arc::clone(cluster),
        })
    }
}
