//! The HTTP API under `/v1`: publishing and reading events.
//!
//! `openapi.json` in this directory describes the routes and their parameters. The handlers only
//! translate requests into calls of [`service`](crate::service).

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_proto::quantity::parse_duration;
use highwater_proto::v1;
use serde::Deserialize;

use super::Web;
use super::ask::{ASK_PATH, ask};
use super::body::declared_bytes;
use super::caller::{Caller, PathParams};
use super::cloud_events::{self, Records};
use super::http_error::HttpError;
use super::json;
use super::parameters::Parameters;
use super::positions::{self, StartPosition};
use super::route::{get, post};
use super::views::{PageView, PublishedView, RecordView, ResetView};
use crate::service::{Cursor, PageBounds, ScanDirection};

const EVENTS_PATH: &str = "/v1/topics/{topic}/events";
/// A group's committed offsets in a topic.
const COMMIT_PATH: &str = "/v1/topics/{topic}/progress";
/// The OpenAPI document.
const OPENAPI_PATH: &str = "/v1/openapi.json";

const PUBLISH_PARAMETERS: [&str; 2] = ["key", "partition"];
const STREAM_PARAMETERS: [&str; 3] = ["from", "partition", "group"];
const PAGE_PARAMETERS: [&str; 5] = ["from", "partition", "group", "max", "wait"];

/// The header in which a reconnecting SSE client sends the id of its last event.
const LAST_EVENT_ID: &str = "last-event-id";

/// The default number of events per page.
const PAGE_EVENTS: usize = 100;
const PAGE_EVENTS_MAX: usize = 1_000;
/// The upper bound for the `wait` and `timeout` parameters.
const WAIT_MAX: Duration = Duration::from_secs(60);

pub(super) fn routes() -> Router<Arc<Web>> {
    Router::new()
        .route(EVENTS_PATH, get(read).merge(post(publish)))
        .route(COMMIT_PATH, post(commit))
        .route(ASK_PATH, post(ask))
        .route(OPENAPI_PATH, get(openapi_document))
}

async fn openapi_document() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], include_str!("openapi.json")).into_response()
}

/// Publishes the events in the body, and responds once they are durable.
async fn publish(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let bytes = declared_bytes(request.body());
    let permit = web.service.begin_publish(&caller.principal, &topic, bytes).await?;
    let (head, body) = request.into_parts();
    let parameters = Parameters::read(query(&head.uri), &PUBLISH_PARAMETERS)?;
    let partition = parameters.number("partition")?;
    let body = web.read_events_body(body, &permit).await?;
    let parsed = cloud_events::read(&head.headers, body.bytes.clone(), parameters.text("key"))?;
    let (records, is_single) = match parsed {
        Records::One(record) => (vec![record], true),
        Records::Several(records) => (records, false),
    };
    let published = permit.publish(&caller.in_flight, partition, records).await?;
    let mut published =
        published.into_iter().map(|(partition, offset)| PublishedView { partition, offset });
    let response = match is_single {
        true => axum::Json(published.next()).into_response(),
        false => axum::Json(published.collect::<Vec<_>>()).into_response(),
    };
    Ok((StatusCode::CREATED, response).into_response())
}

/// The body of a commit request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CommitRequest {
    group: String,
    /// A page's `next`, or the id of the last event.
    next: String,
}

