//! `cluster balance`, `drain`, `rebalance --cancel`, `health --without-rack` and `members`.

use std::process::Output;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::nodes::Nodes;
use crate::{stderr, stdout};

/// Runs a command, checks its exit code, and returns all that it printed.
#[track_caller]
fn check(run: impl Fn(&[&str]) -> Output, command: &str, exit: i32) -> String {
    let output = run(&command.split(' ').collect::<Vec<_>>());
    let printed = stdout(&output) + &stderr(&output);
    assert_eq!(output.status.code(), Some(exit), "{command}: {printed}");
    printed
}

/// Three nodes, each in its own rack: `r1`, `r2` and `r3`.
struct Racks(Nodes);

impl Racks {
    fn start() -> Self {
        let next = AtomicUsize::new(1);
        Self(Nodes::start_with(3, move |config| {
            config.node.rack = format!("r{}", next.fetch_add(1, Ordering::Relaxed));
        }))
    }

    fn cli(&self, arguments: &[&str]) -> Output {
        self.0.run(&arguments.join(" "))
    }

    #[track_caller]
    fn run(&self, command: &str, exit: i32) -> String {
        check(|arguments| self.cli(arguments), command, exit)
    }

    fn json(&self, command: &str) -> Value {
        let output = self.cli(&command.split(' ').chain(["-o", "json"]).collect::<Vec<_>>());
        let parsed = serde_json::from_slice(&output.stdout);
        parsed.unwrap_or_else(|_| panic!("{command}: {}", stderr(&output)))
    }

    /// Repeats a command until its JSON output satisfies `is_done`, and returns that.
    fn until(&self, command: &str, is_done: impl Fn(&Value) -> bool) -> Value {
        let found = (0..3_000).map(|_| self.json(command)).find(is_done);
        found.unwrap_or_else(|| panic!("{command}: {}", self.json(command)))
    }
}

#[test]
fn mode_is_stored_and_an_idle_cluster_is_balanced() {
    let cluster = Cluster::start();
    let run = |command| check(|arguments| cluster.cli(arguments), command, 0);
    assert_eq!(run("cluster balance"), "balancing  on\nstate      balanced\n");
    assert!(run("cluster rebalance --cancel").contains("will start moves again"));
    assert_eq!(cluster.json(&["cluster", "balance", "off", "-o", "json"]), json!({"mode": "off"}));
    let balance = cluster.json(&["cluster", "balance", "-o", "json"]);
    assert_eq!((&balance["mode"], &balance["balanced"]), (&json!("off"), &json!(true)));
    let cancelled = cluster.json(&["cluster", "rebalance", "--cancel", "-o", "json"]);
    assert_eq!(cancelled, json!({"cancelled": 0, "continuing": 0, "mode": "off"}));

    // No moves are planned during a drain, so an empty plan proves nothing.
    run("cluster drain 1");
    assert_eq!(cluster.json(&["cluster", "balance", "-o", "json"])["balanced"], false);
    assert!(run("cluster balance on").starts_with("balancing is on"));
}

#[test]
fn mistakes_are_usage_errors_and_drain_nothing() {
    let cluster = Cluster::start();
    for (command, part) in [
        ("cluster balance maybe", "on, off"),
        ("cluster drain 9", "node 9"),
        ("cluster drain 9 --undo", "node 9"),
        ("cluster drain 1 --for 1h --undo", "cannot be used with"),
        ("cluster drain 1 --for 0s", "--undo"),
        ("cluster drain 1 --for 31d", "30 days"),
        ("cluster rebalance --cancel --execute", "cannot be used with"),
        ("cluster health --without-rack nowhere", "nowhere"),
        ("cluster health --without-rack nowhere --wait", "nowhere"),
        ("cluster health --without-rack r1 --without 1", "cannot be used with"),
    ] {
        let printed = check(|arguments| cluster.cli(arguments), command, 2);
        assert!(printed.contains(part), "{command}: {printed}");
    }
    assert_eq!(cluster.json(&["cluster", "members", "-o", "json"])[0]["drained"], false);
}

#[test]
fn drain_waits_for_the_handover_and_names_what_remains() {
    let racks = Racks::start();
    racks.run("topic create orders -p 6 -r 3", 0);
    racks.run("cluster health --wait", 0);
    assert!(racks.run("cluster drain 2 --for 2h", 0).contains("and leads no partitions"));
    let members = racks.until("cluster members", |nodes| {
        nodes[1]["drained"] == true
            && nodes[1]["leaders"] == 0
            && nodes[1]["disk_free_bytes"].is_u64()
    });
    assert_eq!((&members[1]["voter"], &members[1]["state"]), (&json!(true), &json!("active")));
    assert_eq!(members[0]["drained"], false);
    assert!(racks.run("cluster members", 0).contains("DRAINED UNTIL"));
    assert_eq!(racks.run("cluster drain 2 --undo", 0), "node 2 is no longer drained\n");
    racks.until("cluster drain 2 --undo", |undone| undone["was_drained"] == false);

    racks.run("topic create logs -r 1", 0);
    let leader = racks.0.runtime.block_on(racks.0.cluster.leader_of("logs", 0)) + 1;
    let drain = format!("cluster drain {leader}");
    let printed = racks.run(&drain, 10);
    assert!(printed.contains("only one replica") && printed.contains("--undo"), "{printed}");
    let remaining = json!([{"topic": "logs", "partition": 0, "why": "one_replica"}]);
    racks.until(&drain, |drained| drained["leads"] == 1 && drained["partitions"] == remaining);
}

#[test]
fn drain_warns_if_the_node_is_needed_for_a_majority() {
    let racks = Racks::start();
    racks.run("topic create pair -r 2", 0);
    racks.run("cluster health --wait", 0);
    let holder = racks.json("topic describe pair")["partitions"][0]["replicas"][0].to_string();
    let drained = racks.cli(&["cluster", "drain", &holder]);
    let warning = stderr(&drained);
    assert!(drained.status.success() && warning.contains("do not stop node"), "{warning}");
}

#[test]
fn outage_shows_in_the_rack_check_and_holds_up_a_move_until_it_is_cancelled() {
    let racks = Racks::start();
    racks.run("cluster balance off", 0);
    racks.run("topic create orders -r 3", 0);
    let printed = racks.run("cluster health --without-rack r1 --wait", 0);
    assert_eq!(printed, "rack 'r1' is safe to stop\n");

    // Without one of its two replicas, the partition has no majority to finish a move.
    racks.run("topic create pair -r 2", 0);
    let replicas = racks.json("topic describe pair")["partitions"][0]["replicas"].clone();
    let [kept, dead]: [usize; 2] = serde_json::from_value(replicas).unwrap();
    racks.0.kill(&[dead - 1]);
    let check = format!("cluster health --without-rack r{kept}");
    let verdict = racks.until(&check, |verdict| verdict["safe"] == false);
    assert_eq!(verdict["rack"], format!("r{kept}"));
    racks.until("cluster members", |nodes| nodes[dead - 1]["disk_free_bytes"].is_null());

    assert!(racks.run("cluster move pair -p 0 --to 1,2,3", 0).contains("balancing"));
    let balance = racks.until("cluster balance", |it| it["moves"][0]["waits_for"].is_string());
    assert_eq!(balance["moves"][0]["reason"], "assignment");
    assert_eq!(racks.json("cluster rebalance --cancel")["cancelled"], 1);
    let balance = racks.until("cluster balance", |it| it["moves"][0]["reason"] != "assignment");
    assert_eq!(balance["balanced"], false);
    racks.until(&format!("cluster drain {dead}"), |drained| drained["leads"].is_null());
}
