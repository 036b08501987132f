//! Reads a partition as stored batches or decoded records, and implements the unary Fetch.
//!
//! Decides how much goes into one response, and where the next one starts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use highwater_filter::DeliveryFilter;
use highwater_storage::StoredEntry;
use highwater_wire::batch::{BATCH_BYTES_MAX, BatchHeader};
use highwater_wire::internal::ForwardFilteredFetchRequest;
use highwater_wire::v1;
use prost::Message;

use super::ConsumeService;
use super::decode::{self, AcquiredResources, Attempt, Decoder};
use super::excerpt::excerpt;
use crate::access::{Principal, Resource, Right};
use crate::budget::{ReadLimits, Reservation};
use crate::cluster::TopicView;
use crate::env::Tasks;
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Source, Visibility, Visible};
use crate::service::error::{CallError, from_peer, invalid};
use crate::service::fault_hook::FaultPoint;
use crate::service::isolation::{self, Isolation};
use crate::service::partitions::record_counter::{
    END_READS_MAX, RecordCounter, count_with_deferred,
};
use crate::service::quotas::buckets::Limit;
use crate::service::{FETCH_BYTES_MAX, wire_offset};

/// Longest wait of a Fetch.
const WAIT_MS_MAX: u32 = 60_000;

/// For how long a Fetch with a shorter wait searches for a record that matches its filter.
const SEARCH_TIME: Duration = Duration::from_millis(500);

/// The size limit of a Fetch that sets none.
const BYTES_DEFAULT: u64 = 1 << 20;

/// The size of a read that follows one of only hidden batches, or that has a filter. With a small
/// limit, a reader would pass an aborted transaction one batch at a time.
const SKIP_BYTES: u64 = 1 << 20;

/// Maximum encoded size of a response, unless a single batch or record is larger. gRPC libraries
/// accept 4 MiB by default; the margin is for the response's other fields.
pub(super) const RESPONSE_BYTES_MAX: u64 = (4 << 20) - (64 << 10);

/// Maximum encoding overhead per batch or record in a response.
pub(super) const OVERHEAD_BYTES: u64 = 5;

/// The limits of one read. It returns at least one batch or record regardless.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadBounds {
    /// The size after which nothing more is added.
    pub bytes_max: u64,
    /// The record count after which nothing more is added.
    pub records_max: u64,
}

/// Part of a partition, ready to be sent.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    /// Stored batches. With structured records, only those that stand for lost events.
    pub batches: Vec<Bytes>,
    /// Structured records; empty with stored batches.
    pub records: Vec<v1::FetchedRecord>,
    /// The offset at which the next read starts.
    pub next_offset: u64,
    /// The first offset that the reader could not read yet, at the time of the read.
    pub end_offset: u64,
    /// The bytes to charge for it.
    pub bytes: u64,
    /// The records to charge for it.
    pub(crate) record_count: u64,
    /// Whether it skips offsets that have no record for this reader.
    pub(crate) has_gaps: bool,
    /// The number of skipped records that do not match the reader's filter.
    pub filtered: u64,
    /// The reservation for the decompressed records. Hold it until they are sent.
    pub memory: Reservation,
}

impl Chunk {
    /// Reduces a chunk of batches that was read at `from` to an excerpt of its first batch, if that
    /// one exceeds `bytes_max` or begins earlier.
    pub(super) fn cut_to(&mut self, from: u64, bytes_max: u64) {
        let Some(first) = self.batches.first() else { return };
        let Some((part, end)) = excerpt(first, from, bytes_max) else { return };
        let Ok(header) = BatchHeader::read(&part) else { return };
        let stored = (end - u64::from(header.offset_span()), end, part);
        let bounds = ReadBounds { bytes_max, records_max: 1 };
        let cut = collect_batches(from, [stored].into_iter(), bounds);
        *self = Self { end_offset: self.end_offset, ..cut };
    }

    fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.records.is_empty()
    }
}

/// A response, and the reservation that covers its records. Hold the reservation until they are
/// sent.
pub(crate) type FetchOutput = (v1::FetchResponse, Reservation);

/// Parses the requested format.
pub(crate) fn format(number: i32) -> Result<v1::FetchFormat, BrokerError> {
    match v1::FetchFormat::try_from(number) {
        Ok(v1::FetchFormat::Unspecified) => Ok(v1::FetchFormat::Records),
        Ok(format) => Ok(format),
        Err(_) => Err(BrokerError::InvalidArgument {
            field: "format".to_owned(),
            why: format!("{number} is not a known format"),
        }),
    }
}

