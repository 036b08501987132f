//! Group members that use the heartbeat-based consumer protocol (KIP-848).

use std::collections::BTreeSet;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;
use uuid::Uuid;

use super::*;

/// A client's member state. It releases revoked partitions immediately.
struct Member {
    conn: KafkaConnection,
    id: &'static str,
    epoch: i32,
    topic: Uuid,
    owned: BTreeSet<i32>,
    /// Whether the owned partitions have changed since the last heartbeat.
    has_changed: bool,
}

impl Member {
    async fn join(broker: &TestBroker, id: &'static str, topic: Uuid) -> Self {
        let conn = KafkaConnection::connect_to(broker).await;
        let mut member =
            Self { conn, id, epoch: 0, topic, owned: BTreeSet::new(), has_changed: true };
        assert_eq!(member.call(member.epoch).await, 0);
        member
    }

    fn request(&self, epoch: i32) -> ConsumerGroupHeartbeatRequest {
        let owned = TopicPartitions::default()
            .with_topic_id(self.topic)
            .with_partitions(self.owned.iter().copied().collect());
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text("billing")))
            .with_member_id(text(self.id))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((epoch == 0).then(|| vec![topic_name("orders")]))
            .with_topic_partitions(self.has_changed.then(|| vec![owned]))
    }

    /// Sends one heartbeat and returns its error code.
    async fn call(&mut self, epoch: i32) -> i16 {
        let request = RequestKind::ConsumerGroupHeartbeat(self.request(epoch));
        let response = self.conn.send_request(ApiKey::ConsumerGroupHeartbeat, 1, request).await;
        let ResponseKind::ConsumerGroupHeartbeat(response) = response else {
            panic!("{response:?}")
        };
        if response.error_code == 0 {
            self.epoch = response.member_epoch;
            self.has_changed = false;
            if let Some(assignment) = response.assignment {
                let all = assignment.topic_partitions.iter().flat_map(|topic| {
                    assert_eq!(topic.topic_id, self.topic);
                    topic.partitions.iter().copied()
                });
                self.owned = all.collect();
                self.has_changed = true;
            }
        }
        response.error_code
    }

    async fn commit(&mut self, partition: i32, offset: i64) -> i16 {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name("orders"))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text("billing")))
            .with_member_id(text(self.id))
            .with_generation_id_or_member_epoch(self.epoch)
            .with_topics(vec![topic]);
        let response =
            self.conn.send_request(ApiKey::OffsetCommit, 9, RequestKind::OffsetCommit(request));
        let ResponseKind::OffsetCommit(response) = response.await else { panic!("no commit") };
        response.topics[0].partitions[0].error_code
    }
}

/// Sends heartbeats until the members own `counts` partitions, and asserts that they share none.
async fn heartbeat_until_assigned(one: &mut Member, other: &mut Member, counts: (usize, usize)) {
    for _ in 0..500 {
        for member in [&mut *one, &mut *other] {
            assert_eq!(member.call(member.epoch).await, 0);
        }
        if (one.owned.len(), other.owned.len()) == counts {
            assert!(one.owned.is_disjoint(&other.owned), "{:?} and {:?}", one.owned, other.owned);
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    panic!("{:?} and {:?} instead of {counts:?}", one.owned, other.owned);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_share_partitions_and_their_offsets_are_visible_over_grpc() {
    const FENCED_EPOCH: i16 = 110;
    const NOT_OWNED: i16 = 113;
    const UNKNOWN_MEMBER: i16 = 25;
    let broker = start().await;
    let clients = broker.clients();
    let topic = Uuid::parse_str(&clients.create_topic("orders", 4).await.id).unwrap();
    let mut first = Member::join(&broker, "first", topic).await;
    assert_eq!(first.owned.len(), 4);
    let mut second = Member::join(&broker, "second", topic).await;
    assert!(second.owned.is_empty(), "the first member still owns the partitions");
    heartbeat_until_assigned(&mut first, &mut second, (2, 2)).await;

    // Only a partition's owner can commit, and the offset is visible over gRPC.
    let (own, others) = (*first.owned.first().unwrap(), *second.owned.first().unwrap());
    assert_eq!(first.commit(own, 7).await, 0);
    assert_eq!(first.commit(others, 7).await, NOT_OWNED);
    let request = v1::FetchOffsetsRequest { group: "billing".into() };
    let offsets = clients.groups().fetch_offsets(request).await.unwrap().into_inner().offsets;
    let offsets: Vec<_> =
        offsets.iter().map(|entry| (entry.partition as i32, entry.offset)).collect();
    assert_eq!(offsets, [(own, 7)]);

    // A wrong epoch fences the member, which must then rejoin.
    assert_eq!(second.call(second.epoch + 7).await, FENCED_EPOCH);
    assert_eq!(second.call(second.epoch).await, UNKNOWN_MEMBER);
    (second.owned, second.has_changed) = (BTreeSet::new(), true);
    assert_eq!(second.call(0).await, 0);
    heartbeat_until_assigned(&mut first, &mut second, (2, 2)).await;
    assert_eq!(second.call(-1).await, 0);
    (second.owned, second.epoch) = (BTreeSet::new(), 0);
    for _ in 0..500 {
        assert_eq!(first.call(first.epoch).await, 0);
        if first.owned.len() == 4 {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    panic!("the last member owns only {:?}", first.owned);
}
