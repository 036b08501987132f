//! Creating, listing, describing, changing and deleting topics. The JSON keys match those of
//! `broker-cli topic`.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use highwater_wire::v1;
use highwater_wire::views::topic::TopicSummaryView;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::consent::{DELETE_RECORDS, reject_losses};
use super::listing::Selection;
use super::{TOPICS_PATH, query};
use crate::service::{offset_range, topic_config};
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, forwarded};

const LIST_PARAMETERS: [&str; 4] = ["prefix", "from", "max", "internal"];

#[cfg(test)]
const PARTITION_STATES: [&str; 5] =
    ["healthy", "under-replicated", "quarantined", "leaderless", "unknown"];

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TopicSpec {
    #[cfg_attr(test, schemars(with = "super::schemas::Name"))]
    name: String,
    /// Default: topics.default_partitions.
    partitions: Option<NonZeroU32>,
    /// Default: topics.default_replication_factor.
    replication_factor: Option<NonZeroU32>,
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "super::schemas::Settings"))]
    config: BTreeMap<String, Value>,
}

/// A JSON merge patch (RFC 7396): absent fields stay, and a `null` setting returns to its default.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TopicChange {
    /// The new count, which can only grow. Keys may then map to other partitions.
    partitions: Option<NonZeroU32>,
    replication_factor: Option<NonZeroU32>,
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "super::schemas::Settings"))]
    config: BTreeMap<String, Value>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicListView {
    topics: Vec<TopicSummaryView>,
    /// The value of `from` for the next page; null on the last.
    next: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicView {
    name: String,
    id: String,
    replication_factor: u32,
    partitions: Vec<PartitionView>,
    /// All settings, with their defaults; empty if the caller may not see them.
    config: BTreeMap<String, String>,
    /// Only while a mirror makes the topic read-only.
    #[serde(skip_serializing_if = "Option::is_none")]
    mirror: Option<String>,
    /// Only after a change that needs attention, such as new partitions under an ordered queue.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// What only the leader knows is null if no leader responded.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct PartitionView {
    partition: u32,
    #[cfg_attr(test, schemars(extend("enum" = PARTITION_STATES)))]
    state: &'static str,
    leader: Option<u64>,
    epoch: u64,
    replicas: Vec<u64>,
    in_sync: Option<Vec<u64>>,
    log_start_offset: Option<i64>,
    high_watermark: Option<i64>,
    size_bytes: Option<u64>,
    /// Earlier offsets are only in the object store.
    #[cfg_attr(test, schemars(extend("x-optional" = true)))]
    local_start_offset: Option<i64>,
    #[cfg_attr(test, schemars(extend("x-optional" = true)))]
    remote_bytes: Option<u64>,
}

impl From<v1::Topic> for TopicView {
    fn from(topic: v1::Topic) -> Self {
        let v1::Topic { name, id, partitions, config, replication_factor } = topic;
        let partitions = partitions.into_iter().map(PartitionView::from).collect();
        Self {
            name,
            id,
            replication_factor,
            partitions,
            config,
            mirror: None,
            warnings: Vec::new(),
        }
    }
}

impl From<v1::Partition> for PartitionView {
    fn from(partition: v1::Partition) -> Self {
        let offsets = offset_range(&partition);
        let is_known = offsets.is_some();
        Self {
            partition: partition.partition,
            state: match partition.state() {
                v1::PartitionState::Unspecified => "unknown",
                v1::PartitionState::Healthy => "healthy",
                v1::PartitionState::UnderReplicated => "under-replicated",
                v1::PartitionState::Leaderless => "leaderless",
                v1::PartitionState::Quarantined => "quarantined",
            },
            leader: Some(partition.leader).filter(|leader| *leader != 0),
            epoch: partition.epoch,
            replicas: partition.replicas,
            in_sync: is_known.then_some(partition.in_sync),
            log_start_offset: offsets.as_ref().map(|offsets| offsets.start),
            local_start_offset: offsets.as_ref().map(|offsets| offsets.start),
            high_watermark: offsets.map(|offsets| offsets.end),
            size_bytes: is_known.then_some(partition.size_bytes),
            remote_bytes: is_known.then_some(0),
        }
    }
}

pub(super) async fn list(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &LIST_PARAMETERS)?;
    let selection = Selection::read(&parameters)?;
    let topics = web.service.topics().list(&caller.principal, parameters.boolean("internal")?)?;
    let (topics, next) = selection.page(topics, |topic| &topic.name);
    let topics = topics.into_iter().map(TopicSummaryView::from).collect();
    Ok(Json(TopicListView { topics, next }).into_response())
}

pub(super) async fn describe(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    Parameters::read(query(&uri), &[])?;
    Ok(Json(view(&web, &caller, &name).await?).into_response())
}

