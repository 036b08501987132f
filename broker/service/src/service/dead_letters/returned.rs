//! Reads and stores whether dead letters are waiting or were returned to their original topic.
//!
//! The state is the committed offsets of the group `TOPIC.returned`. It describes the topic, so the
//! permissions on the topic apply to it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, StreamExt};
use highwater_wire::v1;

use super::{DeadLetterService, LOOKUP_CONCURRENCY};
use crate::access::{Principal, Resource, Right};
use crate::cluster::forwarding::RetryMode;
use crate::error::BrokerError;
use crate::groups::{RETURNED_BYTES_MAX, ReturnedOffsets, requeue_group_of};
use crate::service::{CallError, Isolation, TopicView, offset_range};

/// What errors call the recipient of a request for offsets.
const COORDINATOR: &str = "the group coordinator";
/// How long a count of waiting letters may take.
pub(super) const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of letters in a topic.
#[derive(Clone, Copy, Debug)]
pub struct LetterCounts {
    pub all: u64,
    pub waiting: u64,
}

/// The returned letters of one topic. All others are waiting.
#[derive(Clone, Debug)]
pub struct ReturnedLetters {
    topic: String,
    topic_id: String,
    by_partition: BTreeMap<u32, ReturnedOffsets>,
}

impl ReturnedLetters {
    pub fn topic_id(&self) -> &str {
        &self.topic_id
    }

    pub fn contains(&self, partition: u32, offset: i64) -> bool {
        self.next_waiting(partition, offset) != offset
    }

    /// Returns the offset of the first waiting letter from `offset` on.
    pub fn next_waiting(&self, partition: u32, offset: i64) -> i64 {
        self.by_partition.get(&partition).map_or(offset, |it| it.next_waiting(offset))
    }

    pub(super) fn insert(&mut self, partition: u32, offsets: Range<i64>) {
        self.by_partition.entry(partition).or_default().insert(offsets);
    }

    /// Closes the offsets below a partition's `log_start`, and returns how many were waiting.
    pub(super) fn expire(&mut self, partition: u32, log_start: i64) -> u64 {
        let set = self.by_partition.entry(partition).or_default();
        let expired = set.waiting_in(&(0..log_start));
        set.insert(0..log_start);
        expired.iter().map(|it| it.end.abs_diff(it.start)).sum()
    }

    pub(super) fn epoch(&self, partition: u32) -> u64 {
        self.by_partition.get(&partition).map_or(0, |it| it.epoch)
    }

    /// Sets an epoch, which the coordinator accepts unless it has one.
    pub(super) fn propose_epoch(&mut self, partition: u32, epoch: u64) {
        self.by_partition.entry(partition).or_default().epoch = epoch;
    }

    /// Fails if the state could not be stored with these offsets added.
    pub(super) fn check_room(
        &self,
        partition: u32,
        offsets: Range<i64>,
    ) -> Result<(), BrokerError> {
        let mut set = self.by_partition.get(&partition).cloned().unwrap_or_default();
        let is_oldest = offsets.start <= set.next_waiting(0);
        set.insert(offsets);
        if is_oldest || set.encode().1.len() <= RETURNED_BYTES_MAX {
            return Ok(());
        }
        let why = format!(
            "the list of letters that were redriven out of order is limited to \
             {RETURNED_BYTES_MAX} bytes: redrive or dismiss the older ones first"
        );
        Err(BrokerError::InvalidArgument { field: "letters".to_owned(), why })
    }
}

impl DeadLetterService {
    /// Counts the letters in `partitions`. Returns `None` if a leader did not respond, or without
    /// `see` on the topic.
    pub async fn count_letters(
        &self,
        principal: &Principal,
        returned: &ReturnedLetters,
        partitions: &[v1::Partition],
    ) -> Option<LetterCounts> {
        self.authorizer.authorize(principal, Right::See, Resource::Topic(&returned.topic)).ok()?;
        let (view, none) = (self.node.shared_view(), ReturnedOffsets::default());
        let (mut logs, mut waiting) = (Vec::new(), Vec::new());
        for it in partitions {
            let raft_group = view.placement(&returned.topic, it.partition)?.group;
            let log = offset_range(it)?;
            let ranges = returned.by_partition.get(&it.partition).unwrap_or(&none).waiting_in(&log);
            waiting.extend(ranges.into_iter().map(|range| (raft_group, range)));
            logs.push((raft_group, log));
        }
        // An exactly-once worker's letters are followed by markers, so offsets would count them twice.
        let ranges = [logs, waiting].concat();
        let backlogs = self.partitions.measure(&ranges, Isolation::Committed).await;
        let counts: Vec<u64> =
            backlogs.into_iter().map(|it| Some(it?.records)).collect::<Option<_>>()?;
        let (all, waiting) = counts.split_at(partitions.len());
        Some(LetterCounts { all: all.iter().sum(), waiting: waiting.iter().sum() })
    }

