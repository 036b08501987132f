//! The protocol-independent service layer: validation, authorization, retries and forwarding to
//! other nodes.
//!
//! Each protocol translates its requests into these calls, and the results back. The calls use the
//! `highwater.v1` messages as plain data, which avoids a parallel set of types. Frames, status
//! codes and sockets belong to the protocols.

mod access;
mod audit;
mod authentication;
mod authorizer;
mod backup;
mod cluster;
mod configs;
mod consume;
mod cursors;
mod dead_letters;
pub(crate) mod error;
mod fault_hook;
mod groups;
mod isolation;
mod monitoring;
mod offsets;
mod ordered;
mod partitions;
mod produce;
mod queues;
mod quotas;
mod requests;
mod schedules;
mod schemas;
mod share;
mod topics;
mod transactions;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use highwater_proto::v1;
use tokio::sync::watch;

pub(crate) use self::access::permissions::check_rule;
pub(crate) use self::access::users::INVALID_CREDENTIAL;
pub(crate) use self::authentication::credentials::TLS_REQUIRED;
use self::authentication::passwords::Passwords;
pub(crate) use self::authentication::provider::Provider;
pub(crate) use self::authentication::sessions::NewSession;
pub(crate) use self::authorizer::actions::Action;
use self::authorizer::audit_queue::AuditQueue;
pub(crate) use self::authorizer::checks::PublishCache;
pub(crate) use self::authorizer::topics::KAFKA_CALL;
pub(crate) use self::cluster::features::{FeatureUpdateError, Features};
pub(crate) use self::cluster::leadership::Election;
pub(crate) use self::cluster::reassignments::{MovingTopic, Reassignment};
pub(crate) use self::cluster::visible::VisibleCluster;
pub(crate) use self::configs::{ConfigChange, ConfigKind, ConfigResource, ListChange, RateSetting};
pub(crate) use self::consume::decode::memory_bytes;
pub(crate) use self::consume::poll::{FetchTarget, PollBounds, PollMode, PolledPartition};
pub(crate) use self::consume::subscription;
pub(crate) use self::cursors::cursor::{
    CURSOR_PARTITIONS_MAX, Cursor, LogPosition, PartitionSlice,
};
pub(crate) use self::cursors::scan::{Page, PageBounds, ScanDirection};
pub(crate) use self::cursors::tail::Tail;
pub(crate) use self::dead_letters::{LetterCounts, ReturnedLetters, add_letter_outcome};
pub(crate) use self::error::{CallError, error_details, is_transient_error};
pub use self::fault_hook::{
    AFTER_TRANSACTION_COMMIT, BEFORE_TRANSACTION_COMMIT, FaultHook, FaultPoint,
};
pub(crate) use self::groups::everywhere::{GatheredResults, GroupKind};
pub(crate) use self::groups::kafka_members::{HeartbeatError, JoinError};
use self::groups::lag::LagCache;
pub(crate) use self::groups::progress::{Backlog, Lag, Progress, Rate, Total};
pub(crate) use self::groups::reports::{ConsumptionState, GroupReport, PartitionReport};
pub(crate) use self::groups::session::GroupSession;
pub(crate) use self::isolation::Isolation;
pub(crate) use self::monitoring::health::{Health, Severity};
pub(crate) use self::monitoring::outages::DeadNode;
use self::monitoring::statistics::Monitor;
pub(crate) use self::monitoring::statistics::{
    ClientStatistics, GroupStatistics, NodeStatistics, SAMPLE_INTERVAL, Statistics, Throughput,
    TopicOrder,
};
pub(crate) use self::offsets::kafka::{CommitError, CommitOutcome, PartitionError, VisibleOffsets};
pub(crate) use self::ordered::OrderedLanes;
pub(crate) use self::partitions::describe::{DescribeFor, offset_range, replication_factor};
pub(crate) use self::partitions::epochs::EpochQuery;
pub(crate) use self::partitions::positions::{FoundOffset, OffsetQuery};
pub(crate) use self::partitions::topic_lookup::TopicIdError;
use self::partitions::topic_lookup::TopicNames;
pub(crate) use self::produce::append::{
    AppendMode, BatchOrigin, PendingAppend, TIMEOUT_MS_DEFAULT, produce_timeout,
};
pub(crate) use self::produce::conditions::RequestConditions;
pub(crate) use self::produce::partitioning::PublishError;
pub(crate) use self::produce::publish::{PublishPermit, Published};
pub(crate) use self::queues::{
    SettleFailure, WorkEvent, WorkSession, check_settle_delay, summarize as summarize_queue,
};
use self::quotas::buckets::QuotaBuckets;
pub(crate) use self::quotas::format_quota;
pub(crate) use self::quotas::throttle::{QueuePosition, Throttle};
pub(crate) use self::requests::ask::RegisteredInstance;
use self::requests::limits::RequestLimits;
pub(crate) use self::requests::responders::ResponderSession;
use self::requests::responders::Responders;
pub(crate) use self::schemas::decoding::{
    CHUNK_BYTES_DEFAULT, Decoded, DecodedChunk, DecodedRecord, SchemaDecoder, SchemaSource,
};
pub(crate) use self::share::{
    Acknowledgement, PartitionAcknowledgements, ShareConnection, ShareFetchBounds, ShareOffset,
    ShareOutcome, SharePartition, SharePartitionError, SharePartitionOutcome, ShareRequest,
    ShareSessionError, ShareTopicOffsets,
};
pub(crate) use self::topics::creation::NewTopic;
pub(crate) use self::topics::update::{UpdatePlan, summary};
pub(crate) use self::transactions::kafka::AddPartitionsError;
pub(crate) use self::transactions::native::TransactionPermit;
pub(crate) use self::transactions::offsets::KafkaTransactionOffsets;
use crate::budget::ReadLimits;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
pub(crate) use crate::cluster::{
    NodeId, NodeView, PartitionView, ReassignError, ReplicaSet, ReplicaStates, TopicView,
    topic_config,
};
use crate::config::Config;
use crate::env::{Clock, Tasks};
use crate::error::{Argument, BrokerError};
use crate::groups::Groups;
pub(crate) use crate::groups::{dead_letter_topic_of, is_dead_letter_topic, requeue_group_of};
pub(crate) use crate::internal_topics::is_internal;
use crate::metrics::Metrics;
use crate::net::{ConnectionCounts, KeyedLogThrottle, PeerStages};
use crate::queues::Queues;
pub(crate) use crate::replica::{
    EpochEnd, Outcome, ProducerDescription, ProducerEpoch, STATE_BYTES_MAX,
    process_deferred_inputs, with_deferred_inputs,
};
use crate::schedules::{ScheduleOptions, Schedules};
use crate::schemas::{SchemaOptions, Schemas};
use crate::traces::Traces;
use crate::transactions::{Dependencies, Transactions};
pub(crate) use crate::transactions::{Enlist, Protocol};

