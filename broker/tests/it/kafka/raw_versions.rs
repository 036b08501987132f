//! The API versions that the `kafka-protocol` crate lacks, encoded field by field. Together with
//! `versions.rs`, this covers every advertised version.

use highwater_client::{Client, Quota};
use highwater_proto::batch::{BatchBuilder, Compression};
use highwater_testing::free_address;
use kafka_protocol::messages::ShareFetchResponse;
use serde_json::{Value, json};
use uuid::Uuid;

use super::share_groups::member::{PATIENT, deliveries};
use super::transactions::client::KafkaClient;
use super::transactions::producer::GROUP;
use super::versions::offered;
use super::*;
use crate::cluster_suite::processes::Process;

/// A value in Kafka's classic encoding. Unsuffixed integers are `i32`, as are array lengths.
trait Field {
    fn encoded(&self) -> Vec<u8>;
}

macro_rules! integer_fields {
    ($($integer:ty),*) => {$(
        impl Field for $integer {
            fn encoded(&self) -> Vec<u8> {
                self.to_be_bytes().into()
            }
        }
    )*};
}

integer_fields!(i8, i16, i32, i64);

macro_rules! fields {
    ($($field:expr),* $(,)?) => { [$(Field::encoded(&$field)),*].concat() };
}

impl Field for &str {
    fn encoded(&self) -> Vec<u8> {
        fields![i16::try_from(self.len()).unwrap(), self.as_bytes().to_vec()]
    }
}

/// Fields that are already encoded.
impl Field for Vec<u8> {
    fn encoded(&self) -> Vec<u8> {
        self.clone()
    }
}

/// A field that only some versions have.
impl<T: Field> Field for Option<T> {
    fn encoded(&self) -> Vec<u8> {
        self.as_ref().map(Field::encoded).unwrap_or_default()
    }
}

fn sized(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    fields![i32::try_from(bytes.as_ref().len()).unwrap(), bytes.as_ref().to_vec()]
}

/// A short string in the flexible encoding.
fn compact(text: &str) -> Vec<u8> {
    fields![i8::try_from(text.len() + 1).unwrap(), text.as_bytes().to_vec()]
}

const OK: i16 = 0;
const NULL: i16 = -1;
const NOT_THROTTLED: i32 = 0;
const NO_REPLICA: i32 = -1;
const NO_TAGS: i8 = 0;
const COMPACT_NULL: i8 = 0;
const COMPACT_EMPTY: i8 = 1;
const COMPACT_ONE: i8 = 2;
const TIMESTAMP_MS: i64 = 1_700_000_000_000;

/// The end of a request's header, and the fields that identify a share session.
fn share_session(epoch: i32) -> Vec<u8> {
    fields![NO_TAGS, compact(GROUP), compact("member"), epoch]
}

fn message(magic: i8, offset: i64, value: &str) -> Vec<u8> {
    let timestamp = (magic == 1).then_some(TIMESTAMP_MS + offset);
    let covered = fields![magic, 0_i8, timestamp, sized("key"), sized(value)];
    fields![offset, sized(fields![crc32fast::hash(&covered).cast_signed(), covered])]
}

impl KafkaConnection {
    /// Returns the response after its correlation ID, or `None` if the connection is closed.
    async fn send_raw(
        &mut self,
        client_id: &str,
        key: i16,
        version: i16,
        body: Vec<u8>,
    ) -> Option<Vec<u8>> {
        let request = sized(fields![key, version, 7, client_id, body]);
        self.stream.write_all(&request).await.unwrap();
        let length = soon("a response", self.stream.read_u32()).await.ok()?;
        let mut response = vec![0; length as usize];
        self.stream.read_exact(&mut response).await.unwrap();
        assert_eq!(response[..4], fields![7]);
        Some(response.split_off(4))
    }

    async fn raw(&mut self, key: ApiKey, version: i16, body: Vec<u8>) -> Vec<u8> {
        self.send_raw("test", key as i16, version, body).await.expect("the connection stays open")
    }

    /// Produces one message to "orders" in a version below 3, and returns the error code.
    pub(crate) async fn produce_message(&mut self, version: i16, value: &str) -> i16 {
        let (acks, timeout_ms, set) = (-1_i16, 30_000, message(i8::from(version == 2), 0, value));
        let partition = fields![1, "orders", 1, 0];
        let request = fields![acks, timeout_ms, partition, sized(set)];
        let response = self.raw(ApiKey::Produce, version, request).await;
        i16::from_be_bytes(*response[partition.len()..].first_chunk().unwrap())
    }

