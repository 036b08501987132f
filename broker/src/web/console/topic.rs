//! The page of a topic: its events, consumer groups, partitions and configuration.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use highwater_proto::v1;
use maud::{Markup, html};

use super::Column::{Number, Text};
use super::text::{UNKNOWN, number_if_known, size};
use super::topics::TopicTotals;
use super::{PageResult, browse, groups, head, retention, table};
use crate::service::{is_internal, offset_range, topic_config};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};

/// The page's sections: anchor and heading.
const CONTENTS: [(&str, &str); 4] = [
    ("events", "Events"),
    ("readers", "Consumer groups"),
    ("partitions", "Partitions"),
    ("configuration", "Configuration"),
];

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let view = web.service.topic_for(&caller.principal, &topic)?;
    let described = web.service.get_topic(&caller.principal, &topic).await?;
    let query = request.uri().query().unwrap_or_default();
    let (groups_markup, events) = futures::join!(
        groups::of_topic(&web, &caller, &topic),
        browse::show(&web, &caller, &described, query)
    );
    let main = html! {
        p.crumbs { a href="/topics" { "Topics" } }
        h1 { (topic) }
        (facts(&described))
        nav.contents aria-label="On this page" {
            @for (id, name) in CONTENTS { a href={ "#" (id) } { (name) } }
        }
        section id="events" { h2 { "Events" } (events?) }
        section id="readers" { h2 { "Consumer groups" } (groups_markup?) }
        section id="partitions" { h2 { "Partitions" } (table("Partitions", partitions(&described.partitions))) }
        section id="configuration" {
            h2 { "Configuration" }
            @if described.config.is_empty() {
                p.notice { "A deny rule for DESCRIBE_CONFIGS hides this topic's configuration from you." }
            } @else {
                (table("Configuration", configuration(&view.config, &described.config)))
                @if !web.is_read_only() && !is_internal(&topic) { (retention::form(&topic, &view.config)) }
            }
        }
    };
    Ok(web.page(&caller, "/topics", &topic, main))
}

fn facts(topic: &v1::Topic) -> Markup {
    let mut sum = TopicTotals::default();
    topic.partitions.iter().for_each(|partition| sum.add(partition));
    html! {
        dl.facts {
            div { dt { "Events" } dd { (sum.events()) } }
            div { dt { "Size" } dd { (sum.size()) } }
            div { dt { "Partitions" } dd { (topic.partitions.len()) } }
            div { dt { "Replicas" } dd { (topic.replication_factor) } }
        }
    }
}

fn partitions(partitions: &[v1::Partition]) -> Markup {
    let list = |nodes: &[u64]| nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    let state = |partition: &v1::Partition| match partition.state() {
        v1::PartitionState::Healthy => "healthy",
        v1::PartitionState::UnderReplicated => "under-replicated",
        v1::PartitionState::Leaderless => "no leader",
        v1::PartitionState::Quarantined => "a replica is quarantined",
        v1::PartitionState::Unspecified => "leader not responding",
    };
    html! {
        table {
            (head(&[
                Text("Partition"), Text("State"), Text("Leader"), Text("Replicas"), Text("In sync"),
                Number("First offset"), Number("Next offset"), Number("Size"),
            ]))
            tbody {
                @for it in partitions {
                    @let offsets = offset_range(it);
                    tr {
                        th scope="row" { (it.partition) }
                        td .bad[it.state() != v1::PartitionState::Healthy] { (state(it)) }
                        td { @if it.leader == 0 { "-" } @else { "node " (it.leader) } }
                        td { (list(&it.replicas)) }
                        td { (list(&it.in_sync)) }
                        td.number { (number_if_known(offsets.as_ref().map(|offsets| offsets.start))) }
                        td.number { (number_if_known(offsets.as_ref().map(|offsets| offsets.end))) }
                        td.number { @if offsets.is_some() { (size(it.size_bytes)) } @else { (UNKNOWN) } }
                    }
                }
            }
        }
    }
}

fn configuration(set: &BTreeMap<String, String>, all: &BTreeMap<String, String>) -> Markup {
    html! {
        table {
            (head(&[Text("Setting"), Text("Value"), Text("Meaning")]))
            tbody {
                @for key in topic_config::TOPIC_KEYS {
                    tr {
                        th scope="row" { code { (key.name) } }
                        td {
                            (all.get(key.name).map_or(key.default_value, String::as_str))
                            @if !set.contains_key(key.name) { " " span.none { "(default)" } }
                        }
                        td { (key.description) }
                    }
                }
            }
        }
    }
}