/// Which records a Fetch returns.
#[derive(Clone, Copy)]
struct Selection<'a> {
    isolation: Isolation,
    filter: Option<&'a DeliveryFilter>,
}

/// One read of a partition on this node.
#[derive(Clone)]
pub(super) struct Read {
    pub(super) limits: Arc<ReadLimits>,
    pub(super) topic: Arc<TopicView>,
    pub(super) handle: PartitionHandle,
    pub(super) source: Source,
    pub(super) from: u64,
    pub(super) format: v1::FetchFormat,
    pub(super) visibility: Visibility,
    pub(super) filter: Option<DeliveryFilter>,
    pub(super) bounds: ReadBounds,
}

impl Read {
    /// Whether it looks inside batches, and so may have to wait for decompression or memory.
    pub(super) fn decodes(&self) -> bool {
        self.format != v1::FetchFormat::Batches || self.filter.is_some()
    }

    /// Reads on this thread. The chunk is empty if nothing is readable yet. Stored batches are
    /// slices of the memory-mapped segment.
    pub(super) fn attempt(&self, acquired: AcquiredResources) -> Result<Attempt, BrokerError> {
        let Self { from, bounds, source, visibility, .. } = *self;
        let bytes_max = bounds.bytes_max.max(if self.filter.is_some() { SKIP_BYTES } else { 0 });
        let mut read = self.handle.read_visible(from, bytes_max, source, visibility)?;
        if read.entries.is_empty() && read.next_offset > from {
            match self.handle.read_visible(read.next_offset, SKIP_BYTES, source, visibility) {
                // Keep the progress, or the reader would need both ranges in the cache at once.
                Err(BrokerError::NotCached { .. }) => {}
                later => read = later?,
            }
        }
        let Visible { entries, next_offset, high_watermark, stable_offset, .. } = read;
        let entries_end = entries.last().map_or(from, StoredEntry::end_offset);
        let mut attempt = self.collect(entries, acquired)?;
        if let Attempt::Done(chunk) = &mut attempt {
            if chunk.next_offset == entries_end && next_offset > entries_end {
                (chunk.next_offset, chunk.has_gaps) = (next_offset, true);
            }
            let is_committed = self.visibility.is_committed();
            chunk.end_offset = if is_committed { stable_offset } else { high_watermark };
        }
        Ok(attempt)
    }

    /// Takes as much of `entries` as the bounds allow, in the requested format.
    fn collect(
        &self,
        entries: Vec<StoredEntry>,
        acquired: AcquiredResources,
    ) -> Result<Attempt, BrokerError> {
        let Self { from, bounds, .. } = *self;
        if entries.is_empty() {
            return Ok(Attempt::Done(Chunk { next_offset: from, ..Chunk::default() }));
        }
        let stored = entries.into_iter().map(|entry| {
            let end = entry.base_offset + u64::from(entry.meta.offset_span);
            (entry.base_offset, end, entry.payload)
        });
        if !self.decodes() {
            return Ok(Attempt::Done(collect_batches(from, stored, bounds)));
        }
        let decoder = Decoder {
            decompressor: self.handle.decompressor(),
            budget: &self.limits.records,
            topic: &self.topic.name,
            raft_group: self.handle.group(),
            filter: self.filter.as_ref(),
            format: self.format,
            from,
            bounds,
        };
        decoder.decode(stored, acquired)
    }

    /// Reads on a blocking thread, and waits for decompression and memory where necessary.
    pub(super) async fn run(self, tasks: &Tasks) -> Result<Chunk, BrokerError> {
        let topic = &self.topic.name;
        let mut acquired = AcquiredResources::default();
        loop {
            let read = self.clone();
            let attempt = move || read.attempt(acquired);
            let attempt = match self.decodes() {
                false => tasks.run_blocking(attempt).await.map_err(|error| {
                    BrokerError::Internal(format!("reading a partition failed: {error}"))
                }),
                true => self.limits.threads.run(tasks, topic, attempt).await,
            };
            acquired = match attempt?? {
                Attempt::Done(chunk) => return Ok(chunk),
                Attempt::NeedsParts(key, batch, memory) => {
                    let parts = self.handle.decompressor().parts(tasks, topic, key, batch).await?;
                    AcquiredResources { parts: Some((key, parts)), memory }
                }
                Attempt::NeedsMemory(bytes) => {
                    let memory = self.limits.records.reserve(topic, bytes).await?;
                    AcquiredResources { parts: None, memory }
                }
            };
        }
    }
}

