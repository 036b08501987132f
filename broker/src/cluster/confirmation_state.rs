//! How long a node's latest confirmation of its metadata is valid (ADR 29).

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// When a node must stop serving clients.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConfirmationPolicy {
    /// `auth.metadata_age_ms_max`.
    pub(crate) age_max: Duration,
    /// Without it, a cluster of several nodes rejects `auth on`.
    pub(crate) has_internal_tls: bool,
}

impl ConfirmationPolicy {
    /// The default: far longer than an election or the restart of a node.
    pub(crate) const AGE_MS_MAX: u64 = 60_000;
}

impl Default for ConfirmationPolicy {
    fn default() -> Self {
        Self { age_max: Duration::from_millis(Self::AGE_MS_MAX), has_internal_tls: false }
    }
}

/// A node's latest confirmation.
pub(super) struct Confirmation {
    pub(super) policy: ConfirmationPolicy,
    /// By the monotonic clock; 0 until the first confirmation since the start.
    expires_at_ms: AtomicU64,
}

impl Confirmation {
    pub(super) fn new(policy: ConfirmationPolicy) -> Self {
        Self { policy, expires_at_ms: AtomicU64::new(0) }
    }

    pub(super) fn expires_at(&self) -> Duration {
        Duration::from_millis(self.expires_at_ms.load(Ordering::Acquire))
    }

    /// Records a confirmation that was requested at `requested_at`.
    pub(super) fn renew(&self, requested_at: Duration) {
        let until = requested_at + self.policy.age_max;
        let until_ms = u64::try_from(until.as_millis()).unwrap_or(u64::MAX);
        self.expires_at_ms.fetch_max(until_ms, Ordering::AcqRel);
    }
}
