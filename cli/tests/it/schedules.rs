//! `produce --at` and `--delay`, `schedule list` and `cancel`, and schedules in backups.

use highwater_client::{Client, Record, ScheduleFilter};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::secured::SecuredCluster;
use crate::{cli, stderr, stdout};

fn start() -> Cluster {
    let cluster = Cluster::start_with(|config| config.schedules.partitions = 2);
    cluster.run_ok(&["topic", "create", "orders", "-p", "1"]);
    cluster
}

/// Schedules `lines` for `orders`, and returns the printed IDs.
fn schedule(cluster: &Cluster, options: &[&str], lines: &str) -> Vec<String> {
    let output = cluster.produce(&[&["produce", "orders"], options].concat(), lines.as_bytes());
    assert!(output.status.success(), "{}", stderr(&output));
    stdout(&output).lines().map(ToOwned::to_owned).collect()
}

fn listed(cluster: &Cluster, filters: &[&str]) -> Vec<String> {
    let all = cluster.json(&[&["schedule", "list", "-o", "json"], filters].concat());
    let id = |entry: &Value| entry["id"].as_str().unwrap().to_owned();
    all.as_array().unwrap().iter().map(id).collect()
}

#[test]
fn lines_are_scheduled_listed_cancelled_and_published_in_order() {
    let cluster = start();
    assert_eq!(listed(&cluster, &[]), [""; 0]);
    assert_eq!(schedule(&cluster, &["--delay", "2h", "--id", "a b"], "1\n2\n"), ["a b", "a b~2"]);
    let generated = schedule(&cluster, &["--delay", "1h"], "3\n").remove(0);
    assert_eq!(listed(&cluster, &["--topic", "orders"]), [&generated, "a b", "a b~2"]);
    assert_eq!(listed(&cluster, &["--prefix", "a ", "-n", "1"]), ["a b"]);
    assert_eq!(listed(&cluster, &["--state", "failed"]), [""; 0]);
    assert!(cluster.run_ok(&["schedule", "list"]).contains("a b~2"));
    assert!(cluster.run_ok(&["schedule", "describe", "a b~2"]).ends_with("value   2\n"));
    assert_eq!(cluster.json(&["schedule", "describe", "a b", "-o", "json"])["event"]["value"], "1");

    let cancelled = cluster.json(&["schedule", "cancel", &generated, "-o", "json"]);
    let expected = json!({
        "id": generated, "topic": "orders", "partition": null, "state": "cancelled", "error": null,
        "at_ms": cancelled["at_ms"].as_i64().unwrap(),
    });
    assert_eq!(cancelled, expected);
    assert_eq!(cluster.cli(&["schedule", "cancel", &generated]).status.code(), Some(3));

    let lines: String = (0..50).map(|number| format!("{number}\n")).collect();
    let due = schedule(&cluster, &["--at", "2020-01-31T12:00:00Z"], &lines);
    assert_eq!(cluster.run_ok(&["consume", "orders", "--follow", "-n", "50"]), lines);
    let too_late = cluster.cli(&["schedule", "cancel", &due[0]]);
    assert!(!too_late.status.success() && stderr(&too_late).contains("too late"), "{too_late:?}");
}

#[test]
fn invalid_options_are_usage_errors() {
    let cluster = start();
    for options in [
        &["--at", "tomorrow"][..],
        &["--at", "5m"],
        &["--at", "9999-01-01"],
        &["--delay", "5"],
        &["--delay", "366d"],
        &["--delay", "1s", "--at", "2020-01-31"],
        &["--delay", "1s", "--expected-offset", "0"],
        &["--delay", "1s", "--transaction", "t"],
        &["--delay", "1s", "--acks", "leader"],
        &["--id", "a"],
        &["--every", "1h"],
        &["--id", "a", "--every", "1h", "--cron", "@daily"],
        &["--id", "a", "--every", "1h", "--time-zone", "UTC"],
        &["--id", "a", "--delay", "1h", "--catch-up", "1h"],
        &["--id", "a", "--cron", "0 9 * *"],
    ] {
        let output = cluster.produce(&[&["produce", "orders"], options].concat(), b"x\n");
        assert_eq!(output.status.code(), Some(2), "{options:?}: {}", stderr(&output));
    }
    let options = ["produce", "orders", "--delay", "1h", "--id", "a", "--key-separator", ":"];
    let output = cluster.produce(&options, b"k:1\nno separator\nk:3\n");
    assert!(stderr(&output).contains("line 2"), "{output:?}");
    assert_eq!(listed(&cluster, &[]), ["a"]);
}

