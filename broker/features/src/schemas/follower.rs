//! Keeps this node's copy of the registry current, and decides when a read may trust it.
//!
//! Nodes fetch the records from the leader, because not every node has a replica of `__schemas`.

use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_wire::internal::FollowSchemas;
use highwater_wire::internal::call_schema_registry_request::Request;

use super::leader::LEADER;
use super::registry::LogIdentity;
use super::{SCHEMAS_TOPIC, Schemas};
use crate::cluster::forwarding::{REQUEST_TIMEOUT, RetryMode};
use crate::cluster::{Node, SharedView};
use crate::error::BrokerError;

/// How long the leader holds a request for new records.
const FOLLOW_WAIT_MS: u32 = 2_000;
/// The backoff after such a request has failed.
const FOLLOW_BACKOFF: Duration = Duration::from_millis(200);
/// How long a read waits for the leader before it uses the copy as it is.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// Lets concurrent callers share a round trip to the leader.
#[derive(Default)]
pub(super) struct CatchUpRounds {
    started: AtomicU64,
    /// The number of the last successful round. The running round holds the lock.
    succeeded: tokio::sync::Mutex<u64>,
}

/// Returns `None` until the first write has created the topic.
pub(super) fn log_identity(view: &SharedView) -> Option<LogIdentity> {
    let raft_group = view.topics.get(SCHEMAS_TOPIC)?.partitions.first()?.group;
    Some(LogIdentity { raft_group, recovery_epoch: view.log_history.recovery_epoch(raft_group) })
}

/// Applies new records as they are committed, until the node stops.
pub(super) async fn follow(node: Node, schemas: Weak<Schemas>) {
    let (mut stopping, mut views) = (node.watch_stopping(), node.watch_shared_view());
    let following = async {
        while views.wait_for(|view| log_identity(view).is_some()).await.is_ok() {
            let Some(schemas) = schemas.upgrade() else { return };
            if let Err(error) = schemas.fetch(FOLLOW_WAIT_MS).await {
                tracing::debug!(%error, "cannot follow the schema registry");
                tokio::time::sleep(FOLLOW_BACKOFF).await;
            }
        }
    };
    tokio::select! {
        _ = stopping.wait_for(|it| *it) => {}
        () = following => {}
    }
}

impl Schemas {
    /// Applies the next records. Returns whether the copy has reached the leader's end offset.
    async fn fetch(&self, wait_ms: u32) -> Result<bool, BrokerError> {
        let Some(log) = log_identity(&self.node.shared_view()) else { return Ok(true) };
        let offset = {
            let mut registry = self.local.registry.write();
            registry.switch_to(log);
            registry.next_offset
        };
        let response = self.call_leader(Request::Follow(FollowSchemas { offset, wait_ms })).await?;
        self.local.apply(log, offset, &response.records)?;
        let is_complete = response.next_offset >= response.end_offset;
        let mut registry = self.local.registry.write();
        if registry.log == log {
            registry.next_offset = registry.next_offset.max(response.next_offset);
            registry.is_loaded |= is_complete;
            self.metrics.set_schema_usage(registry.usage);
        }
        Ok(is_complete)
    }

    /// Makes one attempt to apply everything that was committed before this call.
    async fn try_catch_up(&self) -> Result<(), BrokerError> {
        let started_before = self.rounds.started.load(Ordering::SeqCst);
        let mut succeeded = self.rounds.succeeded.lock().await;
        if *succeeded > started_before {
            return Ok(());
        }
        let round = self.rounds.started.fetch_add(1, Ordering::SeqCst) + 1;
        if log_identity(&self.node.shared_view()).is_none() {
            // Another node may just have created the topic.
            self.node.confirm_metadata().await?;
        }
        while !self.fetch(0).await? {}
        *succeeded = round;
        Ok(())
    }

    /// Applies everything that was committed before this call. Waits for a leader if necessary.
    pub async fn catch_up(&self) -> Result<(), BrokerError> {
        // Callers queue behind one another, so an attempt does not limit its own duration.
        let mut retries = self.node.retries(RetryMode::Read(LEADER), None);
        retries.run_with_timeout(REQUEST_TIMEOUT, || self.try_catch_up()).await
    }

    /// Catches up if the leader responds promptly, and returns whether it did.
    pub(super) async fn refresh(&self) -> bool {
        matches!(tokio::time::timeout(REFRESH_TIMEOUT, self.try_catch_up()).await, Ok(Ok(())))
    }

    /// Runs `query` on a current copy. While there is no leader, a result from the last known state
    /// is returned, but never an error: clients do not retry "not found".
    pub(super) async fn read<T, F>(&self, query: impl Fn() -> F) -> Result<T, BrokerError>
    where
        F: Future<Output = Result<T, BrokerError>>,
    {
        if !self.refresh().await {
            let is_loaded = self.local.registry.read().is_loaded;
            if is_loaded && let Ok(result) = query().await {
                return Ok(result);
            }
            self.catch_up().await?;
        }
        query().await
    }
}
