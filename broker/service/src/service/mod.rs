//! The protocol-independent service layer: validation, authorization, retries and forwarding to
//! other nodes.
//!
//! Each protocol translates its requests into these calls, and the results back. The calls use the
//! `highwater.v1` messages as plain data, which avoids a parallel set of types. Frames, status
//! codes and sockets belong to the protocols.
//!
//! Each folder is an area with one type, which holds its own state and the handles that it uses.
//! An area calls only those that `wiring.rs` builds before it, and all share one authorizer.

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
mod dry_run;
pub mod error;
mod fault_hook;
mod forwarding;
mod groups;
mod inspection;
mod invalidation;
mod isolation;
mod leader_watch;
mod mirrors;
mod monitoring;
mod offsets;
mod ordered;
mod partitions;
mod produce;
mod producers;
mod pubsub;
mod queues;
mod quotas;
mod recovery;
mod remote;
mod requests;
mod round_robin;
mod schedules;
mod schemas;
mod share;
mod share_queues;
mod shared;
mod topics;
mod transactions;
mod wiring;

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::v1;
use tokio::sync::watch;

use self::access::AccessService;
pub use self::access::permissions::to_rules;
use self::audit::AuditWriter;
use self::authentication::Authenticator;
pub use self::authentication::credentials::TLS_REQUIRED;
pub use self::authentication::provider::Provider;
pub use self::authentication::sessions::NewSession;
use self::authorizer::Authorizer;
pub use self::authorizer::actions::Action;
pub use self::authorizer::checks::PublishCache;
pub use self::authorizer::revocation::AccessChecks;
pub use self::authorizer::topics::{HIDDEN_TOPIC, KAFKA_CALL};
use self::backup::BackupService;
use self::cluster::ClusterService;
pub use self::cluster::features::{FeatureUpdateError, Features};
pub use self::cluster::leadership::Election;
pub use self::cluster::reassignments::{MovingTopic, Reassignment};
pub use self::cluster::visible::VisibleCluster;
use self::configs::ConfigService;
pub use self::configs::{ConfigChange, ConfigKind, ConfigResource, ListChange, RateSetting};
use self::consume::ConsumeService;
pub use self::consume::decode::memory_bytes;
pub use self::consume::poll::{PollBounds, PollConnection, PollRequest};
pub use self::consume::poll_response::{PollEntry, PollError, PolledPartition};
pub use self::consume::poll_set::{FetchTarget, PollMode, TopicRef};
pub use self::consume::sessions::{FetchSessionError, FetchSessionRequest};
pub use self::consume::subscription;
use self::cursors::CursorService;
pub use self::cursors::cursor::{Cursor, LogPosition, StartPosition};
pub use self::cursors::read::{PartitionSlice, is_leader_unavailable};
pub use self::cursors::scan::{Page, PageBounds, ScanDirection};
pub use self::cursors::tail::Tail;
use self::dead_letters::DeadLetterService;
pub use self::dead_letters::{LetterCounts, ReturnedLetters, add_letter_outcome};
use self::dry_run::DryRunService;
pub use self::error::{CallError, PublishError, error_details, is_transient_error};
pub use self::fault_hook::{
    AFTER_TRANSACTION_COMMIT, BEFORE_TRANSACTION_COMMIT, FaultHook, FaultPoint,
};
use self::groups::GroupService;
pub use self::groups::everywhere::{GatheredResults, GroupKind};
pub use self::groups::holds::Hold;
pub use self::groups::kafka_members::{HeartbeatError, JoinError};
pub use self::groups::progress::{Backlog, Lag, Progress, Rate, Total};
pub use self::groups::reports::{ConsumptionState, GroupReport, PartitionReport};
pub use self::groups::session::GroupSession;
use self::inspection::InspectionService;
pub use self::isolation::Isolation;
use self::mirrors::MirrorService;
use self::monitoring::MonitoringService;
pub use self::monitoring::statistics::{
    ClientStatistics, GroupStatistics, HISTORY_INTERVAL, History, Measure, NodeStatistics,
    SAMPLE_INTERVAL, Statistics, Subject, Throughput, TopicOrder,
};
use self::offsets::OffsetService;
pub use self::offsets::kafka::{CommitError, CommitOutcome, PartitionError, VisibleOffsets};
pub use self::ordered::OrderedLanes;
use self::partitions::PartitionService;
pub use self::partitions::describe::{DescribeFor, offset_range, replication_factor};
pub use self::partitions::epochs::EpochQuery;
pub use self::partitions::positions::{FoundOffset, OffsetQuery};
pub use self::partitions::topic_lookup::TopicIdError;
use self::produce::ProduceService;
pub use self::produce::append::{
    AppendMode, BatchOrigin, EarlierBatches, LastTopic, NewBatch, TIMEOUT_MS_DEFAULT,
    TransactionPermit, ValidBatch, produce_timeout,
};
pub use self::produce::conditions::RequestConditions;
pub use self::produce::publish::{PublishPermit, Published};
pub use self::produce::unit::{AppendUnit, PendingAppends, WaitFor};
pub use self::pubsub::PubSubService;
pub use self::pubsub::{Ending, LinkResponses, NamedStream, WorkLinks};
pub use self::queues::{
    QueueService, SettleFailure, WorkEvent, WorkSession, check_settle_delay,
    status_of as queue_status,
};
use self::quotas::QuotaService;
pub use self::quotas::format_quota;
pub use self::quotas::throttle::{QueuePosition, Throttle};
use self::recovery::RecoveryService;
use self::remote::RemoteService;
use self::requests::RequestService;
pub use self::requests::ask::RegisteredInstance;
pub use self::requests::responders::ResponderSession;
pub use self::schedules::ScheduleDetail;
use self::schedules::ScheduleService;
pub use self::schemas::SchemaService;
pub use self::schemas::decoding::{
    CHUNK_BYTES_DEFAULT, Decoded, DecodedChunk, DecodedRecord, SchemaDecoder, SchemaSource,
};
pub use self::schemas::encoding::SchemaChoice;
pub use self::schemas::part::{Part as RecordPart, is_subject_of_topic};
use self::share::ShareService;
pub use self::share::{
    Acknowledgement, PartitionAcknowledgements, ShareConnection, ShareFetchBounds, ShareOffset,
    ShareOutcome, SharePartition, SharePartitionError, SharePartitionOutcome, ShareRequest,
    ShareSessionError, ShareTopicOffsets,
};
pub use self::shared::ServiceDeps;
use self::topics::TopicService;
pub use self::topics::creation::NewTopic;
pub use self::topics::update::UpdatePlan;
use self::transactions::TransactionService;
pub use self::transactions::kafka::AddPartitionsError;
pub use self::transactions::offsets::KafkaTransactionOffsets;
use crate::budget::{Decompressor, ReadLimits};
use crate::cluster::Node;
pub use crate::cluster::{
    Availability, Cutoff, DeadNode, Health, NodeId, NodeView, PartitionView, QueueSettings,
    ReassignError, ReplicaSet, ReplicaStates, TopicView, cluster_config, topic_config,
};
use crate::config::Config;
use crate::env::{Clock, Tasks};
use crate::error::{Argument, BrokerError};
use crate::groups::Groups;
pub use crate::groups::{dead_letter_topic_of, is_dead_letter_topic, requeue_group_of};
pub use crate::internal_topics::is_internal;
use crate::metrics::Metrics;
pub use crate::replica::{
    EpochEnd, Outcome, ProducerDescription, ProducerEpoch, STATE_BYTES_MAX,
    process_deferred_inputs, with_deferred_inputs,
};
use crate::schedules::Schedules;
pub use crate::schemas::ImportSource;
use crate::schemas::Schemas;
use crate::traces::Traces;
use crate::transactions::Transactions;
pub use crate::transactions::{Enlist, Protocol};
pub use inspection::queue_change;

