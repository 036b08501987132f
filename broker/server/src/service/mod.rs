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
pub(crate) mod error;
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
pub(crate) use self::access::permissions::to_rules;
use self::audit::AuditWriter;
use self::authentication::Authenticator;
pub(crate) use self::authentication::credentials::TLS_REQUIRED;
pub(crate) use self::authentication::provider::Provider;
pub(crate) use self::authentication::sessions::NewSession;
use self::authorizer::Authorizer;
pub(crate) use self::authorizer::actions::Action;
pub(crate) use self::authorizer::checks::PublishCache;
pub(crate) use self::authorizer::revocation::AccessChecks;
pub(crate) use self::authorizer::topics::{HIDDEN_TOPIC, KAFKA_CALL};
use self::backup::BackupService;
use self::cluster::ClusterService;
pub(crate) use self::cluster::features::{FeatureUpdateError, Features};
pub(crate) use self::cluster::leadership::Election;
pub(crate) use self::cluster::reassignments::{MovingTopic, Reassignment};
pub(crate) use self::cluster::visible::VisibleCluster;
use self::configs::ConfigService;
pub(crate) use self::configs::{ConfigChange, ConfigKind, ConfigResource, ListChange, RateSetting};
use self::consume::ConsumeService;
pub(crate) use self::consume::decode::memory_bytes;
pub(crate) use self::consume::poll::{PollBounds, PollConnection, PollRequest};
pub(crate) use self::consume::poll_response::{PollEntry, PollError, PolledPartition};
pub(crate) use self::consume::poll_set::{FetchTarget, PollMode, TopicRef};
pub(crate) use self::consume::sessions::{FetchSessionError, FetchSessionRequest};
pub(crate) use self::consume::subscription;
use self::cursors::CursorService;
pub(crate) use self::cursors::cursor::{Cursor, LogPosition, StartPosition};
pub(crate) use self::cursors::read::{PartitionSlice, is_leader_unavailable};
pub(crate) use self::cursors::scan::{Page, PageBounds, ScanDirection};
pub(crate) use self::cursors::tail::Tail;
use self::dead_letters::DeadLetterService;
pub(crate) use self::dead_letters::{LetterCounts, ReturnedLetters, add_letter_outcome};
use self::dry_run::DryRunService;
pub(crate) use self::error::{CallError, PublishError, error_details, is_transient_error};
pub use self::fault_hook::{
    AFTER_TRANSACTION_COMMIT, BEFORE_TRANSACTION_COMMIT, FaultHook, FaultPoint,
};
use self::groups::GroupService;
pub(crate) use self::groups::everywhere::{GatheredResults, GroupKind};
pub(crate) use self::groups::holds::Hold;
pub(crate) use self::groups::kafka_members::{HeartbeatError, JoinError};
pub(crate) use self::groups::progress::{Backlog, Lag, Progress, Rate, Total};
pub(crate) use self::groups::reports::{ConsumptionState, GroupReport, PartitionReport};
pub(crate) use self::groups::session::GroupSession;
use self::inspection::InspectionService;
pub(crate) use self::isolation::Isolation;
use self::mirrors::MirrorService;
use self::monitoring::MonitoringService;
pub(crate) use self::monitoring::statistics::{
    ClientStatistics, GroupStatistics, HISTORY_INTERVAL, History, Measure, NodeStatistics,
    SAMPLE_INTERVAL, Statistics, Subject, Throughput, TopicOrder,
};
use self::offsets::OffsetService;
pub(crate) use self::offsets::kafka::{CommitError, CommitOutcome, PartitionError, VisibleOffsets};
pub(crate) use self::ordered::OrderedLanes;
use self::partitions::PartitionService;
pub(crate) use self::partitions::describe::{DescribeFor, offset_range, replication_factor};
pub(crate) use self::partitions::epochs::EpochQuery;
pub(crate) use self::partitions::positions::{FoundOffset, OffsetQuery};
pub(crate) use self::partitions::topic_lookup::TopicIdError;
use self::produce::ProduceService;
pub(crate) use self::produce::append::{
    AppendMode, BatchOrigin, EarlierBatches, LastTopic, NewBatch, TIMEOUT_MS_DEFAULT,
    TransactionPermit, ValidBatch, produce_timeout,
};
pub(crate) use self::produce::conditions::RequestConditions;
pub(crate) use self::produce::publish::{PublishPermit, Published};
pub(crate) use self::produce::unit::{AppendUnit, PendingAppends, WaitFor};
pub(crate) use self::pubsub::PubSubService;
pub(crate) use self::pubsub::{Ending, LinkResponses, NamedStream, WorkLinks};
pub(crate) use self::queues::{
    QueueService, SettleFailure, WorkEvent, WorkSession, check_settle_delay,
    status_of as queue_status,
};
use self::quotas::QuotaService;
pub(crate) use self::quotas::format_quota;
pub(crate) use self::quotas::throttle::{QueuePosition, Throttle};
use self::recovery::RecoveryService;
use self::remote::RemoteService;
use self::requests::RequestService;
pub(crate) use self::requests::ask::RegisteredInstance;
pub(crate) use self::requests::responders::ResponderSession;
pub(crate) use self::schedules::ScheduleDetail;
use self::schedules::ScheduleService;
pub(crate) use self::schemas::SchemaService;
pub(crate) use self::schemas::decoding::{
    CHUNK_BYTES_DEFAULT, Decoded, DecodedChunk, DecodedRecord, SchemaDecoder, SchemaSource,
};
pub(crate) use self::schemas::encoding::SchemaChoice;
pub(crate) use self::schemas::part::{Part as RecordPart, is_subject_of_topic};
use self::share::ShareService;
pub(crate) use self::share::{
    Acknowledgement, PartitionAcknowledgements, ShareConnection, ShareFetchBounds, ShareOffset,
    ShareOutcome, SharePartition, SharePartitionError, SharePartitionOutcome, ShareRequest,
    ShareSessionError, ShareTopicOffsets,
};
pub(crate) use self::shared::ServiceDeps;
use self::topics::TopicService;
pub(crate) use self::topics::creation::NewTopic;
pub(crate) use self::topics::update::UpdatePlan;
use self::transactions::TransactionService;
pub(crate) use self::transactions::kafka::AddPartitionsError;
pub(crate) use self::transactions::offsets::KafkaTransactionOffsets;
use crate::budget::{Decompressor, ReadLimits};
use crate::cluster::Node;
pub(crate) use crate::cluster::{
    Availability, Cutoff, DeadNode, Health, NodeId, NodeView, PartitionView, QueueSettings,
    ReassignError, ReplicaSet, ReplicaStates, TopicView, cluster_config, topic_config,
};
use crate::config::Config;
use crate::env::{Clock, Tasks};
use crate::error::{Argument, BrokerError};
use crate::groups::Groups;
pub(crate) use crate::groups::{dead_letter_topic_of, is_dead_letter_topic, requeue_group_of};
pub(crate) use crate::internal_topics::is_internal;
use crate::metrics::Metrics;
pub(crate) use crate::replica::{
    EpochEnd, Outcome, ProducerDescription, ProducerEpoch, STATE_BYTES_MAX,
    process_deferred_inputs, with_deferred_inputs,
};
use crate::schedules::Schedules;
pub(crate) use crate::schemas::ImportSource;
use crate::schemas::Schemas;
use crate::traces::Traces;
use crate::transactions::Transactions;
pub(crate) use crate::transactions::{Enlist, Protocol};
pub(crate) use inspection::queue_change;

