//! Publishing through any node: assigns records to partitions, and forwards batches to their
//! leaders.
//!
//! Batch validation is in `append`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::batch::{BATCH_BYTES_MAX, BatchBuilder, Compression};
use highwater_proto::partitioner::partition_for_key;
use highwater_proto::v1;
use prost::Message;

use super::audit::AUDIT_TOPIC;
use super::error::{CallError, from_leader};
use super::size_limits::batch_limits;
use super::throttle::PrepaidQuota;
use super::{BatchOrigin, Service, reject_internal_topic, with_deferred_inputs};
use crate::access::{Principal, Resource, Right};
use crate::cluster::topic_config::TopicConfig;
use crate::error::BrokerError;
use crate::join::join_all;
use crate::net::{ByteBudget, InFlight};
use crate::traces;

/// A request's records, grouped by partition.
struct PartitionedBatches {
    /// One encoded batch for each partition.
    batches: Vec<(u32, Bytes)>,
    /// The partition of each record, in request order. Empty if the client sent an encoded batch.
    record_partitions: Vec<u32>,
}

/// The permission to publish one request to a topic. It is obtained before the request's body is
/// read, so that a denied or throttled request takes no memory.
pub(crate) struct PublishPermit<'a> {
    service: &'a Service,
    principal: &'a Principal,
    topic: &'a str,
    deposit: PrepaidQuota,
}

impl PublishPermit<'_> {
    /// Returns the topic's `max.message.bytes`, or `None` if the topic does not exist yet.
    pub(crate) fn record_bytes_max(&self) -> Option<usize> {
        let topic = self.service.node.topic(self.topic, "").ok()?;
        Some(batch_limits(&TopicConfig::read(&topic.config)).record_bytes_max)
    }

    /// Publishes records, and returns the partition and offset of each.
    pub(crate) async fn publish(
        self,
        in_flight: &InFlight,
        partition: Option<u32>,
        records: Vec<v1::Record>,
    ) -> Result<Vec<(u32, i64)>, CallError> {
        let Self { service, principal, topic, deposit } = self;
        service.reconcile_quota(deposit, || records.iter().map(|it| it.encoded_len() as u64).sum());
        service.reauthorize(principal, Right::Publish, Resource::Topic(topic))?;
        service.authorize_auto_creation(principal, topic)?;
        let topic = topic.to_owned();
        let request = v1::ProduceRequest { topic, partition, records, ..Default::default() };
        service.publish_records(in_flight, request).await
    }
}

impl Service {
    /// Publishes to any partition, wherever its leader is.
    pub(crate) async fn produce(
        &self,
        principal: &Principal,
        in_flight: &InFlight,
        request: v1::ProduceRequest,
    ) -> Result<v1::ProduceResponse, CallError> {
        let topic = Resource::Topic(&request.topic);
        self.authorize(principal, Right::Publish, topic)?;
        if self.throttle_publish(principal, request.encoded_len() as u64).await?.is_throttled() {
            self.reauthorize(principal, Right::Publish, topic)?;
        }
        self.authorize_auto_creation(principal, &request.topic)?;
        let PartitionedBatches { batches, .. } = self.partition_records(&request).await?;
        self.produce_each(in_flight, &request, batches).await
    }