/// The limit on record bytes in a response. A larger batch or record is sent alone.
pub(crate) const FETCH_BYTES_MAX: u64 = 3 << 20;

/// The areas and resources that all protocols of a broker share.
pub struct Service {
    pub clock: Arc<dyn Clock>,
    pub tasks: Tasks,
    pub metrics: Arc<Metrics>,
    pub config: Arc<Config>,
    pub read_limits: Arc<ReadLimits>,
    pub decompressor: Arc<Decompressor>,
    pub traces: Arc<Traces>,
    internals: Internals,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    authentication: Arc<Authenticator>,
    partitions: Arc<PartitionService>,
    remote: Arc<RemoteService>,
    cluster: Arc<ClusterService>,
    access: Arc<AccessService>,
    requests: Arc<RequestService>,
    consume: Arc<ConsumeService>,
    schemas: Arc<SchemaService>,
    schedules: Arc<ScheduleService>,
    produce: Arc<ProduceService>,
    audit: Arc<AuditWriter>,
    cursors: Arc<CursorService>,
    offsets: Arc<OffsetService>,
    transactions: Arc<TransactionService>,
    groups: Arc<GroupService>,
    topics: Arc<TopicService>,
    queues: Arc<QueueService>,
    pubsub: Arc<PubSubService>,
    dead_letters: Arc<DeadLetterService>,
    share: Arc<ShareService>,
    configs: Arc<ConfigService>,
    backup: Arc<BackupService>,
    mirrors: Arc<MirrorService>,
    dry_run: Arc<DryRunService>,
    monitoring: Arc<MonitoringService>,
    inspection: Arc<InspectionService>,
    recovery: Arc<RecoveryService>,
}

