//! Kafka's transaction API on three nodes, while coordinators and participants fail.

use std::sync::Arc;

use highwater_broker::{Broker, BrokerOptions};
use highwater_proto::v1;
use highwater_storage::SimDisk;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, FindCoordinatorRequest, GroupId, OffsetFetchRequest,
    ProduceRequest, ResponseKind, TopicName,
};

use super::nodes::*;
use crate::harness::*;
use crate::kafka::transactions::client::*;
use crate::kafka::transactions::configure;
use crate::kafka::transactions::producer::*;
use crate::kafka::transactions::reader::*;
use crate::kafka::{KafkaConnection, text};

/// The topic whose only partition is led by the coordinator.
pub(super) const COORDINATOR: &str = "__transactions";

/// Three nodes whose topic "orders" has three partitions.
pub(super) struct Cluster {
    pub(super) nodes: Nodes,
    pub(super) client: KafkaClient,
}

impl Cluster {
    pub(super) async fn start(replication_factor: u32) -> Self {
        Self::run(Nodes::prepare(configure), replication_factor).await
    }

    async fn run(mut nodes: Nodes, replication_factor: u32) -> Self {
        nodes.run_all().await;
        let create = v1::TopicServiceCreateRequest {
            name: TOPIC.into(),
            partitions: 3,
            replication_factor,
            ..Default::default()
        };
        nodes.clients(0).topics().create(create).await.unwrap();
        nodes.wait_for_replicas(TOPIC).await;
        let addresses = (0..3).map(|index| nodes.broker(index).kafka_addr().unwrap()).collect();
        Self { nodes, client: KafkaClient::new(addresses) }
    }

    pub(super) async fn leader(&self, topic: &str, partition: usize) -> usize {
        self.nodes.wait_for_replicas(topic).await;
        self.nodes.leader(self.nodes.groups(topic)[partition]).await
    }

    /// Transfers the leadership of a topic's first partition to the next node.
    pub(super) async fn move_leader(&self, topic: &str) {
        self.nodes.transfer(topic, 0, (self.leader(topic, 0).await + 1) % 3).await;
    }

    /// Stops every node but this one.
    pub(super) async fn stop_others(&mut self, index: usize) {
        self.nodes.stop((index + 1) % 3).await;
        self.nodes.stop((index + 2) % 3).await;
    }

    pub(super) async fn connect(&self, index: usize) -> KafkaConnection {
        KafkaConnection::connect(self.nodes.broker(index).kafka_addr().unwrap()).await
    }

