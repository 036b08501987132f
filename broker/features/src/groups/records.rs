//! Encodes and decodes the versioned records of the offsets topic.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::internal::group_key::Subject;
use highwater_wire::internal::{
    ClassicChunk, ClassicKey, ConsumerValue, CoordinatorKey, GroupKey, GroupValue, MemberValue,
    OffsetKey, OffsetTransaction, OffsetValue, OwnedTopic, SeenKey, SeenValue, ShareGroupValue,
    ShareMemberKey, ShareMemberValue, TopicValue,
};
use litemap::LiteMap;
use prost::Message;

use super::commands::GroupType;
use super::engine::{
    Assignor, ConsumerSpec, Group, JoinSpec, MemberProtocol, OwnedPartition, Topic, TopicPartition,
};
use super::offsets::CommittedOffset;
use super::options::GROUP_BYTES_MAX;
use super::pending::{PendingOffset, TransactionId};
use crate::coordinator::EncodedRecord;
use crate::replica::ProducerEpoch;

/// Format version of keys and values.
const VERSION: u32 = 1;
/// Maximum encoded size of one owned partition: its number and epoch.
const PARTITION_BYTES_MAX: usize = 5 + 10;
/// Length of a topic id, which is a UUID.
const TOPIC_ID_BYTES: usize = 36;
/// Maximum encoded overhead of one topic in a member's assignment.
const OWNED_TOPIC_BYTES_MAX: usize = 24;

/// A decoded record.
#[derive(Debug)]
pub(super) enum DecodedRecord {
    /// A group; `None` if it was deleted.
    Group(String, Option<GroupValue>),
    /// A chunk of a group's classic members, with its index; `None` if it was deleted.
    ClassicChunk(String, u32, Option<ClassicChunk>),
    /// A committed offset; `None` if it was deleted.
    Offset(String, TopicPartition, Option<CommittedOffset>),
    /// A share group; `None` if it was deleted.
    ShareGroup(String, Option<ShareGroupValue>),
    /// A member of a share group; `None` if it has left.
    ShareMember(ShareMemberKey, Option<ShareMemberValue>),
    /// The metadata index that a coordinator had applied.
    MetadataIndex(u64),
    /// A record that this version does not recognize.
    Other,
}

fn key(subject: Subject) -> Bytes {
    GroupKey { version: VERSION, subject: Some(subject) }.encode_to_vec().into()
}

/// Encodes the record that a coordinator commits before it loads the log.
pub(super) fn leadership() -> EncodedRecord {
    (key(Subject::Coordinator(CoordinatorKey {})), Some(Bytes::new()))
}

/// Encodes the metadata index that the coordinator has applied.
pub(super) fn metadata_index(metadata_index: u64) -> EncodedRecord {
    let value = SeenValue { metadata_index };
    (key(Subject::Seen(SeenKey {})), Some(value.encode_to_vec().into()))
}

/// Encodes a group's current state.
pub(super) fn group(
    name: &str,
    group: &Group,
    group_type: GroupType,
    empty_for: Duration,
) -> EncodedRecord {
    let is_consumer_type = group_type == GroupType::Consumer;
    let value = GroupValue { is_consumer_type, ..value(group, empty_for) };
    (key(Subject::Group(name.to_owned())), Some(value.encode_to_vec().into()))
}

/// Encodes a chunk of a group's classic members, or its tombstone.
pub(super) fn classic_chunk(group: &str, index: u32, chunk: Option<ClassicChunk>) -> EncodedRecord {
    let subject = Subject::Classic(ClassicKey { group: group.to_owned(), index });
    (key(subject), chunk.map(|chunk| chunk.encode_to_vec().into()))
}

/// Encodes a group's tombstone.
pub(super) fn group_tombstone(name: &str) -> EncodedRecord {
    (key(Subject::Group(name.to_owned())), None)
}

/// Encodes a share group, or its tombstone.
pub(super) fn share_group(name: &str, value: Option<&ShareGroupValue>) -> EncodedRecord {
    (key(Subject::ShareGroup(name.to_owned())), value.map(|value| value.encode_to_vec().into()))
}

/// Encodes a member of a share group, or its tombstone.
pub(super) fn share_member(
    group: &str,
    member_id: &str,
    value: Option<&ShareMemberValue>,
) -> EncodedRecord {
    let member = ShareMemberKey { group: group.to_owned(), member_id: member_id.to_owned() };
    (key(Subject::ShareMember(member)), value.map(|value| value.encode_to_vec().into()))
}

