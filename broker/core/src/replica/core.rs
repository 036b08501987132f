//! The consensus core of one replica: Raft over a segment log.
//!
//! The core enforces ordering: what is appended before a message is sent, what is durable before it
//! is acknowledged, and which offsets a batch gets. It is synchronous: messages, ticks and
//! proposals go in, and [`Effects`] come out. It uses no clock, socket, thread or `await`, so it
//! runs in a plain `#[test]` and in the simulator.
//!
//! This file has the entry points for drivers (the worker, the simulator, tests). In `core/`,
//! `propose.rs` accepts proposals, `conditions.rs` checks their conditions, `ready.rs` handles
//! raft's `Ready`, `reads.rs` confirms leadership, `quiesce.rs` puts idle groups to sleep,
//! `discard.rs` drops old segments, `transactions.rs` derives the stable offset, `early_acks.rs`
//! acknowledges unsynced entries, `redundant_messages.rs` saves messages, `remote.rs` tracks what
//! is in the remote store, `agreement.rs` compares logs, `open.rs` creates and reopens a replica,
//! `salvage.rs` rewrites a damaged one, and `invariants.rs` has the assertions.

mod agreement;
#[cfg(test)]
mod agreement_tests;
mod conditions;
#[cfg(test)]
mod conditions_tests;
mod discard;
mod early_acks;
mod early_trims;
#[cfg(test)]
mod forged_message_tests;
#[cfg(test)]
mod full_disk_tests;
#[cfg(test)]
mod install_tests;
mod invariants;
mod members;
#[cfg(test)]
mod members_tests;
mod message_checks;
#[cfg(test)]
mod mirror_tests;
mod open;
mod proposal;
mod propose;
#[cfg(test)]
mod propose_tests;
mod quiesce;
mod reads;
#[cfg(test)]
mod reads_tests;
mod ready;
#[cfg(test)]
mod ready_tests;
mod rebuild;
mod recent_keys;
mod recovery;
mod redundant_messages;
mod remote;
#[cfg(test)]
mod remote_tests;
#[cfg(test)]
mod reopen_tests;
mod salvage;
#[cfg(test)]
mod salvage_tests;
#[cfg(test)]
mod start_fault_tests;
mod state;
#[cfg(any(test, feature = "test-util"))]
mod test_access;
#[cfg(test)]
pub(crate) mod test_group;
#[cfg(test)]
mod transaction_model;
#[cfg(test)]
mod transaction_model_tests;
mod transactions;
#[cfg(test)]
mod transactions_tests;
mod view;
mod waiters;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{
    Compacted, CompactedManifest, DiskReserve, HardState, Log, StagedCompaction, SyncPoint,
};
use highwater_wire::internal::{AppendedAck, Quiesce, ReplicaCheckpoint, ReplicaState};
use raft::eraftpb::{Message, MessageType};
use raft::{RawNode, StateRole};
use rand::RngExt;
use rand::rngs::SmallRng;

pub use conditions::Expectations;
pub(crate) use discard::{DiscardRequest, DiscardedSegments, DurableDiscard};
pub(crate) use open::{CoreConfig, NewCore, OpenError, check_retained, durable_floor};
pub use proposal::{Conditions, FirstSequence, MirrorAppend, RemoteChange};
pub(crate) use proposal::{Proposal, ProposalBody};
pub(crate) use quiesce::WakeTimer;
pub(crate) use salvage::{Salvage, SalvageContext};
pub use state::STATE_BYTES_MAX;
pub(crate) use transactions::UnstableTransaction;
pub(crate) use view::QueueFloors;
pub use view::{MirrorPosition, ReplicaView};
pub use waiters::Appended;
pub(crate) use waiters::{ClaimedFence, CoreResponse};

use self::agreement::Agreement;
use self::quiesce::Quiescence;
use self::reads::Reads;
use self::ready::AppendKind;
use self::state::PartitionState;
use self::transactions::EndingTransactions;
use self::waiters::Waiters;
use super::convert;
use super::envelope;
use super::files::checkpoint::ReplicaFiles;
use super::partition_reader::PartitionReader;
use super::raft_log::{LogTail, RaftLog, decode_snapshot};
use super::state::aborted_index::AbortedIndex;
use super::state::remote_pointer::SharedPointer;
use crate::error::BrokerError;
use crate::findings::{Finding, Kind, Step};

