//! Gets messages for a worker: asks the machine for offsets, reads them, and locks them.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::batch::{BatchHeader, BatchSubset, RecordView};

use super::leader::Called;
use super::machine::{Availability, Delivery, Loss, Missing, Next, Queue, Receipt, Worker};
use super::partition::QueuePartition;
use super::pending_locks::PendingLocks;
use super::reader::{Reader, offset_of};
use super::surveyor;
use crate::error::BrokerError;
use crate::replica::Download;

/// The most offsets that one call to the machine chooses or scans.
const STEP_MESSAGES_MAX: usize = 512;
/// The most such calls for one request, enough to scan the look-ahead in batches of one record.
/// If they find nothing, the partition remains ready.
const STEPS_MAX: usize = 32_768;
/// The longest that a request waits for the commit of gaps that hold back later messages.
const GAPS_WAIT_MAX: Duration = Duration::from_millis(500);
/// The longest that a request searches for an event that matches the filter, in all partitions
/// together. The extensions of locks on its stream wait meanwhile.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(250);
/// The longest that a request without a stream waits for downloads, in all partitions together.
const DOWNLOAD_TIME_MAX: Duration = Duration::from_secs(1);
/// What a record adds to a response besides its payload.
const RECORD_OVERHEAD_BYTES: usize = 64;
/// What each of its headers adds.
const HEADER_OVERHEAD_BYTES: usize = 12;

/// How much a worker wants.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    pub count_max: usize,
    /// The first message or batch may exceed this.
    pub bytes_max: usize,
    pub availability: Availability,
    /// The monotonic time at which the node began to serve the request.
    pub started_at: Duration,
}

/// What a worker may get after a partition's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sequel {
    /// Messages from other partitions.
    More,
    /// Nothing in this response, because of messages that may make a whole response fail.
    Respond,
    /// Nothing until it has settled the only message, which may crash it.
    Alone,
}

/// Locked messages.
pub struct Acquired<T> {
    pub messages: T,
    pub lock: Duration,
    pub sequel: Sequel,
    /// Set if the messages must not be sent yet.
    pub pending: Option<PendingLocks>,
    /// Always `None` for batches, because Kafka's protocol cannot carry it.
    pub loss: Option<Loss>,
}

/// A locked message.
#[derive(Debug)]
pub struct Message {
    pub receipt: Receipt,
    pub delivery_count: u32,
    pub record: RecordView,
}

/// Batches, and the locked offsets among their records.
#[derive(Debug, Default)]
pub struct Batches {
    pub batches: Vec<Bytes>,
    pub ranges: Vec<AcquiredRange>,
}

/// Consecutive locked offsets with the same delivery count.
#[derive(Debug)]
pub struct AcquiredRange {
    pub offsets: Range<u64>,
    pub delivery_count: u32,
}

/// What has been read for a worker.
struct Collected {
    demand: Demand,
    offsets: Vec<u64>,
    bytes: usize,
    content: Content,
    /// As of the beginning of the request.
    compacted_end: u64,
}

enum Content {
    /// One for each offset.
    Records(Vec<RecordView>),
    /// Each with its end offset. Unless `is_strict`, the last batch is delivered whole.
    Batches { batches: Vec<(u64, Bytes)>, is_strict: bool },
    /// In place of batches if the queue has a filter: each record, with the header of its batch.
    Subsets(Vec<(BatchHeader, RecordView)>),
}

/// The result of reading one offset.
enum Read {
    Collected,
    /// The offsets from it up to this one have no message.
    Gap(u64),
    /// Nothing more can be collected.
    End,
}

impl Collected {
    /// Returns how many more messages from offset `from` on may be collected.
    fn wanted(&self, from: u64) -> usize {
        let rest_of_batch = match &self.content {
            Content::Batches { batches, is_strict: false } => {
                batches.last().map_or(0, |(end, _)| end.saturating_sub(from))
            }
            _ => 0,
        };
        let count = self.demand.count_max.saturating_sub(self.offsets.len());
        count.max(usize::try_from(rest_of_batch).unwrap_or(usize::MAX))
    }

