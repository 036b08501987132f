//! The state machine that copies one partition: what to request from the source, and what to append.
//!
//! It runs ahead of the log, so that the next fetch overlaps the previous append. If an append
//! fails, the driver discards the machine and builds another from the log.

use bytes::Bytes;
use highwater_wire::batch::{self, BatchHeader};

use super::batches::{SourceBatch, SourceBatches, has_missing_records};
use super::comparison::{Comparison, Outcome};
use super::tail::Tail;
use crate::mirrors::source::{
    Fetched, SourceEpochEnd, SourceError, SourceErrorKind, SourceResult, SourceSetting,
};
use crate::replica::{MirrorAppend, MirrorPosition, MirrorProgress};

const NO_EPOCH: i32 = -1;
/// The most offsets in one gap batch.
const GAP_OFFSETS_MAX: u32 = i32::MAX.unsigned_abs();
/// The most offsets and batches that are taken from one response. The rest is fetched again.
const STEP_OFFSETS_MAX: u64 = 64 * GAP_OFFSETS_MAX as u64;
pub(super) const STEP_WRITES_MAX: usize = 16_384;
/// A shorter delay than this is not a stall, whatever `delete.retention.ms` is.
const STALL_MS_MIN: i64 = 10_000;
/// How far the stored time of catching up may trail. Any topic may become compacted at the source.
const CAUGHT_UP_AGE_MS_MAX: i64 = 3_600_000;
/// How long the source's settings count as current while the copy is behind.
const SETTINGS_AGE_MS_MAX: i64 = STALL_MS_MIN / 2;
/// How long the source may withhold committed records before that is reported.
const STARVED_MS_MAX: i64 = 120_000;

/// What the leader knows about a partition at the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// `None` unless the latest request succeeded.
    pub source_high_watermark: Option<u64>,
    pub source_stable_offset: Option<u64>,
    pub source_start_offset: Option<u64>,
    /// The ticket of the latest requested comparison that these offsets follow, or 0.
    pub compared_ticket: u64,
    /// The leader epoch in which these offsets were fetched. The driver sets it.
    pub source_leader_epoch: Option<i32>,
    /// An error that is being retried.
    pub problem: Option<String>,
    /// Why copying cannot continue.
    pub failure: Option<String>,
}

impl Progress {
    pub(super) fn forget_offsets(&mut self) {
        self.source_high_watermark = None;
        self.source_stable_offset = None;
        self.source_start_offset = None;
        self.compared_ticket = 0;
        self.source_leader_epoch = None;
    }

    pub(super) fn check_invariants(&self) {
        let has_offsets = self.source_high_watermark.is_some();
        debug_assert_eq!(self.source_stable_offset.is_some(), has_offsets);
        debug_assert_eq!(self.source_start_offset.is_some(), has_offsets);
        debug_assert!(has_offsets || self.compared_ticket == 0, "{self:?}");
        debug_assert!(has_offsets || self.source_leader_epoch.is_none(), "{self:?}");
        debug_assert!(!has_offsets || self.failure.is_none(), "a failed copy has no lag: {self:?}");
    }
}

/// The request that a partition needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The end of this epoch, for [`PartitionCopy::on_epoch_end`].
    EpochEnd(i32),
    /// The log start and the high watermark, for [`PartitionCopy::on_bounds`].
    Bounds,
    /// The copy's own last records within these offsets, for [`PartitionCopy::on_tail`].
    Tail { from: u64, end: u64 },
    /// The records from this offset, for [`PartitionCopy::on_fetched`].
    Records(u64),
    /// The copy has failed.
    Nothing,
}

/// The changes to a log for one response.
#[derive(Debug, Default)]
pub struct Step {
    pub writes: Vec<MirrorAppend>,
    /// The new log start, to be set once `writes` are committed.
    pub trim_to: Option<u64>,
    /// The offset after the last gap among `writes` that a salvage has left.
    pub gap_end: Option<u64>,
}

