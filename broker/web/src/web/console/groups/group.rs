//! A consumer group's page: whether it is catching up, its lag in each partition, and its members.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::extract::{Request, State};
use highwater_wire::v1;
use maud::{Html, html};

use super::{group_changes, list, progress};
use crate::service::{
    Backlog, ConsumptionState, GroupReport, GroupStatistics, HISTORY_INTERVAL, History, Lag,
    Measure, PartitionReport, Progress, Rate, Subject, dead_letter_topic_of,
};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::{Number, Text};
use crate::web::console::events::held_back;
use crate::web::console::ui::chart::{Chart, Series};
use crate::web::console::ui::paths;
use crate::web::console::ui::rates::{per_second, rate};
use crate::web::console::ui::text::{
    count, duration, number, number_if_known, rounded, url_encode,
};
use crate::web::console::{PageResult, head, table};
use crate::web::parameters::Parameters;

/// Explains a partition's flow state in plain words.
fn explain_flow(flow: ConsumptionState) -> &'static str {
    match flow {
        ConsumptionState::Reading => "its member has events to process",
        ConsumptionState::Stuck => "the consumer does not commit",
        ConsumptionState::CaughtUp => "all events have been processed",
        ConsumptionState::HeldBack => "waiting for an open transaction to end",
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

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let query = request.uri().query().unwrap_or_default();
    let was_reset = Parameters::read(query.as_bytes(), &["done"])?.non_empty("done").is_some();
    let (report, statistics, history) = futures::join!(
        web.service.groups().report(&caller.principal, &group),
        web.service.monitoring().statistics(&caller.principal),
        web.service.monitoring().history(&caller.principal, Subject::Group(&group))
    );
    let (report, history) = (report?, history?);
    let backlog = backlog(&report, statistics.group(&group));
    let main = html! {
        p.crumbs { a href="/groups" { "Consumer groups" } }
        h1 { (group) }
        @if was_reset { p.notice.good role="status" { "The offsets were reset." } }
        div id="progress" data-refresh {
            @if let Some(topic) = dead_letter_topic_of(&group) {
                p.notice { "This group has no consumers. It records which dead letters of " a href=(paths::topic(topic, "")) { (topic) } " were redriven." }
            } @else {
                (status_summary(&report, &backlog))
            }
            dl.facts {
                div { dt { "Consumed" } dd { (rate(backlog.consumed)) } }
                div { dt { "Published" } dd { (rate(backlog.published)) } }
                div { dt { "Members" } dd { (number(report.members.len())) } }
                div { dt { "State" } dd { (list::state(report.state)) } }
                div { dt { "Coordinator" } dd { "node " (report.coordinator) } }
            }
        }
        div id="charts" data-refresh { (charts(&history, &backlog)) }
        section id="partitions" data-refresh {
            h2 { "Partitions" }
            (table("Partitions", partitions(&report)))
        }
        section id="members" data-refresh {
            h2 { "Members" }
            @if report.members.is_empty() { p.none { "This group has no members." } } @else {
                (table("Members", members(&report.members)))
            }
        }
        (group_changes::sections(&web, &caller, &report))
    };
    Ok(web.page(&caller, "/groups", &group, main))
}

/// Combines the group's current lag with its recent rates.
fn backlog(report: &GroupReport, statistics: Option<&GroupStatistics>) -> Backlog {
    let recent = statistics.map(GroupStatistics::backlog);
    Backlog {
        lag: report.lag(),
        is_partial: report.has_hidden_topics,
        lag_ms: report.lag_ms(),
        stuck_since_ms: report.partitions.iter().filter_map(|it| it.stuck_since_ms).min(),
        held_back: report.held_back(),
        held_since_ms: report.partitions.iter().filter_map(PartitionReport::held_since_ms).min(),
        published: recent.map_or(Rate::of(None), |it| it.published),
        consumed: recent.map_or(Rate::of(None), |it| it.consumed),
    }
}

fn charts(history: &History, backlog: &Backlog) -> Html {
    // The newest sample may be older than the figures above the chart, and would contradict them.
    let ending_at = |measure, current: Option<f64>| {
        let mut values = history.series(measure);
        if let Some(newest) = values.last_mut() {
            *newest = current;
        }
        values
    };
    let Lag { known, unknown_partitions } = backlog.lag;
    let current = (known > 0 || unknown_partitions == 0).then_some(known as f64);
    let mut lags = vec![Series::new("Events behind", ending_at(Measure::Lag, current))];
    let held_back = ending_at(Measure::HeldBack, Some(backlog.held_back as f64));
    if held_back.iter().flatten().any(|events| *events > 0.0) {
        lags.push(Series::new("Held back", held_back));
    }
    let rates = vec![Series::new("Consumed", history.series(Measure::Consumed))];
    html! {
        div.panels {
            (Chart { title: "Lag", interval: HISTORY_INTERVAL, format: rounded, series: lags })
            (Chart { title: "Rate", interval: HISTORY_INTERVAL, format: per_second, series: rates })
        }
        @if let Some(caveat) = &history.caveat { p.none { (caveat) } }
    }
}

