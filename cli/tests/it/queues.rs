//! `queue`, `consume --queue`, and queues in `apply` and `export`.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use highwater_proto::v1::QueueServiceReceiveRequest;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_testing::until;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::secured::SecuredCluster;
use crate::{stderr, stdout};

/// Starts a broker with the queue `jobs` of the topic `orders`, which has these `KEY:VALUE` lines.
pub(crate) fn start(options: &[&str], lines: &str) -> Cluster {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders"]);
    let produced =
        cluster.produce(&["produce", "orders", "--key-separator", ":"], lines.as_bytes());
    assert!(produced.status.success(), "{}", stderr(&produced));
    cluster.run_ok(&[&["queue", "create", "jobs", "--topic", "orders"], options].concat());
    cluster
}

pub(crate) fn consume(cluster: &Cluster, queue: &str, options: &[&str]) -> String {
    cluster.run_ok(&[&["consume", "--queue", queue], options].concat())
}

fn partition(cluster: &Cluster) -> Value {
    cluster.json(&["queue", "describe", "jobs", "-o", "json"])["partitions"][0].take()
}

pub(crate) fn wait_for_dead_letters(cluster: &Cluster, count: u64) {
    let is_reached = async || partition(cluster)["dead_lettered"] == count;
    cluster.runtime.block_on(until("the dead letters", is_reached));
}

#[track_caller]
fn assert_fails(cluster: &Cluster, arguments: &str, code: i32, text: &str) {
    let output = cluster.cli(&arguments.split(' ').collect::<Vec<_>>());
    assert_eq!(output.status.code(), Some(code), "{arguments}: {}", stderr(&output));
    assert!(stderr(&output).contains(text), "{arguments}: {}", stderr(&output));
}

#[test]
fn offset_outside_the_log_is_reported_and_one_that_looks_like_a_time_is_rejected() {
    let cluster = start(&[], "a:1\nb:2\nc:3\n");
    for command in [
        "queue create late --topic orders --from",
        "queue seek jobs -y --to",
        "group reset-offsets readers --topic orders --execute --to",
        "topic trim orders -y --to",
        "consume orders --offset",
        "consume orders --group readers --offset",
    ] {
        for time in ["1798798765", "1798798765000"] {
            assert_fails(&cluster, &format!("{command} {time}"), 2, &format!("write @{time}"));
        }
    }
    cluster.run_ok(&["topic", "trim", "orders", "--to", "1", "-y"]);
    for (command, note) in [
        ("queue create early --topic orders --from 0", "has no offset 0; using its start, 1"),
        ("queue create late --topic orders --from 9", "has no offset 9; using its end, 3"),
        ("queue seek late --to 0 -y", "has no offset 0; using its start, 1"),
    ] {
        let output = cluster.cli(&Vec::from_iter(command.split(' ')));
        assert!(output.status.success() && stderr(&output).contains(note), "{command}: {output:?}");
    }
    let told = cluster.cli(&["consume", "--queue", "jobs"]);
    assert_eq!((told.status.code(), &*told.stdout), (Some(1), &b"2\n3\n"[..]), "{told:?}");
    for queue in ["early", "late"] {
        assert_eq!(consume(&cluster, queue, &[]), "2\n3\n", "{queue}");
    }
}

