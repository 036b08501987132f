//! OffsetCommit, OffsetFetch and OffsetDelete, over the committed offsets that all protocols share.

use std::collections::BTreeSet;

use litemap::LiteMap;

use super::software::ClientSoftware;
use super::topic_key::{TopicKey, partition_number};
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors};
use crate::groups::{CommittedOffset, NewOffset, TopicPartition};
use crate::service::{CommitError, CommitOutcome, PartitionError, VisibleOffsets};

/// The first version that identifies topics by ID.
const FIRST_TOPIC_ID_VERSION: i16 = 10;

/// Topics of a request, each with its partitions.
pub(super) type Topics<T> = Vec<(TopicKey, Vec<T>)>;

/// One partition of an OffsetFetch response.
struct FetchedOffset {
    index: i32,
    committed: Option<CommittedOffset>,
    code: i16,
}

fn topic_partition(topic: &TopicKey, index: i32) -> TopicPartition {
    (topic.name.clone(), partition_number(index))
}

fn partition_code(topic: &TopicKey, error: PartitionError) -> i16 {
    match error {
        PartitionError::TopicDenied => errors::TOPIC_AUTHORIZATION_FAILED,
        PartitionError::UnknownPartition => topic.code(errors::UNKNOWN_TOPIC_OR_PARTITION),
        PartitionError::MetadataTooLarge => errors::OFFSET_METADATA_TOO_LARGE,
        PartitionError::Subscribed => errors::GROUP_SUBSCRIBED_TO_TOPIC,
    }
}

/// Builds one result for each requested partition, in the order of the request.
fn map_partitions<T, U>(topics: Topics<T>, result: impl Fn(&TopicKey, T) -> U) -> Topics<U> {
    let results = topics.into_iter().map(|(topic, partitions)| {
        let results = partitions.into_iter().map(|it| result(&topic, it)).collect();
        (topic, results)
    });
    results.collect()
}

/// Returns each partition's code in a commit. `code` maps an error that is not specific to one.
pub(super) fn commit_codes(
    topics: Topics<(i32, NewOffset)>,
    CommitOutcome { rejected, others }: CommitOutcome,
    code: impl FnOnce(&CommitError) -> i16,
) -> Topics<(i32, i16)> {
    let others = others.as_ref().err().map_or(errors::NONE, code);
    map_partitions(topics, |topic, (index, _)| {
        let error = rejected.get(&topic_partition(topic, index));
        (index, error.map_or(others, |error| partition_code(topic, *error)))
    })
}

/// Whether a fetch of `topics`, or of all topics, includes one of `partitions`.
fn includes_any(topics: Option<&Topics<i32>>, partitions: &BTreeSet<TopicPartition>) -> bool {
    let includes = |(topic, indexes): &(TopicKey, Vec<i32>)| {
        indexes.iter().any(|index| partitions.contains(&topic_partition(topic, *index)))
    };
    !partitions.is_empty() && topics.is_none_or(|topics| topics.iter().any(includes))
}

