//! Every node serves every unary gRPC method, so a client needs only one address.

use highwater_proto::{PUBLIC_DESCRIPTORS, v1};
use prost::Message;
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorSet};
use tonic::{Code, Request, Status};
use v1::queue_service_client::QueueServiceClient;
use v1::share_group_service_client::ShareGroupServiceClient;

use super::nodes::{Nodes, index_of, stable_leaders};
use crate::harness::*;

/// Methods that one leader or coordinator serves, and that accept the request of [`request_for`].
const MUST_SUCCEED: [&str; 17] = [
    "BacklogService/ListPendingOffsets",
    "BackupService/GetPartitionCut",
    "BackupService/PauseCommits",
    "BackupService/ResumeCommits",
    "ConditionalProducerService/ClaimFence",
    "ConsumerService/Fetch",
    "GroupService/CommitOffsets",
    "GroupService/Describe",
    "GroupService/FetchOffsets",
    "GroupService/ResetOffsets",
    "QueueAdminService/Browse",
    "QueueAdminService/Describe",
    "QueueService/Get",
    "QueueService/ListStuck",
    "QueueService/Receive",
    "TransactionService/Begin",
    "TransactionService/Describe",
];

/// Encodes a request that names this test's resources, and has no other fields.
fn request_for(service: &str, message: &DescriptorProto) -> Vec<u8> {
    let mut encoded = Vec::new();
    for field in message.field.iter().filter(|field| field.r#type() == Type::String) {
        let value = match field.name() {
            "topic" => "orders",
            "name" if service == "TopicService" => "orders",
            "name" | "group" | "queue" | "subject" | "service" | "id" => "billing",
            _ => continue,
        };
        let number = u32::try_from(field.number()).unwrap();
        prost::encoding::string::encode(number, &value.to_owned(), &mut encoded);
    }
    encoded
}

/// A message that is already encoded.
#[derive(Debug)]
struct Encoded(Vec<u8>);

