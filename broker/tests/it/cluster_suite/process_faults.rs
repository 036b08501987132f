//! Fault tests with one process per node, so that replicas share no state: corruption, lost
//! directories, retries across a kill, and retention.

use std::ops::ControlFlow;
use std::path::PathBuf;

use futures::StreamExt;
use highwater_client::{Client, ConsumeError, Events, FetchOptions, NewTopic, Start};
use highwater_proto::v1;

use super::nodes::{ProducerSequence, idempotent_batch};
use super::processes::*;
use super::repair::{corrupt, segments, was_repaired};
use crate::harness::*;

const TOPIC: &str = "orders";

async fn create_in_small_segments(client: &Client) {
    let topic = NewTopic::new(TOPIC).partitions(1).config("segment.bytes", "1048576");
    client.admin().create_topic(topic).await.unwrap();
}

/// Returns a sealed segment and a byte offset within one of its payloads.
fn sealed_segment(node: &Process) -> (PathBuf, u64) {
    let files = segments(&partition_dir(node));
    assert!(files.len() > 3, "{files:?}");
    (files[1].clone(), 128 + 100_000)
}

#[tokio::test(flavor = "multi_thread")]
async fn corruption_found_at_startup_or_by_the_scrubber_is_repaired() {
    let mut cluster = Processes::start(&["--set=storage.scrub_bytes_per_s=1073741824"]).await;
    let client = cluster.client().await;
    create_in_small_segments(&client).await;
    publish_large(&client, TOPIC, 12).await;
    let before = read_all(&client, TOPIC).await;
    let leader = cluster.leader(&client, TOPIC, 0).await;

    // Corrupt the running leader.
    let dir = partition_dir(&cluster.nodes[leader]);
    let (file, at) = sealed_segment(&cluster.nodes[leader]);
    corrupt(&file, at);
    until("the scrubber finding the corruption", || async { was_repaired(&dir) }).await;
    assert_eq!(read_all(&client, TOPIC).await, before, "nothing else was served");

    // Corrupt a follower while it is down.
    let victim = (leader + 1) % 3;
    cluster.nodes[victim].kill();
    let dir = partition_dir(&cluster.nodes[victim]);
    let (file, at) = sealed_segment(&cluster.nodes[victim]);
    std::fs::remove_file(file.with_extension("index")).unwrap();
    corrupt(&file, at);
    cluster.run_all().await;
    until("the repair after the start", || async { was_repaired(&dir) }).await;
    healthy(&client).await;
    for index in [leader, victim] {
        cluster.make_leader(&client, TOPIC, index).await;
        assert_eq!(read_all(&client, TOPIC).await, before, "as node {} has it", index + 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_node_waits_for_add_node() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    create_in_small_segments(&client).await;
    publish_large(&client, TOPIC, 4).await;
    let before = read_all(&client, TOPIC).await;
    cluster.nodes[2].kill();
    publish_large(&client, TOPIC, 1).await;
    std::fs::remove_dir_all(&cluster.nodes[2].data_dir).unwrap();
    cluster.nodes[2].run();
    until("the add-node hint", || async {
        cluster.nodes[2]
            .http_response("/readyz?verbose")
            .await
            .contains("broker-cli cluster add-node 3")
    })
    .await;
    assert_eq!(read_all(&client, TOPIC).await[0][..4], before[0], "the others serve");
    client.admin().add_node(3).await.unwrap();
    cluster.nodes[2].ready().await;
    healthy(&client).await;
    cluster.make_leader(&client, TOPIC, 2).await;
    assert_eq!(read_all(&client, TOPIC).await[0][..4], before[0]);
}

/// Sends a batch to the current leader, retrying until the outcome is final.
async fn send(
    cluster: &Processes,
    client: &Client,
    stamp: ProducerSequence,
) -> Result<i64, String> {
    let message = v1::ProduceBatch {
        request_id: 1,
        topic: TOPIC.into(),
        batch: idempotent_batch(stamp, format!("{}-{}", stamp.epoch, stamp.sequence).as_bytes()),
        ..Default::default()
    };
    soon("a response", async {
        loop {
            let leader = cluster.leader(client, TOPIC, 0).await;
            let clients = Clients::connect(cluster.nodes[leader].client_address.parse().unwrap());
            if let ControlFlow::Break(response) =
                try_send(&clients, message.clone(), stamp.id).await
            {
                return response;
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    })
    .await
}

/// Sends the batch once. Returns `Break` with the offset or the reason code of a permanent error,
/// and `Continue` if the attempt can be retried.
async fn try_send(
    clients: &Clients,
    batch: v1::ProduceBatch,
    id: i64,
) -> ControlFlow<Result<i64, String>> {
    let init = v1::ProduceInit { producer_id: id, idempotent: true, ..Default::default() };
    let messages = [
        v1::produce_stream_request::Message::Init(init),
        v1::produce_stream_request::Message::Batch(batch),
    ];
    let requests = messages.map(|message| v1::ProduceStreamRequest { message: Some(message) });
    // Keep the request stream open until the response arrives.
    let outbound = futures::stream::iter(requests).chain(futures::stream::pending());
    let Ok(responses) = clients.producer().produce_stream(outbound).await else {
        return ControlFlow::Continue(());
    };
    let mut responses = responses.into_inner();
    while let Some(Ok(response)) = responses.next().await {
        match response.message {
            Some(v1::produce_stream_response::Message::Ack(ack)) => {
                return ControlFlow::Break(Ok(ack.base_offset));
            }
            Some(v1::produce_stream_response::Message::Failure(failure)) => {
                let error = failure.error.unwrap();
                return match error.retriable {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(Err(error.reason)),
                };
            }
            _ => {}
        }
    }
    ControlFlow::Continue(())
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_sent_again_after_each_kill_keeps_its_offset_and_a_zombie_is_fenced() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(1)).await.unwrap();
    let any = Clients::connect(cluster.nodes[0].client_address.parse().unwrap());
    let init = v1::ProduceInit { idempotent: true, ..Default::default() };
    let id = any.produce_stream(init).await.initialized().await.producer_id;
    let mut offset = 0;
    for epoch in 0..2 {
        for sequence in 0..3 {
            let stamp = ProducerSequence { id, epoch, sequence };
            assert_eq!(send(&cluster, &client, stamp).await, Ok(offset));
            let leader = cluster.leader(&client, TOPIC, 0).await;
            cluster.nodes[leader].kill();
            assert_eq!(send(&cluster, &client, stamp).await, Ok(offset), "the same batch again");
            if epoch > 0 {
                let zombie = ProducerSequence { id, epoch: epoch - 1, sequence: 3 };
                let refused = send(&cluster, &client, zombie).await;
                assert_eq!(refused, Err("PRODUCER_FENCED".to_owned()));
            }
            cluster.run_all().await;
            offset += 1;
        }
    }
    let read = read_all(&client, TOPIC).await;
    let values: Vec<&str> = read[0].iter().map(|(_, _, value)| value.as_str()).collect();
    assert_eq!(values, ["0-0", "0-1", "0-2", "1-0", "1-1", "1-2"]);
}

/// Returns the partition's log start offset, or 0 if the request fails.
async fn log_start(client: &Client) -> i64 {
    let topic = client.admin().get_topic(TOPIC).await;
    topic.map_or(0, |topic| topic.partitions[0].log_start_offset)
}

/// Limits retention to about one segment.
async fn shorten_retention(client: &Client) {
    let set = [("retention.bytes".to_owned(), "1048576".to_owned())];
    client.admin().update_topic(TOPIC, set, []).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_follower_behind_retention_catches_up() {
    let cluster = Processes::start(&["--set=topics.retention_check_ms=50"]).await;
    let client = cluster.client().await;
    create_in_small_segments(&client).await;
    publish_large(&client, TOPIC, 3).await;
    let leader = cluster.leader(&client, TOPIC, 0).await;
    let behind = (leader + 1) % 3;
    cluster.nodes[behind].pause();
    publish_large(&client, TOPIC, 24).await;
    shorten_retention(&client).await;
    until("retention passing the follower's log end", || async { log_start(&client).await > 6 })
        .await;
    // The leader deletes the segments without waiting for the paused follower.
    until("the first segments being gone", || async {
        segments(&partition_dir(&cluster.nodes[leader])).len() < 6
    })
    .await;
    let before = read_all(&client, TOPIC).await;
    cluster.nodes[behind].resume();
    healthy(&client).await;
    cluster.make_leader(&client, TOPIC, behind).await;
    let after = read_all(&client, TOPIC).await;
    // Retention may have deleted more in the meantime.
    assert!(
        !after[0].is_empty() && before[0].ends_with(&after[0]),
        "the same records at the same offsets"
    );
    let page = client.admin().fetch(TOPIC, 0, FetchOptions::default()).await.unwrap();
    assert!(page.log_start_offset > 6, "the follower's log starts after the deleted entries");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn reader_overtaken_by_retention_gets_intact_events_and_an_error() {
    let cluster = Processes::start(&["--set=topics.retention_check_ms=20"]).await;
    let client = cluster.client().await;
    create_in_small_segments(&client).await;
    shorten_retention(&client).await;
    let consumer = client.consumer(TOPIC).start(Start::Earliest).credit_bytes(1 << 20);
    let mut events = soon("subscribing", consumer.subscribe()).await.unwrap();
    let writing = async {
        for _ in 0..10 {
            publish_large(&client, TOPIC, 12).await;
        }
    };
    let reading = async {
        let (mut next, mut overtaken) = (0, 0);
        while next < 120 {
            match soon("an event", events.next()).await.unwrap() {
                Ok(event) => {
                    assert!(event.offset == next || overtaken > 0, "{} after {next}", event.offset);
                    let value = event.value.unwrap();
                    let (number, rest) = value.split_at(8);
                    assert_eq!(number, format!("{:08}", event.offset % 12).as_bytes());
                    assert!(rest.chunks(8).all(|chunk| chunk == number), "torn at {next}");
                    if next == 0 {
                        // Wait until far more is deleted than the reader's credit lets it prefetch.
                        until("the reader being overtaken", || async {
                            log_start(&client).await > 20
                        })
                        .await;
                    }
                    next = event.offset + 1;
                    // Read more slowly than events are written and deleted.
                    tokio::time::sleep(std::time::Duration::from_millis(30)).await;
                }
                // The stream continues without a gap.
                Err(ConsumeError::Stalled { .. }) => {}
                Err(error) => {
                    assert_eq!(error.reason(), "OFFSET_OUT_OF_RANGE", "{error}");
                    overtaken += 1;
                    events.seek(0, Start::Earliest).unwrap();
                }
            }
        }
        overtaken
    };
    let ((), overtaken) = tokio::join!(writing, reading);
    assert!(overtaken > 0, "the reader got OFFSET_OUT_OF_RANGE");
    until("retention deleting most events", || async { log_start(&client).await > 90 }).await;
    for node in &cluster.nodes {
        node.ready().await;
    }
}

/// Kills and restarts a node without waiting, so that it receives requests before it has caught up.
fn restart(cluster: &mut Processes, index: usize) {
    cluster.nodes[index].kill();
    cluster.nodes[index].run();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn nodes_starting_with_stale_metadata_fail_no_producer_or_consumer() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(1)).await.unwrap();
    // A node starts from the metadata saved during an earlier run. Restart all nodes twice, so that
    // this metadata contains the topic that is deleted below.
    for _ in 0..2 {
        (0..3).for_each(|index| restart(&mut cluster, index));
        cluster.run_all().await;
    }
    healthy(&client).await;
    client.admin().delete_topic(TOPIC).await.unwrap();
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(2)).await.unwrap();
    client.admin().add_partitions(TOPIC, 6).await.unwrap();
    let producer = client.producer(TOPIC).build();
    let consumer = client.consumer(TOPIC).start(Start::Earliest);
    let mut events = soon("subscribing", consumer.subscribe()).await.unwrap();
    for round in 0..9 {
        restart(&mut cluster, round % 3);
        // A new client may contact the restarting node first.
        let newcomer = cluster.client().await;
        let theirs = newcomer.producer(TOPIC).build();
        for number in 0..10 {
            for producer in [&producer, &theirs] {
                let sending = producer.send((format!("key {round} {number}"), "event"));
                let ticket = soon("room in the producer's buffer", sending).await.unwrap();
                soon("an acknowledgement", ticket).await.unwrap();
            }
        }
        let consumer = newcomer.consumer(TOPIC).start(Start::Earliest);
        let mut all = soon("subscribing", consumer.subscribe()).await.unwrap();
        read(&mut all, 20 * (round + 1)).await;
        read(&mut events, 20).await;
        cluster.nodes[round % 3].ready().await;
    }
}

/// Reads `count` events, ignoring retriable errors.
async fn read(events: &mut Events, count: usize) {
    let mut left = count;
    while left > 0 {
        match soon("an event", events.next()).await.unwrap() {
            Ok(_) => left -= 1,
            Err(error) => assert!(error.is_retriable(), "{error}"),
        }
    }
}
