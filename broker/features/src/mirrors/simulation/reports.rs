//! Checks what a switch reports, or would report at this moment, against the source's history.

use std::collections::BTreeSet;

use highwater_wire::internal::MirrorControllerStatus;
use highwater_wire::v1::MirrorFinding;

use super::oracle::Invariant;
use super::{Bug, World};
use crate::cluster::TopicPatterns;
use crate::mirrors::source::LogBound;
use crate::mirrors::target::Reports;
use crate::mirrors::{Evidence, verify};

impl World {
    fn reports(&self) -> Reports {
        self.target.leaders.iter().map(|(group, (_, report))| (*group, report.clone())).collect()
    }

    fn evidence<'a>(
        &'a self,
        status: Option<&'a MirrorControllerStatus>,
        reports: &'a Reports,
    ) -> Evidence<'a> {
        Evidence { local: &self.target.local, status, reports, ticket: None, now_ms: self.now_ms }
    }

    /// Fails topics over as the service does. Without `status`, the metadata leader is silent.
    pub(super) fn fail_over(
        &mut self,
        status: Option<&MirrorControllerStatus>,
        patterns: Option<&TopicPatterns>,
    ) {
        let stop = self.evidence(status, &self.reports()).failover(patterns);
        self.check_report(status);
        self.stop(&stop);
        self.check_report(status);
    }

    pub(super) fn check_report(&mut self, status: Option<&MirrorControllerStatus>) {
        let reports = self.reports();
        let mut verification = verify(&self.evidence(status, &reports), None);
        if self.bug == Some(Bug::FailedTopicUnreported) {
            verification.findings.retain(|it| it.topics.is_empty());
        }
        for finding in &verification.findings {
            if ["offsets_behind", "unmirrored_offsets"].contains(&finding.kind.as_str()) {
                self.check_count(finding, &reports);
            }
        }
        let Some(point_ms) = verification.recovery_point_ms else { return };
        // These two concern only what follows the recovery point, and what the source has deleted.
        let warnings = verification.findings.iter().filter(|it| {
            it.severity != "note" && !["failed_over", "skipped_offsets"].contains(&it.kind.as_str())
        });
        let named: BTreeSet<&str> =
            warnings.flat_map(|it| &it.topics).map(String::as_str).collect();
        self.require_records(Invariant::Report, point_ms, |name, _| !named.contains(name));
        self.events.push("reports checked");
    }

    /// A count of missing offsets is a lower bound.
    fn check_count(&self, finding: &MirrorFinding, reports: &Reports) {
        let missing =
            self.target.local.topics[&finding.name].partitions().map(|(_, raft_group)| {
                let ends = self.histories(raft_group).map(|log| log.bound(LogBound::HighWatermark));
                let copied_to = reports.get(&raft_group).map_or(0, |report| report.end_offset);
                ends.max().unwrap_or(0).saturating_sub(copied_to)
            });
        let missing: u64 = missing.sum();
        self.oracle.checks.require(
            Invariant::Report,
            finding.count.is_some_and(|count| count <= missing),
            format_args!("only {missing} offsets are missing: {finding:?}"),
        );
    }
}
