//! Validates and applies membership changes, and decides which senders to accept.
//!
//! An applied change is durable in the `replica` file before the replica sends anything else,
//! because its next acknowledgement may depend on knowing that the change was committed.

use highwater_storage::StorageError;
use highwater_wire::internal::{MembersChange, ReplicaCheckpoint, ReplicaState};
use prost::Message as _;
use raft::StateRole;
use raft::eraftpb::{ConfState, Entry, Message, MessageType};

use super::{Core, CoreResponse, Effects};
use crate::error::BrokerError;
use crate::replica::convert;
use crate::replica::members::{self, Follower, GroupProgress, Members, ReplicaPosition};

/// Maximum number of remembered senders that are not yet known members. They are remembered so that
/// responses can reach them.
const UNKNOWN_SENDERS_MAX: usize = 16;

impl Core {
    /// Rejects changes that raft would silently replace with an empty entry.
    pub(super) fn check_members_change(&self, change: &MembersChange) -> Result<(), BrokerError> {
        let invalid = |why: String| BrokerError::InvalidArgument { field: "members".into(), why };
        members::to_raft(change).map_err(invalid)?;
        let raft = &self.raw.raft;
        if raft.has_pending_conf() {
            return Err(BrokerError::NotReady {
                why: "another membership change of the partition is not applied yet".into(),
            });
        }
        // Another change may have removed one of these replicas since this change was planned. That
        // replica has no known node, so as a voter it would never receive a vote request.
        let is_known =
            |id: &u64| self.state.nodes.contains_key(id) || change.nodes.contains_key(id);
        let mut remaining = change.changes.iter().filter(|member| !members::removes(member));
        if let Some(removed) = remaining.find(|member| !is_known(&member.replica_id)) {
            return Err(BrokerError::NotReady {
                why: format!(
                    "replica {} is no longer a member: the change was planned for an earlier membership",
                    removed.replica_id
                ),
            });
        }
        let is_joint = !self.raw.store().members.voters_outgoing.is_empty();
        if is_joint != change.changes.is_empty() {
            let why = if is_joint {
                "the joint configuration must be left first"
            } else {
                "there is no joint configuration to leave"
            };
            return Err(invalid(why.into()));
        }
        Ok(())
    }

    /// Applies a committed change, unless the `replica` file already reflects it.
    pub(super) fn apply_members(
        &mut self,
        entry: &Entry,
        effects: &mut Effects,
    ) -> Result<(), StorageError> {
        if entry.index <= self.state.members_index {
            return Ok(());
        }
        let decoded = MembersChange::decode(entry.data.clone()).map_err(|error| error.to_string());
        let changed = decoded.and_then(|change| {
            let raft_change = members::to_raft(&change)?;
            let conf = self.raw.apply_conf_change(&raft_change);
            conf.map(|conf| (conf, change)).map_err(|error| error.to_string())
        });
        self.state.members_index = entry.index;
        let response = match changed {
            Ok((conf, change)) => {
                self.set_members(conf, change);
                Ok(CoreResponse::MembersChanged)
            }
            // The failure is deterministic, so the entry is a no-op on every replica.
            Err(why) => {
                tracing::warn!(group = self.group, index = entry.index, %why, "ignoring an invalid membership change");
                Err(BrokerError::InvalidArgument { field: "members".into(), why })
            }
        };
        self.state.applied_index = entry.index;
        self.retry_with_reserve(|core| core.files.store_state(&core.state))?;
        self.state_unsaved = false;
        self.stored_applied = entry.index;
        let snapshot = std::mem::take(&mut self.raw.mut_store().snapshot);
        self.raw.mut_store().snapshot = self.with_members(snapshot);
        self.waiters.respond(entry.index, response, effects);
        self.step_down_if_removed();
        Ok(())
    }

    fn set_members(&mut self, conf: ConfState, change: MembersChange) {
        let state = &mut self.state;
        state.highest_replica_id =
            change.nodes.keys().copied().fold(state.highest_replica_id, u64::max);
        state.nodes.extend(change.nodes);
        let is_member = |id: &u64| {
            let lists = [&conf.voters, &conf.voters_outgoing, &conf.learners, &conf.learners_next];
            lists.iter().any(|list| list.contains(id))
        };
        state.nodes.retain(|id, _| is_member(id));
        state.members = Some(convert::members_to_wire(&conf));
        self.unknown_senders.retain(|id, _| !self.state.nodes.contains_key(id));
        tracing::info!(group = self.group, replica = self.replica, members = ?conf, "members changed");
        self.raw.mut_store().members = conf;
        self.members_changed = true;
    }

