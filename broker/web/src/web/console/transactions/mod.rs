//! The pages of transactions.

pub(super) mod list;
pub(super) mod transaction;
