//! Mirrors between two clusters: rounds, promotion, failover and failing back.

use std::process::Command;
use std::time::Duration;

use highwater_broker::Broker;
use highwater_broker::config::Config;
use highwater_client::mirror::Mirror;
use highwater_client::queue::NewQueue;
use highwater_client::{Admin, Client, Start};
use highwater_proto::v1;
use highwater_proto::v1::mirror_service_client::MirrorServiceClient;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_testing::free_address;
use kafka_protocol::messages::{GroupId, OffsetFetchRequest};

use super::nodes::{Nodes, index_of};
use crate::harness::*;
use crate::kafka::text;
use crate::kafka::transactions::client::{KafkaClient, OK};
use crate::kafka::transactions::producer::{GROUP, Producer, Protocol, TOPIC};

const MIRROR: &str = "other";

fn configure(config: &mut Config, source: &str) {
    config.mirrors.sync_interval_ms = 100;
    config.mirrors.sources.entry(MIRROR.to_owned()).or_default().servers = vec![source.to_owned()];
}

/// Starts a broker with a Kafka listener at `address`, which can mirror the one at `source`.
async fn start_at(address: &str, source: &str) -> TestBroker {
    TestBroker::start_with(|config| {
        configure(config, source);
        config.kafka.listen = Some(address.to_owned());
    })
    .await
}

/// The clients of one node.
struct Site {
    clients: Clients,
    admin: Admin,
}

impl Site {
    async fn of(broker: &Broker) -> Self {
        let address = broker.client_addr();
        let client = Client::builder().servers(address.to_string()).connect().await.unwrap();
        Self { clients: Clients::connect(address), admin: client.admin() }
    }

    async fn fill(&self, partitions: u32) {
        self.clients.create_topic(TOPIC, partitions).await;
        self.clients.publish(TOPIC, 0, &["a", "b", "c"]).await;
    }

    async fn start_mirror(&self) {
        self.admin.create_mirror(MIRROR, &[TOPIC.into(), "shop.*".into()]).await.unwrap();
        self.wait_for(|it| it.recovery_point_ms.is_some() && it.lag == Some(0)).await;
    }

    async fn wait_for(&self, is_expected: impl Fn(&Mirror) -> bool) {
        until("the expected state of the mirror", || async {
            let described = self.admin.describe_mirror(MIRROR).await;
            println!("{described:?}");
            described.is_ok_and(|it| is_expected(&it))
        })
        .await;
    }

    async fn wait_for_problem(&self, text: &str) {
        self.wait_for(|it| it.problems.iter().any(|it| it.text.contains(text))).await;
    }

    /// Returns the message of a refusal.
    async fn promote_within(&self, seconds: u64, patterns: &[&str]) -> Result<(), String> {
        let patterns = patterns.iter().map(|it| (*it).to_owned()).collect();
        let mut request =
            tonic::Request::new(v1::PromoteMirrorRequest { name: MIRROR.into(), patterns });
        request.set_timeout(Duration::from_secs(seconds));
        let promoted = MirrorServiceClient::new(self.clients.channel()).promote(request).await;
        promoted.map(drop).map_err(|status| status.message().to_owned())
    }

    async fn promote(&self, patterns: &[&str]) -> Result<(), String> {
        self.promote_within(60, patterns).await
    }

    /// On a busy machine, the deadline may pass before the obstacle is found.
    async fn assert_promotion_waits_for(&self, text: &str) {
        until(format!("a refusal with '{text}'"), || async {
            let refusal = self.promote_within(1, &[]).await.unwrap_err();
            println!("{refusal}");
            refusal.contains(text)
        })
        .await;
    }

    async fn commit(&self, group: &str, offset: i64) {
        let offsets =
            vec![v1::CommittedOffset { topic: TOPIC.into(), offset, ..Default::default() }];
        let request = v1::CommitOffsetsRequest { group: group.into(), offsets };
        until("a commit", || async {
            self.clients.groups().commit_offsets(request.clone()).await.is_ok()
        })
        .await;
    }

    async fn committed(&self, group: &str) -> Option<i64> {
        Some(self.admin.committed_offsets(group).await.ok()?.first()?.offset)
    }

    async fn wait_for_offset(&self, group: &str, offset: i64) {
        until(format!("offset {offset} of {group}"), || async {
            self.committed(group).await == Some(offset)
        })
        .await;
    }

