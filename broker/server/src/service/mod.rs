//! The protocol-independent service layer: validation, authorization, retries and forwarding to
//! other nodes.
//!
//! Each protocol translates its requests into these calls, and the results back. The calls use the
//! `highwater.v1` messages as plain data, which avoids a parallel set of types. Frames, status
//! codes and sockets belong to the protocols.

mod acl_queries;
mod actions;
mod admin_socket;
mod append;
mod ask;
mod audit;
mod audit_queue;
mod authenticate;
mod authorize;
mod authorize_admin;
mod backlog;
mod backup;
mod cluster_admin;
mod conditions;
mod configs;
mod coordinators;
mod credit;
mod cursor;
mod dead_letters;
mod decode;
mod deletion;
mod describe;
mod epochs;
pub(crate) mod error;
mod excerpt;
mod fault_hook;
mod features;
mod fetch;
mod group_admin;
mod group_reports;
mod group_session;
mod group_visibility;
mod groups;
mod groups_everywhere;
mod health;
mod internal_tls;
mod isolation;
mod kafka_members;
mod kafka_offsets;
mod kafka_transactions;
mod lag;
mod leadership;
mod message_sets;
mod nearest;
mod node_info;
mod open_transactions;
mod ordered;
mod outages;
mod partitioning;
mod passwords;
mod pending_offsets;
mod permissions;
mod poll;
mod positions;
mod produce;
mod progress;
mod provider;
mod queues;
mod quorum;
mod quota_admin;
mod quota_buckets;
mod quotas;
mod reassignments;
mod reauthorize;
mod record_counter;
mod registry;
mod request_limits;
mod responders;
mod restore;
mod retention_gaps;
mod revocation;
mod scan;
mod schedules;
mod schema_decoding;
mod schema_validation;
mod schemas;
mod scrape;
mod sessions;
mod share;
mod size_limits;
mod statistics;
mod subject_permissions;
pub(crate) mod subscription;
mod tail;
mod throttle;
mod token_bucket;
mod topic_creation;
mod topic_deletion;
mod topic_lookup;
mod topic_permissions;
mod topics;
mod transaction_offsets;
mod transactions;
mod users;
mod visible_cluster;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use highwater_proto::v1;
use tokio::sync::watch;

pub(crate) use self::actions::Action;
pub(crate) use self::append::{
    AppendMode, BatchOrigin, PendingAppend, TIMEOUT_MS_DEFAULT, produce_timeout,
};
pub(crate) use self::ask::RegisteredInstance;
use self::audit_queue::AuditQueue;
pub(crate) use self::authenticate::TLS_REQUIRED;
pub(crate) use self::authorize::PublishCache;
pub(crate) use self::conditions::RequestConditions;
pub(crate) use self::configs::{ConfigChange, ConfigKind, ConfigResource, ListChange, RateSetting};
pub(crate) use self::cursor::{CURSOR_PARTITIONS_MAX, Cursor, LogPosition, PartitionSlice};
pub(crate) use self::dead_letters::{LetterCounts, ReturnedLetters, add_letter_outcome};
pub(crate) use self::decode::memory_bytes;
pub(crate) use self::describe::{DescribeFor, offset_range, replication_factor};
pub(crate) use self::epochs::EpochQuery;
pub(crate) use self::error::{CallError, error_details, is_transient_error};
pub use self::fault_hook::{
    AFTER_TRANSACTION_COMMIT, BEFORE_TRANSACTION_COMMIT, FaultHook, FaultPoint,
};
pub(crate) use self::features::{FeatureUpdateError, Features};
pub(crate) use self::group_reports::{ConsumptionState, GroupReport, PartitionReport};
pub(crate) use self::group_session::GroupSession;
pub(crate) use self::groups_everywhere::{GatheredResults, GroupKind};
pub(crate) use self::health::{Health, Severity};
pub(crate) use self::isolation::Isolation;
pub(crate) use self::kafka_members::{HeartbeatError, JoinError};
pub(crate) use self::kafka_offsets::{CommitError, CommitOutcome, PartitionError, VisibleOffsets};
pub(crate) use self::kafka_transactions::AddPartitionsError;
pub(crate) use self::leadership::Election;
pub(crate) use self::ordered::OrderedLanes;
pub(crate) use self::outages::DeadNode;
pub(crate) use self::partitioning::PublishError;
use self::passwords::Passwords;
pub(crate) use self::permissions::check_rule;
pub(crate) use self::poll::{FetchTarget, PollBounds, PollMode, PolledPartition};
pub(crate) use self::positions::{FoundOffset, OffsetQuery};
pub(crate) use self::produce::{PublishPermit, Published};
pub(crate) use self::progress::{Backlog, Lag, Progress, Rate, Total};
pub(crate) use self::provider::Provider;
pub(crate) use self::queues::{
    SettleFailure, WorkEvent, WorkSession, check_settle_delay, summarize as summarize_queue,
};
use self::quota_buckets::QuotaBuckets;
pub(crate) use self::quotas::format_quota;
pub(crate) use self::reassignments::{MovingTopic, Reassignment};
use self::request_limits::RequestLimits;
pub(crate) use self::responders::ResponderSession;
use self::responders::Responders;
pub(crate) use self::scan::{Page, PageBounds, ScanDirection};
pub(crate) use self::schema_decoding::{
    CHUNK_BYTES_DEFAULT, Decoded, DecodedChunk, DecodedRecord, SchemaDecoder, SchemaSource,
};
pub(crate) use self::sessions::NewSession;
pub(crate) use self::share::{
    Acknowledgement, PartitionAcknowledgements, ShareConnection, ShareFetchBounds, ShareOffset,
    ShareOutcome, SharePartition, SharePartitionError, SharePartitionOutcome, ShareRequest,
    ShareSessionError, ShareTopicOffsets,
};
pub(crate) use self::statistics::{
    ClientStatistics, GroupStatistics, NodeStatistics, SAMPLE_INTERVAL, Statistics, Throughput,
    TopicOrder,
};
pub(crate) use self::tail::Tail;
pub(crate) use self::throttle::{QueuePosition, Throttle};
pub(crate) use self::topic_creation::NewTopic;
pub(crate) use self::topic_lookup::TopicIdError;
pub(crate) use self::topic_permissions::KAFKA_CALL;
pub(crate) use self::topics::{UpdatePlan, summary};
pub(crate) use self::transaction_offsets::KafkaTransactionOffsets;
pub(crate) use self::transactions::TransactionPermit;
pub(crate) use self::users::INVALID_CREDENTIAL;
pub(crate) use self::visible_cluster::VisibleCluster;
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
    topic_names: topic_lookup::TopicNames,
    lags: tokio::sync::Mutex<lag::LagCache>,
    monitor: statistics::Monitor,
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
            topic_names: topic_lookup::TopicNames::default(),
            lags: tokio::sync::Mutex::default(),
            monitor: statistics::Monitor::default(),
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
