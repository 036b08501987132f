//! Named subscriptions: one stream at any node, what its end costs, and invalid requests.

use std::collections::BTreeSet;

use highwater_proto::pubsub::v1::{Delivery, Open, Outcome, Settlement, SubscribeRequest};
use highwater_testing::proxy::Proxy;
use tonic::{Code, Status};

use super::{Stub, Subscriber, event, open, publish, stub};
use crate::cluster_suite::nodes::{Nodes, stable_leaders};
use crate::harness::{TestBroker, reason, soon};
use crate::queues::client::{QUEUE, Queue, TOPIC};

fn subscription(in_flight_max: u32) -> Open {
    let mut open = open(TOPIC, QUEUE, "");
    open.in_flight_max = in_flight_max;
    open
}

async fn subscribe(stub: &mut Stub, in_flight_max: u32) -> Subscriber {
    Subscriber::open(stub, subscription(in_flight_max)).await.unwrap()
}

async fn stub_at(nodes: &Nodes, index: usize) -> Stub {
    stub(&nodes.broker(index).client_addr().to_string()).await
}

/// Starts three nodes, each of which leads one partition with ten events.
async fn start_cluster() -> Nodes {
    let nodes = Nodes::start(stable_leaders).await;
    nodes.clients(0).create_topic(TOPIC, 3).await;
    nodes.wait_for_replicas(TOPIC).await;
    for partition in 0..3 {
        nodes.transfer(TOPIC, partition, partition as usize).await;
        nodes.clients(0).publish(TOPIC, partition, &["job"; 10]).await;
    }
    nodes
}

/// Starts one node whose queue has these settings and events.
async fn start_node(settings: &[(&str, &str)], values: &[&str]) -> (TestBroker, Stub) {
    let broker = TestBroker::start().await;
    broker.clients().create_topic(TOPIC, 1).await;
    Queue::new(&broker.clients()).create(settings).await.unwrap();
    let mut stub = stub(&broker.broker.client_addr().to_string()).await;
    publish(&mut stub, TOPIC, values.iter().map(|value| event(None, value)).collect()).await;
    (broker, stub)
}

fn positions(deliveries: &[Delivery]) -> BTreeSet<(u32, i64)> {
    deliveries.iter().filter_map(|it| it.position).map(|it| (it.partition, it.offset)).collect()
}

fn attempts(deliveries: &[Delivery]) -> BTreeSet<u32> {
    deliveries.iter().map(|delivery| delivery.attempt).collect()
}

fn receipts(deliveries: &[Delivery]) -> BTreeSet<String> {
    deliveries.iter().map(|delivery| delivery.receipt.clone()).collect()
}

/// Reads until `count` receipts have been reported, and returns the deliveries up to then.
async fn reports(subscriber: &mut Subscriber, count: usize) -> Vec<Delivery> {
    let reading = async {
        let mut deliveries = Vec::new();
        while subscriber.settled.len() + subscriber.lost.len() < count {
            deliveries.extend(subscriber.next().await.unwrap().unwrap().deliveries);
        }
        deliveries
    };
    soon("reports", reading).await
}

