//! Creating, listing, describing, changing and deleting queues. The JSON keys match those of
//! `broker-cli queue`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use highwater_proto::queue::{message_state_name, state_name};
use highwater_proto::v1;
use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::listing::page_size;
use super::topics::{null_keys, settings};
use super::{QUEUES_PATH, query};
use crate::web::caller::{Caller, PathParams};
use crate::web::console::URL_ENCODE_SET;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::views::Text;
use crate::web::{Web, forwarded, positions};

const LIST_PARAMETERS: [&str; 3] = ["topic", "from", "max"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateRequest {
    name: String,
    topic: String,
    #[serde(default)]
    from: Start,
    #[serde(default)]
    settings: BTreeMap<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Start {
    #[default]
    Start,
    End,
}

/// A JSON merge patch (RFC 7396): absent settings stay, and a `null` one returns to its default.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ChangeRequest {
    #[serde(default)]
    settings: BTreeMap<String, Value>,
}

#[derive(Serialize)]
struct QueueListView {
    queues: Vec<DefinitionView>,
    next: Option<String>,
}

#[derive(Serialize)]
struct DefinitionView {
    name: String,
    topic: String,
    topic_deleted: bool,
    settings: BTreeMap<String, String>,
}

#[derive(Serialize)]
struct QueueView {
    #[serde(flatten)]
    definition: DefinitionView,
    partitions: Vec<PartitionView>,
    workers: Vec<WorkerView>,
}

/// The counts are null if no leader responded.
#[derive(Serialize)]
struct PartitionView {
    partition: u32,
    state: &'static str,
    ready: Option<u64>,
    in_flight: Option<u64>,
    delayed: Option<u64>,
    dead_lettering: Option<u64>,
    stuck: Option<u64>,
    acknowledged: Option<u64>,
    expired: Option<u64>,
    blocking_offset: Option<i64>,
    delayed_until_ms: Option<i64>,
    oldest_timestamp_ms: Option<i64>,
}

#[derive(Serialize)]
struct WorkerView {
    name: String,
    in_flight: u64,
}

impl From<Option<v1::Queue>> for DefinitionView {
    fn from(queue: Option<v1::Queue>) -> Self {
        let v1::Queue { name, topic, is_topic_deleted, settings, .. } = queue.unwrap_or_default();
        Self { name, topic, topic_deleted: is_topic_deleted, settings }
    }
}

impl From<&v1::QueuePartition> for PartitionView {
    fn from(partition: &v1::QueuePartition) -> Self {
        let is_known = partition.state() != v1::QueuePartitionState::LeaderMissing;
        let counts = partition.counts.filter(|_| is_known);
        Self {
            partition: partition.partition,
            state: state_name(partition.state()),
            ready: counts.map(|it| it.ready),
            in_flight: counts.map(|it| it.in_flight),
            delayed: counts.map(|it| it.delayed),
            dead_lettering: counts.map(|it| it.dead_lettering),
            stuck: counts.map(|it| it.stuck),
            acknowledged: counts.map(|it| it.acknowledged),
            expired: counts.map(|it| it.expired),
            blocking_offset: partition.blocking_offset,
            delayed_until_ms: partition.delayed_until_ms,
            oldest_timestamp_ms: partition.oldest_timestamp_ms,
        }
    }
}

pub(super) async fn list(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &LIST_PARAMETERS)?;
    let text = |name| parameters.text(name).unwrap_or_default().to_owned();
    let request = v1::QueueServiceListRequest {
        topic: text("topic"),
        after: text("from"),
        count_max: u32::try_from(page_size(&parameters)?).unwrap_or(u32::MAX),
        with_counts: false,
    };
    let page = web.service.queues().list(&caller.principal, request).await?;
    let queues: Vec<DefinitionView> = page.queues.into_iter().map(|it| it.queue.into()).collect();
    let next = queues.last().filter(|_| page.has_more).map(|last| last.name.clone());
    Ok(Json(QueueListView { queues, next }).into_response())
}

