//! Encodes the requests that a mirror sends.
//!
//! Each API has one version, which Kafka 3.1 to 4.x and Highwater all support. Share groups are the
//! exception: a source without that API has no such groups.

use bytes::{BufMut, Bytes};
use uuid::Uuid;

use crate::kafka::wire::Writer;
use crate::mirrors::source::{
    EpochQuery, FetchPosition, FetchRequest, LogBound, SourceTopicId, TopicPartition,
};

/// The name by which a source's quotas and logs identify mirrors.
const CLIENT_ID: &str = "highwater-mirror";
const CONSUMER_REPLICA_ID: i32 = -1;
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;
const LATEST_TIMESTAMP: i64 = -1;
const EARLIEST_TIMESTAMP: i64 = -2;
const TOPIC_RESOURCE: i8 = 2;
const GROUP_KEY_TYPE: i8 = 0;

/// An API in the version that mirrors use.
#[derive(Clone, Copy, Debug)]
pub(super) struct Api {
    pub(super) name: &'static str,
    pub(super) key: i16,
    pub(super) version: i16,
    /// Whether it sets up a connection. The others have the flexible encoding, and their responses
    /// begin with a throttle time.
    pub(super) is_handshake: bool,
}

const fn api(name: &'static str, key: i16, version: i16) -> Api {
    Api { name, key, version, is_handshake: false }
}

const fn handshake(name: &'static str, key: i16, version: i16) -> Api {
    Api { name, key, version, is_handshake: true }
}

pub(super) const FETCH: Api = api("Fetch", 1, 13);
const METADATA: Api = api("Metadata", 3, 12);
const LIST_OFFSETS: Api = api("ListOffsets", 2, 6);
const DESCRIBE_CONFIGS: Api = api("DescribeConfigs", 32, 4);
const LIST_GROUPS: Api = api("ListGroups", 16, 4);
const FIND_COORDINATOR: Api = api("FindCoordinator", 10, 4);
const OFFSET_FETCH: Api = api("OffsetFetch", 9, 8);

/// The APIs without which a mirror cannot be promoted.
pub(super) const REQUIRED: [Api; 7] =
    [FETCH, METADATA, LIST_OFFSETS, DESCRIBE_CONFIGS, LIST_GROUPS, FIND_COORDINATOR, OFFSET_FETCH];

/// An encoded request. It is not `Debug`, because it may hold a password.
pub(super) struct Request {
    pub(super) api: Api,
    body: Bytes,
}

impl Request {
    fn new(api: Api, write: impl FnOnce(&mut Writer)) -> Self {
        let mut out = Writer::new(!api.is_handshake);
        // The header's tagged fields.
        out.tags();
        write(&mut out);
        out.tags();
        Self { api, body: out.into_fields() }
    }

    pub(super) fn frame(&self, correlation_id: i32) -> Vec<u8> {
        let mut header = Writer::new(false);
        header.i16(self.api.key);
        header.i16(self.api.version);
        header.i32(correlation_id);
        header.string(CLIENT_ID);
        let header = header.into_fields();
        let mut frame = Vec::new();
        frame.put_i32(saturating_i32(header.len() + self.body.len()));
        frame.put_slice(&header);
        frame.put_slice(&self.body);
        frame
    }
}

fn saturating_i32(number: impl TryInto<i32>) -> i32 {
    number.try_into().unwrap_or(i32::MAX)
}

pub(super) fn api_versions() -> Request {
    Request::new(handshake("ApiVersions", 18, 0), |_| {})
}

pub(super) fn sasl_handshake(mechanism: &str) -> Request {
    Request::new(handshake("SaslHandshake", 17, 1), |out| out.string(mechanism))
}

pub(super) fn sasl_authenticate(token: &str) -> Request {
    Request::new(handshake("SaslAuthenticate", 36, 1), |out| out.bytes(token.as_bytes()))
}

pub(super) fn metadata(topics: Option<&[String]>) -> Request {
    Request::new(METADATA, |out| {
        match topics {
            Some(topics) => out.list(topics, |out, name| {
                out.uuid(Uuid::nil());
                out.string(name);
                out.tags();
            }),
            None => out.null_list(),
        }
        let (allow_auto_topic_creation, include_authorized_operations) = (false, false);
        out.boolean(allow_auto_topic_creation);
        out.boolean(include_authorized_operations);
    })
}

pub(super) fn describe_configs(topics: &[String]) -> Request {
    Request::new(DESCRIBE_CONFIGS, |out| {
        out.list(topics, |out, name| {
            out.i8(TOPIC_RESOURCE);
            out.string(name);
            out.null_list();
            out.tags();
        });
        let (include_synonyms, include_documentation) = (false, false);
        out.boolean(include_synonyms);
        out.boolean(include_documentation);
    })
}

