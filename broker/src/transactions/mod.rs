//! Transactions: the coordinators, and the markers that they send to partitions.

pub(crate) mod machine;
