//! Transactions for native and Kafka clients.

pub(super) mod kafka;
mod native;
pub(super) mod offsets;
pub(super) mod open;

use std::sync::Arc;

use super::authorizer::Authorizer;
use super::cluster::ClusterService;
use super::fault_hook::Faults;
use super::offsets::OffsetService;
use super::shared::Shared;
use crate::cluster::Node;
use crate::groups::Groups;
use crate::transactions::Transactions;

/// Authorizes transactional requests, and passes them to their coordinators.
pub struct TransactionService {
    node: Node,
    groups: Groups,
    transactions: Transactions,
    faults: Faults,
    authorizer: Arc<Authorizer>,
    cluster: Arc<ClusterService>,
    offsets: Arc<OffsetService>,
}

impl TransactionService {
    pub(super) fn new(
        shared: &Shared,
        cluster: &Arc<ClusterService>,
        offsets: &Arc<OffsetService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            groups: shared.groups.clone(),
            transactions: shared.transactions.clone(),
            faults: shared.faults.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            cluster: Arc::clone(cluster),
            offsets: Arc::clone(offsets),
        })
    }
}
