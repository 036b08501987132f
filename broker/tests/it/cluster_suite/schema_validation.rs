//! `schema.validation=id` on three nodes, in every protocol.

use std::time::Duration;

use highwater_broker::config::Config;
use highwater_client::schema::{
    Definition, Guid, SchemaKey, SchemaType, SchemaVersion, VALUE_SCHEMA_HEADER,
};
use highwater_client::{Client, NewSchedule, NewTopic, Start, StoredBatch};
use highwater_proto::batch::{BatchBuilder, Compression, stamped_prefix};
use highwater_proto::v1::{self, SettleAction};
use serde_json::json;

use super::nodes::*;
use crate::harness::*;
use crate::kafka::topic_settings::new_topic;
use crate::kafka::transactions::client::{KafkaClient, OK};
use crate::kafka::transactions::producer::{
    ABORT, COMMIT, Producer, Protocol, produce_request, produced,
};
use crate::kafka::{KafkaConnection, produce};
use crate::queues::client::{DEAD_LETTERS, QUEUE, Queue};
use crate::web;

const TOPIC: &str = "orders";
const SUBJECT: &str = "orders-value";
const INVALID_CONFIG: i16 = 40;
const INVALID_RECORD: i16 = 87;
const NO_ID: &str = "has no schema ID: serialize its value with a schema of subject 'orders-value'";

fn configure(config: &mut Config) {
    crate::kafka::transactions::configure(config);
    stable_leaders(config);
    config.web.listen = Some("127.0.0.1:0".into());
    config.schedules.partitions = 1;
}

/// Returns a value with the prefix of a schema, whose ID must be below 128.
fn framed(schema: &SchemaVersion, text: &str) -> String {
    let mut value = Vec::new();
    SchemaKey::Id(schema.id).write(&mut value);
    String::from_utf8(value).unwrap() + text
}

/// Three nodes whose topic "orders" has two partitions.
struct Cluster {
    nodes: Nodes,
    client: Client,
    kafka: KafkaClient,
    /// A value that the topic accepts.
    valid: String,
}

impl Cluster {
    async fn start(validation: &str) -> Self {
        let nodes = Nodes::start(configure).await;
        let client = nodes.client(0).await;
        let topic = NewTopic::new(TOPIC).partitions(2).config("schema.validation", validation);
        client.admin().create_topic(topic).await.unwrap();
        nodes.wait_for_replicas(TOPIC).await;
        let addresses = (0..3).map(|index| nodes.broker(index).kafka_addr().unwrap()).collect();
        let kafka = KafkaClient::new(addresses);
        let mut cluster = Self { nodes, client, kafka, valid: String::new() };
        cluster.valid = framed(&cluster.register(SUBJECT, 0).await, "valid");
        cluster
    }

    /// Registers one of a series of compatible schemas.
    async fn register(&self, subject: &str, number: u32) -> SchemaVersion {
        let text = json!({"type": "record", "name": "A", "fields": [], "doc": number.to_string()});
        let definition = Definition::new(SchemaType::Avro, text.to_string());
        self.client.schemas().register(subject, &definition).await.unwrap().version
    }

    /// Returns the node that leads partition 0.
    async fn leader(&self) -> usize {
        self.nodes.leader(self.nodes.groups(TOPIC)[0]).await
    }

    /// Turns validation on, and waits until every node enforces it.
    async fn require_schemas(&self, topic: &str) {
        let set = [("schema.validation".to_owned(), "id".to_owned())];
        self.client.admin().update_topic(topic, set, []).await.unwrap();
        let has_it = |index| {
            let view = self.nodes.broker(index).node().shared_view();
            let value = view.topics.get(topic).and_then(|it| it.config.get("schema.validation"));
            value.is_some_and(|value| value == "id")
        };
        until("the setting", || async { (0..3).all(has_it) }).await;
    }

    async fn stored(&self) -> Vec<String> {
        values(&self.nodes.fetch_all(0, TOPIC).await)
    }

    async fn rejections(&self) -> u64 {
        let mut total = 0;
        for index in 0..3 {
            let (_, page) = http_get(self.nodes.broker(index).http_addr(), "/metrics").await;
            let count = |line: &str| {
                line.strip_prefix("highwater_schema_rejections_total ")?.parse::<u64>().ok()
            };
            total += page.lines().find_map(count).unwrap();
        }
        total
    }

