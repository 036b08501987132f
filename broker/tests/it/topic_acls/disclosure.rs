//! Tests what responses reveal about hidden topics and about the caller's permissions.

use futures::StreamExt;
use highwater_client::Start;
use highwater_proto::deletion::{DELETION_KEY, Deletion};
use highwater_proto::v1;
use highwater_proto::v1::topic_service_plan_request::Change;
use kafka_protocol::messages::DescribeClusterRequest;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};

use super::Op::*;
use super::Rule::{Cluster, Deny, Topic};
use super::matrix::{create, delete, delete_records};
use super::*;
use crate::harness::{batch, soon};

const UNKNOWN_TOPIC: i16 = 3;
const INVALID_TOPIC: i16 = 17;
const UNKNOWN_TOPIC_ID: i16 = 100;

async fn start() -> (SecuredBroker, Session) {
    let broker = SecuredBroker::start().await;
    let admin = Session::open(&broker, "ada").await;
    (broker, admin)
}

fn bits(operations: &[Op]) -> i32 {
    operations.iter().map(|operation| 1 << *operation as i32).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn authorized_operations_are_returned_on_request() {
    let (broker, mut admin) = start().await;
    admin.ensure_topic("shop.orders").await;
    let mut shop = admin.add_user(&broker, "shop", &[Topic(Write), Cluster(Create)]).await;
    let mut operations = async |topic: &str, include: bool| {
        let request = metadata(by_name(topic), false)
            .with_include_topic_authorized_operations(include)
            .with_include_cluster_authorized_operations(include);
        let response = kafka!(shop.kafka, Metadata, 10, request);
        let request =
            DescribeClusterRequest::default().with_include_cluster_authorized_operations(include);
        let cluster = kafka!(shop.kafka, DescribeCluster, 1, request).cluster_authorized_operations;
        assert_eq!(response.cluster_authorized_operations, cluster);
        (response.topics[0].topic_authorized_operations, cluster)
    };
    assert_eq!(operations("shop.orders", false).await, (i32::MIN, i32::MIN));
    assert_eq!(operations("shop.orders", true).await, (bits(&[Write, Describe]), 0));
    admin.add_rule("shop", Cluster(Describe)).await;
    assert_eq!(operations("salaries", true).await, (i32::MIN, bits(&[Create, Describe])));
}

#[tokio::test(flavor = "multi_thread")]
async fn create_on_the_cluster_creates_any_topic_without_showing_its_configuration() {
    let (broker, mut admin) = start().await;
    let rules = [Cluster(Create), Topic(Describe), Deny(Create)];
    let mut shop = admin.add_user(&broker, "shop", &rules).await;
    shop.ensure_topic("shop.automatic").await;
    let created = &kafka!(shop.kafka, CreateTopics, 7, create("shop.a")).topics[0];
    assert_eq!((created.error_code, created.topic_config_error_code), (0, TOPIC_DENIED));
    assert_eq!((created.num_partitions, created.configs.as_deref()), (-1, Some(&[][..])));

    admin.add_rule("shop", Topic(DescribeConfigs)).await;
    let created = &kafka!(shop.kafka, CreateTopics, 7, create("shop.b")).topics[0];
    assert_eq!((created.topic_config_error_code, created.num_partitions), (0, 1));
    assert!(created.configs.iter().flatten().any(|config| &*config.name == "retention.ms"));
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_name_nor_an_id_reveals_a_hidden_topic() {
    let (broker, mut admin) = start().await;
    let hidden = admin.ensure_topic("salaries").await;
    let visible = admin.ensure_topic("shop.orders").await;
    let mut shop = admin.add_user(&broker, "shop", &[Topic(Write)]).await;
    let (nil, unknown) = (Uuid::nil(), Uuid::from_u128(7));
    for (name, id, expected) in [
        (Some("salaries"), nil, (TOPIC_DENIED, Some("salaries"))),
        (Some("missing"), nil, (TOPIC_DENIED, Some("missing"))),
        (Some("shop.missing"), nil, (UNKNOWN_TOPIC, Some("shop.missing"))),
        (None, hidden, (TOPIC_DENIED, None)),
        (None, visible, (TOPIC_DENIED, Some("shop.orders"))),
        (None, unknown, (UNKNOWN_TOPIC_ID, None)),
    ] {
        let result = &kafka!(shop.kafka, DeleteTopics, 6, delete(name, id)).responses[0];
        assert_eq!((result.error_code, result.name.as_ref().map(|name| name.as_str())), expected);
        assert_eq!(result.topic_id, id);
        assert!(id != hidden || !format!("{result:?}").contains("salaries"), "{result:?}");
    }

    let data = PartitionProduceData::default().with_records(Some(batch(&["one"])));
    let topic = TopicProduceData::default().with_topic_id(hidden).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_topic_data(vec![topic]);
    let response = kafka!(shop.kafka, Produce, 13, request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, TOPIC_DENIED);
    assert!(!format!("{response:?}").contains("salaries"), "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_on_the_cluster_neither_name_nor_count_hidden_topics() {
    let (broker, mut admin) = start().await;
    for topic in ["salaries", "shop.orders"] {
        admin.ensure_topic(topic).await;
    }
    let shop = admin.add_user(&broker, "shop", &[Topic(Write)]).await;
    let request = shop.request(v1::GetClusterRequest::default());
    let cluster = shop.grpc.cluster().get_cluster(request).await.unwrap().into_inner();
    assert_eq!((cluster.topics, cluster.partitions, cluster.nodes[0].replicas), (1, 1, 1));

    admin.add_rule("shop", Cluster(Describe)).await;
    let overview = shop.http("GET", "/", "").await.body;
    assert!(overview.contains(r#"<a href="/topics">1</a>"#), "{overview}");
    let request = shop.request(v1::CheckHealthRequest { without_node_id: 1 });
    let health = shop.grpc.cluster().check_health(request).await.unwrap().into_inner();
    for report in [format!("{health:?}"), shop.http("GET", "/nodes?without=1", "").await.body] {
        assert!(report.contains("shop.orders/0") && report.contains("(hidden)/0"), "{report}");
        assert!(!report.contains("salaries"), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alter_configs_alone_reveals_no_offsets() {
    let (broker, mut admin) = start().await;
    admin.ensure_topic("shop.orders").await;
    assert_eq!(admin.kafka.produce("shop.orders", -1, batch(&["one"])).await.0, 0);
    let shop = admin.add_user(&broker, "shop", &[Topic(AlterConfigs)]).await;
    let update = |retention: &str| v1::TopicServiceUpdateRequest {
        name: "shop.orders".into(),
        set: [("retention.ms".into(), retention.into())].into(),
        ..Default::default()
    };
    let preview = async |user: &Session| {
        let request = v1::TopicServicePlanRequest { change: Some(Change::Update(update("1s"))) };
        let response = user.grpc.topics().plan(user.request(request)).await.unwrap();
        let deletion = response.metadata().get(DELETION_KEY).unwrap().to_str().unwrap();
        let deletion = Deletion::parse(deletion).unwrap();
        (deletion.records_total, deletion.unknown_partitions)
    };
    assert_eq!(preview(&admin).await, (1, 0));
    assert_eq!(preview(&shop).await, (0, 1));
    let updated = shop.grpc.topics().update(shop.request(update("1d"))).await.unwrap();
    assert_eq!(updated.into_inner().topic.unwrap().partitions, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_watch_ends_without_another_update_once_its_topic_is_hidden() {
    let (broker, mut admin) = start().await;
    admin.ensure_topic("shop.orders").await;
    let shop = admin.add_user(&broker, "shop", &[Topic(Describe)]).await;
    let request = shop.request(v1::WatchMetadataRequest {
        topics: vec!["shop.orders".into()],
        ..Default::default()
    });
    let mut watch = shop.grpc.cluster().watch_metadata(request).await.unwrap().into_inner();
    soon("the first update", watch.message()).await.unwrap().unwrap();

    admin.add_rule("shop", Deny(Describe)).await;
    let name = "shop.orders".to_owned();
    let grow = v1::TopicServiceUpdateRequest { name, partitions: 2, ..Default::default() };
    admin.grpc.topics().update(admin.request(grow)).await.unwrap();
    while let Ok(Some(update)) = soon("the end of the watch", watch.message()).await {
        assert_eq!(update.metadata.unwrap().topics[0].partitions.len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_names_the_deciding_operation_and_cannot_be_trimmed() {
    let (broker, mut admin) = start().await;
    admin.ensure_topic("shop.orders").await;
    let shop = admin.add_user(&broker, "shop", &[Topic(Alter), Cluster(Create)]).await;
    let request = shop.request(v1::TopicServiceDeleteRequest { name: "shop.orders".into() });
    shop.grpc.topics().delete(request).await.unwrap_err();
    let request = v1::TopicServiceCreateRequest { name: "bills".into(), ..Default::default() };
    shop.grpc.topics().create(shop.request(request)).await.unwrap();

    let has_log = || async { broker.local.admin().get_topic("__audit").await.is_ok() };
    crate::harness::until("the audit log", has_log).await;
    let consumer = broker.local.consumer("__audit").start(Start::Earliest);
    let mut events = consumer.subscribe().await.unwrap();
    let mut records = Vec::new();
    while records.len() < 3 {
        let event = soon("an audit record", events.next()).await.unwrap().unwrap();
        let record: serde_json::Value = serde_json::from_str(event.value_str().unwrap()).unwrap();
        if record["user"] == "shop" {
            let field = |name: &str| record[name].as_str().unwrap_or("-").to_owned();
            records.push([field("operation"), field("on"), field("change")]);
        }
    }
    let expected = [
        ["DELETE", "topic 'shop.orders'", "-"],
        ["CREATE", "the cluster", "-"],
        ["ALTER", "topic 'bills'", "created"],
    ];
    assert_eq!(records, expected);

    let trimmed = kafka!(admin.kafka, DeleteRecords, 2, delete_records("__audit"));
    assert_eq!(trimmed.topics[0].partitions[0].error_code, INVALID_TOPIC);
}
