//! Fetch: returns batches as they are stored, or message sets before version 4. Long polling and
//! fetch sessions are handled by the service.

use std::time::Duration;

use highwater_wire::batch::{MessageFormat, gap_marker};

use super::throttle::throttle_time_ms;
use super::topic_key::{code_of, partition_number, read_topic_name};
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors, wire_id};
use crate::service::{
    EpochEnd, FetchSessionError, FetchSessionRequest, FetchTarget, Isolation, NodeId, PollBounds,
    PollEntry, PollError, PollMode, PollRequest, PolledPartition, TopicRef, wire_offset,
};

/// The first version that identifies topics by ID.
const FIRST_TOPIC_ID_VERSION: i16 = 13;
/// The first version in which a response ends in a marker instead of an empty batch. After ten
/// responses with only empty batches, librdkafka reports a message as too large, and KafkaJS never
/// gets past one. Some clients that use older versions would return a marker as a record.
const FIRST_GAP_MARKER_VERSION: i16 = 11;
/// The response size limit, which is Kafka's default.
pub(super) const BYTES_MAX: u64 = 55 << 20;
/// The tagged field that reports where the client's log diverges from ours (KIP-595).
const DIVERGING_EPOCH_TAG: u32 = 0;
/// The upper bound on a request's `max_wait_ms`.
pub(super) const WAIT_MS_MAX: i32 = 60_000;
/// The session epochs of a request that lists all its partitions (KIP-227).
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// The session ID that declines or ends a session, so that the client sends a full request next.
const NO_SESSION: i32 = 0;
/// The `isolation_level` of a consumer that drops aborted records (KIP-98).
const READ_COMMITTED: i8 = 1;
/// The usual size of a partition in a response, without its batches, rounded up.
const PARTITION_FIELDS_BYTES: usize = 48;

struct FetchRequest {
    wait_ms_max: i32,
    bytes_min: i32,
    bytes_max: i32,
    isolation: Isolation,
    partitions: PollRequest,
    rack: String,
}

impl Kafka {
    pub(super) async fn fetch(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = read_request(version, body)?;
        let isolation = request.isolation;
        let unsigned = |it: i32| u64::try_from(it).unwrap_or(0);
        let bounds = PollBounds {
            wait: Duration::from_millis(unsigned(request.wait_ms_max.min(WAIT_MS_MAX))),
            bytes_min: unsigned(request.bytes_min),
            bytes_max: unsigned(request.bytes_max).min(BYTES_MAX),
            rack: &request.rack,
            mode: match message_format(version) {
                Some(_) => PollMode::MessageSets,
                None => PollMode::Batches(isolation),
            },
        };
        let (consume, caller) = (self.service.consume(), &self.caller);
        let connection = (&self.session.polls, &self.session.fetch_position);
        let can_reach = |node| self.can_reach(node);
        let polled =
            consume.poll(caller, &request.partitions, bounds, connection, &can_reach).await;
        let code = polled.as_ref().map_or_else(|error| session_code(*error), |_| errors::NONE);
        let mut polled = polled.unwrap_or_default();
        if let Some(format) = message_format(version) {
            // Boxed, so that this rare path does not enlarge the future of every request.
            Box::pin(consume.convert_polled(caller, &mut polled.entries, format, bounds.bytes_max))
                .await;
        }
        out.reserve(polled.entries.len() * PARTITION_FIELDS_BYTES);
        if version >= 1 {
            out.i32(throttle_time_ms(polled.throttle));
        }
        if version >= 7 {
            out.i16(code);
            out.i32(polled.session_id.unwrap_or(NO_SESSION));
        }
        let topics = polled.entries.chunk_by_mut(|one, next| one.topic == next.topic);
        out.list(topics.collect::<Vec<_>>(), |out, entries| {
            match &entries[0].topic {
                TopicRef::Name(name) => out.string(name),
                TopicRef::Id(id) => out.uuid(*id),
            }
            out.list(entries, |out, entry| write_partition(version, entry, isolation, out));
            out.tags();
        });
        Ok(())
    }

    fn can_reach(&self, node: NodeId) -> bool {
        let address =
            self.service.cluster().node_view(node).and_then(|node| self.address_of(&node));
        address.is_some() && wire_id(node).is_some()
    }
}

fn read_request(version: i16, body: &mut Reader) -> Result<FetchRequest, ProtocolError> {
    if version < 15 {
        // Replication does not use Fetch, so every caller is a consumer.
        let _replica_id = body.i32()?;
    }
    let (wait_ms_max, bytes_min) = (body.i32()?, body.i32()?);
    let bytes_max = if version >= 3 { body.i32()? } else { i32::MAX };
    let isolation = if version >= 4 { read_isolation(body)? } else { Isolation::Uncommitted };
    // Only the epoch decides. Clients without a session send either 0 or -1 as its ID.
    let (id, epoch) =
        if version >= 7 { (body.i32()?, body.i32()?) } else { (NO_SESSION, FINAL_EPOCH) };
    let session = match epoch {
        INITIAL_EPOCH | FINAL_EPOCH => {
            FetchSessionRequest::Full { closes: id, opens: epoch == INITIAL_EPOCH }
        }
        _ => FetchSessionRequest::Incremental { id, epoch },
    };
    let uses_topic_ids = version >= FIRST_TOPIC_ID_VERSION;
    let topics = read_topics(uses_topic_ids, body, |body| read_target(version, body))?;
    let forgotten = match version {
        7.. => read_topics(uses_topic_ids, body, |body| body.i32().map(partition_number))?,
        _ => Vec::new(),
    };
    Ok(FetchRequest {
        wait_ms_max,
        bytes_min,
        bytes_max,
        isolation,
        partitions: PollRequest { session, uses_topic_ids, topics, forgotten },
        rack: if version >= 11 { body.string()? } else { String::new() },
    })
}