/// Maximum proposed but uncommitted bytes per group. It exceeds what producers can have in flight
/// on a node, so no batch is rejected while the group can commit.
pub(crate) const UNCOMMITTED_BYTES_MAX: u64 = 512 << 20;
/// Above this many uncommitted bytes, every batch is acknowledged only on commit, regardless of its
/// acks. A producer with weaker acks than `quorum-fsync` can thus run this far ahead of the disks,
/// and is then limited to their speed.
pub(crate) const EARLY_ACK_BYTES_MAX: u64 = 32 << 20;
/// Maximum entry bytes per append message. A larger entry is sent alone.
pub(crate) const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// Append messages in flight per peer and group.
pub(crate) const MESSAGES_IN_FLIGHT_MAX: usize = 16;
/// Maximum ticks to wait before campaigning once the connection to the leader has broken.
const LOST_LEADER_TICKS_MAX: usize = 4;
/// Largest command for a state machine.
const COMMAND_BYTES_MAX: usize = 1 << 20;
/// Maximum bytes of committed entries per `Ready`.
const COMMITTED_BYTES_MAX: u64 = 16 << 20;

const _: () = assert!(highwater_wire::batch::LARGE_BATCH_BYTES_MAX as u64 <= UNCOMMITTED_BYTES_MAX);
const _: () = assert!(MESSAGE_BYTES_MAX <= UNCOMMITTED_BYTES_MAX);

/// A replicated state machine. The metadata group has one; partitions do not.
pub trait StateMachine: Send {
    /// Applies a committed command. Must depend on nothing but the state and the command.
    fn apply(&mut self, index: u64, command: &Bytes) -> Bytes;
    /// Replaces the state with a snapshot taken after the command at `index`.
    fn restore(&mut self, index: u64, snapshot: &Bytes) -> Result<(), String>;
    /// Returns a snapshot of the whole state.
    fn image(&self) -> Bytes;
}

/// Work that the driver must do after calling the core, in this order: start persisting, send
/// messages, respond to clients.
#[derive(Debug, Default)]
pub struct Effects {
    /// State to fsync before calling [`Core::persisted`]. A later request covers all earlier ones.
    pub(crate) persist: Option<PersistRequest>,
    /// Checkpoints of derived state to write in the background.
    pub(crate) checkpoints: Vec<ReplicaCheckpoint>,
    /// State to store in the background before calling [`Core::discard`].
    pub discard: Option<Box<DiscardRequest>>,
    /// Segments whose files can be removed in the background.
    pub discarded: Vec<DiscardedSegments>,
    /// Raft messages to send immediately.
    pub messages: Vec<OutboundMessage>,
    /// Acknowledgements of entries that are appended but not yet fsynced, to send immediately.
    pub appended: Vec<AppendedAck>,
    /// Quiescence messages to send immediately.
    pub quiesces: Vec<Quiesce>,
    /// Responses to clients, by request token.
    pub responses: Vec<(u64, Result<CoreResponse, BrokerError>)>,
    /// The latest failure of a step that will be retried.
    pub(crate) failure: Option<Box<Finding>>,
    /// Bytes appended, for metrics.
    pub(crate) appended_bytes: u64,
    pub appended_entries: u64,
}

impl Effects {
    /// Logs a failure, and passes it on for the node's findings.
    #[cold]
    pub(crate) fn fail(
        &mut self,
        kind: Kind,
        group: u64,
        what: &str,
        error: &impl std::fmt::Display,
    ) {
        tracing::warn!(group, %error, "{what}");
        self.failure = Some(Box::new(kind.of_cluster(format!("{what}: {error}"))));
    }
}

/// Health shows this only while it keeps recurring. Between elections, the partitions look healthy.
fn unstable_leadership(node: u64) -> Finding {
    let cause =
        "its replicas keep losing their leadership, because their followers respond too late";
    Kind::LeadershipUnstable
        .of_node(node, cause)
        .advise("check its network and its load, or raise raft.election_ticks on all nodes")
        .remedy([Step::RepairNetwork(node)])
}

