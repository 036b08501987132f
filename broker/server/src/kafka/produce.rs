//! Produce: appends batches unchanged, with a separate result for each partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use highwater_proto::batch::{BatchHeader, MessageFormat};
use highwater_proto::v1;

use super::request::{Request, ResponseResult};
use super::sequences::ReceivedBatch;
use super::topic_key::{TopicKey, partition_number};
use super::wire::ProtocolError;
use super::{Client, Kafka, errors, throttle};
use crate::error::BrokerError;
use crate::service::{BatchOrigin, Enlist, PendingAppend, TIMEOUT_MS_DEFAULT, TransactionPermit};

/// The first version that identifies topics by ID.
const FIRST_TOPIC_ID_VERSION: i16 = 13;
/// The first version that requires record batches instead of message sets.
const FIRST_BATCH_VERSION: i16 = 3;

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

/// A batch that was enqueued or rejected.
type EnqueueResult = Result<PendingAppend, Rejection>;

struct PendingPartition {
    index: i32,
    log_start_offset: i64,
    received: Option<ReceivedBatch>,
    pending: EnqueueResult,
}

/// One partition of the response.
struct PartitionResponse {
    index: i32,
    log_start_offset: i64,
    written: Result<Written, Rejection>,
}

/// Where and when a batch was appended; for a retry, its original.
struct Written {
    base_offset: i64,
    /// `None` if the records keep the producer's timestamps.
    log_append_time_ms: Option<i64>,
}

/// Enqueues the request's batches in order, and returns a future that waits for their results.
pub(super) async fn begin(
    kafka: Arc<Kafka>,
    client: Arc<Client>,
    mut request: Request,
) -> Result<BoxFuture<'static, ResponseResult>, ProtocolError> {
    let version = request.version;
    let body = &mut request.body;
    let transactional_id =
        if version >= FIRST_BATCH_VERSION { body.nullable_string()? } else { None };
    let (acks, timeout_ms) = (body.i16()?, body.i32()?);
    let topics = body.list(|body| {
        let name = kafka.read_topic_key(version >= FIRST_TOPIC_ID_VERSION, body)?;
        let partitions = body.list(|body| {
            let entry = PartitionData { index: body.i32()?, records: body.nullable_bytes()? };
            body.tags().map(|()| entry)
        })?;
        body.tags().map(|()| (name, partitions))
    })?;
    let level = match acks {
        -1 => Ok(v1::Acks::QuorumFsync),
        0 | 1 => Ok(v1::Acks::Leader),
        _ => Err(Rejection::new(errors::INVALID_REQUIRED_ACKS, "acks must be 0, 1 or all")),
    };
    let bytes =
        topics.iter().flat_map(|(_, partitions)| partitions).filter_map(|it| it.records.as_ref());
    let bytes = bytes.map(|it| it.len() as u64).sum();
    let admitted = kafka.service.quotas().throttle_publish(&kafka.caller, bytes);
    let admitted = match throttle::produce_wait_max(acks, timeout_ms) {
        Some(wait_max) => {
            tokio::time::timeout(wait_max, admitted).await.map_err(|_| throttle::PRODUCE_EXPIRED)?
        }
        None => admitted.await,
    };
    let throttle_ms = throttle::throttle_time_ms(admitted.map_err(|_| throttle::ACCESS_CHANGED)?);
    let transaction = transactional_id.map(|name| kafka.permit_transaction(name, version));
    let now = kafka.service.clock.monotonic();
    // A connection admits one request at a time, so no other needs the cache meanwhile.
    let mut publish_cache = std::mem::take(&mut *kafka.session.publish_cache.lock());
    let mut seen = BTreeSet::new();
    let mut pending = Vec::with_capacity(topics.len());
    for (topic, partitions) in topics {
        let mut pending_partitions = Vec::with_capacity(partitions.len());
        for PartitionData { index, records } in partitions {
            let records = records.unwrap_or_default();
            let topic_id = || kafka.topic_id(&topic.name);
            let received = client.sequences.receive(&topic.name, index, &records, now, topic_id);
            let partition = partition_number(index);
            // As in Kafka, a request with a transactional ID may also carry plain batches.
            let is_transactional =
                || BatchHeader::read(&records).is_ok_and(|it| it.is_transactional());
            let transaction = transaction.as_ref().filter(|_| is_transactional()).cloned();
            let outcome = match (&level, transaction.transpose()) {
                (Err(rejection), _) => Err(rejection.clone()),
                (_, Err(rejection)) => Err(rejection),
                _ if !seen.insert((topic.name.clone(), index)) => Err(Rejection::new(
                    errors::INVALID_REQUEST,
                    "the partition appears more than once in the request",
                )),
                (Ok(level), Ok(transaction)) => {
                    let mut batch = v1::ProduceBatch {
                        topic: topic.name.clone(),
                        partition,
                        acks: (*level).into(),
                        batch: records,
                        timeout_ms: append_timeout_ms(acks, timeout_ms),
                        ..v1::ProduceBatch::default()
                    };
                    let may_resume = received.is_some_and(|batch| batch.is_oldest);
                    let origin = BatchOrigin::Kafka { may_resume };
                    let appended = async {
                        let Kafka { service, caller, .. } = &*kafka;
                        if version < FIRST_BATCH_VERSION
                            && MessageFormat::of(&batch.batch).is_some()
                        {
                            let set = std::mem::take(&mut batch.batch);
                            let converted = service.consume().convert_message_set(
                                caller,
                                &topic.name,
                                partition,
                                set,
                            );
                            batch.batch = converted.boxed().await?;
                        }
                        let (allowed, in_flight) = (&mut publish_cache, &client.in_flight);
                        service
                            .produce()
                            .append(caller, allowed, in_flight, batch, origin, transaction.into())
                            .await
                    };
                    appended.await.map_err(|error| {
                        let rejection = kafka.rejection(&error, version);
                        Rejection { code: topic.code(rejection.code), ..rejection }
                    })
                }
            };
            if let (Err(_), Some(batch)) = (&outcome, received) {
                client.sequences.reject(batch, topic_id());
            }
            let log_start_offset = match &outcome {
                Ok(enqueued) => enqueued.log_start_offset(),
                Err(_) => kafka.log_start(&topic.name, partition),
            };
            pending_partitions.push(PendingPartition {
                index,
                log_start_offset,
                received,
                pending: outcome,
            });
        }
        pending.push((topic, pending_partitions));
    }
    *kafka.session.publish_cache.lock() = publish_cache;
    Ok(async move { finish(&kafka, &client, &request, acks, throttle_ms, pending).await }.boxed())
}

