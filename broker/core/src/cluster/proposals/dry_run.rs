//! Applies commands to a private copy of the metadata. The state machine itself therefore decides
//! whether a sequence of changes is valid.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::edit_access::Edit;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{AddPartitions, CreateTopic, EditAccess, PartitionPlacement};

use super::commands::{check_level, check_partitions, command, outcome_to_result};
use crate::cluster::metadata::Metadata;
use crate::cluster::{Node, SharedView, TopicView, topic_config};
use crate::error::BrokerError;

/// A copy of the metadata that is never stored or published.
///
/// Each method takes the handle that authorized the change. A change is then rejected if an earlier
/// one has revoked its permission.
pub struct DryRun {
    metadata: Metadata,
    /// The new partitions that have a replica on every node, wherever they are placed.
    on_every_node: Vec<PartitionPlacement>,
}

impl DryRun {
    /// Starts from the metadata that `node` has applied.
    pub fn new(node: &Node) -> Self {
        Self { metadata: Metadata::clone(&node.metadata()), on_every_node: Vec::new() }
    }

    /// Returns the topics, queues, mirrors and users after the commands so far.
    pub fn shared_view(&self) -> SharedView {
        let mut view = SharedView::default();
        view.feature_level = self.metadata.feature_level;
        view.topics.clone_from(&self.metadata.topics);
        view.queues.clone_from(&self.metadata.queues);
        view.mirrors.clone_from(&self.metadata.mirrors);
        view.access = Arc::clone(&self.metadata.access);
        view
    }

    pub fn topic(&self, name: &str) -> Result<Arc<TopicView>, BrokerError> {
        let topic = self.metadata.topics.get(name).cloned();
        topic.ok_or_else(|| BrokerError::UnknownTopic { topic: name.to_owned() })
    }

    /// Fails as [`Node::propose_command`] would.
    pub fn apply(&mut self, node: &Node, change: Command) -> Result<(), BrokerError> {
        let mut command = command(change);
        check_level(&command, self.metadata.feature_level)?;
        node.add_checks(&mut command);
        // Nothing is retried here.
        command.request_id = None;
        self.metadata.applied_index += 1;
        let index = self.metadata.applied_index;
        let outcome = self.metadata.apply_checked(index, &command);
        outcome_to_result(outcome, &command).map(drop)
    }

    /// Fails as [`Node::edit_access`] would.
    pub fn edit_access(&mut self, node: &Node, edit: Edit) -> Result<(), BrokerError> {
        self.apply(node, Command::EditAccess(EditAccess { edit: Some(edit) }))
    }

    /// Adds a topic. The caller must have validated `config`.
    pub fn create_topic(
        &mut self,
        node: &Node,
        name: &str,
        partitions: u32,
        replication_factor: u32,
        config: BTreeMap<String, String>,
    ) -> Result<(), BrokerError> {
        let replicas = node.check_new_topic(name, partitions, replication_factor)?;
        let create = CreateTopic {
            name: name.to_owned(),
            id: format!("dry-run-{}", self.metadata.applied_index),
            placements: self.place(partitions, replicas),
            config,
            ..CreateTopic::default()
        };
        self.apply(node, Command::CreateTopic(create))
    }

    /// Grows a topic to `partitions` partitions.
    pub fn add_partitions(
        &mut self,
        node: &Node,
        topic: &TopicView,
        partitions: u32,
    ) -> Result<(), BrokerError> {
        let added = check_partitions(topic, partitions)?;
        if added == 0 {
            return Ok(());
        }
        // This also bounds the placements.
        node.check_partitions_limit(added)?;
        let replicas = topic.partitions.first().map_or(1, |it| it.target_nodes().count());
        let add = AddPartitions {
            name: topic.name.clone(),
            id: topic.id.clone(),
            partitions: partitions - added,
            placements: self.place(added, replicas),
        };
        self.apply(node, Command::AddPartitions(add))
    }

    /// Checks a new replication factor against the nodes and the topic's settings.
    pub fn set_replication_factor(
        &self,
        node: &Node,
        name: &str,
        factor: u32,
    ) -> Result<(), BrokerError> {
        let topic = self.topic(name)?;
        node.placement().plan_replication_factor(&node.cluster_state(), &[], factor)?;
        topic_config::check_replicas(&topic.config, factor)
    }

    /// Fails if `node` could not open the replicas that it is certain to get.
    pub fn check_open_files(&self, node: &Node) -> Result<(), BrokerError> {
        node.check_open_files(&self.on_every_node)
    }

    /// Places partitions without balancing them, because no check depends on the chosen nodes.
    fn place(&mut self, partitions: u32, replicas: usize) -> Vec<PartitionPlacement> {
        let nodes = self.metadata.active_nodes().map(|node| node.id).take(replicas).collect();
        let placed = vec![PartitionPlacement { nodes, is_pinned: false }; partitions as usize];
        if replicas >= self.metadata.active_nodes().count() {
            self.on_every_node.extend_from_slice(&placed);
        }
        placed
    }
}
