//! Listing and setting quotas. The JSON keys match those of `broker-cli quota`.

use std::num::NonZeroU64;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use highwater_wire::internal::AlterQuota;
use serde::{Deserialize, Serialize};

use super::query;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct QuotaListView {
    quotas: Vec<QuotaView>,
}

/// A quota. A limit that is not set is null.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct QuotaView {
    /// `*` is the default for every user; empty is any user.
    #[serde(default)]
    user: String,
    /// `*` is the default for every client ID; empty is any client ID.
    #[serde(default)]
    client_id: String,
    publish_bytes_per_s: Option<NonZeroU64>,
    consume_bytes_per_s: Option<NonZeroU64>,
    requests_per_s: Option<NonZeroU64>,
    connections: Option<NonZeroU64>,
}

pub(super) async fn list(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    Parameters::read(query(&uri), &[])?;
    let stored = web.service.quotas().list(&caller.principal)?;
    let quotas = stored.iter().map(|(client_id, quota)| QuotaView {
        user: quota.user.clone(),
        client_id: client_id.to_owned(),
        publish_bytes_per_s: NonZeroU64::new(quota.publish_bytes_per_s),
        consume_bytes_per_s: NonZeroU64::new(quota.consume_bytes_per_s),
        requests_per_s: NonZeroU64::new(quota.requests_per_s),
        connections: NonZeroU64::new(quota.connections),
    });
    Ok(Json(QuotaListView { quotas: quotas.collect() }).into_response())
}

/// Replaces all limits of one quota. Without any, the quota is removed.
pub(super) async fn replace(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<StatusCode, HttpError> {
    let quota: QuotaView = web.read_change(request).await?;
    // The service takes 0 for a limit that is not set.
    let stored = |limit: Option<NonZeroU64>| Some(limit.map_or(0, NonZeroU64::get));
    let change = AlterQuota {
        user: quota.user,
        client_id: Some(quota.client_id).filter(|id| !id.is_empty()),
        publish_bytes_per_s: stored(quota.publish_bytes_per_s),
        consume_bytes_per_s: stored(quota.consume_bytes_per_s),
        requests_per_s: stored(quota.requests_per_s),
        connections: stored(quota.connections),
    };
    let validate_only = false;
    web.service.quotas().alter(&caller.principal, change, validate_only).await?;
    Ok(StatusCode::NO_CONTENT)
}
