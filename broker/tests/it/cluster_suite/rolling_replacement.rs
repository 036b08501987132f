//! Rolling replacement of machines and rolling upgrades under load lose no acknowledged event.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_client::{Client, NewTopic};
use highwater_testing::free_address;

use super::kafka_transactions::assert_transactions_work;
use super::processes::*;
use crate::harness::*;
use crate::kafka::transactions::client::KafkaClient;
use crate::kafka::transactions::producer::TOPIC as TRANSACTIONAL_TOPIC;

const TOPIC: &str = "events";

/// The current nodes of a cluster whose membership changes.
struct Members {
    dir: PathBuf,
    nodes: Vec<Member>,
    /// Returns the settings of the node with an ID, as environment variables.
    settings: Settings,
}

type Settings = fn(u64) -> Vec<(&'static str, &'static str)>;

struct Member {
    id: u64,
    internal: String,
    kafka: SocketAddr,
    process: Process,
}

impl Member {
    fn run(&mut self, binary: &Path) {
        self.process.binary = binary.to_owned();
        self.process.run();
    }
}

impl Members {
    /// Starts three nodes from `binary` and waits until they are ready.
    async fn start(dir: &Path, binary: &Path) -> Self {
        Self::start_with(dir, binary, |_| Vec::new()).await
    }

    async fn start_with(dir: &Path, binary: &Path, settings: Settings) -> Self {
        let seeds: Vec<String> = (0..3).map(|_| free_address()).collect();
        let mut members = Self { dir: dir.to_owned(), nodes: Vec::new(), settings };
        for (internal, id) in seeds.iter().zip(1..) {
            members.add(id, internal.clone(), &seeds, binary);
        }
        for member in &members.nodes {
            member.process.ready().await;
        }
        members
    }

    fn add(&mut self, id: u64, internal: String, seeds: &[String], binary: &Path) {
        let dir = self.dir.join(format!("node-{id}"));
        let flags = [format!("--seeds={}", seeds.join(","))];
        let mut process = Process::prepare(dir, &internal, &flags);
        let settings = (self.settings)(id).into_iter();
        process.variables.extend(settings.map(|(name, value)| (name, value.into())));
        let kafka: SocketAddr = free_address().parse().unwrap();
        process.variables.push(("HIGHWATER__KAFKA__LISTEN", kafka.to_string().into()));
        let mut member = Member { id, internal, kafka, process };
        member.run(binary);
        self.nodes.push(member);
    }

    /// Adds a node that uses the current members as seeds.
    async fn join(&mut self, id: u64) {
        let seeds: Vec<String> = self.nodes.iter().map(|node| node.internal.clone()).collect();
        self.add(id, free_address(), &seeds, Path::new(BROKER));
        self.nodes.last().expect("the node was just added").process.ready().await;
    }

    async fn client(&self) -> Client {
        let servers = self.nodes.iter().map(|node| &*node.process.client_address);
        let servers: Vec<&str> = servers.collect();
        let builder = Client::builder().servers(servers.join(","));
        builder.request_timeout(Duration::from_secs(30)).connect().await.unwrap()
    }
}

/// Publishes sequentially until `done` is set, and at least 200 events however slow the machine is.
/// Returns the acknowledged values.
async fn publish(client: &Client, done: &AtomicBool) -> Vec<String> {
    let producer = client.producer(TOPIC).build();
    let mut acknowledged = Vec::new();
    let mut number = 0;
    while !done.load(Ordering::Acquire) || number < 200 {
        number += 1;
        let value = format!("event {number}");
        let sending = producer.send((format!("key-{number}"), value.clone()));
        let ticket = soon("room in the producer's buffer", sending).await.unwrap();
        if soon("an outcome", ticket).await.is_ok() {
            acknowledged.push(value);
        }
    }
    acknowledged
}

