//! One step of a scan in one partition: reads records, decodes them, and keeps those that match.

use std::collections::VecDeque;
use std::time::Duration;

use highwater_wire::v1;

use super::{LANE_BYTES_MAX, Scan};
use crate::cluster::TopicView;
use crate::service::Isolation;
use crate::service::consume::many_partitions::SLICE_BYTES_MAX;
use crate::service::cursors::CursorService;
use crate::service::cursors::cursor::LogPosition;
use crate::service::cursors::read::PartitionSlice;
use crate::service::error::CallError;
use crate::service::schemas::decoding::{CHUNK_BYTES_DEFAULT, CHUNK_TIME_MAX, DecodedRecord};

/// The result of one step in a lane.
pub(super) struct Step {
    /// The records that match, in the order of the page.
    pub(super) matched: VecDeque<DecodedRecord>,
    pub(super) scanned: u64,
    pub(super) next: LogPosition,
    pub(super) lost: Option<(i64, i64)>,
    pub(super) is_exhausted: bool,
}

/// The matches of a step so far, oldest first, and what they have cost.
#[derive(Default)]
struct Matches {
    records: VecDeque<DecodedRecord>,
    bytes: usize,
    scanned: u64,
    decoding_time: Duration,
}

impl Matches {
    fn exceed_limits(&self) -> bool {
        self.bytes > LANE_BYTES_MAX || self.decoding_time >= CHUNK_TIME_MAX
    }
}

impl CursorService {
    /// Turns a slice into a step forward.
    pub(super) async fn step_forward(
        &self,
        scan: Scan<'_>,
        slice: PartitionSlice,
    ) -> Result<Step, CallError> {
        self.count_delivered(scan.topic, &slice);
        let PartitionSlice { partition, from, records, next, is_gap, memory: _memory, .. } = slice;
        // A gap in the offsets may follow the last record, and skipping it takes another step.
        let is_exhausted = records.is_empty() && !is_gap && next.offset == from;
        let (mut unread, mut matches) = (VecDeque::from(records), Matches::default());
        while !unread.is_empty() && !matches.exceed_limits() {
            self.match_chunk(scan, partition, &mut unread, &mut matches).await?;
        }
        Ok(Step {
            matched: matches.records,
            scanned: matches.scanned,
            next: unread.front().map_or(next, |it| LogPosition { offset: it.offset, ..next }),
            lost: is_gap.then_some((from, next.offset)),
            is_exhausted,
        })
    }

    /// Reads the records before an offset. The log can only be read forward, so this starts one
    /// step earlier.
    pub(super) async fn step_back(
        &self,
        scan: Scan<'_>,
        partition: u32,
        LogPosition { offset: end, .. }: LogPosition,
        step: u32,
    ) -> Result<Step, CallError> {
        let mut start = (end - i64::from(step)).max(0);
        let (mut at, mut log_start) = (start, 0);
        let (mut matches, mut lost) = (Matches::default(), None);
        while at < end {
            let from = LogPosition { offset: at, epoch: None };
            let slice = self
                .node
                .retry_at_leader(|| {
                    self.fetch_slice(scan.topic, partition, from, step, SLICE_BYTES_MAX)
                })
                .await?;
            if let Some(loss_start) = slice.loss_start {
                // A step has one gap, so the records before it are left for the next.
                (start, lost) = (loss_start, Some((loss_start, slice.next.offset.min(end))));
                matches = Matches { scanned: matches.scanned, ..Matches::default() };
            } else if slice.is_gap {
                log_start = slice.next.offset;
            } else if slice.next.offset <= at {
                break;
            }
            let mut unread = VecDeque::from(slice.records);
            unread.retain(|record| record.offset < end);
            while !unread.is_empty() && !matches.exceed_limits() {
                self.match_chunk(scan, partition, &mut unread, &mut matches).await?;
                // The oldest records are left for a later step.
                while matches.bytes > LANE_BYTES_MAX
                    && matches.records.len() > 1
                    && let Some(oldest) = matches.records.pop_front()
                {
                    matches.bytes -= oldest.memory_bytes();
                    start = oldest.stored.offset + 1;
                }
            }
            at = unread.front().map_or(slice.next.offset, |record| record.offset);
            // A large or slow record uses up the step alone, so only the newest one matters.
            // Halving the range finds it without reading all of them, or holding one during the
            // next read.
            if matches.exceed_limits() && at < end {
                matches = Matches { scanned: matches.scanned, ..Matches::default() };
                at += (end - at) / 2;
                start = at;
            }
        }
        let Matches { records, scanned, .. } = matches;
        // A gap that the step has not reached is left for a later one.
        let lost = lost.filter(|(from, _)| *from >= start);
        if scanned == 0 && lost.is_none() && start > log_start {
            // An aborted transaction may span many steps.
            start = self.previous_records_end(scan.topic, partition, start).await.unwrap_or(start);
        }
        Ok(Step {
            matched: records.into_iter().rev().collect(),
            scanned,
            next: LogPosition { offset: start, epoch: None },
            lost,
            is_exhausted: start <= log_start,
        })
    }

    /// Decodes the first records of `unread`, and moves those that match to `matches`.
    async fn match_chunk(
        &self,
        scan: Scan<'_>,
        partition: u32,
        unread: &mut VecDeque<v1::FetchedRecord>,
        matches: &mut Matches,
    ) -> Result<(), CallError> {
        let chunk = self
            .schema_service
            .decode_chunk(
                scan.principal,
                scan.decoder,
                &scan.topic.name,
                unread,
                CHUNK_BYTES_DEFAULT,
            )
            .await?;
        matches.scanned += chunk.records.len() as u64;
        matches.decoding_time += chunk.elapsed;
        for record in chunk.records {
            if (scan.filter)(partition, &record) {
                matches.bytes += record.memory_bytes();
                matches.records.push_back(record);
            }
        }
        Ok(())
    }

    /// Returns the offset after the last record before `end`, or 0 if there is none.
    async fn previous_records_end(
        &self,
        topic: &TopicView,
        partition: u32,
        end: i64,
    ) -> Option<i64> {
        let raft_group = topic.partitions.get(partition as usize)?.group;
        let backlog = self
            .partitions
            .measure(&[(raft_group, 0..end)], Isolation::Committed)
            .await
            .pop()??;
        Some(backlog.end_offset)
    }
}
