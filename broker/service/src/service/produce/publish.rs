//! Publishing through any node.
//!
//! `partitioning` turns records into batches, `forwarding` takes those to their leaders, and
//! `append` validates them there.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::batch::{BatchHeader, Compression};
use highwater_wire::fingerprint::Fingerprint;
use highwater_wire::v1;
use prost::Message;

use super::ProduceService;
use super::append::{NewBatch, produce_timeout};
use super::forwarding::{BatchResult, Dispatch};
use super::partitioning::PartitionedBatches;
use super::size_limits::batch_limits;
use crate::access::{Principal, Resource, Right};
use crate::cluster::forwarding::RetryMode;
use crate::cluster::topic_config::TopicConfig;
use crate::error::{BrokerError, Reason};

use crate::net::{ByteBudget, InFlight};
use crate::service::authorizer::audit::AUDIT_TOPIC;
use crate::service::error::{CallError, PublishError};
use crate::service::quotas::throttle::PrepaidQuota;
use crate::service::{AppendMode, BatchOrigin, RequestConditions};

/// The permission to publish one request to a topic. It is obtained before the request's body is
/// read, so that a denied or throttled request takes no memory.
pub struct PublishPermit<'a> {
    service: &'a ProduceService,
    principal: &'a Principal,
    topic: &'a str,
    deposit: PrepaidQuota,
}

/// The outcome of a request with records.
pub struct Published {
    /// The partition and offset of each record.
    pub positions: Vec<(u32, i64)>,
    /// Whether an earlier request with the same idempotency key had written all of them.
    pub is_duplicate: bool,
}

impl PublishPermit<'_> {
    /// Returns the topic's `max.message.bytes`, or `None` if the topic does not exist yet.
    pub fn record_bytes_max(&self) -> Option<usize> {
        let topic = self.service.node.topic(self.topic, "").ok()?;
        Some(batch_limits(&TopicConfig::read(&topic.config)).record_bytes_max)
    }

    /// Publishes records, and returns the partition and offset of each.
    pub async fn publish(
        self,
        in_flight: &InFlight,
        partition: Option<u32>,
        records: Vec<v1::Record>,
    ) -> Result<Vec<(u32, i64)>, CallError> {
        let records = records.into_iter().map(|record| (partition, record)).collect();
        self.publish_each(in_flight, records).await.map_err(|rejected| rejected.error)
    }

    /// Stores records that are published later.
    pub async fn schedule(
        self,
        schedules: Vec<v1::NewSchedule>,
        request_id: u64,
    ) -> Result<Vec<v1::Schedule>, PublishError> {
        let Self { service, principal, topic, deposit } = self;
        let request =
            v1::ScheduleServiceCreateRequest { topic: topic.to_owned(), schedules, request_id };
        service.quotas.reconcile(deposit, || request.encoded_len() as u64);
        service.authorizer.reauthorize(principal, Right::Publish, Resource::Topic(topic))?;
        service.authorizer.authorize_auto_creation(principal, topic)?;
        let fingerprint = (request_id != 0).then(|| Fingerprint::of_schedules(&request.schedules));
        service.schedule_service.store(principal, request, fingerprint, None).await
    }

    /// Stores a recurring schedule for the permit's topic.
    pub async fn declare_schedule(
        self,
        mut request: v1::DeclareScheduleRequest,
    ) -> Result<v1::DeclareScheduleResponse, PublishError> {
        let Self { service, principal, topic, deposit } = self;
        topic.clone_into(&mut request.topic);
        service.quotas.reconcile(deposit, || request.encoded_len() as u64);
        service.authorizer.reauthorize(principal, Right::Publish, Resource::Topic(topic))?;
        service.authorizer.authorize_auto_creation(principal, topic)?;
        service.schedule_service.store_recurring(principal, request, None).await
    }

    /// Like [`Self::publish`], but each record may ask for its own partition.
    pub(crate) async fn publish_each(
        self,
        in_flight: &InFlight,
        records: Vec<(Option<u32>, v1::Record)>,
    ) -> Result<Vec<(u32, i64)>, PublishError> {
        Ok(self.publish_if(in_flight, records, None).await?.positions)
    }

    /// Like [`Self::publish_each`], with optional conditions. A repeated idempotency key must come
    /// with the same records.
    pub async fn publish_if(
        self,
        in_flight: &InFlight,
        records: Vec<(Option<u32>, v1::Record)>,
        conditions: Option<v1::PublishConditions>,
    ) -> Result<Published, PublishError> {
        let has_key = conditions.as_ref().is_some_and(|it| it.idempotency_key.is_some());
        let contents = has_key.then(|| Fingerprint::of_records(&records));
        self.publish_hashed(in_flight, records, conditions, contents, None).await
    }

    /// Like [`Self::publish_if`], for a caller that has hashed the `contents` that a repeat of the
    /// idempotency key must have. `time_left` is how long the client waits, if that is known.
    pub(crate) async fn publish_hashed(
        self,
        in_flight: &InFlight,
        mut records: Vec<(Option<u32>, v1::Record)>,
        conditions: Option<v1::PublishConditions>,
        contents: Option<Fingerprint>,
        time_left: Option<Duration>,
    ) -> Result<Published, PublishError> {
        let Self { service, principal, topic, deposit } = self;
        let has_key = conditions.as_ref().is_some_and(|it| it.idempotency_key.is_some());
        debug_assert_eq!(has_key, contents.is_some());
        let bytes = || records.iter().map(|(_, record)| record.encoded_len() as u64).sum();
        service.quotas.reconcile(deposit, bytes);
        service.authorizer.reauthorize(principal, Right::Publish, Resource::Topic(topic))?;
        service.confirm_missing_topic(topic).await?;
        service.authorizer.authorize_auto_creation(principal, topic)?;
        let required =
            conditions.map(|conditions| RequestConditions { conditions, topic_id: String::new() });
        let required = required.as_ref();
        if let Some(required) = required {
            service.place_records(topic, required, &mut records).await?;
        }
        let PartitionedBatches { batches, record_partitions } = service
            .partition_records(topic, Compression::None, records, required, contents)
            .await?;
        let mode = if has_key {
            RetryMode::IdempotentWrite("the partition's leader")
        } else {
            RetryMode::AtMostOnce
        };
        let deadline = Some(service.node.deadline(time_left.or(Some(produce_timeout(0)))));
        let dispatch = Dispatch { in_flight, required, mode, deadline };
        let request = v1::ProduceRequest { topic: topic.to_owned(), ..Default::default() };
        let acks = service.produce_each(principal, dispatch, &request, batches).await?.acks;
        let is_duplicate = required.is_some() && acks.iter().all(|ack| ack.duplicate);
        let mut next: BTreeMap<u32, i64> =
            acks.into_iter().map(|ack| (ack.partition, ack.base_offset)).collect();
        let offsets = record_partitions.into_iter().map(|partition| {
            let next = next.entry(partition).or_default();
            *next += 1;
            (partition, *next - 1)
        });
        Ok(Published { positions: offsets.collect(), is_duplicate })
    }
}

