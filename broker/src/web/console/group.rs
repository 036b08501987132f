//! A consumer group's page: shows its lag and why it lags, and previews and applies offset resets.
//!
//! The coordinator rejects a reset while the group has members.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_proto::v1;
use litemap::LiteMap;
use maud::{Markup, html};

use super::Column::{Number, Text};
use super::text::{count, duration, escaped, number, number_if_known, word};
use super::{PageResult, command, field, groups, head, redirect, table};
use crate::service::{Flow, GroupReport, Lag, PartitionReport};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::positions::{self, StartPosition};

/// Explains a partition's flow state in plain words.
fn explained(flow: Flow) -> &'static str {
    match flow {
        Flow::Reading => "events are being delivered",
        Flow::CaughtUp => "all events have been processed",
        Flow::NotAssigned => "no member of this group is assigned to it",
        Flow::MemberAway => {
            "its member is disconnected; another takes over when the session expires"
        }
        Flow::Moving => "waiting for its previous member to release it",
        Flow::OutOfCredit => "waiting for the consumer to process the events it has received",
        Flow::Paused => "the consumer has paused it",
        Flow::LeaderMissing => "waiting for a leader: too few replicas are reachable",
        Flow::RetentionPassed => "its next events were deleted before they were processed",
    }
}

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let query = request.uri().query().unwrap_or_default();
    let is_moved = Parameters::read(query.as_bytes(), &["done"])?.non_empty("done").is_some();
    let report = web.service.group_report(&caller.principal, &group).await?;
    let main = html! {
        p.crumbs { a href="/groups" { "Consumer groups" } }
        h1 { (group) }
        @if is_moved { p.notice.good role="status" { "The offsets were reset." } }
        (verdict(&report))
        h2 { "Partitions" }
        (table("Partitions", partitions(&report)))
        h2 { "Members" }
        @if report.members.is_empty() { p.none { "This group has no members." } } @else {
            (table("Members", members(&report.members)))
        }
        @if !web.is_read_only() { (reset_form(&report)) }
    };
    Ok(web.page("/groups", &group, main))
}

fn verdict(report: &GroupReport) -> Markup {
    let mut waits: LiteMap<&str, i64> = LiteMap::new();
    for it in report.partitions.iter().filter(|it| it.lag != Some(0) && it.flow != Flow::Reading) {
        *waits.entry(explained(it.flow)).or_default() += 1;
    }
    let Lag { known, unknown_partitions } = report.lag();
    let is_caught_up = known == 0 && unknown_partitions == 0;
    html! {
        section.verdict .good[is_caught_up] .busy[!is_caught_up] {
            @match known {
                0 if is_caught_up => p { "All events have been processed." },
                0 => p { "The lag is unknown." },
                lag => p {
                    @if unknown_partitions > 0 { "At least " }
                    strong { (count(lag, "event")) } " behind"
                    @if let Some(age) = report.lag_ms() { "; the oldest was published " strong { (duration(age)) } " ago" }
                    "."
                },
            }
            @if !waits.is_empty() {
                ul { @for (why, partitions) in &waits { li { (count(*partitions, "partition")) ": " (why) } } }
            }
            p { "State: " (groups::state(report.state)) ". Coordinated by node " (report.coordinator) "." }
        }
    }
}

fn partitions(report: &GroupReport) -> Markup {
    let named: HashMap<&str, &str> =
        report.members.iter().map(|it| (it.member_id.as_str(), it.client_id.as_str())).collect();
    let member = |it: &PartitionReport| match named.get(it.member_id.as_str()) {
        Some(name) if !name.is_empty() => (*name).to_owned(),
        _ if it.member_id.is_empty() => "-".to_owned(),
        _ => it.member_id.clone(),
    };
    html! {
        table {
            (head(&[
                Text("Topic"), Number("Partition"), Number("Committed offset"), Number("Next offset"),
                Number("Events behind"), Text("Time behind"), Text("Member"), Text("Status"),
            ]))
            tbody {
                @for it in &report.partitions {
                    tr {
                        th scope="row" { a href={ "/topics/" (escaped(&it.topic)) } { (it.topic) } }
                        td.number { (it.partition) }
                        td.number { (it.committed_offset.map_or_else(|| "-".to_owned(), number)) }
                        td.number { (number_if_known(it.offsets.as_ref().map(|offsets| offsets.end))) }
                        td.number { (number_if_known(it.lag)) }
                        td { (it.lag_ms.map_or_else(|| "-".to_owned(), duration)) }
                        td { (member(it)) }
                        td { strong { (it.flow) } ": " (explained(it.flow)) }
                    }
                }
            }
        }
    }
}

