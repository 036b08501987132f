//! Writes audit events to the internal topic `__audit`.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::batch::{BatchBuilder, Compression};
use highwater_proto::v1;
use serde::Serialize;
use tokio::sync::watch;

use super::authorizer::audit_queue::{AuditEvent, Count};
use super::{BatchOrigin, CallError, Service};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::net::{ByteBudget, LogThrottle, wait_until_set};

/// The audit topic. Clients cannot write to it.
pub(crate) const AUDIT_TOPIC: &str = "__audit";
/// The retention of the audit topic: 90 days.
const RETENTION_MS: &str = "7776000000";
const REPLICAS_MAX: u32 = 3;
/// How long repeats of an event are counted before they are written.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// How long events are collected into one batch.
const LINGER: Duration = Duration::from_millis(50);
/// Backoff after a failed write.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// How long a stopping node tries to write its pending records.
const STOP_FLUSH_MAX: Duration = Duration::from_secs(1);
const IN_FLIGHT_BYTES: u64 = 4 << 20;

/// The JSON value of a record in the audit topic.
#[derive(Debug, Serialize)]
struct Entry<'a> {
    time_ms: i64,
    node: u64,
    #[serde(flatten)]
    event: &'a AuditEvent,
    times: u64,
}

impl Service {
    /// Queues an event for the topic.
    pub(super) fn record_event(&self, event: AuditEvent) {
        if !self.audit.record(self.clock.wall_ms(), event) {
            self.metrics.audit_lost(1);
        }
    }

    /// Records a change to users or permissions. `on` names a user or the cluster.
    pub(crate) fn audit_change(&self, caller: &Principal, on: String, change: String) {
        if self.auth_state() != v1::AuthState::Open {
            let event = AuditEvent::new(caller, Operation::ALTER, Resource::Cluster, None);
            self.record_event(event.with_change(on, change));
        }
    }

    /// Audits wrong credentials that `auth observe` accepted as an anonymous caller.
    /// `user` is the name that they claimed, if any.
    pub(crate) fn audit_tolerated_login(&self, user: &str, host: &str, call: &'static str) {
        if self.auth_state() == v1::AuthState::Observe {
            let why = "'auth on' would reject these credentials".to_owned();
            self.audit_failed_login(user, host, call, &BrokerError::NotAuthenticated { why });
        }
    }

    /// Writes events as they occur and repeat counts once per interval, until shutdown.
    pub(crate) async fn run_audit_writer(self: Arc<Self>, mut closing: watch::Receiver<bool>) {
        tokio::select! {
            () = self.write_audit_forever() => {}
            () = wait_until_set(&mut closing) => self.metrics.audit_lost(self.audit.len() as u64),
        }
    }

    async fn write_audit_forever(&self) {
        let failures = LogThrottle::new(Arc::clone(&self.clock));
        let mut interval_end = self.clock.monotonic() + REPEAT_INTERVAL;
        loop {
            while let Err(error) = self.write_audit_queue().await {
                failures.log(|times| {
                    tracing::warn!(%error, times, "cannot write audit records to {AUDIT_TOPIC}");
                });
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            let remaining = interval_end.saturating_sub(self.clock.monotonic());
            if remaining.is_zero() {
                self.audit.queue_counts(true);
                interval_end = self.clock.monotonic() + REPEAT_INTERVAL;
            } else if tokio::time::timeout(remaining, self.audit.queued.notified()).await.is_ok() {
                tokio::time::sleep(LINGER).await;
            }
        }
    }

    /// Writes everything that this node has recorded so far, including repeat counts.
    pub(crate) async fn flush_audit(&self, principal: &Principal) -> Result<(), CallError> {
        self.authorize(principal, Right::Consume, Resource::Topic(AUDIT_TOPIC))?;
        self.write_audit_queue_and_counts().await
    }

    /// Writes the pending records at shutdown, while the node can still reach the topic. Gives up
    /// after [`STOP_FLUSH_MAX`].
    pub(crate) async fn flush_audit_before_stopping(&self) {
        let flushed = tokio::time::timeout(STOP_FLUSH_MAX, self.write_audit_queue_and_counts());
        if !matches!(flushed.await, Ok(Ok(()))) {
            self.audit.queue_counts(true);
            let records = self.audit.len();
            tracing::warn!(records, "cannot write audit records to {AUDIT_TOPIC} before stopping");
        }
    }

    async fn write_audit_queue_and_counts(&self) -> Result<(), CallError> {
        self.write_audit_queue().await?;
        self.audit.queue_counts(false);
        // If this call is cancelled, the background task writes the counts.
        self.audit.queued.notify_one();
        self.write_audit_queue().await
    }

    /// Writes at least the records that are queued now.
    async fn write_audit_queue(&self) -> Result<(), CallError> {
        let _writer = self.audit.writer.lock().await;
        let mut remaining = self.audit.len();
        while remaining > 0 {
            let records = self.audit.peek();
            self.write_audit_batch(&records).await?;
            self.audit.pop(records.len());
            remaining = remaining.saturating_sub(records.len());
        }
        Ok(())
    }

    async fn write_audit_batch(&self, records: &[(AuditEvent, Count)]) -> Result<(), CallError> {
        self.create_audit_topic().await?;
        let in_flight = &self.forwarded_in_flight(Arc::new(ByteBudget::new(IN_FLIGHT_BYTES)));
        let mut builder = BatchBuilder::new(Compression::None);
        for (event, Count { times, last_ms: time_ms }) in records {
            let entry = Entry { time_ms: *time_ms, node: self.node.id(), event, times: *times };
            let text = serde_json::to_vec(&entry);
            let text = text.map_err(|error| BrokerError::Internal(error.to_string()))?;
            builder.push(*time_ms, None, Some(&text), &[]).map_err(BrokerError::from)?;
        }
        let batch = builder.build().map_err(BrokerError::from)?;
        let (topic, partition) = (AUDIT_TOPIC.to_owned(), Some(0));
        let request = v1::ProduceRequest { topic, partition, batch, ..Default::default() };
        let write = || self.produce_at_leader(in_flight, request.clone(), BatchOrigin::Internal);
        self.node.retry_at_leader(write).await.map(drop)
    }

    async fn create_audit_topic(&self) -> Result<(), BrokerError> {
        let view = self.node.shared_member_view()?;
        if view.topics.contains_key(AUDIT_TOPIC) {
            return Ok(());
        }
        let nodes = u32::try_from(view.nodes.len()).unwrap_or(u32::MAX);
        let config = [("retention.ms".to_owned(), RETENTION_MS.to_owned())].into();
        match self.node.create_topic(AUDIT_TOPIC, 1, nodes.min(REPLICAS_MAX), config).await {
            // `TopicExists` means that another node created it first.
            Ok(_) | Err(BrokerError::TopicExists { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
