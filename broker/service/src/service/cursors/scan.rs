//! Scans a topic forward or backward from a cursor for one page of matching records.
//!
//! The work per page is bounded. Partitions are merged by timestamp, but records of one partition
//! keep their order.

mod forward;
mod step;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::{self, StreamExt};
use highwater_wire::v1;
use prost::Message;

use self::forward::Unavailable;
use self::step::Step;
use super::CursorService;
use super::cursor::{Cursor, LogPosition, partition_count};
use super::read::PartitionSlice;
use crate::access::{Principal, Resource, Right};
use crate::budget::Reservation;
use crate::cluster::TopicView;
use crate::service::error::CallError;
use crate::service::quotas::buckets::Limit;
use crate::service::schemas::decoding::{DecodedRecord, SchemaDecoder};

/// Partitions that are fetched concurrently, where each takes a request.
const READ_CONCURRENCY: usize = 8;
/// Maximum memory of a page's records and their decoded JSON, unless a single record is larger.
const PAGE_BYTES_MAX: usize = 4 << 20;
/// Maximum memory per partition while a page is assembled.
const LANE_BYTES_MAX: usize = 1 << 20;
/// The record size assumed for the first step of a scan under a quota. Each further step reads
/// twice as many records.
const ASSUMED_RECORD_BYTES: u64 = 16 << 10;

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanDirection {
    /// From the cursor's offsets, oldest first.
    Forward,
    /// From before the cursor's offsets, newest first.
    Backward,
}

/// The limits of one page.
#[derive(Clone, Copy, Debug)]
pub struct PageBounds {
    pub records_max: usize,
    /// Records to read per step in each partition.
    pub step: u32,
    /// The page ends after this many records were scanned, even if none matched.
    pub scanned_max: u64,
    pub time_max: Duration,
}

/// A page of a topic's records.
#[derive(Debug)]
pub struct Page {
    /// The records, each with its partition.
    pub records: Vec<(u32, DecodedRecord)>,
    /// The start of the next page.
    pub cursor: Cursor,
    pub scanned: u64,
    /// Gaps left by retention or a recovery: the partition, the cursor's offset, the new offset.
    pub lost: Vec<(u32, i64, i64)>,
    /// The partitions that could not be read. The cursor stays where it was in them.
    pub unavailable: Vec<u32>,
    /// Whether the scan has reached the current end in its direction.
    pub is_exhausted: bool,
    /// The memory reservation for `records`. Hold it until they are sent.
    pub memory: Reservation,
}

/// Selects the records of a page, given each with its partition.
type Filter<'a> = &'a (dyn Fn(u32, &DecodedRecord) -> bool + Sync);

/// The reader of a page, and the records that it wants.
#[derive(Clone, Copy)]
struct Scan<'a> {
    principal: &'a Principal,
    topic: &'a TopicView,
    decoder: &'a SchemaDecoder,
    filter: Filter<'a>,
}

/// The state of one partition while a page is assembled.
#[derive(Default)]
struct Lane {
    partition: u32,
    next: LogPosition,
    matched: VecDeque<DecodedRecord>,
    matched_bytes: usize,
    is_exhausted: bool,
    /// The partition's remaining records are left for the next page.
    is_closed: bool,
}

/// Counts the bytes that a page reads, for a user with a quota.
struct Meter {
    /// Reading stops after this many bytes, and the page is truncated to this size.
    bytes_max: u64,
    read_bytes: AtomicU64,
    /// The size of the records that did not match. They are charged like those on the page.
    rejected_bytes: AtomicU64,
}

impl Meter {
    fn new(bytes_max: u64) -> Self {
        Self { bytes_max, read_bytes: 0.into(), rejected_bytes: 0.into() }
    }

    fn count(&self, record: &v1::FetchedRecord, is_match: bool) {
        let bytes = record.encoded_len() as u64;
        self.read_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.rejected_bytes.fetch_add(if is_match { 0 } else { bytes }, Ordering::Relaxed);
    }

    fn first_step(&self, lanes: usize) -> u32 {
        let records = self.bytes_max / ASSUMED_RECORD_BYTES / lanes.max(1) as u64;
        u32::try_from(records).unwrap_or(u32::MAX).max(1)
    }

