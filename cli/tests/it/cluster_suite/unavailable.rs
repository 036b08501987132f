//! A partition or coordinator that does not respond is never reported as empty.

use std::fs;

use highwater_client::{GroupOffset, NewTopic};
use highwater_testing::Cluster;
use serde_json::Value;

use crate::{cli, stderr, stdout};

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_makes_results_incomplete_instead_of_zero() {
    // With one replica each, the partitions and coordinators of a lost node stay unavailable.
    let cluster = Cluster::builder().nodes(3);
    let cluster = cluster.configure(|config| {
        config.groups.offsets_partitions = 12;
        config.groups.offsets_replication_factor = 1;
    });
    let cluster = cluster.start().await;
    cluster.create(NewTopic::new("orders").partitions(3).replication_factor(1)).await;
    cluster.create(NewTopic::new("wide").partitions(24).replication_factor(1)).await;
    let client = cluster.client().await;
    let admin = client.admin();
    let producer = client.producer("orders").build();
    for number in 0..30 {
        producer.send((format!("customer-{number}"), "placed")).await.unwrap().await.unwrap();
    }
    let offset = |partition| GroupOffset { topic: "orders".into(), partition, offset: 1 };
    for number in 0..20 {
        let offsets = [offset(0), offset(1), offset(2)];
        admin.commit_group_offsets(&format!("group-{number}"), &offsets).await.unwrap();
    }
    let groups = admin.list_groups().await.unwrap();
    assert_eq!(groups.len(), 20);
    let partitions = admin.get_complete_topic("orders").await.unwrap().partitions;
    let lost = partitions[0].leader.unwrap();
    let surviving: Vec<_> = groups.iter().filter(|group| group.coordinator != lost).collect();
    assert!((1..20).contains(&surviving.len()), "{groups:?}");
    let group = surviving[0].group.as_str();
    cluster.kill(cluster.leader_of("orders", 0).await).await;

    let dir = tempfile::tempdir().unwrap();
    let servers = cluster.servers();
    let run = |arguments: &[&str]| {
        let arguments = [&["--server", &servers, "--timeout", "3s"], arguments].concat();
        tokio::task::block_in_place(|| cli(dir.path(), &arguments))
    };
    let first_partition = |arguments: &[&str]| {
        let output = run(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", stderr(&output));
        serde_json::from_str::<Value>(&stdout(&output)).unwrap()["partitions"][0].clone()
    };
    let partition = first_partition(&["topic", "describe", "orders", "-o", "json"]);
    for key in ["log_start_offset", "high_watermark", "size_bytes"] {
        assert_eq!(partition.get(key), Some(&Value::Null), "{partition}");
    }
    let listed = stdout(&run(&["topic", "list", "-o", "json"]));
    assert!(listed.contains(r#""size_bytes": null"#), "{listed}");
    let partition = first_partition(&["group", "describe", group, "-o", "json"]);
    assert_eq!(partition.get("lag"), Some(&Value::Null), "{partition}");

    let file = dir.path().join("prune.yaml");
    fs::write(&file, "prune: {topics: [orders]}").unwrap();
    for (arguments, named) in [
        (&["group", "list", "-o", "json"][..], format!("node {lost}")),
        (&["group", "lag", group, "-o", "json"], "orders/0".to_owned()),
        (&["apply", "--plan", "--prune", file.to_str().unwrap()], "partition 0".to_owned()),
        (&["group", "reset-offsets", group, "--to", "end"], group.to_owned()),
        (&["consume", "orders", "-o", "-5"], "reading the offsets of orders/0".to_owned()),
        (&["topic", "trim", "orders", "-p", "0", "--to", "end", "--yes"], "orders".to_owned()),
    ] {
        let output = run(arguments);
        assert_eq!(output.status.code(), Some(5), "{arguments:?}: {}", stderr(&output));
        assert!(stderr(&output).contains(&named), "{arguments:?}: {}", stderr(&output));
        assert_eq!(stdout(&output), "", "{arguments:?}");
    }
    // Concurrent lookups wait at the healthy nodes, which must not be blamed for that.
    let error = stderr(&run(&["consume", "wide"]));
    assert!(!error.contains("circuit breaker"), "{error}");
    for node in (1..=3).filter(|node| *node != lost) {
        assert!(!error.contains(&format!("node {node} cannot be reached")), "{error}");
    }
    assert!(error.contains("reading the offsets of wide/"), "{error}");
    // The leaders of the surviving partitions count their records, whichever node gets the request.
    fs::write(&file, "topics: {orders: {config: {retention.ms: 30}}}").unwrap();
    let plan = stdout(&run(&["apply", "--plan", "-o", "json", file.to_str().unwrap()]));
    let step = &serde_json::from_str::<Value>(&plan).unwrap()[0];
    assert_eq!(step.get("records_deleted"), Some(&Value::Null), "{step}");
    let surviving_records = partitions.iter().filter(|partition| partition.leader != Some(lost));
    let records: i64 = surviving_records.map(|partition| partition.high_watermark).sum();
    assert!(plan.contains(&format!("{records} of {records} records, plus an unknown")), "{plan}");

    let table = run(&["group", "list"]);
    assert_eq!(table.status.code(), Some(5));
    assert_eq!(stdout(&table).matches("group-").count(), surviving.len());
    cluster.stop().await;
}
