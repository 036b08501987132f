//! CreateTopics, DeleteTopics, CreatePartitions and DeleteRecords.

use std::collections::BTreeMap;

use highwater_wire::v1;
use uuid::Uuid;
use v1::position::{At, End};

use super::topic_key::{partition_number, read_topic_name};
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors, node_id};
use crate::error::BrokerError;
use crate::service::{NewTopic, NodeId, topic_config, wire_offset};

const DUPLICATE_TOPIC: &str = "the topic appears more than once in the request";
/// The tagged field `TopicConfigErrorCode` of CreateTopics.
const CONFIG_ERROR_TAG: u32 = 0;

/// One topic of a CreateTopics request.
struct CreatableTopic {
    name: String,
    partitions: i32,
    replicas: i16,
    /// Manual replica assignments, by partition.
    assignments: Vec<(i32, Vec<i32>)>,
    config: BTreeMap<String, String>,
}

/// A topic that was created, or would be.
struct CreatedTopic {
    topic: v1::TopicSummary,
    may_describe_configs: bool,
}

/// A topic in a DeleteTopics request or response.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct TopicRef {
    name: Option<String>,
    id: Uuid,
}

/// A topic's name and result. An error has a code and a message.
type Outcome<T = ()> = (String, Result<T, (i16, String)>);

fn failure(error: &BrokerError) -> (i16, String) {
    (errors::code_for(error), error.to_string())
}

fn invalid_assignment(why: impl Into<String>) -> (i16, String) {
    (errors::INVALID_REPLICA_ASSIGNMENT, why.into())
}

/// Separates out the topics that appear more than once, which are ambiguous and fail.
fn split_duplicates<T, U>(
    requested: Vec<T>,
    name: impl Fn(&T) -> &str,
) -> (Vec<T>, Vec<Outcome<U>>) {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for it in &requested {
        *counts.entry(name(it).to_owned()).or_default() += 1;
    }
    let rest = requested.into_iter().filter(|it| counts.get(name(it)) == Some(&1)).collect();
    let message = || (errors::INVALID_REQUEST, DUPLICATE_TOPIC.to_owned());
    let repeated = counts.into_iter().filter(|(_, count)| *count > 1);
    (rest, repeated.map(|(name, _)| (name, Err(message()))).collect())
}

/// Converts a count, where -1 selects the cluster's default.
fn count_or_default(number: i32, code: i16) -> Result<u32, (i16, String)> {
    match number {
        -1 => Ok(0),
        1.. => Ok(number.unsigned_abs()),
        _ => Err((code, format!("{number} is neither a positive number nor -1 for the default"))),
    }
}

fn read_creatable_topic(body: &mut Reader) -> Result<CreatableTopic, ProtocolError> {
    let name = body.string()?;
    let (partitions, replicas) = (body.i32()?, body.i16()?);
    let assignments = body.list(|body| {
        let assignments = (body.i32()?, body.list(Reader::i32)?);
        body.tags().map(|()| assignments)
    })?;
    let config = body.list(|body| {
        let pair = (body.string()?, body.nullable_string()?);
        body.tags().map(|()| pair)
    })?;
    body.tags()?;
    // A null value selects the default.
    let config = config.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
    Ok(CreatableTopic { name, partitions, replicas, assignments, config })
}

/// The nodes of each partition.
type Assignment = Vec<Vec<NodeId>>;

