//! Startup on a wrong or damaged data directory. If the directory is unusable, the process exits
//! with the right code and message. A replica that lost events waits for a replica that has them.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use highwater_client::Client;
use highwater_storage::{JournaledDisk, RealDisk};
use highwater_testing::free_address;

use super::nodes::*;
use super::processes::*;
use super::repair::segments;
use crate::certs::{TestCa, local};
use crate::harness::*;

#[tokio::test(flavor = "multi_thread")]
async fn locked_or_foreign_directory_exits_with_2_and_names_the_setting() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let mut process = Process::prepare(data_dir.clone(), &free_address(), &["--node-id=3".into()]);
    process.run();
    process.ready().await;
    let (code, output) = run_until_exit(&data_dir, &["--node-id=3".into()]).await;
    assert_eq!(code, Some(2), "{output}");
    assert!(
        output.contains("node.data_dir") && output.contains("a directory of its own"),
        "{output}"
    );
    process.terminate();
    assert_eq!(process.wait_exit().await.code(), Some(0));
    let (code, output) = run_until_exit(&data_dir, &["--node-id=4".into()]).await;
    assert_eq!(code, Some(2), "{output}");
    assert!(output.contains("node.id") && output.contains("data directory of node 3"), "{output}");
    // The failed starts left the directory intact.
    process.run();
    process.ready().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_interrupts_a_slow_startup() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    std::fs::create_dir(&data_dir).unwrap();
    // Opening a FIFO for writing blocks until it has a reader, so startup hangs at the lock file.
    let pipe = data_dir.join("lock");
    assert!(Command::new("mkfifo").arg(pipe).status().unwrap().success());
    let mut process = Process::prepare(data_dir, &free_address(), &[]);
    process.run();
    until("the start", async || !process.http_response("/livez").await.is_empty()).await;
    process.terminate();
    assert_eq!(process.wait_exit().await.code(), Some(0));
    assert!(process.log_output().contains("stopping before startup finished"));
}

#[tokio::test(flavor = "multi_thread")]
async fn port_in_use_exits_with_2_before_touching_any_file() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let (code, output) =
        run_until_exit(&data_dir, &[format!("--set=listeners.more.bind={address}")]).await;
    assert_eq!(code, Some(2), "{output}");
    assert!(output.contains(&address) && output.contains("in use"), "{output}");
    assert!(!data_dir.try_exists().unwrap());
}

#[test]
fn config_check_reads_the_files_that_the_configuration_names() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestCa::new(dir.path(), "authority");
    let issued = authority.issue(dir.path(), "broker", &local());
    let check = |certificate: &std::path::Path| {
        let mut command = broker_command();
        command.arg("--data-dir").arg(dir.path().join("data"));
        for (key, path) in [("cert_file", certificate), ("key_file", &issued.key)] {
            command.arg(format!("--set=tls.{key}={}", path.display()));
        }
        let output = command.args(["config", "check"]).output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(check(&issued.certificate).0, Some(0));
    let (code, logged) = check(&issued.key);
    assert_eq!(code, Some(2), "{logged}");
    assert!(
        logged.contains("tls.cert_file") && logged.contains("contains no certificate"),
        "{logged}"
    );
    assert!(!dir.path().join("data").try_exists().unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn unwritable_directory_exits_with_its_path() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a-file");
    std::fs::write(&file, "not a directory").unwrap();
    let (code, output) = run_until_exit(&file.join("data"), &[]).await;
    assert!(matches!(code, Some(1 | 2)), "{code:?} {output}");
    assert!(output.contains("a-file/data"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_of_another_cluster_exits_with_2_and_names_both_clusters() {
    let mut nodes = Nodes::start(|_| {}).await;
    let cluster = nodes.cluster_id(0);
    nodes.clients(0).create_topic("orders", 1).await;
    nodes.stop(2).await;
    // At the stopped node's address, start a node that has the same id but belongs to another
    // cluster.
    let mut others = Nodes::start(|_| {}).await;
    let other = others.cluster_id(2);
    others.stop_all().await;
    let data_dir = others.config(2).node.data_dir.clone();
    let seeds = nodes.seeds();
    let flags = [format!("--seeds={}", seeds.join(",")), "--node-id=3".to_owned()];
    let mut process = Process::prepare(data_dir, &seeds[2], &flags);
    process.run();
    assert_eq!(process.wait_exit().await.code(), Some(2));
    let logged = process.log_output();
    assert!(logged.contains("node.data_dir"), "{logged}");
    assert!(logged.contains(&cluster) && logged.contains(&other), "{logged}");
    // The cluster is unaffected and accepts its own node again.
    nodes.clients(0).publish("orders", 0, &["x"]).await;
    nodes.run_all().await;
}

async fn publish(client: &Client, numbers: std::ops::Range<u32>) {
    publish_in_turn(client, "orders", numbers.map(|it| ("key", it.to_string()))).await;
}

/// Returns the length of a segment without its trailing zeroes.
fn used_bytes(segment: &Path) -> u64 {
    let bytes = std::fs::read(segment).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    used.next_multiple_of(8) as u64
}

/// Returns the last log index that the journals record as durable.
fn durable_index(data_dir: &Path, group: u64) -> u64 {
    let mut last = 0;
    for name in ["hard-state-a.journal", "hard-state-b.journal"] {
        let bytes = std::fs::read(data_dir.join(name)).unwrap();
        let words: Vec<u64> = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        for state in words.windows(4).filter(|state| state[0] == group | 1 << 62) {
            last = last.max(state[3]);
        }
    }
    last
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_and_lagging_replicas_wait_for_the_complete_one() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    client
        .admin()
        .create_topic(highwater_client::NewTopic::new("orders").partitions(1))
        .await
        .unwrap();
    publish(&client, 0..30).await;
    healthy(&client).await;
    let dir = partition_dir(&cluster.nodes[0]);
    let group = dir.file_name().unwrap().to_str().unwrap().parse().unwrap();
    let segment = segments(&dir).pop().unwrap();
    let short = used_bytes(&segment);
    cluster.nodes[1].kill();
    publish(&client, 30..100).await;
    // The log has the Raft group's five initial entries, the leader's first entry, and one entry
    // per event.
    until("the durable index being recorded", || async {
        durable_index(&cluster.nodes[0].data_dir, group) >= 5 + 1 + 100
            && short < used_bytes(&segment)
    })
    .await;
    cluster.nodes[0].kill();
    cluster.nodes[2].kill();
    // Replay and empty the journal, which would restore the entries.
    drop(JournaledDisk::open(Arc::new(RealDisk::new()), &cluster.nodes[0].data_dir).unwrap());
    File::options().write(true).open(&segment).unwrap().set_len(short).unwrap();
    // These two form a majority, but both have only a prefix of the log.
    cluster.nodes[0].run();
    cluster.nodes[1].run();
    until("the loss being reported", || async {
        let health = client.admin().health().await;
        health.is_ok_and(|health| {
            let problems = health.problems.join("\n");
            problems.contains("quarantined on node 1") && problems.contains("no leader")
        })
    })
    .await;
    cluster.nodes[2].run();
    healthy(&client).await;
    let values: Vec<String> =
        read_all(&client, "orders").await.remove(0).into_iter().map(|record| record.2).collect();
    assert_eq!(values, (0..100).map(|number: u32| number.to_string()).collect::<Vec<_>>());
}
