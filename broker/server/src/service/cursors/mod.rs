//! Reads of a whole topic, for the console and the HTTP API.

pub(super) mod cursor;
pub(super) mod scan;
pub(super) mod tail;

use std::sync::Arc;

use super::authorizer::Authorizer;
use super::consume::ConsumeService;
use super::partitions::PartitionService;
use super::quotas::QuotaService;
use super::schemas::SchemaService;
use super::shared::Shared;
use crate::budget::ReadLimits;
use crate::cluster::Node;
use crate::env::{Clock, Tasks};

/// Creates cursors, and scans or follows a topic from them.
pub(crate) struct CursorService {
    node: Node,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    read_limits: Arc<ReadLimits>,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    partitions: Arc<PartitionService>,
    consume: Arc<ConsumeService>,
    schema_service: Arc<SchemaService>,
}

impl CursorService {
    pub(super) fn new(
        shared: &Shared,
        quotas: &Arc<QuotaService>,
        partitions: &Arc<PartitionService>,
        consume: &Arc<ConsumeService>,
        schema_service: &Arc<SchemaService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            clock: Arc::clone(&shared.clock),
            tasks: shared.tasks.clone(),
            read_limits: Arc::clone(&shared.read_limits),
            authorizer: Arc::clone(&shared.authorizer),
            quotas: Arc::clone(quotas),
            partitions: Arc::clone(partitions),
            consume: Arc::clone(consume),
            schema_service: Arc::clone(schema_service),
        })
    }
}
