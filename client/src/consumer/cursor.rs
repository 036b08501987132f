//! The driver's read position in one partition, and the checks that no record is skipped or
//! repeated.

use std::sync::Arc;

use highwater_wire::batch::BatchHeader;
use highwater_wire::epochs::may_span_recovery;
use highwater_wire::v1;
use tokio::time::Instant;

use crate::config::Backoff;
use crate::error::{Refusal, reason};
use crate::types::Start;

/// The state of one partition of a subscription.
///
/// Invariant: every record from the start position, or the last seek, up to `next` has been passed
/// to the application's queue.
#[derive(Debug)]
pub(crate) struct Cursor {
    /// The position of the next read: the requested start, until the broker resolves it to an
    /// offset.
    pub(crate) next: Start,
    /// The latest leader epoch in which `next` is known to be valid.
    pub(crate) leader_epoch: Option<u64>,
    /// The id of the leader epoch lookup that must finish before the partition is read again.
    pub(crate) validation: Option<u64>,
    /// Incremented by each seek.
    pub(crate) generation: u64,
    /// The id of the stream that reads the partition.
    pub(crate) stream: Option<u64>,
    /// The number of `Assigned` messages still expected. Data that arrives before them belongs to
    /// an earlier seek.
    pub(crate) pending_assignments: u32,
    /// Whether the partition has stopped until the next seek.
    pub(crate) has_ended: bool,
    /// When the partition stopped being served; `None` while a broker serves it.
    pub(crate) unserved_since: Option<Instant>,
    /// The former `unserved_since` after a remote storage error, until data arrives. The broker
    /// assigns such a partition before it fails again, which must not restart the stall timeout.
    unreadable_since: Option<Instant>,
    pub(crate) last_error: Option<Refusal>,
    pub(crate) backoff: Backoff,
    pub(crate) retry_at: Option<Instant>,
    /// The replica in the client's rack that serves the partition instead of the leader.
    pub(crate) rack_replica: Option<Arc<str>>,
    /// After a fallback from the rack-local replica, the time until which only the leader is read.
    pub(crate) rack_retry_at: Option<Instant>,
}

impl Cursor {
    pub(crate) fn new(next: Start, now: Instant) -> Self {
        Self {
            next,
            leader_epoch: None,
            validation: None,
            generation: 0,
            stream: None,
            pending_assignments: 0,
            has_ended: false,
            unserved_since: Some(now),
            unreadable_since: None,
            last_error: None,
            backoff: Backoff::default(),
            retry_at: None,
            rack_replica: None,
            rack_retry_at: None,
        }
    }

    /// Falls back from the rack-local replica to the leader until `until`. Returns false if no such
    /// replica was in use.
    pub(crate) fn fall_back_to_leader(&mut self, until: Instant) -> bool {
        let had_rack_replica = self.rack_replica.take().is_some();
        if had_rack_replica {
            self.rack_retry_at = Some(until);
        }
        had_rack_replica
    }

    /// Returns whether the partition may be added to a stream.
    pub(crate) fn is_readable(&self) -> bool {
        !self.has_ended && self.validation.is_none()
    }

    /// Returns the leader epoch of the message's first batch, if it is so far above the cursor's
    /// epoch that `cluster recover` may have truncated the log in between.
    pub(crate) fn suspect_epoch(&self, message: &v1::FetchedBatch) -> Option<u64> {
        let epoch = epoch_of(&BatchHeader::read(message.batches.first()?).ok()?)?;
        may_span_recovery(self.leader_epoch?, epoch).then_some(epoch)
    }

    /// Returns whether the start position is resolved, or the partition has ended.
    pub(crate) fn is_resolved(&self) -> bool {
        matches!(self.next, Start::Offset(_)) && self.unserved_since.is_none() || self.has_ended
    }

    /// Detaches the partition from its stream, and records the error if there is one.
    pub(crate) fn detach(&mut self, now: Instant, last_error: Option<Refusal>) {
        self.stream = None;
        self.pending_assignments = 0;
        let since = self.unreadable_since.take().filter(|_| is_remote_error(last_error.as_ref()));
        self.unserved_since.get_or_insert(since.unwrap_or(now));
        if last_error.is_some() {
            self.last_error = last_error;
        }
    }

    /// Handles the broker's `Assigned` message, which reports the offset at which reading starts.
    /// Returns true if it resolves the position, and an error if that offset is past the requested
    /// one.
    pub(crate) fn on_assigned(&mut self, assigned: &v1::Assigned) -> Result<bool, Gap> {
        self.pending_assignments = self.pending_assignments.saturating_sub(1);
        if self.pending_assignments > 0 {
            return Ok(false);
        }
        match self.next {
            Start::Offset(offset) if assigned.offset > offset => {
                return Err(Gap { expected: offset, found: assigned.offset });
            }
            // The broker may report the base offset of the batch that contains the position. The
            // earlier records are skipped when decoding.
            Start::Offset(_) => {}
            Start::Earliest | Start::Latest | Start::Timestamp(_) => {
                self.next = Start::Offset(assigned.offset);
            }
        }
        let is_unreadable = is_remote_error(self.last_error.take().as_ref());
        self.unreadable_since = self.unserved_since.take().filter(|_| is_unreadable);
        if !is_unreadable {
            self.backoff.reset();
        }
        Ok(true)
    }

