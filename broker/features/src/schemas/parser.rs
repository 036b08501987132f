//! Parses schemas together with the schemas that they refer to, and caches the registered ones.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use highwater_schemas::limits::{IMPORTED_BYTES_MAX, IMPORTS_MAX};
use highwater_schemas::versions::collect_imports;
use highwater_schemas::{Import, Schema, SchemaError, SchemaType};
use highwater_wire::schema::{LATEST_VERSION, SchemaKey};
use highwater_wire::typed::excerpt;
use highwater_wire::v1::{self, SchemaDefinition, SchemaReference};
use parking_lot::{Mutex, RwLock};

use super::digest::Digest;
use super::errors::invalid_schema;
use super::registry::Registry;
use crate::error::{BrokerError, SchemaErrorKind};

/// The text that one generation of the cache was parsed from. A parsed schema takes several times
/// the memory of its text.
const GENERATION_BYTES_MAX: usize = 2 << 20;
/// The least that a schema counts towards that limit.
const SCHEMA_BYTES_MIN: usize = 2 << 10;

/// The schemas that a schema depends on.
pub(super) struct Imports {
    /// Their names and texts, each after its own dependencies.
    schemas: Vec<(String, String)>,
    /// The subjects that they were taken from.
    pub(super) subjects: BTreeSet<String>,
    /// Why a name is ambiguous, if indirect references give it to different schemas. The first one
    /// counts here, but clients may use another.
    pub(super) ambiguity: Option<String>,
}

