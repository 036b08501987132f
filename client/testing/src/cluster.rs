//! The test API: a single [`Broker`] or a [`Cluster`] of them. `node` manages each broker's
//! lifecycle.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use highwater_broker::FaultPoint;
use highwater_broker::config::Config;
use highwater_client::{Client, Event, FetchOptions, NewTopic, Record, Start, event};
use parking_lot::Mutex;
use tokio::runtime::Runtime;

use crate::env::{TestClock, soon, until};
use crate::faults::Faults;
use crate::injected_errors::{InjectedErrors, Injection, Refusal};
use crate::node::Node;
use crate::ports::free_address;

/// Raft tick intervals: short for fast elections, but longer in a cluster so that heartbeats arrive
/// in time on a busy machine.
const TICK_SINGLE_NODE_MS: u64 = 10;
const TICK_CLUSTER_MS: u64 = 30;

/// A test's change to the broker configuration.
type Change = Box<dyn Fn(&mut Config) + Send>;

/// Configures a test cluster. Created by [`Cluster::builder`].
pub struct ClusterBuilder {
    nodes: usize,
    changes: Vec<Change>,
}

impl std::fmt::Debug for ClusterBuilder {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ClusterBuilder").field("nodes", &self.nodes).finish_non_exhaustive()
    }
}

impl ClusterBuilder {
    /// Sets the number of brokers. Default: 3.
    pub fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Changes the configuration of every broker before it starts.
    pub fn configure(mut self, change: impl Fn(&mut Config) + Send + 'static) -> Self {
        self.changes.push(Box::new(change));
        self
    }

    /// Starts the brokers and waits until all are ready.
    ///
    /// # Panics
    ///
    /// If the number of brokers is 0, or a broker fails to start.
    pub async fn start(self) -> Cluster {
        assert!(self.nodes > 0, "a cluster has at least one node");
        // Parallel tests would exceed the default limit of macOS, which is 256.
        highwater_broker::open_files::raise_limit();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("test-network")
            .enable_all()
            .build()
            .expect("cannot create a runtime");
        let clock = Arc::new(TestClock::default());
        let injected_errors = Arc::new(InjectedErrors::default());
        // Seed addresses must be chosen before any broker starts. A single broker needs none.
        let seeds: Vec<String> = match self.nodes {
            1 => Vec::new(),
            nodes => (0..nodes).map(|_| free_address()).collect(),
        };
        let mut nodes = Vec::new();
        for index in 0..self.nodes {
            let dir = tempfile::tempdir().expect("cannot create a temporary directory");
            let mut config = Config::in_process(dir.path());
            config.node.shutdown_ms_max = 2_000;
            config.raft.tick_ms = TICK_SINGLE_NODE_MS;
            // One coordinator is enough for a test, and is quick to find.
            config.groups.offsets_partitions = 1;
            config.transactions.partitions = 1;
            config.schedules.partitions = 1;
            config.schemas.listen = Some("127.0.0.1:0".to_owned());
            if let Some(seed) = seeds.get(index) {
                config.raft.tick_ms = TICK_CLUSTER_MS;
                config.listen.internal = seed.clone();
                config.node.seeds = seeds.clone();
            }
            self.changes.iter().for_each(|change| change(&mut config));
            let (clock, injected_errors) = (Arc::clone(&clock), Arc::clone(&injected_errors));
            nodes.push(Node::new(config, dir, clock, injected_errors, runtime.handle()).await);
        }
        join_all(nodes.iter().map(Node::start)).await;
        join_all(nodes.iter().map(Node::wait_ready)).await;
        Cluster {
            nodes,
            clock,
            injected_errors,
            returned_counts: Mutex::default(),
            runtime: Some(runtime),
        }
    }
}

