//! Work queues for native and HTTP clients: permissions, validation, and routing to the leaders of
//! a queue's partitions, where [`crate::queues`] holds the messages' state.

mod browse;
mod dead_letter_users;
pub(super) mod definitions;
mod delivery;
mod describe;
mod kept_filters;
mod operations;
pub(super) mod previews;
mod purge;
mod receive;
pub(super) mod redrive;
pub(super) mod risks;
mod routing;
mod settle;
mod work;
mod workers;

use std::sync::Arc;

use highwater_wire::v1;
use tokio::sync::watch;

pub(super) use self::dead_letter_users::DeadLetterRole;
pub(super) use self::delivery::{held_bytes, payload_bytes};
pub use self::describe::status_of;
pub(super) use self::settle::REASON_BYTES_MAX;
pub use self::settle::{SettleFailure, check_settle_delay};
pub use self::work::{WorkEvent, WorkSession};
use self::workers::ConnectedWorkers;
use super::authorizer::Authorizer;
use super::authorizer::audit_queue::AuditEvent;
use super::cluster::ClusterService;
use super::consume::ConsumeService;
use super::count;
use super::cursors::CursorService;
use super::error::invalid;
use super::fault_hook::Faults;
use super::invalidation::Invalidation;
use super::quotas::QuotaService;
use super::schemas::SchemaService;
use super::shared::Shared;
use crate::access::rights::Operation;
use crate::access::{AuthMethod, Principal, Resource, Right};
use crate::budget::ReadLimits;
use crate::cluster::peer::PeerCalls;
use crate::cluster::{Node, QueueId, QueueView, TopicView};
use crate::config::Config;
use crate::env::Clock;
use crate::error::{BrokerError, QueueErrorKind};
use crate::metrics::Metrics;
use crate::queues::Queues;

/// Administers queues, and delivers and settles their messages.
pub struct QueueService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    config: Arc<Config>,
    queues: Queues,
    read_limits: Arc<ReadLimits>,
    faults: Faults,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    cluster: Arc<ClusterService>,
    consume: Arc<ConsumeService>,
    cursors: Arc<CursorService>,
    schemas: Arc<SchemaService>,
    statistics_cache: Invalidation,
    queue_workers: ConnectedWorkers,
    subscriptions_end: watch::Sender<bool>,
}

