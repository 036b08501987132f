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
use super::text::{count, duration, number, number_if_known, shell_quote, url_encode};
use super::{PageResult, command, field, groups, head, redirect, table};
use crate::service::{ConsumptionState, GroupReport, Lag, PartitionReport};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::positions;

/// Explains a partition's flow state in plain words.
fn explain_flow(flow: ConsumptionState) -> &'static str {
    match flow {
        ConsumptionState::Reading => "events are being delivered",
        ConsumptionState::CaughtUp => "all events have been processed",
        ConsumptionState::NotAssigned => "no member of this group is assigned to it",
        ConsumptionState::MemberAway => {
            "its member is disconnected; another takes over when the session expires"
        }
        ConsumptionState::Moving => "waiting for its previous member to release it",
        ConsumptionState::OutOfCredit => {
            "waiting for the consumer to process the events it has received"
        }
        ConsumptionState::Paused => "the consumer has paused it",
        ConsumptionState::LeaderMissing => "waiting for a leader: too few replicas are reachable",
        ConsumptionState::RetentionPassed => {
            "its next events were deleted before they were processed"
        }
        ConsumptionState::NoCommittedOffset => {
            "the consumer has committed nothing yet; it may be waiting for new events, or be stuck"
        }
    }
}

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let query = request.uri().query().unwrap_or_default();
    let was_reset = Parameters::read(query.as_bytes(), &["done"])?.non_empty("done").is_some();
    let report = web.service.group_report(&caller.principal, &group).await?;
    let main = html! {
        p.crumbs { a href="/groups" { "Consumer groups" } }
        h1 { (group) }
        @if was_reset { p.notice.good role="status" { "The offsets were reset." } }
        (status_summary(&report))
        h2 { "Partitions" }
        (table("Partitions", partitions(&report)))
        h2 { "Members" }
        @if report.members.is_empty() { p.none { "This group has no members." } } @else {
            (table("Members", members(&report.members)))
        }
        @if !web.is_read_only() { (reset_form(&report)) }
    };
    Ok(web.page(&caller, "/groups", &group, main))
}

fn status_summary(report: &GroupReport) -> Markup {
    let mut waits: LiteMap<&str, i64> = LiteMap::new();
    for it in report
        .partitions
        .iter()
        .filter(|it| it.lag != Some(0) && it.flow != ConsumptionState::Reading)
    {
        *waits.entry(explain_flow(it.flow)).or_default() += 1;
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
    let client_ids: HashMap<&str, &str> =
        report.members.iter().map(|it| (it.member_id.as_str(), it.client_id.as_str())).collect();
    let member = |it: &PartitionReport| match client_ids.get(it.member_id.as_str()) {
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
                        th scope="row" { a href={ "/topics/" (url_encode(&it.topic)) } { (it.topic) } }
                        td.number { (it.partition) }
                        td.number { (it.committed_offset.map_or_else(|| "-".to_owned(), number)) }
                        td.number { (number_if_known(it.offsets.as_ref().map(|offsets| offsets.end))) }
                        td.number { (number_if_known(it.lag)) }
                        td { (it.lag_ms.map_or_else(|| "-".to_owned(), duration)) }
                        td { (member(it)) }
                        td { strong { (it.flow) } ": " (explain_flow(it.flow)) }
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
            form method="get" action={ "/groups/" (url_encode(&report.group)) "/reset" } {
                label { "Topic" select name="topic" { @for topic in &topics { option { (topic) } } } }
                (field(
                    "To",
                    html! { input name="to" required value="start" autocomplete="off"; },
                    "start, end, an offset, or a time: @2026-01-31T12:00:00Z, @-15m",
                ))
                button { "Preview the reset" }
            }
            (command(&format!("broker-cli group reset-offsets {} --to start", shell_quote(&report.group))))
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
        let required_field = |name: &str| {
            let value = fields.non_empty(name).map(str::to_owned);
            value.ok_or_else(|| HttpError::invalid(name, "is required"))
        };
        let (topic, to) = (required_field("topic")?, required_field("to")?);
        match positions::parse_position("to", &to, web.service.clock.wall_ms())? {
            Some(position) => Ok(Self { topic, to, position }),
            None => Err(HttpError::invalid("to", "must be start, end, an offset or @TIME")),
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
    let new_offsets = web.service.reset_offsets_anywhere(&caller.principal, dry_run).await?.offsets;
    let before = |partition: u32| {
        let mut all = report.partitions.iter();
        let found = all.find(|it| it.topic == reset.topic && it.partition == partition);
        found.and_then(|it| it.committed_offset)
    };
    let name = shell_quote(&group);
    let main = html! {
        p.crumbs { a href={ "/groups/" (url_encode(&group)) } { (group) } }
        h1 { "Reset " (group) " to " (reset.to) "?" }
        p { "Nothing has changed yet. The reset would have this effect:" }
        (table("Changes", html! {
            table {
                (head(&[Text("Topic"), Number("Partition"), Number("From"), Number("To"), Text("Effect")]))
                tbody {
                    @for it in &new_offsets {
                        @let from = before(it.partition);
                        tr {
                            th scope="row" { (it.topic) }
                            td.number { (it.partition) }
                            td.number { (from.map_or_else(|| "-".to_owned(), number)) }
                            td.number { (number(it.offset)) }
                            td { (describe_effect(from, it.offset)) }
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
                    a.button href={ "/groups/" (url_encode(&group)) } { "Cancel" }
                }
            }
            (command(&format!(
                "broker-cli group reset-offsets {name} --topic {} --to {} --execute",
                shell_quote(&reset.topic),
                shell_quote(&reset.to)
            )))
        }
    };
    Ok(web.page(&caller, "/groups", &format!("Reset {group}"), main))
}

fn describe_effect(from: Option<i64>, to: i64) -> String {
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
    web.check_writable()?;
    let body = web.read_body(request.into_body()).await?;
    let reset = Reset::read(&web, &body.bytes)?;
    web.service.reset_offsets_anywhere(&caller.principal, reset.request(&group, false)).await?;
    Ok(redirect(&format!("/groups/{}?done=moved", url_encode(&group))))
}