#[test]
fn a_backup_restores_pending_schedules() {
    let (original, fresh) = (start(), Cluster::start_with(|it| it.schedules.partitions = 1));
    schedule(
        &original,
        &["--delay", "1h", "--id", "a", "-k", "key", "-H", "h=v", "-p", "0"],
        "1\n2\n",
    );
    schedule(&original, &["--delay", "1h", "--id", "cancelled"], "3\n");
    original.run_ok(&["schedule", "cancel", "cancelled"]);
    let saved = |cluster: &Cluster| -> Vec<(String, i64, Option<Record>)> {
        cluster.runtime.block_on(async {
            let admin = Client::connect(&cluster.server).await.unwrap().admin();
            let page =
                admin.list_schedules(ScheduleFilter::default().with_records()).await.unwrap();
            page.schedules.iter().map(|it| (it.id().to_owned(), it.at_ms(), it.record())).collect()
        })
    };
    let path = original.dir.path().join("backup");
    let path = path.to_str().unwrap();
    for _ in 0..2 {
        assert_eq!(original.json(&["backup", "create", path, "-o", "json"])["schedules"], 2);
    }
    original.run_ok(&["backup", "prune", path, "--keep-last", "1", "--yes"]);
    original.run_ok(&["backup", "verify", path]);

    fresh.run_ok(&["backup", "restore", path]);
    assert_eq!(saved(&fresh), saved(&original));
    original.run_ok(&["backup", "restore", path, "--as", "copy"]);
    assert_eq!(listed(&original, &["--topic", "copy"]), ["a~copy", "a~2~copy"]);
    assert_eq!(listed(&original, &["--topic", "orders"]), ["a", "a~2"]);
}

#[test]
fn schedules_of_a_removed_user_are_found_and_cancelled() {
    let cluster = start();
    let path = |name: &str| cluster.dir.path().join(name).to_str().unwrap().to_owned();
    let socket = format!("unix:{}", path("data/admin.sock"));
    let as_admin = |arguments: &[&str]| {
        let output = cli(cluster.dir.path(), &[&["--server", &socket, "-y"], arguments].concat());
        assert!(output.status.success(), "{arguments:?}: {}", stderr(&output));
        stdout(&output)
    };
    as_admin(&["user", "add", "ada", "--may", "admin cluster"]);
    as_admin(&["auth", "on"]);
    // The second user replaces the first one's schedule `a`.
    for (user, lines) in [("old", "1\n2\n3\n"), ("shop", "4\n")] {
        as_admin(&["user", "add", user, "--may", "publish topic orders"]);
        std::fs::write(path(user), as_admin(&["user", "key", "add", user])).unwrap();
        schedule(&cluster, &["--api-key-file", &path(user), "--delay", "1h", "--id", "a"], lines);
    }
    as_admin(&["user", "remove", "old"]);

    let shop = &path("shop");
    assert_eq!(listed(&cluster, &["--api-key-file", shop, "--created-by", "shop"]), ["a"]);
    let denied = cluster.cli(&["schedule", "list", "--api-key-file", shop, "--created-by", "old"]);
    assert_eq!(denied.status.code(), Some(4));
    for (command, state) in [("list", "scheduled"), ("cancel", "cancelled")] {
        let output = as_admin(&["schedule", command, "--created-by", "old", "-o", "json"]);
        let found: Vec<Value> = serde_json::from_str(&output).unwrap();
        let found: Vec<_> = found.iter().map(|it| json!([it["id"], it["state"]])).collect();
        assert_eq!(found, [json!(["a~2", state]), json!(["a~3", state])]);
    }
    assert_eq!(listed(&cluster, &["--api-key-file", shop]), ["a"]);
}