impl Kafka {
    /// Validates a manual assignment. Returns it with its number of replicas per partition.
    fn check_assignment<'a>(
        &self,
        assignment: impl IntoIterator<Item = &'a Vec<i32>>,
    ) -> Result<(Assignment, u32), (i16, String)> {
        let cluster = self.service.cluster().visible_cluster(&self.caller);
        let assignment: Assignment =
            assignment.into_iter().map(|ids| ids.iter().copied().map(node_id).collect()).collect();
        let replicas = assignment.first().map_or(0, Vec::len);
        for nodes in &assignment {
            cluster.check_assignment(nodes).map_err(invalid_assignment)?;
            if nodes.len() != replicas {
                return Err(invalid_assignment(
                    "all partitions must have the same number of replicas",
                ));
            }
        }
        Ok((assignment, u32::try_from(replicas).unwrap_or(u32::MAX)))
    }

    async fn create(
        &self,
        requested: CreatableTopic,
        validate_only: bool,
    ) -> Result<CreatedTopic, (i16, String)> {
        let name = requested.name.clone();
        let creation = self.service.topics().begin_creation(&self.caller, &name).await;
        let creation = creation.map_err(|error| failure(&error))?;
        let request = self.new_topic(requested);
        if let (Err((_, why)), false) = (&request, validate_only) {
            creation.reject(why).await;
        }
        let topic = match validate_only {
            true => creation.plan(request?),
            false => creation.create(request?).await.map(|topic| creation.summary(&topic)),
        };
        let topic = topic.map_err(|error| failure(&error))?;
        Ok(CreatedTopic { topic, may_describe_configs: creation.may_describe_configs() })
    }

    /// Validates the partition count, replication factor and assignment of a request.
    fn new_topic(&self, requested: CreatableTopic) -> Result<NewTopic, (i16, String)> {
        let CreatableTopic { name, partitions, replicas, mut assignments, config, .. } = requested;
        let mut request = NewTopic { config, ..NewTopic::default() };
        if assignments.is_empty() {
            request.partitions = count_or_default(partitions, errors::INVALID_PARTITIONS)?;
            request.replication_factor =
                count_or_default(replicas.into(), errors::INVALID_REPLICATION_FACTOR)?;
        } else {
            if (partitions, replicas) != (-1, -1) {
                let message = "with a manual assignment, the partition count and replication factor must be -1";
                return Err((errors::INVALID_REQUEST, message.to_owned()));
            }
            assignments.sort_by_key(|(index, _)| *index);
            if !assignments.iter().map(|(index, _)| *index).eq((0..).take(assignments.len())) {
                return Err(invalid_assignment("partitions must be numbered from 0, without gaps"));
            }
            request.partitions = u32::try_from(assignments.len()).unwrap_or(u32::MAX);
            (request.assignment, request.replication_factor) =
                self.check_assignment(assignments.iter().map(|it| &it.1))?;
        }
        let cluster = self.service.cluster().visible_cluster(&self.caller);
        request.replication_factor = cluster.replicas_for_kafka(&name, request.replication_factor);
        Ok(request)
    }

    pub(super) async fn create_topics(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let requested = body.list(read_creatable_topic)?;
        let (_timeout, validate_only) = (body.i32()?, version >= 1 && body.boolean()?);
        let (requested, mut outcomes) = split_duplicates(requested, |it| &it.name);
        for (name, _) in outcomes.iter().filter(|_| !validate_only) {
            if let Ok(creation) = self.service.topics().begin_creation(&self.caller, name).await {
                creation.reject(DUPLICATE_TOPIC).await;
            }
        }
        for requested in requested {
            outcomes.push((requested.name.clone(), self.create(requested, validate_only).await));
        }
        if version >= 2 {
            let throttle_time_ms = 0;
            out.i32(throttle_time_ms);
        }
        out.list(outcomes, |out, (name, outcome)| {
            let (code, message) = match &outcome {
                Ok(_) => (errors::NONE, None),
                Err((code, message)) => (*code, Some(message.as_str())),
            };
            out.string(&name);
            if version >= 7 {
                let id = outcome.as_ref().ok().map(|created| &created.topic.id);
                out.uuid(id.and_then(|id| Uuid::parse_str(id).ok()).unwrap_or_default());
            }
            out.i16(code);
            if version >= 1 {
                out.nullable_string(message);
            }
            if version >= 5 {
                write_created(outcome.ok(), out);
            }
        });
        Ok(())
    }

    pub(super) async fn delete_topics(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let topics = body.list(|body| match version {
            ..6 => Ok(TopicRef { name: Some(body.string()?), id: Uuid::nil() }),
            _ => {
                let topic = TopicRef { name: body.nullable_string()?, id: body.uuid()? };
                body.tags().map(|()| topic)
            }
        })?;
        let _timeout = body.i32()?;
        let mut counts: BTreeMap<&TopicRef, usize> = BTreeMap::new();
        topics.iter().for_each(|topic| *counts.entry(topic).or_default() += 1);
        let mut outcomes = Vec::with_capacity(counts.len());
        for topic in &topics {
            let Some(count) = counts.remove(topic) else { continue };
            let invalid =
                |message: &str| (topic.clone(), Err((errors::INVALID_REQUEST, message.into())));
            outcomes.push(match (&topic.name, topic.id.is_nil()) {
                _ if count > 1 => invalid(DUPLICATE_TOPIC),
                (Some(name), true) => self.delete_by_name(name).await,
                (None, false) => self.delete_by_id(topic.id).await,
                _ => invalid("give either the topic's name or its ID"),
            });
        }
        if version >= 1 {
            let throttle_time_ms = 0;
            out.i32(throttle_time_ms);
        }
        out.list(outcomes, |out, (TopicRef { name, id }, outcome)| {
            let (code, message) =
                outcome.err().map_or((errors::NONE, None), |(c, message)| (c, Some(message)));
            out.nullable_string(name.as_deref());
            if version >= 6 {
                out.uuid(id);
            }
            out.i16(code);
            if version >= 5 {
                out.nullable_string(message.as_deref());
            }
            out.tags();
        });
        Ok(())
    }

    async fn delete_by_name(&self, name: &str) -> (TopicRef, Result<(), (i16, String)>) {
        let deleted = self.service.topics().delete(&self.caller, name).await;
        let id = deleted.as_ref().ok().and_then(|id| Uuid::parse_str(id).ok()).unwrap_or_default();
        let is_missing = || self.service.cluster().visible_cluster(&self.caller).lacks_topic(name);
        let outcome = deleted.map(drop).map_err(|error| match error {
            // Kafka checks DESCRIBE, then existence, then DELETE.
            BrokerError::NotAllowed { .. } if is_missing() => {
                failure(&BrokerError::UnknownTopic { topic: name.to_owned() })
            }
            error => failure(&error),
        });
        (TopicRef { name: Some(name.to_owned()), id }, outcome)
    }

    async fn delete_by_id(&self, id: Uuid) -> (TopicRef, Result<(), (i16, String)>) {
        let Some(deletion) = self.service.topics().delete_by_id(&self.caller, id).await else {
            let unknown = (errors::UNKNOWN_TOPIC_ID, "no topic has this ID".to_owned());
            return (TopicRef { name: None, id }, Err(unknown));
        };
        (TopicRef { name: deletion.name, id }, deletion.outcome.map_err(|error| failure(&error)))
    }

    pub(super) async fn create_partitions(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let topics = body.list(|body| {
            let (name, count) = (body.string()?, body.i32()?);
            let assignments = body.nullable_list(|body| {
                let nodes = body.list(Reader::i32)?;
                body.tags().map(|()| nodes)
            })?;
            body.tags().map(|()| (name, count, assignments))
        })?;
        let (_timeout, validate_only) = (body.i32()?, body.boolean()?);
        let (topics, mut outcomes) = split_duplicates(topics, |(name, ..)| name);
        for (name, count, assignments) in topics {
            let grown = self.add_partitions(&name, count, assignments, validate_only).await;
            outcomes.push((name, grown));
        }
        out.i32(0);
        out.list(outcomes, |out, (name, outcome)| {
            let (code, message) =
                outcome.err().map_or((errors::NONE, None), |(c, message)| (c, Some(message)));
            out.string(&name);
            out.i16(code);
            out.nullable_string(message.as_deref());
            out.tags();
        });
        Ok(())
    }

    async fn add_partitions(
        &self,
        name: &str,
        count: i32,
        assignments: Option<Vec<Vec<i32>>>,
        validate_only: bool,
    ) -> Result<(), (i16, String)> {
        // The service reads 0 as "keep the count", so raise it to 1. That is rejected below, like
        // any count that adds no partition.
        let partitions = count.max(1).unsigned_abs();
        let request = v1::TopicServiceUpdateRequest {
            name: name.to_owned(),
            partitions,
            ..Default::default()
        };
        let update = self.service.topics().begin_update(&self.caller, request).await;
        let update = update.map_err(|error| failure(&error))?;
        let (current, factor) = update.size().map_err(|error| failure(&error))?;
        if partitions as usize <= current {
            let message = format!(
                "the topic already has {current} partitions; the new count ({count}) must be higher"
            );
            return Err((errors::INVALID_PARTITIONS, message));
        }
        if update.has_ordered_queue() {
            let message = "the topic has an ordered queue, which would deliver a key's events out of order; \
                           drain it, and confirm the change with 'broker-cli topic alter --partitions'";
            return Err((errors::INVALID_PARTITIONS, message.to_owned()));
        }
        let (assignment, replicas) = self.check_assignment(assignments.iter().flatten())?;
        if assignments.is_some() {
            if assignment.len() + current != partitions as usize {
                return Err(invalid_assignment(
                    "the assignment must cover exactly the new partitions",
                ));
            }
            let cluster = self.service.cluster().visible_cluster(&self.caller);
            if factor != replicas && factor != cluster.replicas_for_kafka(name, replicas) {
                return Err(invalid_assignment(format!(
                    "the assignment has {replicas} replicas per partition, but the topic has {factor}"
                )));
            }
        }
        let outcome = match validate_only {
            true => update.plan().await.map(drop),
            false => update.apply_assigned(assignment).await,
        };
        outcome.map_err(|error| failure(&error))
    }

    pub(super) async fn delete_records(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let topics = body.list(|body| {
            let topic = read_topic_name(body)?;
            let partitions = body.list(|body| {
                let partition = (body.i32()?, body.i64()?);
                body.tags().map(|()| partition)
            })?;
            body.tags().map(|()| (topic, partitions))
        })?;
        let _timeout = body.i32()?;
        let mut rows = Vec::with_capacity(topics.len());
        for (topic, partitions) in topics {
            let positions = partitions.iter().map(|&(index, offset)| {
                let at = if offset == -1 { At::End(End {}) } else { At::Offset(offset) };
                (partition_number(index), v1::Position { at: Some(at) })
            });
            let starts = self.service.topics().trim_led_partitions(
                &self.caller,
                &topic,
                positions.collect(),
            );
            let trimmed: Vec<_> = match starts.await {
                Ok(starts) => partitions.into_iter().zip(starts).map(trim_result).collect(),
                Err(error) => partitions
                    .iter()
                    .map(|(index, _)| (*index, -1, errors::code_for(&error)))
                    .collect(),
            };
            rows.push((topic, trimmed));
        }
        out.i32(0);
        out.list(rows, |out, (topic, partitions)| {
            out.string(&topic);
            out.list(partitions, |out, (index, start, code)| {
                out.i32(index);
                out.i64(start);
                out.i16(code);
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }
}

/// The index, low watermark and error code of a partition in a DeleteRecords response.
fn trim_result(
    ((index, offset), start): ((i32, i64), Result<i64, BrokerError>),
) -> (i32, i64, i16) {
    match start {
        Ok(start) => (index, start, errors::NONE),
        // These records are already gone.
        Err(BrokerError::OffsetOutOfRange { log_start_offset, .. })
            if (0..wire_offset(log_start_offset)).contains(&offset) =>
        {
            (index, wire_offset(log_start_offset), errors::NONE)
        }
        // Compacted topics cannot be trimmed: their records are deleted with tombstones.
        Err(error) if error.is_invalid_argument() => (index, -1, errors::POLICY_VIOLATION),
        Err(error) => (index, -1, errors::code_for(&error)),
    }
}

/// Writes the fields that version 5 adds to a topic's result: partitions, replicas, configuration
/// and tags.
fn write_created(created: Option<CreatedTopic>, out: &mut Writer) {
    let Some(CreatedTopic { topic, may_describe_configs: true }) = &created else {
        let (partitions, replication_factor, configs) = (-1, -1, [(); 0]);
        out.i32(partitions);
        out.i16(replication_factor);
        out.list(configs, |_, ()| {});
        return match created {
            Some(_) => {
                out.tagged(CONFIG_ERROR_TAG, |out| out.i16(errors::TOPIC_AUTHORIZATION_FAILED))
            }
            None => out.tags(),
        };
    };
    out.i32(i32::try_from(topic.partitions).unwrap_or(i32::MAX));
    out.i16(i16::try_from(topic.replication_factor).unwrap_or(i16::MAX));
    out.list(topic_config::settings(&topic.config, topic.replication_factor), |out, setting| {
        out.string(&setting.name);
        out.nullable_string(Some(&setting.value));
        out.boolean(false);
        out.i8(super::configs::source(&setting));
        out.boolean(false);
        out.tags();
    });
    out.tags();
}
