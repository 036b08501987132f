//! Produce: appends a request's batches as one unit, with a separate result for each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use highwater_wire::batch::{BATCH_BYTES_MAX, BatchHeader, HEADER_BYTES, MessageFormat};
use highwater_wire::v1;

use super::request::{Request, ResponseResult};
use super::sequences::ReceivedBatch;
use super::topic_key::{TopicKey, partition_number};
use super::wire::{ProtocolError, Writer};
use super::{Client, Kafka, errors, throttle};
use crate::error::BrokerError;
use crate::service::{
    AppendUnit, BatchOrigin, EarlierBatches, Enlist, LastTopic, NewBatch, PendingAppends,
    PublishCache, TIMEOUT_MS_DEFAULT, TransactionPermit, ValidBatch, WaitFor,
};

/// The first version that identifies topics by ID.
const FIRST_TOPIC_ID_VERSION: i16 = 13;
/// The first version that requires record batches instead of message sets.
const FIRST_BATCH_VERSION: i16 = 3;
/// The largest request of a pipelining client that may be synced inline. After a larger one,
/// reading the next requests during the sync saves more time than two thread handoffs cost.
const PIPELINED_INLINE_BYTES_MAX: usize = 64 << 10;

/// A partition of a request.
struct PartitionData {
    index: i32,
    records: Option<Bytes>,
}

/// Why a batch was not written.
#[derive(Clone, Debug)]
struct Rejection {
    code: i16,
    message: String,
    /// The index of the invalid record.
    invalid_record: Option<i32>,
}

impl Rejection {
    fn new(code: i16, message: &str) -> Self {
        Self { code, message: message.to_owned(), invalid_record: None }
    }
}

/// One partition of the response.
struct PartitionResponse {
    index: i32,
    received: Option<ReceivedBatch>,
    log_start_offset: i64,
    /// For a retry, that of the original; -1 until the batch is written.
    base_offset: i64,
    /// `None` if the records keep the producer's timestamps.
    log_append_time_ms: Option<i64>,
    rejection: Option<Box<Rejection>>,
}

/// The state of one request.
struct Produce {
    kafka: Arc<Kafka>,
    client: Arc<Client>,
    version: i16,
    acks: i16,
    timeout_ms: u32,
    transaction: Option<Result<TransactionPermit, Rejection>>,
    publish_cache: PublishCache,
    last_topic: LastTopic,
    /// The partitions of all topics, in request order. A batch's tag is its index here.
    partitions: Vec<PartitionResponse>,
}

/// Enqueues the request's batches in order, and returns a future that waits for their results.
pub(super) async fn begin(
    kafka: Arc<Kafka>,
    client: Arc<Client>,
    mut request: Request,
    is_pipelining: bool,
) -> Result<BoxFuture<'static, ResponseResult>, ProtocolError> {
    let version = request.version;
    let body = &mut request.body;
    let transactional_id =
        if version >= FIRST_BATCH_VERSION { body.nullable_string()? } else { None };
    let (acks, timeout_ms) = (body.i16()?, body.i32()?);
    let mut topics = body.list(|body| {
        let name = kafka.read_topic_key(version >= FIRST_TOPIC_ID_VERSION, body)?;
        let partitions = body.list(|body| {
            let entry = PartitionData { index: body.i32()?, records: body.nullable_bytes()? };
            body.tags().map(|()| entry)
        })?;
        body.tags().map(|()| (name, partitions))
    })?;
    let bytes =
        topics.iter().flat_map(|(_, partitions)| partitions).filter_map(|it| it.records.as_ref());
    let bytes: usize = bytes.map(Bytes::len).sum();
    let admitted = kafka.service.quotas().throttle_publish(&kafka.caller, bytes as u64);
    let admitted = match throttle::produce_wait_max(acks, timeout_ms) {
        Some(wait_max) => {
            tokio::time::timeout(wait_max, admitted).await.map_err(|_| throttle::PRODUCE_EXPIRED)?
        }
        None => admitted.await,
    };
    let throttle_ms = throttle::throttle_time_ms(admitted.map_err(|_| throttle::ACCESS_CHANGED)?);
    let count = topics.iter().map(|(_, partitions)| partitions.len()).sum();
    // A connection admits one request at a time, so no other needs the cache meanwhile.
    let publish_cache = std::mem::take(&mut *kafka.session.publish_cache.lock());
    let mut produce = Produce {
        version,
        acks,
        timeout_ms: append_timeout_ms(acks, timeout_ms),
        transaction: transactional_id.map(|name| kafka.permit_transaction(name, version)),
        publish_cache,
        last_topic: LastTopic::default(),
        partitions: Vec::with_capacity(count),
        kafka,
        client,
    };
    let mut unit = AppendUnit::with_capacity(count.min(bytes / HEADER_BYTES));
    produce.admit_all(&mut topics, &mut unit, bytes).await;
    *produce.kafka.session.publish_cache.lock() = std::mem::take(&mut produce.publish_cache);
    if is_pipelining && bytes > PIPELINED_INLINE_BYTES_MAX {
        unit.forbid_inline_sync();
    }
    let pending = produce.submit(&mut unit).await;
    let out = request.start_response();
    Ok(Box::pin(async move {
        produce.record_results(pending).await;
        produce.respond(out, &topics, throttle_ms)
    }))
}