    /// Checks that the batches continue at the position, and advances it past them. Returns the
    /// previous position.
    pub(crate) fn on_batches(&mut self, message: &v1::FetchedBatch) -> Result<i64, Gap> {
        let Start::Offset(start) = self.next else {
            return Err(Gap { expected: 0, found: message.next_offset });
        };
        let (mut end, mut leader_epoch) = (start, self.leader_epoch);
        for batch in &message.batches {
            let unreadable = |_| Gap { expected: end, found: -1 };
            let header = BatchHeader::read(batch).map_err(unreadable)?;
            // Only the first batch may start early, since it may contain the position. Compaction
            // leaves gaps.
            let is_contiguous = header.base_offset == end
                || (end == start && header.base_offset < start)
                || (message.has_gaps && header.base_offset > end);
            let last = header.base_offset.checked_add(i64::from(header.offset_span()));
            match last {
                Some(last) if is_contiguous => end = last.max(end),
                _ => return Err(Gap { expected: end, found: header.base_offset }),
            }
            leader_epoch = leader_epoch.max(epoch_of(&header));
        }
        if message.next_offset != end && !(message.has_gaps && message.next_offset > end) {
            return Err(Gap { expected: end, found: message.next_offset });
        }
        (self.next, self.leader_epoch) = (Start::Offset(message.next_offset), leader_epoch);
        if self.unreadable_since.take().is_some() {
            self.backoff.reset();
        }
        Ok(start)
    }
}

fn is_remote_error(error: Option<&Refusal>) -> bool {
    error.is_some_and(|error| error.reason() == reason::REMOTE_UNAVAILABLE)
}

fn epoch_of(header: &BatchHeader) -> Option<u64> {
    u64::try_from(header.leader_epoch).ok()
}

/// A discontinuity between the expected offset and the one received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) expected: i64,
    pub(crate) found: i64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use highwater_wire::batch::{BatchBuilder, Compression, stamped_prefix};

    use crate::env::Env;

    fn batch(base_offset: i64, records: u32) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::None);
        for _ in 0..records {
            builder.push(0, None, Some(b"v"), &[]).unwrap();
        }
        let batch = builder.build().unwrap();
        let mut stamped = stamped_prefix(&batch, base_offset, 1).to_vec();
        stamped.extend_from_slice(&batch[16..]);
        Bytes::from(stamped)
    }

    fn message(batches: Vec<Bytes>, next_offset: i64) -> v1::FetchedBatch {
        v1::FetchedBatch { batches, next_offset, ..Default::default() }
    }

    fn cursor_at(offset: i64) -> Cursor {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let now = Env::new(runtime.handle().clone(), Some(1)).now();
        Cursor::new(Start::Offset(offset), now)
    }

    #[test]
    fn contiguous_batches_advance_the_position() {
        let mut cursor = cursor_at(10);
        assert_eq!(cursor.on_batches(&message(vec![batch(10, 3), batch(13, 2)], 15)), Ok(10));
        assert_eq!(cursor.on_batches(&message(vec![], 15)), Ok(15));
        assert_eq!(cursor.next, Start::Offset(15));
    }

    #[test]
    fn first_batch_may_start_before_the_position() {
        let mut cursor = cursor_at(11);
        assert_eq!(cursor.on_batches(&message(vec![batch(10, 3)], 13)), Ok(11));
        assert_eq!(cursor.next, Start::Offset(13));
    }

    #[test]
    fn gap_is_detected_before_between_and_after_batches() {
        let cases = [
            (message(vec![batch(11, 1)], 12), Gap { expected: 10, found: 11 }),
            (message(vec![batch(10, 1), batch(12, 1)], 13), Gap { expected: 11, found: 12 }),
            (message(vec![batch(10, 1)], 12), Gap { expected: 11, found: 12 }),
            (message(vec![], 11), Gap { expected: 10, found: 11 }),
            (message(vec![Bytes::from_static(b"short")], 11), Gap { expected: 10, found: -1 }),
        ];
        for (message, gap) in cases {
            let mut cursor = cursor_at(10);
            assert_eq!(cursor.on_batches(&message), Err(gap));
            assert_eq!(cursor.next, Start::Offset(10), "the position is unchanged");
        }
    }

    #[test]
    fn compaction_gaps_are_skipped_but_overlaps_are_rejected() {
        let gaps = |batches, next_offset| v1::FetchedBatch {
            has_gaps: true,
            ..message(batches, next_offset)
        };
        let mut cursor = cursor_at(10);
        assert_eq!(cursor.on_batches(&gaps(vec![batch(12, 1), batch(20, 2)], 22)), Ok(10));
        assert_eq!(cursor.on_batches(&gaps(vec![], 30)), Ok(22));
        assert_eq!(cursor.next, Start::Offset(30));
        for wrong in [gaps(vec![batch(30, 2), batch(31, 1)], 32), gaps(vec![], 29)] {
            assert!(cursor.on_batches(&wrong).is_err());
        }
    }

    #[test]
    fn assignment_past_the_position_is_a_gap_unless_it_belongs_to_an_earlier_seek() {
        let assigned = |offset| v1::Assigned { offset, ..Default::default() };
        let mut cursor = cursor_at(10);
        cursor.pending_assignments = 2;
        assert_eq!(cursor.on_assigned(&assigned(99)), Ok(false));
        assert_eq!(cursor.on_assigned(&assigned(12)), Err(Gap { expected: 10, found: 12 }));
        cursor.next = Start::Latest;
        assert_eq!(cursor.on_assigned(&assigned(12)), Ok(true));
        assert_eq!(cursor.next, Start::Offset(12));
        assert!(cursor.is_resolved());
    }
}
