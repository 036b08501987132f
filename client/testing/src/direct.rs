//! The in-process brokers of this project's own tests. Clients reach them directly, and they may
//! advertise any address; a [`Cluster`](crate::Cluster) always advertises its proxies.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use highwater_broker::config::Config;
use highwater_broker::{Broker, BrokerOptions, StartError};
use highwater_client::{Client, NewTopic};
use highwater_storage::StorageError;
use tempfile::TempDir;

use crate::{free_address, soon};

/// The partitions of each internal topic: one for each node of a cluster. More take long to create.
const INTERNAL_PARTITIONS: u32 = 3;
const START_INTERVAL: Duration = Duration::from_millis(20);

/// Returns a configuration with small internal topics.
pub fn config(data_dir: &Path) -> Config {
    // The tests share one process, so its limit on open files must suffice for many brokers.
    highwater_broker::open_files::raise_limit();
    let mut config = Config::in_process(data_dir);
    config.groups.offsets_partitions = INTERNAL_PARTITIONS;
    config.transactions.partitions = INTERNAL_PARTITIONS;
    config.schedules.partitions = INTERNAL_PARTITIONS;
    config
}

/// The nodes of one cluster, which restart on the same directories. The node at index `n` has the ID
/// `n + 1`. Dropping them kills them, and deletes their data.
pub struct Nodes(Vec<Node>);

type OptionsChange = Box<dyn Fn(&mut BrokerOptions) + Send + Sync>;

struct Node {
    broker: Option<Broker>,
    config: Config,
    changes: Vec<OptionsChange>,
    dir: TempDir,
}

fn temporary_dir() -> TempDir {
    tempfile::tempdir().expect("cannot create a temporary directory")
}

impl Nodes {
    /// Configures `count` nodes without starting them. `change` receives each one's index.
    pub fn prepare(count: usize, mut change: impl FnMut(usize, &mut Config)) -> Self {
        let seeds: Vec<String> = (0..count).map(|_| free_address()).collect();
        let node = |(index, seed): (usize, &String)| {
            let dir = temporary_dir();
            let mut config = config(dir.path());
            config.node.seeds.clone_from(&seeds);
            config.listen.internal.clone_from(seed);
            change(index, &mut config);
            Node { broker: None, config, changes: Vec::new(), dir }
        };
        Self(seeds.iter().enumerate().map(node).collect())
    }

    /// Like [`Self::prepare`], and waits until the nodes are ready.
    pub async fn start(count: usize, change: impl FnMut(usize, &mut Config)) -> Self {
        let mut nodes = Self::prepare(count, change);
        nodes.run_all().await;
        nodes
    }

    /// Configures an empty node that is not a seed, so that it joins when started. Returns its index.
    pub fn add(&mut self) -> usize {
        let (dir, mut config) = (temporary_dir(), self.0[0].config.clone());
        dir.path().clone_into(&mut config.node.data_dir);
        (config.listen.internal, config.listen.client) = (free_address(), free_address());
        self.0.push(Node { broker: None, config, changes: Vec::new(), dir });
        self.0.len() - 1
    }

    /// Starts the stopped nodes and waits until all are ready.
    pub async fn run_all(&mut self) {
        for index in 0..self.0.len() {
            if self.0[index].broker.is_none() {
                self.run(index).await;
            }
        }
        self.all_ready().await;
    }

    /// Waits until the running nodes are ready.
    pub async fn all_ready(&self) {
        soon("readiness", join_all(self.running().map(Broker::wait_ready))).await;
    }

    /// Starts a node without waiting for it to be ready.
    pub async fn run(&mut self, index: usize) {
        // A child of another test holds this process's old sockets until it executes its program.
        let is_in_use = |error: &StartError| match error {
            StartError::Config { key, .. } => key.contains("listen"),
            error => {
                matches!(error, StartError::Storage { source: StorageError::Locked { .. }, .. })
            }
        };
        let start = async {
            loop {
                match self.try_run(index).await {
                    Err(error) if is_in_use(&error) => tokio::time::sleep(START_INTERVAL).await,
                    started => return started.expect("cannot start a broker"),
                }
            }
        };
        soon("the node's start", start).await;
    }