impl Imports {
    /// Collects the imports of `definition`, whose references must have explicit versions.
    pub(super) fn collect(
        registry: &Registry,
        definition: &SchemaDefinition,
    ) -> Result<Self, BrokerError> {
        let id_of =
            |it: &SchemaReference| registry.version(&it.subject, it.version).map(|it| it.id);
        let (mut count, mut bytes, mut ambiguity) = (0, 0, None);
        let mut subjects = BTreeSet::new();
        let load = |reference: &SchemaReference| {
            let imported = referenced(registry, reference, definition.r#type())?;
            (count, bytes) = (count + 1, bytes + imported.text.len());
            if count > IMPORTS_MAX || bytes > IMPORTED_BYTES_MAX {
                return Err(SchemaErrorKind::TooLarge.error(format!(
                    "a schema may depend on at most {IMPORTS_MAX} schemas, of \
                     {IMPORTED_BYTES_MAX} bytes together"
                )));
            }
            subjects.insert(reference.subject.clone());
            Ok((imported.text, imported.references))
        };
        let on_repeat = |first: &SchemaReference, later: &SchemaReference| {
            if id_of(first) != id_of(later) {
                ambiguity.get_or_insert_with(|| describe_ambiguity(first, later));
            }
        };
        let schemas = collect_imports(&definition.references, |it| &it.name, load, on_repeat)?;
        Ok(Self { schemas, subjects, ambiguity })
    }

    pub(super) fn parse(
        &self,
        definition: &SchemaDefinition,
        parse: impl Fn(SchemaType, &str, &[Import<'_>]) -> Result<Schema, SchemaError>,
    ) -> Result<Schema, BrokerError> {
        let imports: Vec<_> =
            self.schemas.iter().map(|(name, text)| Import { name, text }).collect();
        parse(schema_type(definition.r#type()), &definition.text, &imports)
            .map_err(BrokerError::from)
    }

    fn bytes(&self) -> usize {
        self.schemas.iter().map(|(_, text)| text.len()).sum()
    }
}

fn describe_ambiguity(first: &SchemaReference, second: &SchemaReference) -> String {
    let [first_version, second_version] = [first, second]
        .map(|it| format!("version {} of subject '{}'", it.version, excerpt(&it.subject)));
    format!(
        "its references define '{}' as both {first_version} and {second_version}; make them agree, \
         or choose one with a reference of that name",
        excerpt(&first.name)
    )
}

fn schema_type(wire: v1::SchemaType) -> SchemaType {
    match wire {
        v1::SchemaType::Unspecified | v1::SchemaType::Avro => SchemaType::Avro,
        v1::SchemaType::Protobuf => SchemaType::Protobuf,
        v1::SchemaType::Json => SchemaType::Json,
    }
}

/// Returns the definition that a reference names.
fn referenced(
    registry: &Registry,
    reference: &SchemaReference,
    expected: v1::SchemaType,
) -> Result<SchemaDefinition, BrokerError> {
    let version = registry.version(&reference.subject, reference.version);
    let found = version.and_then(|version| registry.find(SchemaKey::Id(version.id)));
    let definition = found.ok_or_else(|| unknown_reference(reference))?.1.definition();
    let (expected, found) = (schema_type(expected), schema_type(definition.r#type()));
    if expected != found {
        let name = excerpt(&reference.name);
        return Err(invalid_schema(format!("the reference '{name}' is {found}, not {expected}")));
    }
    Ok(definition)
}

pub(super) fn unknown_reference(reference: &SchemaReference) -> BrokerError {
    let (name, subject) = (excerpt(&reference.name), excerpt(&reference.subject));
    let version = match reference.version {
        LATEST_VERSION => String::new(),
        number => format!("version {number} of "),
    };
    invalid_schema(format!(
        "the reference '{name}' names {version}subject '{subject}', which does not exist; register \
         that schema first"
    ))
}

/// The registered schemas that were parsed recently, by their digests.
#[derive(Default)]
pub(super) struct ParsedSchemas(Mutex<Generations>);

/// When the current generation is full, it replaces the previous one.
#[derive(Default)]
struct Generations {
    current: HashMap<Digest, (Arc<Schema>, usize)>,
    current_bytes: usize,
    previous: HashMap<Digest, (Arc<Schema>, usize)>,
}

impl Generations {
    fn insert(&mut self, digest: Digest, schema: Arc<Schema>, bytes: usize) {
        if self.current_bytes >= GENERATION_BYTES_MAX {
            self.previous = std::mem::take(&mut self.current);
            self.current_bytes = 0;
        }
        self.current_bytes += bytes;
        self.current.insert(digest, (schema, bytes));
    }
}

impl ParsedSchemas {
    /// Returns a schema, and the size of the text that it was parsed from.
    pub(super) fn cached(&self, digest: Digest) -> Option<(Arc<Schema>, usize)> {
        let mut generations = self.0.lock();
        if let Some(cached) = generations.current.get(&digest) {
            return Some(cached.clone());
        }
        let (schema, bytes) = generations.previous.remove(&digest)?;
        generations.insert(digest, Arc::clone(&schema), bytes);
        Some((schema, bytes))
    }

    /// Returns a registered schema, or `None` if it is unknown. Parses without holding a lock.
    pub(super) fn get(
        &self,
        registry: &RwLock<Registry>,
        key: SchemaKey,
    ) -> Result<Option<Arc<Schema>>, BrokerError> {
        Ok(self.get_with_size(registry, key)?.map(|(schema, _)| schema))
    }

    pub(super) fn get_with_size(
        &self,
        registry: &RwLock<Registry>,
        key: SchemaKey,
    ) -> Result<Option<(Arc<Schema>, usize)>, BrokerError> {
        let registry = registry.read();
        let Some((_, entry)) = registry.find(key) else { return Ok(None) };
        let digest = entry.digest;
        if let Some(cached) = self.cached(digest) {
            return Ok(Some(cached));
        }
        let definition = entry.definition();
        let imports = Imports::collect(&registry, &definition)?;
        drop(registry);
        let schema = Arc::new(imports.parse(&definition, Schema::parse_lenient)?);
        let bytes = SCHEMA_BYTES_MIN.max(definition.text.len() + imports.bytes());
        self.0.lock().insert(digest, Arc::clone(&schema), bytes);
        Ok(Some((schema, bytes)))
    }
}
