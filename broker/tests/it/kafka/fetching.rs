//! Kafka's Fetch API: long polling, size limits and the validation of every partition's offset.

pub(crate) mod sessions;

use super::*;

/// Longer than a test waits for a response, so a fetch that waits fails the test.
const FOR_EVER_MS: i32 = 60_000;

pub(crate) fn at(partition: i32, offset: i64) -> FetchPartition {
    FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20)
}

impl KafkaConnection {
    /// Fetches partitions of "orders".
    pub(crate) async fn fetch_with(
        &mut self,
        min_bytes: i32,
        max_bytes: i32,
        partitions: Vec<FetchPartition>,
    ) -> Vec<PartitionData> {
        let topic =
            FetchTopic::default().with_topic(topic_name("orders")).with_partitions(partitions);
        let request = FetchRequest::default()
            .with_max_wait_ms(FOR_EVER_MS)
            .with_min_bytes(min_bytes)
            .with_max_bytes(max_bytes)
            .with_topics(vec![topic]);
        let response = self.send_request(ApiKey::Fetch, 12, RequestKind::Fetch(request)).await;
        let ResponseKind::Fetch(mut response) = response else { unreachable!() };
        response.responses.remove(0).partitions
    }
}

/// Returns the base offsets of a partition's batches.
pub(crate) fn base_offsets(found: &PartitionData) -> Vec<i64> {
    assert_eq!(found.error_code, 0);
    let (mut rest, mut offsets) = (found.records.clone().unwrap(), Vec::new());
    while rest.has_remaining() {
        offsets.push(rest.get_i64());
        let length = rest.get_u32();
        rest.advance(length as usize);
    }
    offsets
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_out_of_range_is_reported_while_another_partition_has_data() {
    let broker = start().await;
    let clients = broker.clients();
    clients.create_topic("orders", 3).await;
    for partition in 0..3 {
        clients.publish("orders", partition, &["a", "b"]).await;
    }
    let to = position(v1::position::At::Offset(1));
    let trim = v1::TopicServiceTrimRequest { name: "orders".into(), partition: 2, to };
    clients.topics().trim(trim).await.unwrap();
    let mut conn = KafkaConnection::connect_to(&broker).await;
    // The first partition alone fills a response of one byte.
    for max_bytes in [1, 1 << 20] {
        let found = conn.fetch_with(1, max_bytes, vec![at(0, 0), at(1, 3), at(2, 0)]).await;
        assert_eq!(base_offsets(&found[0]), [0]);
        assert_eq!((found[1].error_code, found[2].error_code), (1, 1), "{max_bytes}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_is_returned_immediately_even_if_whole_batches_fall_short_of_min_bytes() {
    let broker = start().await;
    let clients = broker.clients();
    clients.create_topic("orders", 2).await;
    let value = "v".repeat(1_000);
    for _ in 0..4 {
        clients.publish("orders", 0, &[&value]).await;
    }
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let limited = at(0, 0).with_partition_max_bytes(2_500);
    let found = conn.fetch_with(2_500, 1 << 20, vec![limited, at(1, 0)]).await;
    assert_eq!(base_offsets(&found[0]), [0, 1], "the partition's limit");
    let found = conn.fetch_with(3_500, 3_500, vec![at(1, 0), at(0, 0)]).await;
    assert_eq!(base_offsets(&found[1]), [0, 1, 2], "the response's limit");
}

#[tokio::test(flavor = "multi_thread")]
async fn fetch_waits_for_min_bytes_across_all_partitions() {
    let broker = start().await;
    let clients = broker.clients();
    clients.create_topic("orders", 2).await;
    let value = "v".repeat(1_000);
    clients.publish("orders", 0, &[&value]).await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let publish = async {
        for partition in [1, 0, 1, 0] {
            clients.publish("orders", partition, &[&value]).await;
        }
    };
    let fetch = conn.fetch_with(5_000, 1 << 20, vec![at(0, 0), at(1, 0)]);
    let (found, ()) = tokio::join!(fetch, publish);
    assert_eq!((base_offsets(&found[0]), base_offsets(&found[1])), (vec![0, 1, 2], vec![0, 1]));
    assert_eq!((found[0].high_watermark, found[1].high_watermark), (3, 2));
}
