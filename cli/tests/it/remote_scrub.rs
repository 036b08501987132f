//! Objects that the store loses: in `remote check`, `remote status`, health and backups.

use highwater_remote::{Fault, MemoryStore};
use highwater_testing::until;

use crate::cluster::Cluster;
use crate::{stderr, stdout, tiered};

/// A broker whose topic "orders" has one object for each of the offsets 0, 1 and 2.
struct Uploaded {
    cluster: Cluster,
    store: MemoryStore,
}

impl Uploaded {
    /// There are no background scrubs, so each command shows what it finds itself.
    fn start() -> Self {
        let store = MemoryStore::new();
        let cluster = Cluster::start_with(|config| {
            tiered::with_store(&store)(config);
            config.remote.scrub_interval_ms = Some(0);
        });
        cluster.run_ok(&["topic", "create", "orders", "-p", "1", "-cremote.storage.enable=true"]);
        let this = Self { cluster, store };
        for end in 1..=3 {
            this.publish("orders");
            this.until_partition("pending_start_offset", end);
        }
        this
    }

    fn publish(&self, topic: &str) {
        assert!(self.cluster.produce(&["produce", topic], b"event\n").status.success());
    }

    fn until_partition(&self, key: &str, offset: i64) {
        let status = || self.cluster.json(&["remote", "status", "-o", "json"]);
        let holds = || async { status()["partitions"][0][key] == offset };
        self.cluster.runtime.block_on(until(key, holds));
    }

    fn evict(&self) {
        self.cluster.run_ok(&["topic", "alter", "orders", "-clocal.retention.bytes=0"]);
        self.until_partition("local_start_offset", 3);
    }

    /// Deletes the object with `offset`, and returns it with its key.
    fn lose(&self, offset: usize) -> (String, bytes::Bytes) {
        let key = self.store.keys().into_iter().filter(|key| key.ends_with(".events")).nth(offset);
        let key = key.unwrap();
        let bytes = self.store.object(&key).unwrap();
        self.store.remove(&key);
        (key, bytes)
    }

    fn until_headline(&self, arguments: &[&str], expected: &str) {
        let holds = || async { self.cluster.run_ok(arguments).lines().next() == Some(expected) };
        self.cluster.runtime.block_on(until(expected, holds));
    }
}

#[test]
fn lost_object_is_reported_until_it_is_put_back_or_trimmed() {
    let uploaded = Uploaded::start();
    let cluster = &uploaded.cluster;
    uploaded.evict();
    let (key, bytes) = uploaded.lose(1);
    let checked = cluster.cli(&["remote", "check"]);
    let damage = format!("orders/0: offsets 1 to 1 ({key} is missing)");
    assert_eq!(checked.status.code(), Some(10), "{checked:?}");
    assert!(stdout(&checked).contains(&damage), "{checked:?}");
    assert!(cluster.run_ok(&["remote", "status"]).contains(&damage));
    let at_risk = "healthy, but events are at risk: the object store has lost events";
    uploaded.until_headline(&["cluster", "health"], at_risk);
    uploaded.until_headline(&["cluster", "health", "--wait"], at_risk);

    uploaded.store.insert(&key, bytes);
    cluster.run_ok(&["remote", "check"]);
    uploaded.until_headline(&["cluster", "health"], "healthy");

    uploaded.lose(1);
    assert_eq!(cluster.cli(&["remote", "check"]).status.code(), Some(10));
    cluster.run_ok(&["topic", "trim", "orders", "--to", "2", "--yes"]);
    uploaded.until_headline(&["cluster", "health"], "healthy");

    uploaded.store.set_fault(Some(Fault::Unavailable));
    uploaded.publish("orders");
    let is_stalled = || async {
        let health = cluster.run_ok(&["cluster", "health"]);
        health.lines().next().is_some_and(|line| line.ends_with("uploads have stalled"))
    };
    cluster.runtime.block_on(until("the headline", is_stalled));
}

#[test]
fn lost_object_is_uploaded_again_while_its_events_are_local() {
    let uploaded = Uploaded::start();
    let (key, bytes) = uploaded.lose(1);
    uploaded.cluster.run_ok(&["remote", "check"]);
    assert_eq!(uploaded.store.object(&key), Some(bytes));

    let (key, bytes) = uploaded.lose(2);
    uploaded.evict();
    assert_eq!(uploaded.store.object(&key), Some(bytes));
    assert_eq!(uploaded.cluster.run_ok(&["consume", "orders"]).lines().count(), 3);
}

#[test]
fn backup_saves_what_can_be_read_and_fills_the_gap_later() {
    let uploaded = Uploaded::start();
    let (cluster, directory) = (&uploaded.cluster, tempfile::tempdir().unwrap());
    let path = directory.path().to_str().unwrap();
    let create = || cluster.cli(&["backup", "create", path]);
    let restored = |name: &str| {
        cluster.run_ok(&["backup", "restore", path, "--as", &format!("{name}-{{topic}}")]);
        let count =
            |topic| cluster.run_ok(&["consume", &format!("{name}-{topic}")]).lines().count();
        ["orders", "local"].map(count)
    };
    uploaded.evict();
    cluster.run_ok(&["topic", "create", "local", "-p", "1"]);
    uploaded.publish("local");
    let (key, bytes) = uploaded.lose(1);
    let first = create();
    assert_eq!(first.status.code(), Some(1), "{first:?}");
    assert!(stderr(&first).contains("offsets 1 to 1 of partition 0 of 'orders'"), "{first:?}");

    uploaded.store.insert(&key, bytes);
    assert!(create().status.success());
    uploaded.store.remove(&key);
    let incremental = create();
    assert!(incremental.status.success(), "{incremental:?}");
    assert!(stderr(&incremental).contains("offsets 1 to 1 ("), "{incremental:?}");
    assert_eq!(restored("last"), [3, 1]);
}

#[test]
fn backup_saves_the_events_of_a_lost_manifest_that_the_leader_still_has() {
    let uploaded = Uploaded::start();
    let (cluster, directory) = (&uploaded.cluster, tempfile::tempdir().unwrap());
    uploaded.evict();
    assert_eq!(cluster.run_ok(&["consume", "orders"]).lines().count(), 3);
    let manifests = uploaded.store.keys().into_iter().filter(|key| key.ends_with(".manifest"));
    manifests.for_each(|key| uploaded.store.remove(&key));
    let created = cluster.cli(&["backup", "create", directory.path().to_str().unwrap()]);
    assert!(created.status.success() && stderr(&created).contains("3 new"), "{created:?}");
    assert!(stderr(&created).contains("the object store has lost"), "{created:?}");
}
