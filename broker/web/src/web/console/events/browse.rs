//! The events of a topic: the search form, the list, and the tools around it.

mod download;
mod query;

use axum::http::StatusCode;
use highwater_filter::FieldPath;
use highwater_wire::v1;
use maud::{Html, html};

use super::rows::EventTable;
use super::{columns, held_back, rows};
use crate::error::Reason;
use crate::service::{
    Action, Cursor, LetterCounts, Page, ReturnedLetters, ScanDirection, offset_range,
};
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::queues::dead_letters::{self, LetterState};
use crate::web::console::queues::requeue;
use crate::web::console::table;
use crate::web::console::ui::form::Form;
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{count, number, size, timestamp};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
pub(in crate::web) use download::Downloads;
pub(in crate::web) use download::download;
use query::{EventQuery, PARAMETERS, Start};

/// The most partitions that one list merges. Its links carry the cursor.
const BROWSED_PARTITIONS_MAX: usize = 256;
const EVENTS_PER_PAGE: u32 = 50;

/// The values of the `view` parameter, and their labels.
const VIEWS: [(&str, &str); 4] = [
    ("newest", "newest first"),
    ("oldest", "oldest first"),
    ("offset", "from an offset"),
    ("time", "from a time"),
];

/// Examples of searches, and what they find.
const EXAMPLES: [(&str, &str); 7] = [
    ("refund \"green tea\"", "text in the key, the value or a header, in any case"),
    ("key=customer-7", "a whole key; also value, type and header.NAME"),
    ("value~tea value!~green", "contains, and does not contain"),
    ("json.total>=100", "a field of a JSON, Avro or Protobuf value, with =, !=, <, <=, > or >="),
    ("json.items.*.sku=\"42\"", "any element. Quotes make a string, which never equals a number"),
    ("\"status\": \"paid\"", "JSON pasted from an event, at any depth"),
    ("key=a OR key=b", "either side. Without OR, every term must match"),
];

/// Renders the events that `query` selects. The status reports a mistake in the search form.
pub(in crate::web) async fn show(
    web: &Web,
    caller: &Caller,
    topic: &v1::Topic,
    query: &str,
) -> Result<(StatusCode, Html), HttpError> {
    let known = [&PARAMETERS[..], &["returned"]].concat();
    let parameters = Parameters::read(query.as_bytes(), &known)?;
    if !web.may(caller, Action::Consume(&topic.name)) {
        let denied = html! {
            p.notice { "Reading this topic's events needs the permission " code { "consume topic " (topic.name) } "." }
        };
        return Ok((StatusCode::OK, denied));
    }
    let query = match EventQuery::read(topic, &parameters, web.service.clock.wall_ms()) {
        Ok(query) => query,
        Err(mistake) => {
            let form = search_form(topic, &parameters, Err(&mistake), &[]);
            return Ok((mistake.status(), form));
        }
    };
    let returned = dead_letters::look_up(web, caller, &topic.name).await;
    let returned = returned.as_ref();
    let counts = match returned {
        Some(it) => {
            web.service.dead_letters().count_letters(&caller.principal, it, &topic.partitions).await
        }
        None => None,
    };
    let mut fields = Vec::new();
    // The page must not fail with a read, because the user needs it to diagnose the outage.
    let list = if let Some(it) = query.partitions().find(|it| offset_range(it).is_none()) {
        html! { p.notice.bad {
            "Events cannot be shown while a partition is unavailable, as partition " (it.partition)
            " is. Select another partition, or reload the page."
        } }
    } else if query.state.is_some() && returned.is_none() {
        html! {}
    } else {
        let read = async {
            let from = query.cursor(web, caller).await?;
            let page = query.page(web, caller, &from, EVENTS_PER_PAGE, returned).await?;
            Ok::<_, HttpError>((from, page))
        };
        match read.await {
            Ok((from, page)) => {
                fields = columns::discover(&page);
                list(web, caller, &query, returned, counts, &from, &page).await
            }
            Err(error) if error.reason == Reason::RemoteUnavailable => {
                html! { p.notice.bad { "These events cannot be shown, because " (error.detail) } }
            }
            Err(error) => return Err(error),
        }
    };
    let queues = dead_letters::queues_of(web, caller, &topic.name);
    let markup = html! {
        (dead_letters::queue_notices(&queues, query.search))
        @if dead_letters::is_topic(&topic.name) {
            (requeue::report(parameters.text("returned").unwrap_or_default()))
            @if queues.is_empty() {
                (dead_letters::tabs(topic, returned, counts, query.state, &query.selection()))
            }
        }
        (search_form(topic, &parameters, Ok(&query), &fields))
        (list)
    };
    Ok((StatusCode::OK, markup))
}

