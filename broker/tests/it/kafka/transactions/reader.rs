//! Reads partitions and committed offsets as a Kafka consumer does.

use std::collections::BTreeSet;

use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::*;
use kafka_protocol::records::{Record, RecordBatchDecoder};

use super::client::*;
use super::producer::{GROUP, TOPIC};
use crate::harness::*;
use crate::kafka::fetching::at;
use crate::kafka::{text, topic_name};

pub(crate) const READ_UNCOMMITTED: i8 = 0;
pub(crate) const READ_COMMITTED: i8 = 1;
pub(crate) const NO_VALUES: [&str; 0] = [];
const LATEST: i64 = -1;
/// The key of an abort marker: version 0 and type 0.
const ABORT_KEY: &[u8] = &[0; 4];

pub(crate) fn fetch_request(
    isolation: i8,
    partition: i32,
    offset: i64,
    bytes: i32,
) -> FetchRequest {
    let partitions = vec![at(partition, offset).with_partition_max_bytes(bytes)];
    let topic = FetchTopic::default().with_topic(topic_name(TOPIC)).with_partitions(partitions);
    FetchRequest::default()
        .with_isolation_level(isolation)
        .with_max_bytes(bytes)
        .with_topics(vec![topic])
}

pub(crate) fn records(fetched: &PartitionData) -> Vec<Record> {
    let batches = RecordBatchDecoder::decode_all(&mut fetched.records.clone().unwrap()).unwrap();
    batches.into_iter().flat_map(|batch| batch.records).collect()
}

/// Returns the values that a `read_committed` consumer takes from one response.
fn visible_values(fetched: &PartitionData) -> Vec<String> {
    let listed = fetched.aborted_transactions.as_deref().unwrap();
    assert!(listed.is_sorted_by_key(|it| it.first_offset), "{listed:?}");
    let mut upcoming = listed.iter().peekable();
    let (mut aborted, mut values) = (BTreeSet::new(), Vec::new());
    for record in records(fetched) {
        while let Some(begun) = upcoming.next_if(|it| it.first_offset <= record.offset) {
            aborted.insert(begun.producer_id.0);
        }
        if record.control {
            if record.key.as_deref() == Some(ABORT_KEY) {
                aborted.remove(&record.producer_id);
            }
        } else if !(record.transactional && aborted.contains(&record.producer_id)) {
            values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
    }
    values
}

impl KafkaClient {
    pub(crate) async fn end_offset(&self, isolation: i8, partition: i32) -> i64 {
        let wanted = ListOffsetsPartition::default().with_partition_index(partition);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![wanted.with_timestamp(LATEST)]);
        let request = ListOffsetsRequest::default().with_isolation_level(isolation);
        self.expect(6, &request.with_topics(vec![topic]), OK).await.topics[0].partitions[0].offset
    }

    /// Returns the last stable offset and the high watermark.
    pub(crate) async fn ends(&self, partition: i32) -> (i64, i64) {
        let stable_offset = self.end_offset(READ_COMMITTED, partition).await;
        (stable_offset, self.end_offset(READ_UNCOMMITTED, partition).await)
    }

    pub(crate) async fn fetch(&self, request: &FetchRequest) -> PartitionData {
        self.expect(12, request, OK).await.responses.remove(0).partitions.remove(0)
    }

    /// Returns the committed values below a partition's last stable offset.
    pub(crate) async fn committed(&self, partition: i32) -> Vec<String> {
        self.committed_from(partition, 0, 1 << 20).await
    }

    /// Like `committed`, starting at `offset`, in responses of at most `bytes` or one batch.
    pub(crate) async fn committed_from(
        &self,
        partition: i32,
        mut offset: i64,
        bytes: i32,
    ) -> Vec<String> {
        let end = self.end_offset(READ_COMMITTED, partition).await;
        let mut values = Vec::new();
        soon("reading to the stable offset", async {
            while offset < end {
                let request = fetch_request(READ_COMMITTED, partition, offset, bytes);
                let fetched = self.fetch(&request).await;
                values.extend(visible_values(&fetched));
                offset = records(&fetched).last().map_or(offset, |last| last.offset + 1);
            }
        })
        .await;
        values
    }

    /// Returns the error code and the group's offset for partition 0.
    pub(crate) async fn group_offset(&self, require_stable: bool) -> (i16, i64) {
        let topic = OffsetFetchRequestTopic::default().with_name(topic_name(TOPIC));
        let request = OffsetFetchRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_require_stable(require_stable)
            .with_topics(Some(vec![topic.with_partition_indexes(vec![0])]));
        let response = self.call(7, &request).await;
        let partition = &response.topics[0].partitions[0];
        (partition.error_code, partition.committed_offset)
    }
}
