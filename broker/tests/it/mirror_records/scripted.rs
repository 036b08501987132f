//! A scripted Kafka cluster of two brokers and one partition, built on an independent codec. Tests
//! can change its log in ways that a healthy broker never would.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use highwater_proto::batch::{BatchHeader, gap, stamped_prefix};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, BrokerId, DescribeConfigsResponse, FetchResponse,
    ListGroupsResponse, ListOffsetsResponse, MetadataResponse, OffsetForLeaderEpochResponse,
    RequestKind, ResponseHeader, ResponseKind, SaslAuthenticateResponse, SaslHandshakeResponse,
    TopicName,
};
use kafka_protocol::protocol::{Encodable, decode_request_header_from_buffer};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use uuid::Uuid;

use super::TOPIC;
use crate::harness::batch_of;
use crate::kafka::text;

const OFFSET_OUT_OF_RANGE: i16 = 1;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const FENCED_LEADER_EPOCH: i16 = 74;
const UNKNOWN_TOPIC_ID: i16 = 100;
const EARLIEST_TIMESTAMP: i64 = -2;

#[derive(Default)]
pub(super) struct Script {
    addresses: Vec<SocketAddr>,
    pub(super) cluster: u32,
    pub(super) topic_incarnation: u128,
    pub(super) leader: i32,
    pub(super) epoch: i32,
    pub(super) start: i64,
    pub(super) batches: Vec<(BatchHeader, Vec<u8>)>,
    /// A change ends all connections.
    pub(super) restarts: u32,
    /// Brokers report the versions of Kafka 3.0.
    pub(super) is_old: bool,
    pub(super) session_lifetime_ms: i64,
    /// The most logins on any one connection.
    pub(super) logins_max: u32,
}

impl Script {
    fn end(&self) -> i64 {
        self.batches.last().map_or(0, |(header, _)| header.last_offset() + 1)
    }

    fn topic_id(&self) -> Uuid {
        Uuid::from_u128(self.topic_incarnation + 7)
    }

    /// Appends a batch of an idempotent producer.
    pub(super) fn publish(&mut self, values: &[&str]) {
        let mut batch = batch_of(values, Some((1, self.end().try_into().unwrap()))).to_vec();
        let prefix = stamped_prefix(&batch, self.end(), self.epoch);
        batch[..prefix.len()].copy_from_slice(&prefix);
        self.batches.push((BatchHeader::read(&batch).unwrap(), batch));
    }

    /// Appends offsets without records, as the compaction of a whole batch leaves them.
    pub(super) fn publish_gap(&mut self, offsets: u32) {
        let mut batch = gap(offsets).to_vec();
        let prefix = stamped_prefix(&batch, self.end(), self.epoch);
        batch[..prefix.len()].copy_from_slice(&prefix);
        self.batches.push((BatchHeader::read(&batch).unwrap(), batch));
    }

    pub(super) fn elect_other_broker(&mut self) {
        (self.leader, self.epoch) = (1 - self.leader, self.epoch + 1);
    }

    fn respond(&self, broker: i32, request: RequestKind) -> ResponseKind {
        match request {
            RequestKind::ApiVersions(_) => self.api_versions().into(),
            RequestKind::SaslHandshake(_) => SaslHandshakeResponse::default().into(),
            RequestKind::SaslAuthenticate(_) => SaslAuthenticateResponse::default()
                .with_session_lifetime_ms(self.session_lifetime_ms)
                .into(),
            RequestKind::Metadata(request) => {
                assert!(!request.allow_auto_topic_creation);
                self.metadata().into()
            }
            RequestKind::DescribeConfigs(_) => {
                let policy = DescribeConfigsResourceResult::default()
                    .with_name(text("cleanup.policy"))
                    .with_value(Some(text("delete")));
                let topic = DescribeConfigsResult::default()
                    .with_resource_name(text(TOPIC))
                    .with_configs(vec![policy]);
                DescribeConfigsResponse::default().with_results(vec![topic]).into()
            }
            RequestKind::ListGroups(_) => ListGroupsResponse::default().into(),
            RequestKind::ListOffsets(it) => {
                self.offset(it.topics[0].partitions[0].timestamp).into()
            }
            RequestKind::OffsetForLeaderEpoch(it) => {
                self.epoch_end(it.topics[0].partitions[0].leader_epoch).into()
            }
            RequestKind::Fetch(request) => {
                let topic = FetchableTopicResponse::default()
                    .with_topic_id(request.topics[0].topic_id)
                    .with_partitions(vec![self.fetch(broker, &request.topics[0])]);
                FetchResponse::default().with_responses(vec![topic]).into()
            }
            other => panic!("a mirror must not send {other:?}"),
        }
    }

    fn api_versions(&self) -> ApiVersionsResponse {
        let version_max = if self.is_old { 12 } else { 13 };
        let api = |key| ApiVersion::default().with_api_key(key).with_max_version(version_max);
        ApiVersionsResponse::default().with_api_keys((0..40).map(api).collect())
    }

