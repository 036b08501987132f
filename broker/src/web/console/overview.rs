//! The overview page: cluster health, as `broker-cli cluster health` reports it, with totals and
//! rates.

use std::sync::Arc;

use axum::extract::State;
use highwater_proto::v1;
use maud::{Markup, html};

use super::text::number;
use super::{PageResult, nodes};
use crate::service::is_internal;
use crate::web::Web;
use crate::web::caller::Caller;

pub(super) async fn show(State(web): State<Arc<Web>>, caller: Caller) -> PageResult {
    let mut health = web.service.health(&caller.principal).await?;
    let (notices, health) = (health.take_advice(), v1::GetHealthResponse::from(health));
    let nodes = nodes::list(&web, &caller)?;
    let alive = nodes.iter().filter(|node| node.alive).count();
    let cluster = web.service.visible_cluster(&caller.principal);
    let topics: Vec<_> = cluster.topics().filter(|topic| !is_internal(&topic.name)).collect();
    let main = html! {
        (status_summary(&health, &notices))
        dl.facts {
            div { dt { "Nodes alive" } dd { (alive) " of " (nodes.len()) } }
            div { dt { "Topics" } dd { a href="/topics" { (number(topics.len())) } } }
            div { dt { "Partitions" } dd { (number(topics.iter().map(|it| it.partitions.len()).sum::<usize>())) } }
        }
        h2 { "This node's throughput in the last hour" }
        (web.rates.show())
        h2 { "Nodes" }
        (nodes::node_table(&web, &nodes))
    };
    Ok(web.page(&caller, "/", "Overview", main))
}

/// How many problems are shown expanded. The rest, such as one per partition of a dead node, are
/// collapsed.
const FIRST_PROBLEMS: usize = 5;
/// The limit on collapsed problems. The CLI shows all of them.
const PROBLEMS_MAX: usize = 200;

fn problems(problems: &[String]) -> Markup {
    let (first, others) = problems.split_at(problems.len().min(FIRST_PROBLEMS));
    html! {
        ul { @for problem in first { li { (problem) } } }
        @if !others.is_empty() {
            details {
                summary { "and " (number(others.len())) " more" }
                ul { @for problem in others.iter().take(PROBLEMS_MAX) { li { (problem) } } }
                @if others.len() > PROBLEMS_MAX { p { code { "broker-cli cluster health" } " shows all." } }
            }
        }
    }
}

fn status_summary(health: &v1::GetHealthResponse, notices: &[String]) -> Markup {
    html! {
        section.verdict .good[health.healthy] .bad[!health.healthy] {
            @if health.healthy { h1 { "The cluster is healthy" } } @else {
                h1 { "The cluster is unhealthy" }
                (problems(&health.problems))
            }
            @if !health.in_progress.is_empty() {
                p { "In progress:" }
                ul { @for line in &health.in_progress { li { (line) } } }
            }
            @if !notices.is_empty() {
                p { "Notices:" }
                ul { @for line in notices { li { (line) } } }
            }
        }
    }
}
