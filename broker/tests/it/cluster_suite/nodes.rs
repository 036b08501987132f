//! An in-process cluster whose nodes restart on the same ports.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::Broker;
use highwater_broker::config::Config;
use highwater_broker::replica::{PartitionHandle, PartitionStatus};
use highwater_client::Client;
use highwater_proto::batch::{BatchBuilder, Compression};
use highwater_proto::v1;
use highwater_storage::DiskSpace;
use highwater_testing::{direct, free_address};

use super::fixed_space::FixedSpaceDisk;
use crate::clock::SettableClock;
use crate::harness::*;

/// The delay before a request is repeated during a failover.
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// Whether an error reason means that the request had no effect, because a leader changed or the
/// node's metadata lags.
pub(crate) fn is_failover(reason: &str) -> bool {
    matches!(reason, "NOT_LEADER" | "NOT_READY")
}

/// Returns the index in [`Nodes`] of the node with this id.
pub(crate) fn index_of(node_id: u64) -> usize {
    usize::try_from(node_id - 1).unwrap()
}

/// Three nodes with clocks that a test can set, and the gRPC calls that tests make of them.
pub(crate) struct Nodes {
    nodes: direct::Nodes,
    clocks: Vec<Arc<SettableClock>>,
}

impl Deref for Nodes {
    type Target = direct::Nodes;

    fn deref(&self) -> &direct::Nodes {
        &self.nodes
    }
}

impl DerefMut for Nodes {
    fn deref_mut(&mut self) -> &mut direct::Nodes {
        &mut self.nodes
    }
}

impl Nodes {
    /// Configures three nodes without starting them. Each has a different number of workers.
    pub(crate) fn prepare(change: impl Fn(&mut Config)) -> Self {
        let nodes = direct::Nodes::prepare(3, |index, config| {
            config.node_workers = Some([2, 1, 3][index]);
            config.node.shutdown_ms_max = 2_000;
            config.raft.tick_ms = 30;
            config.cluster_finalize_after_ms = 0;
            // A test that runs slowly must not find its partitions moved.
            config.cluster_balance_check_ms = 86_400_000;
            config.listen.client = free_address();
            change(config);
        });
        let mut nodes = Self { nodes, clocks: Vec::new() };
        (0..3).for_each(|index| nodes.add_clock(index));
        nodes
    }

    fn add_clock(&mut self, index: usize) {
        let clock = Arc::clone(self.clocks.push_mut(Arc::default()));
        self.change_options(index, move |options| options.clock = clock.clone());
    }

    /// Starts three nodes and waits until they are ready.
    pub(crate) async fn start(change: impl Fn(&mut Config)) -> Self {
        let mut nodes = Self::prepare(change);
        nodes.run_all().await;
        nodes
    }

    /// Configures an empty node that is not a seed, so that it joins when started. Returns its
    /// index.
    pub(crate) fn prepare_extra_node(&mut self) -> usize {
        let index = self.add();
        self.add_clock(index);
        index
    }

    /// Adds a node with the next id and waits until it is ready. Returns its index.
    pub(crate) async fn join_extra_node(&mut self) -> usize {
        let index = self.prepare_extra_node();
        self.run_until_ready(index).await;
        index
    }

    /// Starts one node and waits until it is ready.
    pub(crate) async fn run_until_ready(&mut self, index: usize) {
        self.run(index).await;
        soon("readiness", self.broker(index).wait_ready()).await;
        assert_eq!(self.broker(index).node().id(), index as u64 + 1);
    }

    /// Sets the feature level that a node advertises from its next start, to simulate another
    /// version.
    pub(crate) fn set_level(&mut self, index: usize, level: u32) {
        self.change_options(index, move |options| options.feature_level = level);
    }

    /// Sets the space that a node's disk reports from its next start.
    pub(crate) fn set_space(&mut self, index: usize, space: DiskSpace) {
        self.change_options(index, move |options| {
            options.disk = Arc::new(FixedSpaceDisk::new(space))
        });
    }

    pub(crate) fn clock(&self, index: usize) -> &SettableClock {
        &self.clocks[index]
    }

    pub(crate) fn clients(&self, index: usize) -> Clients {
        Clients::connect(self.broker(index).client_addr())
    }

