//! The checks before a restore, and the state after it.

use highwater_client::CommittedOffset;
use highwater_testing::until;

use super::{admin, assert_exit, backup_path, create, spawn, topic_names};
use crate::cluster::Cluster;

#[test]
fn commit_metadata_is_restored() {
    let cluster = Cluster::start();
    let path = &backup_path(&cluster);
    create(&cluster, "orders", "one\ntwo\n");
    let mut offset = CommittedOffset::default();
    (offset.topic, offset.offset, offset.metadata) =
        ("orders".into(), 1, "checkpoint \"7\"".into());
    let (admin, offsets) = (admin(&cluster), [offset]);
    cluster.runtime.block_on(admin.restore_committed_offsets("billing", &offsets)).unwrap();
    cluster.run_ok(&["backup", "create", path]);
    cluster.run_ok(&["backup", "restore", path, "--as", "copy"]);
    let found = cluster.runtime.block_on(admin.committed_offsets("billing")).unwrap();
    let copy = found.iter().find(|offset| offset.topic == "copy").unwrap();
    assert_eq!((copy.offset, &copy.metadata), (1, &offsets[0].metadata));
}

#[test]
fn active_group_stops_a_restore_before_it_begins() {
    let cluster = Cluster::start();
    let path = &backup_path(&cluster);
    create(&cluster, "orders", "one\ntwo\n");
    for group in ["billing", "shipping"] {
        cluster.run_ok(&["consume", "orders", "-g", group, "-o", "start", "-n", "1"]);
    }
    cluster.run_ok(&["backup", "create", path]);
    let consume = cluster.with_server(&["consume", "orders", "-g", "billing"]);
    let mut member = spawn(cluster.dir.path(), &consume);
    let admin = admin(&cluster);
    cluster.runtime.block_on(until("the member has joined", || async {
        admin.list_groups().await.unwrap().iter().any(|group| group.members > 0)
    }));
    let rejected = cluster.cli(&["backup", "restore", path, "--as", "copy"]);
    let topics = topic_names(&cluster);
    let skipped =
        cluster.cli(&["backup", "restore", path, "--as", "copy", "--skip-groups", "bill*"]);
    member.kill().unwrap();
    member.wait().unwrap();

    assert_exit(&rejected, 1, "group 'billing' has active members");
    assert_eq!(topics, ["orders"]);
    assert_exit(&skipped, 0, "the offsets of 1 group");
    assert_eq!(cluster.run_ok(&["consume", "copy", "-g", "shipping", "-n", "1"]), "two\n");
}

#[test]
fn restore_that_cannot_finish_leaves_no_topics() {
    let cluster = Cluster::start();
    let path = &backup_path(&cluster);
    for topic in ["a", "b", "c"] {
        create(&cluster, topic, "one\n");
    }
    cluster.run_ok(&["backup", "create", path]);

    let target = Cluster::start_with(|config| config.limits.topics = 2);
    let restore = |more: &[&str]| target.cli(&[&["backup", "restore", path], more].concat());
    assert_exit(&restore(&[]), 1, "limits.topics");
    assert_exit(&restore(&["--as", "copy"]), 2, "several topics");
    assert_exit(&restore(&["--as", "a/{topic}"]), 2, "nothing was restored");
    assert_exit(&restore(&["-c", "retention.ms=soon"]), 2, "nothing was restored");
    assert_exit(&restore(&["--topics", "a", "--dry-run"]), 0, "would restore 'a'");
    assert!(topic_names(&target).is_empty());
    target.run_ok(&["topic", "create", "c"]);
    assert_exit(&restore(&[]), 1, "topic 'c' already exists");
    assert_eq!(topic_names(&target), ["c"]);
}

#[test]
fn restored_records_age_from_the_restore() {
    let cluster = Cluster::start();
    let path = &backup_path(&cluster);
    cluster.run_ok(&["topic", "create", "table", "-c", "cleanup.policy=compact,delete"]);
    let old = br#"{"key": "a", "value": "1", "timestamp_ms": 1000}"#;
    assert_exit(&cluster.produce(&["produce", "table", "--input", "json"], old), 0, "");
    cluster.run_ok(&["backup", "create", path]);

    cluster.run_ok(&["backup", "restore", path, "--as", "kept"]);
    cluster.run_ok(&["backup", "restore", path, "--as", "set", "-c", "retention.ms=1d"]);
    for (topic, retention_ms) in [("kept", "604800000"), ("set", "86400000")] {
        let config = &cluster.json(&["topic", "describe", topic, "-o", "json"])["config"];
        assert_eq!(
            [&config["retention.ms"], &config["min.compaction.lag.ms"]],
            [retention_ms, "0"]
        );
    }
}

#[test]
fn append_times_and_the_compaction_deadline_are_restored() {
    let cluster = Cluster::start();
    let path = &backup_path(&cluster);
    let mut create = vec!["topic", "create", "table", "-c", "message.timestamp.type=LogAppendTime"];
    create.extend(["-c", "cleanup.policy=compact", "-c", "max.compaction.lag.ms=1d"]);
    cluster.run_ok(&create);
    let old = br#"{"key": "a", "value": "1", "timestamp_ms": 1000}"#;
    assert_exit(&cluster.produce(&["produce", "table", "--input", "json"], old), 0, "");
    cluster.run_ok(&["backup", "create", path]);
    cluster.run_ok(&["backup", "restore", path, "--as", "copy"]);

    let timestamp =
        |topic| cluster.json(&["consume", topic, "-o", "json"])["timestamp_ms"].as_i64();
    assert!(timestamp("table") > Some(1_000));
    assert_eq!(timestamp("copy"), timestamp("table"));
    let config = |topic| cluster.json(&["topic", "describe", topic, "-o", "json"])["config"].take();
    assert_eq!(config("copy"), config("table"));
}
