//! Queues in backups.

use highwater_testing::until;
use serde_json::json;

use super::{assert_exit, backup_path, publish};
use crate::cluster::Cluster;
use crate::queues::{consume, start, wait_for_dead_letters};

#[test]
fn restored_queue_delivers_exactly_the_unfinished_messages() {
    let cluster = start(&["--order", "key", "--lock", "1m"], "a:0\nb:1\nb:2\nc:3\nd:4\ne:5\n");
    let path = &backup_path(&cluster);
    consume(&cluster, "jobs", &["-n", "1", "--reject"]);
    consume(&cluster, "jobs", &["-n", "1", "--retry-after", "1h"]);
    assert_eq!(consume(&cluster, "jobs", &["-n", "2"]), "3\n4\n");
    wait_for_dead_letters(&cluster, 1);
    assert_eq!(cluster.json(&["backup", "create", path, "-o", "json"])["queues"], json!(["jobs"]));
    let rest = |cluster, queue| {
        let mut values: Vec<_> = consume(cluster, queue, &[]).lines().map(str::to_owned).collect();
        values.sort();
        assert_eq!(values, ["1", "2", "5"], "{queue}");
    };

    let target = Cluster::start();
    target.run_ok(&["topic", "create", "other"]);
    target.run_ok(&["queue", "create", "jobs", "--topic", "other", "--on-failure", "drop"]);
    assert_exit(&target.cli(&["backup", "restore", path]), 1, "queue 'jobs' already exists");
    let skipping = ["backup", "restore", path, "--skip-queues", "j*", "--dry-run", "-o", "json"];
    assert_eq!(target.json(&skipping)["queues"], json!([]));
    target.run_ok(&["queue", "delete", "jobs", "--yes"]);
    target.run_ok(&["backup", "restore", path]);
    assert_eq!(target.run_ok(&["export"]).matches("lock: 1m\n      order: key\n").count(), 1);
    rest(&target, "jobs");
    target.run_ok(&["queue", "redrive", "jobs"]);
    assert_eq!(consume(&target, "jobs", &[]), "0\n");

    cluster.run_ok(&["backup", "restore", path, "--topics", "orders", "--as", "copy"]);
    rest(&cluster, "copy.jobs");
    // The queue outlives its topic, and the restore replaces it.
    cluster.run_ok(&["topic", "delete", "orders", "--yes"]);
    cluster.run_ok(&["backup", "restore", path, "--topics", "orders"]);
    rest(&cluster, "jobs");
}

#[test]
fn share_group_is_configured_by_a_restore_unless_it_has_a_configuration() {
    let configure = |cluster: &Cluster, limit: u32, rest: &str| {
        let config = format!("{{share.delivery.count.limit: {limit}}}");
        let file = format!("share-groups: {{shipping: {{config: {config}}}}}\n{rest}");
        assert_exit(&cluster.produce(&["apply", "-"], file.as_bytes()), 0, "");
    };
    let cluster = Cluster::start();
    let queue = "queues: {'shipping:orders': {topic: orders, config: {on_failure: drop}}}";
    configure(&cluster, 3, &format!("topics: {{orders: }}\n{queue}"));
    cluster.run_ok(&["queue", "alter", "shipping:orders", "--max-deliveries", "4"]);
    let path = &backup_path(&cluster);
    cluster.run_ok(&["backup", "create", path]);

    for (existing, expected) in [(None, 3), (Some(7), 7)] {
        let target = Cluster::start();
        if let Some(limit) = existing {
            configure(&target, limit, "");
        }
        target.run_ok(&["backup", "restore", path]);
        let exported = target.run_ok(&["export"]);
        assert!(exported.contains(&format!("count.limit: {expected}\n")), "{exported}");
        assert!(exported.contains("max_deliveries: 4\n"), "{exported}");
    }
}

