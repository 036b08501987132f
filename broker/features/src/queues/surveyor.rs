//! Reads a queue's backlog for the machine's survey: which events match the queue's filter, and which
//! offsets have no event. It decodes no value, and keeps no record.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_filter::DeliveryFilter;
use highwater_wire::batch::{BatchHeader, is_loss};
use highwater_wire::dead_letter::is_redriven_copy;

use super::leader::{Leader, Running};
use super::machine::{Exclusion, Exclusions, Missing, Queue, SurveyRequest, Waiting};
use super::reader::unreadable;
use crate::cluster::QueueId;
use crate::error::BrokerError;
use crate::replica::{Source, Visible};

/// Records this near the end of the log are in memory, and are read without changing threads.
const RECENT_OFFSETS_MAX: u64 = 2_000;
/// How much is examined before other tasks get a turn, and the size of a read of recent records.
const SLICE_BYTES: u64 = 256 << 10;
/// The size of other reads. A step also ends after this many decompressed bytes.
const STEP_BYTES: u64 = 2 << 20;
/// A step ends once it has found this many ranges.
const STEP_RANGES_MAX: usize = 1_024;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Whether the survey should continue although no request waits for it. Within the `remote` offsets
/// it stays near the deliveries, or every new leader would download the whole backlog to count it.
pub(super) fn is_due(queue: &mut Queue, remote: &Range<u64>) -> bool {
    queue.wants_survey() && !queue.is_survey_far_ahead_in(remote)
}

