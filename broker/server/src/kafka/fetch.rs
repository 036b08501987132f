//! Fetch: returns batches as they are stored, or message sets before version 4. Long polling is
//! done by the service.

use std::collections::HashSet;
use std::time::Duration;

use highwater_proto::batch::MessageFormat;

use super::throttle::throttle_time_ms;
use super::topic_key::{TopicKey, partition_number};
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors, wire_id};
use crate::error::BrokerError;
use crate::service::{
    EpochEnd, FetchTarget, Isolation, NodeId, PollBounds, PollMode, PolledPartition, wire_offset,
};

/// The first version that identifies topics by ID.
const FIRST_TOPIC_ID_VERSION: i16 = 13;
/// The response size limit, which is Kafka's default.
pub(super) const BYTES_MAX: u64 = 55 << 20;
/// The tagged field that reports where the client's log diverges from ours (KIP-595).
const DIVERGING_EPOCH_TAG: u32 = 0;
/// The upper bound on a request's `max_wait_ms`.
pub(super) const WAIT_MS_MAX: i32 = 60_000;
/// The session epochs of a request that lists all its partitions (KIP-227).
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// The session ID that declines a session, so that the client keeps sending full requests.
const NO_SESSION: i32 = 0;
/// The `isolation_level` of a consumer that drops aborted records (KIP-98).
const READ_COMMITTED: i8 = 1;

struct FetchRequest {
    wait_ms_max: i32,
    bytes_min: i32,
    bytes_max: i32,
    isolation: Isolation,
    /// Whether the request lists only the changes to a fetch session.
    is_incremental: bool,
    topics: Vec<(TopicKey, Vec<FetchTarget>)>,
    rack: String,
}

impl Kafka {
    pub(super) async fn fetch(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = self.read_fetch(version, body)?;
        let FetchRequest { topics, isolation, .. } = request;
        if request.is_incremental {
            let (throttle_time_ms, topics) = (0, [(); 0]);
            write_head(version, throttle_time_ms, errors::FETCH_SESSION_ID_NOT_FOUND, out);
            out.list(topics, |_, ()| {});
            return Ok(());
        }
        let targets: Vec<FetchTarget> =
            topics.iter().flat_map(|(_, targets)| targets).cloned().collect();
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
        let (position, can_reach) = (&self.session.fetch_position, |node| self.can_reach(node));
        let (mut fetched, throttle) =
            self.service.consume().poll(&self.caller, &targets, bounds, position, can_reach).await;
        if let Some(format) = message_format(version) {
            let (caller, bytes_max) = (&self.caller, bounds.bytes_max);
            // Boxed, so that this rare path does not enlarge the future of every request.
            let converted = self.service.consume().convert_polled(
                caller,
                &targets,
                &mut fetched,
                format,
                bytes_max,
            );
            Box::pin(converted).await;
        }
        write_head(version, throttle_time_ms(throttle), errors::NONE, out);
        let mut fetched = fetched.into_iter();
        out.list(topics, |out, (topic, targets)| {
            topic.write(out);
            out.list(&targets, |out, target| {
                let result = fetched.next().unwrap_or(Err(BrokerError::NotLeader { leader: None }));
                write_partition(version, &topic, target, result, isolation, out);
            });
            out.tags();
        });
        Ok(())
    }

    fn can_reach(&self, node: NodeId) -> bool {
        let address =
            self.service.cluster().node_view(node).and_then(|node| self.address_of(&node));
        address.is_some() && wire_id(node).is_some()
    }