#[test]
fn renamed_queue_never_writes_to_the_original_dead_letter_topic() {
    let cluster = start(&["--dead-letter-topic", "failed"], "a:0\n");
    let path = &backup_path(&cluster);
    let file = "share-groups: {shipping: {config: {errors.deadletterqueue.topic.name: failed}}}\n\
        queues: {'shipping:orders': {topic: orders, config: {dead_letter_topic: failed}}}";
    assert_exit(&cluster.produce(&["apply", "-"], file.as_bytes()), 0, "");
    cluster.run_ok(&["backup", "create", path]);
    cluster.run_ok(&["backup", "restore", path, "--as", "old-{topic}"]);
    cluster.run_ok(&["backup", "restore", path, "--topics", "orders", "--as", "copy"]);
    for (queue, letters) in [
        ("old-orders.jobs", "old-failed"),
        ("copy.jobs", "copy.jobs.dead-letter"),
        ("shipping:copy", "shipping.copy.dead-letter"),
    ] {
        consume(&cluster, queue, &["-n", "1", "--reject"]);
        let has_letter = async || cluster.run_ok(&["consume", letters]) == "0\n";
        cluster.runtime.block_on(until("the dead letter", has_letter));
    }
    assert_eq!(cluster.run_ok(&["consume", "failed"]), "");
}

#[test]
fn finished_queue_does_not_delete_the_messages_of_another() {
    let cluster = Cluster::start_with(|config| config.topics.retention_check_ms = 10);
    let path = &backup_path(&cluster);
    cluster.run_ok(&["topic", "create", "orders", "-c", "segment.bytes=1MiB"]);
    publish(&cluster, "orders", &format!("{}\n", "x".repeat(600_000)).repeat(5));
    let create = |options: &[&str]| {
        cluster.run_ok(&[&["queue", "create", "--topic", "orders"], options].concat())
    };
    create(&["slow"]);
    for name in ["a", "b", "c", "d"] {
        create(&[name, "--from", "end", "--retention", "acknowledged", "--yes"]);
    }
    cluster.run_ok(&["backup", "create", path, "--topics", "orders"]);
    cluster.run_ok(&["backup", "restore", path, "--as", "all"]);
    let skipping =
        cluster.cli(&["backup", "restore", path, "--as", "some", "--skip-queues", "slow"]);
    assert_exit(&skipping, 0, "without retention=acknowledged");
    for topic in ["all", "some"] {
        assert_eq!(cluster.run_ok(&["consume", topic, "-f", "%o"]), "01234");
    }
    assert_eq!(cluster.run_ok(&["export"]).matches("retention: acknowledged").count(), 8);
}

#[test]
fn restored_queue_redrives_only_the_letters_that_were_waiting() {
    let cluster = start(&[], "a:0\na:1\na:2\n");
    let path = &backup_path(&cluster);
    consume(&cluster, "jobs", &["-n", "3", "--reject"]);
    wait_for_dead_letters(&cluster, 3);
    cluster.run_ok(&["queue", "dismiss", "jobs", "--letter", "0:0"]);
    cluster.run_ok(&["queue", "redrive", "jobs", "--letter", "0:2-9"]);
    assert_eq!(consume(&cluster, "jobs", &["-n", "1"]), "2\n");
    cluster.run_ok(&["backup", "create", path]);
    // This letter's job is not in the backup, and an equal one takes its offset.
    cluster.produce(&["produce", "orders"], b"3\n");
    consume(&cluster, "jobs", &["-n", "1", "--reject"]);
    wait_for_dead_letters(&cluster, 4);
    for (deleted, restored) in [(&["orders"][..], "orders"), (&["orders", "jobs.dead-letter"], "*")]
    {
        for topic in deleted {
            cluster.run_ok(&["topic", "delete", topic, "--yes"]);
        }
        cluster.run_ok(&["backup", "restore", path, "--topics", restored]);
        cluster.produce(&["produce", "orders"], b"3\n");
        assert_eq!(consume(&cluster, "jobs", &["-n", "1"]), "3\n");
        let waiting = cluster.json(&["queue", "dead-letters", "jobs", "-o", "json"]);
        assert_eq!(waiting[0]["original_offset"], 1);
        assert_eq!(cluster.json(&["queue", "redrive", "jobs", "-o", "json"])["reopened"], 1);
    }
}

#[test]
fn restored_queue_reports_the_losses_that_no_worker_has_acknowledged() {
    let cluster = start(&[], "a:0\nb:1\nc:2\n");
    let path = &backup_path(&cluster);
    cluster.run_ok(&["topic", "trim", "orders", "--to", "2", "--yes"]);
    cluster.run_ok(&["backup", "create", path]);
    let target = Cluster::start();
    target.run_ok(&["backup", "restore", path]);
    assert_exit(&target.cli(&["consume", "--queue", "jobs"]), 1, "has lost 2 of its unfinished");
    assert_eq!(consume(&target, "jobs", &[]), "");
}
