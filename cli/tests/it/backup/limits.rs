//! Restores after a limit has changed.

use super::{assert_exit, backup_path, topic_names};
use crate::cluster::Cluster;
use crate::queues::{consume, start};

#[test]
fn queue_is_restored_with_more_stuck_messages_than_its_limit() {
    let cluster = start(&["--on-failure", "keep"], "a:0\nb:1\nc:2\nd:3\ne:4\n");
    let path = &backup_path(&cluster);
    consume(&cluster, "jobs", &["-n", "3", "--reject"]);
    consume(&cluster, "jobs", &["-n", "1"]);
    cluster.run_ok(&["queue", "alter", "jobs", "--unacked-max", "1"]);
    cluster.run_ok(&["backup", "create", path]);

    let target = Cluster::start();
    target.run_ok(&["backup", "restore", path]);
    assert_eq!(target.run_ok(&["export"]), cluster.run_ok(&["export"]));
    assert_eq!(consume(&target, "jobs", &["-n", "4", "--follow"]), "0\n1\n2\n4\n");
}

#[test]
fn dry_run_predicts_whether_the_cluster_has_room() {
    let cluster = start(&[], "a:0\n");
    let path = &backup_path(&cluster);
    for group in ["billing", "shipping"] {
        cluster.run_ok(&["consume", "orders", "-g", group, "-o", "start", "-n", "1"]);
    }
    cluster.run_ok(&["backup", "create", path, "--topics", "orders"]);

    // The restore also creates the dead-letter topic and the topic of the offsets.
    for (limits, code, text) in [
        ((2, 3, 2), 1, "limits.topics is 2, but 3"),
        ((3, 2, 2), 1, "limits.partitions is 2, but 3"),
        ((3, 3, 1), 1, "groups.groups is 1, but 2"),
        ((3, 3, 2), 0, "the offsets of 2 groups"),
    ] {
        let target = Cluster::start_with(|config| {
            config.groups.offsets_partitions = 1;
            (config.limits.topics, config.limits.partitions, config.groups.groups) = limits;
        });
        assert_exit(&target.cli(&["backup", "restore", path, "--dry-run"]), code, text);
        assert_exit(&target.cli(&["backup", "restore", path]), code, text);
        assert_eq!(topic_names(&target).is_empty(), code != 0);
    }
}
