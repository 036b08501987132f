//! The publish/subscribe API, which any node serves completely.
//!
//! It has no state of its own: a named subscription is a queue, and an unnamed stream is a cursor
//! over a whole topic. See ADR 109.

mod definition;
mod events;
mod named;
mod publish;
mod start;
mod unnamed;

use std::sync::Arc;

pub use self::named::{Ending, LinkResponses, NamedStream, WorkLinks};
use super::authorizer::Authorizer;
use super::cursors::CursorService;
use super::produce::ProduceService;
use super::queues::QueueService;
use super::quotas::QuotaService;
use super::shared::Shared;
use crate::budget::ReadLimits;
use crate::cluster::Node;
use crate::env::Clock;
use crate::metrics::Metrics;

/// Publishes events and serves subscriptions, wherever the partitions' leaders are.
pub struct PubSubService {
    node: Node,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    read_limits: Arc<ReadLimits>,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    produce: Arc<ProduceService>,
    cursors: Arc<CursorService>,
    queues: Arc<QueueService>,
}

impl PubSubService {
    pub(super) fn new(
        shared: &Shared,
        quotas: &Arc<QuotaService>,
        produce: &Arc<ProduceService>,
        cursors: &Arc<CursorService>,
        queues: &Arc<QueueService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            clock: Arc::clone(&shared.clock),
            metrics: Arc::clone(&shared.metrics),
            read_limits: Arc::clone(&shared.read_limits),
            authorizer: Arc::clone(&shared.authorizer),
            quotas: Arc::clone(quotas),
            produce: Arc::clone(produce),
            cursors: Arc::clone(cursors),
            queues: Arc::clone(queues),
        })
    }
}
