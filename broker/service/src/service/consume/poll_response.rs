//! Fills the response to a poll with batches, within the size limits of the response and of each
//! partition.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;

use super::excerpt::excerpt;
use super::poll_set::{FetchTarget, TopicRef};
use crate::cluster::TopicView;
use crate::error::BrokerError;
use crate::replica::{
    AbortedTransaction, Download, EpochEnd, PartitionHandle, Source, Visibility, Visible,
};
use crate::service::{NodeId, TopicIdError};

/// Records within this distance of the log end are assumed to be in memory. Other reads may wait
/// for the disk.
const WARM_RECORDS: u64 = 10_000;

/// One partition of a response.
#[derive(Debug)]
pub struct PollEntry {
    pub topic: TopicRef,
    pub target: FetchTarget,
    pub result: Result<PolledPartition, PollError>,
}

/// Why a partition was not read.
#[derive(Debug)]
pub enum PollError {
    TopicId(TopicIdError),
    Broker(BrokerError),
}

impl From<BrokerError> for PollError {
    fn from(error: BrokerError) -> Self {
        Self::Broker(error)
    }
}

/// The offsets that a response reports for a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionOffsets {
    pub high_watermark: u64,
    pub stable_offset: u64,
    pub log_start_offset: u64,
}

/// The result of polling one partition.
#[derive(Debug, Default)]
pub struct PolledPartition {
    /// Whole batches as they are stored; the first may begin before the requested offset.
    pub batches: Vec<Bytes>,
    /// For committed reads, the aborted transactions that overlap the batches, by first offset.
    pub aborted: Vec<AbortedTransaction>,
    pub offsets: PartitionOffsets,
    /// Set instead of batches if the client's last records are not in this log.
    pub diverging: Option<EpochEnd>,
    /// Set instead of all other fields if the client should read from a replica in its rack.
    pub preferred_replica: Option<NodeId>,
    /// The offset after the batches, if the last read found nothing more.
    pub(super) reached_end: Option<u64>,
}

impl PolledPartition {
    /// Whether the client is sent to another offset or replica instead of receiving records.
    pub(super) fn is_redirected(&self) -> bool {
        self.diverging.is_some() || self.preferred_replica.is_some()
    }
}

/// A partition that is being read.
pub(super) struct PartitionRead {
    pub(super) topic: Arc<TopicView>,
    pub(super) handle: PartitionHandle,
    pub(super) source: Source,
    pub(super) visibility: Visibility,
    pub(super) next_offset: u64,
    pub(super) bytes_left: u64,
    /// Whether it is in [`ResponseBuilder::downloads`].
    pub(super) is_downloading: bool,
    pub(super) polled: PolledPartition,
}

/// A response under construction. Each batch is read once, however often the wait is interrupted.
#[derive(Default)]
pub(super) struct ResponseBuilder {
    pub(super) partitions: Vec<Result<PartitionRead, PollError>>,
    /// The indexes of the partitions to read next.
    pub(super) pending: Vec<usize>,
    /// The partitions that wait for remote records, by index. They delay no other partition.
    pub(super) downloads: Vec<(usize, Download)>,
    pub(super) bytes: u64,
    pub(super) bytes_max: u64,
    /// Waiting cannot help: there is an error to report, or more data than fits into the response.
    pub(super) is_complete: bool,
    /// Whether the first batch is cut to `bytes_max`, where that is possible.
    pub(super) cuts_batches: bool,
}

impl ResponseBuilder {
    /// Whether reading the pending partitions may wait for the disk.
    pub(super) fn is_cold(&self) -> bool {
        self.pending.iter().flat_map(|index| &self.partitions[*index]).any(|reading| {
            let view = reading.handle.shared.view.borrow();
            view.high_watermark.saturating_sub(reading.next_offset) > WARM_RECORDS
                || view.is_remote(reading.next_offset)
        })
    }

    pub(super) fn read_pending(&mut self) {
        for index in self.pending.drain(..) {
            let partition = &mut self.partitions[index];
            if let Ok(reading) = partition {
                let space_left = self.bytes_max.saturating_sub(self.bytes);
                match reading.read(space_left, self.bytes == 0, self.cuts_batches) {
                    Ok(bytes) => self.bytes += bytes,
                    Err(BrokerError::NotCached { offset }) => {
                        reading.record_offsets();
                        if !std::mem::replace(&mut reading.is_downloading, true) {
                            self.downloads.push((index, reading.handle.download(offset)));
                        }
                        continue;
                    }
                    Err(error) => *partition = Err(error.into()),
                }
            }
            self.is_complete |= match partition {
                Ok(reading) => !reading.is_caught_up(),
                // Kafka's consumer would retry without a backoff, for as long as the store is down.
                Err(PollError::Broker(BrokerError::RemoteUnavailable { .. })) => false,
                Err(_) => true,
            };
        }
    }

