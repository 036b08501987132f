//! The requests of `kafka-transactions` (KIP-664): DescribeTransactions, ListTransactions,
//! DescribeProducers and WriteTxnMarkers.

use std::collections::{HashMap, HashSet};

use highwater_wire::v1::{self, TransactionState};

use super::topic_key::{partition_number, read_topic_partitions};
use super::transactions::{PartitionCodes, read_producer};
use super::wire::{ProtocolError, Reader, THROTTLE_TIME_MS, Writer};
use super::{Kafka, errors};
use crate::error::{BrokerError, TransactionErrorKind};
use crate::groups::compile_pattern;
use crate::service::{ProducerDescription, ProducerEpoch, wire_offset};

/// Kafka's names of the states. Its last two never occur here, but are valid filters.
const STATES: [(&str, TransactionState); 8] = [
    ("Empty", TransactionState::Empty),
    ("Ongoing", TransactionState::Ongoing),
    ("PrepareCommit", TransactionState::PrepareCommit),
    ("PrepareAbort", TransactionState::PrepareAbort),
    ("CompleteCommit", TransactionState::CompleteCommit),
    ("CompleteAbort", TransactionState::CompleteAbort),
    ("Dead", TransactionState::Unspecified),
    ("PrepareEpochFence", TransactionState::Unspecified),
];

/// Kafka's value for an absent time, offset or epoch.
const NONE: i8 = -1;

fn state_name(state: TransactionState) -> &'static str {
    STATES.iter().find(|(_, it)| *it == state).map_or("", |(name, _)| name)
}

fn state_named(name: &str) -> Option<TransactionState> {
    STATES.iter().find(|(it, _)| *it == name).map(|(_, state)| *state)
}

/// One entry of the response to DescribeTransactions.
struct Described {
    transactional_id: String,
    found: Result<v1::TransactionDescription, i16>,
}

impl Described {
    fn write(self, out: &mut Writer) {
        let error_code = self.found.as_ref().err().copied().unwrap_or(errors::NONE);
        let state = self.found.as_ref().map_or("", |it| state_name(it.state()));
        let transaction = self.found.unwrap_or_default();
        let producer = transaction.producer.unwrap_or_default();
        out.i16(error_code);
        out.string(&self.transactional_id);
        out.string(state);
        out.i32(i32::try_from(transaction.timeout_ms).unwrap_or(i32::MAX));
        out.i64(transaction.started_at_ms.unwrap_or(NONE.into()));
        out.i64(producer.id);
        out.i16(i16::try_from(producer.epoch).unwrap_or(i16::MAX));
        let topics: Vec<_> = transaction.partitions.chunk_by(|a, b| a.topic == b.topic).collect();
        out.list(topics, |out, partitions| {
            out.string(&partitions[0].topic);
            out.list(partitions, |out, it| out.i32(it.partition.cast_signed()));
            out.tags();
        });
        out.tags();
    }
}

struct ListRequest {
    states: Vec<String>,
    producer_ids: Vec<i64>,
    /// Only transactions that have been open for longer; negative for all.
    duration_ms: i64,
    pattern: Option<String>,
}

impl ListRequest {
    fn read(version: i16, body: &mut Reader) -> Result<Self, ProtocolError> {
        Ok(Self {
            states: body.list(Reader::string)?,
            producer_ids: body.list(Reader::i64)?,
            duration_ms: if version >= 1 { body.i64()? } else { NONE.into() },
            pattern: if version >= 2 { body.nullable_string()? } else { None },
        })
    }
}

struct ListResponse {
    unknown_states: Vec<String>,
    listed: Result<Vec<v1::TransactionDescription>, i16>,
}

impl ListResponse {
    fn write(self, out: &mut Writer) {
        out.i32(THROTTLE_TIME_MS);
        out.i16(self.listed.as_ref().err().copied().unwrap_or(errors::NONE));
        out.list(&self.unknown_states, |out, state| out.string(state));
        out.list(self.listed.unwrap_or_default(), |out, transaction| {
            out.string(&transaction.name);
            out.i64(transaction.producer.unwrap_or_default().id);
            out.string(state_name(transaction.state()));
            out.tags();
        });
    }
}

/// One partition of the response to DescribeProducers.
struct PartitionProducers {
    index: i32,
    producers: Result<Vec<ProducerDescription>, BrokerError>,
}

impl PartitionProducers {
    fn write(self, out: &mut Writer) {
        let error = self.producers.as_ref().err();
        out.i32(self.index);
        out.i16(error.map_or(errors::NONE, errors::code_for));
        out.nullable_string(error.map(ToString::to_string).as_deref());
        out.list(self.producers.unwrap_or_default(), |out, it| {
            let coordinator_epoch = it.coordinator_epoch.and_then(|it| i32::try_from(it).ok());
            out.i64(it.producer.id);
            out.i32(it.producer.epoch.into());
            out.i32(it.last_sequence);
            out.i64(it.last_timestamp_ms);
            out.i32(coordinator_epoch.unwrap_or(NONE.into()));
            out.i64(it.open_first_offset.map_or(NONE.into(), wire_offset));
            out.tags();
        });
        out.tags();
    }
}

