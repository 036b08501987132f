//! A round of a forward scan: one step in each partition, with one request at a time to each leader.
//!
//! A partition that cannot be read is left out of the page, so that it holds up no other.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::stream::{self, FuturesUnordered, StreamExt};

use super::step::Step;
use super::{Assembly, LANE_BYTES_MAX, READ_CONCURRENCY, Scan};
use crate::cluster::{NodeId, group_by_node};
use crate::error::BrokerError;
use crate::service::consume::many_partitions::SLICE_BYTES_MAX;
use crate::service::cursors::CursorService;
use crate::service::cursors::cursor::LogPosition;
use crate::service::cursors::read::{
    ELECTION_WAIT_MAX, LEADER_BACKOFF, ReadOutcome, RequestBounds, is_leader_unavailable,
    is_transient, leader_of, no_response, unavailable,
};
use crate::service::error::CallError;
use crate::service::schemas::decoding::DecodedRecord;

/// Up to this many partitions, a page is merged from all. Beyond, it ends as soon as it is full.
const MERGED_PARTITIONS_MAX: usize = 256;
/// The size of one leader's response.
const RESPONSE_BYTES_MAX: usize = 512 << 10;
/// How long the other partitions' records wait for a slow leader, or for an election.
const STRAGGLER_WAIT_MAX: Duration = Duration::from_secs(2);

/// The partitions that a page leaves out, and the last cause.
#[derive(Default)]
pub(super) struct Unavailable {
    partitions: BTreeSet<u32>,
    cause: Option<CallError>,
}

impl Unavailable {
    /// Returns the partitions. A page without progress fails instead: it would look like the end.
    pub(super) fn into_partitions(
        self,
        topic: &str,
        has_progress: bool,
    ) -> Result<Vec<u32>, CallError> {
        let partitions: Vec<u32> = self.partitions.into_iter().collect();
        match self.cause {
            _ if has_progress || partitions.is_empty() => Ok(partitions),
            Some(cause) if !is_leader_unavailable(&cause) => Err(cause),
            cause => Err(unavailable(topic, &partitions, cause)),
        }
    }
}

impl Assembly {
    /// Whether a page of very many partitions is full, although not all of them have been read.
    pub(super) fn has_enough(&self) -> bool {
        let matched = || self.lanes.iter().map(|lane| lane.matched.len()).sum::<usize>();
        self.lanes.len() > MERGED_PARTITIONS_MAX
            && (matched() >= self.bounds.records_max || self.was_trimmed())
    }

    fn was_trimmed(&self) -> bool {
        let is_left_out = |partition| self.unavailable.partitions.contains(partition);
        self.lanes.iter().any(|lane| lane.is_closed && !is_left_out(&lane.partition))
    }

    fn leave_out(&mut self, partition: u32) {
        self.lane(partition).is_closed = true;
        self.unavailable.partitions.insert(partition);
    }
}

/// What one request to a leader has yielded. The other partitions are requested again.
#[derive(Default)]
struct LeaderSteps {
    steps: Vec<(u32, Step)>,
    matched_bytes: usize,
    /// The partitions to retry once they have a leader that responds.
    leaderless: Vec<u32>,
    /// The partitions that lack memory or the object store.
    failed: Vec<u32>,
    cause: Option<CallError>,
}

impl LeaderSteps {
    fn push(&mut self, partition: u32, step: Step) {
        self.matched_bytes += step.matched.iter().map(DecodedRecord::memory_bytes).sum::<usize>();
        self.steps.push((partition, step));
    }

    /// Records a transient error, and returns any other.
    fn fail(&mut self, partitions: &[u32], error: CallError) -> Result<(), CallError> {
        if is_leader_unavailable(&error) {
            self.leaderless.extend(partitions);
        } else if is_transient(&error) {
            self.failed.extend(partitions);
        } else {
            return Err(error);
        }
        self.cause = Some(error);
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.matched_bytes >= LANE_BYTES_MAX
    }
}

