//! Runs each mirror's controller while this node leads the metadata group.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use highwater_wire::internal::MirrorControllerStatus;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::MirrorService;
use super::target::ClusterTarget;
use crate::backoff::Backoff;
use crate::cluster::{MirrorState, MirrorStop, MirrorView, TopicPatterns};
use crate::env::Clock;
use crate::error::{BrokerError, MirrorErrorKind};
use crate::mirrors::{Controller, Promotion, Verdict};

/// The interval between updates of the metrics, and between attempts to finish a stop.
const TICK: Duration = Duration::from_secs(1);
/// The backoff while a round or a promotion waits.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_secs(1));
/// How long a promotion watches the source for new records, unless rounds are more frequent.
const QUIET_PERIOD_MAX: Duration = Duration::from_secs(1);
/// The longest that a promotion waits for the next record of a slow producer.
const WATCH_MAX: Duration = Duration::from_secs(60);

/// One mirror's controller, with the timers that drive it.
pub(super) struct Driver {
    mirror: Arc<MirrorView>,
    interval: Duration,
    clock: Arc<dyn Clock>,
    /// A promotion holds this lock throughout, and runs the rounds itself.
    controller: tokio::sync::Mutex<Controller>,
    /// Kept separately, so that a description never waits for the source.
    status: Mutex<MirrorControllerStatus>,
    stopped: CancellationToken,
}

