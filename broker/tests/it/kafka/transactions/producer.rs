//! A transactional producer whose every request a test can send, change or repeat.

use std::collections::BTreeMap;

use highwater_proto::batch::{BatchBuilder, Compression};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;

use super::client::*;
use crate::harness::*;
use crate::kafka::{produce, text, topic_name};

pub(crate) const TOPIC: &str = "orders";
pub(crate) const GROUP: &str = "billing";
pub(crate) const COMMIT: bool = true;
pub(crate) const ABORT: bool = false;
/// The longest timeout by default, which Flink requests. It never expires in a test.
pub(crate) const HOUR_MS: i32 = 3_600_000;
const SHORT_TIMEOUT_MS: i32 = 500;

/// The versions of Kafka's transaction protocol: before and after KIP-890.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Tv1,
    Tv2,
}

impl Protocol {
    pub(crate) const BOTH: [Self; 2] = [Self::Tv1, Self::Tv2];

    pub(crate) fn produce_version(self) -> i16 {
        if self == Self::Tv1 { 10 } else { 12 }
    }

    /// Returns the version of EndTxn and TxnOffsetCommit.
    pub(crate) fn end_version(self) -> i16 {
        if self == Self::Tv1 { 4 } else { 5 }
    }
}

/// A clone keeps the epoch and sequence numbers of its time, like a delayed request or a zombie.
#[derive(Clone)]
pub(crate) struct Producer {
    client: KafkaClient,
    pub(crate) name: TransactionalId,
    pub(crate) protocol: Protocol,
    pub(crate) id: ProducerId,
    pub(crate) epoch: i16,
    /// The next sequence number, by partition.
    pub(crate) sequences: BTreeMap<i32, i32>,
}

/// Builds an InitProducerId request that takes over a transactional ID.
pub(crate) fn init_request(name: &str, timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(name))))
        .with_transaction_timeout_ms(timeout_ms)
}

/// Builds a Produce request for one partition.
pub(crate) fn produce_request(partition: i32, batch: bytes::Bytes) -> ProduceRequest {
    let RequestKind::Produce(mut request) = produce(TOPIC, -1, batch) else { unreachable!() };
    request.topic_data[0].partition_data[0].index = partition;
    request
}

