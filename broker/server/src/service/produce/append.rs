//! Validates a batch, acquires in-flight permits and queues the batch at its replica.
//!
//! Streaming and unary produce requests share this path.

use std::ops::RangeInclusive;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::poll_immediate;
use highwater_proto::batch::{
    self, BatchBuilder, BatchError, BatchHeader, BatchLimits, BatchView, Compression,
    SchemaMismatch, ValidateDepth,
};
use highwater_proto::v1;

use super::ProduceService;
use super::conditions::ValidConditions;
use super::size_limits::{batch_limits, check_batch_bytes, kafka_batch_limits};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::topic_config::{TimestampPolicy, TopicConfig, requires_schemas};
use crate::error::BrokerError;
use crate::net::{InFlight, InFlightPermit};
use crate::replica::{
    AppendTicket, Appended, Conditions, FirstSequence, MaySync, PartitionHandle, is_relay,
};
use crate::service::authorizer::audit_queue::AuditEvent;
use crate::service::fault_hook::FaultPoint;
use crate::service::{PublishCache, acks, reject_internal_topic, wire_offset};
use crate::traces;
use crate::transactions::{QueuedAppend, TransactionalWrite};

/// The produce timeout if the client sets none.
pub(crate) const TIMEOUT_MS_DEFAULT: u32 = 30_000;

/// The source of a batch, which determines how it is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchOrigin {
    /// A native client. The batch is validated without corrections.
    Native,
    /// A Kafka client. Some fields are corrected, and limits apply to whole batches. With
    /// `may_resume`, a producer whose state the partition may have lost continues its sequence.
    Kafka { may_resume: bool },
    /// The broker itself. Validated like a native batch, but may target an internal topic.
    Internal,
}

/// How a batch is appended.
pub(crate) enum AppendMode {
    Plain,
    /// In a transaction.
    Transactional(TransactionPermit),
    /// Only if these conditions hold.
    Conditional(Box<v1::PublishConditions>),
}

impl From<Option<TransactionPermit>> for AppendMode {
    fn from(transaction: Option<TransactionPermit>) -> Self {
        transaction.map_or(Self::Plain, Self::Transactional)
    }
}

/// Selects the validation of a batch.
#[derive(Clone, Copy, Debug)]
struct BatchRules {
    origin: BatchOrigin,
    /// Whether the batch must have the transactional attribute. Otherwise it must not.
    is_transactional: bool,
}

/// The pending result of an append.
enum Ticket {
    Plain(AppendTicket),
    Transactional(QueuedAppend),
}

impl Future for Ticket {
    type Output = Result<Appended, BrokerError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Plain(ticket) => ticket.poll_unpin(context),
            Self::Transactional(queued) => queued.poll_unpin(context),
        }
    }
}

/// A batch that is in its replica's queue, or waits for its transaction's coordinator.
pub(crate) struct PendingAppend {
    ticket: Ticket,
    records: u32,
    bytes: u64,
    acks: v1::Acks,
    stamps_append_time: bool,
    /// Why the batch is rejected, unless it turns out to be a retry of a stored one.
    mismatch: Option<SchemaMismatch>,
    /// The deadline, on the node's monotonic clock.
    expires_at: Duration,
    _permit: InFlightPermit,
    handle: PartitionHandle,
}

impl PendingAppend {
    /// Whether the records get the append time as their timestamp.
    pub(crate) fn stamps_append_time(&self) -> bool {
        self.stamps_append_time
    }

    pub(crate) fn log_start_offset(&self) -> i64 {
        wire_offset(self.handle.log_start_offset())
    }
}

/// The permission to publish batches in a transaction. Their topics are authorized separately.
#[derive(Clone, Debug)]
pub(crate) struct TransactionPermit(pub(in crate::service) TransactionalWrite);

