//! DescribeTopicPartitions (KIP-966): the state of partitions, in pages.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use uuid::Uuid;

use super::metadata::{OPERATIONS_OMITTED, PartitionState, PartitionStates, code_for_topic};
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors, write_node_ids};
use crate::service::{TopicView, is_internal};

/// Maximum number of partitions in a response: Kafka's `max.request.partition.size.limit`.
const PAGE_PARTITIONS_MAX: i32 = 2_000;
/// The markers that precede a nullable structure.
const ABSENT: i8 = -1;
const PRESENT: i8 = 1;

/// The first partition of a page.
#[derive(Default)]
struct Cursor {
    topic_name: String,
    partition_index: i32,
}

struct DescribeRequest {
    /// Empty requests all topics.
    topics: BTreeSet<String>,
    response_partition_limit: i32,
    cursor: Option<Cursor>,
}

impl DescribeRequest {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let topics = body.list(|body| {
            let name = body.string()?;
            body.tags().map(|()| name)
        })?;
        let response_partition_limit = body.i32()?;
        let mut cursor = None;
        if body.i8()? > ABSENT {
            cursor = Some(Cursor { topic_name: body.string()?, partition_index: body.i32()? });
            body.tags()?;
        }
        Ok(Self { topics: topics.into_iter().collect(), response_partition_limit, cursor })
    }

    fn has_valid_cursor(&self) -> bool {
        self.cursor.as_ref().is_none_or(|Cursor { topic_name, partition_index }| {
            *partition_index >= 0 && (self.topics.is_empty() || self.topics.contains(topic_name))
        })
    }
}

struct TopicResponse {
    error_code: i16,
    name: String,
    id: Uuid,
    is_internal: bool,
    partitions: Vec<(usize, PartitionState)>,
    authorized_operations: i32,
}

impl TopicResponse {
    fn failed(name: String, error_code: i16) -> Self {
        Self {
            error_code,
            name,
            id: Uuid::nil(),
            is_internal: false,
            partitions: Vec::new(),
            authorized_operations: OPERATIONS_OMITTED,
        }
    }
}

#[derive(Default)]
struct DescribeResponse {
    topics: Vec<TopicResponse>,
    next_cursor: Option<Cursor>,
}

impl DescribeResponse {
    fn write(self, out: &mut Writer) {
        let throttle_time_ms = 0;
        out.i32(throttle_time_ms);
        out.list(self.topics, |out, topic| {
            out.i16(topic.error_code);
            out.string(&topic.name);
            out.uuid(topic.id);
            out.boolean(topic.is_internal);
            out.list(topic.partitions, |out, (index, state)| {
                // Raft elects only replicas with all committed records, so it needs no such lists.
                let (eligible_leader_replicas, last_known_elr) = (&[], &[]);
                out.i16(errors::NONE);
                out.i32(wire_index(index));
                out.i32(state.leader_id);
                out.i32(state.leader_epoch);
                write_node_ids(&state.replicas, out);
                write_node_ids(&state.in_sync, out);
                write_node_ids(eligible_leader_replicas, out);
                write_node_ids(last_known_elr, out);
                write_node_ids(&state.offline, out);
                out.tags();
            });
            out.i32(topic.authorized_operations);
            out.tags();
        });
        let Some(cursor) = self.next_cursor else { return out.i8(ABSENT) };
        out.i8(PRESENT);
        out.string(&cursor.topic_name);
        out.i32(cursor.partition_index);
        out.tags();
    }
}

fn wire_index(index: usize) -> i32 {
    i32::try_from(index).unwrap_or(i32::MAX)
}

/// A topic's name, with the topic or an error code.
type Lookup = (String, Result<Arc<TopicView>, i16>);

impl Kafka {
    pub(super) async fn describe_topic_partitions(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = DescribeRequest::read(body)?;
        if !request.has_valid_cursor() {
            let invalid = |name| TopicResponse::failed(name, errors::INVALID_REQUEST);
            let topics = request.topics.into_iter().map(invalid).collect();
            DescribeResponse { topics, next_cursor: None }.write(out);
            return Ok(());
        }
        let cluster = self.caught_up_cluster().await?;
        let (states, cursor) =
            (self.partition_states(&cluster), request.cursor.unwrap_or_default());
        let limit = request.response_partition_limit.clamp(1, PAGE_PARTITIONS_MAX).unsigned_abs();
        let response = if request.topics.is_empty() {
            let topics = cluster.topics().filter(|topic| topic.name >= cursor.topic_name);
            let topics = topics.map(|topic| (topic.name.clone(), Ok(Arc::clone(topic))));
            self.page(topics, &cursor, limit as usize, &states)
        } else {
            let names = request.topics.into_iter().filter(|name| *name >= cursor.topic_name);
            let topics = names.map(|name| {
                let found = self.service.partitions().topic_for(&self.caller, &name);
                (name, found.map_err(|error| code_for_topic(&error)))
            });
            self.page(topics, &cursor, limit as usize, &states)
        };
        response.write(out);
        Ok(())
    }

    /// Describes up to `limit` partitions of `topics`, which are sorted and start at the cursor.
    fn page(
        &self,
        topics: impl Iterator<Item = Lookup>,
        cursor: &Cursor,
        mut limit: usize,
        states: &PartitionStates<'_>,
    ) -> DescribeResponse {
        let mut page = DescribeResponse::default();
        for (name, topic) in topics {
            let topic = match topic {
                Ok(topic) => topic,
                Err(code) => {
                    page.topics.push(self.failed_topic(name, code));
                    continue;
                }
            };
            let is_first = name == cursor.topic_name;
            let count = topic.partitions.len();
            let start = if is_first { cursor.partition_index.unsigned_abs() as usize } else { 0 };
            let indexes = start.min(count)..count.min(start + limit);
            if limit > 0 {
                page.topics.push(self.described_topic(&topic, indexes.clone(), states));
            }
            limit -= indexes.len();
            if indexes.end < count {
                let partition_index = wire_index(indexes.end);
                page.next_cursor = Some(Cursor { topic_name: name, partition_index });
                break;
            }
        }
        page
    }

    fn described_topic(
        &self,
        topic: &TopicView,
        indexes: Range<usize>,
        states: &PartitionStates<'_>,
    ) -> TopicResponse {
        TopicResponse {
            error_code: errors::NONE,
            name: topic.name.clone(),
            id: Uuid::parse_str(&topic.id).unwrap_or_default(),
            is_internal: is_internal(&topic.name),
            partitions: indexes.map(|index| (index, states.of(&topic.partitions[index]))).collect(),
            authorized_operations: self
                .service
                .cluster()
                .topic_operations(&self.caller, &topic.name),
        }
    }

    fn failed_topic(&self, name: String, code: i16) -> TopicResponse {
        let authorized_operations = match code {
            errors::TOPIC_AUTHORIZATION_FAILED => OPERATIONS_OMITTED,
            _ => self.service.cluster().topic_operations(&self.caller, &name),
        };
        TopicResponse { authorized_operations, ..TopicResponse::failed(name, code) }
    }
}
