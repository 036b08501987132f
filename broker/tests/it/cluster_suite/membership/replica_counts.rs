//! Internal topics follow the cluster's size, and recovered partitions regain their replicas.

use highwater_client::Admin;
use highwater_client::recovery::Lost;
use highwater_client::recovery::UploadsChoice::Unspecified;

use super::*;

const INTERNAL: &str = "__scheduled";

async fn admin(nodes: &Nodes) -> Admin {
    nodes.client(0).await.admin()
}

async fn create_internal(nodes: &Nodes, replicas: u32) {
    nodes
        .broker(0)
        .node()
        .create_assigned_topic(INTERNAL, 2, replicas, Vec::new(), [].into())
        .await
        .unwrap();
}

async fn set_factor(nodes: &Nodes, topic: &str, replication_factor: u32) {
    let request = v1::SetReplicationFactorRequest {
        topic: topic.into(),
        replication_factor,
        validate_only: false,
    };
    v1::replication_service_client::ReplicationServiceClient::new(nodes.clients(0).channel())
        .set_replication_factor(request)
        .await
        .unwrap();
}

/// Returns each partition's number of replicas, as soon as the cluster is healthy and idle.
async fn settled_replicas(nodes: &Nodes, topic: &str) -> Vec<usize> {
    healthy(nodes, 0).await;
    let view = nodes.broker(0).node().shared_view();
    view.topics.get(topic).unwrap().partitions.iter().map(|it| it.replicas.len()).collect()
}

async fn until_problem(admin: &Admin, text: &str, needs_operator: bool) {
    until(text, async || {
        let problems = admin.check_health(None).await.map(|it| it.problems).unwrap_or_default();
        problems.iter().any(|it| it.text.contains(text) && it.needs_operator == needs_operator)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn internal_topic_follows_the_cluster_size_unless_an_operator_sets_its_factor() {
    let mut nodes = Nodes::start(|_| {}).await;
    // As in a cluster that grew under an older release.
    create_internal(&nodes, 1).await;
    create(&nodes, 1, 1).await;
    assert_eq!(settled_replicas(&nodes, INTERNAL).await, [3, 3]);
    remove(&nodes, 0, 3).await.unwrap();
    assert_eq!(settled_replicas(&nodes, INTERNAL).await, [2, 2]);
    set_factor(&nodes, INTERNAL, 1).await;
    assert_eq!(settled_replicas(&nodes, INTERNAL).await, [1, 1]);
    nodes.join_extra_node().await;
    assert_eq!(settled_replicas(&nodes, INTERNAL).await, [3, 3]);
    assert_eq!(settled_replicas(&nodes, "orders").await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn recovered_partition_is_a_problem_until_it_has_its_replicas_or_a_lower_factor() {
    let mut nodes = Nodes::start(|_| {}).await;
    create(&nodes, 1, 3).await;
    healthy(&nodes, 0).await;
    let admin = admin(&nodes).await;
    nodes.stop(1).await;
    nodes.stop(2).await;
    until("failure detection", async || (2..=3).all(|id| !nodes.broker(0).node().is_alive(id)))
        .await;
    for lost in [Lost::Metadata, Lost::Partition("orders", 0)] {
        until("the recovery", async || admin.recover(lost, 1, Unspecified).await.is_ok()).await;
    }
    for dead in [2, 3] {
        remove(&nodes, 0, dead).await.unwrap();
        wait_removed(&nodes, 0, dead).await;
    }
    nodes.stop(0).await;
    nodes.run(0).await;
    until_problem(&admin, "orders had 3 replicas", false).await;
    let (_, metrics) = http_get(nodes.broker(0).http_addr(), "/metrics").await;
    assert!(metrics.contains("highwater_partitions_missing_replicas 1\n"), "{metrics}");

    let new = nodes.prepare_extra_node();
    nodes.run(new).await;
    until("a second replica", async || {
        nodes.broker(0).node().shared_view().topics.get("orders").unwrap().partitions[0]
            .replicas
            .len()
            == 2
    })
    .await;
    until_problem(&admin, "--replication-factor 2", false).await;
    set_factor(&nodes, "orders", 2).await;
    assert_eq!(settled_replicas(&nodes, "orders").await, [2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn health_leads_from_a_wiped_disk_to_the_recovery_of_its_only_replica() {
    let mut nodes = Nodes::start(|_| {}).await;
    create(&nodes, 1, 1).await;
    nodes
        .broker(0)
        .node()
        .placement()
        .reassign_partition("orders", 0, vec![3], Vec::new())
        .await
        .unwrap();
    healthy(&nodes, 0).await;
    nodes.stop(2).await;
    nodes.wipe(2);
    nodes.run(2).await;
    until("failure detection", async || !nodes.broker(0).node().is_alive(3)).await;
    let at_wiped = nodes.clients(2).cluster().recover(v1::RecoverRequest::default()).await;
    assert_eq!(reason(&at_wiped.unwrap_err()), "NOT_READY");
    let admin = admin(&nodes).await;
    until_problem(&admin, "cluster add-node 3", true).await;
    add(&nodes, 0, 3).await.unwrap();
    nodes.all_ready().await;
    until_problem(&admin, "orders/0 has permanently lost 1 of 1", true).await;
    assert_eq!(admin.health().await.unwrap().leaderless_partitions, 1);
    until("the recovery", async || {
        admin.recover(Lost::Partition("orders", 0), 3, Unspecified).await.is_ok()
    })
    .await;
    set_factor(&nodes, "orders", 3).await;
    assert_eq!(settled_replicas(&nodes, "orders").await, [3]);
    // The new replicas can elect a leader only if they have received the membership.
    nodes.stop(2).await;
    nodes.leader(nodes.groups("orders")[0]).await;
}
