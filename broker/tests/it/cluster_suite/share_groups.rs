//! Share groups on three nodes, while leaders and coordinators change.

use super::kafka_transactions::Cluster;
use crate::harness::*;
use crate::kafka::share_groups::member::*;
use crate::kafka::transactions::client::*;
use crate::kafka::transactions::producer::*;

/// Publishes a record, and fetches from each of `nodes` in turn until it has accepted one.
async fn accept_one(cluster: &Cluster, member: &mut ShareMember, nodes: &[usize]) -> i64 {
    let accepted = async {
        for node in nodes.iter().cycle() {
            // An acknowledgement that failed may still have been committed.
            cluster.client.expect(9, &produce_request(0, batch(&["job"])), OK).await;
            (member.conn, member.session.epoch) = (cluster.connect(*node).await, 0);
            if let [(offset, _)] = deliveries(&member.fetch(100, 1).await)[..]
                && member.acknowledge(&[(offset, offset, ACCEPT)]).await == OK
            {
                return offset;
            }
        }
        unreachable!("there are nodes")
    };
    soon("an accepted record", accepted).await
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_acknowledgements_survive_the_loss_of_coordinator_and_leader() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client.clone();
    assert_eq!(client.configure_group(&PATIENT).await, OK);
    let topic_id = topic_id(&cluster.nodes.clients(0)).await;
    let mut member = ShareMember::join(&client, cluster.connect(0).await, "a", topic_id).await;
    let before = accept_one(&cluster, &mut member, &[0, 1, 2]).await;

    let lost = cluster.leader("__consumer_offsets", 0).await;
    cluster.nodes.transfer(TOPIC, 0, lost).await;
    until("a follower names the leader", || async {
        let conn = cluster.connect((lost + 1) % 3).await;
        let mut probe = ShareMember::join(&client, conn, "probe", topic_id).await;
        let response = probe.fetch(0, 1).await;
        let (topic, endpoint) = (response.responses.first(), response.node_endpoints.first());
        topic.zip(endpoint).is_some_and(|(topic, endpoint)| {
            let partition = &topic.partitions[0];
            (partition.error_code, partition.current_leader.leader_id)
                == (NOT_LEADER_OR_FOLLOWER, endpoint.node_id.0)
        })
    })
    .await;
    cluster.nodes.stop(lost).await;

    client.expect(1, &heartbeat_request("a", member.member_epoch), OK).await;
    let after = accept_one(&cluster, &mut member, &[(lost + 1) % 3, (lost + 2) % 3]).await;
    assert_ne!(before, after);
}
