//! Brokers that may advertise any address, for this project's tests of routing. A
//! [`Cluster`](crate::Cluster) always advertises its proxies.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use highwater_broker::Broker;
use highwater_broker::config::Config;
use highwater_client::{Client, NewTopic};
use tempfile::TempDir;

use crate::{free_address, soon};

/// Running brokers. Dropping them kills them, and deletes their data.
#[derive(Debug)]
pub struct Nodes {
    /// In the order of their node IDs, which start at 1.
    pub brokers: Vec<Broker>,
    /// The parent of their data directories.
    pub dir: TempDir,
}

impl Nodes {
    /// Starts `count` nodes, and waits until they are ready. `change` receives each one's index.
    pub async fn start(count: usize, mut change: impl FnMut(usize, &mut Config)) -> Self {
        highwater_broker::open_files::raise_limit();
        let dir = tempfile::tempdir().expect("cannot create a temporary directory");
        let seeds: Vec<String> = (0..count).map(|_| free_address()).collect();
        let mut brokers = Vec::new();
        for (index, seed) in seeds.iter().enumerate() {
            let mut config = Config::in_process(dir.path().join(index.to_string()));
            config.node.seeds.clone_from(&seeds);
            config.listen.internal.clone_from(seed);
            config.groups.offsets_partitions = 3;
            config.transactions.partitions = 3;
            config.schedules.partitions = 3;
            change(index, &mut config);
            brokers.push(Broker::start(config).await.expect("cannot start a broker"));
        }
        soon("readiness", join_all(brokers.iter().map(Broker::wait_ready))).await;
        Self { brokers, dir }
    }

    /// Returns the addresses at which the brokers listen for clients.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.brokers.iter().map(Broker::client_addr).collect()
    }

    /// Connects to the first node's admin socket.
    pub async fn local(&self) -> Client {
        let socket = self.dir.path().join("0/admin.sock");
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
        self.brokers.iter().map(partition_of).collect()
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.brokers.iter().for_each(Broker::abandon);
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