fn search_form(
    topic: &v1::Topic,
    parameters: &Parameters,
    query: Result<&EventQuery<'_>, &HttpError>,
    fields: &[FieldPath],
) -> Html {
    let typed = Form::submitted(parameters, query.err());
    // The choices show how the typed text was understood.
    let understood = Form::default();
    let choices = if query.is_ok() { &understood } else { &typed };
    let view = query.map_or("", |query| query.view);
    let selected = query.ok().and_then(|query| query.partition);
    let selected = selected.map(|partition| partition.to_string()).unwrap_or_default();
    let count = topic.partitions.len();
    let numbers: Vec<String> =
        (0..count.min(BROWSED_PARTITIONS_MAX)).map(|it| it.to_string()).collect();
    let numbers = numbers.iter().map(|number| (number.as_str(), number.as_str()));
    let partitions: Vec<(&str, &str)> = [("", "all")].into_iter().chain(numbers).collect();
    let chosen = query.map(|query| query.columns.as_slice()).unwrap_or_default();
    let has_invalid_columns = query.is_err_and(|error| error.field() == Some("columns"));
    let has_options = view != "newest" || !selected.is_empty();
    html! {
        form.filter.event-search method="get" action=(paths::topic(&topic.name, "")) role="search" {
            (typed.text("search", "Search").search().placeholder("text, key=customer-7, json.total>=100, or pasted JSON"))
            (choices.select("view", "Show", &VIEWS).value(view))
            (typed.text("at", "Offset or time").time().placeholder("1200, -15m, 2026-01-31 12:00"))
            @if count > BROWSED_PARTITIONS_MAX {
                (choices.text("partition", "Partition").value(&selected))
            } @else if count > 1 {
                (choices.select("partition", "Partition", &partitions).value(&selected))
            }
            @if let Some(state) = query.map_or(parameters.non_empty("state"), |it| it.state.map(LetterState::name)) {
                input type="hidden" name="state" value=(state);
            }
            button { "Show" }
            // A phone shows only the search until this is checked.
            label.button.options { input type="checkbox" checked[has_options]; "Options" }
            (columns::chooser(&typed, chosen, fields, has_invalid_columns))
            details.menu.search-help {
                summary.button { "Help" }
                dl { @for (example, meaning) in EXAMPLES { dt { code { (example) } } dd { (meaning) } } }
            }
        }
        (typed.alert())
    }
}

