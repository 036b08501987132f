//! Reports across all features: what needs attention, and what a change would destroy (ADR 132).
//!
//! Every protocol shows these results as they are. A part of the cluster that does not respond
//! marks a result as incomplete, and does not fail it: both reports matter most during an outage.

pub(super) mod attention;
mod counts;
mod gaps;
mod loss;

pub use loss::warnings::queue_change;
mod schedules;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::v1;
use parking_lot::Mutex;

use self::attention::{Audiences, Expiries};
use super::authorizer::Authorizer;
use super::dead_letters::DeadLetterService;
use super::groups::GroupService;
use super::invalidation::Invalidation;
use super::mirrors::MirrorService;
use super::monitoring::MonitoringService;
use super::offsets::OffsetService;
use super::partitions::PartitionService;
use super::queues::QueueService;
use super::remote::RemoteService;
use super::shared::Shared;
use super::topics::TopicService;
use super::transactions::TransactionService;
use crate::cluster::Node;
use crate::env::{Clock, Tasks};
use crate::schedules::Schedules;
use crate::schemas::Schemas;

/// How long a report waits for one feature.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Combines the state of the other areas.
pub struct InspectionService {
    node: Node,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    schedules: Arc<Schedules>,
    schemas: Arc<Schemas>,
    statistics_cache: Invalidation,
    authorizer: Arc<Authorizer>,
    partitions: Arc<PartitionService>,
    offsets: Arc<OffsetService>,
    transaction_service: Arc<TransactionService>,
    group_service: Arc<GroupService>,
    topics: Arc<TopicService>,
    queue_service: Arc<QueueService>,
    dead_letters: Arc<DeadLetterService>,
    monitoring: Arc<MonitoringService>,
    mirrors: Arc<MirrorService>,
    remote: Arc<RemoteService>,
    audiences: Mutex<Audiences>,
    expiries: Mutex<Expiries>,
}

impl InspectionService {
    #[expect(clippy::too_many_arguments, reason = "one for each area that contributes")]
    pub(super) fn new(
        shared: &Shared,
        partitions: &Arc<PartitionService>,
        offsets: &Arc<OffsetService>,
        transaction_service: &Arc<TransactionService>,
        group_service: &Arc<GroupService>,
        topics: &Arc<TopicService>,
        queue_service: &Arc<QueueService>,
        dead_letters: &Arc<DeadLetterService>,
        monitoring: &Arc<MonitoringService>,
        mirrors: &Arc<MirrorService>,
        remote: &Arc<RemoteService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            clock: Arc::clone(&shared.clock),
            tasks: shared.tasks.clone(),
            schedules: Arc::clone(&shared.schedules),
            schemas: Arc::clone(&shared.schemas),
            statistics_cache: shared.statistics_cache.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            partitions: Arc::clone(partitions),
            offsets: Arc::clone(offsets),
            transaction_service: Arc::clone(transaction_service),
            group_service: Arc::clone(group_service),
            topics: Arc::clone(topics),
            queue_service: Arc::clone(queue_service),
            dead_letters: Arc::clone(dead_letters),
            monitoring: Arc::clone(monitoring),
            mirrors: Arc::clone(mirrors),
            remote: Arc::clone(remote),
            audiences: Mutex::default(),
            expiries: Mutex::default(),
        })
    }

    /// Returns the subjects with this prefix that have a schema, without checking permissions.
    async fn subjects(&self, prefix: &str) -> Option<BTreeSet<String>> {
        let prefix = prefix.to_owned();
        let mut request = v1::SchemaServiceListSubjectsRequest { prefix, ..Default::default() };
        let mut subjects = BTreeSet::new();
        loop {
            let page = in_time(self.schemas.list_subjects(&request, &|_| true)).await?;
            subjects.extend(page.subjects.into_iter().map(|it| it.name));
            if page.next_page_token.is_empty() {
                return Some(subjects);
            }
            request.page_token = page.next_page_token;
        }
    }
}

/// Returns a lookup's result, unless it fails or takes longer than [`LOOKUP_TIMEOUT`].
async fn in_time<T, E>(lookup: impl Future<Output = Result<T, E>>) -> Option<T> {
    tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()?.ok()
}
