//! Restarted nodes find each other at new addresses and never serve stale metadata.

use std::process::Command;

use highwater_proto::v1;
use highwater_testing::free_address;

use super::membership::create;
use super::nodes::*;
use crate::certs::{self, TestCa};
use crate::harness::*;

/// Gives every node new addresses, as if its machine had been recreated.
fn readdress(nodes: &mut Nodes, count: usize) -> Vec<String> {
    let addresses: Vec<String> = (0..count).map(|_| free_address()).collect();
    for (index, address) in addresses.iter().enumerate() {
        let listen = &mut nodes.config(index).listen;
        listen.internal.clone_from(address);
        listen.client = free_address();
    }
    addresses
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_all_have_new_addresses_find_one_another_by_their_seeds() {
    let mut nodes = Nodes::start(|_| {}).await;
    create(&nodes, 1, 3).await;
    nodes.clients(0).publish("orders", 0, &["kept"]).await;
    let cluster = nodes.cluster_id(0);
    // In the first round all nodes are seeds. In the second only one is, and it learns the other
    // nodes' addresses when they contact it.
    for seeds in [3, 1] {
        nodes.stop_all().await;
        let addresses = readdress(&mut nodes, 3);
        for index in 0..3 {
            nodes.config(index).node.seeds = addresses[..seeds].to_vec();
        }
        nodes.run_all().await;
        assert_eq!(nodes.cluster_id(0), cluster);
        until("every node knowing the new addresses", || async {
            (0..3).all(|index| {
                let view = nodes.broker(index).node().shared_view();
                view.nodes.values().map(|node| &node.internal_address).eq(&addresses)
            })
        })
        .await;
    }
    nodes.transfer("orders", 0, 2).await;
    assert_eq!(values(&nodes.fetch_all(2, "orders").await), ["kept"]);
    nodes.produce(2, "orders", v1::Acks::QuorumFsync, "more", 10_000).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_swap_addresses_keep_their_ids_with_and_without_tls() {
    for has_certificates in [false, true] {
        let mut nodes = Nodes::prepare(|_| {});
        let pki = tempfile::tempdir().unwrap();
        let authority = TestCa::new(pki.path(), "authority");
        for index in (0..3).filter(|_| has_certificates) {
            let name = format!("node-{index}");
            let issued = authority.issue(pki.path(), &name, &certs::node(index as u64 + 1));
            let tls = &mut nodes.config(index).internal_tls;
            tls.cert_file = Some(issued.certificate);
            tls.key_file = Some(issued.key);
            tls.ca_file = Some(authority.file.clone());
        }
        nodes.run_all().await;
        let cluster = nodes.cluster_id(0);
        nodes.stop_all().await;
        let addresses = nodes.seeds();
        for index in 0..3 {
            nodes.config(index).listen.internal = addresses[(index + 1) % 3].clone();
        }
        nodes.run_all().await;
        for index in 0..3 {
            assert_eq!(nodes.broker(index).node().id(), index as u64 + 1);
            assert_eq!(nodes.cluster_id(index), cluster);
        }
        nodes.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_node_reports_the_unreachable_seeds() {
    let mut nodes = Nodes::start(|_| {}).await;
    let missing = nodes.seeds()[0].clone();
    nodes.stop_all().await;
    nodes.run(2).await;
    nodes.wait_until_blocked_by(2, &["not caught up yet", &missing, "--seeds"]).await;
    nodes.run_all().await;
}

/// Returns the reason code with which getting a topic fails, or an empty string on success.
async fn get_topic_error(nodes: &Nodes, index: usize, name: &str) -> String {
    let get = v1::TopicServiceGetRequest { name: name.into() };
    let refused = nodes.clients(index).topics().get(get).await;
    refused.map_or_else(|status| reason(&status), |_| String::new())
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_node_serves_no_stale_metadata() {
    let mut nodes = Nodes::start(|_| {}).await;
    create(&nodes, 2, 3).await;
    nodes.clients(0).create_topic("again", 1).await;
    nodes.stop(2).await;
    let more = v1::TopicServiceUpdateRequest {
        name: "orders".into(),
        partitions: 4,
        ..Default::default()
    };
    nodes.clients(0).topics().update(more).await.unwrap();
    let delete = v1::TopicServiceDeleteRequest { name: "again".into() };
    nodes.clients(0).topics().delete(delete).await.unwrap();
    nodes.clients(0).create_topic("again", 1).await;
    let id = nodes.broker(0).node().shared_view().topics.get("again").unwrap().id.clone();
    nodes.stop_all().await;
    // Restarted without its peers, the node cannot know which metadata changes it missed.
    nodes.run(2).await;
    for name in ["orders", "again", "never"] {
        assert_eq!(get_topic_error(&nodes, 2, name).await, "NOT_READY", "{name}");
    }
    let clients = nodes.clients(2);
    let list = clients.topics().list(v1::TopicServiceListRequest::default()).await.unwrap_err();
    assert_eq!(reason(&list), "NOT_READY");
    for (topic, topic_id, partition) in
        [("orders", "", 0), ("orders", "", 3), ("again", "", 0), ("again", &*id, 0)]
    {
        let fetch = v1::FetchRequest {
            topic: topic.into(),
            topic_id: topic_id.into(),
            partition,
            ..Default::default()
        };
        let refused = clients.consumer().fetch(fetch).await.unwrap_err();
        assert_eq!(reason(&refused), "NOT_READY", "{topic} {topic_id} {partition}");
    }
    nodes.run_all().await;
    let get = v1::TopicServiceGetRequest { name: "orders".into() };
    let topic = nodes.clients(2).topics().get(get).await.unwrap().into_inner().topic.unwrap();
    assert_eq!(topic.partitions.len(), 4);
    assert_eq!(fetch_error_by_id(&nodes, &id).await, "");
    assert_eq!(fetch_error_by_id(&nodes, "another").await, "TOPIC_ID_MISMATCH");
    assert_eq!(get_topic_error(&nodes, 2, "never").await, "UNKNOWN_TOPIC");
}

/// Returns the reason code with which a fetch of the recreated topic by `id` fails, or an empty
/// string on success.
async fn fetch_error_by_id(nodes: &Nodes, id: &str) -> String {
    let fetch =
        v1::FetchRequest { topic: "again".into(), topic_id: id.into(), ..Default::default() };
    let fetched = nodes.clients(2).consumer().fetch(fetch).await;
    fetched.map_or_else(|status| reason(&status), |_| String::new())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn second_cluster_at_the_addresses_of_removed_nodes_is_reported() {
    let mut nodes = Nodes::start(|_| {}).await;
    let cluster = nodes.cluster_id(0);
    let original_seeds = nodes.seeds();
    for index in 0..3 {
        let new = nodes.prepare_extra_node();
        let members: Vec<String> =
            (index..new).map(|at| nodes.config(at).listen.internal.clone()).collect();
        nodes.config(new).node.seeds = members;
        nodes.run(new).await;
        soon("joining", nodes.broker(new).wait_ready()).await;
        let request = v1::RemoveNodeRequest { node_id: index as u64 + 1 };
        nodes.clients(new).cluster().remove_node(request).await.unwrap();
        soon("the old node exiting", nodes.broker(index).wait_fatal()).await;
        nodes.stop(index).await;
        nodes.wipe(index);
    }
    assert_eq!(nodes.broker(5).node().other_clusters(), Vec::<String>::new());
    // The old machines restart with empty disks and their old configuration.
    for index in 0..3 {
        nodes.run(index).await;
    }
    until("the other cluster bootstrapping", || async { !nodes.cluster_id(0).is_empty() }).await;
    let other = nodes.cluster_id(0);
    assert_ne!(other, cluster);
    until("the first cluster detecting the second", || async {
        let found = nodes.broker(5).node().other_clusters();
        original_seeds
            .iter()
            .all(|at| found.iter().any(|line| line.contains(at) && line.contains(&other)))
    })
    .await;
    for index in 0..3 {
        nodes.stop(index).await;
    }
    until("the second cluster no longer being reported", || async {
        nodes.broker(5).node().other_clusters().is_empty()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_of_a_running_cluster_stays_out_of_it() {
    let (mut original, mut copy) = (Nodes::start(|_| {}).await, Nodes::prepare(|_| {}));
    create(&original, 1, 3).await;
    original.clients(0).publish("orders", 0, &["both"]).await;
    original.stop_all().await;
    for index in 0..3 {
        let from = original.config(index).node.data_dir.join(".");
        let to = &copy.config(index).node.data_dir;
        assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success());
    }
    original.run_all().await;
    original.clients(0).publish("orders", 0, &["original"]).await;

    // First with the original's seeds, as if its configuration had been copied too.
    let own_seeds = std::mem::replace(&mut copy.config(0).node.seeds, original.seeds());
    copy.run(0).await;
    copy.wait_until_blocked_by(0, &["is a copy of the node that is running at"]).await;
    copy.stop(0).await;
    copy.config(0).node.seeds = own_seeds;
    // At a later start, a node still begins with the addresses of its bootstrap record.
    for value in ["copy", "again"] {
        copy.run_all().await;
        copy.clients(0).publish("orders", 0, &[value]).await;
        assert_eq!(values(&copy.fetch_all(0, "orders").await)[..2], ["both", "copy"]);
        copy.stop_all().await;
    }
    original.clients(0).publish("orders", 0, &["later"]).await;
    assert_eq!(values(&original.fetch_all(0, "orders").await), ["both", "original", "later"]);
    let view = original.broker(0).node().shared_view();
    assert!(view.nodes.values().map(|node| &node.internal_address).eq(&original.seeds()));
}
