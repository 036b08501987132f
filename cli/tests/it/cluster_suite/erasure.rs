//! The claims of `docs/guides/erasing-data.md`. Each test searches the data directories.

use std::path::{Path, PathBuf};

use highwater_remote::MemoryStore;
use highwater_testing::{Config, until};

use crate::cluster::Cluster;
use crate::nodes::Nodes;
use crate::{stdout, tiered};

const SECRET: &str = "ada@example.org";

fn check_often(config: &mut Config) {
    config.topics.retention_check_ms = 50;
    config.schedules.partitions = 1;
}

fn files_with(path: &Path, text: &str) -> Vec<PathBuf> {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flatten().flat_map(|entry| files_with(&entry.path(), text)).collect();
    }
    // A file may disappear meanwhile, and the admin socket cannot be read.
    let bytes = std::fs::read(path).unwrap_or_default();
    let has_text = String::from_utf8_lossy(&bytes).contains(text);
    Vec::from_iter(has_text.then(|| path.to_owned()))
}

impl Nodes {
    fn copies(&self) -> Vec<PathBuf> {
        self.data_dirs.iter().flat_map(|dir| files_with(dir, SECRET)).collect()
    }

    /// Publishes lines, in which `SECRET` stands for the personal data.
    fn store(&self, line: &str, input: &str) {
        self.produce(line, &input.replace("SECRET", SECRET));
        assert!(!self.copies().is_empty(), "the search finds nothing");
    }

    fn until_erased(&self) {
        // The second search covers a file that was written behind the first.
        self.runtime.block_on(until("the erasure", || async {
            self.copies().is_empty() && self.copies().is_empty()
        }));
    }
}

#[test]
fn deleted_topic_is_erased_on_every_node() {
    let nodes = Nodes::start_with(3, check_often);
    nodes.run_ok("topic create people");
    nodes.store("produce people", "SECRET\n");
    nodes.store("produce people --delay 1d", "SECRET\n");
    nodes.run_ok("topic delete people");
    nodes.until_erased();
}

#[test]
fn erasure_continues_after_a_crash() {
    let nodes = Nodes::start_with(1, check_often);
    for topic in ["deleted", "trimmed"] {
        nodes.run_ok(&format!("topic create {topic}"));
        nodes.store(&format!("produce {topic}"), "SECRET\nkept\n");
    }
    nodes.run_ok("topic trim trimmed --to 1");
    nodes.run_ok("topic delete deleted");
    nodes.kill(&[0]);
    nodes.restart(&[0], || ());
    nodes.until_erased();
    assert_eq!(nodes.run_ok("consume trimmed"), "kept\n");
}

#[test]
fn trim_within_a_batch_erases_only_the_events_before_its_offset() {
    let nodes = Nodes::start_with(3, check_often);
    nodes.run_ok("topic create people -p1");
    nodes.store("produce people", "SECRET\nSECRET\nsecond\n");
    nodes.produce("produce people", "third\n");
    nodes.run_ok("topic trim people --to 2");
    nodes.until_erased();
    nodes.produce("produce people", "fourth\n");
    nodes.kill(&[0, 1, 2]);
    nodes.restart(&[0, 1, 2], || ());
    assert_eq!(nodes.run_ok("consume people -f %o:%v,"), "2:second,3:third,4:fourth,");

    nodes.store("produce people", "SECRET\n");
    nodes.run_ok("topic trim people --to end");
    nodes.until_erased();
    nodes.run_ok("cluster health --wait");
}

