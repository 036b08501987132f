//! The read path: fetches, long polls and subscriptions.

mod credit;
pub(super) mod decode;
mod excerpt;
pub(super) mod fetch;
pub(super) mod many_partitions;
mod message_sets;
mod nearest;
mod offsets_topic;
pub(super) mod poll;
pub(super) mod poll_response;
pub(super) mod poll_set;
mod poll_visit;
pub(super) mod sessions;
pub mod subscription;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use self::sessions::FetchSessions;
use super::authorizer::Authorizer;
use super::fault_hook::Faults;
use super::partitions::PartitionService;
use super::quotas::QuotaService;
use super::shared::Shared;
use crate::budget::ReadLimits;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::config::Config;
use crate::env::{Clock, Tasks};
use crate::metrics::Metrics;

/// Reads batches and records from partitions.
pub struct ConsumeService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    config: Arc<Config>,
    read_limits: Arc<ReadLimits>,
    faults: Faults,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    partitions: Arc<PartitionService>,
    sessions: Mutex<FetchSessions>,
    /// Limits the partitions that connections without a session keep between their polls.
    connection_slots: Arc<Semaphore>,
}

impl ConsumeService {
    pub(super) fn new(
        shared: &Shared,
        quotas: &Arc<QuotaService>,
        partitions: &Arc<PartitionService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(&shared.clock),
            tasks: shared.tasks.clone(),
            metrics: Arc::clone(&shared.metrics),
            config: Arc::clone(&shared.config),
            read_limits: Arc::clone(&shared.read_limits),
            faults: shared.faults.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            quotas: Arc::clone(quotas),
            partitions: Arc::clone(partitions),
            sessions: Mutex::new(FetchSessions::new(Arc::clone(&shared.metrics))),
            connection_slots: Arc::new(Semaphore::new(sessions::SLOTS_MAX)),
        })
    }
}
