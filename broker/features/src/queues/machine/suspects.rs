//! The leader memory for messages that may make others fail. `isolate.rs` has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// After this many lost workers, a message may be what crashes them.
pub(super) const LOST_WORKERS_MAX: u32 = 2;

/// The state of delivering a queue's suspects.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    pub(super) ready: BTreeSet<u64>,
    /// The locked messages that may crash their workers.
    pub(super) trials: BTreeMap<u64, Trial>,
    /// Until then, a message that may crash its worker is delivered only to an idle one.
    pub(super) idle_wait_until: Option<Duration>,
    /// Suspects take turns from this offset on, and other messages get a turn after the last. So one
    /// that keeps failing without a backoff starves neither.
    pub(super) turn: u64,
    /// Whether other messages get a turn now, as they do after each suspect that succeeds.
    pub(super) yields: bool,
    /// The number of suspects that have succeeded since one failed. A response may have one more
    /// than that, so responses double in size after an outage.
    pub(super) successes: usize,
}

/// The delivery of a message that may crash its worker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trial {
    pub(super) started_at: Duration,
    /// For how long the worker is known to have lived with the message.
    pub(super) survived: Duration,
    /// Whether the worker was idle, and gets nothing else for one isolation window.
    pub(super) is_alone: bool,
}
