//! Reading a topic as a stream or in pages, and committing a reader's position.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_filter::{Filter, FilterError};
use highwater_wire::{media_type, v1};
use serde::Deserialize;

use super::listing::page_size;
use super::{WAIT_MAX, duration_parameter, query, schema_decoder};
use crate::service::{
    CallError, Cursor, DecodedRecord, Page, PageBounds, ScanDirection, SchemaDecoder,
    StartPosition, is_leader_unavailable,
};
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::positions;
use crate::web::streams::LAST_EVENT_ID;
use crate::web::views::{EventFormat, EventView, HoldView, OffsetJumpView, PageView};
use crate::web::{Web, json};

const STREAM_PARAMETERS: [&str; 7] =
    ["from", "partition", "group", "filter", "format", "decode", "unions"];
const PAGE_PARAMETERS: [&str; 9] =
    ["from", "partition", "group", "filter", "format", "decode", "unions", "max", "wait"];

/// A filtered page ends, even if it is empty, after scanning this many records or for this long.
const SCANNED_MAX: u64 = 100_000;
const SCAN_TIME_MAX: Duration = Duration::from_secs(2);
/// The records that a filtered page reads from a partition at a time.
const SCAN_STEP: u32 = 1_000;

/// Reads one page, whatever the `Accept` header. Most generated clients send none.
pub(super) async fn read_page(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    page(&web, &caller, &topic, &Parameters::read(query(&uri), &PAGE_PARAMETERS)?).await
}

/// Reads events as an SSE stream, or as one page if the request selects that.
pub(super) async fn read(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (head, _) = request.into_parts();
    let parameters = Parameters::read(query(&head.uri), &PAGE_PARAMETERS)?;
    let has_page_parameter = parameters.text("max").or(parameters.text("wait")).is_some();
    if wants_page(&head.headers, has_page_parameter)? {
        return page(&web, &caller, &topic, &parameters).await;
    }
    let parameters = Parameters::read(query(&head.uri), &STREAM_PARAMETERS)?;
    let (filter, format) =
        (filter(&parameters, Filter::parse_for_stream)?, event_format(&parameters)?);
    let decoder = schema_decoder(&parameters)?;
    let last = head.headers.get(LAST_EVENT_ID).filter(|last| !last.is_empty());
    let cursor = match last {
        None => web.cursor(&caller, &topic, &parameters, positions::end()).await?,
        Some(last) => {
            let cursor = last.to_str().ok().and_then(|last| Cursor::parse(&topic, last));
            cursor.ok_or_else(|| HttpError::invalid(LAST_EVENT_ID, "is not a valid event id"))?
        }
    };
    positions::check_cursor_fits(&cursor.to_text())?;
    web.stream_topic(&caller, cursor, decoder, filter, format).await
}

/// Returns whether to respond with a JSON page instead of a stream. If the client accepts both, a
/// parameter that only pages have decides, and then the order in `Accept`.
fn wants_page(headers: &HeaderMap, has_page_parameter: bool) -> Result<bool, HttpError> {
    let accept = headers.get(header::ACCEPT).and_then(|it| it.to_str().ok()).unwrap_or("*/*");
    let rank = |types: [&str; 2]| {
        accept.split(',').map(media_type::essence).position(|it| it == "*/*" || types.contains(&it))
    };
    match (rank(["application/json", "application/*"]), rank(["text/event-stream", "text/*"])) {
        (Some(page), Some(stream)) => Ok(has_page_parameter || page < stream),
        (None, None) => {
            let detail = "the Accept header must allow text/event-stream or application/json";
            Err(HttpError::new(StatusCode::NOT_ACCEPTABLE, "NOT_ACCEPTABLE", detail))
        }
        (page, _) => Ok(page.is_some()),
    }
}

fn filter(
    parameters: &Parameters,
    parse: fn(&str) -> Result<Filter, FilterError>,
) -> Result<Filter, HttpError> {
    let filter = parse(parameters.text("filter").unwrap_or_default());
    filter.map_err(|error| HttpError::invalid("filter", error.to_string()))
}

