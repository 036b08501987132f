//! Registers the schemas of event types, and prefixes their values with the schema's ID.

use std::any::TypeId;
use std::collections::HashMap;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_wire::schema::SchemaKey;
use prost::Message;
use prost_types::FileDescriptorProto;

use super::event_schema::{EventSchema, SchemaImport, Source};
use super::message_indexes::{self, Messages};
use super::registry::Schemas;
use super::types::{Definition, Reference, SchemaVersion};
use crate::client::Client;
use crate::error::{AdminError, Refusal, SendError, reason};
use crate::event::{Attributes, EncodeError, Event, Format};
use crate::record::Record;

/// The directories of the `.proto` files that the registry knows without a reference.
const BUILT_IN_DIRECTORIES: [&str; 3] = ["google/protobuf/", "google/type/", "confluent/"];
/// The longest chain of imports. It ends a cycle.
const IMPORT_DEPTH_MAX: usize = 64;

/// What is needed to put an event type's values into the registry's wire format.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Framing {
    type_id: TypeId,
    event_type: fn() -> String,
    schema: EventSchema,
    matches_format: bool,
}

impl Framing {
    /// Returns `None` for a type without a schema.
    pub(crate) fn of<E: Event>() -> Option<Self> {
        E::SCHEMA.map(|schema| Self {
            type_id: TypeId::of::<E>(),
            event_type: E::event_type,
            schema,
            matches_format: <E::Format as Format<E>>::SCHEMA_TYPE == Some(schema.schema_type()),
        })
    }

    /// Prefixes the value of a record for `topic`. Only the first call asks the registry.
    pub(crate) async fn apply(
        &self,
        client: &Client,
        topic: &str,
        record: &mut Record,
    ) -> Result<(), SendError> {
        let cell = client.shared.schema_prefixes.cell(&client.shared.metadata, topic, self.type_id);
        let prefix = match cell.get() {
            Some(prefix) => prefix,
            // Boxed, so that it does not enlarge the future of every publish.
            None => Box::pin(cell.get_or_try_init(|| self.fetch_prefix(client, topic))).await?,
        };
        record.value = record.value.take().map(|value| [&prefix[..], &value].concat().into());
        Ok(())
    }

    async fn fetch_prefix(&self, client: &Client, topic: &str) -> Result<Vec<u8>, SendError> {
        if !self.matches_format {
            let schema_type = self.schema.schema_type();
            return Err(self.invalid(format!("its format does not match its {schema_type} schema")));
        }
        let (root, files) = files_of(&self.schema).map_err(|why| self.invalid(why))?;
        let schemas = client.schemas().serialized(true);
        let mut resolver = Resolver { framing: self, schemas, files: &files, done: HashMap::new() };
        let version = resolver.resolve(self.schema.subject_for(topic), &root, 0).await?;
        let mut prefix = Vec::new();
        SchemaKey::Id(version.id).write(&mut prefix);
        if let Some(message) = self.schema.message() {
            // Readers apply the indexes to the registry's descriptor, so that one decides.
            let registered = resolver.schemas.get(SchemaKey::Id(version.id)).await;
            let messages = registered.and_then(|it| Messages::from_serialized(&it.definition.text));
            let messages = messages.map_err(|error| self.failed(&version.subject, error))?;
            let indexes = messages.indexes_of(message).ok_or_else(|| {
                let names = messages.names().join(", ");
                self.invalid(format!("its schema has no message {message}: use one of {names}"))
            })?;
            message_indexes::write(indexes, &mut prefix);
        }
        Ok(prefix)
    }

    /// Returns the error for a mistake in the type's [`EventSchema`].
    fn invalid(&self, why: String) -> SendError {
        let cause = Arc::from(crate::event::Cause::from(why));
        EncodeError { event_type: (self.event_type)(), cause }.into()
    }

    /// Returns the error for a failed request to the registry.
    fn failed(&self, subject: &str, error: AdminError) -> SendError {
        let mut refusal = match error {
            AdminError::Refused(refusal) => refusal.into_not_written(),
            other => Refusal::local(reason::INTERNAL, other.code(), other.to_string()),
        };
        let (event_type, cause) = ((self.event_type)(), &refusal.message);
        refusal.message = format!("no schema ID for {event_type} in subject '{subject}': {cause}");
        SendError::Refused { refusal, may_have_been_written: false }
    }
}

