//! Tests that every protocol enforces quotas. The rate limiter's accuracy is tested separately, on
//! a simulated clock.
//!
//! With a limit of one byte per second, a single event throttles its user for hours. The tests
//! therefore do not depend on timing: a request must block until the limit is lifted, and then
//! complete.

mod client_ids;

use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use highwater_client::ask::{Payload, ServiceError};
use highwater_client::{Auth, NewTopic, Quota, Start};
use highwater_proto::v1;
use kafka_protocol::messages::{ApiKey, RequestKind, ResponseKind};
use kafka_protocol::records::RecordBatchDecoder;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use uuid::Uuid;

use crate::access::SecuredBroker;
use crate::data_access::{http, kafka_as, new_key, with_key};
use crate::harness::*;
use crate::kafka::versions::{offered, request};
use crate::kafka::{KafkaConnection, produce};
use crate::web;

const EVENTS: &str = "/v1/topics/orders/events";
const ASK: &str = "/v1/services/pricing/ask";
const EVENT_BYTES: usize = 10_000;
/// How long a test checks that throttled requests stay blocked. A slow machine can hide a failure,
/// but cannot cause one.
const GRACE: Duration = Duration::from_millis(500);

/// Starts a broker with the topic `orders`. Returns it and an API key of the user `shop`.
async fn setup() -> (SecuredBroker, String) {
    let secured = SecuredBroker::start().await;
    let permissions = ["publish topic orders", "consume topic orders", "consume group pricing"];
    secured.user("shop", &permissions).await;
    secured.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let key = new_key(&secured, "shop").await;
    (secured, key)
}

async fn set_quota(secured: &SecuredBroker, user: &str, limit: impl FnOnce(&mut Quota)) {
    let mut quota = Quota::new(user);
    limit(&mut quota);
    secured.local.admin().set_quota(&quota).await.unwrap();
}

fn value() -> String {
    "x".repeat(EVENT_BYTES)
}

/// Publishes events, each in a batch of its own.
async fn fill(secured: &SecuredBroker, events: usize) {
    let mut conn = kafka_as(secured, "ada").await;
    secured.local.producer("orders").build().send(value()).await.unwrap().await.unwrap();
    for _ in 1..events {
        assert_eq!(conn.produce("orders", -1, batch(&[&value()])).await.0, 0);
    }
}

fn fetch_request(format: v1::FetchFormat) -> v1::FetchRequest {
    v1::FetchRequest { topic: "orders".into(), format: format.into(), ..Default::default() }
}

async fn high_watermark(secured: &SecuredBroker) -> i64 {
    let response = kafka_as(secured, "ada").await.fetch("orders", 0, 0).await;
    response.responses[0].partitions[0].high_watermark
}

type Request<'a> = (&'static str, futures::future::LocalBoxFuture<'a, ()>);

pub(crate) fn named<'a>(name: &'static str, request: impl Future<Output = ()> + 'a) -> Request<'a> {
    (name, Box::pin(request))
}

