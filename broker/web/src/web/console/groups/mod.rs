//! The pages of consumer groups.

pub(super) mod group;
pub(super) mod group_changes;
pub(super) mod list;
pub(super) mod progress;
