//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use std::collections::HashSet;

use uuid::Uuid;

use super::super::topic_key::{read_topic_name, read_topic_partitions};
use super::super::wire::{ProtocolError, Reader, THROTTLE_TIME_MS, Writer};
use super::super::{Kafka, errors};
use super::ErrorField;
use crate::error::BrokerError;
use crate::service::{ShareOffset, SharePartitionError, ShareTopicOffsets, wire_offset};

/// The start offset and the lag of a partition in which the group has no progress.
const UNKNOWN: i64 = -1;

struct DescribeRequest {
    groups: Vec<DescribeRequestGroup>,
}

struct DescribeRequestGroup {
    group_id: String,
    /// Topics with their partitions; `None` selects all.
    topics: Option<Vec<(String, Vec<i32>)>>,
}

impl DescribeRequest {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let groups = body.list(|body| {
            let group = DescribeRequestGroup {
                group_id: body.string()?,
                topics: body.nullable_list(read_topic_partitions)?,
            };
            body.tags().map(|()| group)
        })?;
        Ok(Self { groups })
    }
}

struct DescribeResponse {
    groups: Vec<DescribeResponseGroup>,
}

struct DescribeResponseGroup {
    group_id: String,
    topics: Vec<ResponseTopic<Vec<DescribedPartition>>>,
    error: ErrorField,
}

/// A topic in any of the three responses.
struct ResponseTopic<T> {
    topic_name: String,
    topic_id: Uuid,
    result: T,
}

impl<T> ResponseTopic<T> {
    fn write(&self, out: &mut Writer, write_result: impl FnOnce(&T, &mut Writer)) {
        out.string(&self.topic_name);
        out.uuid(self.topic_id);
        write_result(&self.result, out);
        out.tags();
    }
}

struct DescribedPartition {
    partition_index: i32,
    start_offset: i64,
    leader_epoch: i32,
    lag: i64,
    error: ErrorField,
}

impl DescribedPartition {
    fn new(partition_index: i32, result: Result<Option<ShareOffset>, SharePartitionError>) -> Self {
        let (offset, error) = split(result, ErrorField::of_partition);
        Self {
            partition_index,
            start_offset: offset.map_or(UNKNOWN, |it| it.start_offset),
            leader_epoch: offset.and_then(|it| i32::try_from(it.leader_epoch).ok()).unwrap_or(0),
            lag: offset.map_or(UNKNOWN, |it| wire_offset(it.lag)),
            error,
        }
    }

    fn write(&self, version: i16, out: &mut Writer) {
        out.i32(self.partition_index);
        out.i64(self.start_offset);
        out.i32(self.leader_epoch);
        if version >= 1 {
            out.i64(self.lag);
        }
        self.error.write(out);
        out.tags();
    }
}

impl DescribeResponse {
    fn write(&self, version: i16, out: &mut Writer) {
        out.i32(THROTTLE_TIME_MS);
        out.list(&self.groups, |out, group| {
            out.string(&group.group_id);
            out.list(&group.topics, |out, topic| {
                topic.write(out, |partitions, out| {
                    out.list(partitions, |out, partition| partition.write(version, out));
                });
            });
            group.error.write(out);
            out.tags();
        });
    }
}

struct AlterRequest {
    group_id: String,
    /// Topics, with the start offset of each partition.
    topics: Vec<(String, Vec<(i32, i64)>)>,
}

impl AlterRequest {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let group_id = body.string()?;
        let topics = body.list(|body| {
            let topic_name = read_topic_name(body)?;
            let partitions = body.list(|body| {
                let (partition_index, start_offset) = (body.i32()?, body.i64()?);
                body.tags().map(|()| (partition_index, start_offset))
            })?;
            body.tags().map(|()| (topic_name, partitions))
        })?;
        Ok(Self { group_id, topics })
    }
}

struct AlterResponse {
    error: ErrorField,
    topics: Vec<ResponseTopic<Vec<AlteredPartition>>>,
}

struct AlteredPartition {
    partition_index: i32,
    error: ErrorField,
}

impl AlteredPartition {
    fn new(partition_index: i32, result: Result<(), SharePartitionError>) -> Self {
        let ((), error) = split(result, ErrorField::of_partition);
        Self { partition_index, error }
    }
}

