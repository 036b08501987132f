//! Renders what needs attention, and what a change would destroy.

use std::sync::Arc;

use axum::extract::State;
use highwater_wire::v1;
use maud::{Html, html};

use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::ui::parts::{Tone, badge};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{number, url_encode};
use crate::web::console::{PageResult, command};

/// The findings of one kind on the first page.
const OVERVIEW_ROWS_MAX: usize = 3;
/// The kinds that the first page shows as the cluster's health.
const HEALTH_KINDS: [&str; 2] = ["node_down", "cluster_problem"];

pub(in crate::web) async fn show(State(web): State<Arc<Web>>, caller: Caller) -> PageResult {
    let attention = web.service.inspection().attention(&caller.principal).await?;
    let main = html! {
        h1 { "Needs attention" }
        section.panel id="attention" data-refresh { (list(&attention.report, &[], usize::MAX)) }
        (command("broker-cli cluster health"))
    };
    Ok(web.page(&caller, "/", "Needs attention", main))
}

/// Renders the first page's share of a report.
pub(super) fn overview(report: &v1::GetAttentionResponse) -> Html {
    html! {
        h2 { "Needs attention" }
        @if !report.findings.is_empty() { a.more href="/attention" { "Show all" } }
        (list(report, &HEALTH_KINDS, OVERVIEW_ROWS_MAX))
    }
}

/// Renders up to `rows_max` findings of each kind that is not `skipped`.
fn list(report: &v1::GetAttentionResponse, skipped: &[&str], rows_max: usize) -> Html {
    let kinds = report.findings.chunk_by(|a, b| a.kind == b.kind);
    let kinds: Vec<_> = kinds.filter(|same| !skipped.contains(&same[0].kind.as_str())).collect();
    html! {
        @if kinds.is_empty() {
            p.none { "Nothing " @if !report.findings.is_empty() { "else " } "that you may see needs attention." }
        } @else {
            ul.findings {
                @for same in kinds {
                    @for it in same.iter().take(rows_max) { li { (severity(it)) " " span { (sentence(it)) } } }
                    @let omitted = report.omitted.get(&same[0].kind).copied().unwrap_or(0);
                    @let others = same.len().saturating_sub(rows_max) as u64 + omitted;
                    @if others > 0 { li.others { span { "and " (number(others)) " more like this" } } }
                }
            }
        }
    }
}

/// Renders the effect of a confirmation.
pub(in crate::web) fn losses(preview: &v1::PreviewLossResponse) -> Html {
    html! {
        p {
            "This " strong { (preview.summary) } "."
            @if preview.events != Some(0) || !preview.losses.is_empty() { " It cannot be undone." }
        }
        @if !preview.losses.is_empty() {
            ul.losses { @for it in &preview.losses { li { (sentence(it)) } } }
        }
        @for note in &preview.notes { p { (capitalize(note)) "." } }
    }
}

fn severity(finding: &v1::Finding) -> Html {
    let tone = match finding.severity.as_str() {
        "critical" => Tone::Bad,
        "warning" => Tone::Busy,
        _ => Tone::Neutral,
    };
    badge(tone, finding.severity.as_str())
}

/// Renders a finding's text, in which the resource's name becomes a link.
fn sentence(finding: &v1::Finding) -> Html {
    // A partition's problem starts with its topic's name, whose case matters.
    let is_verbatim = finding.kind == "cluster_problem";
    let text = if is_verbatim { finding.text.clone() } else { capitalize(&finding.text) };
    let grouped = |part: &str| match finding.count {
        Some(count) => part.replacen(&format!("{count} "), &format!("{} ", number(count)), 1),
        None => part.to_owned(),
    };
    match (path(finding), text.split_once(&format!("'{}'", finding.name))) {
        (Some(path), Some((before, after))) => {
            html! { (before) a href=(path) { (finding.name) } (grouped(after)) "." }
        }
        (Some(path), None) => html! { a href=(path) { (grouped(&text)) } "." },
        (None, _) => html! { (text) "." },
    }
}

/// Returns the page on which a user can act on a finding.
fn path(finding: &v1::Finding) -> Option<String> {
    let (name, encoded) = (&finding.name, url_encode(&finding.name));
    Some(match (finding.resource.as_str(), finding.kind.as_str()) {
        (_, "schedules_failed") => format!("/schedules?topic={encoded}&state=failed"),
        (_, "schedules_late" | "pending_schedules") => format!("/schedules?topic={encoded}"),
        (_, "open_transactions") => "/transactions".to_owned(),
        ("queue", "queue_dead_letters" | "waiting_dead_letters") => {
            paths::queue(name, "/dead-letters")
        }
        ("queue", _) => paths::queue(name, ""),
        ("mirror", _) => paths::mirror(name, ""),
        ("topic", "uploads_stalled" | "objects_damaged") => paths::topic(name, "/partitions"),
        ("topic", _) => paths::topic(name, ""),
        ("group", _) => format!("/groups/{encoded}"),
        ("transaction", _) => format!("/transactions/{encoded}"),
        _ => return None,
    })
}

fn capitalize(clause: &str) -> String {
    let mut chars = clause.chars();
    chars.next().map(|it| it.to_ascii_uppercase()).into_iter().chain(chars).collect()
}
