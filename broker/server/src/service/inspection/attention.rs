//! Collects what needs attention from every feature.
//!
//! The report is derived from the cached health check and statistics, and is itself cached for each
//! caller, so the cost of a request does not grow with the cluster.

mod addresses;
mod groups;
mod mirrors;
mod queues;
mod remote;

use std::collections::VecDeque;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::join_all;
use highwater_wire::v1;

pub(super) use self::queues::Expiries;
use super::finding::{Count, Finding, Kind, sort};
use super::{InspectionService, in_time};
use crate::access::rights::Operation;
use crate::access::{Access, Principal, Resource};
use crate::cluster::NodeId;
use crate::cluster::topic_config::SubjectStrategy;
use crate::error::BrokerError;
use crate::replica::TRANSACTIONS_LEVEL;
use crate::service::Health;
use crate::service::monitoring::statistics::cached::Cached;
use crate::service::transactions::open::LONG_OPEN_MS;

/// The most findings of one kind in a report. The rest are only counted.
const FINDINGS_PER_KIND_MAX: usize = 200;
/// The most callers whose report is kept.
const AUDIENCES_MAX: usize = 32;

/// What one caller may know about the cluster's condition.
#[derive(Debug)]
pub(crate) struct Attention {
    /// `None` without permission to see the cluster. Its problems are also in `report`.
    pub(crate) health: Option<Health>,
    pub(crate) report: v1::GetAttentionResponse,
}

/// The cached reports, oldest first.
pub(super) type Audiences = VecDeque<Audience>;

/// One caller's report, which is valid until permissions or the live nodes change.
pub(super) struct Audience {
    principal: Principal,
    access: Arc<Access>,
    live_nodes: Vec<NodeId>,
    attention: Arc<Cached<Attention>>,
}

impl InspectionService {
    /// Returns what needs attention among the things that `principal` may see.
    pub(crate) async fn attention(
        self: &Arc<Self>,
        principal: &Principal,
    ) -> Result<Arc<Attention>, BrokerError> {
        self.authorizer.check_authenticated(principal)?;
        let cached = self.cache_of(principal);
        let (service, principal) = (Arc::clone(self), principal.clone());
        let survey = move || async move { service.survey(&principal).await }.boxed();
        Ok(cached.get(&self.clock, &self.tasks, survey).await)
    }

    fn cache_of(&self, principal: &Principal) -> Arc<Cached<Attention>> {
        let (view, access) = (self.node.shared_view(), self.authorizer.access());
        let live_nodes: Vec<NodeId> =
            view.nodes.keys().copied().filter(|it| self.node.is_alive(*it)).collect();
        let mut audiences = self.audiences.lock();
        audiences.retain(|it| Arc::ptr_eq(&it.access, &access) && it.live_nodes == live_nodes);
        if let Some(known) = audiences.iter().find(|it| it.principal == *principal) {
            return Arc::clone(&known.attention);
        }
        if audiences.len() == AUDIENCES_MAX {
            audiences.pop_front();
        }
        let cached = Arc::new(Cached::new(self.statistics_cache.clone()));
        let (principal, attention) = (principal.clone(), Arc::clone(&cached));
        audiences.push_back(Audience { principal, access, live_nodes, attention });
        cached
    }

    /// Returns a new report, and the number of items that it covers.
    async fn survey(&self, principal: &Principal) -> (Attention, usize) {
        let consumers = async {
            let statistics = self.monitoring.statistics(principal).await;
            let (mut findings, queues) = futures::join!(
                self.group_findings(principal, &statistics).boxed(),
                self.queue_findings(&statistics).boxed()
            );
            findings.extend(queues);
            if let silent @ 1.. = statistics.totals.size_bytes.unknown_partitions {
                let partitions = Count::new(silent as u64, false).of("partition");
                findings.push(Finding::unchecked(Resource::Cluster, &partitions));
            }
            (findings, statistics.groups.len() + statistics.queues.len())
        };
        let features = join_all([
            self.schedule_findings(principal).boxed(),
            self.transaction_findings(principal).boxed(),
            self.schema_findings(principal).boxed(),
            self.mirror_findings(principal).boxed(),
            self.remote_findings(principal).boxed(),
        ]);
        let ((health, cluster), (consumers, items), features) =
            futures::join!(self.cluster_findings(principal).boxed(), consumers, features);
        let findings = [cluster, consumers].into_iter().chain(features).flatten();
        let attention = Attention { health, report: to_report(findings.collect()) };
        (attention, items + self.node.shared_view().topics.partition_count())
    }

