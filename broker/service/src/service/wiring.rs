//! Builds each area from the areas below it.

use std::sync::Arc;

use super::shared::{ServiceDeps, Shared};
use super::{
    AccessService, AuditWriter, Authenticator, BackupService, ClusterService, ConfigService,
    ConsumeService, CursorService, DeadLetterService, DryRunService, GroupService,
    InspectionService, Internals, MirrorService, MonitoringService, OffsetService,
    PartitionService, ProduceService, Provider, PubSubService, QueueService, QuotaService,
    RecoveryService, RemoteService, RequestService, ScheduleService, SchemaService, Service,
    ShareService, TopicService, TransactionService,
};
use crate::traces::Traces;

impl Service {
    /// Starts the service. It accepts the tokens of `provider`.
    pub fn start(deps: ServiceDeps, provider: Option<Provider>, traces: Arc<Traces>) -> Self {
        let shared = Shared::start(deps);
        let decompressor = shared.node.decompressor();
        let quotas = QuotaService::new(&shared);
        let authentication = Authenticator::new(&shared, &quotas, provider);
        let partitions = PartitionService::new(&shared);
        let remote = RemoteService::new(&shared);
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
        let groups = GroupService::new(&shared, &partitions, &consume, &cursors, &transactions);
        let topics = TopicService::new(&shared, &partitions, &cluster);
        let queues = QueueService::new(&shared, &quotas, &cluster, &consume, &cursors, &schemas);
        let pubsub = PubSubService::new(&shared, &quotas, &produce, &cursors, &queues);
        let dead_letters = DeadLetterService::new(
            &shared,
            &partitions,
            &consume,
            &produce,
            &offsets,
            &groups,
            &queues,
        );
        let share = ShareService::new(&shared, &quotas, &partitions, &queues);
        let configs = ConfigService::new(&shared, &partitions, &cluster, &topics, &queues);
        let backup = BackupService::new(&shared, &groups);
        let mirrors = MirrorService::new(&shared, &queues);
        let dry_run =
            DryRunService::new(&shared, &cluster, &schedules, &topics, &queues, &configs, &mirrors);
        let monitoring =
            MonitoringService::new(&shared, &partitions, &cluster, &transactions, &groups, &queues);
        let inspection = InspectionService::new(
            &shared,
            &partitions,
            &offsets,
            &transactions,
            &groups,
            &topics,
            &queues,
            &dead_letters,
            &monitoring,
            &mirrors,
            &remote,
        );
        let recovery = Arc::new(RecoveryService {
            node: shared.node.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            partitions: Arc::clone(&partitions),
            consume: Arc::clone(&consume),
            remote: Arc::clone(&remote),
        });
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
            decompressor,
            traces,
            internals,
            authorizer,
            quotas,
            authentication,
            partitions,
            remote,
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
            pubsub,
            dead_letters,
            share,
            configs,
            backup,
            mirrors,
            dry_run,
            monitoring,
            inspection,
            recovery,
        }
    }
}