fn read_topics<T>(
    by_id: bool,
    body: &mut Reader,
    read_partition: impl Fn(&mut Reader) -> Result<T, ProtocolError>,
) -> Result<Vec<(TopicRef, Vec<T>)>, ProtocolError> {
    body.list(|body| {
        let topic = match by_id {
            true => TopicRef::Id(body.uuid()?),
            false => TopicRef::Name(read_topic_name(body)?.into()),
        };
        let partitions = body.list(&read_partition)?;
        body.tags().map(|()| (topic, partitions))
    })
}

fn read_target(version: i16, body: &mut Reader) -> Result<FetchTarget, ProtocolError> {
    let partition = partition_number(body.i32()?);
    let known_epoch = if version >= 9 { body.i32()? } else { -1 };
    let from = body.i64()?;
    let last_fetched_epoch = if version >= 12 { body.i32()? } else { -1 };
    if version >= 5 {
        let _follower_log_start_offset = body.i64()?;
    }
    let bytes_max = u64::try_from(body.i32()?).unwrap_or(0);
    body.tags()?;
    Ok(FetchTarget { partition, from, known_epoch, last_fetched_epoch, bytes_max })
}

/// Reads the `isolation_level` of a Fetch or ListOffsets request.
pub(super) fn read_isolation(body: &mut Reader) -> Result<Isolation, ProtocolError> {
    Ok(if body.i8()? == READ_COMMITTED { Isolation::Committed } else { Isolation::Uncommitted })
}

fn session_code(error: FetchSessionError) -> i16 {
    match error {
        FetchSessionError::NotFound => errors::FETCH_SESSION_ID_NOT_FOUND,
        FetchSessionError::InvalidEpoch => errors::INVALID_FETCH_SESSION_EPOCH,
        FetchSessionError::TopicIdUse => errors::FETCH_SESSION_TOPIC_ID_ERROR,
    }
}

/// Returns the format of the versions that predate record batches.
fn message_format(version: i16) -> Option<MessageFormat> {
    match version {
        ..2 => Some(MessageFormat::V0),
        2..4 => Some(MessageFormat::V1),
        4.. => None,
    }
}

fn write_partition(
    version: i16,
    PollEntry { target, result, .. }: &mut PollEntry,
    isolation: Isolation,
    out: &mut Writer,
) {
    let (code, fetched, preferred_replica) = match result {
        Ok(PolledPartition { preferred_replica: Some(node), .. }) => {
            (errors::NONE, None, wire_id(*node))
        }
        Ok(fetched) => (errors::NONE, Some(std::mem::take(fetched)), None),
        Err(PollError::TopicId(error)) => (code_of(*error), None, None),
        Err(PollError::Broker(error)) => (errors::code_for(error), None, None),
    };
    let known = fetched.as_ref();
    // Unknown offsets are -1, because 0 would mean an empty partition.
    let offset = |it: Option<u64>| it.map_or(-1, |it| i64::try_from(it).unwrap_or(i64::MAX));
    let high_watermark = offset(known.map(|it| it.offsets.high_watermark));
    out.i32(i32::try_from(target.partition).unwrap_or(-1));
    out.i16(code);
    out.i64(high_watermark);
    if version >= 4 {
        let last_stable_offset = offset(known.map(|it| it.offsets.stable_offset));
        out.i64(last_stable_offset);
    }
    if version >= 5 {
        out.i64(offset(known.map(|it| it.offsets.log_start_offset)));
    }
    if version >= 4 {
        let aborted_transactions = known.map_or(&[][..], |it| &it.aborted);
        match isolation {
            Isolation::Committed => out.list(aborted_transactions, |out, aborted| {
                out.i64(aborted.producer_id);
                out.i64(wire_offset(aborted.first_offset));
                out.tags();
            }),
            Isolation::Uncommitted => out.null_list(),
        }
    }
    if version >= 11 {
        out.i32(preferred_replica.unwrap_or(-1));
    }
    let PolledPartition { mut batches, diverging, .. } = fetched.unwrap_or_default();
    if version >= FIRST_GAP_MARKER_VERSION
        && let Some(last) = batches.last_mut()
        && let Some(marker) = gap_marker(last)
    {
        *last = marker;
    }
    out.records(batches);
    match diverging {
        Some(EpochEnd { leader_epoch, end_offset }) => out.tagged(DIVERGING_EPOCH_TAG, |out| {
            out.i32(i32::try_from(leader_epoch).unwrap_or(-1));
            out.i64(wire_offset(end_offset));
            out.tags();
        }),
        None => out.tags(),
    }
}
