//! The first page: the cluster's health, what needs attention, and the throughput.

use std::sync::Arc;

use axum::extract::State;
use maud::{Html, html};

use super::node_tables::{self, Member};
use super::{clients, findings, health, nodes};
use crate::service::{GroupStatistics, Progress, Statistics, TopicOrder, is_internal};
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::Column::{Number, Text};
use crate::web::console::groups::progress;
use crate::web::console::ui::rates;
use crate::web::console::ui::rates::rate;
use crate::web::console::ui::text::{number, partial_sum, size, url_encode};
use crate::web::console::{PageResult, groups, head, table};

/// The rows of each of the page's rankings.
const ROWS_MAX: usize = 5;
/// The nodes that the page lists, beginning with those that are not simply alive.
const NODES_MAX: usize = 12;

pub(in crate::web) async fn show(State(web): State<Arc<Web>>, caller: Caller) -> PageResult {
    let (attention, statistics) = futures::join!(
        web.service.inspection().attention(&caller.principal),
        web.service.monitoring().statistics(&caller.principal)
    );
    let attention = attention?;
    let health = attention.health.as_ref();
    let mut nodes = match health {
        Some(_) => Some(node_tables::members(&web, &caller).await?),
        None => None,
    };
    if let Some(nodes) = nodes.as_mut().filter(|nodes| nodes.len() > NODES_MAX) {
        nodes.sort_by_key(|member| member.exceptions().next().is_none());
    }
    let main = html! {
        div id="health" data-refresh {
            @if let Some(health) = health { (health::summary(health, &attention.report)) } @else { h1 { "Overview" } }
        }
        section.panel id="attention" data-refresh { (findings::overview(&attention.report)) }
        div id="totals" data-refresh { (totals(&statistics, nodes.as_deref())) }
        div id="throughput" data-refresh hidden[statistics.throughput.is_none()] {
            @if let Some(throughput) = &statistics.throughput {
                @if !statistics.silent_nodes.is_empty() {
                    p.none { "Without " (nodes::names(&statistics.silent_nodes)) ", whose traffic is unknown." }
                }
                (rates::chart(throughput))
            }
        }
        div.panels {
            section.panel id="worst-lag" data-refresh { (worst_lag(&statistics)) }
            section.panel id="busiest-topics" data-refresh { (busiest_topics(&statistics)) }
        }
        @if let Some(nodes) = &nodes {
            section.panel id="nodes" data-refresh {
                h2 { "Nodes" }
                a.more href="/nodes" { "Details" }
                (node_tables::load(&web, &nodes[..nodes.len().min(NODES_MAX)], &statistics))
                @if nodes.len() > NODES_MAX { p.none { "and " (number(nodes.len() - NODES_MAX)) " more" } }
            }
        }
    };
    Ok(web.page(&caller, "/", "Overview", main))
}

fn totals(statistics: &Statistics, nodes: Option<&[Member]>) -> Html {
    let totals = &statistics.totals;
    let groups = statistics.groups.len();
    let missing_coordinators = usize::from(statistics.missing_groups.is_some());
    html! {
        dl.facts.totals {
            div { dt { "Published" } dd { (rate(totals.published)) } }
            div { dt { "Consumed" } dd { (rate(totals.consumed)) } }
            div {
                dt { "Stored" }
                dd { (partial_sum(totals.size_bytes.known, totals.size_bytes.unknown_partitions, size)) }
            }
            div { dt { "Topics" } dd { a href="/topics" { (number(totals.topics)) } } }
            div { dt { "Partitions" } dd { (number(totals.partitions)) } }
            div { dt { "Groups" } dd { a href="/groups" { (partial_sum(groups, missing_coordinators, number)) } } }
            div { dt { "Clients" } dd { a href="/clients" { (clients::total(statistics)) } } }
            @if let Some(nodes) = nodes {
                @let alive = nodes.iter().filter(|member| member.node.alive).count();
                div { dt { "Nodes alive" } dd { a href="/nodes" { (alive) " of " (nodes.len()) } } }
            }
        }
    }
}

fn worst_lag(statistics: &Statistics) -> Html {
    let is_listed =
        |it: &&GroupStatistics| !it.tracks_dead_letters() && it.progress() != Progress::CaughtUp;
    let worst: Vec<_> = statistics.groups_by_lag().take(ROWS_MAX).filter(is_listed).collect();
    let rows = html! {
        table.stack {
            (head(&[Text("Group"), Number("Events behind"), Text("Progress")]))
            tbody {
                @for group in &worst {
                    tr {
                        th scope="row" { a href=(groups::list::path(&group.name)) { (group.name) } }
                        td.number data-label="Events behind" { (groups::list::events_behind(group.backlog())) }
                        td data-label="Progress" { (progress::label(group.progress())) }
                    }
                }
            }
        }
    };
    html! {
        h2 { "Worst lag" }
        a.more href="/groups?sort=lag" { "All groups" }
        @if !worst.is_empty() {
            (table("Worst lag", rows))
        } @else if statistics.missing_groups.is_none() {
            p.none {
                @if statistics.groups.is_empty() { "No consumer group is visible to you." }
                @else { "Every consumer group has caught up." }
            }
        }
        (groups::list::missing_notice(statistics))
    }
}

fn busiest_topics(statistics: &Statistics) -> Html {
    let topics =
        statistics.topics_by(TopicOrder::Busiest).filter(|it| !is_internal(&it.topic.name));
    let rows = html! {
        table.stack {
            (head(&[Text("Topic"), Number("Published"), Number("Consumed"), Number("Size")]))
            tbody {
                @for it in topics.take(ROWS_MAX) {
                    tr {
                        th scope="row" { a href={ "/topics/" (url_encode(&it.topic.name)) } { (it.topic.name) } }
                        td.number data-label="Published" { (rate(it.published)) }
                        td.number data-label="Consumed" { (rate(it.consumed)) }
                        td.number data-label="Size" {
                            (partial_sum(it.size_bytes.known, it.size_bytes.unknown_partitions, size))
                        }
                    }
                }
            }
        }
    };
    html! {
        h2 { "Busiest topics" }
        a.more href="/topics" { "All topics" }
        @if statistics.totals.topics > 0 { (table("Busiest topics", rows)) } @else {
            p.none { "No topic is visible to you." }
        }
    }
}
