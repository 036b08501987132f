//! Predicts whether a restore fits into the cluster's limits.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::partitioner::partition_for_key;
use highwater_wire::v1;

use super::BackupService;
use crate::access::{Principal, Resource, Right};
use crate::cluster::QUEUES_MAX;
use crate::error::BrokerError;
use crate::groups::OFFSETS_TOPIC;
use crate::schedules::SCHEDULES_TOPIC;
use crate::schemas::SCHEMAS_TOPIC;

impl BackupService {
    /// Lists the limits that a restore would exceed. Requires `see` on the cluster.
    pub async fn check_capacity(
        &self,
        principal: &Principal,
        mut request: v1::CheckCapacityRequest,
    ) -> Result<v1::CheckCapacityResponse, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        self.node.confirm_metadata().await?;
        let (view, config) = (self.node.shared_view(), &self.config);
        // Internal topics are created on first use, and count too.
        for (name, partitions, is_needed) in [
            (OFFSETS_TOPIC, config.groups.offsets_partitions, !request.groups.is_empty()),
            (SCHEDULES_TOPIC, config.schedules.partitions, request.has_schedules),
            (SCHEMAS_TOPIC, 1, request.has_schemas),
        ] {
            if is_needed && !view.topics.contains_key(name) {
                request.topics = request.topics.saturating_add(1);
                request.partitions = request.partitions.saturating_add(partitions.into());
            }
        }
        let groups = self.fullest_coordinator(request.groups).await?;
        let mut exceeded_limits = Vec::new();
        let mut check = |what: &str, (existing, added): (usize, u64), limit: u64| {
            let needed = added.saturating_add(existing as u64);
            if added > 0 && needed > limit {
                exceeded_limits.push(format!("{what} is {limit}, but {needed} are needed"));
            }
        };
        check("limits.topics", (view.topics.len(), request.topics), config.limits.topics.into());
        let partitions = (view.topics.partition_count(), request.partitions);
        check("limits.partitions", partitions, config.limits.partitions.into());
        check("groups.groups", groups, config.groups.groups.into());
        let queues = (view.queues.values().count(), request.queues);
        check("the limit of queues", queues, QUEUES_MAX as u64);
        Ok(v1::CheckCapacityResponse { exceeded_limits })
    }

    /// Of the coordinators that would gain any of `groups`, returns the numbers of existing and new
    /// groups of the one that ends up with the most.
    async fn fullest_coordinator(&self, groups: Vec<String>) -> Result<(usize, u64), BrokerError> {
        if groups.is_empty() {
            return Ok((0, 0));
        }
        let listed = self.group_service.gather_listings().await?;
        if !listed.failures.is_empty() {
            return Err(BrokerError::NotReady { why: listed.failures.join("; ") });
        }
        let coordinators = match self.node.shared_view().topics.get(OFFSETS_TOPIC) {
            Some(topic) => u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            None => self.config.groups.offsets_partitions,
        };
        let existing: BTreeSet<String> = listed.items.into_iter().map(|it| it.group).collect();
        let mut counts = BTreeMap::<u32, (usize, u64)>::new();
        for group in existing.union(&BTreeSet::from_iter(groups)) {
            let count =
                counts.entry(partition_for_key(group.as_bytes(), coordinators)).or_default();
            match existing.contains(group) {
                true => count.0 += 1,
                false => count.1 += 1,
            }
        }
        let growing = counts.into_values().filter(|(_, added)| *added > 0);
        Ok(growing.max_by_key(|(existing, added)| *existing as u64 + added).unwrap_or_default())
    }
}
