//! The leader memory for messages that may make others fail. `isolate.rs` has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::messages::Worker;

/// After this many lost workers, a message is delivered only to a worker that holds nothing else.
pub(super) const LOST_WORKERS_MAX: u32 = 2;

/// The state of delivering a queue's suspects.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    pub(super) ready: BTreeSet<u64>,
    /// The locked messages whose workers must get nothing else, and until when.
    pub(super) locked_alone: BTreeMap<u64, Duration>,
    /// The worker that gets nothing so that it becomes idle, and until when it is waited for.
    pub(super) draining: Option<(Worker, Duration)>,
    /// Suspects take turns from this offset on, and other messages get a turn after the last. So one
    /// that keeps failing without a backoff starves neither.
    pub(super) turn: u64,
    /// Whether other messages get a turn now, as they do after each suspect that succeeds.
    pub(super) yields: bool,
    /// The number of suspects that have succeeded since one failed. A response may have one more
    /// than that, so responses double in size after an outage.
    pub(super) successes: usize,
}