/// The node and its coordinators, without authorization. See [`Service::internals_for_node`].
pub struct Internals {
    pub node: Node,
    pub groups: Groups,
    pub transactions: Transactions,
    pub schedules: Arc<Schedules>,
    pub schemas: Arc<Schemas>,
}

impl Service {
    pub fn authorizer(&self) -> &Arc<Authorizer> {
        &self.authorizer
    }

    pub fn remote(&self) -> &Arc<RemoteService> {
        &self.remote
    }

    pub fn quotas(&self) -> &Arc<QuotaService> {
        &self.quotas
    }

    pub fn authentication(&self) -> &Arc<Authenticator> {
        &self.authentication
    }

    pub fn partitions(&self) -> &Arc<PartitionService> {
        &self.partitions
    }

    pub fn cluster(&self) -> &Arc<ClusterService> {
        &self.cluster
    }

    pub fn access(&self) -> &Arc<AccessService> {
        &self.access
    }

    pub fn requests(&self) -> &Arc<RequestService> {
        &self.requests
    }

    pub fn consume(&self) -> &Arc<ConsumeService> {
        &self.consume
    }

    pub fn schemas(&self) -> &Arc<SchemaService> {
        &self.schemas
    }

    pub fn schedules(&self) -> &Arc<ScheduleService> {
        &self.schedules
    }

    pub fn produce(&self) -> &Arc<ProduceService> {
        &self.produce
    }

    pub fn audit(&self) -> &Arc<AuditWriter> {
        &self.audit
    }

    pub fn cursors(&self) -> &Arc<CursorService> {
        &self.cursors
    }

    pub fn offsets(&self) -> &Arc<OffsetService> {
        &self.offsets
    }

    pub fn transactions(&self) -> &Arc<TransactionService> {
        &self.transactions
    }

    pub fn groups(&self) -> &Arc<GroupService> {
        &self.groups
    }

    pub fn topics(&self) -> &Arc<TopicService> {
        &self.topics
    }

    pub fn queues(&self) -> &Arc<QueueService> {
        &self.queues
    }

    pub fn pubsub(&self) -> &Arc<PubSubService> {
        &self.pubsub
    }

    pub fn dead_letters(&self) -> &Arc<DeadLetterService> {
        &self.dead_letters
    }

    pub fn share(&self) -> &Arc<ShareService> {
        &self.share
    }

    pub fn configs(&self) -> &Arc<ConfigService> {
        &self.configs
    }

    pub fn backup(&self) -> &Arc<BackupService> {
        &self.backup
    }

    pub fn mirrors(&self) -> &Arc<MirrorService> {
        &self.mirrors
    }

    pub fn dry_run(&self) -> &Arc<DryRunService> {
        &self.dry_run
    }

    pub fn monitoring(&self) -> &Arc<MonitoringService> {
        &self.monitoring
    }

    pub fn recovery(&self) -> &Arc<RecoveryService> {
        &self.recovery
    }

    pub fn inspection(&self) -> &Arc<InspectionService> {
        &self.inspection
    }

    /// Exports spans to the configured endpoint, until shutdown.
    pub async fn run_trace_exporter(self: Arc<Self>, closing: watch::Receiver<bool>) {
        self.traces.run_exporter(self.internals.node.id(), closing).await;
    }

    /// Unchecked access for `rpc/peers/` only. Its callers are other nodes, which authorize a
    /// client's request before they forward it.
    pub fn internals_for_node(&self) -> &Internals {
        &self.internals
    }
}

/// Runs blocking or slow work off the runtime's threads. `what` describes it in an error.
pub async fn run_blocking<T: Send + 'static>(
    tasks: &Tasks,
    what: &str,
    work: impl FnOnce() -> Result<T, BrokerError> + Send + 'static,
) -> Result<T, BrokerError> {
    let failed = |error| Err(BrokerError::Internal(format!("{what} failed: {error}")));
    tasks.run_blocking(work).await.unwrap_or_else(failed)
}

/// Parses the requested acknowledgement level.
pub fn acks(number: i32) -> Result<v1::Acks, BrokerError> {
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
pub fn wire_offset(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}

/// Converts Kafka's partition index. A negative one becomes one that no topic has.
pub fn partition_number(index: i32) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}

/// Rejects a change to an internal topic.
pub(crate) fn reject_internal_topic(name: &str) -> Result<(), BrokerError> {
    if !is_internal(name) {
        return Ok(());
    }
    Err(Argument::TopicName.error(format!("topic '{name}' is internal and read-only")))
}

fn count(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

pub fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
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