#[test]
fn schedules_of_a_topic_or_prefix_are_counted_and_then_cancelled() {
    let cluster = start();
    cluster.run_ok(&["topic", "create", "mail"]);
    schedule(&cluster, &["--delay", "1h", "--id", "trial"], "1\n2\n");
    schedule(&cluster, &["--every", "7d", "--id", "weekly"], "3\n");
    let other = cluster.produce(&["produce", "mail", "--delay", "1h", "--id", "other"], b"4\n");
    assert!(other.status.success(), "{}", stderr(&other));
    let cancel = |options: &[&str]| cluster.cli(&[&["schedule", "cancel"], options].concat());

    let unconfirmed = stderr(&cancel(&["--topic", "orders"]));
    assert!(unconfirmed.contains("cancels 3 schedules for topic 'orders'"), "{unconfirmed}");
    for invalid in [&["-y"][..], &["-y", "--prefix", ""], &["-y", "trial", "--prefix", "tri"]] {
        assert_eq!(cancel(invalid).status.code(), Some(2), "{invalid:?}");
    }
    let none = stderr(&cancel(&["-y", "--prefix", "tri", "--topic", "mail"]));
    assert_eq!(none, "cancelled 0 schedules\n");
    assert_eq!(cancel(&["-y", "--prefix", "tri*"]).status.code(), Some(2));
    assert_eq!(cancel(&["-y", "--topic", "ordres"]).status.code(), Some(3));
    assert_eq!(cancel(&["trial", "--topic", "mail"]).status.code(), Some(3));
    let misspelt = cancel(&["-y", "--topic", "ordres", "--created-by", "shop"]);
    assert!(misspelt.status.success() && stderr(&misspelt).contains("'ordres'"), "{misspelt:?}");
    assert!(stderr(&cancel(&["trial"])).contains("are still scheduled"));
    for (option, value, scope) in
        [("--prefix", "tri", "with prefix 'tri'"), ("--topic", "orders", "for topic 'orders'")]
    {
        let expected = format!("this cancels 1 schedule {scope}\ncancelled 1 schedule\n");
        assert_eq!(stderr(&cancel(&["-y", option, value])), expected);
    }
    assert_eq!(listed(&cluster, &[]), ["other"]);
    assert_eq!(stderr(&cancel(&["other"])), "cancelled schedule 'other'\n");
    assert_eq!(cancel(&["other", "--dry-run"]).status.code(), Some(3));
    assert!(stderr(&cancel(&["-y", "--created-by", "shpo"])).contains("check the name"));
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelling_fails_if_permissions_may_hide_the_schedules() {
    let secured = SecuredCluster::start().await;
    secured.run_ok(1, &["user", "add", "eve", "--may", "see topic mail"]);
    let key_file = secured.dir.path().join("key");
    std::fs::write(&key_file, secured.run_ok(1, &["user", "key", "add", "eve"])).unwrap();
    secured.run_ok(1, &["auth", "on"]);
    let servers = secured.cluster.servers();
    let cancel = |line: &str| secured.cli(&servers, &Vec::from_iter(line.split(' ')));
    highwater_testing::until("the hidden topics are reported", || async {
        let output = cancel("schedule cancel --prefix trial --api-key-file key");
        output.status.code() == Some(4) && stderr(&output).contains("others are hidden")
    })
    .await;
    secured.run_ok(1, &["schedule", "cancel", "--prefix", "trial"]);
}
