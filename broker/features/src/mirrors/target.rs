//! What a mirror's controller reads and changes in its own cluster. The service implements it, and
//! so does the simulator.
//!
//! A partition is identified by its Raft group, which a re-created topic does not reuse.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use highwater_wire::internal::mirror_partition_call::Change;
use highwater_wire::internal::{
    MirrorPartitionCall, MirrorPartitionReport, MirrorSurvey, MirroredLetters, MirroredOffsets,
    QueueFilters,
};
use highwater_wire::v1::MirrorProblem;

use super::copy::Progress;
use super::source::SourceTopicId;
use crate::cluster::{GroupId, MirrorState, MirrorView, MirroredTopic, SharedView, TopicView};
use crate::replica::MirrorStatus;

const CONCURRENT_CALLS_MAX: usize = 64;

/// The number of recent writes from which a producer's pauses are estimated.
pub const WRITE_SAMPLES_MAX: usize = 4;
/// Batches that are closer together than this count as one write.
pub const WRITE_SPACING_MS: i64 = 1_000;
/// The longest pause that is expected of a running producer.
pub const WRITE_PAUSE_MS_MAX: i64 = 300_000;

pub type Settings = BTreeMap<String, String>;
pub type Reports = BTreeMap<GroupId, MirrorPartitionReport>;
pub type TargetResult<T> = Result<T, TargetError>;

/// Why this cluster did not confirm a change.
#[derive(Clone, Debug)]
pub struct TargetError {
    /// Whether the same change may succeed shortly.
    pub is_transient: bool,
    pub message: String,
}

/// One mirror's part of the metadata.
#[derive(Clone, Debug)]
pub struct LocalMirror {
    pub mirror: Arc<MirrorView>,
    pub topics: BTreeMap<String, LocalTopic>,
}

#[derive(Clone, Debug)]
pub struct LocalTopic {
    pub mirrored: Arc<MirroredTopic>,
    pub view: Arc<TopicView>,
    /// The names of its queues, except those that belong to share groups.
    pub queues: BTreeSet<String>,
    /// The dead-letter topic of each of its queues and share groups that has one.
    pub letter_topics: BTreeMap<String, String>,
    /// Whether it uses or has used tiered storage, which rules out compaction.
    pub was_tiered: bool,
    /// The sum of the leader epochs of its partitions' last recoveries. Each recovery raises it.
    pub recoveries: u64,
}

impl LocalMirror {
    pub fn new(view: &SharedView, mirror: &Arc<MirrorView>) -> Self {
        let topics = view.mirrors.topics_of(&mirror.name).filter_map(|mirrored| {
            let queues = view.queues.of_topic(&mirrored.topic_id).iter();
            let (native, shared): (Vec<_>, Vec<_>) =
                queues.partition(|queue| queue.share_group().is_none());
            // A share group reads the native queue of its name, if there is one.
            let letter_topics = shared.iter().chain(&native).filter_map(|queue| {
                let group = queue.share_group().unwrap_or(&queue.name).to_owned();
                let name = &queue.settings.dead_letter_topic;
                (!name.is_empty()).then(|| (group, name.clone()))
            });
            let topic = view.topics.get(&mirrored.name)?;
            let epochs =
                topic.partitions.iter().map(|it| view.log_history.recovery_epoch(it.group));
            let topic = LocalTopic {
                mirrored: Arc::clone(mirrored),
                view: Arc::clone(topic),
                recoveries: epochs.fold(0, u64::wrapping_add),
                queues: native.iter().map(|queue| queue.name.clone()).collect(),
                letter_topics: letter_topics.collect(),
                was_tiered: view.tiering.was_tiered(&mirrored.name),
            };
            Some((mirrored.name.clone(), topic))
        });
        Self { mirror: Arc::clone(mirror), topics: topics.collect() }
    }

    pub fn topics_in(&self, state: MirrorState) -> Vec<&LocalTopic> {
        self.topics.values().filter(|it| it.mirrored.state == state).collect()
    }

    /// Whether any topic is read-only, or more may be added.
    pub fn is_active(&self) -> bool {
        self.mirror.is_discovering
            || self.topics.values().any(|it| it.mirrored.state != MirrorState::Stopped)
    }
}

impl LocalTopic {
    /// Returns the index and the Raft group of each partition.
    pub fn partitions(&self) -> impl Iterator<Item = (u32, GroupId)> {
        (0..).zip(self.view.partitions.iter().map(|it| it.group))
    }

