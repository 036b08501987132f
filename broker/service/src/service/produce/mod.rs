//! The write path: validation, partitioning, conditions and forwarding.

pub(super) mod append;
pub(super) mod conditions;
mod forwarding;
mod partitioning;
pub(super) mod publish;
mod restore;
mod size_limits;
pub(super) mod unit;

use std::sync::Arc;

use super::authorizer::Authorizer;
use super::fault_hook::Faults;
use super::partitions::PartitionService;
use super::producers::RecentProducers;
use super::quotas::QuotaService;
use super::round_robin::RoundRobin;
use super::schedules::ScheduleService;
use super::schemas::SchemaService;
use super::shared::Shared;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::config::Config;
use crate::env::{Clock, Tasks};
use crate::metrics::Metrics;
use crate::transactions::Transactions;

/// Appends batches to partitions, on this node or at their leaders.
pub struct ProduceService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    config: Arc<Config>,
    transactions: Transactions,
    faults: Faults,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    partitions: Arc<PartitionService>,
    schema_service: Arc<SchemaService>,
    schedule_service: Arc<ScheduleService>,
    round_robin: RoundRobin,
    producers: Arc<RecentProducers>,
}

impl ProduceService {
    pub(super) fn new(
        shared: &Shared,
        quotas: &Arc<QuotaService>,
        partitions: &Arc<PartitionService>,
        schema_service: &Arc<SchemaService>,
        schedule_service: &Arc<ScheduleService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(&shared.clock),
            tasks: shared.tasks.clone(),
            metrics: Arc::clone(&shared.metrics),
            config: Arc::clone(&shared.config),
            transactions: shared.transactions.clone(),
            faults: shared.faults.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            quotas: Arc::clone(quotas),
            partitions: Arc::clone(partitions),
            schema_service: Arc::clone(schema_service),
            schedule_service: Arc::clone(schedule_service),
            round_robin: RoundRobin::default(),
            producers: Arc::clone(&shared.producers),
        })
    }
}