async fn list(
    web: &Web,
    caller: &Caller,
    query: &EventQuery<'_>,
    returned: Option<&ReturnedLetters>,
    counts: Option<LetterCounts>,
    from: &Cursor,
    page: &Page,
) -> Html {
    let (topic, path) = (&query.topic.name, paths::topic(&query.topic.name, ""));
    let rows = EventTable {
        web,
        caller,
        topic,
        search: query.search,
        filter: &query.filter,
        columns: &query.columns,
        returned,
    };
    let is_search = !query.filter.is_empty();
    let held_back =
        held_back::notices(web, caller, topic, from.next.keys().copied().collect()).await;
    html! {
        (notices(query, page))
        div id="held-back" role="status" { (held_back) }
        @if is_search { (search_summary(query, from, page)) }
        div.event-tools {
            @if query.start == Start::Newest && query.state != Some(LetterState::Returned) {
                div.live hidden data-url={ (path) "/live?" (query.selection()) } data-from=(from.to_text()) {
                    button.button type="button" { "Show new events live" }
                    span role="status" {}
                    button.button type="button" name="skip" hidden { "Skip to the newest" }
                    a hidden href={ (path) "?" (query.continued_at(from)) } {}
                }
            }
            span.downloads title={ "Up to " (number(download::EVENTS_MAX)) " events or " (size(download::BYTES_MAX as u64)) ", from this page on, in log order" } {
                "Download"
                @for (format, label) in [("ndjson", "NDJSON"), ("csv", "CSV")] {
                    " " a href={ (path) "/download?format=" (format) "&" (query.continued_at(from)) } { (label) }
                }
            }
        }
        p.notice.download-status role="status" hidden {}
        @if returned.is_some() { (requeue::buttons(web, caller, query.topic, counts, page)) }
        (table("Events", html! {
            table.events {
                thead { (rows.head()) }
                tbody { @for (partition, record) in &page.records { (rows.row(*partition, record)) } }
            }
        }))
        @if page.records.is_empty() && !is_search && page.is_exhausted {
            p.none.no-events {
                @match query.state {
                    Some(state) => { "There are no " (state.name()) " dead letters here." }
                    None => "There are no events here.",
                }
            }
        }
        @if !page.is_exhausted {
            nav.pages aria-label="More events" {
                a rel="next" href={ (path) "?" (query.continued_at(&page.cursor)) } {
                    @match (query.direction(), is_search) {
                        (ScanDirection::Backward, false) => "Older events",
                        (ScanDirection::Forward, false) => "Newer events",
                        (ScanDirection::Backward, true) => "Search further back",
                        (ScanDirection::Forward, true) => "Continue searching",
                    }
                }
            }
        }
    }
}

/// Renders where the list starts, if that may differ from what the user expects.
fn notices(query: &EventQuery<'_>, page: &Page) -> Html {
    let end = query.partitions().map(|it| it.high_watermark).max().unwrap_or(0);
    html! {
        @if query.topic.partitions.len() > BROWSED_PARTITIONS_MAX {
            p.none { "A topic with more than " (BROWSED_PARTITIONS_MAX) " partitions is shown one partition at a time." }
        }
        @match query.start {
            Start::TimeMs(time_ms) => p.none { "From " (timestamp(time_ms)) " on." },
            Start::Offset(offset) if offset >= end => p.notice {
                "There is no event at offset " (number(offset)) " yet: the next offset is " (number(end)) "."
            },
            _ => {}
        }
        @for partition in &page.unavailable {
            p.notice { "Partition " (partition) " is missing from this page: its leader did not respond." }
        }
        @for (partition, from, to) in &page.lost { p.notice { (rows::describe_gap(*partition, *from, *to)) } }
    }
}

/// Renders the number of matches and the range that was searched.
fn search_summary(query: &EventQuery<'_>, from: &Cursor, page: &Page) -> Html {
    let range = |(partition, start): (&u32, &i64)| {
        let end = page.cursor.next.get(partition).unwrap_or(start);
        (start.min(end) < start.max(end)).then(|| (*partition, *start.min(end), *start.max(end)))
    };
    let ranges: Vec<(u32, i64, i64)> = from.next.iter().filter_map(range).collect();
    // Events that were read beyond the end of the page do not count: the next page has their matches.
    let covered: i64 = ranges.iter().map(|(_, start, end)| end - start).sum();
    let searched = covered.min(i64::try_from(page.scanned).unwrap_or(i64::MAX));
    html! {
        p.search-summary role="status" {
            strong { (count(page.records.len() as i64, "event")) " found" }
            " in " (count(searched, "event")) " searched"
            @if let [(partition, start, end)] = ranges[..] {
                ": offsets " (number(start)) " to " (number(end)) " of partition " (partition)
            } @else if !ranges.is_empty() {
                ", in " (ranges.len()) " partitions"
            }
            @if page.is_exhausted { ". The search is complete." } @else { ". More events remain to be searched." }
            @if page.records.is_empty() {
                @for hint in query.filter.hints() { " " span.none { (hint) } }
            }
        }
    }
}
