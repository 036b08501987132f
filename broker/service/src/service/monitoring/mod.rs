//! Health, scraped metrics and the console's statistics.

mod configuration;
mod health;
mod scrape;
mod shutdown_check;
pub(super) mod statistics;

use std::sync::Arc;

use self::statistics::Monitor;
use super::authorizer::Authorizer;
use super::cluster::ClusterService;
use super::groups::GroupService;
use super::partitions::PartitionService;
use super::queues::QueueService;
use super::shared::Shared;
use super::transactions::TransactionService;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::config::Config;
use crate::env::{Clock, Tasks};
use crate::groups::Groups;
use crate::metrics::Metrics;
use crate::transactions::Transactions;

/// Reports on the state of the other areas.
pub struct MonitoringService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    config: Arc<Config>,
    groups: Groups,
    transactions: Transactions,
    authorizer: Arc<Authorizer>,
    partitions: Arc<PartitionService>,
    cluster: Arc<ClusterService>,
    transaction_service: Arc<TransactionService>,
    group_service: Arc<GroupService>,
    queue_service: Arc<QueueService>,
    monitor: Monitor,
}

impl MonitoringService {
    pub(super) fn new(
        shared: &Shared,
        partitions: &Arc<PartitionService>,
        cluster: &Arc<ClusterService>,
        transaction_service: &Arc<TransactionService>,
        group_service: &Arc<GroupService>,
        queue_service: &Arc<QueueService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(&shared.clock),
            tasks: shared.tasks.clone(),
            metrics: Arc::clone(&shared.metrics),
            config: Arc::clone(&shared.config),
            groups: shared.groups.clone(),
            transactions: shared.transactions.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            partitions: Arc::clone(partitions),
            cluster: Arc::clone(cluster),
            transaction_service: Arc::clone(transaction_service),
            group_service: Arc::clone(group_service),
            queue_service: Arc::clone(queue_service),
            monitor: Monitor::new(shared),
        })
    }
}
