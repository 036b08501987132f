//! The ACLs that each transaction API requires.

use highwater_client::{GroupHold, NewTopic, PartitionFlow};
use highwater_proto::v1;
use kafka_protocol::messages::create_acls_request::AclCreation;

use super::administration::{list, marker_request, producers_request};
use super::protocols::find_request;
use super::*;
use crate::access::SecuredBroker;
use crate::data_access::{http, kafka_as};

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const GROUP_AUTHORIZATION_FAILED: i16 = 30;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: i16 = 53;

const TRANSACTIONAL_ID: i8 = 5;
const LITERAL: i8 = 3;
const ALLOW: i8 = 3;
const WRITE: i8 = 4;
const DESCRIBE: i8 = 8;

async fn start_secured() -> SecuredBroker {
    let secured = SecuredBroker::start_with(configure).await;
    secured.local.admin().create_topic(NewTopic::new(TOPIC)).await.unwrap();
    secured
}

fn client_of(secured: &SecuredBroker, user: &'static str) -> KafkaClient {
    let mut client = KafkaClient::new(vec![secured.broker.broker.kafka_addr().unwrap()]);
    client.user = Some(user);
    client
}

/// Allows `user` an operation on the transactional ID "shop".
async fn allow(secured: &SecuredBroker, user: &str, operation: i8) {
    let acl = AclCreation::default()
        .with_resource_type(TRANSACTIONAL_ID)
        .with_resource_name(text("shop"))
        .with_resource_pattern_type(LITERAL)
        .with_principal(text(&format!("User:{user}")))
        .with_host(text("*"))
        .with_operation(operation)
        .with_permission_type(ALLOW);
    let request = CreateAclsRequest::default().with_creations(vec![acl]).into();
    let response =
        kafka_as(secured, "ada").await.send_request(ApiKey::CreateAcls, 3, request).await;
    assert!(matches!(response, ResponseKind::CreateAcls(it) if it.results[0].error_code == OK));
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_of_another_user_can_be_neither_changed_nor_seen() {
    let secured = start_secured().await;
    secured.user("other", &["publish topic *", "consume topic *", "consume group *"]).await;
    let (admin, other) = (client_of(&secured, "ada"), client_of(&secured, "other"));
    let mut producer = Producer::init(&admin, "shop", Protocol::Tv2).await;
    Producer::init(&admin, "hidden", Protocol::Tv2).await;
    producer.write(0, "own").await;
    let denied = TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    other.expect(3, &find_request(3, "shop"), denied).await;
    other.expect(4, &find_request(4, "shop"), denied).await;
    other.expect(0, &producer.describe_request(), denied).await;
    assert!(list(&other, 2, ListTransactionsRequest::default()).await.is_empty());

    allow(&secured, "other", DESCRIBE).await;
    other.expect(4, &find_request(4, "shop"), OK).await;
    other.expect(0, &producer.describe_request(), OK).await;
    assert_eq!(list(&other, 2, ListTransactionsRequest::default()).await, ["shop"]);
    other.expect(5, &init_request("shop", HOUR_MS), denied).await;
    other.expect(3, &producer.add_request(&[0]), denied).await;
    other.expect(4, &producer.add_offsets_request(), denied).await;
    other.expect(5, &producer.offset_request(1), denied).await;
    other.expect(5, &producer.end_request(ABORT), denied).await;
    other.expect(12, &producer.clone().next_batch(0, "injected"), denied).await;
    other.expect(1, &marker_request(&producer, ABORT), CLUSTER_AUTHORIZATION_FAILED).await;
    producer.end(COMMIT).await;
    assert_eq!(admin.committed(0).await, ["own"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn permission_on_the_id_covers_neither_topics_nor_groups() {
    let secured = start_secured().await;
    secured.user("shop", &[]).await;
    allow(&secured, "shop", WRITE).await;
    let client = client_of(&secured, "shop");
    let mut producer = Producer::init(&client, "shop", Protocol::Tv2).await;
    client.expect(3, &producer.add_request(&[0]), TOPIC_AUTHORIZATION_FAILED).await;
    client.expect(12, &producer.next_batch(0, "denied"), TOPIC_AUTHORIZATION_FAILED).await;
    client.expect(0, &producers_request(0), TOPIC_AUTHORIZATION_FAILED).await;
    client.expect(4, &producer.add_offsets_request(), GROUP_AUTHORIZATION_FAILED).await;
    client.expect(5, &producer.offset_request(1), GROUP_AUTHORIZATION_FAILED).await;
    assert_eq!(producer.describe().await.transaction_state.as_str(), "Empty");

    client_of(&secured, "ada").expect(3, &producer.add_request(&[0]), OK).await;
    assert!(producer.describe().await.topics.is_empty(), "the user may not see the topic");
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_with_pending_offsets_is_named_to_those_who_may_see_it() {
    let secured = start_secured().await;
    secured.user("other", &["see topic *", "see group *"]).await;
    let key = async |user: &str| secured.local.admin().create_key(user, None).await.unwrap().key;
    let producer = Producer::init(&client_of(&secured, "ada"), "shop", Protocol::Tv2).await;
    producer.write_offset(0).await;
    let init = v1::JoinInit {
        group: GROUP.to_owned(),
        member_id: "a".to_owned(),
        topics: vec![TOPIC.to_owned()],
        session_timeout_ms: 60_000,
        ..Default::default()
    };
    let (clients, bearer) = (secured.broker.clients(), format!("Bearer {}", key("ada").await));
    let _member = clients.try_join_as(Some(&bearer), init).await.unwrap();

    for (user, name) in [("ada", Some("shop")), ("other", None)] {
        let admin = secured.with_key(user).await.0.admin();
        let (group, holds) = admin.describe_group_with_transactions(GROUP).await.unwrap();
        assert_eq!(group.partitions[0].flow, PartitionFlow::HeldBack);
        let Some(GroupHold::Offsets(pending)) = holds.values().next() else { panic!("{holds:?}") };
        assert_eq!((pending.transaction.as_deref(), pending.producer_id), (name, producer.id.0));

        let (key, path) = (key(user).await, format!("/v1/groups/{GROUP}"));
        let report = http(&secured, &key, "GET", &path, "").await.json();
        assert_eq!(report["partitions"][0]["status"], "held back", "{report}");
        assert_eq!(report["partitions"][0]["held_by"]["transaction"].as_str(), name);
        let page = http(&secured, &key, "GET", &format!("/groups/{GROUP}"), "").await.body;
        assert!(page.contains("has to wait for the offsets of"), "{page}");
        assert_eq!(page.contains("<code>shop</code>"), name.is_some(), "{page}");
    }
}
