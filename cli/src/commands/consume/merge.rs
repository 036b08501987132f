//! Merges a compacted topic's partitions by timestamp, and keeps each partition in offset order.
//!
//! A key is in several partitions if its topic has gained some. Its newest value must come last, or
//! a copy of the topic would keep an older one.
//!
//! The merge uses fetches, because a subscription cannot pause the partitions that are ahead.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_client::{Event, FetchOptions, Start};

use super::range::{ReadRange, Source};
use crate::commands::Session;
use crate::failure::Failure;

/// The limits of one page from every partition together. A partition buffers up to two pages.
const TOTAL_BYTES_MAX: u32 = 64 << 20;
const TOTAL_RECORDS_MAX: u32 = 250_000;
const PAGE_BYTES_MAX: u32 = 1 << 20;
/// Pages start small and grow, so that `-n` reads little.
const PAGE_RECORDS_MIN: u32 = 16;
const PAGE_RECORDS_MAX: u32 = 10_000;
const FETCHES_MAX: usize = 32;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The unread part of one partition.
struct Cursor {
    events: VecDeque<Event>,
    /// Where the next page starts, or `None` after the last page.
    next: Option<Start>,
    end: i64,
    /// The number of buffered events at which the next page is due.
    refill_at: usize,
}

impl Cursor {
    /// Buffers the next page, which is empty in a gap.
    async fn fetch(
        &mut self,
        source: &Source<'_>,
        partition: u32,
        bytes_max: u32,
        records_max: u32,
    ) -> Result<(), Failure> {
        let Source { admin, topic, isolation } = *source;
        while let Some(start) = self.next {
            let options = FetchOptions { start, bytes_max, records_max, ..FetchOptions::default() };
            let page = admin.fetch_with_isolation(topic, partition, options, isolation).await?;
            // A new leader's high watermark may not have reached the end yet.
            if matches!(start, Start::Offset(offset) if page.next_offset <= offset) {
                tokio::time::sleep(RETRY_INTERVAL).await;
            } else {
                let end = self.end;
                self.next = (page.next_offset < end).then_some(Start::Offset(page.next_offset));
                self.refill_at = page.events.len() / 2;
                self.events.extend(page.events.into_iter().filter(|event| event.offset < end));
                break;
            }
        }
        Ok(())
    }
}

/// A k-way merge of partitions. Equal timestamps are ordered by partition.
pub(super) struct Merge {
    cursors: BTreeMap<u32, Cursor>,
    /// The first timestamp and the number of each partition that has buffered events.
    heads: BinaryHeap<Reverse<(i64, u32)>>,
    page_records: u32,
}

impl Merge {
    pub(super) fn new(range: &ReadRange) -> Self {
        let cursors = range.ends.iter().map(|(&partition, &end)| {
            let next = Some(range.starts[&partition]);
            (partition, Cursor { events: VecDeque::new(), next, end, refill_at: 0 })
        });
        Self {
            cursors: cursors.collect(),
            heads: BinaryHeap::new(),
            page_records: PAGE_RECORDS_MIN,
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.cursors.is_empty()
    }

    /// Fetches a page for each partition that is running out of events.
    pub(super) async fn refill(
        &mut self,
        session: &Session,
        source: &Source<'_>,
    ) -> Result<(), Failure> {
        let partitions = u32::try_from(self.cursors.len()).unwrap_or(u32::MAX).max(1);
        let bytes_max = (TOTAL_BYTES_MAX / partitions).clamp(1, PAGE_BYTES_MAX);
        let records_max = (TOTAL_RECORDS_MAX / partitions).clamp(1, self.page_records);
        self.page_records = (self.page_records * 4).min(PAGE_RECORDS_MAX);
        let mut fetches = Vec::new();
        for (&partition, cursor) in &mut self.cursors {
            if cursor.events.len() <= cursor.refill_at {
                let fetch = Box::pin(cursor.fetch(source, partition, bytes_max, records_max));
                fetches.push(session.with_timeout("reading a partition", fetch));
            }
        }
        stream::iter(fetches).buffer_unordered(FETCHES_MAX).try_collect::<()>().await?;
        self.cursors.retain(|_, cursor| cursor.next.is_some() || !cursor.events.is_empty());
        let heads = self.cursors.iter().filter_map(|(&partition, cursor)| {
            Some(Reverse((cursor.events.front()?.timestamp_ms, partition)))
        });
        self.heads = heads.collect();
        Ok(())
    }

    /// Returns the next event, or `None` if the merge has finished or needs a refill.
    pub(super) fn pop(&mut self) -> Option<Event> {
        if self.heads.len() < self.cursors.len() {
            return None;
        }
        let Reverse((_, partition)) = self.heads.pop()?;
        let cursor = self.cursors.get_mut(&partition)?;
        let event = cursor.events.pop_front();
        if let Some(head) = cursor.events.front() {
            self.heads.push(Reverse((head.timestamp_ms, partition)));
        } else if cursor.next.is_none() {
            self.cursors.remove(&partition);
        }
        event
    }
}
