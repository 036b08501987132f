//! Replicas as Kafka's tools see them: their number, the in-sync set, elections and leader epochs.

mod reassignments;

use std::collections::BTreeSet;

use highwater_client::{Admin, Client, NewTopic};
use highwater_proto::v1;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, DescribeTopicPartitionsRequest, ElectLeadersRequest,
    MetadataRequest, TopicName,
};

use super::nodes::*;
use crate::harness::*;
use crate::kafka::fetching::at;
use crate::kafka::{KafkaConnection, text};
use crate::topic_acls::kafka;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const INVALID_REPLICA_ASSIGNMENT: i16 = 39;
const INVALID_REQUEST: i16 = 42;
const POLICY_VIOLATION: i16 = 44;
const FENCED_LEADER_EPOCH: i16 = 74;
const PREFERRED_LEADER_NOT_AVAILABLE: i16 = 80;
const ELECTION_NOT_NEEDED: i16 = 84;

fn with_kafka(config: &mut highwater_broker::config::Config) {
    config.kafka.listen = Some("127.0.0.1:0".into());
    config.cluster.leader_balance_ms = 0;
    stable_leaders(config);
}

fn name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

fn sorted(brokers: &[BrokerId]) -> Vec<i32> {
    BTreeSet::from_iter(ids(brokers)).into_iter().collect()
}

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn topic(topic: &str, partitions: i32, replicas: i16) -> CreatableTopic {
    let topic = CreatableTopic::default().with_name(name(topic));
    topic.with_num_partitions(partitions).with_replication_factor(replicas)
}

/// "orders" with one partition on these nodes.
fn orders_on(nodes: &[i32]) -> CreatableTopic {
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(brokers(nodes));
    topic("orders", -1, -1).with_assignments(vec![assignment])
}

impl Nodes {
    async fn kafka(&self, index: usize) -> KafkaConnection {
        KafkaConnection::connect(self.broker(index).kafka_addr().unwrap()).await
    }

    async fn native_admin(&self, index: usize) -> Admin {
        Client::connect(&self.broker(index).client_addr().to_string()).await.unwrap().admin()
    }

    /// Creates a topic through the first node. Returns the error code and the replication factor.
    async fn create_through_kafka(&self, topic: CreatableTopic) -> (i16, i16) {
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let created = kafka!(self.kafka(0).await, CreateTopics, 7, request).topics.remove(0);
        (created.error_code, created.replication_factor)
    }

    /// Adds a partition on these nodes to "orders", and returns the error code.
    async fn add_second_partition(&self, assigned: &[i32]) -> i16 {
        use kafka_protocol::messages::CreatePartitionsRequest;
        use kafka_protocol::messages::create_partitions_request::{
            CreatePartitionsAssignment, CreatePartitionsTopic,
        };
        let assignment = CreatePartitionsAssignment::default().with_broker_ids(brokers(assigned));
        let topic = CreatePartitionsTopic::default().with_name(name("orders")).with_count(2);
        let topic = topic.with_assignments(Some(vec![assignment]));
        let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
        let response = kafka!(self.kafka(0).await, CreatePartitions, 3, request);
        response.results[0].error_code
    }

    /// Returns the partitions of "orders" in one node's Metadata response.
    async fn orders(&self, index: usize) -> Vec<MetadataResponsePartition> {
        let topic = MetadataRequestTopic::default().with_name(Some(name("orders")));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(false);
        kafka!(self.kafka(index).await, Metadata, 12, request).topics.remove(0).partitions
    }

    /// Waits until a node lists exactly these nodes as in sync, for every partition of "orders".
    async fn until_in_sync(&self, index: usize, expected: &[i32]) {
        until("the expected in-sync set", || async {
            let partitions = self.orders(index).await;
            !partitions.is_empty() && partitions.iter().all(|it| sorted(&it.isr_nodes) == expected)
        })
        .await;
    }

    /// Publishes megabytes to partition 0 of "orders", and returns its end offset.
    async fn fill(&self, index: usize, megabytes: usize) -> u64 {
        let (clients, value) = (self.clients(index), "x".repeat(500_000));
        for _ in 0..megabytes * 2 {
            clients.publish("orders", 0, &[&value]).await;
        }
        megabytes as u64 * 2
    }

    /// Requests the preferred leader of "orders" through the first node, and returns the code.
    async fn elect_preferred(&self) -> i16 {
        let topic = TopicPartitions::default().with_topic(name("orders")).with_partitions(vec![0]);
        let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
        let response = kafka!(self.kafka(0).await, ElectLeaders, 2, request);
        response.replica_election_results[0].partition_result[0].error_code
    }