/// Whether the source's log is known to contain the copy. Nothing is appended until it is.
#[derive(Debug)]
enum Continuity {
    /// An empty copy needs no comparison, and stays in this state until its first response.
    Unknown,
    Comparing(Box<Comparison>),
    Confirmed,
}

#[derive(Debug)]
pub struct PartitionCopy {
    /// The local leader epoch, on which every write is conditional.
    leader_epoch: u64,
    /// The log's end offset after all writes so far.
    end: u64,
    /// What the next write stores.
    stored: MirrorProgress,
    /// When the copy began, or last had all that the source had committed; 0 before it began.
    caught_up_ms: i64,
    /// The source's log start, once it has been found above `end`.
    source_start: u64,
    /// The topic's `delete.retention.ms`, if it is compacted.
    delete_retention_ms: Option<u64>,
    /// The same at the source, and when it was read. It may have changed while the copy was behind.
    source_delete_retention_ms: Option<(Option<u64>, i64)>,
    /// A stable offset of the source that the copy has yet to reach, and when it was read.
    catching_up_to: Option<(u64, i64)>,
    is_validated: bool,
    continuity: Continuity,
    /// The highest ticket with which a comparison was requested.
    ticket: u64,
    is_out_of_range: bool,
    has_new_error: bool,
    /// The offset of a batch that was unreadable once, perhaps only in transit.
    suspect_offset: Option<u64>,
    starved_since_ms: Option<i64>,
    fetch_sent_ms: Option<i64>,
    progress: Progress,
}

impl PartitionCopy {
    /// Continues a log from its leader's position.
    pub fn new(position: &MirrorPosition) -> Self {
        let stored = position.status.map(|status| status.progress).unwrap_or_default();
        let is_for_clients =
            position.status.map_or(position.log_end_offset > 0, |it| it.stopped_at.is_some());
        let failure = is_for_clients.then(|| "the partition has been opened to clients".to_owned());
        Self {
            leader_epoch: position.leader_epoch,
            end: position.log_end_offset,
            stored,
            caught_up_ms: stored.caught_up_ms,
            source_start: 0,
            delete_retention_ms: None,
            source_delete_retention_ms: None,
            catching_up_to: None,
            is_validated: false,
            continuity: Continuity::Unknown,
            ticket: 0,
            is_out_of_range: false,
            has_new_error: false,
            suspect_offset: None,
            starved_since_ms: None,
            fetch_sent_ms: None,
            progress: Progress { failure, ..Progress::default() },
        }
    }

    /// `None` means that the topic is not compacted.
    pub fn set_delete_retention_ms(&mut self, delete_retention_ms: Option<u64>) {
        self.delete_retention_ms = delete_retention_ms;
    }

    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    pub fn need(&self) -> Need {
        match self.stored.source_epoch {
            _ if self.progress.failure.is_some() => Need::Nothing,
            epoch @ 0.. if !self.is_validated => Need::EpochEnd(epoch),
            _ if self.is_out_of_range => Need::Bounds,
            _ if self.end > 0 && matches!(self.continuity, Continuity::Unknown) => {
                Need::Tail { from: self.stored.skipped_to_offset, end: self.end }
            }
            _ => Need::Records(self.fetch_offset()),
        }
    }

    /// Checks what must hold after any response, valid or not. It takes constant time.
    pub(super) fn check_invariants(&self) {
        self.progress.check_invariants();
        if self.progress.source_high_watermark.is_some() {
            debug_assert!(self.is_validated, "the offsets predate an error or election: {self:?}");
            debug_assert!(!self.is_out_of_range, "the offsets predate a rejection: {self:?}");
        }
        if self.caught_up_ms == 0 {
            debug_assert_eq!(self.stored.caught_up_ms, 0, "the copy has not begun");
            debug_assert_eq!(self.catching_up_to, None, "the copy has not begun");
        }
    }

    fn position(&self) -> u64 {
        self.end.max(self.source_start)
    }

    fn fetch_offset(&self) -> u64 {
        match &self.continuity {
            Continuity::Comparing(comparison) => comparison.position(),
            Continuity::Unknown | Continuity::Confirmed => self.position(),
        }
    }

