//! Restoring one partition, with every record at its original offset.
//!
//! Each write is conditional on the partition's end offset. After an error or an interruption that
//! offset is uncertain, so the records in the partition are first compared with the backup.

use std::fmt;
use std::time::Duration;

use highwater_client::{Admin, FetchedBatches, Start, StoredBatch, reason};

use crate::backup::data::{self, PartitionBatches};
use crate::backup::location::Files;
use crate::backup::manifest::PartitionCopy;
use crate::commands::Session;
use crate::commands::backup::REQUEST_BYTES;
use crate::env;
use crate::failure::Failure;
use crate::output::notice;

const REQUEST_BATCHES_MAX: usize = 1_000;
const BACKOFF: Duration = Duration::from_millis(200);
/// The minimum time that a restore waits for a new leader.
const LEADER_WAIT_MIN: Duration = Duration::from_secs(30);

/// A summary of a saved partition whose files are intact.
pub(super) struct Contents {
    /// The log start offset to restore.
    pub(super) start: i64,
    pub(super) records: u64,
    pub(super) bytes: u64,
}

/// Reads every file of a saved partition. Reports any damage, and then returns `None`.
pub(super) async fn check(
    files: &Files,
    copy: &PartitionCopy,
    is_compacted: bool,
) -> Result<Option<Contents>, Failure> {
    let mut scans = Vec::new();
    for file in &copy.files {
        match data::scan(files, file, copy.first_offset).await? {
            Ok(scan) => scans.push(scan),
            Err(damage) => notice(&damage.to_string()),
        }
    }
    if scans.len() < copy.files.len() {
        return Ok(None);
    }
    // Format 1 did not always record the start offset, so take it from the first batch.
    let is_format_1 = copy.files.iter().any(|file| file.crc32.is_none());
    let first_batch = scans.iter().find_map(|scan| scan.first_offset).unwrap_or(copy.next_offset);
    let start = if is_format_1 && !is_compacted { first_batch } else { 0 };
    Ok(Some(Contents {
        start: start.max(copy.first_offset),
        records: scans.iter().map(|scan| scan.records).sum(),
        bytes: scans.iter().map(|scan| scan.bytes).sum(),
    }))
}

/// A saved partition and the partition in the cluster that receives it.
pub(super) struct Target<'a> {
    pub(super) session: &'a Session,
    pub(super) admin: &'a Admin,
    pub(super) files: &'a Files,
    pub(super) topic: &'a str,
    pub(super) topic_id: &'a str,
    pub(super) partition: u32,
    pub(super) copy: &'a PartitionCopy,
    pub(super) start: i64,
}

impl fmt::Display for Target<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "partition {} of '{}'", self.partition, self.topic)
    }
}

