//! The first page: whether all is well, and what to do if not.
//!
//! Owns: that page. Never: judges health; the words are those of `broker-cli cluster health`.

use std::sync::Arc;

use axum::extract::State;
use highwater_proto::v1;
use maud::{Markup, html};

use super::text::number;
use super::{Shown, nodes};
use crate::access::{Resource, Right};
use crate::service::is_internal;
use crate::web::Web;
use crate::web::caller::Caller;

pub(super) async fn show(State(web): State<Arc<Web>>, caller: Caller) -> Shown {
    caller.may(Right::See, Resource::Cluster)?;
    let health = v1::GetHealthResponse::from(web.service.health().await);
    let view = web.service.node.shared_view();
    let alive = view.nodes.keys().filter(|node| web.service.node.is_alive(**node)).count();
    let topics = || view.topics.values().filter(|topic| !is_internal(&topic.name));
    let main = html! {
        (verdict(&health))
        dl.facts {
            div { dt { "Nodes alive" } dd { (alive) " of " (view.nodes.len()) } }
            div { dt { "Topics" } dd { a href="/topics" { (number(topics().count())) } } }
            div { dt { "Partitions" } dd { (number(topics().map(|it| it.partitions.len()).sum::<usize>())) } }
        }
        h2 { "Through this node in the last hour" }
        (web.rates.show())
        h2 { "Nodes" }
        (nodes::nodes(&web, &view))
    };
    Ok(web.page("/", "Overview", main))
}

/// Problems that are read at once. What a dead node does to each of its partitions is behind them.
const FIRST_PROBLEMS: usize = 5;
/// Problems on the page at the most; the command line has them all.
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

fn verdict(health: &v1::GetHealthResponse) -> Markup {
    html! {
        section.verdict .good[health.healthy] .bad[!health.healthy] {
            @if health.healthy { h1 { "The cluster is healthy" } } @else {
                h1 { "The cluster is unhealthy" }
                (problems(&health.problems))
            }
            @if !health.in_progress.is_empty() {
                p { "On its way:" }
                ul { @for line in &health.in_progress { li { (line) } } }
            }
        }
    }
}
