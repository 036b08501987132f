//! Tells the letters of queues from those of groups, which may share a dead-letter topic.
//!
//! A queue stores which of its letters are waiting. Every other letter waits until the topic's
//! [`ReturnedLetters`] contain it.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_wire::v1::{self, position::At};
use parking_lot::Mutex;

use super::{DeadLetterService, LOOKUP_CONCURRENCY, PAGE_LETTERS, ReturnedLetters};
use crate::cluster::{GroupId, QueueView, TopicView};
use crate::groups::ReturnedOffsets;
use crate::queues::{describe_letter, record_view};
use crate::service::CallError;

/// The queues that write to one dead-letter topic, by name.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Writers(BTreeMap<String, Writer>);

#[derive(Clone, PartialEq)]
struct Writer {
    topic: String,
    /// The committed offsets in `topic` of the group with the queue's name, by partition. That
    /// group writes the same headers, so the letters of the events that it has passed count as its.
    group_offsets: BTreeMap<u32, i64>,
}

impl Writers {
    pub(super) fn wrote(&self, letter: &v1::DeadLetter) -> bool {
        self.0.get(&letter.group).is_some_and(|queue| {
            let is_passed = |original: v1::QueueOffset| {
                queue.group_offsets.get(&original.partition) > Some(&original.offset)
            };
            queue.topic == letter.original_topic && !letter.original.is_some_and(is_passed)
        })
    }
}

/// What this node has read of each partition, so that it reads a letter only once.
pub(super) type Scans = Mutex<HashMap<GroupId, Arc<tokio::sync::Mutex<Scan>>>>;

/// The offsets before `end` that hold no group's letter, given these writers and this history.
#[derive(Default)]
pub(super) struct Scan {
    writers: Writers,
    recovery_epoch: u64,
    end: i64,
    closed: ReturnedOffsets,
}

impl Scan {
    fn advance(&mut self, end: i64, group_letters: impl Iterator<Item = i64>) {
        for offset in group_letters {
            self.closed.insert(self.end..offset);
            self.end = offset + 1;
        }
        self.closed.insert(self.end..end);
        self.end = end;
    }

    /// Closes the offsets that the log no longer has.
    fn start_at(&mut self, log_start: i64) {
        self.closed.insert(0..log_start);
        self.end = self.end.max(log_start);
    }
}

impl DeadLetterService {
    /// Returns the queues that write to `topic`, except those that have lost their own topic.
    pub(super) fn queues_of(&self, topic: &str) -> Vec<Arc<QueueView>> {
        let view = self.node.shared_view();
        let writes_here = |queue: &&Arc<QueueView>| {
            queue.settings.dead_letter_target() == Some(topic) && view.topic_of(queue).is_some()
        };
        view.queues.values().filter(writes_here).cloned().collect()
    }

    pub(super) async fn writers(&self, topic: &str) -> Result<Writers, CallError> {
        let writers = stream::iter(self.queues_of(topic)).map(|queue| async move {
            let offsets = self.committed_offsets(&queue.name).await?;
            let offsets = offsets.iter().filter(|it| it.topic == queue.topic);
            let group_offsets = offsets.map(|it| (it.partition, it.offset)).collect();
            Ok((queue.name.clone(), Writer { topic: queue.topic.clone(), group_offsets }))
        });
        writers.buffer_unordered(LOOKUP_CONCURRENCY).boxed().try_collect().await.map(Writers)
    }

    /// Returns the offsets at which no group's letter is waiting. The result is exact within `logs`,
    /// which names offsets in some partitions. Nothing may be waiting before these.
    pub(super) async fn closed_for_groups(
        &self,
        topic: &TopicView,
        logs: &[(u32, Range<i64>)],
    ) -> Result<ReturnedLetters, CallError> {
        let (mut closed, writers) =
            futures::try_join!(self.fetch_returned(topic), self.writers(&topic.name))?;
        if writers.0.is_empty() {
            return Ok(closed);
        }
        let view = self.node.shared_view();
        for (partition, log) in logs {
            let Some(placement) = topic.partitions.get(*partition as usize) else { continue };
            let recovery_epoch = view.log_history.recovery_epoch(placement.group);
            let scan = Arc::clone(self.scans.lock().entry(placement.group).or_default());
            let mut scan = scan.lock().await;
            if scan.writers != writers || scan.recovery_epoch != recovery_epoch {
                *scan = Scan { writers: writers.clone(), recovery_epoch, ..Scan::default() };
            }
            scan.start_at(log.start);
            self.extend_scan(&mut scan, topic, *partition, log.end).await?;
            scan.closed.ranges().for_each(|offsets| closed.insert(*partition, offsets));
        }
        Ok(closed)
    }

    /// Reads up to `end`, or to an open transaction. A call that is cancelled keeps its progress.
    async fn extend_scan(
        &self,
        scan: &mut Scan,
        topic: &TopicView,
        partition: u32,
        end: i64,
    ) -> Result<(), CallError> {
        while scan.end < end {
            let fetch = v1::FetchRequest {
                topic: topic.name.clone(),
                topic_id: topic.id.clone(),
                partition,
                position: Some(v1::Position { at: Some(At::Offset(scan.end)) }),
                records_max: PAGE_LETTERS,
                ..Default::default()
            };
            match self.consume.peek(fetch).await {
                Ok(page) if page.next_offset <= scan.end => break,
                Ok(page) => {
                    let letters = page.records.into_iter().map(record_view);
                    let letters = letters.map(|letter| describe_letter(partition, &letter));
                    let of_groups = Vec::from_iter(letters.filter(|it| !scan.writers.wrote(it)));
                    scan.advance(page.next_offset, of_groups.iter().map(|it| it.offset));
                }
                Err(error) => scan.start_at(error.log_start_above(scan.end).ok_or(error)?),
            }
        }
        Ok(())
    }
}