/// Asserts that every acknowledged event is stored exactly once.
async fn assert_stored_once(client: &Client, acknowledged: &[String]) {
    assert!(acknowledged.len() > 100, "{}", acknowledged.len());
    let read = read_all(client, TOPIC).await;
    let mut found: Vec<&str> = read.iter().flatten().map(|(_, _, value)| value.as_str()).collect();
    found.sort_unstable();
    for value in acknowledged {
        let at = found.partition_point(|other| *other < value.as_str());
        assert_eq!(found.get(at), Some(&value.as_str()), "lost");
        assert_ne!(found.get(at + 1), Some(&value.as_str()), "twice");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn every_machine_is_replaced_twice_under_load_and_no_event_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let mut members = Members::start(dir.path(), Path::new(BROKER)).await;
    let client = members.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(3)).await.unwrap();
    let done = AtomicBool::new(false);
    let replacing = async {
        for id in 4..=9 {
            members.join(id).await;
            let mut old = members.nodes.remove(0);
            client.admin().remove_node(old.id).await.unwrap();
            assert_eq!(old.process.wait_exit().await.code(), Some(2), "node {} has left", old.id);
            healthy(&client).await;
        }
        // Replace a dead node, now that none of the original nodes is left.
        let mut dead = members.nodes.remove(1);
        dead.process.kill();
        members.join(10).await;
        client.admin().remove_node(dead.id).await.unwrap();
        healthy(&client).await;
        done.store(true, Ordering::Release);
    };
    let (acknowledged, ()) = tokio::join!(publish(&client, &done), replacing);
    let ids: Vec<u64> = members.nodes.iter().map(|node| node.id).collect();
    assert_eq!(ids, [7, 9, 10]);
    assert_stored_once(&members.client().await, &acknowledged).await;
}

const REPLACE_SOON: (&str, &str) = ("HIGHWATER__CLUSTER__REPLACE_AFTER_MS", "3000");

