//! The cluster's health, as typed findings with their remedies. It needs `see` on the cluster.

use std::sync::Arc;
use std::time::Duration;

use highwater_transport::any_message::AnyMessage;
use highwater_wire::v1;
pub use highwater_wire::v1::{
    FindingSeverity as Severity, HealthFinding, HealthReport, Remedy, RemedyAction, RemedyStep,
};
#[doc(hidden)]
pub use highwater_wire::views::health::HealthFindingView;
use highwater_wire::views::health::{CLUSTER_PROBLEM, NODE_DOWN, TRANSACTION_OPEN};
use highwater_wire::views::inspection::Attention;
use tonic::Request;

use crate::admin::Admin;
use crate::error::{AdminError, reason};
use crate::unary::{RetryMode, Unary, decode, send};

/// The kind of the only finding of a node that is cut off.
const NO_MAJORITY: &str = "no_majority";
/// How long another node has to give a better report than one that is cut off.
const SECOND_OPINION_TIMEOUT: Duration = Duration::from_secs(4);

impl Admin {
    /// Asks every node how it is. With `includes_applications`, the report also covers groups,
    /// queues, schedules, transactions, schemas, mirrors and tiered storage.
    ///
    /// Brokers before version 0.6.0 report only texts, so their findings have no remedies.
    pub async fn survey_health(
        &self,
        includes_applications: bool,
    ) -> Result<HealthReport, AdminError> {
        let mut request = v1::SurveyHealthRequest::default();
        request.includes_applications = includes_applications;
        let (shared, started_at) = (&self.client.shared, self.client.shared.env.now());
        match self.call_hedged(request).await {
            Ok(report) if is_cut_off(&report) => {
                let elapsed = shared.env.now().saturating_duration_since(started_at);
                let time_left = shared.config.request_timeout.saturating_sub(elapsed);
                let timeout = time_left.min(SECOND_OPINION_TIMEOUT);
                Ok(self.ask_others(request, timeout).await.unwrap_or(report))
            }
            Err(error) if error.reason() == reason::UNIMPLEMENTED => {
                self.survey_older_broker(includes_applications).await
            }
            result => result,
        }
    }

    /// Returns the report of any node that reaches a majority.
    async fn ask_others(
        &self,
        request: v1::SurveyHealthRequest,
        timeout: Duration,
    ) -> Option<HealthReport> {
        let shared = &self.client.shared;
        let ask = |address: Arc<str>| async move {
            let deadline = shared.env.now() + timeout;
            let channel = shared.connections.channel(&address, deadline).await.ok()?;
            let request = Request::new(AnyMessage::new(request));
            let timeout = deadline.saturating_duration_since(shared.env.now());
            let response = send(channel, v1::SurveyHealthRequest::PATH, request, timeout).await;
            let report: HealthReport = decode(response.ok()?).ok()?.into_inner();
            (!is_cut_off(&report)).then_some(report)
        };
        let nodes = shared.metadata.candidates(crate::metadata::NodeOrder::Sticky);
        futures::future::join_all(nodes.into_iter().map(ask)).await.into_iter().flatten().next()
    }

    async fn survey_older_broker(
        &self,
        with_applications: bool,
    ) -> Result<HealthReport, AdminError> {
        let summary = self.call(RetryMode::Always, v1::GetHealthRequest {}).await?;
        let check = self.call(RetryMode::Always, v1::CheckHealthRequest::default());
        let check = if_implemented(check.await)?.unwrap_or_else(|| {
            let problem = |text| v1::HealthProblem { text, needs_operator: false };
            let problems = summary.problems.iter().cloned().map(problem).collect();
            v1::CheckHealthResponse {
                problems,
                in_progress: summary.in_progress.clone(),
                ..Default::default()
            }
        });
        let mut report = HealthReport::default();
        report.is_healthy = check.problems.is_empty();
        report.leaderless_partitions = summary.leaderless_partitions;
        report.under_replicated_partitions = summary.under_replicated_partitions;
        report.dead_node_ids = summary.dead_nodes;
        for problem in check.problems {
            let mut finding = cluster_finding(CLUSTER_PROBLEM, Severity::Problem, problem.text);
            finding.needs_operator = problem.needs_operator;
            report.findings.push(finding);
        }
        for (kind, severity, texts) in [
            ("change", Severity::InProgress, check.in_progress),
            ("notice", Severity::Notice, check.notices),
        ] {
            report.findings.extend(texts.into_iter().map(|it| cluster_finding(kind, severity, it)));
        }
        if with_applications {
            let attention = self.call(RetryMode::Always, v1::GetAttentionRequest {}).await;
            let attention = if_implemented(attention)?.unwrap_or_default();
            let is_new = |it: &v1::Finding| {
                ![NODE_DOWN, CLUSTER_PROBLEM, TRANSACTION_OPEN].contains(&&*it.kind)
            };
            report.findings.extend(attention.findings.into_iter().filter(is_new).map(from_entry));
            report.omitted = attention.omitted;
        }
        Ok(report)
    }
}

/// Returns what [`Admin::attention`] would say about a report.
#[doc(hidden)]
pub fn attention_of(report: &HealthReport) -> Attention {
    v1::GetAttentionResponse::from(report).into()
}

/// Returns what [`Admin::check_health`] would say about a report.
#[doc(hidden)]
pub fn check_of(report: &HealthReport) -> crate::HealthCheck {
    crate::HealthCheck::from_wire(report.into())
}

/// Returns a finding about the whole cluster.
#[doc(hidden)]
pub fn cluster_finding(kind: &str, severity: Severity, cause: String) -> HealthFinding {
    let mut finding = HealthFinding::default();
    (finding.kind, finding.resource, finding.cause) = (kind.into(), "cluster".into(), cause);
    finding.set_severity(severity);
    finding
}

fn from_entry(entry: v1::Finding) -> HealthFinding {
    let severity = match entry.severity.as_str() {
        "critical" => Severity::Critical,
        "warning" => Severity::Warning,
        _ => Severity::Unknown,
    };
    let mut finding = cluster_finding(&entry.kind, severity, entry.text);
    (finding.resource, finding.name, finding.command) = (entry.resource, entry.name, entry.command);
    (finding.count, finding.is_lower_bound) = (entry.count, entry.is_lower_bound);
    finding
}

fn is_cut_off(report: &HealthReport) -> bool {
    report.findings.iter().any(|finding| finding.kind == NO_MAJORITY)
}

fn if_implemented<T>(result: Result<T, AdminError>) -> Result<Option<T>, AdminError> {
    match result {
        Err(error) if error.reason() == reason::UNIMPLEMENTED => Ok(None),
        result => result.map(Some),
    }
}