    /// Returns the message set of a Fetch from "orders", after checking the rest of the response.
    async fn fetch_messages(&mut self, version: i16, from: i64, bytes_max: i32) -> Vec<u8> {
        let limits = fields![NO_REPLICA, 0, 1, (version >= 3).then_some(1 << 20)];
        let request = fields![limits, 1, "orders", 1, 0, from, bytes_max];
        let mut response = self.raw(ApiKey::Fetch, version, request).await;
        let head = fields![(version >= 1).then_some(NOT_THROTTLED), 1, "orders", 1, 0, OK, 3_i64];
        let set = response.split_off(head.len() + 4);
        assert_eq!(response, fields![head, i32::try_from(set.len()).unwrap()]);
        set
    }
}

/// A broker whose topic "orders" holds one compressed batch of three records with headers.
struct Fixture {
    broker: TestBroker,
    conn: KafkaConnection,
    topic_id: Vec<u8>,
}

fn value(offset: i64) -> String {
    offset.to_string().repeat(100)
}

impl Fixture {
    async fn start() -> Self {
        let broker = start().await;
        let topic = broker.clients().create_topic("orders", 1).await;
        let mut conn = KafkaConnection::connect_to(&broker).await;
        let mut builder = BatchBuilder::new(Compression::Zstd);
        for offset in 0..3 {
            let (value, headers) = (value(offset), [("trace", None)]);
            builder
                .push(TIMESTAMP_MS + offset, Some(b"key"), Some(value.as_bytes()), &headers)
                .unwrap();
        }
        assert_eq!(conn.produce("orders", -1, builder.build().unwrap()).await, (0, 0));
        Self { broker, conn, topic_id: Uuid::parse_str(&topic.id).unwrap().as_bytes().into() }
    }

    async fn check(&mut self, key: ApiKey, version: i16) {
        match (key, version) {
            (ApiKey::Produce, 0..=2) => self.produce(version).await,
            (ApiKey::Fetch, 0..=3) => self.fetch(version).await,
            (ApiKey::ListOffsets, 0) => self.list_offsets().await,
            (ApiKey::OffsetCommit | ApiKey::OffsetFetch, 0..=1) => self.offsets(version).await,
            (ApiKey::OffsetCommit | ApiKey::OffsetFetch, 10) => self.offsets_by_topic_id().await,
            (ApiKey::CreateTopics | ApiKey::DeleteTopics, 0..=1) => self.topics(version).await,
            (ApiKey::DescribeAcls | ApiKey::CreateAcls | ApiKey::DeleteAcls, 0) => {
                self.acls().await
            }
            (ApiKey::ShareFetch, 2) => self.share_fetch().await,
            (ApiKey::ShareAcknowledge, 2) => self.share_acknowledge().await,
            (ApiKey::DescribeShareGroupOffsets, 1) => self.share_offsets().await,
            (ApiKey::DescribeConfigs, 0) => {
                let (topic, no, yes) = (fields![2_i8, "orders"], 0_i8, 1_i8);
                let response = self.conn.raw(key, 0, fields![1, topic, 1, "cleanup.policy"]).await;
                let setting = fields!["cleanup.policy", "delete", no, yes, no];
                assert_eq!(response, fields![NOT_THROTTLED, 1, OK, NULL, topic, 1, setting]);
            }
            (ApiKey::DescribeLogDirs, 0) => {
                // Version 1 differs only in when the client is throttled.
                let expected = self.conn.raw(key, 1, fields![0]).await;
                assert_eq!(self.conn.raw(key, 0, fields![0]).await, expected);
            }
            (ApiKey::SaslHandshake, 0) => {
                // `sasl.rs` covers the tokens that follow.
                let mut conn = KafkaConnection::connect_to(&self.broker).await;
                assert_eq!(conn.raw(key, 0, fields!["PLAIN"]).await[..2], fields![OK]);
            }
            _ => panic!("{key:?} {version} is advertised but has no test request"),
        }
    }

