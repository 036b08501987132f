//! Turns the schema of a request into the form in which it is compared and stored.

use std::collections::HashSet;

use highwater_proto::internal::StoredSchema;
use highwater_proto::typed::excerpt;
use highwater_proto::v1::{self, SchemaDefinition};
use highwater_schemas::Schema;
use highwater_schemas::limits::{IMPORTS_MAX, SCHEMA_BYTES_MAX};
use parking_lot::RwLock;
use prost::Message;

use super::digest::Digest;
use super::errors::invalid_schema;
use super::parser::{Imports, unknown_reference};
use super::registry::{Registry, Version};
use crate::error::{BrokerError, SchemaErrorKind};

const METADATA_BYTES_MAX: usize = 64 << 10;
const REFERENCE_NAME_BYTES_MAX: usize = 1_024;

/// A valid schema that may not be registered yet.
pub(super) struct Candidate {
    pub(super) schema: Schema,
    pub(super) stored: StoredSchema,
    pub(super) is_normalized: bool,
    /// The IDs that the references named when the schema was parsed, in their stored order.
    pub(super) reference_ids: Vec<i32>,
    /// See [`Imports::ambiguity`]. Only an import may register such a schema.
    pub(super) ambiguity: Option<String>,
}

impl Candidate {
    /// Parses a schema for `subject`, without holding the lock.
    pub(super) fn parse(
        registry: &RwLock<Registry>,
        subject: &str,
        definition: Option<&SchemaDefinition>,
        normalize: bool,
    ) -> Result<Self, BrokerError> {
        let mut definition = checked(definition)?;
        let registry = registry.read();
        let is_normalized = normalize || registry.effective_settings(subject).normalize();
        if is_normalized {
            definition.references.sort_by(|a, b| a.name.cmp(&b.name));
        }
        let (mut reference_ids, mut reference_digests) = (Vec::new(), Vec::new());
        for reference in &mut definition.references {
            let version = registry.resolve(&reference.subject, reference.version, true);
            let version = version.map_err(|_| unknown_reference(reference))?;
            let entry = registry.entry(version.id).ok_or_else(|| unknown_reference(reference))?;
            reference.version = version.number;
            reference_ids.push(version.id);
            reference_digests.push((reference.name.clone(), entry.digest));
        }
        let imports = Imports::collect(&registry, &definition)?;
        drop(registry);

        let schema = imports.parse(&definition)?;
        let mut normalized = SchemaDefinition {
            r#type: definition.r#type,
            text: schema.normalized_text(),
            references: definition.references.clone(),
            metadata: String::new(),
        };
        normalized.references.sort_by(|a, b| a.name.cmp(&b.name));
        definition.text = if is_normalized { normalized.text.clone() } else { schema.text() };
        if definition.text.len() > SCHEMA_BYTES_MAX {
            return Err(SchemaErrorKind::TooLarge.error(format!(
                "the schema has {} bytes as the registry prints it, and at most \
                 {SCHEMA_BYTES_MAX} are allowed",
                definition.text.len()
            )));
        }
        // A version number can be reused after a permanent deletion, so a reference alone does not
        // determine a schema.
        reference_digests.sort_by(|(a, _), (b, _)| a.cmp(b));
        let referenced = Digest::of(reference_digests.iter().map(|(_, digest)| digest.0));
        let digest_of =
            |it: &SchemaDefinition| Digest::of([&*it.encode_to_vec(), &referenced.0[..]]);
        let stored = StoredSchema {
            digest: digest_of(&definition).to_bytes(),
            normalized_digest: digest_of(&normalized).to_bytes(),
            definition: Some(definition),
            ..StoredSchema::default()
        };
        Ok(Self { schema, stored, is_normalized, reference_ids, ambiguity: imports.ambiguity })
    }
}

/// Checks what does not depend on the schema's language, and fills in the defaults.
fn checked(definition: Option<&SchemaDefinition>) -> Result<SchemaDefinition, BrokerError> {
    let definition = definition.filter(|it| !it.text.trim().is_empty());
    let mut definition = definition.ok_or_else(|| invalid_schema("it is empty"))?.clone();
    match v1::SchemaType::try_from(definition.r#type) {
        Ok(v1::SchemaType::Unspecified) => definition.set_type(v1::SchemaType::Avro),
        Ok(_) => {}
        Err(_) => {
            return Err(invalid_schema(format!("{} is not a schema type", definition.r#type)));
        }
    }
    if definition.references.len() > IMPORTS_MAX {
        let why = format!("a schema may have at most {IMPORTS_MAX} references");
        return Err(SchemaErrorKind::TooLarge.error(why));
    }
    // Some clients list a reference once for each use.
    let mut seen = HashSet::new();
    definition.references.retain(|reference| seen.insert(reference.clone()));
    let mut names = HashSet::new();
    for name in definition.references.iter().map(|reference| &reference.name) {
        if name.is_empty() || name.len() > REFERENCE_NAME_BYTES_MAX {
            let why = format!("a reference's name must have 1 to {REFERENCE_NAME_BYTES_MAX} bytes");
            return Err(invalid_schema(why));
        }
        if !names.insert(name) {
            return Err(invalid_schema(format!("two references are named '{}'", excerpt(name))));
        }
    }
    definition.metadata = canonical_metadata(&definition.metadata)?;
    Ok(definition)
}

/// Returns the metadata with sorted keys and without whitespace, or nothing if it has no values.
fn canonical_metadata(text: &str) -> Result<String, BrokerError> {
    if text.len() > METADATA_BYTES_MAX {
        let why = format!("a schema's metadata may have at most {METADATA_BYTES_MAX} bytes");
        return Err(SchemaErrorKind::TooLarge.error(why));
    }
    if text.is_empty() {
        return Ok(String::new());
    }
    let mut object: serde_json::Map<_, _> = serde_json::from_str(text)
        .map_err(|error| invalid_schema(format!("its metadata is not a JSON object: {error}")))?;
    // Clients differ in whether they omit the members that they do not use.
    object.retain(|_, value| match value {
        serde_json::Value::Array(items) => !items.is_empty(),
        serde_json::Value::Object(members) => !members.is_empty(),
        value => !value.is_null(),
    });
    Ok(if object.is_empty() {
        String::new()
    } else {
        serde_json::Value::Object(object).to_string()
    })
}

impl Registry {
    /// Returns the newest version of `subject` that has `schema`, preferring one that is not
    /// deleted. A schema without metadata matches any metadata, since serializers send none.
    pub(super) fn find_version(
        &self,
        subject: &str,
        schema: &StoredSchema,
        is_normalized: bool,
    ) -> Option<Version> {
        let wanted = schema.definition.as_ref()?;
        let digest = Digest::from_bytes(&schema.digest);
        let normalized_digest = Digest::from_bytes(&schema.normalized_digest);
        let ranked = self.versions(subject).iter().filter_map(|version| {
            let entry = self.entry(version.id)?;
            let is_exact = entry.digest == digest;
            let is_match = is_exact
                || entry.normalized_digest == normalized_digest && {
                    let found = entry.definition();
                    (wanted.metadata.is_empty() || wanted.metadata == found.metadata)
                        && (is_normalized
                            || wanted.text == found.text && wanted.references == found.references)
                };
            is_match.then_some((!version.is_deleted, is_exact, *version))
        });
        ranked.max_by_key(|(is_live, is_exact, _)| (*is_live, *is_exact)).map(|(.., it)| it)
    }
}