    /// Compares the copy with the source again, unless that has begun for this ticket or a later one.
    pub fn request_comparison(&mut self, ticket: u64) {
        if ticket > self.ticket {
            (self.ticket, self.continuity) = (ticket, Continuity::Unknown);
        }
    }

    /// Must be called before reading from another leader, or in another leader epoch.
    pub fn on_leader_change(&mut self) {
        (self.is_validated, self.continuity) = (false, Continuity::Unknown);
        self.progress.forget_offsets();
    }

    /// Reports a failed request or connection. The source's log may change before the next one.
    pub fn on_error(&mut self, problem: String) {
        self.on_leader_change();
        (self.progress.problem, self.has_new_error) = (Some(problem), true);
    }

    /// Returns whether a request has failed since the last call, so that the next should wait.
    pub fn take_error(&mut self) -> bool {
        std::mem::take(&mut self.has_new_error)
    }

    fn fail(&mut self, why: String) {
        self.progress = Progress { failure: Some(why), ..Progress::default() };
    }

    /// Checks that the source's log still contains the copy (KIP-320).
    pub fn on_epoch_end(&mut self, result: SourceResult<Option<SourceEpochEnd>>) {
        let Need::EpochEnd(epoch) = self.need() else { return };
        match result {
            Ok(Some(found)) if found.end_offset < self.end => self.fail_truncated(found.end_offset),
            // A replica that was built from a compacted log may have no batch of an epoch.
            Ok(Some(found)) if found.epoch < epoch && self.delete_retention_ms.is_none() => {
                self.fail(format!(
                    "the source's log was truncated: it lost the events of leader epoch {epoch}"
                ));
            }
            // Highwater before feature level 6 cannot look up epochs.
            Ok(Some(_)) | Err(SourceError { kind: SourceErrorKind::Unsupported, .. }) => {
                self.is_validated = true;
            }
            Ok(None) => self.on_error(format!(
                "the source's leader does not know leader epoch {epoch}, which the copy has reached; if that lasts, the source was rolled back"
            )),
            Err(error) => self.on_error(error.message),
        }
    }

    fn fail_truncated(&mut self, to: u64) {
        let end = self.end;
        self.fail(format!(
            "the source's log was truncated to offset {to}, but the copy ends at {end}"
        ));
    }

    /// Finds out on which side of the source's log the position is.
    pub fn on_bounds(&mut self, start: u64, high_watermark: u64) {
        debug_assert_eq!(self.need(), Need::Bounds);
        let rejected = self.fetch_offset();
        (self.source_start, self.is_out_of_range) = (start, false);
        if high_watermark < self.end {
            return self.fail_truncated(high_watermark);
        }
        if let Continuity::Comparing(comparison) = &mut self.continuity {
            comparison.skip_to(start);
        }
        match self.fetch_offset() == rejected {
            true => self.on_error(format!(
                "the source does not serve offset {rejected}, which is within its log"
            )),
            false => self.conclude_comparison(),
        }
    }

    pub fn on_tail(&mut self, tail: Tail) {
        debug_assert!(matches!(self.need(), Need::Tail { .. }), "no tail was requested");
        self.continuity = Continuity::Comparing(Box::new(Comparison::new(tail, self.end)));
        self.conclude_comparison();
    }

    fn conclude_comparison(&mut self) {
        let Continuity::Comparing(comparison) = &self.continuity else { return };
        match comparison.outcome() {
            Outcome::Undecided => {}
            Outcome::Equal => self.continuity = Continuity::Confirmed,
            Outcome::Conflict(offset) => self.fail(format!(
                "the source's log differs from the copy at offset {offset}, so the source was rolled back"
            )),
            Outcome::Unreplaced(offset) => self.fail(format!(
                "the source's log differs from the copy at offset {offset}, and no later event has that key, so the source was rolled back or has purged tombstones that the copy lacks"
            )),
        }
    }

