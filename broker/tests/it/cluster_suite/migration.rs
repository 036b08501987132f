//! Clusters of releases before 0.6.0 start with this version after a full stop.

use std::path::Path;
use std::time::Duration;

use highwater_client::recovery::{Lost, UploadsChoice};
use highwater_client::{Client, NewTopic};
use highwater_proto::feature_level;

use super::processes::*;
use crate::harness::*;

const TOPIC: &str = "events";

type Events = Vec<Vec<(i64, String, String)>>;

/// Returns a running cluster of `release`, and its events.
async fn cluster_of(release: &str) -> (Processes, Events) {
    let mut cluster = Processes::prepare(&[], |_| Vec::new());
    switch_to(&mut cluster, &released_broker(release));
    cluster.run_all().await;
    let client = cluster.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(3)).await.unwrap();
    let producer = client.producer(TOPIC).build();
    for number in 0..30 {
        let record = (format!("key {number}"), format!("event {number}"));
        producer.send(record).await.unwrap().await.unwrap();
    }
    healthy(&client).await;
    let events = read_all(&client, TOPIC).await;
    assert_eq!(events.concat().len(), 30);
    (cluster, events)
}

/// Kills the running nodes, and sets the binary of all.
fn switch_to(cluster: &mut Processes, binary: &Path) {
    for node in &mut cluster.nodes {
        if node.is_running() {
            node.kill();
        }
        node.binary = binary.to_owned();
    }
}

async fn assert_migrated(cluster: &Processes, events: &Events) {
    let client = cluster.client().await;
    let level = client.admin().cluster_info().await.unwrap().broker.feature_level;
    assert_eq!(level, feature_level::MIN);
    assert_eq!(&read_all(&client, TOPIC).await, events);
}

/// Migrates a cluster whose third node is dead, while the others are killed at various points.
async fn migrate_with_faults(release: &str) {
    let (mut cluster, events) = cluster_of(release).await;

    // A rolling upgrade stops at its first node, which can return to its release.
    let first = &mut cluster.nodes[0];
    first.kill();
    first.binary = BROKER.into();
    first.run();
    assert!(!first.wait_exit().await.success());
    assert!(first.log_output().contains("only 0.6.0 can run beside"), "{}", first.log_output());
    first.binary = released_broker(release);
    cluster.run_all().await;
    healthy(&cluster.client().await).await;

    for run_time_ms in [50, 200, 500, 1_000, 2_000] {
        switch_to(&mut cluster, Path::new(BROKER));
        cluster.nodes[..2].iter_mut().for_each(Process::run);
        tokio::time::sleep(Duration::from_millis(run_time_ms)).await;
    }
    cluster.nodes[0].ready().await;
    cluster.nodes[1].ready().await;
    assert_migrated(&cluster, &events).await;

    // A node that returns with the old release keeps no other from starting.
    switch_to(&mut cluster, Path::new(BROKER));
    cluster.nodes[2].binary = released_broker(release);
    cluster.nodes[2].run();
    let probe = || tokio::net::TcpStream::connect(&cluster.nodes[2].client_address);
    until("the old node listening", || async { probe().await.is_ok() }).await;
    cluster.nodes[..2].iter_mut().for_each(Process::run);
    cluster.nodes[0].ready().await;
    cluster.nodes[1].ready().await;

    // The third node returns, and the rollback to 0.6.0 is still open.
    for binary in [BROKER.into(), released_broker("b7808c6e"), BROKER.into()] {
        switch_to(&mut cluster, &binary);
        cluster.run_all().await;
        healthy(&cluster.client().await).await;
        assert_migrated(&cluster, &events).await;
    }
    // An upgrade starts no moves that the operator has not asked for.
    let balance = cluster.client().await.admin().balance().await.unwrap();
    assert_eq!(balance.is_on, release == "3631b1f");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released binaries"]
async fn upgrade_from_6109f82_survives_a_dead_node_and_kills() {
    migrate_with_faults("6109f82").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released binaries"]
async fn upgrade_from_6229031_survives_a_dead_node_and_kills() {
    migrate_with_faults("6229031").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released binaries"]
async fn upgrade_from_889f87c_survives_a_dead_node_and_kills() {
    migrate_with_faults("889f87c").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released binaries"]
async fn upgrade_from_3b6e29c_survives_a_dead_node_and_kills() {
    migrate_with_faults("3b6e29c").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released binaries"]
async fn upgrade_from_3631b1f_survives_a_dead_node_and_kills() {
    migrate_with_faults("3631b1f").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released binaries"]
async fn unfinalized_b7808c6e_is_migrated_by_its_first_upgraded_node() {
    let (mut cluster, events) = cluster_of("3631b1f").await;
    switch_to(&mut cluster, &released_broker("b7808c6e"));
    cluster.run_all().await;
    let client = cluster.client().await;
    assert_eq!(client.admin().cluster_info().await.unwrap().broker.feature_level, 8);
    for node in &mut cluster.nodes {
        node.kill();
        node.binary = BROKER.into();
        node.run();
        node.ready().await;
        healthy(&client).await;
    }
    assert_migrated(&cluster, &events).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released binaries"]
async fn old_cluster_without_a_majority_is_recovered_through_the_admin_socket() {
    let (mut cluster, events) = cluster_of("6229031").await;
    switch_to(&mut cluster, Path::new(BROKER));
    let survivor = &mut cluster.nodes[0];
    survivor.run();
    let socket = format!("unix:{}", survivor.data_dir.join("admin.sock").display());
    for lost in std::iter::once(Lost::Metadata).chain((0..3).map(|it| Lost::Partition(TOPIC, it))) {
        until("the recovery", || async {
            let Ok(client) = Client::connect(&socket).await else { return false };
            client.admin().recover(lost, 1, UploadsChoice::Unspecified).await.is_ok()
        })
        .await;
    }
    survivor.ready().await;
    assert_eq!(read_all(&cluster.client().await, TOPIC).await, events);
}
