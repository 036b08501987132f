//! Finds where a copy that was set aside departs from its partition.
//!
//! The brokers know only from which offset a recovery has changed the partition, not which side a
//! copy was on.

use std::ops::Range;

use highwater_client::recovery::SetAsideCopy;
use highwater_client::{Admin, AdminError, Start, StoredBatch, reason};

use super::non_empty;

const READ_BYTES: u32 = 4 << 20;

/// What the partition has at the offsets of a copy's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Counterpart {
    Same,
    /// Other events, or none yet.
    Other,
    /// They were deleted or compacted.
    Unknown,
}

/// Returns the offset from which the partition may lack the copy's events, if it lacks any.
pub(super) async fn lost_offset(admin: &Admin, copy: &SetAsideCopy) -> Result<Option<i64>, String> {
    let (Some(topic), Some(changed_from)) =
        (non_empty(&copy.topic), copy.lost_offset.or(copy.end_offset))
    else {
        return Ok(copy.lost_offset);
    };
    // As in Raft, logs that agree at one offset agree before it.
    let mut next = Some((changed_from - 1).max(0));
    let mut may_restart = changed_from > 1;
    // The damaged offsets that a recovery has changed, and after which the logs do not agree.
    let mut damaged: Vec<Range<i64>> = Vec::new();
    'pages: while let Some(offset) = next {
        let page = admin.read_set_aside(copy, offset).await.map_err(|error| error.to_string())?;
        next = page.next_offset;
        let changed = page.damaged.iter().map(|it| it.start.max(changed_from)..it.end);
        damaged.extend(changed.filter(|it| !it.is_empty()));
        for batch in page.batches.iter().filter(|batch| batch.record_count() > 0) {
            let is_earlier = batch.first_offset() < changed_from;
            let found = match counterpart(admin, topic, copy.partition, batch).await {
                // Only the partition could show that it still has these events.
                Err(error) if is_earlier && copy.lost_offset.is_none() => {
                    return Err(format!("it cannot be compared with its partition: {error}"));
                }
                found => found.unwrap_or(Counterpart::Unknown),
            };
            match found {
                Counterpart::Same => {
                    may_restart = false;
                    damaged.retain(|it| it.start > batch.first_offset());
                }
                Counterpart::Unknown if is_earlier => {}
                Counterpart::Other if is_earlier && may_restart => {
                    (next, may_restart) = (Some(0), false);
                    continue 'pages;
                }
                Counterpart::Other | Counterpart::Unknown => {
                    let starts = damaged.iter().map(|it| it.start);
                    return Ok(starts.chain([batch.first_offset()]).min());
                }
            }
        }
    }
    Ok(damaged.iter().map(|it| it.start).min())
}

/// Reads the partition at all offsets of a copy. Its replicas may have the same damage, which no node
/// notices until it reads there.
pub(super) async fn read_partition(admin: &Admin, copy: &SetAsideCopy) -> Result<(), AdminError> {
    let Some(topic) = non_empty(&copy.topic) else { return Ok(()) };
    let page = admin.read_set_aside(copy, 0).await?;
    let Some(first) = page.batches.first() else { return Ok(()) };
    let bounds = admin.fetch_batches_by_id(topic, "", copy.partition, Start::Latest, 1).await?;
    let end = bounds.high_watermark.min(copy.end_offset.unwrap_or(i64::MAX));
    let mut offset = first.first_offset().max(bounds.log_start_offset);
    while offset < end {
        let fetched = admin.fetch_batches(topic, copy.partition, offset, READ_BYTES).await?;
        // An open transaction ends the read.
        offset = if fetched.next_offset > offset { fetched.next_offset } else { end };
    }
    Ok(())
}

async fn counterpart(
    admin: &Admin,
    topic: &str,
    partition: u32,
    batch: &StoredBatch,
) -> Result<Counterpart, AdminError> {
    let offset = batch.first_offset();
    let fetched = match admin.fetch_batches(topic, partition, offset, 1).await {
        Ok(fetched) => fetched,
        Err(error) => {
            let refusal = error.refusal().filter(|it| it.reason() == reason::OFFSET_OUT_OF_RANGE);
            let Some(refusal) = refusal else { return Err(error) };
            let end = refusal.metadata.get("high_watermark").and_then(|it| it.parse::<i64>().ok());
            let is_beyond_end = end.is_some_and(|end| end <= offset);
            return Ok(if is_beyond_end { Counterpart::Other } else { Counterpart::Unknown });
        }
    };
    let is_whole =
        |it: &StoredBatch| it.record_count() == it.next_offset().abs_diff(it.first_offset());
    Ok(match fetched.batches.first().filter(|own| own.first_offset() <= offset) {
        Some(own) if own.has_same_records(batch) => Counterpart::Same,
        Some(own) if is_whole(own) && is_whole(batch) => Counterpart::Other,
        None if fetched.high_watermark <= offset => Counterpart::Other,
        Some(_) | None => Counterpart::Unknown,
    })
}
