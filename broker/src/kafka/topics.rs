//! CreateTopics, DeleteTopics, CreatePartitions and DeleteRecords.
//!
//! Owns: the fields, and "-1" for what the cluster decides. Never: what a topic may be; the service has that.

use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::v1;
use uuid::Uuid;
use v1::position::{At, End};

use super::names::Named;
use super::wire::{Malformed, Reader, Writer};
use super::{Kafka, errors};
use crate::access::rights::Operation;
use crate::access::{Resource, Right};
use crate::error::BrokerError;
use crate::maps::IntoMap;
use crate::service::{CallError, TopicView, topic_config, wire_offset};
use crate::sorting::sort_by_key;

/// A topic that is asked for.
struct Wanted {
    name: String,
    partitions: i32,
    replicas: i16,
    /// Somebody says which replica goes where.
    placed: Vec<(i32, Vec<i32>)>,
    config: BTreeMap<String, String>,
}

/// What was made, or would be.
struct Made {
    id: Option<String>,
    partitions: usize,
    replicas: usize,
    config: BTreeMap<String, String>,
}

/// What became of something, by name, with words for people where it is wrong.
type Outcome<T = ()> = (String, Result<T, (i16, String)>);

fn refused(error: &CallError) -> (i16, String) {
    (errors::of_call(error), error.to_string())
}

/// Takes out what is asked for more than once: nobody can tell what is meant.
fn once<T, U>(wanted: Vec<T>, name: impl Fn(&T) -> &str) -> (Vec<T>, Vec<Outcome<U>>) {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for it in &wanted {
        *counts.entry(name(it).to_owned()).or_default() += 1;
    }
    let rest = wanted.into_iter().filter(|it| counts.get(name(it)) == Some(&1)).collect();
    let why = || (errors::INVALID_REQUEST, "it is named more than once in the request".to_owned());
    let repeated = counts.into_iter().filter(|(_, count)| *count > 1);
    (rest, repeated.map(|(name, _)| (name, Err(why()))).collect())
}

/// A number of which -1 leaves the choice to the cluster.
fn choice(number: i32, code: i16) -> Result<u32, (i16, String)> {
    match number {
        -1 => Ok(0),
        1.. => Ok(number.unsigned_abs()),
        _ => Err((code, format!("{number} is neither a number of them nor -1 for the default"))),
    }
}

fn read_wanted(body: &mut Reader) -> Result<Wanted, Malformed> {
    let name = body.string()?;
    let (partitions, replicas) = (body.i32()?, body.i16()?);
    let placed = body.list(|body| {
        let placed = (body.i32()?, body.list(Reader::i32)?);
        body.tags().map(|()| placed)
    })?;
    let config = body.list(|body| {
        let pair = (body.string()?, body.nullable_string()?);
        body.tags().map(|()| pair)
    })?;
    body.tags()?;
    // Null is the default.
    let config = config.into_iter().filter_map(|(key, value)| Some((key, value?))).into_map();
    Ok(Wanted { name, partitions, replicas, placed, config })
}

