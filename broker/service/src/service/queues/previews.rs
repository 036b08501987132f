//! Reads the events behind messages and dead letters, filters them, and keeps only their
//! beginnings, so that a list's size does not depend on the size of its events.

use std::collections::VecDeque;

use bytes::Bytes;
use highwater_filter::Filter;
use highwater_wire::v1::{self, position::At};

use super::QueueService;
use crate::access::Principal;
use crate::cluster::TopicView;
use crate::error::BrokerError;
use crate::service::error::invalid;
use crate::service::schemas::decoding::{CHUNK_BYTES_DEFAULT, DecodedRecord, SchemaDecoder};
use crate::service::{CallError, Isolation};

const KEY_BYTES_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 1 << 10;
/// The limits of one read.
const READ_RECORDS_MAX: u32 = 1_000;
const READ_BYTES_MAX: u32 = 256 << 10;

/// The beginning of an event's key and value, decoded if they have a schema.
pub(in crate::service) struct Preview {
    pub(in crate::service) offset: i64,
    pub(in crate::service) timestamp_ms: i64,
    pub(in crate::service) key: Option<Bytes>,
    pub(in crate::service) value: Option<v1::ValuePreview>,
}

impl From<&DecodedRecord> for Preview {
    fn from(record: &DecodedRecord) -> Self {
        Self {
            offset: record.stored.offset,
            timestamp_ms: record.stored.timestamp_ms,
            key: record.readable_key().map(|key| prefix(&key, KEY_BYTES_MAX)),
            value: record.readable_value().map(|value| v1::ValuePreview {
                prefix: prefix(&value, VALUE_BYTES_MAX),
                is_truncated: value.len() > VALUE_BYTES_MAX,
            }),
        }
    }
}

/// Copies at most `bytes_max` bytes. Text is cut between characters, so that it stays text.
fn prefix(bytes: &[u8], bytes_max: usize) -> Bytes {
    let text = std::str::from_utf8(bytes);
    let end = text.map_or(bytes.len().min(bytes_max), |it| it.floor_char_boundary(bytes_max));
    Bytes::copy_from_slice(&bytes[..end])
}

pub(in crate::service) fn parse_filter(text: &str) -> Result<Filter, BrokerError> {
    Filter::parse(text).map_err(|why| invalid("filter", why.to_string()))
}

/// Reads one topic with a caller's permissions and quota.
pub(in crate::service) struct PreviewReader<'a> {
    service: &'a QueueService,
    principal: &'a Principal,
    topic: &'a TopicView,
    isolation: Isolation,
    filter: Filter,
    decoder: SchemaDecoder,
}

impl<'a> PreviewReader<'a> {
    pub(in crate::service) fn new(
        service: &'a QueueService,
        principal: &'a Principal,
        topic: &'a TopicView,
        isolation: Isolation,
        filter: &str,
    ) -> Result<Self, BrokerError> {
        let (filter, decoder) = (parse_filter(filter)?, SchemaDecoder::default());
        Ok(Self { service, principal, topic, isolation, filter, decoder })
    }

    /// Reads once from offset `from`. Returns up to `count_max` of the wanted events that match
    /// the filter, and the offset at which to continue.
    pub(in crate::service) async fn read(
        &self,
        partition: u32,
        from: i64,
        count_max: usize,
        is_wanted: impl Fn(&v1::FetchedRecord) -> bool,
    ) -> Result<(Vec<Preview>, i64), CallError> {
        let Self { service, principal, topic, .. } = *self;
        let request = v1::FetchRequest {
            topic: topic.name.clone(),
            topic_id: topic.id.clone(),
            partition,
            position: Some(v1::Position { at: Some(At::Offset(from)) }),
            records_max: READ_RECORDS_MAX,
            bytes_max: READ_BYTES_MAX,
            ..Default::default()
        };
        let fetch = service.consume.fetch(principal, request, self.isolation);
        let (fetched, _memory) = match Box::pin(fetch).await {
            Ok(fetched) => fetched,
            Err(error) => return Ok((Vec::new(), error.log_start_above(from).ok_or(error)?)),
        };
        let mut records = VecDeque::from(fetched.records);
        records.retain(is_wanted);
        let mut found = Vec::new();
        while !records.is_empty() {
            let chunk = service
                .schemas
                .decode_chunk(
                    principal,
                    &self.decoder,
                    &topic.name,
                    &mut records,
                    CHUNK_BYTES_DEFAULT,
                )
                .await?;
            for record in chunk.records.iter().filter(|it| self.filter.matches(*it)) {
                if found.len() == count_max {
                    return Ok((found, record.stored.offset));
                }
                found.push(record.into());
            }
        }
        Ok((found, fetched.next_offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_cut_between_characters() {
        assert_eq!(prefix("aé".as_bytes(), 2), "a");
        assert_eq!(prefix(b"\xff\xfe\xfd", 2), b"\xff\xfe"[..]);
    }
}