impl Message for Encoded {
    fn encode_raw(&self, buffer: &mut impl bytes::BufMut) {
        buffer.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        _: u32,
        _: prost::encoding::WireType,
        _: &mut impl bytes::Buf,
        _: prost::encoding::DecodeContext,
    ) -> Result<(), prost::DecodeError> {
        unreachable!("requests are not decoded")
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

/// Returns the path and a request of every public unary method.
fn unary_calls() -> Vec<(String, Vec<u8>)> {
    let files = FileDescriptorSet::decode(PUBLIC_DESCRIPTORS).unwrap().file;
    let message = |name: &str| {
        let (package, name) = name[1..].rsplit_once('.').unwrap();
        let files = files.iter().filter(|file| file.package() == package);
        files.flat_map(|file| &file.message_type).find(|message| message.name() == name).unwrap()
    };
    let mut calls = Vec::new();
    for file in &files {
        for service in &file.service {
            let methods = service.method.iter();
            for method in methods.filter(|it| !it.client_streaming() && !it.server_streaming()) {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                calls.push((path, request_for(service.name(), message(method.input_type()))));
            }
        }
    }
    calls
}

async fn call(clients: &Clients, path: &str, request: &[u8]) -> Result<(), Status> {
    let mut grpc = tonic::client::Grpc::new(clients.channel());
    grpc.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<Encoded, ()>::default();
    let request = Request::new(Encoded(request.to_vec()));
    grpc.unary(request, path.parse().unwrap(), codec).await.map(drop)
}

/// Repeats a call at one node while it is unavailable, as a generic retry policy does.
async fn retried<T, F>(what: &str, call: impl Fn() -> F) -> Result<T, Status>
where
    F: Future<Output = Result<T, Status>>,
{
    soon(what, async {
        loop {
            match call().await {
                Err(status)
                    if status.code() == Code::Unavailable && reason(&status) != "NO_RESPONDERS" =>
                {
                    tokio::time::sleep(super::nodes::RETRY_BACKOFF).await;
                }
                outcome => return outcome,
            }
        }
    })
    .await
}

async fn commit(clients: &Clients, group: &str, offset: i64) -> Result<(), Status> {
    let offsets =
        vec![v1::CommittedOffset { topic: "orders".into(), offset, ..Default::default() }];
    let request = v1::CommitOffsetsRequest { group: group.into(), offsets };
    let commit = || async { clients.groups().commit_offsets(request.clone()).await };
    retried("a commit", commit).await.map(drop)
}

async fn committed(clients: &Clients, group: &str) -> Vec<i64> {
    let request = v1::FetchOffsetsRequest { group: group.into() };
    let fetch = || async { clients.groups().fetch_offsets(request.clone()).await };
    let fetched = retried("fetching offsets", fetch).await.unwrap().into_inner();
    fetched.offsets.iter().map(|it| it.offset).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_unary_method_redirects() {
    let nodes = Nodes::start(stable_leaders).await;
    let clients = [0, 1, 2].map(|index| nodes.clients(index));
    clients[0].create_topic("orders", 1).await;
    clients[0].publish("orders", 0, &["a"]).await;
    commit(&clients[0], "billing", 1).await.unwrap();
    let (name, topic) = ("billing".into(), "orders".into());
    let queue = v1::QueueServiceCreateRequest { name, topic, ..Default::default() };
    QueueServiceClient::new(clients[0].channel()).create(queue).await.unwrap();

    let mut calls = unary_calls();
    // The first transaction creates the coordinators that a backup pauses.
    calls.sort_by_key(|(path, _)| (path.ends_with("/Delete"), !path.ends_with("/Begin")));
    let mut succeeded = 0;
    for (path, request) in &calls {
        let must_succeed = MUST_SUCCEED.contains(&path.rsplit_once('.').unwrap().1);
        for node in &clients {
            // A redirect is UNAVAILABLE, so it would be repeated until the test fails.
            let outcome = retried(path, || call(node, path, request)).await;
            assert!(outcome.is_ok() || !must_succeed, "{path}: {outcome:?}");
        }
        succeeded += usize::from(must_succeed);
    }
    assert_eq!(succeeded, MUST_SUCCEED.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_group_calls_follow_the_coordinators_rules() {
    let nodes = Nodes::start(stable_leaders).await;
    let clients = [0, 1, 2].map(|index| nodes.clients(index));
    clients[0].create_topic("orders", 1).await;
    clients[0].publish("orders", 0, &["a", "b", "c"]).await;
    for node in &clients {
        commit(node, "billing", 2).await.unwrap();
        commit(node, "billing", 1).await.unwrap();
        assert_eq!(committed(node, "billing").await, [2], "a commit never moves backwards");
        let (group, topic) = ("billing".into(), "orders".into());
        let reset = v1::ResetOffsetsRequest { group, topic, ..Default::default() };
        let reset = || async { node.groups().reset_offsets(reset.clone()).await };
        retried("a reset", reset).await.unwrap();
        assert_eq!(committed(node, "billing").await, [0]);
        let delete = v1::GroupServiceDeleteRequest { group: "billing".into() };
        let delete = || async { node.groups().delete(delete.clone()).await };
        retried("deleting", delete).await.unwrap();
        assert_eq!(reason(&retried("deleting", delete).await.unwrap_err()), "UNKNOWN_GROUP");
    }

    let groups: Vec<String> = (0..6).map(|number| format!("group-{number}")).collect();
    for group in &groups {
        commit(&clients[0], group, 1).await.unwrap();
    }
    let describe = v1::GroupServiceDescribeRequest { group: groups[0].clone() };
    let describe = || async { clients[0].groups().describe(describe.clone()).await };
    let coordinator = retried("describing", describe).await.unwrap().get_ref().coordinator_node_id;
    let _member = clients[index_of(coordinator)].join(&groups[0], "a", "orders").await;
    for node in &clients {
        let fenced = commit(node, &groups[0], 3).await.unwrap_err();
        assert_eq!(reason(&fenced), "GROUP_NOT_EMPTY");
        let list = || async { node.groups().list(v1::GroupServiceListRequest {}).await };
        assert_eq!(retried("listing", list).await.unwrap().into_inner().groups, groups);
        let list = || async {
            let request = v1::ShareGroupServiceListRequest {};
            ShareGroupServiceClient::new(node.channel()).list(request).await
        };
        assert_eq!(retried("listing", list).await.unwrap().into_inner().listings, []);
    }
}
