//! Copies one partition, reusing the files of the previous run that are still valid.

use std::ops::Range;

use highwater_client::{Isolation, PartitionCut, StoredBatch, reason};

use super::cut::Extent;
use super::damage;
use super::source::{Bounds, Reader, Source};
use crate::backup::data::{self, Digest, Summary};
use crate::backup::manifest::{BatchId, DataFile, PartitionCopy, topic_directory};
use crate::backup::repository::Repository;
use crate::backup::staging::{Staging, Writer};
use crate::commands::backup::warn;
use crate::failure::Failure;

/// How many times a partition is read before the backup fails because retention or compaction keeps
/// changing it.
const ATTEMPTS_MAX: usize = 8;

/// The result of copying one partition.
#[derive(Default)]
pub(super) struct CopyResult {
    pub(super) copy: PartitionCopy,
    pub(super) new_records: u64,
    pub(super) new_bytes: u64,
    /// The offsets that were deleted before they could be read.
    pub(super) missing: Vec<String>,
    /// The offsets that were skipped because the object store has lost them.
    pub(super) unreadable: Vec<String>,
    /// Whether it has records of a transaction that is not known to have committed before the cut.
    pub(super) may_split_transactions: bool,
    /// Whether the partition has lost events that the previous run has.
    pub(super) is_rolled_back: bool,
    /// The gaps that a salvage has left in what was read.
    losses: Vec<Range<i64>>,
}

impl CopyResult {
    fn count(&mut self, batch: &StoredBatch) {
        self.new_records += data::records_from(batch, self.copy.first_offset);
        self.new_bytes += batch.bytes().len() as u64;
        self.losses.extend(batch.is_loss().then(|| batch.first_offset()..batch.next_offset()));
    }
}

/// What an attempt copies.
#[derive(Clone, Copy)]
struct Scope<'a> {
    /// The offsets of which every committed record is copied.
    stable: Bounds,
    /// The offsets after those, of which the transactions that `cut` excludes are left out.
    tail: Bounds,
    cut: Option<&'a PartitionCut>,
    is_compacted: bool,
}

impl Scope<'_> {
    fn start_at(&mut self, offset: i64) {
        for bounds in [&mut self.stable, &mut self.tail] {
            (bounds.start, bounds.end) = (bounds.start.max(offset), bounds.end.max(offset));
        }
    }

    fn may_split_transaction(&self, batch: &StoredBatch) -> bool {
        self.cut.map_or(batch.transactional_producer().is_some(), |cut| cut.excludes(batch))
    }
}

/// The outcome of one attempt to copy a partition.
enum Attempt {
    Done(CopyResult),
    /// This offset was no longer in the partition when the copy reached it.
    OutOfRange(i64),
    /// Compaction changed the partition between two reads.
    Compacted,
    /// Compaction has reached the tail, so an excluded record may have replaced one of the cut.
    TailCompacted,
}

/// A file of the previous run that passed its checks.
struct Candidate {
    file: DataFile,
    records: u64,
    last_batch: Option<BatchId>,
    /// Whether the file has format 1. That format appended without checking for divergence, so a
    /// matching last batch does not imply that the earlier ones match.
    is_format_1: bool,
}