    /// Records the errors of failed downloads, and makes the partitions of successful ones pending.
    /// It is ready if any partition is pending.
    pub(super) fn poll_downloads(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.downloads.retain_mut(|(index, download)| {
            let Poll::Ready(outcome) = download.as_mut().poll(context) else { return true };
            let partition = &mut self.partitions[*index];
            if let Ok(reading) = partition {
                reading.is_downloading = false;
                match outcome {
                    Ok(()) => self.pending.push(*index),
                    Err(error) if reading.polled.batches.is_empty() => {
                        *partition = Err(error.into())
                    }
                    Err(_) => {}
                }
            }
            false
        });
        if self.pending.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Reports only the offsets of the pending partitions.
    pub(super) fn skip_pending(&mut self) {
        for index in self.pending.drain(..) {
            if let Ok(reading) = &mut self.partitions[index] {
                reading.polled.reached_end = None;
                reading.record_offsets();
            }
        }
    }
}

impl PartitionRead {
    fn record_offsets(&mut self) {
        // In this order, the stable offset cannot exceed the high watermark.
        self.polled.offsets.stable_offset = self.handle.stable_offset();
        self.polled.offsets.high_watermark = self.handle.high_watermark();
        self.polled.offsets.log_start_offset = self.handle.log_start_offset();
    }

    /// Whether the read has reached the end. A read stops short at a size limit and at
    /// the end of the compacted part; the client then fetches again immediately.
    fn is_caught_up(&self) -> bool {
        let PartitionOffsets { high_watermark, stable_offset, .. } = self.polled.offsets;
        let end = if self.visibility.is_committed() { stable_offset } else { high_watermark };
        !self.polled.is_redirected() && self.next_offset >= end
    }

    /// Adds the readable batches and returns their size. `space_left` applies to the whole
    /// response. The response's first batch may exceed it; otherwise the client could never get
    /// past that batch.
    fn read(
        &mut self,
        space_left: u64,
        is_response_empty: bool,
        may_cut: bool,
    ) -> Result<u64, BrokerError> {
        self.polled.reached_end = None;
        let wanted = space_left.min(self.bytes_left);
        let allowed = match (is_response_empty, self.polled.batches.is_empty()) {
            (true, _) => u64::MAX,
            (false, true) => space_left,
            (false, false) => wanted,
        };
        if allowed == 0 || self.polled.is_redirected() {
            self.record_offsets();
            return Ok(0);
        }
        let Visible { entries, next_offset, aborted, .. } = self.read_past_gaps(wanted)?;
        if let Some(first) = entries.first().filter(|_| may_cut && is_response_empty)
            && let Some((part, next_offset)) = excerpt(&first.payload, self.next_offset, space_left)
        {
            let bytes = part.len() as u64;
            self.advance(next_offset, bytes, aborted);
            self.polled.batches.push(part);
            return Ok(bytes);
        }
        let bytes: u64 = entries.iter().map(|entry| entry.payload.len() as u64).sum();
        if bytes > allowed {
            return Ok(0);
        }
        self.advance(next_offset, bytes, aborted);
        self.polled.batches.extend(entries.into_iter().map(|entry| entry.payload));
        // A position beyond the high watermark has to be validated again by the next poll.
        let is_at_end = self.is_caught_up() && next_offset <= self.polled.offsets.high_watermark;
        self.polled.reached_end = is_at_end.then_some(next_offset);
        Ok(bytes)
    }

    /// Reads the next batches, and records the offsets that the read saw. An empty response cannot
    /// move the client's position, so the result is empty only at the end.
    fn read_past_gaps(&mut self, bytes_max: u64) -> Result<Visible, BrokerError> {
        self.polled.offsets.log_start_offset = self.handle.log_start_offset();
        loop {
            let from = self.next_offset;
            let read = self.handle.read_visible(from, bytes_max, self.source, self.visibility)?;
            self.polled.offsets.high_watermark = read.high_watermark;
            self.polled.offsets.stable_offset = read.stable_offset;
            if !read.entries.is_empty() || read.next_offset == from {
                return Ok(read);
            }
            self.next_offset = read.next_offset;
        }
    }

    /// Accounts for batches that end at `next_offset`, with the transactions that their read found.
    fn advance(&mut self, next_offset: u64, bytes: u64, aborted: Vec<AbortedTransaction>) {
        self.next_offset = next_offset;
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        if aborted.is_empty() {
            return;
        }
        // A transaction may overlap several reads of one response.
        let all = &mut self.polled.aborted;
        all.extend(aborted.into_iter().filter(|it| it.first_offset < next_offset));
        all.sort_by_key(|it| it.first_offset);
        all.dedup_by_key(|it| it.first_offset);
    }
}
