//! Reads of a whole topic, for unnamed gRPC streams, the HTTP API and the console. See ADR 112.
//!
//! | module | purpose |
//! | --- | --- |
//! | `cursor`, `text` | a reader's position in every partition, and its text |
//! | `open`, `read` | resolve and read many partitions, with one request for each leader |
//! | `scan` | pages |
//! | `tail`, `lanes` | one stream: its driver, and its decisions |
//! | `feed`, `heads` | what a topic's streams share on this node: the driver, and the state |

pub(super) mod cursor;
mod feed;
mod heads;
mod lanes;
#[cfg(test)]
mod model;
mod open;
pub(super) mod read;
mod resume;
pub(super) mod scan;
pub(super) mod tail;
mod text;

use std::sync::Arc;

use self::feed::Feeds;
use super::authorizer::Authorizer;
use super::consume::ConsumeService;
use super::partitions::PartitionService;
use super::quotas::QuotaService;
use super::schemas::SchemaService;
use super::shared::Shared;
use crate::budget::ReadLimits;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::env::{Clock, Tasks};
use crate::metrics::Metrics;

/// Creates cursors, and scans or follows a topic from them.
pub struct CursorService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    read_limits: Arc<ReadLimits>,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    partitions: Arc<PartitionService>,
    consume: Arc<ConsumeService>,
    schema_service: Arc<SchemaService>,
    feeds: Feeds,
    /// When this process started.
    started_ms: i64,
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
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(&shared.clock),
            tasks: shared.tasks.clone(),
            metrics: Arc::clone(&shared.metrics),
            read_limits: Arc::clone(&shared.read_limits),
            authorizer: Arc::clone(&shared.authorizer),
            quotas: Arc::clone(quotas),
            partitions: Arc::clone(partitions),
            consume: Arc::clone(consume),
            schema_service: Arc::clone(schema_service),
            feeds: Feeds::new(),
            started_ms: shared.clock.wall_ms(),
        })
    }
}