/// Reads until the stream ends, and returns its status.
async fn end(subscriber: &mut Subscriber) -> Result<(), Status> {
    let reading = async {
        while subscriber.next().await?.is_some() {}
        Ok(())
    };
    soon("the stream's end", reading).await
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_share_the_events_of_all_leaders_and_a_half_close_releases_the_rest() {
    let nodes = start_cluster().await;
    let mut first = subscribe(&mut stub_at(&nodes, 0).await, 5).await;
    assert!(first.confirmation.deliveries.is_empty());
    let held = first.receive(5).await;
    let mut second = subscribe(&mut stub_at(&nodes, 1).await, 0).await;
    let rest = second.receive(25).await;
    assert_eq!(positions(&[&held[..], &rest[..]].concat()).len(), 30);
    second.settle(&rest, Outcome::Acknowledge);
    reports(&mut second, 25).await;
    assert_eq!(BTreeSet::from_iter(second.settled.clone()), receipts(&rest));

    first.settle(&held[..2], Outcome::Acknowledge);
    first.close_sending();
    end(&mut first).await.unwrap();
    assert_eq!(BTreeSet::from_iter(first.settled), receipts(&held[..2]));
    let released = second.receive(3).await;
    assert_eq!((positions(&released), attempts(&released)), (positions(&held[2..]), [1].into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn clean_shutdown_of_a_leader_or_of_the_streams_node_costs_no_delivery() {
    let mut nodes = start_cluster().await;
    let mut subscriber = subscribe(&mut stub_at(&nodes, 0).await, 0).await;
    let held = subscriber.receive(30).await;
    nodes.stop(2).await;
    let (moved, others): (Vec<_>, Vec<_>) =
        held.into_iter().partition(|it| it.position.unwrap().partition == 2);
    subscriber.settle(&moved, Outcome::Acknowledge);
    reports(&mut subscriber, 10).await;
    assert!(receipts(&moved).iter().all(|receipt| subscriber.settled.contains(receipt)));

    nodes.run_all().await;
    let ((), ended) = tokio::join!(nodes.stop(0), end(&mut subscriber));
    assert_eq!(ended.unwrap_err().code(), Code::Unavailable);
    // The locks have outlasted the node, so even this outcome applies.
    let mut subscriber = subscribe(&mut stub_at(&nodes, 1).await, 0).await;
    subscriber.settle(&others, Outcome::Postpone);
    let again = subscriber.receive(20).await;
    assert_eq!(subscriber.lost, [""; 0]);
    assert_eq!((positions(&again), attempts(&again)), (positions(&others), [1].into()));
}

/// Receives `count` events on a new stream, and breaks its connection.
async fn receive_and_crash(broker: &TestBroker, count: usize) -> Vec<Delivery> {
    let proxy = Proxy::to(vec![broker.broker.client_addr()]).await;
    let mut subscriber = subscribe(&mut stub(&proxy.address.to_string()).await, 0).await;
    let held = subscriber.receive(count).await;
    proxy.reset(Vec::new());
    // A subscriber that is dropped earlier could still close its stream cleanly.
    end(&mut subscriber).await.unwrap_err();
    held
}

#[tokio::test(flavor = "multi_thread")]
async fn subscription_continues_after_its_subscriber_crashed_twice() {
    let (broker, mut direct) = start_node(&[("backoff", "0s")], &["a", "b", "c"]).await;
    for attempt in 1..=2 {
        assert_eq!(attempts(&receive_and_crash(&broker, 3).await), [attempt].into());
    }
    publish(&mut direct, TOPIC, vec![event(None, "d")]).await;

    let mut subscriber = subscribe(&mut direct, 0).await;
    let mut handled = BTreeSet::new();
    while handled.len() < 4 {
        let deliveries = subscriber.receive(1).await;
        subscriber.settle(&deliveries, Outcome::Acknowledge);
        handled.extend(positions(&deliveries));
    }
    assert_eq!(handled, (0..4).map(|offset| (0, offset)).collect());
}

#[tokio::test(flavor = "multi_thread")]
async fn broken_stream_counts_a_failure_and_its_receipts_are_judged_on_the_next() {
    let (broker, mut direct) = start_node(&[], &["a", "b"]).await;
    let held = receive_and_crash(&broker, 2).await;

    let mut subscriber = subscribe(&mut direct, 0).await;
    subscriber.settle(&held[..1], Outcome::Acknowledge);
    let mut again = reports(&mut subscriber, 1).await;
    assert_eq!(subscriber.settled, [held[0].receipt.as_str()]);
    while !positions(&again).contains(&(0, 1)) {
        again.extend(subscriber.receive(1).await);
    }
    assert_eq!(attempts(&again), [2].into());

    // The first delivery's receipt is stale, and another subscription's settles nothing here.
    let mut other = Subscriber::open(&mut direct, open(TOPIC, "other", "")).await.unwrap();
    let foreign = other.receive(2).await;
    subscriber.settle(&held[1..], Outcome::Retry);
    subscriber.settle(&foreign[1..], Outcome::Acknowledge);
    subscriber.close_sending();
    end(&mut subscriber).await.unwrap();
    assert!(subscriber.lost.contains(&held[1].receipt));
    assert!(subscriber.lost.contains(&foreign[1].receipt));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_outcome_takes_effect_and_a_lock_is_lost_at_its_maximum() {
    let settings = [("backoff", "0s"), ("on_failure", "keep")];
    let (broker, mut stub) = start_node(&settings, &["a", "b", "c", "d"]).await;
    let queue = Queue::new(&broker.clients());
    let mut subscriber = subscribe(&mut stub, 0).await;
    let held = subscriber.receive(4).await;
    let outcomes = [Outcome::Acknowledge, Outcome::Reject, Outcome::Retry, Outcome::Postpone];
    for (delivery, outcome) in held.chunks(1).zip(outcomes) {
        subscriber.settle(delivery, outcome);
    }
    let mut again = subscriber.receive(2).await;
    again.sort_by_key(|delivery| delivery.position.unwrap().offset);
    assert_eq!(positions(&again), positions(&held[2..]));
    assert_eq!((again[0].attempt, again[1].attempt), (2, 1));
    subscriber.settle(&again, Outcome::Acknowledge);
    reports(&mut subscriber, 6).await;
    queue.until_counts(|counts| (counts.acknowledged, counts.stuck) == (3, 1)).await;

    queue.update(&[("lock", "100ms"), ("lock_max", "300ms")], &[]).await.unwrap();
    publish(&mut stub, TOPIC, vec![event(None, "hangs")]).await;
    let hung = subscriber.receive(1).await;
    reports(&mut subscriber, 7).await;
    assert!(subscriber.lost.contains(&hung[0].receipt));

    queue.delete().await.unwrap();
    assert_eq!(reason(&end(&mut subscriber).await.unwrap_err()), "UNKNOWN_QUEUE");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_request_ends_the_stream_and_names_its_field() {
    let (_broker, mut stub) = start_node(&[], &["a"]).await;
    let assert_invalid = |status: Status, field: &str| {
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
        assert!(status.message().contains(field), "{status}");
    };
    let too_many = Subscriber::open(&mut stub, subscription(10_001)).await;
    assert_invalid(too_many.unwrap_err(), "in_flight_max");
    for requests in [vec![], vec![SubscribeRequest::default()]] {
        let call = stub.subscribe(tokio_stream::iter(requests)).await.unwrap();
        assert_invalid(call.into_inner().message().await.unwrap_err(), "open");
    }

    let (mut second_open, mut garbage) = <(SubscribeRequest, SubscribeRequest)>::default();
    second_open.open = Some(subscription(0));
    garbage.settlements.push(Settlement::default());
    for (name, request, field) in [
        (QUEUE, &second_open, "open"),
        ("", &second_open, "open"),
        (QUEUE, &garbage, "receipt"),
        ("", &garbage, "settlements"),
    ] {
        let mut subscriber = Subscriber::open(&mut stub, open(TOPIC, name, "")).await.unwrap();
        subscriber.send(request.clone());
        assert_invalid(end(&mut subscriber).await.unwrap_err(), field);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_streams_get_empty_responses_and_an_unnamed_one_outlives_a_half_close() {
    let (_broker, mut stub) = start_node(&[("paused", "true")], &["a"]).await;
    let mut named = subscribe(&mut stub, 0).await;
    let mut unnamed = Subscriber::open(&mut stub, open(TOPIC, "", "")).await.unwrap();
    unnamed.close_sending();
    assert_eq!(named.next().await.unwrap(), Some(Default::default()));
    let idle = unnamed.next().await.unwrap().unwrap();
    assert!(idle.deliveries.is_empty() && !idle.cursor.is_empty());
    publish(&mut stub, TOPIC, vec![event(None, "b")]).await;
    assert_eq!(positions(&unnamed.receive(1).await), [(0, 1)].into());
}

async fn subscribe_with_deadline(stub: &mut Stub, ack_deadline_ms: u32) -> Subscriber {
    let mut open = subscription(0);
    (open.ack_deadline_ms, open.client_name) = (ack_deadline_ms, "pod-7".into());
    Subscriber::open(stub, open).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn unsettled_event_returns_at_its_deadline_until_it_is_exhausted() {
    let (broker, mut stub) = start_node(&[("max_deliveries", "3")], &["a"]).await;
    let queue = Queue::new(&broker.clients());
    let mut subscriber = subscribe_with_deadline(&mut stub, 100).await;
    let deliveries = subscriber.receive(3).await;
    assert_eq!(attempts(&deliveries), [1, 2, 3].into());
    assert!(subscriber.lost.contains(&deliveries[0].receipt));
    queue.until_counts(|counts| counts.dead_lettered == 1).await;
    assert_eq!(queue.get().await.unwrap().workers[0].name, "pod-7");
}

#[tokio::test(flavor = "multi_thread")]
async fn several_events_that_hang_a_silent_subscriber_are_all_exhausted() {
    for limit in ["1", "3"] {
        let (broker, mut stub) = start_node(&[("max_deliveries", limit)], &["a", "b"]).await;
        let _subscriber = subscribe_with_deadline(&mut stub, 100).await;
        Queue::new(&broker.clients()).until_counts(|counts| counts.dead_lettered == 2).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_wait_behind_a_hung_one_outlast_their_deliveries() {
    let (broker, mut stub) = start_node(&[("max_deliveries", "3")], &["a", "b", "c"]).await;
    let mut hung = subscribe_with_deadline(&mut stub, 1_000).await;
    let mut last_attempts = 0;
    while last_attempts < 3 {
        last_attempts += hung.receive(1).await.iter().filter(|it| it.attempt == 3).count();
    }
    let counts = Queue::new(&broker.clients()).get().await.unwrap().partitions[0].counts.unwrap();
    assert_eq!(counts.acknowledged + counts.dead_lettering, 0, "{counts:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn extension_sets_the_deadline_and_closing_counts_a_failure() {
    let (_broker, mut stub) = start_node(&[], &["shortened", "held"]).await;
    let mut subscriber = subscribe_with_deadline(&mut stub, 3_600_000).await;
    let held = subscriber.receive(2).await;
    let (mut request, mut extension) = <(SubscribeRequest, Settlement)>::default();
    (extension.receipt, extension.delay_ms) = (held[0].receipt.clone(), 1);
    extension.set_outcome(Outcome::Extend);
    request.settlements.push(extension);
    subscriber.send(request);
    reports(&mut subscriber, 1).await;
    assert_eq!(subscriber.lost, [held[0].receipt.as_str()]);

    subscriber.close_sending();
    end(&mut subscriber).await.unwrap();
    let again = subscribe(&mut stub, 0).await.receive(2).await;
    assert!(again.iter().all(|delivery| delivery.attempt > 1), "{again:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_postponement_releases_the_events_that_cross_a_close() {
    for (postponed, attempt) in [(vec![Delivery::default()], 1), (Vec::new(), 2)] {
        let (_broker, mut stub) = start_node(&[], &["in flight"]).await;
        let mut subscriber = subscribe_with_deadline(&mut stub, 3_600_000).await;
        subscriber.receive(1).await;
        subscriber.settle(&postponed, Outcome::Postpone);
        subscriber.close_sending();
        end(&mut subscriber).await.unwrap();
        assert_eq!(attempts(&subscribe(&mut stub, 0).await.receive(1).await), [attempt].into());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_settings_apply_to_a_new_subscription_and_must_match_an_existing_one() {
    let (_broker, mut stub) = start_node(&[], &["a"]).await;
    let mut request = open(TOPIC, "billing", "");
    (request.max_deliveries, request.backoff_ms) = (4, 250);
    request.dead_letter_topic = "failed".into();
    let mut only_limit = open(TOPIC, "quick", "");
    only_limit.backoff_max_ms = 500;
    let quick = Subscriber::open(&mut stub, only_limit).await.unwrap().confirmation;
    assert_eq!(quick.open.unwrap().backoff_ms, 500);
    let first = Subscriber::open(&mut stub, request.clone()).await.unwrap().confirmation;
    let second =
        Subscriber::open(&mut stub, open(TOPIC, "billing", "")).await.unwrap().confirmation;
    assert_eq!((first.created, second.created, &first.open), (true, false, &second.open));
    let Open { max_deliveries, backoff_ms, backoff_max_ms, dead_letter_topic, .. } =
        second.open.unwrap();
    assert_eq!((max_deliveries, backoff_ms, backoff_max_ms), (4, 250, 600_000));
    assert_eq!(dead_letter_topic, "failed");

    request.max_deliveries = 5;
    let mismatch = Subscriber::open(&mut stub, request.clone()).await.unwrap_err();
    assert!(mismatch.message().contains("its max_deliveries is 4, not 5"), "{mismatch}");
    request.subscription.clear();
    let unnamed = Subscriber::open(&mut stub, request).await.unwrap_err();
    assert_eq!(unnamed.code(), Code::InvalidArgument);
}

#[tokio::test(flavor = "multi_thread")]
async fn both_kinds_of_stream_reject_a_filter_that_can_match_nothing() {
    let (_broker, mut stub) = start_node(&[], &["a"]).await;
    for filter in ["type=order.*", "type=order.>", "key=a key=b", "json.kind=order.*"] {
        for name in ["", "billing"] {
            let mut request = open(TOPIC, name, "");
            request.filter = filter.into();
            let status = Subscriber::open(&mut stub, request).await.unwrap_err();
            assert_eq!(status.code(), Code::InvalidArgument, "{filter}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn loss_is_reported_until_it_is_acknowledged() {
    let (broker, mut stub) = start_node(&[], &["deleted", "deleted"]).await;
    let client = highwater_client::Client::connect(&broker.broker.client_addr().to_string()).await;
    client.unwrap().admin().trim(TOPIC, 0, highwater_client::Start::Latest).await.unwrap();
    let mut told = async || {
        let mut subscriber = subscribe(&mut stub, 1).await;
        let reading = async {
            loop {
                let response = subscriber.next().await.unwrap().unwrap();
                if let ([reset], [receipt]) = (&response.resets[..], &response.reset_receipts[..]) {
                    break (reset.offset, receipt.clone());
                }
            }
        };
        let (offset, receipt) = soon("the reset", reading).await;
        assert_eq!(offset, 2);
        (subscriber, receipt)
    };
    drop(told().await);
    let (mut subscriber, receipt) = told().await;
    let mut report = Delivery::default();
    report.receipt = receipt;
    subscriber.settle(&[report], Outcome::Acknowledge);
    subscriber.close_sending();
    while subscriber.next().await.unwrap().is_some() {}

    publish(&mut stub, TOPIC, vec![event(None, "kept")]).await;
    let mut subscriber = subscribe(&mut stub, 1).await;
    loop {
        let response = subscriber.next().await.unwrap().unwrap();
        assert_eq!(response.resets, []);
        if !response.deliveries.is_empty() {
            break;
        }
    }
}