/// Asserts that no request completes before `release` has run, and that all do afterwards.
pub(crate) async fn assert_held_until(requests: Vec<Request<'_>>, release: impl AsyncFnOnce()) {
    let (names, mut requests): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
    let first = futures::future::select_all(requests.iter_mut());
    if let Ok(((), index, _)) = tokio::time::timeout(GRACE, first).await {
        panic!("{} was not throttled", names[index]);
    }
    release().await;
    soon("the end of the throttling", join_all(requests)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn throttled_publish_writes_nothing_until_the_quota_is_raised() {
    let (secured, key) = setup().await;
    let echo = |payload: Payload| async move { Ok::<_, ServiceError>(payload) };
    let _pricing = secured.local.service("pricing").answer_raw(echo).await.unwrap();
    let (client, _) = secured.with_key("shop").await;
    let (mut conn, clients) = (kafka_as(&secured, "shop").await, secured.broker.clients());
    set_quota(&secured, "shop", |quota| quota.publish_bytes_per_s = Some(1)).await;
    let response =
        conn.send_request(ApiKey::Produce, 9, produce("orders", -1, batch(&[&value()]))).await;
    assert!(matches!(response, ResponseKind::Produce(it) if it.throttle_time_ms == 1_000));

    let requests = vec![
        named("Kafka", async { assert_eq!(conn.produce("orders", -1, batch(&["a"])).await.0, 0) }),
        named("HTTP", async {
            assert_eq!(http(&secured, &key, "POST", EVENTS, "a").await.code, 201);
        }),
        named("the console", async {
            let path = "/topics/orders/publish";
            assert_eq!(http(&secured, &key, "POST", path, "value=a").await.code, 303);
        }),
        named("Produce", async {
            let (topic, records) = ("orders".to_owned(), vec![record("a")]);
            let request = v1::ProduceRequest { topic, records, ..Default::default() };
            clients.producer().produce(with_key(&key, request)).await.unwrap();
        }),
        named("ProduceStream", async {
            client.producer("orders").build().send("a").await.unwrap().await.unwrap();
        }),
        named("Ask", async {
            let request = v1::AskRequest { service: "pricing".into(), ..Default::default() };
            clients.ask_service().ask(with_key(&key, request)).await.unwrap();
        }),
        named("a question over HTTP", async {
            assert_eq!(http(&secured, &key, "POST", ASK, "a").await.code, 200);
        }),
    ];
    assert_held_until(requests, async || {
        assert_eq!(high_watermark(&secured).await, 1);
        set_quota(&secured, "shop", |quota| quota.publish_bytes_per_s = Some(1 << 30)).await;
    })
    .await;
    assert_eq!(high_watermark(&secured).await, 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn reading_waits_until_the_quota_is_removed() {
    let (secured, key) = setup().await;
    fill(&secured, 2).await;
    let echo = |payload: Payload| async move { Ok::<_, ServiceError>(payload) };
    let _pricing = secured.local.service("pricing").answer_raw(echo).await.unwrap();
    let (client, _) = secured.with_key("shop").await;
    let (mut conn, clients) = (kafka_as(&secured, "shop").await, secured.broker.clients());
    set_quota(&secured, "shop", |quota| quota.consume_bytes_per_s = Some(1)).await;
    // A search is charged for what it reads, even if it finds nothing.
    assert_eq!(http(&secured, &key, "GET", "/topics/orders?search=none", "").await.code, 200);

    // A throttled Kafka client gets an empty response rather than a timeout.
    let response = conn.fetch("orders", 0, 60_000).await;
    let partition = &response.responses[0].partitions[0];
    assert_eq!((response.throttle_time_ms, partition.error_code), (1_000, 0));
    assert_eq!((partition.records.as_deref(), partition.high_watermark), (Some(&[][..]), 2));

    let get = async |path| assert_eq!(http(&secured, &key, "GET", path, "").await.code, 200);
    let requests = vec![
        named("a page", get(EVENTS)),
        named("the console's topic page", get("/topics/orders")),
        named("the console's download", get("/topics/orders/0/0/value")),
        named("Fetch", async {
            let request = with_key(&key, fetch_request(v1::FetchFormat::Records));
            assert!(!clients.consumer().fetch(request).await.unwrap().get_ref().records.is_empty());
        }),
        named("Subscribe", async {
            let events = client.consumer("orders").start(Start::Earliest).subscribe().await;
            events.unwrap().next().await.unwrap().unwrap();
        }),
        named("a response", async {
            assert_eq!(http(&secured, &key, "POST", ASK, "a").await.code, 200);
        }),
        named("the answers of all instances", async {
            let path = format!("{ASK}?all=true");
            assert_eq!(http(&secured, &key, "POST", &path, "a").await.code, 200);
        }),
    ];
    assert_held_until(requests, async || set_quota(&secured, "shop", |_| {}).await).await;
    let response = conn.fetch("orders", 0, 0).await;
    assert_eq!(response.throttle_time_ms, 0);
    assert!(response.responses[0].partitions[0].records.as_ref().unwrap().len() > 2 * EVENT_BYTES);
}

#[tokio::test(flavor = "multi_thread")]
async fn event_stream_stops_at_the_quota() {
    let (secured, _) = setup().await;
    fill(&secured, 2).await;
    secured.local.admin().set_auth(Auth::Open).await.unwrap();
    set_quota(&secured, "*", |quota| quota.consume_bytes_per_s = Some(1)).await;
    let address = secured.broker.broker.web_addr().unwrap();
    let mut stream = web::follow(address, &format!("{EVENTS}?from=start"), "").await;
    stream.event().await;
    let second = named("the second event", async { drop(stream.event().await) });
    assert_held_until(vec![second], async || set_quota(&secured, "*", |_| {}).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn response_size_is_limited_by_the_quota() {
    const RATE: usize = 10 * EVENT_BYTES;
    let (secured, key) = setup().await;
    fill(&secured, 50).await;
    set_quota(&secured, "shop", |quota| quota.consume_bytes_per_s = Some(RATE as u64)).await;
    let assert_cut = |name: &str, events: usize| {
        assert!((1..=3 * RATE / 2 / EVENT_BYTES).contains(&events), "{name}: {events} events");
    };
    let response = kafka_as(&secured, "shop").await.fetch("orders", 0, 0).await;
    let records = response.responses[0].partitions[0].records.as_ref().unwrap();
    assert_cut("Kafka", records.len() / EVENT_BYTES);
    for format in [v1::FetchFormat::Records, v1::FetchFormat::Batches] {
        let request = with_key(&key, fetch_request(format));
        let response = secured.broker.clients().consumer().fetch(request).await.unwrap();
        assert_cut("Fetch", response.get_ref().records.len() + response.get_ref().batches.len());
    }
    // Pages that the quota shortens skip no events.
    let (mut from, mut offsets) = ("start".to_owned(), Vec::new());
    while offsets.len() < 20 {
        let page = http(&secured, &key, "GET", &format!("{EVENTS}?from={from}"), "").await.json();
        let events = page["events"].as_array().unwrap();
        assert_cut("a page", events.len());
        offsets.extend(events.iter().map(|event| event["offset"].as_u64().unwrap()));
        from = page["next"].as_str().unwrap().to_owned();
    }
    assert!(offsets.iter().copied().eq(0..offsets.len() as u64), "{offsets:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_larger_than_the_quota_is_delivered_in_parts() {
    const RATE: usize = 200_000;
    let (secured, _) = setup().await;
    fill(&secured, 1).await;
    let sent: Vec<String> = (0..500).map(|number| format!("{number:01000}")).collect();
    let whole = batch(&sent.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(kafka_as(&secured, "ada").await.produce("orders", -1, whole).await, (0, 1));
    set_quota(&secured, "shop", |quota| quota.consume_bytes_per_s = Some(RATE as u64)).await;

    let (mut conn, mut received) = (kafka_as(&secured, "shop").await, Vec::new());
    while received.len() < sent.len() {
        let offset = i64::try_from(1 + received.len()).unwrap();
        let mut response = conn.fetch("orders", offset, 0).await;
        let mut bytes = response.responses.remove(0).partitions.remove(0).records.unwrap();
        assert!(bytes.len() <= 3 * RATE / 2, "{}", bytes.len());
        let batches = RecordBatchDecoder::decode_all(&mut bytes).unwrap();
        for (record, offset) in batches.into_iter().flat_map(|batch| batch.records).zip(offset..) {
            assert_eq!(record.offset, offset);
            received.push(record.value.unwrap());
        }
    }
    assert_eq!(received, sent);

    let (client, _) = secured.with_key("shop").await;
    let events = client.consumer("orders").start(Start::Offset(1)).subscribe().await.unwrap();
    let values = events.map(|event| event.unwrap().value_str().unwrap().to_owned());
    assert_eq!(soon("all events", values.take(sent.len()).collect::<Vec<_>>()).await, sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_long_polls_do_not_use_up_the_quota() {
    let (secured, key) = setup().await;
    fill(&secured, 1).await;
    set_quota(&secured, "shop", |quota| quota.consume_bytes_per_s = Some(1 << 20)).await;
    let mut conn = kafka_as(&secured, "shop").await;
    let mut consumer = secured.broker.clients().consumer();
    let request = v1::FetchRequest {
        position: position(v1::position::At::Offset(1)),
        wait_ms_max: 60_000,
        ..fetch_request(v1::FetchFormat::Records)
    };
    let path = format!("{EVENTS}?from=1&wait=60s");
    let (kafka, grpc, page, ()) = tokio::join!(
        async {
            loop {
                let mut response = conn.fetch("orders", 1, 60_000).await;
                let records = response.responses.remove(0).partitions.remove(0).records.unwrap();
                if !records.is_empty() {
                    break records;
                }
            }
        },
        consumer.fetch(with_key(&key, request)),
        http(&secured, &key, "GET", &path, ""),
        async {
            http(&secured, &key, "GET", &format!("{EVENTS}?from=1&wait=200ms"), "").await;
            assert_eq!(
                http(&secured, &key, "GET", EVENTS, "").await.json()["events"][0]["offset"],
                0
            );
            assert_eq!(http(&secured, &key, "POST", EVENTS, "news").await.code, 201);
        }
    );
    assert!(kafka.windows(4).any(|bytes| bytes == b"news"));
    assert_eq!(values(&grpc.unwrap().into_inner().records), ["news"]);
    assert_eq!(page.json()["events"][0]["value"], "news");
}

#[tokio::test(flavor = "multi_thread")]
async fn throttled_uploads_hold_no_memory_that_other_users_need() {
    let (secured, key) = setup().await;
    set_quota(&secured, "shop", |quota| quota.publish_bytes_per_s = Some(1)).await;
    let body = "x".repeat(100_000);
    assert_eq!(http(&secured, &key, "POST", EVENTS, &body).await.code, 201);
    let head = format!("POST {EVENTS} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {key}");
    let declared = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let chunked = format!(
        "{head}\r\ntransfer-encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n",
        body.len()
    );
    let mut uploads = Vec::new();
    for request in [declared, chunked].iter().cycle().take(20) {
        let mut socket =
            TcpStream::connect(secured.broker.broker.web_addr().unwrap()).await.unwrap();
        // The write may block, because the broker does not read the body.
        _ = tokio::time::timeout(GRACE, socket.write_all(request.as_bytes())).await;
        uploads.push(socket);
    }
    let other = new_key(&secured, "ada").await;
    assert_eq!(http(&secured, &other, "POST", EVENTS, &body).await.code, 201);
    assert_eq!(high_watermark(&secured).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn throttled_request_has_no_effect_once_its_key_is_revoked() {
    let (secured, _) = setup().await;
    let key = secured.local.admin().create_key("shop", None).await.unwrap();
    set_quota(&secured, "shop", |quota| quota.publish_bytes_per_s = Some(1)).await;
    assert_eq!(http(&secured, &key.key, "POST", EVENTS, &value()).await.code, 201);
    let request = named("HTTP", async {
        let response = http(&secured, &key.key, "POST", EVENTS, "a").await;
        assert!([401, 503].contains(&response.code), "{response:?}");
    });
    let revoke = async || {
        secured.local.admin().revoke_key("shop", &key.id).await.unwrap();
        set_quota(&secured, "shop", |_| {}).await;
    };
    assert_held_until(vec![request], revoke).await;
    assert_eq!(high_watermark(&secured).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn throttled_producer_does_not_time_out() {
    let (secured, _) = setup().await;
    let (client, _) = secured.with_key("shop").await;
    let timeout = Duration::from_secs(6);
    let producer = client.producer("orders").delivery_timeout(timeout).build();
    producer.send("opens the stream").await.unwrap().await.unwrap();
    set_quota(&secured, "shop", |quota| quota.publish_bytes_per_s = Some(1)).await;
    producer.send("is acknowledged with a pause").await.unwrap().await.unwrap();
    assert!(producer.is_throttled());
    let mut ticket = producer.send("waits").await.unwrap();
    assert!(tokio::time::timeout(timeout + GRACE, &mut ticket).await.is_err());
    set_quota(&secured, "shop", |_| {}).await;
    assert_eq!(soon("the acknowledgement", ticket).await.unwrap().offset, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_of_all_protocols_share_a_queue_that_heartbeats_bypass() {
    let (secured, key) = setup().await;
    let (mut heartbeats, mut conn) =
        (kafka_as(&secured, "shop").await, kafka_as(&secured, "shop").await);
    let clients = secured.broker.clients();
    set_quota(&secured, "shop", |quota| quota.requests_per_s = Some(1)).await;
    let list = async || {
        let request = with_key(&key, v1::TopicServiceListRequest::default());
        clients.topics().list(request).await.map(drop)
    };
    let mut backlog = Box::pin(join_all((0..90).map(|_| list())));
    let (topic_id, port) = (Uuid::nil(), secured.broker.broker.http_addr());
    let scenario = async {
        until("a backlog", || async {
            let (_, metrics) = http_get(port, "/metrics").await;
            let line = metrics.lines().find(|line| line.starts_with("highwater_throttled_seconds"));
            line.unwrap().rsplit(' ').next().unwrap().parse::<f64>().unwrap() > 1.5
        })
        .await;
        let response = heartbeats
            .send_request(ApiKey::Heartbeat, 3, request(ApiKey::Heartbeat, 3, topic_id))
            .await;
        assert!(matches!(response, ResponseKind::Heartbeat(it) if it.throttle_time_ms > 0));
        let requests = vec![
            named("gRPC", async { list().await.unwrap() }),
            named("HTTP", async { drop(http(&secured, &key, "GET", EVENTS, "").await) }),
            named("Kafka", async {
                conn.send_request(ApiKey::Metadata, 9, request(ApiKey::Metadata, 9, topic_id))
                    .await;
            }),
        ];
        assert_held_until(requests, async || set_quota(&secured, "shop", |_| {}).await).await;
    };
    let (listed, ()) = tokio::join!(&mut backlog, scenario);
    assert!(listed.iter().all(Result::is_ok), "{listed:?}");
}

/// Decodes the responses with an independent codec, which exposes a misplaced throttle time.
#[tokio::test(flavor = "multi_thread")]
async fn every_kafka_response_reports_the_request_quota() {
    let secured = SecuredBroker::start().await;
    let topic = secured.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let id = Uuid::parse_str(&topic.id).unwrap();
    secured.local.admin().set_auth(Auth::Open).await.unwrap();
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    let is_login = |key| matches!(key, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
    let mut offered = offered(&mut conn).await;
    offered.retain(|(key, _)| !is_login(*key));
    set_quota(&secured, "*", |quota| quota.requests_per_s = Some(20)).await;
    for (key, version) in offered {
        let reported = async {
            loop {
                let response = conn.send_request(key, version, request(key, version, id)).await;
                let is_zero = format!("{response:?}").contains("throttle_time_ms: 0");
                if !is_zero || version < first_version_with_throttle_time(key) {
                    break;
                }
                drain_bucket(&mut conn).await;
            }
        };
        soon(format!("a throttle time in {key:?} {version}"), reported).await;
    }
}

async fn drain_bucket(conn: &mut KafkaConnection) {
    let send_request = async |conn: &mut KafkaConnection| {
        let request = RequestKind::ApiVersions(Default::default());
        conn.send_request(ApiKey::ApiVersions, 2, request).await
    };
    soon("an empty bucket", async {
        while matches!(send_request(conn).await, ResponseKind::ApiVersions(it) if it.throttle_time_ms == 0) {
        }
    })
    .await;
}

/// Returns the first version of an API whose response has a throttle time, according to Kafka's
/// message definitions.
fn first_version_with_throttle_time(key: ApiKey) -> i16 {
    use ApiKey::*;
    match key {
        Metadata | OffsetCommit | OffsetFetch => 3,
        ListOffsets | JoinGroup => 2,
        FindCoordinator | Heartbeat | LeaveGroup | SyncGroup | DescribeGroups | ListGroups
        | ApiVersions => 1,
        _ => 0,
    }
}