/// The limit on record bytes in a response. A larger batch or record is sent alone.
pub(crate) const FETCH_BYTES_MAX: u64 = 3 << 20;

/// The state and operations that all protocols of a broker share.
pub(crate) struct Service {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tasks: Tasks,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) config: Config,
    groups: Groups,
    transactions: Transactions,
    schedules: Schedules,
    schemas: Arc<Schemas>,
    queues: Queues,
    queue_workers: queues::ConnectedWorkers,
    redrives: dead_letters::Redrives,
    share_sessions: share::ShareSessions,
    pub(crate) read_limits: Arc<ReadLimits>,
    fault_hook: Option<FaultHook>,
    next_partition: AtomicU32,
    topic_names: TopicNames,
    lags: tokio::sync::Mutex<LagCache>,
    monitor: Monitor,
    passwords: Passwords,
    audit: AuditQueue,
    quota_buckets: QuotaBuckets,
    connection_counts: Arc<ConnectionCounts>,
    /// The OpenID Connect provider whose tokens are accepted.
    provider: Option<Provider>,
    peer_stages: Arc<PeerStages>,
    responders: Arc<Responders>,
    request_limits: RequestLimits,
    /// Limits the log lines of `auth observe`.
    observed_denials: KeyedLogThrottle,
    pub(crate) traces: Arc<Traces>,
}

impl Service {
    pub(crate) fn new(
        node: Node,
        calls: Arc<dyn PeerCalls>,
        clock: Arc<dyn Clock>,
        tasks: Tasks,
        metrics: Arc<Metrics>,
        config: Config,
        traces: Arc<Traces>,
    ) -> Self {
        let next_partition = AtomicU32::new(0);
        let groups = Groups::new(
            node.clone(),
            Arc::clone(&clock),
            tasks.clone(),
            Arc::clone(&metrics),
            config.to_group_options(),
        );
        let dependencies = Dependencies {
            node: node.clone(),
            calls: Arc::clone(&calls),
            groups: groups.clone(),
            clock: Arc::clone(&clock),
            tasks: tasks.clone(),
            metrics: Arc::clone(&metrics),
        };
        let transactions = Transactions::start(dependencies, config.to_transaction_options());
        let schedules = Schedules::start(
            node.clone(),
            Arc::clone(&calls),
            Arc::clone(&clock),
            tasks.clone(),
            Arc::clone(&metrics),
            ScheduleOptions {
                partitions: config.schedules.partitions,
                replication_factor: config.groups.offsets_replication_factor,
                is_paused: config.schedules.paused,
            },
        );
        let schemas = Schemas::start(
            node.clone(),
            Arc::clone(&calls),
            Arc::clone(&clock),
            tasks.clone(),
            Arc::clone(&metrics),
            SchemaOptions {
                compatibility: config.schemas.compatibility,
                replication_factor: config.groups.offsets_replication_factor,
            },
        );
        let queues = Queues::start(crate::queues::Dependencies {
            node: node.clone(),
            calls: Arc::clone(&calls),
            clock: Arc::clone(&clock),
            tasks: tasks.clone(),
            metrics: Arc::clone(&metrics),
        });
        let passwords = Passwords::new(tasks.threads());
        Self {
            read_limits: Arc::new(ReadLimits::new(&metrics)),
            node,
            calls,
            clock,
            tasks,
            metrics,
            config,
            groups,
            transactions,
            schedules,
            schemas,
            share_sessions: share::ShareSessions::new(queues.clone()),
            queues,
            queue_workers: queues::ConnectedWorkers::default(),
            redrives: dead_letters::Redrives::default(),
            fault_hook: None,
            next_partition,
            topic_names: TopicNames::default(),
            lags: tokio::sync::Mutex::default(),
            monitor: Monitor::default(),
            passwords,
            audit: AuditQueue::default(),
            quota_buckets: QuotaBuckets::default(),
            connection_counts: Arc::default(),
            provider: None,
            peer_stages: Arc::default(),
            responders: Arc::default(),
            request_limits: RequestLimits::default(),
            observed_denials: KeyedLogThrottle::default(),
            traces,
        }
    }

