//! The position syntax of `consume`, `topic trim` and `group reset-offsets`.

use std::io::{BufRead, BufReader};
use std::process::Child;

use highwater_client::{Client, Start};

use crate::backup::transactions::{begin, commit};
use crate::backup::{assert_exit, spawn};
use crate::cluster::Cluster;
use crate::stderr;

/// Starts a broker whose topic `orders` has the records `old`, from 2020, and `new`, from 2026.
fn with_old_and_new_record() -> Cluster {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders", "-c", "retention.ms=-1"]);
    let lines = br#"{"value": "old", "timestamp_ms": 1577836800000}
        {"value": "new", "timestamp_ms": 1767225600000}"#;
    let output = cluster.produce(&["produce", "orders", "--input", "json"], lines);
    assert!(output.status.success(), "{}", stderr(&output));
    cluster
}

#[test]
fn times_are_accepted_in_every_unit_and_format() {
    let cluster = with_old_and_new_record();
    // One second later than the old record, in every form.
    for time in [
        "@1577836801",
        "@1577836801000",
        "@1577836801000000",
        "@1577836801000000000",
        "@20200102",
        "2020-01-01 02:01 +0200",
        "@2020-01-01T00:00:01Z",
    ] {
        assert_eq!(cluster.run_ok(&["consume", "orders", "-o", time]), "new\n", "{time}");
    }
    assert_eq!(cluster.run_ok(&["consume", "orders", "-o", "@0"]), "old\nnew\n");
    let table = cluster.run_ok(&["consume", "orders", "-o", "table", "-n", "1"]);
    assert!(table.contains("2020-01-01T00:00:00.000Z"), "{table}");
    let reset = ["group", "reset-offsets", "g", "--topic", "orders", "-o", "json", "--to"];
    let to = |time| cluster.json(&[&reset[..], &[time]].concat())["offsets"][0]["to"].clone();
    assert_eq!((to("@1577836801"), to("@0")), (1.into(), 0.into()));
}

#[test]
fn relative_positions_and_kafka_aliases_are_accepted() {
    let cluster = with_old_and_new_record();
    for (position, expected) in [
        (&["-o", "-1"][..], "new\n"),
        (&["-o", "-5"], "old\nnew\n"),
        (&["-o", "-15m"], ""),
        (&["-o", "-2600w"], "old\nnew\n"),
        (&["-o", "earliest"], "old\nnew\n"),
        (&["-o", "latest"], ""),
        (&["--from-beginning"], "old\nnew\n"),
    ] {
        let consume = [&["consume", "orders"], position].concat();
        assert_eq!(cluster.run_ok(&consume), expected, "{position:?}");
    }
    // `trim` rejects a position relative to the end.
    let trim = cluster.cli(&["topic", "trim", "orders", "-p", "0", "--to=-1", "--yes"]);
    assert_eq!(trim.status.code(), Some(2), "{}", stderr(&trim));
    let trim = cluster.cli(&["topic", "trim", "orders", "-p", "0", "--to", "900", "--yes"]);
    assert!(stderr(&trim).contains("'topic describe'"), "{}", stderr(&trim));
}

#[test]
fn previews_fail_like_their_commands_and_surprises_are_reported() {
    let cluster = with_old_and_new_record();
    for (line, code, text) in [
        ("queue create jobs --topic orders --from 2099-01-01", 0, "is in the future"),
        ("consume orders --offset 2099-01-01", 0, "is in the future"),
        ("queue seek jobs --to 2099-01-01 --dry-run", 0, "is in the future"),
        ("queue seek jobs --to 99 --dry-run", 1, "offset 99 is out of range"),
        ("topic trim orders --to 99 --dry-run", 1, "offset 99 is out of range"),
        ("topic trim orders --to 2 --dry-run", 0, "without --dry-run"),
        ("queue alter jobs --lock 1ms --dry-run", 2, "lock"),
        ("group reset-offsets biling --topic orders --to end", 0, "check its name"),
        ("group reset-offsets billing --topic orders --to 99", 1, "partition 0 begins at 0"),
        (
            "queue alter jobs --dead-letter-topic x --dry-run",
            0,
            "creates the dead-letter topic 'x'",
        ),
        ("queue purge jobs --yes", 0, "this discards 0 events of queue 'jobs'"),
        ("queue skip jobs --all --yes", 0, "this discards the stuck events"),
        ("topic delete orders --yes", 0, "all its events: 2"),
    ] {
        assert_exit(&cluster.cli(&Vec::from_iter(line.split(' '))), code, text);
    }
}