/// Surveys until the queue wants no more, or a step has failed and its backoff has passed.
pub(super) async fn run(leader: Arc<Leader>, id: QueueId) {
    let remote = leader.handle.replica_view().remote_offsets();
    if let Err(error) = survey_while(&leader, id, |queue| is_due(queue, &remote)).await {
        tracing::debug!(%error, "cannot read a queue's backlog; will retry");
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

/// Surveys while `is_wanted` holds, and the machine has something to read. Cancel safe.
pub(super) async fn survey_while(
    leader: &Leader,
    id: QueueId,
    is_wanted: impl Fn(&mut Queue) -> bool + Copy,
) -> Result<(), BrokerError> {
    loop {
        match step(leader, id, is_wanted).await {
            Ok(true) => tokio::task::coop::consume_budget().await,
            Ok(false) => return Ok(()),
            Err(BrokerError::NotCached { offset }) => leader.handle.download(offset).await?,
            Err(error) => return Err(error),
        }
    }
}

/// Examines the next part of the backlog if `is_wanted` holds, and returns whether there was one.
pub(super) async fn step(
    leader: &Leader,
    id: QueueId,
    is_wanted: impl Fn(&mut Queue) -> bool + Copy,
) -> Result<bool, BrokerError> {
    let next = |running: &mut Running| {
        let queue = running.machine.queue(id)?;
        let request = if is_wanted(queue) { queue.survey_request() } else { None };
        Some((request?, Arc::clone(running.resources.get(&id)?)))
    };
    let Some((_, resources)) = leader.with_running(next)?.flatten() else { return Ok(false) };
    let _surveying = resources.surveying.lock().await;
    let Some((request, _)) = leader.with_running(next)?.flatten() else { return Ok(true) };
    match examine(leader, &request, None).await {
        Ok(mut findings) if findings.end > request.offsets.start => {
            findings.flush();
            leader.notify(id, |queue| queue.surveyed(&request, findings.end, findings.found));
        }
        Ok(_) => return Err(not_readable()),
        // Retention has overtaken the read, and the next one starts later.
        Err(BrokerError::OffsetOutOfRange { .. })
            if leader.handle.log_start_offset() > request.offsets.start => {}
        Err(error) => return Err(error),
    }
    Ok(true)
}

/// Adds to `count` the messages before `end` that have not failed, except those that match `spared`.
/// If it fails or is cancelled, `count` is a lower bound.
pub(super) async fn count_messages(
    leader: &Leader,
    waiting: &Waiting,
    end: u64,
    spared: Option<&DeliveryFilter>,
    count: &mut u64,
) -> Result<(), BrokerError> {
    for mut request in waiting.reads.clone() {
        let end = end.min(request.offsets.end);
        while request.offsets.start < end {
            let next = waiting.unfailed.within(request.offsets.start..end).next();
            let Some(Range { start, .. }) = next else { break };
            request.offsets.start = start;
            let mut findings = match examine(leader, &request, spared).await {
                Ok(findings) if findings.end > start => findings,
                Ok(_) => return Err(not_readable()),
                Err(BrokerError::NotCached { offset }) => {
                    leader.handle.download(offset).await?;
                    continue;
                }
                Err(error) => return Err(error),
            };
            findings.flush();
            for range in waiting.unfailed.within(start..findings.end.min(end)) {
                *count += range.end - range.start - findings.found.count_within(range.clone());
            }
            request.offsets.start = findings.end;
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

fn not_readable() -> BrokerError {
    BrokerError::NotReady { why: "the backlog is not readable".into() }
}

/// Reads the start of `request`. The messages that match `spared` are excluded too.
async fn examine(
    leader: &Leader,
    request: &SurveyRequest,
    spared: Option<&DeliveryFilter>,
) -> Result<Findings, BrokerError> {
    let Visible { entries, next_offset, .. } = read(leader, request).await?;
    let (start, reader) = (request.offsets.start, leader.new_reader());
    let missing = Missing { is_lost: false, compacted_end: leader.handle.cleaned_offset() };
    let has_always_held = request.has_always_held;
    let mut findings = Findings { end: start, missing, has_always_held, ..Findings::default() };
    let (mut bytes, mut yield_at) = (0, SLICE_BYTES);
    for entry in entries {
        if findings.is_full() {
            return Ok(findings);
        }
        if is_loss(&entry.payload) {
            findings.missing_up_to(entry.base_offset);
            findings.add_missing(entry.end_offset(), Missing { is_lost: true, ..missing });
            continue;
        }
        // Mirrors and restores store a gap as a batch without records.
        if BatchHeader::read(&entry.payload)?.record_count == 0 || is_redriven_copy(&entry.payload)
        {
            findings.missing_up_to(entry.end_offset());
            continue;
        }
        if !request.kept.filters(request.filter.as_ref()) && spared.is_none() {
            findings.missing_up_to(entry.base_offset);
            findings.end = entry.end_offset();
            continue;
        }
        let parts = reader.split(entry.payload).await?;
        let first = parts.partition_point(|part| part.last_offset().cast_unsigned() < start);
        for part in &parts[first..] {
            let failure = part.records().and_then(|mut records| {
                let none = records.next_where(|it| {
                    let offset = it.offset.cast_unsigned();
                    let matches = |filter: &DeliveryFilter| filter.matches(it.key, it.headers());
                    let is_wanted =
                        request.is_message(offset, matches) && !spared.is_some_and(matches);
                    findings.event(offset, is_wanted);
                    false
                });
                none.transpose()
            });
            failure.map_err(|error| unreadable(findings.end, &error))?;
            bytes += part.decompressed_bytes() as u64;
            if bytes >= yield_at {
                yield_at = bytes + SLICE_BYTES;
                tokio::task::yield_now().await;
            }
            if bytes >= STEP_BYTES || findings.is_full() {
                return Ok(findings);
            }
        }
    }
    findings.missing_up_to(next_offset);
    Ok(findings)
}

async fn read(leader: &Leader, request: &SurveyRequest) -> Result<Visible, BrokerError> {
    let (handle, from, visibility) =
        (leader.handle.clone(), request.offsets.start, request.visibility);
    let read = move |bytes_max| handle.read_visible(from, bytes_max, Source::Leader, visibility);
    if leader.handle.high_watermark() <= from + RECENT_OFFSETS_MAX {
        return read(SLICE_BYTES);
    }
    let outcome = leader.deps().tasks.run_blocking(move || read(STEP_BYTES)).await;
    outcome.map_err(|error| BrokerError::Internal(format!("reading a backlog failed: {error}")))?
}

/// What one step has found, in offset order.
#[derive(Default)]
struct Findings {
    found: Exclusions,
    /// The latest run of filtered events, which is not in `found` yet.
    filtered: Range<u64>,
    /// The first offset that was not examined.
    end: u64,
    missing: Missing,
    has_always_held: bool,
}

impl Findings {
    fn event(&mut self, offset: u64, is_match: bool) {
        if offset < self.end {
            return;
        }
        self.missing_up_to(offset);
        self.end = offset + 1;
        if !is_match {
            if self.filtered.end != offset {
                self.flush();
                self.filtered.start = offset;
            }
            self.filtered.end = self.end;
        }
    }

    /// Records that the offsets from `self.end` to `end` have no event.
    fn missing_up_to(&mut self, end: u64) {
        self.add_missing(end, self.missing);
    }

    fn add_missing(&mut self, end: u64, missing: Missing) {
        if end > self.end {
            self.found.insert_missing(self.end..end, missing, self.has_always_held);
            self.end = end;
        }
    }

    fn flush(&mut self) {
        self.found.insert(std::mem::take(&mut self.filtered), Exclusion::Filtered);
    }

    fn is_full(&self) -> bool {
        self.found.range_count() >= STEP_RANGES_MAX
    }
}