fn members(members: &[v1::GroupMember]) -> Markup {
    html! {
        table {
            (head(&[
                Text("Client"), Text("Connected"), Number("Partitions"), Text("Topics"), Text("Member id"),
            ]))
            tbody {
                @for it in members {
                    tr {
                        th scope="row" { (it.client_id) }
                        td { @if it.is_connected { "yes" } @else { "no" } }
                        td.number { (it.partitions) }
                        td { (it.topics.join(", ")) }
                        td { code { (it.member_id) } }
                    }
                }
            }
        }
    }
}

fn reset_form(report: &GroupReport) -> Markup {
    let topics: BTreeSet<&str> = report.partitions.iter().map(|it| it.topic.as_str()).collect();
    html! {
        section {
            h2 { "Reset offsets" }
            p { "Make the group reprocess or skip events. You will see a preview first." }
            form method="get" action={ "/groups/" (escaped(&report.group)) "/reset" } {
                label { "Topic" select name="topic" { @for topic in &topics { option { (topic) } } } }
                (field(
                    "To",
                    html! { input name="to" required value="start" autocomplete="off"; },
                    "start, end, an offset, or a time: @2026-01-31T12:00:00Z, @-15m",
                ))
                button { "Preview the reset" }
            }
            (command(&format!("broker-cli group reset-offsets {} --to start", word(&report.group))))
        }
    }
}

/// The parameters of an offset reset, from a query or a form.
struct Reset {
    topic: String,
    to: String,
    position: v1::Position,
}

impl Reset {
    fn read(web: &Web, text: &[u8]) -> Result<Self, HttpError> {
        let fields = Parameters::read(text, &["topic", "to"])?;
        let needed = |name: &str| {
            let value = fields.non_empty(name).map(str::to_owned);
            value.ok_or_else(|| HttpError::invalid(name, "is required"))
        };
        let (topic, to) = (needed("topic")?, needed("to")?);
        match positions::place(&topic, &to, web.service.clock.wall_ms())? {
            StartPosition::At(position) => Ok(Self { topic, to, position }),
            StartPosition::Cursor(_) => {
                Err(HttpError::invalid("to", "must be start, end, an offset or @TIME"))
            }
        }
    }

    fn request(&self, group: &str, dry_run: bool) -> v1::ResetOffsetsRequest {
        let (group, topic) = (group.to_owned(), self.topic.clone());
        v1::ResetOffsetsRequest {
            group,
            topic,
            to: Some(self.position),
            dry_run,
            partitions: Vec::new(),
        }
    }
}

pub(super) async fn preview(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let report = web.service.group_report(&caller.principal, &group).await?;
    let reset = Reset::read(&web, request.uri().query().unwrap_or_default().as_bytes())?;
    let dry_run = reset.request(&group, true);
    let moved = web.service.reset_offsets_anywhere(&caller.principal, dry_run).await?.offsets;
    let before = |partition: u32| {
        let mut all = report.partitions.iter();
        let found = all.find(|it| it.topic == reset.topic && it.partition == partition);
        found.and_then(|it| it.committed_offset)
    };
    let name = word(&group);
    let main = html! {
        p.crumbs { a href={ "/groups/" (escaped(&group)) } { (group) } }
        h1 { "Reset " (group) " to " (reset.to) "?" }
        p { "Nothing has changed yet. The reset would have this effect:" }
        (table("Changes", html! {
            table {
                (head(&[Text("Topic"), Number("Partition"), Number("From"), Number("To"), Text("Effect")]))
                tbody {
                    @for it in &moved {
                        @let from = before(it.partition);
                        tr {
                            th scope="row" { (it.topic) }
                            td.number { (it.partition) }
                            td.number { (from.map_or_else(|| "-".to_owned(), number)) }
                            td.number { (number(it.offset)) }
                            td { (consequence(from, it.offset)) }
                        }
                    }
                }
            }
        }))
        @if !web.is_read_only() {
            form method="post" {
                input type="hidden" name="topic" value=(reset.topic);
                input type="hidden" name="to" value=(reset.to);
                div.actions {
                    button { "Reset offsets" }
                    a.button href={ "/groups/" (escaped(&group)) } { "Cancel" }
                }
            }
            (command(&format!(
                "broker-cli group reset-offsets {name} --topic {} --to {} --execute",
                word(&reset.topic),
                word(&reset.to)
            )))
        }
    };
    Ok(web.page("/groups", &format!("Reset {group}"), main))
}

fn consequence(from: Option<i64>, to: i64) -> String {
    match from.map(|from| to - from) {
        Some(0) => "nothing changes".to_owned(),
        Some(ahead) if ahead > 0 => format!("{} skipped", count(ahead, "event")),
        Some(back) => format!("{} reprocessed", count(-back, "event")),
        None => "starts at this offset".to_owned(),
    }
}

pub(super) async fn reset(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.may_change()?;
    let body = web.read(request.into_body()).await?;
    let reset = Reset::read(&web, &body.bytes)?;
    web.service.reset_offsets_anywhere(&caller.principal, reset.request(&group, false)).await?;
    Ok(redirect(&format!("/groups/{}?done=moved", escaped(&group))))
}