    /// Stops the only replica of partition 0, so that its markers cannot be written. Returns a
    /// partition on another node.
    pub(super) async fn stop_participant(&mut self) -> usize {
        let stopped = self.leader(TOPIC, 0).await;
        let other = if self.leader(TOPIC, 1).await == stopped { 2 } else { 1 };
        self.nodes.stop(stopped).await;
        other
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn open_transaction_survives_the_loss_of_its_coordinator_and_leaders() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client.clone();
    let mut old = Producer::init(&client, "old", Protocol::Tv1).await;
    let mut new = Producer::init(&client, "new", Protocol::Tv2).await;
    old.write(0, "old before").await;
    new.write(0, "new before").await;
    new.write_offset(7).await;
    let stalled = Producer::about_to_time_out(&client, "stalled", Protocol::Tv2, "stalled").await;
    let coordinator = cluster.leader(COORDINATOR, 0).await;
    cluster.nodes.transfer(TOPIC, 0, coordinator).await;
    cluster.nodes.stop(coordinator).await;
    stalled.wait_for("CompleteAbort").await;
    assert_eq!(client.committed(0).await, NO_VALUES);
    old.write(0, "old after").await;
    new.write(1, "new after").await;
    old.end(COMMIT).await;
    new.end(COMMIT).await;
    assert_eq!(client.committed(0).await, ["old before", "new before", "old after"]);
    assert_eq!(client.committed(1).await, ["new after"]);
    assert_eq!(client.group_offset(true).await, (OK, 7));
}

#[tokio::test(flavor = "multi_thread")]
async fn librdkafka_is_told_to_repeat_an_offset_fetch_that_missed_the_coordinator() {
    let cluster = Cluster::start(3).await;
    let lookup = FindCoordinatorRequest::default().with_key(text(GROUP));
    cluster.client.expect(3, &lookup, OK).await;
    let other = (cluster.leader("__consumer_offsets", 0).await + 1) % 3;
    let topic = OffsetFetchRequestTopic::default()
        .with_name(TopicName(text(TOPIC)))
        .with_partition_indexes(vec![1]);
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_topics(Some(vec![topic]));
    for (software, expected) in
        [("librdkafka", vec![(1, UNSTABLE_OFFSET_COMMIT, -1_000)]), ("apache-kafka-java", vec![])]
    {
        let mut conn = cluster.connect(other).await;
        let hello = ApiVersionsRequest::default()
            .with_client_software_name(text(software))
            .with_client_software_version(text("1"));
        conn.send_request(ApiKey::ApiVersions, 3, hello.into()).await;
        let response = conn.send_request(ApiKey::OffsetFetch, 7, request.clone().into()).await;
        let ResponseKind::OffsetFetch(response) = response else { unreachable!() };
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let partitions =
            partitions.map(|it| (it.partition_index, it.error_code, it.committed_offset));
        assert_eq!((response.error_code, Vec::from_iter(partitions)), (NOT_COORDINATOR, expected));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_lookup_names_no_node_while_there_is_no_leader() {
    let mut cluster = Cluster::start(3).await;
    let lookup = FindCoordinatorRequest::default().with_key(text("billing"));
    cluster.client.expect(3, &lookup, OK).await;
    let remaining = cluster.leader("__consumer_offsets", 0).await;
    let raft_group = cluster.nodes.groups("__consumer_offsets")[0];
    cluster.stop_others(remaining).await;
    let node = cluster.nodes.broker(remaining).node();
    until("the partition having no leader", || async {
        !cluster.nodes.replica(remaining, raft_group).is_leader()
            && node.leader_of(raft_group).is_none()
    })
    .await;
    let code = cluster.connect(remaining).await.try_call(3, &lookup).await;
    assert_eq!(code, COORDINATOR_NOT_AVAILABLE);
}

#[tokio::test(flavor = "multi_thread")]
async fn open_transactions_end_on_a_full_disk() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), SimDisk::new(1));
    let mut config = quick_config(&dir);
    configure(&mut config);
    config.storage.reserve_bytes = 8 << 20;
    let options = BrokerOptions { disk: Arc::new(disk.clone()), ..BrokerOptions::default() };
    let broker = Broker::start_with(config, options).await.unwrap();
    soon("readiness", broker.wait_ready()).await;
    let clients = Clients::connect(broker.client_addr());
    clients.create_topic(TOPIC, 1).await;
    let client = KafkaClient::new(vec![broker.kafka_addr().unwrap()]);
    let mut committing = Producer::init(&client, "committing", Protocol::Tv2).await;
    let mut aborting = Producer::init(&client, "aborting", Protocol::Tv1).await;
    aborting.write(0, "aborted").await;
    committing.write(0, "committed").await;