    fn is_used_up(&self) -> bool {
        self.read_bytes.load(Ordering::Relaxed) >= self.bytes_max
    }
}

/// A page under construction.
struct Assembly {
    direction: ScanDirection,
    bounds: PageBounds,
    give_up_at: Duration,
    /// Ordered by partition.
    lanes: Vec<Lane>,
    scanned: u64,
    lost: Vec<(u32, i64, i64)>,
    unavailable: Unavailable,
    memory: Reservation,
    /// The reservation that the page's first record needs, if `memory` is too small for it.
    needed_bytes: Option<usize>,
}

impl Assembly {
    fn lane(&mut self, partition: u32) -> &mut Lane {
        let index = self.lanes.partition_point(|lane| lane.partition < partition);
        &mut self.lanes[index]
    }

    fn add_step(&mut self, partition: u32, step: Step) {
        self.scanned += step.scanned;
        let lost = self.lane(partition).add_step(step);
        self.lost.extend(lost);
    }

    /// Whether the page has anything to show, or moves the cursor past records.
    fn has_progress(&self) -> bool {
        self.scanned > 0 || !self.lost.is_empty()
    }

    fn is_at_limit(&self, now: Duration) -> bool {
        self.scanned >= self.bounds.scanned_max || now >= self.give_up_at
    }
}

enum AssemblyOutcome {
    Page(Box<Page>),
    /// The page's first record needs a reservation of this many bytes.
    NeedsMemory(usize),
}

impl CursorService {
    /// Reads a page of matching records from a cursor. The page is shorter while memory is scarce,
    /// or to fit the principal's quota. Going forward, it leaves out the partitions that cannot be
    /// read, and fails only if the others have nothing.
    pub async fn page(
        &self,
        principal: &Principal,
        cursor: &Cursor,
        direction: ScanDirection,
        bounds: PageBounds,
        decoder: &SchemaDecoder,
        filter: Filter<'_>,
    ) -> Result<Page, CallError> {
        let topic = Resource::Topic(&cursor.topic);
        self.authorizer.authorize(principal, Right::Consume, topic)?;
        let found = self.check_cursor(cursor).await?;
        if direction == ScanDirection::Forward {
            let resets = Box::pin(self.find_resets(&found, cursor)).await?;
            if !resets.is_empty() {
                return Ok(self.page_of_resets(&found, cursor, &resets));
            }
        }
        let scan = Scan { principal, topic: &found, decoder, filter };
        let Some(rate) = self.quotas.rate(principal, Limit::ConsumeBytes) else {
            return self.read_page(cursor, direction, bounds, scan, None).await;
        };
        // Under a large quota a search may read more than a page holds.
        let prepaid =
            self.quotas.prepay_read(principal, (rate / 4).max(PAGE_BYTES_MAX as u64)).await?;
        self.authorizer.reauthorize(principal, Right::Consume, topic)?;
        let meter = Meter::new(prepaid.cap(u64::MAX));
        let counted = |partition: u32, record: &DecodedRecord| {
            let is_match = filter(partition, record);
            meter.count(&record.stored, is_match);
            is_match
        };
        let scan = Scan { filter: &counted, ..scan };
        let page = self.read_page(cursor, direction, bounds, scan, Some(&meter)).await?;
        let returned: u64 = page.records.iter().map(|(_, it)| it.stored.encoded_len() as u64).sum();
        self.quotas.reconcile(prepaid, || returned + meter.rejected_bytes.into_inner());
        Ok(page)
    }

    fn page_of_resets(
        &self,
        topic: &TopicView,
        cursor: &Cursor,
        resets: &[PartitionSlice],
    ) -> Page {
        let mut cursor = Cursor { issued_ms: self.issue_time(topic), ..cursor.clone() };
        resets.iter().for_each(|reset| cursor.set(reset.partition, reset.next));
        Page {
            records: Vec::new(),
            cursor,
            scanned: 0,
            lost: resets.iter().map(|it| (it.partition, it.from, it.next.offset)).collect(),
            unavailable: Vec::new(),
            is_exhausted: false,
            memory: Reservation::default(),
        }
    }

