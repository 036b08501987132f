//! Finds where a copy that was set aside departs from its partition.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use highwater_wire::batch::BatchView;
use highwater_wire::v1;

use super::RecoveryService;
use crate::cluster::SetAsideCopies;
use crate::error::BrokerError;
use crate::service::error::CallError;

/// What the partition has at the offsets of a copy's batch.
#[derive(Clone, Copy)]
enum Counterpart {
    Same,
    /// Other events, or none yet.
    Other,
    /// They were deleted or compacted.
    Unknown,
}

impl RecoveryService {
    /// Returns the offset from which the partition may lack the copy's events, if it lacks any.
    pub(super) async fn lost_offset(
        &self,
        copy: &v1::SetAsideCopy,
        reads_all: bool,
    ) -> Result<Option<i64>, CallError> {
        let changed_from = copy.lost_offset.or(copy.end_offset).or(reads_all.then_some(i64::MAX));
        let Some(changed_from) = changed_from.filter(|_| !copy.topic.is_empty()) else {
            return Ok(copy.lost_offset);
        };
        // As in Raft, logs that agree at one offset agree before it.
        let mut may_restart = !reads_all && changed_from > 1;
        let mut next = Some(if may_restart { changed_from - 1 } else { 0 });
        // The damaged offsets that a recovery has changed, and after which the logs do not agree.
        let mut damaged: Vec<Range<i64>> = Vec::new();
        'pages: while let Some(offset) = next {
            let mut request = v1::ReadSetAsideRequest::default();
            (request.node_id, request.offset) = (copy.node_id, offset);
            request.directory.clone_from(&copy.directory);
            let page = SetAsideCopies(&self.node).read(request).await?;
            next = page.next_offset;
            let changed = page.damaged.iter().map(|it| it.start.max(changed_from)..it.end);
            damaged.extend(changed.filter(|it| !it.is_empty()));
            let bytes = page.batches.iter().map(|it| it.len()).sum();
            let mut fetched = VecDeque::new();
            for batch in parse(page.batches)?.into_iter().filter(|it| it.header().record_count > 0)
            {
                let first = batch.header().base_offset;
                match (
                    self.counterpart(copy, &batch, &mut fetched, bytes).await,
                    first < changed_from,
                ) {
                    (Ok(Counterpart::Same), _) => {
                        may_restart = false;
                        damaged.retain(|it| it.start > first);
                    }
                    (Ok(Counterpart::Unknown), true) => {}
                    (Ok(Counterpart::Other), true) if may_restart => {
                        (next, may_restart) = (Some(0), false);
                        continue 'pages;
                    }
                    // Only the partition could show that it still has these events.
                    (Err(error), true) => return copy.lost_offset.map(Some).ok_or(error),
                    _ => return Ok(damaged.iter().map(|it| it.start).chain([first]).min()),
                }
            }
        }
        Ok(damaged.iter().map(|it| it.start).min())
    }

    /// Looks `batch` up among the partition's `fetched` batches, which it refills with `bytes`.
    async fn counterpart(
        &self,
        copy: &v1::SetAsideCopy,
        batch: &BatchView,
        fetched: &mut VecDeque<BatchView>,
        bytes: usize,
    ) -> Result<Counterpart, CallError> {
        let offset = batch.header().base_offset;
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
            match self.consume.peek(request).await {
                Ok(page) if page.high_watermark <= offset => return Ok(Counterpart::Other),
                Ok(page) => *fetched = parse(page.batches)?,
                Err(error) if error.log_start_above(offset).is_some() => {}
                Err(error) if error.reason() == "OFFSET_OUT_OF_RANGE" => {
                    return Ok(Counterpart::Other);
                }
                Err(error) => return Err(error),
            }
        }
        let is_whole =
            |it: &BatchView| it.header().record_count.unsigned_abs() == it.header().offset_span();
        Ok(match fetched.front().filter(|own| own.header().base_offset <= offset) {
            Some(own) if own.has_same_records(batch) => Counterpart::Same,
            Some(own) if is_whole(own) && is_whole(batch) => Counterpart::Other,
            _ => Counterpart::Unknown,
        })
    }
}

fn parse(batches: Vec<Bytes>) -> Result<VecDeque<BatchView>, BrokerError> {
    let parsed: Result<_, _> = batches.into_iter().map(BatchView::parse).collect();
    parsed.map_err(|error| BrokerError::Internal(error.to_string()))
}
