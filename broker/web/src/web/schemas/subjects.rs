//! The routes that register, find, check and delete the versions of one subject.

use axum::Json;
use axum::extract::Request;
use futures::TryStreamExt;
use highwater_wire::schema::LATEST_VERSION;
use highwater_wire::typed::excerpt;
use highwater_wire::v1;
use highwater_wire::v1::schema_service_list_versions_request::Filter;
use serde_json::{Value, json};

use super::lists;
use super::request::{Call, SchemaBody};
use super::views::VersionView;
use crate::error::SchemaErrorKind;
use crate::service::ImportSource;
use crate::web::http_error::{HttpError, required};

pub(super) async fn register(call: Call, request: Request) -> Result<Json<Value>, HttpError> {
    let mut body: SchemaBody = call.json(request).await?;
    // Clients send an ID of 0 or -1, and a version of 0, to let the registry choose.
    let id = body.id.filter(|id| *id > 0);
    let version = body.version.filter(|version| matches!(*version, LATEST_VERSION | 1..));
    let request = v1::SchemaServiceRegisterRequest {
        subject: call.subject()?,
        definition: Some(body.take_definition()?),
        normalize: call.flag("normalize")?,
        id,
        version,
        guid: id.and(body.guid).unwrap_or_default(),
    };
    let schemas = call.web.service.schemas();
    let registered =
        schemas.register_from(&call.principal, request, ImportSource::Confluent).await?;
    let v1::SchemaVersion { id, guid, version, .. } = required(registered.version, "version")?;
    // Without the text: Python's client would cache it in place of the serialized descriptor that
    // it has sent, and that its Protobuf deserializer needs.
    Ok(Json(json!({"id": id, "guid": guid, "version": version})))
}

pub(super) async fn lookup(call: Call, request: Request) -> Result<Json<VersionView>, HttpError> {
    let mut body: SchemaBody = call.json(request).await?;
    let request = v1::SchemaServiceLookupRequest {
        subject: call.subject()?,
        definition: Some(body.take_definition()?),
        normalize: call.flag("normalize")?,
        include_deleted: call.flag("deleted")?,
        serialized: call.is_serialized(),
    };
    let found = call.web.service.schemas().lookup(&call.principal, request).await?;
    call.view(found.version).await.map(Json)
}

pub(super) async fn check(call: Call, request: Request) -> Result<Json<Value>, HttpError> {
    let mut body: SchemaBody = call.json(request).await?;
    let is_verbose = call.flag("verbose")?;
    let request = v1::SchemaServiceCheckRequest {
        subject: call.subject()?,
        definition: Some(body.take_definition()?),
        version: call.segment("version").map(|_| call.version()).transpose()?,
        normalize: call.flag("normalize")?,
    };
    let (service, principal) = (&call.web.service, &call.principal);
    let checked = match service.schemas().check(principal, request.clone()).await {
        // Build plugins check against `latest` before a subject's first version too.
        Err(error)
            if request.version == Some(LATEST_VERSION)
                && error.reason() == SchemaErrorKind::UnknownSubject.reason() =>
        {
            let request = v1::SchemaServiceCheckRequest { version: None, ..request };
            service.schemas().check(principal, request).await?
        }
        checked => checked?,
    };
    Ok(Json(match is_verbose {
        true => json!({"is_compatible": checked.is_compatible, "messages": checked.messages}),
        false => json!({"is_compatible": checked.is_compatible}),
    }))
}

/// Returns a version of the subject in the path.
pub(super) async fn find(call: &Call, version: i32) -> Result<VersionView, HttpError> {
    let request = v1::SchemaServiceGetVersionRequest {
        subject: call.subject()?,
        version,
        include_deleted: call.flag("deleted")?,
        serialized: call.is_serialized(),
    };
    let found = call.web.service.schemas().get_version(&call.principal, request).await?;
    call.view(found.version).await
}

pub(super) async fn version(call: Call) -> Result<Json<VersionView>, HttpError> {
    find(&call, call.version()?).await.map(Json)
}

pub(super) async fn text(call: Call) -> Result<String, HttpError> {
    Ok(find(&call, call.version()?).await?.schema.schema)
}

/// Returns the highest version whose metadata has every property in the parameters `key` and
/// `value`.
pub(super) async fn latest_with_metadata(call: Call) -> Result<Json<VersionView>, HttpError> {
    let (keys, values): (Vec<&str>, Vec<&str>) =
        (call.parameters("key").collect(), call.parameters("value").collect());
    if keys.len() != values.len() {
        return Err(HttpError::invalid("value", "must be given once for each key"));
    }
    let subject = call.subject()?;
    let request = lists::request(&call, Filter::Subject(subject.clone()))?;
    let request = v1::SchemaServiceListVersionsRequest { include_text: true, ..request };
    let (mut versions, mut latest) = (lists::versions(&call, request), None);
    while let Some(found) = versions.try_next().await? {
        let metadata = required(found.definition, "definition")?.metadata;
        // A version without metadata has an empty text, and so no properties.
        let metadata: Value = serde_json::from_str(&metadata).unwrap_or_default();
        if keys.iter().zip(&values).all(|(key, value)| metadata["properties"][*key] == *value) {
            latest = Some(found.version);
        }
    }
    let latest = latest.ok_or_else(|| {
        let subject = excerpt(&subject);
        let why = format!("no version of subject '{subject}' has these metadata properties");
        SchemaErrorKind::UnknownSchema.error(why)
    })?;
    find(&call, latest).await.map(Json)
}

async fn delete_versions(call: &Call, version: Option<i32>) -> Result<Vec<i32>, HttpError> {
    let (subject, permanent) = (call.subject()?, call.flag("permanent")?);
    let request = v1::SchemaServiceDeleteRequest { subject, version, permanent };
    Ok(call.web.service.schemas().delete(&call.principal, request).await?.versions)
}

pub(super) async fn delete(call: Call) -> Result<Json<Vec<i32>>, HttpError> {
    delete_versions(&call, None).await.map(Json)
}

pub(super) async fn delete_version(call: Call) -> Result<Json<i32>, HttpError> {
    let deleted = delete_versions(&call, Some(call.version()?)).await?.pop();
    Ok(Json(required(deleted, "versions")?))
}
