//! Streams without a subscription, and the cursors that they share with HTTP.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use highwater_proto::v1;
use highwater_testing::free_address;
use serde_json::{Value, json};

use super::*;
use crate::cluster_suite::nodes::{Nodes, stable_leaders};
use crate::cluster_suite::processes::Processes;
use crate::harness::{Clients, TestBroker, position, reason, until};
use crate::web::{follow, send_request};

const EVENTS: &str = "/v1/topics/orders/events";

async fn start_nodes() -> Nodes {
    Nodes::start(|config| {
        stable_leaders(config);
        config.web.listen = Some("127.0.0.1:0".into());
    })
    .await
}

async fn stub_of(nodes: &Nodes, index: usize) -> Stub {
    stub(&nodes.broker(index).client_addr().to_string()).await
}

/// Opens a stream, and retries like a client while the cluster is not ready.
async fn subscribe(stub: &mut Stub, open: Open) -> Result<Subscriber, Status> {
    let opening = async {
        loop {
            match Subscriber::open(stub, open.clone()).await {
                Err(status) if status.code() == Code::Unavailable => {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                result => return result,
            }
        }
    };
    soon("opening a stream", opening).await
}

async fn orders_from(stub: &mut Stub, start: &str) -> Subscriber {
    subscribe(stub, open("orders", "", start)).await.unwrap()
}

fn value_of(delivery: &Delivery) -> String {
    let value = delivery.event.as_ref().unwrap().value.as_ref().unwrap();
    String::from_utf8_lossy(value).into_owned()
}

fn values_of(deliveries: &[Delivery]) -> Vec<String> {
    deliveries.iter().map(value_of).collect()
}

/// Groups offsets by partition, and keeps their order.
fn by_partition(positions: impl IntoIterator<Item = Position>) -> BTreeMap<u32, Vec<i64>> {
    let mut offsets: BTreeMap<u32, Vec<i64>> = BTreeMap::new();
    for position in positions {
        offsets.entry(position.partition).or_default().push(position.offset);
    }
    offsets
}

fn offsets_of(deliveries: &[Delivery]) -> BTreeMap<u32, Vec<i64>> {
    by_partition(deliveries.iter().map(|delivery| delivery.position.unwrap()))
}

fn keyed(count: usize, value: &str) -> Vec<Event> {
    (0..count).map(|key| event(Some(&key.to_string()), value)).collect()
}

/// Returns the next response that is not an idle one, or the stream's error.
async fn next_news(subscriber: &mut Subscriber) -> Result<SubscribeResponse, Status> {
    let waiting = async {
        loop {
            let response = subscriber.next().await?.expect("the stream is open");
            if !response.deliveries.is_empty() || !response.resets.is_empty() {
                return Ok(response);
            }
        }
    };
    soon("deliveries, resets or an error", waiting).await
}

async fn page(address: SocketAddr, query: &str) -> (u16, Value) {
    let path = format!("/v1/topics/orders/page?{query}");
    let response = send_request(address, "GET", &path, "host: localhost\r\n", "").await;
    (response.code, response.json())
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_get_every_event_once_and_resume_on_any_node_in_both_protocols() {
    let nodes = start_nodes().await;
    nodes.clients(0).create_topic("orders", 6).await;
    let mut first = stub_of(&nodes, 0).await;
    let old = publish(&mut first, "orders", keyed(20, "old")).await;
    let (mut all, mut new) =
        (orders_from(&mut first, "start").await, orders_from(&mut first, "").await);
    let _stalled = orders_from(&mut stub_of(&nodes, 0).await, "start").await;
    let mut published = publish(&mut first, "orders", keyed(300, &"x".repeat(1_000))).await;
    nodes.transfer("orders", 0, 1).await;
    nodes.transfer("orders", 0, 2).await;
    published.extend(publish(&mut first, "orders", keyed(30, "moved")).await);

    let deliveries = new.receive(330).await;
    assert_eq!(offsets_of(&deliveries), by_partition(published.clone()));
    assert!(deliveries.iter().all(|it| it.attempt == 1 && it.receipt.is_empty()));
    let expected = by_partition(old.into_iter().chain(published.clone()));
    assert_eq!(offsets_of(&all.receive(350).await), expected);

    // Each response's cursor continues exactly after it, starting with the confirmation's.
    let (mut cursor, mut resumed) = (new.confirmation.cursor.clone(), Vec::new());
    for index in (0..3).cycle() {
        let mut subscriber = orders_from(&mut stub_of(&nodes, index).await, &cursor).await;
        resumed.extend(subscriber.receive(1).await);
        cursor = subscriber.cursor;
        if resumed.len() >= published.len() {
            break;
        }
    }
    assert_eq!(offsets_of(&resumed), by_partition(published));

    nodes.clients(0).grow_topic("orders", 7).await;
    nodes.clients(0).publish("orders", 6, &["added", "next"]).await;
    assert_eq!(values_of(&new.receive(2).await), ["added", "next"]);
    let mut http = follow(nodes.broker(1).web_addr().unwrap(), EVENTS, &cursor).await;
    let (id, value) = http.event().await;
    assert_eq!(value, "added");
    let mut after_http = orders_from(&mut stub_of(&nodes, 2).await, &id).await;
    assert_eq!(values_of(&after_http.receive(1).await), ["next"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_passes_filtered_events_and_a_trim_is_reported() {
    let nodes = start_nodes().await;
    let clients = nodes.clients(0);
    clients.create_topic("orders", 1).await;
    nodes.transfer("orders", 0, 1).await;
    let mut stub = stub_of(&nodes, 0).await;
    let mut large_orders = open("orders", "", "-1h");
    large_orders.filter = "json.total>=100".into();
    let mut filtered = subscribe(&mut stub, large_orders).await.unwrap();
    let totals = [r#"{"total":5}"#, r#"{"total":120}"#, r#"{"total":7}"#];
    clients.publish("orders", 0, &totals).await;
    assert_eq!(values_of(&filtered.receive(1).await), [totals[1]]);
    clients.publish("orders", 0, &["last"]).await;
    let mut unfiltered = orders_from(&mut stub, &filtered.cursor).await;
    assert_eq!(values_of(&unfiltered.receive(1).await), ["last"]);

    // This node still has the trimmed events in its cache.
    let to = position(v1::position::At::Offset(3));
    let trim = v1::TopicServiceTrimRequest { name: "orders".into(), partition: 0, to };
    until("the trim", || async { clients.topics().trim(trim.clone()).await.is_ok() }).await;
    let mut late = orders_from(&mut stub, &filtered.confirmation.cursor).await;
    let mut response = next_news(&mut late).await.unwrap();
    assert_eq!(response.resets, [Position::new(0, 3)]);
    if response.deliveries.is_empty() {
        response = next_news(&mut late).await.unwrap();
    }
    assert_eq!(values_of(&response.deliveries), ["last"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_or_damaged_cursor_is_rejected_and_a_deleted_topic_ends_the_stream() {
    let broker = TestBroker::start().await;
    let clients = broker.clients();
    let mut stub = Stub::new(clients.channel());
    let id = clients.create_topic("orders", 2).await.id;
    clients.create_topic("payments", 2).await;
    let mut subscriber = orders_from(&mut stub, "end").await;
    let cursor = subscriber.cursor.clone();
    for (topic, start, expected) in [
        ("payments", &*cursor, "TOPIC_ID_MISMATCH"),
        ("missing", "", "UNKNOWN_TOPIC"),
        ("orders", &cursor[..cursor.len() - 1], "INVALID_ARGUMENT"),
        ("orders", "latest", "INVALID_ARGUMENT"),
        ("orders", &*format!("{id}.0.0.0"), "UNKNOWN_PARTITION"),
    ] {
        let status = subscribe(&mut stub, open(topic, "", start)).await.unwrap_err();
        assert_eq!(reason(&status), expected, "{start}: {status:?}");
    }
    let mut beyond = orders_from(&mut stub, &format!("{id}.0.9")).await;
    assert_eq!(reason(&next_news(&mut beyond).await.unwrap_err()), "OFFSET_OUT_OF_RANGE");

    let delete = v1::TopicServiceDeleteRequest { name: "orders".into() };
    clients.topics().delete(delete).await.unwrap();
    assert_eq!(next_news(&mut subscriber).await.unwrap_err().code(), Code::NotFound);
    clients.create_topic("orders", 2).await;
    let status = subscribe(&mut stub, open("orders", "", &cursor)).await.unwrap_err();
    assert_eq!(reason(&status), "TOPIC_ID_MISMATCH");
}

#[tokio::test(flavor = "multi_thread")]
async fn large_event_is_alone_in_its_response() {
    let broker = TestBroker::start().await;
    let clients = broker.clients();
    clients.create_topic("orders", 1).await;
    let large = "x".repeat(500_000);
    clients.publish("orders", 0, &["before", &large, "after"]).await;
    let mut subscriber = orders_from(&mut Stub::new(clients.channel()), "start").await;
    for expected in ["before", &large, "after"] {
        let response = next_news(&mut subscriber).await.unwrap();
        assert!(values_of(&response.deliveries) == [expected], "not {} bytes", expected.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_leader_holds_up_only_its_own_partitions() {
    let web: SocketAddr = free_address().parse().unwrap();
    let flags = |index| if index == 0 { vec![format!("--set=web.listen={web}")] } else { vec![] };
    let cluster = Processes::start_each(&[], flags).await;
    let clients = Clients::connect(cluster.nodes[0].client_address.parse().unwrap());
    let create = v1::TopicServiceCreateRequest {
        name: "orders".into(),
        partitions: 3,
        replication_factor: 1,
        ..Default::default()
    };
    let topic = clients.topics().create(create).await.unwrap().into_inner().topic.unwrap();
    let on_node = |id| topic.partitions.iter().find(|it| it.replicas == [id]).unwrap().partition;
    let (healthy, frozen) = (on_node(2), on_node(3));
    let mut stub = Stub::new(clients.channel());
    let mut following = orders_from(&mut stub, "end").await;
    clients.publish("orders", frozen, &["early"]).await;
    assert_eq!(values_of(&following.receive(1).await), ["early"]);

    cluster.nodes[2].pause();
    clients.publish("orders", healthy, &["during"]).await;
    assert_eq!(values_of(&following.receive(1).await), ["during"]);
    let mut from_start = orders_from(&mut stub, "start").await;
    assert_eq!(values_of(&from_start.receive(1).await), ["during"]);
    let status = Subscriber::open(&mut stub, open("orders", "", "end")).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    until("a page without the frozen partition", || async {
        let (_, page) = page(web, "from=start").await;
        page["events"][0]["value"] == "during"
            && page["unavailable"] == json!([frozen])
            && page["caught_up"] == false
    })
    .await;
    // An empty page would look like the end.
    assert_eq!(page(web, &format!("from={}", following.cursor)).await.0, 503);

    cluster.nodes[2].resume();
    assert_eq!(values_of(&from_start.receive(1).await), ["early"]);
}
