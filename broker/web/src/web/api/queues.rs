//! Creating, listing, describing, changing and deleting queues. The JSON keys match those of
//! `broker-cli queue`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use highwater_wire::queue::{QueueCounts, state_name};
use highwater_wire::v1;
use highwater_wire::v1::loss_service_preview_request::Change;
use highwater_wire::views::queue::{CountsView, QueuePartitionView, QueueWorkerView};
use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::consent::{DELETE_RECORDS, with_consent};
use super::listing::page_size;
use super::topics::{null_keys, settings};
use super::{QUEUES_PATH, query};
use crate::service::queue_change;
use crate::service::queue_status;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::URL_ENCODE_SET;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::views::HoldView;
use crate::web::{Web, forwarded, positions};

const LIST_PARAMETERS: [&str; 5] = ["topic", "from", "max", "search", "counts"];
const KEEP_WAITING: &str = "keep_waiting";

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct QueueSpec {
    #[cfg_attr(test, schemars(with = "super::schemas::Name"))]
    name: String,
    #[cfg_attr(test, schemars(with = "super::schemas::Name"))]
    topic: String,
    /// Whether the queue delivers the events that the topic already has. Default: start.
    #[serde(default)]
    from: Start,
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "super::schemas::QueueOptions"))]
    settings: BTreeMap<String, Value>,
}

#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
enum Start {
    #[default]
    Start,
    End,
}

/// A JSON merge patch (RFC 7396): absent settings stay, and a `null` one returns to its default.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct QueueChange {
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "super::schemas::QueueOptions"))]
    settings: BTreeMap<String, Value>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct QueueListView {
    queues: Vec<QueueDefinitionView>,
    /// The value of `from` for the next page.
    next: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct QueueDefinitionView {
    #[serde(flatten)]
    definition: DefinitionView,
    #[serde(skip_serializing_if = "Option::is_none")]
    totals: Option<QueueCountsView>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DefinitionView {
    name: String,
    topic: String,
    topic_deleted: bool,
    settings: BTreeMap<String, String>,
    /// Only after a change that deletes or passes over events.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct QueueView<'a> {
    #[serde(flatten)]
    definition: DefinitionView,
    totals: QueueCountsView,
    partitions: Vec<QueuePartitionView>,
    /// The topic's open transactions, if one blocks the queue.
    held_by: Vec<HoldView<'a>>,
    workers: Vec<QueueWorkerView>,
}

/// Sums over all partitions; null if a leader did not respond.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct QueueCountsView {
    /// Why it is or is not delivering: flowing, caught up, no workers, ...
    state: &'static str,
    #[serde(flatten)]
    counts: CountsView,
}

impl From<Option<v1::Queue>> for DefinitionView {
    fn from(queue: Option<v1::Queue>) -> Self {
        let v1::Queue { name, topic, is_topic_deleted, settings, .. } = queue.unwrap_or_default();
        Self { name, topic, topic_deleted: is_topic_deleted, settings, warnings: Vec::new() }
    }
}

impl QueueCountsView {
    fn new(
        state: v1::QueuePartitionState,
        counts: Option<v1::QueueCounts>,
        outcomes: Option<v1::QueueOutcomes>,
    ) -> Self {
        let counts = counts.filter(|_| state != v1::QueuePartitionState::LeaderMissing);
        let waiting_letters = counts.and(outcomes).and_then(|outcomes| outcomes.waiting_letters);
        let counts = counts.map(|counts| QueueCounts::from_wire(counts, outcomes));
        Self { state: state_name(state), counts: CountsView::new(counts, waiting_letters) }
    }

    fn totals(summary: &v1::QueueSummary, outcomes: Option<v1::QueueOutcomes>) -> Self {
        let totals = Self::new(summary.state(), summary.counts, outcomes);
        match summary.queue.as_ref().is_some_and(|it| it.is_topic_deleted) {
            true => Self { state: "topic deleted", ..totals },
            false => totals,
        }
    }
}

impl From<v1::QueueStatus> for QueueDefinitionView {
    fn from(v1::QueueStatus { summary, outcomes }: v1::QueueStatus) -> Self {
        let summary = summary.unwrap_or_default();
        let totals = outcomes.is_some().then(|| QueueCountsView::totals(&summary, outcomes));
        Self { definition: summary.queue.into(), totals }
    }
}

fn partition_view(
    (wire, outcomes): (&v1::QueuePartition, v1::QueueOutcomes),
) -> QueuePartitionView {
    QueuePartitionView::new(
        wire,
        QueueCountsView::new(wire.state(), wire.counts, Some(outcomes)).counts,
    )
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
        with_counts: parameters.boolean("counts")?,
    };
    let request = v1::SearchQueuesRequest { text: text("search"), list: Some(request) };
    let page = web.service.queues().search(&caller.principal, request).await?;
    let queues: Vec<QueueDefinitionView> = page.queues.into_iter().map(Into::into).collect();
    let next = queues.last().filter(|_| page.has_more).map(|last| last.definition.name.clone());
    Ok(Json(QueueListView { queues, next }).into_response())
}

