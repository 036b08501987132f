//! `transaction list`, `describe` and `abort`, and permissions on transactions.

use highwater_client::{Client, Transaction, TransactionFilter};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::{stderr, stdout};

const ODD: &str = "-it's \"$(odd)\" é/?";

fn start() -> (Cluster, Client) {
    let cluster = Cluster::start_with(|config| config.transactions.partitions = 3);
    cluster.run_ok(&["topic", "create", "orders", "-p", "1"]);
    let client = cluster.runtime.block_on(Client::connect(&cluster.server)).unwrap();
    (cluster, client)
}

/// Opens a transaction with one record.
async fn open(client: &Client, name: &str) -> Transaction {
    let timeout = std::time::Duration::from_secs(900);
    let transaction = client.transaction(name).timeout(timeout).begin().await.unwrap();
    transaction.send("orders", name.to_owned()).await.unwrap().await.unwrap();
    transaction
}

fn listed(cluster: &Cluster, filters: &[&str]) -> Vec<String> {
    let all = cluster.json(&[&["transaction", "list", "-o", "json"], filters].concat());
    let name = |entry: &Value| entry["name"].as_str().unwrap().to_owned();
    all.as_array().unwrap().iter().map(name).collect()
}

#[test]
fn transactions_are_listed_filtered_and_described() {
    let (cluster, client) = start();
    assert_eq!(listed(&cluster, &[]), [""; 0]);
    let _entered = cluster.runtime.enter();
    let _open = cluster.runtime.block_on(async {
        for name in ["mail", "billing-2", "billing-3"] {
            open(&client, name).await.commit().await.unwrap();
        }
        [open(&client, "billing-1").await, open(&client, ODD).await]
    });
    let all = [ODD, "billing-1", "billing-2", "billing-3", "mail"];
    assert_eq!(listed(&cluster, &[]), all);
    assert_eq!(listed(&cluster, &["-n", "3"]), all[..3]);
    assert_eq!(listed(&cluster, &["--prefix", "billing-"]), all[1..4]);
    assert_eq!(listed(&cluster, &["--open"]), all[..2]);
    assert_eq!(listed(&cluster, &["--state", "empty,complete-commit"]), all[2..]);
    assert_eq!(listed(&cluster, &["--open-for", "1h"]), [""; 0]);
    assert_eq!(cluster.cli(&["transaction", "list", "--state", "hung"]).status.code(), Some(2));
    let (mut paged, mut next) = (Vec::new(), Some(TransactionFilter::default().page_size(2)));
    while let Some(filter) = next {
        let page = cluster.runtime.block_on(client.admin().list_transactions(filter)).unwrap();
        paged.push(page.transactions.into_iter().map(|it| it.name).collect::<Vec<_>>());
        next = page.next;
    }
    assert_eq!(paged, all.chunks(2).collect::<Vec<_>>());

    let described = cluster.json(&["transaction", "describe", "-o", "json", "--", ODD]);
    let expected = json!({
        "name": ODD, "state": "ongoing", "timeout_ms": 900_000, "coordinator": 1,
        "producer_id": described["producer_id"].as_i64().unwrap(), "producer_epoch": 0,
        "started_at_ms": described["started_at_ms"].as_i64().unwrap(),
        "open_ms": described["open_ms"].as_u64().unwrap(),
        "partition_count": 1, "partitions": [{"topic": "orders", "partition": 0}],
    });
    assert_eq!(described, expected);
    assert_eq!(listed(&cluster, &["--producer-id", &described["producer_id"].to_string()]), [ODD]);
    let text = cluster.run_ok(&["transaction", "describe", "billing-1"]);
    assert!(text.contains("ongoing") && text.contains("\norders  0\n"), "{text}");
    for verb in ["describe", "abort"] {
        let unknown = cluster.cli(&["transaction", verb, "unused", "--yes"]);
        assert_eq!(unknown.status.code(), Some(3), "{}", stderr(&unknown));
    }
}

#[test]
fn abort_needs_confirmation_and_releases_readers() {
    let (cluster, client) = start();
    let _entered = cluster.runtime.enter();
    let transaction = cluster.runtime.block_on(open(&client, "billing"));
    cluster.publish("orders", "later\n");
    let unconfirmed = cluster.cli(&["transaction", "abort", "billing"]);
    assert_eq!(unconfirmed.status.code(), Some(2), "{}", stderr(&unconfirmed));
    assert_eq!(listed(&cluster, &["--state", "ongoing"]), ["billing"]);

    let abort = ["transaction", "abort", "billing", "--yes", "-o", "json"];
    assert_eq!(cluster.json(&abort), json!({"name": "billing", "aborted": true}));
    assert_eq!(cluster.json(&abort), json!({"name": "billing", "aborted": false}));
    let read =
        cluster.run_ok(&["consume", "orders", "--follow", "-o", "start", "-n", "1", "-f", "%v"]);
    assert_eq!(read, "later");
    let error = cluster.runtime.block_on(transaction.commit()).unwrap_err();
    assert_eq!(error.reason(), "TRANSACTION_ABORTED", "{error}");
}

#[test]
fn permissions_are_granted_explained_exported_and_revoked() {
    let cluster = Cluster::start();
    let permission = "publish transaction billing-*";
    cluster.run_ok(&["user", "add", "billing", "--may", permission]);
    cluster.run_ok(&["user", "may", "billing", "admin", "transaction", "a b"]);
    let user = || cluster.json(&["user", "describe", "billing", "-o", "json"]);
    assert_eq!(user()["rights"], json!(["admin transaction a b", permission]));
    for (action, name, expected) in [
        ("publish", "billing-1", true),
        ("describe", "billing-1", true),
        ("admin", "billing-1", false),
        ("alter", "a b", true),
        ("publish", "a b", false),
    ] {
        let check = ["auth", "explain", "billing", action, "transaction", name, "-o", "json"];
        assert_eq!(cluster.json(&check)["is_allowed"], expected, "{action} {name}");
    }
    let invalid = cluster.cli(&["user", "may", "billing", "consume", "transaction", "t"]);
    assert_eq!(invalid.status.code(), Some(2), "{}", stderr(&invalid));

    let exported = cluster.run_ok(&["export"]);
    assert!(exported.contains(permission), "{exported}");
    cluster.run_ok(&["user", "may-not", "billing", "publish", "transaction", "billing-*"]);
    cluster.run_ok(&["user", "may-not", "billing", "admin", "transaction", "a b"]);
    assert_eq!(user()["rights"], json!([]));
    let applied = cluster.produce(&["apply", "-"], exported.as_bytes());
    assert!(applied.status.success(), "{}{}", stdout(&applied), stderr(&applied));
    assert_eq!(cluster.run_ok(&["export"]), exported);
}
