//! The first offsets of a group whose start position depends on when it is resolved.
//!
//! A member resolves such a position once, before it joins, and commits the result. Resolving it at
//! each assignment would skip whatever was published while the partition had no reader.

use std::collections::{BTreeMap, BTreeSet};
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
        // All events of a topic that the consumer had to wait for are later than its start.
        let starts_at_zero = is_new && consumer.settings.start == Start::Latest;
        let of_topic = committed.iter().filter(|stored| stored.topic_id == topic.id);
        let mut offsets: BTreeMap<u32, i64> =
            of_topic.map(|stored| (stored.partition, stored.offset)).collect();
        let missing: BTreeSet<u32> =
            (0..topic.partitions()).filter(|number| !offsets.contains_key(number)).collect();
        if !missing.is_empty() && !starts_at_zero {
            let mut probe = consumer.clone().partitions(missing.clone()).credit_bytes(1);
            probe.settings.group = None;
            probe.settings.starts.clear();
            let mut events = probe.subscribe().await?;
            offsets.extend(events.positions());
            if missing.iter().any(|number| !offsets.contains_key(number)) {
                // That partition has ended instead, and the stream has its error.
                while events.next().await.transpose()?.is_some() {}
            }
        }
        let topic_id = topic.id.clone();
        Ok((topic, Self { topic_id, offsets }))
    }

    /// Returns a partition's first offset. One that was created since has only new events.
    pub(super) fn get(&self, assigned: &v1::AssignedPartition) -> i64 {
        let is_same_topic = assigned.topic_id.is_empty() || assigned.topic_id == self.topic_id;
        self.offsets.get(&assigned.partition).copied().filter(|_| is_same_topic).unwrap_or(0)
    }
}