    async fn produce(&mut self, version: i16) {
        let (topic, clients) = (format!("produced{version}"), self.broker.clients());
        clients.create_topic(&topic, 1).await;
        let magic = i8::from(version == 2);
        let set = fields![message(magic, 0, "a"), message(magic, 1, "b")];
        let (acks, timeout_ms) = (-1_i16, 30_000);
        let request = fields![acks, timeout_ms, 1, &*topic, 1, 0, sized(set)];
        let (append_time, throttle) =
            ((version >= 2).then_some(-1_i64), (version >= 1).then_some(NOT_THROTTLED));
        let expected = fields![1, &*topic, 1, 0, OK, 0_i64, append_time, throttle];
        assert_eq!(self.conn.raw(ApiKey::Produce, version, request).await, expected);
        let records = clients.fetch(&topic, 0, crate::harness::start()).await.unwrap().records;
        assert_eq!(values(&records), ["a", "b"]);
        assert_eq!(records[1].key.as_deref(), Some(&b"key"[..]));
        match magic {
            0 => assert!(records[1].timestamp_ms > TIMESTAMP_MS + 1, "the time of arrival"),
            _ => assert_eq!(records[1].timestamp_ms, TIMESTAMP_MS + 1),
        }
    }

    async fn fetch(&mut self, version: i16) {
        let at = |offset| message(i8::from(version >= 2), offset, &value(offset));
        assert_eq!(self.conn.fetch_messages(version, 1, 1 << 20).await, fields![at(1), at(2)]);
        assert_eq!(self.conn.fetch_messages(version, 0, 300).await, fields![at(0), at(1)]);
        assert_eq!(self.conn.fetch_messages(version, 0, 1).await, at(0), "however large it is");
        assert_eq!(self.conn.fetch_messages(version, 3, 1 << 20).await, [0_u8; 0]);
    }

    async fn list_offsets(&mut self) {
        for (timestamp, offsets_max, offsets) in [
            (-1, 1, fields![1, 3_i64]),
            (-1, 9, fields![2, 3_i64, 0_i64]),
            (-2, 9, fields![1, 0_i64]),
            (TIMESTAMP_MS + 1, 1, fields![1, 1_i64]),
            (TIMESTAMP_MS + 9, 1, fields![1, 3_i64]),
        ] {
            let request = fields![NO_REPLICA, 1, "orders", 1, 0, timestamp, offsets_max];
            let response = self.conn.raw(ApiKey::ListOffsets, 0, request).await;
            assert_eq!(response, fields![1, "orders", 1, 0, OK, offsets], "{timestamp}");
        }
    }

    async fn offsets(&mut self, version: i16) {
        let (member, timestamp) =
            ((version == 1).then(|| fields![-1, ""]), (version == 1).then_some(-1_i64));
        let offset = 1 + i64::from(version);
        let request = fields!["billing", member, 1, "orders", 1, 0, offset, timestamp, "note"];
        let response = self.conn.raw(ApiKey::OffsetCommit, version, request).await;
        assert_eq!(response, fields![1, "orders", 1, 0, OK]);
        let request = fields!["billing", 1, "orders", 1, 0];
        let response = self.conn.raw(ApiKey::OffsetFetch, version, request).await;
        assert_eq!(response, fields![1, "orders", 1, 0, offset, "note", OK]);
    }

    async fn offsets_by_topic_id(&mut self) {
        let (group, null, no_epoch) = (compact("by-id"), 0_i8, -1);
        let partition = |fields: Vec<u8>| {
            fields![COMPACT_ONE, self.topic_id, COMPACT_ONE, 0, fields, NO_TAGS, NO_TAGS]
        };
        let committed = fields![2_i64, no_epoch, compact("note")];
        let member = fields![no_epoch, compact(""), null];
        let request = fields![NO_TAGS, group, member, partition(committed.clone()), NO_TAGS];
        let expected = fields![NO_TAGS, NOT_THROTTLED, partition(fields![OK]), NO_TAGS];
        assert_eq!(self.conn.raw(ApiKey::OffsetCommit, 10, request).await, expected);
        let topics = fields![COMPACT_ONE, self.topic_id, COMPACT_ONE, 0, NO_TAGS];
        let (groups, require_stable) = (fields![group, null, no_epoch, topics, NO_TAGS], 0_i8);
        let request = fields![NO_TAGS, COMPACT_ONE, groups, require_stable, NO_TAGS];
        let groups = fields![group, partition(fields![committed, OK]), OK, NO_TAGS];
        let expected = fields![NO_TAGS, NOT_THROTTLED, COMPACT_ONE, groups, NO_TAGS];
        assert_eq!(self.conn.raw(ApiKey::OffsetFetch, 10, request).await, expected);
    }