impl ProduceService {
    /// Publishes to any partition, wherever its leader is.
    pub async fn publish(
        &self,
        principal: &Principal,
        in_flight: &InFlight,
        mut request: v1::ProduceRequest,
        required: Option<&RequestConditions>,
    ) -> Result<v1::ProduceResponse, CallError> {
        let topic = Resource::Topic(&request.topic);
        self.authorizer.authorize(principal, Right::Publish, topic)?;
        if self
            .quotas
            .throttle_publish(principal, request.encoded_len() as u64)
            .await?
            .is_throttled()
        {
            self.authorizer.reauthorize(principal, Right::Publish, topic)?;
        }
        self.confirm_missing_topic(&request.topic).await?;
        self.authorizer.authorize_auto_creation(principal, &request.topic)?;
        let batches = self.take_batches(&mut request, required).await?;
        let dispatch = Dispatch::at_most_once(in_flight, required);
        self.produce_each(principal, dispatch, &request, batches).await
    }

    /// Catches up with the metadata if `topic` is unknown, because it may have been created through
    /// another node a moment ago.
    async fn confirm_missing_topic(&self, topic: &str) -> Result<(), BrokerError> {
        match self.node.topic(topic, "") {
            Err(BrokerError::UnknownTopic { .. }) => Box::pin(self.node.confirm_metadata()).await,
            _ => Ok(()),
        }
    }

