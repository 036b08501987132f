//! The views of a health report: the messages that predate it, and JSON.

use serde::Serialize;

use super::non_empty;
use crate::v1::{self, FindingSeverity, HealthFinding, HealthReport};

/// The kind of a dead node's finding.
pub const NODE_DOWN: &str = "node_down";
/// The kind that `GetAttention` gives to all other problems.
pub const CLUSTER_PROBLEM: &str = "cluster_problem";
/// The kind of a warning that `CheckHealth` lists among its notices.
pub const TRANSACTION_OPEN: &str = "transaction_open";
/// The kind of a notice that `GetHealth` lists as a change in progress.
pub const OTHER_CLUSTER: &str = "other_cluster";

impl HealthFinding {
    /// Returns the cause and the advice as one line.
    pub fn text(&self) -> String {
        let Self { cause, advice, .. } = self;
        match (advice.is_empty(), cause.ends_with('.')) {
            (true, _) => cause.clone(),
            (false, true) => format!("{cause} {advice}"),
            (false, false) => format!("{cause}: {advice}"),
        }
    }

    /// Whether it hides nothing: its subject was checked, and its items were all counted.
    #[doc(hidden)]
    pub fn is_complete(&self) -> bool {
        self.severity() != FindingSeverity::Unknown && !self.is_lower_bound
    }

    /// Returns the entry of `GetAttention` or `PreviewLoss`, which omit changes and notices.
    #[doc(hidden)]
    pub fn to_entry(&self) -> Option<v1::Finding> {
        let mut entry = v1::Finding {
            kind: self.kind.clone(),
            severity: severity_name(self.severity()),
            resource: self.resource.clone(),
            name: self.name.clone(),
            count: self.count,
            is_lower_bound: self.is_lower_bound,
            text: self.text(),
            command: self.command.clone(),
        };
        match self.severity() {
            FindingSeverity::Critical | FindingSeverity::Warning | FindingSeverity::Unknown => {}
            FindingSeverity::Problem => {
                entry.severity = severity_name(FindingSeverity::Critical);
                entry.text.truncate(entry.text.trim_end_matches('.').len());
                if self.kind != NODE_DOWN {
                    (entry.kind, entry.resource) = (CLUSTER_PROBLEM.into(), "cluster".into());
                    entry.name.clear();
                }
            }
            _ => return None,
        }
        Some(entry)
    }
}

impl HealthReport {
    /// Returns the findings of one severity.
    pub fn with_severity(&self, severity: FindingSeverity) -> impl Iterator<Item = &HealthFinding> {
        self.findings.iter().filter(move |finding| finding.severity() == severity)
    }

    /// Whether maintenance can continue: the cluster is healthy, and no change is in progress.
    pub fn is_settled(&self) -> bool {
        self.is_healthy && self.with_severity(FindingSeverity::InProgress).next().is_none()
    }

    fn texts(&self, severity: FindingSeverity, extra_kind: Option<&str>) -> Vec<String> {
        let extra = self.findings.iter().filter(|it| Some(it.kind.as_str()) == extra_kind);
        self.with_severity(severity).chain(extra).map(HealthFinding::text).collect()
    }
}

#[doc(hidden)]
impl From<&HealthReport> for v1::GetHealthResponse {
    fn from(report: &HealthReport) -> Self {
        Self {
            healthy: report.is_healthy,
            problems: report.texts(FindingSeverity::Problem, None),
            leaderless_partitions: report.leaderless_partitions,
            under_replicated_partitions: report.under_replicated_partitions,
            dead_nodes: report.dead_node_ids.clone(),
            // Programs wait for this list to become empty, so it omits the other notices.
            in_progress: report.texts(FindingSeverity::InProgress, Some(OTHER_CLUSTER)),
        }
    }
}

#[doc(hidden)]
impl From<&HealthReport> for v1::CheckHealthResponse {
    fn from(report: &HealthReport) -> Self {
        let problems = report.with_severity(FindingSeverity::Problem).map(|finding| {
            v1::HealthProblem { text: finding.text(), needs_operator: finding.needs_operator }
        });
        Self {
            is_safe: report.is_settled(),
            problems: problems.collect(),
            in_progress: report.texts(FindingSeverity::InProgress, None),
            notices: report.texts(FindingSeverity::Notice, Some(TRANSACTION_OPEN)),
        }
    }
}

#[doc(hidden)]
impl From<&HealthReport> for v1::GetAttentionResponse {
    fn from(report: &HealthReport) -> Self {
        Self {
            findings: report.findings.iter().filter_map(HealthFinding::to_entry).collect(),
            omitted: report.omitted.clone(),
            is_complete: report.findings.iter().all(HealthFinding::is_complete),
        }
    }
}

/// Returns a severity as JSON and the metrics spell it, such as `in_progress`.
pub fn severity_name(severity: FindingSeverity) -> String {
    severity.as_str_name().trim_start_matches("FINDING_SEVERITY_").to_ascii_lowercase()
}

/// One thing that a health survey has found.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct HealthFindingView {
    /// What was found, such as `node_down`. Later versions may add kinds.
    kind: String,
    /// `problem`, `in_progress`, `notice`, `critical`, `warning` or `unknown`.
    severity: String,
    /// The type of its subject, such as `cluster`, `node` or `topic`.
    resource: String,
    /// The subject's name or ID. Null for the cluster.
    name: Option<String>,
    /// What is wrong, for people.
    cause: String,
    /// What to do, for people.
    advice: Option<String>,
    /// Alternative lists of steps that resolve it, the least drastic first.
    remedies: Vec<Vec<RemedyStepView>>,
    /// Whether waiting cannot end it.
    needs_operator: bool,
}

/// A step that resolves a finding.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
struct RemedyStepView {
    /// `run`, `start_node`, `start_empty`, `add_node`, `repair_network`, `repair_disk` or
    /// `reconfigure`.
    action: String,
    /// The node that it concerns.
    node: Option<u64>,
    /// For `run`: the arguments of `broker-cli`.
    arguments: Vec<String>,
}

impl From<&HealthFinding> for HealthFindingView {
    fn from(finding: &HealthFinding) -> Self {
        let step = |step: &v1::RemedyStep| RemedyStepView {
            action: step.action().as_str_name().trim_start_matches("REMEDY_ACTION_").to_lowercase(),
            node: Some(step.node_id).filter(|node| *node != 0),
            arguments: step.arguments.clone(),
        };
        let remedies = finding.remedies.iter().map(|it| it.steps.iter().map(step).collect());
        Self {
            kind: finding.kind.clone(),
            severity: severity_name(finding.severity()),
            resource: finding.resource.clone(),
            name: non_empty(finding.name.clone()),
            cause: finding.cause.clone(),
            advice: non_empty(finding.advice.clone()),
            remedies: remedies.collect(),
            needs_operator: finding.needs_operator,
        }
    }
}