    async fn topics(&mut self, version: i16) {
        let topic = fields!["made", 2, 1_i16, 0, 1, "retention.ms", "100000"];
        let request = fields![1, topic, 30_000, (version == 1).then_some(0_i8)];
        let response = self.conn.raw(ApiKey::CreateTopics, version, request).await;
        assert_eq!(response, fields![1, "made", OK, (version == 1).then_some(NULL)]);
        for code in [OK, 3] {
            let response = self.conn.raw(ApiKey::DeleteTopics, 0, fields![1, "made", 30_000]).await;
            assert_eq!(response, fields![1, "made", code]);
        }
    }

    /// Returns partition 0 of "orders" as a list of topics, with these fields in the partition.
    fn share_topics(&self, partition: Vec<u8>) -> Vec<u8> {
        fields![COMPACT_ONE, self.topic_id, COMPACT_ONE, 0, partition, NO_TAGS, NO_TAGS]
    }

    /// Acquires exactly two records of the batch (KIP-1206). The next two methods continue from here.
    async fn share_fetch(&mut self) {
        let client = KafkaClient::new(vec![self.broker.broker.kafka_addr().unwrap()]);
        assert_eq!(client.configure_group(&PATIENT).await, OK);
        let (session, limits) = (share_session(0), fields![30_000, 1, 1 << 20, 2, 2]);
        let (record_limit, is_renew_ack) = (1_i8, 0_i8);
        let topics = self.share_topics(fields![COMPACT_EMPTY]);
        let request =
            fields![session, limits, record_limit, is_renew_ack, topics, COMPACT_EMPTY, NO_TAGS];
        let response = self.conn.raw(ApiKey::ShareFetch, 2, request).await;
        // The response has the fields of version 1.
        let response = ShareFetchResponse::decode(&mut &response[1..], 1).unwrap();
        assert_eq!(deliveries(&response), [(0, 1), (1, 1)]);
    }

    /// Renews the lock of one record (KIP-1222), and accepts the other.
    async fn share_acknowledge(&mut self) {
        let (is_renew_ack, types) = (1_i8, fields![COMPACT_ONE + 1, 4_i8, 1_i8]);
        let topics = self.share_topics(fields![COMPACT_ONE, 0_i64, 1_i64, types, NO_TAGS]);
        let request = fields![share_session(1), is_renew_ack, topics, NO_TAGS];
        let response = self.conn.raw(ApiKey::ShareAcknowledge, 2, request).await;
        let topics = self.share_topics(fields![OK, COMPACT_NULL, -1, -1, NO_TAGS]);
        let head = fields![NO_TAGS, NOT_THROTTLED, OK, COMPACT_NULL, 3_600_000];
        assert_eq!(response, fields![head, topics, COMPACT_EMPTY, NO_TAGS]);
    }

    /// The lag (KIP-1226) omits the accepted record above the start offset.
    async fn share_offsets(&mut self) {
        let request = fields![NO_TAGS, COMPACT_ONE, compact(GROUP), COMPACT_NULL, NO_TAGS, NO_TAGS];
        let response = self.conn.raw(ApiKey::DescribeShareGroupOffsets, 1, request).await;
        let (start_offset, lag, no_error) = (0_i64, 2_i64, fields![OK, COMPACT_NULL, NO_TAGS]);
        let topic = fields![compact("orders"), self.topic_id, COMPACT_ONE, 0, start_offset];
        let head = fields![NO_TAGS, NOT_THROTTLED, COMPACT_ONE, compact(GROUP), COMPACT_ONE, topic];
        // The leader epoch lies between the two parts.
        let tail = fields![lag, no_error, NO_TAGS, no_error, NO_TAGS];
        assert_eq!((&response[..head.len()], &response[head.len() + 4..]), (&head[..], &tail[..]));
    }

