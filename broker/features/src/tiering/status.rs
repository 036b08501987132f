//! One node's part of `remote check`, `remote status`, health and the metrics.

use std::time::Duration;

use highwater_remote::diagnose;
use highwater_wire::internal::CallRemoteResponse;
use highwater_wire::v1;

use super::deleted_topics::Findings;
use super::driver::Driver;
use super::policy::{Mode, Policy};
use super::uploader::{Progress, pending_offsets};
use super::{NOT_OWNER, Shared, Tiering, scrub};

/// The longest that a node tests the store.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The step of `remote check` that looks for the cluster's claim.
const OWNER_STEP: &str = "owner";
/// The step of `remote check` that compares the nodes' stores.
pub const SAME_STORE_STEP: &str = "same store";
/// A partition is stalled once an upload has been due for this long.
const PENDING_AGE_MAX: Duration = Duration::from_secs(600);
/// It is also stalled once it has failed for this long, or for `remote.upload_ms_max` if less.
const FAILING_MAX: Duration = Duration::from_secs(30);
/// The most stalled partitions in a node's report.
const STALLED_MAX: usize = 1_000;
const NO_STORE: &str =
    "remote.url is not set, so the node can neither upload nor read remote events";

fn step(name: &str, error: Option<String>) -> v1::RemoteCheckStep {
    v1::RemoteCheckStep { name: name.to_owned(), error: error.unwrap_or_default() }
}

impl Tiering {
    /// Tests this node's settings, and each permission that tiering needs. Unless `check_id` is 0,
    /// it leaves a probe for the other nodes to find.
    pub async fn check(&self, check_id: u64) -> CallRemoteResponse {
        let mut response = CallRemoteResponse::default();
        let mut steps = vec![step("configuration", self.configuration_error())];
        let usable = self.shared.as_ref().filter(|it| it.check_url().is_ok());
        if usable.is_some_and(|shared| shared.is_disowned()) {
            // The other steps write to the owner's prefix.
            steps.push(step(OWNER_STEP, Some(NOT_OWNER.to_owned())));
        } else if let Some(shared) = usable {
            let store = &*shared.options.store;
            let test = async {
                let checks = diagnose(store, &self.node.shared_view().cluster_id).await;
                let can_compare = checks.iter().all(|it| it.error.is_none() || it.name == "delete");
                steps.extend(
                    checks.into_iter().map(|it| step(it.name, it.error.map(|error| error.message))),
                );
                if can_compare {
                    steps.push(step(OWNER_STEP, self.check_ownership().await));
                }
                if can_compare && check_id != 0 {
                    match shared.write_probe(check_id).await {
                        Ok(()) => response.has_probe = true,
                        Err(error) => steps.push(step(SAME_STORE_STEP, Some(error.message))),
                    }
                }
            };
            if tokio::time::timeout(CHECK_TIMEOUT, test).await.is_err() {
                let error = format!("the store did not respond within {CHECK_TIMEOUT:?}");
                steps.push(step("endpoint", Some(error)));
            }
            response.warnings.extend(store.warning().map(str::to_owned));
        }
        let url = self.url().unwrap_or_default().to_owned();
        response.check = Some(v1::RemoteNodeCheck { node_id: self.node.id(), url, steps });
        response
    }

    /// Describes this node's problems, and the partitions that it leads of `topic`, or of all topics
    /// if that is empty. It sends no request to the store.
    pub fn status(&self, topic: &str, only_stalled: bool) -> v1::GetRemoteStatusResponse {
        let mut status = v1::GetRemoteStatusResponse::default();
        let mut problems = Vec::new();
        if let Some(shared) = &self.shared {
            let drivers = shared.drivers.lock();
            let selected =
                drivers.values().filter(|it| topic.is_empty() || it.policy.borrow().topic == topic);
            status.partitions = selected.map(|driver| shared.describe(driver)).collect();
            let sweep_error =
                drivers.values().find_map(|it| it.progress.lock().sweep_error.clone());
            let Findings { unknown_topic_ids, error } = shared.findings.lock().clone();
            let sweep_error =
                sweep_error.map(|error| format!("cannot clean up the store: {error}"));
            problems.extend(shared.node_problem().map(str::to_owned).or(error).or(sweep_error));
            status.unknown_topic_ids = unknown_topic_ids;
        }
        if self.shared.is_some() || self.needs_store() {
            problems.extend(self.configuration_error());
        }
        if only_stalled {
            status.partitions.retain(|it| it.is_stalled);
            status.partitions.sort_by_key(|it| std::cmp::Reverse(it.pending_age_ms));
            status.partitions.truncate(STALLED_MAX);
        }
        let problem = |message| v1::RemoteNodeProblem { node_id: self.node.id(), message };
        status.problems = problems.into_iter().map(problem).collect();
        status
    }

