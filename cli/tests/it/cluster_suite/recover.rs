//! `cluster recover --all`, when nodes are lost, restored or only stopped.

use std::process::Output;
use std::time::Duration;

use highwater_testing::until;
use serde_json::Value;

use crate::cluster::produce;
use crate::nodes::{Nodes, copy_dir};
use crate::{cli, stderr, stdout};

#[test]
fn one_command_recovers_every_partition_and_health_waits_for_their_replicas() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let builder = highwater_testing::Cluster::builder().nodes(3);
    let cluster = runtime.block_on(builder.configure(|it| it.schedules.partitions = 2).start());
    runtime.block_on(cluster.create_topic("orders", 2));
    let servers = cluster.servers();
    let survivor = servers.split(',').next().expect("an address");
    let arguments = |line: &'static str| -> Vec<&str> {
        ["--server", survivor, "--timeout", "60s"].into_iter().chain(line.split(' ')).collect()
    };
    let run = |line| cli(dir.path(), &arguments(line));
    let run_ok = |line| {
        let output = run(line);
        assert!(output.status.success(), "{line}: {}{}", stdout(&output), stderr(&output));
        stdout(&output)
    };
    let json = |line| serde_json::from_str::<Value>(&run_ok(line)).expect("JSON");
    let scheduled = produce(dir.path(), &arguments("produce orders --delay 1h --id later"), b"x\n");
    assert!(scheduled.status.success(), "{}", stderr(&scheduled));
    run_ok("cluster health --wait");
    run_ok("cluster replace-replica orders -p 0 --node 2 --dry-run");
    let refused = run("cluster remove-node 3 --dry-run");
    assert!(stderr(&refused).contains("would leave 2 nodes"), "{refused:?}");
    for invalid in [
        "cluster recover orders -p 0 --from 1 --dry-run",
        "cluster recover --metadata --from 1 --dry-run",
        "cluster recover orders",
        "cluster recover --all --metadata",
        "cluster recover --all --from 9",
    ] {
        assert_eq!(run(invalid).status.code(), Some(2), "{invalid}");
    }

    (1..3).for_each(|index| runtime.block_on(cluster.kill(index)));
    run_ok("cluster recover --metadata --from 1 --yes");
    let unconfirmed = run("cluster recover --all");
    assert!(stderr(&unconfirmed).contains("schedules.paused"), "{}", stderr(&unconfirmed));
    let planned = json("cluster recover orders --all --dry-run -o json");
    assert_eq!((planned.as_array().map(Vec::len), &planned[1]["from"]), (Some(2), &1.into()));
    let recovered = json("cluster recover --all --yes -o json");
    let recovered = recovered.as_array().expect("a list");
    assert!(
        recovered.len() >= 4 && recovered.iter().all(|it| it["recovered"] == true),
        "{recovered:?}"
    );
    // The lost nodes may have had more.
    assert!(
        recovered.iter().all(|it| it.to_string().contains("loses any events")),
        "{recovered:?}"
    );
    assert_eq!(json("cluster recover --all -o json"), serde_json::json!([]));
    run_ok("schedule list");

    (1..3).for_each(|index| runtime.block_on(cluster.start_node(index)));
    assert!(run_ok("cluster health --wait").starts_with("healthy\n"));
    for describe in ["topic describe orders -o json", "topic describe __scheduled -o json"] {
        assert_eq!(json(describe)["partitions"][1]["replicas"].as_array().map(Vec::len), Some(3));
    }
    runtime.block_on(cluster.stop());
}

#[test]
fn queue_is_not_created_at_an_end_that_is_unknown() {
    let nodes = Nodes::start_with(3, |_| {});
    nodes.run_ok("topic create orders -p 1 -r 1");
    nodes.move_to("orders", 3);
    nodes.produce("produce orders", "before\n");
    nodes.kill(&[2]);
    for from in ["end", "100", "@2100-01-01T00:00:00Z"] {
        let line = format!("queue create jobs --topic orders --from {from} --timeout 3s");
        assert_eq!(nodes.run(&line).status.code(), Some(5), "{from}");
    }
    assert!(!nodes.run_ok("queue list").contains("jobs"));

    nodes.restart(&[2], || ());
    nodes.run_ok("queue create jobs --topic orders --from end --if-not-exists");
    nodes.produce("produce orders", "after\n");
    assert_eq!(nodes.run_ok("consume --queue jobs"), "after\n");
}