/// Commits a group's offsets, so that its next reader resumes there.
async fn commit(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<StatusCode, HttpError> {
    let (head, body) = request.into_parts();
    Parameters::read(query(&head.uri), &[])?;
    let body = web.read_body(body).await?;
    let commit_request: CommitRequest = serde_json::from_slice(&body.bytes).map_err(|error| {
        HttpError::invalid("body", format!("expected {{\"group\": ..., \"next\": ...}}: {error}"))
    })?;
    let cursor = positions::parse_cursor(&topic, &commit_request.next);
    let cursor = cursor.ok_or_else(|| HttpError::invalid("next", "is not a valid cursor"))?;
    web.service.commit_cursor(&caller.principal, &commit_request.group, &cursor).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) fn query(uri: &axum::http::Uri) -> &[u8] {
    uri.query().unwrap_or_default().as_bytes()
}

/// Reads events as an SSE stream, or as one page if the client accepts JSON.
async fn read(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (head, _) = request.into_parts();
    if wants_page(&head.headers)? {
        let parameters = Parameters::read(query(&head.uri), &PAGE_PARAMETERS)?;
        return page(&web, &caller, &topic, &parameters).await;
    }
    let parameters = Parameters::read(query(&head.uri), &STREAM_PARAMETERS)?;
    let last = head.headers.get(LAST_EVENT_ID).filter(|last| !last.is_empty());
    let cursor = match last {
        None => web.cursor(&caller, &topic, &parameters, positions::end()).await?,
        Some(last) => {
            let cursor = last.to_str().ok().and_then(|last| positions::parse_cursor(&topic, last));
            cursor.ok_or_else(|| HttpError::invalid(LAST_EVENT_ID, "is not a valid event id"))?
        }
    };
    web.stream_topic(&caller, cursor).await
}

/// Returns whether the `Accept` header selects a JSON page instead of a stream.
fn wants_page(headers: &HeaderMap) -> Result<bool, HttpError> {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    let Some(accept) = accept else { return Ok(false) };
    for kind in accept.split(',').map(|kind| kind.split(';').next().unwrap_or_default().trim()) {
        match kind {
            "text/event-stream" | "text/*" | "*/*" => return Ok(false),
            "application/json" | "application/*" => return Ok(true),
            _ => {}
        }
    }
    let detail = "the Accept header must allow text/event-stream or application/json";
    Err(HttpError::new(StatusCode::NOT_ACCEPTABLE, "NOT_ACCEPTABLE", detail))
}

async fn page(
    web: &Arc<Web>,
    caller: &Caller,
    topic: &str,
    parameters: &Parameters,
) -> Result<Response, HttpError> {
    let records_max = parameters.number("max")?.unwrap_or(PAGE_EVENTS);
    if !(1..=PAGE_EVENTS_MAX).contains(&records_max) {
        return Err(HttpError::invalid(
            "max",
            format!("must be a number from 1 to {PAGE_EVENTS_MAX}"),
        ));
    }
    let wait = duration_parameter(parameters, "wait")?.unwrap_or_default();
    let cursor = web.cursor(caller, topic, parameters, positions::start()).await?;
    let bounds = PageBounds {
        records_max,
        step: u32::try_from(records_max).unwrap_or(u32::MAX),
        scanned_max: u64::MAX,
        time_max: WAIT_MAX,
    };
    let (service, principal) = (&web.service, &caller.principal);
    let mut page =
        service.page(principal, &cursor, ScanDirection::Forward, bounds, &|_| true).await?;
    let is_empty = page.records.is_empty() && page.lost.is_empty();
    if is_empty
        && !wait.is_zero()
        && service.wait_for_records(principal, &page.cursor, wait).await?
    {
        page = service
            .page(principal, &page.cursor, ScanDirection::Forward, bounds, &|_| true)
            .await?;
    }
    let events = page.records.iter().map(|(at, record)| RecordView::new(topic, *at, record));
    let lost = page.lost.iter().map(|&(partition, from, to)| ResetView { partition, from, to });
    let view = PageView {
        events: events.collect(),
        next: positions::format_cursor(&page.cursor),
        reset: lost.collect(),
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

/// Parses an optional duration parameter, which must have a unit and be at most `WAIT_MAX`.
pub(super) fn duration_parameter(
    parameters: &Parameters,
    name: &str,
) -> Result<Option<Duration>, HttpError> {
    let Some(text) = parameters.text(name) else { return Ok(None) };
    let time = parse_duration(text);
    let time = time.filter(|time| *time <= WAIT_MAX).ok_or_else(|| {
        HttpError::invalid(
            name,
            format!("must be a duration of at most {WAIT_MAX:?}, for example 500ms or 10s"),
        )
    })?;
    Ok(Some(time))
}

impl Web {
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
                .cursor_of_group(&caller.principal, group, topic, partition, position)
                .await?),
            (StartPosition::At(position), None) => {
                Ok(self.service.cursor(&caller.principal, topic, partition, position).await?)
            }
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

    /// The integration tests check the documented parameters against a running broker.
    #[test]
    fn openapi_lists_exactly_the_routes() {
        let document: serde_json::Value =
            serde_json::from_str(include_str!("openapi.json")).unwrap();
        let paths: Vec<&String> = document["paths"].as_object().unwrap().keys().collect();
        assert_eq!(paths, [OPENAPI_PATH, ASK_PATH, EVENTS_PATH, COMMIT_PATH]);
    }

    #[test]
    fn accept_header_selects_page_or_stream() {
        let wants = |accept: &'static str| {
            wants_page(&HeaderMap::from_iter([(header::ACCEPT, accept.parse().unwrap())]))
        };
        assert!(!wants_page(&HeaderMap::new()).unwrap());
        assert!(!wants("*/*").unwrap() && !wants("text/event-stream").unwrap());
        assert!(wants("application/json").unwrap());
        assert!(wants("text/html, application/json;q=0.9, */*;q=0.1").unwrap());
        assert!(wants("image/png").is_err());
    }
}
