//! Collects what needs attention from every feature.
//!
//! The findings are derived from the cached statistics, and are themselves cached for each
//! caller, so the cost of a request does not grow with the cluster.

mod addresses;
mod groups;
mod mirrors;
mod queues;
mod remote;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures::FutureExt;
use futures::future::join_all;
use highwater_wire::v1;

pub(super) use self::queues::Expiries;
use super::{InspectionService, in_time};
use crate::access::rights::Operation;
use crate::access::{Access, Principal, Resource, Right};
use crate::cluster::topic_config::SubjectStrategy;
use crate::cluster::{Cutoff, Health, NodeId};
use crate::error::BrokerError;
use crate::findings::{Count, Finding, Kind, sort};
use crate::service::monitoring::statistics::cached::Cached;
use crate::service::transactions::open::LONG_OPEN_MS;

/// The most findings of one kind in a report. The rest are only counted.
const FINDINGS_PER_KIND_MAX: usize = 200;
/// The most callers whose report is kept.
const AUDIENCES_MAX: usize = 32;

/// What one caller may know about the cluster's condition.
#[derive(Debug)]
pub struct Attention {
    /// `None` without permission to see the cluster. Its problems are also in `report`.
    pub health: Option<Health>,
    pub report: v1::GetAttentionResponse,
}

/// The findings about applications and features, the most urgent first.
#[derive(Debug, Default)]
struct Applications {
    findings: Vec<v1::HealthFinding>,
    /// The number of further findings, by kind.
    omitted: BTreeMap<String, u64>,
}

impl Applications {
    fn of(mut findings: Vec<Finding>) -> Self {
        sort(&mut findings);
        let mut kept = Self::default();
        for same in findings.chunk_by(|a, b| a.kind == b.kind) {
            let (listed, omitted) = same.split_at(same.len().min(FINDINGS_PER_KIND_MAX));
            kept.findings.extend(listed.iter().map(|it| it.message.clone()));
            kept.omitted
                .extend(omitted.first().map(|it| (it.kind.name().into(), omitted.len() as u64)));
        }
        kept
    }

    fn added_to(&self, mut report: v1::HealthReport) -> v1::HealthReport {
        // These have the open transactions too, for callers who may not see the cluster.
        report.findings.retain(|it| !Kind::TransactionOpen.matches(it));
        report.findings.extend(self.findings.iter().cloned());
        report.omitted.clone_from(&self.omitted);
        report
    }
}

/// The cached reports, oldest first.
pub(super) type Audiences = VecDeque<Audience>;

/// One caller's report, which is valid until permissions or the live nodes change.
pub(super) struct Audience {
    principal: Principal,
    access: Arc<Access>,
    live_nodes: Vec<NodeId>,
    applications: Arc<Cached<Applications>>,
}

impl InspectionService {
    /// Returns what needs attention among the things that `principal` may see.
    pub async fn attention(
        self: &Arc<Self>,
        principal: &Principal,
    ) -> Result<Attention, BrokerError> {
        self.authorizer.check_authenticated(principal)?;
        let health = async {
            let is_allowed =
                self.authorizer.is_allowed(principal, Operation::DESCRIBE, Resource::Cluster);
            match is_allowed {
                true => self.monitoring.recent_health(principal).await.map(Some),
                false => Ok(None),
            }
        };
        let (health, applications) = futures::join!(health.boxed(), self.applications(principal));
        let health = health?;
        let report =
            applications.added_to(health.as_ref().map(Health::to_report).unwrap_or_default());
        Ok(Attention { health, report: (&report).into() })
    }

    /// Surveys the nodes and partitions now, and optionally adds the recent other findings.
    pub async fn survey_health(
        self: &Arc<Self>,
        principal: &Principal,
        includes_applications: bool,
        cutoff: Cutoff,
    ) -> Result<v1::HealthReport, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let health = self.monitoring.health(principal, cutoff).boxed();
        if !includes_applications {
            return Ok(health.await?.to_report());
        }
        // A slow report finishes in its own task, so that the next request may find it cached.
        let (service, caller) = (Arc::clone(self), principal.clone());
        let applications = self.tasks.spawn(async move { service.applications(&caller).await });
        let (health, applications) = futures::join!(health, cutoff.limit(applications));
        let applications = applications.and_then(Result::ok).unwrap_or_else(|| {
            Arc::new(Applications::of(vec![Finding::unchecked(Resource::Cluster, "applications")]))
        });
        Ok(applications.added_to(health?.to_report()))
    }

    async fn applications(self: &Arc<Self>, principal: &Principal) -> Arc<Applications> {
        let cached = self.cache_of(principal);
        let (service, principal) = (Arc::clone(self), principal.clone());
        let survey = move || async move { service.survey(&principal).await }.boxed();
        cached.get(&self.clock, &self.tasks, survey).await
    }

    fn cache_of(&self, principal: &Principal) -> Arc<Cached<Applications>> {
        let (view, access) = (self.node.shared_view(), self.authorizer.access());
        let live_nodes: Vec<NodeId> =
            view.nodes.keys().copied().filter(|it| self.node.is_alive(*it)).collect();
        let mut audiences = self.audiences.lock();
        audiences.retain(|it| Arc::ptr_eq(&it.access, &access) && it.live_nodes == live_nodes);
        if let Some(known) = audiences.iter().find(|it| it.principal == *principal) {
            return Arc::clone(&known.applications);
        }
        if audiences.len() == AUDIENCES_MAX {
            audiences.pop_front();
        }
        let cached = Arc::new(Cached::new(self.statistics_cache.clone()));
        let (principal, applications) = (principal.clone(), Arc::clone(&cached));
        audiences.push_back(Audience { principal, access, live_nodes, applications });
        cached
    }

    /// Returns a new report, and the number of items that it covers.
    async fn survey(&self, principal: &Principal) -> (Applications, usize) {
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
        let ((mut findings, items), features) = futures::join!(consumers, features);
        findings.extend(features.into_iter().flatten());
        let view = self.node.shared_view();
        if self.authorizer.is_allowed(principal, Operation::DESCRIBE, Resource::Cluster) {
            findings.extend(addresses::shared_kafka_addresses(view.nodes.values()));
        }
        (Applications::of(findings), items + view.topics.partition_count())
    }

    async fn transaction_findings(&self, principal: &Principal) -> Vec<Finding> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_kind_does_not_displace_the_others() {
        let stuck = |count| {
            Finding::new(Kind::QueueStuck, Resource::Queue("q"), "").count(Count::new(count, false))
        };
        let unchecked = Finding::unchecked(Resource::Cluster, "schemas");
        let found = Applications::of([unchecked].into_iter().chain((1..=205).map(stuck)).collect());
        let report = v1::GetAttentionResponse::from(&found.added_to(Default::default()));
        assert_eq!(report.findings[0].count, Some(205));
        assert_eq!(report.findings[FINDINGS_PER_KIND_MAX].kind, "unchecked");
        assert_eq!(report.omitted, [("queue_stuck".to_owned(), 5)].into());
        assert!(!report.is_complete);
    }
}