    async fn values(&self, topic: &str, partition: u32) -> Vec<String> {
        values(&self.clients.fetch(topic, partition, start()).await.unwrap().records)
    }

    async fn ack_floor(&self, queue: &str) -> i64 {
        let request = v1::QueueServiceGetRequest { name: queue.into(), ..Default::default() };
        let described = QueueServiceClient::new(self.clients.channel()).get(request).await;
        described.unwrap().into_inner().partitions[0].ack_floor
    }
}

/// Returns a source with three records, and a standby that has copied them.
async fn mirrored() -> (Site, Site, [TestBroker; 2]) {
    let (first, second) = (free_address(), free_address());
    let brokers = [start_at(&first, &second).await, start_at(&second, &first).await];
    let (source, standby) =
        (Site::of(&brokers[0].broker).await, Site::of(&brokers[1].broker).await);
    source.fill(1).await;
    standby.start_mirror().await;
    (source, standby, brokers)
}

#[tokio::test(flavor = "multi_thread")]
async fn promotion_copies_the_latest_topics_settings_and_positions() {
    let (source, standby, _brokers) = mirrored().await;
    source.admin.create_queue(NewQueue::new("jobs", TOPIC)).await.unwrap();
    standby.wait_for_problem("queue 'jobs' of topic 'orders' exists only at the source").await;
    standby.promote_within(1, &[]).await.unwrap_err();
    standby.admin.create_queue(NewQueue::new("jobs", TOPIC)).await.unwrap();
    source.admin.seek_queue("jobs", None, Start::Offset(2)).await.unwrap();
    source.admin.update_topic(TOPIC, [("retention.ms".into(), "-1".into())], []).await.unwrap();
    source.admin.trim(TOPIC, 0, Start::Offset(1)).await.unwrap();
    source.commit("billing", 2).await;
    source.clients.grow_topic(TOPIC, 2).await;
    source.clients.publish(TOPIC, 1, &["grown"]).await;
    for topic in ["private", "shop.late"] {
        source.clients.create_topic(topic, 1).await;
        source.clients.publish(topic, 0, &["late"]).await;
    }

    standby.promote(&[]).await.unwrap();
    assert_eq!(standby.values(TOPIC, 0).await, ["b", "c"]);
    assert_eq!(standby.values(TOPIC, 1).await, ["grown"]);
    assert_eq!(standby.values("shop.late", 0).await, ["late"]);
    assert_eq!(standby.committed("billing").await, Some(2));
    assert_eq!(standby.ack_floor("jobs").await, 2);
    assert_eq!(standby.admin.get_topic(TOPIC).await.unwrap().config["retention.ms"], "-1");
    standby.admin.get_topic("private").await.unwrap_err();
    assert_eq!(standby.clients.publish(TOPIC, 0, &["d"]).await.base_offset, 3);
    standby.promote(&[]).await.expect("a promotion can be repeated");
}

