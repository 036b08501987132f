//! Conditional publishing with the Rust client on one broker, and how Kafka consumers see it.

use futures::StreamExt;
use futures::future::join_all;
use highwater_client::{Ack, Acks, Client, NewTopic, Producer, Record, SendError, reason};
use highwater_proto::partitioner::partition_for_key;
use highwater_testing::Broker;
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::{ApiKey, FetchRequest, RequestKind, ResponseKind, TopicName};
use kafka_protocol::records::RecordBatchDecoder;

use crate::harness::*;
use crate::kafka::fetching::at;
use crate::kafka::{KafkaConnection, text};

const TOPIC: &str = "accounts";

/// Starts a broker with a topic, and returns it with two independent producers.
async fn setup(partitions: u32) -> (Broker, Producer, Producer) {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, partitions).await;
    let client = broker.client().await;
    (broker, client.producer(TOPIC).build(), client.producer(TOPIC).build())
}

async fn stored(broker: &Broker) -> Vec<String> {
    broker.records(TOPIC).await.iter().map(|it| it.value_str().unwrap().to_owned()).collect()
}

/// Returns the reason of an error that must be final and have written nothing.
fn rejection<T: std::fmt::Debug>(outcome: Result<T, SendError>) -> String {
    let error = outcome.unwrap_err();
    assert!(!error.is_retriable() && !error.may_have_been_written(), "{error}");
    error.reason().to_owned()
}

