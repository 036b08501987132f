//! Names the groups that will pass a gap which a salvage leaves, because Kafka's protocol cannot tell
//! their consumers.

use std::collections::BTreeMap;

use futures::future::join_all;
use highwater_wire::v1;

use super::{InspectionService, in_time};
use crate::access::{Principal, Resource};
use crate::findings::{Finding, Kind};

/// The offset after the last gap, by partition.
type GapEnds = BTreeMap<u32, i64>;

impl InspectionService {
    /// Reports the groups that have not yet passed the gaps of earlier salvages.
    pub(super) async fn gap_findings(&self, principal: &Principal) -> Vec<Finding> {
        let view = self.node.shared_view();
        let topics = view.topics.values().filter_map(|topic| {
            let end = |(partition, group)| Some((partition, view.log_history.gap_end(group)?));
            let ends: GapEnds =
                (0..).zip(topic.partitions.iter().map(|it| it.group)).filter_map(end).collect();
            (!ends.is_empty()).then(|| (topic.name.clone(), ends))
        });
        let findings = Vec::from_iter(topics).into_iter().map(|(topic, ends)| async move {
            let predicate =
                format!("will pass over events that {} has lost", Resource::Topic(&topic));
            let Some(groups) = self.groups_before(principal, &topic, &ends).await else {
                let what = format!("the groups of {}", Resource::Topic(&topic));
                return vec![Finding::unchecked(Resource::Topic(&topic), &what)];
            };
            let finding = |group: &String| {
                Finding::about(Kind::GroupBeforeGap, Resource::Group(group), &predicate)
                    .command("group describe")
            };
            Vec::from_iter(groups.iter().map(finding))
        });
        join_all(findings).await.into_iter().flatten().collect()
    }

    /// Adds the groups that will pass a salvage's gaps to the warnings of its plan.
    pub async fn warn_of_gaps(
        &self,
        principal: &Principal,
        target: &v1::RecoverRequest,
        plan: &mut v1::RecoveryPlan,
    ) {
        let Some(end) = plan.lost.iter().chain(&plan.withheld).map(|it| it.end).max() else {
            return;
        };
        let ends = [(target.partition, end)].into();
        let Some(groups) = self.groups_before(principal, &target.topic, &ends).await else {
            plan.warnings.push(
                "may make groups pass over lost events; their offsets could not be checked"
                    .to_owned(),
            );
            return;
        };
        let warning =
            |group: &String| format!("makes {} pass over lost events", Resource::Group(group));
        plan.warnings.extend(groups.iter().map(warning));
    }

    /// Returns `None` if the coordinators do not respond.
    async fn groups_before(
        &self,
        principal: &Principal,
        topic: &str,
        ends: &GapEnds,
    ) -> Option<Vec<String>> {
        let mut groups =
            in_time(self.group_service.reports_of_topic(principal, topic)).await?.items;
        groups.retain(|group| {
            group.partitions.iter().filter(|it| it.topic == topic).any(|it| {
                let start = it.offsets.as_ref().map_or(0, |offsets| offsets.start);
                it.committed_offset
                    .zip(ends.get(&it.partition))
                    .is_some_and(|(committed, end)| committed.max(start) < *end)
            })
        });
        Some(groups.into_iter().map(|it| it.group).collect())
    }
}
