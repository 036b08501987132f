//! A reader's position in all partitions of a topic, for protocols that hide partitions.
//!
//! The client holds the cursor. Reading with it commits no offsets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use highwater_wire::v1;

use super::CursorService;
use crate::cluster::TopicView;
use crate::error::BrokerError;
use crate::service::error::CallError;

/// Partitions whose positions are looked up concurrently, where each takes a request.
pub(super) const LOOKUP_CONCURRENCY: usize = 16;

/// The position at which to start reading.
#[derive(Clone, Debug, PartialEq)]
pub enum StartPosition {
    /// One position that applies to every partition.
    At(v1::Position),
    /// An offset for each partition, from an earlier response.
    Cursor(Cursor),
}

/// A reader's position in a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    pub topic: String,
    /// Distinguishes the topic from a later one of the same name.
    pub topic_id: String,
    /// The next offset of each partition.
    pub next: BTreeMap<u32, i64>,
    /// For each partition where it is known, a leader epoch in which the offset was valid.
    pub epochs: BTreeMap<u32, u64>,
    /// Whether the cursor covers all partitions, including those that are added later.
    pub(crate) covers_all_partitions: bool,
    /// When the cursor last moved, if its topic can change behind it (`resume.rs`).
    pub(crate) issued_ms: Option<i64>,
}

/// A reader's position in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    pub offset: i64,
    /// A leader epoch in which the offset was valid, if one is known.
    pub epoch: Option<u64>,
}

impl Cursor {
    /// A cursor without partitions.
    pub fn new(topic: &str, topic_id: &str, covers_all_partitions: bool) -> Self {
        let (topic, topic_id) = (topic.to_owned(), topic_id.to_owned());
        Self {
            topic,
            topic_id,
            next: BTreeMap::new(),
            epochs: BTreeMap::new(),
            covers_all_partitions,
            issued_ms: None,
        }
    }

    pub fn position(&self, partition: u32) -> LogPosition {
        let offset = self.next.get(&partition).copied().unwrap_or_default();
        LogPosition { offset, epoch: self.epochs.get(&partition).copied() }
    }

    pub fn set(&mut self, partition: u32, position: LogPosition) {
        self.next.insert(partition, position.offset);
        match position.epoch {
            Some(epoch) => self.epochs.insert(partition, epoch),
            None => self.epochs.remove(&partition),
        };
    }

    /// Adds a topic's new partitions at offset 0, if the cursor covers all. Returns their numbers.
    pub(super) fn grow_to(&mut self, partitions: u32) -> Range<u32> {
        if !self.covers_all_partitions {
            return 0..0;
        }
        let added = self.partitions_end()..partitions;
        self.next.extend(added.clone().map(|partition| (partition, 0)));
        added
    }

    /// Returns the number after that of the cursor's last partition.
    fn partitions_end(&self) -> u32 {
        self.next.last_key_value().map_or(0, |(last, _)| last.saturating_add(1))
    }
}

pub(super) fn partition_count(topic: &TopicView) -> u32 {
    u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX)
}

impl CursorService {
    /// Returns the cursor's topic. Fails if that was deleted, even if one of its name exists again.
    pub(in crate::service) async fn check_cursor(
        &self,
        cursor: &Cursor,
    ) -> Result<Arc<TopicView>, BrokerError> {
        self.find_topic(&cursor.topic, &cursor.topic_id, cursor.partitions_end()).await
    }

    /// Returns a topic that has at least `partitions_min` partitions, and this ID unless it is
    /// empty. The client may come from a node with newer metadata, so a rejection is confirmed.
    pub(super) async fn find_topic(
        &self,
        name: &str,
        id: &str,
        partitions_min: u32,
    ) -> Result<Arc<TopicView>, BrokerError> {
        match self.known_topic(name, id, partitions_min) {
            Err(error) if !error.is_retriable() => {
                Box::pin(self.node.confirm_metadata()).await?;
                self.known_topic(name, id, partitions_min)
            }
            outcome => outcome,
        }
    }

    /// Like [`Self::find_topic`], according to this node's metadata.
    pub(super) fn known_topic(
        &self,
        name: &str,
        id: &str,
        partitions_min: u32,
    ) -> Result<Arc<TopicView>, BrokerError> {
        let found = self.node.topic(name, id)?;
        let partitions = partition_count(&found);
        if !id.is_empty() && found.id != id {
            let (topic, expected) = (name.to_owned(), id.to_owned());
            return Err(BrokerError::TopicIdMismatch { topic, expected, found: found.id.clone() });
        }
        if partitions < partitions_min {
            let (topic, partition) = (name.to_owned(), partitions_min - 1);
            return Err(BrokerError::UnknownPartition { topic, partition, partitions });
        }
        Ok(found)
    }

    /// Returns the position at which to continue if a recovery has truncated the partition before
    /// `position`.
    pub(super) async fn divergence(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
        position: LogPosition,
    ) -> Result<Option<LogPosition>, CallError> {
        let Some(epoch) = position.epoch.filter(|_| position.offset > 0) else { return Ok(None) };
        let end = self
            .partitions
            .truncated_to(topic, topic_id, partition, position.offset, epoch)
            .await?;
        Ok(end.map(|offset| LogPosition { offset, ..position }))
    }

    /// Returns a copy of the cursor in which each position that a recovery has truncated is moved
    /// back to the truncation point.
    pub(in crate::service) async fn rewind_truncated(
        &self,
        cursor: &Cursor,
    ) -> Result<Cursor, CallError> {
        let Cursor { topic, topic_id, .. } = cursor;
        let partitions: Vec<u32> = cursor.epochs.keys().copied().collect();
        let mut lookups = stream::iter(partitions)
            .map(|partition| async move {
                let position = cursor.position(partition);
                (partition, self.divergence(topic, topic_id, partition, position).await)
            })
            .buffer_unordered(LOOKUP_CONCURRENCY)
            .boxed();
        let mut rewound = cursor.clone();
        while let Some((partition, divergence)) = lookups.next().await {
            if let Some(position) = divergence? {
                rewound.set(partition, position);
            }
        }
        Ok(rewound)
    }
}
