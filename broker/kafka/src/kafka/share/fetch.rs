//! ShareFetch and ShareAcknowledge: the requests of a share session.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::super::fetch::{BYTES_MAX, WAIT_MS_MAX};
use super::super::software::ClientSoftware;
use super::super::throttle::throttle_time_ms;
use super::super::wire::{ProtocolError, Reader, Writer};
use super::super::{Client, Kafka, errors, wire_id};
use super::acknowledgements::{RequestPartition, read_partitions};
use super::{ErrorField, wire_millis};
use crate::error::BrokerError;
use crate::service::{
    NodeId, ShareFetchBounds, ShareOutcome, SharePartition, SharePartitionError,
    SharePartitionOutcome, ShareRequest, ShareSessionError, wire_offset,
};

/// The values of `share_acquire_mode` (KIP-1206).
const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;
/// The leader's ID and epoch if the response names no leader.
const NO_LEADER: (i32, i32) = (-1, -1);

/// The codes that a partition may have. Java's `poll` throws on most others.
const PARTITION_CODES: [i16; 4] = [
    errors::UNKNOWN_TOPIC_OR_PARTITION,
    errors::NOT_LEADER_OR_FOLLOWER,
    errors::TOPIC_AUTHORIZATION_FAILED,
    errors::UNKNOWN_TOPIC_ID,
];
/// The further codes that its acknowledgements may have.
const ACKNOWLEDGE_CODES: [i16; 2] = [errors::INVALID_REQUEST, errors::INVALID_RECORD_STATE];

struct FetchRequest {
    group_id: String,
    member_id: String,
    share_session_epoch: i32,
    max_wait_ms: i32,
    min_bytes: i32,
    max_bytes: i32,
    max_records: i32,
    /// A hint for the length of acquired ranges. Here they are as long as possible.
    _batch_size: i32,
    share_acquire_mode: i8,
    is_renew_ack: bool,
    partitions: Vec<RequestPartition>,
    forgotten_partitions: Vec<SharePartition>,
}

impl FetchRequest {
    fn read(version: i16, body: &mut Reader) -> Result<Self, ProtocolError> {
        Ok(Self {
            group_id: body.string()?,
            member_id: body.string()?,
            share_session_epoch: body.i32()?,
            max_wait_ms: body.i32()?,
            min_bytes: body.i32()?,
            max_bytes: body.i32()?,
            max_records: body.i32()?,
            _batch_size: body.i32()?,
            share_acquire_mode: if version >= 2 { body.i8()? } else { BATCH_OPTIMIZED },
            is_renew_ack: version >= 2 && body.boolean()?,
            partitions: read_partitions(body)?,
            forgotten_partitions: read_forgotten(body)?,
        })
    }

    fn bounds(&self, software: ClientSoftware) -> Result<ShareFetchBounds, BrokerError> {
        let invalid = |field: &str, why: &str| {
            Err(BrokerError::InvalidArgument { field: field.to_owned(), why: why.to_owned() })
        };
        if ![BATCH_OPTIMIZED, RECORD_LIMIT].contains(&self.share_acquire_mode) {
            return invalid("share_acquire_mode", "must be 0 or 1");
        }
        let limits = [self.max_wait_ms, self.min_bytes, self.max_bytes, self.max_records];
        if self.is_renew_ack && limits != [0; 4] {
            let why = "a request that renews locks must have a wait and limits of 0";
            return invalid("is_renew_ack", why);
        }
        let unsigned = |it: i32| u64::try_from(it).unwrap_or(0);
        Ok(ShareFetchBounds {
            wait: Duration::from_millis(unsigned(self.max_wait_ms.min(WAIT_MS_MAX))),
            bytes_min: unsigned(self.min_bytes),
            bytes_max: unsigned(self.max_bytes).min(BYTES_MAX),
            records_max: usize::try_from(self.max_records).unwrap_or(0),
            is_strict: self.share_acquire_mode == RECORD_LIMIT,
            awaits_first_acknowledgement: software.prefetches_by_accident(),
            merges_responses: software.merges_share_responses(),
        })
    }
}

