//! Converts the JSON keys and values of a request to the wire format of their schemas (ADR 81).
//!
//! All records are converted before any is published. Defaults can make a short text large or slow
//! to encode, so the work runs on the blocking threads, in chunks of bounded duration.

use std::sync::Arc;

use bytes::Bytes;
use highwater_schemas::limits::ENCODED_BYTES_MAX;
use highwater_schemas::selector::Selector;
use highwater_schemas::{Encoder, Schema};
use highwater_wire::schema::{LATEST_VERSION, SchemaKey};
use highwater_wire::v1;
use highwater_wire::v1::schema_service_get_schema_request::Key;

use super::SchemaService;
use super::decoding::CHUNK_TIME_MAX;
use super::part::{Part, is_subject_of_topic};
use crate::access::{Principal, Resource, Right};
use crate::budget::{Reservation, UNRESERVED_BYTES_MAX};
use crate::env::Clock;
use crate::error::{BrokerError, SchemaErrorKind};
use crate::service::{CallError, PublishError};

/// The most subjects of the form `TOPIC-RECORD` that are offered for publishing.
const RECORD_SUBJECTS_MAX: usize = 20;

/// The schema with which to encode a request's keys, or its values.
#[derive(Debug)]
pub struct SchemaChoice {
    pub part: Part,
    pub selector: Selector,
    /// The Protobuf message; by default, the first.
    pub message: Option<String>,
}

/// A subject that is named after a topic.
pub struct TopicSubject {
    pub part: Part,
    pub name: String,
    /// The latest version, without its text. `None` if the caller may not read it.
    pub latest: Option<v1::SchemaVersion>,
}