impl ProduceService {
    /// Authorizes and validates a batch, and queues it at the replica that leads its partition on
    /// this node. The order of calls is the order in the log. Waits while too many bytes are in
    /// flight. `allowed` caches decisions, and must only ever be used with this principal.
    pub(crate) async fn append(
        &self,
        principal: &Principal,
        allowed: &mut PublishCache,
        in_flight: &InFlight,
        produce: v1::ProduceBatch,
        origin: BatchOrigin,
        mode: AppendMode,
    ) -> Result<PendingAppend, BrokerError> {
        self.authorizer.authorize_batch(allowed, principal, &produce.topic)?;
        let may_create = match origin {
            BatchOrigin::Kafka { .. } => {
                self.config.topics.auto_create && self.may_create(principal, &produce.topic)
            }
            // By setting `topics.auto_create` the operator lets native publishers create topics.
            BatchOrigin::Native | BatchOrigin::Internal => {
                self.authorizer.authorize_auto_creation(principal, &produce.topic)?;
                true
            }
        };
        self.enqueue(in_flight, produce, origin, mode, may_create).await
    }

    /// Whether the topic is missing and `principal` may create it implicitly. As in Kafka, that
    /// requires CREATE on the cluster or on the topic.
    fn may_create(&self, principal: &Principal, topic: &str) -> bool {
        if self.node.shared_view().topics.contains_key(topic) {
            return false;
        }
        let (create, topic) = (Operation::CREATE, Resource::Topic(topic));
        self.authorizer.has_permission(principal, create, Resource::Cluster)
            || self.authorizer.authorize_operation(principal, create, topic, Right::Admin).is_ok()
    }

    /// Allocates the ID of an idempotent producer on a native stream. The stream has not named a
    /// topic yet, so a missing permission is reported for its first batch, with the topic's name.
    pub(crate) async fn allocate_producer_id(
        &self,
        principal: &Principal,
    ) -> Result<i64, BrokerError> {
        self.authorizer.check_authenticated(principal)?;
        self.node.allocate_producer_id().await
    }

    /// Allocates a producer ID by Kafka's rule (KIP-679): the principal needs WRITE on some topic,
    /// or IDEMPOTENT_WRITE on the cluster.
    pub(crate) async fn allocate_kafka_producer_id(
        &self,
        principal: &Principal,
    ) -> Result<i64, BrokerError> {
        if !self.authorizer.may_publish_to_some_topic(principal)
            && !self.authorizer.is_allowed(
                principal,
                Operation::IDEMPOTENT_WRITE,
                Resource::Cluster,
            )
        {
            self.metrics.denied(Right::Publish.name());
            let why = format!("{principal} does not have permission to publish to any topic");
            let error = BrokerError::NotAllowed { why };
            let operation = Operation::IDEMPOTENT_WRITE;
            self.authorizer.record_event(AuditEvent::new(
                principal,
                operation,
                Resource::Cluster,
                Some(&error),
            ));
            return Err(error);
        }
        self.allocate_producer_id(principal).await
    }

