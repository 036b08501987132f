//! Authorization and audit events, for all other areas.

pub(super) mod actions;
mod admin;
pub(super) mod audit_queue;
pub(super) mod checks;
pub(super) mod groups;
pub(super) mod reauthorize;
mod revocation;
mod share_groups;
pub(super) mod subjects;
pub(super) mod topics;
