//! Tests of a node's internals that need a whole broker.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::cluster::{METADATA_GROUP, Node};
use highwater_broker::config::Config;
use highwater_broker::env::{Clock, SystemClock};
use highwater_broker::{Broker, BrokerOptions};
use highwater_broker_core::cluster::command;
use highwater_proto::internal::DeleteTopic;
use highwater_proto::internal::metadata_command::Command;
use parking_lot::Mutex;

#[derive(Debug, Default)]
struct OffsetClock {
    system: SystemClock,
    offset: Mutex<Duration>,
}

impl Clock for OffsetClock {
    fn monotonic(&self) -> Duration {
        self.system.monotonic() + *self.offset.lock()
    }

    fn wall_ms(&self) -> i64 {
        self.system.wall_ms()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tombstone_expires_after_data_removal_and_minimum_age() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(OffsetClock::default());
    let options = BrokerOptions { clock: clock.clone(), ..BrokerOptions::default() };
    let broker = Broker::start_with(Config::in_process(dir.path()), options).await.unwrap();
    broker.wait_ready().await;
    let node = broker.node();
    let topic =
        node.create_assigned_topic("orders", 2, 1, Vec::new(), Default::default()).await.unwrap();
    let delete = DeleteTopic { name: topic.name.clone(), id: topic.id.clone() };
    node.propose_command(command(Command::DeleteTopic(delete))).await.unwrap();
    assert_eq!(node.tombstone_count(), 1);
    // Expiry takes two polls: the first only records the tombstone.
    tokio::time::sleep(Node::TOMBSTONE_POLL_INTERVAL + Duration::from_secs(1)).await;
    assert_eq!(node.tombstone_count(), 1, "it is not an hour old");
    *clock.offset.lock() += Node::TOMBSTONE_AGE_MIN;
    let expired = async {
        while node.tombstone_count() > 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), expired).await.expect("the tombstone expires");
    let groups = node.raft_groups_on_disk().unwrap();
    assert_eq!(groups, [METADATA_GROUP], "the topic's data is removed");
    broker.stop().await;
}
