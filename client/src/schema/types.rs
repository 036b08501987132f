//! The registry's data types, and their conversions from and to the wire.

use highwater_wire::schema::Guid;
use highwater_wire::v1;

use super::enums::{Compatibility, Mode, SchemaType};
use crate::error::AdminError;
use crate::types::required;

/// Whether soft-deleted versions count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deleted {
    /// Only versions that are not deleted.
    #[default]
    Exclude,
    /// Soft-deleted versions too.
    Include,
    /// Only soft-deleted versions.
    Only,
}

impl Deleted {
    pub(super) fn to_wire(self) -> i32 {
        i32::from(match self {
            Self::Exclude => v1::DeletedFilter::Unspecified,
            Self::Include => v1::DeletedFilter::Include,
            Self::Only => v1::DeletedFilter::Only,
        })
    }
}

/// A schema that another schema uses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Reference {
    /// An Avro type's full name, a Protobuf import path, or the URL in a JSON Schema `$ref`.
    pub name: String,
    /// The subject that has the schema.
    pub subject: String,
    /// The version of that subject. A request may give [`LATEST_VERSION`](super::LATEST_VERSION).
    pub version: i32,
}

impl Reference {
    /// Creates a reference.
    pub fn new(name: impl Into<String>, subject: impl Into<String>, version: i32) -> Self {
        Self { name: name.into(), subject: subject.into(), version }
    }
}

/// The contents of a schema. Equal definitions have the same ID in every subject.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Definition {
    /// The language.
    pub schema_type: SchemaType,
    /// The schema, of at most 1 MiB. Protobuf is source text or a base64 `FileDescriptorProto`.
    pub text: String,
    /// The schemas that it uses.
    pub references: Vec<Reference>,
    /// A JSON object that the registry stores and returns. Without one, a new version inherits
    /// the latest version's.
    pub metadata: Option<String>,
}

impl Definition {
    /// Creates a definition without references or metadata.
    pub fn new(schema_type: SchemaType, text: impl Into<String>) -> Self {
        Self { schema_type, text: text.into(), references: Vec::new(), metadata: None }
    }

    /// Adds references.
    #[must_use]
    pub fn references(mut self, references: impl IntoIterator<Item = Reference>) -> Self {
        self.references.extend(references);
        self
    }

    /// Sets the metadata.
    #[must_use]
    pub fn metadata(self, metadata: Option<String>) -> Self {
        Self { metadata, ..self }
    }

    pub(super) fn to_wire(&self) -> v1::SchemaDefinition {
        let reference =
            |Reference { name, subject, version }| v1::SchemaReference { name, subject, version };
        v1::SchemaDefinition {
            r#type: self.schema_type.to_wire(),
            text: self.text.clone(),
            references: self.references.iter().cloned().map(reference).collect(),
            metadata: self.metadata.clone().unwrap_or_default(),
        }
    }

    fn from_wire(wire: v1::SchemaDefinition) -> Result<Self, AdminError> {
        let reference =
            |v1::SchemaReference { name, subject, version }| Reference { name, subject, version };
        Ok(Self {
            schema_type: required(SchemaType::from_wire(wire.r#type), "schema type")?,
            text: wire.text,
            references: wire.references.into_iter().map(reference).collect(),
            metadata: Some(wire.metadata).filter(|metadata| !metadata.is_empty()),
        })
    }
}

/// A registered schema, as one version of one subject.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SchemaVersion {
    /// The subject.
    pub subject: String,
    /// Its version in the subject, from 1.
    pub version: i32,
    /// The ID that events carry. It never identifies another schema.
    pub id: i32,
    /// The identifier that events can carry in a header instead.
    pub guid: Option<Guid>,
    /// The schema. A list has only its type, unless the [filter](super::VersionFilter::with_text)
    /// asks for more.
    pub definition: Definition,
    /// Whether the version is soft-deleted.
    pub is_deleted: bool,
}

impl SchemaVersion {
    /// Describes a version of another registry, to [import](super::Schemas::import) it.
    pub fn new(subject: impl Into<String>, version: i32, id: i32, definition: Definition) -> Self {
        Self { subject: subject.into(), version, id, guid: None, definition, is_deleted: false }
    }

    pub(super) fn from_wire(wire: Option<v1::SchemaVersion>) -> Result<Self, AdminError> {
        let wire = required(wire, "schema version")?;
        Ok(Self {
            subject: wire.subject,
            version: wire.version,
            id: wire.id,
            guid: Guid::parse(&wire.guid),
            definition: Definition::from_wire(required(wire.definition, "schema")?)?,
            is_deleted: wire.is_deleted,
        })
    }
}

/// The result of a registration.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Registered {
    /// The new or existing version.
    pub version: SchemaVersion,
    /// Whether the last attempt added the version. False if the subject already had the schema.
    pub is_new: bool,
}

/// The result of a compatibility check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompatibilityCheck {
    /// Whether the schema is compatible.
    pub is_compatible: bool,
    /// One sentence for each incompatibility, with the field and the rule that it breaks.
    pub messages: Vec<String>,
    /// The level that was applied.
    pub compatibility: Compatibility,
}

/// The settings that a subject, or the whole registry, has of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The compatibility level.
    pub compatibility: Option<Compatibility>,
    /// The mode.
    pub mode: Option<Mode>,
    /// Whether every registration and lookup normalizes its schema.
    pub normalize: Option<bool>,
}

impl Settings {
    pub(super) fn from_wire(wire: Option<v1::SchemaSettings>) -> Self {
        let wire = wire.unwrap_or_default();
        Self {
            compatibility: Compatibility::from_wire(wire.compatibility),
            mode: Mode::from_wire(wire.mode),
            normalize: wire.normalize,
        }
    }
}

/// The settings that apply to a subject or to the whole registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EffectiveSettings {
    /// The compatibility level.
    pub compatibility: Compatibility,
    /// The mode.
    pub mode: Mode,
    /// Whether every registration and lookup normalizes its schema.
    pub normalize: bool,
    /// The settings that are not inherited.
    pub own: Settings,
}

impl EffectiveSettings {
    pub(super) fn from_wire(
        own: Settings,
        effective: Option<v1::SchemaSettings>,
    ) -> Result<Self, AdminError> {
        let Settings { compatibility, mode, normalize } = Settings::from_wire(effective);
        Ok(Self {
            compatibility: required(compatibility, "compatibility level")?,
            mode: required(mode, "mode")?,
            normalize: normalize.unwrap_or(false),
            own,
        })
    }
}

/// A summary of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subject {
    /// Its name.
    pub name: String,
    /// The number of its versions.
    pub versions: u32,
    /// Its highest version, without the text. `None` if the subject only has settings.
    pub latest: Option<SchemaVersion>,
    /// The settings that it has of its own.
    pub settings: Settings,
}

impl Subject {
    pub(super) fn from_wire(wire: v1::Subject) -> Result<Self, AdminError> {
        Ok(Self {
            name: wire.name,
            versions: wire.versions,
            latest: wire.latest.map(|it| SchemaVersion::from_wire(Some(it))).transpose()?,
            settings: Settings::from_wire(wire.settings),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_parse_in_any_case_and_errors_list_them() {
        assert_eq!("full-transitive".parse(), Ok(Compatibility::FullTransitive));
        assert_eq!("Protobuf".parse(), Ok(SchemaType::Protobuf));
        assert_eq!(
            "off".parse::<Mode>().unwrap_err(),
            "'off' is not a valid mode: use one of READWRITE, READONLY, IMPORT"
        );
    }
}
