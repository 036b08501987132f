//! The pages that list, create, configure and delete topics.

pub(super) mod activity;
pub(super) mod deletion;
pub(super) mod list;
pub(super) mod new_topic;
pub(super) mod partitions;
pub(super) mod settings;
pub(super) mod topic;
