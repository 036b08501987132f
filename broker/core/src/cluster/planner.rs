//! Decides which nodes hold replicas, lead partitions and vote, without clock or I/O (ADR 115).
//!
//! A [`Layout`] is a copy of the cluster that the planner changes one replica at a time. Each
//! change improves one goal, and worsens none before it. The goals, in order:
//!
//! 1. the replication factor (`choice`);
//! 2. racks (`choice`);
//! 3. free space, each topic's spread, disk use, and the number of replicas (`even`);
//! 4. leaders (`leaders`).
//!
//! `fitness` says which nodes qualify. `placement` fills the layout from the metadata, and the
//! membership controller starts the moves.

mod choice;
mod even;
mod fitness;
mod layout;
mod leaders;
#[cfg(test)]
pub(super) mod tests;
mod voters;

pub(crate) use fitness::{Disk, NodeFacts, Purpose, Unfit};
pub(crate) use layout::{Layout, Load, Partition};
pub(crate) use voters::{Candidate, VOTERS_MAX, choose_voters};

impl Layout {
    /// Pursues every goal after the replication factor.
    pub(crate) fn balance(&mut self, purpose: Purpose) {
        self.purpose = purpose;
        self.separate_racks();
        self.even_out();
        self.balance_leaders();
    }
}