async fn view(
    web: &Web,
    Caller { principal, .. }: &Caller,
    name: &str,
) -> Result<TopicView, HttpError> {
    let mut topic = TopicView::from(web.service.partitions().get_topic(principal, name).await?);
    topic.mirror = web.service.mirrors().mirror_of(principal, name);
    for tiered in web.service.remote().status(principal, name).await?.partitions {
        if let Some(partition) = topic.partitions.get_mut(tiered.partition as usize) {
            partition.local_start_offset = tiered.is_known().then_some(tiered.local_start_offset);
            partition.remote_bytes = tiered.is_known().then_some(tiered.remote_bytes);
        }
    }
    Ok(topic)
}

pub(super) async fn create(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    Parameters::read(query(&head.uri), &[])?;
    let TopicSpec { name, partitions, replication_factor, config } =
        web.read_json(&head.headers, body).await?;
    topic_config::check_names(&null_keys(&config))?;
    let request = v1::TopicServiceCreateRequest {
        name,
        partitions: partitions.map_or(0, NonZeroU32::get),
        replication_factor: replication_factor.map_or(0, NonZeroU32::get),
        config: settings(&config)?,
    };
    let topic = web.service.topics().create(&caller.principal, request).await?;
    let location = format!("{}{TOPICS_PATH}/{}", forwarded::prefix(&head.headers), topic.name);
    let headers = [(header::LOCATION, location)];
    Ok((StatusCode::CREATED, headers, Json(TopicView::from(topic))).into_response())
}

/// Changes a topic's settings, partition count and replication factor, after validating all three.
pub(super) async fn change(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    let parameters = Parameters::read(query(&head.uri), &[DELETE_RECORDS])?;
    let may_delete_records = parameters.boolean(DELETE_RECORDS)?;
    let TopicChange { partitions, replication_factor, config } =
        web.read_json(&head.headers, body).await?;
    let (service, principal) = (&web.service, &caller.principal);
    let replication = replication_factor.map(|factor| v1::SetReplicationFactorRequest {
        topic: name.clone(),
        replication_factor: factor.get(),
        validate_only: false,
    });
    let has_update = partitions.is_some() || !config.is_empty() || replication.is_none();
    let mut warnings = Vec::new();
    if has_update {
        let request = v1::TopicServiceUpdateRequest {
            name: name.clone(),
            set: settings(&config)?,
            unset: null_keys(&config),
            partitions: partitions.map_or(0, NonZeroU32::get),
        };
        let update = service.topics().begin_update(principal, request).await?;
        if let Some(request) = replication.clone() {
            let request = v1::SetReplicationFactorRequest { validate_only: true, ..request };
            service.cluster().set_replication_factor(principal, request).await?;
        }
        let plan = update.plan().await?;
        let preview = service.inspection().preview_update(principal, &plan).await?;
        warnings.extend(preview.losses.into_iter().map(|it| it.text));
        if !may_delete_records && (plan.deletion.is_destructive() || !warnings.is_empty()) {
            reject_losses(
                &[vec![format!("this change {}", preview.summary)], warnings.clone()].concat(),
            )?;
        }
        warnings.extend(update.apply().await?);
    }
    if let Some(request) = replication {
        service.cluster().set_replication_factor(principal, request).await.map_err(|error| {
            let error = HttpError::from(error);
            if has_update { error.after("only replication_factor was not changed") } else { error }
        })?;
    }
    // The permission to change a topic does not imply the permission to see it.
    if service.partitions().visible_topic(principal, &name).is_none() {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let topic = view(&web, &caller, &name).await?;
    Ok(Json(TopicView { warnings, ..topic }).into_response())
}

pub(super) async fn delete(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<StatusCode, HttpError> {
    web.check_writable()?;
    Parameters::read(query(&uri), &[])?;
    web.service.topics().delete(&caller.principal, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns the settings that are not null, as text.
pub(super) fn settings(
    config: &BTreeMap<String, Value>,
) -> Result<BTreeMap<String, String>, HttpError> {
    let setting = |(key, value): (&String, &Value)| match value {
        Value::Null => None,
        Value::String(text) => Some(Ok((key.clone(), text.clone()))),
        Value::Number(_) | Value::Bool(_) => Some(Ok((key.clone(), value.to_string()))),
        Value::Array(_) | Value::Object(_) => {
            Some(Err(HttpError::invalid(key, "must be a string, a number, a boolean or null")))
        }
    };
    config.iter().filter_map(setting).collect()
}

/// Returns the settings that are to have their default.
pub(super) fn null_keys(config: &BTreeMap<String, Value>) -> Vec<String> {
    config.iter().filter(|(_, value)| value.is_null()).map(|(key, _)| key.clone()).collect()
}
