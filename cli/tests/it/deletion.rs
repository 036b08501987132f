//! Changes that delete records report the record count, and prompt first on a terminal.

use std::fs;

use serde_json::Value;

use crate::cluster::Cluster;
use crate::{stderr, stdout};

/// Creates `orders` with these options and publishes the lines to it.
fn orders(cluster: &Cluster, options: &[&str], lines: &str) {
    cluster.run_ok(&[&["topic", "create", "orders"], options].concat());
    let published =
        cluster.produce(&["produce", "orders", "--key-separator", ":"], lines.as_bytes());
    assert!(published.status.success(), "{}", stderr(&published));
}

/// Runs `topic delete orders` on a terminal, and answers each question with `reply`.
#[cfg(target_os = "linux")]
fn delete_on_a_terminal(cluster: &Cluster, mut reply: impl FnMut() -> &'static str) -> Vec<String> {
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Command, Stdio};

    let mut script = Command::new("script")
        .args(["--quiet", "--command", r#""$CLI" topic delete orders"#, "/dev/null"])
        .env("CLI", env!("CARGO_BIN_EXE_broker-cli"))
        .env("HIGHWATER_SERVERS", &cluster.server)
        .env("HIGHWATER_CLI_CONFIG", cluster.dir.path().join("cli.toml"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut questions = Vec::new();
    for text in BufReader::new(script.stdout.take().unwrap()).split(b']') {
        let text = String::from_utf8(text.unwrap()).unwrap();
        if text.ends_with("[y/N") {
            writeln!(script.stdin.as_ref().unwrap(), "{}", reply()).unwrap();
            questions.push(text);
        }
    }
    script.wait().unwrap();
    questions
}

#[cfg(target_os = "linux")]
#[test]
fn answer_does_not_cover_a_loss_that_has_doubled() {
    let cluster = Cluster::start();
    orders(&cluster, &[], &keyed_lines(2, "old"));
    let publish = |count| cluster.produce(&["produce", "orders"], "new\n".repeat(count).as_bytes());
    let mut replies = ["y", "n"].into_iter();
    let questions = delete_on_a_terminal(&cluster, || {
        assert!(publish(3).status.success());
        replies.next().unwrap()
    });
    assert!(
        questions[0].contains("events: 2") && questions[1].contains("events: 5"),
        "{questions:?}"
    );

    let questions = delete_on_a_terminal(&cluster, || {
        assert!(publish(1).status.success());
        "y"
    });
    assert!(matches!(&questions[..], [only] if only.contains("events: 8")), "{questions:?}");
    assert!(!cluster.run_ok(&["topic", "list"]).contains("orders"));
}

fn keyed_lines(count: usize, value: &str) -> String {
    (0..count).map(|number| format!("{number}:{value}\n")).collect()
}

/// Writes a file that gives `orders` this configuration, and returns its path.
fn manifest(cluster: &Cluster, config: &str) -> String {
    let file = cluster.dir.path().join("shop.yaml");
    fs::write(&file, format!("topics: {{orders: {{config: {{{config}}}}}}}")).unwrap();
    file.to_str().unwrap().to_owned()
}

fn planned_step(cluster: &Cluster, config: &str) -> Value {
    let plan = cluster.cli(&["apply", "--plan", "-o", "json", &manifest(cluster, config)]);
    assert_eq!(plan.status.code(), Some(6), "{}", stderr(&plan));
    serde_json::from_str::<Value>(&stdout(&plan)).unwrap()[0].take()
}

fn described(cluster: &Cluster) -> Value {
    cluster.json(&["topic", "describe", "orders", "-o", "json"])
}

#[test]
fn shorter_retention_reports_deleted_records_and_needs_consent() {
    let cluster = Cluster::start();
    orders(&cluster, &["-p", "3", "-c", "retention.ms=30d"], &keyed_lines(1_000, "placed"));
    assert_eq!(planned_step(&cluster, "retention.ms: 90d").get("records_deleted"), None);
    assert_eq!(planned_step(&cluster, "retention.ms: null")["records_deleted"], 0);
    assert_eq!(planned_step(&cluster, "retention.ms: 30s")["records_deleted"], 1_000);

    let file = manifest(&cluster, "retention.ms: 30");
    assert_eq!(cluster.cli(&["apply", &file]).status.code(), Some(2));
    let applied = cluster.cli(&["apply", &file, "--yes"]);
    assert!(applied.status.success(), "{}", stderr(&applied));
    assert!(stdout(&applied).contains("deletes 1000 of 1000 records"), "{}", stdout(&applied));
    for warning in ["this deletes 1000 of 1000 records", "write 30d"] {
        assert!(stderr(&applied).contains(warning), "{}", stderr(&applied));
    }
    assert_eq!(described(&cluster)["config"]["retention.ms"], "30");
}

#[test]
fn rejected_partition_count_leaves_the_settings_unchanged() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders", "-p2"]);
    let alter = ["--yes", "topic", "alter", "orders", "-c", "retention.ms=1000", "-p1"];
    assert!(!cluster.cli(&alter).status.success());
    assert_eq!(described(&cluster)["config"]["retention.ms"], "604800000");
}

#[test]
fn count_for_a_size_limit_matches_the_actual_deletion() {
    let cluster = Cluster::start_with(|config| config.topics.retention_check_ms = 100);
    orders(&cluster, &["-c", "segment.bytes=1MiB"], &keyed_lines(600, &"x".repeat(10_000)));
    let planned = planned_step(&cluster, "retention.bytes: 2MiB")["records_deleted"].take();
    assert!((1..600).contains(&planned.as_u64().unwrap()), "{planned}");
    let altered = cluster.cli(&["topic", "alter", "orders", "-c", "retention.bytes=2MiB", "--yes"]);
    assert!(
        stderr(&altered).contains(&format!("deletes {planned} of 600")),
        "{}",
        stderr(&altered)
    );
    let log_start = || described(&cluster)["partitions"][0]["log_start_offset"].take();
    let first_change = (0..3_000).map(|_| log_start()).find(|offset| *offset != 0);
    assert_eq!(first_change, Some(planned));
}

#[test]
fn count_for_a_tiny_size_limit_includes_the_active_segment() {
    let cluster = Cluster::start();
    orders(&cluster, &[], &keyed_lines(10, "placed"));
    assert_eq!(planned_step(&cluster, "retention.bytes: 30")["records_deleted"], 10);
    cluster.run_ok(&["topic", "alter", "orders", "-c", "retention.bytes=30", "--yes"]);
    let step = planned_step(&cluster, "retention.bytes: 30, segment.ms: 1s");
    assert_eq!(step["records_deleted"], 10);
}

#[test]
fn adding_the_delete_policy_reports_the_records_it_deletes() {
    let cluster = Cluster::start();
    let options = ["-c", "cleanup.policy=compact", "-c", "retention.ms=1s"];
    orders(&cluster, &options, &keyed_lines(10, "placed"));
    assert_eq!(planned_step(&cluster, "retention.ms: 5ms").get("records_deleted"), None);
    let step = planned_step(&cluster, "cleanup.policy: [compact, delete]");
    assert!(step["how"].as_str().unwrap().ends_with("deletes up to 10 of 10 records"), "{step}");
    let step = planned_step(&cluster, "delete.retention.ms: 1");
    assert_eq!(step.get("records_deleted"), Some(&Value::Null), "{step}");
}

#[test]
fn turning_compaction_on_is_reported_as_destructive() {
    let cluster = Cluster::start();
    orders(&cluster, &[], &keyed_lines(10, "placed"));
    let step = planned_step(&cluster, "cleanup.policy: compact");
    assert!(step["how"].as_str().unwrap().ends_with("the last record of each key"), "{step}");
    assert_eq!(step.get("records_deleted"), Some(&Value::Null), "{step}");
    let step = planned_step(&cluster, "cleanup.policy: [compact, delete]");
    assert!(!step["how"].as_str().unwrap().contains("unknown"), "{step}");
}

/// Runs a command on a pseudo-terminal, with util-linux's `script`, and types the reply.
#[cfg(target_os = "linux")]
fn on_terminal(cluster: &Cluster, arguments: &[&str], reply: &str) -> String {
    use std::io::Write;
    use std::process::{Command, Stdio};

    let command = format!("\"$CLI\" '{}'", cluster.with_server(arguments).join("' '"));
    let mut child = Command::new("script")
        .args(["--quiet", "--command", &command, "/dev/null"])
        .env("SHELL", "/bin/sh")
        .env("CLI", env!("CARGO_BIN_EXE_broker-cli"))
        .env("HIGHWATER_CLI_CONFIG", cluster.dir.path().join("cli.toml"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("script starts");
    let mut keyboard = child.stdin.take().unwrap();
    writeln!(keyboard, "{reply}").unwrap();
    stdout(&child.wait_with_output().unwrap())
}

#[cfg(target_os = "linux")]
#[test]
fn prompt_shows_the_count_and_declining_changes_nothing() {
    let cluster = Cluster::start();
    orders(&cluster, &[], &keyed_lines(10, "placed"));
    let before = described(&cluster)["config"].take();
    let file = manifest(&cluster, "retention.ms: 30");
    let alter = ["topic", "alter", "orders", "-c", "retention.ms=30"];
    for (arguments, count) in [
        (&["apply", &file][..], "10 of 10 records"),
        (&alter, "10 of 10 records"),
        (&["topic", "trim", "orders", "-p", "0", "--to", "4"], "deletes 4 events"),
        (&["topic", "delete", "orders"], "all its events: 10"),
    ] {
        let screen = on_terminal(&cluster, arguments, "n");
        assert!(screen.contains(count) && screen.contains("[y/N]"), "{screen}");
        assert!(screen.contains("Cluster: 127.0.0.1:"), "{screen}");
        let after = described(&cluster);
        assert_eq!(after["config"], before);
        assert_eq!(after["partitions"][0]["log_start_offset"], 0);
    }
    let harmless =
        on_terminal(&cluster, &["topic", "alter", "orders", "-c", "retention.ms=1d"], "n");
    assert!(harmless.contains("changed topic orders"), "{harmless}");
    on_terminal(&cluster, &alter, "y");
    assert_eq!(described(&cluster)["config"]["retention.ms"], "30");
}

#[test]
fn changes_to_a_topic_name_the_queues_and_schedules_that_they_affect() {
    let cluster = Cluster::start();
    orders(&cluster, &["-p", "1"], &keyed_lines(10, "placed"));
    cluster.run_ok(&["queue", "create", "charges", "--topic", "orders", "--order", "key"]);
    cluster.run_ok(&["consume", "--queue", "charges", "-n", "2"]);
    assert!(cluster.produce(&["produce", "orders", "--delay", "1h"], b"later\n").status.success());
    let run = |command: &str| stderr(&cluster.cli(&command.split(' ').collect::<Vec<_>>()));
    let file = cluster.dir.path().join("grown.yaml");
    fs::write(&file, "topics: {orders: {partitions: 2}}").unwrap();
    let planned = stderr(&cluster.cli(&["apply", "--plan", file.to_str().unwrap()]));
    assert!(planned.contains("out of order"), "{planned}");
    assert_eq!(
        run("topic trim orders -p 0 --to 2 --yes"),
        "note: 1 pending schedule will still be published\nthis deletes 2 events from topic 'orders'\n"
    );
    fs::write(&file, "prune: {topics: [orders]}").unwrap();
    let pruned = cluster.json(&["apply", "--plan", "-o", "json", file.to_str().unwrap()])[0].take();
    assert_eq!(pruned["how"], "8 events, read by queue 'charges'; 1 pending schedule will fail");
    assert_eq!(pruned["preview"]["losses"][0]["count"], 8);
    for (command, warnings) in [
        ("topic trim orders -p 0 --to 5 --yes", &["'charges' loses 3 unfinished events"][..]),
        ("topic alter orders --partitions 2", &["'charges' can deliver a key's events out of"]),
        ("topic delete charges.dead-letter --yes", &["'charges' loses 0 waiting dead letters"]),
        ("topic delete orders --yes", &["'charges' loses", "1 pending schedule will fail"]),
    ] {
        let printed = run(command);
        assert!(warnings.iter().all(|it| printed.contains(it)), "{command}: {printed}");
    }
}

#[test]
fn dry_runs_change_nothing_even_with_yes() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders"]);
    cluster.run_ok(&["queue", "create", "q", "--topic", "orders"]);
    cluster.publish("orders", "a\nb\n");
    assert!(
        cluster
            .produce(&["produce", "orders", "--delay", "1h", "--id", "s"], b"c\n")
            .status
            .success()
    );
    cluster.run_ok(&["consume", "orders", "-g", "g", "-n", "1"]);
    cluster.run_ok(&["user", "add", "ada"]);
    let schema = cluster.dir.path().join("order.avsc");
    std::fs::write(&schema, "\"int\"").unwrap();
    cluster.run_ok(&["schema", "register", "order", schema.to_str().unwrap()]);
    let state = || {
        ["consume orders", "queue messages q", "group list", "schedule list", "export"]
            .map(|line| cluster.run_ok(&Vec::from_iter(line.split(' '))).lines().count())
    };
    let before = state();
    for (line, expected) in [
        ("topic delete orders", "all its events: 2"),
        ("topic trim orders --to end", "2 events"),
        ("queue seek q --to end", "without --dry-run"),
        ("queue delete q", "without --dry-run"),
        ("group delete g", "without --dry-run"),
        ("group reset-offsets g --to end", "nothing was changed"),
        ("schedule cancel s", "selected 1 schedule"),
        ("topic alter orders -c retention.ms=1 -p 9", "changes topic 'orders', and deletes"),
        ("queue alter q --filter key=a --discard-waiting", "changes queue 'q', and discards"),
        ("queue skip q --all", "without --dry-run"),
        ("queue skip q --offset 1,0,1", "discards 2 events"),
        ("queue redrive q", "redrives 0 dead letters"),
        ("queue dismiss q", "gives up on 0 dead letters"),
        ("user remove ada", "removes user 'ada'"),
        ("schema delete order", "soft-deletes version 1"),
        ("cluster add-node 1", "discards the replicas"),
        ("cluster lost-events --delete --node 1 --discard-events", "deletes all that is set aside"),
        ("schedule cancel --topic orders", "selected 1 schedule"),
    ] {
        let output = cluster.cli(&Vec::from_iter(line.split(' ').chain(["--dry-run", "--yes"])));
        assert!(
            output.status.success() && stderr(&output).contains(expected),
            "{line}: {output:?}"
        );
    }
    for line in [
        "user remove bob",
        "schema delete order --permanent",
        "queue skip q --offset 2",
        "queue alter q --lock never",
        "cluster remove-node 2",
        "cluster remove-node 1",
        "cluster replace-replica orders -p 0 --node 1",
    ] {
        let output = cluster.cli(&Vec::from_iter(line.split(' ').chain(["--dry-run"])));
        assert!(!output.status.success() && !stderr(&output).contains("--dry-run"), "{output:?}");
    }
    assert_eq!(state(), before);
    for is_deleted in [true, false] {
        let result =
            cluster.json(&["topic", "delete", "orders", "--if-exists", "--yes", "-o", "json"]);
        assert_eq!(result["deleted"], is_deleted);
    }
}
