//! Later runs that lack something neither displace nor hide a cluster's last full run.

use std::fs;
use std::process::Output;

use serde_json::{Value, json};

use super::runs::copy_format_1_fixture;
use super::{assert_exit, backup_path, create, files, publish};
use crate::cluster::{Cluster, produce};
use crate::nodes::copy_dir;
use crate::{cli, stderr, stdout};

/// Prunes with a rule, and returns the runs that stay, and the reasons of the protected ones.
fn prune(cluster: &Cluster, path: &str, rule: &str) -> Value {
    let pruned = cluster.json(&["backup", "prune", path, rule, "-y", "-o", "json"]);
    let protected = pruned["protected_runs"].as_array().expect("a list");
    json!([pruned["kept_runs"], Vec::from_iter(protected.iter().map(|run| &run["reason"]))])
}

#[test]
fn rebuilt_cluster_neither_displaces_nor_hides_the_lost_one() {
    let (lost, rebuilt) = (Cluster::start(), Cluster::start());
    let path = &backup_path(&lost);
    create(&lost, "orders", "one\ntwo\n");
    rebuilt.run_ok(&["topic", "create", "orders"]);
    for cluster in [&lost, &lost, &rebuilt, &rebuilt] {
        cluster.run_ok(&["backup", "create", path]);
    }
    for rule in ["--keep-last=1", "--keep-within=1ms"] {
        assert_eq!(prune(&rebuilt, path, rule), json!([[2, 4], ["other_cluster"]]));
    }
    let backup = |arguments: &str| {
        rebuilt.cli(&Vec::from_iter(
            ["backup"].into_iter().chain(arguments.split(' ')).chain([&**path]),
        ))
    };
    assert_exit(&backup("prune --keep-last 1"), 0, "only --run 2 deletes it");
    assert_exit(&backup("verify --run latest"), 0, "another cluster than run 2");
    assert_exit(&backup("restore --run latest --as copy"), 1, "--run 2 or --run 4");
    assert_exit(&backup("restore --as copy"), 0, "ignoring run 4");
    assert_eq!(rebuilt.run_ok(&["consume", "copy"]), "one\ntwo\n");

    // Once both clusters have events, only the user knows which one is needed.
    publish(&rebuilt, "orders", "new\n");
    assert_exit(&backup("create"), 0, "run 5");
    assert_exit(&backup("restore --as again-{topic}"), 1, "--run 2 or --run 5");
    assert_exit(&backup("prune --run 2 -y"), 0, "deleted run 2");
}

#[test]
fn run_with_lost_events_is_kept_and_named_after_the_partition_has_outgrown_it() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = runtime.block_on(highwater_testing::Cluster::start(1));
    let data_dirs = cluster.data_dirs();
    let (server, snapshot) = (cluster.servers(), dir.path().join("snapshot"));
    let path = dir.path().join("backup").to_str().expect("a UTF-8 path").to_owned();
    let run = |arguments: &[&str]| cli(dir.path(), &[&["--server", &server], arguments].concat());
    let publish = |lines: &str| {
        let arguments = ["--server", &server, "produce", "orders"];
        assert_exit(&produce(dir.path(), &arguments, lines.as_bytes()), 0, "");
    };
    let restart_after_copying = |from, to| {
        runtime.block_on(cluster.kill(0));
        copy_dir(from, to);
        runtime.block_on(cluster.start_node(0));
    };
    runtime.block_on(cluster.create_topic("orders", 1));
    publish("old\n");
    restart_after_copying(&data_dirs[0], &snapshot);
    publish("lost\n");
    assert_exit(&run(&["backup", "create", &path]), 0, "run 1");
    restart_after_copying(&snapshot, &data_dirs[0]);
    publish("new\nnewer\n");
    assert_exit(&run(&["backup", "create", &path]), 0, "has lost events since its previous run");
    assert_exit(&run(&["backup", "create", &path]), 0, "run 3");

    assert_exit(&run(&["backup", "prune", &path, "--keep-last=1", "-y"]), 0, "only --run 1");
    assert_exit(&run(&["backup", "restore", &path, "--as", "a"]), 0, "--run 1 restores them");
    let latest = run(&["backup", "restore", &path, "--as", "b", "--run", "latest"]);
    assert_exit(&latest, 0, "--run 1 restores them");
    assert_exit(&run(&["backup", "restore", &path, "--as", "c", "--run", "1"]), 0, "");
    assert_eq!(stdout(&run(&["consume", "c"])), "old\nlost\n");
    runtime.block_on(cluster.stop());
}

#[test]
fn restored_cluster_continues_the_backup() {
    let (lost, rebuilt) = (Cluster::start(), Cluster::start());
    let path = &backup_path(&lost);
    create(&lost, "orders", "one\n");
    lost.run_ok(&["backup", "create", path]);
    rebuilt.run_ok(&["backup", "restore", path]);
    publish(&rebuilt, "orders", "two\n");
    rebuilt.run_ok(&["backup", "create", path]);
    assert_eq!(rebuilt.json(&["backup", "verify", path, "-o", "json"])["warnings"], json!([]));
    rebuilt.run_ok(&["backup", "restore", path, "--as", "copy"]);
    assert_eq!(rebuilt.run_ok(&["consume", "copy"]), "one\ntwo\n");
}