#[test]
fn recovery_of_the_metadata_leaves_the_queues_of_a_running_partition_alone() {
    let nodes = Nodes::start_with(3, |_| {});
    nodes.run_ok("topic create orders -p 1 -r 1");
    nodes.run_ok("cluster move orders -p 0 --to 1");
    nodes.run_ok("queue create finished --topic orders");
    nodes.run_ok("queue create waiting --topic orders --from end");
    nodes.run_ok("cluster health --wait");
    nodes.produce("produce orders", "first\n");
    assert_eq!(nodes.run_ok("consume --queue finished"), "first\n");

    nodes.kill(&[1, 2]);
    nodes.runtime.block_on(until("the metadata is recovered", || async {
        let output = nodes.run("cluster recover --metadata --from 1");
        output.status.success() && stderr(&output).contains("--resume-cleanup")
    }));
    nodes.produce("produce orders", "second\n");
    assert_eq!(nodes.run_ok("consume --queue finished"), "second\n");
    assert_eq!(nodes.run_ok("consume --queue waiting"), "first\nsecond\n");
}

#[test]
fn recovery_of_the_metadata_pauses_retention_and_compaction_until_they_are_resumed() {
    let nodes = Nodes::start_with(3, |config| config.topics.retention_check_ms = 10);
    let compacted = "-c cleanup.policy=compact -c max.compaction.lag.ms=1";
    for (topic, settings) in [("orders", "-c retention.bytes=0"), ("users", compacted)] {
        nodes.run_ok(&format!("topic create {topic} -p 1 -r 1 {settings}"));
        nodes.run_ok(&format!("cluster move {topic} -p 0 --to 1"));
    }
    nodes.run_ok("cluster health --wait");
    nodes.kill(&[1, 2]);
    nodes.runtime.block_on(until("the metadata is recovered", || async {
        nodes.run("cluster recover --metadata --from 1").status.success()
    }));
    nodes.run_ok(&format!("topic create new -p 1 -r 1 {compacted}"));
    for topic in ["orders", "users", "new"] {
        nodes.produce(&format!("produce {topic} --key-separator :"), "ada:1\nada:2\n");
    }
    let read = |topic: &str| nodes.run_ok(&format!("consume {topic}"));
    nodes.runtime.block_on(until("a new topic is compacted", || async { read("new") == "2\n" }));
    assert_eq!([read("orders"), read("users")], ["1\n2\n"; 2]);
    assert!(stdout(&nodes.run("cluster health")).contains("are paused in 2 topics"));
    assert!(stderr(&nodes.run("cluster recover --resume-cleanup --dry-run")).contains("deletes 2"));

    nodes.run_ok("cluster recover --resume-cleanup");
    nodes.runtime.block_on(until("the cleanup", || async {
        [read("orders"), read("users")] == ["", "2\n"]
    }));
}

#[test]
fn retention_waits_for_a_majority_that_confirms_the_topics_settings() {
    const CONFIRMATION_MS: u64 = 1_000;
    let nodes = Nodes::start_with(3, |config| {
        config.auth_metadata_age_ms_max = CONFIRMATION_MS;
        config.topics.retention_check_ms = 10;
    });
    nodes.run_ok("topic create orders -p 1 -r 1 -c retention.bytes=0");
    nodes.run_ok("cluster move orders -p 0 --to 1");
    nodes.run_ok("cluster health --wait");
    let until_deleted = |what| {
        nodes.runtime.block_on(until(what, || async { nodes.run_ok("consume orders").is_empty() }));
    };
    // Node 1 thereby also has producer IDs, which it cannot lease without a majority.
    nodes.produce("produce orders", "deleted\n");
    until_deleted("retention runs");

    nodes.kill(&[1, 2]);
    std::thread::sleep(Duration::from_millis(CONFIRMATION_MS));
    nodes.produce("produce orders", "kept\n");
    // Leaves time for many checks.
    std::thread::sleep(Duration::from_millis(CONFIRMATION_MS));
    assert_eq!(nodes.run_ok("consume orders"), "kept\n");
    nodes.restart(&[1], || ());
    until_deleted("retention resumes");
}