    /// Counts the groups' waiting letters, by topic ID. A count is `None` if a leader or a
    /// coordinator did not respond.
    pub(in crate::service) async fn count_waiting_letters(
        &self,
        principal: &Principal,
        topics: &[Arc<TopicView>],
    ) -> BTreeMap<String, Option<u64>> {
        let mut partitions: BTreeMap<String, Vec<v1::Partition>> = BTreeMap::new();
        for (topic, partition) in self.partitions.partition_states(principal, topics).await {
            partitions.entry(topic).or_default().push(partition);
        }
        let give_up_at = self.clock.monotonic() + COUNT_TIMEOUT;
        let counts = stream::iter(topics.to_vec()).map(|topic| {
            let partitions = partitions.remove(&topic.name);
            async move {
                let count = async { self.count_waiting(principal, &topic, &partitions?).await };
                let time_left = give_up_at.saturating_sub(self.clock.monotonic());
                let count = tokio::time::timeout(time_left, count).await.ok().flatten();
                (topic.id.clone(), count)
            }
        });
        counts.buffer_unordered(LOOKUP_CONCURRENCY).boxed().collect().await
    }

    /// Counts the groups' waiting letters in all `partitions` of a topic.
    pub(super) async fn count_waiting(
        &self,
        principal: &Principal,
        topic: &TopicView,
        partitions: &[v1::Partition],
    ) -> Option<u64> {
        let logs = partitions.iter().map(|it| Some((it.partition, offset_range(it)?)));
        let logs = logs.collect::<Option<Vec<_>>>()?;
        if logs.iter().all(|(_, log)| log.is_empty()) {
            return Some(0);
        }
        let closed = self.closed_for_groups(topic, &logs).await.ok()?;
        if logs.iter().all(|(partition, log)| closed.next_waiting(*partition, log.start) >= log.end)
        {
            return Some(0);
        }
        Some(self.count_letters(principal, &closed, partitions).await?.waiting)
    }

    /// Returns the letters of `topic` that were returned. Requires `see` on the topic.
    pub async fn returned_letters(
        &self,
        principal: &Principal,
        topic: &str,
    ) -> Result<ReturnedLetters, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Topic(topic))?;
        let topic = self.partitions.topic(topic, "", false).await?;
        self.fetch_returned(&topic).await
    }

    /// Adds `returned` to the stored state, durably. Requires `consume` on the topic.
    pub(super) async fn store_returned_letters(
        &self,
        principal: &Principal,
        returned: &ReturnedLetters,
    ) -> Result<(), CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&returned.topic))?;
        let offsets = returned.by_partition.iter().map(|(partition, set)| {
            let (offset, metadata) = set.encode();
            v1::CommittedOffset {
                topic: returned.topic.clone(),
                topic_id: returned.topic_id.clone(),
                partition: *partition,
                offset,
                metadata,
                ..Default::default()
            }
        });
        let group = requeue_group_of(&returned.topic);
        let request = v1::CommitOffsetsRequest { group, offsets: offsets.collect() };
        self.offsets.commit_anywhere(request).await
    }

    pub(super) async fn committed_offsets(
        &self,
        group: &str,
    ) -> Result<Vec<v1::CommittedOffset>, CallError> {
        let mut retries = self.node.retries(RetryMode::Read(COORDINATOR), None);
        Ok(retries.run(|| self.offsets.fetch_anywhere(group)).await?.offsets)
    }

    pub(super) async fn fetch_returned(
        &self,
        topic: &TopicView,
    ) -> Result<ReturnedLetters, CallError> {
        let offsets = self.committed_offsets(&requeue_group_of(&topic.name)).await?;
        // Offsets in an earlier topic of this name do not apply.
        let committed = offsets.iter().filter(|it| it.topic_id == topic.id);
        let by_partition =
            committed.map(|it| (it.partition, ReturnedOffsets::decode(it.offset, &it.metadata)));
        Ok(ReturnedLetters {
            topic: topic.name.clone(),
            topic_id: topic.id.clone(),
            by_partition: by_partition.collect(),
        })
    }
}
