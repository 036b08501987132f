//! Lists of consumer groups with their lag and progress: all of them, and those of one topic.

use std::sync::Arc;

use axum::extract::{Request, State};
use highwater_wire::v1;
use maud::{Html, html};

use super::progress;
use crate::service::{Backlog, GroupStatistics, Lag, Statistics};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::form::Form;
use crate::web::console::ui::rates::rate;
use crate::web::console::ui::text::{UNKNOWN, count, duration, number, partial_sum, url_encode};
use crate::web::console::{PageResult, head, pages, select_page, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

const GROUPS_PER_PAGE: usize = 25;
/// The most groups that a topic's page lists.
const READERS_MAX: usize = 100;

const ORDERS: [(&str, &str); 2] = [("name", "Name"), ("lag", "Worst lag")];

/// Returns the state's name as `broker-cli group list` prints it.
pub(in crate::web) fn state(state: v1::GroupState) -> &'static str {
    match state {
        v1::GroupState::Empty => "empty",
        v1::GroupState::Rebalancing => "rebalancing",
        v1::GroupState::Stable => "stable",
        v1::GroupState::Unspecified => "unknown",
    }
}

pub(in crate::web) fn path(group: &str) -> String {
    format!("/groups/{}", url_encode(group))
}

/// The lag of several partitions, marked if it is incomplete.
pub(in crate::web) fn lag(lag: Lag) -> String {
    partial_sum(lag.known, lag.unknown_partitions, number)
}

/// The lag, followed by the events that open transactions hide.
pub(in crate::web) fn events_behind(backlog: Backlog) -> Html {
    html! { (lag(backlog.lag)) (held_back(backlog.held_back)) }
}

pub(super) fn held_back(events: u64) -> Html {
    html! { @if events > 0 { " " span.detail { "+ " (number(events)) " held back" } } }
}

/// The age of the oldest uncommitted event, or a dash if there is no such event.
pub(in crate::web) fn time_lag(lag: Option<i64>, lag_ms: Option<i64>) -> String {
    match (lag, lag_ms) {
        (_, Some(lag_ms)) => duration(lag_ms),
        (Some(0), None) => "-".to_owned(),
        (_, None) => UNKNOWN.to_owned(),
    }
}

/// Warns that a list of groups is incomplete, if it is.
pub(in crate::web) fn missing_notice(statistics: &Statistics) -> Html {
    html! {
        @if let Some(why) = &statistics.missing_groups {
            p.notice.busy { "Some groups may be missing: " (why) }
        }
    }
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let parameters = Parameters::read(query(request.uri()), &["q", "sort", "page", "done"])?;
    let name_filter = parameters.non_empty("q").unwrap_or_default().to_lowercase();
    let sort = parameters.non_empty("sort").unwrap_or("name");
    let statistics = web.service.monitoring().statistics(&caller.principal).await;
    let mut found: Vec<&GroupStatistics> = match sort {
        "name" => statistics.groups.iter().collect(),
        "lag" => statistics.groups_by_lag().collect(),
        _ => return Err(HttpError::invalid("sort", "must be name or lag")),
    };
    if !name_filter.is_empty() {
        found.retain(|group| group.name.to_lowercase().contains(&name_filter));
    }
    let (page, page_count) = select_page(&parameters, found.len(), GROUPS_PER_PAGE)?;
    let shown = found.iter().skip((page - 1) * GROUPS_PER_PAGE).take(GROUPS_PER_PAGE);
    let is_complete = statistics.missing_groups.is_none();
    let link =
        |page: usize| format!("/groups?q={}&sort={sort}&page={page}", url_encode(&name_filter));
    let form = Form::submitted(&parameters, None);
    let rows = html! {
        table.stack {
            (head(&[
                Text("Group"), Text("State"), Number("Members"), Number("Events behind"),
                Number("Time behind"), Number("Consumed"), Text("Progress"),
            ]))
            tbody {
                @for group in shown {
                    tr {
                        th scope="row" { a href=(path(&group.name)) { (group.name) } }
                        td data-label="State" { (state(group.state)) }
                        (cells(group, group.backlog()))
                    }
                }
                @if found.is_empty() && is_complete {
                    tr { td colspan="7" { "No groups found. A group is created when its first consumer joins." } }
                }
            }
        }
    };
    let main = html! {
        h1 { "Consumer groups" }
        p.none { "Kafka's share groups are listed as " a href="/queues" { "queues" } "." }
        @if parameters.non_empty("done").is_some() {
            p.notice.good role="status" { "The group was deleted." }
        }
        form.filter method="get" action="/groups" role="search" {
            (form.text("q", "Name contains").search())
            (form.select("sort", "Sort by", &ORDERS))
            button { "Search" }
        }
        div id="groups" data-refresh {
            (missing_notice(&statistics))
            @if !found.is_empty() || is_complete {
                p {
                    @if !is_complete { "At least " }
                    (count(i64::try_from(found.len()).unwrap_or(i64::MAX), "group"))
                }
            }
            (table("Consumer groups", rows))
            (pages(page, page_count, link))
        }
    };
    Ok(web.page(&caller, "/groups", "Consumer groups", main))
}

/// Renders the groups that read a topic.
pub(in crate::web) async fn of_topic(
    web: &Web,
    caller: &Caller,
    topic: &str,
) -> Result<Html, HttpError> {
    web.service.partitions().topic_for(&caller.principal, topic)?;
    let statistics = web.service.monitoring().statistics(&caller.principal).await;
    let all = statistics.readers(topic).count();
    let rows = html! {
        table.stack {
            (head(&[
                Text("Group"), Number("Members"), Number("Events behind"), Number("Time behind"),
                Number("Consumed"), Text("Progress"),
            ]))
            tbody {
                @for (group, backlog) in statistics.readers(topic).take(READERS_MAX) {
                    tr {
                        th scope="row" { a href=(path(&group.name)) { (group.name) } }
                        (cells(group, backlog))
                    }
                }
            }
        }
    };
    Ok(html! {
        @if all > 0 {
            (table("Readers", rows))
        } @else if statistics.missing_groups.is_none() {
            p.none { "No consumer group reads this topic." }
        }
        @if all > READERS_MAX {
            p { (number(all - READERS_MAX)) " more are among " a href="/groups" { "all groups" } "." }
        }
        (missing_notice(&statistics))
    })
}

fn cells(group: &GroupStatistics, backlog: Backlog) -> Html {
    html! {
        td.number data-label="Members" { (number(group.members)) }
        td.number data-label="Events behind" { (events_behind(backlog)) }
        td.number data-label="Time behind" { (time_lag(backlog.lag.complete(), backlog.lag_ms)) }
        td.number data-label="Consumed" { (rate(backlog.consumed)) }
        td data-label="Progress" {
            @if group.tracks_dead_letters() { span.none { "tracks redriven letters" } }
            @else { (progress::label(backlog.progress(group.members > 0))) }
        }
    }
}
