//! Cluster bootstrap happens once, and only when all seeds are reachable, empty and in agreement.

use std::collections::BTreeSet;

use highwater_broker::Broker;
use highwater_proto::internal;
use highwater_proto::internal::node_service_client::NodeServiceClient;
use highwater_proto::v1;
use highwater_testing::free_address;
use tonic::transport::{Channel, Endpoint};

use super::nodes::*;
use crate::harness::*;

fn internal_calls(nodes: &Nodes, index: usize) -> NodeServiceClient<Channel> {
    let address = nodes.broker(index).internal_addr();
    NodeServiceClient::new(
        Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy(),
    )
}

/// Asserts that the three nodes form one cluster with the ids 1 to 3.
fn assert_one_cluster(nodes: &Nodes) {
    let ids: BTreeSet<String> = (0..3).map(|index| nodes.cluster_id(index)).collect();
    assert_eq!(ids.len(), 1, "one cluster: {ids:?}");
    assert!(!ids.contains(""));
    for index in 0..3 {
        let node = nodes.broker(index).node();
        assert_eq!(node.id(), index as u64 + 1);
        assert_eq!(node.shared_view().nodes.keys().copied().collect::<Vec<_>>(), [1, 2, 3]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_waits_for_all_seeds_in_any_start_order() {
    for order in [[2, 1, 0], [0, 2, 1]] {
        let mut nodes = Nodes::prepare(|_| {});
        let missing = nodes.seeds()[order[2]].clone();
        nodes.run(order[0]).await;
        nodes.run(order[1]).await;
        for index in [order[0], order[1]] {
            nodes.wait_until_blocked_by(index, &["waiting for every seed", &missing]).await;
            assert_eq!(nodes.cluster_id(index), "");
            let http = nodes.broker(index).http_addr();
            let (code, body) = http_get(http, "/readyz?verbose").await;
            assert_eq!(code, 503);
            assert!(body.contains(&missing), "{body}");
            let create = v1::TopicServiceCreateRequest { name: "x".into(), ..Default::default() };
            let refused = nodes.clients(index).topics().create(create).await.unwrap_err();
            assert_eq!(reason(&refused), "NOT_READY");
            assert!(refused.message().contains(&missing), "{refused}");
            let list = v1::TopicServiceListRequest::default();
            let refused = nodes.clients(index).topics().list(list).await.unwrap_err();
            assert_eq!(reason(&refused), "NOT_READY");
        }
        nodes.run(order[2]).await;
        nodes.all_ready().await;
        assert_one_cluster(&nodes);
        let original_id = nodes.cluster_id(0);
        nodes.stop_all().await;
        nodes.run_all().await;
        assert_one_cluster(&nodes);
        assert_eq!(nodes.cluster_id(0), original_id, "the cluster must bootstrap only once");
        nodes.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conflicting_seed_lists_block_bootstrap_and_are_reported() {
    let mut nodes = Nodes::prepare(|_| {});
    let ordered = nodes.seeds();
    let reversed: Vec<String> = ordered.iter().rev().cloned().collect();
    nodes.config(2).node.seeds = reversed.clone();
    for index in 0..3 {
        nodes.run(index).await;
    }
    let (ordered_text, reversed_text) = (format!("{ordered:?}"), format!("{reversed:?}"));
    for index in 0..3 {
        nodes
            .wait_until_blocked_by(index, &["different seed list", &ordered_text, &reversed_text])
            .await;
    }
    for index in 0..3 {
        assert_eq!(nodes.cluster_id(index), "");
    }
    // Once the list is corrected, the node's position in it determines its id as usual.
    nodes.stop(2).await;
    nodes.config(2).node.seeds = ordered;
    nodes.run_all().await;
    assert_one_cluster(&nodes);
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_seed_neither_votes_nor_bootstraps() {
    let mut nodes = Nodes::start(|_| {}).await;
    nodes.clients(0).create_topic("orders", 1).await;
    let group = nodes.groups("orders")[0];
    let cluster = nodes.cluster_id(0);
    nodes.stop(2).await;
    nodes.wipe(2);
    nodes.run(2).await;
    nodes.wait_until_blocked_by(2, &[&cluster, "this data directory is empty"]).await;
    nodes.clients(0).publish("orders", 0, &["two of three"]).await;
    assert_eq!(nodes.cluster_id(2), "");
    assert!(nodes.broker(2).node().replica(group).is_none());
    // The wiped node does not vote, so stopping another node loses the majority.
    nodes.stop(1).await;
    until("the last member stepping down", || async {
        !nodes.replica(0, group).is_leader() && nodes.broker(0).node().metadata_leader() != 1
    })
    .await;
    let refused = nodes.produce(0, "orders", v1::Acks::Leader, "alone", 1_000).await.unwrap_err();
    assert_eq!(refused.reason, "NOT_LEADER");
    nodes.wait_until_blocked_by(2, &[&cluster, "this data directory is empty"]).await;
    nodes.run(1).await;
    soon("readiness", nodes.broker(1).wait_ready()).await;
    let ack = nodes.clients(1).publish("orders", 0, &["two again"]).await;
    assert_eq!(ack.base_offset, 1);
}

/// Returns the member entry that a node would have in a new cluster.
async fn member(nodes: &Nodes, index: usize) -> internal::FoundingMember {
    let request = internal::GetFoundingStateRequest { seeds: nodes.seeds(), ..Default::default() };
    let response = internal_calls(nodes, index).get_founding_state(request).await.unwrap();
    let mut member = response.into_inner().member.unwrap();
    member.node_id = index as u64 + 1;
    member
}

async fn promise(nodes: &Nodes, index: usize, founding: &internal::Founding) {
    let request = internal::PromiseFoundingRequest { founding: Some(founding.clone()) };
    internal_calls(nodes, index).promise_founding(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_resumes_after_a_crash_between_promise_and_confirmation() {
    for is_confirmed in [false, true] {
        let mut nodes = Nodes::prepare(|_| {});
        // Run one node at a time, so that they cannot bootstrap on their own.
        let mut members = Vec::new();
        for index in 0..3 {
            nodes.run(index).await;
            members.push(member(&nodes, index).await);
            nodes.stop(index).await;
        }
        let founding = internal::Founding {
            cluster_id: "promised".into(),
            members,
            seeds: nodes.seeds(),
            feature_level: 1,
            auth_is_on: false,
        };
        for index in [1, 2, 0] {
            nodes.run(index).await;
            promise(&nodes, index, &founding).await;
            if index == 0 && is_confirmed {
                let request = internal::ConfirmFoundingRequest { cluster_id: "promised".into() };
                internal_calls(&nodes, 0).confirm_founding(request).await.unwrap();
            }
            nodes.stop(index).await;
        }
        for index in [2, 1, 0] {
            nodes.run(index).await;
        }
        nodes.all_ready().await;
        assert_one_cluster(&nodes);
        assert_eq!(nodes.cluster_id(1), "promised");
        nodes.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_promises_are_rejected_and_not_stored() {
    let mut nodes = Nodes::prepare(|_| {});
    nodes.run(1).await;
    let own = member(&nodes, 1).await;
    let founding = |change: &dyn Fn(&mut internal::Founding)| {
        let mut founding = internal::Founding {
            cluster_id: "c".into(),
            members: vec![own.clone()],
            seeds: nodes.seeds(),
            feature_level: 1,
            auth_is_on: false,
        };
        change(&mut founding);
        internal::PromiseFoundingRequest { founding: Some(founding) }
    };
    let bad = [
        founding(&|founding| founding.seeds.reverse()),
        founding(&|founding| founding.members.clear()),
        founding(&|founding| founding.members[0].incarnation = "another".into()),
        founding(&|founding| founding.members[0].node_id = 7),
        founding(&|founding| founding.cluster_id.clear()),
        internal::PromiseFoundingRequest { founding: None },
    ];
    let mut calls = internal_calls(&nodes, 1);
    for request in bad {
        let text = format!("{request:?}");
        let refused = calls.promise_founding(request).await.expect_err(&text);
        assert_eq!(reason(&refused), "INVALID_ARGUMENT", "{text}");
    }
    let request = internal::ConfirmFoundingRequest { cluster_id: "c".into() };
    assert_eq!(reason(&calls.confirm_founding(request).await.unwrap_err()), "INVALID_ARGUMENT");
    let state = calls.get_founding_state(internal::GetFoundingStateRequest::default()).await;
    assert_eq!(state.unwrap().into_inner().promised_cluster_id, "");
}

/// Spells a loopback address with the host name `localhost`.
fn as_localhost(address: &str) -> String {
    address.replace("127.0.0.1", "localhost")
}

#[tokio::test(flavor = "multi_thread")]
async fn node_recognises_its_own_seed_under_any_host_name() {
    let own = free_address();
    let other_spelling = as_localhost(&own);
    for seeds in [vec![other_spelling.clone()], vec![own.clone(), other_spelling.clone()]] {
        let dir = tempfile::tempdir().unwrap();
        let mut config = quick_config(&dir);
        config.node.seeds.clone_from(&seeds);
        config.listen.internal.clone_from(&own);
        // The second iteration checks that the node keeps its id after a restart.
        for _ in 0..2 {
            let broker = Broker::start(config.clone()).await.unwrap();
            soon("a cluster of one", broker.wait_ready()).await;
            assert_eq!(broker.node().id(), 1, "{seeds:?}");
            assert_eq!(broker.node().shared_view().nodes.len(), 1, "{seeds:?}");
            soon("stopping", broker.stop()).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn seed_lists_with_different_names_for_the_same_hosts_match() {
    let mut nodes = Nodes::prepare(|_| {});
    let seeds = nodes.seeds();
    nodes.config(1).node.seeds = seeds.iter().map(|seed| as_localhost(seed)).collect();
    nodes.config(2).node.seeds[0] = as_localhost(&seeds[0]);
    nodes.run_all().await;
    assert_one_cluster(&nodes);
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_advertised_address_blocks_bootstrap() {
    let mut nodes = Nodes::prepare(|_| {});
    let (nowhere, elsewhere) = (free_address(), nodes.seeds()[0].clone());
    for advertised in [nowhere, elsewhere] {
        nodes.config(1).listen.internal_advertise = Some(advertised.clone());
        for index in 0..3 {
            nodes.run(index).await;
        }
        for index in [0, 2] {
            nodes.wait_until_blocked_by(index, &["listen.internal_advertise", &advertised]).await;
            assert_eq!(nodes.cluster_id(index), "");
        }
        nodes.stop_all().await;
    }
    nodes.config(1).listen.internal_advertise = None;
    nodes.run_all().await;
    assert_one_cluster(&nodes);
}