fn offsets(acks: &[Ack]) -> Vec<i64> {
    acks.iter().map(|ack| ack.offset).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_is_written_only_at_its_expected_offset() {
    let (broker, _, other) = setup(1).await;
    let weak = broker.client().await.producer(TOPIC).acks(Acks::Leader).idempotent(false).build();
    drop(weak.send("queued first").await.unwrap());
    let events = [Record::new("a"), Record::new("b")];
    let acks = weak.expected_offset(1).send_together(&events).await.unwrap();
    assert_eq!((offsets(&acks), acks[0].reached), (vec![1, 2], Acks::QuorumFsync));
    for expected in [0, 2, 4, i64::MAX] {
        let outcome = other.expected_offset(expected).send("stale").await;
        assert!(
            matches!(outcome, Err(SendError::WrongOffset { next_offset: 3, .. })),
            "{outcome:?}"
        );
        assert_eq!(rejection(outcome), reason::WRONG_OFFSET);
    }
    assert_eq!(other.expected_offset(3).send("c").await.unwrap().offset, 3);
    other.close().await.expect("the conflicts were already reported");
    assert!(matches!(other.send_together(["late"]).await, Err(SendError::Closed)));
    assert_eq!(stored(&broker).await, ["queued first", "a", "b", "c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_batches_fail_with_their_predecessor() {
    let (broker, producer, other) = setup(1).await;
    // More batches than can be in flight.
    let pipeline = |first: i64, is_keyed: bool| {
        join_all((0..12).map(|number| {
            let mut batch = producer.expected_offset(first + 2 * number);
            if is_keyed && number % 3 == 1 {
                batch = batch.idempotency_key(number.to_string());
            }
            batch.send_together(["x", "y"])
        }))
    };
    // The second batch of the pipeline would find the offset that it expects.
    other.send_together(["other", "other"]).await.unwrap();
    for is_keyed in [false, true] {
        for outcome in pipeline(0, is_keyed).await {
            assert!(
                matches!(outcome, Err(SendError::WrongOffset { next_offset: 2, .. })),
                "{outcome:?}"
            );
        }
    }
    let acks: Vec<_> = pipeline(2, true).await.into_iter().flat_map(Result::unwrap).collect();
    assert_eq!(offsets(&acks), (2..26).collect::<Vec<_>>());
    // A batch with its own expectation is independent of a failed one before it.
    let both = [5, 26].map(|offset| producer.expected_offset(offset).send("z"));
    let outcomes: Vec<_> = join_all(both).await.iter().map(Result::is_ok).collect();
    assert_eq!(outcomes, [false, true]);
    assert_eq!(stored(&broker).await.len(), 27);
}

#[tokio::test(flavor = "multi_thread")]
async fn newest_claim_of_a_fence_wins_in_each_partition() {
    let (broker, old, new) = setup(2).await;
    let to = |partition, value: &'static str| Record::new(value).with_partition(partition);
    for partition in 0..2 {
        old.fence("writer").send(to(partition, "old")).await.unwrap();
    }
    let claim = new.claim_fence("writer", 0).await.unwrap();
    assert_eq!(claim.next_offset, 1);
    for producer in [old.clone(), old.clone()] {
        let outcome = producer.fence("writer").send(to(0, "zombie")).await;
        assert!(
            matches!(outcome, Err(SendError::WriterFenced { newest, .. }) if newest == claim.epoch)
        );
    }
    new.fence("writer").expected_offset(1).send(to(0, "new")).await.unwrap();
    old.fence("writer").send(to(1, "other partition")).await.unwrap();
    old.fence("another").send(to(0, "other fence")).await.unwrap();
    assert!(old.claim_fence("writer", 0).await.unwrap().epoch > claim.epoch);
    old.fence("writer").send(to(0, "back")).await.unwrap();
    assert_eq!(rejection(new.fence("writer").send(to(0, "zombie")).await), reason::WRITER_FENCED);
    assert_eq!(
        stored(&broker).await,
        ["old", "new", "other fence", "back", "old", "other partition"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn holder_of_an_evicted_fence_is_told_and_claims_again() {
    let (broker, holder, _) = setup(1).await;
    holder.fence("writer").send("first").await.unwrap();
    let client = broker.client().await;
    let claim_many = async |task: u32| {
        let producer = client.producer(TOPIC).build();
        for number in 0..20 {
            producer.claim_fence(&format!("{task}-{number}"), 0).await.unwrap();
        }
    };
    join_all((0..50).map(claim_many)).await;
    assert_eq!(rejection(holder.fence("writer").send("lost").await), reason::UNKNOWN_FENCE);
    assert_eq!(holder.fence("writer").send("second").await.unwrap().offset, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_key_deduplicates_across_producers() {
    let (broker, first, second) = setup(7).await;
    let original = first.idempotency_key("payment-1").send_together(["a", "b"]).await.unwrap();
    assert_eq!(
        (original[0].partition, original[0].duplicate),
        (partition_for_key(b"payment-1", 7), false)
    );
    let repeated =
        second.idempotency_key("payment-1").expected_offset(0).send_together(["a", "b"]).await;
    let expected: Vec<_> = original.iter().map(|ack| Ack { duplicate: true, ..*ack }).collect();
    assert_eq!(repeated.unwrap(), expected);
    let changed = second.idempotency_key("payment-1").send_together(["a", "c"]).await;
    assert_eq!(rejection(changed), reason::ID_REUSED);
    let rebuilt = second.idempotency_key("payment-1").first_wins().send_together(["a", "c"]).await;
    assert_eq!(rebuilt.unwrap(), expected);
    assert_eq!(rejection(second.idempotency_key("payment-1").send("a").await), reason::ID_REUSED);
    assert_eq!(stored(&broker).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn recent_key_outlasts_the_table_of_keys_and_a_restart() {
    let (broker, producer, _) = setup(1).await;
    let send =
        async |key: usize| producer.idempotency_key(key.to_string()).send("a").await.unwrap();
    let first = send(0).await;
    futures::stream::iter(1..51_000)
        .for_each_concurrent(1_000, async |key| _ = send(key).await)
        .await;
    // A busy machine may take longer than the two minutes for which a key is remembered.
    let check = |ack: Ack| {
        let has_expired = ack.append_time_ms - first.append_time_ms >= 120_000;
        assert!(ack == Ack { duplicate: true, ..first } || has_expired, "{ack:?} after {first:?}");
    };
    check(send(0).await);
    broker.restart().await;
    check(send(0).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_batches_are_rejected_before_anything_is_sent() {
    let (broker, producer, _) = setup(3).await;
    let apart = [0, 1].map(|partition| Record::new("x").with_partition(partition));
    assert_eq!(rejection(producer.send_together(apart).await), reason::SEVERAL_PARTITIONS);
    let large = Record::new(vec![0; 900 << 10]).with_key("k");
    assert_eq!(rejection(producer.send_together([&large; 5]).await), reason::TOO_LARGE);
    assert_eq!(rejection(producer.send_together([vec![0_u8; 2 << 20]]).await), reason::TOO_LARGE);
    assert_eq!(
        rejection(producer.send_together(Vec::<Record>::new()).await),
        reason::INVALID_BATCH
    );
    for batch in [producer.expected_offset(0), producer.fence("writer")] {
        assert_eq!(rejection(batch.send("which partition?").await), reason::INVALID_ARGUMENT);
    }
    for batch in [
        producer.expected_offset(-1),
        producer.fence(""),
        producer.idempotency_key("k".repeat(256)),
    ] {
        assert_eq!(rejection(batch.send(("k", "x")).await), reason::INVALID_ARGUMENT);
    }
    assert_eq!(rejection(producer.claim_fence("writer", 3).await), reason::UNKNOWN_PARTITION);
    assert!(broker.records(TOPIC).await.is_empty());
    // Larger than the producer's ordinary batches.
    assert_eq!(offsets(&producer.send_together([&large; 4]).await.unwrap()), [0, 1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_do_not_carry_over_to_a_recreated_topic() {
    let (broker, writer, claimer) = setup(1).await;
    assert_eq!(rejection(writer.expected_offset(1).send("x").await), reason::WRONG_OFFSET);
    claimer.claim_fence("writer", 0).await.unwrap();
    let admin = broker.client().await.admin();
    admin.delete_topic(TOPIC).await.unwrap();
    admin.create_topic(NewTopic::new(TOPIC).partitions(1)).await.unwrap();
    let error = writer.expected_offset(0).send("for the old topic").await.unwrap_err();
    // The writer's metadata refresh may also find the topic missing.
    assert!(
        [reason::TOPIC_ID_MISMATCH, reason::UNKNOWN_TOPIC].contains(&error.reason()),
        "{error}"
    );
    assert_eq!(rejection(claimer.claim_fence("writer", 0).await), reason::TOPIC_ID_MISMATCH);
    writer.expected_offset(0).send("a").await.unwrap();
    claimer.fence("writer").send("b").await.unwrap();
    assert_eq!(stored(&broker).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_consumers_see_keyed_batches_and_no_claims() {
    let broker =
        TestBroker::start_with(|config| config.kafka.listen = Some("127.0.0.1:0".into())).await;
    broker.clients().create_topic(TOPIC, 1).await;
    let client = Client::connect(&broker.broker.client_addr().to_string()).await.unwrap();
    let producer = client.producer(TOPIC).build();
    for name in ["a", "b"] {
        producer.fence(name).idempotency_key(name).send_together([name; 2]).await.unwrap();
    }
    producer.claim_fence("last", 0).await.unwrap();
    let partitions = vec![at(0, 0).with_partition_max_bytes(1 << 20)];
    let topic =
        FetchTopic::default().with_topic(TopicName(text(TOPIC))).with_partitions(partitions);
    let fetch = FetchRequest::default().with_isolation_level(1).with_max_bytes(1 << 20);
    let request = RequestKind::Fetch(fetch.with_topics(vec![topic]));
    let mut connection = KafkaConnection::connect_to(&broker).await;
    let response = connection.send_request(ApiKey::Fetch, 12, request).await;
    let ResponseKind::Fetch(mut response) = response else { unreachable!() };
    let fetched = response.responses.remove(0).partitions.remove(0);
    assert_eq!(fetched.high_watermark, 4);
    let batches = RecordBatchDecoder::decode_all(&mut fetched.records.unwrap()).unwrap();
    let offsets: Vec<Vec<_>> =
        batches.iter().map(|batch| batch.records.iter().map(|it| it.offset).collect()).collect();
    assert_eq!(offsets, [[0, 1], [2, 3]]);
}

/// The samples of docs/guides/conditional-publishing.md, and the faults of the testing crate.
#[tokio::test(flavor = "multi_thread")]
async fn samples_of_the_manual_work() -> Result<(), SendError> {
    let (broker, accounts, _) = setup(1).await;
    broker.inject_conflicts(1, TOPIC, 0);
    let (mut next, mut reads) = (0, 0);
    let mut catch_up = |_: std::ops::Range<i64>| reads += 1;
    loop {
        match accounts.expected_offset(next).send_together(["debited", "credited"]).await {
            Ok(_) => break,
            Err(SendError::WrongOffset { next_offset, .. }) => {
                catch_up(next..next_offset); // read those events, and decide again
                next = next_offset;
            }
            Err(other) => return Err(other),
        }
    }

    let claim = accounts.claim_fence("writer", 0).await?;
    catch_up(0..claim.next_offset); // everything that earlier holders wrote
    accounts.fence("writer").send("interest paid").await?;

    assert_eq!(reads, 2);
    broker.take_over_fence(TOPIC, "writer").await;
    assert_eq!(rejection(accounts.fence("writer").send("zombie").await), reason::WRITER_FENCED);
    assert_eq!(stored(&broker).await, ["debited", "credited", "interest paid"]);
    Ok(())
}
