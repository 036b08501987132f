//! Remote reads that involve followers and former leaders.

use highwater_remote::{Fault, MemoryStore};
use kafka_protocol::messages::BrokerId;

use super::nodes::*;
use super::publisher::publish_each;
use crate::harness::*;
use crate::kafka::fetching::base_offsets;
use crate::kafka::fetching::sessions::SessionConsumer;
use crate::kafka::{KafkaConnection, text};
use crate::remote_reads::enable_tiering;
use crate::tiered;

const NOT_LEADER_OR_FOLLOWER: i16 = 6;

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_serves_remote_records_and_it_finds_their_epochs() {
    let store = MemoryStore::new();
    let with_store = tiered::with_store(&store);
    let mut nodes = Nodes::prepare(|config| {
        stable_leaders(config);
        with_store(config);
        config.kafka.listen = Some("127.0.0.1:0".into());
    });
    for index in 0..3 {
        nodes.config(index).node.rack = format!("rack-{index}");
    }
    nodes.run_all().await;
    let raft_group = create_in_small_segments(&nodes, 3).await;
    let publish = async || {
        publish_each(&nodes, ["event".to_owned()]).await;
        let leader = nodes.leader(raft_group).await;
        (leader, i32::try_from(nodes.replica(leader, raft_group).leader_epoch()).unwrap())
    };
    let (follower, old) = publish().await;
    nodes.transfer("orders", 0, (follower + 1) % 3).await;
    let (leader, new) = publish().await;
    enable_tiering(&nodes.clients(leader), "orders").await;
    until("the local segments to go", async || {
        let is_gone = |index| {
            let replica = nodes.replica(index, raft_group);
            replica.local_start_offset() == 2 && replica.shared.reader.log.start().next_offset == 2
        };
        is_gone(leader) && is_gone(follower)
    })
    .await;
    let connect =
        async |index| KafkaConnection::connect(nodes.broker(index).kafka_addr().unwrap()).await;

    // Without the store, the end of an epoch is an upper bound that accepts every valid position.
    store.set_fault(Some(Fault::Unavailable));
    assert_eq!(connect(leader).await.epoch_end(4, new, old).await, (0, old, 2));
    store.set_fault(None);
    until("the exact end of the epoch", async || {
        connect(leader).await.epoch_end(4, new, old).await == (0, old, 1)
    })
    .await;

    let fetch_near_follower = async |index, offset| {
        let mut consumer = SessionConsumer::new(connect(index).await, 1);
        consumer.request.rack_id = text(&format!("rack-{follower}"));
        consumer.positions.insert(0, offset);
        consumer.fetch().await.remove(&0).unwrap()
    };
    until("a redirect at a local offset", async || {
        fetch_near_follower(leader, 2).await.preferred_read_replica != BrokerId(-1)
    })
    .await;
    assert_eq!(fetch_near_follower(follower, 0).await.error_code, NOT_LEADER_OR_FOLLOWER);
    until("the remote records", async || {
        let found = fetch_near_follower(leader, 0).await;
        assert_eq!(found.preferred_read_replica, BrokerId(-1));
        base_offsets(&found) == [0, 1]
    })
    .await;
    assert_eq!(values(&nodes.fetch_all(follower, "orders").await), ["event"; 2]);
}
