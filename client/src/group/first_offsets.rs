//! The offsets at which a group starts.
//!
//! A member resolves its start position once, before it joins, and commits the result. Resolving it
//! at each assignment would skip whatever was published, or deleted, while the partition had no
//! reader.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use highwater_wire::v1;

use crate::consumer::ConsumerBuilder;
use crate::error::{ConsumeError, reason};
use crate::metadata::TopicView;
use crate::stored::CommittedOffset;
use crate::types::Start;

/// Where the partitions of one topic start if they have no committed offset.
#[derive(Debug)]
pub(super) struct FirstOffsets {
    topic_id: String,
    partitions: u32,
    offsets: BTreeMap<u32, i64>,
}

impl FirstOffsets {
    /// Waits for the consumer's topic, and resolves its start position in the partitions that
    /// `committed` lacks. The others need no leader for this.
    pub(super) async fn resolve(
        consumer: &ConsumerBuilder,
        committed: &[CommittedOffset],
    ) -> Result<(Arc<TopicView>, Self), ConsumeError> {
        let (topic, is_new) = match consumer.clone().topic_wait(Duration::ZERO).find_topic().await {
            Err(error) if error.reason() == reason::UNKNOWN_TOPIC => {
                (consumer.find_topic().await?, true)
            }
            found => (found?, false),
        };
        let of_topic = committed.iter().filter(|stored| stored.topic_id == topic.id);
        let mut offsets: BTreeMap<u32, i64> =
            of_topic.map(|stored| (stored.partition, stored.offset)).collect();
        let missing: BTreeSet<u32> =
            (0..topic.partitions()).filter(|number| !offsets.contains_key(number)).collect();
        offsets.extend(match consumer.settings.start {
            _ if missing.is_empty() => BTreeMap::new(),
            // All events of a topic that the consumer had to wait for are later than its start.
            Start::Latest if is_new => missing.into_iter().map(|number| (number, 0)).collect(),
            Start::Latest | Start::Timestamp(_) => probe(consumer, missing).await?,
            Start::Earliest => look_up(consumer, &topic, &missing, |log| log.start).await,
            Start::Offset(offset) => {
                // A deleted offset is kept, so that the member reports the gap.
                let first = |log: Range<i64>| if offset > log.end { log.start } else { offset };
                look_up(consumer, &topic, &missing, first).await
            }
        });
        let (topic_id, partitions) = (topic.id.clone(), topic.partitions());
        Ok((topic, Self { topic_id, partitions, offsets }))
    }

    /// Returns a partition's first offset, if it is known. One that was created since has only new
    /// events.
    pub(super) fn get(&self, assigned: &v1::AssignedPartition) -> Option<i64> {
        let is_same_topic = assigned.topic_id.is_empty() || assigned.topic_id == self.topic_id;
        match is_same_topic && assigned.partition < self.partitions {
            true => self.offsets.get(&assigned.partition).copied(),
            false => Some(0),
        }
    }
}

/// Has the leader of each of `partitions` resolve the consumer's start position.
async fn probe(
    consumer: &ConsumerBuilder,
    partitions: BTreeSet<u32>,
) -> Result<BTreeMap<u32, i64>, ConsumeError> {
    let mut probe = consumer.clone().partitions(partitions.clone()).credit_bytes(1);
    probe.settings.group = None;
    probe.settings.starts.clear();
    let mut events = probe.subscribe().await?;
    let offsets = events.positions();
    if partitions.iter().any(|number| !offsets.contains_key(number)) {
        // That partition has ended instead, and the stream has its error.
        while events.next().await.transpose()?.is_some() {}
    }
    Ok(offsets)
}

/// Has `first` choose an offset from the log of each of `partitions`.
///
/// Omits the partitions that cannot be described, such as those without a leader. Their reader
/// resolves the position later, which skips no event that still exists.
async fn look_up(
    consumer: &ConsumerBuilder,
    topic: &TopicView,
    partitions: &BTreeSet<u32>,
    first: impl Fn(Range<i64>) -> i64,
) -> BTreeMap<u32, i64> {
    let described = consumer.client.admin().get_topic(&consumer.settings.topic).await;
    let described = described.into_iter().filter(|it| it.id == topic.id);
    let selected =
        described.flat_map(|it| it.partitions).filter(|it| partitions.contains(&it.partition));
    selected.filter_map(|it| Some((it.partition, first(it.offsets()?)))).collect()
}
