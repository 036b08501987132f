//! Runs a partition's uploader for as long as this node leads it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_remote::format::partition_directory;
use parking_lot::Mutex;
use rand::RngExt;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::ownership::Tenure;
use super::policy::{Mode, Policy};
use super::scrub::ScrubRecord;
use super::uploader::{Host, Progress, Step, Uploader};
use super::{BACKOFF, Shared, TieringError};
use crate::replica::{PartitionHandle, ReadySet, Watch};

/// The least time between two checks of a partition that is being written to.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// A running uploader. Dropping it cancels the current step.
pub(super) struct Driver {
    pub(super) handle: PartitionHandle,
    pub(super) partition: u32,
    pub(super) policy: watch::Sender<Arc<Policy>>,
    pub(super) progress: Arc<Mutex<Progress>>,
    pub(super) scrub: Arc<Mutex<ScrubRecord>>,
    leader_epoch: u64,
    task: JoinHandle<()>,
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Driver {
    /// Returns `None` unless the replica is an established leader.
    pub(super) fn start(
        shared: &Arc<Shared>,
        handle: PartitionHandle,
        topic_id: &str,
        partition: u32,
        policy: &Arc<Policy>,
    ) -> Option<Self> {
        let leader_epoch = handle.leader_epoch();
        let path = partition_directory(&shared.node.shared_view().cluster_id, topic_id, partition);
        let (policy, policies) = watch::channel(Arc::clone(policy));
        let topic_id = topic_id.to_owned();
        let host = Arc::new(NodeHost { shared: Arc::clone(shared), topic_id, partition, policies });
        let uploader = Uploader::new(
            host.clone(),
            handle.clone(),
            shared.directory(path),
            Arc::clone(&shared.slots),
            shared.options.timing,
            shared.random.lock().random(),
        )?;
        let progress = Arc::clone(&uploader.progress);
        let task = shared.tasks.spawn(run(uploader, handle.clone(), host));
        Some(Self {
            handle,
            partition,
            policy,
            progress,
            scrub: Arc::default(),
            leader_epoch,
            task,
        })
    }

    pub(super) fn is_current(&self) -> bool {
        let view = self.handle.replica_view();
        view.is_leader && view.term == self.leader_epoch && !self.task.is_finished()
    }

    pub(super) fn set_policy(&self, policy: &Arc<Policy>) {
        self.policy.send_if_modified(|it| std::mem::replace(it, Arc::clone(policy)) != *policy);
    }
}

async fn run(mut uploader: Uploader, handle: PartitionHandle, host: Arc<NodeHost>) {
    let check_interval = host.shared.options.timing.retention_check;
    let mut policies = host.policies.clone();
    let (changes, mut watch) = (Arc::new(ReadySet::default()), Watch::default());
    let mut failures = 0_u32;
    loop {
        changes.take();
        handle.arm_watch(&mut watch, &changes, 0);
        let result = uploader.step().await;
        if !uploader.is_current() {
            return;
        }
        if let Err(error) = &result {
            host.record_failure(&uploader.progress, error);
            if matches!(error, TieringError::NotOwner) {
                // The check is cheap, and a backoff would delay the uploads after a take-over.
                tokio::time::sleep(check_interval).await;
                continue;
            }
            failures = failures.saturating_add(1);
            let jitter = host.shared.random.lock().random_range(0.5..1.0);
            tokio::time::sleep(BACKOFF.delay_after(failures).mul_f64(jitter)).await;
            continue;
        }
        failures = 0;
        uploader.progress.lock().failure = None;
        if matches!(result, Ok(Step::Changed)) {
            continue;
        }
        let due_at = uploader.progress.lock().due_at.unwrap_or(Duration::MAX);
        let changed = async {
            changes.wait().await;
            tokio::time::sleep(CHECK_INTERVAL_MIN).await;
        };
        tokio::select! {
            () = changed => {}
            Ok(()) = policies.changed() => {}
            () = tokio::time::sleep(due_at.saturating_sub(host.now()).min(check_interval)) => {}
        }
    }
}

struct NodeHost {
    shared: Arc<Shared>,
    topic_id: String,
    partition: u32,
    policies: watch::Receiver<Arc<Policy>>,
}

impl NodeHost {
    fn record_failure(&self, progress: &Mutex<Progress>, error: &TieringError) {
        self.shared.report_failure(&format!("{}/{}: {error}", self.policy().topic, self.partition));
        let failure = &mut progress.lock().failure;
        let since = failure.as_ref().map_or_else(|| self.now(), |(since, _)| *since);
        *failure = Some((since, error.to_string()));
    }
}

impl Host for NodeHost {
    fn now(&self) -> Duration {
        self.shared.clock.monotonic()
    }

    fn trusted_time_ms(&self) -> Option<i64> {
        self.shared.node.trusted_time_ms().ok()
    }

    fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.policies.borrow())
    }

    fn is_policy_confirmed(&self) -> bool {
        let (node, policy) = (&self.shared.node, self.policy());
        // In this order, so that the view covers the confirmation.
        let (is_confirmed, view) = (node.is_metadata_confirmed(), node.shared_view());
        let topic = view.topics.get(&policy.topic).filter(|_| is_confirmed);
        topic.is_some_and(|topic| Policy::new(topic, &view) == *policy)
    }

    fn confirmed_mode(&self) -> BoxFuture<'_, Result<Mode, TieringError>> {
        Box::pin(async move {
            let node = &self.shared.node;
            node.confirm_metadata().await?;
            let topic = node.topic(&self.policy().topic, &self.topic_id)?;
            Ok(Policy::new(&topic, &node.shared_view()).mode)
        })
    }

    fn claim_store(&self) -> BoxFuture<'_, Result<(), TieringError>> {
        Box::pin(self.shared.claim_store())
    }

    fn check_owner(&self) -> BoxFuture<'_, Result<(), TieringError>> {
        Box::pin(self.shared.check_owner())
    }

    fn tenure(&self) -> Tenure {
        self.shared.tenure()
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        self.shared.tasks.spawn_blocking(work);
    }
}

impl Shared {
    /// Records this node's URL as the cluster's if there is none, and fails if they differ.
    pub(super) async fn claim_store(&self) -> Result<(), TieringError> {
        let _guard = self.recording_url.lock().await;
        let view = self.node.shared_view();
        if view.tiering.url().is_none() {
            // A mistyped URL must not become permanent.
            self.options.store.list_directories(&view.cluster_id).await?;
            self.check_agreement().await?;
            self.node.record_remote_url(&self.options.url).await?;
        }
        self.check_url()
    }

    pub(super) fn report_failure(&self, error: &str) {
        self.metrics.tiering_failed();
        match self.warnings.count("") {
            Some(times) => tracing::warn!(error, times, "tiered storage failed; will retry"),
            None => tracing::debug!(error, "tiered storage failed; will retry"),
        }
    }
}