pub(super) async fn describe(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    Parameters::read(query(&uri), &[])?;
    let request = v1::QueueServiceGetRequest { name, ..Default::default() };
    let described = web.service.queues().get(&caller.principal, request).await?;
    let worker = |v1::QueueWorker { name, in_flight }| WorkerView { name, in_flight };
    let view = QueueView {
        definition: described.queue.into(),
        partitions: described.partitions.iter().map(PartitionView::from).collect(),
        workers: described.workers.into_iter().map(worker).collect(),
    };
    Ok(Json(view).into_response())
}

/// Lists the messages that were delivered but are not finished.
pub(super) async fn stuck(
    State(web): State<Arc<Web>>,
    PathParams(queue): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &["from", "max"])?;
    let parse = |text: &str| {
        let (partition, offset) = text.split_once(':')?;
        Some(v1::QueueOffset { partition: partition.parse().ok()?, offset: offset.parse().ok()? })
    };
    let invalid = || HttpError::invalid("from", "must be the 'next' of the previous page");
    let request = v1::QueueServiceListStuckRequest {
        queue,
        after: parameters.non_empty("from").map(|it| parse(it).ok_or_else(invalid)).transpose()?,
        count_max: u32::try_from(page_size(&parameters)?).unwrap_or(u32::MAX),
        ..Default::default()
    };
    let page = web.service.queues().list_stuck(&caller.principal, request).await?;
    let view = |it: &v1::UnfinishedMessage| {
        json!({
            "partition": it.partition,
            "offset": it.offset,
            "state": message_state_name(it.state()),
            "key": it.key.as_ref().map(Text::from),
            "delivery_count": it.delivery_count,
            "reason": Some(&it.reason).filter(|it| !it.is_empty()),
            "worker": Some(&it.worker).filter(|it| !it.is_empty()),
            "until_ms": it.until_ms,
        })
    };
    let last = page.messages.last().filter(|_| page.has_more);
    let body = json!({
        "messages": Vec::from_iter(page.messages.iter().map(view)),
        "partitions_missing": page.partitions_missing,
        "next": last.map(|it| format!("{}:{}", it.partition, it.offset)),
    });
    Ok(Json(body).into_response())
}

pub(super) async fn create(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    Parameters::read(query(&head.uri), &[])?;
    let body: CreateRequest = web.read_json(&head.headers, body).await?;
    let name = utf8_percent_encode(&body.name, URL_ENCODE_SET).to_string();
    let request = v1::QueueServiceCreateRequest {
        name: body.name,
        topic: body.topic,
        settings: settings(&body.settings)?,
        start: Some(match body.from {
            Start::Start => positions::start(),
            Start::End => positions::end(),
        }),
        ..Default::default()
    };
    let queue = web.service.queues().create(&caller.principal, request).await?.queue;
    let location = format!("{}{QUEUES_PATH}/{name}", forwarded::prefix(&head.headers));
    let headers = [(header::LOCATION, location)];
    Ok((StatusCode::CREATED, headers, Json(DefinitionView::from(queue))).into_response())
}

pub(super) async fn change(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    Parameters::read(query(&head.uri), &[])?;
    let body: ChangeRequest = web.read_json(&head.headers, body).await?;
    let (set, unset) = (settings(&body.settings)?, null_keys(&body.settings));
    let request = v1::QueueServiceUpdateRequest { name, set, unset, validate_only: false };
    let queue = web.service.queues().update(&caller.principal, request).await?.queue;
    Ok(Json(DefinitionView::from(queue)).into_response())
}

pub(super) async fn delete(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<StatusCode, HttpError> {
    web.check_writable()?;
    Parameters::read(query(&uri), &[])?;
    let request = v1::QueueServiceDeleteRequest { name, queue_id: 0 };
    web.service.queues().delete(&caller.principal, request).await?;
    Ok(StatusCode::NO_CONTENT)
}
