//! Backups and restores that are paused at a chosen request while the cluster changes.

use std::fs;
use std::process::{Child, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use highwater_broker::error::BrokerError;
use highwater_broker::{BrokerOptions, FaultHook, FaultPoint};
use highwater_client::{Start, StoredBatch};
use highwater_testing::until;

use super::transactions::{begin, commit};
use super::{admin, assert_exit, backup_path, contents, create, files, publish, spawn};
use crate::cluster::Cluster;

/// A broker that can make requests of one kind fail with a retriable error.
struct GatedBroker {
    cluster: Cluster,
    /// The number of requests that may still pass; negative once one was rejected.
    budget: Arc<AtomicI64>,
}

impl GatedBroker {
    fn start(gated: FaultPoint) -> Self {
        let budget = Arc::new(AtomicI64::new(i64::MAX));
        let left = Arc::clone(&budget);
        let hook: FaultHook = Arc::new(move |point, _| match point {
            _ if point != gated || left.fetch_sub(1, SeqCst) > 0 => Ok(()),
            _ => Err(BrokerError::NotReady { why: "paused by the test".to_owned() }),
        });
        let options = BrokerOptions { screen: Some(hook), ..BrokerOptions::default() };
        let cluster =
            Cluster::start_with_options(options, |config| config.topics.retention_check_ms = 10);
        Self { cluster, budget }
    }

    /// Starts a command, and returns once it is stuck after `requests` gated requests.
    fn pause_after(&self, requests: i64, arguments: &[&str]) -> Child {
        let Self { cluster, budget } = self;
        budget.store(requests, SeqCst);
        let arguments = [&["--server", &cluster.server, "--timeout", "5m"], arguments].concat();
        let child = spawn(cluster.dir.path(), &arguments);
        cluster
            .runtime
            .block_on(until("the command is paused", || async { budget.load(SeqCst) < 0 }));
        child
    }

    fn resume(&self, child: Child) -> Output {
        self.budget.store(i64::MAX, SeqCst);
        child.wait_with_output().expect("the command exits")
    }

    fn kill(&self, mut child: Child) {
        child.kill().expect("the command is killed");
        self.resume(child);
    }
}

#[test]
fn partition_that_does_not_respond_fails_the_run() {
    let gated = GatedBroker::start(FaultPoint::Read);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    cluster.run_ok(&["topic", "create", "orders", "-p", "2"]);
    gated.budget.store(0, SeqCst);
    let arguments = ["--server", &cluster.server, "--timeout", "3s", "backup", "create", path];
    let failed = crate::cli(cluster.dir.path(), &arguments);
    assert_exit(&failed, 5, "partition 0 of 'orders', partition 1 of 'orders'");
    assert_exit(&cluster.cli(&["backup", "verify", path]), 3, "no completed backup");
}

#[test]
fn killed_run_changes_nothing_and_the_next_one_cleans_up() {
    let gated = GatedBroker::start(FaultPoint::Read);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    create(cluster, "a", "one\n");
    cluster.run_ok(&["backup", "create", path]);
    let before = files(path);
    create(cluster, "b", &format!("{}\n", "x".repeat(500_000)).repeat(10));
    // Allow the request for the bounds, and the first of two fetches.
    gated.kill(gated.pause_after(2, &["backup", "create", path, "--topics", "b"]));
    let mut after = files(path);
    assert!(after.len() > before.len());
    after.retain(|file, _| !file.to_string_lossy().contains(".incomplete-run"));
    assert_eq!(after, before);
    cluster.run_ok(&["backup", "create", path]);
    assert!(!fs::exists(format!("{path}/.incomplete-run")).unwrap());
    cluster.run_ok(&["backup", "verify", path]);
}

#[test]
fn run_takes_a_new_cut_if_a_queues_topic_is_trimmed() {
    let gated = GatedBroker::start(FaultPoint::Read);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    create(cluster, "orders", "one\ntwo\nthree\n");
    cluster.run_ok(&[
        "queue",
        "create",
        "jobs",
        "--topic",
        "orders",
        "--retention",
        "acknowledged",
    ]);
    let backup = gated.pause_after(1, &["backup", "create", path, "--topics", "orders"]);
    cluster.run_ok(&["topic", "trim", "orders", "-p", "0", "--to", "2", "--yes"]);
    assert_exit(&gated.resume(backup), 0, "");
    cluster.run_ok(&["backup", "verify", path]);
}

#[test]
fn records_deleted_during_a_run_are_reported_and_the_rest_is_saved() {
    let gated = GatedBroker::start(FaultPoint::Read);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    create(cluster, "orders", "one\ntwo\nthree\n");
    create(cluster, "temporary", "one\n");
    let backup = gated.pause_after(2, &["backup", "create", path]);
    cluster.run_ok(&["topic", "trim", "orders", "-p", "0", "--to", "2", "--yes"]);
    cluster.run_ok(&["topic", "delete", "temporary", "--yes"]);
    let missing = "offsets 0 to 1 of partition 0 of 'orders'; topic 'temporary'";
    assert_exit(&gated.resume(backup), 1, missing);
    assert_exit(&cluster.cli(&["backup", "restore", path, "--as", "copy"]), 0, missing);
    assert_eq!(cluster.run_ok(&["consume", "copy"]), "three\n");
}

#[test]
fn run_that_a_deletion_overtakes_keeps_what_it_had_copied() {
    let gated = GatedBroker::start(FaultPoint::Read);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    create(cluster, "orders", &format!("{}\n", "x".repeat(500_000)).repeat(12));
    // Allow the request for the bounds, and the first fetch.
    let backup = gated.pause_after(2, &["backup", "create", path]);
    cluster.run_ok(&["topic", "trim", "orders", "-p", "0", "--to", "11", "--yes"]);
    assert_exit(&gated.resume(backup), 1, "to 10 of partition 0 of 'orders'");
    assert_exit(&cluster.cli(&["backup", "restore", path, "--as", "copy"]), 0, "");
    let offsets = cluster.run_ok(&["consume", "copy", "-f", "%o,"]);
    assert!(offsets.starts_with("0,1,") && offsets.ends_with(",11,"), "{offsets}");
}

#[test]
fn restore_warns_that_a_run_has_lost_its_only_topic() {
    let gated = GatedBroker::start(FaultPoint::Read);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    create(cluster, "temporary", "one\n");
    let backup = gated.pause_after(1, &["backup", "create", path]);
    cluster.run_ok(&["topic", "delete", "temporary", "--yes"]);
    assert_exit(&gated.resume(backup), 1, "topic 'temporary'");
    assert_exit(&cluster.cli(&["backup", "restore", path]), 0, "it lacks topic 'temporary'");
}

#[test]
fn compaction_during_a_run_neither_loses_a_key_nor_brings_one_back() {
    let gated = GatedBroker::start(FaultPoint::Read);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    let settings = ["cleanup.policy=compact", "segment.bytes=1048576", "delete.retention.ms=0"];
    let mut arguments = vec!["topic", "create", "table", "-c", "min.compaction.lag.ms=86400000"];
    arguments.extend(settings.iter().flat_map(|setting| ["-c", setting]));
    cluster.run_ok(&arguments);
    let write = |key: &str, value: Option<&str>| {
        let line = serde_json::json!({"key": key, "value": value}).to_string();
        assert_exit(
            &cluster.produce(&["produce", "table", "--input", "json"], line.as_bytes()),
            0,
            "",
        );
    };
    let filler = "x".repeat(900_000);
    write("deleted", Some("1"));
    (0..5).for_each(|_| write("filler", Some(&filler)));
    write("deleted", None);
    write("updated", Some("1"));

    // The first fetch has read 'deleted', but neither its tombstone nor 'updated'.
    let backup = gated.pause_after(2, &["backup", "create", path]);
    write("updated", Some("2"));
    (0..3).for_each(|_| write("filler", Some(&filler)));
    cluster.run_ok(&["topic", "alter", "table", "-c", "min.compaction.lag.ms=0", "--yes"]);
    // Subscriptions are gated too, so this reads the broker's files.
    cluster.runtime.block_on(until("the tombstone has expired", || async {
        !has_key(&cluster.dir.path().join("data/groups"), b"deleted")
    }));
    assert_exit(&gated.resume(backup), 0, "");

    cluster.run_ok(&["backup", "restore", path, "--as", "copy", "-c", "cleanup.policy=delete"]);
    let restored = cluster.run_ok(&["consume", "copy", "-f", "%k=%v\\n"]);
    let restored: Vec<&str> = restored.lines().filter(|line| !line.starts_with("filler")).collect();
    assert_eq!(restored, ["updated=2"]);
}

#[test]
fn transaction_during_a_run_stays_whole_even_if_compaction_passes_the_cut() {
    for (compacts, table, log) in
        [(false, "replaced\n", "first\n"), (true, "new\n", "first\nsecond\n")]
    {
        let gated = GatedBroker::start(FaultPoint::Read);
        let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
        cluster.run_ok(&["topic", "create", "table", "-c", "cleanup.policy=compact"]);
        cluster.run_ok(&["topic", "create", "log"]);
        commit(cluster, begin(cluster, "writer", &[("table", "replaced"), ("log", "first")]));
        let backup = gated.pause_after(2, &["backup", "create", path]);
        commit(cluster, begin(cluster, "writer", &[("table", "new"), ("log", "second")]));
        if compacts {
            cluster.run_ok(&["topic", "alter", "table", "-c", "max.compaction.lag.ms=1", "--yes"]);
            cluster.runtime.block_on(until("the old value is removed", || async {
                !has_key(&cluster.dir.path().join("data/groups"), b"replaced")
            }));
        }
        assert_exit(&gated.resume(backup), 0, "");
        cluster.run_ok(&["backup", "restore", path, "--as", "old-{topic}"]);
        assert_eq!(
            ["old-table", "old-log"].map(|it| cluster.run_ok(&["consume", it])),
            [table, log]
        );
    }
}

#[test]
fn compaction_between_two_runs_does_not_bring_a_key_back() {
    let gated = GatedBroker::start(FaultPoint::Read);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    let write = |lines: &str| {
        assert_exit(
            &cluster.produce(&["produce", "table", "--input", "json"], lines.as_bytes()),
            0,
            "",
        );
    };
    cluster.run_ok(&["topic", "create", "table", "-c", "delete.retention.ms=0"]);
    write(r#"{"key": "deleted", "value": "1"}"#);
    write(r#"{"key": "kept", "value": "1"}"#);
    cluster.run_ok(&["backup", "create", path]);
    write(r#"{"key": "deleted", "value": null}"#);
    write(r#"{"key": "last", "value": "1"}"#);
    let compact = ["-c", "cleanup.policy=compact", "-c", "max.compaction.lag.ms=1"];
    cluster.run_ok(&[&["topic", "alter", "table", "--yes"], &compact[..]].concat());
    cluster.runtime.block_on(until("the tombstone has expired", || async {
        !has_key(&cluster.dir.path().join("data/groups"), b"deleted")
    }));
    cluster.run_ok(&["topic", "alter", "table", "-c", "cleanup.policy=delete", "--yes"]);

    cluster.run_ok(&["backup", "create", path]);
    cluster.run_ok(&["backup", "restore", path, "--as", "copy"]);
    assert_eq!(cluster.run_ok(&["consume", "copy", "-f", "%k\\n"]), "kept\nlast\n");
}

/// Whether a segment below `directory` may contain `key`. Also returns true if a read fails,
/// because the broker may be replacing files.
fn has_key(directory: &std::path::Path, key: &[u8]) -> bool {
    let Ok(entries) = fs::read_dir(directory) else { return true };
    entries.flatten().map(|entry| entry.path()).any(|path| match path.metadata() {
        Err(_) => true,
        Ok(metadata) if metadata.is_dir() => has_key(&path, key),
        Ok(_) if path.extension().is_none_or(|extension| extension != "log") => false,
        Ok(_) => fs::read(path)
            .map_or(true, |bytes| bytes.windows(key.len()).any(|window| window == key)),
    })
}

/// Saves topics 'a' and 'b' with a committed offset, and kills a restore before its commit.
fn interrupted_restore(gated: &GatedBroker, path: &str) {
    let source = Cluster::start();
    for topic in ["a", "b"] {
        source.run_ok(&["topic", "create", topic, "-c", "retention.ms=86400000"]);
        publish(&source, topic, "one\n");
        publish(&source, topic, "two\n");
    }
    source.run_ok(&["consume", "a", "-g", "billing", "-o", "start", "-n", "1"]);
    source.run_ok(&["backup", "create", path]);
    gated.kill(gated.pause_after(0, &["backup", "restore", path]));
}

fn settings_of(cluster: &Cluster, topic: &str) -> Vec<(String, String)> {
    let topics = cluster.runtime.block_on(admin(cluster).list_topics(false)).expect("topics");
    topics
        .into_iter()
        .filter(|listing| listing.name == topic)
        .flat_map(|listing| listing.config)
        .collect()
}

/// Resets 'b' to the state of a restore that has written only one batch. Returns all its batches.
fn rewind_b(cluster: &Cluster) -> Vec<StoredBatch> {
    let admin = admin(cluster);
    let mut new = highwater_client::NewTopic::new("b");
    new.config.extend(settings_of(cluster, "b"));
    let rewind = async {
        let batches = admin.fetch_batches_by_id("b", "", 0, Start::Earliest, 0).await?.batches;
        admin.delete_topic("b").await?;
        admin.create_topic(new).await?;
        admin.restore_batches("b", 0, 0, &batches[..1], 1).await.map(|()| batches)
    };
    cluster.runtime.block_on(rewind).expect("the topic is replaced")
}

#[test]
fn killed_restore_keeps_retention_suspended_and_resumes() {
    let gated = GatedBroker::start(FaultPoint::Commit);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    interrupted_restore(&gated, path);
    assert!(settings_of(cluster, "a").contains(&("retention.ms".into(), "-1".into())));
    let complete = contents(cluster, "b");
    assert_eq!(rewind_b(cluster).len(), 2);

    assert_exit(&cluster.cli(&["backup", "restore", path, "--topics", "a"]), 1, "unfinished");
    cluster.run_ok(&["backup", "restore", path]);
    assert_eq!(contents(cluster, "b"), complete);
    assert_eq!(settings_of(cluster, "a"), [("retention.ms".into(), "86400000".into())]);
    assert_eq!(cluster.run_ok(&["consume", "a", "-g", "billing", "-n", "1"]), "two\n");
    assert_exit(&cluster.cli(&["backup", "restore", path]), 1, "already exists");
}

#[test]
fn restore_interrupted_while_applying_settings_resumes() {
    let gated = GatedBroker::start(FaultPoint::Commit);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    interrupted_restore(&gated, path);
    cluster.run_ok(&["topic", "alter", "a", "--unset", "min.compaction.lag.ms", "--yes"]);
    cluster.run_ok(&["backup", "restore", path]);
    assert_eq!(settings_of(cluster, "b"), [("retention.ms".into(), "86400000".into())]);
}

#[test]
fn restore_resumes_after_an_event_was_added_to_a_full_partition() {
    let gated = GatedBroker::start(FaultPoint::Commit);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    interrupted_restore(&gated, path);
    publish(cluster, "b", "overdue\n");
    cluster.run_ok(&["backup", "restore", path]);
    assert_eq!(cluster.run_ok(&["consume", "b"]), "one\ntwo\noverdue\n");
}

#[test]
fn restore_does_not_resume_over_another_clients_record() {
    let gated = GatedBroker::start(FaultPoint::Commit);
    let (cluster, path) = (&gated.cluster, &backup_path(&gated.cluster));
    interrupted_restore(&gated, path);
    rewind_b(cluster);
    publish(cluster, "b", "foreign\n");
    let rejected = cluster.cli(&["backup", "restore", path]);
    assert_exit(&rejected, 1, "partition 0 of 'b' differs from the backup");
}