fn read_forgotten(body: &mut Reader) -> Result<Vec<SharePartition>, ProtocolError> {
    let topics = body.list(|body| {
        let topic_id = body.uuid()?;
        let partitions = body.list(|body| Ok(SharePartition { topic_id, index: body.i32()? }))?;
        body.tags().map(|()| partitions)
    })?;
    Ok(topics.concat())
}

struct AcknowledgeRequest {
    group_id: String,
    member_id: String,
    share_session_epoch: i32,
    is_renew_ack: bool,
    partitions: Vec<RequestPartition>,
}

impl AcknowledgeRequest {
    fn read(version: i16, body: &mut Reader) -> Result<Self, ProtocolError> {
        Ok(Self {
            group_id: body.string()?,
            member_id: body.string()?,
            share_session_epoch: body.i32()?,
            is_renew_ack: version >= 2 && body.boolean()?,
            partitions: read_partitions(body)?,
        })
    }
}

/// The response to either request. That to ShareAcknowledge has fewer fields.
#[derive(Default)]
struct SessionResponse {
    throttle_time_ms: i32,
    error: ErrorField,
    acquisition_lock_timeout_ms: i32,
    topics: BTreeMap<Uuid, Vec<PartitionData>>,
    /// The leaders that the partitions name, by ID.
    node_endpoints: BTreeMap<i32, NodeEndpoint>,
}

struct PartitionData {
    partition_index: i32,
    error: ErrorField,
    acknowledge_error: ErrorField,
    leader_id: i32,
    leader_epoch: i32,
    records: Vec<Bytes>,
    acquired_records: Vec<AcquiredRecords>,
}

struct AcquiredRecords {
    first_offset: i64,
    /// Inclusive.
    last_offset: i64,
    delivery_count: i16,
}

struct NodeEndpoint {
    host: String,
    port: i32,
    rack: Option<String>,
}

impl PartitionData {
    fn write_leader(&self, out: &mut Writer) {
        out.i32(self.leader_id);
        out.i32(self.leader_epoch);
        out.tags();
    }
}

impl SessionResponse {
    fn write_fetch(self, out: &mut Writer) {
        let has_lock_timeout = true;
        self.write(has_lock_timeout, out, |out, partition| {
            partition.error.write(out);
            partition.acknowledge_error.write(out);
            partition.write_leader(out);
            out.records(partition.records);
            out.list(partition.acquired_records, |out, acquired| {
                out.i64(acquired.first_offset);
                out.i64(acquired.last_offset);
                out.i16(acquired.delivery_count);
                out.tags();
            });
        });
    }

    fn write_acknowledge(self, version: i16, out: &mut Writer) {
        let has_lock_timeout = version >= 2;
        self.write(has_lock_timeout, out, |out, partition| {
            partition.acknowledge_error.write(out);
            partition.write_leader(out);
        });
    }

    fn write(
        self,
        has_lock_timeout: bool,
        out: &mut Writer,
        write_partition: fn(&mut Writer, PartitionData),
    ) {
        out.i32(self.throttle_time_ms);
        self.error.write(out);
        if has_lock_timeout {
            out.i32(self.acquisition_lock_timeout_ms);
        }
        out.list(self.topics, |out, (topic_id, partitions)| {
            out.uuid(topic_id);
            out.list(partitions, |out, partition| {
                out.i32(partition.partition_index);
                write_partition(out, partition);
                out.tags();
            });
            out.tags();
        });
        out.list(self.node_endpoints, |out, (node_id, endpoint)| {
            out.i32(node_id);
            out.string(&endpoint.host);
            out.i32(endpoint.port);
            out.nullable_string(endpoint.rack.as_deref());
            out.tags();
        });
    }
}

fn session_error(error: &ShareSessionError) -> ErrorField {
    let code = match error {
        ShareSessionError::NotFound => errors::SHARE_SESSION_NOT_FOUND,
        ShareSessionError::WrongEpoch => errors::INVALID_SHARE_SESSION_EPOCH,
        ShareSessionError::Full(_) => errors::SHARE_SESSION_LIMIT_REACHED,
        ShareSessionError::Broker(error) => errors::code_for_group(error),
    };
    ErrorField::new(code, error)
}

