//! `auth missing` on three nodes.

use std::path::Path;
use std::process::Command;

use highwater_client::{Client, FetchOptions};
use highwater_testing::until;
use serde_json::{Value, json};

use crate::secured::SecuredCluster;
use crate::stderr;

/// Creates `user` with an API key, waits until every node has the key, and connects with it.
async fn client_of(secured: &SecuredCluster, user: &str) -> Client {
    secured.run_ok(1, &["user", "add", user]);
    let key = secured.run_ok(1, &["user", "key", "add", user]);
    for node in 1..=3 {
        let admin = secured.client(node).await.admin();
        until("the key", || async {
            admin
                .users()
                .await
                .unwrap()
                .iter()
                .any(|listed| listed.name == user && !listed.keys.is_empty())
        })
        .await;
    }
    let builder = Client::builder().servers(secured.cluster.servers());
    builder.api_key(key.trim()).connect().await.unwrap()
}

fn rows(report: &Value, list: &str) -> Vec<String> {
    let row = |entry: &Value| {
        let text = |key: &str| entry[key].as_str().unwrap().to_owned();
        ["principal", "operation", "resource", "name"].map(text).join(" ")
    };
    report[list].as_array().unwrap().iter().map(row).collect()
}

/// Runs the suggested commands in a shell.
fn run_in_shell(secured: &SecuredCluster, commands: &Value) {
    let lines: Vec<&str> = commands.as_array().unwrap().iter().flat_map(Value::as_str).collect();
    let binaries = Path::new(env!("CARGO_BIN_EXE_broker-cli")).parent().unwrap();
    let path = format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("bash");
    shell.args(["-ec", &lines.join("\n")]).current_dir(secured.dir.path()).env("PATH", path);
    shell.env("HIGHWATER_SERVERS", secured.socket(1)).env("HIGHWATER_CLI_CONFIG", "cli.toml");
    let output = tokio::task::block_in_place(|| shell.output().unwrap());
    assert!(output.status.success(), "{lines:?}: {}", stderr(&output));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_denial_is_listed_and_the_commands_grant_it() {
    let secured = SecuredCluster::start().await;
    for topic in ["orders", "salaries"] {
        secured.run_ok(1, &["topic", "create", topic, "-p", "3", "-r", "3"]);
    }
    assert_eq!(secured.json(1, &["auth", "missing"])["complete"], false, "nothing is recorded");
    secured.run_ok(1, &["auth", "observe"]);
    for (principal, name) in [("User:reports", "sal"), ("User:*", "salar")] {
        let rule = ["--principal", principal, "--deny", "read", "--topic", name, "--prefixed"];
        secured.run_ok(1, &[&["acl", "add"], &rule[..]].concat());
    }
    let odd = "-$(exit);`id`";
    secured.run_ok(1, &["user", "add", "--", odd]);
    let odd_key = secured.run_ok(1, &["user", "key", "add", "--", odd]);
    let (shop, reports) = (client_of(&secured, "shop").await, client_of(&secured, "reports").await);
    let with_key = |key: &str| Client::builder().servers(secured.cluster.servers()).api_key(key);
    let odd_client = with_key(odd_key.trim()).connect().await.unwrap();

    let work = async || {
        let producer = shop.producer("orders").build();
        for number in 0..12 {
            producer.send((number.to_string(), "placed")).await.unwrap().await.unwrap();
        }
        reports.admin().fetch("salaries", 0, FetchOptions::default()).await.unwrap();
        odd_client.admin().fetch("orders", 1, FetchOptions::default()).await.unwrap();
    };
    work().await;
    shop.admin().list_topics(false).await.unwrap();
    let unauthenticated = with_key("hw_wrong").connect().await.unwrap();
    unauthenticated.admin().get_topic("orders").await.unwrap();

    let report = secured.json(2, &["auth", "missing", "--since", "1h"]);
    assert_eq!(report["complete"], true, "{report}");
    let missing = rows(&report, "missing");
    let position = |row: &str| missing.iter().position(|candidate| candidate == row).expect(row);
    let entry = |row: &str| &report["missing"][position(row)];
    assert_eq!(entry("User:shop write topic orders")["count"], 12);
    assert_eq!(entry("User:reports read topic salaries")["denied_by"].as_array().unwrap().len(), 2);
    assert_eq!(entry(&format!("User:{odd} read topic orders"))["addresses"], json!(["127.0.0.1"]));
    assert_eq!(rows(&report, "hidden"), ["User:shop describe topic salaries"]);
    let unauthenticated = report["unauthenticated"].as_array().unwrap();
    assert!(unauthenticated.iter().any(|client| client["credentials"] == "wrong"), "{report}");
    assert!(unauthenticated.iter().all(|client| client["address"] == "127.0.0.1"), "{report}");
    let text = secured.run_ok(2, &["auth", "missing"]);
    assert!(text.contains("\nbroker-cli user may shop publish topic orders\n"), "{text}");
    let future = secured.json(2, &["auth", "missing", "--since", "2099-01-01"]);
    assert_eq!(future["missing"], json!([]));

    // A node flushes its pending repeat counts when it stops.
    work().await;
    for index in 0..3 {
        secured.cluster.restart(index).await;
    }
    let restarted = secured.json(3, &["auth", "missing"]);
    assert_eq!(rows(&restarted, "missing"), missing);
    assert_eq!(restarted["missing"][position("User:shop write topic orders")]["count"], 24);

    run_in_shell(&secured, &report["commands"]);
    assert_eq!(secured.json(1, &["auth", "missing"])["missing"], json!([]));
    secured.run_ok(1, &["auth", "on"]);
    for node in 1..=3 {
        let admin = secured.client(node).await.admin();
        until("auth on", || async { admin.auth().await.unwrap().0 == highwater_client::Auth::On })
            .await;
    }
    work().await;

    secured.cluster.kill(2).await;
    let partial = secured.json(1, &["auth", "missing"]);
    assert_eq!(partial["complete"], false);
    assert!(partial["gaps"][0].as_str().unwrap().contains("node 3"), "{partial}");
}