/// The limit on record bytes in a response. A larger batch or record is sent alone.
pub(crate) const FETCH_BYTES_MAX: u64 = 3 << 20;

/// The areas and resources that all protocols of a broker share.
pub(crate) struct Service {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tasks: Tasks,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) config: Arc<Config>,
    pub(crate) read_limits: Arc<ReadLimits>,
    pub(crate) decompressor: Arc<Decompressor>,
    pub(crate) traces: Arc<Traces>,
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
pub(crate) struct Internals {
    pub(crate) node: Node,
    pub(crate) groups: Groups,
    pub(crate) transactions: Transactions,
    pub(crate) schedules: Arc<Schedules>,
    pub(crate) schemas: Arc<Schemas>,
}

impl Service {
    pub(crate) fn authorizer(&self) -> &Arc<Authorizer> {
        &self.authorizer
    }

    pub(crate) fn remote(&self) -> &Arc<RemoteService> {
        &self.remote
    }

    pub(crate) fn quotas(&self) -> &Arc<QuotaService> {
        &self.quotas
    }

    pub(crate) fn authentication(&self) -> &Arc<Authenticator> {
        &self.authentication
    }

    pub(crate) fn partitions(&self) -> &Arc<PartitionService> {
        &self.partitions
    }

    pub(crate) fn cluster(&self) -> &Arc<ClusterService> {
        &self.cluster
    }

