//! Runs a feature's state machine on the leader of each partition of an internal topic.
//!
//! A feature implements [`StateMachine`]. [`driver`] loads it from one partition and commits its
//! records, and [`Coordinators`] starts the drivers of a node and routes keys to them.

mod driver;
mod machine;
mod queue;
mod set;
#[cfg(test)]
pub(crate) mod simulation;
mod write;

pub(crate) use machine::{EncodedRecord, Now, Output, Startup, StateMachine, StoredRecord};
pub(crate) use queue::{ResponseSender, WeakQueue, call};
pub(crate) use set::{Coordinators, InternalTopic, Location};
pub(crate) use write::{Layout, QueuedWrite, TransactionalWrite, WriteOutcome};
