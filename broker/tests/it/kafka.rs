//! The Kafka listener, tested with the independent codec of the `kafka-protocol` crate.

mod consumer_protocol;
pub(crate) mod credentials;
mod features;
pub(crate) mod fetching;
mod idempotence;
mod many_partitions;
mod mutated_requests;
pub(crate) mod offset_retention;
mod offsets_topic;
pub(crate) mod quorum;
mod raw_versions;
mod responses;
pub(crate) mod sasl;
pub(crate) mod share_groups;
pub(crate) mod topic_settings;
pub(crate) mod transactions;
pub(crate) mod versions;

use std::net::SocketAddr;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use highwater_proto::batch::{BatchView, stamped_prefix};
use highwater_proto::v1;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ApiKey, FetchRequest, FetchResponse, GroupId, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, OffsetCommitRequest, ProduceRequest, RequestHeader, RequestKind,
    ResponseHeader, ResponseKind, SaslAuthenticateRequest, SaslHandshakeRequest, SyncGroupRequest,
    TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::harness::*;

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// Starts a broker with a Kafka listener and no initial rebalance delay.
async fn start() -> TestBroker {
    TestBroker::start_with(|config| {
        config.kafka.listen = Some("127.0.0.1:0".into());
        config.kafka.first_rebalance_ms = 0;
    })
    .await
}

/// A Kafka client connection.
pub(crate) struct KafkaConnection {
    stream: TcpStream,
    sent: i32,
    /// The client ID of the next requests.
    pub(crate) client_id: &'static str,
}

impl KafkaConnection {
    fn new(stream: TcpStream) -> Self {
        Self { stream, sent: 0, client_id: "test" }
    }

    pub(crate) async fn connect(address: SocketAddr) -> Self {
        Self::new(TcpStream::connect(address).await.unwrap())
    }

    pub(crate) async fn connect_to(broker: &TestBroker) -> Self {
        Self::connect(broker.broker.kafka_addr().unwrap()).await
    }

    async fn send(&mut self, key: ApiKey, version: i16, request: &RequestKind) {
        let frame = self.encode(key, version, request);
        self.stream.write_all(&frame).await.unwrap();
    }

    /// Returns the frame of the next request.
    fn encode(&mut self, key: ApiKey, version: i16, request: &RequestKind) -> BytesMut {
        self.sent += 1;
        let header = RequestHeader::default()
            .with_request_api_key(key as i16)
            .with_request_api_version(version)
            .with_correlation_id(self.sent)
            .with_client_id(Some(text(self.client_id)));
        let mut bytes = BytesMut::new();
        header.encode(&mut bytes, key.request_header_version(version)).unwrap();
        request.encode(&mut bytes, version).unwrap();
        let mut frame = BytesMut::new();
        frame.put_u32(u32::try_from(bytes.len()).unwrap());
        frame.extend_from_slice(&bytes);
        frame
    }

    /// Sends Produce requests in one write, and returns the base offset of each.
    pub(crate) async fn produce_pipelined(&mut self, requests: &[RequestKind]) -> Vec<i64> {
        let first_id = self.sent + 1;
        let frames: Vec<_> =
            requests.iter().map(|it| self.encode(ApiKey::Produce, 9, it)).collect();
        self.stream.write_all(&frames.concat()).await.unwrap();
        let mut offsets = Vec::new();
        for expected_id in first_id..=self.sent {
            let (id, response) = self.read_response(ApiKey::Produce, 9).await;
            let ResponseKind::Produce(response) = response else { unreachable!() };
            assert_eq!(id, expected_id);
            offsets.push(response.responses[0].partition_responses[0].base_offset);
        }
        offsets
    }

    /// Reads the next response's correlation id and its encoded body.
    async fn read_frame(&mut self, key: ApiKey, version: i16) -> (i32, Bytes) {
        let length = soon("a response", self.stream.read_u32()).await.unwrap();
        let mut frame = vec![0; length as usize];
        self.stream.read_exact(&mut frame).await.unwrap();
        let mut frame = Bytes::from(frame);
        let header = ResponseHeader::decode(&mut frame, key.response_header_version(version));
        (header.unwrap().correlation_id, frame)
    }

    /// Reads the next response and its correlation id. Asserts that the frame has no trailing
    /// bytes.
    async fn read_response(&mut self, key: ApiKey, version: i16) -> (i32, ResponseKind) {
        let (correlation_id, mut frame) = self.read_frame(key, version).await;
        let response = ResponseKind::decode(key, &mut frame, version);
        let response = response.unwrap_or_else(|error| panic!("{key:?} {version}: {error}"));
        assert!(!frame.has_remaining(), "{key:?} {version}: {} bytes too many", frame.len());
        (correlation_id, response)
    }