    /// Whether this node cannot use the cluster's store for a reason of its own, unlike an outage.
    pub fn lacks_store(&self) -> bool {
        self.configuration_error().is_some()
            || self.shared.as_ref().is_some_and(|shared| shared.node_problem().is_some())
    }

    fn configuration_error(&self) -> Option<String> {
        match &self.shared {
            Some(shared) => shared.check_url().err().map(|error| error.to_string()),
            None => Some(NO_STORE.to_owned()),
        }
    }

    /// Whether a topic has tiering on, or a local replica has records that are only in the store.
    fn needs_store(&self) -> bool {
        let view = self.node.shared_view();
        view.tiering.topics().filter_map(|name| view.topics.get(name)).any(|topic| {
            let mut replicas = topic.partitions.iter().filter_map(|it| self.node.replica(it.group));
            Policy::new(topic, &view).mode == Mode::Upload
                || replicas.any(|it| it.local_start_offset() > it.log_start_offset())
        })
    }
}

impl Shared {
    fn describe(&self, driver: &Driver) -> v1::RemotePartitionStatus {
        let Progress { due_at, failure, sweep_error, retention_pause } =
            driver.progress.lock().clone();
        let (handle, policy) = (&driver.handle, driver.policy.borrow());
        let (pending, pending_age) = (pending_offsets(handle), self.time_since(due_at));
        let failing = self.time_since(failure.as_ref().map(|(since, _)| *since));
        let damage = handle.remote_damage();
        let cleanup_error = retention_pause.map(|(_, why)| why).or(sweep_error);
        v1::RemotePartitionStatus {
            topic: policy.topic.clone(),
            partition: driver.partition,
            leader_node_id: self.node.id(),
            log_start_offset: handle.log_start_offset().cast_signed(),
            local_start_offset: handle.local_start_offset().cast_signed(),
            pending_start_offset: pending.start.cast_signed(),
            pending_end_offset: pending.end.cast_signed(),
            local_bytes: handle.shared.reader.log.size_bytes(),
            remote_bytes: handle.remote_pointer().map_or(0, |pointer| pointer.bytes),
            pending_age_ms: u64::try_from(pending_age.as_millis()).unwrap_or(u64::MAX),
            is_stalled: damage.is_some()
                || handle.store_conflict().is_some()
                || pending_age > PENDING_AGE_MAX
                || failing > FAILING_MAX.min(self.options.timing.upload_wait_max),
            is_copy_disabled: policy.mode != Mode::Upload,
            error: failure.map(|(_, error)| error).or(damage).or(cleanup_error).unwrap_or_default(),
        }
    }

    pub(super) fn update_gauges(&self) {
        let drivers = self.drivers.lock();
        let bytes = drivers.values().filter_map(|it| Some(it.handle.remote_pointer()?.bytes)).sum();
        let due_at = drivers.values().filter_map(|it| it.progress.lock().due_at).min();
        self.metrics.set_remote_state(bytes, self.time_since(due_at));
        let now = self.clock.monotonic();
        let damaged = drivers.values().filter(|it| it.scrub.lock().is_damaged());
        let objects = damaged.map(|driver| scrub::describe(driver, now).damaged_objects);
        self.metrics.set_remote_damage(objects.sum());
    }

    fn time_since(&self, time: Option<Duration>) -> Duration {
        time.map_or(Duration::ZERO, |time| self.clock.monotonic().saturating_sub(time))
    }
}