impl SchemaService {
    /// Lists the subjects with which a topic's consumers expect its events to be written.
    /// `TOPIC-key` and `TOPIC-value` come first, and are listed for everyone who may publish.
    pub async fn subjects_for_publishing(
        &self,
        principal: &Principal,
        topic: &str,
    ) -> Result<Vec<TopicSubject>, CallError> {
        self.authorizer.reauthorize(principal, Right::Publish, Resource::Topic(topic))?;
        let (mut own, mut of_records) = (Vec::new(), Vec::new());
        let mut request = v1::SchemaServiceListSubjectsRequest {
            prefix: format!("{topic}-"),
            ..Default::default()
        };
        let is_of_topic = |subject: &str| is_subject_of_topic(subject, topic);
        loop {
            let page = self.schemas.list_subjects(&request, &is_of_topic).await?;
            for v1::Subject { name, latest, .. } in page.subjects {
                let latest = latest.filter(|_| self.authorizer.may_read_subject(principal, &name));
                if let Some(part) = Part::BOTH.into_iter().find(|it| it.subject(topic) == name) {
                    own.push(TopicSubject { part, name, latest });
                } else if latest.is_some() && of_records.len() < RECORD_SUBJECTS_MAX {
                    of_records.push(TopicSubject { part: Part::Value, name, latest });
                }
            }
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                own.append(&mut of_records);
                return Ok(own);
            }
        }
    }

    /// Returns a schema that `principal` may read, and its ID.
    pub async fn selected_schema(
        &self,
        principal: &Principal,
        topic: &str,
        part: Part,
        selector: &Selector,
    ) -> Result<(i32, Arc<Schema>), CallError> {
        let version = match selector {
            Selector::Id(id) => {
                let request = v1::SchemaServiceGetSchemaRequest {
                    key: Some(Key::Id(*id)),
                    serialized: false,
                };
                self.get(principal, request).await?.version
            }
            Selector::Version { subject, version } => {
                let request = v1::SchemaServiceGetVersionRequest {
                    subject: subject.clone().unwrap_or_else(|| part.subject(topic)),
                    version: version.unwrap_or(LATEST_VERSION),
                    ..Default::default()
                };
                self.get_version(principal, request).await?.version
            }
        };
        let deleted = || SchemaErrorKind::UnknownSchema.error("the schema has just been deleted");
        let id = version.ok_or_else(deleted)?.id;
        Ok((id, self.schemas.parsed(SchemaKey::Id(id)).await?.ok_or_else(deleted)?))
    }

    /// Replaces the JSON in the chosen parts of `records` with its encoding. Absent keys and values
    /// stay absent. Hold the reservation until the records are published.
    pub async fn encode_records(
        &self,
        principal: &Principal,
        topic: &str,
        choices: &[SchemaChoice],
        mut records: Vec<&mut v1::Record>,
    ) -> Result<Reservation, PublishError> {
        let mut encoders = Vec::new();
        for SchemaChoice { part, selector, message } in choices {
            let (id, schema) = self.selected_schema(principal, topic, *part, selector).await?;
            let encoder = Encoder::new(schema, id, message.as_deref()).map_err(|error| {
                let field = format!("{}_message", part.name());
                BrokerError::InvalidArgument { field, why: error.to_string() }
            })?;
            encoders.push((*part, Arc::new(encoder)));
        }
        let mut inputs = Vec::new();
        for (index, record) in records.iter_mut().enumerate() {
            for (part, encoder) in &encoders {
                let Some(json) = part.data_mut(record).clone() else { continue };
                inputs.push(Input { index, part: *part, encoder: Arc::clone(encoder), json });
            }
        }
        let (job, memory) = self.run_encoding(topic, inputs).await?;
        for (Input { index, part, .. }, encoded) in job.inputs.into_iter().zip(job.outputs) {
            *part.data_mut(records[index]) = Some(encoded);
            // Deserializers would prefer the header of a copied event to the new prefix.
            records[index].headers.retain(|header| header.key != part.header_name());
        }
        Ok(memory)
    }

    /// Reserves about the size of the JSON, which is rarely too little. If it is, the job starts
    /// again with the most that a request may take.
    async fn run_encoding(
        &self,
        topic: &str,
        inputs: Vec<Input>,
    ) -> Result<(Job, Reservation), PublishError> {
        let json_bytes: usize = inputs.iter().map(|it| it.json.len()).sum();
        let limit = json_bytes + ENCODED_BYTES_MAX;
        let mut job = Job { inputs, outputs: Vec::new(), bytes: 0 };
        for bytes_max in [(2 * json_bytes).clamp(UNRESERVED_BYTES_MAX, limit), limit] {
            (job.outputs, job.bytes) = (Vec::new(), 0);
            let memory = match bytes_max - UNRESERVED_BYTES_MAX {
                0 => Reservation::default(),
                bytes => self.read_limits.schema_json.reserve(topic, bytes).await?,
            };
            while job.bytes <= bytes_max {
                if job.outputs.len() == job.inputs.len() {
                    return Ok((job, memory));
                }
                let clock = Arc::clone(&self.clock);
                let chunk = move || job.run(&*clock, bytes_max);
                job = self.read_limits.threads.run(&self.tasks, topic, chunk).await??;
            }
        }
        let (what, bytes, bytes_max) = ("encoded request", job.bytes as u64, limit as u64);
        Err(BrokerError::TooLarge { what, bytes, bytes_max, setting: "fixed" }.into())
    }
}

/// The key or value of the record at `index`.
struct Input {
    index: usize,
    part: Part,
    encoder: Arc<Encoder>,
    json: Bytes,
}

/// The encoding of one request.
struct Job {
    inputs: Vec<Input>,
    /// The results for the first inputs, and their total size.
    outputs: Vec<Bytes>,
    bytes: usize,
}

impl Job {
    /// Encodes the next chunk. It stops early once the outputs exceed `bytes_max`.
    fn run(mut self, clock: &dyn Clock, bytes_max: usize) -> Result<Self, PublishError> {
        let deadline = clock.monotonic() + CHUNK_TIME_MAX;
        for Input { index, part, encoder, json } in &self.inputs[self.outputs.len()..] {
            let encoded = match part {
                Part::Key => encoder.encode_key(json),
                Part::Value => encoder.encode(json),
            };
            let encoded = encoded.map_err(|error| {
                let why = format!("does not match schema {}: {error}", encoder.id());
                let error = BrokerError::InvalidArgument { field: part.name().to_owned(), why };
                PublishError { index: Some(*index), error: error.into() }
            })?;
            self.bytes += encoded.len();
            self.outputs.push(encoded.into());
            if self.bytes > bytes_max || clock.monotonic() >= deadline {
                break;
            }
        }
        Ok(self)
    }
}
