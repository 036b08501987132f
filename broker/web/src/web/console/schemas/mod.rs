//! The pages of the schema registry.

pub(super) mod choice;
pub(super) mod deletion;
pub(super) mod list;
mod outcome;
pub(super) mod register;
pub(super) mod schema_diff;
pub(super) mod schema_text;
pub(super) mod settings;
pub(super) mod subject;
mod versions;
