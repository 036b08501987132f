//! Turns the schema of a request into the form in which it is compared and stored.

use std::collections::HashSet;

use highwater_schemas::Schema;
use highwater_schemas::limits::{IMPORTS_MAX, SCHEMA_BYTES_MAX};
use highwater_schemas::metadata::{self, Metadata};
use highwater_wire::internal::StoredSchema;
use highwater_wire::typed::excerpt;
use highwater_wire::v1::{self, SchemaDefinition};
use parking_lot::RwLock;
use prost::Message;

use super::digest::Digest;
use super::errors::invalid_schema;
use super::parser::{Imports, unknown_reference};
use super::registry::{Registry, Version};
use crate::error::{BrokerError, SchemaErrorKind};

const REFERENCE_NAME_BYTES_MAX: usize = 1_024;

/// The kind of registry that an imported schema comes from. The same Protobuf source can number its
/// messages differently in each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportSource {
    Highwater,
    Confluent,
    /// Either kind, read by a mirror. Its schemas are not normalized, whatever the settings.
    Mirror,
}

/// A schema that may not be registered yet.
pub(super) struct Candidate {
    pub(super) schema: Schema,
    /// In its stored form.
    pub(super) definition: SchemaDefinition,
    pub(super) metadata: Metadata,
    /// A digest of the schemas that it refers to.
    referenced: Digest,
    normalized_digest: Digest,
    /// Why the schema is invalid although it can be read. Only an import may register it.
    pub(super) defect: Option<BrokerError>,
    pub(super) is_normalized: bool,
    /// The IDs that the references named when the schema was parsed, in their stored order.
    pub(super) reference_ids: Vec<i32>,
    /// See [`Imports::ambiguity`]. Only an import may register such a schema.
    ambiguity: Option<String>,
}

impl Candidate {
    /// Parses a schema for `subject`, without holding the lock.
    pub(super) fn parse(
        registry: &RwLock<Registry>,
        subject: &str,
        definition: Option<&SchemaDefinition>,
        normalize: bool,
        import: Option<ImportSource>,
    ) -> Result<Self, BrokerError> {
        let mut definition = checked(definition)?;
        let metadata = Metadata::parse(&definition.metadata)?;
        definition.metadata = metadata.text();
        let registry = registry.read();
        let is_normalized = import != Some(ImportSource::Mirror)
            && (normalize || registry.effective_settings(subject).normalize());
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

        let (schema, defect) = match imports.parse(&definition, Schema::parse) {
            Ok(schema) => (schema, None),
            Err(defect) => match imports.parse(&definition, Schema::parse_lenient) {
                Ok(schema) => (schema, Some(defect)),
                Err(_) => return Err(defect),
            },
        };
        let schema = match import {
            None => schema.submitted(normalize)?,
            Some(ImportSource::Confluent | ImportSource::Mirror) => schema.imported()?,
            Some(ImportSource::Highwater) => schema,
        };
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
        Ok(Self {
            schema,
            definition,
            metadata,
            referenced,
            normalized_digest: digest_of(&normalized, referenced),
            defect,
            is_normalized,
            reference_ids,
            ambiguity: imports.ambiguity,
        })
    }

    pub(super) fn set_metadata(&mut self, metadata: Metadata) -> Result<(), BrokerError> {
        (self.definition.metadata, self.metadata) = (metadata.text(), metadata);
        Ok(metadata::check_size(&self.definition.metadata)?)
    }

    /// Whether the schema needs no references, as when a client has written out the referenced
    /// types. Except in Avro, a defect may be a missing reference.
    pub(super) fn is_self_contained(&self) -> bool {
        self.definition.references.is_empty()
            && (self.defect.is_none() || self.definition.r#type() == v1::SchemaType::Avro)
    }

    /// Fails if only an import may register the schema.
    pub(super) fn check_valid(&mut self) -> Result<(), BrokerError> {
        let ambiguity = self.ambiguity.as_ref().map(invalid_schema);
        self.defect.take().or(ambiguity).map_or(Ok(()), Err)
    }

    pub(super) fn to_stored(&self) -> StoredSchema {
        StoredSchema {
            digest: digest_of(&self.definition, self.referenced).to_bytes(),
            normalized_digest: self.normalized_digest.to_bytes(),
            definition: Some(self.definition.clone()),
            ..StoredSchema::default()
        }
    }
}

fn digest_of(definition: &SchemaDefinition, referenced: Digest) -> Digest {
    Digest::of([&*definition.encode_to_vec(), &referenced.0[..]])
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
    metadata::check_size(&definition.metadata)?;
    Ok(definition)
}

impl Registry {
    /// Returns the newest of `versions` that has the text of `schema`, preferring one that is not
    /// deleted. A schema without metadata matches any metadata, since serializers send none.
    pub(super) fn find_by_text(
        &self,
        versions: &[Version],
        schema: &StoredSchema,
        is_normalized: bool,
    ) -> Option<Version> {
        let wanted = schema.definition.as_ref()?;
        let digest = Digest::from_bytes(&schema.digest);
        let normalized_digest = Digest::from_bytes(&schema.normalized_digest);
        let ranked = versions.iter().filter_map(|version| {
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
