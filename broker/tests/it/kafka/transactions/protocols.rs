//! The rules of the two transaction protocols, and the request sequences that frameworks rely on.

use super::reader::*;
use super::*;

const TRANSACTION_KEY_TYPE: i8 = 1;

pub(super) fn find_request(version: i16, name: &str) -> FindCoordinatorRequest {
    let request = FindCoordinatorRequest::default().with_key_type(TRANSACTION_KEY_TYPE);
    match version {
        ..4 => request.with_key(text(name)),
        _ => request.with_coordinator_keys(vec![text(name)]),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_advertised_version_takes_part_in_a_transaction() {
    let (broker, client) = start_node().await;
    let offered =
        crate::kafka::versions::offered(&mut KafkaConnection::connect_to(&broker).await).await;
    let versions = |key| offered.iter().filter(|it| it.0 == key).map(|it| it.1).collect::<Vec<_>>();
    for (key, range) in [
        (ApiKey::InitProducerId, 0..=5),
        (ApiKey::AddPartitionsToTxn, 0..=3),
        (ApiKey::AddOffsetsToTxn, 0..=4),
        (ApiKey::EndTxn, 0..=5),
        (ApiKey::WriteTxnMarkers, 1..=1),
        (ApiKey::TxnOffsetCommit, 0..=5),
        (ApiKey::DescribeProducers, 0..=0),
        (ApiKey::DescribeTransactions, 0..=0),
        (ApiKey::ListTransactions, 0..=2),
    ] {
        assert_eq!(versions(key), range.collect::<Vec<_>>(), "{key:?}");
    }
    for (version, produce_version) in (0..=5).zip([3, 5, 7, 9, 11, 12]) {
        let name = format!("version-{version}");
        client.expect(version.max(1), &find_request(version, &name), OK).await;
        let request = init_request(&name, HOUR_MS);
        let mut producer = Producer::init_with(&client, version, &request, Protocol::Tv1).await;
        assert_eq!(producer.epoch, 0);
        if version < 5 {
            client.expect(version.min(3), &producer.add_request(&[0]), OK).await;
            client.expect(version, &producer.add_offsets_request(), OK).await;
        }
        client.expect(produce_version, &producer.next_batch(0, &name), OK).await;
        client.expect(version, &producer.offset_request(version.into()), OK).await;
        client.expect(version, &producer.end_request(COMMIT), OK).await;
        producer.wait_for("CompleteCommit").await;
        assert_eq!(client.committed(0).await.last(), Some(&name));
        assert_eq!(client.group_offset(true).await, (OK, version.into()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_become_visible_in_all_partitions_with_the_commit() {
    for protocol in Protocol::BOTH {
        let (broker, client) = start_node().await;
        let mut producer = Producer::init(&client, "shop", protocol).await;
        for (value, outcome) in [("first", COMMIT), ("aborted", ABORT)] {
            producer.write(0, value).await;
            producer.write(1, value).await;
            producer.end(outcome).await;
        }
        assert_eq!(producer.write(0, "last").await, 4, "each marker takes one offset");
        broker.clients().publish(TOPIC, 0, &["plain"]).await;
        assert_eq!(client.ends(0).await, (4, 6));
        assert_eq!(client.committed(0).await, ["first"]);
        let all = client.fetch(&fetch_request(READ_UNCOMMITTED, 0, 0, 1 << 20)).await;
        assert_eq!((records(&all).len(), all.aborted_transactions), (6, None));
        producer.end(COMMIT).await;
        assert_eq!(client.committed(0).await, ["first", "last", "plain"]);
        assert_eq!(client.committed(1).await, ["first"]);
        assert_eq!(client.ends(2).await, (0, 0), "only participants get a marker");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tv1_writes_only_to_partitions_that_were_added() {
    let (_broker, client) = start_node().await;
    let mut producer = Producer::init(&client, "shop", Protocol::Tv1).await;
    let batch = producer.next_batch(0, "not added");
    for state in ["Empty", "Ongoing"] {
        client.expect(10, &batch, INVALID_TXN_STATE).await;
        client.expect(11, &batch, TRANSACTION_ABORTABLE).await;
        client.expect(3, &producer.offset_request(1), INVALID_TXN_STATE).await;
        assert_eq!(producer.describe().await.transaction_state.as_str(), state);
        assert_eq!(producer.try_add(1).await, OK);
    }
    producer.end(COMMIT).await;
    assert_eq!(client.ends(0).await, (0, 0));
    assert_eq!(client.ends(1).await, (1, 1), "a participant without data gets a marker too");
    assert_eq!(client.group_offset(true).await, (OK, -1));
}

#[tokio::test(flavor = "multi_thread")]
async fn tv1_keeps_its_epoch_and_continues_its_sequences() {
    let (_broker, client) = start_node().await;
    let mut producer = Producer::init(&client, "shop", Protocol::Tv1).await;
    for (value, outcome) in [("a", COMMIT), ("b", COMMIT), ("c", ABORT), ("d", COMMIT)] {
        producer.write(0, value).await;
        producer.end(outcome).await;
    }
    assert_eq!((producer.describe().await.producer_epoch, producer.sequences[&0]), (0, 4));
    assert_eq!(client.committed(0).await, ["a", "b", "d"]);
}

/// librdkafka does this if the aborted batch was written, but its response was lost.
#[tokio::test(flavor = "multi_thread")]
async fn tv1_must_bump_its_epoch_if_it_reuses_the_sequence_of_an_aborted_batch() {
    let (_broker, client) = start_node().await;
    let mut producer = Producer::init(&client, "shop", Protocol::Tv1).await;
    producer.write(0, "aborted").await;
    producer.end(ABORT).await;
    producer.sequences.clear();
    assert_eq!(producer.try_add(0).await, OK);
    assert_eq!(producer.produce(0, "rejected").await, (UNKNOWN_PRODUCER_ID, -1));
    producer.end(ABORT).await;
    producer.epoch = client.expect(5, &producer.bump_request(), OK).await.producer_epoch;
    producer.sequences.clear();
    producer.write(0, "committed").await;
    producer.end(COMMIT).await;
    assert_eq!(client.committed(0).await, ["committed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn tv2_gets_a_new_epoch_whose_sequences_start_at_zero() {
    let (_broker, client) = start_node().await;
    let mut producer = Producer::init(&client, "shop", Protocol::Tv2).await;
    let id = producer.id;
    producer.write(0, "a").await;
    producer.end(COMMIT).await;
    assert_eq!((producer.id, producer.epoch), (id, 1));
    for partition in [0, 1] {
        let mut continuing = producer.clone();
        continuing.sequences.insert(partition, 1);
        assert_eq!(continuing.produce(partition, "gap").await, (OUT_OF_ORDER_SEQUENCE_NUMBER, -1));
    }
    producer.write(0, "b").await;
    producer.end(COMMIT).await;
    assert_eq!(client.committed(0).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn retried_end_succeeds_only_with_the_same_outcome() {
    let (_broker, client) = start_node().await;
    for protocol in Protocol::BOTH {
        let mut producer = Producer::init(&client, "shop", protocol).await;
        for outcome in [COMMIT, ABORT] {
            producer.write(0, "record").await;
            let mut retrying = producer.clone();
            producer.end(outcome).await;
            let ends = client.ends(0).await;
            assert_eq!(retrying.try_end(!outcome).await, INVALID_TXN_STATE, "{protocol:?}");
            assert_eq!(retrying.try_end(outcome).await, OK, "{protocol:?}");
            assert_eq!((retrying.id, retrying.epoch), (producer.id, producer.epoch));
            assert_eq!(client.ends(0).await, ends, "a retry writes no marker");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_tv2_abort_succeeds_without_a_transaction() {
    let (_broker, client) = start_node().await;
    let mut old = Producer::init(&client, "old", Protocol::Tv1).await;
    assert_eq!([old.try_end(COMMIT).await, old.try_end(ABORT).await], [INVALID_TXN_STATE; 2]);
    let mut new = Producer::init(&client, "new", Protocol::Tv2).await;
    assert_eq!(new.try_end(COMMIT).await, INVALID_TXN_STATE);
    let mut delayed = new.clone();
    assert_eq!((new.try_end(ABORT).await, new.epoch), (OK, 1));
    assert_eq!(delayed.produce(0, "delayed").await, (INVALID_PRODUCER_EPOCH, -1));
}

#[tokio::test(flavor = "multi_thread")]
async fn late_batch_opens_no_transaction() {
    for (protocol, code) in
        Protocol::BOTH.into_iter().zip([INVALID_TXN_STATE, INVALID_PRODUCER_EPOCH])
    {
        let (_broker, client) = start_node().await;
        let mut producer = Producer::init(&client, "shop", protocol).await;
        producer.write(0, "in time").await;
        let mut late = producer.clone();
        producer.end(COMMIT).await;
        for partition in [0, 1] {
            assert_eq!(late.produce(partition, "late").await, (code, -1), "{protocol:?}");
        }
        assert_eq!([client.ends(0).await, client.ends(1).await], [(2, 2), (0, 0)]);
        assert_eq!(producer.describe().await.transaction_state.as_str(), "CompleteCommit");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_first_batches_keep_their_order() {
    for protocol in Protocol::BOTH {
        let (broker, client) = start_node().await;
        let mut producer = Producer::init(&client, "shop", protocol).await;
        for partition in 0..3 {
            assert_eq!(producer.try_add(partition).await, OK);
        }
        let (values, version) = (["a", "b", "c", "d", "e"], protocol.produce_version());
        let mut conn = KafkaConnection::connect_to(&broker).await;
        for value in values {
            for partition in 0..3 {
                conn.start_call(version, &producer.next_batch(partition, value)).await;
            }
        }
        for index in 0..15 {
            let response = conn.finish_call::<ProduceRequest>(version).await;
            assert_eq!(produced(&response), (OK, index / 3), "{protocol:?}");
        }
        producer.end(COMMIT).await;
        for partition in 0..3 {
            assert_eq!(client.committed(partition).await, values);
        }
    }
}

/// Flink restores the producer ID and epoch from a checkpoint, and sends nothing but EndTxn.
#[tokio::test(flavor = "multi_thread")]
async fn flink_commits_on_a_new_connection_and_retries_in_either_version() {
    for versions in [[5, 4, 5], [4, 4, 4]] {
        let (broker, client) = start_node().await;
        let mut producer = Producer::init(&client, "sink-0-1", Protocol::Tv2).await;
        let mut conn = KafkaConnection::connect_to(&broker).await;
        assert_eq!(conn.try_call(12, &producer.next_batch(0, "checkpointed")).await, OK);
        drop(conn);
        for version in versions {
            client.expect(version, &producer.end_request(COMMIT), OK).await;
        }
        producer.wait_for("CompleteCommit").await;
        assert_eq!(client.committed(0).await, ["checkpointed"]);
        assert_eq!(client.ends(0).await, (2, 2));
    }
}

/// Connect's admin client initializes the ID of an old task, and never uses the producer.
#[tokio::test(flavor = "multi_thread")]
async fn bare_init_aborts_the_open_transaction_and_fences_its_producer() {
    for protocol in Protocol::BOTH {
        let (_broker, client) = start_node().await;
        let mut task = Producer::init(&client, "source-0", protocol).await;
        task.write(0, "zombie").await;
        let fence = init_request("source-0", 1);
        client.expect(5, &fence, CONCURRENT_TRANSACTIONS).await;
        let fenced = client.expect(5, &fence, OK).await;
        assert!(fenced.producer_id == task.id && fenced.producer_epoch > task.epoch);
        assert_eq!(task.produce(0, "fenced").await, (INVALID_PRODUCER_EPOCH, -1));
        assert_eq!([task.try_end(COMMIT).await, task.try_end(ABORT).await], [PRODUCER_FENCED; 2]);
        assert_eq!(client.ends(0).await, (2, 2));
        assert_eq!(client.committed(0).await, NO_VALUES);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_bumps_its_own_epoch_once_however_often_it_retries() {
    let (_broker, client) = start_node().await;
    let old = Producer::init(&client, "shop", Protocol::Tv1).await;
    for _ in 0..2 {
        let bumped = client.expect(5, &old.bump_request(), OK).await;
        assert_eq!((bumped.producer_id, bumped.producer_epoch), (old.id, 1));
    }
    assert_eq!(Producer::init(&client, "shop", Protocol::Tv1).await.epoch, 2);
    client.expect(5, &old.bump_request(), PRODUCER_FENCED).await;
}
