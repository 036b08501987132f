//! Proposes changes to queues, and to the share groups' configuration that their queues follow.

use std::collections::BTreeMap;

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::update_queue::Kept;
use highwater_wire::internal::{DeadLetterUsers, DeleteQueue, SetGroupConfig, UpdateQueue};

use super::commands::command;
use crate::cluster::node::Node;
use crate::cluster::view::queues::QueueView;
use crate::error::BrokerError;

impl Node {
    /// Stores a new queue's definition. Its partitions' leaders then start it.
    pub async fn create_queue(&self, queue: &QueueView) -> Result<(), BrokerError> {
        self.propose_command(command(Command::CreateQueue(queue.to_image()))).await.map(drop)
    }

    pub async fn update_queue(
        &self,
        queue: &QueueView,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
        dead_letter_users: Option<DeadLetterUsers>,
        kept: Option<Kept>,
    ) -> Result<(), BrokerError> {
        // Nodes of every version must parse the values alike, so they get the canonical form.
        let mut canonical = queue.updated_keeping(&set, &unset, kept.as_ref())?.overrides;
        canonical.retain(|key, _| set.contains_key(key));
        let update = UpdateQueue {
            name: queue.name.clone(),
            id: queue.id,
            set: canonical,
            unset,
            dead_letter_users,
            kept,
        };
        self.propose_command(command(Command::UpdateQueue(update))).await.map(drop)
    }

    pub async fn delete_queue(&self, queue: &QueueView) -> Result<(), BrokerError> {
        let delete = DeleteQueue { name: queue.name.clone(), id: queue.id };
        self.propose_command(command(Command::DeleteQueue(delete))).await.map(drop)
    }

    /// Changes a group's configuration, and with it the settings of the group's queues.
    pub async fn set_group_config(&self, change: SetGroupConfig) -> Result<(), BrokerError> {
        self.propose_command(command(Command::SetGroupConfig(change))).await.map(drop)
    }
}
