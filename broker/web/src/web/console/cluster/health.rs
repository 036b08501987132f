//! Renders the cluster's health, as `broker-cli cluster health` reports it.

use highwater_wire::v1;
use highwater_wire::views::inspection::events_at_risk;
use maud::{Html, html};

use super::nodes;
use crate::findings::{Kind, Severity};
use crate::service::{Availability, DeadNode, Health};
use crate::web::console::ui::text::{duration, number, timestamp};

/// How many lines of a list are shown expanded.
const FIRST_LINES: usize = 5;
/// The limit on collapsed lines. The CLI shows all of them.
const COLLAPSED_LINES_MAX: usize = 200;

/// How much of the cluster works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Healthy,
    /// There are problems, but every partition and the metadata group have a leader.
    Degraded,
    /// Some partitions or the metadata group have no leader.
    PartlyDown,
    /// No partition has a leader.
    Down,
    /// The responding node reaches no majority, and cannot tell.
    Unknown,
}

impl Verdict {
    pub(super) fn of(health: &Health) -> Self {
        let Availability { partitions, leaderless_partitions, is_metadata_leaderless, .. } =
            health.availability;
        if health.is_healthy() {
            Self::Healthy
        } else if health.is_in_minority {
            Self::Unknown
        } else if leaderless_partitions == 0 && !is_metadata_leaderless {
            Self::Degraded
        } else if leaderless_partitions < partitions {
            Self::PartlyDown
        } else {
            Self::Down
        }
    }
}

pub(in crate::web) fn summary(health: &Health, report: &v1::GetAttentionResponse) -> Html {
    let risk = events_at_risk(&report.findings);
    let is_unchecked = report.findings.iter().any(|finding| finding.kind == "unchecked")
        || health.findings(Severity::InProgress).any(|it| Kind::BalanceUnchecked.matches(it));
    let texts = |severity| Vec::from_iter(health.findings(severity).map(|it| it.text()));
    let (tone, heading) = match Verdict::of(health) {
        Verdict::Healthy if risk.is_some() => {
            ("busy", "The cluster is healthy, but events are at risk")
        }
        Verdict::Healthy if is_unchecked => {
            ("busy", "The cluster is healthy, but not everything could be checked")
        }
        Verdict::Healthy => ("good", "The cluster is healthy"),
        Verdict::Degraded => ("busy", "The cluster is degraded"),
        Verdict::PartlyDown => ("bad", "Part of the cluster is down"),
        Verdict::Down => ("bad", "The cluster is down"),
        Verdict::Unknown => ("bad", "This node reaches no majority of the cluster"),
    };
    html! {
        section class={ "verdict health " (tone) } {
            h1 {
                (heading)
                @if risk.is_some() && !health.is_healthy() { ", and events are at risk" }
            }
            @if let Some(risk) = &risk { p { "Why: " a href="/attention" { (risk) } "." } }
            (dead_nodes(health))
            (lines("", texts(Severity::Problem).iter().collect()))
            (lines("In progress:", texts(Severity::InProgress).iter().collect()))
            (lines("Notices:", texts(Severity::Notice).iter().collect()))
        }
    }
}

/// Renders one line for each of the first dead nodes, and lists the others.
pub(in crate::web) fn dead_nodes(health: &Health) -> Html {
    let others: Vec<_> = health.dead_nodes.iter().skip(FIRST_LINES).map(|node| node.id).collect();
    html! {
        @for node in health.dead_nodes.iter().take(FIRST_LINES) { (dead_node(node)) }
        @if !others.is_empty() { p.dead-node { strong { "Also unreachable: " (nodes::names(&others)) "." } } }
    }
}

fn dead_node(node: &DeadNode) -> Html {
    let silent_s = i64::try_from(node.silent_for.as_secs()).unwrap_or(i64::MAX);
    html! {
        p.dead-node {
            strong { "Node " (node.id) " (" (node.address) ") is unreachable" }
            " since " @if node.may_be_longer { "at least " } (timestamp(node.since_ms))
            " (" (duration(silent_s.saturating_mul(1_000))) "). " (node.impact) " " (node.response.message.advice)
        }
    }
}

/// Renders the first lines of a list, and collapses the rest.
pub(super) fn lines(heading: &str, lines: Vec<&String>) -> Html {
    let (first, others) = lines.split_at(lines.len().min(FIRST_LINES));
    html! {
        @if !first.is_empty() {
            @if !heading.is_empty() { p { (heading) } }
            ul { @for line in first { li { (line) } } }
        }
        @if !others.is_empty() {
            details {
                summary { "and " (number(others.len())) " more" }
                ul { @for line in others.iter().take(COLLAPSED_LINES_MAX) { li { (line) } } }
                @if others.len() > COLLAPSED_LINES_MAX {
                    p { code { "broker-cli cluster health" } " shows all." }
                }
            }
        }
    }
}
