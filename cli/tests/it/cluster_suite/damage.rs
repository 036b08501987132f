//! The ways out of damage and conflicts: `cluster recover`, `cluster lost-events`, and the uploader's
//! refusal to delete what its log lacks. `scripts/faults/damage` tries every kind of file.

use std::path::PathBuf;

use highwater_client::{Client, Transaction};
use highwater_remote::MemoryStore;
use highwater_testing::until;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::event_json::http;
use crate::nodes::Nodes;
use crate::nodes::copy_dir;
use crate::{cli, stderr, stdout, tiered};

impl Nodes {
    fn start(count: usize) -> Self {
        Self::start_with(count, |_| {})
    }

    /// Waits until the planner of each running node misses this one, and so places no replica there.
    fn until_dead(&self, node: u64) {
        let (servers, wanted) = (self.cluster.servers(), format!("until node {node} returns"));
        for (_, server) in (1..).zip(servers.split(',')).filter(|(id, _)| *id != node) {
            let arguments = ["--server", server, "cluster", "balance"];
            self.runtime.block_on(until("the node is missed", || async {
                stdout(&cli(self.dir.path(), &arguments)).contains(&wanted)
            }));
        }
    }

    /// Flips a bit of `text` in the first partition's segment on a stopped node.
    fn damage(&self, index: usize, text: &str) {
        self.damage_in(index, "groups/1", text);
    }

    /// Copies the first partition's replica on a stopped node to `set-aside/1-1`.
    fn set_copy_aside(&self, index: usize) {
        let data_dir = &self.data_dirs[index];
        std::fs::create_dir_all(data_dir.join("set-aside")).unwrap();
        copy_dir(&data_dir.join("groups/1"), &data_dir.join("set-aside/1-1"));
    }

    fn segment(&self, index: usize, directory: &str) -> PathBuf {
        let entries = std::fs::read_dir(self.data_dirs[index].join(directory)).unwrap();
        let paths = entries.map(|entry| entry.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|it| it == "log")).min().unwrap()
    }

    fn damage_in(&self, index: usize, directory: &str, text: &str) {
        let segment = self.segment(index, directory);
        let mut bytes = std::fs::read(&segment).unwrap();
        let at = bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap();
        bytes[at] ^= 1;
        std::fs::write(&segment, bytes).unwrap();
    }
}