#[test]
fn one_command_recovers_a_cluster_that_was_restored_from_snapshots_of_different_times() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = runtime.block_on(highwater_testing::Cluster::start(3));
    let data_dirs = cluster.data_dirs();
    runtime.block_on(cluster.create_topic("orders", 1));
    let servers = cluster.servers();
    let arguments = |line: &'static str| -> Vec<&str> {
        ["--server", &servers, "--timeout", "60s"].into_iter().chain(line.split(' ')).collect()
    };
    let run = |line| cli(dir.path(), &arguments(line));
    let snapshot = |index: usize| dir.path().join(index.to_string());
    for (index, data_dir) in data_dirs.iter().enumerate() {
        let event = format!("{index}\n");
        assert!(
            produce(dir.path(), &arguments("produce orders"), event.as_bytes()).status.success()
        );
        assert_eq!(stdout(&run("cluster health --wait")), "healthy\n");
        runtime.block_on(cluster.kill(index));
        copy_dir(data_dir, &snapshot(index));
        runtime.block_on(cluster.start_node(index));
    }
    (0..3).for_each(|index| runtime.block_on(cluster.kill(index)));
    data_dirs.iter().enumerate().for_each(|(index, data_dir)| copy_dir(&snapshot(index), data_dir));

    std::thread::scope(|scope| {
        let (runtime, cluster) = (&runtime, &cluster);
        for index in 0..3 {
            scope.spawn(move || runtime.block_on(cluster.start_node(index)));
        }
        runtime.block_on(until("health naming the command", || async {
            stdout(&run("cluster health")).contains("cluster recover --all")
        }));
        let recovered = run("cluster recover --all --yes");
        assert!(recovered.status.success(), "{recovered:?}");
    });
    assert!(stdout(&run("cluster health --wait")).starts_with("healthy\n"));
    assert_eq!(stdout(&run("consume orders")), "0\n1\n2\n");
    runtime.block_on(cluster.stop());
}

#[test]
fn empty_replica_is_chosen_only_once_the_stopped_node_is_removed() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = runtime.block_on(highwater_testing::Cluster::builder().nodes(3).start());
    let servers = cluster.servers();
    let survivor = servers.split(',').next().expect("an address");
    let repeat = |line: &str, is_done: &dyn Fn(Output) -> bool| {
        let options = ["--server", survivor, "--timeout", "60s", "--yes"];
        let arguments: Vec<&str> = options.into_iter().chain(line.split(' ')).collect();
        runtime.block_on(until(line, || async { is_done(cli(dir.path(), &arguments)) }));
    };
    let succeeds = |output: Output| output.status.success();
    repeat("topic create logs -p 1 -r 1", &succeeds);
    repeat("cluster move logs -p 0 --to 3", &succeeds);
    repeat("topic describe logs -o json", &|output| {
        serde_json::from_slice::<Value>(&output.stdout)
            .is_ok_and(|topic| topic["partitions"][0]["replicas"] == serde_json::json!([3]))
    });
    repeat("cluster health --wait", &succeeds);

    runtime.block_on(cluster.kill(2));
    repeat("cluster move logs -p 0 --to 1", &succeeds);
    // Wait for the move's empty replica.
    repeat("cluster recover logs -p 0 -o json", &|output| stdout(&output).contains("last_index"));
    repeat("cluster recover logs --all", &|output| {
        assert!(!stdout(&output).contains("recovered"), "{output:?}");
        output.status.code() == Some(1) && stdout(&output).contains("'remove-node' for node 3")
    });
    repeat("cluster recover logs -p 0 --from 1", &|output| {
        assert!(!output.status.success(), "{output:?}");
        stderr(&output).contains("the replica is empty")
    });

    repeat("cluster remove-node 3", &succeeds);
    repeat("cluster recover logs --all", &|output| stdout(&output).contains("recovered"));
    runtime.block_on(cluster.stop());
}

