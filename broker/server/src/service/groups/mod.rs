//! Consumer groups: membership, administration and lag.

mod admin;
mod coordinators;
pub(super) mod everywhere;
pub(super) mod kafka_members;
pub(super) mod lag;
mod pending_offsets;
pub(super) mod progress;
pub(super) mod reports;
pub(super) mod session;