    /// Validates and queues a batch like [`Self::append`], but without authorization.
    pub(super) async fn enqueue(
        &self,
        in_flight: &InFlight,
        produce: v1::ProduceBatch,
        origin: BatchOrigin,
        mode: AppendMode,
        may_create: bool,
    ) -> Result<PendingAppend, BrokerError> {
        let acks = acks(produce.acks)?;
        let (transaction, required) = match mode {
            AppendMode::Plain => (None, None),
            AppendMode::Transactional(permit) => (Some(permit), None),
            AppendMode::Conditional(conditions) => {
                (None, Some(Box::new(self.validate_conditions(*conditions, acks)?)))
            }
        };
        let rules = BatchRules { origin, is_transactional: transaction.is_some() };
        if origin != BatchOrigin::Internal {
            reject_internal_topic(&produce.topic)?;
        }
        self.faults.check(FaultPoint::Publish, &produce.topic)?;
        self.partitions.topic(&produce.topic, &produce.topic_id, may_create).await?;
        let (topic, handle) =
            self.node.route(&produce.topic, &produce.topic_id, produce.partition)?;
        let config = TopicConfig::read(&topic.config);
        let timestamps = TimestampPolicy::read(&topic.config);
        let allowed = timestamps.allowed(|| self.clock.wall_ms());
        let mut may_sync = MaySync::Yes;
        let (batch, header) = {
            let validation =
                self.validate_batch(&topic.name, &handle, produce.batch, &config, allowed, rules);
            forbid_sync_after_wait(pin!(validation), &mut may_sync).await?
        };
        if is_relay(header.producer_id, header.producer_epoch) {
            let why = "is reserved for the broker in this epoch".to_owned();
            return Err(BrokerError::InvalidArgument { field: "producer_id".to_owned(), why });
        }
        let mut mismatch = None;
        if requires_schemas(&topic.config) {
            // Boxed, so that it does not enlarge the future of every batch.
            let search = Box::pin(self.schema_service.find_mismatch_in_batch(
                &topic.name,
                &handle,
                &batch,
                &header,
            ));
            mismatch = forbid_sync_after_wait(search, &mut may_sync).await?;
            // The batch may have been stored before the setting or the subject changed. Rejecting its
            // retry would let the producer reuse its sequence numbers, so the replica decides.
            let has_key = required.as_ref().is_some_and(|it| it.idempotency_key.is_some());
            if let Some(mismatch) = mismatch.filter(|_| !header.is_idempotent() && !has_key) {
                return Err(self.schema_service.reject_mismatch(&topic.name, mismatch));
            }
        }
        let bytes = batch.len();
        let permit = in_flight.acquire(bytes).await;
        let first_sequence = self.first_sequence(&produce.topic, &header, origin);
        let stamps_append_time = timestamps == TimestampPolicy::LogAppendTime;
        let conditions = Conditions {
            first_sequence,
            stamps_append_time,
            is_retry_only: mismatch.is_some(),
            ..Conditions::default()
        };
        let (ticket, acks) = match (transaction, required) {
            (None, None) => {
                let ticket = handle.append_with(batch, &header, acks, conditions, may_sync)?;
                (Ticket::Plain(ticket), acks)
            }
            (None, Some(required)) => {
                let ValidConditions { expected, idempotency_key } = *required;
                let (batch, header) = match idempotency_key {
                    Some(key) => self.stamp_key(&batch, &header, &key)?,
                    None => (batch, header),
                };
                let ticket = handle.append_if(batch, &header, conditions, expected, may_sync)?;
                (Ticket::Plain(ticket), acks)
            }
            (Some(TransactionPermit(write)), _) => {
                let (partition, batch) = (handle.clone(), (batch, header));
                let queued =
                    self.transactions.append(write, partition, batch, conditions, may_sync);
                (Ticket::Transactional(queued), v1::Acks::QuorumFsync)
            }
        };
        Ok(PendingAppend {
            ticket,
            records: header.offset_span(),
            bytes: bytes as u64,
            acks,
            stamps_append_time,
            mismatch,
            expires_at: self.clock.monotonic() + produce_timeout(produce.timeout_ms),
            _permit: permit,
            handle,
        })
    }

    fn first_sequence(
        &self,
        topic: &str,
        header: &BatchHeader,
        origin: BatchOrigin,
    ) -> FirstSequence {
        if origin != (BatchOrigin::Kafka { may_resume: true }) {
            FirstSequence::Zero
        } else if self.node.may_have_lost_producer(topic, header.producer_id) {
            FirstSequence::Any
        } else {
            FirstSequence::AnyIfEvicted
        }
    }

