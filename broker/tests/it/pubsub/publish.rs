//! `Publish` on three nodes, and what subscribers and other protocols then read.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_broker::cluster::FEATURE_LEVEL;
use highwater_proto::batch::{LARGE_MESSAGE_BYTES_MAX, RECORD_BYTES_MAX};
use highwater_proto::pubsub::v1::{Event, Header, Position};
use highwater_proto::v1;
use highwater_testing::{Cluster, FaultPoint, InjectedError};
use tonic::{Code, Request};

use super::{Stub, Subscriber, event, open, publish, request, send, stub};
use crate::access::{self, SecuredBroker};
use crate::cluster_suite::nodes::{Nodes, stable_leaders};
use crate::cluster_suite::processes::Processes;
use crate::harness::{TestBroker, error_metadata, reason, start};

const TOPIC: &str = "orders";

/// Returns typed events for every partition, of which every fifth has no key.
fn events() -> Vec<Event> {
    let numbered = |number: usize| {
        let key = format!("key-{number}");
        let mut event = event((!number.is_multiple_of(5)).then_some(&*key), &number.to_string());
        event.r#type = "order.placed.v1".to_owned();
        event
    };
    (0..40).map(numbered).collect()
}

async fn stubs(cluster: &Cluster) -> Vec<Stub> {
    let mut stubs = Vec::new();
    for address in cluster.servers().split(',') {
        stubs.push(stub(address).await);
    }
    stubs
}