#[test]
fn queue_is_created_described_altered_and_deleted() {
    let cluster =
        start(&["--order", "key", "--lock", "90s", "--max-deliveries", "3"], "a:1\nb:2\n");
    let described = cluster.json(&["queue", "describe", "jobs", "-o", "json"]);
    assert_eq!([&described["name"], &described["topic"]], ["jobs", "orders"]);
    let expected = json!({
        "partition": 0, "state": "no workers", "ready": 2, "in_flight": 0, "delayed": 0,
        "dead_lettering": 0, "stuck": 0, "acknowledged": 0, "expired": 0,
    });
    for (key, value) in expected.as_object().unwrap() {
        assert_eq!(&described["partitions"][0][key], value, "{key}");
    }
    assert!(cluster.run_ok(&["queue", "describe", "jobs"]).contains("no workers"));
    let listed = cluster.json(&["queue", "list", "-o", "json"]);
    assert_eq!((&listed[0]["ready"], &listed[0]["config"]["order"]), (&json!(2), &json!("key")));

    let alter = ["queue", "alter", "jobs", "--paused", "true", "--unset", "lock", "-o", "json"];
    let config = &cluster.json(&alter)["config"];
    assert_eq!(
        [&config["paused"], &config["lock"], &config["max_deliveries"]],
        ["true", "30s", "3"]
    );
    cluster.run_ok(&["queue", "create", "jobs", "--topic", "orders", "--if-not-exists"]);
    cluster.run_ok(&["queue", "create", "new", "--topic", "orders", "--from", "end"]);
    assert_eq!(consume(&cluster, "new", &[]), "");

    for (arguments, code, text) in [
        ("queue create jobs --topic orders", 1, "already exists"),
        ("queue create other --topic missing", 3, "missing"),
        ("queue create a/b --topic orders", 2, "name"),
        ("queue create other --topic orders --order random", 2, "order"),
        ("queue create other --topic orders --lock 5", 2, "lock"),
        ("queue create other --topic orders --lock 1s -c lock=2s", 2, "twice"),
        ("queue alter jobs", 2, "no setting"),
        ("queue alter jobs --order none", 2, "cannot be changed"),
        ("queue describe missing", 3, "queue list"),
        ("queue retry jobs", 2, "--all"),
        ("queue seek jobs --to start", 2, "--yes"),
        ("queue skip jobs --all", 2, "--yes"),
        ("queue purge jobs", 2, "discards 2 events"),
        ("queue messages jobs --filter json.a>", 2, "filter"),
        ("queue delete jobs", 2, "--yes"),
        ("consume --queue missing", 3, "queue list"),
        ("consume --queue jobs -o end", 2, "queue seek"),
        ("consume orders --queue jobs", 2, "cannot be used"),
        ("consume orders --reject", 2, "--reject"),
        ("consume --queue jobs --reject --retry-after 1s", 2, "cannot be used"),
        ("consume --queue jobs --retry-after 13h", 2, "12h"),
    ] {
        assert_fails(&cluster, arguments, code, text);
    }
    cluster.run_ok(&["queue", "delete", "jobs", "--yes"]);
    assert_fails(&cluster, "queue delete jobs --yes", 3, "jobs");
}

#[test]
fn consume_settles_exactly_the_messages_that_it_prints() {
    let cluster = start(&["--order", "key"], "a:1\nb:2\nc:3\nd:4\nd:5\nd:6\nc:7\n");
    assert_eq!(consume(&cluster, "jobs", &["-n", "0"]), "");
    let first = cluster.json(&["consume", "--queue", "jobs", "-n", "1", "-o", "json"]);
    assert_eq!((&first["value"], &first["delivery_count"]), (&json!("1"), &json!(1)));
    assert_eq!(consume(&cluster, "jobs", &["-n", "1", "--reject"]), "2\n");
    assert_eq!(consume(&cluster, "jobs", &["-n", "1", "--retry-after", "1h"]), "3\n");
    assert_eq!(consume(&cluster, "jobs", &["-f", "%k=%v "]), "d=4 d=5 d=6 ");
    wait_for_dead_letters(&cluster, 1);

    let stuck = &cluster.json(&["queue", "stuck", "jobs", "--state", "delayed", "-o", "json"])[0];
    assert_eq!([&stuck["key"], &stuck["reason"]], ["c", "retried by broker-cli consume"]);
    assert_eq!([&stuck["offset"], &stuck["delivery_count"]], [2, 1]);
    assert!(stuck["age_ms"].is_u64());
    let retry = ["queue", "retry", "jobs", "--offset", "2", "-o", "json"];
    assert_eq!(cluster.json(&retry), json!({"count": 1}));
    assert_eq!(consume(&cluster, "jobs", &[]), "3\n7\n");

    let redrive = ["queue", "redrive", "jobs", "-o", "json"];
    assert_eq!(
        cluster.json(&redrive),
        json!({"reopened": 1, "republished": 0, "missing": 0, "lost": 0})
    );
    assert_eq!(consume(&cluster, "jobs", &[]), "2\n");
    assert_eq!(cluster.json(&redrive)["reopened"], 0);

    let seek = ["queue", "seek", "jobs", "--to", "5", "--yes", "-o", "json"];
    assert_eq!(cluster.json(&seek), json!([{"partition": 0, "offset": 5}]));
    cluster.run_ok(&["queue", "skip", "jobs", "--offset", "5"]);
    assert_eq!(consume(&cluster, "jobs", &[]), "7\n");
    assert_eq!(partition(&cluster)["state"], "caught up");
}

