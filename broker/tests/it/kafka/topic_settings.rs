//! Topic and broker settings, as Kafka clients set, read and observe them.

use std::collections::BTreeMap;

use highwater_broker::env::{Clock, SystemClock};
use highwater_proto::batch::{BatchBuilder, Compression};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    CreateTopicsRequest, DescribeConfigsRequest, ListOffsetsRequest, MetadataRequest,
};
use kafka_protocol::records::{RecordBatchDecoder, TimestampType};

use super::*;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const INVALID_TIMESTAMP: i16 = 32;
const HOUR_MS: i64 = 3_600_000;

/// A request for a topic with one partition and the default replication factor.
pub(crate) fn new_topic(name: &str, config: &[(&str, &str)]) -> CreatableTopic {
    let entry = |(key, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(1)
        .with_replication_factor(-1)
        .with_configs(config.iter().map(entry).collect())
}

impl KafkaConnection {
    /// Creates or validates a topic, and returns the error code.
    pub(crate) async fn create_one(&mut self, topic: CreatableTopic, validate_only: bool) -> i16 {
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_validate_only(validate_only);
        match self.send_request(ApiKey::CreateTopics, 7, RequestKind::CreateTopics(request)).await {
            ResponseKind::CreateTopics(response) => response.topics[0].error_code,
            _ => unreachable!(),
        }
    }

    /// Requests a topic's metadata as a producer does, and returns the error code.
    pub(crate) async fn look_up_or_create(&mut self, name: &str) -> i16 {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(true);
        match self.send_request(ApiKey::Metadata, 9, RequestKind::Metadata(request)).await {
            ResponseKind::Metadata(response) => response.topics[0].error_code,
            _ => unreachable!(),
        }
    }

    /// Describes a resource with an empty list of keys, as Sarama does.
    async fn all_settings(
        &mut self,
        kind: i8,
        name: &str,
    ) -> BTreeMap<String, DescribeConfigsResourceResult> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configuration_keys(Some(Vec::new()));
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![resource])
            .with_include_synonyms(true);
        let response =
            self.send_request(ApiKey::DescribeConfigs, 4, RequestKind::DescribeConfigs(request));
        let ResponseKind::DescribeConfigs(mut response) = response.await else { unreachable!() };
        let configs = response.results.remove(0).configs.into_iter();
        configs.map(|config| (config.name.to_string(), config)).collect()
    }

    async fn produce_response(&mut self, topic: &str, batch: Bytes) -> PartitionProduceResponse {
        match self.send_request(ApiKey::Produce, 9, produce(topic, -1, batch)).await {
            ResponseKind::Produce(response) => response.responses[0].partition_responses[0].clone(),
            _ => unreachable!(),
        }
    }

    /// Returns the offset and timestamp that ListOffsets finds.
    async fn record_at(&mut self, topic: &str, time: i64) -> (i64, i64) {
        let partition = ListOffsetsPartition::default().with_timestamp(time);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![partition]);
        let request =
            RequestKind::ListOffsets(ListOffsetsRequest::default().with_topics(vec![topic]));
        let response = self.send_request(ApiKey::ListOffsets, 7, request).await;
        let ResponseKind::ListOffsets(response) = response else { unreachable!() };
        let found = &response.topics[0].partitions[0];
        (found.offset, found.timestamp)
    }
}

fn now_ms() -> i64 {
    SystemClock::default().wall_ms()
}

fn timed(codec: Compression, timestamps: &[i64]) -> BatchBuilder {
    let mut builder = BatchBuilder::new(codec);
    for timestamp_ms in timestamps {
        builder.push(*timestamp_ms, Some(b"key"), Some(b"value"), &[]).unwrap();
    }
    builder
}

