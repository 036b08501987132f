//! The worker, which drives many cores.
//!
//! Each iteration drains the inbox, steps and ticks the cores, and submits their proposals. It then
//! sends one request to the syncer, one batch to each peer node, and the responses to clients. It
//! never waits for an fsync or a socket.

mod flush;
mod inputs;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_storage::DiskReserve;
use highwater_wire::internal::PeerBatch;
use tokio::sync::mpsc;

pub(crate) use self::flush::Output;
use super::delayed_commits::DelayedCommits;
use super::file_tasks::{FileTask, FileTasks, SharedJournal};
use super::id_map::IdMap;
use super::input::{Input, MaySync, Queue};
use super::peer_heartbeats::{Change, Liveness, PeerHeartbeats};
use super::pending_requests::PendingRequests;
use super::sync_pacer::SyncUrgency;
use super::syncer::{InlineSyncPermit, SyncRequest, Syncer};
use super::worker_replica::Replica;
use crate::env::Clock;
use crate::metrics::{Metrics, WriteStage};
use crate::replica::cleanup::retention;
use crate::replica::core::{Core, Effects, Proposal, ProposalBody};
use crate::replica::files::full_disk::DiskMonitor;
use crate::replica::options::{PeerSender, SegmentTransfer};
use crate::time::{ClusterClock, TimeReport};

/// Retention checks between two deletions of acknowledged records within a segment.
const ACKNOWLEDGED_TRIM_CHECKS: u32 = 9;
/// Ticks between attempts to refill the disk reserve.
const RESERVE_TICKS: u64 = 8;
/// Ticks between refreshes of the follower state that a leader publishes.
const FOLLOWERS_TICKS: u64 = 4;
/// Ticks between clock readings sent to peers. The first is sent when a peer becomes reachable.
const SEND_CLOCK_TICKS: u64 = 32;
/// Ticks between writes of log progress to the journal. The recorded progress reveals lost entries
/// when a log is opened.
const PROGRESS_TICKS: u64 = 16;

/// The action that the calling thread must take after an iteration.
pub(crate) enum IterationResult {
    Nothing,
    /// Sync immediately. The syncer is blocked until then.
    SyncInline(InlineSyncPermit),
    /// The worker has stopped.
    Stopped,
}

/// A set of cores and their pending requests.
pub struct Worker {
    pub inbox: Arc<dyn Queue>,
    pub(crate) syncer: Arc<Syncer>,
    pub(crate) file_tasks: FileTasks,
    pub(crate) journal: Arc<SharedJournal>,
    pub outbox: Arc<dyn PeerSender>,
    pub clock: Arc<dyn Clock>,
    pub(crate) cluster_clock: Arc<ClusterClock>,
    pub metrics: Arc<Metrics>,
    pub(crate) pulls: mpsc::UnboundedSender<SegmentTransfer>,
    pub tick: Duration,
    pub(crate) retention_check: Duration,
    pub reserve: Arc<DiskReserve>,
    /// How often the reserve had been released at the last tick.
    pub(crate) reserve_requests: u64,
    pub(crate) disk: DiskMonitor,
    pub(crate) fatal: Arc<dyn Fn(String) + Send + Sync>,
    pub(crate) leader_changed: Arc<dyn Fn(u64, u64, u64) + Send + Sync>,
    /// This worker does the node's periodic work: it sends the time and refills the disk reserve.
    pub(crate) is_first: bool,
    /// Boxed, because the table is partly empty and the values are large.
    pub(crate) replicas: IdMap<Box<Replica>>,
    pub(crate) pending: PendingRequests,
    /// The groups that this iteration must flush.
    pub dirty: Vec<u64>,
    /// Groups with log progress to record in the journal.
    pub(crate) groups_with_progress: Vec<u64>,
    /// Groups due for a retention check: periodically all of them, and size-limited ones when they
    /// start a new segment.
    pub(crate) retention_due: Vec<u64>,
    /// From this time on, the replicas' settings may be too old to delete events by.
    pub(crate) retention_deadline: Duration,
    /// The groups that tick.
    pub(crate) awake: BTreeSet<u64>,
    /// This worker's share of the node's gauge of sleeping replicas.
    pub(crate) asleep_reported: usize,
    /// Sleeping groups, by the tick of their next check. Some may have woken since.
    pub(crate) wake_timers: BTreeMap<u64, Vec<u64>>,
    pub(crate) heartbeats: Arc<PeerHeartbeats>,
    pub(crate) liveness: Liveness,
    pub election_ticks: u32,
    pub feature_level: u32,
    /// See `Engine::defend_logs`.
    pub defends_logs: bool,
    pub(crate) ticks: u64,
    /// A copy of `ticks` for other threads.
    pub(crate) shared_ticks: Arc<AtomicU64>,
    /// The number of quarantines so far, readable by other threads.
    pub(crate) quarantines: Arc<AtomicU64>,
    /// Commit messages that have not been sent yet.
    pub(crate) delayed_commits: DelayedCommits,
    pub(crate) next_tick: Duration,
    pub(crate) next_retention: Duration,
    /// The input buffer, reused between iterations.
    pub inputs: Vec<Input>,
    pub(crate) output: Output,
    /// When the current iteration started.
    pub now: Duration,
}

