//! Authorizes, routes and validates a batch, for every protocol. `unit.rs` then appends it.

use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::poll_immediate;
use highwater_wire::batch::{
    self, BatchBuilder, BatchError, BatchHeader, BatchLimits, BatchView, Compression,
    SchemaMismatch, ValidateDepth,
};
use highwater_wire::v1;

use super::ProduceService;
use super::size_limits::{batch_limits, check_batch_bytes, kafka_batch_limits};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::topic_config::{TimestampPolicy, TopicConfig, requires_schemas};
use crate::error::BrokerError;
use crate::replica::{Append, Conditions, FirstSequence, MaySync, PartitionHandle, is_relay};
use crate::service::authorizer::audit_queue::AuditEvent;
use crate::service::fault_hook::FaultPoint;
use crate::service::{PublishCache, TopicView, acks, reject_internal_topic, wire_offset};
use crate::transactions::TransactionalWrite;

/// The produce timeout if the client sets none.
pub const TIMEOUT_MS_DEFAULT: u32 = 30_000;

/// What a connection knows about a producer's earlier batches for a partition. It decides which
/// sequence number the partition accepts if it does not know the producer (ADR 28).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EarlierBatches {
    /// One is in flight, or may be sent again.
    Pending,
    /// None is pending on this connection.
    Settled,
    /// All of them, from sequence number 0, got an error that the client does not retry.
    Failed,
}

/// The source of a batch, which determines how it is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchOrigin {
    /// A native client. The batch is validated without corrections.
    Native,
    /// A Kafka client. Some fields are corrected, and limits apply to whole batches.
    Kafka { earlier: EarlierBatches },
    /// The broker itself. Validated like a native batch, but may target an internal topic.
    Internal,
}

/// How a batch is appended.
pub enum AppendMode {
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

/// A batch as a client sent it.
pub struct NewBatch<'a> {
    pub topic: &'a str,
    /// The ID that the topic must have; empty for any.
    pub topic_id: &'a str,
    pub partition: u32,
    /// A [`v1::Acks`].
    pub acks: i32,
    pub timeout_ms: u32,
    pub batch: Bytes,
    pub origin: BatchOrigin,
    pub mode: AppendMode,
}

/// The topic of the previous batch, so that batches that arrive together are authorized and look
/// their topic up once. It must not outlive their unit, because it does not follow the metadata.
#[derive(Default)]
pub struct LastTopic(Option<Target>);

/// A topic and its parsed settings.
struct Target {
    view: Arc<TopicView>,
    /// Whether it was looked up by ID, which also succeeds on a node that is catching up.
    is_by_id: bool,
    config: TopicConfig,
    timestamps: TimestampPolicy,
    requires_schemas: bool,
    /// The latest producer ID, and whether the topic may have lost that producer's state.
    lost_producer: Option<(i64, bool)>,
}

impl Target {
    fn new(view: Arc<TopicView>, topic_id: &str) -> Self {
        Self {
            is_by_id: !topic_id.is_empty(),
            config: TopicConfig::read(&view.config),
            timestamps: TimestampPolicy::read(&view.config),
            requires_schemas: requires_schemas(&view.config),
            lost_producer: None,
            view,
        }
    }

    fn matches(&self, batch: &NewBatch<'_>) -> bool {
        self.view.name == batch.topic && (!self.is_by_id || self.view.id == batch.topic_id)
    }
}

/// A batch that may be appended.
pub struct ValidBatch {
    pub(super) append: Append,
    pub(super) transaction: Option<TransactionPermit>,
    pub(super) may_sync: MaySync,
    pub(super) info: BatchInfo,
}

impl ValidBatch {
    pub fn log_start_offset(&self) -> i64 {
        wire_offset(self.info.handle.log_start_offset())
    }
}

/// What is needed to report a batch's result.
pub(super) struct BatchInfo {
    pub(super) topic: Arc<TopicView>,
    pub(super) partition: u32,
    pub(super) handle: PartitionHandle,
    pub(super) records: u32,
    pub(super) bytes: usize,
    pub(super) acks: v1::Acks,
    pub(super) stamps_append_time: bool,
    /// Why the batch is rejected, unless it turns out to be a retry of a stored one.
    pub(super) mismatch: Option<SchemaMismatch>,
    pub(super) timeout: Duration,
}