/// Returns how long to wait for an append. In Kafka the request's timeout limits only the wait for
/// followers, so clients with `acks=1` send values as low as 0. Such requests get at least the
/// default timeout.
fn append_timeout_ms(acks: i16, timeout_ms: i32) -> u32 {
    let timeout_ms_min = if acks == -1 { 1 } else { TIMEOUT_MS_DEFAULT };
    u32::try_from(timeout_ms).unwrap_or(0).max(timeout_ms_min)
}

impl Produce {
    /// Moves the batches of a request, which have `bytes` in total, into `unit` or rejects them.
    async fn admit_all(
        &mut self,
        topics: &mut [(TopicKey, Vec<PartitionData>)],
        unit: &mut AppendUnit<usize>,
        bytes: usize,
    ) {
        let now = self.kafka.service.clock.monotonic();
        let mut seen = BTreeMap::<&str, BTreeSet<i32>>::new();
        for (topic, partitions) in topics {
            let name = topic.name.as_str();
            let seen = seen.entry(name).or_default();
            for data in partitions {
                if unit.bytes() > bytes + BATCH_BYTES_MAX {
                    // Recompression has enlarged the batches. Finish these first: waiting for more
                    // memory while holding some could deadlock.
                    let pending = self.submit(unit).await;
                    self.record_results(pending).await;
                    self.last_topic = LastTopic::default();
                }
                let (index, records) = (data.index, data.records.take().unwrap_or_default());
                let topic_id = || self.kafka.topic_id(name);
                let received = self.client.sequences.receive(name, index, &records, now, topic_id);
                let earlier = received.map_or(EarlierBatches::Pending, |batch| batch.earlier);
                let admitted = self.admit(topic, index, records, earlier, seen).await;
                let (log_start_offset, rejection) = match admitted {
                    Ok(batch) => {
                        let log_start_offset = batch.log_start_offset();
                        unit.push(self.partitions.len(), batch);
                        (log_start_offset, None)
                    }
                    Err(rejection) => {
                        if let Some(batch) = received {
                            self.client.sequences.reject(batch, self.kafka.topic_id(name));
                        }
                        let log_start_offset = self.kafka.log_start(name, partition_number(index));
                        (log_start_offset, Some(Box::new(rejection)))
                    }
                };
                self.partitions.push(PartitionResponse {
                    index,
                    received,
                    log_start_offset,
                    base_offset: -1,
                    log_append_time_ms: None,
                    rejection,
                });
            }
        }
    }

    /// Checks one batch. `seen` holds the topic's partitions that the request has named so far.
    async fn admit(
        &mut self,
        topic: &TopicKey,
        index: i32,
        mut batch: Bytes,
        earlier: EarlierBatches,
        seen: &mut BTreeSet<i32>,
    ) -> Result<ValidBatch, Rejection> {
        let acks = match self.acks {
            -1 => v1::Acks::QuorumFsync,
            0 | 1 => v1::Acks::Leader,
            _ => {
                return Err(Rejection::new(
                    errors::INVALID_REQUIRED_ACKS,
                    "acks must be 0, 1 or all",
                ));
            }
        };
        // As in Kafka, a request with a transactional ID may also carry plain batches.
        let is_transactional = || BatchHeader::read(&batch).is_ok_and(|it| it.is_transactional());
        let transaction = self.transaction.as_ref().filter(|_| is_transactional());
        let mode = transaction.cloned().transpose()?.into();
        if !seen.insert(index) {
            let message = "the partition appears more than once in the request";
            return Err(Rejection::new(errors::INVALID_REQUEST, message));
        }
        let (Kafka { service, caller, .. }, partition) = (&*self.kafka, partition_number(index));
        let reject = |error| {
            let rejection = self.kafka.rejection(&error, self.version);
            let (code, message) = (topic.code(rejection.code), topic.message(rejection.message));
            Rejection { code, message, ..rejection }
        };
        if self.version < FIRST_BATCH_VERSION && MessageFormat::of(&batch).is_some() {
            // The conversion may wait.
            self.last_topic = LastTopic::default();
            let convert =
                service.consume().convert_message_set(caller, &topic.name, partition, batch);
            batch = convert.boxed().await.map_err(reject)?;
        }
        let batch = NewBatch {
            topic: &topic.name,
            topic_id: "",
            partition,
            acks: acks.into(),
            timeout_ms: self.timeout_ms,
            batch,
            origin: BatchOrigin::Kafka { earlier },
            mode,
        };
        let (allowed, last_topic) = (&mut self.publish_cache, &mut self.last_topic);
        service.produce().admit_batch(caller, allowed, last_topic, batch).await.map_err(reject)
    }

