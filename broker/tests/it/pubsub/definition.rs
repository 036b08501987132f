//! Opening a named subscription: finding its queue, comparing it, and creating it.

use futures::future::join_all;
use highwater_client::NewTopic;
use highwater_proto::pubsub::v1::{Open, Outcome, SubscribeRequest};
use tonic::{Code, Status};

use super::{Stub, Subscriber, event, open, publish, stub};
use crate::access::SecuredBroker;
use crate::data_access::{new_key, with_key};
use crate::harness::{TestBroker, reason};
use crate::queues::client::{DEAD_LETTERS, QUEUE, Queue, TOPIC};

async fn start() -> (TestBroker, Stub) {
    let broker = TestBroker::start().await;
    broker.clients().create_topic(TOPIC, 2).await;
    let stub = stub(&broker.broker.client_addr().to_string()).await;
    (broker, stub)
}

fn with(ordered: bool, filter: &str) -> Open {
    let mut open = open(TOPIC, QUEUE, "");
    (open.ordered, open.filter) = (ordered, filter.to_owned());
    open
}

async fn refusal(stub: &mut Stub, open: Open) -> Status {
    Subscriber::open(stub, open).await.expect_err("the subscription is refused")
}

/// Returns the sorted values of the next `count` or more events.
async fn values(subscriber: &mut Subscriber, count: usize) -> Vec<String> {
    let events = subscriber.receive(count).await.into_iter().map(|it| it.event.unwrap());
    let mut values: Vec<_> =
        events.map(|event| String::from_utf8(event.value.unwrap().into()).unwrap()).collect();
    values.sort();
    values
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_that_open_a_new_name_together_share_one_default_queue() {
    let (broker, mut stub) = start().await;
    let opening = (0..8).map(|_| {
        let mut stub = stub.clone();
        async move { Subscriber::open(&mut stub, open(TOPIC, QUEUE, "end")).await.unwrap() }
    });
    for mut instance in join_all(opening).await {
        instance.close_sending();
        while instance.next().await.unwrap().is_some() {}
    }
    let queue = Queue::new(&broker.clients());
    assert_eq!(queue.list().await.unwrap().len(), 1);
    assert!(queue.get().await.unwrap().queue.unwrap().overrides.is_empty());

    publish(&mut stub, TOPIC, vec![event(None, "bad")]).await;
    let mut subscriber = Subscriber::open(&mut stub, open(TOPIC, QUEUE, "end")).await.unwrap();
    let deliveries = subscriber.receive(1).await;
    subscriber.settle(&deliveries, Outcome::Reject);
    let mut letters = Subscriber::open(&mut stub, open(DEAD_LETTERS, "", "start")).await.unwrap();
    assert_eq!(values(&mut letters, 1).await, ["bad"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_subscription_begins_at_its_start() {
    let (_broker, mut stub) = start().await;
    // One key, so that a wrongly included event would come first.
    publish(&mut stub, TOPIC, vec![event(Some("k"), "a")]).await;
    let unnamed = Subscriber::open(&mut stub, open(TOPIC, "", "end")).await.unwrap();
    publish(&mut stub, TOPIC, vec![event(Some("k"), "b")]).await;
    let cases = [
        ("", "abc"),
        ("start", "abc"),
        ("-1h", "abc"),
        (unnamed.confirmation.cursor.as_str(), "bc"),
        ("end", "c"),
    ];
    let mut subscribers = Vec::new();
    for (number, (start, _)) in cases.iter().enumerate() {
        let open = open(TOPIC, &format!("s{number}"), start);
        subscribers.push(Subscriber::open(&mut stub, open).await.unwrap());
    }
    publish(&mut stub, TOPIC, vec![event(Some("k"), "c")]).await;
    for (subscriber, (start, expected)) in subscribers.iter_mut().zip(cases) {
        assert_eq!(values(subscriber, expected.len()).await.concat(), expected, "{start}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn difference_from_the_existing_queue_is_named() {
    let (broker, mut stub) = start().await;
    broker.clients().create_topic("other", 1).await;
    Subscriber::open(&mut stub, with(true, "type=a OR type=b")).await.unwrap();
    Subscriber::open(&mut stub, with(true, " type=b  or header.ce_type=a")).await.unwrap();
    let cases = [
        (open("other", QUEUE, ""), "its topic is 'orders', not 'other'"),
        (with(false, "type=a OR type=b"), "its order is 'key', not 'none'"),
        (with(true, "type=a"), "its filter is 'type=a OR type=b', not 'type=a'"),
        (with(false, ""), "(ordered is false), and its filter is 'type=a OR type=b', not empty"),
    ];
    for (open, expected) in cases {
        let status = refusal(&mut stub, open).await;
        assert_eq!(
            (status.code(), &*reason(&status)),
            (Code::FailedPrecondition, "QUEUE_MISMATCH")
        );
        assert!(status.message().contains(expected), "{status}");
    }
    let mut garbled = with(true, "type=a OR type=b");
    garbled.start = "strat".to_owned();
    assert_eq!(refusal(&mut stub, garbled).await.code(), Code::InvalidArgument);
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_subscription_creates_nothing() {
    let (broker, mut stub) = start().await;
    let cases = [
        (open("odrers", QUEUE, ""), Code::NotFound),
        (open("", QUEUE, ""), Code::InvalidArgument),
        (open("__consumer_offsets", QUEUE, ""), Code::InvalidArgument),
        (open(TOPIC, "a b", ""), Code::InvalidArgument),
        (open(TOPIC, "group:orders", ""), Code::InvalidArgument),
        (open(TOPIC, QUEUE, "strat"), Code::InvalidArgument),
        (with(false, "json.total>1"), Code::InvalidArgument),
    ];
    for (open, expected) in cases {
        let status = refusal(&mut stub, open.clone()).await;
        assert_eq!(status.code(), expected, "{open:?}: {status}");
    }
    assert!(Queue::new(&broker.clients()).list().await.unwrap().is_empty());
    assert_eq!(refusal(&mut stub, open(DEAD_LETTERS, "", "")).await.code(), Code::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn opening_needs_consume_and_creating_needs_admin() {
    let secured = SecuredBroker::start().await;
    let admin = secured.local.admin();
    for topic in [TOPIC, "public"] {
        admin.create_topic(NewTopic::new(topic).partitions(1)).await.unwrap();
    }
    let users: [(&str, &[&str]); 3] = [
        ("worker", &["consume queue charges", "consume topic orders"]),
        ("stranger", &["consume queue charges", "consume topic public"]),
        (
            "owner",
            &[
                "consume queue charges",
                "admin queue charges",
                "consume topic orders",
                "publish topic charges.dead-letter",
                "admin topic charges.dead-letter",
            ],
        ),
    ];
    for (name, permissions) in users {
        let permissions: Vec<_> = permissions.iter().map(|text| text.parse().unwrap()).collect();
        admin.add_user(name, None, &permissions).await.unwrap();
    }
    let stub = stub(&secured.broker.broker.client_addr().to_string()).await;
    let subscribe = async |user: &str, topic: &str| {
        let mut request = SubscribeRequest::default();
        request.open = Some(open(topic, QUEUE, ""));
        let request = with_key(&new_key(&secured, user).await, futures::stream::iter([request]));
        stub.clone().subscribe(request).await?.into_inner().message().await.map(drop)
    };
    assert_eq!(subscribe("worker", TOPIC).await.unwrap_err().code(), Code::PermissionDenied);
    subscribe("owner", TOPIC).await.unwrap();
    subscribe("worker", TOPIC).await.unwrap();
    assert_eq!(subscribe("stranger", TOPIC).await.unwrap_err().code(), Code::PermissionDenied);
    let status = subscribe("stranger", "public").await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition);
    assert!(!status.message().contains(TOPIC), "{status}");
}