#[test]
fn backlog_and_dead_letters_are_searched_and_discarded() {
    let cluster = start(&[], "a:1\nb:2\na:3\nb:4\n");
    consume(&cluster, "jobs", &["-n", "2", "--reject"]);
    wait_for_dead_letters(&cluster, 2);
    let run = |line: &str| cluster.json(&Vec::from_iter(line.split(' ').chain(["-o", "json"])));
    assert_eq!(run("queue messages jobs --filter key=b")[0]["value"], "4");
    assert_eq!(run("queue dead-letters jobs --filter key=b")[0]["value"], "2");
    assert_eq!(run("queue dismiss jobs --filter key=b --yes")["count"], 1);
    assert_eq!(run("queue purge jobs --dry-run")["count"], 2);
    assert_eq!(run("queue purge jobs --yes")["count"], 2);
    assert_eq!(run("queue messages jobs"), json!([]));
    assert_eq!(run("queue list --search other"), json!([]));
    let listed = &run("queue list --search JOB")[0];
    let keys = ["acknowledged", "purged", "waiting_dead_letters", "finished"];
    assert_eq!(keys.map(|key| &listed[key]), [0, 2, 1, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn seek_to_the_end_warns_if_it_cannot_look_for_open_transactions() {
    let secured = SecuredCluster::start().await;
    secured.run_ok(1, &["topic", "create", "orders"]);
    secured.run_ok(1, &["queue", "create", "jobs", "--topic", "orders"]);
    secured.run_ok(1, &["user", "add", "eve", "--may", "admin queue jobs"]);
    let key = secured.run_ok(1, &["user", "key", "add", "eve"]);
    std::fs::write(secured.dir.path().join("key"), key).unwrap();
    secured.run_ok(1, &["auth", "on"]);
    let seek = Vec::from_iter("queue seek jobs --to end --yes --api-key-file key".split(' '));
    until("the warning", || async {
        let output = secured.cli(&secured.cluster.servers(), &seek);
        output.status.success() && stderr(&output).contains("may stop at an open transaction")
    })
    .await;
}

#[test]
fn describe_explains_a_stall() {
    let cluster = start(&["--order", "key"], "a:1\na:2\n");
    consume(&cluster, "jobs", &["-n", "1", "--retry-after", "1h"]);
    cluster.runtime.block_on(async {
        let address = format!("http://{}", cluster.server);
        let mut queues = QueueServiceClient::connect(address).await.unwrap();
        let request = QueueServiceReceiveRequest {
            queue: "jobs".to_owned(),
            wait_ms_max: 60_000,
            ..Default::default()
        };
        // A shorter wait is no stall, and each check starts a process.
        let waiting = tokio::time::timeout(Duration::from_secs(36), queues.receive(request));
        assert!(waiting.await.is_err(), "the second event waits for the first");
    });
    let notice = || stderr(&cluster.cli(&["queue", "describe", "jobs"]));
    let is_explained = async || notice().contains("queue 'jobs' has made no progress for");
    cluster.runtime.block_on(until("the explanation", is_explained));
    assert!(cluster.run_ok(&["queue", "list"]).contains("stalled"));
}

#[test]
fn stuck_messages_are_listed_with_their_keys_escaped() {
    let cluster = start(&["--on-failure", "keep"], "\x1b[2J:1\nb:2\n");
    consume(&cluster, "jobs", &["--reject"]);
    let table = cluster.run_ok(&["queue", "stuck", "jobs", "-n", "1"]);
    assert!(table.lines().count() == 2 && table.contains(r"\u001b[2J"), "{table}");
    assert!(cluster.run_ok(&["queue", "describe", "jobs"]).contains("2 stuck events"));
    assert_eq!(cluster.json(&["queue", "skip", "jobs", "--all", "-y", "-o", "json"])["count"], 2);
}

#[test]
fn follow_survives_a_restart_and_a_closed_pipe_acknowledges_nothing_more() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (dir, broker) =
        (tempfile::tempdir().unwrap(), runtime.block_on(highwater_testing::Broker::start()));
    runtime.block_on(async {
        broker.create_topic("orders", 1).await;
        broker.create_queue("jobs", "orders").await;
    });
    let publish = |value: &'static str| {
        runtime.block_on(async {
            let producer = broker.client().await.producer("orders").build();
            producer.send(value).await.unwrap().await.unwrap();
        });
    };
    let mut child = Command::new(env!("CARGO_BIN_EXE_broker-cli"))
        .args(["--server", &broker.servers(), "--timeout", "60s"])
        .args(["consume", "--queue", "jobs", "--follow"])
        .env("HIGHWATER_CLI_CONFIG", dir.path().join("cli.toml"))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    for (value, acknowledged) in [("before", 1), ("after", 2)] {
        publish(value);
        runtime.block_on(broker.expect_queue("jobs", |it| it.acknowledged == acknowledged));
        assert_eq!(lines.next().unwrap().unwrap(), value);
        runtime.block_on(broker.restart());
    }
    drop(lines);
    publish("unread");
    assert_eq!(child.wait().unwrap().code(), Some(1));
    runtime.block_on(broker.expect_queue("jobs", |it| (it.ready, it.acknowledged) == (1, 2)));
}

#[test]
fn queues_are_applied_exported_and_pruned() {
    const FILE: &str = "\
topics: {orders: }
queues:
  jobs: {topic: orders, config: {order: key, lock: 120s}}
users:
  payments: {may: [consume queue jobs, admin queue jobs]}
prune: {topics: ['*'], queues: ['*']}
";
    let cluster = Cluster::start();
    let apply = |options: &[&str], file: &str, code| {
        let output = cluster.produce(&[&["apply", "-"], options].concat(), file.as_bytes());
        assert_eq!(output.status.code(), Some(code), "{file}: {}", stderr(&output));
        stdout(&output).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    apply(&[], &FILE.replace("120s", "soon"), 2);
    apply(&[], "queues: {jobs: }", 2);
    apply(&[], "queues: {jobs: {topic: missing}}", 3);
    assert!(
        apply(&["--plan"], FILE, 6).contains("+ queue jobs topic orders, lock: 120s, order: key")
    );
    apply(&[], FILE, 0);
    assert_eq!(apply(&["--plan", "--prune"], FILE, 0), "", "the dead-letter topic is kept");

    let exported = cluster.run_ok(&["export"]);
    let copy = Cluster::start();
    assert!(copy.produce(&["apply", "-"], exported.as_bytes()).status.success());
    assert!(exported.contains("lock: 2m") && copy.run_ok(&["export"]) == exported, "{exported}");

    apply(&[], &FILE.replace("order: key", "order: none"), 2);
    apply(&[], &FILE.replace("topic: orders", "topic: other"), 2);
    cluster.run_ok(&["queue", "create", "old", "--topic", "orders", "--on-failure", "drop"]);
    assert_eq!(
        apply(&["--prune", "--yes"], &FILE.replace("lock: 120s", "lock: , max_deliveries: 3"), 0),
        "~ queue jobs lock: 2m -> 30s, max_deliveries: 10 -> 3 - queue old topic orders, 0 unfinished events"
    );
    let explain = ["auth", "explain", "payments", "read", "queue", "jobs", "-o", "json"];
    assert_eq!(cluster.json(&explain)["is_allowed"], true);
}

#[test]
fn share_groups_are_applied_exported_and_pruned() {
    const FILE: &str = "\
share-groups:
  shipping: {config: {share.auto.offset.reset: earliest, share.delivery.count.limit: 3}}
prune: {share-groups: ['*']}
";
    let cluster = Cluster::start();
    let apply = |options: &[&str], file: &str, code| {
        let output = cluster.produce(&[&["apply", "-"], options].concat(), file.as_bytes());
        assert_eq!(output.status.code(), Some(code), "{file}: {}", stderr(&output));
        stdout(&output).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    apply(&[], &FILE.replace("earliest", "first"), 2);
    apply(&["--plan"], FILE, 6);
    assert!(!cluster.run_ok(&["export"]).contains("shipping"));
    apply(&[], FILE, 0);
    assert_eq!(apply(&["--plan", "--prune"], FILE, 0), "");

    let exported = cluster.run_ok(&["export"]);
    let copy = Cluster::start();
    assert!(copy.produce(&["apply", "-"], exported.as_bytes()).status.success());
    assert!(exported.contains("limit: 3") && copy.run_ok(&["export"]) == exported, "{exported}");

    apply(&[], "share-groups: {old: {config: {share.delivery.count.limit: 1}}}", 0);
    assert_eq!(
        apply(&["--prune", "--yes"], &FILE.replace("earliest", "null"), 0),
        "~ share group shipping share.auto.offset.reset: earliest -> the default \
         - share group old share.delivery.count.limit: 1 -> the default"
    );
}
