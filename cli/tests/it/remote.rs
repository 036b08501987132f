//! The `remote` subcommands, and tiered topics in `topic describe` and `topic alter`.

use highwater_remote::{Fault, MemoryStore};
use highwater_testing::until;

use crate::cluster::Cluster;
use crate::{json_views, stderr, stdout, tiered};

#[test]
fn check_fails_without_a_usable_store() {
    let unconfigured = Cluster::start();
    let output = unconfigured.cli(&["remote", "check"]);
    assert_eq!(output.status.code(), Some(10), "{output:?}");
    assert!(stdout(&output).contains("remote.url"), "{output:?}");
    assert!(unconfigured.run_ok(&["remote", "status"]).starts_with("no partition is tiered"));
    assert_eq!(unconfigured.cli(&["remote", "status", "orders"]).status.code(), Some(3));

    let store = MemoryStore::new();
    let cluster = Cluster::start_with(tiered::with_store(&store));
    cluster.run_ok(&["remote", "check"]);
    store.set_fault(Some(Fault::Denied));
    assert_eq!(cluster.cli(&["remote", "check"]).status.code(), Some(10));
}

#[test]
fn remote_events_are_shown_and_counted_before_they_are_deleted() {
    let store = MemoryStore::new();
    let cluster = Cluster::start_with(|config| {
        config.web.listen = Some("127.0.0.1:0".into());
        tiered::with_store(&store)(config);
    });
    cluster.run_ok(&["topic", "create", "orders", "-p", "1"]);
    for (key, value) in tiered::remote_only() {
        cluster.run_ok(&["topic", "alter", "orders", "-c", &format!("{key}={value}")]);
    }
    let publish = || cluster.publish("orders", "a\nb\n");
    let described =
        || cluster.json(&["topic", "describe", "orders", "-o", "json"])["partitions"][0].clone();
    let status = || cluster.json(&["remote", "status", "-o", "json"])["partitions"][0].clone();
    publish();
    cluster
        .runtime
        .block_on(until("the upload", || async { described()["local_start_offset"] == 2 }));
    assert_eq!(described()["log_start_offset"], 0);
    assert!(described()["remote_bytes"].as_u64() > Some(0));
    assert_eq!(status()["remote_bytes"], described()["remote_bytes"]);
    json_views::assert_agree(&cluster, "topics/orders", "", "topic describe orders");

    store.set_fault(Some(Fault::Unavailable));
    publish();
    cluster.runtime.block_on(until("the failure", || async { status()["error"].is_string() }));
    assert!(cluster.run_ok(&["remote", "status", "orders"]).contains("\n- orders/0: "));

    let (off, consent) = ("-cremote.storage.enable=false", "-cremote.log.delete.on.disable=true");
    assert_eq!(cluster.cli(&["topic", "alter", "orders", off]).status.code(), Some(2));
    let disabled = cluster.cli(&["topic", "alter", "orders", off, consent, "--yes"]);
    assert!(
        disabled.status.success() && stderr(&disabled).contains("deletes 2 of 4 records"),
        "{disabled:?}"
    );
}