impl AlterResponse {
    fn write(&self, out: &mut Writer) {
        out.i32(THROTTLE_TIME_MS);
        self.error.write(out);
        out.list(&self.topics, |out, topic| {
            topic.write(out, |partitions, out| {
                out.list(partitions, |out, partition| {
                    out.i32(partition.partition_index);
                    partition.error.write(out);
                    out.tags();
                });
            });
        });
    }
}

struct DeleteRequest {
    group_id: String,
    topic_names: Vec<String>,
}

impl DeleteRequest {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let group_id = body.string()?;
        let topic_names = body.list(|body| {
            let topic_name = read_topic_name(body)?;
            body.tags().map(|()| topic_name)
        })?;
        Ok(Self { group_id, topic_names })
    }
}

struct DeleteResponse {
    error: ErrorField,
    topics: Vec<ResponseTopic<ErrorField>>,
}

impl DeleteResponse {
    fn write(&self, out: &mut Writer) {
        out.i32(THROTTLE_TIME_MS);
        self.error.write(out);
        out.list(&self.topics, |out, topic| topic.write(out, ErrorField::write));
    }
}

/// Returns a result's value and its error field. One of them is the default.
fn split<T: Default, E>(result: Result<T, E>, convert: fn(&E) -> ErrorField) -> (T, ErrorField) {
    match result {
        Ok(value) => (value, ErrorField::default()),
        Err(error) => (T::default(), convert(&error)),
    }
}

fn group_error(error: &BrokerError) -> ErrorField {
    ErrorField::new(errors::code_for_group(error), error)
}

impl Kafka {
    pub(in crate::kafka) async fn describe_share_group_offsets(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let mut request = DescribeRequest::read(body)?;
        let mut seen = HashSet::new();
        request.groups.retain(|group| seen.insert(group.group_id.clone()));
        let mut groups = Vec::with_capacity(request.groups.len());
        for DescribeRequestGroup { group_id, topics } in request.groups {
            let described = self.service.share().describe_offsets(&self.caller, &group_id, topics);
            let (topics, error) = split(described.await, group_error);
            let topics = self.response_topics(topics, DescribedPartition::new);
            groups.push(DescribeResponseGroup { group_id, topics, error });
        }
        DescribeResponse { groups }.write(version, out);
        Ok(())
    }

    pub(in crate::kafka) async fn alter_share_group_offsets(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let AlterRequest { group_id, topics } = AlterRequest::read(body)?;
        let altered = self.service.share().alter_offsets(&self.caller, &group_id, topics).await;
        let (topics, error) = split(altered, group_error);
        AlterResponse { error, topics: self.response_topics(topics, AlteredPartition::new) }
            .write(out);
        Ok(())
    }

    pub(in crate::kafka) async fn delete_share_group_offsets(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let DeleteRequest { group_id, topic_names } = DeleteRequest::read(body)?;
        let deleted = self.service.share().delete_offsets(&self.caller, &group_id, &topic_names);
        let (results, error) = split(deleted.await, group_error);
        let topics = topic_names.into_iter().zip(results).map(|(topic_name, result)| {
            let ((), error) = split(result, ErrorField::of_partition);
            self.response_topic(topic_name, error)
        });
        DeleteResponse { error, topics: topics.collect() }.write(out);
        Ok(())
    }

    fn response_topic<T>(&self, topic_name: String, result: T) -> ResponseTopic<T> {
        let topic_id = self.topic_id(&topic_name).unwrap_or_default();
        ResponseTopic { topic_name, topic_id, result }
    }

    fn response_topics<T, P>(
        &self,
        topics: Vec<ShareTopicOffsets<T>>,
        convert: fn(i32, Result<T, SharePartitionError>) -> P,
    ) -> Vec<ResponseTopic<Vec<P>>> {
        let topics = topics.into_iter().map(|ShareTopicOffsets { topic, partitions }| {
            let partitions = partitions.into_iter().map(|(index, result)| convert(index, result));
            self.response_topic(topic, partitions.collect())
        });
        topics.collect()
    }
}
