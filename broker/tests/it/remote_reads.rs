//! Reads of records that only the remote store holds, while the store works and while it fails.

mod consumers;
mod equivalence;
mod queues;

use highwater_broker::config::Config;
use highwater_broker::replica::PartitionHandle;
use highwater_client::Client;
use highwater_proto::v1;
use highwater_remote::MemoryStore;

use crate::harness::*;
use crate::tiered;

const TOPIC: &str = "orders";

/// Makes a topic keep no uploaded record locally.
pub(crate) async fn enable_tiering(clients: &Clients, topic: &str) {
    let (name, set) = (topic.to_owned(), tiered::remote_only());
    let request = v1::TopicServiceUpdateRequest { name, set, ..Default::default() };
    clients.topics().update(request).await.unwrap();
}

/// A broker with a store and all listeners. It has cached nothing until a test reads.
pub(crate) struct TieredBroker {
    pub(crate) broker: TestBroker,
    store: MemoryStore,
    clients: Clients,
    client: Client,
}

impl TieredBroker {
    pub(crate) async fn start(change: impl FnOnce(&mut Config)) -> Self {
        let store = MemoryStore::new();
        let broker = TestBroker::start_with(|config| {
            tiered::with_store(&store)(config);
            config.kafka.listen = Some("127.0.0.1:0".into());
            config.web.listen = Some("127.0.0.1:0".into());
            change(config);
        })
        .await;
        let client = Client::connect(&broker.broker.client_addr().to_string()).await.unwrap();
        Self { clients: broker.clients(), broker, store, client }
    }

    /// Starts with the remote records "a", "b" and "c" in each partition of [`TOPIC`].
    async fn with_records(partitions: u32) -> Self {
        let this = Self::start(|_| {}).await;
        this.clients.create_topic(TOPIC, partitions).await;
        for partition in 0..partitions {
            this.clients.publish(TOPIC, partition, &["a", "b", "c"]).await;
        }
        this.offload(TOPIC).await;
        this
    }

    /// Enables tiering, and waits until all records below the stable offsets are only in the store.
    pub(crate) async fn offload(&self, topic: &str) {
        enable_tiering(&self.clients, topic).await;
        let node = self.broker.broker.node();
        for partition in &node.shared_view().topics.get(topic).unwrap().partitions {
            let replica = node.replica(partition.group).unwrap();
            let is_offloaded = async || replica.local_start_offset() == replica.stable_offset();
            until("the local start to reach the stable offset", is_offloaded).await;
        }
    }

    fn replica(&self, partition: u32) -> PartitionHandle {
        self.broker.broker.node().route(TOPIC, "", partition).unwrap().1
    }

    pub(crate) fn web_address(&self) -> std::net::SocketAddr {
        ([127, 0, 0, 1], self.broker.broker.web_addr().unwrap().port()).into()
    }
}
