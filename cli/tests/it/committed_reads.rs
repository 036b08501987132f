//! `consume`, `describe` and `backup` on a topic with transactions.

use highwater_client::{Client, Compression, GroupOffset, Record, Transaction};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::stderr;

/// A broker with the topic "orders".
struct Orders {
    client: Client,
    cluster: Cluster,
}

impl Orders {
    /// Writes: 0-1 aborted, 3-4 "a" and "b", 6 "c", 8 aborted, 10 "d", 12-13 aborted. Each is
    /// followed by a marker.
    fn with_aborted_tail() -> Self {
        let cluster = Cluster::start();
        cluster.run_ok(&["topic", "create", "orders"]);
        let client = cluster.runtime.block_on(Client::connect(&cluster.server)).expect("a client");
        let orders = Self { client, cluster };
        for values in [&["x", "x"][..], &["a", "b"], &["c"], &["x"], &["d"], &["x", "x"]] {
            let transaction = orders.begin("writer", values);
            match values[0] {
                "x" => orders.cluster.runtime.block_on(transaction.abort()).expect("an abort"),
                _ => orders.commit(transaction),
            }
        }
        // Taking over the name waits for the last marker.
        orders.commit(orders.begin("writer", &[]));
        orders
    }

    fn begin(&self, name: &str, values: &[&'static str]) -> Transaction {
        self.cluster.runtime.block_on(async {
            let builder =
                self.client.transaction(name).timeout(std::time::Duration::from_secs(3_600));
            let transaction = builder.begin().await.expect("a transaction");
            for value in values {
                transaction.send("orders", *value).await.expect("room").await.expect("an ack");
            }
            transaction
        })
    }

    /// Opens the transaction "slow", and waits until every coordinator responds to a name lookup.
    fn hold_back(&self) -> Transaction {
        let open = self.begin("slow", &["e"]);
        let admin = self.client.admin();
        let named = async {
            loop {
                let backlogs = admin.backlogs_with_names("orders", &[(0, 0..0)]).await;
                let backlog = backlogs.expect("backlogs").remove(0);
                if backlog.and_then(|it| it.held_by?.name).is_some() {
                    return;
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        let limit = std::time::Duration::from_secs(60);
        let waiting = async { tokio::time::timeout(limit, named).await };
        self.cluster.runtime.block_on(waiting).expect("the transaction's name");
        open
    }

    fn commit(&self, transaction: Transaction) {
        self.cluster.runtime.block_on(transaction.commit()).expect("a commit");
    }

    fn consume(&self, topic: &str, options: &[&str]) -> String {
        self.cluster.run_ok(&[&["consume", topic, "-f", "%o%v "], options].concat())
    }

    fn group_partition(&self, group: &str, topic: &str) -> Value {
        let described = self.cluster.json(&["group", "describe", group, "-o", "json"]);
        let mut partitions = described["partitions"].as_array().expect("partitions").iter();
        partitions.find(|it| it["topic"] == topic).expect("the topic").clone()
    }

    fn commit_offset(&self, group: &str, offset: i64) {
        let offsets = [GroupOffset { topic: "orders".into(), partition: 0, offset }];
        let admin = self.client.admin();
        self.cluster
            .runtime
            .block_on(admin.commit_group_offsets(group, &offsets))
            .expect("a commit");
    }
}

#[test]
fn consume_prints_committed_records_and_stops_at_the_end() {
    let orders = Orders::with_aborted_tail();
    let check_committed = || {
        assert_eq!(orders.consume("orders", &[]), "3a 4b 6c 10d ");
        assert_eq!(orders.consume("orders", &["-n", "3"]), "3a 4b 6c ");
        assert_eq!(orders.consume("orders", &["-o", "-3"]), "4b 6c 10d ");
        assert_eq!(orders.consume("orders", &["-o", "-9"]), "3a 4b 6c 10d ");
        assert_eq!(orders.consume("orders", &["-o", "11"]), "");
        assert_eq!(orders.consume("orders", &["-o", "end"]), "");
    };
    check_committed();
    let notices = |options: &[&str]| stderr(&orders.cluster.cli(&[&["consume"], options].concat()));
    assert_eq!(notices(&["orders"]), "");
    let open = orders.hold_back();
    check_committed();
    orders.cluster.run_ok(&["queue", "create", "jobs", "--topic", "orders"]);
    for options in [&["orders"][..], &["orders", "-o", "11"], &["--queue", "jobs"]] {
        let printed = notices(options);
        assert!(printed.contains("at offset 15 by transaction 'slow'"), "{options:?}: {printed}");
    }
    for options in [&["orders", "-n", "3"][..], &["orders", "--uncommitted"]] {
        assert_eq!(notices(options), "", "{options:?}");
    }
    assert_eq!(orders.consume("orders", &["--uncommitted"]), "0x 1x 3a 4b 6c 8x 10d 12x 13x 15e ");
    assert_eq!(orders.consume("orders", &["--uncommitted", "-o", "-2"]), "13x 15e ");
    assert_eq!(orders.consume("orders", &["--uncommitted", "-g", "audit", "-n", "1"]), "0x ");
    orders.commit(open);
    assert_eq!(orders.consume("orders", &["-o", "-2"]), "10d 15e ");
}

#[test]
fn last_records_are_counted_inside_compacted_batches() {
    let cluster = Cluster::start_with(|config| config.topics.retention_check_ms = 10);
    cluster.run_ok(&["topic", "create", "state", "-c", "cleanup.policy=compact"]);
    cluster.runtime.block_on(async {
        let client = Client::connect(&cluster.server).await.expect("a client");
        for codec in [Compression::None, Compression::Zstd] {
            let producer = client.producer("state").compression(codec).build();
            for number in 0..2_000 {
                let is_kept = number % 100 < 40;
                let key = if is_kept { format!("{codec}-{number}") } else { "busy".to_owned() };
                drop(producer.send(Record::new("v").with_key(key)).await.expect("room"));
            }
            producer.flush().await.expect("acks");
        }
    });
    cluster.run_ok(&["topic", "alter", "state", "-c", "max.compaction.lag.ms=1", "--yes"]);
    let count = |from: &str| cluster.run_ok(&["consume", "state", "-o", from]).lines().count();
    cluster.runtime.block_on(highwater_testing::soon("compaction", async {
        while count("start") > 1_601 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    }));
    for last in [1, 10, 802, 1_500] {
        assert_eq!(count(&format!("-{last}")), last);
    }
}

#[test]
fn trim_to_the_end_passes_an_open_transaction() {
    let orders = Orders::with_aborted_tail();
    let open = orders.hold_back();
    assert!(orders.cluster.produce(&["produce", "orders"], b"plain\n").status.success());
    orders.cluster.run_ok(&["topic", "trim", "orders", "--to", "end", "--yes"]);
    orders.commit(open);
    assert_eq!(orders.consume("orders", &["--uncommitted"]), "");
}

#[test]
fn a_group_that_reads_to_the_end_names_the_open_transaction() {
    let orders = Orders::with_aborted_tail();
    let open = orders.hold_back();
    let read = orders.cluster.cli(&["consume", "orders", "-g", "billing", "--until", "end"]);
    assert!(read.status.success() && stderr(&read).contains("transaction 'slow'"), "{read:?}");
    orders.commit(open);
}

#[test]
fn describe_names_the_transaction_that_holds_readers_back() {
    let orders = Orders::with_aborted_tail();
    let partition = || {
        orders.cluster.json(&["topic", "describe", "orders", "-o", "json"])["partitions"][0].clone()
    };
    orders.commit_offset("billing", 11);
    let open = orders.hold_back();
    let held = partition();
    assert_eq!((&held["stable_offset"], &held["high_watermark"]), (&15.into(), &16.into()));
    let group = orders.group_partition("billing", "orders");
    assert_eq!((&group["lag"], &group["held_by"]["transaction"]), (&0.into(), &"slow".into()));
    assert!(orders.cluster.run_ok(&["group", "list"]).contains("0 + 1 held back"));
    for arguments in [
        ["group", "describe", "billing"],
        ["group", "lag", "billing"],
        ["topic", "describe", "orders"],
    ] {
        let table = orders.cluster.run_ok(&arguments);
        assert!(table.contains("held back at offset 15 by transaction 'slow'"), "{table}");
    }
    orders.commit(open);
    assert_eq!(partition()["stable_offset"], 17);
    let group = orders.group_partition("billing", "orders");
    assert_eq!((&group["lag"], &group["held_by"]), (&1.into(), &Value::Null));
}

#[test]
fn backup_copies_committed_records_up_to_the_open_transaction() {
    let orders = Orders::with_aborted_tail();
    let cluster = &orders.cluster;
    let path = cluster.dir.path().join("backup");
    let path = path.to_str().expect("a UTF-8 path");
    let open = orders.hold_back();
    for (group, offset) in [("behind", 4), ("done", 11), ("uncommitted", 16)] {
        orders.commit_offset(group, offset);
    }
    let first = stderr(&cluster.cli(&["backup", "create", path]));
    assert!(first.contains("4 new records; in total 4 records of 1 topic,"), "{first}");
    assert!(first.contains("held back at offset 15 by transaction 'slow'"), "{first}");
    orders.commit(open);
    let second = stderr(&cluster.cli(&["backup", "create", path]));
    assert!(
        second.contains("1 new record; in total 5 records") && !second.contains("held back"),
        "{second}"
    );
    cluster.run_ok(&["backup", "verify", path]);

    cluster.run_ok(&["backup", "restore", path, "--run", "1", "--as", "first"]);
    assert_eq!(orders.consume("first", &["--uncommitted"]), "3a 4b 6c 10d ");
    assert_eq!(orders.consume("first", &["-o", "-2"]), "6c 10d ");
    for (group, offset, lag) in [("behind", 4, 3), ("done", 11, 0), ("uncommitted", 15, 0)] {
        let restored = orders.group_partition(group, "first");
        assert_eq!(
            (&restored["committed_offset"], &restored["lag"]),
            (&offset.into(), &lag.into())
        );
    }
    cluster.run_ok(&["backup", "restore", path, "--as", "second"]);
    assert_eq!(orders.consume("second", &[]), orders.consume("orders", &[]));

    // A resumed restore compares these, although only the original is transactional.
    let admin = orders.client.admin();
    let first_batch = |topic| {
        let fetched = cluster.runtime.block_on(admin.fetch_batches(topic, 0, 3, 1));
        fetched.expect("batches").batches.remove(0)
    };
    assert!(first_batch("orders").has_same_records(&first_batch("second")));
}
