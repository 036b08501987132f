//! Converts keys and values that were written with a registered schema to JSON.
//!
//! A few bytes can decode to megabytes, so records are decoded in chunks of bounded size and
//! duration, on the blocking threads. Records without a schema never leave the caller's thread.

mod resolve;
mod search;

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use highwater_schemas::{SchemaType, Unions};
use highwater_wire::v1;

pub use self::resolve::SchemaDecoder;
use self::resolve::{Registration, Resolution, Resolutions};
use super::SchemaService;
use super::part::Part;
use crate::access::Principal;
use crate::budget::{ReadLimits, Reservation, UNRESERVED_BYTES_MAX};
use crate::env::Clock;
use crate::error::BrokerError;
use crate::service::consume::decode::memory_bytes;

/// A chunk size at which ordinary records need no reservation.
pub const CHUNK_BYTES_DEFAULT: usize = UNRESERVED_BYTES_MAX / 2;
/// A chunk ends after this long. Its size does not bound the time spent on records that fail.
pub(in crate::service) const CHUNK_TIME_MAX: Duration = Duration::from_millis(500);

/// A stored record, and what its key and value decode to.
#[derive(Debug, Default)]
pub struct DecodedRecord {
    pub stored: v1::FetchedRecord,
    /// `None` if the key has no schema.
    pub key: Option<Box<Decoded>>,
    /// `None` if the value has no schema.
    pub value: Option<Box<Decoded>>,
}

/// The result of decoding a key or value.
#[derive(Debug)]
pub struct Decoded {
    /// `None` if the schema is not registered, or the caller may not read it.
    pub schema: Option<Arc<SchemaSource>>,
    /// Compact JSON, or why there is none.
    pub json: Result<String, String>,
}

/// A schema, and a subject in which the caller may read it.
#[derive(Debug)]
pub struct SchemaSource {
    pub id: i32,
    pub schema_type: SchemaType,
    pub subject: Arc<str>,
}

/// Consecutive decoded records.
#[derive(Debug, Default)]
pub struct DecodedChunk {
    pub records: VecDeque<DecodedRecord>,
    /// The reservation for their JSON. Drop it before decoding the next chunk.
    pub memory: Reservation,
    /// The time spent decoding, without any waits.
    pub(in crate::service) elapsed: Duration,
}

impl From<v1::FetchedRecord> for DecodedRecord {
    fn from(stored: v1::FetchedRecord) -> Self {
        Self { stored, key: None, value: None }
    }
}

impl DecodedRecord {
    /// Returns the key as users read and search it: decoded if possible, or else as stored.
    pub fn readable_key(&self) -> Option<Cow<'_, [u8]>> {
        readable(self.key.as_deref(), self.stored.key.as_deref())
    }

    /// Like [`Self::readable_key`], for the value.
    pub fn readable_value(&self) -> Option<Cow<'_, [u8]>> {
        readable(self.value.as_deref(), self.stored.value.as_deref())
    }

    /// Whether the value was decoded from a format whose exact numbers become JSON strings.
    pub(crate) fn value_quotes_numbers(&self) -> bool {
        matches!(
            self.value.as_deref(),
            Some(Decoded { schema: Some(schema), json: Ok(_) })
                if schema.schema_type != SchemaType::Json
        )
    }

    /// The memory of the stored record and of its JSON.
    pub fn memory_bytes(&self) -> usize {
        memory_bytes(&self.stored) + decoded_bytes(&self.key) + decoded_bytes(&self.value)
    }
}

fn readable<'a>(decoded: Option<&'a Decoded>, stored: Option<&'a [u8]>) -> Option<Cow<'a, [u8]>> {
    let Some(Decoded { json: Ok(json), .. }) = decoded else { return stored.map(Cow::Borrowed) };
    Some(highwater_filter::decoded_text(json))
}

fn decoded_bytes(decoded: &Option<Box<Decoded>>) -> usize {
    decoded.as_ref().map_or(0, |decoded| {
        let (Ok(text) | Err(text)) = &decoded.json;
        size_of::<Decoded>() + text.len()
    })
}

impl SchemaService {
    /// Removes at least one record from the front of `records`, and decodes the keys and values
    /// whose schemas `principal` may read. It stops once their JSON has reached `bytes_max`.
    ///
    /// After `OVERLOADED`, `records` is unchanged and the call can be repeated.
    pub async fn decode_chunk(
        &self,
        principal: &Principal,
        decoder: &SchemaDecoder,
        topic: &str,
        records: &mut VecDeque<v1::FetchedRecord>,
        bytes_max: usize,
    ) -> Result<DecodedChunk, BrokerError> {
        let (resolutions, count) = self.resolve_schemas(principal, decoder, topic, records).await;
        if resolutions.is_empty() {
            let records = records.drain(..count).map(DecodedRecord::from).collect();
            return Ok(DecodedChunk { records, ..DecodedChunk::default() });
        }
        let mut job = Job {
            limits: Arc::clone(&self.read_limits),
            clock: Arc::clone(&self.clock),
            topic: topic.to_owned(),
            resolutions,
            unions: decoder.unions,
            bytes_max,
            pending: records.drain(..count).collect(),
            chunk: DecodedChunk::default(),
        };
        let outcome = loop {
            let run = move || (job.run(), job);
            let needed_bytes;
            (needed_bytes, job) = self.read_limits.threads.run(&self.tasks, topic, run).await?;
            let Some(bytes) = needed_bytes else { break Ok(job.chunk) };
            job.chunk.memory = Reservation::default();
            match self.read_limits.schema_json.reserve(topic, bytes).await {
                Ok(memory) => job.chunk.memory = memory,
                Err(error) => break Err(error),
            }
        };
        job.pending.append(records);
        *records = job.pending;
        outcome
    }