#[test]
fn end_that_stops_at_an_open_transaction_is_reported() {
    let cluster = with_old_and_new_record();
    let lines = [
        "queue create jobs --topic orders --from end --if-not-exists",
        "queue seek jobs --to end --yes",
        "group reset-offsets billing --topic orders --to end",
    ];
    let run = |line: &str| cluster.cli(&Vec::from_iter(line.split(' ')));
    let transaction = begin(&cluster, "checkout", &[("orders", "open")]);
    for line in lines {
        assert_exit(&run(line), 0, "skips no events from offset 2 in orders/0");
    }
    commit(&cluster, transaction);
    assert_eq!(cluster.run_ok(&["consume", "--queue", "jobs", "-n", "1", "--follow"]), "open\n");
    for output in lines.map(run) {
        assert!(output.status.success() && !stderr(&output).contains("skips no"), "{output:?}");
    }
}

#[test]
fn trim_covers_all_partitions_unless_some_are_selected() {
    let cluster = with_old_and_new_record();
    cluster.run_ok(&["topic", "alter", "orders", "-p", "3"]);
    assert!(cluster.produce(&["produce", "orders", "-p", "1"], b"now\n").status.success());
    let trim = ["topic", "trim", "orders", "--yes", "-o", "json", "--to"];
    for (options, code) in [(&["1"][..], 2), (&["end", "-p", "0,9"], 3)] {
        assert_eq!(cluster.cli(&[&trim, options].concat()).status.code(), Some(code));
    }
    for (to, expected) in
        [("start", [0, 0, 0]), ("2021-01-01", [1, 0, 0]), ("-1d", [2, 0, 0]), ("end", [2, 1, 0])]
    {
        let trimmed = cluster.json(&[&trim[..], &[to]].concat());
        assert_eq!([0, 1, 2].map(|at| trimmed[at]["log_start_offset"].clone()), expected, "{to}");
    }
    assert_eq!(cluster.json(&[&trim[..], &["end", "-p", "1"]].concat())["log_start_offset"], 1);
}

/// Kills a child process on drop, even if the test panics.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn spawn_member(cluster: &Cluster, options: &[&str]) -> KillOnDrop {
    let consume = ["--server", &cluster.server, "consume", "orders", "-g", "billing"];
    KillOnDrop(spawn(cluster.dir.path(), &[&consume, options].concat()))
}

/// Returns the lines of a member's standard error.
fn notices(member: &mut KillOnDrop) -> impl Iterator<Item = String> + use<> {
    BufReader::new(member.0.stderr.take().expect("a pipe")).lines().map(Result::unwrap)
}

