//! Retention and compaction: what leaves a partition's log, and when.

pub(super) mod cleaner;
pub(super) mod compaction_policy;
pub(super) mod compactor;
#[cfg(test)]
mod compactor_tests;
mod copier;
pub(super) mod deletion;
mod held;
pub(super) mod key_map;
#[cfg(test)]
mod model_tests;
pub(crate) mod pass;
pub(super) mod queue_holds;
pub(super) mod reclaim;
pub(super) mod retention;
pub(super) mod retention_preview;
pub(crate) mod tombstones;
pub(super) mod transfer;