/// Checks that the topic holds exactly [`events`], at these positions.
async fn assert_stored_once(cluster: &Cluster, positions: &[Position]) {
    let stored = cluster.records(TOPIC).await;
    assert_eq!((stored.len(), positions.len()), (events().len(), events().len()));
    for record in &stored {
        let number: usize = record.value_str().unwrap().parse().unwrap();
        assert_eq!(positions[number], Position::new(record.partition, record.offset));
        assert_eq!(record.event_type(), Some("order.placed.v1"));
    }
    let ids: BTreeSet<_> = stored.iter().filter_map(|record| record.header("ce_id")).collect();
    assert_eq!(ids.len(), stored.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn repeat_completes_a_partial_success_at_any_node_and_under_any_leader() {
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 6).await;
    let mut stubs = stubs(&cluster).await;
    let original = request(TOPIC, "checkout-17", events());

    cluster.inject_errors(1, FaultPoint::Publish, TOPIC, InjectedError::DiskFull);
    let status = stubs[0].publish(original.clone()).await.unwrap_err();
    assert_eq!((status.code(), &*reason(&status)), (Code::Unavailable, "OUTCOME_UNKNOWN"));
    assert!(cluster.records(TOPIC).await.len() < events().len());

    let positions = send(&mut stubs[1], &original).await.unwrap();
    let partitions: BTreeSet<u32> = positions.iter().map(|position| position.partition).collect();
    assert_eq!(partitions.len(), 6);
    cluster.move_leader(TOPIC, positions[0].partition).await;
    let mut changed = original.clone();
    changed.events[7].r#type = "order.placed.v2".to_owned();
    for stub in &mut stubs {
        assert_eq!(send(stub, &original).await.unwrap(), positions);
        let status = send(stub, &changed).await.unwrap_err();
        assert_eq!((status.code(), &*reason(&status)), (Code::AlreadyExists, "ID_REUSED"));
    }
    assert_stored_once(&cluster, &positions).await;

    // Without a key, a retry would store some events twice.
    cluster.inject_errors(1, FaultPoint::Publish, TOPIC, InjectedError::DiskFull);
    let status = stubs[2].publish(request(TOPIC, "", events())).await.unwrap_err();
    assert_eq!(status.code(), Code::Unknown, "{status}");
    assert_eq!(error_metadata(&status, "may_have_been_written").as_deref(), Some("true"));
}

#[tokio::test(flavor = "multi_thread")]
async fn new_topic_is_found_at_every_node_also_during_an_upgrade() {
    let mut nodes = Nodes::prepare(|config| {
        stable_leaders(config);
        config.topics.auto_create = false;
    });
    nodes.set_level(2, FEATURE_LEVEL - 1);
    nodes.run_all().await;
    let create = v1::TopicServiceCreateRequest {
        name: TOPIC.to_owned(),
        partitions: 3,
        ..Default::default()
    };
    nodes.clients(0).topics().create(create).await.unwrap();
    let mut all = Vec::new();
    for index in (0..3).rev() {
        let mut stub = Stub::new(nodes.clients(index).channel());
        all.push(send(&mut stub, &request(TOPIC, "once", events())).await.unwrap());
        let status = send(&mut stub, &request("missing", "", events())).await.unwrap_err();
        assert_eq!(status.code(), Code::NotFound, "{status}");
    }
    assert!(all.iter().all(|positions| *positions == all[0]));
}

#[tokio::test(flavor = "multi_thread")]
async fn request_with_a_key_outlasts_a_frozen_leader() {
    let processes = Processes::start(&[]).await;
    let client = processes.client().await;
    let mut first = stub(&processes.nodes[0].client_address).await;
    let topic = highwater_client::NewTopic::new(TOPIC).partitions(3);
    client.admin().create_topic(topic).await.unwrap();
    processes.make_leader(&client, TOPIC, 1).await;
    processes.nodes[1].pause();
    let original = request(TOPIC, "once", events());
    let positions = send(&mut first, &original).await.unwrap();
    processes.nodes[1].resume();
    let mut resumed = stub(&processes.nodes[1].client_address).await;
    assert_eq!(send(&mut resumed, &original).await.unwrap(), positions);
    let firsts = positions.iter().filter(|position| position.offset == 0);
    assert_eq!(firsts.count(), 3, "{positions:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn subscribers_receive_what_was_published_through_any_protocol() {
    let broker = TestBroker::start().await;
    let clients = broker.clients();
    clients.create_topic(TOPIC, 1).await;
    let mut stub = Stub::new(clients.channel());
    let mut null = Header::new("a", "");
    null.null_value = true;
    let mut typed = event(Some(""), "");
    typed.r#type = "order.placed.v1".to_owned();
    typed.headers = vec![null, Header::new("a", ""), Header::new("b", vec![0xff])];
    let mut published = vec![typed, Event::default()];
    publish(&mut stub, TOPIC, published.clone()).await;

    let header = v1::Header { key: "ce_type".to_owned(), value: Some("other.v1".into()) };
    let record = v1::Record { headers: vec![header], timestamp_ms: Some(7), ..Default::default() };
    let produce =
        v1::ProduceRequest { topic: TOPIC.to_owned(), records: vec![record], ..Default::default() };
    clients.producer().produce(produce).await.unwrap();
    let mut other = Event::default();
    other.r#type = "other.v1".to_owned();
    other.headers = vec![Header::new("ce_type", "other.v1")];
    published.push(other);

    // A received event can be published again.
    publish(&mut stub, TOPIC, published.clone()).await;
    published.extend_from_within(..);
    for name in ["", "billing"] {
        let mut subscriber = Subscriber::open(&mut stub, open(TOPIC, name, "start")).await.unwrap();
        let deliveries = subscriber.receive(published.len()).await;
        assert_eq!(deliveries[2].timestamp_ms, 7);
        let received: Vec<_> = deliveries.into_iter().filter_map(|it| it.event).collect();
        assert_eq!(received, published);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn events_get_the_trace_context_of_their_call() {
    let broker = TestBroker::start().await;
    let clients = broker.clients();
    clients.create_topic(TOPIC, 1).await;
    let mut own = event(None, "own");
    own.headers.push(Header::new("traceparent", "its own"));
    for parent in ["first attempt", "second attempt"] {
        let mut call = Request::new(request(TOPIC, "k", vec![event(None, "none"), own.clone()]));
        call.metadata_mut().insert("traceparent", parent.parse().unwrap());
        Stub::new(clients.channel()).publish(call).await.unwrap();
    }
    let records = clients.fetch(TOPIC, 0, start()).await.unwrap().records;
    let headers = records.into_iter().flat_map(|record| record.headers);
    let parents: Vec<Bytes> = headers.filter_map(|header| header.value).collect();
    assert_eq!(parents, ["first attempt", "its own"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_request_names_its_limit_and_stores_nothing() {
    let broker = TestBroker::start().await;
    let clients = broker.clients();
    clients.create_topic(TOPIC, 1).await;
    let of_size = |bytes: usize| {
        let mut large = Event::default();
        large.value = Some(vec![0; bytes].into());
        vec![event(None, "valid"), large]
    };
    for (rejected, expected) in [
        (request(TOPIC, "", Vec::new()), "nothing to publish"),
        (request("", "", events()), "must not be empty"),
        (request("__audit", "", events()), "internal"),
        (request(TOPIC, &"k".repeat(256), events()), "255 bytes"),
        (request(TOPIC, "", vec![Event::default(); 100_001]), "100000 events"),
        (request(TOPIC, "", of_size(RECORD_BYTES_MAX + 1)), "max.message.bytes"),
        (request(TOPIC, "", of_size(LARGE_MESSAGE_BYTES_MAX)), "24 MiB"),
    ] {
        let status = send(&mut Stub::new(clients.channel()), &rejected).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
        assert!(status.message().contains(expected), "{status}");
    }
    assert_eq!(clients.fetch(TOPIC, 0, start()).await.unwrap().records, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn publishing_needs_the_permission_for_its_topic() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &["publish topic orders"]).await;
    secured.local.admin().create_topic(highwater_client::NewTopic::new(TOPIC)).await.unwrap();
    let key = secured.local.admin().create_key("shop", None).await.unwrap().key;
    for (topic, expected) in [(TOPIC, Code::Ok), ("salaries", Code::PermissionDenied)] {
        let mut call = Request::new(request(topic, "", events()));
        call.metadata_mut().insert("authorization", format!("Bearer {key}").parse().unwrap());
        let result = Stub::new(secured.broker.clients().channel()).publish(call).await;
        assert_eq!(result.map_or_else(|status| status.code(), |_| Code::Ok), expected);
    }
}

#[test]
fn reference_page_lists_every_service() {
    let page = include_str!("../../../../docs/reference/grpc.md");
    let methods = access::methods();
    let declared: BTreeSet<&str> =
        methods.iter().filter_map(|path| path.split('/').nth(1)?.rsplit('.').next()).collect();
    let listed: BTreeSet<&str> =
        page.split('`').filter(|word| word.ends_with("Service") && !word.contains('.')).collect();
    assert_eq!(listed, declared);
}