    async fn read(&mut self, reader: &mut Reader, offset: u64) -> Result<Read, BrokerError> {
        if self.wanted(offset) == 0 {
            return Ok(Read::End);
        }
        // A Kafka client would acknowledge the offsets that are missing from a compacted batch.
        if matches!(self.content, Content::Batches { .. })
            && offset < self.compacted_end
            && let Some(found) = reader.records(offset).await?
        {
            let next = found.records.first().map_or(found.end, offset_of);
            if next > offset {
                return Ok(Read::Gap(next));
            }
        }
        let mut fits = |bytes| {
            self.bytes += bytes;
            self.offsets.is_empty() || self.bytes <= self.demand.bytes_max
        };
        match &mut self.content {
            Content::Records(records) => match read_record(reader, offset, fits).await? {
                Ok(record) => records.push(record),
                Err(missing) => return Ok(missing),
            },
            Content::Subsets(records) => match read_record(reader, offset, fits).await? {
                Ok(record) => {
                    let Some((_, Some(batch))) = reader.batch(offset)? else {
                        return Ok(Read::End);
                    };
                    records.push((BatchHeader::read(&batch)?, record));
                }
                Err(missing) => return Ok(missing),
            },
            Content::Batches { batches, .. } if batches.last().is_some_and(|it| offset < it.0) => {}
            Content::Batches { batches, .. } => match reader.batch(offset)? {
                Some((end, Some(batch))) if fits(batch.len()) => batches.push((end, batch)),
                Some((end, None)) => return Ok(Read::Gap(end)),
                _ => return Ok(Read::End),
            },
        }
        self.offsets.push(offset);
        Ok(Read::Collected)
    }
}

/// Returns the record at `offset` if it `fits`, or else why it is not collected.
async fn read_record(
    reader: &mut Reader,
    offset: u64,
    fits: impl FnOnce(usize) -> bool,
) -> Result<Result<RecordView, Read>, BrokerError> {
    let is_sparse = reader.is_sparse();
    let Some(found) = reader.records(offset).await? else { return Ok(Err(Read::End)) };
    let Some(record) = found.records.first() else { return Ok(Err(Read::Gap(found.end))) };
    if offset_of(record) != offset {
        return Ok(Err(Read::Gap(offset_of(record))));
    }
    if !fits(response_bytes(record)) {
        return Ok(Err(Read::End));
    }
    let mut record = record.clone();
    if is_sparse {
        // Otherwise each small record could keep a whole decompressed batch in memory.
        let headers =
            record.headers.iter_mut().flat_map(|(name, value)| [Some(name), value.as_mut()]);
        for bytes in
            [record.key.as_mut(), record.value.as_mut()].into_iter().chain(headers).flatten()
        {
            *bytes = Bytes::copy_from_slice(bytes);
        }
    }
    Ok(Ok(record))
}

/// Builds one batch for each run of records from the same stored batch.
fn subsets(records: &[(BatchHeader, RecordView)]) -> Vec<Bytes> {
    let subset = |run: &[(BatchHeader, RecordView)]| {
        let mut subset = BatchSubset::new(&run[0].0);
        run.iter().for_each(|(_, record)| subset.push(record));
        subset.finish()
    };
    records.chunk_by(|a, b| a.0.base_offset == b.0.base_offset).filter_map(subset).collect()
}

fn response_bytes(record: &RecordView) -> usize {
    record.payload_bytes() + RECORD_OVERHEAD_BYTES + HEADER_OVERHEAD_BYTES * record.headers.len()
}

impl QueuePartition {
    /// Locks and decodes ready messages, in offset order. It does not wait for any.
    pub async fn acquire(
        &self,
        worker: &Worker,
        demand: Demand,
    ) -> Result<Acquired<Vec<Message>>, BrokerError> {
        let (content, acquired) =
            self.lock_ready(worker, demand, Content::Records(Vec::new())).await?;
        let Acquired { messages: deliveries, lock, sequel, pending, loss } = acquired;
        let mut messages = Vec::with_capacity(deliveries.len());
        if let Content::Records(records) = content {
            let mut records = records.into_iter();
            messages.extend(deliveries.into_iter().filter_map(|Delivery { receipt, count }| {
                let record = records.find(|record| offset_of(record) == receipt.offset)?;
                Some(Message { receipt, delivery_count: count, record })
            }));
        }
        Ok(Acquired { messages, lock, sequel, pending, loss })
    }

