//! `backup` against a real broker.

mod damage;
mod displacement;
mod interrupted;
mod limits;
mod model;
mod permissions;
mod queues;
mod restore;
mod runs;
mod schedules;
mod schemas;
pub(crate) mod transactions;
mod unreadable;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use highwater_client::{Admin, Client};

use crate::cluster::Cluster;
use crate::stderr;

/// Returns a topic's records with their partitions, offsets and timestamps.
fn contents(cluster: &Cluster, topic: &str) -> Vec<String> {
    let lines = cluster.run_ok(&["consume", topic, "-f", "%p %o %T %k=%v %h\\n"]);
    let mut lines: Vec<String> = lines.lines().map(str::to_owned).collect();
    // Partitions are read concurrently. A stable sort keeps the order within each.
    lines.sort_by_key(|line| line.split(' ').next().map(str::to_owned));
    lines
}

/// Returns the path of a backup directory that does not exist yet.
fn backup_path(cluster: &Cluster) -> String {
    cluster.dir.path().join("backup").to_str().expect("a UTF-8 path").to_owned()
}

/// Returns every file below a directory, with its contents.
fn files(directory: impl AsRef<Path>) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        match entry.expect("an entry").path() {
            path if path.metadata().expect("metadata").is_dir() => found.extend(files(path)),
            path => _ = found.insert(path.clone(), fs::read(path).expect("a file")),
        }
    }
    found
}