impl Source<'_> {
    pub(super) async fn copy(
        &self,
        repository: &Repository,
        staging: &Staging,
        previous: Option<&PartitionCopy>,
        extent: &Extent,
        mut unreadable: Vec<Range<i64>>,
    ) -> Result<CopyResult, Failure> {
        let (initial, cut) = (extent.bounds, extent.transactions.as_ref());
        if cut.is_some_and(|cut| initial.end < cut.high_watermark()) {
            return Err(self.truncation_error());
        }
        let stable = cut.map_or(initial, |cut| Bounds {
            end: cut.stable_offset(),
            epoch: cut.leader_epoch(),
            ..initial
        });
        let tail = Bounds { start: stable.end, ..initial };
        let mut scope = Scope { stable, tail, cut, is_compacted: self.is_compacted() };
        for _ in 0..ATTEMPTS_MAX {
            let attempt = self.attempt(repository, staging, previous, scope, &unreadable).await;
            if attempt.as_ref().is_err_and(|it| it.has_reason(reason::REMOTE_UNAVAILABLE)) {
                // Only a read finds a corrupt block.
                let mut found =
                    damage::find(self.admin, std::slice::from_ref(self.topic), true).await;
                if let Some(offsets) = found.remove(&self.key()).filter(|it| *it != unreadable) {
                    unreadable = offsets;
                    continue;
                }
            }
            match attempt? {
                Attempt::Done(mut copied) => {
                    let (first, next) = (initial.start, scope.stable.start.min(initial.end));
                    if first < next {
                        copied.missing.insert(0, self.describe(first..next));
                    }
                    if let Some(previous) = previous {
                        copied.is_rolled_back =
                            self.has_lost(repository, previous, &copied, &unreadable).await?;
                        copied.copy.rollbacks =
                            previous.rollbacks.saturating_add(copied.is_rolled_back.into());
                    }
                    return Ok(copied);
                }
                Attempt::OutOfRange(position) => {
                    scope.start_at(self.start_after_deletion(position, initial.end).await?);
                }
                // Compaction may have been on only between two runs.
                Attempt::Compacted => scope.is_compacted = true,
                Attempt::TailCompacted => {
                    self.wait_until_stable(scope.tail.end).await?;
                    scope.stable = Bounds { start: scope.stable.start, ..scope.tail };
                    scope.tail.start = scope.tail.end;
                }
            }
        }
        let message =
            format!("retention or compaction changed {self} in each of {ATTEMPTS_MAX} reads");
        Err(Failure::error(message)
            .hint("raise the topic's retention or min.compaction.lag.ms, and try again"))
    }

    fn describe(&self, offsets: Range<i64>) -> String {
        format!("offsets {} to {} of {self}", offsets.start, offsets.end - 1)
    }

    /// Returns the log start offset after `position` has left a partition that reached `end`. Fails
    /// unless a deletion explains that.
    async fn start_after_deletion(&self, position: i64, end: i64) -> Result<i64, Failure> {
        let bounds = self.bounds().await?;
        if bounds.start <= position || bounds.end < end {
            return Err(self.truncation_error());
        }
        Ok(bounds.start)
    }

    async fn attempt(
        &self,
        repository: &Repository,
        staging: &Staging,
        previous: Option<&PartitionCopy>,
        scope: Scope<'_>,
        unreadable: &[Range<i64>],
    ) -> Result<Attempt, Failure> {
        let Scope { stable: bounds, is_compacted, .. } = scope;
        let mut reader = Reader::new(self, bounds, Isolation::Committed);
        let candidates = candidates(repository, previous, bounds).await?;
        let reused = self
            .reusable_prefix(&mut reader, candidates, bounds.start, is_compacted, unreadable)
            .await?;
        let reused_records: u64 = reused.iter().map(|candidate| candidate.records).sum();
        let mut files: Vec<DataFile> = reused.into_iter().map(|candidate| candidate.file).collect();

        let directory = topic_directory(&self.topic.name, &self.topic.id);
        let mut writer = staging.writer(&directory, self.partition, previous.is_none());
        let mut position = files.last().map_or(bounds.start, |file| file.next_offset);
        let mut result = CopyResult::default();
        result.copy.first_offset = bounds.start;
        let mut may_lack_tombstones = false;
        while position < reader.end {
            if let Some(lost) = unreadable.iter().find(|lost| lost.contains(&position)) {
                let end = lost.end.min(reader.end);
                result.unreadable.push(self.describe(position..end));
                position = end;
                writer.finish_file().await?;
                continue;
            }
            let has_earlier_data = position > bounds.start;
            let Some(batches) = reader.read(&mut position).await? else {
                // In a compacted topic, the gap may have had the tombstones of the earlier keys.
                if is_compacted || !has_earlier_data {
                    return Ok(Attempt::OutOfRange(position));
                }
                let end =
                    self.start_after_deletion(position, scope.tail.end).await?.min(reader.end);
                result.missing.push(self.describe(position..end));
                position = end;
                writer.finish_file().await?;
                continue;
            };
            may_lack_tombstones |= reader.found_gap && has_earlier_data;
            for batch in batches.iter().take_while(|batch| batch.first_offset() < reader.end) {
                if result.unreadable.is_empty() {
                    writer.write(batch).await?;
                } else {
                    // As in the tail: no later run reuses this file, so one can fill the gap.
                    let batch = batch.without_leader_epoch().map_err(Failure::error)?;
                    writer.write(&batch).await?;
                }
                result.count(batch);
                result.may_split_transactions |= scope.may_split_transaction(batch);
            }
        }
        files.extend(writer.finish().await?);
        let copied_to = reader.end;

        // A gap may hide an expired tombstone whose key was read earlier, and a restore would bring
        // that key back. Compaction removes a key's records before it removes the tombstone. So if
        // the same replica still has every record that was read, no such tombstone was missed.
        if may_lack_tombstones {
            let unchanged = matching_prefix(&mut reader, files.iter(), bounds.start).await?;
            if unchanged < files.len() || reader.leader_changed {
                return Ok(Attempt::Compacted);
            }
        }
        if copied_to < scope.tail.end {
            if copied_to > bounds.end {
                return Ok(Attempt::TailCompacted);
            }
            let mut writer = staging.writer(&directory, format!("{}-tail", self.partition), false);
            if let Some(interruption) = self.copy_tail(scope, &mut writer, &mut result).await? {
                return Ok(interruption);
            }
            files.extend(writer.finish().await?);
        }
        result.copy = PartitionCopy {
            records: reused_records + result.new_records,
            bytes: files.iter().map(|file| file.bytes).sum(),
            first_offset: bounds.start,
            next_offset: files.last().map_or(copied_to, |file| file.next_offset.max(copied_to)),
            files,
            rollbacks: 0,
        };
        Ok(Attempt::Done(result))
    }

    /// Whether the partition, of which `copy` was just made, has lost events of `previous`. It may
    /// have grown past them since.
    async fn has_lost(
        &self,
        repository: &Repository,
        previous: &PartitionCopy,
        CopyResult { copy, losses, .. }: &CopyResult,
        unreadable: &[Range<i64>],
    ) -> Result<bool, Failure> {
        if copy.next_offset < previous.next_offset {
            return Ok(true);
        }
        for loss in losses {
            let Some(file) = previous.files.iter().find(|it| it.next_offset > loss.start) else {
                break;
            };
            let records_from = async |offset| {
                Ok::<_, Failure>(
                    repository.summarize(file, offset).await?.map_or(0, |it| it.records),
                )
            };
            if records_from(loss.start).await? > records_from(loss.end).await? {
                return Ok(true);
            }
        }
        // A file is reused only if the cluster still has its last batch.
        let is_replaced = |file: &&DataFile| copy.files.iter().all(|it| it.path != file.path);
        let replaced = previous.files.iter().rev().take_while(is_replaced);
        for file in replaced.take_while(|file| file.next_offset > copy.first_offset) {
            let offset = file.next_offset - 1;
            if unreadable.iter().any(|lost| lost.contains(&offset)) {
                continue;
            }
            let saved = repository.summarize(file, offset).await?.ok().and_then(|it| it.last_batch);
            let current = self.batch_at(offset).await?.filter(|it| it.first_offset() <= offset);
            if let Some((saved, current)) = saved.zip(current) {
                return Ok(saved.conflicts_with(&current, self.is_compacted()));
            }
        }
        Ok(false)
    }

    /// Copies the tail, or returns what has prevented that.
    async fn copy_tail(
        &self,
        scope: Scope<'_>,
        writer: &mut Writer<'_>,
        result: &mut CopyResult,
    ) -> Result<Option<Attempt>, Failure> {
        let mut reader = Reader::new(self, scope.tail, Isolation::Uncommitted);
        let Bounds { start: mut position, end, .. } = scope.tail;
        while position < end {
            let Some(mut batches) = reader.read(&mut position).await? else {
                return Ok(Some(Attempt::OutOfRange(position)));
            };
            if reader.found_gap {
                return Ok(Some(Attempt::TailCompacted));
            }
            batches.retain(|it| it.first_offset() < end && !scope.may_split_transaction(it));
            for batch in batches {
                // An excluded transaction may commit, so no later run may reuse this file. Without
                // their epochs, its batches never match the cluster's, in any version of the CLI.
                writer.write(&batch.without_leader_epoch().map_err(Failure::error)?).await?;
                result.count(&batch);
            }
        }
        Ok(None)
    }

    /// Returns the leading files whose contents the cluster still has.
    async fn reusable_prefix(
        &self,
        reader: &mut Reader<'_>,
        mut candidates: Vec<Candidate>,
        start: i64,
        is_compacted: bool,
        unreadable: &[Range<i64>],
    ) -> Result<Vec<Candidate>, Failure> {
        if is_compacted || candidates.iter().any(|candidate| candidate.is_format_1) {
            let files = candidates.iter().map(|candidate| &candidate.file);
            let valid = matching_prefix(reader, files, start).await?;
            candidates.truncate(valid);
            return Ok(candidates);
        }
        // In an append-only log, one matching batch implies that all earlier batches match.
        while let Some(last) = candidates.last() {
            let offset = last.file.next_offset - 1;
            if !unreadable.iter().any(|lost| lost.contains(&offset))
                && self.batch_at(offset).await?.as_ref().map(BatchId::from_batch) == last.last_batch
            {
                break;
            }
            candidates.pop();
        }
        Ok(candidates)
    }
}