    /// Authorizes one request that publishes records to `topic`, and waits until the principal's
    /// quota admits a body of `bytes`, if that size is known.
    pub async fn begin_publish<'a>(
        &'a self,
        principal: &'a Principal,
        topic: &'a str,
        bytes: Option<u64>,
    ) -> Result<PublishPermit<'a>, BrokerError> {
        self.authorizer.authorize(principal, Right::Publish, Resource::Topic(topic))?;
        let deposit = self.quotas.prepay_body(principal, bytes).await?;
        Ok(PublishPermit { service: self, principal, topic, deposit })
    }

    async fn produce_each(
        &self,
        principal: &Principal,
        dispatch: Dispatch<'_>,
        request: &v1::ProduceRequest,
        batches: Vec<(u32, Bytes)>,
    ) -> Result<v1::ProduceResponse, CallError> {
        if let Some(topic) = self.node.shared_view().topics.get(&request.topic) {
            let headers = batches.iter().filter_map(|(_, batch)| BatchHeader::read(batch).ok());
            let events = headers.map(|it| it.record_count.unsigned_abs());
            self.producers.count(principal, topic, events.fold(0, u32::saturating_add));
        }
        let requests = batches.into_iter().map(|(partition, batch)| v1::ProduceRequest {
            topic: request.topic.clone(),
            partition: Some(partition),
            acks: request.acks,
            batch,
            timeout_ms: request.timeout_ms,
            ..v1::ProduceRequest::default()
        });
        let requests: Vec<_> = requests.collect();
        let outcomes = match dispatch.required {
            // Boxed, so that it does not enlarge the future of every request.
            Some(required) => Box::pin(self.produce_each_if(dispatch, requests, required)).await,
            None => self.send_each(dispatch, &requests).await,
        };
        combine(outcomes, |error| self.metrics.produce_failed(error.reason()))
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
        self.produce_here(in_flight, request, String::new(), origin, AppendMode::Plain).await
    }

    /// Appends one batch to a partition that this node leads.
    pub(super) async fn produce_here(
        &self,
        in_flight: &InFlight,
        request: v1::ProduceRequest,
        topic_id: String,
        origin: BatchOrigin,
        mode: AppendMode,
    ) -> Result<v1::ProduceResponse, BrokerError> {
        let partition = request.partition.ok_or_else(|| BrokerError::InvalidArgument {
            field: "partition".to_owned(),
            why: "is required for an encoded batch".to_owned(),
        })?;
        let v1::ProduceRequest { topic, acks, timeout_ms, batch, .. } = request;
        let (topic, topic_id) = (topic.as_str(), topic_id.as_str());
        let batch = NewBatch { topic, topic_id, partition, acks, timeout_ms, batch, origin, mode };
        let batch = self.admit_authorized(batch).await?;
        let ack = self.append_one(in_flight, batch).await?;
        Ok(v1::ProduceResponse { acks: vec![ack] })
    }

    /// Moves a request's encoded batch or its records into one batch per partition.
    async fn take_batches(
        &self,
        request: &mut v1::ProduceRequest,
        required: Option<&RequestConditions>,
    ) -> Result<Vec<(u32, Bytes)>, CallError> {
        let reject = |field: &str, why: &str| {
            Err(BrokerError::InvalidArgument { field: field.to_owned(), why: why.to_owned() }
                .into())
        };
        let (batch, records) = (mem::take(&mut request.batch), mem::take(&mut request.records));
        let partition = request.partition;
        match (batch.is_empty(), records.is_empty(), partition) {
            (true, true, _) => return reject("records", "there is nothing to publish"),
            (false, false, _) => return reject("batch", "set either records or batch, not both"),
            (false, true, None) => return reject("partition", "is required for an encoded batch"),
            (false, true, Some(partition)) => return Ok(vec![(partition, batch)]),
            (true, false, _) => {}
        }
        let Ok(compression) = v1::Compression::try_from(request.compression) else {
            return reject("compression", "not a known codec");
        };
        let mut records: Vec<_> = records.into_iter().map(|record| (partition, record)).collect();
        if let Some(required) = required {
            self.place_records(&request.topic, required, &mut records).await?;
        }
        let partitioned = self
            .partition_records(&request.topic, compression.into(), records, required, None)
            .await;
        partitioned.map(|it| it.batches).map_err(|rejected| rejected.error)
    }
}

impl ProduceService {
    /// Returns in-flight limits for forwarded batches, equal to those of one client connection.
    pub fn forwarded_in_flight(&self, node: Arc<ByteBudget>) -> InFlight {
        InFlight::new(self.config.limits.in_flight_bytes, node, Arc::clone(&self.metrics))
    }
}

/// Returns the result of a request from those of its batches, and passes a local cause of failure
/// to `count`. The error says that events may have been written if that is true of any batch.
fn combine(outcomes: Vec<BatchResult>, count: impl FnOnce(&BrokerError)) -> BatchResult {
    let mut acks = Vec::with_capacity(outcomes.len());
    let mut errors = Vec::new();
    for outcome in outcomes {
        match outcome {
            Ok(response) => acks.extend(response.acks),
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() {
        return Ok(v1::ProduceResponse { acks });
    }
    let decisive = errors.iter().position(CallError::may_have_been_written).unwrap_or(0);
    let error = errors.swap_remove(decisive);
    if let CallError::Local(error) = &error {
        count(error);
    }
    if acks.is_empty() {
        return Err(error);
    }
    let why = match error.reason() {
        Reason::DiskFull => {
            "some partitions accepted their events, and the disk of another is full"
        }
        _ => "some partitions accepted their events and others failed",
    };
    Err(BrokerError::OutcomeUnknown { why }.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_may_have_been_written_if_any_of_its_batches_may() {
        let stored = || Ok(v1::ProduceResponse { acks: vec![v1::ProduceAck::default()] });
        let rejected = || Err(BrokerError::NotLeader { leader: None }.into());
        let lost = || Err(BrokerError::OutcomeUnknown { why: "lost" }.into());
        for (outcomes, reason) in [
            (vec![rejected(), rejected()], "NOT_LEADER"),
            (vec![rejected(), lost()], "OUTCOME_UNKNOWN"),
            (vec![rejected(), stored()], "OUTCOME_UNKNOWN"),
        ] {
            assert_eq!(combine(outcomes, |_| {}).unwrap_err().reason().as_str(), reason);
        }
    }
}
