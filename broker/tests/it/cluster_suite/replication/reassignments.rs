//! Kafka's reassignment APIs, and the throttles that its tool sets.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    ListPartitionReassignmentsRequest,
};

use super::*;

const INVALID_REPLICATION_FACTOR: i16 = 38;
const NO_REASSIGNMENT_IN_PROGRESS: i16 = 85;
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

impl Nodes {
    /// Reassigns partition 0 of "orders" through the first node, and returns the error code.
    async fn reassign(&self, target: Option<&[i32]>, may_change_factor: bool) -> i16 {
        let partition = ReassignablePartition::default().with_replicas(target.map(brokers));
        let topic = ReassignableTopic::default().with_name(name("orders"));
        let request = AlterPartitionReassignmentsRequest::default()
            .with_allow_replication_factor_change(may_change_factor)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let response = kafka!(self.kafka(0).await, AlterPartitionReassignments, 1, request);
        response.responses[0].partitions[0].error_code
    }

    /// Returns the replicas, adding replicas and removing replicas of each reassignment, according
    /// to the second node.
    async fn reassignments(&self) -> Vec<[Vec<i32>; 3]> {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        let response = kafka!(self.kafka(1).await, ListPartitionReassignments, 0, request);
        assert_eq!(response.error_code, 0);
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let sets = partitions.map(|it| [&it.replicas, &it.adding_replicas, &it.removing_replicas]);
        sets.map(|sets| sets.map(|set| ids(set))).collect()
    }

    /// Sets or deletes a setting through the first node, and returns the error code.
    async fn configure(&self, (kind, name): (i8, &str), key: &str, value: Option<&str>) -> i16 {
        let config = AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(value.is_none().into())
            .with_value(value.map(text));
        let resource = AlterConfigsResource::default().with_resource_type(kind);
        let resource = resource.with_resource_name(text(name)).with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        kafka!(self.kafka(0).await, IncrementalAlterConfigs, 1, request).responses[0].error_code
    }

