//! Makes room at the limit of stored groups, and warns before it is reached.
//!
//! Committed offsets do not expire by default. Only a group that has nothing left to continue from
//! is deleted: one without members, whose offsets all precede their partitions' starts.

use std::sync::Arc;
use std::time::Duration;

use super::GroupService;
use crate::error::BrokerError;
use crate::findings::{Kind, Step};
use crate::groups::{DescribedGroup, dead_letter_topic_of};

/// The share of a coordinator's limit from which health warns, in percent.
const WARNING_PERCENT: usize = 80;
const DELETE_IDLE: &str = "group delete --idle 30d";

impl GroupService {
    /// Checks this node's coordinators once in every `interval`, until dropped.
    pub async fn watch_group_limit(self: Arc<Self>, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            if let Err(error) = self.check_group_limit().await {
                tracing::debug!(%error, "cannot check the number of stored groups");
            }
        }
    }

    async fn check_group_limit(&self) -> Result<(), BrokerError> {
        let limit = self.groups.options().groups_max;
        for (stored, empty) in
            self.groups.observe_crowded((limit * WARNING_PERCENT).div_ceil(100)).await?
        {
            let cause = format!(
                "a coordinator stores {stored} consumer groups, and rejects new ones at {limit}"
            );
            let finding = Kind::GroupsNearLimit
                .of_cluster(cause)
                .advise(format!("run 'broker-cli {DELETE_IDLE}', or raise groups.groups"))
                .remedy([Step::Run(DELETE_IDLE)]);
            self.metrics.findings().record_failure(finding);
            for (name, group) in empty.iter().filter(|_| stored >= limit) {
                if dead_letter_topic_of(name).is_none() && self.is_overtaken(group).await {
                    self.groups.delete(name).await?;
                    tracing::info!(
                        group = name,
                        "deleted an empty group whose offsets are out of range"
                    );
                }
            }
        }
        Ok(())
    }

    /// Whether retention has passed each of a group's committed offsets.
    async fn is_overtaken(&self, group: &DescribedGroup) -> bool {
        let view = self.node.shared_view();
        for partition in &group.partitions {
            let (topic, number) = &partition.topic_partition;
            let Some((committed, placement)) =
                partition.committed.as_ref().zip(view.placement(topic, *number))
            else {
                continue;
            };
            let bounds = self.partitions.offset_bounds(&view, &[placement]).await;
            if bounds.get(&placement.group).is_none_or(|(start, _)| committed.offset >= *start) {
                return false;
            }
        }
        true
    }
}