    /// Waits until a batch has reached the requested durability, or its timeout expires.
    pub(crate) async fn wait_for_append(
        &self,
        enqueued: PendingAppend,
        request_id: u64,
        topic: String,
        partition: u32,
    ) -> Result<v1::ProduceAck, BrokerError> {
        let remaining = enqueued.expires_at.saturating_sub(self.clock.monotonic());
        let timed_out =
            || BrokerError::OutcomeUnknown { why: "the batch was not durable within its timeout" };
        let outcome = tokio::time::timeout(remaining, enqueued.ticket).await;
        let explain = |error| match (error, enqueued.mismatch) {
            (BrokerError::InvalidBatch(_), Some(mismatch)) => {
                self.schema_service.reject_mismatch(&topic, mismatch)
            }
            (error, _) => error,
        };
        let Appended { base_offset, leader_epoch, duplicate, append_time_ms } =
            outcome.map_err(|_| timed_out())?.map_err(explain)?;
        traces::record_publish_events(append_time_ms, &*self.clock);
        if duplicate {
            self.metrics.duplicate_acknowledged();
        }
        self.metrics.produced(u64::from(enqueued.records), enqueued.bytes);
        enqueued.handle.traffic(|| self.metrics.topic(&topic)).produced(enqueued.bytes);
        Ok(v1::ProduceAck {
            request_id,
            topic,
            partition,
            base_offset: wire_offset(base_offset),
            record_count: enqueued.records,
            leader_epoch,
            duplicate,
            reached: enqueued.acks.into(),
            append_time_ms,
            throttled_ms: 0,
        })
    }

    /// Validates a batch, and recompresses it if the topic has a different codec.
    async fn validate_batch(
        &self,
        topic: &str,
        handle: &PartitionHandle,
        batch: Bytes,
        config: &TopicConfig,
        timestamps: Option<RangeInclusive<i64>>,
        rules: BatchRules,
    ) -> Result<(Bytes, BatchHeader), BrokerError> {
        let limits = match rules.origin {
            BatchOrigin::Native | BatchOrigin::Internal => batch_limits(config),
            BatchOrigin::Kafka { .. } => kafka_batch_limits(config),
        };
        check_batch_bytes(batch.len(), &limits)?;
        let codec = config.compression;
        let check = move |batch, limits: &BatchLimits| {
            let (batch, header) = check(batch, codec, limits, rules)?;
            if let Some(allowed) = &timestamps {
                batch::check_timestamps(&batch, allowed, limits)?;
            }
            Ok::<_, BrokerError>((batch, header))
        };
        let header = BatchHeader::read(&batch)?;
        let compression = header.compression()?;
        if compression == Compression::None && codec.is_none_or(|codec| codec == compression) {
            return check(batch, &limits);
        }
        // Compression lets a Kafka client's records exceed the topic's limit.
        let record_bytes_max = limits.record_bytes_max.min(self.stored_limits().record_bytes_max);
        let (bytes, limits) = (batch.len(), BatchLimits { record_bytes_max, ..limits });
        let check_within = move |decompressed_bytes_max| {
            check(batch.clone(), &BatchLimits { decompressed_bytes_max, ..limits })
        };
        handle.decompressor().check_published(&self.tasks, topic, bytes, check_within).await
    }
}

/// Awaits a step of validation. Each wait ends the caller's deferral, so a request with many batches
/// that wait would get an inline sync for each.
async fn forbid_sync_after_wait<F: Future + Unpin>(
    mut step: F,
    may_sync: &mut MaySync,
) -> F::Output {
    if let Some(output) = poll_immediate(&mut step).await {
        return output;
    }
    *may_sync = MaySync::No;
    step.await
}

fn check(
    batch: Bytes,
    codec: Option<Compression>,
    limits: &BatchLimits,
    rules: BatchRules,
) -> Result<(Bytes, BatchHeader), BrokerError> {
    let (batch, header) = match (rules.origin, rules.is_transactional) {
        (BatchOrigin::Kafka { .. }, false) => batch::validate_and_normalize(batch, limits)?,
        (BatchOrigin::Kafka { .. }, true) => {
            batch::validate_and_normalize_transactional(batch, limits)?
        }
        (BatchOrigin::Native | BatchOrigin::Internal, is_transactional) => {
            let header = match is_transactional {
                true => batch::validate_transactional(&batch, limits)?,
                false => batch::validate(&batch, ValidateDepth::Structure, limits)?,
            };
            (batch, header)
        }
    };
    match codec {
        Some(codec) if codec != header.compression()? => recompress(batch, codec, limits),
        _ => Ok((batch, header)),
    }
}

