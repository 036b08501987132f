//! Enforces `schema.validation`: each published value must identify a schema of the subject that
//! the topic's strategy names. The value itself is not decoded.
//!
//! Only clients' requests are checked. What the broker has acknowledged earlier (a queue's dead
//! letters, redrives, due schedules, restores) enters a topic by other paths. A consumer group's
//! dead letters are checked: a client publishes them, and any client could set their headers.

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use highwater_wire::batch::{BatchError, BatchHeader, Compression, SchemaMismatch};
use highwater_wire::schema::{SchemaKey, VALUE_SCHEMA_HEADER};
use highwater_wire::v1;

use super::SchemaService;
use super::part::Part;
use crate::cluster::TopicView;
use crate::cluster::topic_config::SubjectStrategy;
use crate::error::BrokerError;
use crate::replica::PartitionHandle;
use crate::schemas::Schemas;
use crate::service::PublishError;

/// The schemas that one pass over a batch remembers. A topic often mixes a few event types.
const REMEMBERED_MAX: usize = 8;
/// The most passes over one batch. Each further pass follows a schema that was new to this node.
const PASSES_MAX: usize = 64;

/// Where a topic requires its values' schemas.
#[derive(Clone)]
enum RequiredSubject {
    Fixed(String),
    /// The subject is `prefix` and the schema's record name.
    ByRecord {
        prefix: String,
    },
}

impl RequiredSubject {
    fn of(topic: &TopicView) -> Self {
        match SubjectStrategy::read(&topic.config) {
            Some(SubjectStrategy::Topic) | None => Self::Fixed(Part::Value.subject(&topic.name)),
            Some(SubjectStrategy::Record) => Self::ByRecord { prefix: String::new() },
            Some(SubjectStrategy::TopicRecord) => {
                Self::ByRecord { prefix: format!("{}-", topic.name) }
            }
        }
    }

    /// Whether the subject is known to have the schema, without parsing it.
    fn is_known_to_have(&self, schemas: &Schemas, schema: SchemaKey) -> bool {
        match self {
            Self::Fixed(subject) => schemas.is_in_subject(schema, subject),
            Self::ByRecord { prefix } => schemas.has_record_subject(schema, prefix),
        }
    }

    /// Whether the subject has the schema in this node's copy.
    async fn has(&self, schemas: &Schemas, schema: SchemaKey) -> Result<bool, BrokerError> {
        match self {
            Self::Fixed(subject) => Ok(schemas.is_in_subject(schema, subject)),
            Self::ByRecord { prefix } => schemas.find_record_subject(schema, prefix).await,
        }
    }

    fn describe(&self) -> String {
        match self {
            Self::Fixed(subject) => format!("subject '{subject}'"),
            Self::ByRecord { prefix } => {
                format!("subject '{prefix}RECORD' (RECORD is the schema's full name or title)")
            }
        }
    }
}

impl SchemaService {
    /// Returns the first record of a validated batch that `topic` must reject.
    pub(in crate::service) async fn find_mismatch_in_batch(
        &self,
        topic: &TopicView,
        handle: &PartitionHandle,
        batch: &Bytes,
        header: &BatchHeader,
    ) -> Result<Option<SchemaMismatch>, BrokerError> {
        let (subject, topic) = (&RequiredSubject::of(topic), &topic.name);
        let is_compressed = header.compression()? != Compression::None;
        let find = || async move {
            if !is_compressed {
                return first_in_batch(&self.schemas, subject, batch, 0);
            }
            let (schemas, subject, copy) =
                (Arc::clone(&self.schemas), subject.clone(), batch.clone());
            let within = move |bytes_max| first_in_batch(&schemas, &subject, &copy, bytes_max);
            handle.decompressor().check_published(&self.tasks, topic, batch.len(), within).await
        };
        self.confirm_mismatch(subject, find).await
    }