/// The permission to publish batches in a transaction. Their topics are authorized separately.
#[derive(Clone, Debug)]
pub struct TransactionPermit(pub(in crate::service) TransactionalWrite);

impl ProduceService {
    /// Authorizes and validates a batch for a partition that this node leads. `allowed` and
    /// `last_topic` cache decisions, and must only ever be used with this principal.
    pub async fn admit_batch(
        &self,
        principal: &Principal,
        allowed: &mut PublishCache,
        last_topic: &mut LastTopic,
        batch: NewBatch<'_>,
    ) -> Result<ValidBatch, BrokerError> {
        last_topic.0.take_if(|target| !target.matches(&batch));
        let mut may_create = false;
        if last_topic.0.is_none() {
            self.authorizer.authorize_batch(allowed, principal, batch.topic)?;
            may_create = match batch.origin {
                BatchOrigin::Kafka { .. } => {
                    self.config.topics.auto_create && self.may_create(principal, batch.topic)
                }
                // With `topics.auto_create` the operator lets native publishers create topics.
                BatchOrigin::Native | BatchOrigin::Internal => {
                    self.authorizer.authorize_auto_creation(principal, batch.topic)?;
                    true
                }
            };
        }
        let mut has_waited = false;
        let prepared = {
            let prepare = self.prepare(last_topic, batch, may_create);
            note_wait(pin!(prepare), &mut has_waited).await
        };
        if has_waited {
            // The topic or the permissions may have changed meanwhile.
            last_topic.0 = None;
        }
        if let Ok(ValidBatch { info, .. }) = &prepared {
            self.producers.count_cached(&mut allowed.sent, principal, &info.topic, info.records);
        }
        prepared
    }

