//! The Nodes page: balancing, moves and maintenance, and the metrics of the same state.

use super::*;
use crate::cluster_suite::nodes::{Nodes, index_of, stable_leaders};

#[tokio::test(flavor = "multi_thread")]
async fn balancing_is_switched_and_a_node_is_drained() {
    let site = WebBroker::start().await;
    let after =
        async |path: &str, form: &str| text(&site.page(&site.submit(path, form).await).await);
    let first = text(&site.page("/nodes").await);
    assert!(first.contains("Balancing on") && first.contains("(this one) - voter"), "{first}");
    let off = after("/balance", "mode=off").await;
    assert!(off.contains("Balancing off") && off.contains("Turn on"), "{off}");
    let cancelled = after("/balance/cancel", "").await;
    assert!(cancelled.contains("No move could be cancelled"), "{cancelled}");

    for (path, form, why) in [
        ("/balance", "mode=auto", "must be on or off"),
        ("/nodes/1/drain", "duration=30", "unit"),
        ("/nodes/1/drain", "duration=0s", "must be longer than 0"),
        ("/nodes/1/drain", "duration=31d", "a maintenance lasts at most 30 days"),
        ("/nodes/9/drain", "duration=1h", "node 9"),
    ] {
        let response = site.send_request("POST", path, "", form).await;
        assert!((400..500).contains(&response.code) && response.body.contains(why), "{response:?}");
    }
    let drained = after("/nodes/1/drain", "duration=2+hours").await;
    assert!(
        drained.contains("(this one) drained") && drained.contains("Drained until"),
        "{drained}"
    );
    let undone = after("/nodes/1/undrain", "").await;
    assert!(undone.contains("(this one) alive") && !undone.contains("Drained until"), "{undone}");
}

#[tokio::test(flavor = "multi_thread")]
async fn move_to_a_stopped_node_is_shown_and_measured_until_it_is_cancelled() {
    let mut nodes = Nodes::start(|config| {
        stable_leaders(config);
        config.web.listen = Some("127.0.0.1:0".into());
        config.metrics_compact = true;
        // The move never finishes.
        config.cluster_move_bytes_per_second = 1;
    })
    .await;
    let create = v1::TopicServiceCreateRequest {
        name: "orders".into(),
        partitions: 3,
        replication_factor: 1,
        ..Default::default()
    };
    nodes.clients(0).topics().create(create).await.unwrap();
    nodes.wait_for_replicas("orders").await;
    let from = nodes.leader(nodes.groups("orders")[0]).await;
    let (from_id, to_id) = (from as u64 + 1, (from as u64 + 1) % 3 + 1);
    let (clients, value) = (nodes.clients(from), "x".repeat(600_000));
    for _ in 0..8 {
        clients.publish("orders", 0, &[&value]).await;
    }
    let request = v1::ReassignPartitionRequest {
        topic: "orders".into(),
        node_ids: vec![to_id],
        ..Default::default()
    };
    clients.cluster().reassign_partition(request).await.unwrap();
    nodes.stop(index_of(to_id)).await;

    let broker = nodes.broker(from);
    let send = async |method: &str, path: &str| {
        send_request(broker.web_addr().unwrap(), method, path, "host: localhost\r\n", "").await
    };
    let shows = async |expected: &str| text(&send("GET", "/nodes").await.body).contains(expected);
    let reports = async |expected: &[&str]| {
        let (_, page) = http_get(broker.http_addr(), "/metrics").await;
        expected.iter().all(|sample| page.contains(&format!("\nhighwater_{sample}")))
    };
    let row = format!("orders/0 {from_id} {to_id} placed by a user");
    until("the move", || shows(&row)).await;
    let waits_for = format!("node {to_id} is down");
    until("its obstacle", || shows(&waits_for)).await;
    let samples = [
        "balancing 1\n",
        "partitions_moving 1\n",
        "moves_waiting 1\n",
        "links_broken 0\n",
        // The stopped node has the only replica of another partition.
        "partitions_leaderless 1\n",
        r#"partition_leaderless{topic="orders","#,
        r#"partition_high_watermark{topic="orders",partition=""} 8"#,
    ];
    until("the metrics", || reports(&samples)).await;

    until("a cancellation", || async { send("POST", "/balance/cancel").await.code == 303 }).await;
    until("the end of the move", || shows("No partition is moving")).await;
    assert!(reports(&["partitions_moving 0\n"]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn configuration_of_any_node_is_shown_without_secrets() {
    let mut nodes = Nodes::start(|config| {
        config.web.listen = Some("127.0.0.1:0".into());
        let source = config.mirrors.sources.entry("old".to_owned()).or_default();
        source.servers = vec![highwater_testing::free_address()];
        source.user = Some("<b>copier".to_owned());
        source.password = Some("hunter2".to_owned());
    })
    .await;
    let console = nodes.broker(0).web_addr().unwrap();
    let get = async |node: u64| {
        send_request(
            console,
            "GET",
            &format!("/nodes/{node}/configuration"),
            "host: localhost\r\n",
            "",
        )
        .await
    };
    for node in [1, 3] {
        let address = format!("listen.internal {}", nodes.seeds()[index_of(node)]);
        until("the configuration", || async {
            let page = get(node).await.body;
            assert!(!page.contains("hunter2"), "{page}");
            [address.as_str(), "old.user &lt;b&gt;copier", "old.password ***"]
                .into_iter()
                .all(|expected| text(&page).contains(expected))
        })
        .await;
    }
    assert!(get(9).await.body.contains("there is no node 9"));
    nodes.stop(2).await;
    until("an error", || async { get(3).await.body.contains("node 3 did not respond") }).await;
}