    async fn read_page(
        &self,
        cursor: &Cursor,
        direction: ScanDirection,
        bounds: PageBounds,
        scan: Scan<'_>,
        meter: Option<&Meter>,
    ) -> Result<Page, CallError> {
        let budget = &self.read_limits.pages;
        let mut cursor = cursor.clone();
        let mut memory = match direction {
            ScanDirection::Forward => {
                cursor.grow_to(partition_count(scan.topic));
                Reservation::default()
            }
            // A step back collects the records of several reads before they reach a lane.
            ScanDirection::Backward => {
                budget.reserve(&cursor.topic, READ_CONCURRENCY * LANE_BYTES_MAX).await?
            }
        };
        loop {
            match self.assemble(&cursor, direction, bounds, scan, meter, memory).await? {
                AssemblyOutcome::Page(page) => return Ok(*page),
                AssemblyOutcome::NeedsMemory(bytes) => {
                    memory = budget.reserve(&cursor.topic, bytes).await?
                }
            }
        }
    }

    async fn assemble(
        &self,
        cursor: &Cursor,
        direction: ScanDirection,
        bounds: PageBounds,
        scan: Scan<'_>,
        meter: Option<&Meter>,
        memory: Reservation,
    ) -> Result<AssemblyOutcome, CallError> {
        let lane =
            |&partition| Lane { partition, next: cursor.position(partition), ..Lane::default() };
        let mut page = Assembly {
            direction,
            bounds,
            give_up_at: self.clock.monotonic() + bounds.time_max,
            lanes: cursor.next.keys().map(lane).collect(),
            scanned: 0,
            lost: Vec::new(),
            unavailable: Unavailable::default(),
            memory,
            needed_bytes: None,
        };
        let mut step = meter.map_or(u32::MAX, |meter| meter.first_step(page.lanes.len()));
        loop {
            let open: Vec<(u32, LogPosition)> = (page.lanes.iter())
                .filter(|lane| lane.wants_more(bounds.records_max))
                .map(|lane| (lane.partition, lane.next))
                .collect();
            if open.is_empty() {
                break;
            }
            let records = step.min(bounds.step);
            step = step.saturating_mul(2);
            match direction {
                ScanDirection::Forward => {
                    self.round_forward(scan, &mut page, open, records).await?
                }
                ScanDirection::Backward => self.round_back(scan, &mut page, open, records).await?,
            }
            if let Some(bytes) = page.needed_bytes {
                return Ok(AssemblyOutcome::NeedsMemory(bytes));
            }
            if page.is_at_limit(self.clock.monotonic())
                || page.has_enough()
                || meter.is_some_and(Meter::is_used_up)
            {
                break;
            }
        }
        let has_progress = page.has_progress();
        let Assembly { mut lanes, scanned, lost, unavailable, memory, .. } = page;
        let unavailable = unavailable.into_partitions(&cursor.topic, has_progress)?;
        let quota = meter.and_then(|meter| usize::try_from(meter.bytes_max).ok());
        let bytes_max = quota.unwrap_or(usize::MAX).min(PAGE_BYTES_MAX);
        let records = merge(&mut lanes, direction, bounds.records_max, bytes_max);
        let is_exhausted = lanes.iter().all(|lane| lane.is_exhausted && lane.matched.is_empty());
        let mut next = cursor.clone();
        for lane in &lanes {
            next.set(
                lane.partition,
                LogPosition { offset: lane.resume_offset(direction), ..lane.next },
            );
        }
        if next.next != cursor.next {
            next.issued_ms = self.issue_time(scan.topic);
        }
        let cursor = next;
        let page = Page { records, cursor, scanned, lost, unavailable, is_exhausted, memory };
        Ok(AssemblyOutcome::Page(Box::new(page)))
    }

    /// Takes one step back in each of the `open` partitions.
    async fn round_back(
        &self,
        scan: Scan<'_>,
        page: &mut Assembly,
        open: Vec<(u32, LogPosition)>,
        records: u32,
    ) -> Result<(), CallError> {
        let mut steps = stream::iter(open)
            .map(|(partition, from)| async move {
                (partition, self.step_back(scan, partition, from, records).await)
            })
            .buffer_unordered(READ_CONCURRENCY)
            .boxed();
        while let Some((partition, step)) = steps.next().await {
            page.add_step(partition, step?);
            if !self.fit(&scan.topic.name, page) {
                break;
            }
        }
        Ok(())
    }

