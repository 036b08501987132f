//! Metrics of the schedules that this node coordinates.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::{Metrics, OutcomeLabels, gauge_value, latency_histogram};

/// The state of one coordinator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScheduleFigures {
    pub pending: u64,
    pub failed: u64,
    /// How long ago the first pending schedule was due.
    pub overdue: Duration,
}

/// What a coordinator did in one iteration.
#[derive(Debug, Default)]
pub struct ScheduleCounts {
    pub created: u64,
    pub cancelled: u64,
    pub failed: u64,
    /// How often a recurring schedule skipped one or more occurrences.
    pub skips: u64,
    /// For each published schedule, the time from when it was due until its topic had committed it.
    pub published_late_by: Vec<Duration>,
}

/// The schedule series.
#[derive(Debug)]
pub(super) struct ScheduleSeries {
    created: Counter,
    ended: Family<OutcomeLabels, Counter>,
    skips: Counter,
    lateness: Histogram,
    suspended: Gauge,
    /// By each coordinator's Raft group and leader epoch.
    figures: Mutex<BTreeMap<(u64, u64), ScheduleFigures>>,
}

impl Default for ScheduleSeries {
    fn default() -> Self {
        let (created, ended, skips, suspended, figures) = Default::default();
        Self { created, ended, skips, lateness: latency_histogram(), suspended, figures }
    }
}

impl ScheduleSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        // Start at zero, or `increase` would miss the first schedule with each outcome.
        self.count(&ScheduleCounts::default());
        registry.register(
            "schedules_created",
            "Schedules that this node's coordinators created or replaced",
            self.created.clone(),
        );
        registry.register(
            "schedules_ended",
            "Schedules that this node's coordinators ended: `published`, `cancelled` or `failed`. \
             Each occurrence of a recurring one counts as published",
            self.ended.clone(),
        );
        registry.register(
            "schedule_skips",
            "Times that a recurring schedule skipped one or more missed occurrences",
            self.skips.clone(),
        );
        registry.register(
            "schedule_lateness_seconds",
            "Time from when a schedule was due until its topic had committed the event",
            self.lateness.clone(),
        );
        registry.register(
            "schedules_suspended",
            "1 while this node publishes no schedules because most clocks have jumped or no \
             majority agrees",
            self.suspended.clone(),
        );
    }

    /// Adds the sum of the coordinators' figures to a scrape.
    pub(super) fn register_figures(&self, registry: &mut Registry) {
        let figures = self.figures.lock();
        let [pending, failed] = [(); 2].map(|()| Gauge::<i64>::default());
        pending.set(gauge_value(figures.values().map(|it| it.pending).sum()));
        failed.set(gauge_value(figures.values().map(|it| it.failed).sum()));
        let overdue = Gauge::<f64, AtomicU64>::default();
        overdue.set(figures.values().map(|it| it.overdue).max().unwrap_or_default().as_secs_f64());
        registry.register(
            "schedules_pending",
            "Schedules that wait in this node's coordinators, including those being published",
            pending,
        );
        registry.register("schedules_failed", "Failed schedules that are still listed", failed);
        registry.register(
            "schedule_overdue_seconds",
            "How long ago the oldest pending schedule was due; 0 if none is due",
            overdue,
        );
    }

    fn count(&self, counts: &ScheduleCounts) {
        self.created.inc_by(counts.created);
        self.skips.inc_by(counts.skips);
        for (outcome, count) in [
            ("published", counts.published_late_by.len() as u64),
            ("cancelled", counts.cancelled),
            ("failed", counts.failed),
        ] {
            self.ended.get_or_create(&OutcomeLabels { outcome }).inc_by(count);
        }
        for late_by in &counts.published_late_by {
            self.lateness.observe(late_by.as_secs_f64());
        }
    }
}

impl Metrics {
    pub fn count_schedules(&self, counts: &ScheduleCounts) {
        self.schedules.count(counts);
    }

    /// Replaces a coordinator's figures, or removes them once it has stopped.
    pub fn set_schedule_figures(&self, id: (u64, u64), figures: Option<ScheduleFigures>) {
        let mut all = self.schedules.figures.lock();
        match figures {
            Some(figures) => all.insert(id, figures),
            None => all.remove(&id),
        };
    }

    pub(crate) fn set_schedules_suspended(&self, is_suspended: bool) {
        self.schedules.suspended.set(is_suspended.into());
    }
}