#[test]
fn erased_topic_can_still_be_tiered() {
    let store = MemoryStore::new();
    let with_store = tiered::with_store(&store);
    let nodes = Nodes::start_with(1, move |config| {
        with_store(config);
        check_often(config);
    });
    nodes.run_ok("topic create people -p1");
    nodes.store("produce people", "SECRET\nsecond\n");
    nodes.runtime.block_on(async {
        let client = nodes.cluster.client().await;
        let transaction = client.transaction("import").begin().await.unwrap();
        transaction.send("people", "aborted").await.unwrap().await.unwrap();
        transaction.abort().await.unwrap();
    });
    nodes.produce("produce people", "third\n");
    nodes.run_ok("topic trim people --to 1");
    nodes.until_erased();
    nodes.run_ok("topic alter people -cremote.storage.enable=true");
    nodes.until_output("remote status -o json", r#""pending_start_offset": 5"#);
    assert_eq!(nodes.run_ok("consume people"), "second\nthird\n");
}

#[test]
fn trim_erases_the_local_segment_of_a_tiered_topic() {
    let store = MemoryStore::new();
    let with_store = tiered::with_store(&store);
    let nodes = Nodes::start_with(3, move |config| {
        with_store(config);
        check_often(config);
    });
    nodes.run_ok("topic create people -p1 -cremote.storage.enable=true");
    nodes.store("produce people", "SECRET\nbob@example.org\n");
    nodes.until_output("remote status -o json", r#""pending_start_offset": 2"#);
    nodes.produce("produce people", "third\n");
    nodes.run_ok("topic trim people --to 1");
    nodes.until_erased();
    nodes.produce("produce people", "fourth\n");
    nodes.until_output("remote status -o json", r#""pending_start_offset": 4"#);

    // The rewritten segment follows local retention like any other.
    let is_local = || nodes.data_dirs.iter().any(|dir| !files_with(dir, "bob@").is_empty());
    assert!(is_local());
    nodes.run_ok("topic alter people -clocal.retention.ms=1h");
    nodes.cluster.advance(std::time::Duration::from_hours(2));
    nodes.runtime.block_on(until("local retention", || async { !is_local() }));
    nodes.kill(&[0, 1, 2]);
    nodes.restart(&[0, 1, 2], || ());
    assert_eq!(nodes.run_ok("consume people"), "bob@example.org\nthird\nfourth\n");
}

#[test]
fn trim_erases_the_copy_of_a_mirror() {
    let source = Cluster::start_with(|config| config.kafka.listen = Some("127.0.0.1:0".into()));
    let publish = |lines: &str| source.produce(&["produce", "people"], lines.as_bytes());
    source.run_ok(&["topic", "create", "people", "-p1"]);
    assert!(publish(&format!("{SECRET}\nkept\n")).status.success());
    let servers = vec![source.broker.kafka_addr().unwrap().to_string()];
    let standby = Nodes::start_with(1, move |config| {
        check_often(config);
        config.mirrors.sync_interval_ms = 100;
        config.mirrors.sources.entry("old".to_owned()).or_default().servers.clone_from(&servers);
    });
    standby.run_ok("mirror create old --topics people");
    standby.until_output("consume people", SECRET);
    source.run_ok(&["topic", "trim", "people", "--to", "1", "--yes"]);
    standby.until_erased();
    assert!(publish("later\n").status.success());
    standby.until_output("consume people", "later");
    standby.run_ok("mirror promote old");
    assert_eq!(standby.run_ok("consume people"), "kept\nlater\n");
}

#[test]
fn trim_does_not_wait_for_the_copy_of_a_compacted_partition() {
    let nodes = Nodes::start_with(3, |config| {
        check_often(config);
        config.cluster_move_bytes_per_second = 128 << 10;
    });
    let settings =
        "-ccleanup.policy=compact,delete -cmax.compaction.lag.ms=1s -csegment.bytes=1MiB";
    nodes.run_ok(&format!("topic create people -p1 -r1 {settings}"));
    nodes.run_ok("cluster move people -p0 --to 1");
    nodes.run_ok("cluster health --wait");
    let line = |key, value| format!("{{\"key\": \"{key}\", \"value\": \"{value}\"}}\n");
    // Their copy takes longer than the test waits.
    let others = String::from_iter((1..240).map(|key| line(key, "x".repeat(50_000))));
    nodes.store("produce people --input json", &(line(0, "SECRET".into()) + &others));
    nodes.produce("produce people --input json", &line(239, "last".into()));
    nodes.runtime.block_on(until("compaction", || async {
        nodes.run_ok("consume people --offset 239 -f %o,") == "240,"
    }));
    nodes.run_ok("cluster move people -p0 --to 2");
    let is_copied = || async { !files_with(&nodes.data_dirs[1], SECRET).is_empty() };
    nodes.runtime.block_on(until("the first file", is_copied));
    nodes.run_ok("topic trim people --to 1");
    nodes.until_erased();
    assert!(stdout(&nodes.run("cluster health")).contains("is moving"));
}

#[test]
fn trim_erases_the_log_of_a_replica_that_is_still_catching_up() {
    let nodes = Nodes::start_with(2, |config| {
        check_often(config);
        config.cluster_move_bytes_per_second = 128 << 10;
    });
    nodes.run_ok("topic create people -p1 -r1");
    nodes.move_to("people", 1);
    nodes.store("produce people", "SECRET\n");
    // Their copy takes longer than the test waits.
    nodes.produce("produce people", &format!("{:50000}\n", "x").repeat(400));
    nodes.run_ok("cluster move people -p0 --to 2");
    let is_copied = || async { !files_with(&nodes.data_dirs[1], SECRET).is_empty() };
    nodes.runtime.block_on(until("the first event", is_copied));
    nodes.run_ok("topic trim people --to 1");
    nodes.until_erased();
    assert!(stdout(&nodes.run("cluster health")).contains("is moving"));
}

#[test]
fn copy_of_a_compacted_partition_ends_although_trims_keep_rewriting_it() {
    let nodes = Nodes::start_with(2, |config| {
        // A trim is erased after two sweeps, in half the time that the whole file takes to copy.
        config.topics.retention_check_ms = 500;
        config.cluster_move_bytes_per_second = 2 << 20;
    });
    let settings = "-ccleanup.policy=compact,delete -cmax.compaction.lag.ms=1s";
    nodes.run_ok(&format!("topic create people -p1 -r1 {settings}"));
    nodes.move_to("people", 1);
    let line = |key, value| format!("{{\"key\": \"{key}\", \"value\": \"{value}\"}}\n");
    let events = String::from_iter((0..240).map(|key| line(key, format!("<{key}>{:50000}", ""))));
    nodes.produce("produce people --input json", &events);
    nodes.produce("produce people --input json", &line(239, "last".into()));
    nodes.runtime.block_on(until("compaction", || async {
        nodes.run_ok("consume people --offset 239 -f %o,") == "240,"
    }));
    nodes.run_ok("cluster move people -p0 --to 2");
    let mut trimmed = 0;
    while !nodes.is_on("people", 2) {
        assert!(trimmed < 30, "the copy starts again after each trim");
        let value = format!("<{trimmed}>  ");
        trimmed += 1;
        nodes.run_ok(&format!("topic trim people --to {trimmed}"));
        let is_erased = || async { files_with(&nodes.data_dirs[0], &value).is_empty() };
        nodes.runtime.block_on(until("the erasure", is_erased));
    }
    assert_eq!(nodes.run_ok("consume people -f %o,").matches(',').count(), 240 - trimmed);
}

#[test]
fn tombstone_erases_the_values_of_its_key() {
    let nodes = Nodes::start_with(1, check_often);
    nodes.run_ok("topic create people -p1 -ccleanup.policy=compact -cmax.compaction.lag.ms=1s");
    nodes.store("produce people -k 7", "SECRET\n");
    nodes.produce("produce people --input json", r#"{"key": "7", "value": null}"#);
    nodes.until_erased();
}

#[test]
fn expired_segment_is_erased() {
    let nodes = Nodes::start_with(1, check_often);
    nodes.run_ok("topic create people -p1 -cretention.ms=1h");
    nodes.store("produce people", "SECRET\n");
    nodes.cluster.advance(std::time::Duration::from_hours(2));
    nodes.until_erased();
}

#[test]
fn idle_partition_expires_after_all_of_it_was_compacted() {
    let nodes = Nodes::start_with(1, check_often);
    let settings = "-ccleanup.policy=compact,delete -cmax.compaction.lag.ms=1s -cretention.ms=1h";
    nodes.run_ok(&format!("topic create people -p1 {settings}"));
    nodes.store("produce people -k 7", "old\nSECRET\n");
    let is_compacted = || async { nodes.run_ok("consume people").lines().count() == 1 };
    nodes.runtime.block_on(until("compaction", is_compacted));
    nodes.cluster.advance(std::time::Duration::from_hours(2));
    nodes.until_erased();
}

#[test]
fn expired_events_are_erased_from_a_recycled_file() {
    let nodes = Nodes::start_with(1, |config| config.topics.retention_check_ms = 500);
    nodes.run_ok("topic create people -p1 -csegment.bytes=1MiB -cretention.ms=1h");
    nodes.store("produce people", &format!("{}SECRET\n", "x".repeat(1000)).repeat(5000));
    nodes.cluster.advance(std::time::Duration::from_hours(2));
    nodes.runtime.block_on(until("retention", || async {
        nodes.copies().iter().all(|path| path.extension().is_none_or(|it| it != "log"))
    }));
    // These events roll into a recycled file, and overwrite only its start.
    nodes.produce("produce people", &format!("{}\n", "y".repeat(1000)).repeat(1100));
    nodes.until_erased();
}

#[test]
fn cancelled_schedule_is_erased() {
    let nodes = Nodes::start_with(3, check_often);
    nodes.run_ok("topic create reminders");
    nodes.produce("produce reminders --delay 1d --id other", "kept\n");
    nodes.store("produce reminders --delay 1d --id reminder", "SECRET\n");
    nodes.run_ok("schedule cancel reminder");
    nodes.until_erased();
    assert!(nodes.run_ok("schedule describe other").contains("kept"));
}

#[test]
fn dead_letter_and_backup_remain_until_they_are_deleted_too() {
    let nodes = Nodes::start_with(1, check_often);
    nodes.run_ok("topic create people -p1");
    nodes.run_ok("queue create mail --topic people");
    nodes.store("produce people", "SECRET\n");
    nodes.runtime.block_on(async {
        let client = nodes.cluster.client().await;
        let mut messages = client.queue("mail").limit(1).subscribe().await.unwrap();
        let message = futures::StreamExt::next(&mut messages).await.unwrap().unwrap();
        message.reject("no mailbox").await.unwrap();
        nodes.cluster.expect_queue_finished("mail").await;
    });
    let backup = nodes.dir.path().join("backup");
    nodes.run_ok(&format!("backup create {}", backup.display()));
    nodes.run_ok("topic trim people --to end");
    assert!(stdout(&nodes.run("consume mail.dead-letter")).contains(SECRET));
    nodes.run_ok("topic trim mail.dead-letter --to end");
    nodes.until_erased();
    assert!(!files_with(&backup, SECRET).is_empty());
    let new = nodes.dir.path().join("new-backup");
    nodes.run_ok(&format!("backup create {}", new.display()));
    assert!(files_with(&new, SECRET).is_empty());
}