#[test]
fn a_single_node_keeps_the_events_around_a_flipped_bit_and_readers_are_told() {
    let nodes = Nodes::start(1);
    nodes.run_ok("topic create orders -p1");
    ["first\n", "second\n", "damaged\n"].iter().for_each(|it| nodes.produce("produce orders", it));
    nodes.run_ok("consume orders --group audit -n 1");
    let backup = format!("backup create {}", nodes.dir.path().join("backup").display());
    nodes.run_ok(&backup);
    // A start empties the append journal, which would otherwise repair the segment.
    nodes.kill(&[0]);
    nodes.restart(&[0], || ());
    nodes.kill(&[0]);
    nodes.damage(0, "damaged");

    nodes.restart(&[0], || {
        nodes.until_output("cluster health", "broker-cli cluster recover --all");
        let recovered: Value =
            serde_json::from_str(&nodes.run_ok("cluster recover --all -o json")).unwrap();
        assert_eq!(recovered[0]["lost_offsets"], json!([{"start": 2, "end": 3}]));
    });
    assert!(nodes.run_ok("cluster health --wait").starts_with("healthy\n"));
    nodes.until_output("cluster health", "group 'audit' will pass over events");
    nodes.produce("produce orders", "fourth\n");
    let read = nodes.run("consume orders -f %o:%v,");
    assert_eq!(stdout(&read), "0:first,1:second,3:fourth,");
    assert!(stderr(&read).contains("has lost the event at offset 2"), "{read:?}");
    assert!(stderr(&nodes.run(&backup)).contains("has lost events since its previous run"));

    // The gap survives a backup.
    let copy = Cluster::start_with(|config| {
        config.web.listen = Some("127.0.0.1:0".into());
        config.kafka.listen = Some("127.0.0.1:0".into());
    });
    let fresh = nodes.dir.path().join("fresh").display().to_string();
    nodes.run_ok(&format!("backup create {fresh}"));
    copy.run_ok(&["backup", "restore", &fresh]);
    copy.runtime.block_on(until("the finding", || async {
        stdout(&copy.cli(&["cluster", "health"])).contains("group 'audit' will pass over events")
    }));
    let page = |query: &str| -> Value {
        let body = http(&copy, &format!("GET /v1/topics/orders/events?max=9&from={query}"), "");
        serde_json::from_str(&body).unwrap()
    };
    let first = page("start");
    assert_eq!(first["events"].as_array().map(Vec::len), Some(2), "{first}");
    let second = page(first["next"].as_str().unwrap());
    assert_eq!(second["reset"], json!([{"partition": 0, "from": 2, "to": 3}]), "{second}");
    assert_eq!(second["events"][0]["value"], "fourth");

    // Over HTTP, the report is repeated unless its receipt is acknowledged.
    copy.run_ok(&["queue", "create", "web", "--topic", "orders", "--lock", "1s"]);
    let report = || {
        let mut reset = Value::Null;
        while reset.is_null() {
            let body = http(&copy, "POST /v1/queues/web/receive?max=9&wait=1s", "");
            reset = serde_json::from_str::<Value>(&body).unwrap()["reset"][0].clone();
        }
        reset
    };
    let (first, second) = (report(), report());
    assert_eq!((&first["count"], &first["receipt"]), (&json!(1), &second["receipt"]));
    let settlement = json!({"acknowledge": [first["receipt"]]}).to_string();
    assert!(http(&copy, "POST /v1/queues/web/acknowledge", &settlement).contains(r#""ok":true"#));

    // The gap survives a mirror too.
    let servers = vec![copy.broker.kafka_addr().unwrap().to_string()];
    let standby = Nodes::start_with(1, move |config| {
        config.mirrors.sync_interval_ms = 100;
        config.mirrors.sources.entry("old".to_owned()).or_default().servers.clone_from(&servers);
    });
    standby.run_ok("mirror create old --topics orders");
    standby.until_output("cluster health", "group 'audit' will pass over events");

    // A report is not delayed by a filter that nothing else matches.
    copy.run_ok(&["queue", "create", "keyed", "--topic", "orders", "--filter", "key=none"]);
    assert_eq!(copy.cli(&["consume", "--queue", "keyed"]).status.code(), Some(1));

    copy.run_ok(&["queue", "create", "jobs", "--topic", "orders"]);
    let jobs = copy.cli(&["consume", "--queue", "jobs"]);
    assert_eq!((jobs.status.code(), &*stdout(&jobs)), (Some(1), "first\nsecond\nfourth\n"));
    assert!(stderr(&jobs).contains("has lost 1 of its unfinished events"), "{jobs:?}");
    assert_eq!(copy.run_ok(&["consume", "--queue", "jobs"]), "");
    let described = copy.json(&["queue", "describe", "jobs", "-o", "json"]);
    assert_eq!(described["partitions"][0]["expired"], 1, "{described}");
}

/// Stops three nodes that have four events, and damages the given ones on each.
fn damage_replicas(damaged: [&[&str]; 3]) -> Nodes {
    let nodes = Nodes::start(3);
    nodes.run_ok("topic create orders -p1");
    ["first", "second", "third", "fourth"]
        .iter()
        .for_each(|it| nodes.produce("produce orders", it));
    // A restart makes each node catch up, and empties its append journal.
    for index in 0..3 {
        nodes.run_ok("cluster health --wait");
        nodes.runtime.block_on(nodes.cluster.restart(index));
    }
    nodes.run_ok("cluster health --wait");
    nodes.kill(&[0, 1, 2]);
    for (index, events) in damaged.into_iter().enumerate() {
        events.iter().for_each(|event| nodes.damage(index, event));
    }
    nodes
}

#[test]
fn replicas_that_are_all_damaged_repair_each_other() {
    let nodes = damage_replicas([&["first"], &["second"], &["third"]]);
    nodes.restart(&[0, 1, 2], || ());
    nodes.until_output("consume orders", "first\nsecond\nthird\nfourth\n");
    nodes.run_ok("cluster health --wait");
}

#[test]
fn a_salvage_loses_only_what_no_replica_has() {
    let nodes = damage_replicas([
        &["first", "second", "third"],
        &["first", "second", "fourth"],
        &["second", "third", "fourth"],
    ]);
    nodes.restart(&[0, 1, 2], || ());
    nodes.until_output("cluster recover --all --dry-run", "damaged events at offset 1\n");
    let preview = nodes.run("cluster recover orders -p0 --from 1 --dry-run");
    assert!(
        preview.status.success() && stderr(&preview).contains("without --dry-run"),
        "{preview:?}"
    );
    assert!(nodes.run_ok("cluster recover --all --dry-run").contains("damaged events"));
    nodes.run_ok("cluster recover --all");
    nodes.run_ok("cluster health --wait");
    assert_eq!(nodes.run_ok("consume orders"), "first\nthird\nfourth\n");
    let as_group = nodes.run("consume orders --group audit --until end");
    assert_eq!(
        (as_group.status.code(), &*as_group.stdout),
        (Some(1), &b"first\nthird\nfourth\n"[..])
    );
    let read = nodes.run("consume orders --offset 1 --until 2");
    assert_eq!(stderr(&read).matches("has lost the event at offset 1").count(), 1, "{read:?}");
}

#[test]
fn replica_that_ends_before_the_damage_is_not_called_unreadable() {
    let nodes = Nodes::start(3);
    nodes.run_ok("topic create orders -p1");
    nodes.produce("produce orders", "first\n");
    nodes.run_ok("cluster health --wait");
    nodes.kill(&[2]);
    ["second\n", "third\n"].iter().for_each(|it| nodes.produce("produce orders", it));
    // A start empties the append journal, which would otherwise repair the segment.
    nodes.kill(&[0, 1]);
    nodes.restart(&[0, 1], || ());
    nodes.kill(&[0, 1]);
    nodes.damage(0, "second");
    nodes.restart(&[0, 2], || ());
    nodes.until_output("cluster recover --all --dry-run", "damaged events at offset 1");
    let preview = nodes.run_ok("cluster recover --all --dry-run");
    assert!(!preview.contains("could not read"), "{preview}");
}

#[test]
fn copy_with_the_only_bytes_of_a_salvaged_batch_needs_consent_to_be_deleted() {
    let nodes = Nodes::start(1);
    nodes.run_ok("topic create orders -p 1");
    nodes.produce("produce orders", "before\n");
    nodes.produce("produce orders --idempotency-key one-batch", "flipped\nintact\n");
    nodes.produce("produce orders", "after\n");
    // A start empties the append journal, which would otherwise repair the segment.
    nodes.kill(&[0]);
    nodes.restart(&[0], || ());
    nodes.kill(&[0]);
    nodes.damage(0, "flipped");
    nodes.restart(&[0], || {
        nodes.until_output("cluster health", "broker-cli cluster recover --all");
        nodes.run_ok("cluster recover --all");
    });
    assert_eq!(nodes.run_ok("consume orders"), "before\nafter\n");
    let refused = nodes.run("cluster lost-events --delete --node 1");
    assert!(stderr(&refused).contains("--discard-events"), "{refused:?}");
    nodes.run_ok("cluster lost-events --delete --node 1 --discard-events");
}

#[test]
fn events_between_two_salvages_are_not_lost() {
    let nodes = Nodes::start(1);
    nodes.run_ok("topic create orders -p1");
    ["first\n", "second\n"].iter().for_each(|it| nodes.produce("produce orders", it));
    for (damaged, next) in [("second", "between\n"), ("first", "after\n")] {
        nodes.kill(&[0]);
        nodes.restart(&[0], || ());
        nodes.kill(&[0]);
        nodes.damage(0, damaged);
        nodes.restart(&[0], || {
            nodes.until_output("cluster health", "broker-cli cluster recover --all");
            nodes.run_ok("cluster recover --all");
        });
        nodes.produce("produce orders", next);
    }
    assert_eq!(nodes.run_ok("consume orders"), "between\nafter\n");
    assert_eq!(printed_values(&nodes.run("cluster lost-events orders -p0")), ["first"]);
}

#[test]
fn a_node_that_returns_after_a_salvage_has_the_events_of_its_gaps() {
    let nodes = damage_replicas([&["second", "fourth"], &["second", "fourth"], &["fourth"]]);
    nodes.restart(&[0, 1], || ());
    nodes.until_output("cluster recover --all --dry-run", "damaged events at offsets 1, 3");
    nodes.run_ok("cluster recover --all");
    // The node may repair its replica before it learns of the recovery, so keep a damaged copy too.
    nodes.set_copy_aside(2);
    nodes.restart(&[2], || ());
    nodes.until_output("cluster lost-events", "1 to 1, and any that the copy's damage hides\n");
    nodes.runtime.block_on(until("the replica being set aside", || async {
        stdout(&nodes.run("cluster lost-events")).matches("1 to 1").count() == 2
    }));
    let printed = nodes.run("cluster lost-events orders -p0");
    assert!(stderr(&printed).contains("some of its events may be missing"), "{printed:?}");
    let lost: Value = serde_json::from_slice(&printed.stdout).unwrap();
    assert_eq!(lost["value"], "second");
    let read = nodes.run("consume orders");
    assert!(stderr(&read).contains("has lost the event at offset 3"), "{read:?}");
}

/// Lets nodes 2 and 3 do one thing, and then nodes 1 and a restored 3 another. Then recovers.
fn split_and_recover(
    nodes: &Nodes,
    is_restored_node_down: bool,
    first: impl FnOnce(),
    second: impl FnOnce(),
) {
    nodes.run_ok("cluster health --wait");
    // Node 1 never learns of what node 3 does after its snapshot.
    nodes.kill(&[0, 2]);
    let snapshot = nodes.dir.path().join("snapshot");
    copy_dir(&nodes.data_dirs[2], &snapshot);
    nodes.restart(&[2], first);
    nodes.kill(&[1, 2]);
    copy_dir(&snapshot, &nodes.data_dirs[2]);
    nodes.restart(&[0, 2], second);
    let has_conflict = || nodes.until_output("cluster health", "cluster recover --all");
    let recover = || {
        has_conflict();
        nodes.runtime.block_on(until("the recovery", || async {
            let outputs = ["cluster recover --all", "cluster health"].map(|it| nodes.run(it));
            println!("{outputs:?}");
            outputs[1].status.success()
        }));
    };
    if is_restored_node_down {
        // Only what node 1 has stored shows that the old copy has run.
        nodes.kill(&[0, 2]);
        nodes.restart(&[0, 1], || {
            has_conflict();
            nodes.restart(&[2], recover);
        });
    } else {
        nodes.restart(&[1], recover);
    }
    nodes.run_ok("cluster health --wait");
}

/// Publishes a value to "orders" in a transaction that stays open.
fn begin_transaction(nodes: &Nodes, value: &'static str) -> Transaction {
    nodes.runtime.block_on(async {
        let client = Client::connect(&nodes.cluster.servers()).await.unwrap();
        let builder = client.transaction("writer").timeout(std::time::Duration::from_hours(1));
        let transaction = builder.begin().await.unwrap();
        transaction.send("orders", value).await.unwrap().await.unwrap();
        transaction
    })
}

#[test]
fn transaction_that_only_a_lost_replica_has_committed_is_among_the_lost_events() {
    let nodes = Nodes::start(3);
    nodes.run_ok("topic create orders -p1");
    let transaction = begin_transaction(&nodes, "committed");
    nodes.produce("produce orders", "kept\n");
    nodes.run_ok("cluster health --wait");
    nodes.kill(&[2]);
    nodes.runtime.block_on(transaction.commit()).unwrap();
    nodes.produce("produce orders", "after\n");
    nodes.until_output("consume orders", "after");
    nodes.kill(&[0, 1]);
    nodes.restart(&[2], || {
        nodes.runtime.block_on(until("the recovery", || async {
            nodes.run("cluster recover --metadata --from 3").status.success()
        }));
        nodes.run_ok("cluster recover --all");
    });
    nodes.restart(&[0, 1], || ());
    nodes.run_ok("cluster health --wait");
    nodes.until_output("consume orders", "kept");
    assert_eq!(nodes.run_ok("consume orders"), "kept\n");
    let printed = nodes.run("cluster lost-events orders -p0");
    assert_eq!(printed_values(&printed), ["committed", "after"], "{printed:?}");
}

#[test]
fn events_behind_an_open_transaction_are_not_called_lost() {
    let nodes = Nodes::start(1);
    nodes.run_ok("topic create orders -p1");
    let _open = begin_transaction(&nodes, "undecided");
    nodes.produce("produce orders", "held\n");
    nodes.kill(&[0]);
    nodes.set_copy_aside(0);
    nodes.restart(&[0], || ());
    let printed = nodes.run("cluster lost-events orders -p0");
    assert!(
        printed.stdout.is_empty() && stderr(&printed).contains("an open transaction"),
        "{printed:?}"
    );
}

#[test]
fn event_that_was_acknowledged_just_before_a_crash_survives_a_restored_voter() {
    check_last_event_survives(false);
}

#[test]
fn event_that_was_acknowledged_just_before_a_crash_survives_a_restored_voter_that_is_down() {
    check_last_event_survives(true);
}

fn check_last_event_survives(is_restored_node_down: bool) {
    let nodes = &Nodes::start(3);
    nodes.run_ok("topic create orders -p1");
    let publish = |event| move || nodes.produce("produce orders", event);
    split_and_recover(nodes, is_restored_node_down, publish("paid\n"), publish("other\n"));
    let lost = nodes.run_ok("cluster lost-events orders -p0");
    nodes.produce("produce orders --input json", &lost);
    let events = nodes.run_ok("consume orders");
    assert!(["paid\nother\n", "other\npaid\n"].contains(&&*events), "{events}");
}

#[test]
fn both_sides_of_a_conflict_end_up_in_the_topic() {
    let nodes = Nodes::start(3);
    nodes.run_ok("topic create orders -p1");
    nodes.produce("produce orders", "common\n");
    let first = || {
        nodes.produce("produce orders", "paid\n");
        // An election makes a replica store its commit index.
        for node in [3, 2, 3] {
            nodes.run_ok(&format!("cluster transfer-leader orders -p0 --to {node}"));
        }
    };
    split_and_recover(&nodes, false, first, || nodes.produce("produce orders", "other\nothers\n"));
    let lost = nodes.run_ok("cluster lost-events orders -p0");
    nodes.produce("produce orders --input json", &lost);
    let mut events: Vec<String> = nodes.run_ok("consume orders").lines().map(Into::into).collect();
    events.sort();
    assert_eq!(events, ["common", "other", "others", "paid"]);

    nodes.until_output("cluster health", "lost-events --delete");
    let health: Value = serde_json::from_str(&nodes.run_ok("cluster health -o json")).unwrap();
    let findings = health["findings"].as_array().unwrap().iter();
    let remedies = findings.filter(|it| it["kind"] == "set_aside_copies").map(|finding| {
        let words = finding["remedies"][0][0]["arguments"].as_array().unwrap().iter();
        Vec::from_iter(words.map(|it| it.as_str().unwrap())).join(" ")
    });
    let rejected = Vec::from_iter(remedies.filter(|remedy| !nodes.run(remedy).status.success()));
    assert_eq!(nodes.run_ok("cluster lost-events orders -p0"), lost);
    for remedy in rejected {
        assert!(stderr(&nodes.run(&remedy)).contains("may have the only copy"));
        nodes.run_ok(&format!("{remedy} --discard-events"));
    }
    assert!(!nodes.run_ok("cluster health").contains("set-aside"));
}

#[test]
fn deletion_of_copies_names_those_that_it_has_checked() {
    let nodes = Nodes::start(1);
    nodes.run_ok("topic create orders -p1");
    nodes.produce("produce orders", "first\n");
    nodes.kill(&[0]);
    nodes.set_copy_aside(0);
    nodes.restart(&[0], || ());

    // A request for all would also delete a copy that is set aside during the prompt.
    let (server, line) = (nodes.cluster.servers(), "cluster lost-events --delete --node 1");
    let arguments = Vec::from_iter(["--server", &server].into_iter().chain(line.split(' ')));
    let unconfirmed = cli(nodes.dir.path(), &arguments);
    assert!(stderr(&unconfirmed).contains("deletes set-aside/1-1 on node 1"), "{unconfirmed:?}");
    assert_eq!(nodes.run_ok(line), "deleted 1 replica on node 1\n");
}

#[test]
fn damaged_events_of_a_copy_are_reported_instead_of_skipped() {
    let nodes = Nodes::start(1);
    nodes.run_ok("topic create orders -p1");
    for event in ["first\n", "second\n", "third\n"] {
        nodes.produce("produce orders", event);
    }
    nodes.kill(&[0]);
    nodes.set_copy_aside(0);
    nodes.damage_in(0, "set-aside/1-1", "second");
    nodes.restart(&[0], || ());

    let printed = nodes.run("cluster lost-events orders -p0 --offset 0");
    assert_eq!(String::from_utf8_lossy(&printed.stdout).lines().count(), 2, "{printed:?}");
    assert!(stderr(&printed).contains("offsets 1 to 1 are damaged"), "{printed:?}");
    assert_eq!(printed.status.code(), Some(1));

    let segments = std::fs::read_dir(nodes.data_dirs[0].join("set-aside/1-1")).unwrap().flatten();
    let segments = segments.map(|it| it.path()).filter(|it| it.extension() == Some("log".as_ref()));
    segments.for_each(|path| std::fs::remove_file(path).unwrap());
    let printed = nodes.run("cluster lost-events orders -p0 --offset 0");
    assert_eq!((printed.stdout.len(), printed.status.code()), (0, Some(1)), "{printed:?}");
}

fn printed_values(output: &std::process::Output) -> Vec<Value> {
    let value = |line: &str| serde_json::from_str::<Value>(line).unwrap()["value"].take();
    stdout(output).lines().map(value).collect()
}

#[test]
fn copies_supply_each_others_damaged_events() {
    let nodes = damage_replicas([&[], &[], &[]]);
    for (index, event) in [(0, "second"), (1, "third")] {
        nodes.set_copy_aside(index);
        nodes.damage_in(index, "set-aside/1-1", event);
    }
    nodes.restart(&[0, 1, 2], || ());
    nodes.run_ok("cluster health --wait");
    let line = "cluster lost-events orders -p0 --offset 0";
    let printed = nodes.run(line);
    assert!(stderr(&printed).contains("may be missing"), "damage may hide a copy's end");
    assert_eq!(printed_values(&printed), ["first", "second", "third", "fourth"]);

    nodes.damage_in(1, "set-aside/1-1", "second");
    let printed = nodes.run(line);
    assert_eq!(printed_values(&printed), ["first", "third", "fourth"]);
    let damage = "offsets 1 to 1 are damaged in set-aside/1-1 on node 2";
    assert!(stderr(&printed).contains(damage) && !printed.status.success(), "{printed:?}");
}

#[test]
fn a_longer_copy_hides_no_event_of_a_shorter_one() {
    let nodes = Nodes::start(3);
    nodes.run_ok("topic create orders -p1");
    nodes.produce("produce orders", "common\n");
    let snapshot = |index: usize| nodes.dir.path().join(format!("snapshot-{index}"));
    let stop = || {
        nodes.run_ok("cluster health --wait");
        nodes.kill(&[0, 1, 2]);
    };
    stop();
    (0..3).for_each(|index| copy_dir(&nodes.data_dirs[index], &snapshot(index)));
    // Both histories continue from the snapshots, and leave a copy on another node.
    for (node, events) in [(0, "long\nlonger\n"), (1, "short\n")] {
        nodes.restart(&[0, 1, 2], || ());
        nodes.produce("produce orders", events);
        nodes.run_ok(&format!("cluster transfer-leader orders -p0 --to {}", node + 1));
        stop();
        nodes.set_copy_aside(node);
        copy_dir(&nodes.data_dirs[node].join("set-aside"), &snapshot(node).join("set-aside"));
        (0..3).for_each(|index| copy_dir(&snapshot(index), &nodes.data_dirs[index]));
    }
    nodes.restart(&[0, 1, 2], || ());
    nodes.run_ok("cluster health --wait");
    let printed = nodes.run("cluster lost-events orders -p0 --offset 0");
    assert_eq!(printed_values(&printed), ["common", "long", "longer", "short"], "{printed:?}");
}

#[test]
fn a_copy_with_the_replica_file_of_another_topic_is_not_taken_for_that_topic() {
    let nodes = Nodes::start(1);
    for topic in ["orders", "other"] {
        nodes.run_ok(&format!("topic create {topic} -p1"));
        nodes.produce(&format!("produce {topic}"), topic);
    }
    nodes.kill(&[0]);
    nodes.set_copy_aside(0);
    let path = |name: &str| nodes.data_dirs[0].join(name);
    std::fs::copy(path("groups/2/replica"), path("set-aside/1-1/replica")).unwrap();
    nodes.restart(&[0], || ());
    let printed = nodes.run("cluster lost-events orders -p0 --offset 0");
    assert_eq!(printed_values(&printed), ["orders"], "{printed:?}");
    assert_eq!(nodes.run("cluster lost-events other -p0 --offset 0").status.code(), Some(3));
}

#[test]
fn a_copy_without_its_last_segment_is_damaged() {
    let nodes = Nodes::start(1);
    nodes.run_ok("topic create orders -p1 -c segment.bytes=1MiB");
    (0..2).for_each(|_| nodes.produce("produce orders", &"large ".repeat(120_000)));
    let (replica, copy) =
        (nodes.data_dirs[0].join("groups/1"), nodes.data_dirs[0].join("set-aside/1-1"));
    let last_file = |dir: &std::path::Path, extension: &str| {
        let paths = std::fs::read_dir(dir).unwrap().flatten().map(|it| it.path());
        paths.filter(|it| it.extension() == Some(extension.as_ref())).max()
    };
    nodes
        .runtime
        .block_on(until("a sealed segment", || async { last_file(&replica, "index").is_some() }));
    nodes.kill(&[0]);
    nodes.set_copy_aside(0);
    nodes.restart(&[0], || ());
    let line = "cluster lost-events orders -p0 --offset 0";
    assert_eq!(nodes.run_ok(line).lines().count(), 2);

    std::fs::remove_file(last_file(&copy, "log").unwrap()).unwrap();
    let printed = nodes.run(line);
    assert_eq!((stdout(&printed).lines().count(), printed.status.code()), (1, Some(1)));
    for mistake in ["cluster lost-events ordrs", "cluster lost-events --node 9"] {
        assert_eq!(nodes.run(mistake).status.code(), Some(3), "{mistake}");
    }
}

#[test]
fn an_unreadable_copy_hides_no_other_and_is_not_deleted_unasked() {
    let nodes = Nodes::start(1);
    nodes.run_ok("topic create orders -p1");
    nodes.produce("produce orders", "first\n");
    nodes.kill(&[0]);
    let set_aside = nodes.data_dirs[0].join("set-aside");
    std::fs::create_dir_all(set_aside.join("1-1")).unwrap();
    copy_dir(&nodes.data_dirs[0].join("groups/1"), &set_aside.join("1-2"));
    // Opening it fails with ELOOP, even for root.
    std::os::unix::fs::symlink("replica", set_aside.join("1-1/replica")).unwrap();
    nodes.restart(&[0], || ());

    let listed: Value =
        serde_json::from_slice(&nodes.run("cluster lost-events -o json").stdout).unwrap();
    let has_error = |directory: &str| {
        let mut copies = listed.as_array().unwrap().iter();
        copies.find(|it| it["directory"] == directory).unwrap()["error"].is_string()
    };
    assert!(has_error("set-aside/1-1") && !has_error("set-aside/1-2"), "{listed}");
    for arguments in ["--node 1", "orders -p 0", "--delete --node 1"] {
        let failed = nodes.run(&format!("cluster lost-events {arguments}"));
        assert_eq!(failed.status.code(), Some(1));
        assert!(stderr(&failed).contains("cannot read set-aside/1-1 on node 1"), "{failed:?}");
    }
    // Nothing shows whose copy this is.
    std::os::unix::fs::symlink("99-1", set_aside.join("99-1")).unwrap();
    for arguments in ["other", "other -p 3 --offset 0"] {
        let failed = nodes.run(&format!("cluster lost-events {arguments}"));
        assert!(stderr(&failed).contains("cannot read set-aside/99-1"), "{failed:?}");
    }
    let failed = nodes.run("cluster lost-events other --delete --node 1 --discard-events");
    assert!(stderr(&failed).contains("found no such copy"), "{failed:?}");
    for arguments in ["set-aside/1-2", "set-aside/1-1 --discard-events"] {
        let line = format!("cluster lost-events --delete --node 1 --directory {arguments}");
        assert_eq!(nodes.run_ok(&line), "deleted 1 replica on node 1\n");
    }
}

#[test]
fn a_search_that_misses_a_node_prints_the_rest_and_fails() {
    let nodes = Nodes::start(3);
    nodes.run_ok("topic create orders -p1");
    nodes.produce("produce orders", "first\n");
    nodes.run_ok("cluster health --wait");
    nodes.kill(&[0]);
    let set_aside = |index: usize| nodes.data_dirs[index].join("set-aside");
    nodes.set_copy_aside(0);
    nodes.restart(&[0], || ());
    _ = std::fs::remove_dir(set_aside(1));
    std::os::unix::fs::symlink("unmounted", set_aside(1)).unwrap();

    nodes.until_output("cluster health", "node 2: set-aside/ holds an unknown amount");
    for (arguments, printed) in
        [("", "set-aside/1-1"), (" orders -p0 --offset 0", "first"), (" --node 2", "")]
    {
        let output = nodes.run(&format!("cluster lost-events{arguments}"));
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(stdout.contains(printed) && !stdout.contains("found no"), "{output:?}");
        assert!(stderr(&output).contains("node 2 cannot access its copies"), "{output:?}");
        assert_eq!(output.status.code(), Some(1));
    }
    nodes.run_ok("cluster lost-events --node 1");
}

#[test]
fn a_search_fails_until_a_replaced_node_is_given_up() {
    let nodes = Nodes::start_with(4, |config| {
        (config.cluster_replace_after_ms, config.cluster_balance_check_ms) = (1_000, 100)
    });
    nodes.run_ok("cluster health --wait");
    nodes.kill(&[3]);
    nodes.until_output("cluster health", "node 4 stayed down and was replaced");
    nodes.runtime.block_on(until("every node knows it", || async {
        let output = nodes.run("cluster lost-events");
        assert_eq!(output.status.code(), Some(1));
        stderr(&output).contains("node 4 stayed down and was replaced")
    }));
    nodes.run_ok("cluster remove-node 4");
    nodes.until_output("cluster lost-events", "found no copy");
}

#[test]
fn a_copy_is_not_called_redundant_while_its_partition_is_unreadable() {
    let nodes = damage_replicas([&[], &[], &[]]);
    nodes.set_copy_aside(0);
    (0..3).for_each(|index| nodes.damage(index, "second"));
    nodes.restart(&[0, 1, 2], || ());
    let preview = nodes.run("cluster lost-events --delete --node 1 --dry-run --timeout 2s");
    assert!(stderr(&preview).contains("cannot be compared with its partition"), "{preview:?}");
}

#[test]
fn copy_is_kept_if_all_replicas_have_the_same_unnoticed_damage() {
    let nodes = Nodes::start_with(3, |config| config.storage.scrub_bytes_per_s = 0);
    nodes.run_ok("topic create orders -p 1 -c segment.bytes=1MiB");
    nodes.produce("produce orders", "first\n");
    nodes.produce("produce orders", "flipped\n");
    // Seals that segment, which a start then does not read.
    for _ in 0..4 {
        nodes.produce("produce orders", &format!("{}\n", "x".repeat(600_000)));
    }
    nodes.run_ok("cluster health --wait");
    // A start empties the append journal, which would otherwise repair the segment.
    nodes.kill(&[0, 1, 2]);
    nodes.restart(&[0, 1, 2], || ());
    nodes.kill(&[0, 1, 2]);
    nodes.set_copy_aside(0);
    (0..3).for_each(|index| nodes.damage(index, "flipped"));
    nodes.restart(&[0, 1, 2], || ());
    let refused = nodes.run("cluster lost-events --delete --node 1 --timeout 2s");
    assert!(stderr(&refused).contains("cannot be compared with its partition"), "{refused:?}");
}

#[test]
fn a_recovery_never_takes_the_events_of_another_topic_with_the_same_group_id() {
    let nodes = Nodes::start(3);
    let create = |topic: &str, dead_node: u64| {
        nodes.until_dead(dead_node);
        // A node that has just restarted may seem down too, so placement could not choose two.
        let live = [3 - dead_node, 3];
        let create = format!("topic create {topic} -p1 -r1 --if-not-exists");
        for line in [create, format!("cluster move {topic} -p0 --to {},{}", live[0], live[1])] {
            nodes.runtime.block_on(until(&line, || async { nodes.run(&line).status.success() }));
        }
        nodes.runtime.block_on(until("the move", || async {
            let described = nodes.run(&format!("topic describe {topic} -o json")).stdout;
            serde_json::from_slice::<Value>(&described)
                .is_ok_and(|it| it["partitions"][0]["replicas"] == json!(live))
        }));
        nodes.produce(&format!("produce {topic}"), &format!("{topic}\n"));
    };
    split_and_recover(&nodes, false, || create("payroll", 1), || create("public", 2));
    let listed = nodes.run_ok("topic list");
    let kept = if listed.contains("payroll") { "payroll" } else { "public" };
    assert_eq!(nodes.run_ok(&format!("consume {kept}")), format!("{kept}\n"));
}

#[test]
fn a_restore_places_no_replica_on_a_dead_node() {
    let nodes = Nodes::start(3);
    let backup = nodes.dir.path().join("backup").display().to_string();
    nodes.run_ok("topic create orders -p1");
    nodes.produce("produce orders", "event\n");
    nodes.run_ok(&format!("backup create {backup}"));
    nodes.kill(&[2]);
    nodes.until_dead(3);
    nodes.run_ok(&format!("backup restore {backup} --as copy"));
    let copy: Value = serde_json::from_str(&nodes.run_ok("topic describe copy -o json")).unwrap();
    let replicas = copy["partitions"][0]["replicas"].as_array().unwrap();
    assert!(replicas.len() == 2 && !replicas.contains(&json!(3)), "{copy}");
}

#[test]
fn a_restored_node_deletes_no_newer_upload_and_can_continue_from_it() {
    let store = MemoryStore::new();
    let nodes = Nodes::start_with(1, tiered::with_store(&store));
    nodes.run_ok("topic create orders -p1 -cremote.storage.enable=true");
    let publish = |event: &str, end: u64| {
        nodes.produce("produce orders", event);
        nodes.runtime.block_on(until("the upload", || async {
            let status =
                serde_json::from_slice::<Value>(&nodes.run("remote status -o json").stdout);
            status.is_ok_and(|it| it["partitions"][0]["pending_start_offset"] == end)
        }));
    };
    publish("old\n", 1);
    let snapshot = nodes.dir.path().join("snapshot");
    let claims = || store.keys().into_iter().filter(|key| key.contains("/.owner/"));
    nodes.kill(&[0]);
    copy_dir(&nodes.data_dirs[0], &snapshot);
    let saved: Vec<_> = claims().map(|key| (store.object(&key).unwrap(), key)).collect();
    nodes.restart(&[0], || publish("paid\n", 2));
    nodes.kill(&[0]);
    // After a snapshot of a running node, no later claim shows that it is a copy.
    claims().for_each(|key| store.remove(&key));
    saved.into_iter().for_each(|(bytes, key)| store.insert(&key, bytes));
    copy_dir(&snapshot, &nodes.data_dirs[0]);
    nodes.restart(&[0], || ());

    nodes.until_output("remote status", "--prefer-uploads");
    assert_eq!(nodes.run("cluster recover --all").status.code(), Some(1));
    nodes.run_ok("cluster recover --all --prefer-uploads");
    publish("new\n", 3);
    assert_eq!(nodes.run_ok("consume orders"), "old\npaid\nnew\n");
}

#[test]
fn with_authorization_on_only_the_admin_socket_recovers_damaged_metadata() {
    // A cluster that has shrunk still has the addresses of its founders.
    for founders in [1, 2] {
        let nodes = Nodes::start(founders);
        if founders == 2 {
            nodes.run_ok("cluster remove-node 2 --wait");
        }
        let socket = format!("unix:{}", nodes.data_dirs[0].join("admin.sock").display());
        let local = |arguments: &[&str]| {
            cli(nodes.dir.path(), &[&["--server", &socket, "--yes"], arguments].concat())
        };
        assert!(local(&["user", "add", "ada", "--may", "admin cluster"]).status.success());
        assert!(local(&["auth", "on"]).status.success());
        let is_marked = || nodes.data_dirs[0].join("authorization-on").try_exists().unwrap();
        nodes.runtime.block_on(until("the marker exists", || async { is_marked() }));
        // A start empties the append journal, which would otherwise repair the segment.
        nodes.kill(&[0]);
        nodes.restart(&[0], || ());
        nodes.kill(&[0]);
        let segment = std::fs::File::options().write(true).open(nodes.segment(0, "groups/0"));
        segment.unwrap().set_len(400).unwrap();

        let servers = nodes.cluster.servers();
        let recover = ["cluster", "recover", "--all"];
        nodes.restart(&[0], || {
            nodes.runtime.block_on(until("health names the remedy", || async {
                stdout(&local(&["cluster", "health"])).contains("cluster recover --all")
            }));
            let health = stdout(&local(&["cluster", "health"]));
            let options = ["--server", servers.split(',').next().unwrap(), "--yes", "--timeout=2s"];
            let remote = cli(nodes.dir.path(), &[&options[..], &recover].concat());
            // The node must become ready before an assertion fails.
            let recovered = local(&recover);
            assert!(stderr(&remote).contains("serves only its admin socket"), "{remote:?}");
            assert!(recovered.status.success(), "{recovered:?}");
            assert!(!health.contains("- ok "), "{health}");
        });
        // The recovery has lost the change that turned authorization on.
        assert!(stdout(&local(&["auth", "status", "-o", "json"])).contains(r#""state": "on""#));
        assert_eq!(nodes.run("topic list").status.code(), Some(4));
    }
}

/// Restarts nodes without their replicas of the metadata, and calls `check` while they are not ready.
fn without_metadata(nodes: &Nodes, indexes: &[usize], check: impl FnOnce()) {
    nodes.kill(indexes);
    for index in indexes {
        std::fs::remove_dir_all(nodes.data_dirs[*index].join("groups/0")).unwrap();
    }
    let starts = futures::future::join_all(indexes.iter().map(|it| nodes.cluster.start_node(*it)));
    let (checking, checked) = tokio::sync::oneshot::channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            _ = nodes.runtime.block_on(futures::future::select(Box::pin(starts), checked))
        });
        check();
        drop(checking);
    });
}

#[test]
fn recovery_fails_while_a_node_without_metadata_has_a_copy() {
    let nodes = Nodes::start_with(3, |config| config.cluster.replace_damaged = false);
    nodes.run_ok("topic create solo -p1 -r1");
    nodes.move_to("solo", 3);
    nodes.produce("produce solo", "kept\n");
    without_metadata(&nodes, &[2], || {
        nodes.until_output("cluster health", "It is running without the metadata");
        let recovered = nodes.run("cluster recover --all");
        assert_eq!(recovered.status.code(), Some(1), "{recovered:?}");
        assert!(stdout(&recovered).contains("node 3 has a copy, but not"), "{recovered:?}");
    });
}

#[test]
fn health_names_the_recovery_if_most_nodes_have_lost_their_metadata() {
    let nodes = Nodes::start(3);
    nodes.run_ok("topic create orders -p1");
    nodes.produce("produce orders", "kept\n");
    without_metadata(&nodes, &[1, 2], || {
        nodes.until_output("cluster health", "broker-cli cluster recover --all");
        nodes.run_ok("cluster recover --all");
        assert_eq!(nodes.run_ok("consume orders"), "kept\n");
    });
}