pub(super) async fn describe(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    Parameters::read(query(&uri), &[])?;
    let request = v1::DescribeQueueRequest { name };
    let described = web.service.queues().describe(&caller.principal, request).await?;
    let status = queue_status(&described);
    let v1::QueueServiceGetResponse { queue, partitions, workers } =
        described.description.unwrap_or_default();
    let definition = DefinitionView::from(queue);
    let mut holds = Vec::new();
    if partitions.iter().any(|it| it.state() == v1::QueuePartitionState::BlockedByTransaction) {
        // The caller may see the queue without seeing its topic.
        let found = web.service.groups().holds(&caller.principal, &definition.topic, None).await;
        holds = found.unwrap_or_default();
    }
    let worker = |v1::QueueWorker { name, in_flight }| QueueWorkerView { name, in_flight };
    let view = QueueView {
        definition,
        totals: QueueCountsView::totals(&status.summary.unwrap_or_default(), status.outcomes),
        partitions: partitions.iter().zip(described.outcomes).map(partition_view).collect(),
        held_by: holds.iter().map(Into::into).collect(),
        workers: workers.into_iter().map(worker).collect(),
    };
    Ok(Json(view).into_response())
}

pub(super) async fn create(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    let parameters = Parameters::read(query(&head.uri), &[DELETE_RECORDS])?;
    let body: QueueSpec = web.read_json(&head.headers, body).await?;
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
    let (principal, change) = (&caller.principal, Change::CreateQueue(request.clone()));
    let create = web.service.queues().create(principal, request);
    let (created, warnings) = with_consent(&web, principal, &parameters, change, create).await?;
    let location = format!("{}{QUEUES_PATH}/{name}", forwarded::prefix(&head.headers));
    let headers = [(header::LOCATION, location)];
    let view = DefinitionView { warnings, ..DefinitionView::from(created.queue) };
    Ok((StatusCode::CREATED, headers, Json(view)).into_response())
}

pub(super) async fn change(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    let parameters = Parameters::read(query(&head.uri), &[KEEP_WAITING, DELETE_RECORDS])?;
    let discards_waiting =
        parameters.text(KEEP_WAITING).is_some() && !parameters.safeguard(KEEP_WAITING)?;
    let body: QueueChange = web.read_json(&head.headers, body).await?;
    let (set, unset) = (settings(&body.settings)?, null_keys(&body.settings));
    let request = v1::QueueServiceUpdateRequest { name, set, unset, validate_only: false };
    let (principal, change) = (&caller.principal, queue_change(&request, discards_waiting));
    let with_decision = v1::QueueFilterServiceUpdateRequest {
        update: Some(request),
        discard_waiting: discards_waiting,
    };
    let update = web.service.queues().update_filter(principal, with_decision).boxed();
    let (updated, warnings) = with_consent(&web, principal, &parameters, change, update).await?;
    Ok(Json(DefinitionView { warnings, ..DefinitionView::from(updated.queue) }).into_response())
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