impl Kafka {
    /// The number of replicas of partitions that somebody has placed. Where each goes is for the cluster to decide, but what could not be is no
    /// wish to go by.
    fn replicas_placed<'a>(
        &self,
        placed: impl IntoIterator<Item = &'a Vec<i32>>,
    ) -> Result<u32, (i16, String)> {
        let view = self.service.node.shared_view();
        let refused = |why: &str| Err((errors::INVALID_REPLICA_ASSIGNMENT, why.to_owned()));
        let mut replicas = None;
        for nodes in placed {
            let distinct: BTreeSet<u64> =
                nodes.iter().filter_map(|node| u64::try_from(*node).ok()).collect();
            if distinct.len() != nodes.len() || distinct.is_empty() {
                return refused("each partition needs replicas on different nodes");
            }
            if !distinct.iter().all(|node| view.nodes.contains_key(node)) {
                return refused("a replica is placed on a node that is not in the cluster");
            }
            if *replicas.get_or_insert(nodes.len()) != nodes.len() {
                return refused("all partitions have the same number of replicas here");
            }
        }
        Ok(replicas.and_then(|replicas| u32::try_from(replicas).ok()).unwrap_or(0))
    }

    async fn create(&self, wanted: Wanted, is_dry: bool) -> Result<Made, (i16, String)> {
        let Wanted { name, partitions, replicas, mut placed, config } = wanted;
        self.may(Operation::CREATE, Right::Admin, Resource::Topic(&name))
            .map_err(|error| refused(&error.into()))?;
        let mut request = v1::TopicServiceCreateRequest { name, config, ..Default::default() };
        if placed.is_empty() {
            request.partitions = choice(partitions, errors::INVALID_PARTITIONS)?;
            request.replication_factor =
                choice(replicas.into(), errors::INVALID_REPLICATION_FACTOR)?;
        } else {
            if (partitions, replicas) != (-1, -1) {
                let why = "replicas that are placed one by one are not counted as well: say -1";
                return Err((errors::INVALID_REQUEST, why.to_owned()));
            }
            sort_by_key(&mut placed, |(index, _)| *index);
            if !placed.iter().map(|(index, _)| *index).eq((0..).take(placed.len())) {
                let why = "partitions are numbered from 0 on, without gaps".to_owned();
                return Err((errors::INVALID_REPLICA_ASSIGNMENT, why));
            }
            request.partitions = u32::try_from(placed.len()).unwrap_or(u32::MAX);
            request.replication_factor = self.replicas_placed(placed.iter().map(|it| &it.1))?;
        }
        if is_dry {
            let would_be =
                self.service.check_new_topic(request).map_err(|error| refused(&error))?;
            return Ok(Made {
                id: None,
                partitions: would_be.partitions as usize,
                replicas: would_be.replication_factor as usize,
                config: would_be.config,
            });
        }
        let made = self.service.create_topic(request).await.map_err(|error| refused(&error))?;
        let config = self.service.known_topic(&made.name);
        Ok(Made {
            id: Some(made.id),
            partitions: made.partitions.len(),
            replicas: made.replication_factor as usize,
            config: config.map(|topic| topic.config.clone()).unwrap_or_default(),
        })
    }

    pub(super) async fn create_topics(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let wanted = body.list(read_wanted)?;
        let (_timeout, is_dry) = (body.i32()?, body.boolean()?);
        let (wanted, mut outcomes) = once(wanted, |it| &it.name);
        for wanted in wanted {
            outcomes.push((wanted.name.clone(), self.create(wanted, is_dry).await));
        }
        out.i32(0);
        out.list(outcomes, |out, (name, outcome)| {
            let (code, why) = match &outcome {
                Ok(_) => (errors::NONE, None),
                Err((code, why)) => (*code, Some(why.as_str())),
            };
            out.string(&name);
            if version >= 7 {
                let id = outcome.as_ref().ok().and_then(|made| made.id.as_deref());
                out.uuid(id.and_then(|id| Uuid::parse_str(id).ok()).unwrap_or_default());
            }
            out.i16(code);
            out.nullable_string(why);
            if version >= 5 {
                write_made(outcome.ok(), out);
            }
            out.tags();
        });
        Ok(())
    }

    pub(super) async fn delete_topics(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let wanted: Vec<Named> = match version {
            ..6 => body.list(|body| body.string().map(|name| self.renamed(false, name)))?,
            _ => body.list(|body| {
                let (name, by_id) = (body.nullable_string()?, self.named(true, body)?);
                body.tags()?;
                Ok(name.map_or(by_id, |name| self.renamed(true, name)))
            })?,
        };
        let _timeout = body.i32()?;
        let unknown = wanted.iter().filter(|it| it.name.is_empty()).cloned();
        let unknown: Vec<Named> = unknown.filter(|it| it.id.is_some()).collect();
        let names = wanted.iter().map(|it| it.name.clone()).filter(|name| !name.is_empty());
        let (names, mut outcomes) = once(names.collect(), |name: &String| name);
        for name in names {
            let deleted = match self.may(Operation::DELETE, Right::Admin, Resource::Topic(&name)) {
                Ok(()) => self.service.delete_topic(name.clone()).await.map(drop),
                Err(error) => Err(error.into()),
            };
            outcomes.push((name, deleted.map_err(|error| refused(&error))));
        }
        let id_of = |name: &str| wanted.iter().find(|it| it.name == name).and_then(|it| it.id);
        let outcomes =
            outcomes.into_iter().map(|(name, outcome)| (id_of(&name), Some(name), outcome));
        let why = || (errors::UNKNOWN_TOPIC_ID, "no topic has this id".to_owned());
        let unknown = unknown.into_iter().map(|it| (it.id, None, Err(why())));
        let outcomes: Vec<_> = outcomes.chain(unknown).collect();
        out.i32(0);
        out.list(outcomes, |out, (id, name, outcome)| {
            let (code, why) = outcome.err().map_or((errors::NONE, None), |(c, why)| (c, Some(why)));
            out.nullable_string(name.as_deref());
            if version >= 6 {
                out.uuid(id.unwrap_or_default());
            }
            out.i16(code);
            if version >= 5 {
                out.nullable_string(why.as_deref());
            }
            out.tags();
        });
        Ok(())
    }

    pub(super) async fn create_partitions(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let topics = body.list(|body| {
            let (name, count) = (body.string()?, body.i32()?);
            let placed = body.nullable_list(|body| {
                let nodes = body.list(Reader::i32)?;
                body.tags().map(|()| nodes)
            })?;
            body.tags().map(|()| (name, count, placed))
        })?;
        let (_timeout, is_dry) = (body.i32()?, body.boolean()?);
        let (topics, mut outcomes) = once(topics, |(name, ..)| name);
        for (name, count, placed) in topics {
            let grown = self.grow(&name, count, placed, is_dry).await;
            outcomes.push((name, grown));
        }
        out.i32(0);
        out.list(outcomes, |out, (name, outcome)| {
            let (code, why) = outcome.err().map_or((errors::NONE, None), |(c, why)| (c, Some(why)));
            out.string(&name);
            out.i16(code);
            out.nullable_string(why.as_deref());
            out.tags();
        });
        Ok(())
    }

    async fn grow(
        &self,
        name: &str,
        count: i32,
        placed: Option<Vec<Vec<i32>>>,
        is_dry: bool,
    ) -> Result<(), (i16, String)> {
        let allowed = self.may(Operation::ALTER, Right::Admin, Resource::Topic(name));
        let topic = allowed.and_then(|()| self.service.known_topic(name));
        let topic = topic.map_err(|error| refused(&error.into()))?;
        let partitions = more(&topic, count).map_err(|error| refused(&error.into()))?;
        if let Some(placed) = placed {
            self.replicas_placed(&placed)?;
            if placed.len() + topic.partitions.len() != partitions as usize {
                let why = "the new partitions, and only they, are to be placed".to_owned();
                return Err((errors::INVALID_REPLICA_ASSIGNMENT, why));
            }
        }
        if is_dry {
            return Ok(());
        }
        let request = v1::TopicServiceUpdateRequest {
            name: name.to_owned(),
            partitions,
            ..Default::default()
        };
        let updated = self.service.update_topic(&self.caller, request).await;
        updated.map(drop).map_err(|error| refused(&error))
    }

    pub(super) async fn delete_records(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let topics = body.list(|body| {
            let topic = body.string()?;
            let partitions = body.list(|body| {
                let partition = (body.i32()?, body.i64()?);
                body.tags().map(|()| partition)
            })?;
            body.tags().map(|()| (topic, partitions))
        })?;
        let _timeout = body.i32()?;
        let mut rows = Vec::with_capacity(topics.len());
        for (topic, partitions) in topics {
            let mut trimmed = Vec::with_capacity(partitions.len());
            for (index, offset) in partitions {
                let at = if offset == -1 { At::End(End {}) } else { At::Offset(offset) };
                let request = v1::TopicServiceTrimRequest {
                    name: topic.clone(),
                    partition: u32::try_from(index).unwrap_or(u32::MAX),
                    to: Some(v1::Position { at: Some(at) }),
                };
                let done = match self.may(Operation::DELETE, Right::Admin, Resource::Topic(&topic))
                {
                    Ok(()) => self.service.trim_here(&request).await,
                    Err(error) => Err(error),
                };
                let (start, code) = match done {
                    Ok(trimmed) => (trimmed.log_start_offset, errors::NONE),
                    // It is done already.
                    Err(BrokerError::OffsetOutOfRange { log_start_offset, .. })
                        if (0..wire_offset(log_start_offset)).contains(&offset) =>
                    {
                        (wire_offset(log_start_offset), errors::NONE)
                    }
                    // Compacted topics lose records by tombstones.
                    Err(BrokerError::InvalidArgument { .. }) => (-1, errors::POLICY_VIOLATION),
                    Err(error) => (-1, errors::of(&error)),
                };
                trimmed.push((index, start, code));
            }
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

/// The number of partitions that a topic is to have, which must be more than there are.
fn more(topic: &TopicView, count: i32) -> Result<u32, BrokerError> {
    let wanted =
        u32::try_from(count).ok().filter(|wanted| *wanted as usize > topic.partitions.len());
    wanted.ok_or_else(|| BrokerError::InvalidArgument {
        field: "partitions".to_owned(),
        why: format!("the topic has {} already, and is to have {count}", topic.partitions.len()),
    })
}

/// What was made: partitions, replicas, configuration.
fn write_made(made: Option<Made>, out: &mut Writer) {
    let Some(made) = made else {
        out.i32(-1);
        out.i16(-1);
        return out.list([(); 0], |_, ()| {});
    };
    out.i32(i32::try_from(made.partitions).unwrap_or(i32::MAX));
    out.i16(i16::try_from(made.replicas).unwrap_or(i16::MAX));
    out.list(topic_config::settings(&made.config), |out, setting| {
        out.string(&setting.name);
        out.nullable_string(Some(&setting.value));
        out.boolean(false);
        out.i8(super::configs::source(&setting));
        out.boolean(false);
        out.tags();
    });
}