    pub(crate) async fn send_request(
        &mut self,
        key: ApiKey,
        version: i16,
        request: RequestKind,
    ) -> ResponseKind {
        self.send(key, version, &request).await;
        let (correlation_id, response) = self.read_response(key, version).await;
        assert_eq!(correlation_id, self.sent);
        response
    }

    /// Logs in with SASL PLAIN and returns the error code.
    pub(crate) async fn log_in(&mut self, user: &str, password: &str) -> i16 {
        self.try_to_log_in(user, password).await.0
    }

    /// Logs in with SASL PLAIN and returns the error code and message.
    pub(crate) async fn try_to_log_in(&mut self, user: &str, password: &str) -> (i16, String) {
        let (code, why, _) = self.sasl_exchange("PLAIN", format!("\0{user}\0{password}")).await;
        (code, why)
    }

    /// Logs in with OAUTHBEARER. Returns the error code, the message and the session lifetime in
    /// milliseconds.
    pub(crate) async fn log_in_with_token(&mut self, token: &str) -> (i16, String, i64) {
        self.sasl_exchange("OAUTHBEARER", format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}")).await
    }

    async fn sasl_exchange(&mut self, mechanism: &str, proof: String) -> (i16, String, i64) {
        let handshake = SaslHandshakeRequest::default().with_mechanism(text(mechanism));
        let response = self
            .send_request(ApiKey::SaslHandshake, 1, RequestKind::SaslHandshake(handshake))
            .await;
        assert!(
            matches!(response, ResponseKind::SaslHandshake(response) if response.error_code == 0)
        );
        let proof = SaslAuthenticateRequest::default().with_auth_bytes(proof.into_bytes().into());
        let proof = RequestKind::SaslAuthenticate(proof);
        match self.send_request(ApiKey::SaslAuthenticate, 2, proof).await {
            ResponseKind::SaslAuthenticate(response) => {
                let why = response.error_message.map(|why| why.to_string()).unwrap_or_default();
                (response.error_code, why, response.session_lifetime_ms)
            }
            _ => unreachable!(),
        }
    }

    pub(crate) async fn produce(&mut self, topic: &str, acks: i16, batch: Bytes) -> (i16, i64) {
        let request = produce(topic, acks, batch);
        let ResponseKind::Produce(response) = self.send_request(ApiKey::Produce, 9, request).await
        else {
            unreachable!()
        };
        let outcome = &response.responses[0].partition_responses[0];
        (outcome.error_code, outcome.base_offset)
    }

    pub(crate) async fn fetch(&mut self, topic: &str, offset: i64, wait_ms: i32) -> FetchResponse {
        self.try_fetch(topic, offset, wait_ms).await.unwrap()
    }

    /// Fetches from partition 0. Returns `None` if the broker closes the connection instead of
    /// responding.
    pub(crate) async fn try_fetch(
        &mut self,
        topic: &str,
        offset: i64,
        wait_ms: i32,
    ) -> Option<FetchResponse> {
        let partition =
            FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
        let topic =
            FetchTopic::default().with_topic(topic_name(topic)).with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(1 << 20)
            .with_topics(vec![topic]);
        self.send(ApiKey::Fetch, 11, &RequestKind::Fetch(request)).await;
        soon("a response", self.stream.peek(&mut [0])).await.ok().filter(|bytes| *bytes > 0)?;
        match self.read_response(ApiKey::Fetch, 11).await {
            (id, ResponseKind::Fetch(response)) if id == self.sent => Some(response),
            _ => unreachable!(),
        }
    }

    async fn join(&mut self, group: &str, member: &str) -> JoinGroupResponse {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text("range"))
            .with_metadata(Bytes::from_static(b"subscription metadata"));
        let request = JoinGroupRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_session_timeout_ms(10_000)
            .with_rebalance_timeout_ms(10_000)
            .with_member_id(text(member))
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        match self.send_request(ApiKey::JoinGroup, 5, RequestKind::JoinGroup(request)).await {
            ResponseKind::JoinGroup(response) => response,
            _ => unreachable!(),
        }
    }
}