/// A Raft message to another replica of the group.
#[derive(Debug)]
pub struct OutboundMessage {
    pub message: Message,
    /// A producer is waiting with `acks=quorum`, so the receiver should acknowledge as soon as it
    /// has appended.
    pub wants_appended: bool,
}

/// A request to make the log and the hard state durable.
#[derive(Debug)]
pub(crate) struct PersistRequest {
    /// The `Ready` number to pass back to [`Core::persisted`].
    pub(crate) number: u64,
    /// The log files to fsync.
    pub(crate) point: SyncPoint,
    /// Hard state to write to the journal. It must be fsynced no later than the log.
    pub(crate) hard_state: Option<HardState>,
}

/// Why a replica is out of service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantine {
    /// A human-readable reason.
    pub why: String,
    /// A repair may return the replica to service: its data is corrupt, or a write lacked space or
    /// file descriptors.
    pub is_damage: bool,
}

/// A `Ready` that is being persisted, with the messages to send once it is durable.
struct UnpersistedReady {
    number: u64,
    /// The current term at the time of the `Ready`.
    term: u64,
    messages: Vec<Message>,
}

/// A leader's request for an acknowledgement as soon as its entries are appended.
struct AppendAckRequest {
    leader_term: u64,
    /// The last index of the append message. If the log has `entry_term` at this index, all earlier
    /// entries match too.
    index: u64,
    entry_term: u64,
}

/// The Raft state and log of one replica.
///
/// Invariants:
/// - Entries are in `log` before raft is notified of the append, and no acknowledgement claims more
///   durability than they have.
/// - `log_start <= stable_offset <= high_watermark <= log_end`. The high watermark is the end
///   offset of the last committed entry on this replica.
/// - Every record from `log_start` on is local, or covered by the remote pointer.
/// - Between calls, every entry known to raft is in `log`.
pub struct Core {
    /// See [`Demands::waiting_letters_from`](crate::replica::Demands). The worker sets it.
    pub(crate) waiting_letters_from: Option<u64>,
    pub(crate) recent_keys: recent_keys::RecentKeys,
    group: u64,
    replica: u64,
    raw: RawNode<RaftLog>,
    log: Log,
    /// The compacted segments that precede the log, in a compacted partition.
    compacted: Compacted,
    /// The fetched segments of the snapshot that is currently being stepped.
    received: Option<StagedCompaction>,
    files: ReplicaFiles,
    reserve: Arc<DiskReserve>,
    /// The state that is stored in the `replica` file.
    state: ReplicaState,
    /// A copy of the remote pointer in `state`.
    pub(super) shared_pointer: Arc<SharedPointer>,
    /// State derived from all entries in the log, committed or not.
    derived: PartitionState,
    ending: EndingTransactions,
    aborted: Arc<AbortedIndex>,
    /// State derived from the committed entries. Only the metadata group has one.
    machine: Option<Box<dyn StateMachine>>,
    unpersisted: VecDeque<UnpersistedReady>,
    /// The highest term that is durable.
    durable_term: u64,
    /// The hard state last submitted to the journal.
    saved_hard_state: HardState,
    committed: u64,
    high_watermark: u64,
    /// The log end offset after the last proposal with `acks` of `leader` or `quorum`.
    acknowledged_end_offset: u64,
    waiters: Waiters,
    /// On the leader: the last index that each follower has appended (not necessarily fsynced) in
    /// the current term.
    appended: BTreeMap<u64, u64>,
    /// On a follower: the leader's pending request for an early acknowledgement.
    wants_appended: Option<AppendAckRequest>,
    role_term: (StateRole, u64),
    /// Whether a leadership transfer waits for pending proposals to commit.
    is_transfer_held: bool,
    random: SmallRng,
    election_ticks: usize,
    timeout_ticks: usize,
    /// Remaining ticks during which a new group's preferred leader campaigns early.
    early_campaign_ticks: u32,
    /// The last two samples of the commit index, one election timeout apart. A follower that has
    /// reached the older one is in sync.
    commit_samples: [u64; 2],
    /// On the leader: its last index when heartbeats were last due in this term.
    last_index_at_heartbeat: Option<u64>,
    ticks: u64,
    elections: u64,
    /// `state` is newer than the `replica` file.
    state_unsaved: bool,
    /// The applied index stored in the `replica` file.
    stored_applied: u64,
    /// An index past the end of the log that the leader reports as committed here, or 0.
    lost_commit: u64,
    /// The last term whose leader sent a snapshot without its compacted records, or 0.
    incomplete_snapshot_term: u64,
    /// While a discard is in progress: the log's first index when it started.
    discarding: Option<u64>,
    quarantined: Option<Quarantine>,
    /// The nodes of replicas that have sent messages but are not known members, by replica ID.
    unknown_senders: BTreeMap<u64, u64>,
    /// The membership has changed since the last `take_changed_members`.
    members_changed: bool,
    agreement: Agreement,
    quiescence: Quiescence,
    reads: Reads,
    /// The feature level that all nodes of the cluster support.
    feature_level: u32,
}

