//! Managing users, their permissions and their API keys. The JSON keys match those of
//! `broker-cli user`.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use highwater_wire::v1::ResourceKind;
use highwater_wire::views::access::{CreatedKeyView, KeySummaryView, UserView};
use highwater_wire::{duration, v1};
use serde::{Deserialize, Serialize};

use super::listing::Selection;
use super::query;
use crate::access::rights::format_permission;
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct UserSpec {
    name: String,
    /// 8 to 1,024 bytes.
    password: Option<String>,
    /// Permissions, such as `publish topic orders` or `see cluster`.
    #[serde(default)]
    rights: Vec<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct UserChange {
    /// 8 to 1,024 bytes.
    password: String,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct PermissionChange {
    action: PermissionAction,
    /// A permission, such as `publish topic orders` or `see cluster`.
    right: String,
}

#[derive(Deserialize, PartialEq)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
enum PermissionAction {
    Grant,
    Revoke,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct KeySpec {
    /// A duration, such as 90d. Default: never.
    expires: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct UserListView {
    users: Vec<UserView>,
    /// The value of `from` for the next page; null on the last.
    next: Option<String>,
}

fn user_view(user: v1::User) -> UserView {
    let keys = user.keys.into_iter().map(|key| KeySummaryView {
        id: key.id,
        created_at_ms: key.created_at_ms,
        expires_at_ms: Some(key.expires_at_ms).filter(|ms| *ms != 0),
    });
    UserView {
        name: user.name,
        has_password: user.has_password,
        keys: keys.collect(),
        rights: user.rights.iter().map(format_permission).collect(),
        other_rights: user.other_rights,
    }
}

pub(super) async fn list(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &["prefix", "from", "max"])?;
    let selection = Selection::read(&parameters)?;
    let users = web.service.access().users(&caller.principal)?;
    let (users, next) = selection.page(users, |user| &user.name);
    let users = users.into_iter().map(user_view).collect();
    Ok(Json(UserListView { users, next }).into_response())
}

pub(super) async fn describe(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    Parameters::read(query(&uri), &[])?;
    let (user, _) = web.service.access().user(&caller.principal, &name)?.ok_or_else(|| {
        HttpError::new(StatusCode::NOT_FOUND, "UNKNOWN_USER", format!("there is no user '{name}'"))
    })?;
    Ok(Json(user_view(user)).into_response())
}

pub(super) async fn create(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<StatusCode, HttpError> {
    let UserSpec { name, password, rights } = web.read_change(request).await?;
    let rights =
        rights.iter().map(|it| parse_permission("rights", it)).collect::<Result<_, _>>()?;
    let password = password.map(non_empty_password).transpose()?.unwrap_or_default();
    let request = v1::PutUserRequest { name, password, rights, is_new: true };
    web.service.access().put_user(&caller.principal, request).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn change(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<StatusCode, HttpError> {
    let UserChange { password } = web.read_change(request).await?;
    let password = non_empty_password(password)?;
    let request = v1::PutUserRequest { name, password, ..Default::default() };
    web.service.access().put_user(&caller.principal, request).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn delete(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<StatusCode, HttpError> {
    web.check_writable()?;
    Parameters::read(query(&uri), &[])?;
    web.service.access().remove_user(&caller.principal, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn change_permission(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<StatusCode, HttpError> {
    let PermissionChange { action, right } = web.read_change(request).await?;
    let permission = parse_permission("right", &right)?;
    let is_revoked = action == PermissionAction::Revoke;
    web.service.access().change_right(&caller.principal, &name, &permission, is_revoked).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn create_key(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let KeySpec { expires } = web.read_change(request).await?;
    let lifetime_ms = expires.as_deref().map(parse_lifetime_ms).transpose()?.unwrap_or(0);
    let v1::CreateKeyResponse { id, key } =
        web.service.access().create_key(&caller.principal, &name, lifetime_ms).await?;
    Ok((StatusCode::CREATED, Json(CreatedKeyView { id, key })).into_response())
}

pub(super) async fn revoke_key(
    State(web): State<Arc<Web>>,
    PathParams((name, id)): PathParams<(String, String)>,
    caller: Caller,
    uri: Uri,
) -> Result<StatusCode, HttpError> {
    web.check_writable()?;
    Parameters::read(query(&uri), &[])?;
    web.service.access().revoke_key(&caller.principal, &name, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Rejects an empty password, which the service takes for "unchanged".
fn non_empty_password(password: String) -> Result<String, HttpError> {
    if password.is_empty() { Err(HttpError::invalid("password", "is empty")) } else { Ok(password) }
}

/// Rejects zero, which the service takes for "never expires".
fn parse_lifetime_ms(text: &str) -> Result<i64, HttpError> {
    let lifetime =
        duration::parse(text).map_err(|error| HttpError::invalid("expires", error.to_string()))?;
    match i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX) {
        0 => Err(HttpError::invalid("expires", "must be above zero")),
        ms => Ok(ms),
    }
}

/// The inverse of [`format_permission`].
fn parse_permission(field: &str, text: &str) -> Result<v1::Right, HttpError> {
    let invalid = || {
        let why = format!(
            "'{text:.100}' is not a valid permission: write an action (see, publish, consume, ask or admin) \
             and a resource, such as 'publish topic orders' or 'see cluster'"
        );
        HttpError::invalid(field, why)
    };
    let mut parts = text.splitn(3, ' ');
    let word = match parts.next() {
        Some("see") => v1::RightWord::See,
        Some("publish") => v1::RightWord::Publish,
        Some("consume") => v1::RightWord::Consume,
        Some("ask") => v1::RightWord::Ask,
        Some("admin") => v1::RightWord::Admin,
        _ => return Err(invalid()),
    };
    let kind = parts.next().and_then(ResourceKind::named).ok_or_else(invalid)?;
    let name = parts.next().unwrap_or_default().trim().to_owned();
    if name.is_empty() != (kind == ResourceKind::Cluster) {
        return Err(invalid());
    }
    Ok(v1::Right { word: word.into(), kind: kind.into(), name })
}
