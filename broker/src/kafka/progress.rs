//! OffsetCommit, OffsetFetch and OffsetDelete: the same progress that every other door shows.
//!
//! Owns: the fields, and "none" as Kafka says it. Never: who may commit; the group decides.

use std::collections::{BTreeMap, HashMap};

use litemap::LiteMap;

use super::names::Named;
use super::wire::{Malformed, Reader, Writer};
use super::{Kafka, errors};
use crate::access::rights::Operation;
use crate::access::{Resource, Right};
use crate::groups::{MemberName, NewOffset, NotStored, Place, Progress};
use crate::maps::IntoMap;

/// The first version that names topics by their ids.
const BY_ID: i16 = 10;

/// Topics of a request, each with its partitions.
type Topics<T> = Vec<(Named, Vec<T>)>;

/// Answers in the order of the request.
fn write_codes(topics: Topics<(i32, i16)>, out: &mut Writer) {
    out.list(topics, |out, (topic, partitions)| {
        topic.write(out);
        out.list(partitions, |out, (index, code)| {
            out.i32(index);
            out.i16(code);
            out.tags();
        });
        out.tags();
    });
}

impl Kafka {
    pub(super) async fn commit_offsets(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let (group, generation, member_id) = (body.string()?, body.i32()?, body.string()?);
        let instance_id = if version >= 7 { body.nullable_string()? } else { None };
        if version <= 4 {
            // How long to keep it: that is the broker's setting.
            body.i64()?;
        }
        let topics: Topics<(i32, NewOffset)> = body.list(|body| {
            let topic = self.named(version >= BY_ID, body)?;
            let partitions = body.list(|body| {
                let (index, offset) = (body.i32()?, body.i64()?);
                let leader_epoch = if version >= 6 { body.i32()? } else { -1 };
                let metadata = body.string()?;
                let new = NewOffset {
                    topic: topic.name.clone(),
                    topic_id: String::new(),
                    partition: u32::try_from(index).unwrap_or(u32::MAX),
                    offset,
                    metadata,
                    leader_epoch: Some(leader_epoch).filter(|epoch| *epoch >= 0),
                };
                body.tags().map(|()| (index, new))
            })?;
            body.tags().map(|()| (topic, partitions))
        })?;
        let all = topics.iter().flat_map(|(_, partitions)| partitions);
        let offsets = all.map(|(_, new)| new.clone()).collect();
        let member = (member_id, instance_id);
        let allowed = self.may(Operation::READ, Right::Consume, Resource::Group(&group));
        let named = topics.iter().filter(|(topic, _)| !topic.name.is_empty());
        let allowed = named.fold(allowed, |allowed, (topic, _)| {
            let topic = Resource::Topic(&topic.name);
            allowed.and_then(|()| self.may(Operation::READ, Right::Consume, topic))
        });
        let (whole, not_stored) = match allowed {
            Ok(()) => self.commit(&group, member, generation, offsets).await,
            Err(error) => (errors::of_group(&error), Vec::new()),
        };
        let not_stored: HashMap<Place, NotStored> = not_stored.into_iter().collect();
        let codes = topics.into_iter().map(|(topic, partitions)| {
            let codes = partitions.into_iter().map(|(index, new)| {
                let code = match not_stored.get(&(topic.name.clone(), new.partition)) {
                    Some(NotStored::NoSuchPartition) => {
                        topic.code(errors::UNKNOWN_TOPIC_OR_PARTITION)
                    }
                    Some(NotStored::MetadataTooLarge) => errors::OFFSET_METADATA_TOO_LARGE,
                    Some(NotStored::NotOwned) => errors::STALE_MEMBER_EPOCH,
                    None => whole,
                };
                (index, code)
            });
            let codes = codes.collect();
            (topic, codes)
        });
        if version >= 3 {
            out.i32(0);
        }
        write_codes(codes.collect(), out);
        Ok(())
    }

    /// Stores progress as a member of either protocol says it; answers with a code for all, and what was left out.
    async fn commit(
        &self,
        group: &str,
        member: MemberName,
        generation: i32,
        offsets: Vec<NewOffset>,
    ) -> (i16, Vec<(Place, NotStored)>) {
        let groups = &self.service.groups;
        if let Some(stored) = groups.commit_polled(group, &member.0, &offsets).await {
            return match stored {
                Ok(not_stored) => (errors::NONE, not_stored),
                Err(why) => (errors::of_unpolled(&why), Vec::new()),
            };
        }
        match groups.commit_classic(group, member, generation, offsets).await {
            Ok(Ok(not_stored)) => (errors::NONE, not_stored),
            Ok(Err(refusal)) => (errors::of_refusal(&refusal), Vec::new()),
            Err(error) => (errors::of_group(&error), Vec::new()),
        }
    }

