//! The start of a worker's iteration: it passes each input to its replica.
//!
//! An input for a replica that was removed is dropped, which closes its response channel.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_storage::{StagedCompaction, StorageError};
use highwater_wire::internal::{AppendedAck, PeerBatch, Quiesce};
use raft::eraftpb::Message;
use tokio::sync::oneshot;

use super::{Worker, mark_dirty};
use crate::error::BrokerError;
use crate::replica::cleanup::retention::RetentionInputs;
use crate::replica::core::{Core, DurableDiscard, Proposal, ProposalBody};
use crate::replica::options::{PartitionSettings, SegmentTransfer};
use crate::replica::runtime::input::{GroupSyncPoint, Input};
use crate::replica::runtime::responder::Responder;
use crate::replica::runtime::worker_replica::Replica;
use crate::replica::watch::Wakeups;

impl Worker {
    /// Handles one input. Breaks if the worker must stop.
    #[inline]
    pub(super) fn handle(&mut self, input: Input) -> ControlFlow<()> {
        match input {
            // From peers.
            Input::Step { group, node, message, wants_appended, urgency: _ } => {
                self.step(group, node, message, wants_appended);
            }
            Input::PeerAppended { node, ack } => self.peer_appended(node, &ack),
            Input::Quiesce { node, incoming } => self.step_quiesce(node, &incoming),
            Input::Unreachable { node } => self.unreachable(node),
            Input::Disconnected { node } => self.disconnected(node),

            // Requests that need the Raft group.
            Input::Propose { group, body, response } => self.queue_proposal(group, body, response),
            Input::ReadIndex { group, response } => self.queue_read_index(group, response.into()),
            Input::Transfer { group, to, response } => self.transfer(group, to, response),
            Input::RaiseTerm { group, term } => {
                self.with_core(group, |core, effects| core.raise_term(term, effects));
            }

            // Queries of this replica's state.
            Input::Progress { group, response } => {
                let _ = response.send(self.replicas.get(&group).and_then(|it| it.core.progress()));
            }
            Input::Producers { group, response } => {
                self.query(group, response, Core::describe_producers);
            }
            Input::Queues { group, response } => {
                self.query(group, response, |core| core.queue_states().clone());
            }
            Input::QueueFloors { group, response } => {
                self.query(group, response, Core::queue_floors)
            }
            Input::RelayOwners { group, response } => {
                self.query(group, response, Core::relay_owners)
            }
            Input::MirrorPosition { group, response } => {
                self.query(group, response, Core::mirror_position);
            }
            Input::RetentionInputs { group, response } => self.query_retention(group, response),

            // From background threads.
            Input::Synced(points) => self.synced(points),
            Input::Discard { group, stored } => self.discard(group, stored),
            Input::Seal { group, done } => self.seal(group, done),
            Input::Compacted { group, staged, done } => self.install_compacted(group, staged, done),
            Input::Received { group, message, staged } => {
                self.step_snapshot(group, message, staged)
            }
            Input::Damaged { group, why } => self.quarantine_corrupt(group, why),

            // From the engine.
            Input::Add(replica) => self.add(replica),
            Input::Remove { group, done } => self.remove(group, done),
            Input::Configure { group, settings } => self.configure(group, settings),
            Input::FeatureLevel(level) => self.set_feature_level(level),
            Input::DefendLogs => {
                self.defends_logs = true;
                self.replicas.values_mut().for_each(|it| it.core.defend_log());
            }
            Input::RetentionDeadline(deadline) => self.retention_deadline = deadline,
            Input::Stop => return ControlFlow::Break(()),
        }
        ControlFlow::Continue(())
    }

    #[inline]
    fn step(&mut self, group: u64, node: u64, message: Message, wants_appended: bool) {
        let Some(message) = self.defer_if_files_needed(group, node, message) else { return };
        self.with_core(group, |core, effects| {
            let from = message.from;
            let checked = core.check_sender_node(from, node);
            let outcome = checked.and_then(|()| core.step(message, wants_appended, effects));
            log_rejection(group, from, outcome);
        });
    }

