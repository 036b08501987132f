//! The routes that find a schema by the ID or GUID that an event carries.

use axum::Json;
use highwater_wire::v1;
use highwater_wire::v1::schema_service_get_schema_request::Key;
use serde_json::{Value, json};

use super::request::{Call, DEFAULT_CONTEXT};
use super::views::SchemaView;
use crate::web::http_error::HttpError;

/// Ignores the parameter `subject`, which clients send to select a context.
async fn find(call: &Call) -> Result<SchemaView, HttpError> {
    let key = match call.segment("guid") {
        Some(guid) => Key::Guid(guid.to_owned()),
        None => Key::Id(call.id()?),
    };
    let request =
        v1::SchemaServiceGetSchemaRequest { key: Some(key), serialized: call.is_serialized() };
    let found = call.web.service.schemas().get(&call.principal, request).await?;
    Ok(call.view(found.version).await?.schema)
}

pub(super) async fn schema(call: Call) -> Result<Json<SchemaView>, HttpError> {
    let mut view = find(&call).await?;
    if call.flag("fetchMaxId")? {
        view.max_id = call.web.service.schemas().highest_id(&call.principal).await?;
    }
    Ok(Json(view))
}

pub(super) async fn text(call: Call) -> Result<String, HttpError> {
    Ok(find(&call).await?.schema)
}

pub(super) async fn ids_of_guid(call: Call) -> Result<Json<Value>, HttpError> {
    let id = find(&call).await?.id;
    Ok(Json(json!([{"context": DEFAULT_CONTEXT, "id": id}])))
}
