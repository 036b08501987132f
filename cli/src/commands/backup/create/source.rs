//! Reading a partition for a backup while the cluster may compact, trim or truncate it.

use std::fmt;
use std::time::Duration;

use highwater_client::{
    Admin, FetchedBatches, Isolation, PartitionCut, Start, StoredBatch, TopicListing, reason,
};

use crate::backup::manifest::is_compacted;
use crate::commands::Session;
use crate::commands::backup::REQUEST_BYTES;
use crate::env;
use crate::failure::{Exit, Failure};
use crate::views::BlockingView;

/// How often a run checks whether a transaction has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The partition in the cluster that a backup reads from.
pub(super) struct Source<'a> {
    pub(super) session: &'a Session,
    pub(super) admin: &'a Admin,
    pub(super) topic: &'a TopicListing,
    pub(super) partition: u32,
    pub(super) transaction_wait: Duration,
}

/// The offsets `start..end` that a partition held, according to the leader of `epoch`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) epoch: u64,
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
    pub(super) fn key(&self) -> (String, u32) {
        (self.topic.name.clone(), self.partition)
    }

    pub(super) fn is_compacted(&self) -> bool {
        is_compacted(&self.topic.config)
    }

    /// Fetches the bounds from the leader, which first confirms its leadership with a quorum (ADR
    /// 13). They include open transactions.
    pub(super) async fn bounds(&self) -> Result<Bounds, Failure> {
        Ok(Bounds::from_fetch(&self.fetch(Start::Latest, 1, Isolation::Uncommitted).await?))
    }

    /// Returns the committed transactions.
    pub(super) async fn cut(&self) -> Result<PartitionCut, Failure> {
        let cut = self.admin.partition_cut(&self.topic.name, &self.topic.id, self.partition);
        self.session.with_timeout(&format!("reading {self}"), cut).await
    }

    /// Waits until every transaction with a record before `end` has ended.
    pub(super) async fn wait_until_stable(&self, end: i64) -> Result<(), Failure> {
        let started = env::now();
        while self.fetch(Start::Latest, 1, Isolation::Committed).await?.high_watermark < end {
            if env::now() - started >= self.transaction_wait {
                return Err(self.open_transaction_error().await);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn open_transaction_error(&self) -> Failure {
        let range = [(self.partition, 0..0)];
        let backlogs = self.admin.backlogs_with_names(&self.topic.name, &range).await;
        let message = match backlogs.ok().and_then(|mut it| it.pop()??.held_by) {
            Some(held_by) => format!("{self} {}", BlockingView::from(held_by)),
            None => format!("{self} is held back by an open transaction"),
        };
        Failure::new(Exit::TimedOut, message)
            .hint("raise --transaction-wait, or end it with 'broker-cli transaction abort'")
    }

    /// Returns the batch that contains `offset`, if the partition has that offset.
    pub(super) async fn batch_at(&self, offset: i64) -> Result<Option<StoredBatch>, Failure> {
        match self.fetch(Start::Offset(offset), 1, Isolation::Committed).await {
            Err(failure) if failure.has_reason(reason::OFFSET_OUT_OF_RANGE) => Ok(None),
            fetched => Ok(fetched?.batches.into_iter().next()),
        }
    }

    /// Whether the leader of `leader_epoch` may have compacted offsets from `position` on.
    async fn may_be_compacted(&self, position: i64, leader_epoch: u64) -> Result<bool, Failure> {
        let range = [(self.partition, position..position)];
        let backlogs = self.admin.backlogs(&self.topic.name, &range, Isolation::Committed);
        let mut backlogs = self.session.with_timeout(&format!("reading {self}"), backlogs).await?;
        Ok(backlogs.pop().flatten().and_then(|it| it.uncompacted_in_epoch) != Some(leader_epoch))
    }

    async fn fetch(
        &self,
        from: Start,
        bytes_max: u32,
        isolation: Isolation,
    ) -> Result<FetchedBatches, Failure> {
        let TopicListing { name, id, .. } = self.topic;
        let fetch = self.admin.fetch_batches_with_isolation(
            name,
            id,
            self.partition,
            from,
            bytes_max,
            isolation,
        );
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
    isolation: Isolation,
    /// The initial bounds, then one entry for each leader epoch in which the end was extended.
    bounds: Vec<Bounds>,
    /// The offset that the copy must reach. Compaction drops a record once a newer one has the same
    /// key, and the newer one may lie past the initial end. So once compaction has passed this
    /// offset, a gap extends it to the current end.
    pub(super) end: i64,
    /// Whether the last response may lack records because of compaction, which any topic may have
    /// had earlier.
    pub(super) found_gap: bool,
    /// Whether the responses came from more than one leader.
    pub(super) leader_changed: bool,
    last_epoch: Option<u64>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(source: &'a Source<'a>, bounds: Bounds, isolation: Isolation) -> Self {
        Self {
            source,
            isolation,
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
        let fetch = self.source.fetch(Start::Offset(*position), REQUEST_BYTES, self.isolation);
        let fetched = match fetch.await {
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
        // A new leader does not know how far an interrupted compaction had read before its epoch.
        let is_new_leader = self.bounds.last().is_some_and(|bounds| bounds.epoch != epoch);
        if self.found_gap
            && fetched.high_watermark > self.end
            && (is_new_leader || self.source.may_be_compacted(self.end, epoch).await?)
        {
            self.end = fetched.high_watermark;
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