    // The freed reserve is then too little to allocate it again.
    disk.set_capacity(Some(disk.used_bytes() - (1 << 20)));
    let records = vec![record(&"x".repeat(900 << 10))];
    let request = v1::ProduceRequest { topic: TOPIC.into(), records, ..Default::default() };
    assert_eq!(reason(&clients.producer().produce(request).await.unwrap_err()), "DISK_FULL");
    committing.end(COMMIT).await;
    aborting.end(ABORT).await;
    committing.wait_for("CompleteCommit").await;
    aborting.wait_for("CompleteAbort").await;
    assert_eq!(client.committed(0).await, ["committed"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn outcome_is_final_while_its_markers_are_in_flight() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client.clone();
    let mut old = Producer::init(&client, "old", Protocol::Tv1).await;
    let mut new = Producer::init(&client, "new", Protocol::Tv2).await;
    old.write(0, "committed").await;
    new.write(0, "aborted").await;
    let other = i32::try_from(cluster.stop_participant().await).unwrap();
    let retrying = new.clone();
    assert_eq!([old.try_end(COMMIT).await, new.try_end(ABORT).await], [OK; 2]);
    assert_eq!(old.describe().await.transaction_state.as_str(), "PrepareCommit");
    assert_eq!(new.describe().await.transaction_state.as_str(), "PrepareAbort");
    client.expect(4, &old.end_request(ABORT), INVALID_TXN_STATE).await;
    client.expect(5, &retrying.end_request(COMMIT), INVALID_TXN_STATE).await;
    assert_eq!(old.produce(other, "late").await, (INVALID_TXN_STATE, -1));
    let (same, retry) = (old.end_request(COMMIT), retrying.end_request(ABORT));
    let (init, add) = (init_request("old", HOUR_MS), old.add_request(&[other]));
    let next = new.next_batch(other, "next");
    // Each of these waits for the markers first.
    tokio::join!(
        client.expect(4, &same, CONCURRENT_TRANSACTIONS),
        client.expect(5, &retry, CONCURRENT_TRANSACTIONS),
        client.expect(5, &init, CONCURRENT_TRANSACTIONS),
        client.expect(3, &add, CONCURRENT_TRANSACTIONS),
        client.expect(12, &next, CONCURRENT_TRANSACTIONS),
    );
    cluster.nodes.run_all().await;
    client.expect(4, &same, OK).await;
    client.expect(12, &next, OK).await;
    assert_eq!(client.committed(0).await, ["committed"]);
    assert_eq!(client.ends(0).await, (4, 4));
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_that_waits_for_its_coordinator_does_not_block_the_connection() {
    let mut cluster = Cluster::start(1).await;
    let mut producer = Producer::init(&cluster.client, "shop", Protocol::Tv2).await;
    producer.write(0, "first").await;
    let other = cluster.stop_participant().await;
    assert_eq!(producer.try_end(COMMIT).await, OK);
    let (leader, raft_group) =
        (cluster.leader(TOPIC, other).await, cluster.nodes.groups(TOPIC)[other]);
    let replica = cluster.nodes.replica(leader, raft_group);
    let partition = i32::try_from(other).unwrap();
    let waiting = producer.next_batch(partition, "waits for the markers");
    // The wait is short, so on a busy machine an attempt can miss it.
    until("a later batch overtaking the waiting one", || async {
        let (mut conn, end) = (cluster.connect(leader).await, replica.high_watermark());
        conn.start_call(12, &waiting).await;
        conn.start_call(12, &produce_request(partition, batch(&["plain"]))).await;
        until("the later batch being stored", || async { replica.high_watermark() > end }).await;
        let has_overtaken = !conn.has_response();
        let (code, _) = produced(&conn.finish_call::<ProduceRequest>(12).await);
        assert!([CONCURRENT_TRANSACTIONS, NOT_ENOUGH_REPLICAS].contains(&code), "{code}");
        assert_eq!(produced(&conn.finish_call::<ProduceRequest>(12).await).0, OK);
        has_overtaken
    })
    .await;
    drop(replica);
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_without_a_coordinator_get_only_errors_that_clients_retry() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client.clone();
    let mut committing = Producer::init(&client, "committing", Protocol::Tv2).await;
    let first = Producer::init(&client, "starting", Protocol::Tv2).await.next_batch(0, "first");
    committing.write(0, "committed").await;
    let survivor = cluster.leader(TOPIC, 0).await;
    cluster.leader(COORDINATOR, 0).await;
    cluster.nodes.transfer(COORDINATOR, 0, survivor).await;
    cluster.stop_others(survivor).await;
    let (mut conn, commit) = (cluster.connect(survivor).await, committing.end_request(COMMIT));
    let (code, _) =
        tokio::join!(conn.try_call(5, &commit), client.expect(12, &first, NOT_ENOUGH_REPLICAS));
    assert!(COORDINATOR_RETRIES.contains(&code), "{code}");
    cluster.nodes.run_all().await;
    committing.end(COMMIT).await;
    client.expect(12, &first, OK).await;
    assert_eq!(client.committed(0).await, ["committed"]);
}

/// Asserts that both protocols work, and that the rejected batches were not written.
pub(super) async fn assert_transactions_work(client: &KafkaClient) {
    for protocol in Protocol::BOTH {
        let mut producer = Producer::init(client, "upgraded", protocol).await;
        for (value, outcome) in [("aborted", ABORT), ("committed", COMMIT)] {
            producer.write(0, value).await;
            producer.end(outcome).await;
        }
    }
    assert_eq!(client.committed(0).await, ["committed"; 2]);
    assert_eq!(client.ends(0).await, (8, 8));
}
