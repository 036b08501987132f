//! Proposes commands to the metadata group.

pub(super) mod access_edits;
pub(super) mod commands;
pub(super) mod dry_run;
pub(super) mod mirror_commands;
mod producer_ids;
pub(super) mod queue_commands;
pub(super) mod tiering_commands;
pub(super) mod tombstones;
