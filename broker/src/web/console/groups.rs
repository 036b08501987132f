//! The paginated list of consumer groups. Lag is fetched only for the groups on the current page.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use highwater_proto::v1;
use maud::{Markup, html};

use super::Column::{Number, Text};
use super::text::{UNKNOWN, count, duration, number, partial_sum, url_encode};
use super::{PageResult, head, pages, table};
use crate::service::{GatheredResults, GroupReport, Lag};
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

const GROUPS_PER_PAGE: usize = 50;

/// Returns the state's name as `broker-cli group list` prints it.
pub(super) fn state(state: v1::GroupState) -> &'static str {
    match state {
        v1::GroupState::Empty => "empty",
        v1::GroupState::Rebalancing => "rebalancing",
        v1::GroupState::Stable => "stable",
        v1::GroupState::Unspecified => "unknown",
    }
}

/// The lag of several partitions, marked if it is incomplete.
pub(super) fn lag(lag: Lag) -> String {
    partial_sum(lag.known, lag.unknown_partitions, number)
}

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let query = request.uri().query().unwrap_or_default();
    let parameters = Parameters::read(query.as_bytes(), &["q", "page"])?;
    let name_filter = parameters.non_empty("q").unwrap_or_default().to_lowercase();
    let GatheredResults { items: mut found, failures } =
        web.service.list_groups(&caller.principal).await?;
    found.retain(|it| it.group.to_lowercase().contains(&name_filter));
    let all = found.len();
    let page_count = all.div_ceil(GROUPS_PER_PAGE).max(1);
    let page = parameters.number("page")?.unwrap_or(1).clamp(1, page_count);
    let found: Vec<v1::GroupListing> =
        found.into_iter().skip((page - 1) * GROUPS_PER_PAGE).take(GROUPS_PER_PAGE).collect();
    let names = found.iter().map(|it| it.group.clone()).collect();
    let reports = web.service.group_reports(&caller.principal, names).await?.items;
    let reports: HashMap<&str, &GroupReport> =
        reports.iter().map(|report| (report.group.as_str(), report)).collect();
    let main = html! {
        h1 { "Consumer groups" }
        form.filter method="get" role="search" {
            label { "Name contains" input type="search" name="q" value=(name_filter); }
            button { "Search" }
        }
        @for why in &failures { p.notice { "Some groups may be missing: " (why) } }
        @if all > 0 || failures.is_empty() {
            p { @if !failures.is_empty() { "At least " } (count(i64::try_from(all).unwrap_or(i64::MAX), "group")) }
        }
        (table("Consumer groups", html! {
            table {
                (head(&[
                    Text("Group"), Text("State"), Number("Members"), Number("Events behind"),
                    Text("Time behind"),
                ]))
                tbody {
                    @for it in &found {
                        @let report = reports.get(it.group.as_str());
                        tr {
                            th scope="row" { a href={ "/groups/" (url_encode(&it.group)) } { (it.group) } }
                            td { (state(it.state())) }
                            td.number { (number(it.members)) }
                            td.number { (report.map_or_else(|| UNKNOWN.to_owned(), |it| lag(it.lag()))) }
                            td { (report.and_then(|it| it.lag_ms()).map_or_else(|| "-".to_owned(), duration)) }
                        }
                    }
                    @if found.is_empty() && failures.is_empty() {
                        tr { td colspan="5" { "No groups found. A group is created when its first consumer joins." } }
                    }
                }
            }
        }))
        (pages(page, page_count, |page| format!("/groups?q={}&page={page}", url_encode(&name_filter))))
    };
    Ok(web.page(&caller, "/groups", "Consumer groups", main))
}

/// Renders the groups that read a topic.
pub(super) async fn of_topic(web: &Web, caller: &Caller, topic: &str) -> Result<Markup, HttpError> {
    let GatheredResults { items: groups, failures: silent } =
        web.service.group_reports_of_topic(&caller.principal, topic).await?;
    Ok(html! {
        @if groups.is_empty() {
            @if silent.is_empty() { p.none { "No consumer group reads this topic." } }
        } @else {
            (table("Readers", html! {
                table {
                    (head(&[Text("Group"), Number("Members"), Number("Events behind"), Text("Time behind")]))
                    tbody { @for group in &groups { (group_row(group, topic)) } }
                }
            }))
        }
        @for why in &silent { p.notice { "Some groups may be missing: " (why) } }
    })
}

fn group_row(group: &GroupReport, topic: &str) -> Markup {
    let topic_partitions = || group.partitions.iter().filter(|partition| partition.topic == topic);
    let oldest = topic_partitions().filter_map(|partition| partition.lag_ms).max();
    html! {
        tr {
            th scope="row" { a href={ "/groups/" (url_encode(&group.group)) } { (group.group) } }
            td.number { (group.members.len()) }
            td.number { (lag(topic_partitions().collect())) }
            td { (oldest.map_or_else(|| "-".to_owned(), duration)) }
        }
    }
}
