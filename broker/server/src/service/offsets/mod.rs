//! Consumer groups' committed offsets.

mod committed;
pub(super) mod kafka;