impl Worker {
    /// Returns the time until the next tick or delayed commit is due.
    pub(crate) fn until_due(&self) -> Duration {
        let due_at =
            self.delayed_commits.due_at().map_or(self.next_tick, |at| at.min(self.next_tick));
        due_at.saturating_sub(self.clock.monotonic())
    }

    /// Returns the worker's groups in ascending order.
    pub(crate) fn groups(&self) -> Vec<u64> {
        let mut groups: Vec<u64> = self.replicas.keys().copied().collect();
        groups.sort_unstable();
        groups
    }

    /// Runs one iteration over all queued inputs. On the worker's own thread, it also
    /// ticks and applies retention.
    pub(crate) fn run_once(&mut self, may_sync: MaySync, on_own_thread: bool) -> IterationResult {
        let mut inputs = std::mem::take(&mut self.inputs);
        let arrivals = self.inbox.take(&mut inputs);
        self.now = self.clock.monotonic();
        if let Some(arrived_at) = arrivals.write {
            self.metrics.write_stage(WriteStage::Inbox, arrived_at, self.now);
        }
        let urgency = inputs.iter().filter_map(Input::sync_urgency).max();
        for input in inputs.drain(..) {
            if self.handle(input).is_break() {
                self.finish();
                return IterationResult::Stopped;
            }
        }
        self.inputs = inputs;
        let now = self.now;
        if on_own_thread && now >= self.next_tick {
            // Tick only once after a stall, so that the stall is not mistaken for missed
            // heartbeats.
            self.next_tick = now + self.tick;
            self.tick();
        }
        if on_own_thread && now >= self.next_retention {
            self.next_retention = now + self.retention_check;
            self.retention_due = self.groups();
        }
        if on_own_thread {
            self.apply_retention();
        }
        self.propose();
        let none_delayed = self.delayed_commits.due_at().is_none();
        let result = self.flush(may_sync, urgency.unwrap_or(SyncUrgency::Awaited));
        if let Some(synced_at) = arrivals.synced {
            self.metrics.write_stage(WriteStage::Respond, synced_at, self.clock.monotonic());
        }
        let started_delaying = none_delayed && self.delayed_commits.due_at().is_some();
        if !on_own_thread && (started_delaying || !self.retention_due.is_empty()) {
            self.inbox.wake();
        }
        result
    }

