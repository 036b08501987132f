//! Tests that a subscription delivers each event once and in order, from any start position and
//! under faults.

use std::time::Duration;

use futures::StreamExt;
use highwater_client::{ConsumeError, ConsumerBuilder, Event, Events, Start};
use highwater_testing::until;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::fake::{ConsumeFault, Fake, TOPIC, soon};

fn numbers(range: std::ops::Range<u32>) -> impl Iterator<Item = String> {
    range.map(|number| number.to_string())
}

async fn subscribe(builder: ConsumerBuilder) -> Events {
    soon(builder.subscribe()).await.unwrap()
}

/// Returns the next `count` events.
async fn take(events: &mut Events, count: usize) -> Vec<Event> {
    let mut taken = Vec::new();
    while taken.len() < count {
        taken.push(soon(events.next()).await.unwrap().unwrap());
    }
    taken
}

/// Asserts that the events have the offsets in `range`, and that each value equals its offset.
fn check(events: &[Event], range: std::ops::Range<i64>) {
    let offsets: Vec<_> = events.iter().map(|event| event.offset).collect();
    assert_eq!(offsets, range.collect::<Vec<_>>());
    for event in events {
        assert_eq!(event.value_str(), Some(event.offset.to_string().as_str()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_partitions_are_read_from_the_start_and_then_followed() {
    let fake = Fake::start(2, 3).await;
    for partition in 0..3 {
        fake.fill(partition, numbers(0..50));
    }
    let mut events = subscribe(fake.client().await.consumer(TOPIC)).await;
    let mut taken = take(&mut events, 150).await;
    fake.fill(1, numbers(50..60));
    taken.extend(take(&mut events, 10).await);
    for partition in 0..3u32 {
        let of_partition: Vec<_> =
            taken.iter().filter(|event| event.partition == partition).cloned().collect();
        check(&of_partition, 0..if partition == 1 { 60 } else { 50 });
        assert_eq!(events.position(partition), Some(of_partition.len() as i64));
        assert_eq!(events.high_watermark(partition), Some(of_partition.len() as i64));
    }
    assert_eq!(events.positions().len(), 3);
    assert_eq!(events.position(3), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_start_position_resolves_to_the_right_offset() {
    let fake = Fake::start(1, 1).await;
    fake.fill(0, numbers(0..10));
    let client = fake.client().await;
    // The fake resolves any time to the second record.
    let cases = [
        (Start::Earliest, 0),
        (Start::Offset(4), 4),
        (Start::Timestamp(1), 1),
        (Start::Latest, 10),
    ];
    for (start, first) in cases {
        let mut events = subscribe(client.consumer(TOPIC).start(start)).await;
        let end = fake.world.lock().logs[0].next;
        if start == Start::Latest {
            fake.fill(0, numbers(10..12));
        }
        let end = if start == Start::Latest { 12 } else { end };
        let taken = take(&mut events, usize::try_from(end - first).unwrap()).await;
        check(&taken, first..end);
    }
    let mut events = subscribe(client.consumer(TOPIC).start_at(0, Start::Offset(7))).await;
    check(&take(&mut events, 3).await, 7..10);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_requested_partitions_are_read() {
    let fake = Fake::start(2, 3).await;
    for partition in 0..3 {
        fake.fill(partition, numbers(0..5));
    }
    let client = fake.client().await;
    let mut events = subscribe(client.consumer(TOPIC).partitions([1])).await;
    let taken = take(&mut events, 5).await;
    assert!(taken.iter().all(|event| event.partition == 1));
    assert_eq!(events.positions().into_keys().collect::<Vec<_>>(), [1]);
    let unknown = soon(client.consumer(TOPIC).partitions([3]).subscribe()).await.unwrap_err();
    assert_eq!(unknown.reason(), "UNKNOWN_PARTITION");
    let nowhere = soon(client.consumer("nowhere").subscribe()).await.unwrap_err();
    assert_eq!(nowhere.reason(), "UNKNOWN_TOPIC");
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_faults_cause_no_gaps_or_duplicates() {
    let faults = [
        ConsumeFault::Break,
        ConsumeFault::StopSending,
        ConsumeFault::SkipBatch,
        ConsumeFault::RedirectWithoutTarget,
        ConsumeFault::RevokeRetriably,
    ];
    for fault in faults {
        let fake = Fake::start(1, 2).await;
        fake.fill(0, numbers(0..40));
        fake.fill(1, numbers(0..40));
        fake.world.lock().consume_faults =
            [None, Some(fault), None, None, Some(fault), Some(fault)].into();
        let consumer = fake.client().await.consumer(TOPIC);
        let mut events = subscribe(consumer.heartbeat_timeout(Duration::from_millis(300))).await;
        let taken = take(&mut events, 80).await;
        for partition in 0..2 {
            let of_partition: Vec<_> =
                taken.iter().filter(|event| event.partition == partition).cloned().collect();
            check(&of_partition, 0..40);
        }
        assert!(fake.world.lock().consume_faults.is_empty(), "{fault:?} was not injected");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_follows_leader_transfer_failure_and_restart() {
    let fake = Fake::start(2, 1).await;
    fake.fill(0, numbers(0..30));
    let mut events = subscribe(fake.client().await.consumer(TOPIC)).await;
    let mut taken = take(&mut events, 10).await;
    fake.lead(0, 1);
    fake.fill(0, numbers(30..40));
    taken.extend(take(&mut events, 30).await);
    fake.kill(1);
    fake.lead(0, 0);
    fake.fill(0, numbers(40..50));
    taken.extend(take(&mut events, 10).await);
    fake.kill(0);
    fake.fill(0, numbers(50..60));
    fake.revive(0).await;
    taken.extend(take(&mut events, 10).await);
    check(&taken, 0..60);
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_leaves_an_unresponsive_leader_once_another_is_elected() {
    let fake = Fake::start(2, 1).await;
    fake.fill(0, numbers(0..20));
    fake.world.lock().consume_faults = [None, Some(ConsumeFault::StopSending)].into();
    let consumer = fake.client().await.consumer(TOPIC);
    // The driver checks the leader after a quarter of this timeout.
    let mut events = subscribe(consumer.heartbeat_timeout(Duration::from_secs(10))).await;
    let mut taken = take(&mut events, 6).await;
    fake.lead(0, 1);
    taken.extend(take(&mut events, 14).await);
    check(&taken, 0..20);
    // The old stream is still open, so the heartbeat timeout did not cause the switch.
    assert_eq!(fake.world.lock().open_subscriptions, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn leaderless_partition_is_reported_and_resumes_with_a_new_leader() {
    let fake = Fake::start(2, 1).await;
    fake.fill(0, numbers(0..5));
    let consumer = fake.client().await.consumer(TOPIC).stall_timeout(Duration::from_millis(100));
    let mut events = subscribe(consumer).await;
    check(&take(&mut events, 5).await, 0..5);
    fake.kill(0);
    let stalled = soon(events.next()).await.unwrap().unwrap_err();
    assert!(matches!(stalled, ConsumeError::Stalled { partition: 0, .. }), "{stalled}");
    assert!(stalled.is_retriable());
    fake.fill(0, numbers(5..8));
    fake.lead(0, 1);
    let mut taken = Vec::new();
    while taken.len() < 3 {
        match soon(events.next()).await.unwrap() {
            Ok(event) => taken.push(event),
            Err(error) => assert!(error.is_retriable(), "{error}"),
        }
    }
    check(&taken, 5..8);
}

#[tokio::test(flavor = "multi_thread")]
async fn out_of_range_offset_ends_the_partition_until_a_seek() {
    let fake = Fake::start(1, 2).await;
    fake.fill(0, numbers(0..9));
    fake.fill(1, numbers(0..9));
    fake.world.lock().logs[0].start = 6;
    let client = fake.client().await;
    let consumer = client.consumer(TOPIC).start_at(0, Start::Offset(2));
    let mut events = subscribe(consumer.start(Start::Offset(9))).await;
    let error = soon(events.next()).await.unwrap().unwrap_err();
    assert_eq!(error.reason(), "OFFSET_OUT_OF_RANGE");
    assert!(!error.is_retriable());
    assert_eq!(events.ended(), [0]);
    events.seek(0, Start::Earliest).unwrap();
    check(&take(&mut events, 3).await, 6..9);
    assert!(events.ended().is_empty());
    assert!(events.seek(5, Start::Earliest).is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_ends_when_all_its_partitions_have_ended() {
    let fake = Fake::start(1, 1).await;
    fake.fill(0, numbers(0..3));
    let mut events = subscribe(fake.client().await.consumer(TOPIC)).await;
    take(&mut events, 3).await;
    fake.world.lock().topic_id = "topic-2".into();
    fake.kill(0);
    fake.revive(0).await;
    let error = soon(events.next()).await.unwrap().unwrap_err();
    assert_eq!(error.reason(), "TOPIC_ID_MISMATCH");
    assert!(soon(events.next()).await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn seek_discards_buffered_events_and_resumes_at_the_new_offset() {
    let fake = Fake::start(1, 2).await;
    fake.fill(0, numbers(0..300));
    fake.fill(1, numbers(0..300));
    let client = fake.client().await;
    let mut events = subscribe(client.consumer(TOPIC).partitions([0])).await;
    take(&mut events, 4).await;
    for target in [200, 100, 299] {
        events.seek(0, Start::Offset(target)).unwrap();
        assert_eq!(events.position(0), Some(target));
        check(&take(&mut events, 1).await, target..target + 1);
    }
    events.seek(0, Start::Latest).unwrap();
    events.seek(0, Start::Earliest).unwrap();
    check(&take(&mut events, 300).await, 0..300);
}

#[tokio::test(flavor = "multi_thread")]
async fn buffered_bytes_stay_within_the_credit() {
    let fake = Fake::start(2, 2).await;
    let value = |n: u32| format!("{n:0>500}");
    for partition in 0..2 {
        fake.fill(partition, (0..2000).map(value));
    }
    let bound = 50_000;
    let consumer = fake.client().await.consumer(TOPIC).credit_bytes(bound);
    let mut events = subscribe(consumer).await;
    // The test consumes nothing, so the nodes exhaust their credit and stop sending.
    let message_bytes = 2 * 3 * 600;
    let mut sent_bytes = 0;
    until("the nodes stopping at the credit limit", || {
        let before = std::mem::replace(&mut sent_bytes, fake.world.lock().sent_bytes);
        std::future::ready(sent_bytes >= bound && sent_bytes == before)
    })
    .await;
    assert!(sent_bytes <= bound + 2 * message_bytes, "{sent_bytes} bytes were sent");
    let mut batches = 0;
    let mut taken = 0;
    while taken < 4000 {
        let batch = soon(events.next_batch()).await.unwrap().unwrap();
        assert_eq!(batch.len(), batch.events().len());
        assert!(batch.encoded_bytes() > 0 && !batch.is_empty());
        taken += batch.len();
        batches += 1;
    }
    assert!(batches > 10, "{batches}");
    assert_eq!(events.positions().into_values().collect::<Vec<_>>(), [2000, 2000]);
}

#[tokio::test(flavor = "multi_thread")]
async fn next_and_next_batch_can_be_mixed() {
    let fake = Fake::start(1, 1).await;
    fake.fill(0, numbers(0..30));
    let consumer = fake.client().await.consumer(TOPIC).start(Start::Offset(1));
    let mut events = subscribe(consumer).await;
    let mut taken = take(&mut events, 1).await;
    while taken.len() < 29 {
        taken.extend(soon(events.next_batch()).await.unwrap().unwrap().into_events());
        if taken.len() < 29 {
            taken.extend(take(&mut events, 1).await);
        }
    }
    check(&taken, 1..30);
}

#[tokio::test(flavor = "multi_thread")]
async fn added_partition_is_read_from_its_start() {
    let fake = Fake::start(1, 1).await;
    fake.fill(0, numbers(0..3));
    let servers = fake.servers();
    let client = highwater_client::Client::builder()
        .servers(servers)
        .metadata_age_max(Duration::from_millis(50))
        .connect()
        .await
        .unwrap();
    let mut events = subscribe(client.consumer(TOPIC).start(Start::Latest)).await;
    let added = crate::fake::Log::default();
    fake.world.lock().logs.push(added);
    fake.fill(1, numbers(0..4));
    let taken = take(&mut events, 4).await;
    assert!(taken.iter().all(|event| event.partition == 1));
    check(&taken, 0..4);
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_the_events_ends_the_subscription() {
    let fake = Fake::start(1, 1).await;
    let events = subscribe(fake.client().await.consumer(TOPIC).start(Start::Latest)).await;
    assert_eq!(fake.world.lock().open_subscriptions, 1);
    drop(events);
    until("the stream is closed", async || fake.world.lock().open_subscriptions == 0).await;
}

/// Injects random faults, leader changes and node failures (no seeks), and checks that nothing is
/// skipped or repeated.
async fn soak(seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    let fake = Fake::start(3, 2).await;
    let kinds = [
        ConsumeFault::Break,
        ConsumeFault::StopSending,
        ConsumeFault::SkipBatch,
        ConsumeFault::RedirectWithoutTarget,
        ConsumeFault::RevokeRetriably,
    ];
    let rate = random.random_range(0.01..0.15);
    let faults = (0..200)
        .map(|_| random.random_bool(rate).then(|| kinds[random.random_range(0..kinds.len())]));
    let faults = faults.collect();
    fake.world.lock().consume_faults = faults;
    let consumer =
        fake.client().await.consumer(TOPIC).heartbeat_timeout(Duration::from_millis(400));
    let mut events = subscribe(consumer.credit_bytes(random.random_range(100..10_000))).await;
    let mut filled = [0u32; 2];
    let mut taken: [Vec<Event>; 2] = Default::default();
    for _ in 0..60 {
        let partition = random.random_range(0..2);
        let more = random.random_range(1..20);
        let from = filled[partition];
        fake.fill(partition, numbers(from..from + more));
        filled[partition] += more;
        if random.random_bool(0.1) {
            fake.lead(partition, random.random_range(0..3));
        }
        if random.random_bool(0.05) {
            let node = random.random_range(0..3);
            fake.kill(node);
            fake.revive(node).await;
        }
        for event in take(&mut events, random.random_range(0..more as usize)).await {
            taken[event.partition as usize].push(event);
        }
    }
    while taken[0].len() + taken[1].len() < (filled[0] + filled[1]) as usize {
        for event in take(&mut events, 1).await {
            taken[event.partition as usize].push(event);
        }
    }
    for (taken, filled) in taken.iter().zip(filled) {
        check(taken, 0..i64::from(filled));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_faults_cause_no_gaps_or_duplicates() {
    for seed in 0..8 {
        println!("seed {seed}");
        soon(soak(seed)).await;
    }
}
