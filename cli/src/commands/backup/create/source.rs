//! Reading a partition for a backup while the cluster may compact, trim or truncate it.

use std::fmt;

use highwater_client::{
    Admin, FetchedBatches, Isolation, Start, StoredBatch, TopicListing, reason,
};

use crate::backup::manifest::is_compacted;
use crate::commands::Session;
use crate::commands::backup::REQUEST_BYTES;
use crate::failure::Failure;

/// The partition in the cluster that a backup reads from.
pub(super) struct Source<'a> {
    pub(super) session: &'a Session,
    pub(super) admin: &'a Admin,
    pub(super) topic: &'a TopicListing,
    pub(super) partition: u32,
}

/// The offsets `start..end` that a partition held, according to the leader of `epoch`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) start: i64,
    pub(super) end: i64,
    epoch: u64,
}

impl Bounds {
    fn from_fetch(fetched: &FetchedBatches) -> Self {
        Self {
            start: fetched.log_start_offset.min(fetched.high_watermark),
            end: fetched.high_watermark,
            epoch: fetched.leader_epoch,
        }
    }

    /// Whether a batch was appended later than these bounds were taken, at an offset within them.
    /// That happens only when `cluster recover` has truncated the partition.
    fn is_contradicted_by(&self, batch: &StoredBatch) -> bool {
        batch.first_offset() < self.end
            && u64::try_from(batch.leader_epoch()).is_ok_and(|epoch| epoch > self.epoch)
    }
}

impl fmt::Display for Source<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "partition {} of '{}'", self.partition, self.topic.name)
    }
}

impl Source<'_> {
    pub(super) fn is_compacted(&self) -> bool {
        is_compacted(&self.topic.config)
    }

    /// Fetches the bounds from the leader, which first confirms its leadership with a quorum (ADR
    /// 13).
    pub(super) async fn bounds(&self) -> Result<Bounds, Failure> {
        Ok(Bounds::from_fetch(&self.fetch(Start::Latest, 1).await?))
    }

    /// Returns the batch that contains `offset`, if the partition has that offset.
    pub(super) async fn batch_at(&self, offset: i64) -> Result<Option<StoredBatch>, Failure> {
        match self.fetch(Start::Offset(offset), 1).await {
            Err(failure) if failure.has_reason(reason::OFFSET_OUT_OF_RANGE) => Ok(None),
            fetched => Ok(fetched?.batches.into_iter().next()),
        }
    }

    /// Whether compaction may have caused a gap in a response that began at `position`. Otherwise
    /// markers, aborted records or a restore did.
    async fn may_be_compacted(&self, position: i64, leader_epoch: u64) -> Result<bool, Failure> {
        if self.is_compacted() {
            return Ok(true);
        }
        let range = [(self.partition, position..position)];
        let backlogs = self.admin.backlogs(&self.topic.name, &range, Isolation::Committed);
        let mut backlogs = self.session.with_timeout(&format!("reading {self}"), backlogs).await?;
        Ok(backlogs.pop().flatten().and_then(|it| it.uncompacted_in_epoch) != Some(leader_epoch))
    }

    async fn fetch(&self, from: Start, bytes_max: u32) -> Result<FetchedBatches, Failure> {
        let TopicListing { name, id, .. } = self.topic;
        let fetch = self.admin.fetch_batches_by_id(name, id, self.partition, from, bytes_max);
        self.session.with_timeout(&format!("reading {self}"), fetch).await
    }

    pub(super) fn truncation_error(&self) -> Failure {
        Failure::error(format!("{self} was truncated while the backup read it"))
            .hint("run the command again")
    }
}

/// Reads ranges of a partition and detects gaps left by compaction.
pub(super) struct Reader<'a> {
    source: &'a Source<'a>,
    /// The initial bounds, then one entry for each leader epoch in which the end was extended.
    bounds: Vec<Bounds>,
    /// The offset that the copy must reach. Compaction drops a record once a newer one has the same
    /// key, and the newer one may lie past the initial end. So each gap that it may have left
    /// extends this to the current end.
    pub(super) end: i64,
    /// Whether the last response may lack records because of compaction, which any topic may have
    /// had earlier.
    pub(super) found_gap: bool,
    /// Whether the responses came from more than one leader.
    pub(super) leader_changed: bool,
    last_epoch: Option<u64>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(source: &'a Source<'a>, bounds: Bounds) -> Self {
        Self {
            source,
            bounds: vec![bounds],
            end: bounds.end,
            found_gap: false,
            leader_changed: false,
            last_epoch: None,
        }
    }

    /// Returns the next batches and advances `position`, which must be below [`Self::end`].
    /// Returns `None` if the position is no longer retained.
    pub(super) async fn read(
        &mut self,
        position: &mut i64,
    ) -> Result<Option<Vec<StoredBatch>>, Failure> {
        let fetched = match self.source.fetch(Start::Offset(*position), REQUEST_BYTES).await {
            Err(failure) if failure.has_reason(reason::OFFSET_OUT_OF_RANGE) => return Ok(None),
            fetched => fetched?,
        };
        let is_rewritten =
            |batch| self.bounds.iter().any(|bounds| bounds.is_contradicted_by(batch));
        if fetched.next_offset <= *position || fetched.batches.iter().any(is_rewritten) {
            return Err(self.source.truncation_error());
        }
        let epoch = fetched.leader_epoch;
        self.leader_changed |= self.last_epoch.replace(epoch).is_some_and(|last| last != epoch);
        self.found_gap =
            has_gap(*position, &fetched) && self.source.may_be_compacted(*position, epoch).await?;
        if self.found_gap {
            self.end = self.end.max(fetched.high_watermark);
            self.bounds.pop_if(|last| last.epoch == epoch);
            self.bounds.push(Bounds { end: self.end, ..Bounds::from_fetch(&fetched) });
        }
        *position = fetched.next_offset;
        Ok(Some(fetched.batches))
    }
}

/// Whether any offset from `position` to the end of the response lacks a record.
fn has_gap(position: i64, fetched: &FetchedBatches) -> bool {
    let first =
        fetched.batches.first().map_or(position, |batch| batch.first_offset().min(position));
    let records: u64 = fetched.batches.iter().map(StoredBatch::record_count).sum();
    records < fetched.next_offset.abs_diff(first)
}
