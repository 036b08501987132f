//! Scheduled publishing through the Rust client: on three nodes under faults, with permissions, and
//! with a clock that jumps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use futures::StreamExt;
use highwater_broker::{Broker, BrokerOptions};
use highwater_client::{
    Admin, Client, NewSchedule, NewTopic, Record, Recurrence, Schedule, ScheduleFilter,
    ScheduleState, Start, reason,
};
use highwater_proto::batch::{BatchBuilder, Compression};
use highwater_proto::partitioner::partition_for_key;
use highwater_proto::v1;
use highwater_testing::Cluster;

use crate::access::SecuredBroker;
use crate::clock::SettableClock;
use crate::harness::{Clients, http_get, quick_config, soon, until};

const TOPIC: &str = "reminders";
const HOUR: Duration = Duration::from_secs(3_600);

async fn listed(admin: &Admin, filter: ScheduleFilter) -> Vec<Schedule> {
    let (mut schedules, mut next) = (Vec::new(), Some(filter));
    while let Some(filter) = next {
        let page = admin.list_schedules(filter).await.unwrap();
        schedules.extend(page.schedules);
        next = page.next;
    }
    schedules
}

fn ids(schedules: &[Schedule]) -> Vec<&str> {
    schedules.iter().map(Schedule::id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn schedules_are_published_once_through_leader_changes_and_restarts() {
    let builder = Cluster::builder().nodes(3).configure(|config| config.schedules.partitions = 2);
    let cluster = builder.start().await;
    cluster.create_topic(TOPIC, 2).await;
    let producer = cluster.client().await.producer(TOPIC).build();
    let new = |id: String, delay: Duration| NewSchedule::new(delay, id.clone()).id(id);
    let later = (0..30).map(|number| new(format!("later-{number}"), HOUR * (1 + number % 3)));
    let mut later = producer.schedule_all(later.collect()).await.unwrap();
    let cancelled = later.split_off(24);
    for schedule in &cancelled {
        schedule.cancel().await.unwrap();
    }

    // These are due at once, so the faults hit requests, intents and batches in flight.
    let is_done = AtomicBool::new(false);
    let scheduling = async {
        let mut acknowledged = Vec::new();
        for number in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            let id = format!("now-{number}");
            acknowledged.extend(producer.send_at(Duration::ZERO, id.clone()).id(id).await);
        }
        acknowledged
    };
    let faults = async {
        cluster.move_leader("__scheduled", 0).await;
        for topic in ["__scheduled", TOPIC] {
            let leader = cluster.leader_of(topic, 1).await;
            cluster.kill(leader).await;
            cluster.leader_of(topic, 1).await;
            cluster.start_node(leader).await;
        }
        is_done.store(true, Ordering::Relaxed);
    };
    let (acknowledged, ()) = tokio::join!(scheduling, faults);

    // Some become overdue while every node is down.
    futures::future::join_all((0..3).map(|node| cluster.kill(node))).await;
    cluster.advance(HOUR);
    futures::future::join_all((0..3).map(|node| cluster.start_node(node))).await;
    cluster.publish_schedules(TOPIC).await;

    let mut published = BTreeMap::new();
    for event in cluster.records(TOPIC).await {
        let id = event.value_str().unwrap().to_owned();
        assert_eq!(published.insert(id, event.timestamp_ms), None, "{event:?} is a duplicate");
    }
    for schedule in later.iter().chain(&acknowledged) {
        assert!(published.get(schedule.id()) >= Some(&schedule.at_ms()), "{schedule:?}");
    }
    assert!(cancelled.iter().all(|schedule| !published.contains_key(schedule.id())));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_arrives_unchanged_in_the_partition_of_its_key_at_that_time() {
    let broker = highwater_testing::Broker::start().await;
    broker.create(NewTopic::new(TOPIC).partitions(1).config("max.message.bytes", "4000000")).await;
    let client = broker.client().await;
    let producer = client.producer(TOPIC).build();
    let record = Record::new(vec![7; 2 << 20]).with_key("order-7").with_header("kind", "reminder");
    let schedule = producer.send_at(HOUR, &record).await.unwrap();
    assert_eq!(broker.schedules(TOPIC).await[0].record(), Some(record.clone()));
    assert!(broker.records(TOPIC).await.is_empty());

    client.admin().add_partitions(TOPIC, 5).await.unwrap();
    broker.publish_schedules(TOPIC).await;
    let [event] = &broker.records(TOPIC).await[..] else { panic!("expected one record") };
    assert_eq!(event.partition, partition_for_key(b"order-7", 5));
    assert!(
        (&event.key, &event.value, &event.headers) == (&record.key, &record.value, &record.headers)
    );
    assert!(event.timestamp_ms >= schedule.at_ms());
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_store_nothing_and_a_deleted_topic_fails_its_schedules() {
    let broker = highwater_testing::Broker::start().await;
    broker.create(NewTopic::new(TOPIC).partitions(1).config("cleanup.policy", "compact")).await;
    let client = broker.client().await;
    let (admin, producer) = (client.admin(), client.producer(TOPIC).build());
    assert_eq!(admin.cancel_schedule("a").await.unwrap_err().reason(), reason::UNKNOWN_SCHEDULE);
    let keyed = Record::new("value").with_key("key");
    let valid = || NewSchedule::new(HOUR, &keyed).id("valid");
    for (invalid, expected) in [
        (NewSchedule::new(HOUR * 24 * 366, &keyed), reason::BEYOND_HORIZON),
        (NewSchedule::new(Duration::MAX, &keyed), reason::BEYOND_HORIZON),
        (NewSchedule::new(HOUR, "no key"), reason::INVALID_BATCH),
        (NewSchedule::new(HOUR, ("key", vec![0; 1 << 20])), reason::INVALID_BATCH),
        (NewSchedule::new(HOUR, keyed.clone().with_partition(1)), reason::UNKNOWN_PARTITION),
        (NewSchedule::new(HOUR, keyed.clone().with_timestamp_ms(-7)), reason::INVALID_ARGUMENT),
        (valid(), reason::INVALID_ARGUMENT),
        (valid().id(""), reason::INVALID_ARGUMENT),
        (valid().id("line\nbreak"), reason::INVALID_ARGUMENT),
        (valid().id("x".repeat(257)), reason::INVALID_ARGUMENT),
    ] {
        let error = producer.schedule_all(vec![valid(), invalid]).await.unwrap_err();
        assert_eq!(error.reason(), expected, "{error}");
    }
    let internal = client.producer("__scheduled").build().send_at(HOUR, &keyed).await;
    assert_eq!(internal.unwrap_err().reason(), reason::INVALID_ARGUMENT);
    assert!(broker.schedules(TOPIC).await.is_empty());

    producer.schedule_all(vec![valid()]).await.unwrap();
    admin.delete_topic(TOPIC).await.unwrap();
    broker.create_topic(TOPIC, 1).await;
    broker.advance(HOUR);
    let failed = || listed(&admin, ScheduleFilter::default().state(ScheduleState::Failed));
    until("the failure", async || !failed().await.is_empty()).await;
    assert_eq!(failed().await[0].error(), Some("the topic was deleted"));
    assert!(broker.records(TOPIC).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_list_every_schedule_of_all_coordinators_once() {
    let broker = highwater_testing::Broker::start_with(|it| it.schedules.partitions = 3).await;
    broker.create_topic(TOPIC, 1).await;
    let client = broker.client().await;
    let (admin, producer) = (client.admin(), client.producer(TOPIC).build());
    let first_at = producer.send_at(HOUR, "first").id("first").await.unwrap().at();
    let new = |n: u32| NewSchedule::new(first_at + HOUR * (1 + n % 4), "x").id(format!("id-{n}"));
    let created = producer.schedule_all((0..40).map(new).collect()).await.unwrap();
    let filter = ScheduleFilter::default().prefix("id-").page_size(7);
    let (ordered, with_records) =
        (listed(&admin, filter.clone()).await, listed(&admin, filter.with_records()).await);
    assert!(ordered.is_sorted_by_key(Schedule::at_ms));
    for schedules in [ordered, with_records] {
        assert_eq!(schedules.len(), created.len());
        assert_eq!(BTreeSet::from_iter(ids(&schedules)), BTreeSet::from_iter(ids(&created)));
    }
    assert!(listed(&admin, ScheduleFilter::default().topic("other")).await.is_empty());
}

#[tokio::test]
async fn schedules_need_the_permissions_of_their_topic_and_cancellations_are_audited() {
    let secured = SecuredBroker::start_with(|config| config.schedules.partitions = 1).await;
    secured.user("shop", &["publish topic reminders"]).await;
    secured.user("mail", &["consume topic reminders"]).await;
    secured.user("other", &["publish topic other"]).await;
    for topic in [TOPIC, "other"] {
        secured.local.admin().create_topic(NewTopic::new(topic).partitions(1)).await.unwrap();
    }
    let (shop, _) = secured.with_key("shop").await;
    let (mail, _) = secured.with_key("mail").await;
    let (other, _) = secured.with_key("other").await;
    let schedule = async |client: &Client, topic: &str| {
        client.producer(topic).build().send_at(HOUR, "secret").id("order-7").await
    };
    schedule(&shop, TOPIC).await.unwrap();
    assert_eq!(schedule(&mail, TOPIC).await.unwrap_err().reason(), reason::NOT_ALLOWED);

    for (client, visible, readable) in [(&shop, 1, 0), (&mail, 1, 1), (&other, 0, 0)] {
        let all = ScheduleFilter::default();
        let schedules = listed(&client.admin(), all.clone()).await;
        assert!(schedules.len() == visible && schedules.iter().all(|it| it.record().is_none()));
        assert_eq!(listed(&client.admin(), all.with_records()).await.len(), readable);
        let found = client.admin().get_schedule("order-7").await.ok();
        assert_eq!(found.map(|it| it.record().is_some()), (visible == 1).then_some(readable == 1));
    }
    for (client, expected) in [(&mail, reason::NOT_ALLOWED), (&other, reason::UNKNOWN_SCHEDULE)] {
        assert_eq!(client.admin().cancel_schedule("order-7").await.unwrap_err().reason(), expected);
    }
    for (client, expected) in [(&mail, Some(reason::NOT_ALLOWED)), (&shop, None)] {
        let producer = client.producer(TOPIC).build();
        let declared = producer.send_recurring("order-7", Recurrence::every(HOUR), "secret").await;
        assert_eq!(declared.as_ref().err().map(|it| it.reason()), expected);
    }
    for (client, visible) in [(&mail, 1), (&other, 0)] {
        assert_eq!(
            listed(&client.admin(), ScheduleFilter::default().recurring()).await.len(),
            visible
        );
    }
    shop.admin().cancel_schedule("order-7").await.unwrap();

    let (ada, _) = secured.with_key("ada").await;
    until("the audit log", async || ada.admin().get_topic("__audit").await.is_ok()).await;
    let mut audit = ada.consumer("__audit").start(Start::Earliest).subscribe().await.unwrap();
    for change in ["declared the schedule 'order-7': every 1h", "cancelled the schedule 'order-7'"]
    {
        loop {
            let event = soon(change, audit.next()).await.unwrap().unwrap();
            if event.value_str().unwrap().contains(change) {
                break;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_jump_suspends_schedules_until_the_clock_is_stable() {
    let dir = tempfile::tempdir().unwrap();
    let (mut config, clock) = (quick_config(&dir), Arc::new(SettableClock::default()));
    config.schedules.partitions = 1;
    let options = BrokerOptions { clock: clock.clone(), ..BrokerOptions::default() };
    let broker = Broker::start_with(config, options).await.unwrap();
    soon("readiness", broker.wait_ready()).await;
    Clients::connect(broker.client_addr()).create_topic(TOPIC, 1).await;
    let client = Client::connect(&broker.client_addr().to_string()).await.unwrap();
    let shows = async |lines: &[&str]| {
        let has_all =
            |metrics: String| lines.iter().all(|it| metrics.lines().any(|line| line == *it));
        let scrape = || async { has_all(http_get(broker.http_addr(), "/metrics").await.1) };
        until(format!("{lines:?}"), scrape).await;
    };
    let producer = client.producer(TOPIC).build();
    producer.send_at(HOUR / 6, "due after the jump").await.unwrap();

    clock.set_error_ms(1_200_000);
    shows(&["highwater_schedules_suspended 1", "highwater_schedules_pending 1"]).await;
    producer.send_at(UNIX_EPOCH, "long overdue").await.unwrap();
    let pending = listed(&client.admin(), ScheduleFilter::default()).await;
    assert!(pending.iter().map(Schedule::state).eq([ScheduleState::Scheduled; 2]));

    clock.skip_ms(60_000);
    shows(&[
        "highwater_schedules_suspended 0",
        "highwater_schedules_pending 0",
        "highwater_schedules_created_total 2",
        r#"highwater_schedules_ended_total{outcome="published"} 2"#,
    ])
    .await;
}

#[tokio::test]
async fn a_client_can_make_up_a_large_producer_id_but_not_imitate_a_relay() {
    let broker = crate::harness::TestBroker::start().await;
    broker.clients().create_topic(TOPIC, 1).await;
    let publish = async |epoch: i16| {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer((1 << 61) + 1, epoch, 0);
        builder.push(0, None, Some(b"value"), &[]).unwrap();
        let (topic, batch) = (TOPIC.to_owned(), builder.build().unwrap());
        let request = v1::ProduceRequest { topic, partition: Some(0), batch, ..Default::default() };
        broker.clients().producer().produce(request).await
    };
    publish(0).await.unwrap();
    let rejection = publish(i16::MAX).await.unwrap_err();
    assert_eq!(crate::harness::reason(&rejection), reason::INVALID_ARGUMENT);
}