    /// Trims the lanes to fit into the page's memory. Returns false if a single record does not.
    fn fit(&self, topic: &str, page: &mut Assembly) -> bool {
        let Assembly { direction, bounds, lanes, memory, needed_bytes, .. } = page;
        let bytes = |lanes: &[Lane]| lanes.iter().map(|lane| lane.matched_bytes).sum::<usize>();
        if bytes(lanes) > memory.bytes_max() {
            trim(lanes, *direction, bounds.records_max, PAGE_BYTES_MAX);
            if !self.read_limits.pages.try_grow(topic, memory, bytes(lanes)) {
                trim(lanes, *direction, bounds.records_max, memory.bytes_max());
            }
        }
        *needed_bytes = Some(bytes(lanes)).filter(|bytes| *bytes > memory.bytes_max());
        needed_bytes.is_none()
    }
}

impl Lane {
    fn wants_more(&self, records_max: usize) -> bool {
        let is_full = self.matched.len() >= records_max || self.matched_bytes >= LANE_BYTES_MAX;
        !self.is_exhausted && !self.is_closed && !is_full
    }

    /// Adds a step, and returns the gap that the page has to report, if any.
    fn add_step(&mut self, step: Step) -> Option<(u32, i64, i64)> {
        // A page does not show where a gap lies among its records, so a gap must precede all of the
        // partition's records. A later gap is left for the next page.
        self.is_closed |= step.lost.is_some() && !self.matched.is_empty();
        if self.is_closed {
            return None;
        }
        self.matched_bytes += step.matched.iter().map(DecodedRecord::memory_bytes).sum::<usize>();
        self.matched.extend(step.matched);
        (self.next, self.is_exhausted) = (step.next, step.is_exhausted);
        step.lost.map(|(from, to)| (self.partition, from, to))
    }

    /// Returns the times by which the records are merged, the first record's last.
    ///
    /// Going back, a record counts as no older than those before it in the log. A copy keeps its old
    /// timestamp, and would otherwise hold back all recent events of its partition.
    fn merge_times(&self, direction: ScanDirection) -> Vec<i64> {
        let mut latest = i64::MIN;
        let time = |DecodedRecord { stored: record, .. }: &DecodedRecord| {
            latest = latest.max(record.timestamp_ms);
            if direction == ScanDirection::Backward { latest } else { record.timestamp_ms }
        };
        self.matched.iter().rev().map(time).collect()
    }

    /// Returns the offset at which the next page begins: the first record that is not on this page.
    fn resume_offset(&self, direction: ScanDirection) -> i64 {
        match (self.matched.front(), direction) {
            (Some(left), ScanDirection::Forward) => left.stored.offset,
            (Some(left), ScanDirection::Backward) => left.stored.offset + 1,
            (None, _) => self.next.offset,
        }
    }
}

/// Drops the records that would not be on a page of this size, and closes their lanes. `lanes` is
/// ordered by partition.
fn trim(lanes: &mut [Lane], direction: ScanDirection, records_max: usize, bytes_max: usize) {
    let retained = merge(lanes, direction, records_max, bytes_max);
    for lane in lanes.iter_mut().filter(|lane| !lane.matched.is_empty()) {
        lane.next.offset = lane.resume_offset(direction);
        (lane.matched, lane.matched_bytes) = (VecDeque::new(), 0);
        (lane.is_exhausted, lane.is_closed) = (false, true);
    }
    for (partition, record) in retained {
        let lane = &mut lanes[lanes.partition_point(|lane| lane.partition < partition)];
        lane.matched_bytes += record.memory_bytes();
        lane.matched.push_back(record);
    }
}

