//! The part of a manifest that declares subjects and the registry's settings.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use highwater_client::schema::{Compatibility, Definition, Guid, Mode, SchemaType, Settings};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::failure::Failure;
use crate::schema::file;

/// A subject, or, without versions, the whole registry. `Some(None)` removes a setting.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct SubjectEntry {
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub(crate) compatibility: Option<Option<Named<Compatibility>>>,
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub(crate) mode: Option<Option<Named<Mode>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) normalize: Option<bool>,
    /// Oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) versions: Vec<VersionEntry>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct VersionEntry {
    /// The number by which references in the files name this entry. The registry may choose another.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<i32>,
    /// The ID to register the schema with, together with `version` and `guid`, if those are free.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) guid: Option<String>,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub(crate) schema_type: Option<Named<SchemaType>>,
    /// The level at which this entry alone is checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compatibility: Option<Named<Compatibility>>,
    #[serde(skip_serializing)]
    pub(crate) file: Option<PathBuf>,
    /// The schema's text. In a file, JSON may be written as YAML.
    pub(crate) schema: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) references: Vec<ReferenceEntry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<serde_json::Map<String, serde_json::Value>>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReferenceEntry {
    pub(crate) name: String,
    pub(crate) subject: String,
    /// `None` is the subject's last version in the files, or else its latest in the cluster.
    pub(crate) version: Option<i32>,
}

/// A value that is written as its name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Named<T>(pub(crate) T);

impl<'de, T: FromStr<Err = String>> Deserialize<'de> for Named<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map(Self).map_err(D::Error::custom)
    }
}

impl<T: Display> Serialize for Named<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

/// Distinguishes a key without a value from an absent key.
fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

impl SubjectEntry {
    pub(crate) fn from_settings(settings: Settings) -> Self {
        Self {
            compatibility: settings.compatibility.map(|level| Some(Named(level))),
            mode: settings.mode.map(|mode| Some(Named(mode))),
            normalize: settings.normalize,
            versions: Vec::new(),
        }
    }

    /// Returns `settings` with the declared changes.
    pub(crate) fn applied_to(&self, mut settings: Settings) -> Settings {
        if let Some(level) = self.compatibility {
            settings.compatibility = level.map(|it| it.0);
        }
        if let Some(mode) = self.mode {
            settings.mode = mode.map(|it| it.0);
        }
        settings.normalize = self.normalize.or(settings.normalize);
        settings
    }

    /// Makes the paths of schema files relative to the manifest's directory.
    pub(super) fn resolve_paths(&mut self, directory: &Path) {
        for version in &mut self.versions {
            version.file = version.file.take().map(|file| directory.join(file));
        }
    }
}

impl VersionEntry {
    /// Returns the ID and the GUID that the entry asks for.
    pub(crate) fn identity(&self) -> Result<Option<(i32, Option<Guid>)>, Failure> {
        let parse =
            |text| Guid::parse(text).ok_or_else(|| Failure::usage("'guid' is not a valid UUID"));
        match (self.id, self.guid.as_deref().map(parse).transpose()?) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err(Failure::usage("'guid' needs an 'id'")),
            (Some(..=0), _) => Err(Failure::usage("'id' must be at least 1")),
            (Some(id), guid) => Ok(Some((id, guid))),
        }
    }

    /// Reads the schema. The result has no references, because only a plan can number them.
    pub(crate) fn definition(&self) -> Result<Definition, Failure> {
        let schema_type = self.schema_type.map(|it| it.0);
        let definition = match (&self.file, &self.schema) {
            (Some(path), None) => file::read(path, schema_type, "'type'")?,
            (None, Some(text)) => {
                let schema_type = schema_type.map_or_else(|| file::infer(text), Ok);
                let hint = "set 'type' to avro, protobuf or json";
                Definition::new(schema_type.map_err(|why| Failure::usage(why).hint(hint))?, text)
            }
            _ => return Err(Failure::usage("it needs either 'file' or 'schema'")),
        };
        let metadata = self.metadata.clone().map(|it| serde_json::Value::Object(it).to_string());
        Ok(definition.metadata(metadata))
    }
}