impl Core {
    /// Sets the feature level that all nodes support.
    pub(crate) fn set_feature_level(&mut self, level: u32) {
        self.feature_level = level;
    }

    /// Puts the replica into service. Must be the first call after `create` or `open`.
    pub fn start(&mut self, effects: &mut Effects) {
        if self.early_campaign_ticks > 0 {
            self.campaign();
        }
        self.advance(effects);
    }

    /// Advances time by one tick. `live` holds the other nodes that are reachable.
    pub fn tick(&mut self, live: &BTreeSet<u64>, effects: &mut Effects) {
        if self.quarantined.is_some() || self.is_asleep() {
            return;
        }
        if self.tick_towards_sleep(live, effects) {
            return;
        }
        self.ticks += 1;
        if self.ticks.is_multiple_of(self.election_ticks as u64) {
            self.commit_samples = [self.commit_samples[1], self.committed];
        }
        if self.commit_samples[0] == 0 && self.raw.raft.commit_to_current_term() {
            // The first commit in this term gives the leader a baseline to compare followers with.
            self.commit_samples = [self.committed; 2];
        }
        self.tick_agreement();
        if !self.must_not_campaign() {
            let was_leader = self.is_leader();
            self.raw.tick();
            // In a tick, a leader steps down only if a majority has been silent.
            if was_leader && !self.is_leader() {
                let node = self.node_of(self.replica).unwrap_or(0);
                effects.failure = Some(Box::new(unstable_leadership(node)));
            }
            self.drop_redundant_heartbeats();
            self.campaign_early();
        }
        self.advance(effects);
    }

    /// Lets a new group's preferred leader campaign without waiting for an election timeout. It
    /// retries because its peers may still be creating their replicas.
    fn campaign_early(&mut self) {
        if self.early_campaign_ticks == 0 {
            return;
        }
        self.early_campaign_ticks -= 1;
        if self.raw.raft.leader_id != 0 {
            self.early_campaign_ticks = 0;
        } else if self.early_campaign_ticks.is_multiple_of(2) {
            self.campaign();
        }
    }

    /// Returns whether this is a sole voter whose log is not yet durable.
    ///
    /// A sole voter wins as soon as it campaigns, and the raft crate panics if it wins with
    /// unpersisted entries. With several voters this cannot happen, because vote messages are only
    /// sent after an fsync.
    fn must_not_campaign(&self) -> bool {
        let raft = &self.raw.raft;
        let members = &self.raw.store().members;
        let wins_alone = members.voters == [self.replica] && members.voters_outgoing.is_empty();
        let lags = raft.raft_log.persisted < raft.raft_log.last_index();
        wins_alone && lags && raft.state != StateRole::Leader
    }

    fn campaign(&mut self) {
        if !self.raw.raft.promotable() || self.must_not_campaign() {
            // A replica that knows no members yet would win with an empty quorum.
            return;
        }
        if let Err(error) = self.raw.campaign() {
            tracing::debug!(group = self.group, %error, "cannot start an election");
        }
    }

