//! Tests that per-operation ACLs on topics and the cluster have Kafka's semantics in every
//! protocol.

mod disclosure;
mod matrix;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{CreateAclsRequest, TopicName};
use tonic::Request;
use uuid::Uuid;

use crate::access::SecuredBroker;
use crate::harness::Clients;
use crate::kafka::{KafkaConnection, text};
use crate::web::{self, HttpResponse};

const TOPIC_DENIED: i16 = 29;
const CLUSTER_DENIED: i16 = 31;

/// Sends a Kafka request, and returns the response of the same API.
macro_rules! kafka {
    ($conn:expr, $api:ident, $version:expr, $request:expr) => {{
        use kafka_protocol::messages::{ApiKey, RequestKind, ResponseKind};
        match $conn.send_request(ApiKey::$api, $version, RequestKind::$api($request)).await {
            ResponseKind::$api(response) => response,
            other => panic!("{other:?}"),
        }
    }};
}
pub(crate) use kafka;

/// An operation, with Kafka's code for it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Op {
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    DescribeConfigs = 10,
    AlterConfigs = 11,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Rule {
    /// Allows an operation on the topics whose names start with the user name.
    Topic(Op),
    /// Denies an operation on the topics whose names start with the user name.
    Deny(Op),
    /// Allows an operation on the cluster.
    Cluster(Op),
}

/// A user's connections in every protocol.
struct Session {
    key: String,
    grpc: Clients,
    kafka: KafkaConnection,
    web: std::net::SocketAddr,
}

impl Session {
    async fn open(broker: &SecuredBroker, user: &str) -> Self {
        let key = broker.local.admin().create_key(user, None).await.unwrap().key;
        let mut kafka = KafkaConnection::connect_to(&broker.broker).await;
        assert_eq!(kafka.log_in(user, &key).await, 0);
        let web = broker.broker.broker.web_addr().unwrap();
        Self { key, grpc: broker.broker.clients(), kafka, web }
    }

    /// Adds a user with `rules`. This session must be an administrator's.
    async fn add_user(&mut self, broker: &SecuredBroker, user: &str, rules: &[Rule]) -> Self {
        broker.local.admin().add_user(user, None, &[]).await.unwrap();
        for rule in rules {
            self.add_rule(user, *rule).await;
        }
        Self::open(broker, user).await
    }

    async fn add_rule(&mut self, user: &str, rule: Rule) {
        let (topic, cluster, literal, prefixed, deny, allow) = (2, 4, 3, 4, 2, 3);
        let (kind, name, pattern, operation, permission) = match rule {
            Rule::Topic(operation) => (topic, user, prefixed, operation, allow),
            Rule::Deny(operation) => (topic, user, prefixed, operation, deny),
            Rule::Cluster(operation) => (cluster, "kafka-cluster", literal, operation, allow),
        };
        let acl = AclCreation::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_resource_pattern_type(pattern)
            .with_principal(text(&format!("User:{user}")))
            .with_host(text("*"))
            .with_operation(operation as i8)
            .with_permission_type(permission);
        let request = CreateAclsRequest::default().with_creations(vec![acl]);
        assert_eq!(kafka!(self.kafka, CreateAcls, 3, request).results[0].error_code, 0);
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let bearer = format!("Bearer {}", self.key).parse().unwrap();
        request.metadata_mut().insert("authorization", bearer);
        request
    }

    async fn http(&self, method: &str, path: &str, form: &str) -> HttpResponse {
        let head = format!("host: localhost\r\nauthorization: Bearer {}\r\n", self.key);
        web::send_request(self.web, method, path, &head, form).await
    }

    /// Returns the ID of a topic, creating the topic if it does not exist.
    async fn ensure_topic(&mut self, name: &str) -> Uuid {
        let response = kafka!(self.kafka, Metadata, 12, metadata(by_name(name), true));
        assert_eq!(response.topics[0].error_code, 0);
        response.topics[0].topic_id
    }
}

fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

fn by_name(name: &str) -> MetadataRequestTopic {
    MetadataRequestTopic::default().with_name(Some(topic_name(name)))
}

fn by_id(id: Uuid) -> MetadataRequestTopic {
    MetadataRequestTopic::default().with_name(None).with_topic_id(id)
}

fn metadata(
    topic: MetadataRequestTopic,
    may_create: bool,
) -> kafka_protocol::messages::MetadataRequest {
    kafka_protocol::messages::MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(may_create)
}
