//! Tests the client against in-process brokers with real sockets and files.

mod group;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures::StreamExt;
use highwater_broker::Broker;
use highwater_broker::config::Config;
use highwater_client::{
    Ack, Acks, BreakerState, Client, Compression, Event, FetchOptions, NewTopic, PartitionState,
    Producer, Record, SendError, Start, Ticket, reason,
};
use highwater_testing::{Cluster, free_address};
use parking_lot::Mutex;

use crate::fake::soon;

const TOPIC: &str = "flights";

async fn create(client: &Client, partitions: u32) {
    let topic = NewTopic::new(TOPIC).partitions(partitions);
    soon(client.admin().create_topic(topic)).await.unwrap();
}

/// The outcome of every value sent, by partition and in send order.
type Histories = BTreeMap<u32, Vec<(String, Result<Ack, SendError>)>>;

/// Publishes numbered values round robin until `stop` is set.
async fn publish_until(stop: Arc<AtomicBool>, producer: Producer, partitions: u32) -> Histories {
    let mut sent: BTreeMap<u32, Vec<(String, Ticket)>> = BTreeMap::new();
    let mut number = 0u32;
    while !stop.load(Ordering::Acquire) {
        let partition = number % partitions;
        let value = format!("{number}");
        let ticket = soon(producer.send_to_partition(partition, value.as_str())).await.unwrap();
        sent.entry(partition).or_default().push((value, ticket));
        number += 1;
        // Many small batches, so that some are in flight during any fault.
        if number.is_multiple_of(20) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    let mut histories = Histories::new();
    for (partition, sent) in sent {
        for (value, ticket) in sent {
            let outcome = soon(ticket).await;
            histories.entry(partition).or_default().push((value, outcome));
        }
    }
    histories
}

/// Reads from the start of the topic until `stop` is set.
async fn read_until(stop: Arc<AtomicBool>, client: Client, read: Arc<Mutex<Vec<Event>>>) {
    let mut events = soon(client.consumer(TOPIC).subscribe()).await.unwrap();
    while !stop.load(Ordering::Acquire) {
        let next = tokio::time::timeout(Duration::from_millis(50), events.next()).await;
        match next {
            Ok(Some(Ok(event))) => read.lock().push(event),
            Ok(Some(Err(error))) => assert!(error.is_retriable(), "{error}"),
            Ok(None) => panic!("the stream ended"),
            Err(_nothing_yet) => {}
        }
    }
}

/// Checks that acknowledged values appear once at their offsets, others at most once, and all in
/// order.
fn check(histories: &Histories, read: &[Event]) {
    let mut logs: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    for event in read {
        let log = logs.entry(event.partition).or_default();
        assert_eq!(event.offset, log.len() as i64, "partition {}", event.partition);
        log.push(event.value_str().unwrap().to_owned());
    }
    for (partition, history) in histories {
        let log = logs.remove(partition).unwrap_or_default();
        let mut numbers: Vec<u32> = log.iter().map(|value| value.parse().unwrap()).collect();
        for (value, outcome) in history {
            match outcome {
                Ok(ack) => {
                    let offset = usize::try_from(ack.offset).unwrap();
                    assert_eq!(log.get(offset), Some(value), "acknowledged at {offset}");
                }
                Err(error) => {
                    let is_stored = log.contains(value);
                    assert!(error.may_have_been_written() || !is_stored, "{value}: {error}");
                }
            }
        }
        assert!(numbers.is_sorted(), "partition {partition} is out of order");
        numbers.dedup();
        assert_eq!(numbers.len(), log.len(), "partition {partition} holds duplicates");
    }
}

/// Publishes and reads while `trouble` runs, then checks the results.
async fn under_load<T>(client: &Client, partitions: u32, disruption: impl Future<Output = T>) -> T {
    let (stop_publishing, stop_reading) = <(Arc<AtomicBool>, Arc<AtomicBool>)>::default();
    let read = Arc::new(Mutex::new(Vec::new()));
    let producer = client.producer(TOPIC).delivery_timeout(Duration::from_secs(45)).build();
    let publishing = publish_until(stop_publishing.clone(), producer, partitions);
    let reading = read_until(stop_reading.clone(), client.clone(), read.clone());
    let disruption = async {
        let outcome = disruption.await;
        stop_publishing.store(true, Ordering::Release);
        outcome
    };
    let finishing = async {
        let (histories, outcome) = futures::join!(publishing, disruption);
        let published: usize = histories.values().map(Vec::len).sum();
        let failed = histories.values().flatten().filter(|(_, outcome)| outcome.is_err()).count();
        assert_eq!(failed, 0, "of {published}");
        assert!(published > 100, "only {published} events were published");
        let all_read = async {
            while read.lock().len() < published {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        soon(all_read).await;
        stop_reading.store(true, Ordering::Release);
        (histories, outcome)
    };
    let ((histories, outcome), ()) = futures::join!(finishing, reading);
    check(&histories, &read.lock());
    outcome
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_keeps_events_once_and_in_order_over_restarts() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client().await;
    create(&client, 3).await;
    under_load(&client, 3, async {
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_millis(300)).await;
            cluster.restart(0).await;
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn clients_survive_twenty_rolling_restarts() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client().await;
    create(&client, 3).await;
    under_load(&client, 3, async {
        for restart in 0..20 {
            cluster.restart(restart % 3).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_is_woken_when_its_start_is_after_the_last_event() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client().await;
    create(&client, 1).await;
    let producer = client.producer(TOPIC).build();
    soon(soon(producer.send("deleted")).await.unwrap()).await.unwrap();
    soon(client.admin().trim(TOPIC, 0, Start::Latest)).await.unwrap();
    let consumer = client.consumer(TOPIC).start_at(0, Start::Earliest);
    let mut events = soon(consumer.subscribe()).await.unwrap();
    #[expect(clippy::disallowed_methods, reason = "only the stream can wake a task of its own")]
    let position = tokio::spawn(std::future::poll_fn(move |context| {
        assert!(events.poll_next_unpin(context).is_pending());
        events.position(0).map_or(Poll::Pending, Poll::Ready)
    }));
    assert_eq!(soon(position).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_to_a_stopped_broker_fail_fast_until_it_returns() {
    // Not a `Cluster`, whose proxy keeps accepting connections while its broker is stopped.
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address());
    let mut config = Config::in_process(dir.path());
    config.listen.client.clone_from(&address);
    let start = async || {
        let broker = Broker::start(config.clone()).await.unwrap();
        soon(broker.wait_ready()).await;
        broker
    };
    let broker = start().await;
    let builder =
        Client::builder().servers(address.as_str()).request_timeout(Duration::from_millis(500));
    let client = soon(builder.connect()).await.unwrap();
    let state = || client.connections()[0].state;
    assert_eq!(state(), BreakerState::Closed);
    soon(broker.stop()).await;
    drop(broker);
    let failing = async {
        loop {
            let error = client.admin().list_topics(false).await.unwrap_err();
            assert!(error.is_retriable(), "{error}");
            if error.reason() == reason::CIRCUIT_OPEN {
                assert!(!error.may_have_been_written());
                assert!(error.to_string().contains(&address), "{error}");
                return;
            }
        }
    };
    soon(failing).await;
    let broker = start().await;
    let recovering = async {
        while client.admin().list_topics(false).await.is_err() || state() != BreakerState::Closed {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    soon(recovering).await;
    soon(broker.stop()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_keep_events_once_and_in_order_while_leaders_move() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client().await;
    create(&client, 3).await;
    let admin = client.admin();
    let moved = under_load(&client, 3, async {
        let mut moved = 0;
        for round in 0..9u32 {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let moving = admin.transfer_leadership(TOPIC, round % 3, None);
            moved += usize::from(soon(moving).await.is_ok());
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
        moved
    })
    .await;
    assert!(moved >= 3, "{moved} leaders moved");
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_keep_events_once_and_in_order_when_a_leader_crashes_and_another_restarts() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client().await;
    create(&client, 2).await;
    under_load(&client, 2, async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let crashed = cluster.leader_of(TOPIC, 0).await;
        cluster.kill(crashed).await;
        let restarted = loop {
            tokio::time::sleep(Duration::from_millis(500)).await;
            let leader = cluster.leader_of(TOPIC, 0).await;
            if leader != crashed {
                break leader;
            }
        };
        // Only two of three nodes are left, so writes stall during this restart.
        cluster.restart(restarted).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_round_trip_with_every_codec_and_acks_level() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client().await;
    create(&client, 1).await;
    let mut sent = Vec::new();
    for (compression, acks) in
        Compression::ALL.into_iter().zip([Acks::QuorumFsync, Acks::Quorum, Acks::Leader].repeat(2))
    {
        let producer = client.producer(TOPIC).compression(compression).acks(acks).build();
        for n in 0..50i64 {
            let record = Record::new(format!("{compression} {n} {}", "z".repeat(100)))
                .with_key(format!("{n}"))
                .with_header("a", "1")
                .with_timestamp_ms(1_000 + n);
            sent.push(record.clone());
            drop(soon(producer.send(record)).await.unwrap());
        }
        sent.push(Record::tombstone("gone"));
        let ack = soon(soon(producer.send(Record::tombstone("gone"))).await.unwrap()).await;
        assert!(!ack.unwrap().duplicate);
        soon(producer.close()).await.unwrap();
    }
    let mut events = soon(client.consumer(TOPIC).subscribe()).await.unwrap();
    for (at, record) in sent.iter().enumerate() {
        let event = soon(events.next()).await.unwrap().unwrap();
        assert_eq!(event.offset, at as i64);
        assert_eq!(event.value, record.value);
        assert_eq!(event.key, record.key);
        assert_eq!(event.headers, record.headers);
        if let Some(timestamp_ms) = record.timestamp_ms {
            assert_eq!(event.timestamp_ms, timestamp_ms);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_start_position_resolves_to_the_right_offset_on_a_real_log() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client().await;
    create(&client, 1).await;
    let producer = client.producer(TOPIC).build();
    for n in 0..30i64 {
        let record = Record::new(format!("{n}")).with_timestamp_ms(n * 1_000);
        soon(soon(producer.send(record)).await.unwrap()).await.unwrap();
    }
    let cases = [
        (Start::Earliest, 0),
        (Start::Offset(12), 12),
        (Start::Timestamp(7_500), 8),
        (Start::Latest, 30),
    ];
    for (start, first) in cases {
        let mut events = soon(client.consumer(TOPIC).start(start).subscribe()).await.unwrap();
        if start == Start::Latest {
            let ticket = soon(producer.send("behind")).await.unwrap();
            soon(ticket).await.unwrap();
        }
        let event = soon(events.next()).await.unwrap().unwrap();
        assert_eq!(event.offset, first, "{start:?}");
        events.seek(0, Start::Offset(3)).unwrap();
        let event = soon(events.next()).await.unwrap().unwrap();
        assert_eq!(event.offset, 3, "{start:?}");
    }
    let past_the_end = client.consumer(TOPIC).start(Start::Offset(500));
    let mut events = soon(past_the_end.subscribe()).await.unwrap();
    let error = soon(events.next()).await.unwrap().unwrap_err();
    assert_eq!(error.reason(), "OFFSET_OUT_OF_RANGE");
    assert!(soon(events.next()).await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_calls_and_unary_fetches_work_on_three_nodes() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client().await;
    let admin = client.admin();
    let topic = NewTopic::new(TOPIC).partitions(2).replication_factor(3);
    let created = soon(admin.create_topic(topic.clone())).await.unwrap();
    assert_eq!((created.partitions.len(), created.replication_factor), (2, 3));
    let twice = soon(admin.create_topic(topic)).await.unwrap_err();
    assert_eq!(twice.reason(), "TOPIC_EXISTS");
    assert!(!twice.is_retriable() && !twice.may_have_been_written());
    assert_eq!(twice.code(), highwater_client::Code::AlreadyExists);

    let set = [("retention.ms".to_owned(), "60000".to_owned())];
    let changed = soon(admin.update_topic(TOPIC, set, [])).await.unwrap();
    assert_eq!(changed.config["retention.ms"], "60000");
    let listed = soon(admin.list_topics(false)).await.unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].config["retention.ms"], "60000");
    let options = soon(admin.topic_options()).await.unwrap();
    assert!(options.iter().any(|option| option.key == "segment.bytes"));

    let producer = client.producer(TOPIC).partition(1).build();
    for n in 0..10 {
        soon(soon(producer.send(n.to_string())).await.unwrap()).await.unwrap();
    }
    let options = FetchOptions { start: Start::Offset(4), records_max: 3, ..Default::default() };
    for _ in 0..3 {
        let fetched = soon(admin.fetch(TOPIC, 1, options)).await.unwrap();
        let offsets: Vec<_> = fetched.events.iter().map(|event| event.offset).collect();
        assert_eq!(offsets, [4, 5, 6]);
        assert_eq!((fetched.next_offset, fetched.high_watermark), (7, 10));
    }
    assert_eq!(soon(admin.trim(TOPIC, 1, Start::Offset(6))).await.unwrap(), 6);
    let described = soon(admin.get_topic(TOPIC)).await.unwrap();
    assert_eq!(described.partitions[1].log_start_offset, 6);
    assert_eq!(described.partitions[1].high_watermark, 10);
    assert_ne!(described.partitions[1].state, PartitionState::Leaderless);

    let info = soon(admin.cluster_info()).await.unwrap();
    assert_eq!((info.nodes.len(), info.topics), (3, 1));
    assert!(info.metadata_leader.is_some() && !info.broker.cluster_id.is_empty());
    let routing = soon(admin.metadata(&[TOPIC])).await.unwrap();
    assert_eq!(routing.topics[0].partitions.len(), 2);
    let healthy = async {
        while !admin.health().await.unwrap().healthy {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    soon(healthy).await;

    let id = soon(admin.delete_topic(TOPIC)).await.unwrap();
    assert_eq!(id, created.id);
    // The deletion reaches the nodes at different times.
    let lookup_error = async {
        loop {
            match admin.get_topic(TOPIC).await {
                Ok(_still_there) => tokio::time::sleep(Duration::from_millis(20)).await,
                Err(error) => return error,
            }
        }
    };
    assert_eq!(soon(lookup_error).await.reason(), "UNKNOWN_TOPIC");
    let orphan = async { producer.send("late").await?.await };
    let orphan = soon(orphan).await.unwrap_err();
    assert_eq!(orphan.reason(), "UNKNOWN_TOPIC");
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_input_is_refused_with_its_reason_before_anything_is_written() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client().await;
    let admin = client.admin();
    let bad_name = soon(admin.create_topic(NewTopic::new("no spaces"))).await.unwrap_err();
    assert_eq!(bad_name.reason(), "INVALID_ARGUMENT");
    let bad_key = NewTopic::new(TOPIC).config("retention.mss", "1");
    assert_eq!(soon(admin.create_topic(bad_key)).await.unwrap_err().reason(), "INVALID_ARGUMENT");
    let small = NewTopic::new(TOPIC).config("max.message.bytes", "2000");
    soon(admin.create_topic(small)).await.unwrap();
    let producer = client.producer(TOPIC).build();
    let large = soon(producer.send("x".repeat(2_001))).await.unwrap_err();
    assert_eq!(large.reason(), "TOO_LARGE");
    soon(soon(producer.send("x".repeat(2_000))).await.unwrap()).await.unwrap();
    let builder = Client::builder().servers("127.0.0.1:1");
    let builder = builder.connect_timeout(Duration::from_millis(300));
    let unreachable = soon(builder.connect()).await.unwrap_err();
    assert!(unreachable.is_retriable());
    assert!(unreachable.to_string().contains("127.0.0.1:1"), "{unreachable}");
}
