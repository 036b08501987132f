//! The write path: validation, partitioning, conditions and forwarding.

pub(super) mod append;
pub(super) mod conditions;
pub(super) mod partitioning;
pub(super) mod publish;
mod restore;
mod size_limits;