    /// Returns the first of a request's records that `topic` must reject.
    pub(in crate::service) async fn find_mismatch_in_records(
        &self,
        topic: &TopicView,
        records: &[&v1::Record],
    ) -> Result<Option<SchemaMismatch>, BrokerError> {
        let subject = &RequiredSubject::of(topic);
        let find = || {
            let mut accepts = accepts_from(&self.schemas, subject);
            ready(Ok((0..).zip(records).find_map(|(index, record)| {
                let header = record.headers.iter().rfind(|it| it.key == VALUE_SCHEMA_HEADER);
                let header = header.and_then(|it| it.value.as_deref());
                SchemaMismatch::of_record(index, header, record.value.as_deref(), &mut accepts)
            })))
        };
        self.confirm_mismatch(subject, find).await
    }

    /// Runs `find` on this node's copy of the registry. Another node may just have registered a
    /// schema, so an unknown one is confirmed with the registry's leader, at most once.
    async fn confirm_mismatch<F>(
        &self,
        subject: &RequiredSubject,
        find: impl Fn() -> F,
    ) -> Result<Option<SchemaMismatch>, BrokerError>
    where
        F: Future<Output = Result<Option<SchemaMismatch>, BrokerError>>,
    {
        let mut has_caught_up = false;
        for _ in 0..PASSES_MAX {
            let mismatch = find().await?;
            let Some(unknown) = mismatch.and_then(|it| it.schema) else { return Ok(mismatch) };
            while !subject.has(&self.schemas, unknown).await? {
                if has_caught_up {
                    return Ok(mismatch);
                }
                self.schemas.catch_up().await?;
                has_caught_up = true;
            }
        }
        let why = "this node is still loading the batch's schemas; try again".to_owned();
        Err(BrokerError::NotReady { why })
    }

    /// Counts a rejection, and returns its error.
    pub(in crate::service) fn reject_mismatch(
        &self,
        topic: &TopicView,
        mismatch: SchemaMismatch,
    ) -> BrokerError {
        self.metrics.schema_rejected();
        let (subject, topic) = (RequiredSubject::of(topic).describe(), &topic.name);
        let why = match mismatch.schema {
            Some(schema) => format!(
                "has schema ID {schema}, which is not registered under {subject}: \
                 register the schema there, or set schema.validation=none on topic '{topic}'"
            ),
            None => format!(
                "has no schema ID: serialize its value with a schema of {subject}, or \
                 set schema.validation=none on topic '{topic}'"
            ),
        };
        BatchError::SchemaNotAllowed { index: mismatch.index, why }.into()
    }

    /// Like [`Self::reject_mismatch`], for a request with records.
    pub(in crate::service) fn reject_record(
        &self,
        topic: &TopicView,
        mismatch: SchemaMismatch,
    ) -> PublishError {
        let error = self.reject_mismatch(topic, mismatch);
        self.metrics.produce_failed(error.reason());
        PublishError { index: Some(mismatch.index as usize), error: error.into() }
    }
}

fn first_in_batch(
    schemas: &Schemas,
    subject: &RequiredSubject,
    batch: &[u8],
    decompressed_bytes_max: usize,
) -> Result<Option<SchemaMismatch>, BrokerError> {
    Ok(SchemaMismatch::first_in(batch, decompressed_bytes_max, accepts_from(schemas, subject))?)
}

fn accepts_from(schemas: &Schemas, subject: &RequiredSubject) -> impl FnMut(SchemaKey) -> bool {
    remembering(move |schema| subject.is_known_to_have(schemas, schema))
}

/// Remembers the last schemas that were accepted, so that most records take no lock.
fn remembering(mut accepts: impl FnMut(SchemaKey) -> bool) -> impl FnMut(SchemaKey) -> bool {
    let mut accepted = [None; REMEMBERED_MAX];
    move |schema| {
        if accepted.contains(&Some(schema)) {
            return true;
        }
        let is_accepted = accepts(schema);
        if is_accepted {
            accepted.rotate_right(1);
            accepted[0] = Some(schema);
        }
        is_accepted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepted_schemas_are_looked_up_once_and_others_every_time() {
        let mut lookups = Vec::new();
        let accepts = remembering(|schema| {
            lookups.push(schema);
            schema != SchemaKey::Id(0)
        });
        let accepted = [1, 2, 1, 0, 2, 0].map(SchemaKey::Id).map(accepts);
        assert_eq!(accepted, [true, true, true, false, true, false]);
        assert_eq!(lookups, [1, 2, 0, 0].map(SchemaKey::Id));
    }
}
