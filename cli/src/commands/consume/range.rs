//! Finds where `consume` starts and stops in each partition.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_client::{Admin, FetchOptions, Fetched, Isolation, Start};

use crate::commands::Session;
use crate::failure::Failure;
use crate::position::Position;

/// The broker limits the work of a request and estimates the rest, so a long range is counted in
/// this many steps.
const COUNT_STEPS: i64 = 32;
const STEP_RECORDS_MIN: i64 = 256;
/// The most partitions that are looked up at once. Each may wait for a download from tiered storage.
pub(super) const LOOKUPS_MAX: usize = 32;

/// The start of each partition and, without `--follow`, its end.
#[derive(Debug, Default)]
pub(super) struct ReadRange {
    /// The start position of each partition.
    pub(super) starts: BTreeMap<u32, Start>,
    /// The offset after the last record of each partition that has records to read.
    pub(super) ends: BTreeMap<u32, i64>,
    /// The first offset of each partition that cannot be read yet. Unlike `ends`, it is after any
    /// trailing markers and aborted records. Partitions that `--until` ends earlier have none.
    pub(super) readable_ends: BTreeMap<u32, i64>,
}

/// A topic as one isolation level shows it.
pub(super) struct Source<'a> {
    pub(super) admin: &'a Admin,
    pub(super) topic: &'a str,
    pub(super) isolation: Isolation,
}

impl Source<'_> {
    pub(super) async fn resolve_range(
        &self,
        session: &Session,
        partitions: &[u32],
        position: Position,
        until: Option<Position>,
    ) -> Result<ReadRange, Failure> {
        let look_up = |partition| async move {
            let start = match position {
                Position::BeforeEnd(count) => {
                    Start::Offset(self.before_end(partition, count).await?)
                }
                position => position.start()?,
            };
            let Some(until) = until else { return Ok((partition, start, None, None)) };
            // Request the end explicitly. The high watermark in an ordinary fetch response may come
            // from a deposed leader.
            let Fetched { next_offset: end, high_watermark: readable_end, .. } =
                self.fetch_one(partition, Start::Latest).await?;
            let limit = self.offset_of(partition, until).await?;
            let end = limit.map_or(end, |limit| limit.min(end));
            let readable_end =
                Some(readable_end).filter(|end| limit.is_none_or(|limit| limit > *end));
            let fetched = self.fetch_one(partition, start).await?;
            let has_records = fetched.events.first().is_some_and(|event| event.offset < end);
            if has_records && readable_end.is_some_and(|readable_end| readable_end > end) {
                // Reading stops at the last record, and would not report lost events after it.
                self.fetch_one(partition, Start::Offset(end)).await?;
            }
            Ok::<_, Failure>((partition, start, has_records.then_some(end), readable_end))
        };
        let mut range = ReadRange::default();
        let lookups = partitions.iter().map(|&partition| async move {
            let context = format!("reading the offsets of {}/{partition}", self.topic);
            session.with_timeout(&context, look_up(partition)).await
        });
        let mut results = stream::iter(lookups).buffer_unordered(LOOKUPS_MAX);
        while let Some((partition, start, end, readable_end)) = results.try_next().await? {
            range.starts.insert(partition, start);
            range.ends.extend(end.map(|end| (partition, end)));
            range.readable_ends.extend(readable_end.map(|end| (partition, end)));
        }
        Ok(range)
    }

    /// Returns the offset of an end position, or `None` for the end of the partition.
    async fn offset_of(&self, partition: u32, until: Position) -> Result<Option<i64>, Failure> {
        Ok(match until {
            Position::Start => Some(0),
            Position::End => None,
            Position::Offset(offset) => Some(offset),
            Position::BeforeEnd(count) => Some(self.before_end(partition, count).await?),
            Position::TimeMs(time_ms) => {
                let fetched = self.fetch_one(partition, Start::Timestamp(time_ms)).await?;
                // A fetch is also empty if it found only aborted records.
                let skipped_to =
                    Some(fetched.next_offset).filter(|next| *next < fetched.high_watermark);
                fetched.events.first().map(|event| event.offset).or(skipped_to)
            }
        })
    }

    /// Returns the offset at which the last `count` records begin. Not every offset has a record, so
    /// this steps back by the number that is still missing.
    async fn before_end(&self, partition: u32, mut count: i64) -> Result<i64, Failure> {
        let Fetched { next_offset: mut end, log_start_offset, .. } =
            self.fetch_one(partition, Start::Latest).await?;
        let records_per_step = (count / COUNT_STEPS).max(STEP_RECORDS_MIN);
        let mut step = records_per_step;
        loop {
            if end - count <= log_start_offset {
                return Ok(log_start_offset);
            }
            let start = end - count.min(step);
            let ranges = [(partition, start..end), (partition, log_start_offset..start)];
            let backlogs = self.admin.backlogs(self.topic, &ranges, self.isolation).await?;
            let [Some(found), Some(earlier)] = &backlogs[..] else { return Ok(end - count) };
            count = count.saturating_sub_unsigned(found.records);
            if count <= 0 {
                return Ok(start);
            }
            let is_sparse = found.records < records_per_step.unsigned_abs() / 2;
            step = if is_sparse { step.saturating_mul(2) } else { records_per_step };
            end = earlier.end_offset;
        }
    }

    async fn fetch_one(&self, partition: u32, start: Start) -> Result<Fetched, Failure> {
        let options = FetchOptions { start, records_max: 1, ..FetchOptions::default() };
        Ok(self.admin.fetch_with_isolation(self.topic, partition, options, self.isolation).await?)
    }
}
