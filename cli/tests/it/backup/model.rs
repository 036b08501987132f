//! A seeded model test: random changes, faults and backup runs on three nodes, after which every
//! completed run must restore the state that the model had when the run began.
//!
//! `HIGHWATER_BACKUP_SEEDS=100..200` chooses the seeds. A seed fixes the sequence of operations,
//! but not the moment at which a kill lands.

use std::collections::BTreeMap;
use std::process::{Child, Output};
use std::time::Duration;

use bytes::Bytes;
use highwater_client::recovery::{Lost, UploadsChoice};
use highwater_client::{Admin, Client, CommittedOffset, FetchOptions, NewTopic, Record, Start};
use highwater_testing::{Cluster, until};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::{assert_exit, spawn};

const TOPICS: [&str; 3] = ["log-a", "log-b", "table"];
const COMPACTED: &str = "table";
const GROUP: &str = "readers";
const PARTITIONS: u32 = 2;

type Records = BTreeMap<i64, (Option<Bytes>, Option<Bytes>)>;
type Model = BTreeMap<String, Vec<Partition>>;

#[derive(Clone, Debug, Default, PartialEq)]
struct Partition {
    start: i64,
    end: i64,
    /// Key and value by offset. The model never compacts.
    records: Records,
    committed: Option<(i64, String)>,
}

impl Partition {
    /// Returns the last value of each key that is not deleted.
    fn table(&self) -> BTreeMap<Option<Bytes>, Option<Bytes>> {
        let mut table: BTreeMap<_, _> = self.records.values().cloned().collect();
        table.retain(|_, value| value.is_some());
        table
    }
}

struct Harness {
    random: SmallRng,
    cluster: Cluster,
    client: Client,
    directory: tempfile::TempDir,
    model: Model,
    /// The expected contents of each completed run, by run number.
    runs: BTreeMap<u64, Model>,
    /// Set once two nodes are permanently lost.
    is_recovered: bool,
}

#[test]
fn every_completed_run_restores_the_model() {
    let seeds = std::env::var("HIGHWATER_BACKUP_SEEDS").unwrap_or_else(|_| "0..1".to_owned());
    let (first, end) = seeds.split_once("..").expect("a range such as 100..200");
    let seeds = first.parse::<u64>().unwrap()..end.parse().unwrap();
    assert!(!seeds.is_empty());
    for seed in seeds {
        println!("HIGHWATER_BACKUP_SEEDS={seed}..{}", seed + 1);
        tokio::runtime::Runtime::new().unwrap().block_on(run_seed(seed));
    }
}

async fn run_seed(seed: u64) {
    let builder = Cluster::builder().configure(|config| config.topics.retention_check_ms = 20);
    let cluster = builder.start().await;
    let mut harness = Harness {
        random: SmallRng::seed_from_u64(seed),
        client: cluster.client().await,
        cluster,
        directory: tempfile::tempdir().expect("a directory"),
        model: Model::new(),
        runs: BTreeMap::new(),
        is_recovered: false,
    };
    for topic in TOPICS {
        harness.create(topic).await;
    }
    harness.commit(TOPICS[0]).await;
    for _ in 0..25 {
        harness.step().await;
    }
    harness.lose_majority().await;
    for _ in 0..10 {
        harness.step().await;
    }
    harness.backup(&[]).await;
    harness.check_runs().await;
}

impl Harness {
    fn admin(&self) -> Admin {
        self.client.admin()
    }

    async fn step(&mut self) {
        let topic = TOPICS[self.random.random_range(0..TOPICS.len())];
        let operation = self.random.random_range(0..20);
        println!("operation {operation} on {topic}");
        match operation {
            0..=1 => self.compact().await,
            2..=3 if topic != COMPACTED => self.trim(topic).await,
            4..=5 => self.commit(topic).await,
            6 if !self.is_recovered => {
                self.admin().delete_topic(topic).await.expect("a deletion");
                self.create(topic).await;
            }
            7 if !self.is_recovered => self.backup_while_a_node_dies().await,
            8 => self.killed_backup().await,
            9..=11 => self.backup(&[]).await,
            12 => self.backup(&[topic]).await,
            13 if self.runs.len() > 1 => self.prune(),
            _ => self.publish(topic).await,
        }
    }

    async fn create(&mut self, topic: &str) {
        let mut new = NewTopic::new(topic).partitions(PARTITIONS).replication_factor(3);
        if topic == COMPACTED {
            new = new.config("cleanup.policy", "compact").config("segment.ms", "1000");
            new = new.config("delete.retention.ms", "0");
        }
        self.cluster.create(new).await;
        // Reconnect, because the old client may have cached the ID of a deleted topic.
        self.client = self.cluster.client().await;
        self.model.insert(topic.to_owned(), vec![Partition::default(); PARTITIONS as usize]);
        self.publish(topic).await;
    }

    fn partition(&mut self, topic: &str, partition: u32) -> &mut Partition {
        &mut self.model.get_mut(topic).expect("a topic")[partition as usize]
    }