    async fn acls(&mut self) {
        let (topic, read, allow) = (2_i8, 3_i8, 3_i8);
        let (resource, entry) = (fields![topic, "orders"], fields!["User:ann", "*", read, allow]);
        let response = self.conn.raw(ApiKey::CreateAcls, 0, fields![1, resource, entry]).await;
        assert_eq!(response, fields![NOT_THROTTLED, 1, OK, NULL]);
        let response = self.conn.raw(ApiKey::DescribeAcls, 0, fields![resource, entry]).await;
        assert_eq!(response, fields![NOT_THROTTLED, OK, NULL, 1, resource, 1, entry]);
        let response = self.conn.raw(ApiKey::DeleteAcls, 0, fields![1, resource, entry]).await;
        assert_eq!(response, fields![NOT_THROTTLED, 1, OK, NULL, 1, OK, NULL, resource, entry]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_advertised_version_that_the_codec_lacks_works() {
    let mut fixture = Fixture::start().await;
    let tested_with_codec = offered(&mut fixture.conn).await;
    let request = RequestKind::ApiVersions(Default::default());
    let response = fixture.conn.send_request(ApiKey::ApiVersions, 0, request).await;
    let ResponseKind::ApiVersions(table) = response else { unreachable!() };
    for api in table.api_keys {
        let key = ApiKey::try_from(api.api_key).unwrap();
        for version in api.min_version..=api.max_version {
            if !tested_with_codec.contains(&(key, version)) {
                fixture.check(key, version).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn throttling_leaves_responses_without_a_throttle_time_intact() {
    let mut fixture = Fixture::start().await;
    let client = Client::connect(&fixture.broker.broker.client_addr().to_string()).await.unwrap();
    let mut quota = Quota::new("*");
    quota.requests_per_s = Some(5);
    client.admin().set_quota(&quota).await.unwrap();
    for (key, version) in [(ApiKey::Produce, 0), (ApiKey::Fetch, 0), (ApiKey::CreateTopics, 1)] {
        soon("an empty bucket", async {
            let ends_unthrottled = |response: Vec<u8>| response.ends_with(&fields![NOT_THROTTLED]);
            while ends_unthrottled(fixture.conn.raw(ApiKey::ApiVersions, 1, Vec::new()).await) {}
        })
        .await;
        fixture.check(key, version).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_session_epoch_makes_a_fetch_incremental() {
    let Fixture { broker: _broker, mut conn, .. } = Fixture::start().await;
    for (id, epoch, code) in [(0, 0, 0), (0, -1, 0), (-1, -1, 0), (9, 0, 0), (9, 1, 70)] {
        let topic = FetchTopic::default()
            .with_topic(topic_name("orders"))
            .with_partitions(vec![fetching::at(0, 0)]);
        let request = FetchRequest::default().with_session_id(id).with_session_epoch(epoch);
        let request = RequestKind::Fetch(request.with_topics(vec![topic]));
        let response = conn.send_request(ApiKey::Fetch, 11, request).await;
        let ResponseKind::Fetch(response) = response else { unreachable!() };
        assert_eq!(
            (response.error_code, response.session_id != 0),
            (code, epoch == 0),
            "{id} {epoch}"
        );
        assert_eq!(response.responses.len(), usize::from(code == 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_request_is_logged_once_with_its_client_api_and_version() {
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address());
    let flags = [format!("--kafka-listen={address}"), "--web-listen=off".to_owned()];
    let mut process = Process::prepare(dir.path().join("data"), &free_address(), &flags);
    process.run();
    process.ready().await;
    let client_id = "billing\nWARN \u{1b}[2J";
    // An unsupported version, an unsupported API, and a request without a body.
    for (key, version) in [(8, 99), (8, 99), (38, 2), (3, 1)] {
        let mut conn = KafkaConnection::connect(address.parse().unwrap()).await;
        assert_eq!(conn.send_raw(client_id, key, version, Vec::new()).await, None);
    }
    until("the last line", || async { process.log_output().contains(r#""Metadata""#) }).await;
    let log = process.log_output();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let logged: Vec<Value> = lines
        .filter(|line| line["client_id"] == client_id)
        .map(|line| json!([line["api"], line["version"], line["supported_versions"]]))
        .collect();
    let expected = [
        json!(["OffsetCommit", 99, "0-10"]),
        json!(["CreateDelegationToken", 2, "none"]),
        json!(["Metadata", 1, "0-13"]),
    ];
    assert_eq!(logged, expected, "{log}");
}