impl MirrorService {
    /// Starts and stops drivers as mirrors and the metadata leader change, until it is dropped.
    pub async fn run_drivers(self: Arc<Self>) {
        let mut views = self.node.watch_shared_view();
        let stopped = CancellationToken::new();
        let _stop_on_drop = stopped.clone().drop_guard();
        loop {
            if self.update_drivers(&stopped) {
                // A leader that steps down need not publish a new view.
                _ = timeout(TICK, views.changed()).await;
            } else if views.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns whether the cluster has mirrors.
    fn update_drivers(self: &Arc<Self>, stopped: &CancellationToken) -> bool {
        // Before the view is read, because the node may catch up in between.
        let is_caught_up = self.node.is_caught_up();
        let view = self.node.shared_view();
        let is_leader = !view.mirrors.is_empty()
            && is_caught_up
            && self.node.metadata_leader() == self.node.id();
        let mut drivers = self.drivers.lock();
        for (id, driver) in &*drivers {
            if !is_leader || view.mirrors.values().all(|it| it.id != *id) {
                driver.stopped.cancel();
            }
        }
        for mirror in view.mirrors.values().filter(|_| is_leader) {
            drivers.entry(mirror.id).or_insert_with(|| {
                let driver = Arc::new(Driver::new(self, mirror, stopped.child_token()));
                self.tasks.spawn(Arc::clone(&driver).run(Arc::clone(self)));
                driver
            });
        }
        !view.mirrors.is_empty()
    }

    pub(super) fn driver(&self, mirror_id: u64) -> Result<Arc<Driver>, BrokerError> {
        self.drivers.lock().get(&mirror_id).cloned().ok_or(BrokerError::NotLeader { leader: None })
    }
}

impl Driver {
    fn new(
        service: &Arc<MirrorService>,
        mirror: &Arc<MirrorView>,
        stopped: CancellationToken,
    ) -> Self {
        let interval = Duration::from_millis(service.config.mirrors.sync_interval_ms);
        let target = ClusterTarget { service: Arc::clone(service), mirror: Arc::clone(mirror) };
        let (sources, clock) = (Arc::clone(&service.sources), Arc::clone(&service.clock));
        let controller = Controller::new(sources, Arc::new(target), Arc::clone(&clock), interval);
        let (mirror, controller) = (Arc::clone(mirror), controller.into());
        Self { mirror, interval, clock, controller, status: Mutex::default(), stopped }
    }

    async fn run(self: Arc<Self>, service: Arc<MirrorService>) {
        tokio::select! {
            () = self.stopped.cancelled() => {}
            () = service.node.stopped() => {}
            () = self.run_rounds(&service).boxed() => {}
            () = self.finish_stops(&service).boxed() => {}
            () = self.report_metrics(&service).boxed() => {}
        }
        service.metrics.set_mirror_figures(&self.mirror.name, None, None);
        service.drivers.lock().remove(&self.mirror.id);
    }

    async fn run_rounds(&self, service: &MirrorService) {
        let mut due = Duration::ZERO;
        let mut backoff = BACKOFF;
        loop {
            let mut controller = self.controller.lock().await;
            if service.clock.monotonic() >= due {
                controller.synchronize().await;
                due = service.clock.monotonic() + self.interval;
                backoff.reset();
                self.publish(&controller);
            }
            let is_waiting = controller.poll().await;
            self.publish(&controller);
            drop(controller);
            let until_due = due.saturating_sub(service.clock.monotonic());
            sleep(if is_waiting { backoff.next_delay().min(until_due) } else { until_due }).await;
        }
    }

    /// Completes a promotion or a failover whose caller has gone.
    async fn finish_stops(&self, service: &MirrorService) {
        loop {
            sleep(TICK).await;
            if let Err(error) = service.finish_stop(&self.mirror).await {
                tracing::debug!(mirror = self.mirror.name, %error, "a mirror is still stopping");
            }
        }
    }

    async fn report_metrics(&self, service: &MirrorService) {
        let started_ms = service.clock.wall_ms();
        loop {
            let local = service.current(&self.mirror);
            let point_ms = self.status.lock().recovery_point_ms.max(local.mirror.recovery_point_ms);
            let age_ms = service.clock.wall_ms() - point_ms.unwrap_or(started_ms);
            let age = Duration::from_millis(age_ms.try_into().unwrap_or(0));
            let has_copies = local.topics_in(MirrorState::Stopped).len() < local.topics.len();
            let has_failed = !local.topics_in(MirrorState::Failed).is_empty();
            let is_degraded = local.is_active().then(|| has_failed || self.blocker().is_some());
            service.metrics.set_mirror_figures(
                &self.mirror.name,
                has_copies.then_some(age),
                is_degraded,
            );
            sleep(TICK).await;
        }
    }

    pub(super) fn status(&self) -> MirrorControllerStatus {
        self.status.lock().clone()
    }

    /// Returns the first problem that needs attention.
    fn blocker(&self) -> Option<String> {
        self.status.lock().problems.iter().find(|it| it.is_blocking).map(|it| it.text.clone())
    }

    fn publish(&self, controller: &Controller) {
        let (mirror, before) = (self.mirror.name.as_str(), self.blocker());
        *self.status.lock() = controller.status();
        match (before, self.blocker()) {
            (None, Some(why)) => tracing::warn!(mirror, why, "a mirror is degraded"),
            (Some(_), None) => tracing::info!(mirror, "a mirror's problem has cleared"),
            _ => {}
        }
    }

    /// Compares the clusters now, and returns a ticket for the leaders' comparisons.
    pub(super) async fn refresh(&self, wait: Duration) -> Result<Option<u64>, BrokerError> {
        let refresh = async {
            let mut controller = self.controller.lock().await;
            let ticket = controller.refresh().await;
            self.publish(&controller);
            ticket
        };
        let why = "the source did not respond in time";
        timeout(wait, refresh).await.map_err(|_| BrokerError::NotReady { why: why.into() })
    }

    /// Returns the command that promotes the selected topics, or within `wait` why there is none.
    pub(super) async fn prepare_promotion(
        &self,
        patterns: Option<TopicPatterns>,
        wait: Duration,
    ) -> Result<MirrorStop, BrokerError> {
        let mut why = None;
        // The other half of the time is for the final round.
        let promotion = Promotion::new(patterns, self.interval.min(QUIET_PERIOD_MAX))
            .watching_until(self.clock.monotonic() + WATCH_MAX.min(wait / 2));
        let stop = tokio::select! {
            () = self.stopped.cancelled() => return Err(BrokerError::NotLeader { leader: None }),
            () = sleep(wait) => None,
            stop = self.promote(promotion, &mut why) => stop,
        };
        stop.ok_or_else(|| {
            let why = why.or_else(|| self.blocker()).unwrap_or_else(|| {
                "the comparison with the source did not finish in time; use a longer timeout".into()
            });
            let name = &self.mirror.name;
            MirrorErrorKind::PromoteRefused
                .error(format!("mirror '{name}' was not promoted: {why}"))
        })
    }

    /// Keeps the latest obstacle in `why`, because the caller may drop this future at any time.
    async fn promote(
        &self,
        mut promotion: Promotion,
        why: &mut Option<String>,
    ) -> Option<MirrorStop> {
        let mut controller = self.controller.lock().await;
        let mut backoff = BACKOFF;
        loop {
            let verdict = promotion.step(&mut controller).await;
            self.publish(&controller);
            match verdict {
                Verdict::Ready(stop) => return Some(stop),
                Verdict::Refuse(reason) => {
                    *why = Some(reason);
                    return None;
                }
                Verdict::Continue(delay) => {
                    *why = None;
                    sleep(delay).await;
                }
                Verdict::Wait(reason) => {
                    *why = Some(reason);
                    sleep(backoff.next_delay()).await;
                }
            }
        }
    }
}