/// Collects whole batches. The first may start before `from`; its earlier records are not counted.
fn collect_batches(
    from: u64,
    stored: impl Iterator<Item = (u64, u64, Bytes)>,
    bounds: ReadBounds,
) -> Chunk {
    let mut chunk = Chunk { next_offset: from, ..Chunk::default() };
    let mut response_bytes = 0;
    for (base_offset, end, batch) in stored {
        let is_first = chunk.batches.is_empty();
        response_bytes += batch.len() as u64 + OVERHEAD_BYTES;
        let is_full = chunk.bytes >= bounds.bytes_max
            || chunk.record_count >= bounds.records_max
            || response_bytes > RESPONSE_BYTES_MAX;
        if is_full && !is_first {
            break;
        }
        chunk.bytes += batch.len() as u64;
        chunk.has_gaps |= base_offset > chunk.next_offset;
        chunk.record_count += end.saturating_sub(chunk.next_offset.max(base_offset));
        chunk.next_offset = end;
        chunk.batches.push(batch);
    }
    chunk
}

fn check_wait(request: &v1::FetchRequest) -> Result<(), BrokerError> {
    if request.wait_ms_max <= WAIT_MS_MAX {
        return Ok(());
    }
    Err(BrokerError::InvalidArgument {
        field: "wait_ms_max".to_owned(),
        why: format!("{} exceeds the maximum of {WAIT_MS_MAX}", request.wait_ms_max),
    })
}

fn bytes_max(request: &v1::FetchRequest) -> u64 {
    match request.bytes_max {
        0 => BYTES_DEFAULT,
        bytes => u64::from(bytes).min(FETCH_BYTES_MAX),
    }
}

fn is_empty(response: &v1::FetchResponse) -> bool {
    response.records.is_empty() && response.batches.is_empty()
}

/// Returns the memory of a response that consists of one large batch or record, and otherwise 0.
fn large_item_bytes(response: &v1::FetchResponse) -> usize {
    let bytes = match (&response.batches[..], &response.records[..]) {
        ([batch], []) => batch.len(),
        ([], [record]) => decode::memory_bytes(record),
        _ => 0,
    };
    if bytes > BATCH_BYTES_MAX { bytes } else { 0 }
}

/// Returns the default position: the start of the log.
pub(crate) fn start() -> v1::Position {
    v1::Position { at: Some(v1::position::At::Start(v1::position::Start {})) }
}

impl ConsumeService {
    /// Fetches from any partition, wherever its leader is.
    pub async fn fetch(
        &self,
        principal: &Principal,
        request: v1::FetchRequest,
        isolation: Isolation,
    ) -> Result<FetchOutput, CallError> {
        self.fetch_filtered(principal, request, isolation, "").await
    }

    /// Like [`Self::fetch`], for the records that match `filter`.
    pub async fn fetch_filtered(
        &self,
        principal: &Principal,
        request: v1::FetchRequest,
        isolation: Isolation,
        filter: &str,
    ) -> Result<FetchOutput, CallError> {
        let topic = Resource::Topic(&request.topic);
        self.authorizer.authorize(principal, Right::Consume, topic)?;
        let filter = self.parse_filter(filter)?;
        let selection = Selection { isolation, filter: filter.as_ref() };
        let fetching = match self.quotas.rate(principal, Limit::ConsumeBytes) {
            None => self.fetch_anywhere(&request, selection).left_future(),
            Some(_) => {
                self.fetch_metered(principal, request.clone(), selection).boxed().right_future()
            }
        };
        let fetching =
            async { Ok(self.reserve_for_encoding(&request.topic, fetching.await?).await?) };
        self.authorizer.while_authorized(principal, Right::Consume, topic, fetching).await?
    }

    /// Serves a fetch that another node has authorized and forwarded.
    pub async fn fetch_for_node(
        &self,
        request: &v1::FetchRequest,
        isolation: Isolation,
        filter: &str,
    ) -> Result<FetchOutput, BrokerError> {
        let filter = self.parse_filter(filter)?;
        let selection = Selection { isolation, filter: filter.as_ref() };
        self.reserve_for_encoding(&request.topic, self.fetch_here(request, selection).await?).await
    }

