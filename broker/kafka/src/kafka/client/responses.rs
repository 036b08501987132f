//! Decodes a source's responses, from the field after the throttle time.
//!
//! This file depends only on the wire types, so that the fuzz target can include it.

use std::ops::{Range, RangeInclusive};

use super::{ProtocolError, Reader};

pub(super) type Decoded<T> = Result<T, ProtocolError>;
/// A value, or the source's error code.
pub(super) type Coded<T> = Result<T, i16>;
/// Topics by name, each with a result for some partitions.
pub(super) type ByTopic<T> = Vec<(String, Vec<(u32, Coded<T>)>)>;

/// The longest name of a topic, host or cluster.
const NAME_BYTES_MAX: usize = 255;

fn coded<T>(code: i16, value: T) -> Coded<T> {
    if code == 0 { Ok(value) } else { Err(code) }
}

/// Reads a list of structures, and skips their tagged fields.
fn structures<T>(
    body: &mut Reader,
    mut read: impl FnMut(&mut Reader) -> Decoded<T>,
) -> Decoded<Vec<T>> {
    body.list(|body| {
        let item = read(body)?;
        body.tags().map(|()| item)
    })
}

/// Reads a name that is safe to copy for every partition, and to print.
fn name(body: &mut Reader) -> Decoded<String> {
    let name = body.string()?;
    match name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control) {
        true => Ok(name),
        false => Err(ProtocolError("a name is too long or contains a control character")),
    }
}

fn partition_index(body: &mut Reader) -> Decoded<u32> {
    u32::try_from(body.i32()?).map_err(|_| ProtocolError("a partition index is negative"))
}

/// Reads an offset, which is negative if there is none.
fn offset(body: &mut Reader) -> Decoded<Option<u64>> {
    Ok(u64::try_from(body.i64()?).ok())
}

