//! Transactions for native and Kafka clients.

pub(super) mod kafka;
pub(super) mod native;
pub(super) mod offsets;
mod open;
