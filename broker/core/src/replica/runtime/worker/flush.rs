//! The end of a worker's iteration: it merges the effects of the cores that ran into one sync
//! request, one batch for each peer, and the responses to clients.

use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_storage::HardState;
use highwater_wire::internal::{GroupMessage, PeerBatch};
use litemap::LiteMap;

use super::{IterationResult, Worker};
use crate::metrics::{Metrics, WriteStage};
use crate::replica::convert;
use crate::replica::core::OutboundMessage;
use crate::replica::runtime::file_tasks::FileTask;
use crate::replica::runtime::input::{GroupSyncPoint, Input, MaySync};
use crate::replica::runtime::pending_requests::TokenResponse;
use crate::replica::runtime::sync_pacer::SyncUrgency;
use crate::replica::runtime::syncer::SyncRequest;
use crate::replica::runtime::worker_replica::Replica;
use crate::replica::watch::Wakeups;

/// Payload bytes at which a peer batch is sent and a new one started.
const PEER_BATCH_BYTES: usize = 3 << 20;

/// The merged effects of an iteration. It is empty between iterations, but keeps its buffers.
#[derive(Default)]
pub(crate) struct Output {
    sync: SyncRequest,
    hard_states: Vec<(u64, HardState)>,
    /// Raft messages, each with its destination node and its group.
    messages: Vec<(u64, u64, OutboundMessage)>,
    /// The batch for each node, and its payload bytes.
    batches: LiteMap<u64, (PeerBatch, usize)>,
    responses: Vec<TokenResponse>,
}

impl Worker {
    /// Executes an iteration's effects. The sync starts first, and runs while messages and
    /// responses are sent.
    pub(super) fn flush(&mut self, may_sync: MaySync, urgency: SyncUrgency) -> IterationResult {
        let (mut output, mut dirty) = (take(&mut self.output), take(&mut self.dirty));
        // A reader of many partitions wakes once, after all of them are published.
        let mut readers = Wakeups::default();
        for group in dirty.drain(..) {
            self.collect(group, &mut output, &mut readers);
        }
        let is_replicating = output.messages.iter().any(|it| !it.2.message.entries.is_empty());
        for (group, outbound) in self.delayed_commits.take_due(self.now, is_replicating) {
            let node =
                self.replicas.get(&group).and_then(|it| it.core.node_of(outbound.message.to));
            output.messages.extend(node.map(|node| (node, group, outbound)));
        }
        self.batch_messages(&mut output, urgency);
        let now = self.clock.monotonic();
        let mut request = take(&mut output.sync);
        (request.backlog.urgency, request.requested_at) = (urgency, now);
        if request.backlog.entries > 0 {
            self.metrics.append_done(request.backlog.bytes, request.backlog.entries);
            self.metrics.write_stage(WriteStage::Append, self.now, now);
        }
        // Do not sync inline if that would delay outgoing messages or responses.
        let has_output = !output.responses.is_empty() || !output.batches.is_empty();
        let sync_inline = urgency == SyncUrgency::Awaited && !has_output;
        let may_sync = if sync_inline { may_sync } else { MaySync::No };
        let result = self.start_sync(request, &take(&mut output.hard_states), may_sync);
        if matches!(result, IterationResult::Stopped) {
            return result;
        }
        for (node, (batch, bytes)) in take(&mut output.batches) {
            if batch != PeerBatch::default() {
                self.send(node, batch, bytes);
            }
        }
        self.pending.respond(output.responses.drain(..), now, &self.metrics);
        drop(readers);
        (self.output, self.dirty) = (output, dirty);
        result
    }

    /// Moves a replica's effects to `output`, publishes its state, and updates whether it ticks.
    fn collect(&mut self, group: u64, output: &mut Output, readers: &mut Wakeups) {
        let Some(replica) = self.replicas.get_mut(&group).map(Box::as_mut) else { return };
        replica.dirty = false;
        let (core, effects) = (&mut replica.core, &mut replica.effects);
        if let Some(persist) = effects.persist.take() {
            output.hard_states.extend(persist.hard_state.map(|it| (core.journal_key(), it)));
            let (number, point) = (persist.number, persist.point);
            output.sync.points.push(GroupSyncPoint { group, number, point });
        }
        for checkpoint in take(&mut effects.checkpoints) {
            let task =
                FileTask::Checkpoint(core.files().clone(), core.reader(), Box::new(checkpoint));
            output.sync.checkpoints.push((group, task));
        }
        if let Some(discard) = effects.discard.take() {
            let worker = Arc::clone(&self.inbox);
            self.file_tasks.submit(group, FileTask::Discard { group, discard, worker });
        }
        for discarded in take(&mut effects.discarded) {
            self.file_tasks.submit(group, FileTask::Remove(discarded));
        }
        if let Some(failure) = effects.failure.take() {
            self.metrics.findings().record_failure(*failure);
        }
        if effects.appended_entries > 0 {
            output.sync.backlog.bytes += take(&mut effects.appended_bytes);
            output.sync.backlog.entries += take(&mut effects.appended_entries);
            if !replica.has_progress {
                replica.has_progress = true;
                self.groups_with_progress.push(group);
            }
            if replica.settings.retention_bytes.is_some()
                && core.log_mut().active_first_index() != replica.retention_checked_at
            {
                self.retention_due.push(group);
            }
        }
        for outbound in effects.messages.drain(..) {
            // Every node waits for metadata commits, so never delay those.
            let to_send = if core.has_state_machine() {
                Some(outbound)
            } else {
                self.delayed_commits.delay_if_commit_only(group, outbound, self.now)
            };
            if let Some(outbound) = to_send
                && let Some(node) = core.node_of(outbound.message.to)
            {
                output.messages.push((node, group, outbound));
            }
        }
        for ack in effects.appended.drain(..) {
            if let Some(node) = core.node_of(ack.to_replica) {
                output.batches.entry(node).or_default().0.appended.push(ack);
            }
        }
        for quiesce in take(&mut effects.quiesces) {
            if let Some(node) = core.node_of(quiesce.to_replica) {
                output.batches.entry(node).or_default().0.quiesces.push(quiesce);
            }
        }
        output.responses.append(&mut effects.responses);
        if let Some(tick) = replica.wake_timer.update(core, self.ticks) {
            self.wake_timers.entry(tick).or_default().push(group);
        }
        match (replica.is_ticking, core.is_asleep()) {
            (false, false) => _ = self.awake.insert(group),
            (true, true) => _ = self.awake.remove(&group),
            _ => {}
        }
        replica.is_ticking = !core.is_asleep();
        replica.trim_buffers();
        publish(replica, &self.metrics, &*self.leader_changed, &self.quarantines, readers);
    }

