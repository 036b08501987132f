//! Lookups of topics and their partitions, on which reads, writes and reports build.

pub(super) mod backlog;
pub(super) mod describe;
pub(super) mod epochs;
pub(super) mod positions;
pub(super) mod record_counter;
mod retention_gaps;
mod started;
pub(super) mod topic_lookup;

use std::sync::Arc;

use self::topic_lookup::TopicNames;
use super::authorizer::Authorizer;
use super::shared::Shared;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::config::Config;
use crate::env::{Clock, Tasks};

/// Finds topics, and reports their partitions' offsets, epochs and replicas.
pub struct PartitionService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    config: Arc<Config>,
    topic_names: Arc<TopicNames>,
    authorizer: Arc<Authorizer>,
}

impl PartitionService {
    pub(super) fn new(shared: &Shared) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(&shared.clock),
            tasks: shared.tasks.clone(),
            config: Arc::clone(&shared.config),
            topic_names: Arc::clone(&shared.topic_names),
            authorizer: Arc::clone(&shared.authorizer),
        })
    }
}