    /// Validates a batch that the caller has authorized.
    pub(super) async fn admit_authorized(
        &self,
        batch: NewBatch<'_>,
    ) -> Result<ValidBatch, BrokerError> {
        self.prepare(&mut LastTopic::default(), batch, true).await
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
    pub async fn allocate_producer_id(&self, principal: &Principal) -> Result<i64, BrokerError> {
        self.authorizer.check_authenticated(principal)?;
        self.node.allocate_producer_id().await
    }

    /// Allocates a producer ID by Kafka's rule (KIP-679): the principal needs WRITE on some topic,
    /// or IDEMPOTENT_WRITE on the cluster.
    pub async fn allocate_kafka_producer_id(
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

    /// Routes and validates a batch. `last_topic` must be empty, or match the batch.
    async fn prepare(
        &self,
        last_topic: &mut LastTopic,
        new: NewBatch<'_>,
        may_create: bool,
    ) -> Result<ValidBatch, BrokerError> {
        let NewBatch { topic, topic_id, partition, origin, .. } = new;
        let acks = acks(new.acks)?;
        let (transaction, required, acks) = match new.mode {
            AppendMode::Plain => (None, None, acks),
            AppendMode::Transactional(permit) => (Some(permit), None, v1::Acks::QuorumFsync),
            AppendMode::Conditional(conditions) => {
                (None, Some(Box::new(self.validate_conditions(*conditions, acks)?)), acks)
            }
        };
        let rules = BatchRules { origin, is_transactional: transaction.is_some() };
        if origin != BatchOrigin::Internal {
            reject_internal_topic(topic)?;
        }
        self.faults.check(FaultPoint::Publish, topic)?;
        let target = match &mut last_topic.0 {
            Some(target) => target,
            none => {
                // Boxed, so that creating a topic does not enlarge the future of every batch.
                let view = match self.node.topic(topic, topic_id) {
                    Ok(view) => view,
                    Err(_) => Box::pin(self.partitions.topic(topic, topic_id, may_create)).await?,
                };
                self.node.confirm_writable(topic).await?;
                none.insert(Target::new(view, topic_id))
            }
        };
        let handle = self.node.route_partition(&target.view, topic_id, partition)?;
        let allowed = target.timestamps.allowed(|| self.clock.wall_ms());
        let mut has_waited = false;
        let (mut batch, mut header) = {
            let validation =
                self.validate_batch(topic, &handle, new.batch, &target.config, allowed, rules);
            note_wait(pin!(validation), &mut has_waited).await?
        };
        if is_relay(header.producer_id, header.producer_epoch) {
            let why = "is reserved for the broker in this epoch".to_owned();
            return Err(BrokerError::InvalidArgument { field: "producer_id".to_owned(), why });
        }
        let key = required.as_ref().and_then(|it| it.idempotency_key.as_deref());
        let mut mismatch = None;
        if target.requires_schemas {
            let search =
                self.schema_service.find_mismatch_in_batch(&target.view, &handle, &batch, &header);
            mismatch = note_wait(Box::pin(search), &mut has_waited).await?;
            // The batch may have been stored before the setting or the subject changed. Rejecting its
            // retry would let the producer reuse its sequence numbers, so the replica decides.
            if let Some(mismatch) = mismatch.filter(|_| !header.is_idempotent() && key.is_none()) {
                return Err(self.schema_service.reject_mismatch(&target.view, mismatch));
            }
        }
        let conditions = Conditions {
            first_sequence: self.first_sequence(target, header.producer_id, origin),
            stamps_append_time: target.timestamps == TimestampPolicy::LogAppendTime,
            is_retry_only: mismatch.is_some(),
            ..Conditions::default()
        };
        let info = BatchInfo {
            topic: Arc::clone(&target.view),
            partition,
            handle,
            records: header.offset_span(),
            bytes: batch.len(),
            acks,
            stamps_append_time: conditions.stamps_append_time,
            mismatch,
            timeout: produce_timeout(new.timeout_ms),
        };
        if let Some(key) = key {
            let fingerprint = required.as_ref().map_or(0, |it| it.fingerprint);
            (batch, header) = self.stamp_key(batch, header, key, fingerprint)?;
        }
        let expected = required.map(|it| Box::new(it.expected));
        let append = Append { batch, header, acks, conditions, expected };
        // Each wait ends the caller's deferral, so a request with many batches that wait could get
        // an inline sync for each.
        let may_sync = if has_waited { MaySync::No } else { MaySync::Yes };
        Ok(ValidBatch { append, transaction, may_sync, info })
    }

    fn first_sequence(
        &self,
        target: &mut Target,
        producer_id: i64,
        origin: BatchOrigin,
    ) -> FirstSequence {
        match origin {
            BatchOrigin::Kafka { earlier: EarlierBatches::Settled } => {}
            BatchOrigin::Kafka { earlier: EarlierBatches::Failed } => return FirstSequence::Any,
            _ => return FirstSequence::Zero,
        }
        target.lost_producer.take_if(|(id, _)| *id != producer_id);
        let (_, may_be_lost) = *target.lost_producer.get_or_insert_with(|| {
            (producer_id, self.node.may_have_lost_producer(&target.view.name, producer_id))
        });
        if may_be_lost { FirstSequence::Any } else { FirstSequence::AnyIfEvicted }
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
        let record_bytes_max = limits.record_bytes_max.min(BatchLimits::CEILING.record_bytes_max);
        let (bytes, limits) = (batch.len(), BatchLimits { record_bytes_max, ..limits });
        let check_within = move |decompressed_bytes_max| {
            check(batch.clone(), &BatchLimits { decompressed_bytes_max, ..limits })
        };
        handle.decompressor().check_published(&self.tasks, topic, bytes, check_within).await
    }
}

/// Awaits `step`, and sets `has_waited` unless it was ready at once.
async fn note_wait<F: Future + Unpin>(mut step: F, has_waited: &mut bool) -> F::Output {
    if let Some(output) = poll_immediate(&mut step).await {
        return output;
    }
    *has_waited = true;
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
pub fn produce_timeout(timeout_ms: u32) -> Duration {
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
