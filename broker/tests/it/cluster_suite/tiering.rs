//! Uploads, retention and cleanup of a tiered topic on three nodes.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use highwater_broker::config::Config;
use highwater_proto::v1;
use highwater_proto::v1::remote_service_client::RemoteServiceClient;
use highwater_remote::format::{CLAIMS_DIRECTORY, Manifest, Name};
use highwater_remote::{Fault, MemoryStore, Operation};
use tonic::transport::Channel;

use super::nodes::*;
use super::publisher::publish_each;
use crate::harness::*;
use crate::tiered::{remote_only, with_store};

const VALUE_BYTES: usize = 8 << 10;
const DAY_MS: u64 = 86_400_000;

/// A cluster whose topic "orders" keeps no uploaded record locally.
struct Tiered {
    nodes: Nodes,
    store: MemoryStore,
    raft_group: u64,
}

impl Tiered {
    async fn start(change: impl Fn(&mut Config)) -> Self {
        Self::with_replicas(3, change).await
    }

    async fn with_replicas(replicas: u32, change: impl Fn(&mut Config)) -> Self {
        let store = MemoryStore::new();
        let use_store = with_store(&store);
        let configure = |config: &mut Config| {
            use_store(config);
            change(config);
        };
        let nodes = Nodes::start(configure).await;
        let raft_group = create_in_small_segments(&nodes, replicas).await;
        let tiered = Self { nodes, store, raft_group };
        tiered.update(remote_only()).await;
        tiered
    }

    fn clients(&self) -> Clients {
        Clients::connect(self.nodes.running().next().unwrap().client_addr())
    }

    fn remote(&self) -> RemoteServiceClient<Channel> {
        RemoteServiceClient::new(self.clients().channel())
    }

    async fn update(&self, set: BTreeMap<String, String>) {
        let request =
            v1::TopicServiceUpdateRequest { name: "orders".into(), set, ..Default::default() };
        until(format!("{request:?}"), || async {
            let updated = self.clients().topics().update(request.clone()).await;
            updated.inspect_err(|status| println!("{status}")).is_ok()
        })
        .await;
    }

    async fn set(&self, key: &str, value: &str) {
        self.update([(key.to_owned(), value.to_owned())].into()).await;
    }

    async fn trim(&self, offset: i64) {
        until("the trim", || async {
            let to = position(v1::position::At::Offset(offset));
            let request = v1::TopicServiceTrimRequest { name: "orders".into(), partition: 0, to };
            self.clients().topics().trim(request).await.is_ok()
        })
        .await;
    }

    /// Publishes events that identify themselves by their numbers.
    async fn publish(&self, numbers: Range<i64>) -> i64 {
        let values = numbers.map(|number| format!("{number:08}").repeat(VALUE_BYTES / 8));
        publish_each(&self.nodes, values).await.last().unwrap() + 1
    }

    /// Publishes events, and waits until each is only in an object of its own.
    async fn upload(&self, numbers: Range<i64>) {
        for number in numbers {
            let end = self.publish(number..number + 1).await;
            self.until_partition("the local start advancing", |it| it.local_start_offset == end)
                .await;
        }
    }

    async fn assert_reads(&self, numbers: impl IntoIterator<Item = i64>) {
        let leader = self.nodes.leader(self.raft_group).await;
        let read = values(&self.nodes.fetch_all(leader, "orders").await);
        let read: Vec<i64> = read.iter().map(|value| value[..8].parse().unwrap()).collect();
        assert_eq!(read, Vec::from_iter(numbers));
    }

