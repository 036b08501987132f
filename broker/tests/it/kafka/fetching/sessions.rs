//! Fetch sessions (KIP-227). The oracle is a full fetch on a new connection, which has no state.

use std::collections::BTreeMap;

use highwater_proto::v1;
use kafka_protocol::messages::fetch_request::ForgottenTopic;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::{FOR_EVER_MS, at, base_offsets};
use crate::harness::*;
use crate::kafka::transactions::producer::{Producer, Protocol};
use crate::kafka::transactions::start_node;
use crate::kafka::{
    ApiKey, FetchRequest, FetchResponse, FetchTopic, KafkaConnection, PartitionData, ResponseKind,
    topic_name,
};

/// A consumer of "orders" that sends only the changes to its positions.
pub(crate) struct SessionConsumer {
    pub(crate) connection: KafkaConnection,
    version: i16,
    /// The next request, without partitions.
    pub(crate) request: FetchRequest,
    topic: FetchTopic,
    pub(crate) positions: BTreeMap<i32, i64>,
    /// The positions in the broker's session.
    sent: BTreeMap<i32, i64>,
}

impl SessionConsumer {
    pub(crate) fn new(connection: KafkaConnection, partitions: i32) -> Self {
        Self {
            connection,
            version: 12,
            request: FetchRequest::default().with_session_epoch(0).with_min_bytes(1),
            topic: FetchTopic::default().with_topic(topic_name("orders")),
            positions: (0..partitions).map(|partition| (partition, 0)).collect(),
            sent: BTreeMap::new(),
        }
    }

    async fn connect(broker: &TestBroker, partitions: i32) -> Self {
        Self::new(KafkaConnection::connect_to(broker).await, partitions)
    }

    /// Returns a consumer at the same positions that uses no session.
    async fn sessionless(&self, broker: &TestBroker) -> Self {
        let request = self.request.clone().with_session_id(0).with_session_epoch(-1);
        Self { request, positions: self.positions.clone(), ..Self::connect(broker, 0).await }
    }

    pub(crate) async fn send(&mut self) -> FetchResponse {
        if self.request.session_epoch <= 0 {
            self.sent.clear();
        }
        let changed = self.positions.iter().filter(|(it, from)| self.sent.get(it) != Some(from));
        let changed = changed.map(|(partition, from)| at(*partition, *from)).collect();
        let forgotten = self.sent.keys().copied().filter(|it| !self.positions.contains_key(it));
        let forgotten = ForgottenTopic::default()
            .with_topic(self.topic.topic.clone())
            .with_topic_id(self.topic.topic_id)
            .with_partitions(forgotten.collect());
        let mut request = self.request.clone().with_forgotten_topics_data(vec![forgotten]);
        request.topics = vec![self.topic.clone().with_partitions(changed)];
        let response = self.connection.send_request(ApiKey::Fetch, self.version, request.into());
        let ResponseKind::Fetch(response) = response.await else { unreachable!() };
        if response.session_id != 0 {
            self.request.session_id = response.session_id;
            self.request.session_epoch += 1;
            self.sent.clone_from(&self.positions);
        }
        response
    }

    pub(crate) async fn fetch(&mut self) -> BTreeMap<i32, PartitionData> {
        let response = self.send().await;
        assert_eq!(response.error_code, 0);
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        partitions.map(|partition| (partition.partition_index, partition)).collect()
    }

    async fn changed_partitions(&mut self) -> Vec<i32> {
        self.fetch().await.into_keys().collect()
    }
}

