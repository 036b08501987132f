//! Metrics of access control, auditing and quotas. They identify no users; the audit topic does.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Metrics;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RightLabels {
    right: &'static str,
}

/// This module's counters and gauges.
#[derive(Debug, Default)]
pub(super) struct AccessSeries {
    denials: Family<RightLabels, Counter>,
    audit_lost: Counter,
    unconfirmed: Gauge,
    throttled: Counter<f64, AtomicU64>,
}

impl AccessSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "denials",
            "Requests that lacked a permission (`see`, `publish`, `consume`, `admin`) or \
             credentials (`proof`). Under `auth observe`, requests that would have been denied",
            self.denials.clone(),
        );
        registry.register(
            "access_unconfirmed",
            "1 while the node rejects clients because it cannot confirm users and permissions",
            self.unconfirmed.clone(),
        );
        registry.register(
            "audit_lost",
            "Audit records that could not be written to `__audit`",
            self.audit_lost.clone(),
        );
        registry.register(
            "throttled_seconds",
            "Time for which clients were delayed by their quotas",
            self.throttled.clone(),
        );
    }
}

impl Metrics {
    /// Counts a pause imposed by a quota.
    pub fn throttled(&self, delay: Duration) {
        if !delay.is_zero() {
            self.access.throttled.inc_by(delay.as_secs_f64());
        }
    }

    /// Counts a denial of this permission; `proof` means that the caller was not authenticated.
    pub fn denied(&self, right: &'static str) {
        self.access.denials.get_or_create(&RightLabels { right }).inc();
    }

    /// Sets whether the node rejects clients because its users and permissions may be outdated.
    pub fn set_access_unconfirmed(&self, is_unconfirmed: bool) {
        self.access.unconfirmed.set(i64::from(is_unconfirmed));
    }

    /// Counts audit records that could not be written.
    pub fn audit_lost(&self, records: u64) {
        self.access.audit_lost.inc_by(records);
    }
}