    async fn until_status(&self, what: &str, holds: impl Fn(&v1::GetRemoteStatusResponse) -> bool) {
        let waiting = async {
            let mut previous = None;
            loop {
                let status = self.remote().get_status(v1::GetRemoteStatusRequest::default()).await;
                let status = status.ok().map(tonic::Response::into_inner);
                if status.as_ref().is_some_and(&holds) {
                    return;
                }
                if status != previous {
                    println!("waiting for {what}: {status:?}");
                }
                previous = status;
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        };
        soon(what, waiting).await;
    }

    async fn until_partition(
        &self,
        what: &str,
        holds: impl Fn(&v1::RemotePartitionStatus) -> bool,
    ) {
        self.until_status(what, |status| status.partitions.iter().any(&holds)).await;
    }

    fn keys(&self, extension: &str) -> Vec<String> {
        self.store.keys().into_iter().filter(|key| key.ends_with(extension)).collect()
    }

    async fn until_swept_to(&self, objects: usize) {
        until(format!("one manifest and {objects} objects being left"), || async {
            (self.keys(".manifest").len(), self.keys(".events").len()) == (1, objects)
        })
        .await;
    }

    /// Waits until every replica has applied and dropped all records before `offset`.
    async fn until_dropped(&self, offset: u64) {
        until(format!("all logs starting at {offset}"), || async {
            self.nodes.running().all(|broker| {
                let replica = broker.node().replica(self.raft_group);
                replica.is_some_and(|it| it.shared.reader.log.start().next_offset == offset)
            })
        })
        .await;
    }

    fn skip_a_day(&self) {
        (0..3).for_each(|index| self.nodes.clock(index).skip_ms(DAY_MS + 1_000));
    }
}

/// In KAFKA-15351, a restart moved the log start offset to the local start offset.
#[tokio::test(flavor = "multi_thread")]
async fn restart_keeps_the_log_start_and_a_new_replica_copies_only_the_local_part() {
    let mut tiered = Tiered::start(|_| {}).await;
    tiered.upload(0..3).await;
    tiered.until_dropped(3).await;
    tiered.set("remote.log.copy.disable", "true").await;
    tiered.nodes.stop_all().await;
    tiered.nodes.run_all().await;
    tiered.publish(3..5).await;
    let new = tiered.nodes.join_extra_node().await;
    tiered.store.set_fault(Some(Fault::Unavailable));
    until("the new replica catching up without the store", || async {
        let request = v1::ReassignPartitionRequest {
            topic: "orders".into(),
            node_ids: vec![1, 2, 3, 4],
            ..Default::default()
        };
        let replica = tiered.nodes.broker(new).node().replica(tiered.raft_group);
        if replica.is_none() {
            _ = tiered.clients().cluster().reassign_partition(request).await;
        }
        replica.is_some_and(|it| it.high_watermark() == 5)
    })
    .await;
    tiered.store.set_fault(None);
    tiered.until_dropped(3).await;
    tiered.nodes.transfer("orders", 0, new).await;
    tiered.assert_reads(0..5).await;
    assert_eq!(tiered.keys(".events").len(), 3, "copying is disabled");
    tiered.set("remote.log.copy.disable", "false").await;
    tiered.until_dropped(5).await;
}

/// In apache/pulsar#17512, the cleanup after an unknown outcome could delete live data.
#[tokio::test(flavor = "multi_thread")]
async fn lost_responses_and_denied_deletions_leave_neither_gaps_nor_orphans() {
    let tiered = Tiered::start(|_| {}).await;
    let mut puts = 0;
    tiered.store.set_faults(move |operation, key| match operation {
        Operation::Put if Name::parse(key).is_some() => {
            puts += 1;
            (puts % 3 == 1).then_some(Fault::UnknownOutcome)
        }
        Operation::Delete => Some(Fault::Denied),
        _ => None,
    });
    tiered.upload(0..2).await;
    tiered.until_status("the failing sweep being reported", |it| !it.problems.is_empty()).await;
    assert!(tiered.keys(".events").len() > 2);
    tiered.store.set_fault(None);
    tiered.until_swept_to(2).await;
    tiered.assert_reads(0..2).await;
}

/// In amazon-mq/rabbitmq-stream-s3#225, retention overtook the uploads and stalled them for good.
#[tokio::test(flavor = "multi_thread")]
async fn retention_covers_both_tiers_and_may_overtake_stalled_uploads() {
    let tiered = Tiered::start(|_| {}).await;
    tiered.upload(0..4).await;
    tiered.set("retention.bytes", &(2 * VALUE_BYTES).to_string()).await;
    tiered.until_swept_to(2).await;
    tiered.assert_reads(2..4).await;

    tiered.store.set_fault(Some(Fault::Unavailable));
    tiered.publish(4..5).await;
    let is_stalled = |it: &v1::RemotePartitionStatus| {
        it.is_stalled && (it.pending_start_offset, it.pending_end_offset) == (4, 5)
    };
    tiered.until_partition("the stall being reported", is_stalled).await;
    tiered.set("retention.bytes", "0").await;
    tiered.until_partition("retention overtaking", |it| it.log_start_offset == 5).await;
    tiered.set("retention.bytes", "-1").await;
    until("all replicas having the new retention", || async {
        let replica = |index| tiered.nodes.replica(index, tiered.raft_group);
        (0..3).map(replica).all(|it| it.shared.settings.lock().retention_bytes.is_none())
    })
    .await;
    tiered.store.set_fault(None);
    tiered.upload(5..6).await;
    tiered.until_swept_to(1).await;
    tiered.assert_reads(5..6).await;
}

/// In apache/pulsar#9962, deleted topics left their objects behind.
#[tokio::test(flavor = "multi_thread")]
async fn deleted_topic_is_swept_after_its_delay_and_an_unknown_one_never() {
    let mut tiered = Tiered::start(|config| config.remote.delete_after_ms = DAY_MS).await;
    tiered.upload(0..1).await;
    let id = tiered.nodes.broker(0).node().shared_view().topics.get("orders").unwrap().id.clone();
    let unknown = tiered.keys(".events")[0].replace(&id, "unknown");
    tiered.store.insert(&unknown, Bytes::new());
    until("the deletion", || async {
        let request = v1::TopicServiceDeleteRequest { name: "orders".into() };
        _ = tiered.clients().topics().delete(request).await;
        !tiered.nodes.broker(0).node().shared_view().topics.contains_key("orders")
    })
    .await;
    tiered.nodes.stop_all().await;
    tiered.nodes.run_all().await;
    tiered.until_status("the unknown topic", |it| it.unknown_topic_ids == ["unknown"]).await;
    assert!(tiered.keys(".events").iter().any(|key| key.contains(&id)));
    tiered.skip_a_day();
    tiered.until_status("the topic being forgotten", |it| it.deleted_topic_ids.is_empty()).await;
    let mut keys = tiered.store.keys();
    keys.retain(|key| !key.contains(CLAIMS_DIRECTORY));
    assert_eq!(keys, [unknown]);
}

#[tokio::test(flavor = "multi_thread")]
async fn disabling_deletes_only_remote_records_and_enabling_starts_again() {
    let tiered = Tiered::start(|_| {}).await;
    tiered.upload(0..2).await;
    tiered.set("remote.log.copy.disable", "true").await;
    tiered.until_partition("copying stopping", |it| it.is_copy_disabled).await;
    until("the manifest having the new setting", || async {
        let newest = tiered.keys(".manifest").pop().and_then(|key| tiered.store.object(&key));
        let config = newest.map(|bytes| Manifest::decode(&bytes).unwrap().config);
        config.is_some_and(|it| it.contains_key("remote.log.copy.disable"))
    })
    .await;
    tiered.publish(2..3).await;
    tiered.set("remote.log.delete.on.disable", "true").await;
    tiered.set("remote.storage.enable", "false").await;
    tiered.until_swept_to(0).await;
    tiered.assert_reads(2..3).await;
    tiered.set("remote.log.copy.disable", "false").await;
    tiered.set("remote.storage.enable", "true").await;
    tiered.until_dropped(3).await;
    tiered.assert_reads(2..3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_stay_local_while_their_topic_may_have_been_deleted() {
    let mut tiered = Tiered::with_replicas(1, |_| {}).await;
    tiered.upload(0..1).await;
    let leader = tiered.nodes.leader(tiered.raft_group).await;
    for other in [(leader + 1) % 3, (leader + 2) % 3] {
        tiered.nodes.stop(other).await;
    }

    // The uploader applies local retention between two uploads.
    let replica = tiered.nodes.replica(leader, tiered.raft_group);
    for offset in 1..3 {
        tiered.nodes.clients(leader).publish("orders", 0, &["late"]).await;
        let is_uploaded = || replica.remote_pointer().is_some_and(|it| it.end_offset > offset);
        until("the upload", || async { is_uploaded() }).await;
    }
    assert_eq!(replica.local_start_offset(), 1);
    let mut remote = RemoteServiceClient::new(tiered.nodes.clients(leader).channel());
    let status = remote.get_status(v1::GetRemoteStatusRequest::default()).await.unwrap();
    let error = &status.get_ref().partitions[0].error;
    assert!(error.starts_with("local retention is paused: "), "{error}");

    tiered.nodes.run_all().await;
    until("local retention resuming", || async { replica.local_start_offset() == 3 }).await;
    tiered.until_partition("the end of the pause", |it| it.error.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_manifest_blocks_uploads_and_sweeps_until_a_trim() {
    let tiered = Tiered::start(|_| {}).await;
    tiered.upload(0..1).await;
    let object = tiered.keys(".events").pop().unwrap();
    tiered.keys(".manifest").iter().for_each(|key| tiered.store.remove(key));
    tiered.publish(1..2).await;
    tiered.until_partition("the advice", |it| it.error.ends_with("partition to offset 1")).await;
    assert!(tiered.store.object(&object).is_some());
    tiered.trim(1).await;
    tiered.until_dropped(2).await;
    tiered.until_swept_to(1).await;
    tiered.assert_reads(1..2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_another_url_is_reported_and_uploads_nothing() {
    let mut tiered = Tiered::start(stable_leaders).await;
    tiered.upload(0..1).await;
    let other = MemoryStore::new();
    tiered.nodes.stop(2).await;
    with_store(&other)(tiered.nodes.config(2));
    tiered.nodes.run_all().await;
    tiered.nodes.transfer("orders", 0, 2).await;
    tiered.publish(1..2).await;
    tiered.until_status("the report", |it| it.problems.iter().any(|it| it.node_id == 3)).await;
    until("only that node failing the check", || async {
        let checked = tiered.remote().check(v1::CheckRemoteRequest {}).await.unwrap().into_inner();
        let failed = checked.nodes.iter().flat_map(|node| {
            let steps = node.steps.iter().filter(|step| !step.error.is_empty());
            steps.map(move |step| (node.node_id, step.name.as_str()))
        });
        failed.eq([(3, "configuration")])
    })
    .await;
    tiered.nodes.transfer("orders", 0, 0).await;
    tiered.until_dropped(2).await;
    tiered.assert_reads(0..2).await;
    assert_eq!(other.requests(Operation::Put) + other.requests(Operation::Delete), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_from_an_old_copy_continues_after_the_uploads_and_repeats_the_trim() {
    let mut tiered = Tiered::start(|config| config.remote.delete_after_ms = DAY_MS).await;
    tiered.upload(0..3).await;
    tiered.until_dropped(3).await;
    tiered.nodes.stop(0).await;
    // This deletes the first node's manifest, and one of its objects.
    tiered.trim(1).await;
    tiered.upload(3..5).await;
    tiered.nodes.stop_all().await;
    let lost_manifest = tiered.keys(".manifest").pop().unwrap();
    for index in 0..3 {
        if index > 0 {
            std::fs::remove_dir_all(tiered.nodes.group_dir(index, tiered.raft_group)).unwrap();
        }
        tiered.nodes.run(index).await;
    }
    until("the recovery", || async {
        let request = v1::RecoverRequest { topic: "orders".into(), partition: 0, from_node_id: 1 };
        tiered.clients().cluster().recover(request).await.is_ok()
    })
    .await;
    tiered.upload(30..31).await;
    tiered.assert_reads([1, 2, 3, 4, 30]).await;
    assert!(tiered.store.object(&lost_manifest).is_some());
    // The new replicas receive the pointer in a snapshot.
    tiered.until_dropped(6).await;
    tiered.nodes.transfer("orders", 0, 1).await;
    tiered.assert_reads([1, 2, 3, 4, 30]).await;
    // One delay follows the recovery, and another the listing that then finds the garbage.
    tiered.until_partition("the new leader's uploader", |it| it.leader_node_id == 2).await;
    tiered.skip_a_day();
    until("the garbage being noted", || async { !tiered.keys("/superseded").is_empty() }).await;
    assert!(tiered.store.object(&lost_manifest).is_some());
    tiered.skip_a_day();
    tiered.until_swept_to(5).await;
    tiered.assert_reads([1, 2, 3, 4, 30]).await;
}