impl Target<'_> {
    /// Fills the partition from `position`, and restores its log start offset.
    pub(super) async fn restore(&self, position: i64) -> Result<(), Failure> {
        self.fill(position).await?;
        if self.start > 0 {
            let trim = self.admin.trim(self.topic, self.partition, Start::Offset(self.start));
            self.session.with_timeout(&format!("trimming {self}"), trim).await?;
        }
        Ok(())
    }

    /// Writes the records from `position` on. Those before it must already match the backup.
    pub(super) async fn fill(&self, mut position: i64) -> Result<(), Failure> {
        let mut batches = self.saved_batches(position);
        let mut next = batches.next_batch().await?;
        while position < self.copy.next_offset {
            let (mut request, mut bytes) = (Vec::new(), 0);
            while let Some(batch) = next.take_if(|batch| {
                bytes += batch.bytes().len();
                request.is_empty()
                    || (bytes <= REQUEST_BYTES as usize && request.len() < REQUEST_BATCHES_MAX)
            }) {
                request.push(batch);
                next = batches.next_batch().await?;
            }
            let to = match (&next, request.last()) {
                (Some(_), Some(last)) => last.next_offset(),
                _ => self.copy.next_offset,
            };
            self.write(position, &request, to).await?;
            position = to;
        }
        Ok(())
    }

    /// Writes the offsets `from..to`. After a leader failure, resumes at the new leader's end
    /// offset.
    async fn write(
        &self,
        mut from: i64,
        mut batches: &[StoredBatch],
        to: i64,
    ) -> Result<(), Failure> {
        let context = format!("restoring {self}");
        let deadline = env::now() + self.session.timeout.max(LEADER_WAIT_MIN);
        loop {
            let write = self.admin.restore_batches(self.topic, self.partition, from, batches, to);
            let Err(error) = write.await else { return Ok(()) };
            let is_transient = error.is_retriable() || error.may_have_been_written();
            // The end offset may have changed: an earlier request arrived late, or a producer wrote
            // to the partition.
            let may_have_moved = error.reason() == reason::INVALID_ARGUMENT;
            if env::now() >= deadline || !(is_transient || may_have_moved) {
                return Err(Failure::from(error).context(&context));
            }
            tokio::time::sleep(BACKOFF).await;
            let end = match self.verified_end_offset(from).await {
                Ok(Some(end)) if end <= to => end,
                Ok(_) => return Err(self.divergence_error()),
                Err(_) if env::now() < deadline => continue,
                Err(failure) => return Err(failure),
            };
            if end == to {
                return Ok(());
            }
            if end == from && !is_transient {
                return Err(Failure::from(error).context(&context));
            }
            batches = &batches[batches.partition_point(|batch| batch.next_offset() <= end)..];
            from = end;
        }
    }

    /// Returns the partition's end offset, or `None` if the records between `from` and that offset
    /// differ from the backup.
    pub(super) async fn verified_end_offset(&self, from: i64) -> Result<Option<i64>, Failure> {
        let bounds = self.fetch(Start::Latest, 1).await?;
        let (start, end) = (bounds.log_start_offset, bounds.high_watermark);
        let is_within = start <= self.start && (from..=self.copy.next_offset).contains(&end);
        Ok((is_within && self.matches(from.max(start), end).await?).then_some(end))
    }

    /// Whether an earlier attempt finished this partition. The topic's normal settings have applied
    /// since then, so the partition may have been extended, trimmed or compacted.
    pub(super) async fn is_finished(&self, is_compacted: bool) -> Result<bool, Failure> {
        let bounds = self.fetch(Start::Latest, 1).await?;
        let end = self.copy.next_offset;
        Ok(bounds.high_watermark >= end
            && (is_compacted || self.matches(bounds.log_start_offset, end).await?))
    }

    /// Compares `from..to` with the backup, ignoring the empty batches that stand for gaps.
    pub(super) async fn matches(&self, mut from: i64, to: i64) -> Result<bool, Failure> {
        if from >= to {
            return Ok(true);
        }
        let mut saved = self.saved_batches(from);
        let is_compared =
            |batch: &StoredBatch| batch.record_count() > 0 && batch.first_offset() < to;
        let mut next_saved = async || loop {
            match saved.next_batch().await? {
                Some(batch) if batch.record_count() == 0 && batch.next_offset() <= to => {}
                batch => return Ok::<_, Failure>(batch.filter(|batch| batch.first_offset() < to)),
            }
        };
        while from < to {
            let fetched = self.fetch(Start::Offset(from), REQUEST_BYTES).await?;
            for actual in fetched.batches.iter().filter(|batch| is_compared(batch)) {
                let saved = next_saved().await?;
                if !saved.is_some_and(|saved| saved.has_same_records_from(actual, from)) {
                    return Ok(false);
                }
            }
            if fetched.next_offset <= from {
                return Ok(false);
            }
            from = fetched.next_offset;
        }
        Ok(next_saved().await?.is_none())
    }

    pub(super) fn saved_batches(&self, from: i64) -> PartitionBatches<'_> {
        PartitionBatches::new(self.files, &self.copy.files, from.max(self.start))
    }

    pub(super) async fn fetch(
        &self,
        from: Start,
        bytes_max: u32,
    ) -> Result<FetchedBatches, Failure> {
        let Self { topic, topic_id, partition, .. } = *self;
        let fetch = self.admin.fetch_batches_by_id(topic, topic_id, partition, from, bytes_max);
        self.session.with_timeout(&format!("reading {self}"), fetch).await
    }

    pub(super) fn divergence_error(&self) -> Failure {
        Failure::error(format!("{self} differs from the backup: another client has changed it"))
            .hint(format!("stop its producers and delete '{}'", self.topic))
    }
}
