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
use highwater_wire::views::inspection::Attention;
use tonic::Request;

use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::{Unary, decode, send};

/// The kind of the only finding of a node that is cut off.
const NO_MAJORITY: &str = "no_majority";
/// How long another node has to give a better report than one that is cut off.
const SECOND_OPINION_TIMEOUT: Duration = Duration::from_secs(4);

impl Admin {
    /// Asks every node how it is. With `includes_applications`, the report also covers groups,
    /// queues, schedules, transactions, schemas, mirrors and tiered storage.
    pub async fn survey_health(
        &self,
        includes_applications: bool,
    ) -> Result<HealthReport, AdminError> {
        let request = v1::SurveyHealthRequest { includes_applications };
        let (shared, started_at) = (&self.client.shared, self.client.shared.env.now());
        match self.call_hedged(request).await {
            Ok(report) if is_cut_off(&report) => {
                let elapsed = shared.env.now().saturating_duration_since(started_at);
                let time_left = shared.config.request_timeout.saturating_sub(elapsed);
                let timeout = time_left.min(SECOND_OPINION_TIMEOUT);
                Ok(self.ask_others(request, timeout).await.unwrap_or(report))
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
    let mut finding = HealthFinding {
        kind: kind.into(),
        resource: "cluster".into(),
        cause,
        ..Default::default()
    };
    finding.set_severity(severity);
    finding
}

fn is_cut_off(report: &HealthReport) -> bool {
    report.findings.iter().any(|finding| finding.kind == NO_MAJORITY)
}