    /// Whether [`Self::on_settings`] must precede this response, which may lack a tombstone.
    pub fn needs_settings(&self, fetched: &Fetched, now_ms: i64) -> bool {
        let is_old = |(_, read_ms): (_, i64)| now_ms - read_ms > SETTINGS_AGE_MS_MAX;
        self.caught_up_ms != 0
            && now_ms - self.caught_up_ms > STALL_MS_MIN
            && self.source_delete_retention_ms.is_none_or(is_old)
            && has_missing_records(&fetched.records, self.position())
    }

    /// Takes the topic's current settings at the source.
    pub fn on_settings(&mut self, settings: &[SourceSetting], now_ms: i64) {
        let value = |name: &str| settings.iter().find(|it| it.name == name).map(|it| &it.value);
        let is_compacted = value("cleanup.policy").is_some_and(|it| it.contains("compact"));
        // -1 means that tombstones are kept.
        let retention_ms = value("delete.retention.ms").and_then(|it| it.parse::<u64>().ok());
        self.source_delete_retention_ms = Some((retention_ms.filter(|_| is_compacted), now_ms));
    }

    /// Dates the next response. If the process is paused, that is old by the time it is read.
    pub fn on_fetch_sent(&mut self, now_ms: i64) {
        self.fetch_sent_ms = Some(now_ms);
    }

    /// Reports that other partitions may have filled a response.
    pub fn on_large_response(&mut self) {
        self.starved_since_ms = None;
    }

    pub fn on_fetched(&mut self, result: SourceResult<Fetched>, now_ms: i64) -> Step {
        let mut step = Step::default();
        let Need::Records(position) = self.need() else { return step };
        if self.end == 0 {
            self.continuity = Continuity::Confirmed;
        }
        match result {
            Ok(fetched) if matches!(self.continuity, Continuity::Comparing(_)) => {
                self.compare(fetched, now_ms, &mut step);
            }
            // Another leader has kept more than the one that reported the start.
            Ok(fetched) if position > self.end && fetched.log_start_offset < position => {
                self.source_start = fetched.log_start_offset;
                self.continuity = Continuity::Unknown;
            }
            Ok(fetched) => self.copy(fetched, now_ms, &mut step),
            Err(SourceError { kind: SourceErrorKind::OffsetOutOfRange, .. }) => {
                self.is_out_of_range = true;
                self.progress = Progress::default();
            }
            Err(SourceError { kind: SourceErrorKind::UnreadableBatch, message }) => {
                self.on_unreadable(position, &message);
            }
            Err(error) => self.on_error(error.message),
        }
        if let Some(offset) = step.trim_to {
            debug_assert!(offset <= self.source_start, "M1: the source still has trimmed records");
            debug_assert!(!step.writes.is_empty(), "a trim takes effect only after a write");
        }
        step
    }

    fn on_unreadable(&mut self, offset: u64, why: &str) {
        let why = format!("the source's batch at offset {offset} cannot be copied: {why}");
        match self.suspect_offset.replace(offset) == Some(offset) {
            true => self.fail(why),
            false => self.on_error(why),
        }
    }

    /// Continues the comparison. If the logs are equal, it copies the rest of the response.
    fn compare(&mut self, fetched: Fetched, now_ms: i64, step: &mut Step) {
        let is_compacted = self.stall_ms().is_some();
        let Continuity::Comparing(comparison) = &mut self.continuity else { return };
        let from = comparison.position();
        let advanced = comparison.advance(fetched.clone(), is_compacted);
        let position = comparison.position();
        if let Err(error) = advanced {
            return self.on_unreadable(position, &error.to_string());
        }
        // Only the next record can show whether compaction has removed the source's last batches.
        let is_level = is_compacted
            && fetched.records.is_empty()
            && [fetched.stable_offset, fetched.high_watermark] == [self.end; 2]
            && comparison.allows_empty_rest();
        self.source_start = self.source_start.min(fetched.log_start_offset);
        self.progress = Progress::default();
        self.conclude_comparison();
        match self.continuity {
            _ if self.progress.failure.is_some() => {}
            Continuity::Confirmed if from <= self.end => self.copy(fetched, now_ms, step),
            Continuity::Confirmed | Continuity::Unknown => {}
            Continuity::Comparing(_) if is_level => self.copy(fetched, now_ms, step),
            // The log is shorter, unless a new leader's watermark trails it. Its bounds decide.
            Continuity::Comparing(_) if position == from && fetched.high_watermark < self.end => {
                self.is_out_of_range = true;
            }
            Continuity::Comparing(_) => self.track_starvation(position == from, now_ms),
        }
    }

