//! Integration with operations tools: scraped metrics and service manager notifications.

use highwater_client::GroupOffset;
use highwater_testing::free_address;
use tokio::net::UnixDatagram;

use super::nodes::Nodes;
use super::processes::Process;
use crate::harness::*;

#[tokio::test(flavor = "multi_thread")]
async fn only_the_coordinator_exports_group_lag_across_all_leaders() {
    let nodes = Nodes::start(|_| {}).await;
    nodes.clients(0).create_topic("orders", 3).await;
    let client = nodes.client(0).await;
    let producer = client.producer("orders").build();
    for number in 0..30 {
        producer.send((format!("customer-{number}"), "placed")).await.unwrap().await.unwrap();
    }
    let admin = client.admin();
    let done = |partition| GroupOffset { topic: "orders".into(), partition, offset: 1 };
    admin.commit_group_offsets("billing", &[done(0), done(1), done(2)]).await.unwrap();
    let described = admin.describe_group("billing").await.unwrap();
    let behind: i64 = described.partitions.iter().map(|partition| partition.lag).sum();
    assert_eq!(behind, 27);
    let pages = || async {
        let mut pages = String::new();
        for broker in nodes.running() {
            pages += &http_get(broker.http_addr(), "/metrics").await.1;
        }
        pages
    };
    let expected = "highwater_group_lag_records{group=\"billing\",topic=\"orders\"} 27\n";
    // A node may be scraped before it knows all partition leaders.
    until("the lag", || async { pages().await.contains(expected) }).await;
    let pages = pages().await;
    assert_eq!(pages.matches("highwater_group_lag_records{").count(), 1, "only its coordinator");
    assert_eq!(pages.matches("highwater_group_lag_seconds{").count(), 1);
    let in_sync = "highwater_partition_in_sync_replicas{topic=\"orders\",partition=\"0\"} 3\n";
    assert_eq!(pages.matches(in_sync).count(), 1, "only the leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn service_manager_is_notified_while_the_node_waits_for_peers() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let manager = UnixDatagram::bind(&path).unwrap();
    let (own, other) = (free_address(), free_address());
    let flags = ["--node-id=1", "--kafka-listen=off", &format!("--seeds={own},{other}")];
    let mut broker = Process::prepare(dir.path().join("data"), &own, &flags.map(str::to_owned));
    broker.variables.push(("NOTIFY_SOCKET", path));
    broker.run();
    let notification = async |expected: &str| {
        let mut buffer = [0; 4_096];
        soon(expected, async {
            loop {
                let length = manager.recv(&mut buffer).await.unwrap();
                let message = String::from_utf8_lossy(&buffer[..length]).into_owned();
                if message.starts_with(expected) {
                    return message;
                }
            }
        })
        .await
    };
    assert_eq!(notification("READY=").await, "READY=1");
    let status = notification("STATUS=waiting").await;
    assert!(!status.contains('\n'), "{status}");
    broker.terminate();
    notification("STOPPING=1").await;
    assert!(broker.wait_exit().await.success());
}
