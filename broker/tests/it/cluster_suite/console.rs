//! The console of any node shows and modifies the whole cluster.

use std::time::Duration;

use highwater_proto::v1;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::nodes::Nodes;
use crate::harness::*;
use crate::web::decoding::{Registry, avro, order};

async fn send_request(nodes: &Nodes, index: usize, method: &str, path: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(nodes.broker(index).web_addr().unwrap()).await.unwrap();
    let length = body.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    soon("a response", stream.read_to_string(&mut response)).await.unwrap();
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn console_of_any_node_lists_and_resets_every_group() {
    let nodes = Nodes::start(|config| config.web.listen = Some("127.0.0.1:0".into())).await;
    nodes.clients(0).create_topic("orders", 1).await;
    nodes.clients(0).publish("orders", 0, &["a", "b"]).await;
    // Three groups are unlikely to share one coordinator.
    let offset = v1::CommittedOffset { topic: "orders".into(), offset: 2, ..Default::default() };
    for group in ["billing", "shipping", "reports"] {
        let commit =
            v1::CommitOffsetsRequest { group: group.into(), offsets: vec![offset.clone()] };
        soon("committing", async {
            while !try_commit(&nodes, &commit).await {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    }
    for index in 0..3 {
        until("all groups", || async {
            let page = send_request(&nodes, index, "GET", "/groups", "").await;
            ["billing", "shipping", "reports"].iter().all(|group| page.contains(group))
        })
        .await;
        for group in ["billing", "shipping", "reports"] {
            let form = format!("topic=orders&to={}", index % 2);
            let path = format!("/groups/{group}/reset");
            let moved = send_request(&nodes, index, "POST", &path, &form).await;
            assert!(moved.starts_with("HTTP/1.1 303"), "{moved}");
            let page =
                send_request(&nodes, (index + 1) % 3, "GET", &format!("/groups/{group}"), "").await;
            assert!(page.contains(&format!("<strong>{} event", 2 - index % 2)), "{page}");
        }
    }
}

/// Tries the commit at each node. Returns whether one of them, the coordinator, accepted it.
async fn try_commit(nodes: &Nodes, commit: &v1::CommitOffsetsRequest) -> bool {
    for index in 0..3 {
        if nodes.clients(index).groups().commit_offsets(commit.clone()).await.is_ok() {
            return true;
        }
    }
    false
}

#[tokio::test(flavor = "multi_thread")]
async fn console_does_not_show_unavailable_partitions_and_coordinators_as_empty() {
    let mut nodes = Nodes::start(|config| config.web.listen = Some("127.0.0.1:0".into())).await;
    nodes.clients(0).create_topic("orders", 1).await;
    nodes.clients(0).publish("orders", 0, &["a", "b"]).await;
    let offset = v1::CommittedOffset { topic: "orders".into(), offset: 1, ..Default::default() };
    let commit = v1::CommitOffsetsRequest { group: "billing".into(), offsets: vec![offset] };
    until("the commit", || try_commit(&nodes, &commit)).await;
    for index in [2, 1] {
        nodes.stop(index).await;
    }
    for (path, present, hidden) in [
        ("/topics/orders/groups", "<dt>Events</dt><dd>unknown</dd>", "No consumer group reads"),
        ("/groups", "no coordinator responded", "No groups found"),
    ] {
        until(path, || async {
            let page = send_request(&nodes, 0, "GET", path, "").await;
            page.contains(present) && !page.contains(hidden)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn console_of_any_node_shows_rates_and_deletes_groups() {
    let nodes = Nodes::start(|config| config.web.listen = Some("127.0.0.1:0".into())).await;
    nodes.clients(0).create_topic("orders", 1).await;
    let commit = async |group: &str, offset| {
        let offset = v1::CommittedOffset { topic: "orders".into(), offset, ..Default::default() };
        let request = v1::CommitOffsetsRequest { group: group.into(), offsets: vec![offset] };
        until("the commit", || try_commit(&nodes, &request)).await;
    };
    let is_moving = |page: &str, label: &str| {
        let rate = page.split(&format!("<dt>{label}</dt><dd>")).nth(1).unwrap_or("unknown");
        rate.starts_with(|first: char| first.is_ascii_digit()) && !rate.starts_with("0/s")
    };
    for index in 0..3 {
        until("the rates", || async {
            let request = v1::ProduceRequest {
                topic: "orders".into(),
                records: vec![record("event")],
                ..Default::default()
            };
            if let Ok(response) = nodes.clients(0).producer().produce(request).await {
                commit("billing", response.get_ref().acks[0].base_offset).await;
            }
            let page = send_request(&nodes, index, "GET", "/", "").await;
            is_moving(&page, "Published") && is_moving(&page, "Consumed")
        })
        .await;
    }
    // At least two of these deletions are forwarded to the coordinator.
    for index in 0..3 {
        commit("reports", 0).await;
        until("the deletion", || async {
            let response =
                send_request(&nodes, index, "POST", "/groups/reports/delete", "shown=:").await;
            // A change of coordinator may hide that an earlier attempt succeeded.
            response.starts_with("HTTP/1.1 303") || response.starts_with("HTTP/1.1 404")
        })
        .await;
        until("the group being gone", || async {
            !send_request(&nodes, index, "GET", "/groups", "").await.contains("reports")
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_node_is_one_line_and_degraded_differs_from_down() {
    let mut nodes = Nodes::start(|config| config.web.listen = Some("127.0.0.1:0".into())).await;
    nodes.clients(0).create_topic("orders", 4).await;
    for (dead_nodes, verdict) in
        [(1, r#"busy"><h1>The cluster is degraded"#), (2, r#"bad"><h1>The cluster is down"#)]
    {
        nodes.stop(3 - dead_nodes).await;
        until(verdict, || async {
            let page = send_request(&nodes, 0, "GET", "/", "").await;
            page.contains(verdict)
                && page.matches("is unreachable</strong> since").count() == dead_nodes
                && page.matches(r#""Data">unknown<"#).count() == dead_nodes
                && !page.contains("orders/")
                && !page.contains("catching up")
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_decodes_with_a_schema_that_another_has_just_registered() {
    let nodes = Nodes::start(|config| config.web.listen = Some("127.0.0.1:0".into())).await;
    nodes.clients(0).create_topic("orders", 1).await;
    for index in 0..3 {
        until("the topic", || async {
            send_request(&nodes, index, "GET", "/topics/orders", "")
                .await
                .contains("no events here")
        })
        .await;
    }
    for round in 0..6 {
        let fields =
            format!(r#"{{"name":"item{round}","type":"string"}},{{"name":"n","type":"long"}}"#);
        let schema = avro(&format!(r#"{{"type":"record","name":"Order","fields":[{fields}]}}"#));
        let id =
            Registry::new(&nodes.clients(round % 3)).register(&format!("s{round}"), schema).await;
        let records = vec![order(id, "tea", 5)];
        let request = v1::ProduceRequest { topic: "orders".into(), records, ..Default::default() };
        nodes.clients(round % 3).producer().produce(request).await.unwrap();
        let path = format!("/topics/orders/0/{round}/value.json");
        let response = send_request(&nodes, (round + 1) % 3, "GET", &path, "").await;
        assert!(response.ends_with(&format!(r#"{{"item{round}":"tea","n":5}}"#)), "{response}");
    }
}
