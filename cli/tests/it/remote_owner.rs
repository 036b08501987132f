//! A cluster and a copy of its data directory on one store, and tiering on a mirrored topic.

use std::path::Path;

use highwater_broker::config::Config;
use highwater_remote::MemoryStore;
use highwater_remote::format::Manifest;
use highwater_testing::until;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::{stderr, stdout, tiered};

const DAY_MS: u64 = 86_400_000;
const REMOTE_ONLY: &str = "-cremote.storage.enable=true -clocal.retention.bytes=0";

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (kind, target) = (entry.file_type().unwrap(), to.join(entry.file_name()));
        if kind.is_dir() {
            copy_directory(&entry.path(), &target);
        } else if kind.is_file() && entry.file_name() != "reserve" {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

fn wait_for(cluster: &Cluster, command: &str, condition: impl Fn(&Value) -> bool) {
    let command = format!("{command} -o json");
    let holds = || async {
        let output = cluster.cli(&words(&command));
        serde_json::from_str::<Value>(&stdout(&output)).is_ok_and(|json| condition(&json))
    };
    cluster.runtime.block_on(until(command.as_str(), holds));
}

fn wait_for_local_start(cluster: &Cluster, offset: u64) {
    wait_for(cluster, "remote status", |it| it["partitions"][0]["local_start_offset"] == offset);
}

fn wait_until_disowned(cluster: &Cluster) {
    wait_for(cluster, "cluster health", |it| {
        let findings = it["attention"]["findings"].as_array();
        findings.is_some_and(|all| all.iter().any(|it| it["kind"] == "remote_not_owned"))
    });
}

fn assert_reads(cluster: &Cluster, lines: &str) {
    assert_eq!(cluster.run_ok(&["consume", "orders"]), lines);
}

#[test]
fn production_survives_a_copy_that_starts_first_and_takes_the_store_back() {
    let store = MemoryStore::new();
    let use_store = tiered::with_store(&store);
    let directories = tempfile::tempdir().unwrap();
    let start = |name: &str| {
        Cluster::start_with(|config: &mut Config| {
            use_store(config);
            config.remote.delete_after_ms = DAY_MS;
            config.node.data_dir = directories.path().join(name);
        })
    };
    let production = start("production");
    production.run_ok(&words(&format!("topic create orders -p 1 {REMOTE_ONLY}")));
    production.publish("orders", "a\nb\n");
    wait_for_local_start(&production, 2);
    production.runtime.block_on(production.broker.stop());
    drop(production);
    copy_directory(&directories.path().join("production"), &directories.path().join("copy"));

    // The copy looks like a restart. It replaces production's manifest, and drops its object.
    let copy = start("copy");
    copy.publish("orders", "x\ny\nz\n");
    wait_for_local_start(&copy, 5);
    copy.run_ok(&words("topic trim orders -p 0 --to 2 --yes"));

    let production = start("production");
    wait_until_disowned(&production);
    production.publish("orders", "c\n");
    wait_for(&production, "remote status", |it| {
        it["partitions"][0]["error"].as_str().is_some_and(|error| error.contains("take-over"))
    });
    assert_reads(&production, "a\nb\nc\n");
    assert!(production.run_ok(&words("remote status")).contains("another cluster owns"));
    assert_eq!(production.cli(&words("remote check")).status.code(), Some(10));

    let unconfirmed = production.cli(&words("remote take-over"));
    assert_eq!(unconfirmed.status.code(), Some(2), "{unconfirmed:?}");
    assert!(stderr(&unconfirmed).contains("at least 3 events"), "{unconfirmed:?}");
    assert_eq!(production.json(&words("remote take-over --dry-run -o json"))["taken_over"], false);
    for is_first in [true, false] {
        let outcome = production.json(&words("remote take-over --yes -o json"));
        assert_eq!(outcome["taken_over"], is_first, "{outcome}");
    }
    wait_for_local_start(&production, 3);
    assert_reads(&production, "a\nb\nc\n");

    wait_until_disowned(&copy);
    copy.publish("orders", "w\n");
    wait_for(&copy, "remote status", |it| it["partitions"][0]["error"].is_string());
    assert_reads(&copy, "x\ny\nz\nw\n");
    let newest = store.keys().into_iter().rfind(|key| key.ends_with(".manifest")).unwrap();
    let newest = Manifest::decode(&store.object(&newest).unwrap()).unwrap();
    assert_eq!(newest.end_offset(), Some(3), "a restore would return the copy's events");
}

#[test]
fn tiering_stays_on_while_a_mirrored_topic_has_events_only_in_the_store() {
    const OFF: &str = "topic alter orders -cremote.storage.enable=false -cremote.log.delete.on.disable=true --yes";
    let source = Cluster::start_with(|config| config.kafka.listen = Some("127.0.0.1:0".into()));
    source.run_ok(&words("topic create orders -p 1"));
    source.publish("orders", "a\nb\n");
    let store = MemoryStore::new();
    let standby = Cluster::start_with(|config| {
        tiered::with_store(&store)(config);
        config.mirrors.sync_interval_ms = 100;
        let old = config.mirrors.sources.entry("old".to_owned()).or_default();
        old.servers = vec![source.broker.kafka_addr().unwrap().to_string()];
    });
    standby.run_ok(&words("mirror create old --topics orders"));
    wait_for(&standby, "topic describe orders", |it| it["partitions"][0]["high_watermark"] == 2);

    // Nothing is lost while all events are local.
    standby.run_ok(&words("topic alter orders -cremote.storage.enable=true"));
    let is_off = || async { standby.cli(&words(OFF)).status.success() };
    standby.runtime.block_on(until("tiering being turned off", is_off));

    standby.run_ok(&words(&format!("topic alter orders {REMOTE_ONLY}")));
    wait_for_local_start(&standby, 2);
    let refused = standby.cli(&words(OFF));
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    assert!(stderr(&refused).contains("remote.log.copy.disable"), "{refused:?}");
    assert_reads(&standby, "a\nb\n");
}