impl CursorService {
    /// Takes one step in each of the `open` partitions, or leaves it out of the page.
    pub(super) async fn round_forward(
        &self,
        scan: Scan<'_>,
        page: &mut Assembly,
        mut open: Vec<(u32, LogPosition)>,
        records: u32,
    ) -> Result<(), CallError> {
        let is_merged = page.lanes.len() <= MERGED_PARTITIONS_MAX;
        if !is_merged {
            // Each page begins elsewhere, so that busy partitions do not fill them all.
            let sum = open.iter().fold(0_i64, |sum, (_, at)| sum.wrapping_add(at.offset));
            let first = crc32c::crc32c(&sum.to_le_bytes()) as usize % open.len();
            open.rotate_left(first);
        }
        let (started_at, mut backoff) = (self.clock.monotonic(), LEADER_BACKOFF);
        let (mut has_response, mut is_first) = (false, true);
        while !open.is_empty() {
            let timeout = if is_first || page.has_progress() {
                STRAGGLER_WAIT_MAX
            } else {
                ELECTION_WAIT_MAX
            };
            let (mut done, leaderless) =
                self.request_steps(scan, page, &open, records, timeout).await?;
            let now = self.clock.monotonic();
            if page.needed_bytes.is_some()
                || (!is_merged
                    && page.has_progress()
                    && (page.has_enough() || page.is_at_limit(now)))
            {
                page.unavailable.partitions.extend(leaderless);
                return Ok(());
            }
            (has_response, is_first) = (has_response || !done.is_empty(), false);
            let wait_max = if page.has_progress() { STRAGGLER_WAIT_MAX } else { ELECTION_WAIT_MAX };
            let is_only_waiting = done.len() + leaderless.len() == open.len();
            for partition in leaderless {
                let is_hopeless = has_response && !self.has_majority(scan.topic, partition);
                if is_hopeless || now >= started_at + wait_max {
                    page.leave_out(partition);
                    done.insert(partition);
                }
            }
            open.retain(|(partition, _)| !done.contains(partition));
            if is_only_waiting && !open.is_empty() {
                tokio::time::sleep(backoff.next_delay()).await;
            }
        }
        Ok(())
    }

    /// Sends one request to each leader, and adds the steps to the page. Returns the partitions
    /// that are done for this round, and those without a leader that responds.
    async fn request_steps(
        &self,
        scan: Scan<'_>,
        page: &mut Assembly,
        open: &[(u32, LogPosition)],
        records: u32,
        timeout: Duration,
    ) -> Result<(BTreeSet<u32>, Vec<u32>), CallError> {
        let view = self.node.shared_view();
        let (mut done, mut leaderless, mut routed) = (BTreeSet::new(), Vec::new(), Vec::new());
        for &(partition, position) in open {
            match leader_of(&view, scan.topic, partition) {
                Some(leader) => routed.push((leader, (partition, position))),
                None => leaderless.push(partition),
            }
        }
        let mut responses = FuturesUnordered::new();
        for (leader, positions) in group_by_node(routed) {
            responses.push(self.steps_at(scan, leader, positions, records, timeout));
        }
        while let Some(response) = responses.next().await {
            let response = response?;
            for (partition, step) in response.steps {
                page.add_step(partition, step);
                done.insert(partition);
            }
            for partition in response.failed {
                page.leave_out(partition);
                done.insert(partition);
            }
            leaderless.extend(response.leaderless);
            page.unavailable.cause = response.cause.or(page.unavailable.cause.take());
            if !self.fit(&scan.topic.name, page) {
                break;
            }
        }
        Ok((done, leaderless))
    }

    /// Takes a step in as many of one leader's partitions as fit into memory.
    async fn steps_at(
        &self,
        scan: Scan<'_>,
        leader: NodeId,
        positions: Vec<(u32, LogPosition)>,
        records: u32,
        timeout: Duration,
    ) -> Result<LeaderSteps, CallError> {
        let bounds = RequestBounds {
            bytes_max: RESPONSE_BYTES_MAX,
            records_max: records,
            wait: Duration::ZERO,
        };
        // Only another node can be slow while the rest of the cluster is not.
        let timeout = if leader == self.node.id() { Duration::MAX } else { timeout };
        let read = self.read_at_leader(scan.topic, leader, &positions, bounds);
        let read = tokio::time::timeout(timeout, read).await;
        let (mut result, mut to_fetch) = (LeaderSteps::default(), BTreeSet::new());
        let outcomes = match read.unwrap_or_else(|_| Err(no_response(leader).into())) {
            Ok(outcomes) => outcomes,
            Err(error) => {
                let partitions: Vec<u32> = positions.iter().map(|it| it.0).collect();
                return result.fail(&partitions, error).map(|()| result);
            }
        };
        for (partition, outcome) in outcomes {
            match outcome {
                ReadOutcome::Slice(_) if result.is_full() => {}
                ReadOutcome::Slice(slice) => {
                    result.push(partition, self.step_forward(scan, slice).await?);
                }
                ReadOutcome::NeedsFetch => _ = to_fetch.insert(partition),
                ReadOutcome::NotLeader => {
                    result.fail(&[partition], BrokerError::NotLeader { leader: None }.into())?;
                }
            }
        }
        let mut positions = positions;
        positions.retain(|(partition, _)| to_fetch.contains(partition));
        let mut fetches = stream::iter(positions)
            .map(|(partition, from)| async move {
                let fetch = self.fetch_slice(scan.topic, partition, from, records, SLICE_BYTES_MAX);
                match self.while_alive(leader, fetch).await {
                    Ok(slice) => (partition, self.step_forward(scan, slice).await),
                    Err(error) => (partition, Err(error)),
                }
            })
            .buffer_unordered(READ_CONCURRENCY)
            .boxed();
        while !result.is_full()
            && let Some((partition, step)) = fetches.next().await
        {
            match step {
                Ok(step) => result.push(partition, step),
                Err(error) => result.fail(&[partition], error)?,
            }
        }
        Ok(result)
    }
}