    /// Steps a snapshot that waited for its compacted segments.
    fn step_snapshot(
        &mut self,
        group: u64,
        message: Message,
        staged: Result<StagedCompaction, String>,
    ) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.is_fetching_segments = false;
        }
        match staged {
            Ok(staged) => self.with_core(group, |core, effects| {
                let from = message.from;
                log_rejection(group, from, core.step_snapshot(message, staged, effects));
            }),
            Err(why) => {
                // The leader will send a new snapshot.
                tracing::warn!(group, %why, "the compacted segments of a snapshot could not be fetched");
            }
        }
    }

    fn peer_appended(&mut self, node: u64, ack: &AppendedAck) {
        self.with_core(ack.group_id, |core, effects| {
            let checked = core.check_sender_node(ack.from_replica, node);
            let outcome = checked.map(|()| core.peer_appended(ack, effects));
            log_rejection(ack.group_id, ack.from_replica, outcome);
        });
    }

    fn step_quiesce(&mut self, node: u64, incoming: &Quiesce) {
        self.with_core(incoming.group_id, |core, effects| {
            let checked = core.check_sender_node(incoming.from_replica, node);
            let outcome = checked.map(|()| core.step_quiesce(incoming, effects));
            log_rejection(incoming.group_id, incoming.from_replica, outcome);
        });
    }

    fn unreachable(&mut self, node: u64) {
        for replica in self.replicas.values_mut().filter(|replica| replica.core.is_leader()) {
            let members = replica.core.nodes().iter().filter(|(_, on)| **on == node);
            let replicas_on_node: Vec<u64> = members.map(|(id, _)| *id).collect();
            for id in replicas_on_node {
                replica.core.peer_unreachable(id);
            }
        }
    }

    fn disconnected(&mut self, node: u64) {
        self.for_each_core(|core, effects| core.leader_lost(node, effects));
    }

    #[inline]
    fn queue_proposal(&mut self, group: u64, body: ProposalBody, response: Responder) {
        if let Some((token, replica)) = self.register_request(group, response) {
            replica.proposals.push(Proposal { token, body });
        }
    }

    fn queue_read_index(&mut self, group: u64, response: Responder) {
        if let Some((token, replica)) = self.register_request(group, response) {
            replica.read_index_tokens.push(token);
        }
    }

    fn transfer(&mut self, group: u64, to: Option<u64>, response: oneshot::Sender<Option<u64>>) {
        let mut chosen = None;
        self.with_core(group, |core, effects| chosen = core.transfer_leadership(to, effects));
        let _ = response.send(chosen);
    }

    fn query<T>(&self, group: u64, response: oneshot::Sender<T>, read: impl FnOnce(&Core) -> T) {
        if let Some(replica) = self.replicas.get(&group) {
            let _ = response.send(read(&replica.core));
        }
    }

    fn query_retention(&mut self, group: u64, response: oneshot::Sender<RetentionInputs>) {
        if let Some(replica) = self.replicas.get_mut(&group).filter(|it| it.core.is_leader()) {
            replica.core.waiting_letters_from = replica.shared.held_letters(&replica.settings);
            let wait_ms = replica.shared.transaction_wait_ms.load(Ordering::Relaxed);
            let now_ms = self.cluster_clock.retention_ms();
            let _ = response.send(replica.core.retention_inputs(wait_ms, now_ms));
        }
    }

    fn synced(&mut self, points: Vec<GroupSyncPoint>) {
        for GroupSyncPoint { group, number, point } in points {
            self.with_core(group, |core, effects| core.persisted(number, &point, effects));
        }
    }

    fn discard(&mut self, group: u64, stored: Result<Box<DurableDiscard>, StorageError>) {
        self.with_core(group, |core, effects| core.discard(stored.map(|stored| *stored), effects));
    }

    fn seal(&mut self, group: u64, done: oneshot::Sender<()>) {
        self.with_core(group, Core::seal);
        let _ = done.send(());
    }

    fn install_compacted(
        &mut self,
        group: u64,
        staged: StagedCompaction,
        done: oneshot::Sender<bool>,
    ) {
        let mut is_installed = false;
        self.with_core(group, |core, effects| {
            is_installed = core.install_compacted(staged, effects)
        });
        let _ = done.send(is_installed);
    }

    fn quarantine_corrupt(&mut self, group: u64, why: String) {
        self.with_core(group, |core, effects| core.quarantine_corrupt(why, effects));
    }

    fn add(&mut self, mut replica: Box<Replica>) {
        let group = replica.shared.group;
        self.awake.remove(&group);
        replica.core.set_feature_level(self.feature_level);
        if self.defends_logs {
            replica.core.defend_log();
        }
        self.replicas.insert(group, replica);
        self.with_core(group, Core::start);
    }

    fn remove(&mut self, group: u64, done: oneshot::Sender<()>) {
        self.awake.remove(&group);
        if let Some(replica) = self.replicas.remove(&group) {
            // Save the replica's progress, so that a later reopening knows which entries were
            // durable.
            self.save([&replica.core].into_iter());
            self.abandon(replica);
        }
        self.syncer.remove(group, done);
    }

    fn configure(&mut self, group: u64, settings: PartitionSettings) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.core.log_mut().set_segment_bytes(settings.segment_bytes);
            *replica.shared.settings.lock() = settings;
            replica.settings = settings;
        }
    }

    fn set_feature_level(&mut self, level: u32) {
        self.feature_level = level;
        self.replicas.values_mut().for_each(|replica| replica.core.set_feature_level(level));
    }

    /// Registers a request and returns the token that its response will carry.
    fn register_request(&mut self, group: u64, response: Responder) -> Option<(u64, &mut Replica)> {
        let Some(replica) = self.replicas.get_mut(&group) else {
            response.send(Err(BrokerError::NotLeader { leader: None }));
            return None;
        };
        let token = self.pending.register(response, self.now);
        mark_dirty(&mut self.dirty, replica);
        Some((token, replica))
    }

    /// Returns the message, unless it is a snapshot whose compacted segments must be fetched first.
    fn defer_if_files_needed(
        &mut self,
        group: u64,
        from_node: u64,
        message: Message,
    ) -> Option<Message> {
        let Some(replica) = self.replicas.get_mut(&group) else { return Some(message) };
        let Some(manifest) = replica.core.segments_to_fetch(&message) else { return Some(message) };
        if replica.is_fetching_segments {
            return None;
        }
        tracing::info!(group, from_node, bytes = manifest.bytes(), "fetching compacted segments");
        let inbox = Arc::clone(&self.inbox);
        let transfer = SegmentTransfer {
            group,
            from_node,
            receiver: replica.shared.reader.compacted.receiver(manifest),
            done: Box::new(move |staged| inbox.push(Input::Received { group, message, staged })),
        };
        replica.is_fetching_segments = self.pulls.send(transfer).is_ok();
        None
    }

    /// Fails all pending requests of a removed replica.
    fn abandon(&mut self, mut replica: Box<Replica>) {
        replica.core.abandon(&mut replica.effects);
        for quiesce in std::mem::take(&mut replica.effects.quiesces) {
            if let Some(node) = replica.core.node_of(quiesce.to_replica) {
                self.outbox
                    .send(node, PeerBatch { quiesces: vec![quiesce], ..PeerBatch::default() });
            }
        }
        let proposals = replica.proposals.into_iter().map(|proposal| proposal.token);
        for token in proposals.chain(replica.read_index_tokens) {
            let rejection = BrokerError::NotLeader { leader: None };
            replica.effects.responses.push((token, Err(rejection)));
        }
        self.pending.respond(replica.effects.responses, self.now, &self.metrics);
        // Wake the readers that wait for its records.
        let mut wakeups = Wakeups::default();
        replica.shared.view.send_modify(|view| {
            view.is_leader = false;
            view.is_in_service = false;
            replica.shared.watchers.fire(&mut wakeups);
        });
    }
}

fn log_rejection(group: u64, from: u64, outcome: Result<(), String>) {
    if let Err(why) = outcome {
        tracing::debug!(group, from, %why, "rejected a message from a peer");
    }
}