    fn metadata(&self) -> MetadataResponse {
        let brokers = (0..).zip(&self.addresses).map(|(id, address)| {
            MetadataResponseBroker::default()
                .with_node_id(BrokerId(id))
                .with_host(text("127.0.0.1"))
                .with_port(address.port().into())
        });
        let partition = MetadataResponsePartition::default()
            .with_leader_id(BrokerId(self.leader))
            .with_leader_epoch(self.epoch);
        let topic = MetadataResponseTopic::default()
            .with_name(Some(TopicName(text(TOPIC))))
            .with_topic_id(self.topic_id())
            .with_partitions(vec![partition]);
        MetadataResponse::default()
            .with_cluster_id(Some(text(&format!("cluster-{}", self.cluster))))
            .with_brokers(brokers.collect())
            .with_topics(vec![topic])
    }

    fn offset(&self, timestamp: i64) -> ListOffsetsResponse {
        let offset = if timestamp == EARLIEST_TIMESTAMP { self.start } else { self.end() };
        let topic = ListOffsetsTopicResponse::default()
            .with_name(TopicName(text(TOPIC)))
            .with_partitions(vec![ListOffsetsPartitionResponse::default().with_offset(offset)]);
        ListOffsetsResponse::default().with_topics(vec![topic])
    }

    fn epoch_end(&self, epoch: i32) -> OffsetForLeaderEpochResponse {
        let later = self.batches.iter().find(|(header, _)| header.leader_epoch > epoch);
        let end = later.map_or(self.end(), |(header, _)| header.base_offset);
        let partition = EpochEndOffset::default().with_leader_epoch(epoch).with_end_offset(end);
        let topic = OffsetForLeaderTopicResult::default()
            .with_topic(TopicName(text(TOPIC)))
            .with_partitions(vec![partition]);
        OffsetForLeaderEpochResponse::default().with_topics(vec![topic])
    }

    /// Returns one batch at most.
    fn fetch(&self, broker: i32, topic: &FetchTopic) -> PartitionData {
        let from = topic.partitions[0].fetch_offset;
        let errors = [
            (topic.topic_id != self.topic_id(), UNKNOWN_TOPIC_ID),
            (broker != self.leader, NOT_LEADER_OR_FOLLOWER),
            (topic.partitions[0].current_leader_epoch != self.epoch, FENCED_LEADER_EPOCH),
            (!(self.start..=self.end()).contains(&from), OFFSET_OUT_OF_RANGE),
        ];
        if let Some((_, code)) = errors.into_iter().find(|(applies, _)| *applies) {
            return PartitionData::default().with_error_code(code);
        }
        let batch = self.batches.iter().find(|(header, _)| header.last_offset() >= from);
        PartitionData::default()
            .with_log_start_offset(self.start)
            .with_last_stable_offset(self.end())
            .with_high_watermark(self.end())
            .with_records(batch.map(|(_, bytes)| Bytes::copy_from_slice(bytes)))
    }
}

pub(super) struct ScriptedKafka {
    script: Arc<Mutex<Script>>,
    _brokers: JoinSet<()>,
}

impl ScriptedKafka {
    pub(super) async fn start() -> Self {
        let (script, mut brokers) = (Arc::new(Mutex::new(Script::default())), JoinSet::new());
        for broker in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            script.lock().addresses.push(listener.local_addr().unwrap());
            let script = Arc::clone(&script);
            brokers.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((stream, _)) = listener.accept().await {
                    connections.spawn(serve(Arc::clone(&script), broker, stream));
                }
            });
        }
        Self { script, _brokers: brokers }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.script.lock().addresses[0]
    }

    /// No request sees a part of the change.
    pub(super) fn with<T>(&self, change: impl FnOnce(&mut Script) -> T) -> T {
        change(&mut self.script.lock())
    }
}

/// Serves a connection until it closes, the brokers restart, or another cluster takes the address.
async fn serve(
    script: Arc<Mutex<Script>>,
    broker: i32,
    mut stream: TcpStream,
) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let process = |script: &Script| (script.cluster, script.restarts);
    let (first_process, mut logins) = (process(&script.lock()), 0);
    loop {
        let mut frame = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut frame).await?;
        let mut frame = Bytes::from(frame);
        let header = decode_request_header_from_buffer(&mut frame).unwrap();
        let key = ApiKey::try_from(header.request_api_key).unwrap();
        let version = header.request_api_version;
        let request = RequestKind::decode(key, &mut frame, version).unwrap();
        assert!(frame.is_empty(), "bytes follow {request:?}");
        if key == ApiKey::Fetch {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        logins += u32::from(key == ApiKey::SaslAuthenticate);
        let response = {
            let mut script = script.lock();
            if process(&script) != first_process {
                return Ok(());
            }
            script.logins_max = script.logins_max.max(logins);
            script.respond(broker, request)
        };
        let mut out = BytesMut::new();
        let header = ResponseHeader::default().with_correlation_id(header.correlation_id);
        header.encode(&mut out, key.response_header_version(version)).unwrap();
        response.encode(&mut out, version).unwrap();
        stream.write_u32(out.len().try_into().unwrap()).await?;
        stream.write_all(&out).await?;
    }
}
