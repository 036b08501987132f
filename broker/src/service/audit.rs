//! Who administered what, and who was refused: kept in a topic of its own.
//!
//! Owns: the task that writes it. Never: decides anything.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::batch::{BatchBuilder, Compression};
use highwater_proto::v1;
use serde::Serialize;
use tokio::sync::watch;

use super::deeds::Deed;
use super::{CallError, Customs, Service};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::error::BrokerError;
use crate::maps::IntoMap;
use crate::net::{ByteBudget, InFlight, Seldom, turned_on};

/// The topic. Nobody writes to it through a door.
pub(crate) const AUDIT_TOPIC: &str = "__audit";
/// 90 days.
const RETENTION_MS: &str = "7776000000";
const REPLICAS_MAX: u32 = 3;
/// How long the same is only counted after it was said.
const SUM_INTERVAL: Duration = Duration::from_secs(60);
/// What happens within this becomes one batch.
const GATHER_PAUSE: Duration = Duration::from_millis(50);
/// Pause after a batch that could not be written.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const IN_FLIGHT_BYTES: u64 = 4 << 20;

/// A record of the topic.
#[derive(Debug, Serialize)]
struct Entry<'a> {
    time_ms: i64,
    node: u64,
    #[serde(flatten)]
    deed: &'a Deed,
    times: u64,
}

impl Service {
    /// Remembers a deed for the topic.
    pub(super) fn note(&self, deed: Deed) {
        if !self.audit.note(self.clock.wall_ms(), deed) {
            self.metrics.audit_lost(1);
        }
    }

    /// Remembers what somebody has changed about who may do what: `on` is a user, or the cluster.
    pub(crate) fn note_change(&self, caller: &Principal, on: String, change: String) {
        if self.auth_state() != v1::AuthState::Open {
            let deed = Deed::new(caller, Operation::ALTER, Resource::Cluster, None);
            self.note(deed.changing(on, change));
        }
    }

    /// Writes what is noted, until closing.
    pub(crate) async fn keep_audit(self: Arc<Self>, mut closing: watch::Receiver<bool>) {
        let in_flight = self.forwarded_in_flight(Arc::new(ByteBudget::new(IN_FLIGHT_BYTES)));
        let unwritten = Seldom::new(Arc::clone(&self.clock));
        let mut sum_at = self.clock.monotonic() + SUM_INTERVAL;
        loop {
            tokio::select! {
                () = self.audit.comes.notified() => tokio::time::sleep(GATHER_PAUSE).await,
                () = tokio::time::sleep(SUM_INTERVAL) => {}
                () = turned_on(&mut closing) => return,
            }
            if self.clock.monotonic() >= sum_at {
                self.audit.sum_up(self.clock.wall_ms());
                sum_at = self.clock.monotonic() + SUM_INTERVAL;
            }
            let mut deeds = self.audit.take();
            while !deeds.is_empty() {
                let Err(error) = self.write_deeds(&in_flight, &deeds).await else {
                    deeds = self.audit.take();
                    continue;
                };
                unwritten.say(|times| {
                    tracing::warn!(%error, times, "who did what cannot be written to {AUDIT_TOPIC}");
                });
                tokio::select! {
                    () = tokio::time::sleep(RETRY_PAUSE) => {}
                    () = turned_on(&mut closing) => {
                        return self.metrics.audit_lost(deeds.len() as u64);
                    }
                }
            }
        }
    }

    async fn write_deeds(
        &self,
        in_flight: &InFlight,
        deeds: &[(i64, Deed, u64)],
    ) -> Result<(), CallError> {
        self.create_audit_topic().await?;
        let mut builder = BatchBuilder::new(Compression::None);
        for (time_ms, deed, times) in deeds {
            let entry = Entry { time_ms: *time_ms, node: self.node.id(), deed, times: *times };
            let text = serde_json::to_vec(&entry);
            let text = text.map_err(|error| BrokerError::Internal(error.to_string()))?;
            builder.push(*time_ms, None, Some(&text), &[]).map_err(BrokerError::from)?;
        }
        let batch = builder.build().map_err(BrokerError::from)?;
        let (topic, partition) = (AUDIT_TOPIC.to_owned(), Some(0));
        let request = v1::ProduceRequest { topic, partition, batch, ..Default::default() };
        let write = || self.produce_at_leader(in_flight, request.clone(), Customs::Brokers);
        self.retry_until_leader(write).await.map(drop)
    }

    async fn create_audit_topic(&self) -> Result<(), BrokerError> {
        let view = self.node.shared_member_view()?;
        if view.topics.contains_key(AUDIT_TOPIC) {
            return Ok(());
        }
        let nodes = u32::try_from(view.nodes.len()).unwrap_or(u32::MAX);
        let config = [("retention.ms".to_owned(), RETENTION_MS.to_owned())].into_map();
        match self.node.create_topic(AUDIT_TOPIC, 1, nodes.min(REPLICAS_MAX), config).await {
            // Another node was faster.
            Ok(_) | Err(BrokerError::TopicExists { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