    async fn publish(&mut self, topic: &str) {
        for partition in 0..PARTITIONS {
            let mut record = || {
                let key = format!("key-{}", self.random.random_range(0..6));
                let value = self.random.random::<u64>().to_string();
                (key, self.random.random_bool(0.75).then_some(value))
            };
            let records = [record(), record(), record(), record()];
            let count = self.random.random_range(1..=records.len());
            self.send(topic, partition, &records[..count]).await;
        }
    }

    async fn send(&mut self, topic: &str, partition: u32, records: &[(String, Option<String>)]) {
        let producer = self.client.producer(topic).partition(partition).build();
        let mut tickets = Vec::new();
        for (key, value) in records.iter().cloned() {
            let record = match value {
                Some(value) => Record::new(value).with_key(key),
                None => Record::tombstone(key),
            };
            tickets.push(producer.send(record).await.expect("a ticket"));
        }
        for (ticket, (key, value)) in tickets.into_iter().zip(records.iter().cloned()) {
            let offset = ticket.await.expect("an acknowledgement").offset;
            let model = self.partition(topic, partition);
            model.records.insert(offset, (Some(key.into()), value.map(Bytes::from)));
            model.end = offset + 1;
        }
    }

    /// Rolls segments until compaction has removed every tombstone.
    async fn compact(&mut self) {
        for partition in 0..PARTITIONS {
            highwater_testing::soon("compaction", async {
                loop {
                    let filler = ("filler".to_owned(), Some("x".repeat(500)));
                    self.send(COMPACTED, partition, &[filler]).await;
                    self.cluster.advance(Duration::from_millis(1_100));
                    tokio::time::sleep(Duration::from_millis(40)).await;
                    let actual = read(&self.admin(), COMPACTED, partition).await;
                    if actual.records.values().all(|(_, value)| value.is_some()) {
                        break;
                    }
                }
            })
            .await;
        }
    }

    async fn trim(&mut self, topic: &str) {
        let partition = self.random.random_range(0..PARTITIONS);
        let Partition { start, end, .. } = *self.partition(topic, partition);
        let to = self.random.random_range(start..=end);
        self.admin().trim(topic, partition, Start::Offset(to)).await.expect("a trim");
        let model = self.partition(topic, partition);
        (model.start, model.records) = (to, model.records.split_off(&to));
    }

    async fn commit(&mut self, topic: &str) {
        let mut offset = CommittedOffset::default();
        offset.topic = topic.to_owned();
        offset.partition = self.random.random_range(0..PARTITIONS);
        offset.metadata = self.random.random::<u32>().to_string();
        let model = self.partition(topic, offset.partition);
        offset.offset = model.end.max(model.committed.as_ref().map_or(0, |committed| committed.0));
        model.committed = Some((offset.offset, offset.metadata.clone()));
        self.admin().restore_committed_offsets(GROUP, &[offset]).await.expect("a commit");
    }

    fn start(&self, servers: &str, subcommand: &str, more: &[&str]) -> Child {
        let dir = self.directory.path().join("backup");
        let dir = dir.to_str().expect("a UTF-8 path");
        let arguments = ["--server", servers, "--timeout", "30s", "-y", "backup", subcommand, dir];
        spawn(self.directory.path(), &[&arguments, more].concat())
    }

    fn run(&self, subcommand: &str, more: &[&str]) -> Output {
        finish(self.start(&self.cluster.servers(), subcommand, more))
    }

    /// If a new run has completed, records the model for it and returns true.
    fn record_new_run(&mut self, topics: &[&str]) -> bool {
        let listed = self.run("list", &["-o", "json"]);
        if self.runs.is_empty() && listed.status.code() == Some(3) {
            return false;
        }
        assert_exit(&listed, 0, "");
        let listed: serde_json::Value = serde_json::from_slice(&listed.stdout).expect("JSON");
        let listed = listed["runs"].as_array().expect("runs");
        let number = listed.last().and_then(|run| run["run"].as_u64()).expect("a run");
        let is_new = !self.runs.contains_key(&number);
        if is_new {
            let mut model = self.model.clone();
            model.retain(|name, _| topics.is_empty() || topics.contains(&name.as_str()));
            self.runs.insert(number, model);
        }
        assert_eq!(listed.len(), self.runs.len());
        is_new
    }

    async fn backup(&mut self, topics: &[&str]) {
        let arguments: Vec<&str> = topics.iter().flat_map(|topic| ["--topics", topic]).collect();
        assert_exit(&self.run("create", &arguments), 0, "");
        assert!(self.record_new_run(topics));
    }

    async fn random_delay(&mut self) {
        tokio::time::sleep(Duration::from_millis(self.random.random_range(0..150))).await;
    }

    async fn killed_backup(&mut self) {
        let mut backup = self.start(&self.cluster.servers(), "create", &[]);
        self.random_delay().await;
        backup.kill().expect("a kill");
        finish(backup);
        self.record_new_run(&[]);
    }

    async fn backup_while_a_node_dies(&mut self) {
        let backup = self.start(&self.cluster.servers(), "create", &[]);
        let node = self.random.random_range(0..3);
        self.random_delay().await;
        self.cluster.kill(node).await;
        let succeeded = finish(backup).status.success();
        assert_eq!(self.record_new_run(&[]), succeeded);
        self.cluster.start_node(node).await;
        self.wait_healthy().await;
    }

