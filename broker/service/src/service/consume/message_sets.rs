//! Converts between stored batches and the message sets of old Kafka clients, within the node's
//! budgets for decompression and memory.

use std::sync::Arc;

use bytes::Bytes;
use highwater_wire::batch::{BatchHeader, MessageFormat, batch_from_message_set};
use highwater_wire::v1;

use super::ConsumeService;
use super::fetch::{Read, ReadBounds};
use crate::access::{Principal, Resource, Right};
use crate::budget::Reservation;
use crate::error::BrokerError;
use crate::groups::{OFFSETS_TOPIC, to_kafka_record};
use crate::replica::{Source, Visibility};
use crate::service::{FetchTarget, PollEntry, TopicRef};

/// The message sets of one response, while it is being built.
struct Response {
    format: MessageFormat,
    bytes: usize,
    /// Soft limit: the first message is returned whatever its size.
    bytes_max: usize,
    memory: Reservation,
}

impl ConsumeService {
    /// Converts a producer's message set into a batch for a partition that this node leads.
    /// Requires `publish` on the topic.
    pub async fn convert_message_set(
        &self,
        principal: &Principal,
        topic: &str,
        partition: u32,
        set: Bytes,
    ) -> Result<Bytes, BrokerError> {
        self.authorizer.authorize(principal, Right::Publish, Resource::Topic(topic))?;
        let (_, handle) = self.node.route(topic, "", partition)?;
        let (bytes, now_ms) = (set.len(), self.clock.wall_ms());
        let convert = move |bytes_max| -> Result<Bytes, BrokerError> {
            Ok(batch_from_message_set(&set, now_ms, bytes_max)?)
        };
        handle.decompressor().check_published(&self.tasks, topic, bytes, convert).await
    }

    /// Replaces the batches that [`Self::poll`] returned in `entries` with uncompressed message
    /// sets, which have no headers. Records that exceed a size limit or the memory budget are left
    /// for the next fetch. Requires `consume` on the topics.
    pub async fn convert_polled(
        &self,
        principal: &Principal,
        entries: &mut [PollEntry],
        format: MessageFormat,
        bytes_max: u64,
    ) {
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        let mut response = Response { format, bytes: 0, bytes_max, memory: Reservation::default() };
        for PollEntry { topic, target, result } in &mut *entries {
            // Topic IDs are newer than record batches.
            let (TopicRef::Name(name), Ok(partition)) = (topic, &mut *result) else { continue };
            let Some(last) = std::mem::take(&mut partition.batches).pop() else { continue };
            match self.read_message_set(principal, name, target, &last, &mut response).await {
                Ok(set) => partition.batches.push(set),
                // The memory budget is exhausted. The client fetches again.
                Err(BrokerError::Overloaded { .. }) => {}
                Err(error) => *result = Err(error.into()),
            }
        }
        let memory = Arc::new(response.memory);
        let polled = entries.iter_mut().flat_map(|entry| &mut entry.result);
        for set in polled.flat_map(|partition| &mut partition.batches) {
            *set = Arc::clone(&memory).attach(std::mem::take(set));
        }
    }

    /// Encodes the records from `target.from` up to the end of `last_batch`, or the next record if
    /// compaction has removed all of those.
    async fn read_message_set(
        &self,
        principal: &Principal,
        name: &str,
        target: &FetchTarget,
        last_batch: &Bytes,
        response: &mut Response,
    ) -> Result<Bytes, BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(name))?;
        let (topic, handle) = self.node.route(name, "", target.partition)?;
        let mut end = BatchHeader::read(last_batch)?.last_offset().unsigned_abs() + 1;
        let budget = &self.read_limits.pages;
        let mut from = target.from.unsigned_abs();
        while from < end {
            let read = Read {
                limits: Arc::clone(&self.read_limits),
                topic: Arc::clone(&topic),
                handle: handle.clone(),
                source: Source::Leader,
                from,
                format: v1::FetchFormat::Records,
                visibility: Visibility::Uncommitted,
                filter: None,
                bounds: ReadBounds { bytes_max: target.bytes_max, records_max: end - from },
            };
            let mut chunk = read.run(&self.tasks).await?;
            if chunk.records.is_empty() && chunk.next_offset > from {
                // Read on after the gap. A message set cannot express a gap, so the client would
                // fetch the same offset forever.
                from = chunk.next_offset;
                end = end.max(from + 1);
                continue;
            }
            if name == OFFSETS_TOPIC {
                for record in &mut chunk.records {
                    (record.key, record.value) =
                        to_kafka_record(record.key.take(), record.value.take());
                }
            }
            let (count, bytes) = response.fitting(&chunk.records, target.bytes_max);
            if budget.try_grow(name, &mut response.memory, response.bytes + bytes) {
                return Ok(response.encode(&chunk.records[..count], bytes));
            }
            if response.bytes > 0 {
                break;
            }
            // To avoid a deadlock, wait without holding memory, and then read again.
            drop((chunk, std::mem::take(&mut response.memory)));
            response.memory = budget.reserve(name, bytes).await?;
        }
        Ok(Bytes::new())
    }
}

impl Response {
    /// Returns how many of a partition's records fit, and their encoded size.
    fn fitting(&self, records: &[v1::FetchedRecord], partition_bytes_max: u64) -> (usize, usize) {
        let (mut count, mut bytes) = (0, 0);
        for record in records {
            let grown =
                bytes + self.format.message_bytes(record.key.as_deref(), record.value.as_deref());
            let exceeds_partition = count > 0 && grown as u64 > partition_bytes_max;
            let exceeds_response = self.bytes + bytes > 0 && self.bytes + grown > self.bytes_max;
            if exceeds_partition || exceeds_response {
                break;
            }
            (count, bytes) = (count + 1, grown);
        }
        (count, bytes)
    }

    fn encode(&mut self, records: &[v1::FetchedRecord], bytes: usize) -> Bytes {
        let mut set = Vec::with_capacity(bytes);
        for record in records {
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            self.format.write(record.offset, record.timestamp_ms, key, value, &mut set);
        }
        self.bytes += set.len();
        set.into()
    }
}
