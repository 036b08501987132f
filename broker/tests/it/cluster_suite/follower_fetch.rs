//! Consumers read from the replica in their rack and fall back to the leader when it is
//! unavailable.

use std::process::Command;
use std::time::Duration;

use futures::StreamExt;
use highwater_client::{Client, Events, NewTopic};
use highwater_proto::v1;
use v1::position::At;

use super::full_disk::SmallDisk;
use super::processes::*;
use crate::harness::*;

const TOPIC: &str = "orders";
const FROM_FOLLOWERS: &str = "highwater_fetch_follower_bytes_total";

/// Three nodes, each in a rack of its own.
async fn start() -> Processes {
    let rack = |index| vec![format!("--rack=rack-{index}")];
    Processes::start_each(&["--set=raft.tick_ms=30"], rack).await
}

/// Returns a client with a short metadata refresh interval, so that it soon finds a nearer replica.
async fn client(cluster: &Processes) -> Client {
    let servers: Vec<&str> = cluster.nodes.iter().map(|node| &*node.client_address).collect();
    let builder = Client::builder().servers(servers.join(",")).client_id("near");
    let builder = builder.metadata_age_max(Duration::from_millis(500));
    builder.request_timeout(Duration::from_secs(30)).connect().await.unwrap()
}

/// Creates the topic. Returns the node indexes of its leader and of a follower.
async fn create(cluster: &Processes, client: &Client, replicas: u32) -> (usize, usize) {
    let topic = NewTopic::new(TOPIC).partitions(1).replication_factor(replicas);
    client.admin().create_topic(topic).await.unwrap();
    let leader = cluster.leader(client, TOPIC, 0).await;
    let topic = client.admin().get_topic(TOPIC).await.unwrap();
    let index = |id: &u64| usize::try_from(id - 1).unwrap();
    let mut indexes = topic.partitions[0].replicas.iter().map(index);
    (leader, indexes.find(|index| *index != leader).unwrap())
}

async fn subscribe(client: &Client, index: usize) -> Events {
    // The heartbeat timeout is as short as the broker's heartbeat interval (a few seconds) allows.
    let consumer = client.consumer(TOPIC).rack(format!("rack-{index}"));
    soon("subscribing", consumer.heartbeat_timeout(Duration::from_secs(12)).subscribe())
        .await
        .unwrap()
}

/// Numbered events, published and read in order.
struct Workload {
    client: Client,
    published: usize,
    read: usize,
    events: Events,
}

impl Workload {
    async fn publish(&mut self, count: usize) {
        self.publish_large(count, 0).await;
    }

    async fn publish_large(&mut self, count: usize, bytes: usize) {
        let producer = self.client.producer(TOPIC).build();
        for number in self.published..self.published + count {
            let value = format!("{number}:{}", "x".repeat(bytes));
            let ticket = producer.send(("key", value)).await.unwrap();
            soon("an acknowledgement", ticket).await.unwrap();
        }
        self.published += count;
        producer.close().await.unwrap();
    }

    /// Reads all published events, asserting that each arrives once and in order.
    async fn read(&mut self) {
        while self.read < self.published {
            let event = soon("the next event", self.events.next()).await.unwrap();
            let event = match event {
                Ok(event) => event,
                Err(error) if error.is_retriable() => continue,
                Err(error) => panic!("{error}"),
            };
            assert_eq!(event.offset, self.read as i64);
            let (number, _) = event.value_str().unwrap().split_once(':').unwrap();
            assert_eq!(number, self.read.to_string());
            self.read += 1;
        }
    }