    async fn wait_healthy(&self) {
        until("health", || async {
            self.admin().health().await.is_ok_and(|health| health.healthy)
        })
        .await;
    }

    fn prune(&mut self) {
        let index = self.random.random_range(0..self.runs.len());
        let number = *self.runs.keys().nth(index).expect("a run");
        assert_exit(&self.run("prune", &["--run", &number.to_string()]), 0, "");
        self.runs.remove(&number);
    }

    /// Loses two nodes permanently, and recovers from the third, which lacks records that a backup
    /// has saved.
    async fn lose_majority(&mut self) {
        self.wait_healthy().await;
        self.cluster.kill(2).await;
        for topic in TOPICS {
            self.publish(topic).await;
        }
        self.backup(&[]).await;
        self.cluster.kill(0).await;
        self.cluster.kill(1).await;
        let admin = self.admin();
        let recover = async |lost| {
            let attempt = || admin.recover(lost, 3, UploadsChoice::Unspecified);
            until("recovery", || async { attempt().await.is_ok() }).await;
        };
        // The node cannot become ready before its metadata is recovered.
        tokio::join!(self.cluster.start_node(2), async {
            recover(Lost::Metadata).await;
            recover(Lost::Partition("__consumer_offsets", 0)).await;
            for topic in TOPICS {
                for partition in 0..PARTITIONS {
                    recover(Lost::Partition(topic, partition)).await;
                }
            }
        });
        self.is_recovered = true;
        let (set, unset) = (BTreeMap::<String, String>::new(), ["cleanup.paused".to_owned()]);
        admin.update_topic(COMPACTED, set, unset).await.expect("compaction resumes");
        // The number of surviving records is unpredictable, so the model adopts the actual bounds.
        for topic in TOPICS {
            for partition in 0..PARTITIONS {
                let actual = read(&admin, topic, partition).await;
                let model = self.partition(topic, partition);
                assert!(actual.end < model.end, "recovery has truncated {topic}");
                model.records.split_off(&actual.end);
                model.records.extend(actual.records);
                *model = Partition { records: std::mem::take(&mut model.records), ..actual };
            }
            // Write to the lost offsets again, so that the end offset alone does not reveal the
            // truncation.
            for _ in 0..self.random.random_range(0..4) {
                self.publish(topic).await;
            }
        }
    }

    async fn check_runs(&mut self) {
        assert_exit(&self.run("verify", &[]), 0, "");
        let target = Cluster::start(1).await;
        let admin = target.client().await.admin();
        for (number, model) in self.runs.clone() {
            let (run, template) = (number.to_string(), format!("{number}-{{topic}}"));
            let arguments = ["--run", &run, "--as", &template];
            let mut killed = self.start(&target.servers(), "restore", &arguments);
            self.random_delay().await;
            killed.kill().expect("a kill");
            finish(killed);
            // A request of the killed command may still arrive, and make the next one fail.
            let mut output = finish(self.start(&target.servers(), "restore", &arguments));
            if !output.status.success() {
                output = finish(self.start(&target.servers(), "restore", &arguments));
            }
            if !output.status.success() {
                // The killed command had finished, which the comparison below confirms.
                assert_exit(&output, 1, "already exists");
            }
            for (topic, partitions) in model {
                let name = format!("{number}-{topic}");
                let config = admin.get_topic(&name).await.expect("a restored topic").config;
                assert_eq!(config["min.compaction.lag.ms"], "0", "{name}");
                for (partition, mut expected) in (0..).zip(partitions) {
                    let actual = read(&admin, &name, partition).await;
                    if topic == COMPACTED {
                        assert_eq!(actual.table(), expected.table(), "{name} {partition}");
                        expected.records.retain(|offset, _| actual.records.contains_key(offset));
                    }
                    assert_eq!(actual, expected, "{name} {partition}");
                }
            }
        }
    }
}

fn finish(child: Child) -> Output {
    child.wait_with_output().expect("the command exits")
}

async fn read(admin: &Admin, topic: &str, partition: u32) -> Partition {
    let mut actual = Partition::default();
    let mut options = FetchOptions::default();
    loop {
        let fetched = admin.fetch(topic, partition, options).await.expect("a fetch");
        actual.records.extend(
            fetched.events.into_iter().map(|event| (event.offset, (event.key, event.value))),
        );
        (actual.start, actual.end) = (fetched.log_start_offset, fetched.high_watermark);
        if fetched.next_offset >= actual.end {
            break;
        }
        options.start = Start::Offset(fetched.next_offset);
    }
    let offsets = admin.committed_offsets(GROUP).await.expect("committed offsets");
    let offset =
        offsets.into_iter().find(|offset| offset.topic == topic && offset.partition == partition);
    // The coordinator itself adds offset 0, without metadata, for partitions newer than the group.
    let offset = offset.filter(|offset| offset.offset > 0 || !offset.metadata.is_empty());
    actual.committed = offset.map(|offset| (offset.offset, offset.metadata));
    actual
}