    /// Returns the compacted segments to fetch before `message` can be stepped, if it is a snapshot
    /// that this replica needs.
    pub(crate) fn segments_to_fetch(&self, message: &Message) -> Option<CompactedManifest> {
        if message.get_msg_type() != MessageType::MsgSnapshot {
            return None;
        }
        let checkpoint = decode_snapshot(message.get_snapshot()).ok()?;
        let raft = &self.raw.raft;
        let known = checkpoint.index <= raft.raft_log.committed
            || raft.raft_log.match_term(checkpoint.index, checkpoint.term);
        if known || message.term < raft.term {
            return None;
        }
        checkpoint.compacted.map(|manifest| convert::manifest_from_wire(&manifest))
    }

    /// Steps a message from a peer. Rejects, with a reason, messages that would make the raft crate
    /// panic.
    pub fn step(
        &mut self,
        message: Message,
        wants_appended: bool,
        effects: &mut Effects,
    ) -> Result<(), String> {
        self.step_inner(message, wants_appended, None, effects)
    }

    /// Steps a snapshot message after the segments listed by [`Core::segments_to_fetch`] have been
    /// fetched.
    pub(crate) fn step_snapshot(
        &mut self,
        message: Message,
        received: StagedCompaction,
        effects: &mut Effects,
    ) -> Result<(), String> {
        self.step_inner(message, false, Some(received), effects)
    }

    fn step_inner(
        &mut self,
        message: Message,
        wants_appended: bool,
        received: Option<StagedCompaction>,
        effects: &mut Effects,
    ) -> Result<(), String> {
        if self.quarantined.is_some() {
            return Ok(());
        }
        if received.as_ref().is_some_and(|staged| !self.compacted.accepts(staged)) {
            return Err(
                "the compacted segments were fetched for a replica that no longer exists".into()
            );
        }
        if received.is_none() && self.segments_to_fetch(&message).is_some() {
            return Err("the snapshot's compacted segments must be fetched first".into());
        }
        let digests = self.check_message(&message).inspect_err(|_| {
            // A dispute ends after a number of ticks.
            if self.agreement.is_in_dispute() {
                self.wake(effects);
            }
            self.advance(effects);
        })?;
        if message.get_msg_type() != MessageType::MsgHeartbeatResponse
            || self.is_silent(message.from)
        {
            // The heartbeat response of an active follower may predate the group's sleep.
            self.wake(effects);
        }
        let appends = message.get_msg_type() == MessageType::MsgAppend;
        if appends && !message.entries.is_empty() {
            // Detect a full disk now, while the message can still be dropped. The leader will
            // resend it.
            let bytes = message.entries.iter().map(|entry| entry.data.len() as u64).sum();
            let has_batches = message.entries.iter().any(envelope::is_batch);
            let append_kind = match has_batches {
                true => AppendKind::ReplicatedBatches,
                false => AppendKind::Control,
            };
            self.reserve_space(bytes, message.entries.len(), append_kind, effects)
                .map_err(|error| format!("cannot reserve log space for the append: {error}"))?;
        }
        let last = message.entries.last();
        let request = AppendAckRequest {
            leader_term: message.term,
            index: last.map_or(message.index, |entry| entry.index),
            entry_term: last.map_or(message.log_term, |entry| entry.term),
        };
        let is_commit_notice = digests.is_none() && self.is_commit_notice(&message);
        let (term, trim) = (message.term, early_trims::trim_of(&message));
        if let Err(error) = self.raw.step(message) {
            return Err(error.to_string());
        }
        if is_commit_notice {
            self.drop_repeated_acknowledgement();
        }
        if appends && wants_appended {
            self.wants_appended = Some(request);
        }
        self.received = received;
        self.agreement.request = digests;
        self.advance(effects);
        // Drop the fetched segments if raft ignored the snapshot.
        self.received = None;
        if trim > 0 && term == self.raw.raft.term {
            self.follow_trim(trim, effects);
        }
        Ok(())
    }

    /// Notifies the core that everything up to the [`PersistRequest`] with this number is durable.
    pub(crate) fn persisted(&mut self, number: u64, point: &SyncPoint, effects: &mut Effects) {
        if self.quarantined.is_some() {
            return;
        }
        self.log.mark_durable(point);
        self.raw.on_persist_ready(number);
        while let Some(front) = self.unpersisted.pop_front_if(|front| front.number <= number) {
            self.durable_term = self.durable_term.max(front.term);
            self.send(front.messages, false, effects);
        }
        self.report_snapshots(effects);
        self.advance(effects);
    }

