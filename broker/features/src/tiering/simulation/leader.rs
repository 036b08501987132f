//! A stand-in for the driver, which polls a real uploader. Unlike the driver, it lets a deposed
//! leader finish its step.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use rand::RngExt;

use crate::replica::PartitionHandle;
use crate::replica::simulation::{Cluster, Phase, poll_now};
use crate::tiering::directory::Directory;
use crate::tiering::ownership::Tenure;
use crate::tiering::policy::{Mode, Policy};
use crate::tiering::uploader::{Host, Step, Uploader};
use crate::tiering::{TieringError, Timing};

pub(super) const TIMING: Timing = Timing {
    upload_wait_max: Duration::from_secs(1),
    delete_after_ms: 1_500,
    retention_check: Duration::from_millis(200),
};

struct SimulatedHost {
    /// The monotonic clock and the wall clock.
    clocks: Mutex<(Duration, i64)>,
    committed: Arc<Mutex<Policy>>,
    /// This node's copy, which lags.
    policy: Mutex<Arc<Policy>>,
    /// Whether the node may change the store, and its cluster's tenure.
    ownership: Mutex<(bool, Tenure)>,
}

impl Host for SimulatedHost {
    fn now(&self) -> Duration {
        self.clocks.lock().0
    }

    fn trusted_time_ms(&self) -> Option<i64> {
        Some(self.clocks.lock().1)
    }

    fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.policy.lock())
    }

    fn is_policy_confirmed(&self) -> bool {
        true
    }

    fn confirmed_mode(&self) -> BoxFuture<'_, Result<Mode, TieringError>> {
        Box::pin(ready(Ok(self.committed.lock().mode)))
    }

    fn claim_store(&self) -> BoxFuture<'_, Result<(), TieringError>> {
        Box::pin(ready(Ok(())))
    }

    fn check_owner(&self) -> BoxFuture<'_, Result<(), TieringError>> {
        let is_owner = self.ownership.lock().0;
        Box::pin(ready(if is_owner { Ok(()) } else { Err(TieringError::NotOwner) }))
    }

    fn tenure(&self) -> Tenure {
        self.ownership.lock().1
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

type RunningStep = BoxFuture<'static, (Uploader, Result<Step, TieringError>)>;

fn next_step(mut uploader: Uploader) -> RunningStep {
    Box::pin(async move {
        let result = uploader.step().await;
        (uploader, result)
    })
}

pub(super) struct Leader {
    pub(super) node: u64,
    pub(super) handle: PartitionHandle,
    process: u64,
    pub(super) leader_epoch: u64,
    host: Arc<SimulatedHost>,
    /// `None` after the last step.
    step: Option<RunningStep>,
    pub(super) step_started_at: Duration,
    resume_at: Duration,
}

impl Leader {
    pub(super) fn start(
        cluster: &mut Cluster<'_>,
        node: u64,
        group: u64,
        directory: Directory,
        committed: &Arc<Mutex<Policy>>,
    ) -> Option<Self> {
        let (handle, process) = (cluster.partition(node, group)?, cluster.process(node)?);
        let host = Arc::new(SimulatedHost {
            clocks: Mutex::new((cluster.now(), cluster.wall_ms(node))),
            committed: Arc::clone(committed),
            policy: Mutex::new(Arc::new(committed.lock().clone())),
            ownership: Mutex::new((true, Tenure::default())),
        });
        let seed = cluster.random().random();
        let uploader =
            Uploader::new(host.clone(), handle.clone(), directory, Arc::default(), TIMING, seed)?;
        let (step, leader_epoch) = (Some(next_step(uploader)), handle.leader_epoch());
        let (step_started_at, resume_at) = (cluster.now(), Duration::ZERO);
        Some(Self { node, handle, process, leader_epoch, host, step, step_started_at, resume_at })
    }

    /// Returns whether the uploader learns of a hand-over.
    pub(super) fn set_ownership(&self, is_owner: bool, tenure: Tenure) -> bool {
        let (_, before) = std::mem::replace(&mut *self.host.ownership.lock(), (is_owner, tenure));
        before.handovers < tenure.handovers
    }

    pub(super) fn is_alive(&self, cluster: &Cluster<'_>) -> bool {
        self.step.is_some() && cluster.process(self.node) == Some(self.process)
    }

    pub(super) fn is_deposed(&self) -> bool {
        !self.handle.is_leader() || self.handle.leader_epoch() != self.leader_epoch
    }

    pub(super) fn is_due(&self, cluster: &Cluster<'_>) -> bool {
        let is_hurried = self.is_deposed() && cluster.phase() != Phase::Faulty;
        self.is_alive(cluster)
            && cluster.is_running(self.node)
            && (is_hurried || self.resume_at <= cluster.now())
    }

    pub(super) fn poll(&mut self, cluster: &mut Cluster<'_>) {
        *self.host.clocks.lock() = (cluster.now(), cluster.wall_ms(self.node));
        if !cluster.fault_chance(800) {
            *self.host.policy.lock() = Arc::new(self.host.committed.lock().clone());
        }
        let Some((uploader, result)) = self.step.as_mut().and_then(poll_now) else {
            // A slow request can arrive after a successor has made several changes.
            if cluster.fault_chance(if self.is_deposed() { 300 } else { 5 }) {
                self.resume_at = cluster.after(500..4_000);
            }
            return;
        };
        uploader.check_invariants();
        if let Err(error) = &result {
            cluster.count("failed steps");
            cluster.log(format_args!("uploader on {}: {error}", self.node));
        }
        if !matches!(result, Ok(Step::Changed)) {
            self.resume_at = cluster.now() + TIMING.retention_check;
        }
        self.step_started_at = cluster.now();
        self.step = uploader.is_current().then(|| next_step(uploader));
    }
}
