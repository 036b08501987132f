//! `apply` rejects a file before it changes anything, and its plan shows what a change destroys.

mod model;

use std::fs;
use std::process::Output;

use serde_json::Value;

use crate::cluster::Cluster;
use crate::{stderr, stdout};

/// Writes a file into the directory `shop`, and returns the directory's path.
fn write(cluster: &Cluster, name: &str, text: &str) -> String {
    let directory = cluster.dir.path().join("shop");
    let path = directory.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
    directory.to_str().unwrap().to_owned()
}

fn apply(cluster: &Cluster, options: &[&str], text: &str) -> Output {
    cluster.cli(&[&["apply", &write(cluster, "shop.yaml", text)], options].concat())
}

#[test]
fn mistake_anywhere_is_reported_with_its_file_before_any_change() {
    let cluster = Cluster::start_with(|config| config.limits.partitions = 40);
    let existing = "topics: {chores: }\nschedules: {tidy: {topic: chores, every: 1h}}";
    assert!(apply(&cluster, &[], existing).status.success());
    write(&cluster, "a.yaml", "topics: {first: }\nusers: {first: }\n");
    write(&cluster, "short.password", "short");
    let before = cluster.run_ok(&["export"]);
    for (text, expected) in [
        ("topics: {a: {config: {retention.ms:365d}}}", "write 'retention.ms: 365d'"),
        ("topics: {a: {config: {retension.ms: }}}", "did you mean 'retention.ms'?"),
        ("topics: {a: {config: {cleanup.policy: compact,delete}}}", "needs quotes"),
        ("topics: {a: {partitions: 20}, b: {partitions: 20}}", "planning topic 'b'"),
        ("queues: {q: {topic: first, config: {ordr: }}}", "did you mean 'order'?"),
        ("queues: {q: {topic: missing}}", "'missing' does not exist"),
        ("share-groups: {g: {config: {share.isolation: }}}", "did you mean"),
        ("client-quotas: {etl: {request_per_s: 1}}", "did you mean 'requests_per_s'?"),
        ("users: {b: {password-file: b.password}}", "b.password"),
        ("users: {b: {password-file: short.password}}", "8 to 1024 bytes"),
        ("users: {'b c': }", "planning user 'b c'"),
        ("topics:\n  a:\n    config:\n      segment.ms: 1h\n      retention.ms: soon", "line 5: "),
        ("queues:\n  q:\n    topic: chores\n    config:\n      max_deliveries: many", "line 5: "),
        ("topics: {a: }\n---\ntopics: {first: }", "line 3: topic 'first' is already declared"),
        ("auth: on", "no administrator"),
        ("mirrors: {old: {topics: [shop.*]}}", "no source is named 'old'"),
        ("schedules: {s: {topic: first, every: 1h, partition: 5}}", "partition 5"),
        (
            "topics: {a: {config: {cleanup.policy: compact}}}\nschedules: {s: {topic: a, every: 1h}}",
            "planning schedule 's'",
        ),
        (
            "topics: {a: {config: {schema.validation: id}}}\nschedules: {s: {topic: a, every: 1h, value: x}}",
            "has no schema ID",
        ),
        (
            &existing.replace("chores: }", "chores: {config: {max.message.bytes: 5}}}"),
            "planning schedule 'tidy'",
        ),
    ] {
        for options in [&["--plan"][..], &[]] {
            let output = apply(&cluster, options, text);
            let error = stderr(&output);
            assert!(matches!(output.status.code(), Some(1..=3)), "{text}: {error}");
            assert!(
                error.contains("shop.yaml: line ") && error.contains(expected),
                "{text}: {error}"
            );
        }
    }
    assert_eq!(cluster.run_ok(&["export"]), before);
}

