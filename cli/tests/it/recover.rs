//! `cluster recover --all` after two of three nodes are lost.

use serde_json::Value;

use crate::cluster::produce;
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
    for invalid in [
        "cluster recover orders",
        "cluster recover --all --metadata",
        "cluster recover --all --from 9",
        "cluster recover orders -p 0 --from 1 --yes --dry-run",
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
    assert_eq!(json("cluster recover --all -o json"), serde_json::json!([]));
    run_ok("schedule list");

    (1..3).for_each(|index| runtime.block_on(cluster.start_node(index)));
    assert_eq!(run_ok("cluster health --wait"), "healthy\n");
    for describe in ["topic describe orders -o json", "topic describe __scheduled -o json"] {
        assert_eq!(json(describe)["partitions"][1]["replicas"].as_array().map(Vec::len), Some(3));
    }
    runtime.block_on(cluster.stop());
}
