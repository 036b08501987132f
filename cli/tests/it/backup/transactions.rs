//! Backups while transactions are open, and while they commit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use highwater_client::{Client, Record, Transaction, TransactionError};
use highwater_testing::until;

use super::{admin, assert_exit, backup_path, publish};
use crate::cluster::Cluster;
use crate::{cli, stderr, stdout};

/// Opens a transaction, and writes each value to its topic with the same key.
pub(crate) fn begin(cluster: &Cluster, name: &str, events: &[(&str, &'static str)]) -> Transaction {
    cluster.runtime.block_on(async {
        let socket = format!("unix:{}/data/admin.sock", cluster.dir.path().display());
        let client = Client::connect(&socket).await.expect("a client");
        let builder = client.transaction(name).timeout(Duration::from_secs(3_600));
        let transaction = builder.begin().await.expect("a transaction");
        for (topic, value) in events {
            let record = Record { key: Some("key".into()), ..Record::from(*value) };
            transaction.send(topic, record).await.expect("room").await.expect("an ack");
        }
        transaction
    })
}

pub(crate) fn commit(cluster: &Cluster, transaction: Transaction) {
    cluster.runtime.block_on(transaction.commit()).expect("a commit");
}

#[test]
fn records_after_an_open_transaction_are_saved_and_the_next_run_adds_it() {
    let cluster = Cluster::start();
    let path = &backup_path(&cluster);
    cluster.run_ok(&["topic", "create", "bills"]);
    publish(&cluster, "bills", "before\n");
    let slow = begin(&cluster, "slow", &[("bills", "slow")]);
    let aborted = begin(&cluster, "fast", &[("bills", "aborted")]);
    cluster.runtime.block_on(aborted.abort()).unwrap();
    commit(&cluster, begin(&cluster, "fast", &[("bills", "committed")]));
    let open = begin(&cluster, "fast", &[("bills", "open")]);
    publish(&cluster, "bills", "plain\n");
    let restored = |name| {
        cluster.run_ok(&["backup", "create", path, "--topics", "bills"]);
        cluster.run_ok(&["backup", "restore", path, "--as", name]);
        cluster.run_ok(&["consume", name, "-f", "%v "])
    };
    assert_eq!(restored("first"), "before committed plain ");
    commit(&cluster, slow);
    assert_eq!(restored("second"), "before slow committed plain ");
    commit(&cluster, open);
    assert_eq!(restored("third"), "before slow committed open plain ");
    cluster.run_ok(&["backup", "verify", path]);
}

#[test]
fn user_who_cannot_pause_commits_gets_no_run_until_the_transaction_ends() {
    let cluster = Cluster::start();
    let (path, dir) = (&backup_path(&cluster), cluster.dir.path());
    let (socket, key) = (format!("unix:{}/data/admin.sock", dir.display()), format!("{path}.key"));
    let as_admin = |arguments: &[&str]| {
        let output = cli(dir, &[&["--server", &socket], arguments].concat());
        assert_exit(&output, 0, "");
        stdout(&output)
    };
    as_admin(&["topic", "create", "bills"]);
    for (user, permission) in [("ada", "admin cluster"), ("reader", "consume topic *")] {
        as_admin(&["user", "add", user, "--may", permission]);
        std::fs::write(&key, as_admin(&["user", "key", "add", user])).unwrap();
    }
    as_admin(&["auth", "on"]);
    let slow = begin(&cluster, "slow", &[("bills", "slow")]);
    commit(&cluster, begin(&cluster, "fast", &[("bills", "fast")]));

    let options = ["--transaction-wait=1ms", "--require-full=false"];
    let create = [&["--api-key-file", &key, "backup", "create", path][..], &options].concat();
    assert_exit(&cluster.cli(&create), 5, "held back");
    commit(&cluster, slow);
    assert_exit(&cluster.cli(&create), 0, "cannot pause commits");
    as_admin(&["backup", "restore", path, "--as", "copy"]);
    assert_eq!(as_admin(&["consume", "copy"]), "slow\nfast\n");
}

/// Writes `GROUP OFFSET` to two topics for each order, and a new order so that the work never ends.
async fn copy_orders(client: Client, group: &'static str, commits: Arc<AtomicUsize>) {
    let (producer, feed) = (client.transaction(group).build(), client.producer("orders").build());
    let consumer = client.consumer("orders").group(group);
    let mut orders = consumer.subscribe_transactional().await.expect("a member");
    for round in (1..=5).cycle() {
        feed.send("order").await.expect("room").await.expect("an ack");
        let events = orders.next_batch(2).await.expect("a stream").expect("orders");
        let outcome: Result<(), TransactionError> = async {
            let transaction = producer.begin().await?;
            for (event, topic) in events.iter().flat_map(|it| [(it, "bills"), (it, "ledger")]) {
                drop(transaction.send(topic, format!("{group} {}", event.offset)).await?.await);
            }
            transaction.send_offsets(&events);
            if round == 5 { transaction.abort().await } else { transaction.commit().await }
        }
        .await;
        commits.fetch_add(usize::from(outcome.is_ok()), SeqCst);
    }
}

#[test]
fn runs_under_load_hold_exactly_the_outputs_of_the_consumed_inputs() {
    const GROUPS: [&str; 3] = ["a", "b", "c"];
    const RUNS: usize = 3;
    let target = Cluster::start();
    let (path, runtime) = (&backup_path(&target), &target.runtime);
    let source = highwater_testing::Cluster::builder().nodes(3).configure(|config| {
        (config.transactions.partitions, config.groups.offsets_partitions) = (3, 3);
    });
    let source = runtime.block_on(source.start());
    for (topic, partitions) in [("orders", 1), ("bills", 3), ("ledger", 1)] {
        runtime.block_on(source.create_topic(topic, partitions));
    }
    let workers = GROUPS.map(|group| {
        let (client, commits) = (runtime.block_on(source.client()), Arc::<AtomicUsize>::default());
        (runtime.spawn(copy_orders(client, group, Arc::clone(&commits))), commits)
    });
    let create = |_: &usize| {
        for (_, commits) in &workers {
            let before = commits.load(SeqCst);
            runtime.block_on(until("more commits", || async { commits.load(SeqCst) > before + 1 }));
        }
        let create = ["--server", &source.servers(), "--timeout", "1m", "backup", "create", path];
        let created = cli(target.dir.path(), &create);
        assert_exit(&created, 0, "");
        // On a stalled machine, the pauses can expire.
        !stderr(&created).contains("may hold parts")
    };
    let runs: Vec<usize> = (1..=4 * RUNS).filter(create).take(RUNS).collect();
    assert_eq!(runs.len(), RUNS);
    workers.iter().for_each(|(worker, _)| worker.abort());
    drop(source);

    for run in runs.iter().map(usize::to_string) {
        target.run_ok(&[
            "backup",
            "restore",
            path,
            "--run",
            &run,
            "--as",
            &format!("{{topic}}{run}"),
        ]);
        let mut expected = Vec::new();
        for group in GROUPS {
            let offsets = runtime.block_on(admin(&target).committed_offsets(group)).unwrap();
            let next = offsets.iter().find(|it| it.topic == format!("orders{run}")).unwrap().offset;
            expected.extend((0..next).map(|offset| format!("{group} {offset}")));
        }
        expected.sort();
        for topic in ["bills", "ledger"] {
            let outputs = target.run_ok(&["consume", &format!("{topic}{run}")]);
            let mut outputs: Vec<&str> = outputs.lines().collect();
            outputs.sort_unstable();
            assert_eq!(outputs, expected, "{topic} of run {run}");
        }
    }
}

#[test]
fn pause_that_has_expired_is_detected() {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let cluster = highwater_testing::Cluster::start(1).await;
        cluster.create_topic("bills", 1).await;
        let client = cluster.client().await;
        let transaction = client.transaction("billing").begin().await.unwrap();
        transaction.send("bills", "one").await.unwrap().await.unwrap();
        let admin = client.admin();
        assert_eq!(admin.with_commits_paused(async { 7 }).await.unwrap(), Some(7));
        let outlast = async {
            cluster.advance(Duration::from_secs(6));
            transaction.commit().await.unwrap();
        };
        assert_eq!(admin.with_commits_paused(outlast).await.unwrap(), None);
        cluster.stop().await;
    });
}