    /// Like [`Self::acquire`], but returns the stored batches. Unless `is_strict`, it exceeds
    /// `count_max` to lock the rest of the last batch. With a filter, it returns copies that have only
    /// the chosen records.
    pub async fn acquire_batches(
        &self,
        worker: &Worker,
        demand: Demand,
        is_strict: bool,
    ) -> Result<Acquired<Batches>, BrokerError> {
        let content = Content::Batches { batches: Vec::new(), is_strict };
        let (content, acquired) = self.lock_ready(worker, demand, content).await?;
        let Acquired { messages: deliveries, lock, sequel, pending, loss } = acquired;
        let mut messages = Batches::default();
        for Delivery { receipt: Receipt { offset, .. }, count } in deliveries {
            match messages.ranges.last_mut() {
                Some(last) if (last.offsets.end, last.delivery_count) == (offset, count) => {
                    last.offsets.end += 1;
                }
                _ => {
                    let offsets = offset..offset + 1;
                    messages.ranges.push(AcquiredRange { offsets, delivery_count: count });
                }
            }
        }
        messages.batches = match content {
            _ if messages.ranges.is_empty() => Vec::new(),
            Content::Batches { batches, .. } => batches.into_iter().map(|(_, it)| it).collect(),
            Content::Subsets(records) => subsets(&records),
            Content::Records(_) => Vec::new(),
        };
        Ok(Acquired { messages, lock, sequel, pending, loss })
    }

    async fn lock_ready(
        &self,
        worker: &Worker,
        demand: Demand,
        content: Content,
    ) -> Result<(Content, Acquired<Vec<Delivery>>), BrokerError> {
        let resources = self.resources().await?;
        let mut reader = resources.reader.lock().await;
        let (visibility, has_filter) = self.call(|it| (it.visibility(), it.has_filter())).await?;
        reader.set_visibility(visibility);
        reader.set_sparse(has_filter);
        let content = match content {
            Content::Batches { .. } if has_filter => Content::Subsets(Vec::new()),
            content => content,
        };
        let compacted_end = reader.compacted_end();
        let mut collected =
            Collected { demand, offsets: Vec::new(), bytes: 0, content, compacted_end };
        let sequel = loop {
            match self.collect(worker, &mut reader, &mut collected).await {
                // Retention has overtaken a message.
                Err(BrokerError::OffsetOutOfRange { .. }) => {
                    self.call(Queue::expire_deleted).await?
                }
                Err(BrokerError::NotCached { offset }) => {
                    let download = self.leader.handle.download(offset);
                    // Messages that are already chosen do not wait for the download.
                    if collected.offsets.is_empty() && demand.availability.is_response_empty {
                        self.wait_for_download(worker, demand, download, offset).await?;
                        continue;
                    }
                }
                outcome => break outcome?,
            }
            // The messages so far may be suspects.
            break if collected.offsets.is_empty() { Sequel::More } else { Sequel::Respond };
        };
        if !collected.offsets.is_empty() {
            self.leader.renew_lease().await?;
        }
        let deliver = |queue: &mut Queue| {
            let messages = queue.deliver(worker, &collected.offsets, sequel == Sequel::Alone);
            let is_storing = !worker.has_stream()
                && messages.iter().any(|it| queue.is_storing_lock(it.receipt.offset));
            let is_native = matches!(collected.content, Content::Records(_));
            let loss = if is_native { queue.report_loss(worker) } else { None };
            (messages, queue.definition().settings.lock, is_storing, loss)
        };
        let Called { value: (messages, lock, is_storing, loss), awaited_entry } =
            self.leader.call(self.id, deliver).await?;
        let pending = is_storing.then(|| {
            let receipts = messages.iter().map(|delivery| delivery.receipt).collect();
            PendingLocks { partition: self.clone(), awaited_entry, receipts }
        });
        Ok((collected.content, Acquired { messages, lock, sequel, pending, loss }))
    }

