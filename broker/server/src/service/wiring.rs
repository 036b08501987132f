//! Starts the features, and builds each area from the areas below it.

use std::sync::Arc;

use super::authorizer::audit_queue::AuditQueue;
use super::fault_hook::Faults;
use super::invalidation::Invalidation;
use super::partitions::topic_lookup::TopicNames;
use super::{
    AccessService, AuditWriter, Authenticator, Authorizer, BackupService, ClusterService,
    ConfigService, ConsumeService, CursorService, DeadLetterService, FaultHook, GroupService,
    Internals, MonitoringService, OffsetService, PartitionService, ProduceService, Provider,
    QueueService, QuotaService, RequestService, ScheduleService, SchemaService, Service,
    ShareService, TopicService, TransactionService,
};
use crate::budget::ReadLimits;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::config::Config;
use crate::env::{Clock, Tasks};
use crate::groups::Groups;
use crate::metrics::Metrics;
use crate::net::PeerStages;
use crate::queues::Queues;
use crate::schedules::{ScheduleOptions, Schedules};
use crate::schemas::{SchemaOptions, Schemas};
use crate::traces::Traces;
use crate::transactions::Transactions;

/// What a broker provides to its service.
pub(crate) struct ServiceDeps {
    pub(crate) node: Node,
    pub(crate) calls: Arc<dyn PeerCalls>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tasks: Tasks,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) config: Config,
    /// The source of the other nodes' TLS stages.
    pub(crate) peer_stages: Arc<PeerStages>,
    pub(crate) fault_hook: Option<FaultHook>,
}

/// The handles from which each area clones those that it needs. No area keeps the whole set.
pub(super) struct Shared {
    pub(super) node: Node,
    pub(super) calls: Arc<dyn PeerCalls>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) tasks: Tasks,
    pub(super) metrics: Arc<Metrics>,
    pub(super) config: Arc<Config>,
    pub(super) groups: Groups,
    pub(super) transactions: Transactions,
    pub(super) schedules: Arc<Schedules>,
    pub(super) schemas: Arc<Schemas>,
    pub(super) queues: Queues,
    pub(super) read_limits: Arc<ReadLimits>,
    pub(super) peer_stages: Arc<PeerStages>,
    pub(super) faults: Faults,
    pub(super) statistics_cache: Invalidation,
    pub(super) topic_names: Arc<TopicNames>,
    pub(super) audit_queue: Arc<AuditQueue>,
    pub(super) authorizer: Arc<Authorizer>,
}

impl Shared {
    fn start(deps: ServiceDeps) -> Self {
        let ServiceDeps { node, calls, clock, tasks, metrics, config, peer_stages, fault_hook } =
            deps;
        let groups = Groups::new(
            node.clone(),
            Arc::clone(&clock),
            tasks.clone(),
            Arc::clone(&metrics),
            config.to_group_options(),
        );
        let dependencies = crate::transactions::Dependencies {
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
        let (config, audit_queue) = (Arc::new(config), Arc::default());
        Self {
            authorizer: Authorizer::new(&node, &clock, &metrics, &config, &audit_queue),
            read_limits: Arc::new(ReadLimits::new(&metrics)),
            node,
            calls,
            clock,
            tasks,
            metrics,
            config,
            groups,
            transactions,
            schedules: Arc::new(schedules),
            schemas,
            queues,
            peer_stages,
            faults: Faults(fault_hook),
            statistics_cache: Invalidation::default(),
            topic_names: Arc::default(),
            audit_queue,
        }
    }
}

impl Service {
    /// Starts the service. It accepts the tokens of `provider`.
    pub(crate) fn start(
        deps: ServiceDeps,
        provider: Option<Provider>,
        traces: Arc<Traces>,
    ) -> Self {
        let shared = Shared::start(deps);
        let quotas = QuotaService::new(&shared);
        let authentication = Authenticator::new(&shared, &quotas, provider);
        let partitions = PartitionService::new(&shared);
        let cluster = ClusterService::new(&shared, &partitions);
        let access = AccessService::new(&shared, &cluster);
        let requests = RequestService::new(&shared, &quotas);
        let consume = ConsumeService::new(&shared, &quotas, &partitions);
        let schemas = SchemaService::new(&shared);
        let schedules = ScheduleService::new(&shared, &quotas, &partitions, &schemas);
        let produce = ProduceService::new(&shared, &quotas, &partitions, &schemas, &schedules);
        let audit = AuditWriter::new(&shared, &produce);
        let cursors = CursorService::new(&shared, &quotas, &partitions, &consume, &schemas);
        let offsets = OffsetService::new(&shared, &partitions, &cursors);
        let transactions = TransactionService::new(&shared, &cluster, &offsets);
        let groups = GroupService::new(&shared, &partitions, &consume, &offsets, &transactions);
        let topics = TopicService::new(&shared, &partitions, &cluster, &offsets);
        let queues = QueueService::new(&shared, &quotas, &cluster, &consume, &topics);
        let dead_letters =
            DeadLetterService::new(&shared, &partitions, &consume, &produce, &offsets, &queues);
        let share = ShareService::new(&shared, &quotas, &partitions, &queues);
        let configs = ConfigService::new(&shared, &partitions, &cluster, &topics, &queues);
        let backup = BackupService::new(&shared, &groups);
        let monitoring = MonitoringService::new(
            &shared,
            &partitions,
            &cluster,
            &transactions,
            &groups,
            &topics,
            &queues,
        );
        let Shared { node, clock, tasks, metrics, config, read_limits, authorizer, .. } = shared;
        let internals = Internals {
            node,
            groups: shared.groups,
            transactions: shared.transactions,
            schedules: shared.schedules,
            schemas: shared.schemas,
        };
        Self {
            clock,
            tasks,
            metrics,
            config,
            read_limits,
            traces,
            internals,
            authorizer,
            quotas,
            authentication,
            partitions,
            cluster,
            access,
            requests,
            consume,
            schemas,
            schedules,
            produce,
            audit,
            cursors,
            offsets,
            transactions,
            groups,
            topics,
            queues,
            dead_letters,
            share,
            configs,
            backup,
            monitoring,
        }
    }
}