    /// Returns the value and the source of a broker setting.
    async fn broker_setting(&self, broker: &str, key: &str) -> Option<(String, i8)> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(text(broker))
            .with_configuration_keys(Some(vec![text(key)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let mut response = kafka!(self.kafka(0).await, DescribeConfigs, 4, request);
        let setting = response.results.remove(0).configs.pop()?;
        Some((setting.value?.to_string(), setting.config_source))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reassignment_changes_the_replication_factor() {
    let nodes = Nodes::start(with_kafka).await;
    nodes.create_through_kafka(orders_on(&[1])).await;
    let end = nodes.fill(0, 1).await;
    for invalid in [&[][..], &[1, 1], &[1, 2, 9], &[-1]] {
        assert_eq!(nodes.reassign(Some(invalid), true).await, INVALID_REPLICA_ASSIGNMENT);
    }
    assert_eq!(nodes.reassign(Some(&[3, 2, 1]), false).await, INVALID_REPLICATION_FACTOR);
    assert_eq!(nodes.reassign(None, true).await, NO_REASSIGNMENT_IN_PROGRESS);
    for (target, placed) in [(&[3, 2][..], &[3, 2, 1][..]), (&[2, 1, 3], &[2, 1, 3]), (&[3], &[3])]
    {
        assert_eq!(nodes.reassign(Some(target), true).await, 0);
        until("the reassignment", || async { nodes.reassignments().await.is_empty() }).await;
        assert_eq!(ids(&nodes.orders(1).await[0].replica_nodes), placed);
        nodes.until_in_sync(0, &sorted(&brokers(placed))).await;
    }
    assert_eq!(nodes.status(2, nodes.groups("orders")[0]).log_end_offset, end);
}

#[tokio::test(flavor = "multi_thread")]
async fn reassignment_to_a_stopped_node_waits_and_can_be_cancelled() {
    let mut nodes = Nodes::start(with_kafka).await;
    nodes.create_through_kafka(orders_on(&[1])).await;
    nodes.stop(2).await;
    assert_eq!(nodes.reassign(Some(&[3]), false).await, 0);
    assert_eq!(nodes.reassignments().await, [[vec![3, 1], vec![3], vec![1]]]);
    let moving = nodes.orders(1).await.remove(0);
    assert_eq!((ids(&moving.replica_nodes), ids(&moving.isr_nodes)), (vec![3, 1], vec![1]));
    nodes.fill(0, 1).await;
    assert_eq!(nodes.reassign(None, true).await, 0);
    assert!(nodes.reassignments().await.is_empty());
    assert_eq!(ids(&nodes.orders(1).await[0].replica_nodes), [1]);
    nodes.run(2).await;
    nodes.until_settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn throttle_holds_a_new_replica_back_until_it_is_removed() {
    const DYNAMIC_BROKER: i8 = 2;
    const DYNAMIC_DEFAULT_BROKER: i8 = 3;
    let nodes = Nodes::start(with_kafka).await;
    nodes.create_through_kafka(orders_on(&[1])).await;
    let mut end = nodes.fill(0, 2).await;
    for (side, broker, replicas, to, source) in [
        ("leader", "1", "0:1", 2, DYNAMIC_BROKER),
        ("follower", "", "*", 3, DYNAMIC_DEFAULT_BROKER),
    ] {
        let rate = format!("{side}.replication.throttled.rate");
        let listed = format!("{side}.replication.throttled.replicas");
        assert_ne!(nodes.configure((BROKER, broker), &rate, Some("-1")).await, 0);
        assert_eq!(nodes.configure((BROKER, broker), &rate, Some("0")).await, 0);
        assert_eq!(nodes.configure((TOPIC, "orders"), &listed, Some(replicas)).await, 0);
        assert_eq!(nodes.broker_setting("1", &rate).await, Some(("0".to_owned(), source)));
        assert_eq!(nodes.reassign(Some(&[to]), true).await, 0);

        let (group, new) = (nodes.groups("orders")[0], usize::try_from(to).unwrap() - 1);
        until("the new replica joining", || async {
            let leader = nodes.replica(nodes.leader(group).await, group);
            !leader.members().learners.is_empty()
                && nodes.broker(new).node().replica(group).is_some()
        })
        .await;
        // Publishing is not throttled.
        end += nodes.fill(0, 2).await;
        assert_eq!(nodes.status(new, group).log_end_offset, 0);
        assert!(!ids(&nodes.orders(0).await[0].isr_nodes).contains(&to));

        assert_eq!(nodes.configure((BROKER, broker), &rate, None).await, 0);
        assert_eq!(nodes.broker_setting("1", &rate).await, None);
        nodes.until_settled().await;
        assert_eq!(nodes.status(new, group).log_end_offset, end);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn exact_replicas_are_kept_through_creation_growth_reassignment_and_balancing() {
    let nodes = Nodes::start(|config| {
        with_kafka(config);
        config.kafka_exact_replicas = true;
    })
    .await;
    assert_eq!(nodes.create_through_kafka(topic("counted", 1, 2)).await, (0, 2));
    assert_eq!(nodes.create_through_kafka(orders_on(&[3, 1])).await, (0, 2));
    assert_eq!(nodes.add_second_partition(&[1, 3]).await, 0);
    assert_eq!(nodes.reassign(Some(&[3, 1, 2]), true).await, 0);
    nodes.until_settled().await;
    assert_eq!(nodes.reassign(Some(&[3, 1]), false).await, INVALID_REPLICATION_FACTOR);
    assert_eq!(nodes.reassign(Some(&[3, 1]), true).await, 0);
    let placed =
        || async { Vec::from_iter(nodes.orders(0).await.iter().map(|it| ids(&it.replica_nodes))) };
    until("the assigned replicas", || async { placed().await == [[3, 1], [1, 3]] }).await;
    nodes.until_settled().await;
    let rebalance = || v1::RebalanceRequest { execute: true };
    until("a rebalance", || async {
        nodes.clients(0).cluster().rebalance(rebalance()).await.is_ok()
    })
    .await;
    nodes.until_settled().await;
    until("two replicas each", || async { placed().await.iter().all(|nodes| nodes.len() == 2) })
        .await;
}
