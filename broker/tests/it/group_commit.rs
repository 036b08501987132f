//! Requests that arrive together share a sync, in every protocol. The runtime has enough threads
//! for inline syncs.

use highwater_proto::v1;

use crate::harness::*;
use crate::kafka::{self, KafkaConnection};

const ROUNDS: u32 = 20;

async fn start_with_topic(partitions: u32) -> TestBroker {
    let broker =
        TestBroker::start_with(|config| config.kafka.listen = Some("127.0.0.1:0".into())).await;
    broker.clients().create_topic("orders", partitions).await;
    for partition in 0..partitions {
        broker.clients().publish("orders", partition, &["first"]).await;
    }
    broker
}

async fn syncs(broker: &TestBroker) -> u32 {
    let (_, metrics) = http_get(broker.broker.http_addr(), "/metrics").await;
    let count = metrics.lines().find_map(|it| it.strip_prefix("highwater_sync_seconds_count "));
    count.unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn pipelined_kafka_requests_share_a_sync() {
    let broker = start_with_topic(1).await;
    let mut connection = KafkaConnection::connect_to(&broker).await;
    let requests = vec![kafka::produce("orders", -1, batch(&["event"])); 5];
    let (mut offsets, mut with_one_sync) = (Vec::new(), 0);
    let mut before = syncs(&broker).await;
    for _ in 0..ROUNDS {
        offsets.extend(connection.produce_pipelined(&requests).await);
        let after = syncs(&broker).await;
        with_one_sync += u32::from(after - before == 1);
        before = after;
    }
    assert_eq!(offsets, Vec::from_iter(1..=i64::from(5 * ROUNDS)));
    // On a busy machine, the connection's task is often preempted within a pipeline.
    assert!(with_one_sync >= ROUNDS / 5, "{with_one_sync} of {ROUNDS} pipelines took one sync");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn pipelined_stream_batches_share_syncs() {
    const BATCHES: u32 = 500;
    let broker = start_with_topic(1).await;
    let mut stream = broker.clients().produce_stream(v1::ProduceInit::default()).await;
    stream.initialized().await;
    let before = syncs(&broker).await;
    let event = v1::ProduceBatch {
        topic: "orders".into(),
        batch: batch(&["event"]),
        ..v1::ProduceBatch::default()
    };
    for request_id in 1..=BATCHES {
        stream
            .send_batch(v1::ProduceBatch { request_id: request_id.into(), ..event.clone() })
            .await;
    }
    for number in 1..=BATCHES {
        let ack = stream.ack().await;
        assert_eq!((ack.request_id, ack.base_offset), (number.into(), number.into()));
    }
    let syncs = syncs(&broker).await - before;
    assert!(syncs <= BATCHES * 2 / 5, "{syncs} syncs for {BATCHES} batches");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn partitions_of_one_request_share_a_sync() {
    let broker = start_with_topic(4).await;
    let keyed =
        |number: u32| v1::Record { key: Some(number.to_string().into()), ..record("event") };
    let records = (0..40).map(keyed).collect();
    let request = v1::ProduceRequest { topic: "orders".into(), records, ..Default::default() };
    let mut producer = broker.clients().producer();
    let before = syncs(&broker).await;
    for _ in 0..ROUNDS {
        assert_eq!(producer.produce(request.clone()).await.unwrap().into_inner().acks.len(), 4);
    }
    let syncs = syncs(&broker).await - before;
    assert!(syncs < ROUNDS * 3 / 2, "{syncs} syncs for {ROUNDS} requests");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn events_that_no_producer_waits_for_are_committed_without_further_requests() {
    let broker = start_with_topic(1).await;
    let mut connection = KafkaConnection::connect_to(&broker).await;
    for offset in 1..=i64::from(ROUNDS) {
        assert_eq!(connection.produce("orders", 1, batch(&["event"])).await, (0, offset));
    }
    until("the events being committed", || async {
        let fetched = broker.clients().fetch("orders", 0, start()).await.unwrap();
        fetched.high_watermark == i64::from(ROUNDS) + 1
    })
    .await;
}