#[test]
fn one_command_recovers_deleted_directories_and_reports_their_events_as_lost() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = runtime.block_on(highwater_testing::Cluster::start(1));
    let data_dirs = cluster.data_dirs();
    runtime.block_on(cluster.create_topic("orders", 16));
    let servers = cluster.servers();
    let arguments = |line: &'static str| -> Vec<&str> {
        ["--server", &servers, "--timeout", "60s"].into_iter().chain(line.split(' ')).collect()
    };
    let run = |line| cli(dir.path(), &arguments(line));
    // The second round deletes the replicas that the first has assigned.
    for _ in 0..2 {
        assert!(produce(dir.path(), &arguments("produce orders"), b"x\n").status.success());
        assert!(stdout(&run("cluster health --wait")).starts_with("healthy\n"));
        runtime.block_on(cluster.kill(0));
        for entry in std::fs::read_dir(data_dirs[0].join("groups")).expect("a directory") {
            let path = entry.expect("an entry").path();
            if !path.ends_with("0") {
                std::fs::remove_dir_all(path).expect("removed");
            }
        }
        runtime.block_on(cluster.start_node(0));
        runtime.block_on(until("a plan for each partition", || async {
            let plan = stdout(&run("cluster recover orders --all --dry-run"));
            plan.matches("loses any events from offset 0").count() == 16
        }));

        let output = run("cluster recover --all --yes -o json");
        assert!(output.status.success() && stderr(&output).contains("loses any"), "{output:?}");
        let recovered: Vec<Value> = serde_json::from_slice(&output.stdout).expect("JSON");
        assert!(recovered.len() >= 16, "{recovered:?}");
        for row in recovered.iter().map(Value::to_string) {
            assert!(row.contains("loses any events from offset 0"), "{row}");
        }
    }
    assert!(stdout(&run("cluster health --wait")).starts_with("healthy\n"));
    runtime.block_on(cluster.stop());
}

#[test]
fn simultaneous_commands_recover_each_partition_once() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = runtime.block_on(highwater_testing::Cluster::start(3));
    let data_dirs = cluster.data_dirs();
    let servers = cluster.servers();
    let run_on = |servers: &str, line: &str| {
        let options = ["--server", servers, "--timeout", "60s"];
        cli(dir.path(), &Vec::from_iter(options.into_iter().chain(line.split(' '))))
    };
    let run = |line| run_on(&servers, line);
    assert!(run("topic create orders -p 12 -r 1").status.success());
    assert!(stdout(&run("cluster health --wait")).starts_with("healthy\n"));
    for (index, data_dir) in data_dirs.iter().enumerate() {
        runtime.block_on(cluster.kill(index));
        (1..=12).for_each(|it| _ = std::fs::remove_dir_all(data_dir.join(format!("groups/{it}"))));
        runtime.block_on(cluster.start_node(index));
    }
    runtime.block_on(until("a plan for each partition", || async {
        let plan = stdout(&run("cluster recover orders --all --dry-run"));
        plan.matches("loses any events from offset 0").count() == 12
    }));

    let outputs = std::thread::scope(|scope| {
        let run_on = &run_on;
        let commands = servers.split(',').flat_map(|server| {
            ["cluster recover --all --yes -o json", "cluster recover orders --all --yes -o json"]
                .map(|line| scope.spawn(move || run_on(server, line)))
        });
        Vec::from_iter(Vec::from_iter(commands).into_iter().map(|it| it.join().expect("no panic")))
    });
    let mut recovered = Vec::new();
    for output in outputs {
        assert!(output.status.success(), "{output:?}");
        for row in serde_json::from_slice::<Vec<Value>>(&output.stdout).expect("JSON") {
            assert!(row.to_string().contains("loses any events from offset 0"), "{row}");
            recovered.push(row["partition"].as_u64().expect("a partition"));
        }
    }
    recovered.sort_unstable();
    assert_eq!(recovered, Vec::from_iter(0..12));
    assert!(stdout(&run("cluster health --wait")).starts_with("healthy\n"));
    runtime.block_on(cluster.stop());
}

