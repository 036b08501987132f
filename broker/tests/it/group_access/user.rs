//! One user's connections to a broker, and its gRPC and HTTP requests about groups.

use std::net::SocketAddr;

use highwater_client::Client;
use highwater_proto::v1;
use tonic::{Request, Response, Status};

use crate::access::{PASSWORD, SecuredBroker};
use crate::harness::*;
use crate::kafka::KafkaConnection;

pub(super) struct User {
    pub(super) client: Client,
    pub(super) kafka: KafkaConnection,
    grpc: Clients,
    web: SocketAddr,
    authorization: String,
}

impl User {
    pub(super) async fn add(secured: &SecuredBroker, name: &str, rules: &[&str]) -> Self {
        secured.user(name, rules).await;
        let key = secured.local.admin().create_key(name, None).await.unwrap().key;
        let client = Client::builder().servers(secured.servers()).api_key(&key).connect();
        let mut kafka = KafkaConnection::connect_to(&secured.broker).await;
        assert_eq!(kafka.log_in(name, PASSWORD).await, 0);
        Self {
            client: client.await.unwrap(),
            kafka,
            grpc: secured.broker.clients(),
            web: secured.broker.broker.web_addr().unwrap(),
            authorization: format!("Bearer {key}"),
        }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", self.authorization.parse().unwrap());
        request
    }

    /// Sends an HTTP request. Returns the status code and the body.
    pub(super) async fn http(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let mut head = format!("host: localhost\r\nauthorization: {}\r\n", self.authorization);
        if path.starts_with("/v1/") {
            head += "accept: application/json\r\ncontent-type: application/json\r\n";
        }
        let response = crate::web::send_request(self.web, method, path, &head, body).await;
        (response.code, response.body)
    }

    pub(super) async fn describe(
        &self,
        group: &str,
    ) -> Result<v1::GroupServiceDescribeResponse, Status> {
        let request = self.request(v1::GroupServiceDescribeRequest { group: group.to_owned() });
        self.grpc.groups().describe(request).await.map(Response::into_inner)
    }

    pub(super) async fn fetch_offsets(
        &self,
        group: &str,
    ) -> Result<v1::FetchOffsetsResponse, Status> {
        let request = self.request(v1::FetchOffsetsRequest { group: group.to_owned() });
        self.grpc.groups().fetch_offsets(request).await.map(Response::into_inner)
    }

    pub(super) async fn commit(&self, group: &str, topic: &str, offset: i64) -> Result<(), Status> {
        let offset = v1::CommittedOffset { topic: topic.to_owned(), offset, ..Default::default() };
        let request = v1::CommitOffsetsRequest { group: group.to_owned(), offsets: vec![offset] };
        self.grpc.groups().commit_offsets(self.request(request)).await.map(drop)
    }

    pub(super) async fn reset_to_end(
        &self,
        group: &str,
        topic: &str,
        dry_run: bool,
    ) -> Result<(), Status> {
        let request = v1::ResetOffsetsRequest {
            group: group.to_owned(),
            topic: topic.to_owned(),
            partitions: Vec::new(),
            to: Some(highwater_client::Start::Latest.into()),
            dry_run,
        };
        self.grpc.groups().reset_offsets(self.request(request)).await.map(drop)
    }

    pub(super) async fn join(&self, init: v1::JoinInit) -> Result<Member, Status> {
        self.grpc.try_join_as(Some(&self.authorization), init).await
    }
}
