//! Share groups (KIP-932) on one node. `cluster/share_groups.rs` covers failures, and
//! `raw_versions.rs` the newest versions.

mod administration;
mod authorization;
mod dead_letters;
mod deliveries;
mod kept_filters;
pub(crate) mod member;

use highwater_proto::v1;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use kafka_protocol::messages::*;
use uuid::Uuid;

use self::member::*;
use super::transactions::client::*;
use super::transactions::producer::{GROUP, TOPIC};
use super::{KafkaConnection, text};
use crate::harness::*;

/// A broker whose topic has three partitions, and whose group has [`PATIENT`] settings.
struct Fixture {
    broker: TestBroker,
    client: KafkaClient,
    topic_id: Uuid,
}

impl Fixture {
    async fn start() -> Self {
        let (broker, client) = super::transactions::start_node().await;
        assert_eq!(client.configure_group(&PATIENT).await, OK);
        let topic_id = topic_id(&broker.clients()).await;
        Self { broker, client, topic_id }
    }

    async fn publish(&self, partition: u32, values: &[&str]) {
        self.broker.clients().publish(TOPIC, partition, values).await;
    }

    async fn join(&self, id: &'static str) -> ShareMember {
        let conn = KafkaConnection::connect_to(&self.broker).await;
        ShareMember::join(&self.client, conn, id, self.topic_id).await
    }

    async fn configure(&self, key: &str, value: &str) {
        assert_eq!(self.client.configure_group(&[(key, value)]).await, OK, "{key}");
    }

    async fn queue_names(&self) -> Vec<String> {
        let mut queues = QueueServiceClient::new(self.broker.clients().channel());
        let listed = queues.list(v1::QueueServiceListRequest::default()).await.unwrap();
        listed.into_inner().queues.into_iter().map(|it| it.queue.unwrap().name).collect()
    }
}

impl KafkaClient {
    /// Returns the type and name of each resource that has a configuration.
    pub(super) async fn config_resources(&self, types: &[i8]) -> Vec<(i8, String)> {
        let request = ListConfigResourcesRequest::default().with_resource_types(types.to_vec());
        let resources = self.expect(1, &request, OK).await.config_resources;
        resources.iter().map(|it| (it.resource_type, it.resource_name.to_string())).collect()
    }
}

/// Creates a native queue that is named like the group.
async fn create_native_queue(clients: &Clients, settings: &[(&str, &str)]) {
    let settings = settings.iter().map(|(key, value)| (key.to_string(), value.to_string()));
    let request = v1::QueueServiceCreateRequest {
        name: GROUP.into(),
        topic: TOPIC.into(),
        settings: settings.collect(),
        ..Default::default()
    };
    QueueServiceClient::new(clients.channel()).create(request).await.unwrap();
}

/// Builds a well-formed request of a share group API, or `None` for another API.
pub(super) fn request(key: ApiKey, topic_id: Uuid) -> Option<RequestKind> {
    let group = GroupId(text("shared"));
    let session = Session { id: "m", topic_id, epoch: 0 };
    let accept = [(0, 0, ACCEPT)];
    Some(match key {
        ApiKey::ShareGroupHeartbeat => heartbeat_request("m", 0).with_group_id(group).into(),
        ApiKey::ShareGroupDescribe => describe_request().with_group_ids(vec![group]).into(),
        ApiKey::ShareFetch => session.fetch_request(0, 1, &[]).with_group_id(Some(group)).into(),
        ApiKey::ShareAcknowledge => {
            let request = session.acknowledge_request(&accept).with_share_session_epoch(1);
            request.with_group_id(Some(group)).into()
        }
        ApiKey::DescribeShareGroupOffsets => offsets_request(Some(TOPIC)).into(),
        ApiKey::AlterShareGroupOffsets => alter_request(0).into(),
        ApiKey::DeleteShareGroupOffsets => delete_offsets_request().into(),
        _ => return None,
    })
}
