//! `apply` and `export` against a real broker.

use std::fs;

use crate::cluster::Cluster;
use crate::{stderr, stdout};

const SHOP: &str = "\
topics:
  orders: {partitions: 3, config: {retention.ms: 7d, segment.bytes: 64MB}}
  bills:
users:
  billing: {may: [consume topic orders, publish topic bills], quota: {publish_bytes_per_s: 1MB}}
  '*': {quota: {requests_per_s: 500}}
prune: {topics: [orders, bills*], users: [billing]}
";

#[test]
fn apply_makes_the_cluster_match_the_file_and_is_idempotent() {
    let cluster = Cluster::start();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("shop.yaml");
    let path = file.to_str().unwrap();
    fs::write(&file, SHOP).unwrap();

    let plan = cluster.cli(&["apply", "--plan", path]);
    assert_eq!(plan.status.code(), Some(6), "{}", stderr(&plan));
    insta::assert_snapshot!(stdout(&plan), @r"
    + topic bills   1 partition, 1 replica
    + topic orders  3 partitions, 1 replica, retention.ms: 604800000 (7d), segment.bytes: 64000000 (61.0 MiB)
    + user billing  may consume topic orders, publish topic bills
    ~ user *        request rate: - -> 500
    ~ user billing  publish rate: - -> 976.6 KiB
    ");
    assert_eq!(cluster.run_ok(&["topic", "list", "-o", "json"]), "[]\n", "a plan changes nothing");
    assert_eq!(cluster.run_ok(&["apply", path]), stdout(&plan));
    assert_eq!(cluster.run_ok(&["apply", "--plan", path]), "");
    assert_eq!(cluster.run_ok(&["apply", path]), "");

    // The output of `export` is valid input for `apply`.
    let export = dir.path().join("export.yaml");
    fs::write(&export, cluster.run_ok(&["export"])).unwrap();
    assert_eq!(cluster.run_ok(&["apply", "--plan", export.to_str().unwrap()]), "");

    // Change both the cluster and the file.
    cluster.run_ok(&["topic", "alter", "orders", "-c", "retention.ms=1000"]);
    cluster.run_ok(&["topic", "create", "bills-old"]);
    cluster.run_ok(&["topic", "create", "others"]);
    cluster.publish("bills-old", "one\ntwo\n");
    cluster.run_ok(&["user", "may", "billing", "publish", "topic", "orders"]);
    fs::write(&file, SHOP.replace("partitions: 3", "partitions: 4")).unwrap();
    let plan = cluster.cli(&["apply", "--plan", path]);
    assert_eq!(plan.status.code(), Some(6), "{}", stderr(&plan));
    insta::assert_snapshot!(stdout(&plan), @r"
    ~ topic orders     partitions: 3 -> 4, retention.ms: 1000 (1s) -> 604800000 (7d)
    - user billing     may publish topic orders     only with --prune
    - topic bills-old  2 events     only with --prune
    ");
    cluster.run_ok(&["apply", path]);
    let remaining = cluster.cli(&["apply", "--plan", path]);
    assert_eq!(
        remaining.status.code(),
        Some(0),
        "only --prune removals remain: {}",
        stdout(&remaining)
    );
    assert_eq!(stdout(&remaining).lines().count(), 2);

    let unconfirmed = cluster.cli(&["apply", "--prune", path]);
    assert_eq!(unconfirmed.status.code(), Some(2), "{}", stderr(&unconfirmed));
    cluster.run_ok(&["apply", "--prune", "--yes", path]);
    let topics = cluster.json(&["topic", "list", "-o", "json"]);
    let names = topics.as_array().unwrap().iter().map(|topic| topic["name"].as_str().unwrap());
    assert_eq!(names.collect::<Vec<_>>(), ["bills", "orders", "others"]);
}

#[test]
fn error_for_an_oversized_or_too_deep_file_states_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("shop.yaml");
    let server = crate::unused_address();
    let apply = |path: &str| crate::cli(dir.path(), &["--server", &server, "apply", path]);
    fs::write(&file, format!("topics: {}{}", "[".repeat(200_000), "]".repeat(200_000))).unwrap();
    for (path, limit) in
        [(file.to_str().unwrap(), "nesting depth limit"), ("/dev/zero", "file size limit")]
    {
        let rejected = apply(path);
        assert_eq!(rejected.status.code(), Some(2), "{}", stderr(&rejected));
        assert!(stderr(&rejected).contains(limit), "{}", stderr(&rejected));
    }
}

#[test]
fn invalid_changes_are_rejected_before_any_step_runs() {
    let cluster = Cluster::start();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("shop.yaml");
    cluster.run_ok(&["topic", "create", "orders", "-p", "3"]);
    for (entry, why) in [
        ("orders: {partitions: 2}", "cannot be reduced"),
        ("orders: {replication-factor: 2}", "replication factor from 1 to 2"),
        ("orders: {config: {retention: 1}}", "retention"),
        ("a/b: {}", "a/b"),
    ] {
        fs::write(&file, format!("topics:\n  aaa: {{}}\n  {entry}\n")).unwrap();
        let rejected = cluster.cli(&["apply", file.to_str().unwrap()]);
        assert_eq!(rejected.status.code(), Some(2), "{entry}: {}", stderr(&rejected));
        assert!(stderr(&rejected).contains(why), "{entry}: {}", stderr(&rejected));
    }
    assert_eq!(cluster.json(&["topic", "list", "-o", "json"]).as_array().unwrap().len(), 1);
}
