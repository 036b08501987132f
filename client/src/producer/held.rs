//! Holds what an exactly-once handler publishes, until its worker commits or discards it.
//!
//! A record is checked when it is held, so that the handler gets the errors that a real send would
//! return before it contacts the leader.

use std::sync::Arc;

use highwater_wire::batch::{BatchBuilder, BatchError, BatchLimits};

use super::completion::{BatchAck, Completion, Ticket};
use super::held_records::{HeldRecord, HeldRecords};
use super::incarnations::Incarnations;
use super::settings::Settings;
use super::shared::{find_added_partition, whole_batches::batch_partition};
use super::terms::Conditions;
use crate::client::Client;
use crate::error::SendError;
use crate::metadata::TopicView;
use crate::record::{Acks, Compression, Record};
use crate::topic;

tokio::task_local! {
    /// The output of the attempt that this task runs.
    static CURRENT: Option<Arc<HeldOutput>>;
}

/// The records that one attempt has published.
#[derive(Debug)]
pub(crate) struct HeldOutput {
    /// The worker's client.
    client: Client,
    records: Arc<HeldRecords>,
}

impl HeldOutput {
    pub(crate) fn new(client: &Client) -> Arc<Self> {
        Arc::new(Self { client: client.clone(), records: Arc::default() })
    }

    /// Returns a client whose producers publish to this output from any task.
    pub(crate) fn bound_client(&self) -> Client {
        Client {
            shared: Arc::clone(&self.client.shared),
            held_records: Some(Arc::clone(&self.records)),
        }
    }

    /// Runs a future whose producers publish to `output`, if that is set.
    pub(crate) fn scope<F: Future>(
        output: Option<Arc<Self>>,
        future: F,
    ) -> impl Future<Output = F::Output> {
        CURRENT.scope(output, future)
    }

    /// Returns the output to which a producer of `client` publishes in this task, if any.
    pub(super) fn current(client: &Client) -> Option<Arc<Self>> {
        // The task takes precedence, because a handler may keep a producer for later attempts.
        let Ok(Some(output)) = CURRENT.try_with(Clone::clone) else {
            let records = client.held_records.clone()?;
            return Some(Arc::new(Self { client: client.clone(), records }));
        };
        let (ours, theirs) = (&output.client.shared, &client.shared);
        let is_same_cluster = Arc::ptr_eq(ours, theirs)
            || ours.connections.routes.is_same_cluster(&theirs.connections.routes);
        is_same_cluster.then_some(output)
    }

    /// Ends the attempt, and returns its records in the order in which they were published.
    pub(crate) fn take(&self) -> Vec<HeldRecord> {
        self.records.take()
    }

    /// Returns what the attempt did that no exactly-once handler can do, if anything.
    pub(crate) fn misuse(&self) -> Option<&'static str> {
        self.records.misuse()
    }

    /// Returns the error for a publish with conditions.
    pub(super) fn reject_conditions(&self) -> SendError {
        self.records.reject(
            "an exactly-once handler cannot publish with an expected offset, a fence or an \
             idempotency key: remove the condition or .exactly_once()",
        )
    }

    /// Holds records for one partition, all or none. It first looks up their topic, unless the
    /// cached metadata accepts them.
    pub(super) async fn hold(
        &self,
        producer: &Incarnations,
        records: &[Record],
    ) -> Result<Ticket, SendError> {
        let (settings, shared) = (producer.settings(), &self.client.shared);
        let cached = shared.metadata.cached(&settings.topic);
        let partition = match cached.map(|view| self.check(settings, &view, records)) {
            Some(Ok(partition)) => partition,
            None | Some(Err(_)) => {
                let deadline = shared.env.now() + settings.delivery_timeout;
                let found =
                    topic::find(&self.client, &settings.topic, settings.topic_wait, deadline).await;
                let view =
                    found.map_err(|error| SendError::Unroutable(error.into_not_written()))?;
                let added =
                    find_added_partition(&self.client, settings, view.leaders.len(), records)
                        .await?;
                self.check(settings, &added.unwrap_or(view), records)?
            }
        };
        self.push(producer, records, partition)
    }

    /// Holds records without waiting.
    pub(super) fn try_hold(
        &self,
        producer: &Incarnations,
        records: &[Record],
    ) -> Result<Ticket, SendError> {
        let settings = producer.settings();
        let cached = producer.client().shared.metadata.cached(&settings.topic);
        let checked =
            cached.map_or(Err(SendError::Full), |view| self.check(settings, &view, records));
        let partition = checked.inspect_err(|_| producer.current().request_lookup())?;
        self.push(producer, records, partition)
    }

    /// Checks that the topic accepts the records, and returns their partition.
    fn check(
        &self,
        settings: &Settings,
        view: &TopicView,
        records: &[Record],
    ) -> Result<u32, SendError> {
        if records.is_empty() {
            return Err(SendError::InvalidRecord { source: Arc::new(BatchError::Empty) });
        }
        let count = view.partitions();
        let partition = batch_partition(settings, count, records, &Conditions::default())?;
        for record in records {
            let (bytes, bytes_max) = (record.payload_bytes(), view.record_bytes_max);
            if bytes > bytes_max {
                return Err(SendError::TooLarge { bytes, bytes_max });
            }
            let headers: Vec<(&str, Option<&[u8]>)> = record
                .headers
                .iter()
                .map(|header| (&*header.key, header.value.as_deref()))
                .collect();
            let mut builder = BatchBuilder::new(Compression::None);
            builder.set_topic_limits(BatchLimits::for_records(bytes_max));
            let timestamp_ms = record.timestamp_ms.unwrap_or_default();
            builder
                .push(timestamp_ms, record.key.as_deref(), record.value.as_deref(), &headers)
                .map_err(|error| SendError::InvalidRecord { source: Arc::new(error) })?;
        }
        Ok(partition.unwrap_or_else(|| self.client.shared.env.random_below(count)))
    }

    /// Adds checked records, and returns a ticket that has already resolved.
    fn push(
        &self,
        producer: &Incarnations,
        records: &[Record],
        partition: u32,
    ) -> Result<Ticket, SendError> {
        if producer.is_closed() {
            return Err(SendError::Closed);
        }
        let now_ms = self.client.shared.env.wall_ms();
        let settings = producer.settings();
        let held = records.iter().map(|record| {
            let mut record = record.clone().with_partition(partition);
            record.timestamp_ms.get_or_insert(now_ms);
            HeldRecord { topic: settings.topic.clone(), compression: settings.compression, record }
        });
        self.records.push(held.collect())?;
        let completion = Arc::new(Completion::default());
        completion.complete(Ok(BatchAck {
            partition,
            base_offset: -1,
            epoch: 0,
            duplicate: false,
            reached: Acks::QuorumFsync,
            append_time_ms: now_ms,
        }));
        Ok(Ticket::new(completion, 0))
    }
}