    /// Adds the Raft messages to their nodes' batches, and sends the batches that become full.
    fn batch_messages(&self, output: &mut Output, urgency: SyncUrgency) {
        for (node, group, outbound) in output.messages.drain(..) {
            let (batch, bytes) = output.batches.entry(node).or_default();
            *bytes += outbound.message.entries.iter().map(|it| it.data.len()).sum::<usize>();
            batch.may_delay_sync = urgency == SyncUrgency::Background;
            batch.messages.push(GroupMessage {
                group_id: group,
                message: Some(convert::to_wire(outbound.message)),
                wants_appended: outbound.wants_appended,
            });
            if *bytes >= PEER_BATCH_BYTES {
                self.send(node, take(batch), take(bytes));
            }
        }
    }

    fn send(&self, node: u64, batch: PeerBatch, bytes: usize) {
        let messages = batch.messages.len() as u64;
        if self.outbox.send(node, batch) {
            self.metrics.raft_messages_sent(messages, bytes as u64);
        } else {
            self.metrics.raft_messages_dropped(messages);
            self.inbox.push(Input::Unreachable { node });
        }
    }

    fn start_sync(
        &mut self,
        mut request: SyncRequest,
        hard_states: &[(u64, HardState)],
        may_sync: MaySync,
    ) -> IterationResult {
        if !hard_states.is_empty() {
            if let Err(error) = self.journal.lock().put(hard_states) {
                // Without the journal, no vote may be cast and no entry of a new term acknowledged.
                (self.fatal)(format!("the hard-state journal cannot be written: {error}"));
                return IterationResult::Stopped;
            }
            request.journal = true;
        }
        if !request.journal && request.checkpoints.is_empty() && request.points.is_empty() {
            return IterationResult::Nothing;
        }
        let permit = self.syncer.submit(request, may_sync);
        permit.map_or(IterationResult::Nothing, IterationResult::SyncInline)
    }
}

/// Publishes a replica's changed state to readers and request routing.
fn publish(
    replica: &mut Replica,
    metrics: &Metrics,
    leader_changed: &(dyn Fn(u64, u64, u64) + Send + Sync),
    quarantines: &AtomicU64,
    readers: &mut Wakeups,
) {
    replica.shared.durable_applied.store(replica.core.durable_applied_index(), Ordering::Release);
    if let Some(members) = replica.core.take_changed_members() {
        *replica.shared.members.write() = Arc::new(members);
        *replica.shared.followers.lock() = replica.core.followers();
    }
    if let Some(transactions) = replica.core.take_changed_transactions() {
        *replica.shared.transactions.lock() = transactions;
    }
    let now = replica.core.view();
    let mut before = now;
    replica.shared.view.send_if_modified(|view| {
        before = std::mem::replace(view, now);
        replica.shared.watchers.view_changed(&before, &now, readers);
        // Notifying takes eight locks, and most readers use `watchers` instead.
        before != now && replica.shared.view.receiver_count() > 0
    });
    if (before.leader, before.term, before.is_leader) != (now.leader, now.term, now.is_leader) {
        metrics.leader_changes(u64::from(before.leader != now.leader && now.leader != 0));
        let node = replica.core.leader_node().unwrap_or(0);
        leader_changed(replica.shared.group, node, now.term);
        *replica.shared.followers.lock() = replica.core.followers();
    }
    if let Some(quarantine) = replica.core.quarantined() {
        if let Some(conflict) = replica.core.conflict() {
            _ = replica.shared.conflict.set(conflict);
        }
        if replica.shared.quarantined.set(quarantine.clone()).is_ok() {
            quarantines.fetch_add(1, Ordering::Relaxed);
        }
    }
}