impl QueueService {
    pub(super) fn new(
        shared: &Shared,
        quotas: &Arc<QuotaService>,
        cluster: &Arc<ClusterService>,
        consume: &Arc<ConsumeService>,
        cursors: &Arc<CursorService>,
        schemas: &Arc<SchemaService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(&shared.clock),
            metrics: Arc::clone(&shared.metrics),
            config: Arc::clone(&shared.config),
            queues: shared.queues.clone(),
            read_limits: Arc::clone(&shared.read_limits),
            faults: shared.faults.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            quotas: Arc::clone(quotas),
            cluster: Arc::clone(cluster),
            consume: Arc::clone(consume),
            cursors: Arc::clone(cursors),
            schemas: Arc::clone(schemas),
            statistics_cache: shared.statistics_cache.clone(),
            queue_workers: ConnectedWorkers::default(),
            subscriptions_end: watch::Sender::new(false),
        })
    }

    /// Looks up a queue in this node's metadata. `id` is the ID that the caller expects, or 0.
    pub(super) fn queue(&self, name: &str, id: QueueId) -> Result<Arc<QueueView>, BrokerError> {
        let view = self.node.shared_member_view()?;
        let queue = view.queues.get(name).filter(|queue| id == 0 || queue.id == id);
        queue.cloned().ok_or_else(|| QueueErrorKind::unknown(name))
    }

    /// Like [`Self::queue`], but also finds a queue that another node has only just created.
    pub(super) async fn find_queue(
        &self,
        name: &str,
        id: QueueId,
    ) -> Result<Arc<QueueView>, BrokerError> {
        match self.queue(name, id) {
            Err(BrokerError::Queue { .. }) => self.node.confirm_metadata().await?,
            found => return found,
        }
        self.queue(name, id)
    }

    /// Returns a queue whose messages `principal` may receive and settle. The topic's permission
    /// applies too, as it does to a consumer group.
    async fn queue_to_consume(
        &self,
        principal: &Principal,
        name: &str,
        id: QueueId,
    ) -> Result<Arc<QueueView>, BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Queue(name))?;
        let queue = self.find_queue(name, id).await?;
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&queue.topic))?;
        Ok(queue)
    }

    pub(super) fn queue_topic(&self, queue: &QueueView) -> Result<Arc<TopicView>, BrokerError> {
        self.node.shared_view().topic_of(queue).cloned().ok_or_else(|| {
            let QueueView { name, topic, .. } = queue;
            QueueErrorKind::TopicDeleted.error(format!(
                "topic '{topic}' of queue '{name}' was deleted; delete the queue and create it again"
            ))
        })
    }

    /// Converts a definition to its wire form.
    fn queue_message(&self, queue: &QueueView) -> v1::Queue {
        let partitions = self.node.shared_view().topic_of(queue).map(|it| it.partitions.len());
        v1::Queue {
            name: queue.name.clone(),
            id: queue.id,
            topic: queue.topic.clone(),
            topic_id: queue.topic_id.clone(),
            is_topic_deleted: partitions.is_none(),
            partition_count: partitions.map_or(0, count),
            settings: queue.settings.to_map(),
            overrides: queue.overrides.clone(),
        }
    }

    /// Logs and audits an operator's change, which also outdates the cached statistics.
    pub(super) fn audit_queue(
        &self,
        principal: &Principal,
        operation: Operation,
        name: &str,
        change: String,
    ) {
        self.statistics_cache.invalidate(&*self.clock);
        tracing::info!(queue = name, user = principal.name(), change, "changed a queue");
        if self.authorizer.auth_state() != v1::AuthState::Open {
            let resource = Resource::Queue(name);
            let event = AuditEvent::new(principal, operation, resource, None);
            self.authorizer.record_event(event.with_change(resource.to_string(), change));
        }
    }
}

/// Returns the name that operators see for a worker: the one that it chose, or else its identity.
pub(super) fn worker_name<'a>(principal: &'a Principal, chosen: &'a str) -> &'a str {
    let identity = match principal.auth_method() {
        AuthMethod::Anonymous => principal.host(),
        _ => principal.name(),
    };
    [chosen, principal.client_id()].into_iter().find(|name| !name.is_empty()).unwrap_or(identity)
}

/// Fails if `value` exceeds `max`.
pub(super) fn check_max<T: PartialOrd + std::fmt::Display>(
    field: &str,
    value: T,
    max: T,
) -> Result<(), BrokerError> {
    match value <= max {
        true => Ok(()),
        false => Err(invalid(field, format!("{value} exceeds the maximum of {max}"))),
    }
}

/// Returns a requested count, or `default` for 0.
pub(super) fn count_or(requested: u32, default: usize, max: usize) -> Result<usize, BrokerError> {
    check_max("count_max", requested as usize, max)?;
    Ok(if requested == 0 { default } else { requested as usize })
}

fn parse_offset(field: &str, offset: i64) -> Result<u64, BrokerError> {
    u64::try_from(offset).map_err(|_| invalid(field, format!("{offset} is not a valid offset")))
}

/// Returns the one requested partition, or else all.
pub(super) fn select_partitions(
    topic: &TopicView,
    only: Option<u32>,
) -> Result<Vec<u32>, BrokerError> {
    let partitions = count(topic.partitions.len());
    match only {
        None => Ok((0..partitions).collect()),
        Some(partition) if partition < partitions => Ok(vec![partition]),
        Some(partition) => {
            Err(BrokerError::UnknownPartition { topic: topic.name.clone(), partition, partitions })
        }
    }
}