fn value_and_source(setting: &DescribeConfigsResourceResult) -> (&str, i8) {
    (setting.value.as_deref().unwrap(), setting.config_source)
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_that_frameworks_send_are_accepted_and_read_back_unchanged() {
    let broker = start().await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let topics: [(&str, &[(&str, &str)]); 4] = [
        ("repartition", &[("retention.ms", "-1"), ("segment.bytes", "52428800")]),
        ("history", &[("retention.ms", "9223372036854775807"), ("retention.bytes", "-1")]),
        ("changelog", &[("cleanup.policy", "delete,compact"), ("min.compaction.lag.ms", "90000")]),
        (
            "mirrored",
            &[
                ("compression.type", "uncompressed"),
                ("local.retention.ms", "3600000"),
                ("max.compaction.lag.ms", "86400000"),
                ("message.timestamp.difference.max.ms", "86400000"),
                ("min.cleanable.dirty.ratio", "0.01"),
                ("retention.bytes", "0"),
                ("segment.bytes", "2147483647"),
                ("segment.ms", "100"),
            ],
        ),
    ];
    for (name, config) in topics {
        assert_eq!(conn.create_one(new_topic(name, config), false).await, 0, "{name}");
        let found = conn.all_settings(TOPIC, name).await;
        for (key, value) in config {
            assert_eq!(value_and_source(&found[*key]), (*value, 1), "{key}");
        }
        assert_eq!(value_and_source(&found["delete.retention.ms"]), ("86400000", 5));
        let batch = timed(Compression::None, &[now_ms()]).build().unwrap();
        assert_eq!(conn.produce(name, -1, batch).await, (0, 0), "{name}");
    }
    let policy = &conn.all_settings(TOPIC, "changelog").await["cleanup.policy"];
    let synonyms: Vec<_> = policy.synonyms.iter().map(|it| (&*it.name, it.source)).collect();
    assert_eq!(synonyms, [("cleanup.policy", 1), ("log.cleanup.policy", 5)]);
    let existing = new_topic("history", &[("no.such.key", "1")]);
    assert_eq!(conn.create_one(existing, false).await, 36, "TOPIC_ALREADY_EXISTS comes first");
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_settings_follow_the_configuration() {
    let broker = TestBroker::start_with(|config| {
        config.kafka.listen = Some("127.0.0.1:0".into());
        config.kafka.auto_create_topics = false;
        config.topics.default_partitions = 6;
    })
    .await;
    let found = KafkaConnection::connect_to(&broker).await.all_settings(BROKER, "1").await;
    let listeners = format!("DEFAULT://{}", broker.broker.kafka_addr().unwrap());
    for (key, expected) in [
        ("advertised.listeners", (listeners.as_str(), 4)),
        ("auto.create.topics.enable", ("false", 4)),
        ("default.replication.factor", ("1", 5)),
        ("transaction.max.timeout.ms", ("3600000", 5)),
        ("log.cleanup.policy", ("delete", 5)),
        ("log.retention.hours", ("168", 5)),
        ("message.max.bytes", ("1048588", 5)),
        ("node.id", ("1", 4)),
        ("num.partitions", ("6", 4)),
        ("offsets.retention.minutes", ("2147483647", 5)),
    ] {
        assert_eq!(value_and_source(&found[key]), expected, "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamps_beyond_the_limits_are_rejected_on_every_protocol() {
    let broker = start().await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let limits =
        [("message.timestamp.before.max.ms", "1d"), ("message.timestamp.after.max.ms", "1h")];
    assert_eq!(conn.create_one(new_topic("orders", &limits), false).await, 0);
    let now = now_ms();
    for codec in [Compression::None, Compression::Zstd] {
        for wrong in [now - 25 * HOUR_MS, now + 2 * HOUR_MS] {
            let batch = timed(codec, &[now, wrong, now]).build().unwrap();
            let response = conn.produce_response("orders", batch.clone()).await;
            let rejected = (response.error_code, response.record_errors[0].batch_index);
            assert_eq!(rejected, (INVALID_TIMESTAMP, 1));
            let (topic, partition) = ("orders".to_owned(), Some(0));
            let request = v1::ProduceRequest { topic, partition, batch, ..Default::default() };
            let status = broker.clients().producer().produce(request).await.unwrap_err();
            assert_eq!(reason(&status), "INVALID_BATCH");
            assert!(status.message().contains("message.timestamp."), "{status}");
        }
    }
    let within = timed(Compression::Lz4, &[now - 23 * HOUR_MS, -1, now]).build().unwrap();
    let response = conn.produce_response("orders", within).await;
    assert_eq!(
        (response.error_code, response.base_offset, response.log_append_time_ms),
        (0, 0, -1)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn log_append_time_is_the_same_in_responses_retries_reads_and_lookups() {
    let broker = start().await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    // The limits do not apply to timestamps that are replaced.
    let config =
        [("message.timestamp.type", "LogAppendTime"), ("message.timestamp.before.max.ms", "1")];
    assert_eq!(conn.create_one(new_topic("orders", &config), false).await, 0);
    let mut builder = timed(Compression::Gzip, &[1_000, 9_000]);
    builder.set_producer(7, 0, 0);
    let (batch, began_ms) = (builder.build().unwrap(), now_ms());
    let first_ms = conn.produce_response("orders", batch.clone()).await.log_append_time_ms;
    assert!((began_ms..=now_ms()).contains(&first_ms), "{first_ms}");
    until("the clock advancing", || async { now_ms() > first_ms }).await;
    let retry = conn.produce_response("orders", batch).await;
    assert_eq!((retry.error_code, retry.base_offset, retry.log_append_time_ms), (0, 0, first_ms));
    let second_ms = broker.clients().publish("orders", 0, &["native"]).await.append_time_ms;

    let fetched = broker.clients().fetch("orders", 0, crate::harness::start()).await.unwrap();
    let timestamps: Vec<_> = fetched.records.iter().map(|record| record.timestamp_ms).collect();
    assert_eq!(timestamps, [first_ms, first_ms, second_ms]);
    let mut stored =
        conn.fetch("orders", 0, 0).await.responses[0].partitions[0].records.clone().unwrap();
    // The independent decoder also verifies the checksums.
    let sets = RecordBatchDecoder::decode_all(&mut stored).unwrap();
    let types = sets.iter().flat_map(|set| &set.records).map(|record| record.timestamp_type);
    assert!(types.eq([TimestampType::LogAppend; 3]));
    assert_eq!(conn.record_at("orders", 2_000).await, (0, first_ms));
    assert_eq!(conn.record_at("orders", first_ms + 1).await, (2, second_ms));
    assert_eq!(conn.record_at("orders", second_ms + 1).await, (-1, -1));
    assert_eq!(conn.record_at("orders", -3).await, (2, second_ms), "the largest timestamp");
}

#[tokio::test(flavor = "multi_thread")]
async fn client_metrics_subscription_is_validated_and_stored() {
    const CLIENT_METRICS: i8 = 16;
    let (broker, client) = transactions::start_node().await;
    for (name, key, value, code) in [
        ("", "metrics", "*", 42),
        ("bad", "interval", "1000", 42),
        ("bad", "interval.ms", "99", 42),
        ("bad", "match", "user=a", 40),
        ("bad", "match", "client_id=(", 40),
        ("shop", "match", "client_id=shop-.*", 0),
        ("shop", "metrics", "a., b.", 0),
    ] {
        assert_eq!(client.configure(CLIENT_METRICS, name, &[(key, value)]).await, code, "{value}");
    }
    assert_eq!(client.config_resources(&[CLIENT_METRICS]).await, [(CLIENT_METRICS, "shop".into())]);
    let found =
        KafkaConnection::connect_to(&broker).await.all_settings(CLIENT_METRICS, "shop").await;
    let found: Vec<_> =
        found.values().map(|it| (it.value.as_deref().unwrap(), it.config_source)).collect();
    assert_eq!(found, [("300000", 5), ("client_id=shop-.*", 7), ("a.,b.", 7)]);
}
