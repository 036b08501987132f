//! Starts the features, and collects the handles that the areas are built from.

use std::sync::Arc;

use super::authorizer::audit_queue::AuditQueue;
use super::fault_hook::Faults;
use super::invalidation::Invalidation;
use super::partitions::topic_lookup::TopicNames;
use super::producers::RecentProducers;
use super::{Authorizer, FaultHook};
use crate::budget::ReadLimits;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::config::Config;
use crate::env::{Clock, Tasks};
use crate::groups::Groups;
use crate::metrics::Metrics;
use crate::mirrors::source::Sources;
use crate::net::PeerStages;
use crate::queues::Queues;
use crate::schedules::{ScheduleOptions, Schedules};
use crate::schemas::{SchemaOptions, Schemas};
use crate::tiering::{Tiering, TieringOptions};
use crate::transactions::Transactions;

/// What a broker provides to its service.
pub struct ServiceDeps {
    pub node: Node,
    pub calls: Arc<dyn PeerCalls>,
    pub clock: Arc<dyn Clock>,
    pub tasks: Tasks,
    pub metrics: Arc<Metrics>,
    pub config: Config,
    /// The source of the other nodes' TLS stages.
    pub peer_stages: Arc<PeerStages>,
    pub mirror_sources: Arc<dyn Sources>,
    pub fault_hook: Option<FaultHook>,
    /// `None` if the node has no object store.
    pub tiering: Option<TieringOptions>,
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
    pub(super) tiering: Tiering,
    pub(super) read_limits: Arc<ReadLimits>,
    pub(super) peer_stages: Arc<PeerStages>,
    pub(super) mirror_sources: Arc<dyn Sources>,
    pub(super) faults: Faults,
    pub(super) statistics_cache: Invalidation,
    pub(super) producers: Arc<RecentProducers>,
    pub(super) topic_names: Arc<TopicNames>,
    pub(super) audit_queue: Arc<AuditQueue>,
    pub(super) authorizer: Arc<Authorizer>,
}

impl Shared {
    pub(super) fn start(deps: ServiceDeps) -> Self {
        let ServiceDeps {
            tiering,
            node,
            calls,
            clock,
            tasks,
            metrics,
            config,
            peer_stages,
            mirror_sources,
            fault_hook,
        } = deps;
        if let Some(options) = &tiering {
            node.start_remote_reads(Arc::clone(&options.store), config.remote.cache_bytes);
        }
        let tiering = Tiering::start(
            node.clone(),
            Arc::clone(&calls),
            Arc::clone(&clock),
            tasks.clone(),
            Arc::clone(&metrics),
            tiering,
        );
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
            tiering,
            mirror_sources,
            faults: Faults(fault_hook),
            statistics_cache: Invalidation::default(),
            producers: Arc::default(),
            topic_names: Arc::default(),
            audit_queue,
        }
    }
}