    pub(super) async fn fetch_offsets(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let read_group = |body: &mut Reader| {
            let group = body.string()?;
            if version >= 9 {
                // Which member asks, and in which epoch: progress is told to everybody.
                body.nullable_string()?;
                body.i32()?;
            }
            let topics = body.nullable_list(|body| {
                let topic = (self.named(version >= BY_ID, body)?, body.list(Reader::i32)?);
                body.tags().map(|()| topic)
            })?;
            // Before version 2 "all" could not be said.
            Ok((group, topics.or((version < 2).then(Vec::new))))
        };
        let groups = match version {
            ..8 => vec![read_group(body)?],
            _ => body.list(|body| {
                let group = read_group(body)?;
                body.tags().map(|()| group)
            })?,
        };
        if version >= 3 {
            out.i32(0);
        }
        let mut answers = Vec::with_capacity(groups.len());
        for (group, topics) in groups {
            let (code, rows) = self.progress(version >= BY_ID, &group, topics).await;
            answers.push((group, code, rows));
        }
        let write_topics = |out: &mut Writer, rows: Topics<(i32, Option<Progress>)>, code: i16| {
            out.list(rows, |out, (topic, partitions)| {
                topic.write(out);
                out.list(partitions, |out, (index, progress)| {
                    let known = progress.as_ref();
                    out.i32(index);
                    // None is no error: the client's own setting says where to begin.
                    out.i64(known.map_or(-1, |it| it.offset));
                    if version >= 5 {
                        out.i32(known.and_then(|it| it.leader_epoch).unwrap_or(-1));
                    }
                    out.nullable_string(Some(known.map_or("", |it| &it.metadata)));
                    out.i16(topic.code(code));
                    out.tags();
                });
                out.tags();
            });
        };
        if version >= 8 {
            out.list(answers, |out, (group, code, rows)| {
                out.string(&group);
                write_topics(out, rows, errors::NONE);
                out.i16(code);
                out.tags();
            });
        } else if let Some((_, code, rows)) = answers.pop() {
            write_topics(out, rows, code);
            if version >= 2 {
                out.i16(code);
            }
        }
        Ok(())
    }

    /// A group's progress at these places; wherever there is some if none are named.
    async fn progress(
        &self,
        by_id: bool,
        group: &str,
        topics: Option<Topics<i32>>,
    ) -> (i16, Topics<(i32, Option<Progress>)>) {
        let known = match self.may(Operation::DESCRIBE, Right::See, Resource::Group(group)) {
            Ok(()) => self.service.groups.fetch(group).await,
            Err(error) => Err(error),
        };
        let (code, known) = match known {
            Ok(known) => (errors::NONE, known),
            Err(error) => (errors::of_group(&error), Vec::new()),
        };
        let mut known: BTreeMap<Place, Progress> = known.into_map();
        let Some(topics) = topics else {
            let mut all: LiteMap<String, Vec<(i32, Option<Progress>)>> = LiteMap::new();
            for ((topic, partition), progress) in known {
                let index = i32::try_from(partition).unwrap_or(-1);
                all.entry(topic).or_default().push((index, Some(progress)));
            }
            let all = all.into_iter().map(|(name, rows)| (self.renamed(by_id, name), rows));
            return (code, all.collect());
        };
        let rows = topics.into_iter().map(|(topic, partitions)| {
            let rows = partitions.into_iter().map(|index| {
                let partition = u32::try_from(index).unwrap_or(u32::MAX);
                (index, known.remove(&(topic.name.clone(), partition)))
            });
            let rows = rows.collect();
            (topic, rows)
        });
        (code, rows.collect())
    }

    pub(super) async fn delete_offsets(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let group = body.string()?;
        let topics = body.list(|body| {
            let topic = self.named(false, body)?;
            let partitions = body.list(Reader::i32)?;
            Ok((topic, partitions))
        })?;
        let place = |topic: &Named, index: i32| {
            (topic.name.clone(), u32::try_from(index).unwrap_or(u32::MAX))
        };
        let all =
            topics.iter().flat_map(|(topic, all)| all.iter().map(move |it| place(topic, *it)));
        let outcome = match self.may(Operation::DELETE, Right::Admin, Resource::Group(&group)) {
            Ok(()) => self.service.groups.forget(&group, all.collect()).await,
            Err(error) => Err(error),
        };
        let (code, kept) = match outcome {
            Ok(kept) => (errors::NONE, kept),
            Err(error) => (errors::of_group(&error), Vec::new()),
        };
        out.i16(code);
        out.i32(0);
        let topics = if code == errors::NONE { topics } else { Vec::new() };
        let codes = topics.into_iter().map(|(topic, partitions)| {
            let code = |index: i32| match kept.contains(&place(&topic, index)) {
                true => errors::GROUP_SUBSCRIBED_TO_TOPIC,
                false => errors::NONE,
            };
            let codes = partitions.into_iter().map(|index| (index, code(index))).collect();
            (topic, codes)
        });
        write_codes(codes.collect(), out);
        Ok(())
    }
}
