//! The schema registry on several nodes: consistency between them, races, and leader changes.

use std::collections::BTreeMap;

use futures::future::join_all;
use highwater_proto::v1;
use highwater_proto::v1::schema_service_client::SchemaServiceClient;
use highwater_proto::v1::schema_service_get_schema_request::Key;
use highwater_testing::Cluster;
use tonic::transport::Channel;

use crate::harness::{Clients, reason, soon};

const TOPIC: &str = "__schemas";

/// A client that talks to one node only. Its errors are their reasons.
#[derive(Clone)]
struct Node(SchemaServiceClient<Channel>);

impl Node {
    fn all(cluster: &Cluster) -> Vec<Self> {
        let connect = |address: &str| Clients::connect(address.parse().unwrap()).channel();
        cluster.servers().split(',').map(|it| Self(SchemaServiceClient::new(connect(it)))).collect()
    }

    async fn register(&self, subject: &str, text: &str) -> Result<v1::SchemaVersion, String> {
        let definition = Some(v1::SchemaDefinition { text: text.into(), ..Default::default() });
        let subject = subject.to_owned();
        let request =
            v1::SchemaServiceRegisterRequest { subject, definition, ..Default::default() };
        let response = soon("a registration", self.0.clone().register(request)).await;
        Ok(response.map_err(|status| reason(&status))?.into_inner().version.unwrap())
    }

    async fn text_of(&self, id: i32) -> Result<String, String> {
        let request =
            v1::SchemaServiceGetSchemaRequest { key: Some(Key::Id(id)), serialized: false };
        let response = soon("a lookup by ID", self.0.clone().get_schema(request)).await;
        let version = response.map_err(|status| reason(&status))?.into_inner().version.unwrap();
        Ok(version.definition.unwrap().text)
    }

    async fn latest(&self, subject: &str) -> Result<i32, String> {
        let subject = subject.to_owned();
        let request =
            v1::SchemaServiceGetVersionRequest { subject, version: -1, ..Default::default() };
        let response = soon("the latest version", self.0.clone().get_version(request)).await;
        Ok(response.map_err(|status| reason(&status))?.into_inner().version.unwrap().version)
    }
}

/// Returns a record with one field, as the registry prints it.
fn record(field: &str, default: &str) -> String {
    format!(
        r#"{{"type":"record","name":"Order","fields":[{{"name":"{field}","type":"int"{default}}}]}}"#
    )
}

fn optional(number: usize) -> String {
    record(&format!("f{number}"), r#","default":0"#)
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_resolve_on_every_node_through_leader_changes_and_restarts() {
    // One of the four nodes has no replica of the topic.
    let cluster = Cluster::start(4).await;
    let mut registered = BTreeMap::new();
    for round in 0..4 {
        let nodes = Node::all(&cluster);
        for node in &nodes {
            let text = optional(registered.len());
            let id = node.register("orders-value", &text).await.unwrap().id;
            assert_eq!(registered.insert(id, text), None);
            for (other, (id, text)) in
                nodes.iter().flat_map(|it| registered.iter().rev().map(move |all| (it, all)))
            {
                assert_eq!(other.text_of(*id).await.as_ref(), Ok(text));
            }
        }
        assert_eq!(nodes[round].text_of(1_000).await, Err("UNKNOWN_SCHEMA".to_owned()));
        match round {
            0 => _ = cluster.move_leader(TOPIC, 0).await,
            1 => {
                let leader = cluster.leader_of(TOPIC, 0).await;
                cluster.kill(leader).await;
                cluster.start_node(leader).await;
            }
            2 => {
                for index in 0..4 {
                    cluster.restart(index).await;
                }
            }
            _ => assert_eq!(nodes[0].latest("orders-value").await, Ok(16)),
        }
    }
    assert!(registered.into_keys().eq(1..=16));
}

#[tokio::test(flavor = "multi_thread")]
async fn of_concurrent_incompatible_schemas_exactly_one_is_registered() {
    let cluster = Cluster::start(3).await;
    let nodes = Node::all(&cluster);
    let register_all = async |subject: &str, text: fn(usize) -> String| {
        let texts: Vec<String> = (0..12).map(text).collect();
        let nodes = nodes.iter().cycle();
        join_all(nodes.zip(&texts).map(|(node, text)| node.register(subject, text))).await
    };

    let results = register_all("incompatible", |number| record(&format!("f{number}"), "")).await;
    let rejected = results.iter().filter(|it| **it == Err("INCOMPATIBLE_SCHEMA".to_owned()));
    assert_eq!((rejected.count(), results.iter().flatten().count()), (11, 1), "{results:?}");

    let results = register_all("compatible", optional).await;
    let mut versions: Vec<i32> = results.into_iter().map(|it| it.unwrap().version).collect();
    versions.sort_unstable();
    assert!(versions.into_iter().eq(1..=12));

    let results = register_all("equal", |_| optional(99)).await;
    assert!(results.iter().all(|it| it.is_ok() && *it == results[0]), "{results:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_leader_known_schemas_are_served_and_nothing_is_reported_missing() {
    let cluster = Cluster::start(3).await;
    let node = Node::all(&cluster).remove(0);
    let version = node.register("orders-value", &optional(0)).await.unwrap();
    assert_eq!(node.text_of(2).await, Err("UNKNOWN_SCHEMA".to_owned()));
    cluster.kill(1).await;
    cluster.kill(2).await;

    assert_eq!(node.text_of(version.id).await, Ok(optional(0)));
    assert_eq!(node.latest("orders-value").await, Ok(1));
    assert_eq!(node.register("orders-value", &optional(0)).await, Ok(version));
    let (by_id, by_subject) = tokio::join!(node.text_of(2), node.latest("refunds-value"));
    assert_eq!(
        (by_id.unwrap_err(), by_subject.unwrap_err()),
        ("NOT_READY".into(), "NOT_READY".into())
    );
}