    pub(crate) fn access(&self) -> &Arc<AccessService> {
        &self.access
    }

    pub(crate) fn requests(&self) -> &Arc<RequestService> {
        &self.requests
    }

    pub(crate) fn consume(&self) -> &Arc<ConsumeService> {
        &self.consume
    }

    pub(crate) fn schemas(&self) -> &Arc<SchemaService> {
        &self.schemas
    }

    pub(crate) fn schedules(&self) -> &Arc<ScheduleService> {
        &self.schedules
    }

    pub(crate) fn produce(&self) -> &Arc<ProduceService> {
        &self.produce
    }

    pub(crate) fn audit(&self) -> &Arc<AuditWriter> {
        &self.audit
    }

    pub(crate) fn cursors(&self) -> &Arc<CursorService> {
        &self.cursors
    }

    pub(crate) fn offsets(&self) -> &Arc<OffsetService> {
        &self.offsets
    }

    pub(crate) fn transactions(&self) -> &Arc<TransactionService> {
        &self.transactions
    }

    pub(crate) fn groups(&self) -> &Arc<GroupService> {
        &self.groups
    }

    pub(crate) fn topics(&self) -> &Arc<TopicService> {
        &self.topics
    }

    pub(crate) fn queues(&self) -> &Arc<QueueService> {
        &self.queues
    }

    pub(crate) fn pubsub(&self) -> &Arc<PubSubService> {
        &self.pubsub
    }

    pub(crate) fn dead_letters(&self) -> &Arc<DeadLetterService> {
        &self.dead_letters
    }

    pub(crate) fn share(&self) -> &Arc<ShareService> {
        &self.share
    }

    pub(crate) fn configs(&self) -> &Arc<ConfigService> {
        &self.configs
    }

    pub(crate) fn backup(&self) -> &Arc<BackupService> {
        &self.backup
    }

    pub(crate) fn mirrors(&self) -> &Arc<MirrorService> {
        &self.mirrors
    }

    pub(crate) fn dry_run(&self) -> &Arc<DryRunService> {
        &self.dry_run
    }

    pub(crate) fn monitoring(&self) -> &Arc<MonitoringService> {
        &self.monitoring
    }

    pub(crate) fn recovery(&self) -> &Arc<RecoveryService> {
        &self.recovery
    }

    pub(crate) fn inspection(&self) -> &Arc<InspectionService> {
        &self.inspection
    }

    /// Exports spans to the configured endpoint, until shutdown.
    pub(crate) async fn run_trace_exporter(self: Arc<Self>, closing: watch::Receiver<bool>) {
        self.traces.run_exporter(self.internals.node.id(), closing).await;
    }

    /// Unchecked access for `rpc/peers/` only. Its callers are other nodes, which authorize a
    /// client's request before they forward it.
    pub(crate) fn internals_for_node(&self) -> &Internals {
        &self.internals
    }
}

/// Runs blocking or slow work off the runtime's threads. `what` describes it in an error.
pub(crate) async fn run_blocking<T: Send + 'static>(
    tasks: &Tasks,
    what: &str,
    work: impl FnOnce() -> Result<T, BrokerError> + Send + 'static,
) -> Result<T, BrokerError> {
    let failed = |error| Err(BrokerError::Internal(format!("{what} failed: {error}")));
    tasks.run_blocking(work).await.unwrap_or_else(failed)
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
    Err(Argument::TopicName.error(format!("topic '{name}' is internal and read-only")))
}

fn count(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

pub(crate) fn millis(duration: Duration) -> u32 {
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
