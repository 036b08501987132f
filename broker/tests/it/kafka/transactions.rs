//! Kafka's transaction API on one node. `cluster/kafka_transactions.rs` covers failures.

mod administration;
mod authorization;
pub(crate) mod client;
mod clock;
mod errors;
mod offsets;
mod pending_offsets;
pub(crate) mod producer;
mod protocols;
pub(crate) mod reader;

use highwater_broker::config::Config;
use kafka_protocol::messages::*;

use self::client::*;
use self::producer::*;
use super::{KafkaConnection, text, topic_name};
use crate::harness::*;

/// Opens the Kafka listener, and keeps the internal topics small so that they are created quickly.
pub(crate) fn configure(config: &mut Config) {
    config.kafka.listen = Some(highwater_testing::free_address());
    config.kafka.first_rebalance_ms = 0;
    config.groups.offsets_partitions = 1;
    config.transactions.partitions = 1;
}

/// Starts a broker whose topic "orders" has three partitions.
pub(crate) async fn start_node() -> (TestBroker, KafkaClient) {
    start_node_with(|_| {}).await
}

async fn start_node_with(change: impl FnOnce(&mut Config)) -> (TestBroker, KafkaClient) {
    let broker = TestBroker::start_with(|config| {
        configure(config);
        change(config);
    })
    .await;
    broker.clients().create_topic(TOPIC, 3).await;
    let client = KafkaClient::new(vec![broker.broker.kafka_addr().unwrap()]);
    (broker, client)
}

/// Builds a well-formed request of a transaction API, for a transactional ID that does not exist.
pub(super) fn request(key: ApiKey) -> RequestKind {
    let producer = Producer::unknown(&KafkaClient::new(Vec::new()), "unknown", Protocol::Tv1);
    match key {
        ApiKey::AddPartitionsToTxn => producer.add_request(&[0]).into(),
        ApiKey::AddOffsetsToTxn => producer.add_offsets_request().into(),
        ApiKey::EndTxn => producer.end_request(ABORT).into(),
        ApiKey::TxnOffsetCommit => producer.offset_request(1).into(),
        ApiKey::WriteTxnMarkers => administration::marker_request(&producer, ABORT).into(),
        ApiKey::DescribeProducers => administration::producers_request(0).into(),
        ApiKey::DescribeTransactions => producer.describe_request().into(),
        ApiKey::ListTransactions => ListTransactionsRequest::default().into(),
        other => panic!("{other:?} is advertised but has no test request"),
    }
}