/// Returns how long to wait for an append. In Kafka the request's timeout limits only the wait for
/// followers, so clients with `acks=1` send values as low as 0. Such requests get at least the
/// default timeout.
fn append_timeout_ms(acks: i16, timeout_ms: i32) -> u32 {
    let timeout_ms_min = if acks == -1 { 1 } else { TIMEOUT_MS_DEFAULT };
    u32::try_from(timeout_ms).unwrap_or(0).max(timeout_ms_min)
}

async fn finish(
    kafka: &Kafka,
    client: &Client,
    request: &Request,
    acks: i16,
    throttle_ms: i32,
    pending: Vec<(TopicKey, Vec<PendingPartition>)>,
) -> ResponseResult {
    let version = request.version;
    let topics = pending.into_iter().map(|(topic, partitions)| async {
        let waits = partitions.into_iter().map(|entry| {
            let topic = topic.name.clone();
            async move {
                let written = match entry.pending {
                    Err(rejection) => Err(rejection),
                    Ok(enqueued) => {
                        let partition = partition_number(entry.index);
                        let is_stamped = enqueued.stamps_append_time();
                        let produce = kafka.service.produce();
                        let ack = produce.wait_for_append(enqueued, 0, topic, partition).await;
                        let written = ack.map(|ack| Written {
                            base_offset: ack.base_offset,
                            log_append_time_ms: is_stamped.then_some(ack.append_time_ms),
                        });
                        written.map_err(|error| kafka.rejection(&error, version))
                    }
                };
                if let (Ok(_), Some(batch)) = (&written, entry.received) {
                    client.sequences.acknowledge(batch, kafka.service.clock.monotonic());
                }
                PartitionResponse {
                    index: entry.index,
                    log_start_offset: entry.log_start_offset,
                    written,
                }
            }
        });
        let outcomes = join_all(waits).await;
        (topic, outcomes)
    });
    let topics = join_all(topics).await;
    if acks == 0 {
        // With `acks=0` the client expects no response, so closing the connection is the only way
        // to report an error.
        let has_failed = topics.iter().flat_map(|(_, all)| all).any(|it| it.written.is_err());
        return match has_failed {
            true => Err(ProtocolError("a batch with acks=0 could not be written")),
            false => Ok(None),
        };
    }
    let mut out = request.start_response();
    out.list(topics, |out, (topic, outcomes)| {
        topic.write(out);
        out.list(outcomes, |out, PartitionResponse { index, log_start_offset, written }| {
            let log_append_time_ms = written.as_ref().ok().and_then(|it| it.log_append_time_ms);
            let (code, base_offset, message, invalid_record) = match written {
                Ok(Written { base_offset, .. }) => (errors::NONE, base_offset, None, None),
                Err(Rejection { code, message, invalid_record }) => {
                    (code, -1, Some(message), invalid_record)
                }
            };
            out.i32(index);
            out.i16(code);
            out.i64(base_offset);
            if version >= 2 {
                out.i64(log_append_time_ms.unwrap_or(-1));
            }
            if version >= 5 {
                out.i64(log_start_offset);
            }
            if version >= 8 {
                out.list(invalid_record.as_slice(), |out, index| {
                    out.i32(*index);
                    out.nullable_string(message.as_deref());
                    out.tags();
                });
                out.nullable_string(message.as_deref());
            }
            out.tags();
        });
        out.tags();
    });
    if version >= 1 {
        out.i32(throttle_ms);
    }
    out.tags();
    Ok(Some(out.into_frame()))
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
