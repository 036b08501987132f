//! Says how fit a node is for a partition (ADR 133).
//!
//! Placement, repairs, balancing, leadership and the checks before a stop or a removal all ask
//! [`NodeFacts::unfit`]. They differ only in which of its answers they tolerate.

use std::time::Duration;

use crate::cluster::NodeId;

/// A node's file system, without the space that is reserved for other users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Disk {
    pub(crate) capacity_bytes: u64,
    pub(crate) free_bytes: u64,
}

/// What is known about a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeFacts {
    pub(crate) id: NodeId,
    /// Empty if it is not set.
    pub(crate) rack: String,
    /// Set if it is unreachable: for how long its outage has lasted.
    pub(crate) down_for: Option<Duration>,
    /// Whether it is being removed.
    pub(crate) is_leaving: bool,
    /// Whether it has announced its shutdown. It seems to be up for a while after it has exited.
    pub(crate) is_stopping: bool,
    pub(crate) is_in_maintenance: bool,
    /// Whether its disk is full or stalled.
    pub(crate) is_impaired: bool,
    pub(crate) cannot_create_replicas: bool,
    /// Whether it has failed to report its disk and files, although its release does so.
    pub(crate) is_unmeasured: bool,
    /// Whether its report lacks the size of its disk.
    pub(crate) has_unknown_space: bool,
    /// Whether it has just returned from a downtime for which it would be replaced.
    pub(crate) has_just_returned: bool,
    /// Whether it has not run for long enough to be trusted.
    pub(crate) is_on_probation: bool,
    /// How often it has crashed in a row.
    pub(crate) crashes: u32,
    /// For how long it has kept crashing, if it is running at the moment.
    pub(crate) crashing_for: Option<Duration>,
    /// A Kafka listener that it lacks, although clients use it on other nodes.
    pub(crate) missing_listener: Option<String>,
    /// Whether it cannot use the object store, although another node can.
    pub(crate) lacks_store: bool,
    /// `None` if it has not reported this.
    pub(crate) disk: Option<Disk>,
    /// The most replicas that its limit on open files allows.
    pub(crate) replicas_max: Option<usize>,
    /// Its limit on moves; 0 for none.
    pub(crate) move_bytes_per_s: Option<u64>,
}

/// A reason to prefer another node, the mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unfit {
    UnknownSpace,
    Starting,
    Drained,
    NoListener,
    NoStore,
    Crashing,
    CannotCreate,
    Disk,
    Leaving,
    Down,
}

impl Unfit {
    /// Whether a new replica on such a node cannot be filled.
    pub(crate) fn blocks_copies(self) -> bool {
        self >= Self::CannotCreate
    }

    /// Whether clients cannot rely on a partition that such a node leads.
    pub(crate) fn keeps_clients_out(self) -> bool {
        self >= Self::NoListener
    }

    /// Completes a sentence that starts with the node.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::UnknownSpace => "cannot measure its free space",
            Self::Starting => "has only just started",
            Self::Drained => "is drained",
            Self::NoListener => "lacks a Kafka listener",
            Self::NoStore => "cannot use the object store",
            Self::Crashing => "keeps crashing",
            Self::CannotCreate => "cannot create replicas",
            Self::Disk => "has a disk that is full or has stalled",
            Self::Leaving => "is being removed",
            Self::Down => "is down",
        }
    }
}

/// Who wants a move. That decides how fit its destination must be, and how much room it must keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Balance,
    /// The automatic replacement of a dead node.
    Replacement,
    /// An operator's request, whose nodes the planner chooses.
    Request,
    /// A move to nodes that a user has chosen.
    Assignment,
}

impl Purpose {
    pub(crate) fn tolerates(self, unfit: Unfit) -> bool {
        match self {
            Self::Balance => false,
            // A follower that no Kafka client reaches is better than a missing one.
            Self::Replacement => unfit == Unfit::NoListener,
            // Operators add a node, and at once ask for moves to it.
            Self::Request => {
                matches!(unfit, Unfit::NoListener | Unfit::Starting | Unfit::UnknownSpace)
            }
            Self::Assignment => !unfit.blocks_copies(),
        }
    }
}

impl NodeFacts {
    pub(crate) fn is_up(&self) -> bool {
        self.down_for.is_none()
    }

    /// Returns for how long it has been down, or has kept crashing.
    pub(crate) fn outage(&self) -> Option<Duration> {
        self.down_for.or(self.crashing_for)
    }

    /// Returns all that makes the node unfit for a partition, the worst first.
    pub(crate) fn unfit(&self, is_tiered: bool) -> impl Iterator<Item = Unfit> + use<> {
        let reasons = [
            (!self.is_up(), Unfit::Down),
            (self.is_leaving, Unfit::Leaving),
            (self.is_impaired, Unfit::Disk),
            (self.cannot_create_replicas, Unfit::CannotCreate),
            (self.is_on_probation && self.crashes > 1, Unfit::Crashing),
            (self.lacks_store && is_tiered, Unfit::NoStore),
            (self.missing_listener.is_some(), Unfit::NoListener),
            (self.is_in_maintenance, Unfit::Drained),
            (self.is_on_probation, Unfit::Starting),
            (self.has_unknown_space, Unfit::UnknownSpace),
        ];
        reasons.into_iter().filter_map(|(applies, reason)| applies.then_some(reason))
    }

    /// Returns the worst reason why the node should not lead a partition. Less is better.
    pub(crate) fn unfit_to_lead(&self, is_tiered: bool) -> Option<Unfit> {
        self.unfit(is_tiered).find(|it| *it != Unfit::UnknownSpace)
    }

    /// Returns the worst reason why the node may not receive a replica for this purpose.
    pub(crate) fn unfit_for(&self, purpose: Purpose, is_tiered: bool) -> Option<Unfit> {
        self.unfit(is_tiered).find(|it| !purpose.tolerates(*it))
    }

    pub(crate) fn is_crashing(&self) -> bool {
        self.unfit(false).any(|it| it == Unfit::Crashing)
    }
}
