//! The events of a topic: browsing, searching and publishing.

use std::time::Duration;

use axum::http::StatusCode;
use highwater_proto::v1;
use maud::{Markup, html};

use super::events::EventTable;
use super::text::{count, number, url_encode};
use super::{dead_letters, event, field, table};
use crate::service::{Cursor, Page, PageBounds, ScanDirection, is_internal, offset_range};
use crate::web::caller::Caller;
use crate::web::filter::Filter;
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

/// Renders the events that `query` selects.
pub(super) async fn show(
    web: &Web,
    caller: &Caller,
    described: &v1::Topic,
    query: &str,
) -> Result<Markup, HttpError> {
    let (topic, partitions) = (&described.name, described.partitions.len());
    let topic_query = TopicQuery::read(query)?;
    let events = if topic_query.needs_unavailable(&described.partitions) {
        // A failed read would fail the whole page, and the user needs it to diagnose the outage.
        html! {
            (filter(topic, &topic_query, partitions))
            p.notice { "Events cannot be shown while a partition is unavailable. Select another partition, or reload the page." }
        }
    } else {
        match events(web, caller, topic, &topic_query, partitions).await {
            // Permission to see a topic does not include its events.
            Err(denial) if denial.status() == StatusCode::FORBIDDEN => {
                html! { p.notice { (denial.detail) } }
            }
            events => events?,
        }
    };
    Ok(html! {
        @if dead_letters::is_topic(topic) {
            @if let Some(report) = dead_letters::report(&topic_query.returned) { (report) }
            p { "This topic holds events that a service failed to process. " strong { "Requeue" } " delivers an event to its group again." }
            @if !web.is_read_only() { (dead_letters::button_for_all(topic)) }
        }
        (events)
        @if !web.is_read_only() && !is_internal(topic) {
            section { h2 { "Publish" } details { summary { "New event" } (event::form(topic)) } }
        }
    })
}

async fn events(
    web: &Web,
    caller: &Caller,
    topic: &str,
    topic_query: &TopicQuery,
    partitions: usize,
) -> Result<Markup, HttpError> {
    let cursor = topic_query.cursor(web, caller, topic).await?;
    let search = Filter::parse(&topic_query.search)
        .map_err(|why| HttpError::invalid("search", why.to_string()))?;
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