    fn copy(&mut self, fetched: Fetched, now_ms: i64, step: &mut Step) {
        debug_assert!(
            matches!(self.continuity, Continuity::Confirmed) || fetched.records.is_empty(),
            "M1: records are appended only to a copy that the source's log contains"
        );
        let (old_end, start) = (self.end, self.position());
        let (stable, high_watermark) = (fetched.stable_offset, fetched.high_watermark);
        // A new leader's watermark can trail its log, and would show no lag.
        let is_current = high_watermark >= old_end;
        self.is_validated = true;
        self.progress = Progress {
            source_high_watermark: is_current.then_some(high_watermark),
            source_stable_offset: is_current.then_some(stable),
            source_start_offset: is_current.then_some(fetched.log_start_offset),
            compared_ticket: if is_current { self.ticket } else { 0 },
            ..Progress::default()
        };
        // Unless the source is empty, its first batch may begin below its log start.
        let reached = match start > old_end && start >= high_watermark {
            true => self.skip_towards(start),
            false => self.copy_batches(SourceBatches::new(fetched), now_ms, step),
        };
        self.write_gaps(reached, batch::gap, step);
        if start > old_end && self.end > old_end {
            step.trim_to = Some(start.min(self.end));
        }
        if self.progress.source_high_watermark.is_some() {
            let sent_ms = self.fetch_sent_ms.take().unwrap_or(now_ms).max(1);
            self.track_catching_up(stable, old_end <= self.source_start, sent_ms, step);
            self.track_starvation(self.end == old_end && start < stable, now_ms);
        }
    }

    /// Returns the offset after the last batch. Any offsets from `end` to there have no records.
    fn copy_batches(&mut self, mut batches: SourceBatches, now_ms: i64, step: &mut Step) -> u64 {
        let may_miss_tombstones = self.end > self.source_start && self.is_stalled(now_ms);
        let (old_end, mut reached) = (self.end, self.end);
        while step.writes.len() < STEP_WRITES_MAX {
            let SourceBatch { offsets, source_epoch, is_incomplete, is_loss, records } =
                match batches.next_from(reached) {
                    Ok(Some(batch)) => batch,
                    Ok(None) => break,
                    Err(error) => {
                        self.on_unreadable(reached.max(self.source_start), &error.to_string());
                        break;
                    }
                };
            if may_miss_tombstones && (is_incomplete || offsets.start > reached) {
                self.fail(format!(
                    "the source has compacted events from offset {reached} on while the copy was behind for longer than delete.retention.ms, so tombstones may be missing"
                ));
                break;
            }
            if offsets.start - old_end > STEP_OFFSETS_MAX {
                if reached == old_end {
                    reached = self.skip_towards(offsets.start);
                }
                break;
            }
            self.count_skipped(reached, offsets.end);
            self.stored.source_epoch = source_epoch.max(NO_EPOCH);
            if is_loss {
                // A marker has only the last of the lost offsets.
                self.write_gaps(reached, batch::gap, step);
                self.write_gaps(offsets.end, batch::loss, step);
                step.gap_end = Some(offsets.end);
            } else if records.is_some() {
                self.write_gaps(offsets.start, batch::gap, step);
                step.writes.push(self.write(records));
                // The log assigns offsets itself, and would accept a batch at the wrong ones.
                assert_eq!(self.end, offsets.end, "M1: a batch keeps the source's offsets");
            }
            reached = offsets.end;
        }
        reached
    }

    /// Passes offsets for which the source has no batch, and so no epoch. Returns how far.
    fn skip_towards(&mut self, offset: u64) -> u64 {
        let reached = offset.min(self.end + STEP_OFFSETS_MAX);
        self.count_skipped(self.end, reached);
        self.stored.source_epoch = NO_EPOCH;
        reached
    }

