//! The page of a topic: its events, consumer groups, partitions and configuration.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use highwater_proto::v1;
use maud::{Markup, html};

use super::Column::{Number, Text};
use super::events::EventTable;
use super::search::Search;
use super::text::{UNKNOWN, count, duration, number, number_if_known, size, url_encode};
use super::topics::TopicTotals;
use super::{PageResult, dead_letters, event, field, groups, head, retention, table};
use crate::service::{
    Cursor, GatheredResults, GroupReport, Page, PageBounds, ScanDirection, is_internal,
    offset_range, topic_config,
};
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, positions};

const EVENTS_PER_PAGE: usize = 50;

/// A search stops after this many events or `SEARCH_TIME_MAX`, and offers to continue.
const SEARCH_EVENTS_MAX: u64 = 100_000;
const SEARCH_TIME_MAX: Duration = Duration::from_secs(3);
/// Events per fetch and partition when browsing.
const BROWSE_STEP: u32 = 50;
/// Events per fetch and partition when searching.
const SEARCH_STEP: u32 = 1_000;

/// The values of the `view` parameter, and their labels.
const VIEWS: [(&str, &str); 4] = [
    ("newest", "newest first"),
    ("oldest", "oldest first"),
    ("offset", "from an offset"),
    ("time", "from a time (UTC)"),
];

/// The page's sections: anchor and heading.
const CONTENTS: [(&str, &str); 4] = [
    ("events", "Events"),
    ("readers", "Consumer groups"),
    ("partitions", "Partitions"),
    ("configuration", "Configuration"),
];

/// The page's query parameters.
struct TopicQuery {
    view: String,
    at: String,
    partition: Option<u32>,
    search: String,
    /// The cursor at which the previous page ended.
    next: Option<String>,
    /// The result of "Requeue all".
    returned: String,
}

impl TopicQuery {
    fn read(query: &str) -> Result<Self, HttpError> {
        let known = ["view", "at", "partition", "search", "next", "returned"];
        let parameters = Parameters::read(query.as_bytes(), &known)?;
        let text = |name: &str| parameters.non_empty(name).unwrap_or_default().to_owned();
        let view = parameters.non_empty("view").unwrap_or("newest").to_owned();
        if !VIEWS.iter().any(|(known, _)| *known == view) {
            return Err(HttpError::invalid("view", "must be newest, oldest, offset or time"));
        }
        let next = parameters.non_empty("next").map(str::to_owned);
        Ok(Self {
            view,
            at: text("at"),
            partition: parameters.number("partition")?,
            search: text("search"),
            next,
            returned: text("returned"),
        })
    }

    /// Whether the request covers a partition whose leader did not respond.
    fn needs_unavailable(&self, partitions: &[v1::Partition]) -> bool {
        let is_requested =
            |it: &v1::Partition| self.partition.is_none_or(|only| only == it.partition);
        partitions.iter().any(|it| is_requested(it) && offset_range(it).is_none())
    }

    fn direction(&self) -> ScanDirection {
        if self.view == "newest" { ScanDirection::Backward } else { ScanDirection::Forward }
    }

    async fn cursor(&self, web: &Web, caller: &Caller, topic: &str) -> Result<Cursor, HttpError> {
        if let Some(next) = &self.next {
            let cursor = positions::parse_cursor(topic, next);
            return cursor.ok_or_else(|| HttpError::invalid("next", "is not a valid cursor"));
        }
        let position = match self.view.as_str() {
            "newest" => positions::end(),
            "oldest" => positions::start(),
            "offset" => {
                let offset = self.at.parse().ok().filter(|offset| *offset >= 0);
                positions::offset(offset.ok_or_else(|| {
                    HttpError::invalid("at", "must be an offset (a non-negative integer)")
                })?)
            }
            _ => {
                let text = self.at.trim_start_matches('@');
                let time_ms = positions::parse_time(text, web.service.clock.wall_ms());
                positions::at_time(time_ms.map_err(|why| HttpError::invalid("at", why))?)
            }
        };
        Ok(web.service.cursor(&caller.principal, topic, self.partition, position).await?)
    }