/// Writes the error codes in request order.
pub(super) fn write_codes(topics: Topics<(i32, i16)>, out: &mut Writer) {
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
    ) -> Result<(), ProtocolError> {
        let group = body.string()?;
        // Version 0 has no membership, so it commits as a non-member.
        let (generation, member_id) =
            if version >= 1 { (body.i32()?, body.string()?) } else { (-1, String::new()) };
        let instance_id = if version >= 7 { body.nullable_string()? } else { None };
        if (2..=4).contains(&version) {
            // Offsets expire with their group, after `groups.offsets_retention_ms`.
            let _retention_time_ms = body.i64()?;
        }
        let topics: Topics<(i32, NewOffset)> = body.list(|body| {
            let topic = self.read_topic_key(version >= FIRST_TOPIC_ID_VERSION, body)?;
            let partitions = body.list(|body| {
                let (index, offset) = (body.i32()?, body.i64()?);
                let leader_epoch = if version >= 6 { body.i32()? } else { -1 };
                if version == 1 {
                    // Ignored: Kafka used this timestamp only to decide when the offset expires.
                    let _commit_timestamp = body.i64()?;
                }
                let metadata = body.lossy_string()?;
                let new = NewOffset {
                    topic: topic.name.clone(),
                    topic_id: String::new(),
                    partition: partition_number(index),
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
        let outcome = self
            .service
            .offsets()
            .commit_partitions(&self.caller, &group, member, generation, offsets)
            .await;
        let codes = commit_codes(topics, outcome, errors::code_for_commit);
        if version >= 3 {
            out.i32(0);
        }
        write_codes(codes, out);
        Ok(())
    }

    pub(super) async fn fetch_offsets(
        &self,
        version: i16,
        software: ClientSoftware,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let read_group = |body: &mut Reader| {
            let group = body.string()?;
            if version >= 9 {
                // The member id and epoch are ignored: fetching offsets requires no membership.
                body.nullable_string()?;
                body.i32()?;
            }
            let topics = body.nullable_list(|body| {
                let topic = (
                    self.read_topic_key(version >= FIRST_TOPIC_ID_VERSION, body)?,
                    body.list(Reader::i32)?,
                );
                body.tags().map(|()| topic)
            })?;
            // Before version 2, a null list does not mean all topics.
            Ok((group, topics.or((version < 2).then(Vec::new))))
        };
        let groups = match version {
            ..8 => vec![read_group(body)?],
            _ => body.list(|body| {
                let group = read_group(body)?;
                body.tags().map(|()| group)
            })?,
        };
        let require_stable = version >= 7 && body.boolean()?;
        if version >= 3 {
            out.i32(0);
        }
        let mut results = Vec::with_capacity(groups.len());
        for (group, topics) in groups {
            let (code, rows) =
                self.committed_offsets(version, software, &group, topics, require_stable).await;
            results.push((group, code, rows));
        }
        let write_topics = |out: &mut Writer, rows: Topics<FetchedOffset>| {
            out.list(rows, |out, (topic, partitions)| {
                topic.write(out);
                out.list(partitions, |out, FetchedOffset { index, committed, code }| {
                    let known = committed.as_ref();
                    out.i32(index);
                    // A missing offset is not an error: the client applies `auto.offset.reset`.
                    let missing = match code {
                        errors::UNSTABLE_OFFSET_COMMIT => software.unstable_offset(),
                        _ => -1,
                    };
                    out.i64(known.map_or(missing, |it| it.offset));
                    if version >= 5 {
                        out.i32(known.and_then(|it| it.leader_epoch).unwrap_or(-1));
                    }
                    out.nullable_string(Some(known.map_or("", |it| &it.metadata)));
                    out.i16(code);
                    out.tags();
                });
                out.tags();
            });
        };
        if version >= 8 {
            out.list(results, |out, (group, code, rows)| {
                out.string(&group);
                write_topics(out, rows);
                out.i16(code);
                out.tags();
            });
        } else if let Some((_, code, rows)) = results.pop() {
            write_topics(out, rows);
            if version >= 2 {
                out.i16(code);
            }
        }
        Ok(())
    }

    /// Returns the group's error code and its offsets in `topics`, or in all visible topics.
    /// With `require_stable`, a partition with pending offsets has an error instead (KIP-447).
    async fn committed_offsets(
        &self,
        version: i16,
        software: ClientSoftware,
        group: &str,
        topics: Option<Topics<i32>>,
        require_stable: bool,
    ) -> (i16, Topics<FetchedOffset>) {
        let names = topics.iter().flatten().map(|(topic, _)| topic.name.as_str());
        // An unknown topic ID has no name.
        let names = names.filter(|name| !name.is_empty()).collect();
        let visible = self.service.offsets().visible_offsets(&self.caller, group, names).await;
        let visible = visible.map_err(|error| errors::code_for_group(&error)).and_then(|visible| {
            // A native member's successor must wait for its transaction, even without
            // `require_stable`. Every client retries this code.
            match !require_stable && includes_any(topics.as_ref(), &visible.abandoned) {
                true => Err(errors::COORDINATOR_LOAD_IN_PROGRESS),
                false => Ok(visible),
            }
        });
        let VisibleOffsets { mut offsets, pending, denied, .. } = match visible {
            Ok(visible) => visible,
            Err(group_code) => {
                let code = match version {
                    // Only partitions can carry the error.
                    ..2 => group_code,
                    _ if software.abandons_offset_fetch(group_code) => {
                        errors::UNSTABLE_OFFSET_COMMIT
                    }
                    _ => return (group_code, Vec::new()),
                };
                let failed = |_: &TopicKey, index| FetchedOffset { index, committed: None, code };
                return (group_code, map_partitions(topics.unwrap_or_default(), failed));
            }
        };
        let unstable = if require_stable { pending } else { BTreeSet::new() };
        offsets.retain(|partition, _| !unstable.contains(partition));
        let Some(topics) = topics else {
            let stable = offsets.into_iter().map(|(at, offset)| (at, Some(offset), errors::NONE));
            let unstable =
                unstable.into_iter().map(|at| (at, None, errors::UNSTABLE_OFFSET_COMMIT));
            let mut all: LiteMap<String, Vec<FetchedOffset>> = LiteMap::new();
            for ((topic, partition), committed, code) in stable.chain(unstable) {
                let index = i32::try_from(partition).unwrap_or(-1);
                all.entry(topic).or_default().push(FetchedOffset { index, committed, code });
            }
            let by_id = version >= FIRST_TOPIC_ID_VERSION;
            let all = all.into_iter().map(|(name, rows)| (self.topic_key(by_id, name), rows));
            return (errors::NONE, all.collect());
        };
        let rows = map_partitions(topics, |topic, index| {
            let partition = topic_partition(topic, index);
            let code = match denied.contains(&topic.name) {
                true => errors::TOPIC_AUTHORIZATION_FAILED,
                false if unstable.contains(&partition) => errors::UNSTABLE_OFFSET_COMMIT,
                false => topic.code(errors::NONE),
            };
            FetchedOffset { index, committed: offsets.get(&partition).cloned(), code }
        });
        (errors::NONE, rows)
    }

    pub(super) async fn delete_offsets(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let group = body.string()?;
        let topics = body.list(|body| {
            let topic = self.read_topic_key(false, body)?;
            let partitions = body.list(Reader::i32)?;
            Ok((topic, partitions))
        })?;
        let partitions = topics
            .iter()
            .flat_map(|(topic, all)| all.iter().map(move |it| topic_partition(topic, *it)));
        let outcome =
            self.service.offsets().delete(&self.caller, &group, partitions.collect()).await;
        let (code, codes) = match outcome {
            Ok(rejected) => {
                let code = |topic: &TopicKey, index| {
                    let error = rejected.get(&topic_partition(topic, index));
                    (index, error.map_or(errors::NONE, |error| partition_code(topic, *error)))
                };
                (errors::NONE, map_partitions(topics, code))
            }
            Err(error) => (errors::code_for_group(&error), Vec::new()),
        };
        out.i16(code);
        out.i32(0);
        write_codes(codes, out);
        Ok(())
    }
}
