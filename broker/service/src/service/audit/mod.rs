//! Writes audit events to the internal topic `__audit`.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::batch::{BatchBuilder, Compression};
use highwater_wire::v1;
use serde::Serialize;
use tokio::sync::watch;

use super::authorizer::Authorizer;
use super::authorizer::audit::AUDIT_TOPIC;
use super::authorizer::audit_queue::{AuditEvent, AuditQueue, Count};
use super::produce::ProduceService;
use super::shared::Shared;
use super::{BatchOrigin, CallError};
use crate::access::{Principal, Resource, Right};
use crate::cluster::Node;
use crate::env::Clock;
use crate::error::BrokerError;
use crate::findings::Kind;
use crate::log_throttle::LogThrottle;
use crate::metrics::Metrics;
use crate::net::{ByteBudget, wait_until_set};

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

/// Publishes the events that the authorizer has queued.
pub struct AuditWriter {
    node: Node,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    audit_queue: Arc<AuditQueue>,
    authorizer: Arc<Authorizer>,
    produce: Arc<ProduceService>,
}

impl AuditWriter {
    pub(super) fn new(shared: &Shared, produce: &Arc<ProduceService>) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            clock: Arc::clone(&shared.clock),
            metrics: Arc::clone(&shared.metrics),
            audit_queue: Arc::clone(&shared.audit_queue),
            authorizer: Arc::clone(&shared.authorizer),
            produce: Arc::clone(produce),
        })
    }

    /// Writes events as they occur and repeat counts once per interval, until shutdown.
    pub async fn run_audit_writer(self: Arc<Self>, mut closing: watch::Receiver<bool>) {
        tokio::select! {
            () = self.write_audit_forever() => {}
            () = wait_until_set(&mut closing) => self.metrics.audit_lost(self.audit_queue.len() as u64),
        }
    }

    async fn write_audit_forever(&self) {
        let failures = LogThrottle::new(Arc::clone(&self.clock));
        let mut interval_end = self.clock.monotonic() + REPEAT_INTERVAL;
        loop {
            while let Err(error) = self.write_audit_queue().await {
                let cause = format!("it cannot write audit records: {error}");
                self.metrics.findings().record_failure(Kind::AuditFailing.of_cluster(cause));
                failures.log(|times| {
                    tracing::warn!(%error, times, "cannot write audit records to {AUDIT_TOPIC}");
                });
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            let remaining = interval_end.saturating_sub(self.clock.monotonic());
            if remaining.is_zero() {
                self.audit_queue.queue_counts(true);
                interval_end = self.clock.monotonic() + REPEAT_INTERVAL;
            } else if tokio::time::timeout(remaining, self.audit_queue.queued.notified())
                .await
                .is_ok()
            {
                tokio::time::sleep(LINGER).await;
            }
        }
    }

    /// Writes everything that this node has recorded so far, including repeat counts.
    pub async fn flush(&self, principal: &Principal) -> Result<(), CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(AUDIT_TOPIC))?;
        self.write_audit_queue_and_counts().await
    }

    /// Writes the pending records at shutdown, while the node can still reach the topic. Gives up
    /// after [`STOP_FLUSH_MAX`].
    pub async fn flush_before_stopping(&self) {
        let flushed = tokio::time::timeout(STOP_FLUSH_MAX, self.write_audit_queue_and_counts());
        if !matches!(flushed.await, Ok(Ok(()))) {
            self.audit_queue.queue_counts(true);
            let records = self.audit_queue.len();
            tracing::warn!(records, "cannot write audit records to {AUDIT_TOPIC} before stopping");
        }
    }

    async fn write_audit_queue_and_counts(&self) -> Result<(), CallError> {
        self.write_audit_queue().await?;
        self.audit_queue.queue_counts(false);
        // If this call is cancelled, the background task writes the counts.
        self.audit_queue.queued.notify_one();
        self.write_audit_queue().await
    }

    /// Writes at least the records that are queued now.
    async fn write_audit_queue(&self) -> Result<(), CallError> {
        let _writer = self.audit_queue.writer.lock().await;
        let mut remaining = self.audit_queue.len();
        while remaining > 0 {
            let records = self.audit_queue.peek();
            self.write_audit_batch(&records).await?;
            self.audit_queue.pop(records.len());
            remaining = remaining.saturating_sub(records.len());
        }
        Ok(())
    }

    async fn write_audit_batch(&self, records: &[(AuditEvent, Count)]) -> Result<(), CallError> {
        self.create_audit_topic().await?;
        let in_flight =
            &self.produce.forwarded_in_flight(Arc::new(ByteBudget::new(IN_FLIGHT_BYTES)));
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
        let write =
            || self.produce.produce_at_leader(in_flight, request.clone(), BatchOrigin::Internal);
        self.node.retry_at_leader(write).await.map(drop)
    }

    async fn create_audit_topic(&self) -> Result<(), BrokerError> {
        let view = self.node.shared_member_view()?;
        if view.topics.contains_key(AUDIT_TOPIC) {
            return Ok(());
        }
        let nodes = u32::try_from(view.nodes.len()).unwrap_or(u32::MAX);
        let config = [("retention.ms".to_owned(), RETENTION_MS.to_owned())].into();
        let replicas = nodes.min(REPLICAS_MAX);
        match self.node.create_assigned_topic(AUDIT_TOPIC, 1, replicas, Vec::new(), config).await {
            // `TopicExists` means that another node created it first.
            Ok(_) | Err(BrokerError::TopicExists { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