pub(crate) fn produce(topic: &str, acks: i16, batch: Bytes) -> RequestKind {
    let data = PartitionProduceData::default().with_records(Some(batch));
    let topic =
        TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic]);
    RequestKind::Produce(request)
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_shared_between_kafka_and_grpc() {
    let broker = start().await;
    let clients = broker.clients();
    clients.create_topic("orders", 1).await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let sent = batch(&["one", "two"]);
    assert_eq!(conn.produce("orders", -1, sent.clone()).await, (0, 0));
    clients.publish("orders", 0, &["three"]).await;
    let fetched = clients.fetch("orders", 0, crate::harness::start()).await.unwrap();
    let values: Vec<_> =
        fetched.records.iter().map(|record| record.value.clone().unwrap()).collect();
    assert_eq!(values, ["one", "two", "three"]);
    let response = conn.fetch("orders", 1, 0).await;
    let found = &response.responses[0].partitions[0];
    assert_eq!((found.error_code, found.high_watermark, found.last_stable_offset), (0, 3, 3));
    let records = found.records.clone().unwrap();
    let epoch = i32::try_from(fetched.leader_epoch).unwrap();
    let mut expected = sent.to_vec();
    expected[..16].copy_from_slice(&stamped_prefix(&sent, 0, epoch));
    assert_eq!(
        records[..expected.len()],
        expected,
        "the whole batch that holds the offset, unmodified"
    );
    let behind = BatchView::parse(records.slice(expected.len()..)).unwrap();
    assert_eq!(behind.header().base_offset, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn fetch_waits_for_records_and_reports_out_of_range() {
    let broker = start().await;
    broker.clients().create_topic("orders", 1).await;
    let (mut reader, mut writer) =
        (KafkaConnection::connect_to(&broker).await, KafkaConnection::connect_to(&broker).await);
    let nothing = reader.fetch("orders", 0, 20).await;
    let found = &nothing.responses[0].partitions[0];
    // Clients treat null records as a malformed response.
    assert_eq!((found.error_code, found.records.clone()), (0, Some(Bytes::new())));
    let (waited, written) = tokio::join!(reader.fetch("orders", 0, 60_000), async {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        writer.produce("orders", 1, batch(&["now"])).await
    });
    assert_eq!(written, (0, 0));
    assert!(!waited.responses[0].partitions[0].records.as_ref().unwrap().is_empty());
    for offset in [-1, 7] {
        let response = reader.fetch("orders", offset, 1_000).await;
        let found = &response.responses[0].partitions[0];
        assert_eq!((found.error_code, found.log_start_offset), (1, -1), "{offset}");
    }
    assert_eq!(reader.fetch("payments", 0, 60_000).await.responses[0].partitions[0].error_code, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_of_another_cluster_continues_and_a_batch_sent_twice_is_written_once() {
    use highwater_proto::batch::{BatchBuilder, Compression};
    let broker = start().await;
    broker.clients().create_topic("orders", 1).await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let numbered = |sequence| {
        let mut builder = BatchBuilder::new(Compression::Lz4);
        // This cluster has not issued the ID.
        builder.set_producer(77_000, 0, sequence);
        builder.push(1_000, None, Some(b"v"), &[]).unwrap();
        builder.build().unwrap()
    };
    assert_eq!(conn.produce("orders", -1, numbered(40)).await, (0, 0));
    assert_eq!(conn.produce("orders", -1, numbered(41)).await, (0, 1));
    assert_eq!(conn.produce("orders", -1, numbered(40)).await, (0, 0), "the first one's offset");
    assert_eq!(conn.produce("orders", -1, numbered(43)).await.0, 45, "out of order");
    // Pipelined requests get their responses in order.
    for sequence in 42..45 {
        conn.send(ApiKey::Produce, 9, &produce("orders", -1, numbered(sequence))).await;
    }
    for offset in 2..5 {
        let (_, ResponseKind::Produce(response)) = conn.read_response(ApiKey::Produce, 9).await
        else {
            unreachable!()
        };
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
    }
    // `acks=0` gets no response, so the next response belongs to the next request.
    conn.send(ApiKey::Produce, 9, &produce("orders", 0, numbered(45))).await;
    assert_eq!(conn.produce("orders", 1, numbered(46)).await, (0, 6));
    let mut damaged = numbered(47).to_vec();
    damaged[65] ^= 1;
    assert_eq!(
        conn.produce("orders", -1, damaged.into()).await.0,
        2,
        "CORRUPT_MESSAGE, which clients retry"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn classic_group_assigns_partitions_and_shares_offsets_with_grpc() {
    let broker = start().await;
    let clients = broker.clients();
    clients.create_topic("orders", 2).await;
    clients.publish("orders", 0, &["a", "b", "c"]).await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let refused = conn.join("billing", "").await;
    assert_eq!(refused.error_code, 79, "MEMBER_ID_REQUIRED");
    let joined = conn.join("billing", &refused.member_id).await;
    assert_eq!((joined.error_code, joined.generation_id), (0, 1));
    assert_eq!(joined.leader, joined.member_id);
    let member = joined.member_id.clone();
    assert_eq!(joined.members[0].metadata, "subscription metadata");
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(member.clone())
        .with_assignment(Bytes::from_static(b"all"));
    let sync = SyncGroupRequest::default()
        .with_group_id(GroupId(text("billing")))
        .with_generation_id(1)
        .with_member_id(member.clone())
        .with_assignments(vec![assignment]);
    let response = conn.send_request(ApiKey::SyncGroup, 3, RequestKind::SyncGroup(sync)).await;
    let ResponseKind::SyncGroup(response) = response else { unreachable!() };
    assert_eq!((response.error_code, response.assignment), (0, Bytes::from_static(b"all")));
    let commit = |generation, offset| {
        let partition = OffsetCommitRequestPartition::default()
            .with_committed_offset(offset)
            .with_committed_leader_epoch(4)
            .with_committed_metadata(Some(text("mine")));
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name("orders"))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text("billing")))
            .with_generation_id_or_member_epoch(generation)
            .with_member_id(member.clone())
            .with_topics(vec![topic]);
        RequestKind::OffsetCommit(request)
    };
    // A commit may also move the offset backwards, as after a seek.
    for (generation, offset, code) in [(1, 3, 0), (1, 2, 0), (0, 1, 22)] {
        let response = conn.send_request(ApiKey::OffsetCommit, 7, commit(generation, offset)).await;
        let ResponseKind::OffsetCommit(response) = response else { unreachable!() };
        assert_eq!(response.topics[0].partitions[0].error_code, code);
    }
    let request = v1::FetchOffsetsRequest { group: "billing".into() };
    let known = clients.groups().fetch_offsets(request).await.unwrap().into_inner().offsets;
    assert_eq!((known.len(), known[0].offset, known[0].metadata.as_str()), (1, 2, "mine"));
    // While the group has members, gRPC clients cannot commit from outside it.
    let request = v1::CommitOffsetsRequest { group: "billing".into(), offsets: known };
    assert_eq!(
        reason(&clients.groups().commit_offsets(request).await.unwrap_err()),
        "GROUP_NOT_EMPTY"
    );
    let heartbeat = HeartbeatRequest::default()
        .with_group_id(GroupId(text("billing")))
        .with_generation_id(1)
        .with_member_id(member);
    let response = conn.send_request(ApiKey::Heartbeat, 3, RequestKind::Heartbeat(heartbeat)).await;
    assert!(matches!(response, ResponseKind::Heartbeat(response) if response.error_code == 0));
    let request = v1::GroupServiceDescribeRequest { group: "billing".into() };
    let described = clients.groups().describe(request).await.unwrap().into_inner();
    assert_eq!((described.members.len(), described.members[0].client_id.as_str()), (1, "test"));
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_request_closes_only_its_connection() {
    let broker = start().await;
    broker.clients().create_topic("orders", 1).await;
    let mut healthy = KafkaConnection::connect_to(&broker).await;
    assert_eq!(healthy.produce("orders", 1, batch(&["a"])).await, (0, 0));
    let request = |key: i16, version: i16, rest: &[u8]| {
        let body =
            [&key.to_be_bytes()[..], &version.to_be_bytes(), &7_i32.to_be_bytes(), rest].concat();
        [&u32::try_from(body.len()).unwrap().to_be_bytes()[..], &body].concat()
    };
    for (what, bytes) in [
        ("HTTP", b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec()),
        ("a length below zero", [&(-5_i32).to_be_bytes()[..], &[0; 8]].concat()),
        ("an API between Kafka's own brokers", request(4, 0, &[0xff, 0xff])),
        ("a version that was not offered", request(1, 99, &[0xff, 0xff])),
        ("a list that is not there", request(3, 1, &[0xff, 0xff, 0x7f, 0xff, 0xff, 0xff])),
    ] {
        let mut conn = KafkaConnection::connect_to(&broker).await;
        conn.stream.write_all(&bytes).await.unwrap();
        let mut response = Vec::new();
        // The connection is closed, or reset if the broker left bytes unread.
        let _ = soon(what, conn.stream.read_to_end(&mut response)).await;
        assert!(response.is_empty(), "{what}");
    }
    assert_eq!(healthy.produce("orders", 1, batch(&["b"])).await, (0, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn produce_requests_are_acknowledged_after_the_client_closes_its_side() {
    let broker = start().await;
    broker.clients().create_topic("orders", 1).await;
    broker.clients().publish("orders", 0, &["first"]).await;
    let mut connection = KafkaConnection::connect_to(&broker).await;
    for acks in [-1, 1, -1] {
        connection.send(ApiKey::Produce, 9, &produce("orders", acks, batch(&["event"]))).await;
    }
    connection.stream.shutdown().await.unwrap();
    for id in 1..=3 {
        assert_eq!(connection.read_response(ApiKey::Produce, 9).await.0, id);
    }
    assert_eq!(soon("the end", connection.stream.read(&mut [0])).await.unwrap(), 0);
}
