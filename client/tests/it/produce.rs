//! Tests that acknowledged events are in the log exactly once, in order, at their acknowledged
//! offsets.

use std::collections::HashMap;
use std::time::Duration;

use futures::future::join_all;
use highwater_client::{Ack, Acks, Client, Compression, Record, SendError, Ticket};
use highwater_testing::until;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::fake::{Fake, ProduceFault, TOPIC, soon};

/// The values sent to one partition, in order, with their outcomes.
type History = Vec<(String, Result<Ack, SendError>)>;

/// Checks the log: acknowledged values appear once, in order and at their offsets, and others at
/// most once.
fn check(values: &[String], history: &History) {
    let mut offsets: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, value) in values.iter().enumerate() {
        offsets.entry(value).or_default().push(at);
    }
    let mut last = None;
    for (value, outcome) in history {
        let found = offsets.remove(value.as_str()).unwrap_or_default();
        match outcome {
            Ok(ack) => {
                let offset = usize::try_from(ack.offset).unwrap();
                assert_eq!(found, [offset], "{value} was acknowledged at {offset}");
                assert!(last < Some(offset), "{value} at {offset} comes before {last:?}");
                last = Some(offset);
            }
            Err(error) => {
                assert!(found.len() <= 1, "{value} is there {} times", found.len());
                let is_stored = !found.is_empty();
                assert!(error.may_have_been_written() || !is_stored, "{value}: {error}");
            }
        }
    }
    assert!(offsets.is_empty(), "values that were never sent: {offsets:?}");
}

async fn outcomes(sent: Vec<(String, Ticket)>) -> History {
    let (values, tickets): (Vec<_>, Vec<_>) = sent.into_iter().unzip();
    values.into_iter().zip(soon(join_all(tickets)).await).collect()
}

/// Sends numbered values to partition 0, sized so that each fills a batch. At most five batches are
/// in flight.
async fn send_numbered(
    producer: &highwater_client::Producer,
    numbers: std::ops::Range<u32>,
) -> Vec<(String, Ticket)> {
    let mut sent = Vec::new();
    for number in numbers {
        // About the size of a batch, so that no two share one.
        let value = format!("{number}-{}", "x".repeat(900));
        let ticket = producer.send_to_partition(0, value.as_str()).await.unwrap();
        sent.push((value, ticket));
    }
    sent
}

fn producer_of_small_batches(client: &Client) -> highwater_client::ProducerBuilder {
    client.producer(TOPIC).batch_bytes_max(1024).request_timeout(Duration::from_secs(5))
}

