//! Produce requests with many partitions, which the broker appends as one unit.

use highwater_proto::batch::{BatchBuilder, Compression};

use super::*;

/// Returns each partition's index, error code and base offset, in response order.
async fn produce_to(
    conn: &mut KafkaConnection,
    topics: Vec<(&str, Vec<(i32, Bytes)>)>,
) -> Vec<(i32, i16, i64)> {
    let partition = |(index, batch)| {
        PartitionProduceData::default().with_index(index).with_records(Some(batch))
    };
    let topics = topics.into_iter().map(|(name, batches)| {
        let partitions = batches.into_iter().map(partition).collect();
        TopicProduceData::default().with_name(topic_name(name)).with_partition_data(partitions)
    });
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000);
    let request = RequestKind::Produce(request.with_topic_data(topics.collect()));
    let response = conn.send_request(ApiKey::Produce, 9, request).await;
    let ResponseKind::Produce(response) = response else { unreachable!() };
    let partitions = response.responses.into_iter().flat_map(|it| it.partition_responses);
    partitions.map(|it| (it.index, it.error_code, it.base_offset)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_partition_gets_its_own_result() {
    const UNKNOWN: i16 = 3;
    const INVALID_REQUEST: i16 = 42;
    const OUT_OF_ORDER: i16 = 45;
    let broker = start().await;
    for (topic, partitions) in [("orders", 3), ("payments", 1)] {
        broker.clients().create_topic(topic, partitions).await;
    }
    broker.clients().publish("payments", 0, &["first"]).await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let producer = conn.producer_id().await;
    let at = |sequence| batch_of(&["v"], Some((producer, sequence)));
    let request = vec![
        ("orders", vec![(2, at(0)), (7, at(0)), (1, at(5))]),
        ("missing", vec![(0, at(0))]),
        ("payments", vec![(0, at(0))]),
        ("orders", vec![(2, at(1)), (0, at(0))]),
    ];
    let expected = [
        (2, 0, 0),
        (7, UNKNOWN, -1),
        (1, OUT_OF_ORDER, -1),
        (0, UNKNOWN, -1),
        (0, 0, 1),
        (2, INVALID_REQUEST, -1),
        (0, 0, 0),
    ];
    assert_eq!(produce_to(&mut conn, request.clone()).await, expected);
    assert_eq!(produce_to(&mut conn, request).await, expected, "a retry is deduplicated");
}

#[tokio::test(flavor = "multi_thread")]
async fn request_above_the_in_flight_limit_is_written() {
    let broker = TestBroker::start_with(|config| {
        config.kafka.listen = Some("127.0.0.1:0".into());
        config.limits.in_flight_bytes_per_connection = 4 << 20;
    })
    .await;
    let request = v1::TopicServiceCreateRequest {
        name: "orders".into(),
        partitions: 1,
        config: [("compression.type".into(), "uncompressed".into())].into(),
        ..Default::default()
    };
    broker.clients().topics().create(request).await.unwrap();
    broker.clients().grow_topic("orders", 6).await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    // The second request exceeds the limit only once it is decompressed.
    for (compression, offset) in [(Compression::None, 0), (Compression::Lz4, 1)] {
        let mut builder = BatchBuilder::new(compression);
        builder.push(0, None, Some(&vec![0; 900 << 10]), &[]).unwrap();
        let batches = (0..6).zip(std::iter::repeat(builder.build().unwrap())).collect();
        let expected: Vec<_> = (0..6).map(|index| (index, 0, offset)).collect();
        assert_eq!(produce_to(&mut conn, vec![("orders", batches)]).await, expected);
    }
}
