//! Health, what needs attention, and what a change would destroy. The JSON keys match those of
//! `broker-cli cluster health` and `broker-cli apply`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use highwater_wire::v1;
use highwater_wire::v1::preview_loss_request::Change;
use highwater_wire::views::health::HealthFindingView;
use highwater_wire::views::inspection::{Attention, LossPreview};
use serde::Serialize;

use super::query;
use crate::service::Cutoff;
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The cluster's health.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct HealthView {
    /// Whether no finding is a `problem`.
    healthy: bool,
    leaderless_partitions: u32,
    under_replicated_partitions: u32,
    dead_nodes: Vec<u64>,
    findings: Vec<HealthFindingView>,
}

pub(super) async fn health(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<HealthView>, HttpError> {
    Parameters::read(query(&uri), &[])?;
    let report =
        web.service.inspection().survey_health(&caller.principal, true, Cutoff::default()).await?;
    Ok(Json(HealthView {
        healthy: report.is_healthy,
        leaderless_partitions: report.leaderless_partitions,
        under_replicated_partitions: report.under_replicated_partitions,
        findings: report.findings.iter().map(Into::into).collect(),
        dead_nodes: report.dead_node_ids,
    }))
}

pub(super) async fn attention(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<Attention>, HttpError> {
    Parameters::read(query(&uri), &[])?;
    let attention = web.service.inspection().attention(&caller.principal).await?;
    Ok(Json(attention.report.into()))
}

/// Previews deleting a topic, or the trim or the retention that the parameters specify.
pub(super) async fn topic_losses(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<LossPreview>, HttpError> {
    let parameters = Parameters::read(query(&uri), &["before", "retention_ms", "retention_bytes"])?;
    let setting = |it: &str| Some((it.replace('_', "."), parameters.text(it)?.to_owned()));
    let set: BTreeMap<_, _> =
        ["retention_ms", "retention_bytes"].into_iter().filter_map(setting).collect();
    let change = match (parameters.text("before"), set.is_empty()) {
        (None, true) => Change::DeleteTopic(name),
        (None, false) => {
            Change::UpdateTopic(v1::TopicServiceUpdateRequest { name, set, ..Default::default() })
        }
        (Some(before), true) => {
            Change::TrimTopic(v1::TopicTrim { topic: name, before_offsets: parse_offsets(before)? })
        }
        (Some(_), false) => {
            return Err(HttpError::invalid("before", "cannot be combined with a retention"));
        }
    };
    preview(&web, &caller, change).await
}

pub(super) async fn queue_losses(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<LossPreview>, HttpError> {
    Parameters::read(query(&uri), &[])?;
    preview(&web, &caller, Change::DeleteQueue(name)).await
}

pub(super) async fn group_losses(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<LossPreview>, HttpError> {
    Parameters::read(query(&uri), &[])?;
    preview(&web, &caller, Change::DeleteGroup(name)).await
}

async fn preview(
    web: &Web,
    caller: &Caller,
    change: Change,
) -> Result<Json<LossPreview>, HttpError> {
    let preview = web.service.inspection().preview_loss(&caller.principal, change).await?;
    Ok(Json(preview.into()))
}

fn parse_offsets(text: &str) -> Result<BTreeMap<u32, i64>, HttpError> {
    let position = |text: &str| {
        let (partition, offset) = text.split_once(':')?;
        partition.parse().ok().zip(offset.parse().ok())
    };
    let offsets: Option<BTreeMap<u32, i64>> = text.split(',').map(position).collect();
    offsets.filter(|it| it.len() == text.split(',').count()).ok_or_else(|| {
        HttpError::invalid("before", "must be PARTITION:OFFSET,... with each partition once")
    })
}
