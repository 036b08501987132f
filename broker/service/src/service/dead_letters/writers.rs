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
use crate::cluster::{GroupId, TopicView};
use crate::groups::ReturnedOffsets;
use crate::queues::{describe_letter, record_view};
use crate::service::CallError;

/// The queues that write to one dead-letter topic, by name.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Writers(BTreeMap<String, Writer>);

#[derive(Clone, PartialEq)]
struct Writer {
    topic: String,
    /// The committed offsets in `topic` of the group with the queue's name, by partition. A letter from
    /// before 0.7.0 does not say which of them wrote it, and counts as the group's if that has passed it.
    group_offsets: BTreeMap<u32, i64>,
}

impl Writers {
    /// Returns the queue that has the name and the topic in a letter's headers.
    fn named_by(&self, letter: &v1::DeadLetter) -> Option<&Writer> {
        self.0.get(&letter.group).filter(|queue| queue.topic == letter.original_topic)
    }

    pub(super) fn wrote(&self, letter: &v1::DeadLetter) -> bool {
        self.named_by(letter).is_some_and(|queue| {
            let is_passed = |original: v1::QueueOffset| {
                queue.group_offsets.get(&original.partition) > Some(&original.offset)
            };
            letter.is_of_queue.unwrap_or_else(|| !letter.original.is_some_and(is_passed))
        })
    }

    fn queues(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter().map(|(name, queue)| (name, &queue.topic))
    }
}

/// What this node has read of each partition, so that it reads a letter only once.
pub(super) type Scans = Mutex<HashMap<GroupId, Arc<tokio::sync::Mutex<Scan>>>>;

/// The offsets before `end` that hold no group's letter, given these writers and this history.
#[derive(Default)]
pub(super) struct Scan {
    writers: Writers,
    /// Whether a letter's writer was told from a group's offsets.
    has_old_letters: bool,
    recovery_epoch: u64,
    end: i64,
    closed: ReturnedOffsets,
}

impl Scan {
    fn holds_for(&self, writers: &Writers) -> bool {
        match self.has_old_letters {
            true => self.writers == *writers,
            false => self.writers.queues().eq(writers.queues()),
        }
    }

    /// Returns whether a letter is a group's.
    fn examine(&mut self, letter: &v1::DeadLetter) -> bool {
        self.has_old_letters |=
            letter.is_of_queue.is_none() && self.writers.named_by(letter).is_some();
        !self.writers.wrote(letter)
    }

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
    pub(super) async fn writers(&self, topic: &str) -> Result<Writers, CallError> {
        let queues = self.node.shared_view().letter_queues(topic);
        let writers = stream::iter(queues).map(|queue| async move {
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
            if !scan.holds_for(&writers) || scan.recovery_epoch != recovery_epoch {
                *scan = Scan { recovery_epoch, ..Scan::default() };
            }
            scan.writers.clone_from(&writers);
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
                    let of_groups = Vec::from_iter(letters.filter(|it| scan.examine(it)));
                    scan.advance(page.next_offset, of_groups.iter().map(|it| it.offset));
                }
                Err(error) => scan.start_at(error.log_start_above(scan.end).ok_or(error)?),
            }
        }
        Ok(())
    }
}