    /// Calls a core and marks it for this iteration's flush.
    pub(crate) fn with_core(&mut self, group: u64, call: impl FnOnce(&mut Core, &mut Effects)) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            call(&mut replica.core, &mut replica.effects);
            mark_dirty(&mut self.dirty, replica);
        }
    }

    /// Calls every core, and marks those that the call woke up.
    fn for_each_core(&mut self, mut call: impl FnMut(&mut Core, &mut Effects)) {
        for group in self.groups() {
            let Some(replica) = self.replicas.get_mut(&group) else { continue };
            let was_asleep = replica.core.is_asleep();
            call(&mut replica.core, &mut replica.effects);
            if was_asleep && !replica.core.is_asleep() {
                mark_dirty(&mut self.dirty, replica);
            }
        }
    }

    fn tick(&mut self) {
        self.ticks += 1;
        self.shared_ticks.store(self.ticks, Ordering::Relaxed);
        if self.is_first {
            self.refill_reserve();
        }
        for change in self.liveness.tick(&self.heartbeats, self.election_ticks) {
            match change {
                Change::Unresponsive(node) => {
                    self.for_each_core(|core, effects| core.node_unresponsive(node, effects));
                }
                Change::Responsive(node) => {
                    self.for_each_core(|core, effects| core.node_responsive(node, effects));
                    if self.is_first {
                        self.send_clock([node]);
                    }
                }
            }
        }
        self.check_wake_timers();
        if self.ticks.is_multiple_of(PROGRESS_TICKS) {
            self.record_progress();
        }
        if self.is_first && self.ticks.is_multiple_of(SEND_CLOCK_TICKS) {
            self.send_clock(self.liveness.live().iter().copied());
        }
        let asleep = self.replicas.len() - self.awake.len();
        self.metrics.replicas_asleep_changed(self.asleep_reported, asleep);
        self.asleep_reported = asleep;
        let mut elections_started = 0;
        for group in &self.awake {
            let Some(replica) = self.replicas.get_mut(group) else { continue };
            if replica.tick(self.liveness.live()) {
                mark_dirty(&mut self.dirty, replica);
            }
            // Staggered, so that thousands of groups do not all refresh on the same tick.
            let is_due = (self.ticks + group).is_multiple_of(FOLLOWERS_TICKS);
            // A move waits to see its learner catch up.
            if (is_due || replica.core.has_learners()) && replica.core.is_leader() {
                *replica.shared.followers.lock() = replica.core.followers();
                if is_due && replica.lacks_mirror_stop() {
                    self.retention_due.push(*group);
                }
            }
            let elections = replica.core.elections();
            elections_started += elections - replica.elections_counted;
            replica.elections_counted = elections;
        }
        self.metrics.elections_started(elections_started);
    }

    /// Records the progress of logs that have advanced, repeating until they are fully committed. A
    /// file thread does the write, because the journal may have to start a new file.
    fn record_progress(&mut self) {
        let mut reached = Vec::with_capacity(self.groups_with_progress.len());
        self.groups_with_progress.retain(|group| {
            let Some(replica) = self.replicas.get_mut(group) else { return false };
            let (now, is_fully_committed) = replica.core.log_progress();
            reached.push((replica.core.journal_key(), now));
            replica.has_progress = !is_fully_committed;
            replica.has_progress
        });
        if !reached.is_empty() {
            self.file_tasks.submit(0, FileTask::RecordProgress(reached));
        }
    }

    /// Sends the wall-clock time to peers, which derive the cluster time from it.
    fn send_clock(&self, nodes: impl IntoIterator<Item = u64>) {
        let TimeReport { clock_ms, cluster_time_ms } = self.cluster_clock.report();
        for node in nodes {
            self.outbox.send(node, PeerBatch { clock_ms, cluster_time_ms, ..PeerBatch::default() });
        }
    }

    /// Renews or ends the sleep of replicas whose timers have expired.
    fn check_wake_timers(&mut self) {
        let later = self.wake_timers.split_off(&(self.ticks + 1));
        for group in std::mem::replace(&mut self.wake_timers, later).into_values().flatten() {
            let Some(replica) = self.replicas.get_mut(&group) else { continue };
            if replica.wake_timer.has_expired(self.ticks) {
                replica.core.sleep_expired(self.liveness.live(), &mut replica.effects);
                mark_dirty(&mut self.dirty, replica);
            }
        }
    }

    /// Refills the disk reserve once there is space, which lets publishing resume.
    fn refill_reserve(&mut self) {
        let requests = self.reserve.requests();
        if std::mem::replace(&mut self.reserve_requests, requests) != requests {
            // Another worker may be about to retry a write in the space that it just released.
            return;
        }
        let was_intact = self.reserve.is_intact();
        let needs_no_refill = was_intact && !self.reserve.polls_free_space();
        if needs_no_refill || !self.ticks.is_multiple_of(RESERVE_TICKS) {
            return;
        }
        match self.reserve.refill() {
            Ok(()) if was_intact => {}
            Ok(()) => tracing::info!("the disk space reserve is restored"),
            Err(error) if was_intact => {
                tracing::warn!(%error, "the disk is nearly full; publishing is paused until space is freed");
            }
            Err(error) => tracing::debug!(%error, "the disk is still full"),
        }
    }

    fn propose(&mut self) {
        let now_ms = self.cluster_clock.wall_ms();
        for group in &self.dirty {
            let Some(replica) = self.replicas.get_mut(group) else { continue };
            if !replica.proposals.is_empty() {
                let proposals = replica.proposals.drain(..);
                replica.core.propose(proposals, now_ms, &mut replica.effects);
            }
            if !replica.read_index_tokens.is_empty() {
                let read_index_tokens = std::mem::take(&mut replica.read_index_tokens);
                replica.core.read_index(read_index_tokens, &mut replica.effects);
            }
        }
    }

    fn apply_retention(&mut self) {
        if self.retention_due.is_empty() {
            return;
        }
        let now = retention::CheckTime {
            wall_ms: self.cluster_clock.retention_ms(),
            monotonic: self.now,
        };
        let trim_delay = match self.disk.is_nearly_full() {
            true => Duration::ZERO,
            false => self.retention_check.saturating_mul(ACKNOWLEDGED_TRIM_CHECKS),
        };
        for group in std::mem::take(&mut self.retention_due) {
            let Some(replica) = self.replicas.get_mut(&group) else { continue };
            replica.retention_checked_at = replica.core.log_mut().active_first_index();
            let wait_ms = replica.shared.transaction_wait_ms.load(Ordering::Relaxed);
            replica.core.waiting_letters_from = replica.shared.held_letters(&replica.settings);
            let proposal = retention::check(
                &mut replica.core,
                &replica.settings,
                wait_ms,
                now,
                &mut replica.future_segments,
                &mut replica.effects,
            );
            let keys_from =
                replica.core.recent_keys.needed_from().map_or(u64::MAX, |(_, offset)| offset);
            replica.shared.recent_keys_from.store(keys_from, Ordering::Relaxed);
            mark_dirty(&mut self.dirty, replica);
            if replica.lacks_mirror_stop() {
                let token = self.pending.unused_token();
                replica.proposals.push(Proposal { token, body: ProposalBody::MirrorStop });
            }
            if self.now >= self.retention_deadline {
                continue;
            }
            let trim = replica.acknowledged_trim.check(&mut replica.core, wait_ms, now, trim_delay);
            if let Some(offset) = proposal.max(trim) {
                let token = self.pending.unused_token();
                let body = ProposalBody::AdvanceLogStart(offset);
                replica.proposals.push(Proposal { token, body });
                mark_dirty(&mut self.dirty, replica);
            }
        }
    }

    /// Writes the hard state and progress of stopping replicas to the journal.
    fn save<'a>(&self, cores: impl Iterator<Item = &'a Core>) {
        let known = cores.map(|core| {
            let key = core.journal_key();
            ((key, core.hard_state()), (key, core.log_progress().0))
        });
        let (states, reached): (Vec<_>, Vec<_>) = known.unzip();
        let mut journal = self.journal.lock();
        if let Err(error) = journal.put(&states).and_then(|()| journal.record_progress(&reached)) {
            tracing::warn!(%error, "cannot save the hard states of stopping replicas");
        }
    }

    /// Saves all hard states on shutdown, which speeds up the next start and lets it detect lost
    /// entries.
    fn finish(&mut self) {
        self.save(self.groups().iter().map(|group| &self.replicas[group].core));
        self.syncer.submit(SyncRequest { journal: true, ..SyncRequest::default() }, MaySync::No);
    }
}

fn mark_dirty(dirty: &mut Vec<u64>, replica: &mut Replica) {
    if !replica.dirty {
        replica.dirty = true;
        dirty.push(replica.shared.group);
    }
}