    fn read_fetch(&self, version: i16, body: &mut Reader) -> Result<FetchRequest, ProtocolError> {
        if version < 15 {
            // Replication does not use Fetch, so every caller is a consumer.
            let _replica_id = body.i32()?;
        }
        let (wait_ms_max, bytes_min) = (body.i32()?, body.i32()?);
        let bytes_max = if version >= 3 { body.i32()? } else { i32::MAX };
        let isolation = if version >= 4 { read_isolation(body)? } else { Isolation::Uncommitted };
        // Only the epoch decides. Clients without a session send either 0 or -1 as its ID.
        let (_session_id, session_epoch) =
            if version >= 7 { (body.i32()?, body.i32()?) } else { (NO_SESSION, FINAL_EPOCH) };
        let topics = body.list(|body| self.read_topic(version, body))?;
        if version >= 7 {
            let _forgotten_topics = body.list(|body| {
                let topic = self.read_topic_key(version >= FIRST_TOPIC_ID_VERSION, body)?;
                let partitions = body.list(Reader::i32)?;
                body.tags().map(|()| (topic, partitions))
            })?;
        }
        Ok(FetchRequest {
            wait_ms_max,
            bytes_min,
            bytes_max,
            isolation,
            is_incremental: !matches!(session_epoch, INITIAL_EPOCH | FINAL_EPOCH),
            topics,
            rack: if version >= 11 { body.string()? } else { String::new() },
        })
    }

    fn read_topic(
        &self,
        version: i16,
        body: &mut Reader,
    ) -> Result<(TopicKey, Vec<FetchTarget>), ProtocolError> {
        let topic = self.read_topic_key(version >= FIRST_TOPIC_ID_VERSION, body)?;
        let targets = body.list(|body| {
            let partition = partition_number(body.i32()?);
            let known_epoch = if version >= 9 { body.i32()? } else { -1 };
            let from = body.i64()?;
            let last_fetched_epoch = if version >= 12 { body.i32()? } else { -1 };
            if version >= 5 {
                let _follower_log_start_offset = body.i64()?;
            }
            let bytes_max = u64::try_from(body.i32()?).unwrap_or(0);
            body.tags()?;
            let topic = topic.name.clone();
            Ok(FetchTarget { topic, partition, from, known_epoch, last_fetched_epoch, bytes_max })
        })?;
        body.tags()?;
        Ok((topic, deduplicate(targets)))
    }
}

/// Reads the `isolation_level` of a Fetch or ListOffsets request.
pub(super) fn read_isolation(body: &mut Reader) -> Result<Isolation, ProtocolError> {
    Ok(if body.i8()? == READ_COMMITTED { Isolation::Committed } else { Isolation::Uncommitted })
}

/// Writes the fields that precede the topics.
fn write_head(version: i16, throttle_time_ms: i32, error_code: i16, out: &mut Writer) {
    if version >= 1 {
        out.i32(throttle_time_ms);
    }
    if version >= 7 {
        out.i16(error_code);
        out.i32(NO_SESSION);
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

/// Removes duplicate partitions, keeping the last of each.
fn deduplicate(mut targets: Vec<FetchTarget>) -> Vec<FetchTarget> {
    if !targets.is_sorted_by(|one, next| one.partition < next.partition) {
        targets.reverse();
        let mut seen = HashSet::with_capacity(targets.len());
        targets.retain(|target| seen.insert(target.partition));
        targets.reverse();
    }
    targets
}

fn write_partition(
    version: i16,
    topic: &TopicKey,
    target: &FetchTarget,
    result: Result<PolledPartition, BrokerError>,
    isolation: Isolation,
    out: &mut Writer,
) {
    let (code, fetched, preferred_replica) = match result {
        Ok(PolledPartition { preferred_replica: Some(node), .. }) => {
            (errors::NONE, None, wire_id(node))
        }
        Ok(fetched) => (errors::NONE, Some(fetched), None),
        Err(error) => (topic.code(errors::code_for(&error)), None, None),
    };
    let known = fetched.as_ref();
    // Unknown offsets are -1, because 0 would mean an empty partition.
    let offset = |it: Option<u64>| it.map_or(-1, |it| i64::try_from(it).unwrap_or(i64::MAX));
    let high_watermark = offset(known.map(|it| it.high_watermark));
    out.i32(i32::try_from(target.partition).unwrap_or(-1));
    out.i16(code);
    out.i64(high_watermark);
    if version >= 4 {
        let last_stable_offset = offset(known.map(|it| it.stable_offset));
        out.i64(last_stable_offset);
    }
    if version >= 5 {
        out.i64(offset(known.map(|it| it.log_start_offset)));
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
    let PolledPartition { batches, diverging, .. } = fetched.unwrap_or_default();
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
