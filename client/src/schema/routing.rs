//! Finds the event type of a record that has a schema but no `ce_type`, as records from Confluent's
//! serializers do.

use highwater_wire::schema::SchemaKey;

use super::cache::TopicCache;
use super::enums::SchemaType;
use super::event_schema::{EventSchema, Source};
use super::message_indexes::{self, Messages};
use super::registry::VersionFilter;
use super::types::Deleted;
use crate::client::Client;
use crate::error::{AdminError, reason};
use crate::record::Event;
use crate::worker::Outcome;

/// The event types with a schema that a worker handles.
#[derive(Debug, Default)]
pub(crate) struct SchemaRoutes {
    types: Vec<(String, EventSchema)>,
    writers: TopicCache<SchemaKey, WriterSchema>,
}

/// What routing needs from the schema that an event was written with.
#[derive(Debug)]
enum WriterSchema {
    Protobuf(Messages),
    /// The positions of the matching types. Avro has none.
    Other(Vec<usize>),
}

impl SchemaRoutes {
    pub(crate) fn add(&mut self, event_type: String, schema: EventSchema) {
        self.types.push((event_type, schema));
    }

    /// Returns whether [`event_type_of`](Self::event_type_of) may find a type for the event.
    pub(crate) fn may_match(&self, event: &Event) -> bool {
        !self.types.is_empty() && event.framed_value().is_some()
    }

    /// Returns the type whose schema matches the event's, if any. An error is the event's outcome.
    ///
    /// Protobuf matches by the message's full name. JSON matches by the schema's `title` or, if no
    /// title does, by its subject.
    pub(crate) async fn event_type_of(
        &self,
        client: &Client,
        event: &Event,
    ) -> Result<Option<&str>, Outcome> {
        let Some(framed) = event.framed_value() else { return Ok(None) };
        let key = framed.schema;
        let cell = self.writers.cell(&client.shared.metadata, &event.topic, key);
        let writer = cell.get_or_try_init(|| self.fetch(client, &event.topic, key)).await.map_err(
            |error| {
                let why = format!("cannot read schema {key}: {error}");
                match error.reason() {
                    reason::UNKNOWN_SCHEMA => Outcome::DeadLetter(why),
                    _ => Outcome::Retry(why),
                }
            },
        )?;
        let matching = match writer {
            WriterSchema::Protobuf(messages) => {
                let indexes = match framed.header_suffix {
                    [] => framed.data,
                    suffix => suffix,
                };
                let (indexes, _) = message_indexes::split(indexes).map_err(Outcome::DeadLetter)?;
                let name = messages.name_at(&indexes).ok_or_else(|| {
                    Outcome::DeadLetter(format!("schema {key} has no message at {indexes:?}"))
                })?;
                self.positions(|schema| schema.message() == Some(name))
            }
            WriterSchema::Other(positions) => positions.clone(),
        };
        let matching: Vec<&str> = matching.iter().map(|at| &*self.types[*at].0).collect();
        match matching[..] {
            [] => Ok(None),
            [event_type] => Ok(Some(event_type)),
            _ => Err(Outcome::DeadLetter(format!(
                "it has no ce_type, and its schema {key} matches several handlers: {}",
                matching.join(", ")
            ))),
        }
    }

    async fn fetch(
        &self,
        client: &Client,
        topic: &str,
        key: SchemaKey,
    ) -> Result<WriterSchema, AdminError> {
        let schemas = client.schemas().serialized(true).deleted(Deleted::Include);
        let writer = schemas.get(key).await?;
        let text = &writer.definition.text;
        let positions = match writer.definition.schema_type {
            SchemaType::Protobuf => {
                return Messages::from_serialized(text).map(WriterSchema::Protobuf);
            }
            SchemaType::Avro => Vec::new(),
            SchemaType::Json => {
                let title = title_of(text);
                let by_title = self.positions(|schema| match schema.source {
                    Source::Json { text } => title.is_some() && title_of(text) == title,
                    _ => false,
                });
                if !by_title.is_empty() {
                    return Ok(WriterSchema::Other(by_title));
                }
                let versions = schemas.versions(VersionFilter::id(writer.id)).await?;
                self.positions(|schema| {
                    let subject = schema.subject_for(topic);
                    schema.schema_type() == SchemaType::Json
                        && versions.iter().any(|version| version.subject == subject)
                })
            }
        };
        Ok(WriterSchema::Other(positions))
    }

    fn positions(&self, matches: impl Fn(&EventSchema) -> bool) -> Vec<usize> {
        (0..self.types.len()).filter(|at| matches(&self.types[*at].1)).collect()
    }
}

fn title_of(json_schema: &str) -> Option<String> {
    let schema: serde_json::Value =
        serde_json::from_str(json_schema.trim_start_matches('\u{feff}')).ok()?;
    Some(schema.get("title")?.as_str()?.to_owned())
}