    /// Publishes and reads until `node` has served some events as a follower.
    async fn until_served_by(&mut self, node: &Process) {
        let before = node.metric(FROM_FOLLOWERS).await.unwrap_or(0.0);
        let mut rounds = 0;
        while node.metric(FROM_FOLLOWERS).await.is_none_or(|now| now <= before) {
            assert!(rounds < 500, "the consumer does not read from the nearby replica");
            rounds += 1;
            self.publish(1).await;
            self.read().await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_survives_failures_of_the_replica_in_its_rack() {
    let mut cluster = start().await;
    let client = client(&cluster).await;
    let (leader, near) = create(&cluster, &client, 3).await;
    let events = subscribe(&client, near).await;
    let mut workload = Workload { client: client.clone(), published: 0, read: 0, events };
    workload.until_served_by(&cluster.nodes[near]).await;
    let other = (0..3).find(|index| ![leader, near].contains(index)).unwrap();
    for index in [leader, other] {
        assert_eq!(cluster.nodes[index].metric(FROM_FOLLOWERS).await, Some(0.0));
    }

    // The follower hangs with its connections open.
    cluster.nodes[near].pause();
    workload.publish(50).await;
    workload.read().await;
    cluster.nodes[near].resume();
    workload.until_served_by(&cluster.nodes[near]).await;

    cluster.nodes[near].kill();
    workload.publish(50).await;
    workload.read().await;
    cluster.run_all().await;
    workload.until_served_by(&cluster.nodes[near]).await;

    cluster.nodes[near].terminate();
    workload.publish(50).await;
    workload.read().await;
    assert_eq!(cluster.nodes[near].wait_exit().await.code(), Some(0));
    cluster.run_all().await;
    workload.until_served_by(&cluster.nodes[near]).await;

    // The leader dies, and the nearby follower may succeed it.
    let leader = cluster.leader(&client, TOPIC, 0).await;
    cluster.nodes[leader].kill();
    workload.publish(50).await;
    workload.read().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_goes_back_to_the_leader_when_the_replica_in_its_rack_is_moved_away() {
    let cluster = start().await;
    let client = client(&cluster).await;
    let (leader, near) = create(&cluster, &client, 2).await;
    let events = subscribe(&client, near).await;
    let mut workload = Workload { client: client.clone(), published: 0, read: 0, events };
    workload.until_served_by(&cluster.nodes[near]).await;
    let other = (0..3).find(|index| ![leader, near].contains(index)).unwrap();
    let nodes = [leader as u64 + 1, other as u64 + 1];
    client.admin().reassign_partition(TOPIC, 0, &nodes, &[]).await.unwrap();
    until("the move", || async {
        let topic = client.admin().get_topic(TOPIC).await;
        topic.is_ok_and(|topic| {
            let mut replicas = topic.partitions[0].replicas.clone();
            replicas.sort_unstable();
            replicas.iter().all(|node| nodes.contains(node)) && replicas.len() == 2
        })
    })
    .await;
    let before = cluster.nodes[near].metric(FROM_FOLLOWERS).await;
    workload.publish(100).await;
    workload.read().await;
    assert_eq!(cluster.nodes[near].metric(FROM_FOLLOWERS).await, before);
    // The consumer returns to its rack once that has a replica again.
    let nodes = [leader as u64 + 1, near as u64 + 1];
    client.admin().reassign_partition(TOPIC, 0, &nodes, &[]).await.unwrap();
    workload.until_served_by(&cluster.nodes[near]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs permission to mount a tmpfs"]
async fn consumer_goes_back_to_the_leader_when_the_replica_in_its_rack_falls_behind() {
    let disk = SmallDisk::mount("96m").expect("cannot mount a tmpfs");
    let mut cluster = start().await;
    let client = client(&cluster).await;
    let (_, near) = create(&cluster, &client, 3).await;
    // Move the follower to a disk that can be filled.
    let node = &mut cluster.nodes[near];
    node.terminate();
    node.wait_exit().await;
    let moved = disk.path().join("data");
    let copied = Command::new("cp").arg("-a").arg(&node.data_dir).arg(&moved).status();
    assert!(copied.unwrap().success());
    std::fs::remove_dir_all(&node.data_dir).unwrap();
    std::os::unix::fs::symlink(&moved, &node.data_dir).unwrap();
    cluster.run_all().await;
    let events = subscribe(&client, near).await;
    let mut workload = Workload { client: client.clone(), published: 0, read: 0, events };
    workload.until_served_by(&cluster.nodes[near]).await;

    let ballast = disk.fill(0);
    let is_in_sync = async || {
        let topic = client.admin().get_topic(TOPIC).await;
        topic.is_ok_and(|topic| topic.partitions[0].in_sync.contains(&(near as u64 + 1)))
    };
    // On a busy machine, the follower may also lag for a moment while its disk still has room.
    for attempt in 1.. {
        soon("the follower falling behind", async {
            while is_in_sync().await {
                workload.publish_large(4, 400_000).await;
            }
        })
        .await;
        // Some of these events exist only on the leader and the third node.
        workload.publish(50).await;
        workload.read().await;
        if !is_in_sync().await {
            break;
        }
        assert!(attempt < 10, "the follower must still be out of sync");
    }
    // The consumer returns to the follower once it has caught up.
    std::fs::remove_file(ballast).unwrap();
    workload.until_served_by(&cluster.nodes[near]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quiesced_follower_serves_committed_records_without_waking() {
    let cluster = start().await;
    let client = client(&cluster).await;
    let (leader, near) = create(&cluster, &client, 3).await;
    let mut workload = Workload {
        client: client.clone(),
        published: 0,
        read: 0,
        // Without a rack, the consumer reads from the leader.
        events: soon("subscribing", client.consumer(TOPIC).subscribe()).await.unwrap(),
    };
    workload.publish(200).await;
    workload.read().await;
    assert_eq!(cluster.nodes[near].metric(FROM_FOLLOWERS).await, Some(0.0));
    let asleep = || async {
        for node in &cluster.nodes {
            if node.metric("highwater_replicas_asleep").await != Some(1.0) {
                return false;
            }
        }
        true
    };
    until("all replicas quiescing", asleep).await;
    workload.events = subscribe(&client, near).await;
    workload.read = 0;
    workload.read().await;
    let bytes = cluster.nodes[near].metric(FROM_FOLLOWERS).await.unwrap();
    assert!(bytes > 0.0);
    assert_eq!(cluster.nodes[leader].metric(FROM_FOLLOWERS).await, Some(0.0));
    assert!(asleep().await, "reading committed records wakes no replica");
    workload.publish(20).await;
    workload.read().await;
    assert!(cluster.nodes[near].metric(FROM_FOLLOWERS).await.unwrap() > bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_serves_fetches_but_leaves_range_checks_to_the_leader() {
    let cluster = start().await;
    let client = client(&cluster).await;
    let (_, near) = create(&cluster, &client, 3).await;
    let clients = Clients::connect(cluster.nodes[near].client_address.parse().unwrap());
    let ack = clients.publish(TOPIC, 0, &["a", "b", "c"]).await;
    assert_eq!(ack.base_offset, 0);
    let fetch = async |at, from_replica, wait_ms_max| {
        let request = v1::FetchRequest {
            topic: TOPIC.into(),
            position: position(at),
            from_replica,
            wait_ms_max,
            ..Default::default()
        };
        let response = soon("a response", clients.consumer().fetch(request)).await;
        response.map(tonic::Response::into_inner)
    };
    // The fetch waits until the follower learns of the commit.
    for from in [0, 2] {
        let fetched = fetch(At::Offset(from), true, 30_000).await.unwrap();
        assert_eq!(fetched.records[0].offset, from);
    }
    until("the commit being known", || async {
        fetch(At::Offset(0), true, 0).await.unwrap().records.len() == 3
    })
    .await;
    let bytes = cluster.nodes[near].metric(FROM_FOLLOWERS).await.unwrap();
    assert!(bytes > 0.0);
    // An offset beyond the end is an error only at the leader: a follower may just be behind.
    let beyond = fetch(At::Offset(1_000), true, 100).await.unwrap();
    assert!(beyond.records.is_empty() && beyond.next_offset == 1_000, "{beyond:?}");
    let refused = fetch(At::Offset(1_000), false, 100).await.unwrap_err();
    assert_eq!(reason(&refused), "OFFSET_OUT_OF_RANGE");
    // Only the leader can reject an offset before the log start or resolve the end position.
    let trim = v1::TopicServiceTrimRequest {
        name: TOPIC.into(),
        partition: 0,
        to: position(At::Offset(2)),
    };
    clients.topics().trim(trim).await.unwrap();
    until("the new start", || async {
        fetch(At::Start(v1::position::Start {}), true, 0).await.unwrap().next_offset == 3
            && fetch(At::Offset(0), true, 0).await.is_err()
    })
    .await;
    let refused = fetch(At::Offset(0), true, 0).await.unwrap_err();
    assert_eq!(reason(&refused), "OFFSET_OUT_OF_RANGE");
    let at_end = fetch(At::End(v1::position::End {}), true, 0).await.unwrap();
    assert_eq!(at_end.next_offset, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn member_of_a_group_reads_from_its_rack_too() {
    let mut cluster = start().await;
    let client = client(&cluster).await;
    let (_, near) = create(&cluster, &client, 3).await;
    let consumer = client.consumer(TOPIC).rack(format!("rack-{near}")).group("billing");
    let mut events = soon("joining", consumer.subscribe()).await.unwrap();
    let producer = client.producer(TOPIC).build();
    let mut next = 0;
    let mut round = async |next: &mut i64| {
        let ticket = producer.send(("key", "event")).await.unwrap();
        soon("an acknowledgement", ticket).await.unwrap();
        loop {
            match soon("the event", events.next()).await.unwrap() {
                Ok(event) => {
                    assert_eq!(event.offset, *next);
                    *next += 1;
                    return;
                }
                Err(error) => assert!(error.is_retriable(), "{error}"),
            }
        }
    };
    soon("reading from the rack", async {
        while cluster.nodes[near].metric(FROM_FOLLOWERS).await.is_none_or(|bytes| bytes == 0.0) {
            round(&mut next).await;
        }
    })
    .await;
    cluster.nodes[near].kill();
    for _ in 0..20 {
        round(&mut next).await;
    }
}
