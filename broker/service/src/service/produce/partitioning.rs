//! Assigns a request's records to partitions, and encodes one batch for each.
//!
//! Every record is checked before any batch is appended, so that an invalid one rejects the whole
//! request and not only its own partition's share.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use highwater_wire::batch::{BATCH_BYTES_MAX, BatchBuilder, BatchError, Compression, HEADER_BYTES};
use highwater_wire::fingerprint::Fingerprint;
use highwater_wire::partitioner::partition_for_key;
use highwater_wire::v1;
use prost::Message;

use super::ProduceService;
use super::size_limits::batch_limits;
use crate::cluster::topic_config::{TimestampPolicy, TopicConfig, requires_schemas};
use crate::error::BrokerError;

use crate::replica::keyed_producer;
use crate::service::error::PublishError;
use crate::service::{RequestConditions, count, reject_internal_topic, run_blocking};

/// The timestamp that stands for none, as in Kafka.
const NO_TIMESTAMP: i64 = -1;

/// How much larger a record typically is in a batch than as a protobuf message, at most.
const RECORD_OVERHEAD_BYTES: usize = 12;

/// A request's records, grouped by partition.
pub(super) struct PartitionedBatches {
    /// One encoded batch for each partition.
    pub(super) batches: Vec<(u32, Bytes)>,
    /// The partition of each record, in request order.
    pub(super) record_partitions: Vec<u32>,
}

impl ProduceService {
    /// Encodes one batch for each partition that gets records. A record without a requested
    /// partition is placed by its key; all those without a key go to one partition. With
    /// `contents`, the batches are stamped with it and with the idempotency key.
    pub(super) async fn partition_records(
        &self,
        name: &str,
        compression: Compression,
        records: Vec<(Option<u32>, v1::Record)>,
        required: Option<&RequestConditions>,
        contents: Option<Fingerprint>,
    ) -> Result<PartitionedBatches, PublishError> {
        reject_internal_topic(name)?;
        let topic = self.partitions.topic(name, "", true).await?;
        self.node.confirm_writable(name).await?;
        let mut mismatch = None;
        if requires_schemas(&topic.config) {
            let records: Vec<_> = records.iter().map(|(_, record)| record).collect();
            mismatch =
                Box::pin(self.schema_service.find_mismatch_in_records(&topic, &records)).await?;
        }
        let any = self.round_robin.pick(topic.partitions.len());
        let partitions = count(topic.partitions.len());
        let config = TopicConfig::read(&topic.config);
        let now_ms = self.clock.wall_ms();
        let timestamps = TimestampPolicy::read(&topic.config).allowed(|| now_ms);
        let mut record_partitions = Vec::with_capacity(records.len());
        // Each buffer is allocated once, so that growing it does not copy the records again.
        let mut capacities: BTreeMap<u32, usize> = BTreeMap::new();
        for (requested, record) in &records {
            let partition = match (*requested, &record.key) {
                (Some(partition), _) => partition,
                (None, Some(key)) if partitions > 0 => partition_for_key(key, partitions),
                (None, _) => any,
            };
            *capacities.entry(partition).or_insert(HEADER_BYTES) +=
                record.encoded_len() + RECORD_OVERHEAD_BYTES;
            record_partitions.push(partition);
        }
        let mut builders: BTreeMap<u32, BatchBuilder> = BTreeMap::new();
        for (index, (_, record)) in records.into_iter().enumerate() {
            let reject = |error: BrokerError| {
                self.metrics.produce_failed(error.reason());
                PublishError { index: Some(index), error: error.into() }
            };
            let partition = record_partitions[index];
            if partition >= partitions {
                self.check_partition_exists(name, partition).map_err(reject)?;
            }
            let builder = builders.entry(partition).or_insert_with(|| {
                let compression = config.compression.unwrap_or(compression);
                let mut builder = BatchBuilder::with_capacity(compression, capacities[&partition]);
                builder.set_topic_limits(batch_limits(&config));
                builder
            });
            check_record(&record, &config, timestamps.as_ref())
                .and_then(|()| record.push_to(builder, now_ms))
                .map_err(|error| reject(with_index(error, index).into()))?;
        }
        let key = required.and_then(|it| it.conditions.idempotency_key.as_deref());
        // A single batch is atomic anyway, and only its leader can recognize it as a retry.
        let may_be_retry = builders.len() == 1 && key.is_some();
        if let Some(mismatch) = mismatch.filter(|_| !may_be_retry) {
            return Err(self.schema_service.reject_record(&topic, mismatch));
        }
        if let Some((key, contents)) = key.zip(contents) {
            // It covers the whole request, so that every partition detects a change to any record.
            let fingerprint = contents.in_partitions(&record_partitions).cast_signed();
            let (id, epoch) = keyed_producer(key);
            builders.values_mut().for_each(|builder| builder.set_producer(id, epoch, fingerprint));
        }
        let mut batches = Vec::with_capacity(builders.len());
        for (partition, mut builder) in builders {
            // Compressing a large record would stall the other connections of this thread.
            let batch = match builder.estimated_bytes() > BATCH_BYTES_MAX {
                true => {
                    run_blocking(&self.tasks, "encoding a batch", move || Ok(builder.build()?))
                        .await?
                }
                false => builder.build().map_err(BrokerError::from)?,
            };
            batches.push((partition, batch));
        }
        Ok(PartitionedBatches { batches, record_partitions })
    }

    /// Fails if the partition does not exist, or if this node cannot tell.
    fn check_partition_exists(&self, topic: &str, partition: u32) -> Result<(), BrokerError> {
        match self.node.route(topic, "", partition) {
            Ok(_) | Err(BrokerError::NotLeader { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Applies the topic's rules that the builder does not know. The leader enforces them again.
fn check_record(
    record: &v1::Record,
    config: &TopicConfig,
    timestamps: Option<&RangeInclusive<i64>>,
) -> Result<(), BatchError> {
    if config.compact && record.key.is_none() {
        let problem = "it has no key, and the topic is compacted by key";
        return Err(BatchError::InvalidRecord { index: 0, problem });
    }
    match (record.timestamp_ms.filter(|ms| *ms != NO_TIMESTAMP), timestamps) {
        (Some(timestamp_ms), Some(allowed)) if !allowed.contains(&timestamp_ms) => {
            let limit_ms = timestamp_ms.max(*allowed.start()).min(*allowed.end());
            Err(BatchError::TimestampNotAllowed { index: 0, timestamp_ms, limit_ms })
        }
        _ => Ok(()),
    }
}

/// Makes an error name the record's position in the request, rather than in its batch.
fn with_index(mut error: BatchError, position: usize) -> BatchError {
    if let BatchError::InvalidRecord { index, .. }
    | BatchError::RecordTooLarge { index, .. }
    | BatchError::TooManyHeaders { index, .. }
    | BatchError::TimestampNotAllowed { index, .. } = &mut error
    {
        *index = count(position);
    }
    error
}