/// Returns how many partitions fit in the group's record under any assignment; `None` if the
/// members alone do not fit.
pub(super) fn partitions_max(group: &Group) -> Option<usize> {
    let mut members = value(group, Duration::MAX);
    for member in &mut members.members {
        member.owned.clear();
    }
    // A topic that does not exist yet may be created, and must then still fit.
    for topic in &mut members.topics {
        (topic.id, topic.partitions) = ("-".repeat(TOPIC_ID_BYTES), u32::MAX);
    }
    members.is_consumer_type = true;
    let free = GROUP_BYTES_MAX.checked_sub(members.encoded_len())?;
    // A member has at most one entry per subscribed topic, and each entry holds a partition. Either
    // fact bounds the size, so use the better one.
    let subscriptions: usize = members.members.iter().map(|member| member.topics.len()).sum();
    let by_subscriptions = free.saturating_sub(subscriptions * OWNED_TOPIC_BYTES_MAX);
    let by_partitions = free / (PARTITION_BYTES_MAX + OWNED_TOPIC_BYTES_MAX);
    Some((by_subscriptions / PARTITION_BYTES_MAX).max(by_partitions))
}

/// Encodes a committed offset or its tombstone.
pub(super) fn offset(
    group: &str,
    topic_partition: &TopicPartition,
    committed: Option<&CommittedOffset>,
) -> EncodedRecord {
    let value = committed.map(|committed| offset_value(committed).encode_to_vec().into());
    (offset_key(group, topic_partition), value)
}

/// Encodes an offset for a transactional batch. It has the key of a committed offset, which it
/// becomes without being written again.
pub(super) fn pending_offset(
    group: &str,
    topic_partition: &TopicPartition,
    pending: &PendingOffset,
) -> EncodedRecord {
    let name = pending.transaction.name.to_string();
    let transaction = Some(OffsetTransaction { name, ownership_epoch: pending.ownership_epoch });
    let value = OffsetValue { transaction, ..offset_value(&pending.offset) };
    (offset_key(group, topic_partition), Some(value.encode_to_vec().into()))
}

fn offset_key(group: &str, (topic, partition): &TopicPartition) -> Bytes {
    let (group, topic) = (group.to_owned(), topic.clone());
    key(Subject::Offset(OffsetKey { group, topic, partition: *partition }))
}

fn offset_value(committed: &CommittedOffset) -> OffsetValue {
    OffsetValue {
        offset: committed.offset,
        topic_id: committed.topic_id.clone(),
        metadata: committed.metadata.clone(),
        committed_at_ms: committed.committed_at_ms,
        leader_epoch: committed.leader_epoch,
        recovery_epoch: committed.recovery_epoch,
        mirror_round: committed.mirror_round,
        transaction: None,
    }
}

fn committed_offset(value: OffsetValue) -> CommittedOffset {
    CommittedOffset {
        offset: value.offset,
        topic_id: value.topic_id,
        metadata: value.metadata,
        committed_at_ms: value.committed_at_ms,
        leader_epoch: value.leader_epoch,
        recovery_epoch: value.recovery_epoch,
        mirror_round: value.mirror_round,
    }
}

/// Converts a timeout for storage.
pub(super) fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

