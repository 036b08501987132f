//! Locks, acknowledgements and sessions.

use highwater_proto::batch::BatchView;

use super::*;
use crate::kafka::transactions::producer::{ABORT, COMMIT, Producer, Protocol};

const UNKNOWN_TOPIC_ID: i16 = 100;
const SHARE_SESSION_NOT_FOUND: i16 = 122;
const INVALID_SHARE_SESSION_EPOCH: i16 = 123;
/// Longer than a test waits for a response, so a fetch that waits fails the test.
const FOR_EVER_MS: i32 = 60_000;

#[tokio::test(flavor = "multi_thread")]
async fn only_released_records_return_and_at_most_five_times() {
    let fixture = Fixture::start().await;
    fixture.publish(0, &["accepted", "rejected", "released"]).await;
    let mut member = fixture.join("a").await;
    assert_eq!(member.take(1).await, [(0, 1), (1, 1), (2, 1)], "the whole batch");
    assert_eq!(member.acknowledge(&[(0, 0, ACCEPT), (1, 1, REJECT), (2, 2, RELEASE)]).await, OK);
    for count in 2..=5 {
        assert_eq!(member.take(1).await, [(2, count)]);
        assert_eq!(member.acknowledge(&[(2, 2, RELEASE)]).await, OK);
    }
    fixture.publish(0, &["next"]).await;
    assert_eq!(member.take(1).await, [(3, 1)]);
    let request = member.session.fetch_request(0, 1, &[(3, 3, ACCEPT)]);
    assert_eq!(member.send(&request).await.responses[0].partitions[0].acknowledge_error_code, OK);
    assert_eq!(fixture.client.share_start_offset().await, 2, "the failed record is stuck");

    let (_, metrics) = http_get(fixture.broker.broker.http_addr(), "/metrics").await;
    for line in [
        "highwater_queue_deliveries_total 8",
        "highwater_queue_redeliveries_total 4",
        r#"highwater_queue_settlements_total{outcome="acknowledged"} 2"#,
        r#"highwater_queue_settlements_total{outcome="retried"} 5"#,
    ] {
        assert!(metrics.lines().any(|it| it == line), "{line} is not in {metrics}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_of_a_filtered_queue_have_only_the_matching_records() {
    let fixture = Fixture::start().await;
    let clients = fixture.broker.clients();
    create_native_queue(&clients, &[("filter", "key=job")]).await;
    let record = |key: &'static str| v1::Record { key: Some(key.into()), ..Default::default() };
    let records = ["other", "job", "other", "job", "other"].map(record).into();
    let request = v1::ProduceRequest {
        topic: TOPIC.into(),
        partition: Some(0),
        records,
        ..Default::default()
    };
    clients.producer().produce(request).await.unwrap();
    let (mut member, mut sent) = (fixture.join("a").await, Vec::new());
    while sent.len() < 2 {
        let response = member.fetch(FOR_EVER_MS, 10).await;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        for batch in partitions.filter_map(|it| it.records.clone()).filter(|it| !it.is_empty()) {
            sent.extend(
                BatchView::parse(batch).unwrap().records().unwrap().map(|it| it.unwrap().offset),
            );
        }
    }
    assert_eq!(sent, [1, 3]);
    assert_eq!(member.acknowledge(&[(1, 1, ACCEPT), (3, 3, ACCEPT)]).await, OK);
    assert_eq!(fixture.client.share_start_offset().await, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn released_batch_is_split_before_its_last_deliveries() {
    let fixture = Fixture::start().await;
    fixture.configure("errors.deadletterqueue.topic.name", "missing").await;
    fixture.publish(0, &["bad", "good"]).await;
    let mut member = fixture.join("a").await;
    for count in 1..=3 {
        assert_eq!(member.take(1).await, [(0, count), (1, count)]);
        assert_eq!(member.acknowledge(&[(0, 1, RELEASE)]).await, OK);
    }
    for (offset, count, action) in [(0, 4, RELEASE), (1, 4, ACCEPT), (0, 5, RELEASE)] {
        assert_eq!(member.take(1).await, [(offset, count)]);
        assert_eq!(member.acknowledge(&[(offset, offset, action)]).await, OK);
    }
    let queues = crate::queues::client::Queue::new(&fixture.broker.clients());
    until("the record without a dead-letter topic being stuck", || async {
        let counts = queues.list().await.unwrap()[0].counts.unwrap();
        (counts.acknowledged, counts.stuck) == (1, 1)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_can_acknowledge_only_its_own_records() {
    let fixture = Fixture::start().await;
    fixture.publish(0, &["first"]).await;
    fixture.publish(0, &["second"]).await;
    let (mut one, mut two) = (fixture.join("a").await, fixture.join("b").await);
    assert_eq!((one.take(1).await, two.take(1).await), (vec![(0, 1)], vec![(1, 1)]));
    for range in [(1, 1, ACCEPT), (0, 1, REJECT), (0, i64::MAX, ACCEPT), (9, 9, ACCEPT)] {
        assert_eq!(one.acknowledge(&[range]).await, INVALID_RECORD_STATE, "{range:?}");
    }
    for range in [(1, 0, ACCEPT), (-1, 0, ACCEPT), (0, 0, 4)] {
        assert_eq!(one.acknowledge(&[range]).await, INVALID_REQUEST, "{range:?}");
    }
    assert_eq!(one.acknowledge(&[(0, 0, RELEASE)]).await, OK, "the failures changed nothing");
    assert_eq!(two.take(1).await, [(0, 2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_session_and_lost_connection_each_count_a_delivery() {
    let fixture = Fixture::start().await;
    fixture.publish(0, &["job"]).await;
    let mut member = fixture.join("a").await;
    assert_eq!(member.take(1).await, [(0, 1)]);
    member.close(&[]).await;
    assert_eq!(member.take(1).await, [(0, 2)]);
    drop(member);
    assert_eq!(fixture.join("b").await.take(1).await, [(0, 3)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn record_goes_to_another_member_when_its_lock_expires() {
    let fixture = Fixture::start().await;
    fixture.configure(LOCK, "100").await;
    fixture.publish(0, &["job"]).await;
    let (mut one, mut two) = (fixture.join("a").await, fixture.join("b").await);
    assert_eq!(one.take(1).await, [(0, 1)]);
    assert_eq!(two.take(1).await, [(0, 2)]);
    assert_eq!(one.acknowledge(&[(0, 0, ACCEPT)]).await, INVALID_RECORD_STATE);
    fixture.configure(LOCK, "7000").await;
    assert_eq!(one.fetch(0, 1).await.acquisition_lock_timeout_ms, 7_000, "the queue was changed");
}

#[tokio::test(flavor = "multi_thread")]
async fn session_checks_its_epochs_and_remembers_its_partitions() {
    let fixture = Fixture::start().await;
    let mut member = fixture.join("a").await;
    let accept = [(0, 0, ACCEPT)];
    let fetch = member.session.fetch_request(0, 1, &accept);
    let acknowledge = member.session.acknowledge_request(&accept);
    assert_eq!(member.send(&fetch).await.error_code, INVALID_REQUEST);
    assert_eq!(member.send(&acknowledge).await.error_code, INVALID_SHARE_SESSION_EPOCH);
    for epoch in [1, -1] {
        let fetch = fetch.clone().with_share_session_epoch(epoch);
        assert_eq!(member.send(&fetch).await.error_code, SHARE_SESSION_NOT_FOUND);
    }
    assert_eq!(member.fetch(0, 1).await.error_code, OK);
    let skipping = fetch.clone().with_share_session_epoch(2);
    assert_eq!(member.send(&skipping).await.error_code, INVALID_SHARE_SESSION_EPOCH);

    let (response, ()) = tokio::join!(member.fetch(FOR_EVER_MS, 1), fixture.publish(0, &["a"]));
    assert_eq!(deliveries(&response), [(0, 1)]);
    let records = response.responses[0].partitions[0].records.clone().unwrap();
    assert_eq!(BatchView::parse(records).unwrap().header().record_count, 1);

    fixture.publish(0, &["b"]).await;
    let forgotten = share_fetch_request::ForgottenTopic::default().with_topic_id(fixture.topic_id);
    let mut request = member.session.fetch_request(FOR_EVER_MS, 1, &[]);
    request.forgotten_topics_data.push(forgotten.with_partitions(vec![0]));
    assert_eq!(member.send(&request).await.responses, []);
    assert_eq!(member.acknowledge(&accept).await, OK, "the record is still held");
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_partitions_fail_alone_and_known_ones_take_turns() {
    let fixture = Fixture::start().await;
    for partition in [0, 0, 0, 0, 0, 0, 1] {
        fixture.publish(partition, &["job"]).await;
    }
    let mut member = fixture.join("a").await;
    let mut request = member.session.fetch_request(0, 1, &[]);
    let unknown_topic = request.topics[0].clone().with_topic_id(Uuid::max());
    let others =
        [1, 7, -1].map(|it| request.topics[0].partitions[0].clone().with_partition_index(it));
    request.topics[0].partitions.extend(others);
    request.topics.push(unknown_topic);
    let mut served = Vec::new();
    for _ in 0..5 {
        let response = member.send(&request).await;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let (failed, read): (Vec<_>, Vec<_>) = partitions.partition(|it| it.error_code != OK);
        let codes: Vec<_> = failed.iter().map(|it| (it.partition_index, it.error_code)).collect();
        assert_eq!(codes, [(-1, 3), (7, 3), (0, UNKNOWN_TOPIC_ID)]);
        served.extend(read.iter().map(|it| it.partition_index));
        request = member.session.fetch_request(0, 1, &[]);
    }
    assert!(served.contains(&0) && served.contains(&1), "{served:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn java_client_gets_more_records_only_after_its_first_acknowledgement() {
    let fixture = Fixture::start().await;
    for value in ["first", "second", "third"] {
        fixture.publish(0, &[value]).await;
    }
    let mut member = fixture.join("a").await;
    let java = ApiVersionsRequest::default().with_client_software_name(text("apache-kafka-java"));
    member.conn.send_request(ApiKey::ApiVersions, 3, java.into()).await;
    assert_eq!(member.take(1).await, [(0, 1)]);
    assert_eq!(deliveries(&member.fetch(0, 1).await), []);
    assert_eq!(member.acknowledge(&[(0, 0, ACCEPT)]).await, OK);
    assert_eq!((member.take(1).await, member.take(1).await), (vec![(1, 1)], vec![(2, 1)]));
}

#[tokio::test(flavor = "multi_thread")]
async fn fetch_waits_for_min_bytes() {
    let fixture = Fixture::start().await;
    let value = "v".repeat(1_000);
    fixture.publish(0, &[&value]).await;
    let mut member = fixture.join("a").await;
    let request = member.session.fetch_request(FOR_EVER_MS, 100, &[]).with_min_bytes(3_000);
    let publish = async {
        fixture.publish(0, &[&value]).await;
        fixture.publish(0, &[&value]).await;
    };
    let (response, ()) = tokio::join!(member.send(&request), publish);
    assert_eq!(deliveries(&response), [(0, 1), (1, 1), (2, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn isolation_level_decides_whether_aborted_records_are_delivered() {
    for (level, expected) in
        [("read_uncommitted", &[(0, 1), (2, 1)][..]), ("read_committed", &[(2, 1)])]
    {
        let fixture = Fixture::start().await;
        fixture.configure("share.isolation.level", level).await;
        let mut producer = Producer::init(&fixture.client, "shop", Protocol::Tv2).await;
        for outcome in [ABORT, COMMIT] {
            producer.write(0, "job").await;
            producer.end(outcome).await;
        }
        assert_eq!(fixture.join("a").await.take(expected.len()).await, expected, "{level}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_record_goes_to_the_named_dead_letter_topic() {
    let fixture = Fixture::start().await;
    fixture.broker.clients().create_topic("failed", 1).await;
    fixture.configure("errors.deadletterqueue.topic.name", "failed").await;
    fixture.publish(0, &["bad"]).await;
    let mut member = fixture.join("a").await;
    member.take(1).await;
    assert_eq!(member.acknowledge(&[(0, 0, REJECT)]).await, OK);
    let response = member.conn.fetch("failed", 0, FOR_EVER_MS).await;
    let letter = response.responses[0].partitions[0].records.clone().unwrap();
    let letter = String::from_utf8_lossy(&letter);
    for header in ["topic", "partition", "offset", "group", "delivery.count", "message"] {
        assert!(letter.contains(&format!("__dlq.errors.{header}")), "{header}: {letter}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn group_uses_the_native_queue_of_its_name_and_never_deletes_it() {
    let fixture = Fixture::start().await;
    create_native_queue(&fixture.broker.clients(), &[("order", "partition"), ("lock", "2h")]).await;
    fixture.publish(0, &["first", "second"]).await;
    let mut member = fixture.join("a").await;
    assert_eq!(member.take(1).await, [(0, 1)]);
    let blocked = member.fetch(0, 10).await;
    assert_eq!((deliveries(&blocked), blocked.acquisition_lock_timeout_ms), (vec![], 7_200_000));
    assert_eq!(member.acknowledge(&[(0, 0, ACCEPT)]).await, OK);
    assert_eq!(member.take(1).await, [(1, 1)]);
    member.leave(&fixture.client).await;
    fixture.client.expect(0, &delete_offsets_request(), INVALID_REQUEST).await;
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![group_id()]);
    fixture.client.expect(2, &delete, OK).await;
    assert_eq!(fixture.queue_names().await, [GROUP]);
}