#[tokio::test(flavor = "multi_thread")]
async fn events_with_the_same_key_stay_in_one_partition_and_in_order() {
    let fake = Fake::start(2, 3).await;
    let client = fake.client().await;
    for compression in Compression::ALL {
        let producer = client.producer(TOPIC).compression(compression).acks(Acks::Quorum).build();
        let mut sent = Vec::new();
        for n in 0..500 {
            let record = Record::new(format!("{compression} {n}")).with_key(format!("k{}", n % 7));
            sent.push((n % 7, producer.send(record.with_header("h", "v")).await.unwrap()));
        }
        producer.flush().await.unwrap();
        let mut by_key: HashMap<u32, (u32, i64)> = HashMap::new();
        for (key, ticket) in sent {
            let ack = ticket.await.unwrap();
            assert_eq!(ack.reached, Acks::Quorum);
            let (partition, offset) = *by_key.entry(key).or_insert((ack.partition, -1));
            assert_eq!(partition, ack.partition, "a key must stay in one partition");
            assert!(ack.offset > offset, "a key's events must stay in order");
            by_key.insert(key, (partition, ack.offset));
        }
    }
    let total: usize = fake.world.lock().logs.iter().map(|log| log.values().len()).sum();
    assert_eq!(total, 5 * 500);
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_faults_keep_events_once_and_in_order() {
    let faults = [
        ProduceFault::BreakAfterWrite,
        ProduceFault::BreakBeforeWrite,
        ProduceFault::WriteThenUnknown,
        ProduceFault::UnknownWithoutWrite,
        ProduceFault::Overloaded,
        ProduceFault::DelayResponse,
    ];
    for fault in faults {
        let fake = Fake::start(1, 1).await;
        fake.world.lock().produce_faults = [None, None, Some(fault), None, Some(fault)].into();
        let producer = producer_of_small_batches(&fake.client().await).build();
        let history = outcomes(send_numbered(&producer, 0..20).await).await;
        assert!(history.iter().all(|(_, outcome)| outcome.is_ok()), "{fault:?}: {history:?}");
        check(&fake.world.lock().logs[0].values(), &history);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_without_a_response_is_retried_and_deduplicated() {
    let fake = Fake::start(1, 1).await;
    fake.world.lock().produce_faults = [None, Some(ProduceFault::DropResponse)].into();
    let client = fake.client().await;
    let producer = producer_of_small_batches(&client).request_timeout(Duration::from_millis(50));
    let history = outcomes(send_numbered(&producer.build(), 0..8).await).await;
    check(&fake.world.lock().logs[0].values(), &history);
    assert!(history[1].1.as_ref().unwrap().duplicate);
    assert!(!history[0].1.as_ref().unwrap().duplicate);
}

#[tokio::test(flavor = "multi_thread")]
async fn permanently_rejected_batch_fails_alone_and_order_is_kept() {
    let fake = Fake::start(1, 1).await;
    fake.world.lock().produce_faults = [None, None, Some(ProduceFault::Invalid)].into();
    let producer = producer_of_small_batches(&fake.client().await).build();
    let history = outcomes(send_numbered(&producer, 0..20).await).await;
    let failed: Vec<_> = history.iter().filter_map(|(_, outcome)| outcome.as_ref().err()).collect();
    assert_eq!(failed.len(), 1, "{failed:?}");
    assert_eq!(failed[0].reason(), "INVALID_BATCH");
    assert!(!failed[0].may_have_been_written() && !failed[0].is_retriable());
    check(&fake.world.lock().logs[0].values(), &history);
    assert_eq!(producer.flush().await.unwrap_err().reason(), "INVALID_BATCH");
    producer.flush().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_follows_leader_changes_with_and_without_hints() {
    for hints in [true, false] {
        let fake = Fake::start(3, 1).await;
        fake.world.lock().hints = hints;
        let producer = producer_of_small_batches(&fake.client().await).build();
        let mut sent = Vec::new();
        for round in 0..6 {
            sent.extend(send_numbered(&producer, round * 10..round * 10 + 10).await);
            fake.lead(0, (round as usize + 1) % 3);
        }
        let history = outcomes(sent).await;
        assert!(history.iter().all(|(_, outcome)| outcome.is_ok()), "{hints}: {history:?}");
        check(&fake.world.lock().logs[0].values(), &history);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_follows_leader_failure_and_restart() {
    let fake = Fake::start(2, 1).await;
    let producer = producer_of_small_batches(&fake.client().await).build();
    let mut sent = send_numbered(&producer, 0..10).await;
    fake.kill(0);
    sent.extend(send_numbered(&producer, 10..20).await);
    fake.lead(0, 1);
    sent.extend(send_numbered(&producer, 20..30).await);
    producer.flush().await.unwrap();
    fake.revive(0).await;
    fake.kill(1);
    sent.extend(send_numbered(&producer, 30..40).await);
    fake.lead(0, 0);
    let history = outcomes(sent).await;
    assert!(history.iter().all(|(_, outcome)| outcome.is_ok()), "{history:?}");
    check(&fake.world.lock().logs[0].values(), &history);
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_leaves_an_unresponsive_leader_once_another_is_elected() {
    let fake = Fake::start(2, 1).await;
    let client = fake.client().await;
    let hour = Duration::from_secs(3600);
    let producer = producer_of_small_batches(&client).request_timeout(hour).delivery_timeout(hour);
    let producer = producer.build();
    let mut sent = send_numbered(&producer, 0..5).await;
    producer.flush().await.unwrap();
    fake.world.lock().stalled_node = Some(0);
    sent.extend(send_numbered(&producer, 5..15).await);
    fake.lead(0, 1);
    let history = outcomes(sent).await;
    assert!(history.iter().all(|(_, outcome)| outcome.is_ok()), "{history:?}");
    // The old leader finally reads the batches sent to it, and rejects them.
    fake.world.lock().stalled_node = None;
    let arrived = fake.world.lock().arrivals.len();
    until("old batches arrive", async || fake.world.lock().arrivals.len() > arrived).await;
    check(&fake.world.lock().logs[0].values(), &history);
}

#[tokio::test(flavor = "multi_thread")]
async fn send_blocks_at_unacked_bytes_max_and_resumes_when_there_is_room() {
    let fake = Fake::start(1, 1).await;
    let client = fake.client().await;
    let producer = producer_of_small_batches(&client).unacked_bytes_max(10_000).build();
    let mut sent = send_numbered(&producer, 0..1).await;
    producer.flush().await.unwrap();
    fake.world.lock().stalled_node = Some(0);
    sent.extend(send_numbered(&producer, 1..11).await);
    let value = "one too many".repeat(80);
    let mut blocked = Box::pin(producer.send(value.clone()));
    assert!(futures::poll!(&mut blocked).is_pending());
    assert!(producer.unacked_bytes() <= 10_000);
    assert!(matches!(producer.try_send(value.clone()), Err(SendError::Full)));
    fake.world.lock().stalled_node = None;
    sent.push((value, soon(blocked).await.unwrap()));
    let history = outcomes(sent).await;
    check(&fake.world.lock().logs[0].values(), &history);
    assert_eq!(producer.unacked_bytes(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn single_event_may_exceed_unacked_bytes_max() {
    let fake = Fake::start(1, 1).await;
    let producer = fake.client().await.producer(TOPIC).unacked_bytes_max(100).build();
    let ack = producer.send("x".repeat(50_000)).await.unwrap();
    let ack = soon(ack).await.unwrap();
    assert_eq!(ack.offset, 0);
    assert_eq!(producer.unacked_bytes(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn timed_out_events_report_their_outcome_and_later_ones_succeed() {
    let fake = Fake::start(1, 1).await;
    let client = fake.client().await;
    let timeout = Duration::from_millis(300);
    let producer = producer_of_small_batches(&client).delivery_timeout(timeout).build();
    let mut sent = send_numbered(&producer, 0..3).await;
    producer.flush().await.unwrap();
    fake.world.lock().stalled_node = Some(0);
    sent.extend(send_numbered(&producer, 3..13).await);
    let mut history = outcomes(sent).await;
    let unknown = |outcome: &Result<Ack, SendError>| {
        outcome.as_ref().err().map(SendError::may_have_been_written)
    };
    let maybe_written: Vec<_> = history.iter().map(|(_, outcome)| unknown(outcome)).collect();
    assert_eq!(maybe_written[..3], [None; 3]);
    // Five batches were in flight. The rest were never sent, unless they took a freed slot just
    // before their own timeout. The final log check verifies each reported outcome.
    assert_eq!(maybe_written[3..8], [Some(true); 5]);
    assert!(maybe_written[8..].iter().all(Option::is_some), "{maybe_written:?}");
    assert_eq!(history[3].1.as_ref().unwrap_err().reason(), "OUTCOME_UNKNOWN");
    fake.world.lock().stalled_node = None;
    until("what was in flight arrives late", async || fake.world.lock().arrivals.len() >= 8).await;
    history.extend(outcomes(send_numbered(&producer, 13..20).await).await);
    assert!(history[13..].iter().all(|(_, outcome)| outcome.is_ok()), "{history:?}");
    check(&fake.world.lock().logs[0].values(), &history);
}

#[tokio::test(flavor = "multi_thread")]
async fn evicted_producer_continues_if_all_outcomes_are_known() {
    let fake = Fake::start(1, 1).await;
    let producer = producer_of_small_batches(&fake.client().await).build();
    let mut sent = send_numbered(&producer, 0..10).await;
    producer.flush().await.unwrap();
    fake.world.lock().logs[0].forget_producers();
    sent.extend(send_numbered(&producer, 10..30).await);
    let history = outcomes(sent).await;
    assert!(history.iter().all(|(_, outcome)| outcome.is_ok()), "{history:?}");
    check(&fake.world.lock().logs[0].values(), &history);
}

#[tokio::test(flavor = "multi_thread")]
async fn evicted_producer_fails_batches_with_unknown_outcome_rather_than_duplicating() {
    let fake = Fake::start(1, 1).await;
    let producer = producer_of_small_batches(&fake.client().await).build();
    let mut sent = send_numbered(&producer, 0..5).await;
    producer.flush().await.unwrap();
    {
        let mut world = fake.world.lock();
        world.produce_faults =
            [Some(ProduceFault::DropResponse), Some(ProduceFault::DropResponse)].into();
    }
    // The third batch is not full, so it stays in the client while the other two are in flight.
    sent.extend(send_numbered(&producer, 5..8).await);
    until("two more events being written", async || fake.world.lock().logs[0].next == 7).await;
    fake.world.lock().logs[0].forget_producers();
    // Break the stream, so that the outcome of the in-flight batches is unknown.
    fake.kill(0);
    fake.revive(0).await;
    let mut history = outcomes(sent).await;
    for at in [5, 6] {
        let error = history[at].1.as_ref().unwrap_err();
        assert!(matches!(error, SendError::SequenceBroken { .. }), "{error}");
    }
    history.extend(outcomes(send_numbered(&producer, 8..12).await).await);
    check(&fake.world.lock().logs[0].values(), &history);
    assert!(history[8..].iter().all(|(_, outcome)| outcome.is_ok()), "{history:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_idempotence_an_unknown_outcome_is_an_error_and_order_is_kept() {
    let fake = Fake::start(1, 1).await;
    fake.world.lock().produce_faults =
        [None, Some(ProduceFault::WriteThenUnknown), None, Some(ProduceFault::Overloaded)].into();
    let producer = producer_of_small_batches(&fake.client().await).idempotent(false).build();
    let history = outcomes(send_numbered(&producer, 0..20).await).await;
    let failed: Vec<_> = history.iter().filter_map(|(_, outcome)| outcome.as_ref().err()).collect();
    assert_eq!(failed.len(), 1, "{failed:?}");
    assert!(failed[0].may_have_been_written());
    check(&fake.world.lock().logs[0].values(), &history);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn idle_producer_closes_its_stream_and_reopens_it_on_demand() {
    let fake = Fake::start(1, 1).await;
    let producer = fake.client().await.producer(TOPIC).build();
    for value in ["a", "b"] {
        soon(producer.send(value).await.unwrap()).await.unwrap();
        assert_eq!(fake.world.lock().open_produce_streams, 1);
        until("no stream", async || fake.world.lock().open_produce_streams == 0).await;
    }
    assert_eq!(fake.world.lock().logs[0].values(), ["a", "b"]);
    assert_eq!(fake.world.lock().next_producer_id, 101, "the producer keeps its id");
}

#[tokio::test(flavor = "multi_thread")]
async fn recreated_topic_fails_with_topic_id_mismatch() {
    let fake = Fake::start(1, 1).await;
    let producer = fake.client().await.producer(TOPIC).build();
    soon(producer.send("a").await.unwrap()).await.unwrap();
    fake.world.lock().topic_id = "topic-2".into();
    let error = soon(producer.send("b").await.unwrap()).await.unwrap_err();
    assert_eq!(error.reason(), "TOPIC_ID_MISMATCH");
    assert!(!error.may_have_been_written() && !error.is_retriable());
    assert_eq!(fake.world.lock().logs[0].values(), ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_to_a_deleted_topic_fail() {
    let fake = Fake::start(1, 1).await;
    let producer = fake.client().await.producer(TOPIC).build();
    soon(producer.send("a").await.unwrap()).await.unwrap();
    fake.kill(0);
    fake.world.lock().exists = false;
    let ticket = producer.send("b").await.unwrap();
    fake.revive(0).await;
    // Batches get only retriable errors, so the client must learn of the deletion from the
    // metadata.
    fake.world.lock().produce_faults = vec![Some(ProduceFault::Overloaded); 1000].into();
    let error = soon(ticket).await.unwrap_err();
    assert_eq!(error.reason(), "UNKNOWN_TOPIC");
    let error = producer.send("c").await.unwrap_err();
    assert_eq!(error.reason(), "UNKNOWN_TOPIC");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_sends_fail_immediately() {
    let fake = Fake::start(1, 1).await;
    let client = fake.client().await;
    let unknown = soon(client.producer("nowhere").build().send("a")).await.unwrap_err();
    assert_eq!(unknown.reason(), "UNKNOWN_TOPIC");
    assert!(!unknown.may_have_been_written());
    let producer = client.producer(TOPIC).build();
    assert!(matches!(producer.try_send("too early"), Err(SendError::Full)));
    let far = producer.send_to_partition(9, "a").await.unwrap_err();
    assert_eq!(far.reason(), "UNKNOWN_PARTITION");
    let large = producer.send(vec![0u8; (1 << 20) + 1]).await.unwrap_err();
    assert_eq!(large.reason(), "TOO_LARGE");
    assert_eq!(producer.unacked_bytes(), 0);
    producer.close().await.unwrap();
    assert!(matches!(producer.send("late").await, Err(SendError::Closed)));
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_linger_together_share_a_batch() {
    let fake = Fake::start(1, 1).await;
    let producer =
        fake.client().await.producer(TOPIC).linger(Duration::from_secs(3600)).partition(0).build();
    let mut sent = Vec::new();
    for n in 0..100 {
        sent.push((n.to_string(), producer.send(n.to_string()).await.unwrap()));
    }
    // `flush` sends lingering events without waiting for the hour to pass.
    producer.flush().await.unwrap();
    let history = outcomes(sent).await;
    check(&fake.world.lock().logs[0].values(), &history);
    assert_eq!(fake.world.lock().logs[0].batches.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_without_keys_are_spread_over_partitions() {
    let fake = Fake::start(1, 4).await;
    let producer = fake.client().await.producer(TOPIC).build();
    for n in 0..40 {
        soon(producer.send(n.to_string()).await.unwrap()).await.unwrap();
    }
    let counts: Vec<_> = fake.world.lock().logs.iter().map(|log| log.next).collect();
    assert_eq!(counts.iter().sum::<i64>(), 40);
    assert!(counts.iter().all(|count| *count >= 5), "{counts:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn keyless_events_share_batches_while_others_are_in_flight() {
    let fake = Fake::start(1, 64).await;
    let producer = fake.client().await.producer(TOPIC).build();
    soon(producer.send("first").await.unwrap()).await.unwrap();
    fake.world.lock().stalled_node = Some(0);
    let mut sent = Vec::new();
    for n in 0..40 {
        sent.push(producer.send(n.to_string()).await.unwrap());
    }
    fake.world.lock().stalled_node = None;
    for ticket in sent {
        soon(ticket).await.unwrap();
    }
    let batches = fake.world.lock().arrivals.len();
    assert!(batches < 20, "{batches} batches");
}

#[tokio::test(flavor = "multi_thread")]
async fn keyless_events_avoid_an_unresponsive_partition() {
    let fake = Fake::start(3, 3).await;
    // The first batch never gets a response, so one is always in flight.
    fake.world.lock().produce_faults.push_back(Some(ProduceFault::DropResponse));
    let producer = fake.client().await.producer(TOPIC).build();
    let mut sent = vec![producer.send("swallowed").await.unwrap()];
    until("the first batch arriving", async || !fake.world.lock().arrivals.is_empty()).await;
    let next = (fake.world.lock().arrivals[0].0 + 1) % 3;
    fake.world.lock().stalled_node = Some(next as usize);
    soon(async {
        while sent.iter().all(|ticket| ticket.try_result().is_none()) {
            sent.push(producer.send("event").await.unwrap());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    let has_arrived = fake.world.lock().arrivals.iter().any(|(to, _)| *to == (next + 1) % 3);
    assert!(has_arrived, "the healthy partition must receive events");
    fake.world.lock().stalled_node = None;
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_producer_still_sends_accepted_events() {
    let fake = Fake::start(1, 1).await;
    let producer = fake.client().await.producer(TOPIC).linger(Duration::from_secs(3600)).build();
    let ticket = producer.send("last words").await.unwrap();
    drop(producer);
    assert_eq!(soon(ticket).await.unwrap().offset, 0);
}

/// Injects random faults, leader changes and node failures, then checks the log.
async fn soak(seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    let fake = Fake::start(3, 2).await;
    fake.world.lock().hints = random.random_bool(0.5);
    let kinds = [
        ProduceFault::BreakAfterWrite,
        ProduceFault::BreakBeforeWrite,
        ProduceFault::WriteThenUnknown,
        ProduceFault::UnknownWithoutWrite,
        ProduceFault::Overloaded,
        ProduceFault::Invalid,
        ProduceFault::DelayResponse,
    ];
    let rate = random.random_range(0.02..0.3);
    let faults = (0..400)
        .map(|_| random.random_bool(rate).then(|| kinds[random.random_range(0..kinds.len())]));
    let faults = faults.collect();
    fake.world.lock().produce_faults = faults;
    let client = fake.client().await;
    let batch_bytes_max = random.random_range(1024..4096);
    let producer = client.producer(TOPIC).batch_bytes_max(batch_bytes_max);
    let producer = producer.unacked_bytes_max(30_000).delivery_timeout(Duration::from_secs(20));
    let producer = producer.build();
    let mut sent = [Vec::new(), Vec::new()];
    for n in 0..600 {
        let partition = random.random_range(0..2u32);
        let value = format!("{n}-{}", "y".repeat(random.random_range(0..600)));
        let ticket = soon(producer.send_to_partition(partition, value.as_str())).await.unwrap();
        sent[partition as usize].push((value, ticket));
        if random.random_bool(0.01) {
            fake.lead(partition as usize, random.random_range(0..3));
        }
        if random.random_bool(0.005) {
            let node = random.random_range(0..3);
            fake.kill(node);
            fake.revive(node).await;
        }
    }
    for (partition, sent) in sent.into_iter().enumerate() {
        let history = outcomes(sent).await;
        let acknowledged = history.iter().filter(|(_, outcome)| outcome.is_ok()).count();
        assert!(acknowledged > 0, "seed {seed}");
        check(&fake.world.lock().logs[partition].values(), &history);
    }
    assert_eq!(producer.unacked_bytes(), 0, "seed {seed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn random_faults_keep_events_once_and_in_order() {
    for seed in 0..8 {
        println!("seed {seed}");
        soon(soak(seed)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_producer_sends_to_a_partition_that_was_just_added() {
    let broker = highwater_testing::Broker::start().await;
    broker.create_topic("orders", 1).await;
    let client = broker.client().await;
    let (producer, transactional) =
        (client.producer("orders").build(), client.transaction("t").build());
    let added = async |partition| {
        client.admin().add_partitions("orders", partition + 1).await.unwrap();
        Record::new("event").with_partition(partition)
    };
    // In the second round, each kind of writer already has metadata.
    for first in [1, 5] {
        producer.send(added(first).await).await.unwrap().await.unwrap();
        producer.send_together([added(first + 1).await]).await.unwrap();
        let transaction = transactional.begin().await.unwrap();
        transaction.send("orders", added(first + 2).await).await.unwrap();
        transaction.commit().await.unwrap();
        let record = added(first + 3).await;
        until("the lookup", async || producer.try_send(record.clone()).is_ok()).await;
        producer.flush().await.unwrap();
    }
    until("an event in each added partition", async || {
        broker.records("orders").await.iter().map(|event| event.partition).eq(1..=8)
    })
    .await;
}
