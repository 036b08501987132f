//! Resetting a consumer group's offsets, and deleting a group. Both fail while it has members.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use highwater_wire::v1;
use highwater_wire::v1::loss_service_preview_request::Change;
use serde::{Deserialize, Serialize};

use super::consent::{DELETE_RECORDS, with_consent};
use super::query;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, positions};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct GroupReset {
    #[cfg_attr(test, schemars(with = "super::schemas::Name"))]
    topic: String,
    /// start, end, an offset or @TIME.
    to: String,
    /// Default: all.
    #[cfg_attr(test, schemars(length(min = 1)))]
    partitions: Option<Vec<u32>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ResetOutcomeView {
    group: String,
    /// False for a dry run.
    executed: bool,
    offsets: Vec<ResetOffsetView>,
    /// Only after a reset that skips events.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ResetOffsetView {
    topic: String,
    partition: u32,
    to: i64,
}

pub(super) async fn reset(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (head, body) = request.into_parts();
    let parameters = Parameters::read(query(&head.uri), &["dry_run", DELETE_RECORDS])?;
    let dry_run = parameters.dry_run()?;
    if !dry_run {
        web.check_writable()?;
    }
    let GroupReset { topic, to, partitions } = web.read_json(&head.headers, body).await?;
    let to = positions::parse_position("to", &to, web.service.clock.wall_ms())?
        .ok_or_else(|| HttpError::invalid("to", "must be start, end, an offset or @TIME"))?;
    // The service takes an empty list for all partitions.
    if partitions.as_ref().is_some_and(Vec::is_empty) {
        return Err(HttpError::invalid("partitions", "is empty; omit it to reset all partitions"));
    }
    let request = v1::ResetOffsetsRequest {
        group: group.clone(),
        topic,
        to: Some(to),
        dry_run,
        partitions: partitions.unwrap_or_default(),
    };
    let (principal, change) = (&caller.principal, Change::ResetOffsets(request.clone()));
    if !dry_run {
        web.service.offsets().authorize_reset(principal, &request).await?;
    }
    let reset = web.service.offsets().reset_anywhere(principal, request);
    let (reset, warnings) = with_consent(&web, principal, &parameters, change, reset).await?;
    let offsets = reset.offsets.into_iter().map(|it| ResetOffsetView {
        topic: it.topic,
        partition: it.partition,
        to: it.offset,
    });
    Ok(Json(ResetOutcomeView { group, executed: !dry_run, offsets: offsets.collect(), warnings })
        .into_response())
}

pub(super) async fn delete(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<StatusCode, HttpError> {
    web.check_writable()?;
    Parameters::read(query(&uri), &[])?;
    web.service.groups().delete_anywhere(&caller.principal, &group).await?;
    Ok(StatusCode::NO_CONTENT)
}