    async fn until_settled(&self) {
        let admin = self.native_admin(0).await;
        until("a healthy cluster without changes in progress", || async {
            admin.check_health(None).await.is_ok_and(|check| check.is_safe)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_replicas_become_three_for_kafka_clients() {
    let mut nodes = Nodes::start(with_kafka).await;
    assert_eq!(nodes.create_through_kafka(topic("orders", 6, 2)).await, (0, 3));
    assert_eq!(nodes.create_through_kafka(topic("single", 1, 1)).await, (0, 1));
    assert!(nodes.orders(0).await.iter().all(|it| sorted(&it.replica_nodes) == [1, 2, 3]));
    nodes.stop(2).await;
    nodes.until_in_sync(0, &[1, 2]).await;
    for partition in 0..6 {
        nodes.clients(0).publish("orders", partition, &["without node 3"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_assignment_places_the_replicas() {
    let nodes = Nodes::start(with_kafka).await;
    assert_eq!(nodes.create_through_kafka(orders_on(&[3, 1])).await, (0, 3));
    for (assigned, code) in [(&[2][..], INVALID_REPLICA_ASSIGNMENT), (&[2, 3], 0)] {
        assert_eq!(nodes.add_second_partition(assigned).await, code);
    }
    let placed: Vec<_> = nodes.orders(0).await.iter().map(|it| ids(&it.replica_nodes)).collect();
    assert_eq!(placed, [[3, 1, 2], [2, 3, 1]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn health_names_fragile_topics_until_their_replication_factor_is_raised() {
    let mut nodes = Nodes::start(with_kafka).await;
    let admin = nodes.native_admin(0).await;
    for (name, replicas) in [("orders", 1), ("pair", 2), ("sturdy", 3)] {
        let topic = NewTopic::new(name).partitions(3).replication_factor(replicas);
        admin.create_topic(topic).await.unwrap();
    }
    for partition in 0..3 {
        nodes.clients(0).publish("orders", partition, &["kept"]).await;
    }
    nodes.until_settled().await;
    let notices = admin.check_health(None).await.unwrap().notices;
    assert!(notices.len() == 2 && notices[0].contains("one replica: orders;"), "{notices:?}");
    assert!(notices[1].contains("need both: pair;"), "{notices:?}");
    assert_eq!(admin.health().await.unwrap().in_progress, [""; 0]);

    for invalid in [0, 4] {
        let error = admin.set_replication_factor("orders", invalid).await.unwrap_err();
        assert_eq!(error.reason(), "INVALID_ARGUMENT");
    }
    assert_eq!(admin.plan_replication_factor("orders", 3).await.unwrap(), 3);
    for (topic, changed) in [("orders", 3), ("orders", 0), ("pair", 3)] {
        assert_eq!(admin.set_replication_factor(topic, 3).await.unwrap(), changed);
    }
    assert_eq!(admin.get_topic("orders").await.unwrap().replication_factor, 3);
    nodes.until_settled().await;
    assert_eq!(admin.check_health(None).await.unwrap().notices, [""; 0]);

    // Lowering the factor drops the replicas on the stopped node.
    nodes.stop(2).await;
    nodes.until_in_sync(0, &[1, 2]).await;
    assert_eq!(admin.set_replication_factor("orders", 2).await.unwrap(), 3);
    until("two replicas", || async {
        nodes.orders(0).await.iter().all(|it| sorted(&it.replica_nodes) == [1, 2])
    })
    .await;
    for group in nodes.groups("orders") {
        assert!((0..2).all(|index| nodes.status(index, group).log_end_offset == 1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn returning_replica_is_in_sync_only_once_it_has_caught_up() {
    let mut nodes = Nodes::start(with_kafka).await;
    // The fourth node has no replica, so it depends on the leader's announcements.
    nodes.join_extra_node().await;
    nodes.create_through_kafka(orders_on(&[1, 2, 3])).await;
    let group = nodes.groups("orders")[0];
    nodes.until_in_sync(3, &[1, 2, 3]).await;
    nodes.stop(2).await;
    for index in [0, 1, 3] {
        nodes.until_in_sync(index, &[1, 2]).await;
    }
    let end = nodes.fill(0, 10).await;
    nodes.run(2).await;
    until("every node listing the replica", || async {
        let mut listing = 0;
        for index in [0, 1, 3, 2] {
            if ids(&nodes.orders(index).await[0].isr_nodes).contains(&3) {
                assert_eq!(nodes.status(2, group).log_end_offset, end, "asked node {}", index + 1);
                listing += 1;
            }
        }
        listing == 4
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_node_is_not_elected() {
    let mut nodes = Nodes::start(with_kafka).await;
    nodes.create_through_kafka(orders_on(&[3, 1, 2])).await;
    nodes.transfer("orders", 0, 2).await;
    until("node 3 leading", || async { nodes.orders(0).await[0].leader_id.0 == 3 }).await;
    assert_eq!(nodes.elect_preferred().await, ELECTION_NOT_NEEDED);
    let all = ElectLeadersRequest::default().with_topic_partitions(None);
    let results = kafka!(nodes.kafka(0).await, ElectLeaders, 2, all).replica_election_results;
    assert!(results.iter().all(|topic| topic.partition_result.is_empty()), "{results:?}");

    nodes.stop(2).await;
    nodes.until_in_sync(0, &[1, 2]).await;
    assert_eq!(nodes.elect_preferred().await, PREFERRED_LEADER_NOT_AVAILABLE);
    let transfer =
        v1::TransferLeadershipRequest { topic: "orders".into(), partition: 0, to_node_id: 3 };
    let error = nodes.clients(0).cluster().transfer_leadership(transfer).await.unwrap_err();
    assert!(error.message().contains("node 3 is unreachable"), "{error}");

    nodes.run(2).await;
    until("the election", || async { nodes.elect_preferred().await == 0 }).await;
    assert_eq!(nodes.orders(0).await[0].leader_id.0, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn recreated_topic_starts_above_the_epoch_of_its_predecessor() {
    let mut nodes = Nodes::start(with_kafka).await;
    let mut last_epoch = 0;
    // Replicas are created one by one for a small topic, and together for a larger one.
    for partitions in [1, 1, 5] {
        nodes.clients(0).create_topic("orders", partitions).await;
        nodes.native_admin(0).await.add_partitions("orders", partitions + 1).await.unwrap();
        let created = nodes.orders(0).await;
        assert!(created.iter().all(|it| it.leader_epoch > last_epoch), "{created:?}");
        for to in [1, 2, 0] {
            nodes.transfer("orders", 0, to).await;
        }
        if last_epoch > 0 {
            // A consumer of the old topic must validate its position before it reads on.
            let position = at(0, 0).with_current_leader_epoch(last_epoch);
            let fetched = nodes.kafka(0).await.fetch_with(0, 1 << 20, vec![position]).await;
            assert_eq!(fetched[0].error_code, FENCED_LEADER_EPOCH);
        }
        last_epoch = nodes.status(0, nodes.groups("orders")[0]).leader_epoch.try_into().unwrap();
        nodes.native_admin(0).await.delete_topic("orders").await.unwrap();
        nodes.stop_all().await;
        nodes.run_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_pages_through_every_partition_once() {
    let broker = TestBroker::start_with(with_kafka).await;
    for (topic, partitions) in [("a", 3), ("b", 1), ("c", 2)] {
        broker.clients().create_topic(topic, partitions).await;
    }
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let request = |topics: &[&str], limit, cursor| {
        let topics = topics.iter().map(|topic| TopicRequest::default().with_name(name(topic)));
        let request = DescribeTopicPartitionsRequest::default().with_topics(topics.collect());
        request.with_response_partition_limit(limit).with_cursor(cursor)
    };
    let cursor =
        |topic, index| Cursor::default().with_topic_name(topic).with_partition_index(index);
    for (topics, limit, expected) in [
        (&[][..], 2, "a0 a1 | a2 b0 | c0 c1"),
        (&[], 3, "a0 a1 a2 | b0 c0 c1"),
        (&["c", "b", "c"], 0, "b0 | c0 | c1"),
    ] {
        let (mut pages, mut next) = (Vec::new(), None);
        while pages.is_empty() || next.is_some() {
            let page = kafka!(conn, DescribeTopicPartitions, 0, request(topics, limit, next));
            let mut rows = Vec::new();
            for topic in &page.topics {
                assert!(!topic.partitions.is_empty() && !topic.topic_id.is_nil());
                for partition in &topic.partitions {
                    assert_eq!((partition.leader_id.0, ids(&partition.isr_nodes)), (1, vec![1]));
                    let name = topic.name.as_ref().unwrap().as_str();
                    rows.push(format!("{name}{}", partition.partition_index));
                }
            }
            pages.push(rows.join(" "));
            next = page.next_cursor.map(|it| cursor(it.topic_name, it.partition_index));
        }
        assert_eq!(pages.join(" | "), expected);
    }
    for (start, code) in [
        (None, UNKNOWN_TOPIC_OR_PARTITION),
        (Some(cursor(name("a"), 0)), INVALID_REQUEST),
        (Some(cursor(name("missing"), -1)), INVALID_REQUEST),
    ] {
        let page = kafka!(conn, DescribeTopicPartitions, 0, request(&["missing"], 9, start));
        assert_eq!(page.topics[0].error_code, code);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reached_limit_is_a_policy_violation() {
    let nodes = Nodes::start(|config| {
        with_kafka(config);
        (config.limits.topics, config.limits.partitions) = (1, 2);
    })
    .await;
    for (topic, code) in [
        (topic("a", 3, 1), POLICY_VIOLATION),
        (topic("a", 1, 1), 0),
        (topic("b", 1, 1), POLICY_VIOLATION),
    ] {
        assert_eq!(nodes.create_through_kafka(topic).await.0, code);
    }
}