async fn metric(broker: &TestBroker, name: &str) -> u64 {
    let (_, page) = http_get(broker.broker.http_addr(), "/metrics").await;
    let prefix = format!("highwater_{name} ");
    page.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn session_and_reused_connection_show_the_same_as_a_stateless_fetch() {
    const STEPS: usize = 120;
    for isolation_level in [0_i8, 1] {
        let mut random = SmallRng::seed_from_u64(u64::try_from(isolation_level).unwrap());
        let (broker, client) = start_node().await;
        let clients = broker.clients();
        let mut producer = Producer::init(&client, "oracle", Protocol::Tv2).await;
        // Partition 3 exists only in the second half.
        let mut consumer = SessionConsumer::connect(&broker, 4).await;
        consumer.request.isolation_level = isolation_level;
        let mut reused = consumer.sessionless(&broker).await;
        let (mut picture, mut in_transaction) = (consumer.fetch().await, false);
        for step in 0..STEPS {
            let partition: i32 = random.random_range(0..3);
            let stable = picture.get(&partition).map_or(0, |it| it.last_stable_offset.max(0));
            match random.random_range(0..9) {
                _ if step == STEPS / 2 => _ = clients.grow_topic("orders", 4).await,
                0 | 1 => _ = clients.publish("orders", partition.unsigned_abs(), &["a", "b"]).await,
                2 => {
                    producer.write(partition, "c").await;
                    in_transaction = true;
                }
                3 if std::mem::take(&mut in_transaction) => producer.end(random.random()).await,
                4 if stable > 0 => {
                    let (name, partition) = ("orders".into(), partition.unsigned_abs());
                    let to = position(v1::position::At::Offset(stable));
                    let trim = v1::TopicServiceTrimRequest { name, partition, to };
                    clients.topics().trim(trim).await.unwrap();
                }
                5 => _ = (consumer.positions.remove(&partition), picture.remove(&partition)),
                6 => _ = consumer.positions.insert(partition, random.random_range(-1..stable + 3)),
                _ => {
                    let routed = broker.broker.node().route("orders", "", partition.unsigned_abs());
                    let start = routed.unwrap().1.log_start_offset();
                    consumer.positions.insert(partition, start.try_into().unwrap());
                }
            }
            reused.positions.clone_from(&consumer.positions);
            // Repeat if a partition changed meanwhile, as it does when it elects its first leader.
            let (expected, full) = loop {
                for known in picture.values_mut() {
                    // Unlike offsets, these must be sent again for as long as they apply.
                    (known.error_code, known.records) = (0, Some(Default::default()));
                    known.aborted_transactions.iter_mut().for_each(Vec::clear);
                }
                let expected = consumer.sessionless(&broker).await.fetch().await;
                picture.extend(consumer.fetch().await);
                let full = reused.fetch().await;
                if expected == consumer.sessionless(&broker).await.fetch().await {
                    break (expected, full);
                }
            };
            assert_eq!(picture, expected, "level {isolation_level}, step {step}");
            assert_eq!(full, expected, "level {isolation_level}, step {step}");
            for (partition, found) in &picture {
                if found.error_code == 0 && random.random_ratio(3, 4) {
                    let is_committed = isolation_level == 1;
                    let end =
                        if is_committed { found.last_stable_offset } else { found.high_watermark };
                    consumer.positions.insert(*partition, end);
                }
            }
        }
        assert_ne!(consumer.request.session_id, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fetch_visits_only_the_partitions_with_new_data() {
    let (broker, _) = start_node().await;
    let clients = broker.clients();
    let mut consumer = SessionConsumer::connect(&broker, 3).await;
    let mut sessionless = consumer.sessionless(&broker).await;
    let visits = || metric(&broker, "fetch_partition_visits_total");
    // A change of the metadata makes every partition due, and some follow the broker's start.
    soon("a round with one visit for each consumer", async {
        for end in 1.. {
            let before = visits().await;
            clients.publish("orders", 1, &["a"]).await;
            let changed = consumer.changed_partitions().await;
            assert_eq!(sessionless.changed_partitions().await, [0, 1, 2]);
            consumer.positions.insert(1, end);
            sessionless.positions.insert(1, end);
            let unchanged = consumer.changed_partitions().await;
            if visits().await == before + 2 {
                return assert_eq!((changed, unchanged), (vec![1], vec![]));
            }
        }
    })
    .await;
    consumer.request.max_wait_ms = FOR_EVER_MS;
    let (found, _) = tokio::join!(consumer.fetch(), clients.publish("orders", 2, &["b"]));
    assert_eq!((found.len(), base_offsets(&found[&2])), (1, vec![0]));
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_take_turns_in_a_response_that_fits_only_one() {
    let (broker, _) = start_node().await;
    for partition in 0..3 {
        broker.clients().publish("orders", partition, &["a"]).await;
    }
    let mut consumer = SessionConsumer::connect(&broker, 3).await;
    consumer.request.max_bytes = 1;
    assert_eq!(base_offsets(&consumer.fetch().await[&0]), [0]);
    for partition in [1, 2, 0, 1] {
        assert_eq!(consumer.changed_partitions().await, [partition]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn session_survives_its_connection_and_errors_until_it_is_closed() {
    let (broker, _) = start_node().await;
    let mut consumer = SessionConsumer::connect(&broker, 3).await;
    consumer.fetch().await;
    consumer.connection = KafkaConnection::connect_to(&broker).await;
    for (version, epoch, code) in [(12, 2, 71), (13, 1, 106), (7, 1, 0), (12, 1, 71), (12, 0, 0)] {
        (consumer.version, consumer.request.session_epoch) = (version, epoch);
        assert_eq!(consumer.send().await.error_code, code, "{version} {epoch}");
        assert_eq!(metric(&broker, "fetch_sessions").await, 1);
    }
    for (epoch, code) in [(-1, 0), (1, 70), (0, 0)] {
        consumer.request.session_epoch = epoch;
        assert_eq!(consumer.send().await.error_code, code, "{epoch}");
    }
    consumer.positions.clear();
    consumer.request.max_wait_ms = FOR_EVER_MS;
    assert_eq!(consumer.send().await.session_id, 0, "a session without partitions ends");
    assert_eq!(metric(&broker, "fetch_session_slots").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn session_follows_a_recreated_topic_by_name_but_not_by_id() {
    let (broker, _) = start_node().await;
    let clients = broker.clients();
    let mut by_name = SessionConsumer::connect(&broker, 1).await;
    let mut by_id = SessionConsumer::connect(&broker, 1).await;
    by_id.version = 16;
    by_id.topic.topic_id =
        broker.broker.node().shared_view().topics.get("orders").unwrap().id.parse().unwrap();
    for consumer in [&mut by_name, &mut by_id] {
        assert_eq!(consumer.fetch().await[&0].error_code, 0);
        consumer.request.max_wait_ms = FOR_EVER_MS;
    }
    let (mut topics, name) = (clients.topics(), "orders".into());
    let (found, deleted) =
        tokio::join!(by_id.fetch(), topics.delete(v1::TopicServiceDeleteRequest { name }));
    deleted.unwrap();
    assert_ne!(found[&0].error_code, 0, "the deletion ends the wait");
    clients.create_topic("orders", 1).await;
    clients.publish("orders", 0, &["new"]).await;
    assert_eq!(by_id.fetch().await[&0].error_code, 100);
    assert_eq!(base_offsets(&by_name.fetch().await[&0]), [0]);
}
