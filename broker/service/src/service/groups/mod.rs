//! Consumer groups: membership, administration and lag.

pub(super) mod admin;
pub(super) mod backlog;
mod coordinators;
pub(super) mod everywhere;
pub(super) mod holds;
pub(super) mod kafka_members;
pub(super) mod lag;
mod limit;
mod pending_offsets;
pub(super) mod progress;
pub(super) mod reports;
pub(super) mod session;

use std::sync::Arc;

use self::lag::LagCache;
use super::authorizer::Authorizer;
use super::consume::ConsumeService;
use super::cursors::CursorService;
use super::fault_hook::Faults;
use super::invalidation::Invalidation;
use super::partitions::PartitionService;
use super::shared::Shared;
use super::transactions::TransactionService;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::env::Clock;
use crate::groups::Groups;
use crate::metrics::Metrics;

/// Joins, describes and deletes consumer groups.
pub struct GroupService {
    cursors: Arc<CursorService>,
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    groups: Groups,
    faults: Faults,
    statistics_cache: Invalidation,
    authorizer: Arc<Authorizer>,
    partitions: Arc<PartitionService>,
    consume: Arc<ConsumeService>,
    transaction_service: Arc<TransactionService>,
    lags: tokio::sync::Mutex<LagCache>,
}

impl GroupService {
    pub(super) fn new(
        shared: &Shared,
        partitions: &Arc<PartitionService>,
        consume: &Arc<ConsumeService>,
        cursors: &Arc<CursorService>,
        transaction_service: &Arc<TransactionService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(&shared.clock),
            metrics: Arc::clone(&shared.metrics),
            groups: shared.groups.clone(),
            faults: shared.faults.clone(),
            statistics_cache: shared.statistics_cache.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            partitions: Arc::clone(partitions),
            consume: Arc::clone(consume),
            cursors: Arc::clone(cursors),
            transaction_service: Arc::clone(transaction_service),
            lags: tokio::sync::Mutex::default(),
        })
    }
}