/// Starts a command without waiting for it.
pub(crate) fn spawn(configuration: &Path, arguments: &[&str]) -> Child {
    Command::new(env!("CARGO_BIN_EXE_broker-cli"))
        .args(arguments)
        .env("HIGHWATER_CLI_CONFIG", configuration.join("cli.toml"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("broker-cli starts")
}

/// Asserts the exit code, and that standard error contains `text`.
#[track_caller]
pub(crate) fn assert_exit(output: &Output, code: i32, text: &str) {
    assert_eq!(output.status.code(), Some(code), "{}", stderr(output));
    assert!(stderr(output).contains(text), "{text:?} is not in: {}", stderr(output));
}

#[track_caller]
fn publish(cluster: &Cluster, topic: &str, lines: &str) {
    assert_exit(&cluster.produce(&["produce", topic, "-p", "0"], lines.as_bytes()), 0, "");
}

/// Creates a topic with one record for each line.
fn create(cluster: &Cluster, topic: &str, lines: &str) {
    cluster.run_ok(&["topic", "create", topic]);
    publish(cluster, topic, lines);
}

fn topic_names(cluster: &Cluster) -> Vec<String> {
    let topics = cluster.runtime.block_on(admin(cluster).list_topics(false)).expect("topics");
    topics.into_iter().map(|topic| topic.name).collect()
}

fn admin(cluster: &Cluster) -> Admin {
    cluster.runtime.block_on(Client::connect(&cluster.server)).expect("a client").admin()
}

#[test]
fn url_is_not_taken_for_a_path() {
    let dir = tempfile::tempdir().unwrap();
    for command in [
        "backup create",
        "backup list",
        "backup verify",
        "backup restore",
        "backup prune --keep-last 1",
        "apply",
        "topic list --ca-file",
    ] {
        let socket = format!("unix:{}/absent.sock", dir.path().display());
        let mut arguments = vec!["--server", &socket];
        arguments.extend(command.split(' ').chain(["gs://events/nightly"]));
        assert_exit(&crate::cli(dir.path(), &arguments), 2, "gs:// URLs are not supported");
    }
}

#[test]
fn bucket_without_keys_is_rejected_before_any_request() {
    let dir = tempfile::tempdir().unwrap();
    for command in ["backup list", "backup create", "topic restore orders --from"] {
        let output = Command::new(env!("CARGO_BIN_EXE_broker-cli"))
            .args(["--server", &format!("unix:{}/absent.sock", dir.path().display())])
            .args(command.split(' ').chain(["s3://events/nightly"]))
            .env_clear()
            .env("HIGHWATER_CLI_CONFIG", dir.path().join("cli.toml"))
            .env("AWS_ENDPOINT_URL", format!("http://{}", crate::unused_address()))
            // With one key, even a client that skipped this check would query no metadata service.
            .env("AWS_ACCESS_KEY_ID", "id")
            .output();
        assert_exit(&output.unwrap(), 2, "AWS_SECRET_ACCESS_KEY is not set");
    }
}

#[test]
fn format_1_is_reported_to_lack_queues_schedules_and_schemas() {
    let dir = tempfile::tempdir().unwrap();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/backup-format-1");
    let verified = crate::cli(dir.path(), &["backup", "verify", path]);
    assert_exit(&verified, 0, "none of: queues, schedules, schemas");
    let listed = crate::stdout(&crate::cli(dir.path(), &["backup", "list", path]));
    assert!(listed.contains("topics and offsets only"), "{listed}");
}

#[test]
fn largest_event_is_restored_even_after_the_limit_was_lowered() {
    let cluster = Cluster::start();
    let path = backup_path(&cluster);
    cluster.run_ok(&["topic", "create", "scans", "-c", "max.message.bytes=20MiB"]);
    let lines = format!("before\n{}\nafter\n", "x".repeat(20 << 20));
    publish(&cluster, "scans", &lines);
    cluster.run_ok(&["topic", "alter", "scans", "-c", "max.message.bytes=1000"]);
    cluster.run_ok(&["backup", "create", &path]);
    cluster.run_ok(&["backup", "restore", &path, "--as", "old-{topic}"]);
    assert!(cluster.run_ok(&["consume", "old-scans", "-f", "%v\\n"]) == lines);
}

#[test]
fn backup_restores_topics_and_committed_offsets() {
    let cluster = Cluster::start();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("nightly");
    let path = path.to_str().unwrap();
    cluster.run_ok(&["topic", "create", "orders", "-p", "2", "-c", "cleanup.policy=compact"]);
    let keyed = ["produce", "orders", "--key-separator", ":", "-H", "a=b"];
    assert!(cluster.produce(&keyed, b"a:one\nb:two\nc:three\n").status.success());
    let tombstone = ["produce", "orders", "--input", "json"];
    assert!(cluster.produce(&tombstone, b"{\"key\":\"a\",\"value\":null}\n").status.success());
    cluster.run_ok(&["consume", "orders", "-g", "billing", "-o", "start", "-n", "2"]);

    let first = cluster.cli(&["backup", "create", path]);
    assert!(
        stderr(&first).contains("4 new records; in total 4 records of 1 topic,"),
        "{}",
        stderr(&first)
    );
    assert!(cluster.produce(&keyed, b"d:four\n").status.success());
    let second = cluster.cli(&["backup", "create", path]);
    assert!(stderr(&second).contains("1 new record; in total 5 records"), "{}", stderr(&second));

    let conflict = cluster.cli(&["backup", "restore", path]);
    assert_eq!(conflict.status.code(), Some(1), "{}", stderr(&conflict));
    assert!(stderr(&conflict).contains("--as"), "{}", stderr(&conflict));
    cluster.run_ok(&["backup", "restore", path, "--as", "old-{topic}"]);
    assert_eq!(contents(&cluster, "old-orders"), contents(&cluster, "orders"));
    let policy = &cluster.json(&["topic", "describe", "old-orders", "-o", "json"])["config"];
    assert_eq!(policy["cleanup.policy"], "compact");
    // The group has the same lag in the restored topic as in the original.
    let lag = cluster.json(&["group", "lag", "billing", "-o", "json"]);
    let lags = |topic: &str| {
        let partitions = lag["partitions"].as_array().unwrap().iter();
        let mut lags: Vec<String> = partitions
            .filter(|partition| partition["topic"] == topic)
            .map(|partition| format!("{} {}", partition["partition"], partition["lag"]))
            .collect();
        lags.sort();
        lags
    };
    assert!(!lags("orders").is_empty());
    assert_eq!(lags("old-orders"), lags("orders"));
}

#[test]
fn offsets_are_preserved_for_trimmed_and_empty_partitions() {
    let cluster = Cluster::start();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    for (topic, to) in [("some", "2"), ("none", "3")] {
        cluster.run_ok(&["topic", "create", topic]);
        assert!(cluster.produce(&["produce", topic], b"one\ntwo\nthree\n").status.success());
        cluster.run_ok(&["topic", "trim", topic, "-p", "0", "--to", to, "--yes"]);
    }
    cluster.run_ok(&["backup", "create", path]);
    // The second run appends to the data of the first.
    cluster.publish("some", "four\n");
    cluster.run_ok(&["backup", "create", path]);
    for topic in ["some", "none"] {
        cluster.run_ok(&["topic", "delete", topic, "--yes"]);
    }
    cluster.run_ok(&["backup", "restore", path]);
    let ends = |topic: &str| {
        let described = cluster.json(&["topic", "describe", topic, "-o", "json"]);
        let partition = &described["partitions"][0];
        (partition["log_start_offset"].as_i64(), partition["high_watermark"].as_i64())
    };
    assert_eq!((ends("some"), ends("none")), ((Some(2), Some(4)), (Some(3), Some(3))));
    assert_eq!(cluster.run_ok(&["consume", "some", "-f", "%o %v\\n"]), "2 three\n3 four\n");
    cluster.publish("none", "four\n");
    assert_eq!(cluster.run_ok(&["consume", "none", "-f", "%o %v\\n"]), "3 four\n");
}
