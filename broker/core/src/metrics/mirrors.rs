//! Metrics of mirrors, which only the metadata leader reports.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Metrics;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MirrorLabels {
    mirror: String,
}

#[derive(Debug, Default)]
pub(super) struct MirrorSeries {
    recovery_point_age: Family<MirrorLabels, Gauge<f64, AtomicU64>>,
    degraded: Family<MirrorLabels, Gauge>,
}

impl MirrorSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "mirror_recovery_point_age_seconds",
            "Age of the recovery point; before the first one, how long this node has waited for \
             it. Only the metadata leader reports it, while the mirror has a read-only topic",
            self.recovery_point_age.clone(),
        );
        registry.register(
            "mirror_degraded",
            "1 while a topic has failed, or the source, a topic, a group or a schema cannot be \
             copied. Only the metadata leader reports it, until the mirror stops",
            self.degraded.clone(),
        );
    }
}

impl Metrics {
    /// `None` removes a series.
    pub fn set_mirror_figures(
        &self,
        mirror: &str,
        age: Option<Duration>,
        is_degraded: Option<bool>,
    ) {
        let labels = MirrorLabels { mirror: mirror.to_owned() };
        let MirrorSeries { recovery_point_age, degraded } = &self.mirrors;
        match age {
            Some(age) => _ = recovery_point_age.get_or_create(&labels).set(age.as_secs_f64()),
            None => _ = recovery_point_age.remove(&labels),
        }
        match is_degraded {
            Some(is_degraded) => _ = degraded.get_or_create(&labels).set(is_degraded.into()),
            None => _ = degraded.remove(&labels),
        }
    }
}