#[test]
fn prune_does_not_act_on_files_that_may_be_incomplete() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders"]);
    let directory = write(&cluster, "prune.yaml", "prune: {topics: ['*']}\n");
    for (name, text, expected) in [
        ("topics.yaml", "", "is empty"),
        ("topics.ymal", "topics: {orders: }", "is not read"),
        ("team/topics.yaml", "topics: {orders: }", "is not read"),
    ] {
        write(&cluster, name, text);
        let output = cluster.cli(&["apply", "--prune", "--yes", &directory]);
        assert_eq!(output.status.code(), Some(2), "{name}: {}", stderr(&output));
        assert!(stderr(&output).contains(&format!("{name} ")), "{}", stderr(&output));
        assert!(stderr(&output).contains(expected), "{}", stderr(&output));
        cluster.run_ok(&["apply", &directory]);
        fs::remove_file(format!("{directory}/{name}")).unwrap();
    }
    write(&cluster, "topics.yaml", "topics:\n");
    write(&cluster, "queues.yaml", "# queues: {mails: {topic: orders}}\n");
    write(&cluster, "staging/topics.yaml", "topics: {drafts: }\n");
    let pruned = cluster.cli(&["apply", "--prune", "--yes", &directory]);
    assert_eq!(stdout(&pruned), "- topic orders  0 events\n");
    let warnings = stderr(&pruned);
    assert!(
        warnings.contains("may be truncated") && warnings.contains("is not read"),
        "{warnings}"
    );
}

#[test]
fn new_filter_keeps_waiting_messages_unless_they_are_discarded() {
    let cluster = Cluster::start();
    let file = |kind: &str| {
        format!(
            "topics: {{tasks: }}\nqueues: {{images: {{topic: tasks, config: {{filter: type={kind}}}}}}}"
        )
    };
    let step = |options: &[&str], kind: &str| {
        let output = apply(&cluster, &[options, &["-o", "json"]].concat(), &file(kind));
        let steps = serde_json::from_str::<Value>(&stdout(&output));
        steps.unwrap_or_else(|_| panic!("{}", stderr(&output)))[0].take()
    };
    let waiting = || cluster.run_ok(&["queue", "messages", "images", "-o", "json"]);
    step(&[], "resize.v1");
    let published =
        cluster.produce(&["produce", "tasks", "-H", "ce_type=resize.v1"], b"job\njob\n");
    assert!(published.status.success(), "{}", stderr(&published));

    let planned = step(&["--plan"], "resize");
    assert!(planned["how"].as_str().unwrap().contains("keeps 2 waiting events"), "{planned}");
    assert_eq!(step(&["--yes"], "resize"), planned);
    assert_eq!(waiting().matches("\"offset\"").count(), 2);

    assert_eq!(step(&["--plan", "--discard-waiting"], "crop")["records_deleted"], 2);
    step(&["--discard-waiting", "--yes"], "crop");
    assert_eq!(waiting().matches("\"offset\"").count(), 0);
}

#[test]
fn plan_shows_side_effects_and_a_new_event_beside_a_new_rule() {
    let cluster = Cluster::start();
    let file = |retention: &str, schedule: &str| {
        format!(
            "topics: {{chores: {{config: {{retention.ms: {retention}}}}}}}\n\
             queues: {{work: {{topic: chores}}}}\nschedules: {{tidy: {{topic: chores, {schedule}}}}}"
        )
    };
    insta::assert_snapshot!(stdout(&apply(&cluster, &[], &file("1d", "every: 1h, value: a"))), @r#"
    + topic chores   1 partition, 1 replica, retention.ms: 86400000 (1d)
    + queue work     topic chores
      + topic work.dead-letter  max.message.bytes: 20971520 (20.0 MiB), partitions: 1, replicas: 1
    + schedule tidy  topic chores, every 1h, value: "a"
    "#);
    let changed = file("30d", "every: 2h, catch-up: 5m, value: b");
    insta::assert_snapshot!(stdout(&apply(&cluster, &["--plan"], &changed)), @r#"
    ~ topic chores   retention.ms: 86400000 (1d) -> 2592000000 (30d)
    ~ schedule tidy  every 1h -> every 2h, catch-up: 1m -> 5m, replaces its event (value: "a" -> "b")
    "#);
}

#[test]
fn balancing_mode_is_applied_and_exported() {
    let cluster = Cluster::start_with(|_| {});
    assert!(!cluster.run_ok(&["export"]).contains("balancing"));
    assert!(apply(&cluster, &[], "balancing: off").status.success());
    let exported = cluster.run_ok(&["export"]);
    assert!(apply(&cluster, &[], "balancing: on").status.success());
    assert!(cluster.run_ok(&["cluster", "balance"]).contains("balancing  on"));
    assert!(apply(&cluster, &[], &exported).status.success());
    assert!(cluster.run_ok(&["cluster", "balance"]).contains("balancing  off"));
}
