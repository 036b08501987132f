//! The JSON forms of schemas and versions.

use highwater_wire::v1;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::web::http_error::{HttpError, required};

/// A schema that another schema uses.
#[derive(Deserialize, Serialize)]
pub(super) struct Reference {
    pub(super) name: String,
    pub(super) subject: String,
    pub(super) version: i32,
}

/// A schema, independent of any subject.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaView {
    pub(super) id: i32,
    guid: String,
    schema_type: &'static str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Box<RawValue>>,
    pub(super) schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_id: Option<i32>,
}

/// A schema as one version of a subject.
#[derive(Serialize)]
pub(super) struct VersionView {
    subject: String,
    pub(super) version: i32,
    #[serde(flatten)]
    pub(super) schema: SchemaView,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
}

impl VersionView {
    pub(super) fn new(found: v1::SchemaVersion) -> Result<Self, HttpError> {
        let v1::SchemaVersion { subject, version, id, guid, definition, is_deleted } = found;
        let definition = required(definition, "definition")?;
        let schema_type = definition.r#type().name();
        let to_view =
            |v1::SchemaReference { name, subject, version }| Reference { name, subject, version };
        let schema = SchemaView {
            id,
            guid,
            schema_type,
            references: definition.references.into_iter().map(to_view).collect(),
            metadata: RawValue::from_string(definition.metadata).ok(),
            schema: definition.text,
            max_id: None,
        };
        Ok(Self { subject, version, schema, deleted: is_deleted })
    }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;

    use super::*;
    use crate::web::schemas::render_error;

    #[test]
    fn version_without_a_definition_is_a_server_error() {
        let error = VersionView::new(v1::SchemaVersion::default()).err().unwrap();
        assert_eq!(render_error(&error).status(), StatusCode::INTERNAL_SERVER_ERROR);
        assert!(error.detail.contains("'definition'"), "{}", error.detail);
    }
}
