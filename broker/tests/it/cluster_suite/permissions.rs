//! Permissions and revocations apply on every node of a cluster.

use futures::StreamExt;
use highwater_client::{Auth, Client, NewTopic, Right, Start, reason};
use highwater_proto::v1::GetBalanceRequest;
use highwater_proto::v1::balance_service_client::BalanceServiceClient;

use super::tls::TestPki;
use crate::harness::*;

#[tokio::test(flavor = "multi_thread")]
async fn revoked_key_is_rejected_by_every_node_and_its_streams_end() {
    let pki = TestPki::new();
    let mut nodes = pki.start_three_nodes().await;
    let socket = nodes.config(0).node.data_dir.join("admin.sock");
    let local = Client::connect(&format!("unix:{}", socket.display())).await.unwrap();
    let admin = local.admin();
    let permission = |text: &str| text.parse::<Right>().unwrap();
    admin.add_user("ada", None, &[permission("admin cluster")]).await.unwrap();
    let permissions = [permission("publish topic orders"), permission("consume topic orders")];
    admin.add_user("shop", None, &permissions).await.unwrap();
    admin.create_topic(NewTopic::new("orders").partitions(3).replication_factor(3)).await.unwrap();
    admin.set_auth(Auth::On).await.unwrap();
    let key = admin.create_key("shop", None).await.unwrap();
    let at = |index: usize| {
        let servers = nodes.broker(index).client_addr().to_string();
        Client::builder().servers(servers).api_key(&key.key)
    };
    let mut streams = Vec::new();
    for index in 0..3 {
        until("the key", || async { at(index).connect().await.is_ok() }).await;
        let client = at(index).connect().await.unwrap();
        for partition in 0..3 {
            // A follower authenticates the caller before it forwards a request.
            let clients = nodes.clients(index);
            let refused = clients.fetch("orders", partition, start()).await.unwrap_err();
            assert_eq!(crate::harness::reason(&refused), "NOT_AUTHENTICATED");
            let events = client.consumer("orders").partitions([partition]).start(Start::Earliest);
            streams.push(events.subscribe().await.unwrap());
        }
        let refused = client.admin().delete_topic("orders").await.unwrap_err();
        assert_eq!(refused.reason(), reason::NOT_ALLOWED, "{refused}");
    }
    admin.revoke_key("shop", &key.id).await.unwrap();
    for mut events in streams {
        let ended = soon("the stream closing after the key's revocation", events.next())
            .await
            .unwrap()
            .unwrap_err();
        assert_eq!(ended.reason(), reason::NOT_AUTHENTICATED, "{ended}");
    }
    for index in 0..3 {
        let refused = at(index).connect().await.unwrap_err();
        assert_eq!(refused.reason(), reason::NOT_AUTHENTICATED, "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn health_and_balance_count_a_hidden_topic_without_naming_it() {
    let pki = TestPki::new();
    let mut nodes = pki.start_three_nodes().await;
    let socket = nodes.config(0).node.data_dir.join("admin.sock");
    let admin = Client::connect(&format!("unix:{}", socket.display())).await.unwrap().admin();
    let permission = |text: &str| text.parse::<Right>().unwrap();
    admin.add_user("ada", None, &[permission("admin cluster")]).await.unwrap();
    let permissions = [permission("see cluster"), permission("see topic orders")];
    admin.add_user("monitor", None, &permissions).await.unwrap();
    for topic in ["orders", "salaries"] {
        // Each node has the only replica of one partition.
        admin.create_topic(NewTopic::new(topic).partitions(3).replication_factor(1)).await.unwrap();
    }
    let key = admin.create_key("monitor", None).await.unwrap().key;
    admin.set_auth(Auth::On).await.unwrap();
    nodes.stop(2).await;

    let report = || async {
        let mut request = tonic::Request::new(highwater_proto::v1::GetHealthRequest {});
        request.metadata_mut().insert("authorization", format!("Bearer {key}").parse().unwrap());
        let report = format!("{:?}", nodes.clients(0).cluster().get_health(request).await);
        assert!(!report.contains("salaries"), "{report}");
        report.contains("of this node's (orders, (hidden))")
    };
    until("the unavailable topics", report).await;

    // The move of the stopped node's partition stays in progress.
    for partition in 0..3 {
        admin.reassign_partition("salaries", partition, &[1, 2], &[]).await.unwrap();
    }
    let balance = || async {
        let mut request = tonic::Request::new(GetBalanceRequest::default());
        request.metadata_mut().insert("authorization", format!("Bearer {key}").parse().unwrap());
        let mut service = BalanceServiceClient::new(nodes.clients(0).channel());
        let report = format!("{:?}", service.get_balance(request).await);
        assert!(!report.contains("salaries"), "{report}");
        report.contains("(hidden)")
    };
    until("the hidden topic's moves", balance).await;
}