    /// Steps down if this leader is no longer a voter. Its heartbeats would otherwise prevent an
    /// election.
    fn step_down_if_removed(&mut self) {
        let members = &self.raw.store().members;
        let is_voter =
            [&members.voters, &members.voters_outgoing].iter().any(|v| v.contains(&self.replica));
        if self.raw.raft.state == StateRole::Leader && !is_voter {
            // Send the followers the commit index that covers the removal.
            self.raw.ping();
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, 0);
        }
    }

    /// Adds the current membership to a checkpoint for use as a snapshot. The membership may be
    /// newer than the checkpoint's entries: a new replica then finds itself among the members, and
    /// skips the changes that this membership already reflects.
    pub(super) fn with_members(&self, mut checkpoint: ReplicaCheckpoint) -> ReplicaCheckpoint {
        copy_members_to_checkpoint(&self.state, &mut checkpoint);
        checkpoint
    }

    /// Adopts the membership and node mapping of a snapshot.
    pub(super) fn install_members(&mut self, checkpoint: &ReplicaCheckpoint, conf: &ConfState) {
        self.state.members = Some(convert::members_to_wire(conf));
        copy_members_from_checkpoint(checkpoint, &mut self.state);
        self.unknown_senders.retain(|id, _| !self.state.nodes.contains_key(id));
        self.members_changed = true;
    }

    /// Checks that `replica` is on the sending `node`, so that a node cannot impersonate another
    /// node's replica. An unknown replica is remembered, so that responses can reach it before its
    /// membership is applied here.
    pub(crate) fn check_sender_node(&mut self, replica: u64, node: u64) -> Result<(), String> {
        match self.state.nodes.get(&replica) {
            Some(&owner) if owner == node => Ok(()),
            Some(owner) => Err(format!("replica {replica} is on node {owner}, not on node {node}")),
            None => {
                if self.unknown_senders.len() >= UNKNOWN_SENDERS_MAX
                    && !self.unknown_senders.contains_key(&replica)
                {
                    self.unknown_senders.pop_first();
                }
                self.unknown_senders.insert(replica, node);
                Ok(())
            }
        }
    }

    /// Returns the node to which messages for `replica` are sent.
    pub(crate) fn node_of(&self, replica: u64) -> Option<u64> {
        let known = self.state.nodes.get(&replica).or_else(|| self.unknown_senders.get(&replica));
        known.copied()
    }

    /// Rejects messages from non-members, except from leaders and candidates.
    ///
    /// A leader or candidate may have joined through a change that this replica has not applied
    /// yet. Rejecting its messages could keep this replica from ever catching up, or deny the group
    /// a vote that it needs. Raft judges such messages by term and log, as it does for members.
    pub(super) fn check_sender(&self, message: &Message) -> Result<(), String> {
        let is_allowed = match message.get_msg_type() {
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot => {
                message.term >= self.raw.raft.term
            }
            // A replica that knows no members yet cannot vote.
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                !self.state.nodes.is_empty()
            }
            _ => false,
        };
        if is_allowed || self.raw.raft.prs().get(message.from).is_some() {
            return Ok(());
        }
        Err(format!("replica {} is not a member", message.from))
    }

    /// Returns the leader's view of the other replicas, or nothing on a follower.
    pub(crate) fn followers(&self) -> Vec<Follower> {
        if !self.is_leader() {
            return Vec::new();
        }
        let last_index = self.log.last_index();
        let followers = self.raw.raft.prs().iter().filter(|(id, _)| **id != self.replica);
        let mut followers: Vec<_> = followers
            .map(|(id, progress)| {
                let mut sample = self.commit_samples[0];
                // The sample may predate most of the log that a new learner has to copy.
                if sample > 0 && self.raw.store().members.learners.contains(id) {
                    sample = sample.max(self.raw.raft.pending_conf_index);
                }
                let caught_up = sample > 0 && progress.matched >= sample && self.has_compared(*id);
                Follower {
                    replica: *id,
                    lag_entries: last_index.saturating_sub(progress.matched),
                    in_sync: sample == 0 || caught_up,
                    caught_up,
                    is_active: progress.recent_active,
                }
            })
            .collect();
        followers.sort_unstable_by_key(|follower| follower.replica);
        followers
    }

    /// Returns the position of every replica, or `None` on a follower.
    pub fn progress(&self) -> Option<GroupProgress> {
        let (raft, members, last_index) = (&self.raw.raft, self.members(), self.log.last_index());
        let position = |(&replica, &node): (&u64, &u64)| {
            let matched = raft.prs().get(replica)?.matched;
            let known = if replica == self.replica { last_index } else { matched };
            let is_voter = members.voters.contains(&replica) || members.outgoing.contains(&replica);
            Some(ReplicaPosition {
                replica,
                node,
                is_voter,
                last_index: (known > 0).then_some(known),
            })
        };
        self.is_leader().then(|| GroupProgress {
            term: raft.term,
            committed_index: raft.raft_log.committed,
            last_index,
            replicas: members.nodes.iter().filter_map(position).collect(),
        })
    }

    /// Returns the membership if it has changed since the last call.
    pub(crate) fn take_changed_members(&mut self) -> Option<Members> {
        std::mem::take(&mut self.members_changed).then(|| self.members())
    }

    /// Returns whether a membership change may be pending, so that the applied quorum may soon be
    /// outdated. A new leader assumes so until it has applied its predecessors' entries.
    pub(crate) fn is_changing_members(&self) -> bool {
        self.raw.raft.has_pending_conf()
    }

    pub(crate) fn has_learners(&self) -> bool {
        !self.raw.store().members.learners.is_empty()
    }

    /// Returns the membership as applied on this replica.
    pub fn members(&self) -> Members {
        Members::new(&self.raw.store().members, &self.state.nodes)
    }
}

/// Copies the membership from `state` into a checkpoint.
pub(super) fn copy_members_to_checkpoint(state: &ReplicaState, checkpoint: &mut ReplicaCheckpoint) {
    checkpoint.members.clone_from(&state.members);
    checkpoint.nodes.clone_from(&state.nodes);
    checkpoint.members_index = state.members_index;
    checkpoint.highest_replica_id = state.highest_replica_id;
}

/// Copies a checkpoint's membership data into `state`, except for the `members` field itself.
pub(super) fn copy_members_from_checkpoint(
    checkpoint: &ReplicaCheckpoint,
    state: &mut ReplicaState,
) {
    if !checkpoint.nodes.is_empty() {
        // Checkpoints that predate membership changes list no nodes. In that case, keep the known
        // nodes.
        state.nodes.clone_from(&checkpoint.nodes);
    }
    state.members_index = checkpoint.members_index;
    let known = state.nodes.keys().copied().fold(checkpoint.highest_replica_id, u64::max);
    state.highest_replica_id = state.highest_replica_id.max(known);
}