/// Writes partitions under their topics' names. `write` adds the fields after a partition's index.
fn write_by_name<T>(
    out: &mut Writer,
    items: &[T],
    partition: impl Fn(&T) -> &TopicPartition,
    write: impl Fn(&mut Writer, &T),
) {
    let mut sorted: Vec<&T> = items.iter().collect();
    sorted.sort_by(|a, b| partition(a).cmp(partition(b)));
    let topics: Vec<_> = sorted.chunk_by(|a, b| partition(a).0 == partition(b).0).collect();
    out.list(topics, |out, items| {
        out.string(&partition(items[0]).0);
        out.list(items, |out, item| {
            out.i32(saturating_i32(partition(item).1));
            write(out, item);
            out.tags();
        });
        out.tags();
    });
}

/// `partitions` come with their current leader epochs.
pub(super) fn list_offsets(partitions: &[(TopicPartition, i32)], bound: LogBound) -> Request {
    let (isolation, timestamp) = match bound {
        LogBound::Start => (READ_UNCOMMITTED, EARLIEST_TIMESTAMP),
        LogBound::Stable => (READ_COMMITTED, LATEST_TIMESTAMP),
        LogBound::HighWatermark => (READ_UNCOMMITTED, LATEST_TIMESTAMP),
    };
    Request::new(LIST_OFFSETS, |out| {
        out.i32(CONSUMER_REPLICA_ID);
        out.i8(isolation);
        write_by_name(
            out,
            partitions,
            |it| &it.0,
            |out, (_, current_leader_epoch)| {
                out.i32(*current_leader_epoch);
                out.i64(timestamp);
            },
        );
    })
}

pub(super) fn offset_for_leader_epoch(queries: &[EpochQuery]) -> Request {
    Request::new(api("OffsetForLeaderEpoch", 23, 4), |out| {
        out.i32(CONSUMER_REPLICA_ID);
        write_by_name(
            out,
            queries,
            |it| &it.partition,
            |out, query| {
                out.i32(query.current_leader_epoch);
                out.i32(query.epoch);
            },
        );
    })
}

pub(super) fn list_groups(state: Option<&str>) -> Request {
    let states_filter = Vec::from_iter(state);
    Request::new(LIST_GROUPS, |out| out.list(states_filter, Writer::string))
}

pub(super) fn find_coordinators(groups: &[String]) -> Request {
    Request::new(FIND_COORDINATOR, |out| {
        out.i8(GROUP_KEY_TYPE);
        out.list(groups, |out, name| out.string(name));
    })
}

fn write_groups_with_all_topics(out: &mut Writer, groups: &[String]) {
    out.list(groups, |out, name| {
        out.string(name);
        out.null_list();
        out.tags();
    });
}

pub(super) fn offset_fetch(groups: &[String], require_stable: bool) -> Request {
    Request::new(OFFSET_FETCH, |out| {
        write_groups_with_all_topics(out, groups);
        out.boolean(require_stable);
    })
}

pub(super) fn share_offsets(groups: &[String]) -> Request {
    let api = api("DescribeShareGroupOffsets", 90, 0);
    Request::new(api, |out| write_groups_with_all_topics(out, groups))
}

/// What one fetch changes in its session (KIP-227).
#[derive(Debug)]
pub(super) struct SessionChange {
    pub(super) id: i32,
    pub(super) epoch: i32,
    /// In the order in which the source should serve them.
    pub(super) changed: Vec<FetchPosition>,
    pub(super) forgotten: Vec<(SourceTopicId, u32)>,
}

pub(super) fn fetch(request: &FetchRequest, session: &SessionChange) -> Request {
    let (bytes_min, last_fetched_epoch, follower_log_start_offset, rack) = (1, -1, -1, "");
    Request::new(FETCH, |out| {
        out.i32(CONSUMER_REPLICA_ID);
        out.i32(saturating_i32(request.wait.as_millis()));
        out.i32(bytes_min);
        out.i32(saturating_i32(request.bytes_max));
        out.i8(READ_COMMITTED);
        out.i32(session.id);
        out.i32(session.epoch);
        let topics: Vec<_> = session.changed.chunk_by(|a, b| a.topic == b.topic).collect();
        out.list(topics, |out, positions| {
            out.uuid(Uuid::from_bytes(positions[0].topic));
            out.list(positions, |out, position| {
                out.i32(saturating_i32(position.partition));
                out.i32(position.current_leader_epoch);
                out.i64(i64::try_from(position.offset).unwrap_or(i64::MAX));
                out.i32(last_fetched_epoch);
                out.i64(follower_log_start_offset);
                out.i32(saturating_i32(request.partition_bytes_max));
                out.tags();
            });
            out.tags();
        });
        out.list(&session.forgotten, |out, (topic, partition)| {
            out.uuid(Uuid::from_bytes(*topic));
            out.list([saturating_i32(*partition)], Writer::i32);
            out.tags();
        });
        out.string(rack);
    })
}
