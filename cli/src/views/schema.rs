//! The JSON views of subjects, schemas and their settings.

use highwater_client::schema::{Definition, Reference, SchemaVersion, Subject};
use serde::Serialize;

/// A version without its schema.
#[derive(Debug, Serialize)]
pub(crate) struct SchemaVersionView<'a> {
    pub(crate) subject: &'a str,
    pub(crate) version: i32,
    pub(crate) id: i32,
    guid: Option<String>,
    #[serde(rename = "type")]
    pub(crate) schema_type: &'static str,
    pub(crate) deleted: bool,
}

impl<'a> From<&'a SchemaVersion> for SchemaVersionView<'a> {
    fn from(version: &'a SchemaVersion) -> Self {
        Self {
            subject: &version.subject,
            version: version.version,
            id: version.id,
            guid: version.guid.map(|guid| guid.to_string()),
            schema_type: version.definition.schema_type.as_str(),
            deleted: version.is_deleted,
        }
    }
}

/// A version, as `schema get` prints it.
#[derive(Debug, Serialize)]
pub(crate) struct SchemaView<'a> {
    #[serde(flatten)]
    version: SchemaVersionView<'a>,
    schema: &'a str,
    references: Vec<ReferenceView<'a>>,
    metadata: Option<serde_json::Value>,
}

#[derive(Debug, Serialize)]
struct ReferenceView<'a> {
    name: &'a str,
    subject: &'a str,
    version: i32,
}

impl<'a> From<&'a SchemaVersion> for SchemaView<'a> {
    fn from(version: &'a SchemaVersion) -> Self {
        let Definition { text, references, metadata, .. } = &version.definition;
        let reference = |Reference { name, subject, version, .. }: &'a Reference| ReferenceView {
            name,
            subject,
            version: *version,
        };
        Self {
            version: version.into(),
            schema: text,
            references: references.iter().map(reference).collect(),
            metadata: metadata.as_deref().and_then(|text| serde_json::from_str(text).ok()),
        }
    }
}

/// The result of `schema register`.
#[derive(Debug, Serialize)]
pub(crate) struct RegisteredView<'a> {
    #[serde(flatten)]
    pub(crate) version: SchemaVersionView<'a>,
    pub(crate) new: bool,
}

/// A subject, as `schema list` prints it. Its settings are null unless it has its own.
#[derive(Debug, Serialize)]
pub(crate) struct SubjectView<'a> {
    pub(crate) subject: &'a str,
    pub(crate) versions: u32,
    pub(crate) latest: Option<SchemaVersionView<'a>>,
    pub(crate) compatibility: Option<&'static str>,
    pub(crate) mode: Option<&'static str>,
}

impl<'a> From<&'a Subject> for SubjectView<'a> {
    fn from(subject: &'a Subject) -> Self {
        Self {
            subject: &subject.name,
            versions: subject.versions,
            latest: subject.latest.as_ref().map(Into::into),
            compatibility: subject.settings.compatibility.map(|level| level.as_str()),
            mode: subject.settings.mode.map(|mode| mode.as_str()),
        }
    }
}

/// The result of `schema check`.
#[derive(Debug, Serialize)]
pub(crate) struct SchemaCheckView<'a> {
    pub(crate) subject: &'a str,
    pub(crate) compatible: bool,
    pub(crate) compatibility: &'static str,
    pub(crate) messages: &'a [String],
}

/// The result of `schema compatibility` or `schema mode`.
#[derive(Debug, Serialize)]
pub(crate) struct SchemaSettingView<'a> {
    /// Null for the whole registry.
    pub(crate) subject: Option<&'a str>,
    #[serde(flatten)]
    pub(crate) setting: SchemaSetting,
    pub(crate) inherited: bool,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SchemaSetting {
    Compatibility(&'static str),
    Mode(&'static str),
}

/// The result of `schema delete`.
#[derive(Debug, Serialize)]
pub(crate) struct SchemaDeletionView<'a> {
    pub(crate) subject: &'a str,
    pub(crate) versions: &'a [i32],
    pub(crate) permanent: bool,
}

/// What `schema import` and `backup restore` change in the registry.
#[derive(Debug, Serialize)]
pub(crate) struct SchemaImportView {
    pub(crate) added_versions: usize,
    pub(crate) existing_versions: usize,
    pub(crate) changed_subjects: usize,
    pub(crate) omitted: Vec<String>,
}
