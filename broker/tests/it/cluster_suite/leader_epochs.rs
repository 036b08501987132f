//! What Kafka consumers are served after leadership has moved and no event was lost.

use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{
    ApiKey, OffsetForLeaderEpochRequest, RequestKind, ResponseKind, TopicName,
};

use super::nodes::*;
use super::publisher::publish_each;
use crate::harness::*;
use crate::kafka::fetching::sessions::SessionConsumer;
use crate::kafka::fetching::{at, base_offsets};
use crate::kafka::{KafkaConnection, text};

const NOT_LEADER_OR_FOLLOWER: i16 = 6;

impl KafkaConnection {
    /// Sends OffsetForLeaderEpoch. Returns the error code, the epoch and its end offset.
    pub(super) async fn epoch_end(
        &mut self,
        version: i16,
        current: i32,
        epoch: i32,
    ) -> (i16, i32, i64) {
        let partition = OffsetForLeaderPartition::default()
            .with_current_leader_epoch(current)
            .with_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(TopicName(text("orders")))
            .with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
        let request = RequestKind::OffsetForLeaderEpoch(request);
        let response = self.send_request(ApiKey::OffsetForLeaderEpoch, version, request).await;
        let ResponseKind::OffsetForLeaderEpoch(response) = response else { unreachable!() };
        let found = &response.topics[0].partitions[0];
        (found.error_code, found.leader_epoch, found.end_offset)
    }
}

/// Three nodes with two events in "orders", each written under another leader.
struct Transferred {
    nodes: Nodes,
    /// The node index and epoch of the first leader, and of the current one.
    former: (usize, i32),
    current: (usize, i32),
}

impl Transferred {
    async fn start() -> Self {
        let nodes = Nodes::start(|config| {
            stable_leaders(config);
            config.kafka.listen = Some("127.0.0.1:0".into());
        })
        .await;
        let raft_group = create_in_small_segments(&nodes, 3).await;
        let publish = async || {
            publish_each(&nodes, ["event".to_owned()]).await;
            let leader = nodes.leader(raft_group).await;
            (leader, i32::try_from(nodes.replica(leader, raft_group).leader_epoch()).unwrap())
        };
        let former = publish().await;
        nodes.transfer("orders", 0, (former.0 + 1) % 3).await;
        let current = publish().await;
        until("the former leader having both events", || async {
            nodes.replica(former.0, raft_group).high_watermark() == 2
        })
        .await;
        Self { nodes, former, current }
    }

    async fn connect(&self, index: usize) -> KafkaConnection {
        KafkaConnection::connect(self.nodes.broker(index).kafka_addr().unwrap()).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn librdkafka_is_never_given_an_election_as_the_end_of_an_epoch() {
    let cluster = Transferred::start().await;
    let ((_, old), (leader, new)) = (cluster.former, cluster.current);
    let mut conn = cluster.connect(leader).await;
    assert_eq!(conn.epoch_end(2, new, old).await, (0, new, 2));
    assert_eq!(conn.epoch_end(2, new, new + 1).await, (0, -1, -1));
    for version in [3, 4] {
        assert_eq!(conn.epoch_end(version, new, old).await, (0, old, 1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_without_a_majority_does_not_deny_a_later_epoch() {
    let mut cluster = Transferred::start().await;
    let (leader, epoch) = cluster.current;
    let (mut librdkafka, mut java) = (cluster.connect(leader).await, cluster.connect(leader).await);
    for follower in [leader + 1, leader + 2] {
        cluster.nodes.stop(follower % 3).await;
    }
    let later = epoch + 1;
    let responses =
        tokio::join!(librdkafka.epoch_end(2, epoch, later), java.epoch_end(4, epoch, later));
    assert!(responses.0.0 != 0 && responses.1.0 != 0, "{responses:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_serves_only_clients_that_know_the_current_epoch() {
    let cluster = Transferred::start().await;
    let ((follower, old), (_, new)) = (cluster.former, cluster.current);
    let mut conn = cluster.connect(follower).await;
    let mut fetch = async |epoch| {
        conn.fetch_with(1, 1 << 20, vec![at(0, 0).with_current_leader_epoch(epoch)]).await.remove(0)
    };
    assert_eq!(base_offsets(&fetch(new).await), [0, 1]);
    for epoch in [-1, old, new + 1] {
        assert_eq!(fetch(epoch).await.error_code, NOT_LEADER_OR_FOLLOWER, "{epoch}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_change_ends_the_wait_of_an_idle_fetch_session() {
    let cluster = Transferred::start().await;
    let mut consumer = SessionConsumer::new(cluster.connect(cluster.current.0).await, 1);
    let end = consumer.fetch().await[&0].high_watermark;
    consumer.positions.insert(0, end);
    consumer.request.max_wait_ms = 60_000;
    let transfer = cluster.nodes.transfer("orders", 0, cluster.former.0);
    let (found, _) = tokio::join!(consumer.fetch(), transfer);
    assert_eq!(found[&0].error_code, NOT_LEADER_OR_FOLLOWER);
}