    /// Fails with `NotCached` once the request has no time left. The messages remain ready.
    async fn wait_for_download(
        &self,
        worker: &Worker,
        demand: Demand,
        download: Download,
        offset: u64,
    ) -> Result<(), BrokerError> {
        let time_max = if worker.has_stream() { SEARCH_TIME_MAX } else { DOWNLOAD_TIME_MAX };
        let left = (demand.started_at + time_max).saturating_sub(self.leader.now().monotonic);
        tokio::time::timeout(left, download).await.unwrap_or(Err(BrokerError::NotCached { offset }))
    }

    /// Reads ready messages until the demand is met.
    async fn collect(
        &self,
        worker: &Worker,
        reader: &mut Reader,
        collected: &mut Collected,
    ) -> Result<Sequel, BrokerError> {
        let search_until = collected.demand.started_at + SEARCH_TIME_MAX;
        let mut give_up_at = self.leader.now().monotonic + GAPS_WAIT_MAX;
        for _ in 0..STEPS_MAX {
            let from = collected.offsets.last().map(|last| last + 1);
            let wanted = collected.wanted(from.unwrap_or(0)).min(STEP_MESSAGES_MAX);
            let availability = collected.demand.availability;
            let (offsets, sequel) = match self
                .call(|it| it.next(worker, availability, from, wanted))
                .await?
            {
                Next::Read(offsets) => (offsets, Sequel::More),
                Next::ReadSuspects(offsets) => (offsets, Sequel::Respond),
                Next::ReadAlone(offset) => (vec![offset], Sequel::Alone),
                Next::Scan(offset) if self.scan(reader, offset).await? => continue,
                // Messages that are already chosen do not wait for a search.
                Next::Survey if from.is_none() && availability.is_response_empty => {
                    if self.leader.now().monotonic >= search_until {
                        break;
                    }
                    surveyor::step(&self.leader, self.id, |_| true).await?;
                    give_up_at = self.leader.now().monotonic + GAPS_WAIT_MAX;
                    continue;
                }
                Next::Respond => return Ok(Sequel::Respond),
                Next::Nothing if from.is_none() && self.pass_gaps(give_up_at).await? => continue,
                Next::Scan(_) | Next::Survey | Next::Nothing => break,
            };
            let (mut gaps, mut has_ended) = (Vec::<(Range<u64>, Missing)>::new(), false);
            for offset in offsets {
                if has_ended || gaps.last().is_some_and(|(gap, _)| offset < gap.end) {
                    continue;
                }
                match collected.read(reader, offset).await {
                    Ok(Read::Collected) => {}
                    Ok(Read::Gap(end)) => gaps.push((offset..end, reader.missing(offset))),
                    Ok(Read::End) => has_ended = true,
                    // Skip the gaps first, so that they need not be read again.
                    Err(BrokerError::NotCached { .. }) if !gaps.is_empty() => break,
                    Err(error) => return Err(error),
                }
            }
            if !gaps.is_empty() {
                self.call(|it| gaps.into_iter().for_each(|(gap, why)| it.skip_gap(gap, why)))
                    .await?;
            }
            if sequel != Sequel::More && !collected.offsets.is_empty() {
                return Ok(sequel);
            }
            if has_ended {
                break;
            }
        }
        Ok(Sequel::More)
    }

    /// Waits for the commit of skipped gaps, so that an empty response does not hide the messages
    /// after them. Returns false if there are none, or at `give_up_at`.
    async fn pass_gaps(&self, give_up_at: Duration) -> Result<bool, BrokerError> {
        let called = self.leader.call(self.id, |queue| queue.awaits_gaps()).await?;
        let time_left = give_up_at.saturating_sub(self.leader.now().monotonic);
        let committed = self.leader.wait_for_commit(called.awaited_entry);
        Ok(called.value && matches!(tokio::time::timeout(time_left, committed).await, Ok(Ok(()))))
    }

    /// Passes the keys from `offset` on to the machine. Returns false if none can be read yet.
    async fn scan(&self, reader: &mut Reader, offset: u64) -> Result<bool, BrokerError> {
        let Some(found) = reader.records(offset).await? else { return Ok(false) };
        let (records, rest) = found.records.split_at(found.records.len().min(STEP_MESSAGES_MAX));
        let end = rest.first().map_or(found.end, offset_of);
        let keys = records.iter().map(|record| (offset_of(record), record.key.as_deref()));
        self.call(|queue| queue.scanned(offset..end, keys, found.missing)).await?;
        Ok(true)
    }
}