/// One marker of a WriteTxnMarkers request.
struct MarkerRequest {
    producer: ProducerEpoch,
    is_commit: bool,
    topics: Vec<(String, Vec<i32>)>,
}

impl MarkerRequest {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let (producer, is_commit) = (read_producer(body)?, body.boolean()?);
        let topics = body.list(read_topic_partitions)?;
        // The coordinator writes the markers, with its own epoch.
        let _coordinator_epoch = body.i32()?;
        body.tags().map(|()| Self { producer, is_commit, topics })
    }
}

impl Kafka {
    pub(super) async fn describe_transactions(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let mut transactional_ids = body.list(Reader::string)?;
        // Repeating an ID would multiply the size of the response.
        let mut seen = HashSet::new();
        transactional_ids.retain(|name| seen.insert(name.clone()));
        let mut described = Vec::new();
        for transactional_id in transactional_ids {
            let transactions = self.service.transactions();
            let found = transactions.describe_transaction_here(&self.caller, &transactional_id);
            let found =
                found.await.map_err(|error| match TransactionErrorKind::from_error(&error) {
                    Some(TransactionErrorKind::Unknown) => errors::TRANSACTIONAL_ID_NOT_FOUND,
                    _ => errors::code_for_transaction(&error, true),
                });
            described.push(Described { transactional_id, found });
        }
        out.i32(THROTTLE_TIME_MS);
        out.list(described, |out, it| it.write(out));
        Ok(())
    }

    pub(super) async fn list_transactions(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = ListRequest::read(version, body)?;
        let listed = self.matching_transactions(&request).await;
        let unknown_states = request.states.into_iter().filter(|it| state_named(it).is_none());
        ListResponse { unknown_states: unknown_states.collect(), listed }.write(out);
        Ok(())
    }

    async fn matching_transactions(
        &self,
        request: &ListRequest,
    ) -> Result<Vec<v1::TransactionDescription>, i16> {
        let pattern = request.pattern.as_deref().filter(|it| !it.is_empty()).map(compile_pattern);
        let pattern = pattern.transpose().map_err(|_| errors::INVALID_REGULAR_EXPRESSION)?;
        // An unknown state matches nothing.
        let mut states: Vec<i32> =
            request.states.iter().map(|it| state_named(it).unwrap_or_default().into()).collect();
        states.sort_unstable();
        states.dedup();
        let filter = v1::TransactionServiceListRequest {
            states,
            producer_ids: request.producer_ids.clone(),
            open_ms_min: u64::try_from(request.duration_ms).ok(),
            ..Default::default()
        };
        let listed =
            self.service.transactions().list_transactions_here(&self.caller, &filter).await;
        let mut listed =
            listed.map_err(|error| match errors::code_for_transaction(&error, true) {
                // Clients retry only this code on the same broker.
                _ if error.is_retriable() => errors::COORDINATOR_LOAD_IN_PROGRESS,
                code => code,
            })?;
        listed.retain(|it| pattern.as_ref().is_none_or(|pattern| pattern.is_match(&it.name)));
        Ok(listed)
    }

    pub(super) async fn describe_producers(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let mut topics = Vec::new();
        let mut seen: HashMap<String, HashSet<i32>> = HashMap::new();
        for (topic, mut indexes) in body.list(read_topic_partitions)? {
            // Repeating a partition would multiply the size of the response.
            let seen_in_topic = seen.entry(topic.clone()).or_default();
            indexes.retain(|index| seen_in_topic.insert(*index));
            let mut partitions = Vec::with_capacity(indexes.len());
            for index in indexes {
                let producers = self.service.transactions().describe_producers(
                    &self.caller,
                    &topic,
                    partition_number(index),
                );
                partitions.push(PartitionProducers { index, producers: producers.await });
            }
            topics.push((topic, partitions));
        }
        out.i32(THROTTLE_TIME_MS);
        out.list(topics, |out, (topic, partitions)| {
            out.string(&topic);
            out.list(partitions, |out, it| it.write(out));
            out.tags();
        });
        Ok(())
    }

    /// Serves `kafka-transactions abort`. Only a coordinator may commit.
    pub(super) async fn write_txn_markers(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let mut results = Vec::new();
        for MarkerRequest { producer, is_commit, topics } in body.list(MarkerRequest::read)? {
            let mut codes = Vec::with_capacity(topics.len());
            for (topic, indexes) in topics {
                let mut partitions = Vec::with_capacity(indexes.len());
                for index in indexes {
                    let code = match is_commit {
                        true => errors::INVALID_REQUEST,
                        false => self.abort_in(&topic, index, producer).await,
                    };
                    partitions.push((index, code));
                }
                codes.push((topic, partitions));
            }
            results.push((producer.id, PartitionCodes(codes)));
        }
        out.list(results, |out, (producer_id, codes)| {
            out.i64(producer_id);
            codes.write(out);
            out.tags();
        });
        Ok(())
    }

    async fn abort_in(&self, topic: &str, index: i32, producer: ProducerEpoch) -> i16 {
        let partition = partition_number(index);
        let aborted = self.service.transactions().abort_in_partition(
            &self.caller,
            topic,
            partition,
            producer,
        );
        aborted.await.map_or_else(|error| errors::code_for_cluster(&error), |()| errors::NONE)
    }
}