impl Schemas {
    /// Encodes a typed event for `topic` like [`Record::of`], and adds the ID of its
    /// [schema](Event::SCHEMA) as `publish` does.
    pub async fn record_of<E: Event>(
        &self,
        topic: &str,
        event: &E,
        attributes: &Attributes,
    ) -> Result<Record, SendError> {
        let mut record = Record::of(event, attributes)?;
        if let Some(framing) = Framing::of::<E>() {
            framing.apply(&self.admin.client, topic, &mut record).await?;
        }
        Ok(record)
    }
}

/// A schema's text, and the names of the files that it imports.
#[derive(Clone)]
struct File {
    text: String,
    imports: Vec<String>,
}

/// A `FileDescriptorSet` whose files stay encoded, because decoding drops custom options.
#[derive(prost::Message)]
struct EncodedFiles {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    files: Vec<Bytes>,
}

/// Returns the file that defines the event, and the files that it may import, by name.
fn files_of(schema: &EventSchema) -> Result<(File, HashMap<String, File>), String> {
    let file = |text: &str, imports: &[SchemaImport]| File {
        text: text.to_owned(),
        imports: imports.iter().map(|import| import.name.to_owned()).collect(),
    };
    let mut files = HashMap::new();
    let set = match schema.source {
        Source::Json { text } | Source::Protobuf { text, .. } => {
            let mut pending = schema.imports.to_vec();
            while let Some(SchemaImport { name, text, imports }) = pending.pop() {
                if files.insert(name.to_owned(), file(text, imports)).is_none() {
                    pending.extend(imports);
                }
            }
            return Ok((file(text, schema.imports), files));
        }
        Source::Descriptors { set, .. } => set,
    };
    let message = schema.message().unwrap_or_default();
    let invalid = |error| format!("its descriptors are not a valid FileDescriptorSet: {error}");
    let mut root = None;
    for encoded in EncodedFiles::decode(set).map_err(invalid)?.files {
        let descriptor = FileDescriptorProto::decode(&*encoded).map_err(invalid)?;
        let mut imports = descriptor.dependency.clone();
        imports.retain(|name| !BUILT_IN_DIRECTORIES.iter().any(|it| name.starts_with(it)));
        let file = File { text: BASE64_STANDARD.encode(&encoded), imports };
        if Messages::of(&descriptor).indexes_of(message).is_some() {
            root = Some(file.clone());
        }
        files.insert(descriptor.name().to_owned(), file);
    }
    let root = root.ok_or_else(|| format!("its descriptors have no message {message}"))?;
    Ok((root, files))
}

/// Registers or looks up a file, after the files that it imports.
struct Resolver<'a> {
    framing: &'a Framing,
    schemas: Schemas,
    files: &'a HashMap<String, File>,
    /// The version of each imported file that is already resolved.
    done: HashMap<&'a str, i32>,
}

impl<'a> Resolver<'a> {
    fn resolve(
        &mut self,
        subject: String,
        file: &'a File,
        depth: usize,
    ) -> BoxFuture<'_, Result<SchemaVersion, SendError>> {
        Box::pin(async move {
            if depth > IMPORT_DEPTH_MAX {
                return Err(self.framing.invalid(format!("its import {subject} imports itself")));
            }
            let mut definition = Definition::new(self.framing.schema.schema_type(), &file.text);
            for name in &file.imports {
                if !self.done.contains_key(name.as_str()) {
                    let imported = self.files.get(name).ok_or_else(|| {
                        let why = format!("its descriptors lack {name}: use --include_imports");
                        self.framing.invalid(why)
                    })?;
                    let resolved = self.resolve(name.clone(), imported, depth + 1).await?;
                    self.done.insert(name, resolved.version);
                }
                definition.references.push(Reference::new(name, name, self.done[name.as_str()]));
            }
            let resolved = match self.schemas.admin.client.shared.config.registers_schemas {
                true => self.schemas.register(&subject, &definition).await.map(|it| it.version),
                false => self.schemas.lookup(&subject, &definition).await,
            };
            resolved.map_err(|error| self.framing.failed(&subject, error))
        })
    }
}