    async fn submit(&self, unit: &mut AppendUnit<usize>) -> PendingAppends<usize> {
        self.kafka.service.produce().submit_unit(&self.client.in_flight, unit).await
    }

    /// Waits for all results, and stores them in their partitions' responses.
    async fn record_results(&mut self, mut pending: PendingAppends<usize>) {
        let Self { kafka, partitions, version, .. } = self;
        let produce = kafka.service.produce();
        let results = produce.wait_for_results(&mut pending, WaitFor::All, |tag, result| {
            let partition = &mut partitions[tag];
            match result {
                Ok(written) => {
                    partition.base_offset = written.base_offset();
                    partition.log_append_time_ms = written.log_append_time_ms();
                }
                Err(error) => partition.rejection = Some(kafka.rejection(&error, *version).into()),
            }
        });
        results.await;
    }

    fn respond(
        self,
        mut out: Writer,
        topics: &[(TopicKey, Vec<PartitionData>)],
        throttle_ms: i32,
    ) -> ResponseResult {
        let codes = self.partitions.iter().filter_map(|it| Some((it.received?, it.code())));
        let (software, now) = (*self.client.software.lock(), self.kafka.service.clock.monotonic());
        self.client.sequences.respond(codes, software, now);
        if self.acks == 0 {
            // With `acks=0` the client expects no response, so closing the connection is the only
            // way to report an error.
            return match self.partitions.iter().any(|it| it.rejection.is_some()) {
                true => Err(ProtocolError("a batch with acks=0 could not be written")),
                false => Ok(None),
            };
        }
        let mut partitions = self.partitions.iter();
        out.list(topics, |out, (topic, requested)| {
            topic.write(out);
            let partitions = partitions.by_ref().take(requested.len());
            out.list(partitions, |out, partition| partition.write(self.version, out));
            out.tags();
        });
        if self.version >= 1 {
            out.i32(throttle_ms);
        }
        out.tags();
        Ok(Some(out.into_frame()))
    }
}

impl PartitionResponse {
    fn code(&self) -> i16 {
        self.rejection.as_ref().map_or(errors::NONE, |it| it.code)
    }

    fn write(&self, version: i16, out: &mut Writer) {
        let rejection = self.rejection.as_deref();
        out.i32(self.index);
        out.i16(self.code());
        out.i64(self.base_offset);
        if version >= 2 {
            out.i64(self.log_append_time_ms.unwrap_or(-1));
        }
        if version >= 5 {
            out.i64(self.log_start_offset);
        }
        if version >= 8 {
            let message = rejection.map(|it| it.message.as_str());
            out.list(rejection.and_then(|it| it.invalid_record), |out, index| {
                out.i32(index);
                out.nullable_string(message);
                out.tags();
            });
            out.nullable_string(message);
        }
        out.tags();
    }
}

impl Kafka {
    fn permit_transaction(
        &self,
        name: String,
        version: i16,
    ) -> Result<TransactionPermit, Rejection> {
        let enlist =
            if version >= errors::PRODUCE_TV2_VERSION { Enlist::Add } else { Enlist::VerifyOnly };
        let permit = self.service.transactions().permit_transactional_write(
            &self.caller,
            name.into(),
            enlist,
        );
        permit.map_err(|error| {
            let rejection = self.rejection(&error, version);
            match rejection.code {
                errors::TOPIC_AUTHORIZATION_FAILED => {
                    Rejection { code: errors::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, ..rejection }
                }
                _ => rejection,
            }
        })
    }

    fn rejection(&self, error: &BrokerError, version: i16) -> Rejection {
        self.service.metrics.produce_failed(error.reason());
        let (code, invalid_record) =
            (errors::code_for_produce(error, version), errors::invalid_record(error));
        Rejection { code, message: error.to_string(), invalid_record }
    }

    fn log_start(&self, topic: &str, partition: u32) -> i64 {
        let partitions = self.service.partitions();
        partitions.log_start_for_producer(&self.caller, topic, partition).unwrap_or(-1)
    }
}