/// Kills the oldest of three machines `count` times, and only ever starts a new one.
async fn replace_without_commands(count: u64, settings: Settings) {
    let dir = tempfile::tempdir().unwrap();
    let mut members = Members::start_with(dir.path(), Path::new(BROKER), settings).await;
    let client = members.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(3)).await.unwrap();
    let done = AtomicBool::new(false);
    let replacing = async {
        for id in 4..4 + count {
            members.nodes.remove(0).process.kill();
            members.join(id).await;
            healthy(&client).await;
            let conditions = client.admin().node_conditions().await.unwrap();
            let voters = conditions.iter().filter(|it| it.is_voter).map(|it| it.node_id);
            assert_eq!(Vec::from_iter(voters), [id - 2, id - 1, id]);
        }
        done.store(true, Ordering::Release);
    };
    let (acknowledged, ()) = tokio::join!(publish(&client, &done), replacing);
    assert_stored_once(&members.client().await, &acknowledged).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_node_that_was_replaced_rejoins() {
    let dir = tempfile::tempdir().unwrap();
    let mut members =
        Members::start_with(dir.path(), Path::new(BROKER), |_| vec![REPLACE_SOON]).await;
    members.join(4).await;
    let paused = members.nodes.remove(2);
    let client = members.client().await;
    let is_replaced = |expected: bool| {
        let admin = client.admin();
        async move {
            let conditions = admin.node_conditions().await.unwrap_or_default();
            conditions.iter().any(|it| it.node_id == paused.id && it.is_replaced == expected)
        }
    };
    paused.process.pause();
    until("its replacement", || is_replaced(true)).await;
    client.admin().create_topic(NewTopic::new(TOPIC)).await.unwrap();
    paused.process.resume();
    until("its return", || is_replaced(false)).await;
    healthy(&client).await;
    let returned = Client::builder().servers(&*paused.process.client_address).connect().await;
    returned.unwrap().admin().get_topic(TOPIC).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_machines_are_replaced_without_a_command() {
    replace_without_commands(2, |_| vec![REPLACE_SOON]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn every_machine_is_replaced_three_times_without_a_command() {
    replace_without_commands(9, |_| vec![REPLACE_SOON]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn only_machine_of_each_rack_is_replaced_three_times_without_a_command() {
    replace_without_commands(9, |id| {
        let rack = ["a", "b", "c"][usize::try_from(id % 3).unwrap()];
        vec![REPLACE_SOON, ("HIGHWATER__NODE__RACK", rack)]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released binaries"]
async fn exposed_cluster_stops_upgrading_at_its_first_node() {
    let address = crate::access::own_address().expect("this machine has only a loopback address");
    let mut processes = Processes::prepare(&[], |_| Vec::new());
    for node in &mut processes.nodes {
        node.binary = released_broker("b7808c6e");
        node.listen_on(address);
    }
    processes.run_all().await;
    let client = processes.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(3)).await.unwrap();
    let producer = client.producer(TOPIC).build();
    let (done, first) = (AtomicBool::new(false), &mut processes.nodes[0]);
    let publishing = async {
        let mut acknowledged = Vec::new();
        while !done.load(Ordering::Acquire) || acknowledged.len() < 200 {
            let value = format!("event {}", acknowledged.len());
            producer.send((value.clone(), value.clone())).await.unwrap().await.unwrap();
            acknowledged.push(value);
        }
        acknowledged
    };
    let upgrading = async {
        first.terminate();
        first.wait_exit().await;
        first.binary = PathBuf::from(BROKER);
        first.run();
        until("the log's advice", || async {
            first.log_output().contains("this node is not ready")
        })
        .await;
        assert!(first.http_response("/readyz?verbose").await.contains("waiting exposure"));
        until("the report of health", || async {
            let health = client.admin().check_health(None).await;
            health.is_ok_and(|it| format!("{it:?}").contains("auth.anonymous"))
        })
        .await;
        let alone = Client::builder()
            .servers(&*first.client_address)
            .connect_timeout(Duration::from_secs(1));
        assert!(alone.connect().await.unwrap_err().to_string().contains("auth.anonymous"));

        first.terminate();
        first.wait_exit().await;
        first.variables.push(("HIGHWATER__AUTH__ANONYMOUS", "accepted".into()));
        first.run();
        first.ready().await;
        healthy(&client).await;
        done.store(true, Ordering::Release);
    };
    let (acknowledged, ()) = tokio::join!(publishing, upgrading);
    assert_stored_once(&client, &acknowledged).await;
}

/// Upgrades, downgrades and upgrades the nodes one at a time while a client publishes.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released binaries"]
async fn rolling_upgrade_from_b7808c6e_loses_no_event() {
    let old = released_broker("b7808c6e");
    let dir = tempfile::tempdir().unwrap();
    let mut members = Members::start(dir.path(), &old).await;
    let client = members.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(3)).await.unwrap();
    client.admin().create_topic(NewTopic::new(TRANSACTIONAL_TOPIC).partitions(1)).await.unwrap();
    let done = AtomicBool::new(false);
    let restart = async |member: &mut Member, binary: &Path| {
        member.process.terminate();
        assert_eq!(member.process.wait_exit().await.code(), Some(0));
        member.run(binary);
        member.process.ready().await;
        healthy(&client).await;
    };
    let upgrading = async {
        for index in 0..3 {
            restart(&mut members.nodes[index], Path::new(BROKER)).await;
            if index == 0 {
                // A new node can join while most nodes run the old version.
                members.join(4).await;
                healthy(&client).await;
            }
        }
        for binary in [&old, Path::new(BROKER)] {
            for member in &mut members.nodes {
                restart(member, binary).await;
            }
        }
        until("finalization", || async { client.admin().finalize_upgrade().await.is_ok() }).await;
        done.store(true, Ordering::Release);
    };
    let (acknowledged, ()) = tokio::join!(publish(&client, &done), upgrading);
    until("the feature level of this version", || async {
        let info = client.admin().cluster_info().await;
        info.is_ok_and(|info| info.broker.feature_level == highwater_broker::cluster::FEATURE_LEVEL)
    })
    .await;
    assert_stored_once(&client, &acknowledged).await;
    assert_transactions_work(&KafkaClient::new(members.nodes.iter().map(|it| it.kafka).collect()))
        .await;
}
