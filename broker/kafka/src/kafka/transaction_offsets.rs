//! TxnOffsetCommit, which adds a consumer group's offsets to a transaction.

use super::committed_offsets::{Topics, commit_codes, write_codes};
use super::topic_key::{partition_number, read_topic_name};
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors};
use crate::error::{BrokerError, TransactionErrorKind};
use crate::groups::NewOffset;
use crate::service::{CommitError, KafkaTransactionOffsets};

/// The first version whose clients retry `COORDINATOR_LOAD_IN_PROGRESS` (KAFKA-7296).
const FIRST_LOADING_VERSION: i16 = 2;
/// The first version whose clients know `TRANSACTION_ABORTABLE`.
const FIRST_ABORTABLE_VERSION: i16 = 4;
/// The first version that adds the group to the transaction itself (KIP-890).
const FIRST_TV2_VERSION: i16 = 5;

struct TxnOffsetCommitRequest {
    transactional_id: String,
    group_id: String,
    producer_id: i64,
    producer_epoch: i16,
    generation_id: i32,
    member_id: String,
    group_instance_id: Option<String>,
    /// Each partition's index and offset.
    topics: Topics<(i32, NewOffset)>,
}

impl TxnOffsetCommitRequest {
    fn decode(kafka: &Kafka, version: i16, body: &mut Reader) -> Result<Self, ProtocolError> {
        let read_topic = |body: &mut Reader| {
            let topic = kafka.topic_key(false, read_topic_name(body)?);
            let partitions = body.list(|body| {
                let (index, offset) = (body.i32()?, body.i64()?);
                let leader_epoch = if version >= 2 { body.i32()? } else { -1 };
                let new = NewOffset {
                    topic: topic.name.clone(),
                    topic_id: String::new(),
                    partition: partition_number(index),
                    offset,
                    metadata: body.lossy_string()?,
                    leader_epoch: Some(leader_epoch).filter(|epoch| *epoch >= 0),
                };
                body.tags().map(|()| (index, new))
            })?;
            body.tags().map(|()| (topic, partitions))
        };
        Ok(Self {
            transactional_id: body.string()?,
            group_id: body.string()?,
            producer_id: body.i64()?,
            producer_epoch: body.i16()?,
            generation_id: if version >= 3 { body.i32()? } else { -1 },
            member_id: if version >= 3 { body.string()? } else { String::new() },
            group_instance_id: if version >= 3 { body.nullable_string()? } else { None },
            topics: body.list(read_topic)?,
        })
    }
}

struct TxnOffsetCommitResponse {
    throttle_time_ms: i32,
    /// Each partition's index and error code.
    topics: Topics<(i32, i16)>,
}

impl TxnOffsetCommitResponse {
    fn encode(self, out: &mut Writer) {
        out.i32(self.throttle_time_ms);
        write_codes(self.topics, out);
    }
}

impl Kafka {
    pub(super) async fn commit_transaction_offsets(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = TxnOffsetCommitRequest::decode(self, version, body)?;
        let partitions = request.topics.iter().flat_map(|(_, partitions)| partitions);
        let offsets = KafkaTransactionOffsets {
            name: request.transactional_id,
            producer_id: request.producer_id,
            producer_epoch: request.producer_epoch,
            adds_group: version >= FIRST_TV2_VERSION,
            group: request.group_id,
            member: (request.member_id, request.group_instance_id),
            generation: request.generation_id,
            offsets: partitions.map(|(_, new)| new.clone()).collect(),
        };
        let transactions = self.service.transactions();
        let outcome = transactions.commit_partitions_in_transaction(&self.caller, offsets).await;
        let topics = commit_codes(request.topics, outcome, |error| code(version, error));
        TxnOffsetCommitResponse { throttle_time_ms: 0, topics }.encode(out);
        Ok(())
    }
}

/// Returns the code for a request that stored nothing. Producers treat every code that they do not
/// expect here as fatal.
fn code(version: i16, error: &CommitError) -> i16 {
    let code = match error {
        CommitError::Group(error @ BrokerError::Transaction { kind, .. }) => match kind {
            TransactionErrorKind::InvalidState if version == FIRST_ABORTABLE_VERSION => {
                errors::TRANSACTION_ABORTABLE
            }
            TransactionErrorKind::Concurrent if version >= FIRST_TV2_VERSION => {
                errors::CONCURRENT_TRANSACTIONS
            }
            TransactionErrorKind::Concurrent
            | TransactionErrorKind::CoordinatorUnavailable
            | TransactionErrorKind::TooManyOpen => errors::COORDINATOR_LOAD_IN_PROGRESS,
            // No version of this API has `PRODUCER_FENCED`.
            _ => errors::code_for_transaction(error, false),
        },
        error => errors::code_for_commit(error),
    };
    match code {
        errors::COORDINATOR_LOAD_IN_PROGRESS if version < FIRST_LOADING_VERSION => {
            errors::COORDINATOR_NOT_AVAILABLE
        }
        code => code,
    }
}