    async fn post(&self, path: &str, head: &str, body: &str) -> web::HttpResponse {
        let address = self.nodes.broker((self.leader().await + 1) % 3).web_addr().unwrap();
        let (path, head) = (path.replace("TOPIC", TOPIC), format!("host: localhost\r\n{head}"));
        web::send_request(address, "POST", &path, &head, body).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_accepts_only_the_subjects_schemas_and_tombstones_through_every_node() {
    let cluster = Cluster::start("id").await;
    let (own, foreign) = (cluster.register(SUBJECT, 1).await, cluster.register("other", 2).await);
    // Producers may still use a version that is soft-deleted.
    cluster.client.schemas().delete(SUBJECT, Some(1)).await.unwrap();
    let with_header = |guid: Guid| {
        let mut value = Vec::new();
        SchemaKey::Guid(guid).write(&mut value);
        let header = v1::Header { key: VALUE_SCHEMA_HEADER.into(), value: Some(value.into()) };
        v1::Record { headers: vec![header], ..record("by header") }
    };
    let not_registered = |id: &dyn std::fmt::Display| {
        format!("has schema ID {id}, which is not registered under subject 'orders-value'")
    };
    let invalid = [
        (record("plain"), NO_ID.to_owned()),
        (record(&framed(&foreign, "")), not_registered(&foreign.id)),
        (record("\0\0\0\0\x63"), not_registered(&99)),
        (with_header(foreign.guid.unwrap()), not_registered(&foreign.guid.unwrap())),
    ];
    let valid = [record(&cluster.valid), v1::Record::default(), with_header(own.guid.unwrap())];
    for index in 0..3 {
        let mut producer = cluster.nodes.clients(index).producer();
        let request = v1::ProduceRequest {
            topic: TOPIC.into(),
            partition: Some(0),
            ..v1::ProduceRequest::default()
        };
        let both_forms = |records: Vec<v1::Record>| {
            let mut builder = BatchBuilder::new(Compression::None);
            records.iter().for_each(|record| record.push_to(&mut builder, 0).unwrap());
            let batch = builder.build().unwrap();
            [
                v1::ProduceRequest { records, ..request.clone() },
                v1::ProduceRequest { batch, ..request.clone() },
            ]
        };
        for (record, why) in &invalid {
            for request in both_forms([&valid[..], std::slice::from_ref(record)].concat()) {
                let status = producer.produce(request).await.unwrap_err();
                assert_eq!(reason(&status), "INVALID_BATCH");
                assert!(status.message().contains(&format!("record 3 {why}")), "{status}");
            }
        }
        for request in both_forms(valid.to_vec()) {
            producer.produce(request).await.unwrap();
        }
    }
    assert_eq!(cluster.stored().await, [cluster.valid.as_str(), "", "by header"].repeat(6));
    assert_eq!(cluster.rejections().await, 3 * 4 * 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_names_the_record_under_every_codec_and_format() {
    let cluster = Cluster::start("id").await;
    let (kafka, valid) = (&cluster.kafka, cluster.valid.as_str());
    // The larger size is decompressed off the connection's task.
    let large = valid.to_owned() + &"x".repeat(900_000);
    for (codec, first) in Compression::ALL.into_iter().flat_map(|it| [(it, valid), (it, &*large)]) {
        let request = |second: &str| {
            let mut builder = BatchBuilder::new(codec);
            for value in [first, second] {
                builder.push(0, None, Some(value.as_bytes()), &[]).unwrap();
            }
            produce_request(1, builder.build().unwrap())
        };
        let response = kafka.expect(9, &request("plain"), INVALID_RECORD).await;
        let error = &response.responses[0].partition_responses[0].record_errors[0];
        assert_eq!(error.batch_index, 1, "{codec:?}");
        assert!(error.batch_index_error_message.as_ref().unwrap().contains(NO_ID), "{error:?}");
        kafka.expect(9, &request(valid), OK).await;
    }
    let address = cluster.nodes.broker(cluster.leader().await).kafka_addr().unwrap();
    let mut conn = KafkaConnection::connect(address).await;
    for version in [0, 2] {
        for (value, expected) in [("plain", INVALID_RECORD), (valid, OK)] {
            assert_eq!(conn.produce_message(version, value).await, expected, "version {version}");
        }
    }
    assert_eq!(cluster.stored().await, [valid, valid]);

    let confluent = |value| new_topic("copied", &[("confluent.value.schema.validation", value)]);
    assert_eq!(conn.create_one(confluent("true"), true).await, INVALID_CONFIG);
    assert_eq!(conn.create_one(confluent("false"), true).await, OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_continues_after_aborting_a_rejected_batch() {
    let cluster = Cluster::start("id").await;
    for (protocol, name) in Protocol::BOTH.into_iter().zip(["first", "second"]) {
        let mut producer = Producer::init(&cluster.kafka, name, protocol).await;
        assert_eq!(producer.try_add(0).await, OK);
        assert_eq!(producer.produce(0, "plain").await.0, INVALID_RECORD, "{protocol:?}");
        producer.end(ABORT).await;
        // The rejected batch has not used its sequence number.
        producer.sequences.clear();
        producer.write(0, &cluster.valid).await;
        producer.end(COMMIT).await;
    }
    let valid = cluster.valid.as_str();
    until("the commits", || async { cluster.stored().await == [valid, valid] }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_batches_keep_their_order_with_a_schema_just_registered_elsewhere() {
    let cluster = Cluster::start("id").await;
    let registry_leader = cluster.nodes.leader(cluster.nodes.groups("__schemas")[0]).await;
    let leader = (registry_leader + 1) % 3;
    cluster.nodes.transfer(TOPIC, 0, leader).await;
    let address = cluster.nodes.broker(leader).kafka_addr().unwrap();
    let mut conn = KafkaConnection::connect(address).await;
    for round in 0..20 {
        let new = framed(&cluster.register(SUBJECT, round + 1).await, "new");
        let requests = [&new, &cluster.valid].map(|value| produce(TOPIC, -1, batch(&[value])));
        let first = i64::from(round) * 2;
        assert_eq!(conn.produce_pipelined(&requests).await, [first, first + 1]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_of_a_batch_stored_before_validation_gets_its_original_response() {
    let cluster = Cluster::start("none").await;
    let send = async |value: &str, sequence: i32| {
        let request = produce_request(0, batch_of(&[value], Some((7, sequence))));
        produced(&cluster.kafka.call(9, &request).await)
    };
    let post = async |key: &str| {
        let head = format!("idempotency-key: {key}\r\n");
        cluster.post("/v1/topics/TOPIC/events?partition=0", &head, "keyed").await
    };
    assert_eq!(send("plain", 0).await, (OK, 0));
    assert_eq!(post("first").await.json()["offset"], 1);
    cluster.require_schemas(TOPIC).await;

    assert_eq!(send("plain", 0).await, (OK, 0));
    assert_eq!(post("first").await.json()["offset"], 1);
    assert_eq!(cluster.rejections().await, 0);
    for sequence in [1, 2] {
        assert_eq!(send("plain", sequence).await, (INVALID_RECORD, -1));
    }
    let rejected = post("second").await;
    assert!(rejected.code == 400 && rejected.body.contains(NO_ID), "{}", rejected.body);
    assert_eq!(send(&cluster.valid, 1).await, (OK, 2));
    assert_eq!(cluster.stored().await, ["plain", "keyed", cluster.valid.as_str()]);
    assert_eq!(cluster.rejections().await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_producer_continues_after_a_rejection() {
    let cluster = Cluster::start("id").await;
    let producer = cluster.client.producer(TOPIC).partition(0).build();
    let send = async |value: &str| producer.send(value.to_owned()).await.unwrap().await;
    for _ in 0..2 {
        let error = send("plain").await.unwrap_err();
        assert!(!error.is_retriable() && error.to_string().contains(NO_ID), "{error}");
        send(&cluster.valid).await.unwrap();
    }
    assert_eq!(cluster.stored().await, [cluster.valid.as_str(); 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn http_and_the_console_write_nothing_of_a_rejected_request() {
    let cluster = Cluster::start("id").await;
    let events = json!([{"value": cluster.valid, "partition": 0}, {"value": 1, "partition": 1}]);
    let json = "content-type: application/json\r\n";
    let batch = cluster.post("/v1/topics/TOPIC/batch", json, &events.to_string()).await;
    assert_eq!((batch.code, &batch.json()["index"]), (400, &json!(1)), "{}", batch.body);
    for (path, body) in [
        ("/v1/topics/TOPIC/events?partition=0", "plain"),
        ("/v1/topics/TOPIC/events?partition=0&expected_offset=0", "plain"),
        ("/v1/topics/TOPIC/events?delay=1h", "plain"),
        ("/topics/TOPIC/publish", "value=plain&value_schema=none&partition=0"),
    ] {
        let rejected = cluster.post(path, "", body).await;
        assert_eq!(rejected.code, 400, "{path}: {}", rejected.body);
        assert!(rejected.body.contains("record 0 has no schema ID"), "{path}: {}", rejected.body);
    }
    for query in ["partition=0&expected_offset=0", "partition=0&delay=1h"] {
        let path = format!("/v1/topics/TOPIC/events?{query}");
        let accepted = cluster.post(&path, "", &cluster.valid).await;
        assert!((200..300).contains(&accepted.code), "{query}: {}", accepted.body);
    }
    assert_eq!(cluster.stored().await, [cluster.valid.as_str()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_events_are_not_validated_again() {
    let cluster = Cluster::start("none").await;
    let (admin, clients) = (cluster.client.admin(), cluster.nodes.clients(0));
    let queue = Queue::new(&clients);
    queue.create(&[]).await.unwrap();
    clients.publish(TOPIC, 0, &["old"]).await;
    clients.create_topic("reminders", 1).await;
    let schedule = NewSchedule::new(Duration::from_secs(3), "due");
    cluster.client.producer("reminders").build().schedule_all(vec![schedule]).await.unwrap();
    for topic in ["reminders", TOPIC, DEAD_LETTERS] {
        cluster.require_schemas(topic).await;
    }

    assert!(queue.settle(SettleAction::Reject, &queue.take(1).await).await.is_empty());
    queue.until_counts(|counts| counts.dead_lettered == 1).await;
    admin.trim(TOPIC, 0, Start::Offset(1)).await.unwrap();
    let request =
        v1::QueueServiceRedriveRequest { queue: QUEUE.into(), republish: true, count_max: 0 };
    assert_eq!(queue.grpc().redrive(request).await.unwrap().into_inner().republished, 1);
    assert_eq!(cluster.stored().await, ["old"]);

    let reminders = || async { values(&cluster.nodes.fetch_all(0, "reminders").await) };
    until("the scheduled event", || async { reminders().await == ["due"] }).await;
    let saved = batch(&["saved"]);
    let saved = [&stamped_prefix(&saved, 1, 0)[..], &saved[16..]].concat();
    let saved = [StoredBatch::parse(saved.into()).unwrap()];
    admin.restore_batches("reminders", 0, 1, &saved, 2).await.unwrap();
    assert_eq!(reminders().await, ["due", "saved"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn record_name_strategies_accept_only_the_subject_of_the_schemas_own_name() {
    let cluster = Cluster::start("none").await;
    let mut values = Vec::new();
    for (number, subject) in (1..).zip(["A", "B", "mixed-A", "mixed-B", "mixed-value"]) {
        values.push((subject, framed(&cluster.register(subject, number).await, "")));
    }
    for (name, strategy, accepted) in
        [("shared", "record-name", "A"), ("mixed", "topic-record-name", "mixed-A")]
    {
        let topic = NewTopic::new(name).partitions(1).config("schema.validation", strategy);
        cluster.client.admin().create_topic(topic).await.unwrap();
        cluster.nodes.wait_for_replicas(name).await;
        for (subject, value) in &values {
            let response = cluster
                .post(
                    &format!("/v1/topics/{name}/events"),
                    "content-type: application/octet-stream\r\n",
                    value,
                )
                .await;
            let expected = if *subject == accepted { 201 } else { 400 };
            assert_eq!(response.code, expected, "{strategy}, {subject}: {response:?}");
        }
    }
}