    async fn cluster_findings(&self, principal: &Principal) -> (Option<Health>, Vec<Finding>) {
        if !self.authorizer.is_allowed(principal, Operation::DESCRIBE, Resource::Cluster) {
            return (None, Vec::new());
        }
        let Ok(health) = self.monitoring.recent_health(principal).await else {
            return (None, vec![Finding::unchecked(Resource::Cluster, "the nodes")]);
        };
        let nodes = health.dead_nodes.iter().map(|node| {
            let text = node.to_string();
            Finding::new(Kind::NodeDown, Resource::Cluster, text.trim_end_matches('.'))
                .named("node", &node.id.to_string())
        });
        let problems = health.problems.iter();
        let problems =
            problems.map(|it| Finding::new(Kind::ClusterProblem, Resource::Cluster, &it.text));
        let shared = addresses::shared_kafka_addresses(self.node.shared_view().nodes.values());
        let findings = nodes.chain(problems).chain(shared).collect();
        (Some(health), findings)
    }

    async fn transaction_findings(&self, principal: &Principal) -> Vec<Finding> {
        if self.node.feature_level() < TRANSACTIONS_LEVEL {
            return Vec::new();
        }
        let oldest = self.transaction_service.oldest(principal, "", FINDINGS_PER_KIND_MAX);
        let Some(oldest) = in_time(oldest).await else {
            return vec![Finding::unchecked(Resource::Cluster, "open transactions")];
        };
        let long_open = oldest.iter().filter(|it| it.open_ms >= Some(LONG_OPEN_MS)).map(|it| {
            let text = self.transaction_service.long_open_notice(principal, it);
            Finding::new(Kind::TransactionOpen, Resource::Transaction(&it.name), text)
                .count(Count::new(it.partition_count.into(), false))
                .command("transaction describe")
        });
        let mut findings: Vec<Finding> = long_open.collect();
        if findings.len() == FINDINGS_PER_KIND_MAX {
            findings.push(Finding::unchecked(Resource::Cluster, "further open transactions"));
        }
        findings
    }

    /// Finds the topics that require a schema of `TOPIC-value`, and have none.
    async fn schema_findings(&self, principal: &Principal) -> Vec<Finding> {
        let view = self.node.shared_view();
        let validated = view
            .topics
            .values()
            .filter(|it| SubjectStrategy::read(&it.config) == Some(SubjectStrategy::Topic));
        let mut validated: Vec<_> =
            validated.map(|it| (it.name.clone(), format!("{}-value", it.name))).collect();
        validated.retain(|(topic, subject)| {
            self.authorizer.may_see(principal, Resource::Topic(topic))
                && self.authorizer.may_see_config(principal, topic)
                && self.authorizer.may_read_subject(principal, subject)
        });
        if validated.is_empty() {
            return Vec::new();
        }
        let Some(subjects) = self.subjects("").await else {
            return vec![Finding::unchecked(Resource::Cluster, "schemas")];
        };
        let missing = validated.iter().filter(|(_, subject)| !subjects.contains(subject));
        let findings = missing.map(|(topic, subject)| {
            let predicate = format!(
                "requires a schema, but subject '{subject}' has none: register one, or set \
                 schema.validation=none"
            );
            Finding::about(Kind::SchemaMissing, Resource::Topic(topic), &predicate)
        });
        findings.collect()
    }
}

fn to_report(mut findings: Vec<Finding>) -> v1::GetAttentionResponse {
    sort(&mut findings);
    let is_complete = findings.iter().all(|it| it.is_complete);
    let mut report = v1::GetAttentionResponse { is_complete, ..Default::default() };
    for same in findings.chunk_by(|a, b| a.kind == b.kind) {
        let (listed, omitted) = same.split_at(same.len().min(FINDINGS_PER_KIND_MAX));
        report.findings.extend(listed.iter().map(|it| it.message.clone()));
        report
            .omitted
            .extend(omitted.first().map(|it| (it.message.kind.clone(), omitted.len() as u64)));
    }
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_kind_does_not_displace_the_others() {
        let stuck = |count| {
            Finding::new(Kind::QueueStuck, Resource::Queue("q"), "").count(Count::new(count, false))
        };
        let unchecked = Finding::unchecked(Resource::Cluster, "schemas");
        let report = to_report([unchecked].into_iter().chain((1..=205).map(stuck)).collect());
        assert_eq!(report.findings[0].count, Some(205));
        assert_eq!(report.findings[FINDINGS_PER_KIND_MAX].kind, "unchecked");
        assert_eq!(report.omitted, [("queue_stuck".to_owned(), 5)].into());
        assert!(!report.is_complete);
    }
}