    /// Notifies raft that the last message to `replica` may have been lost.
    pub(crate) fn peer_unreachable(&mut self, replica: u64) {
        if self.quarantined.is_none() {
            self.raw.report_unreachable(replica);
        }
    }

    /// Handles a broken connection to `node`.
    ///
    /// If the leader is on that node, it has probably failed, so the election timeout is cut to a
    /// few ticks unless a message from the leader arrives first. The other followers do the same,
    /// so a majority is ready to vote.
    pub(crate) fn leader_lost(&mut self, node: u64, effects: &mut Effects) {
        let is_follower = self.raw.raft.state == StateRole::Follower && self.quarantined.is_none();
        if is_follower && self.leader_node() == Some(node) {
            self.wake(effects);
            // Randomize the timeout to avoid a split vote.
            let ticks_max = LOST_LEADER_TICKS_MAX.min(self.election_ticks - 1);
            self.timeout_ticks = self.election_ticks + self.random.random_range(1..=ticks_max);
            self.raw.raft.set_randomized_election_timeout(self.timeout_ticks);
            self.raw.raft.election_elapsed =
                self.raw.raft.election_elapsed.max(self.election_ticks);
        }
    }

    /// Starts a leadership transfer. Returns the target replica, or `None` if none is eligible.
    pub fn transfer_leadership(&mut self, to: Option<u64>, effects: &mut Effects) -> Option<u64> {
        if !self.is_leader() || self.quarantined.is_some() {
            return None;
        }
        let own = self.replica;
        self.wake(effects);
        let members = &self.raw.store().members;
        let best = self
            .raw
            .raft
            .prs()
            .iter()
            .filter(|(id, progress)| {
                **id != own
                    && to.is_none_or(|to| to == **id)
                    && members.voters.contains(id)
                    && (to.is_some() || progress.recent_active)
            })
            // Keep the current target if it is as good, since two candidates could split the vote.
            .max_by_key(|(id, progress)| {
                (progress.matched, self.raw.raft.lead_transferee == Some(**id), **id)
            })
            .map(|(id, _)| *id)?;
        self.raw.transfer_leader(best);
        self.advance(effects);
        Some(best)
    }

    /// Fails all pending requests before the replica is removed.
    pub fn abandon(&mut self, effects: &mut Effects) {
        self.wake_followers(effects);
        self.waiters.fail_all(effects, || BrokerError::OutcomeUnknown {
            why: "the replica was removed; was its topic deleted?",
        });
        self.fail_reads(effects);
    }

    /// Takes this replica out of service: it stops voting and acknowledging, and reports `why`. Its
    /// data is kept.
    pub(crate) fn quarantine(&mut self, why: String) {
        self.enter_quarantine(Quarantine { why, is_damage: false });
    }

    /// Quarantines the replica because its data on disk is corrupt.
    pub(crate) fn quarantine_corrupt(&mut self, why: String, effects: &mut Effects) {
        self.enter_quarantine(Quarantine { why, is_damage: true });
        self.advance(effects);
    }

    fn enter_quarantine(&mut self, quarantine: Quarantine) {
        if self.quarantined.is_none() {
            let why = &quarantine.why;
            tracing::error!(group = self.group, replica = self.replica, %why, "replica quarantined");
            self.quarantined = Some(quarantine);
        }
    }

    /// Processes pending `Ready`s, the commit index and role changes. Call it whenever raft's state
    /// may have changed.
    fn advance(&mut self, effects: &mut Effects) {
        self.handle_role_change(effects);
        self.handle_ready(effects);
        self.handle_role_change(effects);
        self.end_settled_dispute();
        if self.quarantined.is_some() {
            self.wake_followers(effects);
            // These entries are in the log, and the next leader may still commit them.
            self.waiters.fail_all(effects, || BrokerError::OutcomeUnknown {
                why: "the replica was quarantined before the batch was committed",
            });
            self.fail_reads(effects);
        } else if cfg!(debug_assertions) {
            self.check_positions();
        }
    }