    /// Decodes a single record. Hold the reservation while using its JSON.
    pub async fn decode_record(
        &self,
        principal: &Principal,
        topic: &str,
        record: v1::FetchedRecord,
    ) -> Result<(DecodedRecord, Reservation), BrokerError> {
        self.decode_record_with(principal, topic, record, Unions::Plain).await
    }

    /// Like [`Self::decode_record`], with a choice of how unions appear.
    pub async fn decode_record_with(
        &self,
        principal: &Principal,
        topic: &str,
        record: v1::FetchedRecord,
        unions: Unions,
    ) -> Result<(DecodedRecord, Reservation), BrokerError> {
        let (decoder, mut records) = (SchemaDecoder::with_unions(unions), VecDeque::from([record]));
        let mut chunk = self.decode_chunk(principal, &decoder, topic, &mut records, 0).await?;
        let missing = || BrokerError::Internal("decoding returned no record".to_owned());
        Ok((chunk.records.pop_front().ok_or_else(missing)?, chunk.memory))
    }
}

/// The decoding of one chunk, on a blocking thread.
struct Job {
    limits: Arc<ReadLimits>,
    clock: Arc<dyn Clock>,
    topic: String,
    resolutions: Resolutions,
    unions: Unions,
    bytes_max: usize,
    pending: VecDeque<v1::FetchedRecord>,
    chunk: DecodedChunk,
}

impl Job {
    /// Fills the chunk. If not even the first record fits into memory, returns the size of the
    /// reservation that it needs.
    fn run(&mut self) -> Option<usize> {
        let (started_at, mut bytes) = (self.clock.monotonic(), 0);
        while let Some(stored) = self.pending.pop_front() {
            let [key, value] = Part::BOTH.map(|part| self.decode(part, &stored).map(Box::new));
            bytes += decoded_bytes(&key) + decoded_bytes(&value);
            self.chunk.elapsed = self.clock.monotonic().saturating_sub(started_at);
            if !self.limits.schema_json.try_grow(&self.topic, &mut self.chunk.memory, bytes) {
                self.pending.push_front(stored);
                return self.chunk.records.is_empty().then_some(bytes);
            }
            self.chunk.records.push_back(DecodedRecord { stored, key, value });
            if bytes >= self.bytes_max || self.chunk.elapsed >= CHUNK_TIME_MAX {
                break;
            }
        }
        None
    }

    fn decode(&self, part: Part, record: &v1::FetchedRecord) -> Option<Decoded> {
        let framed = part.framed(record)?;
        let Resolution { schema, registration } = self.resolutions.get(&(part, framed.schema))?;
        let decoded = match schema {
            Ok((schema, source)) => {
                let json = schema.decode_with(&framed.payload(), self.unions).map_err(|error| {
                    format!("cannot be decoded with schema {}: {error}", source.id)
                });
                // The budget counts the length, so spare capacity must not be kept.
                let json = json.map(|json| json.into_boxed_str().into_string());
                Decoded { schema: Some(Arc::clone(source)), json }
            }
            Err(why) => Decoded { schema: None, json: Err(why.clone()) },
        };
        let may_be_plain = part.header(record).is_none()
            && match registration {
                Registration::ForTopic => false,
                // A big-endian 64-bit number from 2^24 on begins like a prefix with a small ID.
                Registration::Elsewhere => part.data(record)?.len() == size_of::<i64>(),
                Registration::Missing => true,
            };
        (decoded.json.is_ok() || !may_be_plain).then_some(decoded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readable_form_is_the_json_a_strings_content_or_the_stored_bytes() {
        let readable = |json: Result<&str, &str>| {
            let json = json.map(str::to_owned).map_err(str::to_owned);
            let decoded = Decoded { schema: None, json };
            readable(Some(&decoded), Some(b"stored")).unwrap().into_owned()
        };
        assert_eq!(readable(Ok(r#"{"a":"b"}"#)), br#"{"a":"b"}"#);
        assert_eq!(readable(Ok(r#""a \"b\"""#)), br#"a "b""#);
        assert_eq!(readable(Err("truncated")), b"stored");
    }
}
