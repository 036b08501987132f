//! Conditional publishing through any node: validates conditions, selects the partition that they
//! apply to, and claims fences. The leader evaluates them (`replica/core/conditions.rs`).

use bytes::Bytes;
use highwater_wire::batch::{BatchBuilder, BatchHeader, BatchLimits, Compression};
use highwater_wire::conditions::{SeveralPartitions, check_name, common_partition};
use highwater_wire::fingerprint::FINGERPRINT_MAX;
use highwater_wire::partitioner::partition_for_key;
use highwater_wire::v1;
use prost::Message;

use super::ProduceService;
use super::append::AppendMode;
use super::forwarding::{BatchResult, Dispatch};
use crate::access::{Principal, Resource, Right};
use crate::cluster::forwarding::RetryMode;
use crate::cluster::topic_config::requires_schemas;
use crate::error::{BrokerError, ConditionError, Reason};
use crate::net::InFlight;
use crate::replica::{Expectations, keyed_producer, stamp_fingerprint, stamped_fingerprint};
use crate::service::error::{CallError, invalid};
use crate::service::fault_hook::FaultPoint;
use crate::service::{BatchOrigin, count, produce_timeout, reject_internal_topic, wire_offset};

/// An expected offset that no partition reaches. Duplicates are detected first, so a batch with it
/// only looks up its idempotency key.
const LOOKUP_OFFSET: i64 = i64::MAX;

/// The conditions of a request that may be forwarded.
#[derive(Clone, Debug)]
pub struct RequestConditions {
    pub conditions: v1::PublishConditions,
    /// The ID that the topic must have; empty for any.
    pub topic_id: String,
}

/// Validated conditions.
pub(super) struct ValidConditions {
    pub(super) expected: Expectations,
    pub(super) idempotency_key: Option<String>,
    /// The caller's hash of the contents, or 0.
    pub(super) fingerprint: u32,
}

impl ProduceService {
    /// Validates a batch's conditions.
    pub(super) fn validate_conditions(
        &self,
        conditions: v1::PublishConditions,
        acks: v1::Acks,
    ) -> Result<ValidConditions, BrokerError> {
        let v1::PublishConditions { expected_offset, fence, idempotency_key, fingerprint } =
            conditions;
        if acks != v1::Acks::QuorumFsync {
            return Err(invalid("acks", "a batch with conditions needs quorum-fsync".to_owned()));
        }
        let offset = expected_offset.map(|offset| {
            let why = || format!("{offset} is not a valid offset");
            u64::try_from(offset).map_err(|_| invalid("expected_offset", why()))
        });
        let offset = offset.transpose()?;
        if let Some(claim) = &fence {
            check_name(&claim.name).map_err(|why| invalid("fence", why))?;
        }
        if let Some(key) = &idempotency_key {
            check_name(key).map_err(|why| invalid("idempotency_key", why))?;
        }
        if fingerprint > FINGERPRINT_MAX || (fingerprint != 0 && idempotency_key.is_none()) {
            let why = format!("needs an idempotency key, and is at most {FINGERPRINT_MAX}");
            return Err(invalid("fingerprint", why));
        }
        Ok(ValidConditions {
            expected: Expectations { offset, fence },
            idempotency_key,
            fingerprint,
        })
    }

    /// Stamps a validated batch with its idempotency key. It keeps the fingerprint of its request.
    pub(super) fn stamp_key(
        &self,
        batch: Bytes,
        header: BatchHeader,
        key: &str,
        fingerprint: u32,
    ) -> Result<(Bytes, BatchHeader), BrokerError> {
        Ok(match stamped_fingerprint(&header) {
            // The node that encoded the batch has stamped it.
            Some(_) if keyed_producer(key).0 == header.producer_id => (batch, header),
            Some(fingerprint) => stamp_fingerprint(&batch, key, fingerprint)?,
            None => stamp_fingerprint(&batch, key, fingerprint)?,
        })
    }

    /// Appends one batch to each of several partitions, unless one of them knows the idempotency
    /// key from a different request. Returns each partition's outcome.
    pub(super) async fn produce_each_if(
        &self,
        dispatch: Dispatch<'_>,
        mut requests: Vec<v1::ProduceRequest>,
        required: &RequestConditions,
    ) -> Vec<BatchResult> {
        let mut outcomes = Vec::with_capacity(requests.len());
        if requests.len() > 1 && required.conditions.idempotency_key.is_some() {
            let mut lookup = required.clone();
            lookup.conditions.expected_offset = Some(LOOKUP_OFFSET);
            let probes = match self.probes_for(&requests) {
                Ok(probes) => probes,
                Err(error) => return vec![Err(error.into())],
            };
            let found =
                self.send_each(Dispatch { required: Some(&lookup), ..dispatch }, &probes).await;
            for (request, outcome) in std::mem::take(&mut requests).into_iter().zip(found) {
                match outcome.as_ref().map_err(CallError::reason) {
                    Err(Reason::IdReused) => return vec![outcome],
                    Err(Reason::WrongOffset) => requests.push(request),
                    _ => outcomes.push(outcome),
                }
            }
        }
        outcomes.extend(self.send_each(dispatch, &requests).await);
        outcomes
    }

