//! What needs attention in a cluster, and what a change would destroy.

use serde::Serialize;

use crate::v1;

/// The kinds of findings that put events at risk, each with the clause that a headline shows.
const RISKS: &[(&str, &str)] = &[
    ("objects_damaged", "the object store has lost events"),
    ("remote_not_owned", "this cluster may not use its object store"),
    ("remote_problem", "a node cannot use the object store"),
    ("uploads_stalled", "uploads have stalled"),
    ("mirror_degraded", "a mirror is degraded"),
    ("mirror_behind", "a mirror is behind"),
    ("unmirrored_offsets", "a stopped mirror lacks events"),
    ("skipped_offsets", "a mirror skipped events"),
];

/// Whether a finding of this kind changes the headline of the cluster's health.
#[doc(hidden)]
pub fn is_risk(kind: &str) -> bool {
    RISKS.iter().any(|(risky, _)| *risky == kind)
}

/// Returns why events are at risk, if a finding shows that.
#[doc(hidden)]
pub fn events_at_risk(findings: &[v1::Finding]) -> Option<String> {
    let found = RISKS.iter().filter(|(kind, _)| findings.iter().any(|it| it.kind == *kind));
    let clauses: Vec<&str> = found.map(|(_, clause)| *clause).collect();
    (!clauses.is_empty()).then(|| clauses.join("; "))
}

/// One thing that needs attention, or that a change would destroy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Finding {
    /// What was found, such as `queue_stuck`. Later versions may add kinds.
    pub kind: String,
    /// `critical`, `warning` or `unknown`.
    pub severity: String,
    /// `cluster`, `node`, `topic`, `group`, `queue`, `transaction` or `mirror`.
    pub resource: String,
    /// The resource's name; empty for the cluster.
    pub name: String,
    /// How many events, messages or other items are affected; `None` if unknown.
    pub count: Option<u64>,
    /// Whether more than `count` may be affected.
    #[serde(rename = "at_least")]
    pub is_lower_bound: bool,
    /// A description for people.
    pub text: String,
    /// A command that shows more; may be empty.
    pub command: String,
}

/// What needs attention in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Attention {
    /// The most urgent kind first, with at most 200 findings of each.
    pub findings: Vec<Finding>,
    /// The number of further findings.
    pub omitted: u64,
    /// Why events are at risk, for people; `None` if no finding shows that.
    pub events_at_risk: Option<String>,
    /// Whether everything was checked.
    #[serde(rename = "complete")]
    pub is_complete: bool,
}

/// What a change would destroy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct LossPreview {
    /// The direct effect, for people. It starts with a verb, such as `deletes`.
    pub summary: String,
    /// The number of events that would be deleted; `None` if unknown.
    pub events: Option<u64>,
    /// What groups, queues, schedules and transactions would lose.
    pub losses: Vec<Finding>,
    /// Remarks for people about what is kept, or is not listed.
    pub notes: Vec<String>,
    /// Whether everything was checked and counted.
    #[serde(rename = "complete")]
    pub is_complete: bool,
    /// The ID of the topic or queue that would change; empty for a group or a new queue.
    #[serde(skip)]
    pub id: String,
}

#[doc(hidden)]
impl From<v1::GetAttentionResponse> for Attention {
    fn from(wire: v1::GetAttentionResponse) -> Self {
        Self {
            events_at_risk: events_at_risk(&wire.findings),
            findings: wire.findings.into_iter().map(finding).collect(),
            omitted: wire.omitted.into_values().fold(0, u64::saturating_add),
            is_complete: wire.is_complete,
        }
    }
}

#[doc(hidden)]
impl From<v1::PreviewLossResponse> for LossPreview {
    fn from(wire: v1::PreviewLossResponse) -> Self {
        let v1::PreviewLossResponse { summary, events, losses, notes, is_complete, id } = wire;
        let losses = losses.into_iter().map(finding).collect();
        Self { summary, events, losses, notes, is_complete, id }
    }
}

fn finding(wire: v1::Finding) -> Finding {
    let v1::Finding { kind, severity, resource, name, count, is_lower_bound, text, command } = wire;
    Finding { kind, severity, resource, name, count, is_lower_bound, text, command }
}