/// Reads a host and a port as `HOST:PORT`.
fn address(body: &mut Reader) -> Decoded<String> {
    let (host, port) = (name(body)?, body.i32()?);
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

/// The supported versions of each API key.
pub(super) type Versions = Vec<(i16, RangeInclusive<i16>)>;

pub(super) fn api_versions(body: &mut Reader) -> Decoded<Coded<Versions>> {
    Ok(coded(body.i16()?, body.list(|body| Ok((body.i16()?, body.i16()?..=body.i16()?)))?))
}

/// Returns the error code and the source's mechanisms.
pub(super) fn sasl_handshake(body: &mut Reader) -> Decoded<(i16, Vec<String>)> {
    Ok((body.i16()?, body.list(name)?))
}

pub(super) struct SaslReply {
    pub(super) token: String,
    /// 0 if the session does not expire.
    pub(super) session_lifetime_ms: u64,
}

/// The inner error is the source's message.
pub(super) fn sasl_authenticate(body: &mut Reader) -> Decoded<Result<SaslReply, String>> {
    let (code, message) = (body.i16()?, body.lossy_string()?);
    let token = String::from_utf8_lossy(&body.bytes()?).into_owned();
    let session_lifetime_ms = u64::try_from(body.i64()?).unwrap_or(0);
    Ok(coded(code, SaslReply { token, session_lifetime_ms }).map_err(|_| message))
}

pub(super) struct Metadata {
    pub(super) brokers: Vec<(i32, String)>,
    pub(super) cluster_id: String,
    pub(super) topics: Vec<(String, Coded<Topic>)>,
}

pub(super) struct Topic {
    pub(super) id: [u8; 16],
    pub(super) is_internal: bool,
    /// The leader and its epoch, by partition. The leader is negative if there is none.
    pub(super) leaders: Vec<(i32, i32)>,
}

pub(super) fn metadata(body: &mut Reader) -> Decoded<Metadata> {
    let brokers = structures(body, |body| {
        let (id, address, _rack) = (body.i32()?, address(body)?, body.lossy_string()?);
        Ok((id, address))
    })?;
    let (cluster_id, _controller) = (name(body)?, body.i32()?);
    Ok(Metadata { brokers, cluster_id, topics: structures(body, topic)? })
}

fn topic(body: &mut Reader) -> Decoded<(String, Coded<Topic>)> {
    let (code, name) = (body.i16()?, name(body)?);
    let (id, is_internal) = (body.uuid()?.into_bytes(), body.boolean()?);
    let mut partitions = structures(body, |body| {
        let (_code, index) = (body.i16()?, partition_index(body)?);
        let leader = (body.i32()?, body.i32()?);
        // All replicas, those in sync, and those offline.
        for _ in 0..3 {
            body.list(|body| body.i32().map(drop))?;
        }
        Ok((index, leader))
    })?;
    let _authorized_operations = body.i32()?;
    partitions.sort_unstable();
    if partitions.iter().zip(0_u32..).any(|((index, _), expected)| *index != expected) {
        return Err(ProtocolError("a topic's partitions are not numbered consecutively"));
    }
    let leaders = partitions.into_iter().map(|(_, leader)| leader).collect();
    Ok((name, coded(code, Topic { id, is_internal, leaders })))
}

pub(super) struct Setting {
    pub(super) name: String,
    pub(super) value: Option<String>,
    pub(super) origin: i8,
}

pub(super) type TopicSettings = (String, Coded<Vec<Setting>>);

pub(super) fn describe_configs(body: &mut Reader) -> Decoded<Vec<TopicSettings>> {
    structures(body, |body| {
        let (code, _message) = (body.i16()?, body.lossy_string()?);
        let (_resource_type, topic) = (body.i8()?, name(body)?);
        let settings = structures(body, |body| {
            let (name, value) = (name(body)?, body.nullable_string()?);
            let (_is_read_only, origin, _is_sensitive) = (body.i8()?, body.i8()?, body.i8()?);
            let _synonyms =
                structures(body, |body| Ok((body.string()?, body.string()?, body.i8()?)))?;
            let (_type, _documentation) = (body.i8()?, body.lossy_string()?);
            Ok(Setting { name, value, origin })
        })?;
        Ok((topic, coded(code, settings)))
    })
}

fn by_topic<T>(
    body: &mut Reader,
    partition: impl Fn(&mut Reader) -> Decoded<(u32, Coded<T>)>,
) -> Decoded<ByTopic<T>> {
    structures(body, |body| Ok((name(body)?, structures(body, &partition)?)))
}

pub(super) fn list_offsets(body: &mut Reader) -> Decoded<ByTopic<Option<u64>>> {
    by_topic(body, |body| {
        let (index, code) = (partition_index(body)?, body.i16()?);
        let (_timestamp, offset, _epoch) = (body.i64()?, offset(body)?, body.i32()?);
        Ok((index, coded(code, offset)))
    })
}

/// Returns epochs with their end offsets.
pub(super) fn epoch_ends(body: &mut Reader) -> Decoded<ByTopic<(i32, Option<u64>)>> {
    by_topic(body, |body| {
        let (code, index) = (body.i16()?, partition_index(body)?);
        Ok((index, coded(code, (body.i32()?, offset(body)?))))
    })
}

/// Returns each group's name, protocol type and state.
pub(super) fn list_groups(body: &mut Reader) -> Decoded<Coded<Vec<[String; 3]>>> {
    let code = body.i16()?;
    let groups = structures(body, |body| Ok([body.string()?, body.string()?, body.string()?]))?;
    Ok(coded(code, groups))
}

/// Returns each group's name and its coordinator's address.
pub(super) fn coordinators(body: &mut Reader) -> Decoded<Vec<(String, Coded<String>)>> {
    structures(body, |body| {
        let (group, _broker, address) = (body.string()?, body.i32()?, address(body)?);
        let (code, _message) = (body.i16()?, body.lossy_string()?);
        Ok((group, coded(code, address)))
    })
}

/// A group's offsets with their metadata.
pub(super) type Offsets = ByTopic<(Option<u64>, String)>;
pub(super) type OffsetsByGroup = Vec<(String, Coded<Offsets>)>;

pub(super) fn offset_fetch(body: &mut Reader) -> Decoded<OffsetsByGroup> {
    structures(body, |body| {
        let group = body.string()?;
        let topics = by_topic(body, |body| {
            let (index, offset, _epoch) = (partition_index(body)?, offset(body)?, body.i32()?);
            let metadata = body.lossy_string()?;
            Ok((index, coded(body.i16()?, (offset, metadata))))
        })?;
        Ok((group, coded(body.i16()?, topics)))
    })
}

pub(super) fn share_offsets(body: &mut Reader) -> Decoded<OffsetsByGroup> {
    structures(body, |body| {
        let group = body.string()?;
        let topics = structures(body, |body| {
            let (topic, _id) = (name(body)?, body.uuid()?);
            let partitions = structures(body, |body| {
                let (index, offset, _epoch) = (partition_index(body)?, offset(body)?, body.i32()?);
                let (code, _message) = (body.i16()?, body.lossy_string()?);
                Ok((index, coded(code, (offset, String::new()))))
            })?;
            Ok((topic, partitions))
        })?;
        let (code, _message) = (body.i16()?, body.lossy_string()?);
        Ok((group, coded(code, topics)))
    })
}

#[derive(Clone, Copy, Debug)]
pub(super) struct LogOffsets {
    pub(super) start: u64,
    pub(super) stable: u64,
    pub(super) high_watermark: u64,
}

pub(super) struct FetchedPartition {
    pub(super) key: ([u8; 16], u32),
    pub(super) offsets: Coded<Option<LogOffsets>>,
    pub(super) aborted: Vec<(u64, i64)>,
    /// The position of the batches in the body.
    pub(super) records: Range<usize>,
}

pub(super) struct Fetch {
    pub(super) session_id: i32,
    pub(super) partitions: Vec<FetchedPartition>,
}

/// Decodes a fetch. `announce` receives each partition's size before its records are read, and so
/// can find an oversized batch in the beginning of a response.
pub(super) fn fetch(
    body: &mut Reader,
    mut announce: impl FnMut(([u8; 16], u32), usize),
) -> Decoded<Coded<Fetch>> {
    let body_bytes = body.remaining();
    let (code, session_id) = (body.i16()?, body.i32()?);
    let topics = structures(body, |body| {
        let topic = body.uuid()?.into_bytes();
        structures(body, |body| {
            let (key, code) = ((topic, partition_index(body)?), body.i16()?);
            let offsets = match (offset(body)?, offset(body)?, offset(body)?) {
                (Some(high_watermark), Some(stable), Some(start)) => {
                    Some(LogOffsets { start, stable, high_watermark })
                }
                _ => None,
            };
            let aborted = structures(body, |body| {
                let producer_id = body.i64()?;
                Ok((offset(body)?.unwrap_or(0), producer_id))
            })?;
            let _preferred_read_replica = body.i32()?;
            let bytes = body.length(Reader::i32)?.unwrap_or(0);
            announce(key, bytes);
            let start = body_bytes - body.remaining();
            body.take(bytes)?;
            let records = start..start + bytes;
            Ok(FetchedPartition { key, offsets: coded(code, offsets), aborted, records })
        })
    })?;
    Ok(coded(code, Fetch { session_id, partitions: topics.into_iter().flatten().collect() }))
}
