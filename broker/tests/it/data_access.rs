//! Authorization of publishing and reading, in the cases that differ between protocols.

use highwater_client::NewTopic;
use highwater_proto::v1;
use kafka_protocol::messages::{ApiKey, InitProducerIdRequest, RequestKind, ResponseKind};
use tonic::{Code, Request};

use crate::access::{PASSWORD, SecuredBroker};
use crate::harness::*;
use crate::kafka::fetching::sessions::SessionConsumer;
use crate::kafka::{KafkaConnection, produce};
use crate::web;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;

pub(crate) async fn kafka_as(secured: &SecuredBroker, user: &str) -> KafkaConnection {
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    assert_eq!(conn.log_in(user, PASSWORD).await, 0);
    conn
}

pub(crate) async fn new_key(secured: &SecuredBroker, user: &str) -> String {
    secured.local.admin().create_key(user, None).await.unwrap().key
}

pub(crate) fn with_key<T>(key: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {key}").parse().unwrap());
    request
}

pub(crate) async fn http(
    secured: &SecuredBroker,
    key: &str,
    method: &str,
    path: &str,
    body: &str,
) -> web::HttpResponse {
    let head =
        format!("host: localhost\r\naccept: application/json\r\nauthorization: Bearer {key}\r\n");
    web::send_request(secured.broker.broker.web_addr().unwrap(), method, path, &head, body).await
}

#[tokio::test]
async fn denied_produce_does_not_reveal_whether_the_topic_exists() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &["publish topic orders"]).await;
    secured.local.admin().create_topic(NewTopic::new("salaries")).await.unwrap();
    secured.local.producer("salaries").build().send("a lot").await.unwrap().await.unwrap();
    let mut conn = kafka_as(&secured, "shop").await;
    for topic in ["salaries", "missing"] {
        let response =
            conn.send_request(ApiKey::Produce, 9, produce(topic, -1, batch(&["one"]))).await;
        let ResponseKind::Produce(response) = response else { unreachable!() };
        let partition = &response.responses[0].partition_responses[0];
        let found = (partition.error_code, partition.log_start_offset);
        assert_eq!(found, (TOPIC_AUTHORIZATION_FAILED, -1), "{topic}");
    }
}

#[tokio::test]
async fn kafka_producer_id_needs_write_on_some_topic() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &["publish topic orders.*"]).await;
    secured.user("billing", &["consume topic orders.*"]).await;
    for (user, expected) in [("shop", 0), ("billing", CLUSTER_AUTHORIZATION_FAILED)] {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let mut conn = kafka_as(&secured, user).await;
        let response = conn
            .send_request(ApiKey::InitProducerId, 4, RequestKind::InitProducerId(request))
            .await;
        let ResponseKind::InitProducerId(response) = response else { unreachable!() };
        assert_eq!(response.error_code, expected, "{user}");
    }
}

#[tokio::test]
async fn auto_creation_needs_create_over_kafka_and_publish_elsewhere() {
    let secured = SecuredBroker::start_with(|config| config.topics.auto_create = true).await;
    secured.user("shop", &["publish topic new.*"]).await;
    let mut conn = kafka_as(&secured, "shop").await;
    assert_eq!(conn.produce("new.a", -1, batch(&["one"])).await.0, UNKNOWN_TOPIC_OR_PARTITION);
    let key = new_key(&secured, "shop").await;
    assert_eq!(http(&secured, &key, "POST", "/v1/topics/new.b/events", "one").await.code, 201);
    assert_eq!(http(&secured, &key, "POST", "/v1/topics/other/events", "one").await.code, 403);
    // The new topic may not have a leader yet, so only its existence is checked.
    kafka_as(&secured, "ada").await.produce("new.c", -1, batch(&["one"])).await;
    let topics = secured.local.admin().list_topics(false).await.unwrap();
    assert_eq!(topics.iter().map(|topic| &*topic.name).collect::<Vec<_>>(), ["new.b", "new.c"]);
}

#[tokio::test]
async fn long_polls_fail_when_the_permission_is_revoked() {
    let secured = SecuredBroker::start().await;
    secured.user("billing", &["consume topic orders"]).await;
    secured.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let key = new_key(&secured, "billing").await;
    let mut conn = kafka_as(&secured, "billing").await;
    let request =
        v1::FetchRequest { topic: "orders".into(), wait_ms_max: 60_000, ..Default::default() };
    let mut consumer = secured.broker.clients().consumer();
    let (grpc, page, kafka, ()) = tokio::join!(
        consumer.fetch(with_key(&key, request)),
        http(&secured, &key, "GET", "/v1/topics/orders/events?wait=60s", ""),
        conn.try_fetch("orders", 0, 60_000),
        async {
            // The result is the same whether or not the polls have begun to wait by then.
            http(&secured, &key, "GET", "/v1/topics/orders/events?wait=200ms", "").await;
            let permission = "consume topic orders".parse().unwrap();
            secured.local.admin().withdraw("billing", &permission).await.unwrap();
            secured.local.producer("orders").build().send("secret").await.unwrap().await.unwrap();
        }
    );
    assert_eq!(grpc.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(page.code, 403);
    // The broker may also have closed the connection.
    if let Some(response) = kafka {
        assert_eq!(response.responses[0].partitions[0].error_code, TOPIC_AUTHORIZATION_FAILED);
    }
}

#[tokio::test]
async fn fetch_session_serves_only_its_owner_and_only_while_it_is_permitted() {
    const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
    let secured = SecuredBroker::start().await;
    secured.user("billing", &["consume topic orders"]).await;
    secured.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let mut consumer = SessionConsumer::new(kafka_as(&secured, "billing").await, 1);
    assert_eq!(consumer.fetch().await[&0].error_code, 0);
    consumer.connection = kafka_as(&secured, "ada").await;
    assert_eq!(consumer.send().await.error_code, FETCH_SESSION_ID_NOT_FOUND);
    let permission = "consume topic orders".parse().unwrap();
    secured.local.admin().withdraw("billing", &permission).await.unwrap();
    consumer.connection = kafka_as(&secured, "billing").await;
    assert_eq!(consumer.fetch().await[&0].error_code, TOPIC_AUTHORIZATION_FAILED);
}

#[tokio::test]
async fn http_stream_fails_only_when_its_own_permission_is_revoked() {
    let guarded = SecuredBroker::start().await;
    guarded.user("billing", &["consume topic orders", "consume topic bills"]).await;
    let credentials = format!("authorization: Bearer {}\r\n", new_key(&guarded, "billing").await);
    let follow = async |topic: &str| {
        guarded.local.admin().create_topic(NewTopic::new(topic)).await.unwrap();
        let (address, path) =
            (guarded.broker.broker.web_addr().unwrap(), format!("/v1/topics/{topic}/events"));
        let mut stream = web::open_stream(address, &path, &credentials).await;
        assert_eq!(stream.next().await.data, "", "the first event is only a position");
        stream
    };
    let (mut orders, mut bills) = (follow("orders").await, follow("bills").await);
    let permission = "consume topic bills".parse().unwrap();
    guarded.local.admin().withdraw("billing", &permission).await.unwrap();

    let last = bills.next().await;
    assert!(last.event == "problem" && last.data.contains("NOT_ALLOWED"), "{last:?}");
    guarded.local.producer("orders").build().send("tea").await.unwrap().await.unwrap();
    assert_eq!(orders.event().await.1, "tea");
}
