//! Lookups of topics and their partitions, on which reads, writes and reports build.

pub(super) mod backlog;
pub(super) mod describe;
pub(super) mod epochs;
pub(super) mod positions;
pub(super) mod record_counter;
mod retention_gaps;
pub(super) mod topic_lookup;
