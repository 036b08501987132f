//! A node's part in the cluster: bootstrap, the metadata group, leader tracking, and creating and
//! removing local replicas.
//!
//! [`Node`] is the entry point. This module depends on neither the record format nor gRPC: it
//! reaches peers through the traits in [`peer`].

pub mod call_error;
mod deleted_topics;
mod events;
mod fan_out;
mod figures;
mod file_demand;
pub mod forwarding;
mod health;
mod lifecycle;
mod local_replicas;
mod membership;
mod metadata;
mod node;
mod options;
mod out_of_service;
pub mod peer;
mod peers;
mod placement;
mod planner;
mod proposals;
mod readiness;
mod reconcile;
mod recovery;
mod registry;
mod remote_reads;
mod saved_message;
mod segment_transfers;
mod settings;
mod shutdown;
#[cfg(test)]
mod simulation;
mod startup_sync;
#[cfg(feature = "test-util")]
mod test_access;
pub mod topic_config;
mod view;

pub use crate::ids::{GroupId, METADATA_GROUP, NodeId, ReplicaId};
pub use crate::replica::engine::WORKERS_MAX;
pub use fan_out::{fan_out, group_by_node};
pub use health::reports::{AddressProbes, NodeReports};
pub use health::{
    Availability, Cutoff, DeadNode, Health, Minority, Observations, PartitionNames, Survey,
};
pub use highwater_wire::internal::StopMirroredTopics as MirrorStop;
pub use membership::ClusterMembers;
pub use membership::bootstrap::{FEATURE_LEVEL, check_version};
pub use membership::migration::may_need_migration;
pub use membership::rollback_timer::FINALIZE_AFTER_MS;
pub use metadata::{removed_message, was_removed};
pub use node::Node;
pub use options::{BalancePolicy, NodeConfig, NodeDeps, StartError};
pub use peers::in_sync::ReplicaStates;
pub use peers::statuses::KAFKA_PREFIX;
pub use placement::Placement;
pub use placement::balance::PlannedMove;
pub use placement::replication::{
    CONCURRENT_PROPOSALS_MAX, FAULT_TOLERANT_REPLICAS, REPLICA_ADDED, ReassignError, ReplicaSet,
};
pub use placement::report::BalanceReport;
pub use placement::throttle::{RATE_KEYS, ReplicationRates};
pub use proposals::commands::{check_partitions, command};
pub use proposals::dry_run::DryRun;
pub use recovery::set_aside::SetAsideCopies;
pub use recovery::uploads::plan::{RecoveryPlan, SurvivingCopy};
pub use recovery::{Recovery, Repairs};
pub use registry::check_service_name;
pub use registry::{Lease, Registry, ServiceInstances};
pub use segment_transfers::SegmentTransfers;
pub use settings::cluster_config;
pub use settings::group_config;
pub use settings::group_config::GroupConfig;
pub use settings::names::check_topic_name;
pub use settings::names::is_legal as is_legal_in_name;
pub use settings::queue_settings::{
    OnFailure, QUEUE_DELAYS, QueueOrder, QueueRetention, QueueSettings,
};
pub use settings::topic_patterns::TopicPatterns;
pub use view::confirmation_state::ConfirmationPolicy;
pub use view::kept_filters::{KeptFilters, KeptRanges};
pub use view::mirrors::{MirrorCatalog, MirrorState, MirrorView, MirroredTopic};
pub use view::queues::{QUEUES_MAX, QueueId, QueueStart, QueueView};
pub use view::remote_ownership::{OwnClaim, Ownership, OwnershipChange};
pub use view::shared_view::SharedView;
pub use view::tiering::TieringCatalog;
pub use view::{NodeView, PartitionView, ReadyState, TopicView};
