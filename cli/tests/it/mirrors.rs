//! The `mirror` subcommands, and mirrors in `topic`, `cluster health`, `apply`, `export` and backups.

use highwater_broker::config::Config;
use highwater_testing::until;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::{json_views, stderr, stdout};

/// Starts a source with three events in `shop.orders`, and a cluster that knows it as `old`.
pub(crate) fn start() -> (Cluster, Cluster) {
    start_with(|_| {})
}

/// Like [`start`], with changes to the source's configuration.
pub(crate) fn start_with(configure: impl FnOnce(&mut Config)) -> (Cluster, Cluster) {
    let source = Cluster::start_with(|config| {
        configure(config);
        config.kafka.listen = Some("127.0.0.1:0".into());
        config.schemas.listen = Some("127.0.0.1:0".into());
    });
    source.run_ok(&["topic", "create", "shop.orders", "-p", "1"]);
    assert!(publish(&source));
    let target = Cluster::start_with(|config| {
        config.web.listen = Some("127.0.0.1:0".into());
        config.mirrors.sync_interval_ms = 100;
        let old = config.mirrors.sources.entry("old".to_owned()).or_default();
        old.servers = vec![source.broker.kafka_addr().unwrap().to_string()];
        old.schemas_url = source.broker.schema_registry_addr().map(|it| format!("http://{it}"));
    });
    (source, target)
}

pub(crate) fn publish(cluster: &Cluster) -> bool {
    cluster.produce(&["produce", "shop.orders"], b"a\nb\nc\n").status.success()
}

pub(crate) fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

/// Repeats a command until its JSON output meets a condition.
pub(crate) fn wait_for(cluster: &Cluster, command: &str, condition: impl Fn(&Value) -> bool) {
    let command = format!("{command} -o json");
    cluster
        .runtime
        .block_on(until(command.as_str(), || async { condition(&cluster.json(&words(&command))) }));
}

pub(crate) fn wait_until_caught_up(target: &Cluster) {
    wait_for(target, "mirror describe old", |it| it["state"] == "mirroring" && it["lag"] == 0);
}

pub(crate) fn wait_for_finding(target: &Cluster, kind: &str) {
    wait_for(target, "cluster health", |it| {
        it["attention"]["findings"].as_array().unwrap().iter().any(|it| it["kind"] == kind)
    });
}

pub(crate) fn assert_exits(cluster: &Cluster, command: &str, code: i32) {
    let output = cluster.cli(&words(command));
    assert_eq!(output.status.code(), Some(code), "{command}: {}", stderr(&output));
}

#[test]
fn topic_is_read_only_until_its_mirror_is_promoted() {
    let (source, target) = start();
    assert_exits(&target, "mirror describe old", 3);
    assert_exits(&target, "mirror create other --topics shop.*", 2);
    assert_exits(&target, "mirror create old --topics *.orders", 2);
    assert_exits(&target, "mirror create old --topics shop.*", 0);
    wait_until_caught_up(&target);
    for command in ["topic list", "topic describe shop.orders"] {
        assert!(target.run_ok(&words(command)).contains("read-only (mirror old)"), "{command}");
    }
    assert!(!publish(&target));
    assert_exits(&target, "mirror delete old", 1);
    json_views::assert_agree(&target, "mirrors", "/mirrors", "mirror list");
    json_views::assert_agree(&target, "mirrors/old", "", "mirror describe old");

    let promoted = target.json(&words("mirror promote old -o json"));
    assert_eq!(promoted["topics"][0]["state"], "stopped", "{promoted}");
    assert_eq!(promoted["verification"]["result"], "complete", "{promoted}");
    assert!(publish(&target) && publish(&source));
    assert!(!target.run_ok(&words("topic list")).contains("read-only"));
    wait_for_finding(&target, "unmirrored_offsets");
    assert_exits(&target, "mirror delete old", 0);
    assert_eq!(target.json(&words("mirror list -o json")), json!([]));
}