    /// Connects to one node. The timeout is long because some calls, such as a recovery, may succeed
    /// after they have timed out, and are then rejected if they are repeated.
    pub(crate) async fn client(&self, index: usize) -> Client {
        let builder = Client::builder().servers(self.broker(index).client_addr().to_string());
        builder.request_timeout(Duration::from_secs(30)).connect().await.unwrap()
    }

    /// Fetches all records of a topic's first partition through one node. Waits out a failover.
    pub(crate) async fn fetch_all(&self, index: usize, topic: &str) -> Vec<v1::FetchedRecord> {
        self.fetch_partition(index, topic, 0).await
    }

    /// Fetches all records of a partition through one node. Waits out a failover.
    pub(crate) async fn fetch_partition(
        &self,
        index: usize,
        topic: &str,
        partition: u32,
    ) -> Vec<v1::FetchedRecord> {
        let (mut records, mut at) = (Vec::new(), start());
        let reading = async {
            loop {
                let page = match self.clients(index).fetch(topic, partition, at).await {
                    Err(status) if is_failover(&reason(&status)) => {
                        tokio::time::sleep(RETRY_BACKOFF).await;
                        continue;
                    }
                    page => page.unwrap(),
                };
                records.extend(page.records);
                if page.next_offset == page.high_watermark {
                    return records;
                }
                at = v1::position::At::Offset(page.next_offset);
            }
        };
        soon("reading to the end", reading).await
    }

    /// Returns a node's cluster id, which is empty until it belongs to a cluster.
    pub(crate) fn cluster_id(&self, index: usize) -> String {
        self.broker(index).node().shared_view().cluster_id.clone()
    }

    /// Returns a node's readiness checks, one per line.
    pub(crate) fn checks(&self, index: usize) -> String {
        self.broker(index).node().ready_state().checks.join("\n")
    }

    /// Waits until a node's readiness checks contain all of `reasons`, and asserts that it is not
    /// ready.
    pub(crate) async fn wait_until_blocked_by(&self, index: usize, reasons: &[&str]) {
        until(format!("node {} reporting {reasons:?}", index + 1), || async {
            let checks = self.checks(index);
            reasons.iter().all(|reason| checks.contains(reason))
        })
        .await;
        assert!(!self.broker(index).node().ready_state().ready);
    }

    /// Returns the directory of a Raft group's replica on a node.
    pub(crate) fn group_dir(&self, index: usize, group: u64) -> PathBuf {
        self.data_dir(index).join("groups").join(group.to_string())
    }

    /// Returns the Raft group ids of a topic's partitions, from the first running node.
    pub(crate) fn groups(&self, topic: &str) -> Vec<u64> {
        let broker = self.running().next().expect("a node is running");
        let view = broker.node().shared_view();
        let groups =
            view.topics.get(topic).unwrap().partitions.iter().map(|partition| partition.group);
        groups.collect()
    }

    /// Waits until every running node knows a new topic and has opened its replicas of it. Creation
    /// returns once the partitions have leaders, which takes only a majority.
    pub(crate) async fn wait_for_replicas(&self, topic: &str) {
        let has_replicas = |broker: &Broker| {
            let node = broker.node();
            node.shared_view().topics.get(topic).is_some_and(|topic| {
                topic.partitions.iter().all(|partition| {
                    let is_assigned = partition.replicas.iter().any(|(_, on)| *on == node.id());
                    !is_assigned || node.replica(partition.group).is_some()
                })
            })
        };
        until("all replicas opening", || async { self.running().all(has_replicas) }).await;
    }

    pub(crate) fn replica(&self, index: usize, group: u64) -> PartitionHandle {
        let node = self.broker(index).node();
        node.replica(group).expect("the node has a replica of the group")
    }

    pub(crate) fn status(&self, index: usize, group: u64) -> PartitionStatus {
        self.replica(index, group).status()
    }

