//! Managing mirrors. The JSON keys match those of `broker-cli mirror`.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use highwater_wire::v1;
use highwater_wire::views::mirror::{Mirror, MirrorVerification};
use serde::{Deserialize, Serialize};

use super::{MIRRORS_PATH, duration_parameter, query};
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, forwarded};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct MirrorSpec {
    /// A source under mirrors.sources in the nodes' configuration.
    name: String,
    /// Topic names, or prefixes followed by *.
    #[cfg_attr(test, schemars(length(min = 1)))]
    patterns: Vec<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct MirrorChange {
    /// Topic names, or prefixes followed by *.
    #[cfg_attr(test, schemars(length(min = 1)))]
    patterns: Vec<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct MirrorStop {
    /// The topics to stop. Without it, all topics stop and no new ones are added.
    #[cfg_attr(test, schemars(with = "Vec<String>", default, length(min = 1)))]
    patterns: Option<Vec<String>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct MirrorListView {
    mirrors: Vec<Mirror>,
}

fn respond(mirror: v1::Mirror) -> Response {
    Json(Mirror::from(mirror)).into_response()
}

pub(super) async fn list(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    Parameters::read(query(&uri), &[])?;
    let listed = web.service.mirrors().list(&caller.principal).await?;
    let mirrors = listed.mirrors.into_iter().map(Mirror::from).collect();
    Ok(Json(MirrorListView { mirrors }).into_response())
}

pub(super) async fn describe(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    Parameters::read(query(&uri), &[])?;
    Ok(respond(web.service.mirrors().describe(&caller.principal, &name).await?))
}

pub(super) async fn create(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let prefix = forwarded::prefix(request.headers()).to_owned();
    let MirrorSpec { name, patterns } = web.read_change(request).await?;
    let mirror = web.service.mirrors().create(&caller.principal, &name, patterns).await?;
    let headers = [(header::LOCATION, format!("{prefix}{MIRRORS_PATH}/{name}"))];
    Ok((StatusCode::CREATED, headers, respond(mirror)).into_response())
}

pub(super) async fn change(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let MirrorChange { patterns } = web.read_change(request).await?;
    Ok(respond(web.service.mirrors().alter(&caller.principal, &name, patterns).await?))
}

pub(super) async fn promote(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (patterns, timeout) = read_stop(&web, request).await?;
    let promoted =
        web.service.mirrors().promote(&caller.principal, &name, patterns.clone(), timeout);
    Ok(respond_verified(&web, &caller, promoted.await?, patterns).await)
}

pub(super) async fn failover(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (patterns, timeout) = read_stop(&web, request).await?;
    let stopped =
        web.service.mirrors().failover(&caller.principal, &name, patterns.clone(), timeout);
    Ok(respond_verified(&web, &caller, stopped.await?, patterns).await)
}

/// Responds to a switch. It has succeeded even if its verification cannot be read back.
async fn respond_verified(
    web: &Web,
    caller: &Caller,
    mirror: v1::Mirror,
    patterns: Vec<String>,
) -> Response {
    let (mut mirror, use_latest) = (Mirror::from(mirror), true);
    let mirrors = web.service.mirrors();
    let verified =
        mirrors.verify(&caller.principal, &mirror.name, patterns, use_latest, None).await;
    mirror.verification = verified.ok().map(MirrorVerification::from);
    Json(mirror).into_response()
}

pub(super) async fn verify(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &["patterns", "timeout"])?;
    let timeout = duration_parameter(&parameters, "timeout")?;
    let patterns = parameters.text("patterns").into_iter().flat_map(|list| list.split(','));
    let (patterns, use_latest) = (patterns.map(str::to_owned).collect(), false);
    let verified =
        web.service.mirrors().verify(&caller.principal, &name, patterns, use_latest, timeout);
    Ok(Json(MirrorVerification::from(verified.await?)).into_response())
}

/// Reads the patterns and the timeout of a promotion or a failover.
async fn read_stop(
    web: &Web,
    request: Request,
) -> Result<(Vec<String>, Option<Duration>), HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    let timeout =
        duration_parameter(&Parameters::read(query(&head.uri), &["timeout"])?, "timeout")?;
    let MirrorStop { patterns } = web.read_json(&head.headers, body).await?;
    // A script that has selected no topics must not stop all of them.
    if patterns.as_ref().is_some_and(Vec::is_empty) {
        return Err(HttpError::invalid(
            "patterns",
            "must not be empty; omit it to stop all topics",
        ));
    }
    Ok((patterns.unwrap_or_default(), timeout))
}

pub(super) async fn delete(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<StatusCode, HttpError> {
    web.check_writable()?;
    Parameters::read(query(&uri), &[])?;
    web.service.mirrors().delete(&caller.principal, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}
