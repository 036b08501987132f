//! Cluster time: the wall-clock time on which a majority of the nodes' clocks agree (ADR 57).
//!
//! Every part of a node reads the time from a [`ClusterClock`], so one wrong machine clock affects
//! no timestamp and no decision.

mod estimator;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

pub use self::estimator::TOLERANCE_MS;
pub(crate) use self::estimator::{ClockProblem, JUMP_MS_MIN};
use self::estimator::{Estimate, Estimator, Reading, agree};
use crate::env::Clock;
use crate::metrics::Metrics;

/// Readings of the two machine clocks that are further apart than this are repeated, because a
/// stall between them would look like a jump.
const READ_STALL_MAX: Duration = Duration::from_millis(100);

/// The times that a node sends to its peers, in Unix milliseconds. 0 means absent.
#[derive(Clone, Copy, Debug)]
pub struct TimeReport {
    /// The machine's clock.
    pub(crate) clock_ms: i64,
    /// The cluster time, if the sender trusts it.
    pub(crate) cluster_time_ms: i64,
}

/// A [`Clock`] whose wall time is the cluster time.
#[derive(Debug)]
pub struct ClusterClock {
    machine: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    /// The latest [`Estimate::offset_ms`], so that reading the time takes no lock.
    offset_ms: AtomicI64,
    estimator: Mutex<Estimator>,
}

impl ClusterClock {
    /// Creates a clock that trusts no time before [`Self::set_quorum`] is called.
    pub fn new(machine: Arc<dyn Clock>, metrics: Arc<Metrics>) -> Self {
        let offset_ms = AtomicI64::new(offset_ms(machine.wall_ms(), machine.monotonic()));
        Self { machine, metrics, offset_ms, estimator: Mutex::default() }
    }

    /// Creates a clock that trusts the machine until peers report.
    pub(crate) fn standalone(machine: Arc<dyn Clock>, metrics: Arc<Metrics>) -> Self {
        let clock = Self::new(machine, metrics);
        clock.set_quorum(1);
        clock
    }

    /// Sets how many clocks, including this node's, it takes to decide the time.
    pub(crate) fn set_quorum(&self, clocks: usize) {
        self.estimator.lock().quorum = Some(clocks);
        self.update();
    }

    pub(crate) fn record_peer(&self, node: u64, report: TimeReport) {
        if report.clock_ms == 0 {
            return;
        }
        let received_at = self.machine.monotonic();
        let cluster_time_ms = Some(report.cluster_time_ms).filter(|time_ms| *time_ms != 0);
        let reading = Reading {
            received_at,
            clock_ms: offset_ms(report.clock_ms, received_at),
            cluster_ms: cluster_time_ms.map(|time_ms| offset_ms(time_ms, received_at)),
        };
        self.estimator.lock().peers.insert(node, reading);
        self.update();
    }

    pub fn report(&self) -> TimeReport {
        let cluster_time_ms = self.trusted_ms().unwrap_or(0);
        TimeReport { clock_ms: self.machine.wall_ms(), cluster_time_ms }
    }

    /// Returns the time for a decision that cannot be undone, or `None` if it has to wait.
    pub(crate) fn trusted_ms(&self) -> Option<i64> {
        self.update().is_trusted.then(|| self.wall_ms())
    }

    /// Returns the time against which the age of records is measured, or `None` if nothing may be
    /// deleted by age. It leaves out recent forward steps of the cluster time.
    pub(crate) fn retention_ms(&self) -> Option<i64> {
        let estimate = self.update();
        let offset_ms = estimate.retention_offset_ms;
        estimate.is_trusted.then(|| millis(self.machine.monotonic()).saturating_add(offset_ms))
    }

    pub fn problem(&self) -> Option<ClockProblem> {
        self.update().problem
    }

    fn update(&self) -> Estimate {
        let mut estimator = self.estimator.lock();
        let (now, wall_ms) = loop {
            let (now, wall_ms) = (self.machine.monotonic(), self.machine.wall_ms());
            if self.machine.monotonic().saturating_sub(now) < READ_STALL_MAX {
                break (now, wall_ms);
            }
        };
        let estimate = estimator.update(now, offset_ms(wall_ms, now));
        self.offset_ms.store(estimate.offset_ms, Ordering::Relaxed);
        let has_problem = estimate.problem.is_some();
        self.metrics.set_schedules_suspended(has_problem && !estimate.is_trusted);
        if has_problem != self.metrics.is_clock_untrusted() {
            self.metrics.set_clock_untrusted(has_problem);
            match estimate.problem {
                Some(problem) => tracing::warn!(%problem, "this node's clock is not trusted"),
                None => tracing::info!("this node's clock agrees with the cluster time again"),
            }
        }
        estimate
    }

    /// Returns the cluster time if the machine's time, `machine_ms`, is not close enough to it.
    fn correction(&self, machine_ms: i64) -> Option<i64> {
        let offset_ms = self.offset_ms.load(Ordering::Relaxed);
        let cluster_ms = millis(self.machine.monotonic()).saturating_add(offset_ms);
        (!agree(machine_ms, cluster_ms)).then_some(cluster_ms)
    }
}

impl Clock for ClusterClock {
    fn monotonic(&self) -> Duration {
        self.machine.monotonic()
    }

    fn wall_ms(&self) -> i64 {
        let machine_ms = self.machine.wall_ms();
        self.correction(machine_ms).unwrap_or(machine_ms)
    }

    fn wall_ns(&self) -> i64 {
        let machine_ns = self.machine.wall_ns();
        let corrected_ms = self.correction(machine_ns / 1_000_000);
        corrected_ms.map_or(machine_ns, |time_ms| time_ms.saturating_mul(1_000_000))
    }
}

/// Formats a duration in its largest fitting unit, for messages.
pub(crate) fn rounded(ms: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes")];
    let unit = units.into_iter().find(|(unit_ms, _)| ms >= unit_ms * 3 / 2);
    let (unit_ms, name) = unit.unwrap_or((1_000, "seconds"));
    format!("{} {name}", ms.saturating_add(unit_ms / 2) / unit_ms)
}

fn millis(monotonic: Duration) -> i64 {
    i64::try_from(monotonic.as_millis()).unwrap_or(i64::MAX)
}

fn offset_ms(wall_ms: i64, monotonic: Duration) -> i64 {
    wall_ms.saturating_sub(millis(monotonic))
}