/// Converts a partition's error. An unexpected code becomes one that every client retries.
fn partition_error(error: Option<SharePartitionError>, further_codes: &[i16]) -> ErrorField {
    let Some(error) = error else { return ErrorField::default() };
    let field = ErrorField::of_partition(&error);
    match PARTITION_CODES.contains(&field.code) || further_codes.contains(&field.code) {
        true => field,
        false => ErrorField { code: errors::KAFKA_STORAGE_ERROR, ..field },
    }
}

impl Kafka {
    pub(in crate::kafka) async fn share_fetch(
        &self,
        version: i16,
        client: &Client,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = FetchRequest::read(version, body)?;
        self.session_response(self.run_share_fetch(request, client).await).write_fetch(out);
        Ok(())
    }

    async fn run_share_fetch(
        &self,
        request: FetchRequest,
        client: &Client,
    ) -> Result<ShareOutcome, ShareSessionError> {
        let software = *client.software.lock();
        let bounds = request.bounds(software)?;
        let added: Vec<SharePartition> = request.partitions.iter().map(|it| it.partition).collect();
        let acknowledged = request.partitions.iter().filter(|it| it.has_acknowledgements());
        let common = ShareRequest {
            group: request.group_id,
            member_id: request.member_id,
            session_epoch: request.share_session_epoch,
            acknowledgements: acknowledged
                .map(|it| it.acknowledgements(request.is_renew_ack))
                .collect(),
        };
        let changes = (&added[..], &request.forgotten_partitions[..]);
        let connection = (&client.share, &self.session.fetch_position);
        self.service.share().fetch(&self.caller, common, changes, bounds, connection).await
    }

    pub(in crate::kafka) async fn share_acknowledge(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = AcknowledgeRequest::read(version, body)?;
        let partitions = request.partitions.iter();
        let common = ShareRequest {
            group: request.group_id,
            member_id: request.member_id,
            session_epoch: request.share_session_epoch,
            acknowledgements: partitions
                .map(|it| it.acknowledgements(request.is_renew_ack))
                .collect(),
        };
        let outcome = self.service.share().acknowledge(&self.caller, common).await;
        self.session_response(outcome).write_acknowledge(version, out);
        Ok(())
    }

    fn session_response(
        &self,
        outcome: Result<ShareOutcome, ShareSessionError>,
    ) -> SessionResponse {
        let ShareOutcome { lock, partitions, throttle } = match outcome {
            Ok(outcome) => outcome,
            Err(error) => {
                return SessionResponse { error: session_error(&error), ..Default::default() };
            }
        };
        let mut response = SessionResponse {
            throttle_time_ms: throttle_time_ms(throttle),
            acquisition_lock_timeout_ms: wire_millis(lock),
            ..SessionResponse::default()
        };
        for (SharePartition { topic_id, index }, outcome) in partitions {
            let SharePartitionOutcome { batches, acquired, fetch_error, acknowledge_error, leader } =
                outcome;
            let leader = leader.and_then(|(node, epoch)| {
                let (id, epoch) = (wire_id(node)?, i32::try_from(epoch).ok()?);
                response.node_endpoints.insert(id, self.node_endpoint(node)?);
                Some((id, epoch))
            });
            let (leader_id, leader_epoch) = leader.unwrap_or(NO_LEADER);
            let acquired_records = acquired.into_iter().map(|range| AcquiredRecords {
                first_offset: wire_offset(range.offsets.start),
                last_offset: wire_offset(range.offsets.end) - 1,
                delivery_count: i16::try_from(range.delivery_count).unwrap_or(i16::MAX),
            });
            response.topics.entry(topic_id).or_default().push(PartitionData {
                partition_index: index,
                error: partition_error(fetch_error, &[]),
                acknowledge_error: partition_error(acknowledge_error, &ACKNOWLEDGE_CODES),
                leader_id,
                leader_epoch,
                records: batches,
                acquired_records: acquired_records.collect(),
            });
        }
        response
    }

    fn node_endpoint(&self, node: NodeId) -> Option<NodeEndpoint> {
        let node = self.service.cluster().node_view(node)?;
        let (host, port) = self.address_of(&node)?;
        Some(NodeEndpoint { host, port, rack: Some(node.rack).filter(|rack| !rack.is_empty()) })
    }
}
