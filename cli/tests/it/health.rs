//! `cluster health` right after a node has died, and for topics that cannot lose one.

use crate::cluster::Cluster;
use crate::nodes::Nodes;
use crate::{cli, stderr, stdout};

#[test]
fn wait_fails_while_a_node_is_down_and_succeeds_when_it_returns() {
    let Nodes { runtime, cluster, dir, .. } = Nodes::start_with(3, |_| {});
    runtime.block_on(cluster.create_topic("orders", 1));
    let servers = cluster.servers();
    let wait = |timeout| {
        let arguments = ["--server", &servers, "--timeout", timeout, "cluster", "health", "--wait"];
        cli(dir.path(), &arguments)
    };
    assert_eq!(stdout(&wait("60s")), "healthy\n");

    runtime.block_on(cluster.kill(2));
    std::thread::scope(|scope| {
        let long_wait = scope.spawn(|| wait("60s"));
        let short_wait = wait("8s");
        let printed = stdout(&short_wait);
        assert_eq!(short_wait.status.code(), Some(10), "{printed}");
        assert!(printed.contains("node 3") && !printed.contains("listen.advertise"), "{printed}");
        assert!(!long_wait.is_finished(), "the command gave up, or reported a healthy cluster");
        runtime.block_on(cluster.start_node(2));
        assert_eq!(stdout(&long_wait.join().expect("the command exits")), "healthy\n");
    });
    runtime.block_on(cluster.stop());
}

#[test]
fn notice_names_fragile_topics_until_alter_and_apply_add_replicas() {
    let Nodes { runtime, cluster, dir, .. } = Nodes::start_with(3, |_| {});
    let servers = cluster.servers();
    let run = |arguments: &[&str]| {
        let output =
            cli(dir.path(), &[&["--server", &servers, "--timeout", "60s"], arguments].concat());
        assert!(output.status.success(), "{arguments:?}: {}", stderr(&output));
        stdout(&output)
    };
    run(&["topic", "create", "orders", "-r", "1"]);
    run(&["topic", "create", "bills", "-r", "2"]);
    let report = run(&["cluster", "health", "--wait"]);
    assert!(report.starts_with("healthy\nnotices\n"), "{report}");
    assert!(report.contains("orders") && report.contains("bills"), "{report}");

    run(&["topic", "alter", "orders", "-r", "3"]);
    let file = dir.path().join("shop.yaml");
    std::fs::write(&file, "topics:\n  bills: {replication-factor: 3}\n").unwrap();
    let file = file.to_str().unwrap();
    assert_eq!(run(&["apply", file]), "~ topic bills  replicas: 2 -> 3\n");
    assert_eq!(run(&["cluster", "health", "--wait"]), "healthy\n");
    assert_eq!(run(&["apply", "--plan", file]), "");
    runtime.block_on(cluster.stop());
}

#[test]
fn queue_without_workers_needs_attention_in_a_healthy_cluster() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders"]);
    cluster.run_ok(&["queue", "create", "jobs", "--topic", "orders"]);
    cluster.publish("orders", "a\nb\n");
    let expected = "healthy\nneeds attention\n\
        - queue 'jobs' has no workers for 2 ready events (broker-cli queue describe jobs)\n";
    let health = || cluster.run_ok(&["cluster", "health"]);
    assert!((0..1_000).any(|_| health() == expected), "{}", health());
    let report = cluster.json(&["cluster", "health", "-o", "json"]);
    assert_eq!(report["healthy"], true);
    assert_eq!(report["attention"]["findings"][0]["kind"], "queue_without_workers");
    let deleted = cluster.cli(&["queue", "delete", "jobs", "--yes"]);
    assert!(stderr(&deleted).contains("loses 2 unfinished events"), "{}", stderr(&deleted));
}
