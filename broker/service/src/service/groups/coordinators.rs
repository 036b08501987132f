//! Tracks which group coordinators are available, so that a list of groups can be marked as
//! incomplete.
//!
//! The leader of each partition of the offsets topic coordinates that partition's groups. While a
//! partition has no leader, no node lists its groups.

use std::collections::BTreeSet;

use highwater_wire::coverage::Coverage;
use highwater_wire::v1;

use super::GroupService;
use crate::cluster::SharedView;
use crate::error::BrokerError;
use crate::groups::OFFSETS_TOPIC;
use crate::service::{DescribeFor, GroupKind, NodeId, offset_range};

impl GroupService {
    /// Lists the groups that this node coordinates, with the partitions that the list covers.
    pub(super) async fn groups_here_with_coverage(
        &self,
        kind: GroupKind,
    ) -> Result<(Vec<v1::GroupListing>, Coverage), BrokerError> {
        let before = self.coordinator_epochs_here();
        let listed = self.listings_here(kind).await?;
        let after = self.coordinator_epochs_here();
        // The same epoch before and after means that this node led the partition throughout.
        let is_covered = |(partition, epoch): (usize, &Option<u64>)| {
            epoch.is_some() && before.get(partition) == Some(epoch)
        };
        Ok((listed, after.iter().enumerate().map(is_covered).collect()))
    }

    /// Whether every partition of the offsets topic has a live leader, as far as this node knows.
    pub(super) fn has_all_coordinators(&self) -> bool {
        let view = self.node.shared_view();
        let Some(topic) = view.topics.get(OFFSETS_TOPIC) else { return true };
        topic.partitions.iter().zip(self.coordinator_epochs_here()).all(|(partition, here)| {
            let leader = view.leaders.get(&partition.group).map_or(0, |(leader, _)| *leader);
            here.is_some() || (![0, self.node.id()].contains(&leader) && self.node.is_alive(leader))
        })
    }

    /// Returns the partitions of the offsets topic that none of the `responded` nodes has led
    /// continuously since `view` was taken.
    pub(super) async fn uncovered_since(
        &self,
        view: &SharedView,
        responded: &BTreeSet<NodeId>,
    ) -> Vec<u32> {
        let Some(topic) = view.topics.get(OFFSETS_TOPIC) else { return Vec::new() };
        let now = self.partitions.describe_topic(topic, DescribeFor::Health).await.partitions;
        let uncovered = topic.partitions.iter().zip(now).filter(|(partition, now)| {
            let is_unchanged = view.leaders.get(&partition.group) == Some(&(now.leader, now.epoch));
            !(is_unchanged && offset_range(now).is_some() && responded.contains(&now.leader))
        });
        uncovered.map(|(_, now)| now.partition).collect()
    }

    /// For each partition of the offsets topic, the leader epoch if this node coordinates it.
    fn coordinator_epochs_here(&self) -> Vec<Option<u64>> {
        let view = self.node.shared_view();
        let is_stopping = self.node.is_stopping();
        let partitions = view.topics.get(OFFSETS_TOPIC).map_or(0, |topic| topic.partitions.len());
        let epoch = |partition| {
            let (_, handle) = self.node.route(OFFSETS_TOPIC, "", partition).ok()?;
            (!is_stopping).then(|| handle.leader_epoch())
        };
        (0..).take(partitions).map(epoch).collect()
    }
}
