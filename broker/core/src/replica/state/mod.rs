//! The state that a partition derives from its log: producers, transactions, fences, queues, its
//! mirror and its remote pointer.

pub(super) mod aborted_index;
pub(super) mod digests;
pub(super) mod fences;
pub(super) mod keyed_batches;
pub(super) mod marker;
pub(super) mod marker_entry;
pub(super) mod mirror;
pub(super) mod offset_set;
pub(super) mod producers;
pub(super) mod queue_relays;
pub(super) mod queues;
pub(super) mod remote_pointer;
pub(super) mod transactions;
pub(super) mod visibility;