/// Re-encodes a batch with another codec. Producer ID and sequence are kept, so that a retry is
/// still deduplicated.
///
/// The batch has been validated, so it decompresses within the limit of the caller's slot.
fn recompress(
    batch: Bytes,
    codec: Compression,
    limits: &BatchLimits,
) -> Result<(Bytes, BatchHeader), BrokerError> {
    let view = BatchView::parse(batch)?;
    let header = *view.header();
    let mut builder = BatchBuilder::new(codec);
    // The topic's limit applies to the result, not to the records before compression.
    builder.set_topic_limits(BatchLimits::CEILING);
    builder.set_producer(header.producer_id, header.producer_epoch, header.base_sequence);
    builder.set_transactional(header.is_transactional());
    let not_utf8 = || BatchError::InvalidRecord { index: 0, problem: "a header key is not UTF-8" };
    for record in view.records()? {
        let record = record?;
        let mut headers = Vec::with_capacity(record.headers.len());
        for (key, value) in &record.headers {
            let key = std::str::from_utf8(key).map_err(|_| not_utf8())?;
            headers.push((key, value.as_deref()));
        }
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        builder.push(record.timestamp_ms, key, value, &headers)?;
    }
    let bytes = builder.build()?;
    check_batch_bytes(bytes.len(), limits)?;
    let header = BatchHeader::read(&bytes)?;
    Ok((bytes, header))
}

/// Converts the `timeout_ms` of a request, where 0 stands for the default.
pub(crate) fn produce_timeout(timeout_ms: u32) -> Duration {
    let ms = if timeout_ms == 0 { TIMEOUT_MS_DEFAULT } else { timeout_ms };
    Duration::from_millis(u64::from(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NATIVE: BatchRules = BatchRules { origin: BatchOrigin::Native, is_transactional: false };

    fn one_batch(compression: Compression) -> Bytes {
        let mut builder = BatchBuilder::new(compression);
        builder.set_producer(7, 0, 40);
        for number in 0..3_u8 {
            let value = [number; 100];
            builder.push(1_000, Some(b"key"), Some(&value), &[("h", None)]).unwrap();
        }
        builder.build().unwrap()
    }

    #[test]
    fn recompression_keeps_records_and_producer() {
        let plain = one_batch(Compression::None);
        let limits = BatchLimits::default();
        let (stored, header) =
            check(plain.clone(), Some(Compression::Zstd), &limits, NATIVE).unwrap();
        assert_eq!(header.compression().unwrap(), Compression::Zstd);
        assert_eq!((header.producer_id, header.producer_epoch, header.base_sequence), (7, 0, 40));
        let records = |batch: Bytes| -> Vec<_> {
            let view = BatchView::parse(batch).unwrap();
            view.records().unwrap().map(Result::unwrap).collect()
        };
        assert_eq!(records(stored), records(plain));
    }

    #[test]
    fn recompression_keeps_a_batch_in_its_transaction() {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(7, 0, 0);
        builder.set_transactional(true);
        builder.push(1_000, None, Some(&[0; 100]), &[]).unwrap();
        let (limits, rules) =
            (BatchLimits::default(), BatchRules { is_transactional: true, ..NATIVE });
        let (_, header) =
            check(builder.build().unwrap(), Some(Compression::Zstd), &limits, rules).unwrap();
        assert!(header.is_transactional());
    }

    #[test]
    fn batch_in_the_topic_codec_is_not_copied() {
        let batch = one_batch(Compression::Lz4);
        for codec in [None, Some(Compression::Lz4)] {
            let (stored, _) = check(batch.clone(), codec, &BatchLimits::default(), NATIVE).unwrap();
            assert_eq!(stored.as_ptr(), batch.as_ptr(), "no copy");
        }
    }

    #[test]
    fn record_over_the_topic_limit_is_rejected() {
        let limits = BatchLimits { record_bytes_max: 50, ..BatchLimits::default() };
        let error = check(one_batch(Compression::None), None, &limits, NATIVE).unwrap_err();
        assert!(matches!(error, BrokerError::InvalidBatch(ref batch) if batch.is_over_limit()));
    }
}
