//! Events of up to 20 MiB on three nodes, through every protocol and every path of replication.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use highwater_broker::config::Config;
use highwater_client::{Client, FetchOptions, NewTopic, Record, Start};
use highwater_proto::batch::{
    BatchBuilder, BatchLimits, BatchView, Compression, LARGE_RECORD_BYTES_MAX,
};

use super::nodes::*;
use super::repair::{corrupt, segments, was_repaired};
use crate::harness::*;
use crate::kafka::KafkaConnection;
use crate::web::{HttpResponse, follow, send_request};

const TOPIC: &str = "scans";
const LIMIT: &str = "max.message.bytes";
const EVENT_BYTES: usize = 10 << 20;
const MESSAGE_TOO_LARGE: i16 = 10;

fn all_protocols(config: &mut Config) {
    config.raft.election_ticks = 100;
    config.kafka.listen = Some("127.0.0.1:0".into());
    config.web.listen = Some("127.0.0.1:0".into());
    config.topics.retention_check_ms = 50;
}

async fn connect(nodes: &Nodes, index: usize) -> Client {
    let address = format!("highwater://{}", nodes.broker(index).client_addr());
    soon("connecting", Client::connect(&address)).await.unwrap()
}

/// Returns a topic with the highest limit and the smallest segments.
fn large_topic() -> NewTopic {
    NewTopic::new(TOPIC).partitions(1).config(LIMIT, "20MiB").config("segment.bytes", "1MiB")
}

/// Creates a topic on every node, and returns the Raft group and leader of its first partition.
async fn create(nodes: &Nodes, topic: NewTopic) -> (u64, usize) {
    let name = connect(nodes, 0).await.admin().create_topic(topic).await.unwrap().name;
    let is_known = |index| nodes.broker(index).node().topic(&name, "").is_ok();
    until("the topic on every node", || async { (0..3).all(is_known) }).await;
    let group = nodes.groups(&name)[0];
    (group, nodes.leader(group).await)
}

fn text(number: usize, bytes: usize) -> String {
    format!("{number:08}").repeat(bytes / 8)
}

fn encode(codec: Compression, value: &str) -> Bytes {
    let mut builder = BatchBuilder::new(codec);
    builder.set_topic_limits(BatchLimits::CEILING);
    builder.push(1_000, None, Some(value.as_bytes()), &[]).unwrap();
    builder.build().unwrap()
}

async fn publish(client: &Client, record: impl Into<Record>) -> i64 {
    let producer = client.producer(TOPIC).delivery_timeout(Duration::from_secs(60)).build();
    producer.send(record).await.unwrap().await.unwrap().offset
}

/// Returns the value of the first record at or after `offset`, as decoded by the broker.
async fn value_at(client: &Client, offset: i64) -> Bytes {
    let options = FetchOptions { start: Start::Offset(offset), ..Default::default() };
    client.admin().fetch(TOPIC, 0, options).await.unwrap().events.remove(0).value.unwrap()
}

async fn kafka(nodes: &Nodes, index: usize) -> KafkaConnection {
    KafkaConnection::connect(nodes.broker(index).kafka_addr().unwrap()).await
}

async fn http(nodes: &Nodes, index: usize, method: &str, path: &str, body: &str) -> HttpResponse {
    let head = "host: localhost\r\naccept: application/json\r\n";
    send_request(nodes.broker(index).web_addr().unwrap(), method, path, head, body).await
}