fn value(group: &Group, empty_for: Duration) -> GroupValue {
    let topics = group.topics_in_use();
    let numbers: HashMap<&str, u32> = topics.iter().copied().zip(0..).collect();
    let number = |topic: &str| numbers.get(topic).copied().unwrap_or(u32::MAX);
    let mut owned: HashMap<&str, LiteMap<u32, OwnedTopic>> = HashMap::new();
    for ((topic, partition), owner) in &group.owners {
        let topic = number(topic);
        let topics = owned.entry(&owner.member_id).or_default();
        let entry =
            topics.entry(topic).or_insert_with(|| OwnedTopic { topic, ..Default::default() });
        entry.partitions.push(*partition);
        entry.epochs.push(owner.epoch);
    }
    let topic_value = |name: &&str| {
        let known = group.topics().get(*name);
        TopicValue {
            name: (*name).to_owned(),
            id: known.map(|topic| topic.id.clone()).unwrap_or_default(),
            partitions: known.map_or(0, |topic| topic.partitions),
        }
    };
    let topics = topics.iter().map(topic_value).collect();
    let members = group.members.iter().map(|(id, member)| MemberValue {
        member_id: id.clone(),
        static_id: member.spec.static_id.clone(),
        client_id: member.spec.client_id.clone(),
        topics: member.spec.topics.iter().map(|topic| number(topic)).collect(),
        session_timeout_ms: millis(member.spec.session_timeout),
        progress_timeout_ms: millis(member.spec.progress_timeout),
        client_host: member.spec.client_host.clone(),
        assignor: member.spec.assignor.map_or("", Assignor::name).to_owned(),
        consumer: member.spec.consumer().map(|consumer| ConsumerValue {
            pattern: consumer.pattern.clone(),
            named_topics: consumer.named_topics.iter().map(|topic| number(topic)).collect(),
            rack: consumer.rack.clone(),
            is_suspended: consumer.is_suspended,
        }),
        is_classic: member.spec.is_classic(),
        owned: owned
            .remove(id.as_str())
            .unwrap_or_default()
            .into_iter()
            .map(|(_, topic)| topic)
            .collect(),
    });
    let empty_for_ms = u64::try_from(empty_for.as_millis()).unwrap_or(u64::MAX);
    let members = members.collect();
    GroupValue { epoch: group.epoch, members, empty_for_ms, topics, is_consumer_type: false }
}

/// Restores a group from its record. Its members' timeouts start at `now`.
pub(super) fn restore(now: Duration, value: GroupValue) -> Group {
    let topics = value.topics;
    let name = |number: u32| {
        let topic = usize::try_from(number).ok().and_then(|number| topics.get(number));
        topic.map(|topic| topic.name.clone())
    };
    let members = value.members.into_iter().map(|member| {
        let owned = member.owned.into_iter().filter_map(|entry| {
            let OwnedTopic { topic, partitions, epochs } = entry;
            let topic = name(topic)?;
            let one =
                move |(partition, epoch)| OwnedPartition { topic: topic.clone(), partition, epoch };
            Some(partitions.into_iter().zip(epochs).map(one))
        });
        let owned = owned.flatten();
        let protocol = match member.consumer {
            Some(consumer) => MemberProtocol::Consumer(ConsumerSpec {
                pattern: consumer.pattern,
                named_topics: consumer.named_topics.into_iter().filter_map(name).collect(),
                rack: consumer.rack,
                is_suspended: consumer.is_suspended,
            }),
            None if member.is_classic => MemberProtocol::Classic,
            None => MemberProtocol::Native,
        };
        let spec = JoinSpec {
            protocol,
            assignor: Assignor::from_name(&member.assignor),
            client_host: member.client_host,
            member_id: member.member_id,
            static_id: member.static_id,
            client_id: member.client_id,
            topics: member.topics.into_iter().filter_map(name).collect::<BTreeSet<_>>(),
            session_timeout: Duration::from_millis(member.session_timeout_ms.into()),
            progress_timeout: Duration::from_millis(member.progress_timeout_ms.into()),
        };
        (spec, owned.collect())
    });
    let existing = topics.iter().filter(|topic| !topic.id.is_empty()).map(|topic| {
        let TopicValue { name, id, partitions } = topic.clone();
        (name, Topic { id, partitions })
    });
    Group::restore(now, value.epoch, existing.collect(), members)
}

/// Decodes a key, unless it is from a later version.
fn read_key(key: Option<Bytes>) -> Option<Subject> {
    GroupKey::decode(key?).ok().filter(|key| key.version == VERSION)?.subject
}

/// Decodes a record of a transactional batch into its group, its partition and the offset.
pub(super) fn read_pending(
    producer: ProducerEpoch,
    key: Option<Bytes>,
    value: Option<Bytes>,
) -> Option<(String, TopicPartition, PendingOffset)> {
    let Subject::Offset(OffsetKey { group, topic, partition }) = read_key(key)? else {
        return None;
    };
    let mut value = OffsetValue::decode(value?).ok()?;
    let OffsetTransaction { name, ownership_epoch } = value.transaction.take()?;
    let transaction = TransactionId { name: name.into(), producer };
    let pending = PendingOffset { transaction, offset: committed_offset(value), ownership_epoch };
    Some((group, (topic, partition), pending))
}

