//! Administration of topics.

pub(super) mod creation;
pub(super) mod dead_letter_retention;
mod deletion;
mod retention_preview;
pub(super) mod update;