#[test]
fn reset_can_wait_for_a_killed_members_session_to_expire() {
    let cluster = with_old_and_new_record();
    let mut member = spawn_member(&cluster, &[]);
    let printed = BufReader::new(member.0.stdout.take().expect("a pipe")).lines().take(2).count();
    assert_eq!(printed, 2);
    let reset =
        ["group", "reset-offsets", "billing", "--topic", "orders", "--to", "start", "--execute"];
    let rejected = cluster.cli(&reset);
    assert!(stderr(&rejected).contains("stop the 1"), "{}", stderr(&rejected));
    drop(member);
    // Wait until the broker detects the disconnect. The session is still valid then.
    let deadline = std::time::Duration::from_secs(20);
    let mut message = String::new();
    for _ in 0..deadline.as_millis() / 100 {
        message = stderr(&cluster.cli(&reset));
        if message.contains("disconnected") {
            break;
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    assert!(message.contains("10 s") && message.contains("--wait"), "{message}");
    cluster.run_ok(&[&reset[..], &["--wait"]].concat());
    assert_eq!(cluster.run_ok(&["consume", "orders", "-g", "billing", "-n", "2"]), "old\nnew\n");
}

#[test]
fn last_events_are_the_newest_of_all_partitions() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders", "-p", "2", "-c", "retention.ms=-1"]);
    for (partition, time) in [("0", 1), ("1", 2), ("1", 3), ("0", 4), ("0", 5)] {
        let event = format!(r#"{{"value": "{time}", "timestamp_ms": 176722560000{time}}}"#);
        let arguments = ["produce", "orders", "--input", "json", "-p", partition];
        assert!(cluster.produce(&arguments, event.as_bytes()).status.success());
    }
    assert_eq!(cluster.run_ok(&["consume", "orders", "--last", "3"]), "3\n4\n5\n");
}

#[test]
fn group_stops_at_the_end_and_continues_there() {
    let cluster = with_old_and_new_record();
    let read = |group, start| {
        cluster.run_ok(&["consume", "orders", "-g", group, "-o", start, "--until", "end"])
    };
    assert_eq!([read("a", "start"), read("a", "start"), read("b", "end")], ["old\nnew\n", "", ""]);
    // The transaction's marker follows the last event.
    assert!(
        cluster.produce(&["produce", "orders", "--transaction", "t"], b"last\n").status.success()
    );
    assert_eq!(read("a", "end"), "last\n", "a committed offset takes precedence");
    assert_eq!(
        cluster.cli(&["consume", "orders", "-g", "a", "--until", "1"]).status.code(),
        Some(2)
    );
}

/// Calls `change` while a group waits for the end. Returns the reader's exit code and later notices.
fn while_group_waits(change: impl FnOnce(&Cluster)) -> (Option<i32>, String) {
    let cluster = with_old_and_new_record();
    let client = cluster.runtime.block_on(Client::connect(&cluster.server)).unwrap();
    // This member holds the only partition, and commits nothing.
    let member = client.consumer("orders").group("billing").start(Start::Earliest).subscribe();
    let _member = cluster.runtime.block_on(member).unwrap();
    let mut reader = spawn_member(&cluster, &["--timeout", "5s", "-o", "start", "--until", "end"]);
    let mut notices = notices(&mut reader);
    assert!(notices.any(|line| line.contains("the group makes no progress")));
    change(&cluster);
    let notices = notices.collect();
    (reader.0.wait().unwrap().code(), notices)
}

const DELETION_WARNING: &str = "the group skips to offset 2 in partition 0 of 'orders'";

#[test]
fn group_does_not_wait_for_events_that_were_deleted() {
    let (code, notices) = while_group_waits(|cluster| {
        cluster.run_ok(&["topic", "trim", "orders", "--to", "end", "--yes"]);
    });
    assert!(code == Some(1) && notices.contains(DELETION_WARNING), "{code:?}: {notices}");
}

#[test]
fn group_does_not_wait_for_the_end_of_a_replaced_topic() {
    let (code, notices) = while_group_waits(|cluster| {
        cluster.run_ok(&["topic", "delete", "orders", "--yes"]);
        cluster.run_ok(&["topic", "create", "orders"]);
        cluster.publish("orders", "only\n");
    });
    // The reader may look while the topic is absent.
    assert!(code != Some(0) && notices.contains("was deleted"), "{code:?}: {notices}");
}

#[test]
fn group_reports_a_topic_that_is_deleted_before_the_end() {
    let (code, notices) = while_group_waits(|cluster| {
        cluster.run_ok(&["topic", "delete", "orders", "--yes"]);
    });
    assert!(code == Some(3) && notices.contains("deleted during the read"), "{code:?}: {notices}");
}

#[test]
fn group_without_an_end_warns_of_a_deleted_topic_and_reads_its_successor() {
    let cluster = with_old_and_new_record();
    let mut member = spawn_member(&cluster, &[]);
    let mut printed = BufReader::new(member.0.stdout.take().expect("a pipe")).lines();
    assert_eq!(printed.by_ref().take(2).count(), 2);
    cluster.run_ok(&["topic", "delete", "orders", "--yes"]);
    assert!(notices(&mut member).any(|line| line.contains("topic 'orders' was deleted")));
    cluster.run_ok(&["topic", "create", "orders"]);
    cluster.publish("orders", "next\n");
    assert_eq!(printed.next().unwrap().unwrap(), "next");
}

#[test]
fn group_commits_its_start_in_partitions_that_it_has_not_read() {
    let cluster = with_old_and_new_record();
    for group in ["billing", "audit"] {
        assert_eq!(cluster.run_ok(&["consume", "orders", "-g", group, "-n", "0"]), "");
    }
    let to_end =
        |group| cluster.cli(&["consume", "orders", "-g", group, "-o", "end", "--until", "end"]);
    assert_eq!(to_end("audit").stdout, b"old\nnew\n", "the first member's start applies");
    cluster.run_ok(&["topic", "trim", "orders", "--to", "end", "--yes"]);
    assert_exit(&to_end("billing"), 1, DELETION_WARNING);
}

#[test]
fn group_says_when_it_replaces_an_offset_with_the_log_start() {
    let cluster = with_old_and_new_record();
    let consume = |group, offset| {
        let output =
            cluster.cli(&["consume", "orders", "-g", group, "-o", offset, "--until", "end"]);
        assert!(output.status.success(), "{}", stderr(&output));
        (stderr(&output), String::from_utf8(output.stdout).unwrap())
    };
    let note = "note: partition 0 has no offset 9; using its start, 0\n";
    assert_eq!(consume("a", "9"), (note.into(), "old\nnew\n".into()));
    assert_eq!(consume("a", "9"), ("".into(), "".into()), "a committed offset takes precedence");
    assert_eq!(consume("b", "1"), ("".into(), "new\n".into()));
    assert_eq!(consume("c", "2"), ("".into(), "".into()));
}

#[test]
fn group_does_not_warn_of_a_deleted_transaction_marker() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders"]);
    let produced = cluster.produce(&["produce", "orders", "--transaction", "t"], b"only\n");
    assert!(produced.status.success());
    assert_eq!(cluster.run_ok(&["consume", "orders", "-g", "billing", "-n", "1"]), "only\n");
    cluster.run_ok(&["topic", "trim", "orders", "--to", "end", "--yes"]);
    let output = cluster.cli(&["consume", "orders", "-g", "billing", "--until", "end"]);
    assert_eq!((output.status.code(), &*stderr(&output)), (Some(0), ""));
}

#[test]
fn group_warns_of_deleted_events_after_a_handover() {
    let cluster = with_old_and_new_record();
    let client = cluster.runtime.block_on(Client::connect(&cluster.server)).unwrap();
    // This member holds the only partition, and reads nothing.
    let first = client.consumer("orders").group("billing").on_deleted_events(|_, _, _| {});
    let first = cluster.runtime.block_on(first.subscribe()).unwrap();
    let mut second = spawn_member(&cluster, &[]);
    let admin = client.admin();
    while cluster.runtime.block_on(admin.describe_group("billing")).unwrap().members.len() < 2 {
        assert!(second.0.try_wait().unwrap().is_none());
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    cluster.run_ok(&["topic", "trim", "orders", "--to", "end", "--yes"]);
    cluster.runtime.block_on(first.close());
    assert!(notices(&mut second).any(|line| line.contains(DELETION_WARNING)));
}

#[test]
fn group_warns_when_it_skips_deleted_events() {
    let cluster = with_old_and_new_record();
    cluster.run_ok(&["consume", "orders", "-g", "billing", "-o", "start", "-n", "1"]);
    cluster.run_ok(&["topic", "trim", "orders", "--to", "end", "--yes"]);
    let consume = || cluster.cli(&["consume", "orders", "-g", "billing", "--until", "end"]);
    assert_exit(&consume(), 1, DELETION_WARNING);
    // The skip was committed, although no event followed it.
    cluster.publish("orders", "last\n");
    let output = consume();
    assert_eq!((&output.stdout[..], &*stderr(&output)), (&b"last\n"[..], ""));
}