fn event_format(parameters: &Parameters) -> Result<EventFormat, HttpError> {
    match parameters.non_empty("format") {
        None | Some("text") => Ok(EventFormat::Text),
        Some("json") => Ok(EventFormat::Json),
        Some("cloudevents") => Ok(EventFormat::CloudEvents),
        Some(_) => Err(HttpError::invalid("format", "must be text, json or cloudevents")),
    }
}

/// Whether the ends that a read has reached were the real ones. A deposed leader also serves reads,
/// but cannot confirm its end.
async fn was_read_from_leaders(web: &Web, caller: &Caller, read: &Cursor) -> bool {
    let only = read.next.keys().next().copied().filter(|_| read.next.len() == 1);
    let ends = web.service.cursors().open(&caller.principal, &read.topic, only, positions::end());
    let Ok(ends) = ends.await else { return false };
    read.next.iter().all(|(partition, next)| {
        ends.next.get(partition).is_some_and(|end| end <= next)
            || ends.epochs.get(partition).is_some_and(|it| read.epochs.get(partition) == Some(it))
    })
}

async fn page(
    web: &Arc<Web>,
    caller: &Caller,
    topic: &str,
    parameters: &Parameters,
) -> Result<Response, HttpError> {
    let (filter, format) = (filter(parameters, Filter::parse)?, event_format(parameters)?);
    let (decoder, records_max) = (schema_decoder(parameters)?, page_size(parameters)?);
    let wait = duration_parameter(parameters, "wait")?.unwrap_or_default();
    let cursor = web.cursor(caller, topic, parameters, positions::start()).await?;
    // Check first, because a transaction that stops the read may end just after it. The read
    // reports any error.
    let end = web.service.groups().read_end(&caller.principal, &cursor).await;
    let was_unblocked = end.is_ok_and(|end| end.is_caught_up);
    let page = web.wait_for_page(caller, cursor, &decoder, &filter, records_max, wait).await?;
    let has_timed_out = page.records.is_empty() && !wait.is_zero();
    let holds = match page.is_exhausted && (!was_unblocked || has_timed_out) {
        true => web.service.groups().read_end(&caller.principal, &page.cursor).await?.holds,
        false => Vec::new(),
    };
    let caught_up = page.is_exhausted
        && was_unblocked
        && holds.is_empty()
        && was_read_from_leaders(web, caller, &page.cursor).await;
    let next = page.cursor.to_text();
    // A group's reader sends the cursor back in a body.
    if parameters.text("group").is_none() {
        positions::check_cursor_fits(&next)?;
    }
    let events = page.records.iter().map(|(at, it)| EventView::new(format, &page.cursor, *at, it));
    let lost =
        page.lost.iter().map(|&(partition, from, to)| OffsetJumpView { partition, from, to });
    let view = PageView {
        events: events.collect(),
        next,
        caught_up,
        held_by: holds.iter().map(HoldView::from).collect(),
        reset: lost.collect(),
        unavailable: page.unavailable.clone(),
    };
    // The JSON text replaces the records and is usually less than twice their size, so the records'
    // reservation also covers the text.
    let covered_bytes = 2 * page.memory.bytes_max();
    let (text, reserved) =
        json::render(&web.service.read_limits.json, topic, &view, covered_bytes).await?;
    let memory = if reserved.is_empty() { page.memory } else { reserved };
    let body = Arc::new(memory).attach(Bytes::from(text));
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct GroupCommit {
    #[cfg_attr(test, schemars(length(min = 1)))]
    group: String,
    /// The `next` of a fully processed page, or the id of the last processed event.
    #[cfg_attr(test, schemars(length(min = 1)))]
    next: String,
}

/// Commits a group's offsets, so that its next reader resumes there.
pub(super) async fn commit(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<StatusCode, HttpError> {
    let (head, body) = request.into_parts();
    Parameters::read(query(&head.uri), &[])?;
    let commit_request: GroupCommit = web.read_json(&head.headers, body).await?;
    let cursor = Cursor::parse(&topic, &commit_request.next);
    let cursor = cursor.ok_or_else(|| HttpError::invalid("next", "is not a valid cursor"))?;
    web.service.offsets().commit_cursor(&caller.principal, &commit_request.group, &cursor).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Web {
    /// Reads a page. While it is empty, waits up to `wait` for records that match.
    async fn wait_for_page(
        &self,
        caller: &Caller,
        mut cursor: Cursor,
        decoder: &SchemaDecoder,
        filter: &Filter,
        records_max: usize,
        wait: Duration,
    ) -> Result<Page, CallError> {
        let (service, principal) = (&self.service, &caller.principal);
        let (step, scanned_max, time_max) = match filter.is_empty() {
            true => (u32::try_from(records_max).unwrap_or(u32::MAX), u64::MAX, WAIT_MAX),
            false => (SCAN_STEP, SCANNED_MAX, SCAN_TIME_MAX),
        };
        let mut bounds = PageBounds { records_max, step, scanned_max, time_max };
        let matches = |_: u32, record: &DecodedRecord| filter.matches(record);
        let give_up_at = service.clock.monotonic() + wait;
        loop {
            let page = service
                .cursors()
                .page(principal, &cursor, ScanDirection::Forward, bounds, decoder, &matches)
                .await;
            let left = give_up_at.saturating_sub(service.clock.monotonic());
            let page = match page {
                Ok(page) => page,
                // The other partitions may get records meanwhile.
                Err(error) if is_leader_unavailable(&error) && !left.is_zero() => {
                    service.cursors().wait_for_records(principal, &cursor, left).await?;
                    continue;
                }
                Err(error) => return Err(error),
            };
            bounds.scanned_max = bounds.scanned_max.saturating_sub(page.scanned);
            let is_empty = page.records.is_empty() && page.lost.is_empty();
            let may_wait = is_empty && bounds.scanned_max > 0 && !left.is_zero();
            if !may_wait
                || !service.cursors().wait_for_records(principal, &page.cursor, left).await?
            {
                return Ok(page);
            }
            cursor = page.cursor;
        }
    }

    /// Resolves the parameters `from`, `partition` and `group` to a cursor. Without `from` and
    /// `group`, it starts at `default`.
    async fn cursor(
        &self,
        caller: &Caller,
        topic: &str,
        parameters: &Parameters,
        default: v1::Position,
    ) -> Result<Cursor, HttpError> {
        let partition = parameters.number("partition")?;
        let now_ms = self.service.clock.wall_ms();
        let group = parameters.text("group");
        let start_position = match parameters.text("from") {
            Some(from) => positions::parse_start(topic, from, now_ms)?,
            // Without committed offsets, a group starts at the beginning so that it misses nothing.
            None if group.is_some() => StartPosition::At(positions::start()),
            None => StartPosition::At(default),
        };
        match (start_position, group) {
            (StartPosition::At(position), Some(group)) => Ok(self
                .service
                .offsets()
                .cursor_of_group(&caller.principal, group, topic, partition, position)
                .await?),
            (StartPosition::At(position), None) => Ok(self
                .service
                .cursors()
                .open(&caller.principal, topic, partition, position)
                .await?),
            (StartPosition::Cursor(cursor), _)
                if partition.is_none_or(|it| cursor.next.keys().eq([&it])) =>
            {
                Ok(cursor)
            }
            (StartPosition::Cursor(_), _) => {
                Err(HttpError::invalid("partition", "does not match the cursor in 'from'"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accept_header_and_parameters_select_page_or_stream() {
        for (accept, expected) in [
            (None, [Some(false), Some(true)]),
            (Some("*/*"), [Some(false), Some(true)]),
            (Some("text/event-stream, application/json"), [Some(false), Some(true)]),
            (Some("text/event-stream"), [Some(false); 2]),
            (Some("application/json"), [Some(true); 2]),
            (Some("text/html, application/json;q=0.9, */*;q=0.1"), [Some(true); 2]),
            (Some("image/png"), [None; 2]),
        ] {
            let headers =
                HeaderMap::from_iter(accept.map(|it| (header::ACCEPT, it.parse().unwrap())));
            assert_eq!(
                [false, true].map(|it| wants_page(&headers, it).ok()),
                expected,
                "{accept:?}"
            );
        }
    }
}