    /// Like [`Self::run`], for a start that may fail.
    pub async fn try_run(&mut self, index: usize) -> Result<(), StartError> {
        let node = &mut self.0[index];
        assert!(node.broker.is_none(), "the node is already running");
        let mut options = BrokerOptions::default();
        node.changes.iter().for_each(|change| change(&mut options));
        node.broker = Some(Broker::start_with(node.config.clone(), options).await?);
        Ok(())
    }

    /// Stops a node and keeps its data directory.
    pub async fn stop(&mut self, index: usize) {
        let broker = self.0[index].broker.take().expect("the node is running");
        soon("stopping", broker.stop()).await;
    }

    /// Stops all running nodes concurrently.
    pub async fn stop_all(&mut self) {
        let running = Vec::from_iter(self.0.iter_mut().filter_map(|node| node.broker.take()));
        soon("stopping", join_all(running.iter().map(Broker::stop))).await;
    }

    /// Gives a stopped node an empty data directory.
    pub fn wipe(&mut self, index: usize) {
        let node = &mut self.0[index];
        assert!(node.broker.is_none(), "the node must be stopped");
        node.dir = temporary_dir();
        node.dir.path().clone_into(&mut node.config.node.data_dir);
    }

    /// Returns the configuration of a node's next start.
    pub fn config(&mut self, index: usize) -> &mut Config {
        &mut self.0[index].config
    }

    /// Returns a node's data directory.
    pub fn data_dir(&self, index: usize) -> &Path {
        &self.0[index].config.node.data_dir
    }

    /// Returns the seed list.
    pub fn seeds(&self) -> Vec<String> {
        self.0[0].config.node.seeds.clone()
    }

    /// Changes the options of a node's later starts.
    pub fn change_options(
        &mut self,
        index: usize,
        change: impl Fn(&mut BrokerOptions) + Send + Sync + 'static,
    ) {
        self.0[index].changes.push(Box::new(change));
    }

    /// Returns a running node.
    pub fn broker(&self, index: usize) -> &Broker {
        self.0[index].broker.as_ref().expect("the node is running")
    }

    /// Returns the indexes of the running nodes.
    pub fn running_indexes(&self) -> impl Iterator<Item = usize> + Clone {
        (0..self.0.len()).filter(|index| self.0[*index].broker.is_some())
    }

    /// Returns the running nodes.
    pub fn running(&self) -> impl Iterator<Item = &Broker> + Clone {
        self.0.iter().filter_map(|node| node.broker.as_ref())
    }

    /// Returns the addresses at which the brokers listen for clients.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.running().map(Broker::client_addr).collect()
    }

    /// Connects to the first node's admin socket.
    pub async fn local(&self) -> Client {
        let socket = self.data_dir(0).join("admin.sock");
        Client::connect(&format!("unix:{}", socket.display())).await.expect("cannot connect")
    }

    /// Creates a topic with one partition on each node, so that no leader can move. Placement is
    /// that even only before there are internal topics. Returns each node's partition, by index.
    pub async fn create_topic(&self, name: &str) -> Vec<u32> {
        let admin = self.local().await.admin();
        let topic = NewTopic::new(name).partitions(3).replication_factor(1);
        admin.create_topic(topic).await.expect("cannot create the topic");
        let partitions = admin.get_topic(name).await.expect("cannot describe the topic").partitions;
        let partition_of = |broker: &Broker| {
            let own = partitions.iter().find(|it| it.replicas == [broker.node().id()]);
            own.expect("each node has a partition").partition
        };
        self.running().map(partition_of).collect()
    }
}

impl Drop for Nodes {
    /// Stops the nodes' threads before their directories are deleted. A graceful stop would take much
    /// longer: the last node waits in vain for a follower to take over its leaderships.
    fn drop(&mut self) {
        // After a failure, a stuck thread must not hide the panic.
        if !std::thread::panicking() {
            self.running().for_each(Broker::abandon);
        }
    }
}

/// Publishes one event to each of the three partitions of `topic`.
pub async fn publish_to_each_partition(client: &Client, topic: &str) {
    let producer = client.producer(topic).topic_wait(Duration::from_secs(60)).build();
    for partition in 0..3 {
        let sent = async { producer.send_to_partition(partition, "hello").await?.await };
        sent.await.expect("cannot publish");
    }
}