/// Returns the error code and the base offset.
pub(crate) fn produced(response: &ProduceResponse) -> (i16, i64) {
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

impl Producer {
    /// Returns a producer that no coordinator has initialized.
    pub(crate) fn unknown(client: &KafkaClient, name: &str, protocol: Protocol) -> Self {
        let (client, name) = (client.clone(), TransactionalId(text(name)));
        Self { client, name, protocol, id: ProducerId(987_654), epoch: 0, sequences: [].into() }
    }

    pub(crate) async fn init(client: &KafkaClient, name: &str, protocol: Protocol) -> Self {
        Self::init_with(client, 5, &init_request(name, HOUR_MS), protocol).await
    }

    pub(crate) async fn init_with(
        client: &KafkaClient,
        version: i16,
        request: &InitProducerIdRequest,
        protocol: Protocol,
    ) -> Self {
        let response = client.expect(version, request, OK).await;
        let unknown = Self::unknown(client, request.transactional_id.as_ref().unwrap(), protocol);
        Self { id: response.producer_id, epoch: response.producer_epoch, ..unknown }
    }

    /// Returns a producer that has written `value` in a transaction that will soon time out.
    pub(crate) async fn about_to_time_out(
        client: &KafkaClient,
        name: &str,
        protocol: Protocol,
        value: &str,
    ) -> Self {
        let request = init_request(name, SHORT_TIMEOUT_MS);
        // On a busy machine, the timeout can expire before the write.
        soon("a write within the timeout", async {
            loop {
                let mut producer = Self::init_with(client, 5, &request, protocol).await;
                if producer.try_add(0).await == OK && producer.produce(0, value).await.0 == OK {
                    return producer;
                }
            }
        })
        .await
    }

    /// Builds the request with which this producer continues under a new epoch (KIP-360).
    pub(crate) fn bump_request(&self) -> InitProducerIdRequest {
        init_request(&self.name, HOUR_MS).with_producer_id(self.id).with_producer_epoch(self.epoch)
    }

    pub(crate) fn add_request(&self, partitions: &[i32]) -> AddPartitionsToTxnRequest {
        let topic = AddPartitionsToTxnTopic::default().with_name(topic_name(TOPIC));
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.name.clone())
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic.with_partitions(partitions.into())])
    }

    pub(crate) fn add_offsets_request(&self) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(GroupId(text(GROUP)))
    }

    /// Builds a commit for partition 0, from outside the group.
    pub(crate) fn offset_request(&self, offset: i64) -> TxnOffsetCommitRequest {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default().with_name(topic_name(TOPIC));
        TxnOffsetCommitRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(GroupId(text(GROUP)))
            .with_topics(vec![topic.with_partitions(vec![partition])])
    }

    pub(crate) fn end_request(&self, is_commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(is_commit)
    }

    pub(crate) fn describe_request(&self) -> DescribeTransactionsRequest {
        DescribeTransactionsRequest::default().with_transactional_ids(vec![self.name.clone()])
    }

    /// Builds a batch of one record, which uses up a sequence number.
    pub(crate) fn next_batch(&mut self, partition: i32, value: &str) -> ProduceRequest {
        let sequence = self.sequences.entry(partition).or_default();
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(self.id.0, self.epoch, *sequence);
        builder.set_transactional(true);
        builder.push(1_000, None, Some(value.as_bytes()), &[]).unwrap();
        *sequence += 1;
        produce_request(partition, builder.build().unwrap())
            .with_transactional_id(Some(self.name.clone()))
    }

    /// Sends the next batch without adding its partition. Returns the error code and the offset.
    pub(crate) async fn produce(&mut self, partition: i32, value: &str) -> (i16, i64) {
        let request = self.next_batch(partition, value);
        produced(&self.client.call(self.protocol.produce_version(), &request).await)
    }

    /// Adds a partition if the protocol requires that.
    pub(crate) async fn try_add(&self, partition: i32) -> i16 {
        match self.protocol {
            Protocol::Tv1 => self.client.code(3, &self.add_request(&[partition])).await,
            Protocol::Tv2 => OK,
        }
    }

    /// Writes a record in the transaction, and returns its offset.
    pub(crate) async fn write(&mut self, partition: i32, value: &str) -> i64 {
        assert_eq!(self.try_add(partition).await, OK);
        let (code, offset) = self.produce(partition, value).await;
        assert_eq!(code, OK, "{value}");
        offset
    }

    /// Commits an offset in the transaction.
    pub(crate) async fn write_offset(&self, offset: i64) {
        if self.protocol == Protocol::Tv1 {
            self.client.expect(4, &self.add_offsets_request(), OK).await;
        }
        self.client.expect(self.protocol.end_version(), &self.offset_request(offset), OK).await;
    }

    /// Sends EndTxn, and returns its error code. Continues with the producer in the response.
    pub(crate) async fn try_end(&mut self, is_commit: bool) -> i16 {
        let request = self.end_request(is_commit);
        let response = self.client.call(self.protocol.end_version(), &request).await;
        if response.error_code == OK && self.protocol == Protocol::Tv2 {
            (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
            self.sequences.clear();
        }
        response.error_code
    }

    /// Ends the transaction, and waits for its markers.
    pub(crate) async fn end(&mut self, is_commit: bool) {
        assert_eq!(self.try_end(is_commit).await, OK);
        self.wait_for(if is_commit { "CompleteCommit" } else { "CompleteAbort" }).await;
    }

    pub(crate) async fn describe(&self) -> TransactionState {
        self.client.expect(0, &self.describe_request(), OK).await.transaction_states.remove(0)
    }

    pub(crate) async fn wait_for(&self, state: &str) {
        until(state, || async { self.describe().await.transaction_state.as_str() == state }).await;
    }
}