    /// Returns what identifies the copy among those that a round has covered. A recovery may lose
    /// what the round saw, and so changes it.
    pub(super) fn coverage_key(&self) -> Option<u64> {
        let first_raft_group = self.view.partitions.first()?.group;
        // The factor scatters the keys, so that none becomes that of another topic.
        Some(first_raft_group ^ self.recoveries.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// Whether it has been promoted or failed over. It may still be stopping.
    pub fn is_switched(&self) -> bool {
        self.mirrored.state >= MirrorState::Stopping
    }

    /// Returns why one of its partitions cannot continue.
    pub(super) fn reported_failure(&self, reports: &Reports) -> Option<String> {
        self.partitions().find_map(|(index, raft_group)| {
            Some(format!("in partition {index}, {}", reports.get(&raft_group)?.failure.as_ref()?))
        })
    }
}

/// Returns the same call for every partition of `topics`.
pub fn partition_calls(topics: &[&LocalTopic], change: Option<Change>) -> Vec<MirrorPartitionCall> {
    let partitions = topics.iter().flat_map(|topic| topic.partitions());
    partitions.map(|(_, raft_group)| MirrorPartitionCall { raft_group, change }).collect()
}

/// Builds a leader's report. `committed` must have been read before `status`, or it could include
/// records that clients published after the stop.
pub fn partition_report(
    committed: Range<u64>,
    status: Option<MirrorStatus>,
    progress: Progress,
) -> MirrorPartitionReport {
    let copied_to = status.map_or(0, |it| it.stopped_at.unwrap_or(u64::MAX));
    MirrorPartitionReport {
        start_offset: committed.start,
        end_offset: committed.end.min(copied_to),
        skipped_offsets: status.map_or(0, |it| it.progress.skipped_offsets),
        source_end_offset: progress.source_high_watermark,
        source_stable_offset: progress.source_stable_offset,
        source_leader_epoch: progress.source_leader_epoch,
        source_start_offset: progress.source_start_offset,
        compared_ticket: Some(progress.compared_ticket),
        problem: progress.problem,
        failure: progress.failure,
        inspection: None,
    }
}

/// Runs a limited number of calls at a time, and returns their results in order.
pub fn concurrently<'a, T: Send + 'a>(calls: Vec<BoxFuture<'a, T>>) -> BoxFuture<'a, Vec<T>> {
    futures::stream::iter(calls).buffered(CONCURRENT_CALLS_MAX).collect().boxed()
}

/// A change to the metadata. There is none that deletes a topic (M5).
#[derive(Clone, Debug)]
pub enum MetadataChange {
    CreateTopic { name: String, source_id: SourceTopicId, partitions: u32, settings: Settings },
    GrowTopic { topic: Arc<MirroredTopic>, partitions: u32 },
    ConfigureTopic { topic: Arc<MirroredTopic>, set: Settings, unset: Vec<String> },
    FailTopic { topic: Arc<MirroredTopic>, why: String },
    SaveRecoveryPoint(i64),
    SaveSurvey(MirrorSurvey),
}

/// The cluster that holds one mirror's copy. A call that fails may still take effect later.
// Not `async_trait`: with its lifetime bounds, rustc cannot cache the proof that the server's
// futures are `Send` (rust-lang/rust#87012).
pub trait Target: Send + Sync {
    /// Returns the metadata, including every change that [`Self::change`] has confirmed.
    fn local(&self) -> LocalMirror;

    fn change(&self, change: MetadataChange) -> BoxFuture<'_, TargetResult<()>>;

    /// Returns round numbers above all that were reserved before.
    fn reserve_rounds(&self) -> BoxFuture<'_, TargetResult<Range<u64>>>;

    /// Calls the partitions' leaders. A partition whose call failed has no report.
    fn call_partitions(&self, calls: Vec<MirrorPartitionCall>) -> BoxFuture<'_, Reports>;

    /// Returns the number of partitions in which the group keeps its local position.
    fn store_offsets(&self, offsets: MirroredOffsets) -> BoxFuture<'_, TargetResult<u64>>;

    /// Moves the queue through which the share group `group` reads a topic, or creates it.
    fn store_floors<'a>(
        &'a self,
        group: &'a str,
        topic: &'a TopicView,
        floors: &'a BTreeMap<u32, u64>,
    ) -> BoxFuture<'a, TargetResult<()>>;

    /// Gives a queue of `topic` the filter and the kept filters that it has at the source.
    fn store_filters<'a>(
        &'a self,
        topic: &'a TopicView,
        filters: &'a QueueFilters,
    ) -> BoxFuture<'a, TargetResult<()>>;

    /// Sets which dead letters of queues are waiting.
    fn store_letters(&self, letters: Vec<MirroredLetters>) -> BoxFuture<'_, TargetResult<()>>;

    /// Copies the source's schemas. A problem without a name means that the attempt itself failed.
    fn import_schemas(&self) -> BoxFuture<'_, Vec<MirrorProblem>>;
}