    /// What the source had deleted before the copy began does not count.
    fn count_skipped(&mut self, from: u64, to: u64) {
        let (from, to) = (from.max(self.stored.skipped_to_offset), to.min(self.source_start));
        if self.caught_up_ms != 0 && from < to {
            self.stored.skipped_offsets += to - from;
            self.stored.skipped_to_offset = to;
        }
    }

    fn stall_ms(&self) -> Option<i64> {
        // Either value may have applied while the copy was behind.
        let at_source = self.source_delete_retention_ms.and_then(|(retention_ms, _)| retention_ms);
        let retention_ms = self.delete_retention_ms.into_iter().chain(at_source).min()?;
        Some(i64::try_from(retention_ms).unwrap_or(i64::MAX).max(STALL_MS_MIN))
    }

    /// A tombstone that the copy lacks was stable no earlier than `caught_up_ms`, and the source
    /// keeps it for `delete.retention.ms` from then.
    fn is_stalled(&self, now_ms: i64) -> bool {
        self.caught_up_ms != 0 && self.stall_ms().is_some_and(|it| now_ms - self.caught_up_ms > it)
    }

    /// `was_empty` means that the copy had no record that an earlier tombstone could delete.
    fn track_catching_up(&mut self, stable: u64, was_empty: bool, sent_ms: i64, step: &mut Step) {
        if self.end < self.source_start {
            return;
        }
        let (target, read_at_ms) = *self.catching_up_to.get_or_insert((stable, sent_ms));
        if self.end >= stable || was_empty || self.caught_up_ms == 0 {
            (self.caught_up_ms, self.catching_up_to) = (sent_ms, None);
        } else if self.end >= target {
            (self.caught_up_ms, self.catching_up_to) = (read_at_ms, None);
        }
        // An entry wakes the Raft group, so the stored time may trail by a tenth of the limit.
        let age_ms = self.caught_up_ms - self.stored.caught_up_ms;
        let age_ms_max = (self.stall_ms().unwrap_or(i64::MAX) / 10).min(CAUGHT_UP_AGE_MS_MAX);
        if self.stored.caught_up_ms == 0 || age_ms > age_ms_max {
            self.stored.caught_up_ms = self.caught_up_ms;
            step.writes.push(self.write(None));
        }
    }

    /// An empty response does not prove that offsets are missing: quotas, size limits and tiered
    /// storage cause it too. So they are never skipped.
    fn track_starvation(&mut self, is_starved: bool, now_ms: i64) {
        self.starved_since_ms = is_starved.then(|| self.starved_since_ms.unwrap_or(now_ms));
        if self.starved_since_ms.is_some_and(|since_ms| now_ms - since_ms > STARVED_MS_MAX) {
            self.progress.problem = Some(format!(
                "the source sends no events from offset {} on: check its quotas, or publish an event there if compaction has removed the last ones",
                self.fetch_offset()
            ));
        }
    }

    fn write_gaps(&mut self, to: u64, empty_batch: fn(u32) -> Bytes, step: &mut Step) {
        debug_assert!(self.end <= to, "the copy is never truncated");
        while self.end < to {
            let offsets = u32::try_from(to - self.end).unwrap_or(u32::MAX);
            let gap = empty_batch(offsets.min(GAP_OFFSETS_MAX));
            let header = BatchHeader::read(&gap).expect("a gap is a valid batch");
            step.writes.push(self.write(Some((gap, header))));
        }
    }

    fn write(&mut self, batch: Option<(Bytes, BatchHeader)>) -> MirrorAppend {
        if let Some((_, header)) = &batch {
            debug_assert!(
                !(header.is_idempotent() || header.is_transactional() || header.is_control()),
                "a copied batch has no producer, and is not a marker: {header:?}"
            );
        }
        let base_offset = self.end;
        self.end += batch.as_ref().map_or(0, |(_, header)| u64::from(header.offset_span()));
        MirrorAppend { leader_epoch: self.leader_epoch, base_offset, progress: self.stored, batch }
    }
}
