//! Tracks when a node's latest confirmation of its metadata expires (ADR 29).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

/// Settings that determine when a node with stale metadata must stop serving clients.
#[derive(Clone, Copy, Debug)]
pub struct ConfirmationPolicy {
    /// Validity period of a confirmation (`auth.metadata_age_ms_max`).
    pub age_max: Duration,
    /// Whether nodes use TLS among themselves. Without it, a multi-node cluster rejects `auth on`.
    pub has_internal_tls: bool,
}

impl ConfirmationPolicy {
    /// Default validity period, far longer than an election or a node restart.
    pub const AGE_MS_MAX: u64 = 60_000;
}

impl Default for ConfirmationPolicy {
    fn default() -> Self {
        Self { age_max: Duration::from_millis(Self::AGE_MS_MAX), has_internal_tls: false }
    }
}

/// A node's latest confirmation.
pub(crate) struct Confirmation {
    pub(crate) policy: ConfirmationPolicy,
    /// Whether authorization was on when the node stopped.
    pub(crate) had_authorization: bool,
    /// Expiry time on the monotonic clock; 0 until the first confirmation after startup.
    expires_at_ms: AtomicU64,
    /// Notified after each confirmation.
    pub(crate) renewed: Notify,
    /// Whether a peer's newer metadata has lacked this node since then.
    pub(crate) was_replaced: AtomicBool,
}

impl Confirmation {
    pub(crate) fn new(policy: ConfirmationPolicy, had_authorization: bool) -> Self {
        let (expires_at_ms, was_replaced) = (AtomicU64::new(0), AtomicBool::new(false));
        Self { policy, had_authorization, expires_at_ms, renewed: Notify::new(), was_replaced }
    }

    pub(crate) fn expires_at(&self) -> Duration {
        Duration::from_millis(self.expires_at_ms.load(Ordering::Acquire))
    }

    /// Records a confirmation that was requested at `requested_at`.
    pub(crate) fn renew(&self, requested_at: Duration) {
        let until = requested_at + self.policy.age_max;
        let until_ms = u64::try_from(until.as_millis()).unwrap_or(u64::MAX);
        self.expires_at_ms.fetch_max(until_ms, Ordering::AcqRel);
        self.was_replaced.store(false, Ordering::Release);
        self.renewed.notify_one();
    }
}