async fn until_replicated(nodes: &Nodes, index: usize, group: u64, end: u64) {
    let replica = || nodes.broker(index).node().replica(group);
    let is_done = || async { replica().is_some_and(|it| it.status().high_watermark == end) };
    until("replication", is_done).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn event_published_through_one_protocol_is_read_through_all() {
    let nodes = Nodes::start(all_protocols).await;
    let (_, leader) = create(&nodes, large_topic()).await;
    // Requests to a follower are forwarded.
    let follower = (leader + 1) % 3;
    let client = connect(&nodes, follower).await;
    let mut sent: Vec<String> = (0..5).map(|number| text(number, EVENT_BYTES)).collect();
    sent.push(text(5, LARGE_RECORD_BYTES_MAX));

    let mut kafka = kafka(&nodes, leader).await;
    assert_eq!(kafka.produce(TOPIC, -1, encode(Compression::None, &sent[0])).await, (0, 0));
    assert_eq!(kafka.produce(TOPIC, -1, encode(Compression::Zstd, &sent[1])).await, (0, 1));
    nodes.clients(follower).publish(TOPIC, 0, &[&sent[2]]).await;
    let posted = http(&nodes, follower, "POST", "/v1/topics/scans/events", &sent[3]).await;
    assert_eq!(posted.json()["offset"], 3);
    let form = format!("value={}", sent[4]);
    assert_eq!(http(&nodes, follower, "POST", "/topics/scans/publish", &form).await.code, 303);
    assert_eq!(publish(&client, sent[5].clone()).await, 5);
    let too_large = client.producer(TOPIC).build().send(sent[5].clone() + "!").await;
    assert_eq!(too_large.unwrap_err().reason(), "TOO_LARGE");

    // The credit is far smaller than one event.
    let consumer = client.consumer(TOPIC).start(Start::Offset(0)).credit_bytes(1 << 10);
    let mut events = consumer.subscribe().await.unwrap();
    let web = nodes.broker(follower).web_addr().unwrap();
    let mut stream = follow(web, "/v1/topics/scans/events?partition=0&from=0", "").await;
    for (offset, value) in (0..).zip(&sent) {
        let event = soon("an event", events.next()).await.unwrap().unwrap();
        assert!(event.value_str() == Some(value), "subscription, {offset}");
        assert!(value_at(&client, offset).await == value, "fetch, {offset}");
        let fetched = kafka.fetch(TOPIC, offset, 0).await.responses.remove(0).partitions.remove(0);
        let batch = BatchView::parse(fetched.records.unwrap()).unwrap();
        let record = batch.records().unwrap().next().unwrap().unwrap();
        assert!(record.value.unwrap() == value, "Kafka, {offset}");
        assert!(stream.event().await.1 == *value, "event stream, {offset}");
    }
    for index in [leader, follower] {
        let page =
            http(&nodes, index, "GET", "/v1/topics/scans/events?partition=0&from=1", "").await;
        assert!(page.json()["events"][0]["value"] == *sent[1]);
        let console = http(&nodes, index, "GET", "/topics/scans", "").await;
        assert!(console.body.contains("/topics/scans/0/5"), "the newest event is listed");
        assert!(http(&nodes, index, "GET", "/topics/scans/0/5/value", "").await.body == sent[5]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn text_that_escapes_would_inflate_is_sent_as_base64() {
    let nodes = Nodes::start(all_protocols).await;
    create(&nodes, large_topic()).await;
    publish(&connect(&nodes, 0).await, vec![0; 6 << 20]).await;
    let page = http(&nodes, 0, "GET", "/v1/topics/scans/events?partition=0&from=0", "").await;
    assert!(page.json()["events"][0]["value"]["base64"] == *"A".repeat(8 << 20));
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_limit_applies_to_the_batch_as_it_is_stored() {
    let nodes = Nodes::start(all_protocols).await;
    let value = text(1, EVENT_BYTES);
    let (plain, compressed) =
        (encode(Compression::None, &value), encode(Compression::Zstd, &value));
    for (name, key, setting, batch, code) in [
        ("default", "compression.type", "producer".to_owned(), &plain, MESSAGE_TOO_LARGE),
        ("compressed", "compression.type", "producer".to_owned(), &compressed, 0),
        ("recompressed", "compression.type", "lz4".to_owned(), &compressed, 0),
        ("decompressed", "compression.type", "none".to_owned(), &compressed, MESSAGE_TOO_LARGE),
        ("exact", LIMIT, plain.len().to_string(), &plain, 0),
        ("short", LIMIT, (plain.len() - 1).to_string(), &plain, MESSAGE_TOO_LARGE),
    ] {
        let (_, leader) = create(&nodes, NewTopic::new(name).config(key, setting)).await;
        let produced = kafka(&nodes, leader).await.produce(name, -1, batch.clone()).await;
        assert_eq!(produced.0, code, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn concurrent_events_pass_limits_that_are_smaller_than_one_of_them() {
    let nodes = Nodes::start(|config| {
        all_protocols(config);
        config.limits.in_flight_bytes_per_connection = 4 << 20;
        config.limits.in_flight_bytes = 4 << 20;
    })
    .await;
    let (group, leader) = create(&nodes, large_topic()).await;
    let value = text(1, EVENT_BYTES);
    let (batch, values) = (encode(Compression::None, &value), [&*value]);
    // Together, the streams of this connection exceed its flow-control window.
    let shared = nodes.clients(leader);
    let grpc = join_all((0..6).map(|_| shared.publish(TOPIC, 0, &values)));
    let kafka = join_all((0..4).map(|_| async {
        assert_eq!(kafka(&nodes, leader).await.produce(TOPIC, -1, batch.clone()).await.0, 0);
    }));
    let http = join_all(
        (0..3).map(|index| http(&nodes, index, "POST", "/v1/topics/scans/events", &value)),
    );
    let (_, _, posted) = tokio::join!(grpc, kafka, http);
    assert!(posted.iter().all(|response| response.json()["offset"].is_i64()));
    for index in 0..3 {
        until_replicated(&nodes, index, group, 13).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn follower_catches_up_and_is_repaired() {
    let mut nodes = Nodes::start(all_protocols).await;
    let (group, leader) = create(&nodes, large_topic()).await;
    let (behind, client) = ((leader + 1) % 3, connect(&nodes, leader).await);
    nodes.stop(behind).await;
    // More than the queue to a peer holds.
    let sizes = [LARGE_RECORD_BYTES_MAX, 8].repeat(5);
    for (number, bytes) in sizes.iter().enumerate() {
        publish(&client, text(number, *bytes)).await;
    }
    nodes.run(behind).await;
    until_replicated(&nodes, behind, group, 10).await;

    nodes.stop(behind).await;
    let dir = nodes.group_dir(behind, group);
    let is_large = |path: &std::path::PathBuf| path.metadata().unwrap().len() > 20 << 20;
    let segment = segments(&dir).into_iter().filter(is_large).nth(1).unwrap();
    corrupt(&segment, 15 << 20);
    std::fs::remove_file(segment.with_extension("index")).unwrap();
    nodes.run_all().await;
    until("the repair", || async { was_repaired(&dir) }).await;
    until_replicated(&nodes, behind, group, 10).await;

    nodes.transfer(TOPIC, 0, behind).await;
    for (number, bytes) in sizes.into_iter().enumerate() {
        let value = value_at(&client, i64::try_from(number).unwrap()).await;
        assert!(value == text(number, bytes), "{number}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_keeps_the_last_event_on_every_replica() {
    let mut nodes = Nodes::start(all_protocols).await;
    let (group, leader) = create(&nodes, large_topic().config("cleanup.policy", "compact")).await;
    let (behind, client) = ((leader + 1) % 3, connect(&nodes, leader).await);
    nodes.stop(behind).await;
    for (number, key) in ["a", "a", "a", "b", "c", "d"].into_iter().enumerate() {
        publish(&client, Record::new(text(number, EVENT_BYTES)).with_key(key)).await;
    }
    let last = text(2, EVENT_BYTES);
    until("compaction", || async { value_at(&client, 0).await == last }).await;
    nodes.run(behind).await;
    until_replicated(&nodes, behind, group, 6).await;
    nodes.transfer(TOPIC, 0, behind).await;
    until("a compacted follower", || async { value_at(&client, 0).await == last }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn raised_limit_applies_to_a_running_producer() {
    let nodes = Nodes::start(all_protocols).await;
    let (group, _) = create(&nodes, NewTopic::new(TOPIC).config(LIMIT, "1048588")).await;
    let client = connect(&nodes, 0).await;
    let (admin, producer) = (client.admin(), client.producer(TOPIC).build());
    let raise = |to: &str| admin.update_topic(TOPIC, [(LIMIT.to_owned(), to.to_owned())], []);
    let value = text(1, EVENT_BYTES);
    assert_eq!(producer.send(value.clone()).await.unwrap_err().reason(), "TOO_LARGE");

    let error = raise("20971521").await.unwrap_err().to_string();
    assert!(error.contains(LIMIT) && error.contains("20971520"), "{error}");
    assert_eq!(raise("11MiB").await.unwrap().config[LIMIT], "11534336");
    let limit = |index| nodes.broker(index).node().topic(TOPIC, "").unwrap().config[LIMIT].clone();
    until("the new limit", || async { (0..3).all(|index| limit(index) == "11534336") }).await;
    // This producer still has the old limit.
    producer.send(value).await.unwrap().await.unwrap();
    until_replicated(&nodes, 2, group, 1).await;
}