    /// Authorizes one request that publishes records to `topic`, and waits until the principal's
    /// quota admits a body of `bytes`, if that size is known.
    pub(crate) async fn begin_publish<'a>(
        &'a self,
        principal: &'a Principal,
        topic: &'a str,
        bytes: Option<u64>,
    ) -> Result<PublishPermit<'a>, BrokerError> {
        self.authorize(principal, Right::Publish, Resource::Topic(topic))?;
        let deposit = self.prepay_body(principal, bytes).await?;
        Ok(PublishPermit { service: self, principal, topic, deposit })
    }

    async fn publish_records(
        &self,
        in_flight: &InFlight,
        request: v1::ProduceRequest,
    ) -> Result<Vec<(u32, i64)>, CallError> {
        let PartitionedBatches { batches, record_partitions } =
            self.partition_records(&request).await?;
        let acks = self.produce_each(in_flight, &request, batches).await?.acks;
        let mut next: BTreeMap<u32, i64> =
            acks.into_iter().map(|ack| (ack.partition, ack.base_offset)).collect();
        let offsets = record_partitions.into_iter().map(|partition| {
            let next = next.entry(partition).or_default();
            *next += 1;
            (partition, *next - 1)
        });
        Ok(offsets.collect())
    }

    async fn produce_each(
        &self,
        in_flight: &InFlight,
        request: &v1::ProduceRequest,
        batches: Vec<(u32, Bytes)>,
    ) -> Result<v1::ProduceResponse, CallError> {
        let produced = batches.into_iter().map(|(partition, batch)| {
            let one = v1::ProduceRequest {
                topic: request.topic.clone(),
                partition: Some(partition),
                acks: request.acks,
                batch,
                timeout_ms: request.timeout_ms,
                ..v1::ProduceRequest::default()
            };
            async move {
                self.retry_until_leader(|| {
                    self.produce_at_leader(in_flight, one.clone(), BatchOrigin::Native)
                })
                .await
            }
        });
        let mut acks = Vec::new();
        let mut failed = None;
        for outcome in with_deferred_inputs(join_all(produced)).await {
            match outcome {
                Ok(response) => acks.extend(response.acks),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        match failed {
            None => Ok(v1::ProduceResponse { acks }),
            Some(error) => {
                if let CallError::Local(error) = &error {
                    self.metrics.produce_failed(error.reason());
                }
                if acks.is_empty() {
                    return Err(error);
                }
                let why = "some partitions accepted their records and others failed";
                Err(BrokerError::OutcomeUnknown { why }.into())
            }
        }
    }

    /// Appends one batch to one partition, locally or by forwarding it once.
    pub(super) async fn produce_at_leader(
        &self,
        in_flight: &InFlight,
        request: v1::ProduceRequest,
        origin: BatchOrigin,
    ) -> Result<v1::ProduceResponse, CallError> {
        let leader = match self.produce_here(in_flight, request.clone(), origin).await {
            Err(BrokerError::NotLeader { leader: Some(leader) }) if leader != self.node.id() => {
                leader
            }
            outcome => return Ok(outcome?),
        };
        let address = self.internal_address_of(leader)?;
        match self.calls.forward_produce(&address, request).await {
            Ok(response) => {
                for ack in &response.acks {
                    traces::record_publish_events(ack.append_time_ms, &*self.clock);
                }
                Ok(response)
            }
            Err(error) => Err(from_leader(error)),
        }
    }

    /// Appends a batch that another node has authorized and forwarded, or that holds that node's
    /// audit records.
    pub(crate) async fn produce_for_node(
        &self,
        in_flight: &InFlight,
        request: v1::ProduceRequest,
    ) -> Result<v1::ProduceResponse, BrokerError> {
        let origin = match request.topic == AUDIT_TOPIC {
            true => BatchOrigin::Internal,
            false => BatchOrigin::Native,
        };
        self.produce_here(in_flight, request, origin).await
    }

    /// Appends one batch to a partition that this node leads.
    async fn produce_here(
        &self,
        in_flight: &InFlight,
        request: v1::ProduceRequest,
        origin: BatchOrigin,
    ) -> Result<v1::ProduceResponse, BrokerError> {
        let partition = request.partition.ok_or_else(|| BrokerError::InvalidArgument {
            field: "partition".to_owned(),
            why: "is required for an encoded batch".to_owned(),
        })?;
        let batch = v1::ProduceBatch {
            request_id: 0,
            topic: request.topic.clone(),
            topic_id: String::new(),
            partition,
            acks: request.acks,
            batch: request.batch,
            timeout_ms: request.timeout_ms,
        };
        let enqueued = self.enqueue(in_flight, batch, origin, true).await?;
        let ack = self.wait_for_append(enqueued, 0, request.topic, partition).await?;
        Ok(v1::ProduceResponse { acks: vec![ack] })
    }

    /// Encodes one batch for each partition that gets records.
    async fn partition_records(
        &self,
        request: &v1::ProduceRequest,
    ) -> Result<PartitionedBatches, BrokerError> {
        let reject = |field: &str, why: &str| {
            Err(BrokerError::InvalidArgument { field: field.to_owned(), why: why.to_owned() })
        };
        match (request.batch.is_empty(), request.records.is_empty(), request.partition) {
            (true, true, _) => return reject("records", "there is nothing to publish"),
            (false, false, _) => return reject("batch", "set either records or batch, not both"),
            (false, true, None) => return reject("partition", "is required for an encoded batch"),
            (false, true, Some(partition)) => {
                let batches = vec![(partition, request.batch.clone())];
                return Ok(PartitionedBatches { batches, record_partitions: Vec::new() });
            }
            (true, false, _) => {}
        }
        let Ok(compression) = v1::Compression::try_from(request.compression) else {
            return reject("compression", "not a known codec");
        };
        reject_internal_topic(&request.topic)?;
        let topic = self.topic(&request.topic, "", true).await?;
        let any = self.next_partition(topic.partitions.len());
        let count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        let config = TopicConfig::read(&topic.config);
        let codec = config.compression.unwrap_or_else(|| Compression::from(compression));
        let now_ms = self.clock.wall_ms();
        let partition_of = |record: &v1::Record| match (request.partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) if count > 0 => partition_for_key(key, count),
            (None, _) => any,
        };
        let record_partitions: Vec<u32> = request.records.iter().map(partition_of).collect();
        let mut by_partition: BTreeMap<u32, Vec<&v1::Record>> = BTreeMap::new();
        for (partition, record) in record_partitions.iter().zip(&request.records) {
            by_partition.entry(*partition).or_default().push(record);
        }
        let mut batches = Vec::with_capacity(by_partition.len());
        for (partition, records) in by_partition {
            let mut builder = BatchBuilder::new(codec);
            builder.set_topic_limits(batch_limits(&config));
            records.into_iter().try_for_each(|record| record.push_to(&mut builder, now_ms))?;
            // Compressing a large record would stall the other connections of this thread.
            let batch = match builder.estimated_bytes() > BATCH_BYTES_MAX {
                true => self.run_blocking("encoding a batch", move || Ok(builder.build()?)).await?,
                false => builder.build()?,
            };
            batches.push((partition, batch));
        }
        Ok(PartitionedBatches { batches, record_partitions })
    }
}

impl Service {
    /// Returns in-flight limits for forwarded batches, equal to those of one client connection.
    pub(crate) fn forwarded_in_flight(&self, node: Arc<ByteBudget>) -> InFlight {
        InFlight::new(self.config.limits.in_flight_bytes, node, Arc::clone(&self.metrics))
    }
}