/// A cluster of in-process brokers, addressed by index.
///
/// A broker keeps its address and data directory across restarts. Dropping the cluster kills the
/// brokers and deletes their data.
///
/// ```
/// # #[tokio::main]
/// # async fn main() {
/// use highwater_testing::Cluster;
///
/// let cluster = Cluster::start(3).await;
/// cluster.create_topic("orders", 1).await;
/// let leader = cluster.leader_of("orders", 0).await;
/// cluster.kill(leader).await;
/// // Another broker takes over as leader.
/// assert_ne!(cluster.leader_of("orders", 0).await, leader);
/// # }
/// ```
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    pub(crate) clock: Arc<TestClock>,
    pub(crate) injected_errors: Arc<InjectedErrors>,
    /// Number of events that `expect_published` has returned, by event type.
    returned_counts: Mutex<BTreeMap<String, usize>>,
    /// Runs the proxies between clients and brokers.
    runtime: Option<Runtime>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Cluster {
    /// Returns a builder for a cluster with a custom configuration.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder { nodes: 3, changes: Vec::new() }
    }

    /// Starts `nodes` brokers and waits until all are ready.
    pub async fn start(nodes: usize) -> Self {
        Self::builder().nodes(nodes).start().await
    }

    /// Returns the brokers' addresses in the format of
    /// [`highwater_client::ClientBuilder::servers`].
    pub fn servers(&self) -> String {
        let addresses: Vec<String> =
            self.nodes.iter().map(|node| node.address.to_string()).collect();
        addresses.join(",")
    }

    /// Returns the URL of the first broker's schema registry, for Confluent-compatible clients.
    /// Registering a schema requires this crate's `schemas` feature.
    pub fn schema_registry_url(&self) -> String {
        self.schema_registry_url_of(0)
    }

    /// Returns the URL of the schema registry on one broker. [`Faults`] do not affect it.
    ///
    /// # Panics
    ///
    /// If there is no broker with this index.
    pub fn schema_registry_url_of(&self, index: usize) -> String {
        self.node(index).registry_url.clone()
    }

    /// Connects a new client to the cluster.
    pub async fn client(&self) -> Client {
        let builder = Client::builder().servers(self.servers()).client_id("test");
        match soon("connecting", builder.connect()).await {
            Ok(client) => client,
            Err(error) => panic!("cannot connect: {error}"),
        }
    }

    /// Creates a topic and waits until all its partitions have leaders.
    pub async fn create_topic(&self, name: &str, partitions: u32) {
        self.create(NewTopic::new(name).partitions(partitions)).await;
    }

    /// Creates a topic with custom settings and waits until all its partitions have leaders.
    pub async fn create(&self, topic: NewTopic) {
        let client = self.client().await;
        match soon("creating a topic", client.admin().create_topic(topic)).await {
            Ok(topic) => {
                for partition in 0..topic.partitions.len() {
                    let partition =
                        u32::try_from(partition).expect("a partition number fits in u32");
                    self.leader_of(&topic.name, partition).await;
                }
            }
            Err(error) => panic!("cannot create the topic: {error}"),
        }
    }

    /// Returns all currently readable records of a topic, ordered by partition and then offset. In
    /// each partition, these are the committed records before the first open transaction.
    pub async fn records(&self, topic: &str) -> Vec<Event> {
        let admin = self.client().await.admin();
        let described = soon("describing the topic", admin.get_topic(topic)).await;
        let described = described.unwrap_or_else(|error| panic!("topic '{topic}': {error}"));
        let mut records = Vec::new();
        for partition in described.partitions {
            let mut from = Start::Earliest;
            loop {
                let options = FetchOptions { start: from, ..FetchOptions::default() };
                let fetching = admin.fetch(topic, partition.partition, options);
                let fetched = soon("fetching", fetching).await;
                let fetched = fetched.unwrap_or_else(|error| panic!("topic '{topic}': {error}"));
                records.extend(fetched.events);
                let next = Start::Offset(fetched.next_offset);
                // An open transaction stops the fetches before the high watermark.
                if fetched.next_offset >= fetched.high_watermark || next == from {
                    break;
                }
                from = next;
            }
        }
        records
    }

    /// Reads a topic from the start and returns the first matching record, waiting for one if
    /// necessary.
    ///
    /// # Panics
    ///
    /// If no record matches within a minute. The message lists the records that were read.
    pub async fn expect_record(&self, topic: &str, matches: impl Fn(&Event) -> bool) -> Event {
        let client = self.client().await;
        let mut events = match client.consumer(topic).subscribe().await {
            Ok(events) => events,
            Err(error) => panic!("cannot read '{topic}': {error}"),
        };
        let mut others = Vec::new();
        let search = async {
            loop {
                match events.next().await {
                    Some(Ok(event)) if matches(&event) => return event,
                    Some(Ok(event)) => others.push(event),
                    // The consumer retries automatically; the test may have killed a broker.
                    Some(Err(error)) if error.is_retriable() => {}
                    Some(Err(error)) => panic!("reading '{topic}': {error}"),
                    None => panic!("the subscription to '{topic}' ended unexpectedly"),
                }
            }
        };
        match tokio::time::timeout(crate::env::WAIT_TIMEOUT, search).await {
            Ok(event) => event,
            Err(_elapsed) => panic!("no matching record in '{topic}'; found {others:#?}"),
        }
    }

    /// Waits for the next event of type `E` in any topic and returns it.
    ///
    /// Events returned by earlier calls are skipped, so a test can assert a sequence of events.
    ///
    /// # Panics
    ///
    /// If no such event appears within a minute (the message lists the events found), or if it
    /// cannot be decoded.
    pub async fn expect_published<E: event::Event>(&self) -> E {
        let name = E::event_type();
        let seen = || self.returned_counts.lock().get(&name).copied().unwrap_or(0);
        let mut types = Vec::new();
        let search = async {
            loop {
                let mut found = Vec::new();
                types.clear();
                for event in self.all_records().await {
                    types.push(format!(
                        "{}: {}",
                        event.topic,
                        event.event_type().unwrap_or("no type")
                    ));
                    if event.is::<E>() {
                        found.push(event);
                    }
                }
                // Sort by time, because the events may span topics and partitions.
                found.sort_by_key(|event| event.timestamp_ms);
                if let Some(event) = found.into_iter().nth(seen()) {
                    return event;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let Ok(event) = tokio::time::timeout(crate::env::WAIT_TIMEOUT, search).await else {
            let count = seen();
            panic!("no {name} was published after the first {count}; found {types:#?}");
        };
        *self.returned_counts.lock().entry(name).or_default() += 1;
        match event.decode() {
            Ok(event) => event,
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns all currently readable events of type `E` from all topics, ordered by timestamp.
    ///
    /// # Panics
    ///
    /// If an event cannot be decoded.
    pub async fn published<E: event::Event>(&self) -> Vec<E> {
        let mut found = self.all_records().await;
        found.retain(Event::is::<E>);
        found.sort_by_key(|event| event.timestamp_ms);
        let decode = |event: &Event| event.decode().unwrap_or_else(|error| panic!("{error}"));
        found.iter().map(decode).collect()
    }

    async fn all_records(&self) -> Vec<Event> {
        let admin = self.client().await.admin();
        let topics = soon("listing the topics", admin.list_topics(false)).await;
        let mut records = Vec::new();
        for topic in topics.unwrap_or_else(|error| panic!("cannot list the topics: {error}")) {
            records.extend(self.records(&topic.name).await);
        }
        records
    }

    /// Republishes every record of a topic with the same key, value, headers and partition.
    ///
    /// Consumers see duplicates, as when a producer resends after losing its connection.
    pub async fn publish_again(&self, topic: &str) {
        let producer = self.client().await.producer(topic).build();
        for event in self.records(topic).await {
            let record = Record {
                key: event.key,
                value: event.value,
                headers: event.headers,
                timestamp_ms: Some(event.timestamp_ms),
                partition: Some(event.partition),
            };
            let sent = async { producer.send(record).await?.await };
            if let Err(error) = soon("republishing", sent).await {
                panic!("cannot republish the record: {error}");
            }
        }
    }

    /// Returns the fault controls for the network between clients and broker `index`.
    ///
    /// # Panics
    ///
    /// If there is no such broker. This applies to every method that takes an index.
    pub fn faults_of(&self, index: usize) -> &Faults {
        &self.node(index).faults
    }

    /// Returns the brokers' data directories, by index.
    #[doc(hidden)]
    pub fn data_dirs(&self) -> Vec<std::path::PathBuf> {
        self.nodes.iter().map(|node| node.config.node.data_dir.clone()).collect()
    }

    /// Makes every broker fail `call` on `topic` with the given error, until
    /// [`Cluster::clear_errors`].
    ///
    /// A rejected request writes nothing. The test's own requests fail too: [`Cluster::records`]
    /// cannot read a topic whose reads are rejected. The errors also apply to the events and
    /// offsets in a transaction.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use highwater_testing::{Broker, FaultPoint, InjectedError};
    ///
    /// let broker = Broker::start().await;
    /// broker.create_topic("orders", 3).await;
    /// broker.inject_error(FaultPoint::Publish, "orders", InjectedError::TooLarge);
    ///
    /// let producer = broker.client().await.producer("orders").build();
    /// let error = producer.send("order placed").await?.await.unwrap_err();
    /// assert!(!error.is_retriable() && !error.may_have_been_written());
    /// # Ok(()) }
    /// ```
    pub fn inject_error(&self, call: FaultPoint, topic: &str, error: Refusal) {
        self.injected_errors.inject(call, topic, Injection::Error(error), None);
    }

    /// Like [`Cluster::inject_error`], but fails only the next `times` calls. A published batch
    /// counts as one call regardless of its size, and so does a commit.
    pub fn inject_errors(&self, times: u32, call: FaultPoint, topic: &str, error: Refusal) {
        self.injected_errors.inject(call, topic, Injection::Error(error), Some(times));
    }

    /// Removes all injected errors.
    pub fn clear_errors(&self) {
        self.injected_errors.clear();
    }

    fn node(&self, index: usize) -> &Node {
        let count = self.nodes.len();
        self.nodes.get(index).unwrap_or_else(|| panic!("no broker {index}: there are {count}"))
    }

    /// Waits until a partition has a leader and returns that broker's index.
    pub async fn leader_of(&self, topic: &str, partition: u32) -> usize {
        let client = self.client().await;
        soon(format_args!("a leader for partition {partition} of '{topic}'"), async {
            loop {
                if let Ok(found) = client.admin().get_topic(topic).await
                    && let Some(state) =
                        found.partitions.iter().find(|state| state.partition == partition)
                    && let Some(leader) = state.leader
                    && let Some(index) = self.index_of(leader).await
                {
                    return index;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await
    }

    /// Returns the index of the running node with this ID.
    async fn index_of(&self, node_id: u64) -> Option<usize> {
        for (index, node) in self.nodes.iter().enumerate() {
            if node.broker().await.is_some_and(|broker| broker.node().id() == node_id) {
                return Some(index);
            }
        }
        None
    }

    /// Transfers a partition's leadership to another broker and returns its index.
    ///
    /// # Panics
    ///
    /// If there is no other broker.
    pub async fn move_leader(&self, topic: &str, partition: u32) -> usize {
        assert!(self.nodes.len() > 1, "moving a leader requires at least two brokers");
        let client = self.client().await;
        let before = self.leader_of(topic, partition).await;
        until(format_args!("moving partition {partition} of '{topic}'"), async || {
            // The transfer may be rejected while another replica catches up.
            _ = client.admin().transfer_leadership(topic, partition, None).await;
            self.leader_of(topic, partition).await != before
        })
        .await;
        self.leader_of(topic, partition).await
    }

    /// Stops a broker gracefully, restarts it and waits until it is ready.
    pub async fn restart(&self, index: usize) {
        self.node(index).stop().await;
        self.start_node(index).await;
    }

    /// Kills a broker, like `kill -9`. Writes that are still in the page cache are not lost.
    pub async fn kill(&self, index: usize) {
        self.node(index).kill().await;
    }

    /// Starts a killed broker and waits until it is ready.
    pub async fn start_node(&self, index: usize) {
        self.node(index).start().await;
        self.node(index).wait_ready().await;
    }

    /// Kills all brokers, deletes their data, restarts them at the same addresses and waits until
    /// all are ready.
    ///
    /// The result is a new cluster without topics, groups or events, as after
    /// `docker compose down -v`.
    pub async fn start_empty(&self) {
        join_all(self.nodes.iter().map(Node::kill)).await;
        self.nodes.iter().for_each(Node::delete_data);
        join_all(self.nodes.iter().map(Node::start)).await;
        join_all(self.nodes.iter().map(Node::wait_ready)).await;
    }

    /// Advances the brokers' clocks, which expires retention periods, deadlines and the sessions of
    /// group members that send no heartbeats.
    ///
    /// Leaders and service instances are unaffected: a node treats the jump as its own stall, and
    /// does not time others out because of it. The clocks of the test and its clients do not
    /// change.
    pub fn advance(&self, time: Duration) {
        self.clock.advance(time);
    }

    /// Stops all brokers gracefully. Dropping the cluster kills them instead.
    pub async fn stop(self) {
        join_all(self.nodes.iter().map(Node::stop)).await;
    }
}

/// A single in-process broker. It dereferences to a one-node [`Cluster`] and has all its methods.
///
/// ```
/// # #[tokio::main]
/// # async fn main() {
/// let broker = highwater_testing::Broker::start().await;
/// broker.create_topic("orders", 3).await;
/// broker.restart().await;
/// assert!(broker.records("orders").await.is_empty());
/// # }
/// ```
#[derive(Debug)]
pub struct Broker {
    cluster: Cluster,
}

impl Deref for Broker {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Broker {
    /// Starts a broker on ephemeral ports with a temporary data directory, and waits until it is
    /// ready.
    ///
    /// # Panics
    ///
    /// If the broker fails to start.
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// Like [`Broker::start`], but first applies `change` to the configuration.
    pub async fn start_with(change: impl Fn(&mut Config) + Send + 'static) -> Self {
        Self { cluster: Cluster::builder().nodes(1).configure(change).start().await }
    }

    /// Stops the broker gracefully, restarts it and waits until it is ready.
    pub async fn restart(&self) {
        self.cluster.restart(0).await;
    }

    /// Returns the fault controls for the network between clients and the broker.
    pub fn faults(&self) -> &Faults {
        self.cluster.faults_of(0)
    }

    /// Stops the broker gracefully. Dropping it kills it instead.
    pub async fn stop(self) {
        self.cluster.stop().await;
    }
}