/// Decodes a record. One that is undecodable or from a later version is `Other`.
pub(super) fn read(key: Option<Bytes>, value: Option<Bytes>) -> DecodedRecord {
    match read_key(key) {
        Some(Subject::Group(name)) => match value.map(GroupValue::decode) {
            None => DecodedRecord::Group(name, None),
            Some(Ok(value)) => DecodedRecord::Group(name, Some(value)),
            Some(Err(_)) => DecodedRecord::Other,
        },
        Some(Subject::Offset(OffsetKey { group, topic, partition })) => {
            match value.map(OffsetValue::decode).transpose() {
                Ok(value) => {
                    DecodedRecord::Offset(group, (topic, partition), value.map(committed_offset))
                }
                Err(_) => DecodedRecord::Other,
            }
        }
        Some(Subject::Classic(ClassicKey { group, index })) => {
            match value.map(ClassicChunk::decode).transpose() {
                Ok(chunk) => DecodedRecord::ClassicChunk(group, index, chunk),
                Err(_) => DecodedRecord::Other,
            }
        }
        Some(Subject::ShareGroup(name)) => match value.map(ShareGroupValue::decode).transpose() {
            Ok(value) => DecodedRecord::ShareGroup(name, value),
            Err(_) => DecodedRecord::Other,
        },
        Some(Subject::ShareMember(key)) => match value.map(ShareMemberValue::decode).transpose() {
            Ok(value) => DecodedRecord::ShareMember(key, value),
            Err(_) => DecodedRecord::Other,
        },
        Some(Subject::Seen(_)) => match value.map(SeenValue::decode) {
            Some(Ok(value)) => DecodedRecord::MetadataIndex(value.metadata_index),
            None | Some(Err(_)) => DecodedRecord::Other,
        },
        Some(Subject::Coordinator(_)) | None => DecodedRecord::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::super::options::NAME_BYTES_MAX;
    use super::*;

    /// Builds a group of maximum size, with long member and topic names.
    fn large() -> Group {
        let topics: BTreeSet<String> =
            (0..30).map(|n| format!("{n:0>width$}", width = NAME_BYTES_MAX)).collect();
        let mut group = Group::new(u64::MAX - 1_000_000);
        for n in 0..200 {
            let spec = JoinSpec {
                member_id: format!("{n:0>64}"),
                static_id: format!("{n:0>width$}", width = NAME_BYTES_MAX),
                client_id: "c".repeat(128),
                topics: topics.clone(),
                session_timeout: Duration::from_secs(1_800),
                progress_timeout: Duration::from_secs(86_400),
                ..JoinSpec::default()
            };
            group.join(Duration::ZERO, spec);
        }
        let max = partitions_max(&group).unwrap();
        let id = "i".repeat(36);
        group.set_topics(|_| Some(Topic { id: id.clone(), partitions: 1_000_000 }), max);
        assert!(group.unassigned_over_limit() > 0);
        assert_eq!(group.partitions().count(), max);
        group
    }

    #[test]
    fn largest_group_fits_in_its_record() {
        let (_, stored) = group("g", &large(), GroupType::Consumer, Duration::MAX);
        assert!(stored.unwrap().len() <= GROUP_BYTES_MAX);
    }

    #[test]
    fn capacity_does_not_shrink_when_subscribed_topics_are_created() {
        let mut group = Group::new(0);
        let topics = (0..1_000).map(|n| format!("topic-{n}")).collect();
        group.join(Duration::ZERO, JoinSpec { topics, ..JoinSpec::default() });
        let before = partitions_max(&group);
        group.set_topics(|_| Some(Topic { id: "i".repeat(36), partitions: 1 }), usize::MAX);
        assert_eq!(partitions_max(&group), before);
    }

    #[test]
    fn group_record_round_trips() {
        let group = large();
        let before = value(&group, Duration::from_secs(7));
        let restored = restore(Duration::ZERO, before.clone());
        assert_eq!(value(&restored, Duration::from_secs(7)), before);
        assert_eq!(restored.owners, group.owners);
        assert_eq!(restored.topics(), group.topics());
    }

    #[test]
    fn partitions_max_is_none_if_members_alone_overflow_the_record() {
        let mut group = Group::new(0);
        for n in 0..1_000 {
            let spec = JoinSpec {
                member_id: format!("{n:0>64}"),
                static_id: format!("{n:0>width$}", width = NAME_BYTES_MAX),
                client_id: "c".repeat(1_000),
                topics: BTreeSet::from(["orders".to_owned()]),
                session_timeout: Duration::from_secs(10),
                progress_timeout: Duration::from_secs(10),
                ..JoinSpec::default()
            };
            group.join(Duration::ZERO, spec);
        }
        assert_eq!(partitions_max(&group), None);
    }
}
