//! Finds the events of a copy that was set aside which its partition lacks.

use std::collections::VecDeque;

use bytes::Bytes;
use highwater_wire::batch::{BatchError, BatchView, RecordView};
use highwater_wire::v1::{self, LostOffsets};

use super::RecoveryService;
use crate::cluster::SetAsideCopies;
use crate::error::{BrokerError, Reason};
use crate::service::error::CallError;
use crate::service::isolation::Isolation;

/// What readers of the partition get at the offsets of a copy's batch.
enum Counterpart {
    Same,
    /// Other events, or none yet.
    Other,
    /// Nothing, because the events were compacted or their transaction was aborted.
    Absent,
    /// Nothing before this offset.
    DeletedTo(i64),
    /// Nothing yet, because a transaction is open.
    HeldBack,
}

impl RecoveryService {
    /// Narrows the `lost_offset` of a listed copy, and adds the transactions that only it has committed
    /// to its `gaps`.
    pub(super) async fn find_losses(
        &self,
        copy: &mut v1::SetAsideCopy,
        reads_all: bool,
    ) -> Result<(), CallError> {
        let changed_from = copy.lost_offset.or(copy.end_offset).or(reads_all.then_some(i64::MAX));
        let Some(changed_from) = changed_from.filter(|_| !copy.topic.is_empty()) else {
            return Ok(());
        };
        // As in Raft, logs that agree at one offset agree before it.
        let mut may_restart = !reads_all && changed_from > 1;
        let mut next = Some(if may_restart { changed_from - 1 } else { 0 });
        // The offsets that a recovery has changed, that cannot be compared, and after which the logs
        // have not agreed.
        let mut doubtful = Vec::new();
        'pages: while let Some(offset) = next {
            let mut request =
                v1::ReadSetAsideRequest { node_id: copy.node_id, offset, ..Default::default() };
            request.directory.clone_from(&copy.directory);
            let page = SetAsideCopies(&self.node).read(request).await?;
            next = page.next_offset;
            let changed = page.damaged.iter().filter(|it| it.end > changed_from);
            doubtful.extend(changed.map(|it| it.start.max(changed_from)));
            let (bytes, mut fetched) = (page.batches.iter().map(Bytes::len).sum(), VecDeque::new());
            for batch in parse(page.batches)?.into_iter().filter(|it| it.header().record_count > 0)
            {
                let (first, end) = (batch.header().base_offset, batch.header().last_offset() + 1);
                let is_changed = first >= changed_from;
                match self.counterpart(copy, &batch, first.max(offset), &mut fetched, bytes).await {
                    Ok(Counterpart::Same) => {
                        may_restart = false;
                        doubtful.retain(|it| *it > first);
                    }
                    Ok(Counterpart::Absent) if is_changed && batch.header().is_transactional() => {
                        let start =
                            copy.gaps.pop_if(|it| it.end == first).map_or(first, |it| it.start);
                        let gap = copy.gaps.push_mut(LostOffsets::default());
                        (gap.start, gap.end) = (start, end);
                    }
                    Ok(Counterpart::Absent) => doubtful.extend(is_changed.then_some(first)),
                    Ok(Counterpart::DeletedTo(start)) => {
                        let deleted_to = start.min(copy.end_offset.unwrap_or(start));
                        doubtful
                            .extend((deleted_to > changed_from).then_some(first.max(changed_from)));
                        next = Some(start);
                        continue 'pages;
                    }
                    Ok(Counterpart::Other) if !is_changed && may_restart => {
                        (next, may_restart) = (Some(0), false);
                        continue 'pages;
                    }
                    Ok(Counterpart::HeldBack) => {
                        let why =
                            "an open transaction holds its readers back; retry once that has ended";
                        return Err(BrokerError::NotReady { why: why.into() }.into());
                    }
                    // Only the partition could show that it still has these events.
                    Err(error) if !is_changed => return copy.lost_offset.map(drop).ok_or(error),
                    Ok(Counterpart::Other) | Err(_) => {
                        doubtful.push(first);
                        break 'pages;
                    }
                }
            }
        }
        let lost_offset = doubtful.into_iter().min();
        // Damage may hide later events.
        copy.has_unknown_gaps |= copy.end_offset.is_none() && lost_offset != copy.lost_offset;
        copy.lost_offset = lost_offset;
        copy.gaps.sort_unstable_by_key(|gap| gap.start);
        Ok(())
    }

    /// Looks the part of `batch` from `offset` on up among the partition's `fetched` batches, which it
    /// refills with `bytes`.
    async fn counterpart(
        &self,
        copy: &v1::SetAsideCopy,
        batch: &BatchView,
        offset: i64,
        fetched: &mut VecDeque<BatchView>,
        bytes: usize,
    ) -> Result<Counterpart, CallError> {
        while fetched.pop_front_if(|it| it.header().last_offset() < offset).is_some() {}
        if fetched.is_empty() {
            let request = v1::FetchRequest {
                topic: copy.topic.clone(),
                partition: copy.partition,
                position: Some(v1::Position { at: Some(v1::position::At::Offset(offset)) }),
                bytes_max: u32::try_from(bytes).unwrap_or(u32::MAX),
                format: v1::FetchFormat::Batches.into(),
                ..v1::FetchRequest::default()
            };
            *fetched = match self.consume.peek(request.clone()).await {
                Ok(page) if page.high_watermark <= offset => {
                    let (all, _) =
                        self.consume.fetch_at_leader(&request, Isolation::Uncommitted).await?;
                    let may_be_same =
                        |own: &BatchView| !matches!(compare(own, batch), Ok(Counterpart::Other));
                    let is_held = parse(all.batches)?.front().is_some_and(may_be_same);
                    return Ok(if is_held { Counterpart::HeldBack } else { Counterpart::Other });
                }
                Ok(page) => parse(page.batches)?,
                Err(error) if error.reason() != Reason::OffsetOutOfRange => return Err(error),
                Err(error) => {
                    return Ok(error
                        .log_start_above(offset)
                        .map_or(Counterpart::Other, Counterpart::DeletedTo));
                }
            };
        }
        let last = batch.header().last_offset();
        let own = fetched
            .front()
            .filter(|it| it.header().base_offset <= last && it.header().record_count > 0);
        Ok(own.map_or(Ok(Counterpart::Absent), |own| compare(own, batch)).map_err(malformed)?)
    }
}

/// Compares two batches with common offsets. Either may have lost records to a trim or a compaction.
fn compare(one: &BatchView, other: &BatchView) -> Result<Counterpart, BatchError> {
    if one.has_same_records(other) {
        return Ok(Counterpart::Same);
    }
    let records = |batch: &BatchView| batch.records()?.collect::<Result<Vec<RecordView>, _>>();
    let (own, others) = (records(one)?, records(other)?);
    let agreements = own.iter().filter_map(|record| {
        Some(others[others.binary_search_by_key(&record.offset, |it| it.offset).ok()?] == *record)
    });
    let has_same_end = one.header().last_offset() == other.header().last_offset();
    Ok(match agreements.min() {
        Some(true) if has_same_end => Counterpart::Same,
        None if has_same_end => Counterpart::Absent,
        _ => Counterpart::Other,
    })
}

fn parse(batches: Vec<Bytes>) -> Result<VecDeque<BatchView>, BrokerError> {
    batches.into_iter().map(|bytes| BatchView::parse(bytes).map_err(malformed)).collect()
}

fn malformed(error: BatchError) -> BrokerError {
    BrokerError::Internal(error.to_string())
}
