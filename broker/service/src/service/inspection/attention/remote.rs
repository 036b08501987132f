//! What needs attention in tiered storage.

use std::collections::BTreeMap;

use highwater_wire::quantity::format_duration;
use highwater_wire::v1;

use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::findings::{Count, Finding, Kind};
use crate::service::inspection::{InspectionService, LOOKUP_TIMEOUT};
use crate::tiering::NOT_OWNER;

impl InspectionService {
    pub(super) async fn remote_findings(&self, principal: &Principal) -> Vec<Finding> {
        let Ok((mut status, mut scrubs)) =
            tokio::time::timeout(LOOKUP_TIMEOUT, self.remote.troubles()).await
        else {
            return vec![Finding::unchecked(Resource::Cluster, "tiered storage")];
        };
        status
            .partitions
            .retain(|it| self.authorizer.may_see(principal, Resource::Topic(&it.topic)));
        let sees_cluster =
            self.authorizer.is_allowed(principal, Operation::DESCRIBE, Resource::Cluster);
        if !sees_cluster {
            // An error can name the store.
            status.partitions.iter_mut().for_each(|it| it.error.clear());
        }
        // A reader's report of damage also counts as a stall, but the scrub describes it better.
        status.partitions.retain(|stalled| {
            stalled.pending_age_ms > 0
                || !scrubs.iter().any(|it| {
                    !it.damage.is_empty()
                        && (&it.topic, it.partition) == (&stalled.topic, stalled.partition)
                })
        });
        let mut findings = stalled_topics(&status.partitions);
        scrubs.retain(|it| self.authorizer.may_see(principal, Resource::Topic(&it.topic)));
        findings.extend(damaged_topics(&scrubs));
        if let failed @ 1.. = scrubs.iter().filter(|it| !it.error.is_empty()).count() {
            let what =
                format!("the objects of {}", Count::new(failed as u64, false).of("partition"));
            findings.push(Finding::unchecked(Resource::Cluster, &what));
        }
        if !status.silent_node_ids.is_empty() {
            findings.push(Finding::unchecked(Resource::Cluster, "some nodes' uploads"));
        }
        if !sees_cluster {
            return findings;
        }
        if self.node.shared_view().tiering.ownership().lost_to.is_some() {
            findings.push(Finding::new(Kind::RemoteNotOwned, Resource::Cluster, NOT_OWNER));
        }
        for v1::RemoteNodeProblem { node_id, message } in &status.problems {
            let text = format!("node {node_id}: {message}");
            let finding = Finding::new(Kind::RemoteProblem, Resource::Cluster, text);
            findings.push(finding.named("node", &node_id.to_string()));
        }
        let unknown = Count::new(status.unknown_topic_ids.len() as u64, false);
        if !unknown.is_zero() {
            let text = format!(
                "the object store holds {}, which 'broker-cli remote status' lists",
                unknown.of("unknown topic")
            );
            findings
                .push(Finding::new(Kind::UnknownObjects, Resource::Cluster, text).count(unknown));
        }
        findings
    }
}

/// Returns one finding for each topic, which describes its first damaged partition.
fn damaged_topics(scrubs: &[v1::PartitionScrub]) -> Vec<Finding> {
    let mut by_topic: BTreeMap<&str, BTreeMap<u32, &v1::PartitionScrub>> = BTreeMap::new();
    for scrub in scrubs.iter().filter(|it| !it.damage.is_empty()) {
        by_topic.entry(&scrub.topic).or_default().insert(scrub.partition, scrub);
    }
    let findings = by_topic.into_iter().filter_map(|(topic, damaged)| {
        let count = Count::new(damaged.values().map(|it| it.damaged_objects).sum(), false);
        let (partition, first) = damaged.first_key_value()?;
        let predicate = format!(
            "has {} in {}; partition {partition}: {}",
            count.of("missing or damaged object"),
            Count::new(damaged.len() as u64, false).of("partition"),
            first.describe_damage()?
        );
        let finding = Finding::about(Kind::ObjectsDamaged, Resource::Topic(topic), &predicate);
        Some(finding.count(count).command("remote status"))
    });
    findings.collect()
}

/// Returns one finding for each topic, which names its oldest pending range.
fn stalled_topics(partitions: &[v1::RemotePartitionStatus]) -> Vec<Finding> {
    let mut by_topic: BTreeMap<&str, Vec<&v1::RemotePartitionStatus>> = BTreeMap::new();
    for partition in partitions.iter().filter(|it| it.is_stalled) {
        by_topic.entry(&partition.topic).or_default().push(partition);
    }
    let findings = by_topic.into_iter().filter_map(|(topic, stalled)| {
        let oldest = stalled.iter().max_by_key(|it| it.pending_age_ms)?;
        let count = Count::new(stalled.len() as u64, false);
        let mut predicate = if oldest.pending_age_ms == 0 {
            // No upload is due, so it is retention that cannot proceed.
            format!("cannot use the object store in {}", count.of("partition"))
        } else {
            format!(
                "has stalled uploads in {}; offsets {} to {} of partition {} have been due for {}",
                count.of("partition"),
                oldest.pending_start_offset,
                oldest.pending_end_offset.saturating_sub(1),
                oldest.partition,
                format_duration(oldest.pending_age_ms, 1)
            )
        };
        if !oldest.error.is_empty() {
            predicate += &format!(": {}", oldest.error);
        }
        let finding = Finding::about(Kind::UploadsStalled, Resource::Topic(topic), &predicate);
        Some(finding.count(count).command("remote status"))
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_is_reported_once_with_its_oldest_range() {
        let partitions = [1, 3, 2].map(|partition| v1::RemotePartitionStatus {
            topic: "orders".to_owned(),
            partition,
            pending_end_offset: 10,
            pending_age_ms: u64::from(partition) * 60_000,
            is_stalled: true,
            error: "refused".to_owned(),
            ..Default::default()
        });
        let texts: Vec<_> =
            stalled_topics(&partitions).into_iter().map(|it| it.message.text()).collect();
        let expected = "topic 'orders' has stalled uploads in 3 partitions; offsets 0 to 9 of \
                        partition 3 have been due for 3m: refused";
        assert_eq!(texts, [expected]);
    }

    #[test]
    fn no_range_is_named_if_no_upload_is_due() {
        let topic = "orders".to_owned();
        let partition = v1::RemotePartitionStatus { topic, is_stalled: true, ..Default::default() };
        let text = stalled_topics(&[partition]).remove(0).message.text();
        assert_eq!(text, "topic 'orders' cannot use the object store in 1 partition");
    }
}
