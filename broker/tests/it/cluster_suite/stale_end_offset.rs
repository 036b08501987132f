//! A leader that has not yet noticed that it was deposed must not report a stale end offset.

use std::time::Duration;

use highwater_client::NewTopic;
use highwater_proto::v1;

use super::processes::*;
use crate::harness::*;

const TOPIC: &str = "orders";

fn fetch(at: v1::position::At) -> v1::FetchRequest {
    v1::FetchRequest { topic: TOPIC.into(), position: position(at), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_leader_reports_no_stale_end_offset_or_false_out_of_range() {
    let cluster = Processes::start(&["--set=raft.tick_ms=30"]).await;
    let client = cluster.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(1)).await.unwrap();
    publish_in_turn(&client, TOPIC, [("key", "event"); 5]).await;
    for _ in 0..2 {
        let old = cluster.leader(&client, TOPIC, 0).await;
        let address = cluster.nodes[old].client_address.parse().unwrap();
        // Connect first, so that the requests queue up in the socket.
        let clients = Clients::connect(address);
        clients.fetch(TOPIC, 0, start()).await.unwrap();
        cluster.nodes[old].pause();
        let end = publish_in_turn(&client, TOPIC, [("key", "event"); 20]).await;
        let fetches = (0..8).flat_map(|_| {
            let at_end = fetch(v1::position::At::End(v1::position::End {}));
            [at_end, fetch(v1::position::At::Offset(end))]
        });
        let fetches = fetches.map(|request| {
            let mut consumer = clients.consumer();
            async move { consumer.fetch(request).await }
        });
        let mut topics = clients.topics();
        let described = topics.get(v1::TopicServiceGetRequest { name: TOPIC.into() });
        let resumed = async {
            // By then all requests are queued at the paused node, along with its peers' messages.
            tokio::time::sleep(Duration::from_millis(200)).await;
            cluster.nodes[old].resume();
        };
        let all = async { futures::join!(futures::future::join_all(fetches), described, resumed) };
        let (responses, described, ()) = soon("the responses", all).await;
        for fetched in responses {
            let fetched = fetched.unwrap().into_inner();
            assert!(fetched.next_offset >= end, "{} after {end}", fetched.next_offset);
        }
        let described = described.unwrap().into_inner();
        let partition = described.topic.unwrap().partitions.remove(0);
        let is_known = partition.state() != v1::PartitionState::Leaderless
            && partition.state() != v1::PartitionState::Unspecified;
        assert!(!is_known || partition.high_watermark >= end, "{partition:?} after {end}");
    }
}