#[test]
fn failover_needs_confirmation_and_prints_where_the_copy_ends() {
    let (source, target) = start();
    assert_exits(&target, "mirror create old --topics shop.*", 0);
    wait_until_caught_up(&target);
    drop(source);
    wait_for(&target, "mirror describe old", |it| it["topics"][0]["lag"].is_null());
    wait_for_finding(&target, "mirror_degraded");

    assert_exits(&target, "mirror failover old", 2);
    assert!(!publish(&target));
    let printed = target.run_ok(&words("mirror failover old --yes"));
    assert!(printed.starts_with("recovery point  20"), "{printed}");
    assert!(printed.ends_with("shop.orders  0          3\n"), "{printed}");
    assert!(publish(&target));
}

#[test]
fn apply_leaves_mirrored_topics_to_their_mirror_until_the_switch() {
    const MIRROR: &str = "mirrors: {old: {topics: [shop.*]}}\n";
    const SHOP: &str = "topics: {shop.orders: {partitions: 2, config: {retention.ms: 30d}}}\n\
                        subjects: {note: {versions: [{type: AVRO, schema: {type: int}}]}}\n\
                        queues: {charges: {topic: shop.orders}}\n";
    let (_source, target) = start();
    let apply = |file: &str| {
        let output = target.produce(&words("apply --prune --yes - -o json"), file.as_bytes());
        assert!(output.status.success(), "{file}: {}", stderr(&output));
        let steps: Vec<Value> = serde_json::from_str(&stdout(&output)).unwrap();
        steps.iter().map(|it| it["what"].as_str().unwrap()).collect::<Vec<_>>().join(", ")
    };
    let both = format!("{MIRROR}{SHOP}");
    assert_eq!(apply(&both), "mirror old, queue charges");
    wait_until_caught_up(&target);
    assert_eq!(apply(&both), "");
    assert_eq!(apply("prune: {topics: [shop.*], mirrors: [old]}"), "");
    let exported = target.run_ok(&["export"]);
    assert!(exported.starts_with("mirrors:\n  old:\n    topics:\n    - shop.*\n"), "{exported}");
    assert_eq!(apply(&exported), "");
    assert_eq!(apply("mirrors: {old: {topics: [shop.*, bills]}}"), "mirror old");

    assert_exits(&target, "mirror promote old", 0);
    assert!(!target.run_ok(&["export"]).contains("mirrors:"));
    assert_eq!(apply(&both), "topic shop.orders, subject note");
    assert_eq!(apply("prune: {mirrors: [old]}"), "mirror old");
}

#[test]
fn excluded_and_internal_topics_are_left_to_this_cluster() {
    const FILE: &str = "mirrors: {old: {topics: ['*', '!shop.test*']}}\n\
                        topics: {shop.test: {partitions: 2}}\n";
    let (source, target) = start();
    for topic in ["shop.test", "__amazon_msk_canary"] {
        source.run_ok(&["topic", "create", topic, "-p", "1"]);
    }
    assert_exits(&target, "mirror create old --topics !shop.test", 2);
    let applied = target.produce(&words("apply -"), FILE.as_bytes());
    assert!(applied.status.success(), "{}", stderr(&applied));
    wait_until_caught_up(&target);
    let mirror = target.json(&words("mirror describe old -o json"));
    assert_eq!(mirror["topics"].as_array().unwrap().len(), 1, "{mirror}");
    assert!(mirror["problems"].to_string().contains("__amazon_msk_canary"), "{mirror}");
    target.publish("shop.test", "a\n");
    assert!(target.run_ok(&["export"]).contains("- \"!shop.test*\"\n"));
    assert_exits(&target, "mirror alter old --topics shop.orders --topics __amazon*", 0);
    wait_for(&target, "mirror describe old", |it| it["topics"][1].is_object());
}

#[test]
fn backup_of_a_standby_restores_writable_topics() {
    let (_source, target) = start();
    assert_exits(&target, "mirror create old --topics shop.*", 0);
    wait_until_caught_up(&target);
    assert_exits(&target, "queue create charges --topic shop.orders", 0);
    let backup = target.dir.path().join("backup");
    target.run_ok(&["backup", "create", backup.to_str().unwrap()]);

    let restored = Cluster::start();
    restored.run_ok(&["backup", "restore", backup.to_str().unwrap()]);
    assert!(publish(&restored));
    assert_eq!(restored.run_ok(&words("consume shop.orders")), "a\nb\nc\n".repeat(2));
}