/// Returns the leading intact files of the previous copy that lie within the partition's bounds.
async fn candidates(
    repository: &Repository,
    previous: Option<&PartitionCopy>,
    bounds: Bounds,
) -> Result<Vec<Candidate>, Failure> {
    // `cluster recover` can move the log start offset backwards.
    let Some(previous) = previous.filter(|copy| copy.first_offset <= bounds.start) else {
        return Ok(Vec::new());
    };
    let mut candidates = Vec::new();
    for file in previous.files.iter().filter(|file| file.next_offset > bounds.start) {
        let is_format_1 = file.crc32.is_none();
        let summary = match repository.summarize(file, bounds.start).await? {
            Ok(summary) => summary,
            Err(damage) => {
                warn(format!("{damage}; this run copies its events again"));
                break;
            }
        };
        let Summary { file, records, last_batch, has_trailing_bytes } = summary;
        if has_trailing_bytes || file.next_offset <= bounds.start || file.next_offset > bounds.end {
            break;
        }
        candidates.push(Candidate { file, records, last_batch, is_format_1 });
    }
    Ok(candidates)
}

/// Reads the partition from `start`, and counts the leading files that match it byte for byte.
async fn matching_prefix(
    reader: &mut Reader<'_>,
    files: impl Iterator<Item = &DataFile>,
    start: i64,
) -> Result<usize, Failure> {
    let mut position = start;
    let mut pending = Vec::<StoredBatch>::new().into_iter().peekable();
    let mut matching = 0;
    for file in files {
        let mut digest = Digest::default();
        loop {
            while let Some(batch) = pending.next_if(|batch| batch.first_offset() < file.next_offset)
            {
                digest.add(&batch);
            }
            if position >= file.next_offset {
                break;
            }
            match reader.read(&mut position).await? {
                Some(batches) => pending = batches.into_iter().peekable(),
                None => return Ok(matching),
            }
        }
        if !digest.matches(file) {
            break;
        }
        matching += 1;
    }
    Ok(matching)
}
