//! Consumer groups' committed offsets.

mod committed;
pub(super) mod kafka;

use std::sync::Arc;

use super::authorizer::Authorizer;
use super::cursors::CursorService;
use super::fault_hook::Faults;
use super::invalidation::Invalidation;
use super::partitions::PartitionService;
use super::shared::Shared;
use crate::cluster::Node;
use crate::env::Clock;
use crate::groups::Groups;

/// Reads and changes a group's offsets at its coordinator.
pub struct OffsetService {
    node: Node,
    clock: Arc<dyn Clock>,
    groups: Groups,
    faults: Faults,
    statistics_cache: Invalidation,
    authorizer: Arc<Authorizer>,
    partitions: Arc<PartitionService>,
    cursors: Arc<CursorService>,
}

impl OffsetService {
    pub(super) fn new(
        shared: &Shared,
        partitions: &Arc<PartitionService>,
        cursors: &Arc<CursorService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            clock: Arc::clone(&shared.clock),
            groups: shared.groups.clone(),
            faults: shared.faults.clone(),
            statistics_cache: shared.statistics_cache.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            partitions: Arc::clone(partitions),
            cursors: Arc::clone(cursors),
        })
    }
}