/// Merges the lanes by timestamp. Records of one lane keep their order regardless of their
/// timestamps.
fn merge(
    lanes: &mut [Lane],
    direction: ScanDirection,
    records_max: usize,
    bytes_max: usize,
) -> Vec<(u32, DecodedRecord)> {
    let mut lanes: Vec<&mut Lane> = lanes.iter_mut().filter(|it| !it.matched.is_empty()).collect();
    let mut times: Vec<Vec<i64>> = lanes.iter().map(|lane| lane.merge_times(direction)).collect();
    let (mut merged, mut bytes) = (Vec::new(), 0);
    while merged.len() < records_max {
        let waiting = lanes.iter_mut().zip(&mut times).filter(|(_, times)| !times.is_empty());
        let first = match direction {
            ScanDirection::Forward => waiting.min_by_key(|(_, times)| times.last().copied()),
            ScanDirection::Backward => waiting.max_by_key(|(_, times)| times.last().copied()),
        };
        let Some((lane, times)) = first else { break };
        times.pop();
        let record_bytes = lane.matched.front().map_or(0, DecodedRecord::memory_bytes);
        bytes += record_bytes;
        if bytes > bytes_max && !merged.is_empty() {
            break;
        }
        lane.matched_bytes -= record_bytes;
        merged.extend(lane.matched.pop_front().map(|record| (lane.partition, record)));
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lane(partition: u32, records: &[(i64, i64)]) -> Lane {
        let record = |&(offset, timestamp_ms)| v1::FetchedRecord {
            offset,
            timestamp_ms,
            ..Default::default()
        };
        let mut lane = Lane { partition, ..Lane::default() };
        let (matched, next) = (
            records.iter().map(record).map(DecodedRecord::from).collect(),
            LogPosition { offset: 9, epoch: None },
        );
        lane.add_step(Step { matched, scanned: 0, next, lost: None, is_exhausted: true });
        lane
    }

    fn positions(merged: &[(u32, DecodedRecord)]) -> Vec<(u32, i64)> {
        merged.iter().map(|(partition, record)| (*partition, record.stored.offset)).collect()
    }

    #[test]
    fn page_is_ordered_by_time_but_keeps_partition_order() {
        // In partition 0 a publisher's clock was wrong.
        let mut lanes = [lane(0, &[(4, 50), (5, 10), (6, 60)]), lane(1, &[(0, 20), (1, 55)])];
        let merged = merge(&mut lanes, ScanDirection::Forward, 4, PAGE_BYTES_MAX);
        assert_eq!(positions(&merged), [(1, 0), (0, 4), (0, 5), (1, 1)]);
        assert_eq!(lanes.each_ref().map(|lane| lane.resume_offset(ScanDirection::Forward)), [6, 9]);
    }

    #[test]
    fn backward_scan_resumes_before_the_last_returned_record() {
        let mut lanes = [lane(0, &[(6, 60), (5, 10)]), lane(1, &[(1, 55), (0, 20)])];
        let merged = merge(&mut lanes, ScanDirection::Backward, 2, PAGE_BYTES_MAX);
        assert_eq!(positions(&merged), [(0, 6), (1, 1)]);
        assert_eq!(
            lanes.each_ref().map(|lane| lane.resume_offset(ScanDirection::Backward)),
            [6, 1]
        );
    }

    #[test]
    fn old_timestamp_at_the_end_of_a_partition_does_not_hide_its_recent_events() {
        let mut lanes = [lane(0, &[(6, 1), (5, 60)]), lane(1, &[(1, 55), (0, 20)])];
        let merged = merge(&mut lanes, ScanDirection::Backward, 3, PAGE_BYTES_MAX);
        assert_eq!(positions(&merged), [(0, 6), (0, 5), (1, 1)]);
    }

    #[test]
    fn a_trimmed_lane_resumes_at_its_first_dropped_record_and_takes_no_more() {
        let mut lanes = [lane(0, &[(4, 10), (5, 60)]), lane(1, &[(0, 20)])];
        trim(&mut lanes, ScanDirection::Forward, 9, 2 * size_of::<v1::FetchedRecord>());
        let Lane { matched, next, .. } = lane(0, &[(6, 70)]);
        lanes[0].add_step(Step { matched, scanned: 1, next, lost: None, is_exhausted: true });
        let merged = merge(&mut lanes, ScanDirection::Forward, 9, PAGE_BYTES_MAX);
        assert_eq!(positions(&merged), [(0, 4), (1, 0)]);
        let ends = lanes
            .each_ref()
            .map(|lane| (lane.resume_offset(ScanDirection::Forward), lane.is_exhausted));
        assert_eq!(ends, [(5, false), (9, true)]);
    }
}
