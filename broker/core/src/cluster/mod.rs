//! A node's part in the cluster: bootstrap, the metadata group, leader tracking, and creating and
//! removing local replicas.
//!
//! [`Node`] is the entry point. This module depends on neither the record format nor gRPC: it
//! reaches peers through the traits in [`peer`].

mod access_edits;
mod addresses;
mod balance;
mod bootstrap;
mod commands;
mod confirmation;
mod confirmation_state;
mod copied_view;
mod desired_replicas;
mod epoch_floors;
mod events;
mod fences;
mod fencing;
mod finalization;
mod foreign_clusters;
pub mod group_config;
mod identity;
mod in_sync;
mod instances;
mod joined;
mod joining;
mod leadership;
mod leases;
mod lifecycle;
mod local_replicas;
mod log_history;
mod majority;
mod membership;
mod membership_controller;
mod metadata;
mod metadata_client;
mod names;
mod node;
mod node_health;
mod options;
mod out_of_service;
mod partition_settings;
pub mod peer;
mod peers;
mod placement;
mod pull;
mod queue_commands;
mod queue_settings;
mod queues;
mod quorum;
mod reassignment;
mod reconcile;
mod recovery;
mod registry;
mod repair;
mod replacement;
mod replication;
mod rollback_timer;
mod saved_message;
mod search;
mod shared_view;
mod startup_sync;
#[cfg(feature = "test-util")]
mod test_access;
mod throttle;
mod tombstones;
pub mod topic_config;
mod topics;
mod view;

pub use crate::ids::{GroupId, METADATA_GROUP, NodeId, ReplicaId};
pub use balance::PlannedMove;
pub use bootstrap::FEATURE_LEVEL;
pub use commands::{check_partitions, command, require_level};
pub use confirmation_state::ConfirmationPolicy;
pub use group_config::GroupConfig;
pub use in_sync::ReplicaStates;
pub use metadata::{removed_message, was_removed};
pub use names::check_topic_name;
pub use node::Node;
pub use node_health::{Silence, WrongDirectory};
pub use options::NodeExtensions;
pub use options::{NodeConfig, NodeDeps, StartError};
pub use queue_settings::{OnFailure, QUEUE_DELAYS, QueueOrder, QueueRetention, QueueSettings};
pub use queues::{QUEUES_LEVEL, QUEUES_MAX, QueueId, QueueStart, QueueView};
pub use registry::check_service_name;
#[expect(deprecated, reason = "names of the first release are still names")]
pub use registry::{Lease, Registry, Service, ServiceInstances};
pub use replication::{
    CONCURRENT_PROPOSALS_MAX, FAULT_TOLERANT_REPLICAS, ReassignError, ReplicaSet,
};
pub use rollback_timer::FINALIZE_AFTER_MS;
pub use shared_view::SharedView;
pub use throttle::{RATE_KEYS, ReplicationRates};
pub use view::{ClusterView, NodeView, PartitionView, ReadyState, TopicView};
