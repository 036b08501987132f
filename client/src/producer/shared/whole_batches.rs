//! The admission of atomic batches, which are never merged with other events or split.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_wire::batch::{BatchBuilder, BatchError, BatchLimits};
use highwater_wire::conditions::{SeveralPartitions, common_partition};
use tonic::Code;

use super::{Shared, no_such_partition};
use crate::error::{Refusal, SendError, reason};
use crate::producer::accumulator::{QueuedBatch, encode_record};
use crate::producer::completion::Completion;
use crate::producer::settings::Settings;
use crate::producer::terms::{BatchTerms, Conditions};
use crate::record::Record;

/// An atomic batch that has passed the client's checks.
#[derive(Debug)]
pub(in crate::producer) struct PreparedBatch {
    pub(in crate::producer) partition: u32,
    pub(in crate::producer) builder: BatchBuilder,
}

impl Shared {
    /// Fails if events are no longer accepted, and looks the topic up unless it is known.
    pub(in crate::producer) async fn ensure_open(&self) -> Result<(), SendError> {
        self.check_open()?;
        self.ensure_metadata().await
    }

    /// Selects the partition of an atomic batch, and encodes its records.
    pub(in crate::producer) async fn prepare_batch(
        &self,
        records: &[Record],
        conditions: &Conditions,
    ) -> Result<PreparedBatch, SendError> {
        let Some(bytes) = records.iter().map(Record::payload_bytes).max() else {
            return Err(SendError::InvalidRecord { source: Arc::new(BatchError::Empty) });
        };
        self.ensure_open().await?;
        self.ensure_partitions(records).await?;
        if bytes > self.record_bytes_max.load(Ordering::Relaxed) {
            self.refresh_size_limit().await;
        }
        let bytes_max = self.record_bytes_max.load(Ordering::Relaxed);
        if bytes > bytes_max {
            return Err(SendError::TooLarge { bytes, bytes_max });
        }
        let count = self.queues.len();
        let partition = batch_partition(&self.settings, count, records, conditions)?
            .unwrap_or_else(|| self.keyless.load(Ordering::Relaxed) % count);
        let mut builder = BatchBuilder::new(self.settings.compression);
        builder.set_topic_limits(BatchLimits::for_records(bytes_max));
        let now_ms = self.client.shared.env.wall_ms();
        for record in records {
            encode_record(&mut builder, record, record.timestamp_ms.unwrap_or(now_ms))
                .map_err(batch_error)?;
        }
        Ok(PreparedBatch { partition, builder })
    }

    /// Waits for room in the budget, and queues an atomic batch.
    pub(in crate::producer) async fn admit_batch(
        &self,
        PreparedBatch { partition, builder }: PreparedBatch,
        terms: BatchTerms,
    ) -> Result<Arc<Completion>, SendError> {
        let cost = builder.estimated_bytes().min(self.settings.unacked_bytes_max.max(1));
        self.reserve(cost).await?;
        let completion = Arc::new(Completion::default());
        let queued = self.with_queue(partition, |queue| {
            // Checked under the queue's lock, as in `try_admit`.
            self.check_open()?;
            let id = self.next_id.fetch_add(1, Ordering::Relaxed);
            let (since, terms) = (self.client.shared.env.now(), Some(Box::new(terms)));
            let completion = Arc::clone(&completion);
            self.unresolved.lock().insert(id, Arc::clone(&completion));
            queue.push_whole(QueuedBatch { id, builder, completion, cost, since, terms });
            Ok(())
        });
        if let Err(error) = queued.expect("the partition was checked, and queues never shrink") {
            self.budget.add_permits(cost);
            return Err(error);
        }
        self.dirty.lock().push(partition);
        self.wake.notify_one();
        Ok(completion)
    }

    /// Ends this incarnation once its batches are resolved. The next batch starts a new one.
    pub(in crate::producer) fn retire(&self) {
        self.close();
        self.is_error_reported.store(true, Ordering::Release);
    }
}

/// Returns which of `count` partitions an atomic batch belongs to, or `None` if any will do.
pub(in crate::producer) fn batch_partition(
    settings: &Settings,
    count: u32,
    records: &[Record],
    conditions: &Conditions,
) -> Result<Option<u32>, SendError> {
    let (topic, default) = (&settings.topic, settings.partition);
    let selectors = records.iter().map(|it| (it.partition.or(default), it.key.as_deref()));
    match common_partition(selectors, conditions.idempotency_key.as_deref(), count) {
        Ok(Some(partition)) if partition < count => Ok(Some(partition)),
        Ok(Some(partition)) => Err(no_such_partition(topic, partition, count)),
        Ok(None) if conditions.expected_offset.is_none() && conditions.fence.is_none() => Ok(None),
        Ok(None) => Err(invalid_batch(
            reason::INVALID_ARGUMENT,
            format!(
                "topic '{topic}' has {count} partitions, so an expected offset or a fence needs a partition or a key"
            ),
        )),
        Err(SeveralPartitions(a, b)) => Err(invalid_batch(
            reason::SEVERAL_PARTITIONS,
            format!(
                "the events belong to partitions {a} and {b}; use one key or partition, or a transaction"
            ),
        )),
    }
}

fn batch_error(error: BatchError) -> SendError {
    let limit = match error {
        BatchError::BatchTooLarge { bytes_max, .. } => format!("{bytes_max} bytes"),
        BatchError::TooManyRecords { records_max, .. } => format!("{records_max} events"),
        other => return SendError::InvalidRecord { source: Arc::new(other) },
    };
    let text = format!("an atomic batch may have at most {limit}; use a transaction for more");
    invalid_batch(reason::TOO_LARGE, text)
}

fn invalid_batch(reason: &str, text: String) -> SendError {
    SendError::InvalidBatch(Refusal::local(reason, Code::InvalidArgument, text))
}
