//! Publishes to an in-process cluster exactly once, even if a busy machine causes an election.

use bytes::Bytes;
use highwater_proto::batch::{BatchBuilder, Compression};
use highwater_proto::v1;
use v1::produce_stream_response::Message as Response;

use super::nodes::*;
use crate::harness::*;

/// Longer than a test waits, so that a stalled write fails the test and is not retried.
const WRITE_TIMEOUT_MS: u32 = 120_000;

/// An idempotent producer for partition 0 of a topic.
pub(super) struct Publisher {
    topic: &'static str,
    /// The sequence of the next batch.
    pub(super) next: ProducerSequence,
    pub(super) acks: v1::Acks,
}

impl Publisher {
    pub(super) async fn new(nodes: &Nodes, topic: &'static str) -> Self {
        let next =
            ProducerSequence { id: new_producer_id(nodes, topic).await, epoch: 0, sequence: 0 };
        Self { topic, next, acks: v1::Acks::QuorumFsync }
    }

    /// Publishes one record as a batch, and returns its offset.
    pub(super) async fn send(&mut self, nodes: &Nodes, key: Option<&str>, value: &str) -> i64 {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(self.next.id, self.next.epoch, self.next.sequence);
        builder.push(1_000, key.map(str::as_bytes), Some(value.as_bytes()), &[]).unwrap();
        let batch = builder.build().unwrap();
        let sending = async {
            let mut may_be_written = false;
            loop {
                match send_to_leader(nodes, self.topic, self.next.id, self.acks, &batch).await {
                    Ok(ack) => {
                        assert!(may_be_written || !ack.duplicate, "a new batch got {ack:?}");
                        return ack.base_offset;
                    }
                    Err(error) if error.reason == "OUTCOME_UNKNOWN" => may_be_written = true,
                    Err(error) => panic!("{error:?}"),
                }
            }
        };
        let offset = soon("an acknowledgement", sending).await;
        self.next.sequence += 1;
        offset
    }
}

/// Publishes each value to "orders" as a batch, and returns the offsets.
pub(super) async fn publish_each(
    nodes: &Nodes,
    values: impl IntoIterator<Item = String>,
) -> Vec<i64> {
    let mut publisher = Publisher::new(nodes, "orders").await;
    let mut offsets = Vec::new();
    for value in values {
        offsets.push(publisher.send(nodes, None, &value).await);
    }
    offsets
}

/// Obtains a producer id from the leader of the topic's partition 0.
async fn new_producer_id(nodes: &Nodes, topic: &str) -> i64 {
    let allocating = async {
        loop {
            match open_stream(nodes, topic, 0).await.next().await {
                Some(Ok(Response::Initialized(initialized))) => return initialized.producer_id,
                // The allocation writes to the metadata group, whose leader can change too.
                Some(Err(status)) if is_failover(&reason(&status)) => {}
                other => panic!("expected initialized, got {other:?}"),
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    };
    soon("a producer id", allocating).await
}

/// Sends an idempotent producer's batch to the leader of partition 0. Retries only the errors of a
/// failover after which nothing was written.
pub(super) async fn send_to_leader(
    nodes: &Nodes,
    topic: &str,
    producer_id: i64,
    acks: v1::Acks,
    batch: &Bytes,
) -> Result<v1::ProduceAck, v1::ErrorDetail> {
    let message = v1::ProduceBatch {
        request_id: 1,
        topic: topic.to_owned(),
        batch: batch.clone(),
        acks: acks.into(),
        timeout_ms: WRITE_TIMEOUT_MS,
        ..Default::default()
    };
    let sending = async {
        loop {
            let mut stream = open_stream(nodes, topic, producer_id).await;
            stream.initialized().await;
            stream.send_batch(message.clone()).await;
            match stream.outcome().await {
                Err(error) if is_failover(&error.reason) => tokio::time::sleep(RETRY_BACKOFF).await,
                outcome => return outcome,
            }
        }
    };
    soon("a response from a leader", sending).await
}

async fn open_stream(nodes: &Nodes, topic: &str, producer_id: i64) -> ProduceStream {
    let leader = nodes.leader(nodes.groups(topic)[0]).await;
    let init = v1::ProduceInit { producer_id, idempotent: true, ..Default::default() };
    nodes.clients(leader).produce_stream(init).await
}
