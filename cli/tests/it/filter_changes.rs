//! Changes of queues and groups that could lose events: what is kept, counted and rejected.

use crate::cluster::Cluster;
use crate::queues::{consume, start};
use crate::stderr;

/// Runs a command whose arguments have no spaces, and returns its standard error.
#[track_caller]
fn run(cluster: &Cluster, command: &str, code: i32) -> String {
    let output = cluster.cli(&command.split(' ').collect::<Vec<_>>());
    assert_eq!(output.status.code(), Some(code), "{command}: {}", stderr(&output));
    stderr(&output)
}

#[track_caller]
fn assert_reports(cluster: &Cluster, command: &str, text: &str) {
    let reported = run(cluster, command, 0);
    assert!(reported.contains(text), "{command}: {reported}");
}

fn publish(cluster: &Cluster, lines: &str) {
    let output = cluster.produce(&["produce", "orders", "--key-separator", ":"], lines.as_bytes());
    assert!(output.status.success(), "{}", stderr(&output));
}

fn drain(cluster: &Cluster) -> Vec<String> {
    let mut values: Vec<_> = consume(cluster, "jobs", &[]).lines().map(str::to_owned).collect();
    values.sort();
    values
}

#[test]
fn new_filter_keeps_waiting_messages_through_further_changes_and_a_restore() {
    let cluster = start(&["--retention", "acknowledged"], "a:1\nb:2\n");
    assert_reports(&cluster, "queue alter jobs --filter key=a", "keeps 1 waiting event ");
    publish(&cluster, "a:3\nb:4\n");
    assert_reports(&cluster, "queue alter jobs --filter key=typo -y", "keeps 3 waiting events");
    run(&cluster, "queue alter jobs --filter key=c", 0);
    run(&cluster, "topic alter orders --partitions 2", 0);
    publish(&cluster, "a:5\nc:6\n");
    let listed = cluster.json(&["queue", "messages", "jobs", "-o", "json"]);
    assert_eq!(listed.as_array().unwrap().len(), 4, "{listed}");

    let path = cluster.dir.path().join("backup");
    let path = path.to_str().unwrap();
    cluster.run_ok(&["backup", "create", path]);
    let target = Cluster::start();
    target.run_ok(&["backup", "restore", path]);
    for cluster in [&cluster, &target] {
        assert_eq!(drain(cluster), ["1", "2", "3", "6"]);
    }
}

#[test]
fn discarded_events_return_only_after_a_seek() {
    let cluster = start(&[], "a:1\nb:2\nc:3\n");
    run(&cluster, "queue alter jobs --discard-waiting --lock 5s", 2);
    run(&cluster, "queue alter jobs --filter key=a", 0);
    let discard = "queue alter jobs --filter key=a --discard-waiting";
    run(&cluster, discard, 2);
    assert_reports(&cluster, &format!("{discard} -y"), "discards 2 waiting events");
    run(&cluster, "queue alter jobs --unset filter", 0);
    publish(&cluster, "b:4\n");
    let path = cluster.dir.path().join("backup");
    cluster.run_ok(&["backup", "create", path.to_str().unwrap()]);
    let restored = Cluster::start();
    restored.run_ok(&["backup", "restore", path.to_str().unwrap()]);
    assert_eq!(drain(&restored), ["1", "4"]);
    assert_eq!(drain(&cluster), ["1", "4"]);
    run(&cluster, "queue seek jobs --to start -y", 0);
    assert_eq!(drain(&cluster), ["1", "2", "3", "4"]);
}

#[test]
fn other_losses_are_counted_and_need_consent() {
    let cluster = start(&[], "a:1\nb:2\nc:3\nd:4\ne:5\n");
    consume(&cluster, "jobs", &["-n", "2"]);
    consume(&cluster, "jobs", &["-n", "1", "--retry-after", "1h"]);
    run(&cluster, "group reset-offsets billing --topic orders --to 1 --execute", 0);
    for (command, text) in [
        ("group reset-offsets billing --to end --execute", "skips 4 events"),
        ("queue alter jobs --on-failure drop", "drops 1 failing event "),
        ("queue create all --topic orders --from end --retention acknowledged", "deletes 2 events"),
        ("queue seek jobs --to end", "skips 3 unfinished events"),
    ] {
        run(&cluster, command, 2);
        assert_reports(&cluster, &format!("{command} -y"), text);
    }
}

#[test]
fn adding_partitions_needs_consent_only_where_keys_must_stay() {
    let cluster = start(&[], "a:1\n");
    run(&cluster, "topic alter orders --partitions 2", 0);
    run(&cluster, "queue create ordered --topic orders --order key", 0);
    assert!(run(&cluster, "topic alter orders --partitions 3", 2).contains("out of order"));
    run(&cluster, "topic alter orders --partitions 3 -y", 0);

    run(&cluster, "topic create prices -c cleanup.policy=compact", 0);
    run(&cluster, "topic alter prices --partitions 2", 0);
    cluster.produce(&["produce", "prices", "--key", "a"], b"1\n");
    assert!(run(&cluster, "topic alter prices --partitions 3", 2).contains("is compacted"));
}