fn status_summary(report: &GroupReport, backlog: &Backlog) -> Html {
    let mut waits: BTreeMap<&str, i64> = BTreeMap::new();
    for it in &report.partitions {
        let is_waiting = it.lag != Some(0) || it.flow == ConsumptionState::HeldBack;
        if is_waiting && it.flow != ConsumptionState::Reading {
            *waits.entry(explain_flow(it.flow)).or_default() += 1;
        }
    }

    let progress = backlog.progress(!report.members.is_empty());
    let blocking = report.partitions.iter().filter_map(|it| it.held_by.as_ref());
    let blocking = blocking.min_by_key(|it| it.started_at_ms);
    // The usual advice would blame the consumers.
    let waits_for_offsets = report
        .partitions
        .iter()
        .any(|it| it.flow == ConsumptionState::HeldBack && it.pending.is_some());
    let unknown = report.partitions.iter().filter(|it| it.lag.is_none());
    let without_offset: i64 =
        unknown.filter_map(|it| it.offsets.as_ref()).map(|it| it.end - it.start).sum();
    let Lag { known, unknown_partitions } = backlog.lag;
    html! {
        section class={ "verdict " (progress::tone(progress)) } {
            @if progress != Progress::Unknown { p.progress { (progress::label(progress)) } }
            p {
                @match known {
                    0 if unknown_partitions == 0 && blocking.is_some() => "All events before the open transactions have been processed.",
                    0 if unknown_partitions == 0 => "All events have been processed.",
                    0 => "The lag is unknown.",
                    lag => {
                        @if unknown_partitions > 0 { "At least " }
                        strong { (count(lag, "event")) } " behind"
                        @if let Some(age) = backlog.lag_ms { "; the oldest was published " strong { (duration(age)) } " ago" }
                        "."
                    }
                }
            }
            @if without_offset > 0 {
                p { "Partitions without a committed offset hold up to " strong { (count(without_offset, "event")) } "." }
            }
            @if let Some(blocking) = blocking {
                p { "Held back: up to " strong { (count(backlog.held_back.cast_signed(), "event")) } ". " (held_back::explanation(blocking)) }
            }
            @if let Some(advice) = progress::advice(progress).filter(|_| !waits_for_offsets) { p { (advice) } }
            @if !waits.is_empty() {
                ul { @for (why, partitions) in &waits { li { (count(*partitions, "partition")) ": " (why) } } }
            }
        }
    }
}

fn partitions(report: &GroupReport) -> Html {
    let client_ids: HashMap<&str, &str> =
        report.members.iter().map(|it| (it.member_id.as_str(), it.client_id.as_str())).collect();
    let member = |it: &PartitionReport| match client_ids.get(it.member_id.as_str()) {
        Some(name) if !name.is_empty() => (*name).to_owned(),
        _ if it.member_id.is_empty() => "-".to_owned(),
        _ => it.member_id.clone(),
    };
    html! {
        table.stack {
            (head(&[
                Text("Topic"), Number("Partition"), Number("Committed offset"), Number("Next offset"),
                Number("Events behind"), Number("Time behind"), Text("Member"), Text("Status"),
            ]))
            tbody {
                @for it in &report.partitions {
                    tr {
                        th scope="row" { a href={ "/topics/" (url_encode(&it.topic)) } { (it.topic) } }
                        td.number data-label="Partition" { (it.partition) }
                        td.number data-label="Committed" { (it.committed_offset.map_or_else(|| "-".to_owned(), number)) }
                        td.number data-label="Next offset" { (number_if_known(it.offsets.as_ref().map(|offsets| offsets.end))) }
                        td.number data-label="Events behind" { (number_if_known(it.lag)) (list::held_back(it.held_back())) }
                        td.number data-label="Time behind" { (list::time_lag(it.lag, it.lag_ms)) }
                        td data-label="Member" { (member(it)) }
                        td data-label="Status" {
                            strong .stuck[it.stuck_since_ms.is_some() && !it.member_id.is_empty()] { (it.flow) }
                            ": " (explain_flow(it.flow))
                            @if let Some(pending) = &it.pending {
                                ". " (held_back::offset_explanation(pending))
                            } @else if let Some(blocking) = &it.held_by {
                                ". " (held_back::explanation(blocking))
                            }
                        }
                    }
                }
            }
        }
    }
}

fn members(members: &[v1::GroupMember]) -> Html {
    html! {
        table.stack {
            (head(&[
                Text("Client"), Text("Connected"), Number("Partitions"), Text("Topics"), Text("Member ID"),
            ]))
            tbody {
                @for it in members {
                    tr {
                        th scope="row" { (it.client_id) }
                        td data-label="Connected" { @if it.is_connected { "yes" } @else { "no" } }
                        td.number data-label="Partitions" { (it.partitions) }
                        td data-label="Topics" { (it.topics.join(", ")) }
                        td data-label="Member ID" { code { (it.member_id) } }
                    }
                }
            }
        }
    }
}
