//! A replacement for `raft-proto` that defines the messages of raft 0.7 as plain types.
//!
//! The original needs protoc 3.x, and bundles none for Apple silicon (ADR 96). The network and the
//! log use their own encodings, not these types.

use std::borrow::Cow;

mod encoding;
pub mod eraftpb;

use eraftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
};

/// Re-exports the message types.
pub mod prelude {
    pub use crate::eraftpb::{
        ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2,
        ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot, SnapshotMetadata,
    };
}

/// Creates a change to one replica.
pub fn new_conf_change_single(node_id: u64, change_type: ConfChangeType) -> ConfChangeSingle {
    ConfChangeSingle { change_type, node_id }
}

/// Returns whether two configurations are equal, ignoring the order of replicas.
pub fn conf_state_eq(one: &ConfState, other: &ConfState) -> bool {
    let same = |one: &[u64], other: &[u64]| {
        one.iter().all(|id| other.contains(id)) && other.iter().all(|id| one.contains(id))
    };
    same(&one.voters, &other.voters)
        && same(&one.learners, &other.learners)
        && same(&one.voters_outgoing, &other.voters_outgoing)
        && same(&one.learners_next, &other.learners_next)
        && one.auto_leave == other.auto_leave
}

/// A configuration change in either V1 or V2 form.
pub trait ConfChangeI {
    /// Converts the change to V2.
    fn into_v2(self) -> ConfChangeV2;

    /// Returns the change as V2, borrowed if possible.
    fn as_v2(&self) -> Cow<'_, ConfChangeV2>;

    /// Returns the change if it is V1.
    fn as_v1(&self) -> Option<&ConfChange>;
}

impl ConfChangeI for ConfChange {
    fn into_v2(self) -> ConfChangeV2 {
        ConfChangeV2 {
            transition: ConfChangeTransition::Auto,
            changes: vec![new_conf_change_single(self.node_id, self.change_type)],
            context: self.context,
        }
    }

    fn as_v2(&self) -> Cow<'_, ConfChangeV2> {
        Cow::Owned(self.clone().into_v2())
    }

    fn as_v1(&self) -> Option<&ConfChange> {
        Some(self)
    }
}

impl ConfChangeI for ConfChangeV2 {
    fn into_v2(self) -> ConfChangeV2 {
        self
    }

    fn as_v2(&self) -> Cow<'_, ConfChangeV2> {
        Cow::Borrowed(self)
    }

    fn as_v1(&self) -> Option<&ConfChange> {
        None
    }
}

impl ConfChangeV2 {
    /// Returns `Some(auto_leave)` if the change enters a joint configuration. A single change does
    /// so only if its transition requests it.
    pub fn enter_joint(&self) -> Option<bool> {
        match self.transition {
            ConfChangeTransition::Auto if self.changes.len() <= 1 => None,
            ConfChangeTransition::Auto | ConfChangeTransition::Implicit => Some(true),
            ConfChangeTransition::Explicit => Some(false),
        }
    }

    /// Returns whether this is the empty change that leaves a joint configuration.
    pub fn leave_joint(&self) -> bool {
        self.transition == ConfChangeTransition::Auto && self.changes.is_empty()
    }
}