    /// Quarantines the replica if raft failed to read the log.
    fn check_read_errors(&mut self) {
        let read_error = self.raw.store().read_error.borrow_mut().take();
        if let Some(read_error) = read_error {
            let why = format!("the log cannot be read: {read_error}");
            self.enter_quarantine(Quarantine { why, is_damage: true });
        }
    }

    /// Handles a change of role or term: fails a former leader's pending requests and draws a new
    /// election timeout. The timeout comes from our seed because the raft crate's generator cannot
    /// be seeded.
    fn handle_role_change(&mut self, effects: &mut Effects) {
        let now = (self.raw.raft.state, self.raw.raft.term);
        if now != self.role_term {
            let before = std::mem::replace(&mut self.role_term, now);
            if before.0 == StateRole::Leader {
                self.waiters.fail_all(effects, || BrokerError::OutcomeUnknown {
                    why: "this replica lost leadership before the batch was committed",
                });
                self.fail_reads(effects);
            }
            if now.0 == StateRole::PreCandidate || now.0 == StateRole::Candidate {
                self.elections += 1;
            }
            self.appended.clear();
            self.agreement.role_changed();
            self.last_index_at_heartbeat = None;
            // No follower has responded to a new leader yet, so all start out as in sync.
            self.commit_samples = [0; 2];
            self.timeout_ticks =
                self.random.random_range(self.election_ticks..2 * self.election_ticks);
        }
        self.raw.raft.set_randomized_election_timeout(self.timeout_ticks);
    }

    /// Removes entries from the log, and updates raft's view of it even if that fails halfway.
    fn shorten_log<T>(&mut self, shorten: impl FnOnce(&mut Log) -> T) -> T {
        let outcome = shorten(&mut self.log);
        self.raw.mut_store().tail.truncated(&self.log);
        outcome
    }

    fn tail(&self) -> &LogTail {
        &self.raw.store().tail
    }

    // Accessors for drivers and tests.

    pub fn group(&self) -> u64 {
        self.group
    }

    pub fn replica(&self) -> u64 {
        self.replica
    }

    pub(crate) fn topic_id(&self) -> &str {
        &self.state.topic_id
    }

    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns the leader's node, if known.
    pub(crate) fn leader_node(&self) -> Option<u64> {
        self.node_of(self.raw.raft.leader_id)
    }

    pub fn nodes(&self) -> &BTreeMap<u64, u64> {
        &self.state.nodes
    }

    /// Returns the key of this replica's hard state in the journal.
    pub(crate) fn journal_key(&self) -> u64 {
        journal_key(&self.state)
    }

    pub(crate) fn files(&self) -> &ReplicaFiles {
        &self.files
    }

    /// Whether this is the metadata group rather than a partition.
    pub(crate) fn has_state_machine(&self) -> bool {
        self.machine.is_some()
    }

    pub(crate) fn quarantined(&self) -> Option<&Quarantine> {
        self.quarantined.as_ref()
    }

    /// Returns the number of elections that this replica has started.
    pub(crate) fn elections(&self) -> u64 {
        self.elections
    }

    pub fn reader(&self) -> highwater_storage::LogReader {
        self.log.reader()
    }

    /// Returns a reader over both the compacted segments and the log.
    pub(crate) fn partition_reader(&self) -> PartitionReader {
        PartitionReader {
            log: self.log.reader(),
            compacted: self.compacted.reader(),
            aborted: Arc::clone(&self.aborted),
        }
    }

    /// Returns the last index that is both applied and durable. Raft never overwrites entries up to
    /// it.
    pub(crate) fn durable_applied_index(&self) -> u64 {
        self.raw.raft.raft_log.applied.min(self.log.durable_index())
    }

    /// Returns the log for changes that neither add nor remove entries.
    pub(crate) fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }
}

/// Returns the key of a replica's hard state in the journal. A replica that joined later has its
/// own key, so it never inherits the term and vote of a predecessor on this node.
pub(crate) fn journal_key(state: &ReplicaState) -> u64 {
    if state.joined { joined_key(state.replica_id) } else { state.group_id }
}

/// Returns the journal key of a replica that joined an existing group.
pub(crate) fn joined_key(replica: u64) -> u64 {
    replica | 1 << 63
}