#[test]
fn damaged_run_and_other_clusters_run_displace_nothing() {
    let cluster = Cluster::start();
    let path = &backup_path(&cluster);
    copy_format_1_fixture(path);
    create(&cluster, "bills", "one\n");
    cluster.run_ok(&["backup", "create", path]);
    let before = files(format!("{path}/topics"));
    publish(&cluster, "bills", "two\n");
    cluster.run_ok(&["backup", "create", path]);
    let mut added = files(format!("{path}/topics")).into_keys();
    fs::write(added.find(|file| !before.contains_key(file)).unwrap(), "garbage").unwrap();
    let expected = json!([[1, 2, 3], ["other_cluster", "damaged"]]);
    assert_eq!(prune(&cluster, path, "--keep-last=1"), expected);
    cluster.run_ok(&["backup", "create", path]);
    assert_eq!(prune(&cluster, path, "--keep-last=1"), json!([[1, 4], ["other_cluster"]]));
}

/// A cluster with authorization on, and the user `job`, who may read topics.
struct Secured {
    cluster: Cluster,
    path: String,
}

impl Secured {
    fn start() -> Self {
        let cluster = Cluster::start();
        create(&cluster, "orders", "one\ntwo\n");
        let secured = Self { path: backup_path(&cluster), cluster };
        secured.admin(&["user", "add", "ada", "--may", "admin cluster"]);
        secured.admin(&["user", "add", "job", "--may", "consume topic *"]);
        fs::write(secured.file("key"), secured.admin(&["user", "key", "add", "job"])).unwrap();
        secured.admin(&["auth", "on"]);
        secured
    }

    fn file(&self, name: &str) -> String {
        self.cluster.dir.path().join(name).to_str().expect("a UTF-8 path").to_owned()
    }

    fn admin(&self, arguments: &[&str]) -> String {
        let socket = format!("unix:{}", self.file("data/admin.sock"));
        let options = ["--server", &socket, "--timeout", "30s", "-y"];
        let output = cli(self.cluster.dir.path(), &[&options[..], arguments].concat());
        assert_exit(&output, 0, "");
        stdout(&output)
    }

    fn job(&self, more: &[&str]) -> Output {
        let key = self.file("key");
        let create = ["--api-key-file", &key, "backup", "create", &self.path, "-o", "json"];
        self.cluster.cli(&[&create[..], more].concat())
    }

    fn hidden(&self, more: &[&str]) -> Value {
        let output = self.job(&[&["--require-full=false"], more].concat());
        assert_exit(&output, 0, "");
        serde_json::from_slice::<Value>(&output.stdout).expect("JSON")["hidden"].clone()
    }
}

#[test]
fn partial_runs_are_pruned_and_completed_from_the_last_full_run() {
    let secured = Secured::start();
    let (path, schema) = (secured.path.as_str(), secured.file("order.avsc"));
    fs::write(&schema, r#"{"type": "string"}"#).unwrap();
    secured.admin(&["schema", "register", "orders-value", &schema]);
    secured.admin(&["queue", "create", "charges", "--topic", "orders"]);
    secured.admin(&["consume", "orders", "-g", "billing", "-o", "start", "-n", "1"]);
    secured.admin(&["backup", "create", path]);
    assert_eq!(secured.hidden(&[]), json!(["offsets", "queues", "schemas"]));
    let metrics = secured.file("nightly.prom");
    let strict = secured.job(&["--metrics-file", &metrics]);
    assert_exit(&strict, 4, "run 3 was saved, but may lack");
    let text = fs::read_to_string(&metrics).unwrap();
    assert!(text.contains("highwater_backup_succeeded{backup=\"nightly\"} 0\n"), "{text}");
    assert_eq!(prune(&secured.cluster, path, "--keep-last=1"), json!([[1, 3], ["partial"]]));

    let target = Cluster::start();
    let latest = target.cli(&["backup", "restore", path, "--run", "latest", "--dry-run"]);
    assert_exit(&latest, 0, "run 1 is the last complete run");
    let restored = target.cli(&["backup", "restore", path]);
    assert_exit(&restored, 0, "restored queue 'charges'");
    assert!(stderr(&restored).contains("'orders' from run 3"), "{}", stderr(&restored));
    assert!(target.run_ok(&["schema", "list"]).contains("orders-value"));
    assert_eq!(target.run_ok(&["consume", "orders", "-g", "billing", "-n", "1"]), "two\n");
}

#[test]
fn deny_rule_makes_a_run_partial_although_the_wildcard_is_allowed() {
    let secured = Secured::start();
    for kind in ["group", "queue", "subject"] {
        secured.admin(&["user", "may", "job", "see", kind, "*"]);
    }
    assert_exit(&secured.job(&["--require-full"]), 0, "");
    let deny = |principal: &str, rule: &str| {
        let command = ["acl", "add", "--principal", principal, "--deny"];
        secured.admin(&Vec::from_iter(command.into_iter().chain(rule.split(' '))));
    };
    deny("job", "all --topic __audit");
    deny("job", "write --topic orders");
    assert_eq!(secured.hidden(&[]), json!([]));
    deny("job", "describe --topic hr. --prefixed");
    assert_eq!(secured.hidden(&[]), json!(["topics"]));
    assert_eq!(secured.hidden(&["--topics", "orders*"]), json!([]));
    deny("job", "describe-configs --topic orders");
    deny("User:*", "describe --group payroll");
    deny("job", "read --subject salaries");
    let all = json!(["topics", "topic_settings", "offsets", "queues", "schemas"]);
    assert_eq!(secured.hidden(&[]), all);
}