    /// Returns the URL that continues this query at `next`.
    fn link(&self, topic: &str, next: &Cursor) -> String {
        let partition = self.partition.map(|it| format!("&partition={it}")).unwrap_or_default();
        let (view, search) = (&self.view, url_encode(&self.search));
        let next = positions::format_cursor(next);
        format!(
            "/topics/{}?view={view}{partition}&search={search}&next={next}#events",
            url_encode(topic)
        )
    }
}

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let view = web.service.topic_for(&caller.principal, &topic)?;
    let topic_query = TopicQuery::read(request.uri().query().unwrap_or_default())?;
    let described = web.service.get_topic(&caller.principal, &topic).await?;
    let (groups_markup, events) = futures::join!(groups_section(&web, &caller, &topic), async {
        if topic_query.needs_unavailable(&described.partitions) {
            // A failed read would fail the whole page, and the user needs this page to diagnose the
            // outage.
            return Ok(html! {
                (filter(&topic, &topic_query, described.partitions.len()))
                p.notice { "Events cannot be shown while a partition is unavailable. Select another partition, or reload the page." }
            });
        }
        match events(&web, &caller, &topic, &topic_query, described.partitions.len()).await {
            // Permission to see a topic does not include its events.
            Err(denial) if denial.status() == StatusCode::FORBIDDEN => {
                Ok(html! { p.notice { (denial.detail) } })
            }
            events => events,
        }
    });
    let main = html! {
        p.crumbs { a href="/topics" { "Topics" } }
        h1 { (topic) }
        (facts(&described))
        @if dead_letters::is_topic(&topic) {
            @if let Some(report) = dead_letters::report(&topic_query.returned) { (report) }
            p { "This topic holds events that a service failed to process. " strong { "Requeue" } " delivers an event to its group again." }
            @if !web.is_read_only() { (dead_letters::button_for_all(&topic)) }
        }
        nav.contents aria-label="On this page" {
            @for (id, name) in CONTENTS { a href={ "#" (id) } { (name) } }
        }
        section id="events" { h2 { "Events" } (events?) }
        @if !web.is_read_only() && !is_internal(&topic) {
            section { h2 { "Publish" } details { summary { "New event" } (event::form(&topic)) } }
        }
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
    Ok(web.page("/topics", &topic, main))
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

async fn events(
    web: &Web,
    caller: &Caller,
    topic: &str,
    topic_query: &TopicQuery,
    partitions: usize,
) -> Result<Markup, HttpError> {
    let cursor = topic_query.cursor(web, caller, topic).await?;
    let search = Search::read(&topic_query.search);
    let bounds = PageBounds {
        records_max: EVENTS_PER_PAGE,
        step: if search.is_empty() { BROWSE_STEP } else { SEARCH_STEP },
        scanned_max: SEARCH_EVENTS_MAX,
        time_max: SEARCH_TIME_MAX,
    };
    let page = web
        .service
        .page(&caller.principal, &cursor, topic_query.direction(), bounds, &|record| {
            search.matches(record)
        })
        .await?;
    let rows = EventTable { topic, may_change: !web.is_read_only() };
    Ok(html! {
        (filter(topic, topic_query, partitions))
        div.live hidden data-live={ "/topics/" (url_encode(topic)) "/live" } data-partition=[topic_query.partition] {
            button type="button" { "Show new events live" }
            span role="status" {}
        }
        noscript { p { "JavaScript is disabled. Reload the page to see new events." } }
        @if !search.is_empty() { (search_summary(&cursor, &page)) }
        (table("Events", html! {
            table.events {
                thead { (rows.head()) }
                tbody {
                    @for (partition, record) in &page.records { (rows.row(*partition, record)) }
                }
            }
        }))
        @if page.records.is_empty() && search.is_empty() { p.none { "There are no events here." } }
        @if !page.is_exhausted {
            nav.pages aria-label="More events" {
                a rel="next" href=(topic_query.link(topic, &page.cursor)) {
                    @match (topic_query.direction(), search.is_empty()) {
                        (ScanDirection::Backward, true) => "Older events",
                        (ScanDirection::Forward, true) => "Newer events",
                        (ScanDirection::Backward, false) => "Search further back",
                        (ScanDirection::Forward, false) => "Continue searching",
                    }
                }
            }
        }
    })
}

fn filter(topic: &str, topic_query: &TopicQuery, partitions: usize) -> Markup {
    html! {
        form.filter method="get" action={ "/topics/" (url_encode(topic)) "#events" } role="search" {
            label { "Show" select name="view" {
                @for (name, label) in VIEWS { option value=(name) selected[name == topic_query.view] { (label) } }
            } }
            (field("Offset or time", html! {
                input name="at" value=(topic_query.at) placeholder="2026-01-31 12:00, or -15m" autocomplete="off";
            }, ""))
            @if partitions > 1 {
                label { "Partition" select name="partition" {
                    option value="" { "all" }
                    @for partition in 0..partitions.min(1_000) {
                        @let is_selected = topic_query.partition.is_some_and(|it| it as usize == partition);
                        option value=(partition) selected[is_selected] { (partition) }
                    }
                } }
            }
            label.wide {
                "Search"
                input type="search" name="search" value=(topic_query.search) spellcheck="false"
                    placeholder="refund key=customer-7 json.total>100 header.ce_type=order.placed.v1";
            }
            button { "Show" }
        }
    }
}

/// Renders the number of matches and the range that was searched.
fn search_summary(from: &Cursor, page: &Page) -> Markup {
    let range = |(partition, start): (&u32, &i64)| {
        let end = page.cursor.next.get(partition).unwrap_or(start);
        (start.min(end) < start.max(end)).then(|| (*partition, *start.min(end), *start.max(end)))
    };
    let ranges: Vec<(u32, i64, i64)> = from.next.iter().filter_map(range).collect();
    html! {
        p role="status" {
            strong { (count(page.records.len() as i64, "event")) " found" }
            " in " (count(i64::try_from(page.scanned).unwrap_or(i64::MAX), "event")) " searched"
            @if let [(partition, start, end)] = ranges[..] {
                ": offsets " (number(start)) " to " (number(end)) " of partition " (partition)
            } @else if !ranges.is_empty() {
                ", in " (ranges.len()) " partitions"
            }
            @if page.is_exhausted { ". The search is complete." } @else { ". More events remain to be searched." }
        }
    }
}

async fn groups_section(web: &Web, caller: &Caller, topic: &str) -> Result<Markup, HttpError> {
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
            td.number { (groups::lag(topic_partitions().collect())) }
            td { (oldest.map_or_else(|| "-".to_owned(), duration)) }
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