#[tokio::test(flavor = "multi_thread")]
async fn reopened_message_stays_unfinished_in_the_standby() {
    let (source, standby, brokers) = mirrored().await;
    for site in [&source, &standby] {
        site.admin.create_queue(NewQueue::new("jobs", TOPIC)).await.unwrap();
    }
    source.admin.seek_queue("jobs", None, Start::Earliest).await.unwrap();
    let mut queues = QueueServiceClient::new(brokers[0].clients().channel());
    let selection = |offsets| Some(v1::QueueSelection { offsets, ..Default::default() });
    let skip =
        v1::QueueServiceSkipRequest { queue: "jobs".into(), selection: selection(vec![0, 1, 2]) };
    queues.skip(skip).await.unwrap();
    let retry =
        v1::QueueServiceRetryRequest { queue: "jobs".into(), selection: selection(vec![1]) };
    queues.retry(retry).await.unwrap();
    standby.promote(&[]).await.unwrap();
    assert_eq!((source.ack_floor("jobs").await, standby.ack_floor("jobs").await), (3, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn rewinds_are_copied_but_local_commits_and_members_win() {
    let (source, standby, _brokers) = mirrored().await;
    source.commit("billing", 3).await;
    standby.wait_for_offset("billing", 3).await;
    source.admin.reset_group_offsets("billing", TOPIC, &[], Start::Offset(1), false).await.unwrap();
    standby.wait_for_offset("billing", 1).await;

    standby.commit("billing", 2).await;
    source.commit("billing", 3).await;
    standby.wait_for_problem("group 'billing' keeps its own offsets").await;
    let _member = standby.clients.join("reports", "member", TOPIC).await;
    source.commit("reports", 3).await;
    standby.wait_for_problem("group 'reports' keeps its own offsets").await;
    standby.promote(&[]).await.unwrap();
    assert_eq!(standby.committed("billing").await, Some(2));
}

/// KAFKA-12468: copied offsets passed the end of the log. KIP-1279's review: the source's leader
/// epochs in committed offsets stall consumers.
#[tokio::test(flavor = "multi_thread")]
async fn offsets_wait_for_open_transactions_end_within_the_log_and_lose_their_epoch() {
    let (source, standby, brokers) = mirrored().await;
    let [from, to] =
        brokers.each_ref().map(|it| KafkaClient::new(vec![it.broker.kafka_addr().unwrap()]));
    let mut producer = Producer::init(&from, "shop", Protocol::Tv2).await;
    producer.write(0, "d").await;
    source.commit("reports", 1).await;
    let mut commit = producer.offset_request(1_000);
    commit.topics[0].partitions[0].committed_leader_epoch = 77;
    commit.topics[0].partitions[0].committed_metadata = Some(text("note"));
    from.expect(5, &commit, OK).await;
    standby
        .assert_promotion_waits_for("a transaction that is open at the source, from offset 3")
        .await;
    assert_eq!(standby.committed("reports").await, None);
    source.clients.create_topic("shop.idle", 1).await;
    standby.wait_for(|it| it.topics.len() == 2).await;
    standby.promote(&["shop.idle"]).await.expect("another topic's transaction does not delay it");
    assert_eq!(standby.committed("reports").await, None);

    producer.end(true).await;
    standby.promote(&[]).await.unwrap();
    assert_eq!(standby.committed("reports").await, Some(1));
    let fetch = OffsetFetchRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(None);
    let copied = to.call(7, &fetch).await.topics.remove(0).partitions.remove(0);
    assert_eq!((copied.committed_offset, copied.committed_leader_epoch), (5, -1));
    assert_eq!(copied.metadata, Some(text("note")));
}

#[tokio::test(flavor = "multi_thread")]
async fn clashing_and_deleted_topics_prevent_only_their_own_promotion() {
    let (source, standby, brokers) = mirrored().await;
    for site in [&standby, &source] {
        site.clients.create_topic("shop.twice", 1).await;
    }
    standby.assert_promotion_waits_for("topic 'shop.twice' is not copied").await;

    standby.admin.delete_topic("shop.twice").await.unwrap();
    source.clients.publish("shop.twice", 0, &["kept"]).await;
    standby.wait_for(|it| it.topics.get(1).is_some_and(|it| it.copied_offsets == 1)).await;
    source.admin.delete_topic("shop.twice").await.unwrap();
    let refusal = standby.promote(&[]).await.unwrap_err();
    assert!(refusal.contains("topic 'shop.twice' has failed"), "{refusal}");
    assert_eq!(standby.values("shop.twice", 0).await, ["kept"]);

    let refusal = standby.promote(&[TOPIC, "shop.typo"]).await.unwrap_err();
    assert!(refusal.contains("'shop.typo' matches no topic"), "{refusal}");
    standby.promote(&[TOPIC]).await.unwrap();
    let mirror = standby.admin.describe_mirror(MIRROR).await.unwrap();
    assert_eq!((mirror.topics[0].state, mirror.topics[1].state), ("stopped", "failed"));
    assert!(mirror.is_discovering);
    until("the metric", || async {
        let (_, page) = http_get(brokers[1].broker.http_addr(), "/metrics").await;
        page.contains("highwater_mirror_degraded{mirror=\"other\"} 1")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_source_makes_the_lag_unknown_and_allows_only_a_failover() {
    let (_, standby, [source, target]) = mirrored().await;
    let has_metric = || async {
        let (_, page) = http_get(target.broker.http_addr(), "/metrics").await;
        page.contains("highwater_mirror_recovery_point_age_seconds{mirror=\"other\"}")
    };
    source.broker.stop().await;
    standby.wait_for(|it| (it.state, it.lag, it.remaining_ms) == ("degraded", None, None)).await;
    standby.assert_promotion_waits_for("the source cannot be read").await;
    until("the metric", has_metric).await;

    let stopped = standby.admin.fail_over_mirror(MIRROR, &[]).await.unwrap();
    assert!(stopped.is_stopped() && stopped.recovery_point_ms.is_some(), "{stopped:?}");
    assert_eq!(stopped.topics[0].unmirrored_offsets, None);
    assert_eq!(standby.clients.publish(TOPIC, 0, &["d"]).await.base_offset, 3);
    until("the metric's removal", || async { !has_metric().await }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_schedules_stay_reported_while_the_source_cannot_list_them() {
    const SCHEDULES: &str = "__scheduled";
    const HOLDER: u64 = 3;
    let mut nodes = Nodes::start(|config| {
        config.kafka.listen = Some("127.0.0.1:0".into());
        config.schedules.partitions = 1;
    })
    .await;
    let source = Site::of(nodes.broker(0)).await;
    source.fill(1).await;
    let client = nodes.client(0).await;
    client.producer(TOPIC).build().send_at(Duration::from_secs(3_600), "later").await.unwrap();

    // With their only replica on one node, the schedules are all that the source loses with it.
    let node_ids = vec![HOLDER];
    let request =
        v1::ReassignPartitionRequest { topic: SCHEDULES.into(), node_ids, ..Default::default() };
    source.clients.cluster().reassign_partition(request).await.unwrap();
    until("the reassignment", || async {
        let view = nodes.broker(0).node().shared_view();
        view.topics.get(SCHEDULES).is_some_and(|topic| topic.partitions[0].replicas.len() == 1)
    })
    .await;
    let address = nodes.broker(0).kafka_addr().unwrap().to_string();
    let broker = start_at(&free_address(), &address).await;
    let standby = Site::of(&broker.broker).await;
    standby.start_mirror().await;
    standby.wait_for_problem("1 pending schedule").await;

    nodes.stop(index_of(HOLDER)).await;
    standby.wait_for_problem("the source's schedules could not be read").await;
    let verified = standby.admin.latest_mirror_verification(MIRROR, &[]).await.unwrap();
    let pending = verified.findings.iter().find(|finding| finding.kind == "pending_schedules");
    assert_eq!(pending.and_then(|finding| finding.count), Some(1), "{verified:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_back_requires_deleting_the_diverged_topic() {
    let (source, standby, _brokers) = mirrored().await;
    source.commit("billing", 1).await;
    let stopped = standby.admin.fail_over_mirror(MIRROR, &[]).await.unwrap();
    source.clients.publish(TOPIC, 0, &["stray", "stray"]).await;
    standby.clients.publish(TOPIC, 0, &["d"]).await;
    standby.commit("billing", 4).await;
    standby.wait_for(|it| it.topics[0].unmirrored_offsets == Some(2)).await;
    standby.wait_for(|it| it.recovery_point_ms == stopped.recovery_point_ms).await;

    source.admin.create_mirror(MIRROR, &[TOPIC.into()]).await.unwrap_err();
    source.admin.delete_topic(TOPIC).await.unwrap();
    source.start_mirror().await;
    source.promote(&[]).await.unwrap();
    source.admin.delete_mirror(MIRROR).await.unwrap();
    source.clients.publish(TOPIC, 0, &["e"]).await;
    assert_eq!(source.values(TOPIC, 0).await, ["a", "b", "c", "d", "e"]);
    assert_eq!(source.committed("billing").await, Some(4));
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_stay_at_the_source_are_reported() {
    let (source, standby, _brokers) = mirrored().await;
    source.commit("billing", 1).await;
    standby.promote(&[]).await.unwrap();
    let _member = source.clients.join("billing", "member", TOPIC).await;
    standby.wait_for_problem("group 'billing' still has members at the source").await;
    source.clients.create_topic("shop.after", 1).await;
    standby.wait_for_problem("topic 'shop.after' is not copied: only the source has it").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_that_pauses_for_longer_than_the_promotion_is_reported() {
    let (source, standby, _brokers) = mirrored().await;
    source.clients.create_topic("shop.slow", 1).await;
    let now_ms = standby.admin.describe_mirror(MIRROR).await.unwrap().recovery_point_ms.unwrap();
    for minutes_ago in [8, 4, 0] {
        let timestamp_ms = Some(now_ms - minutes_ago * 60_000);
        let records = vec![v1::Record { timestamp_ms, ..record("tick") }];
        let request =
            v1::ProduceRequest { topic: "shop.slow".into(), records, ..Default::default() };
        until("a write", || async {
            source.clients.producer().produce(request.clone()).await.is_ok()
        })
        .await;
    }
    until("the finding", || async {
        let verified = standby.admin.verify_mirror(MIRROR, &[]).await.unwrap();
        let mut findings = verified.findings.iter();
        verified.can_promote
            && findings.any(|it| it.kind == "recent_writes" && it.name == "shop.slow")
    })
    .await;
    until("the promotion", || async { standby.promote_within(2, &[]).await.is_ok() }).await;
    standby.wait_for_problem("received events about every 4m").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn source_that_returns_to_a_snapshot_does_not_give_the_copy_its_old_settings() {
    let [dir, snapshot] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let address = free_address();
    let start_source = async |dir| {
        let mut config = quick_config(dir);
        config.kafka.listen = Some(address.clone());
        let broker = Broker::start(config).await.unwrap();
        soon("readiness", broker.wait_ready()).await;
        (Site::of(&broker).await, broker)
    };
    let set_policy = async |site: &Site, policy: &str| {
        let setting = ("cleanup.policy".to_owned(), policy.to_owned());
        site.admin.update_topic(TOPIC, [setting], []).await.unwrap();
    };
    let (source, broker) = start_source(&dir).await;
    source.clients.create_topic(TOPIC, 1).await;
    source.clients.create_topic("shop.grown", 1).await;
    set_policy(&source, "compact").await;
    broker.stop().await;
    let mut copy = Command::new("cp");
    assert!(
        copy.arg("-a").arg(dir.path().join(".")).arg(snapshot.path()).status().unwrap().success()
    );

    let (source, broker) = start_source(&dir).await;
    set_policy(&source, "delete").await;
    source.clients.publish(TOPIC, 0, &["a", "b"]).await;
    source.clients.grow_topic("shop.grown", 2).await;
    let standby_broker = start_at(&free_address(), &address).await;
    let standby = Site::of(&standby_broker.broker).await;
    standby.start_mirror().await;
    let settings =
        || standby_broker.broker.node().shared_view().topics.get(TOPIC).unwrap().config.clone();
    let before = settings();
    broker.stop().await;

    let _rolled_back = start_source(&snapshot).await;
    standby.wait_for(|it| it.topics.iter().all(|topic| topic.state == "failed")).await;
    assert_eq!(settings(), before);
    assert_eq!(standby.values(TOPIC, 0).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_cannot_mirror_itself_or_an_unknown_source() {
    let address = free_address();
    let broker = start_at(&address, &address).await;
    let site = Site::of(&broker.broker).await;
    for (name, text) in [(MIRROR, "is this cluster"), ("typo", "no source is named 'typo'")] {
        let error = site.admin.create_mirror(name, &["*".into()]).await.unwrap_err();
        assert!(error.to_string().contains(text), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_promotes_after_the_metadata_leader_is_lost() {
    let address = free_address();
    let broker = start_at(&address, &address).await;
    let source = Site::of(&broker.broker).await;
    source.fill(3).await;
    let mut nodes = Nodes::start(|config| configure(config, &address)).await;
    Site::of(nodes.broker(0)).await.start_mirror().await;
    let leads = |broker: &Broker| broker.node().metadata_leader() == broker.node().id();
    let groups = ["billing", "shipping", "reports"];
    source.commit(groups[0], 1).await;
    Site::of(nodes.broker(0)).await.wait_for_offset(groups[0], 1).await;

    let lost = nodes.running().position(leads).unwrap_or(0);
    nodes.stop(lost).await;
    source.clients.publish(TOPIC, 0, &["d"]).await;
    for group in groups {
        source.commit(group, 4).await;
    }
    let follower = (0..3).find(|it| *it != lost && !leads(nodes.broker(*it))).unwrap();
    let standby = Site::of(nodes.broker(follower)).await;
    until("the promotion", || async {
        standby.promote(&[]).await.inspect_err(|why| println!("{why}")).is_ok()
    })
    .await;
    assert_eq!(values(&nodes.fetch_all(follower, TOPIC).await), ["a", "b", "c", "d"]);
    for group in groups {
        standby.wait_for_offset(group, 4).await;
    }
}