    /// Returns the requests that look up the idempotency key of `requests`. A leader compares only
    /// batch headers, so their records are empty, unless the topic would reject such records.
    fn probes_for(
        &self,
        requests: &[v1::ProduceRequest],
    ) -> Result<Vec<v1::ProduceRequest>, BrokerError> {
        let (view, now_ms) = (self.node.shared_view(), self.clock.wall_ms());
        let mut probes = requests.to_vec();
        let topic = requests.first().and_then(|request| view.topics.get(&request.topic));
        if topic.is_none_or(|topic| requires_schemas(&topic.config)) {
            return Ok(probes);
        }
        for probe in &mut probes {
            let header = BatchHeader::read(&probe.batch)?;
            let mut builder = BatchBuilder::new(Compression::None);
            builder.set_topic_limits(BatchLimits::CEILING);
            builder.set_producer(header.producer_id, header.producer_epoch, header.base_sequence);
            for _ in 0..header.record_count {
                // A compacted topic requires a key.
                builder.push(now_ms, Some(&[]), None, &[])?;
            }
            probe.batch = builder.build()?;
        }
        Ok(probes)
    }

    /// Assigns partitions to records, so that a retry of the request selects the same ones. An
    /// expected offset or a fence requires a single partition.
    pub(super) async fn place_records(
        &self,
        name: &str,
        required: &RequestConditions,
        records: &mut [(Option<u32>, v1::Record)],
    ) -> Result<(), BrokerError> {
        let RequestConditions { conditions, topic_id } = required;
        if records.is_empty() {
            return Err(invalid("records", "there is nothing to publish".to_owned()));
        }
        reject_internal_topic(name)?;
        let partitions = count(self.partitions.topic(name, topic_id, true).await?.partitions.len());
        let idempotency_key = conditions.idempotency_key.as_deref();
        if conditions.expected_offset.is_some() || conditions.fence.is_some() {
            let selectors = records.iter().map(|(requested, it)| (*requested, it.key.as_deref()));
            let common = common_partition(selectors, idempotency_key, partitions)
                .map_err(|SeveralPartitions(a, b)| ConditionError::SeveralPartitions(a, b))?;
            let partition = common.ok_or_else(|| {
                let why = format!(
                    "topic '{name}' has {partitions} partitions, so an expected offset or a fence needs a partition or a key"
                );
                invalid("partition", why)
            })?;
            records.iter_mut().for_each(|(requested, _)| *requested = Some(partition));
        } else if let Some(key) = idempotency_key {
            let partition = partition_for_key(key.as_bytes(), partitions.max(1));
            for (requested, _) in records.iter_mut().filter(|(_, record)| record.key.is_none()) {
                requested.get_or_insert(partition);
            }
        }
        Ok(())
    }

    /// Appends one batch with conditions that another node has authorized and forwarded.
    pub(crate) async fn produce_if_for_node(
        &self,
        in_flight: &InFlight,
        request: v1::ConditionalProduceRequest,
    ) -> Result<v1::ProduceResponse, BrokerError> {
        let is_lookup =
            request.conditions.as_ref().and_then(|it| it.expected_offset) == Some(LOOKUP_OFFSET);
        let v1::ConditionalProduceRequest { request, conditions, topic_id } = request;
        let mode = AppendMode::Conditional(Box::new(conditions.unwrap_or_default()));
        let request = request.unwrap_or_default();
        let produced =
            self.produce_here(in_flight, request, topic_id, BatchOrigin::Native, mode).await;
        // The forwarding node counts only its own errors.
        match &produced {
            Err(BrokerError::Condition(ConditionError::WrongOffset { .. })) if is_lookup => {}
            Err(error) => self.metrics.produce_failed(error.reason()),
            Ok(_) => {}
        }
        produced
    }

    /// Claims a fence in any partition, wherever its leader is. A claim is a write, so it needs the
    /// permission to publish and counts towards that quota.
    pub async fn claim_fence(
        &self,
        principal: &Principal,
        request: &v1::ClaimFenceRequest,
    ) -> Result<v1::ClaimFenceResponse, CallError> {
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
        let local = || self.claim_fence_here(request);
        self.node
            .call_leader(RetryMode::AtMostOnce, None, local, |calls, to| {
                calls.forward_claim_fence(to, request.clone())
            })
            .await
    }

    /// Claims a fence in a partition that this node leads; a forwarded request ends here.
    pub async fn claim_fence_here(
        &self,
        request: &v1::ClaimFenceRequest,
    ) -> Result<v1::ClaimFenceResponse, BrokerError> {
        let v1::ClaimFenceRequest { topic, topic_id, partition, name } = request;
        check_name(name).map_err(|why| invalid("name", why))?;
        reject_internal_topic(topic)?;
        self.faults.check(FaultPoint::Publish, topic)?;
        let (_, handle) = self.node.route(topic, topic_id, *partition)?;
        self.node.confirm_writable(topic).await?;
        let claimed =
            tokio::time::timeout(produce_timeout(0), handle.claim_fence(name.clone())).await;
        let why = "the claim was not committed within its timeout";
        let claimed = claimed.map_err(|_| BrokerError::OutcomeUnknown { why })??;
        self.metrics.fence_claimed();
        let next_offset = wire_offset(claimed.next_offset);
        Ok(v1::ClaimFenceResponse { epoch: claimed.epoch, next_offset })
    }
}