    /// Sets the identity provider whose tokens are accepted.
    pub(crate) fn with_provider(self, provider: Option<Provider>) -> Self {
        Self { provider, ..self }
    }

    /// Sets the source of the other nodes' TLS stages.
    pub(crate) fn with_peer_stages(self, peer_stages: Arc<PeerStages>) -> Self {
        Self { peer_stages, ..self }
    }

    /// Sets the hook through which tests inject failures.
    pub(crate) fn with_fault_hook(self, fault_hook: Option<FaultHook>) -> Self {
        Self { fault_hook, ..self }
    }

    /// Exports spans to the configured endpoint, until shutdown.
    pub(crate) async fn run_trace_exporter(self: Arc<Self>, closing: watch::Receiver<bool>) {
        self.traces.run_exporter(self.node.id(), closing).await;
    }

    /// This node's rack; empty if none is configured.
    pub(crate) fn own_rack(&self) -> &str {
        &self.config.node.rack
    }

    /// Runs the fault hook, which only tests install.
    pub(crate) fn check_fault(&self, point: FaultPoint, topic: &str) -> Result<(), BrokerError> {
        self.fault_hook.as_ref().map_or(Ok(()), |hook| hook(point, topic))
    }

    /// Runs blocking or slow work off the runtime's threads. `what` describes it in an error
    /// message.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        what: &str,
        work: impl FnOnce() -> Result<T, BrokerError> + Send + 'static,
    ) -> Result<T, BrokerError> {
        let failed = |error| Err(BrokerError::Internal(format!("{what} failed: {error}")));
        self.tasks.run_blocking(work).await.unwrap_or_else(failed)
    }

    /// Returns a topic, creating a missing one if `may_create` and `topics.auto_create` are set.
    /// `id` is the topic ID that the caller expects, or empty for any.
    pub(super) async fn topic(
        &self,
        name: &str,
        id: &str,
        may_create: bool,
    ) -> Result<Arc<TopicView>, BrokerError> {
        let found = self.node.topic(name, id);
        let is_missing = matches!(found, Err(BrokerError::UnknownTopic { .. }));
        if !(is_missing && may_create && self.config.topics.auto_create) {
            return found;
        }
        self.create_with_defaults(&self.node, name).await
    }

    /// Picks a partition for records without a key, round-robin.
    pub(super) fn next_partition(&self, partitions: usize) -> u32 {
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX).max(1);
        self.next_partition.fetch_add(1, Ordering::Relaxed) % partitions
    }
}

/// Parses the requested acknowledgement level.
pub(crate) fn acks(number: i32) -> Result<v1::Acks, BrokerError> {
    match v1::Acks::try_from(number) {
        Ok(v1::Acks::Unspecified) => Ok(v1::Acks::QuorumFsync),
        Ok(acks) => Ok(acks),
        Err(_) => Err(BrokerError::InvalidArgument {
            field: "acks".to_owned(),
            why: format!("{number} is not a valid acknowledgement level"),
        }),
    }
}

/// Converts an offset to its wire type. Offsets are below `i64::MAX` by construction.
pub(crate) fn wire_offset(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}

/// Converts Kafka's partition index. A negative one becomes one that no topic has.
pub(crate) fn partition_number(index: i32) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}

/// Rejects a change to an internal topic.
pub(crate) fn reject_internal_topic(name: &str) -> Result<(), BrokerError> {
    if !is_internal(name) {
        return Ok(());
    }
    Err(BrokerError::InvalidArgument {
        field: Argument::TopicName.name().to_owned(),
        why: format!("topic '{name}' is internal and read-only"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unspecified_acks_mean_the_safest_level() {
        assert_eq!(acks(0).unwrap(), v1::Acks::QuorumFsync);
        assert_eq!(acks(3).unwrap(), v1::Acks::Leader);
        assert!(acks(9).is_err());
    }
}