#[test]
fn recovery_is_rejected_on_a_node_that_has_not_yet_heard_of_the_previous_one() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = runtime.block_on(highwater_testing::Cluster::builder().nodes(5).start());
    let servers = cluster.servers();
    let second = servers.split(',').nth(1).expect("an address");
    let run = |line: &str| {
        let options = ["--server", second, "--timeout", "60s", "--yes"];
        cli(dir.path(), &Vec::from_iter(options.into_iter().chain(line.split(' '))))
    };
    assert!(run("topic create orders -p 1 -r 5").status.success());
    assert!(run("cluster health --wait").status.success());
    (2..5).for_each(|index| runtime.block_on(cluster.kill(index)));
    for group in ["--metadata", "orders -p 0"] {
        let first = run(&format!("cluster recover {group} --from 1"));
        assert!(first.status.success(), "{first:?}");
        let second = run(&format!("cluster recover {group} --from 2"));
        assert!(stderr(&second).contains("needs no recovery"), "{second:?}");
    }
    runtime.block_on(cluster.stop());
}

#[test]
fn copy_that_an_earlier_recovery_gave_up_returns_with_a_warning() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = runtime.block_on(highwater_testing::Cluster::start(1));
    let data_dirs = cluster.data_dirs();
    runtime.block_on(cluster.create_topic("orders", 1));
    let servers = cluster.servers();
    let arguments = |line: &'static str| -> Vec<&str> {
        ["--server", &servers, "--timeout", "60s"].into_iter().chain(line.split(' ')).collect()
    };
    let run = |line| stdout(&cli(dir.path(), &arguments(line)));
    let (replica, old) = (data_dirs[0].join("groups/1"), dir.path().join("old"));
    let recover_after = |event: &[u8], accident: &dyn Fn()| {
        assert!(produce(dir.path(), &arguments("produce orders"), event).status.success());
        assert!(run("cluster health --wait").starts_with("healthy\n"));
        runtime.block_on(cluster.kill(0));
        accident();
        runtime.block_on(cluster.start_node(0));
        runtime.block_on(until("the quarantine", || async {
            run("cluster health").contains("orders/0 is quarantined")
        }));
        run("cluster recover orders --all --yes")
    };
    recover_after(b"old\n", &|| std::fs::rename(&replica, &old).expect("moved"));
    let report = recover_after(b"new\n", &|| {
        std::fs::remove_dir_all(&replica).expect("removed");
        let set_aside = data_dirs[0].join("set-aside");
        std::fs::create_dir_all(&set_aside).expect("created");
        std::fs::rename(&old, set_aside.join("1-old")).expect("moved");
    });
    assert!(report.contains("brings back the events from offset 0 on"), "{report}");
    assert_eq!(run("consume orders"), "old\n");
    runtime.block_on(cluster.stop());
}

#[test]
fn recovered_partition_is_not_down_while_its_replicas_are_copied() {
    let nodes = Nodes::start_with(5, |config| config.cluster_move_bytes_per_second = 1_024);
    nodes.run_ok("topic create orders -p 1");
    nodes.run_ok("cluster move orders -p 0 --to 3,4,5");
    nodes.until_output("topic describe orders", "3, 4, 5");
    nodes.run_ok("cluster health --wait");
    nodes.produce("produce orders", &format!("{}\n", "x".repeat(100_000)).repeat(50));
    nodes.run_ok("cluster health --wait");
    nodes.kill(&[3, 4]);
    nodes.until_output("cluster recover orders --all", "recovered");
    nodes.until_output("cluster health", "every partition has a leader");
    nodes.run_ok("cluster recover --all");
    let moves = nodes.run_ok("cluster balance");
    assert!(moves.contains("orders") && !moves.contains("a majority"), "{moves}");
}

#[test]
fn lost_events_include_a_partition_that_the_recovered_metadata_lacks() {
    let nodes = Nodes::start_with(3, |_| {});
    nodes.run_ok("topic create orders -p 1");
    nodes.run_ok("cluster health --wait");
    nodes.kill(&[2]);
    nodes.run_ok("topic alter orders -p 2");
    nodes.produce("produce orders -p 1", "forgotten\n");
    nodes.kill(&[0, 1]);
    nodes.restart(&[2], || nodes.until_output("cluster recover --metadata --from 3", "in place"));
    nodes.restart(&[0, 1], || ());
    nodes.until_output("cluster lost-events orders -p 1", "forgotten");
}
