//! Nodes, leadership, replica placement and feature levels.

mod admin;
pub(super) mod features;
mod internal_tls;
pub(super) mod leadership;
mod node_info;
mod quorum;
pub(super) mod reassignments;
pub(super) mod visible;