    pub fn check_filter(
        &self,
        principal: &Principal,
        request: &v1::CheckFilterRequest,
    ) -> Result<v1::CheckFilterResponse, CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&request.topic))?;
        self.parse_filter(&request.filter)?;
        Ok(v1::CheckFilterResponse {})
    }

    pub(super) fn parse_filter(&self, text: &str) -> Result<Option<DeliveryFilter>, BrokerError> {
        DeliveryFilter::parse(text).map_err(|why| invalid("filter", why.to_string()))
    }

    /// Waits for the memory into which a unary response copies a large batch or record. Without a
    /// reservation the item is a slice of a mapped segment, so holding it meanwhile costs nothing.
    async fn reserve_for_encoding(
        &self,
        topic: &str,
        (response, memory): FetchOutput,
    ) -> Result<FetchOutput, BrokerError> {
        let bytes = large_item_bytes(&response);
        if bytes <= memory.bytes_max() {
            return Ok((response, memory));
        }
        drop(memory);
        Ok((response, self.read_limits.records.reserve(topic, bytes).await?))
    }

    /// Fetches within the principal's quota. It holds no prepaid quota while it waits for records,
    /// and no records while it waits for quota.
    async fn fetch_metered(
        &self,
        principal: &Principal,
        mut request: v1::FetchRequest,
        selection: Selection<'_>,
    ) -> Result<FetchOutput, CallError> {
        check_wait(&request)?;
        let bytes_max = bytes_max(&request);
        let mut wait_ms = std::mem::take(&mut request.wait_ms_max);
        loop {
            let mut prepaid = self.quotas.prepay_read(principal, bytes_max).await?;
            request.bytes_max = u32::try_from(prepaid.cap(bytes_max)).unwrap_or(u32::MAX);
            let mut fetched = self.fetch_anywhere(&request, selection).await?;
            if is_empty(&fetched.0) && wait_ms > 0 {
                drop(prepaid);
                let at = Some(v1::position::At::Offset(fetched.0.next_offset));
                request.position = Some(v1::Position { at });
                request.topic_id = fetched.0.topic_id;
                let wait_ms_max = std::mem::take(&mut wait_ms);
                let long_poll = v1::FetchRequest { wait_ms_max, ..request.clone() };
                fetched = self.fetch_anywhere(&long_poll, selection).await?;
                if is_empty(&fetched.0) {
                    return Ok(fetched);
                }
                match self.quotas.prepay_read(principal, bytes_max).now_or_never() {
                    Some(granted) => prepaid = granted?,
                    None => continue,
                }
            }
            let throttle = self.quotas.reconcile(prepaid, || fetched.0.encoded_len() as u64);
            if fetched.1.is_empty() {
                throttle.delay_for_debt().await;
            }
            return Ok(fetched);
        }
    }

    async fn fetch_anywhere(
        &self,
        request: &v1::FetchRequest,
        selection: Selection<'_>,
    ) -> Result<FetchOutput, CallError> {
        if request.from_replica
            && let Ok(response) = self.fetch_from_replica(request, selection).await
        {
            return Ok(response);
        }
        self.node.retry_at_leader(|| self.fetch_once(request, selection)).await
    }

    /// Fetches committed records that the broker itself inspects and drops, without authorization.
    pub(in crate::service) async fn peek(
        &self,
        request: v1::FetchRequest,
    ) -> Result<v1::FetchResponse, CallError> {
        Ok(self
            .fetch_anywhere(&request, Selection { isolation: Isolation::Committed, filter: None })
            .await?
            .0)
    }

    /// Updates the metrics for records that are sent to a consumer.
    pub(in crate::service) fn count_fetched(
        &self,
        topic: &str,
        handle: &PartitionHandle,
        records: u64,
        bytes: u64,
    ) {
        self.metrics.fetched(records, bytes);
        handle.traffic(|| self.metrics.topic(topic)).fetched(bytes);
        handle.records_sent().fetch_add(records, Ordering::Relaxed);
        if !handle.is_leader() {
            self.metrics.fetched_from_follower(bytes);
        }
    }

    /// Fetches from the currently known leader, without retrying.
    pub(in crate::service) async fn fetch_at_leader(
        &self,
        request: &v1::FetchRequest,
        isolation: Isolation,
    ) -> Result<FetchOutput, CallError> {
        self.fetch_once(request, Selection { isolation, filter: None }).await
    }

    async fn fetch_once(
        &self,
        request: &v1::FetchRequest,
        selection: Selection<'_>,
    ) -> Result<FetchOutput, CallError> {
        let address = match self.fetch_here(request, selection).await {
            Ok(response) => return Ok(response),
            Err(error) => self.node.forwarding_address(error)?,
        };
        self.fetch_forwarded(&address, request, selection).await
    }

    /// Fetches from another node. The records stay in this node's memory until they are sent, so
    /// they count against its budget too.
    async fn fetch_forwarded(
        &self,
        address: &str,
        request: &v1::FetchRequest,
        selection: Selection<'_>,
    ) -> Result<FetchOutput, CallError> {
        let is_uncommitted = selection.isolation == Isolation::Uncommitted;
        let budget = &self.read_limits.forwarded;
        let memory_of = |it: &v1::FetchResponse| {
            it.records.iter().map(decode::memory_bytes).sum::<usize>().max(large_item_bytes(it))
        };
        let mut memory = Reservation::default();
        loop {
            let forwarded = match selection.filter {
                Some(filter) => {
                    let (fetch, filter) = (Some(request.clone()), filter.as_str().to_owned());
                    let request = ForwardFilteredFetchRequest { fetch, filter, is_uncommitted };
                    self.calls.forward_filtered_fetch(address, request).await
                }
                None if is_uncommitted => {
                    self.calls.forward_uncommitted_fetch(address, request.clone()).await
                }
                None => self.calls.forward_fetch(address, request.clone()).await,
            };
            let mut response = forwarded.map_err(from_peer)?;
            if budget.try_grow(&request.topic, &mut memory, memory_of(&response)) {
                return Ok((response, memory));
            }
            decode::truncate(&mut response, memory.bytes_max());
            let bytes = memory_of(&response);
            if bytes <= memory.bytes_max() {
                response.records.iter_mut().for_each(decode::detach);
                return Ok((response, memory));
            }
            // One large record or batch. Fetch it again later rather than hold it while waiting.
            drop((response, memory));
            memory = budget.reserve(&request.topic, bytes).await?;
        }
    }

    /// Fetches from a partition that this node leads, without forwarding.
    async fn fetch_here(
        &self,
        request: &v1::FetchRequest,
        selection: Selection<'_>,
    ) -> Result<FetchOutput, BrokerError> {
        check_wait(request)?;
        self.faults.check(FaultPoint::Read, &request.topic)?;
        self.partitions.topic(&request.topic, &request.topic_id, false).await?;
        let (topic, handle) =
            self.node.route(&request.topic, &request.topic_id, request.partition)?;
        let (position, visibility) =
            (request.position.unwrap_or(start()), isolation::filtered(selection.isolation));
        let from = handle.resolve_visible(&position, visibility).await?;
        // The high watermark in the response must cover every acknowledged record.
        handle.wait_until_established().await;
        let (mut response, memory) =
            self.fetch_from(request, &topic, &handle, Source::Leader, selection, from).await?;
        if matches!(position.at, Some(v1::position::At::End(_))) && is_empty(&response) {
            response.next_offset = wire_offset(self.records_end(handle, visibility, from).await);
        }
        Ok((response, memory))
    }

    /// Returns the offset after the last record before `end`. A reader that stops at the end of a
    /// partition waits for the record before that offset, which therefore must not be a marker.
    async fn records_end(&self, handle: PartitionHandle, visibility: Visibility, end: u64) -> u64 {
        let find = move || {
            let mut batches = Vec::new();
            let deferred = Some(&mut batches);
            let mut counter =
                RecordCounter { handle: &handle, visibility, reads_left: END_READS_MAX, deferred };
            let records_end = counter.records_end(handle.log_start_offset().min(end)..end)?;
            Ok((records_end, batches))
        };
        // Retention may delete the records meanwhile. `end` is a valid position in any case.
        count_with_deferred(&self.tasks, &*self.clock, find).await.unwrap_or(end)
    }

    /// Fetches from this node's replica, leader or not. On any error, the caller falls back to the
    /// leader.
    async fn fetch_from_replica(
        &self,
        request: &v1::FetchRequest,
        selection: Selection<'_>,
    ) -> Result<FetchOutput, BrokerError> {
        check_wait(request)?;
        self.faults.check(FaultPoint::Read, &request.topic)?;
        let (topic, handle) =
            self.node.route_to_replica(&request.topic, &request.topic_id, request.partition)?;
        if !handle.knows_leader() {
            // The replica may be cut off from the leader, and would serve increasingly stale data.
            return Err(BrokerError::NotLeader { leader: None });
        }
        let from = handle.resolve_here(request.position.as_ref().unwrap_or(&start()))?;
        self.fetch_from(request, &topic, &handle, Source::Replica, selection, from).await
    }

    async fn fetch_from(
        &self,
        request: &v1::FetchRequest,
        topic: &Arc<TopicView>,
        handle: &PartitionHandle,
        source: Source,
        selection: Selection<'_>,
        mut from: u64,
    ) -> Result<FetchOutput, BrokerError> {
        let format = format(request.format)?;
        let (visibility, started_at) =
            (isolation::filtered(selection.isolation), self.clock.monotonic());
        let deadline = started_at + Duration::from_millis(request.wait_ms_max.into());
        let or_default = |value: u32, default: u64| if value == 0 { default } else { value.into() };
        let bounds = ReadBounds {
            bytes_max: bytes_max(request),
            records_max: or_default(request.records_max, u64::MAX),
        };
        let chunk = loop {
            let wait = deadline.saturating_sub(self.clock.monotonic());
            let readable = handle.wait_visible(from, source, visibility);
            // Polled at least once, so that an out-of-range offset is reported even with a zero wait.
            if let Ok(outcome) = tokio::time::timeout(wait, readable).await {
                outcome?;
            }
            let read = Read {
                limits: Arc::clone(&self.read_limits),
                topic: Arc::clone(topic),
                handle: handle.clone(),
                source,
                from,
                format,
                visibility,
                filter: selection.filter.cloned(),
                bounds,
            };
            let chunk = match read.run(&self.tasks).await {
                Err(BrokerError::NotCached { offset }) => {
                    handle.download(offset).await?;
                    continue;
                }
                outcome => outcome?,
            };
            self.metrics.filtered_out(chunk.filtered);
            // Clients take an empty response for the end, so read on after markers and aborted records.
            let is_at_end = chunk.next_offset >= chunk.end_offset && wait.is_zero();
            let is_search_over = chunk.filtered > 0
                && self.clock.monotonic() >= deadline.max(started_at + SEARCH_TIME);
            if !chunk.is_empty() || chunk.next_offset == from || is_at_end || is_search_over {
                break chunk;
            }
            from = chunk.next_offset;
        };
        self.count_fetched(&topic.name, handle, chunk.record_count, chunk.bytes);
        let response = v1::FetchResponse {
            topic_id: topic.id.clone(),
            high_watermark: wire_offset(chunk.end_offset),
            log_start_offset: wire_offset(handle.log_start_offset()),
            next_offset: wire_offset(chunk.next_offset),
            records: chunk.records,
            batches: chunk.batches,
            leader_epoch: handle.leader_epoch(),
        };
        Ok((response, chunk.memory))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(base_offset: u64, records: u64, bytes: usize) -> (u64, u64, Bytes) {
        (base_offset, base_offset + records, Bytes::from(vec![0; bytes]))
    }

    #[test]
    fn batches_are_returned_whole_without_copying() {
        let all = [stored(0, 4, 100), stored(4, 4, 100)];
        let first = all[0].2.clone();
        let bounds = ReadBounds { bytes_max: u64::MAX, records_max: 2 };
        let chunk = collect_batches(1, all.into_iter(), bounds);
        assert_eq!(chunk.batches.len(), 1);
        assert_eq!(chunk.batches[0].as_ptr(), first.as_ptr());
        assert_eq!((chunk.next_offset, chunk.record_count), (4, 3));
    }

    #[test]
    fn response_fits_the_grpc_limit_unless_one_batch_exceeds_it() {
        let bounds = ReadBounds { bytes_max: 8 << 20, records_max: u64::MAX };
        let batches = |sizes: [usize; 3]| {
            let all = (0..).zip(sizes).map(|(at, bytes)| stored(at, 1, bytes));
            collect_batches(0, all, bounds).batches.len()
        };
        assert_eq!(batches([1 << 20, 2 << 20, 2 << 20]), 2);
        assert_eq!(batches([4 << 20, 1, 1]), 1, "alone, however large");
    }
}