    /// Waits until a Raft group has one leader that all running nodes agree on. Returns its index.
    pub(crate) async fn leader(&self, group: u64) -> usize {
        let agreed_leader = || {
            let running = self.running_indexes();
            let mut leaders = running.clone().filter(|index| {
                let replica = self.broker(*index).node().replica(group);
                replica.is_some_and(|replica| replica.is_leader())
            });
            let leader = leaders.next()?;
            let agreed = running.clone().all(|index| {
                let view = self.broker(index).node().shared_view();
                view.leaders.get(&group).is_some_and(|(node, _)| *node == leader as u64 + 1)
            });
            (agreed && leaders.next().is_none()).then_some(leader)
        };
        let mut found = None;
        until("one leader, known to all", || {
            found = agreed_leader();
            let is_found = found.is_some();
            async move { is_found }
        })
        .await;
        found.expect("a leader was found")
    }

    /// Transfers the leadership of a partition to the node at index `to`.
    pub(crate) async fn transfer(&self, topic: &str, partition: u32, to: usize) {
        // A newly started node can lead before it has the metadata, and returns NOT_READY until
        // then.
        until("the node having the metadata", || async { self.broker(to).node().is_caught_up() })
            .await;
        let group = self.groups(topic)[partition as usize];
        until("the leadership moving", || async {
            let request = v1::TransferLeadershipRequest {
                topic: topic.to_owned(),
                partition,
                to_node_id: to as u64 + 1,
            };
            let leader = self.leader(group).await;
            // A transfer to a replica that has only just caught up may be rejected.
            let _ = self.clients(leader).cluster().transfer_leadership(request).await;
            self.leader(group).await == to
        })
        .await;
    }

    /// Publishes one batch to partition 0 at the given node, which does not forward it. Makes one
    /// attempt: a test that only needs the events stored should use a `Publisher`.
    pub(crate) async fn produce(
        &self,
        index: usize,
        topic: &str,
        acks: v1::Acks,
        value: &str,
        timeout_ms: u32,
    ) -> Result<v1::ProduceAck, v1::ErrorDetail> {
        let mut stream = self.clients(index).produce_stream(v1::ProduceInit::default()).await;
        stream.initialized().await;
        stream
            .send_batch(v1::ProduceBatch {
                request_id: 1,
                topic: topic.to_owned(),
                batch: batch(&[value]),
                acks: acks.into(),
                timeout_ms,
                ..Default::default()
            })
            .await;
        stream.outcome().await
    }
}

/// The producer id, epoch and sequence number of a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProducerSequence {
    pub(crate) id: i64,
    pub(crate) epoch: i16,
    pub(crate) sequence: i32,
}

/// Builds a batch of one record from an idempotent producer.
pub(crate) fn idempotent_batch(stamp: ProducerSequence, value: &[u8]) -> bytes::Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(stamp.id, stamp.epoch, stamp.sequence);
    builder.push(1_000, None, Some(value), &[]).unwrap();
    builder.build().unwrap()
}

impl ProduceStream {
    /// Returns the outcome of the only batch in flight.
    pub(crate) async fn outcome(&mut self) -> Result<v1::ProduceAck, v1::ErrorDetail> {
        loop {
            match self.next().await {
                Some(Ok(v1::produce_stream_response::Message::Ack(ack))) => return Ok(ack),
                Some(Ok(v1::produce_stream_response::Message::Failure(failure))) => {
                    return Err(failure.error.expect("a failure has an error"));
                }
                // A stopping node sends `Goodbye` first, but still responds.
                Some(Ok(v1::produce_stream_response::Message::Goodbye(_))) => {}
                other => panic!("expected an ack or a failure, got {other:?}"),
            }
        }
    }
}

/// Raises the election timeout, for tests that need leaders to stay where they are. On a busy
/// machine, a sync can outlast the usual short timeout.
pub(crate) fn stable_leaders(config: &mut Config) {
    config.raft.election_ticks = 30;
}

/// Creates "orders" with one partition and 1 MiB segments. Returns its Raft group id.
pub(crate) async fn create_in_small_segments(nodes: &Nodes, replication_factor: u32) -> u64 {
    let create = v1::TopicServiceCreateRequest {
        name: "orders".into(),
        partitions: 1,
        replication_factor,
        config: [("segment.bytes".into(), "1048576".into())].into(),
    };
    nodes.clients(0).topics().create(create).await.unwrap();
    nodes.wait_for_replicas("orders").await;
    nodes.groups("orders")[0]
}
