//! Builds dead letters, and performs the I/O of a queue's relay.

use std::borrow::Cow;

use bytes::Bytes;
use highwater_wire::batch::{BatchBuilder, BatchError, Compression, RecordView};
use highwater_wire::dead_letter::{
    ATTEMPTS, BY_QUEUE, GROUP, LOST, OFFSET, OMITTED, PARTITION, PREFIX, REASON, TIMESTAMP, TOPIC,
    WRITER,
};
use highwater_wire::queue::default_dead_letter_topic;
use highwater_wire::v1;

use super::Dependencies;
use super::leader::Leader;
use super::letter_log::LetterLog;
use super::letter_topic::prepare_for_share_group;
use super::machine::{Definition, Intent, Letter, Queue, RelayResult, RelayStep};
use super::reader::Reader;
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{GroupId, QueueId, SharedView, TopicView};
use crate::error::BrokerError;
use crate::relay::{self, INTENT_BYTES_MAX, RelaySender, Route};

/// Headers with these prefixes are from an earlier dead-lettering, and are replaced.
const PREFIXES: [&str; 2] = [PREFIX, "__dlq.errors."];
/// How much of its key and topic, and of its group and reason, a listed letter shows.
const LISTED_NAME_BYTES: usize = 256;
const LISTED_REASON_BYTES: usize = 1 << 10;

/// Where a queue's dead letters come from.
#[derive(Clone, Copy)]
pub(super) struct Origin<'a> {
    pub(super) queue: &'a Definition,
    pub(super) topic: &'a str,
    pub(super) partition: u32,
}

impl Origin<'_> {
    /// Returns the offset of a dead letter's original, if the letter is from this origin.
    pub(super) fn original_of(&self, letter: &RecordView) -> Option<u64> {
        let is_own = header(letter, GROUP)? == self.queue.name
            && header(letter, WRITER).is_none_or(|writer| writer == BY_QUEUE)
            && header(letter, TOPIC)? == self.topic
            && header(letter, PARTITION)?.parse() == Ok(self.partition);
        header(letter, OFFSET)?.parse().ok().filter(|_| is_own)
    }

    fn headers(&self, letter: &Letter) -> Vec<(&'static str, String)> {
        let (offset, deliveries) = (letter.offset.to_string(), letter.deliveries.to_string());
        let mut headers = vec![
            (REASON, letter.reason.clone()),
            (ATTEMPTS, deliveries.clone()),
            (GROUP, self.queue.name.clone()),
            (WRITER, BY_QUEUE.to_owned()),
            (TOPIC, self.topic.to_owned()),
            (PARTITION, self.partition.to_string()),
            (OFFSET, offset.clone()),
        ];
        if let Some(group) = &self.queue.share_group {
            // KIP-1191.
            headers.extend([
                ("__dlq.errors.topic", self.topic.to_owned()),
                ("__dlq.errors.partition", self.partition.to_string()),
                ("__dlq.errors.offset", offset),
                ("__dlq.errors.group", group.clone()),
                ("__dlq.errors.delivery.count", deliveries),
                ("__dlq.errors.message", letter.reason.clone()),
            ]);
        }
        headers
    }

    /// Builds an intent's batch, with one record for each letter, whether or not its original
    /// still exists. Without `copies_records`, a letter has only the added headers.
    pub(super) fn batch(
        &self,
        route: &Route<u64>,
        letters: &[(Letter, Option<RecordView>)],
        copies_records: bool,
        now_ms: i64,
    ) -> Result<Bytes, BatchError> {
        let mut builder = route.batch_builder(Compression::None);
        for (letter, original) in letters {
            let mut added = self.headers(letter);
            let Some(original) = original else {
                added.push((LOST, "true".to_owned()));
                // A compacted topic needs a key.
                let key = format!("{}/{}/{}", self.topic, self.partition, letter.offset);
                let (key, headers) = (Some(key.into()), Vec::new());
                let empty = RecordView {
                    offset: 0,
                    timestamp_ms: -1,
                    key,
                    value: Some(Bytes::new()),
                    headers,
                };
                push_copy(&mut builder, &empty, &added, now_ms)?;
                continue;
            };
            let empty = RecordView { key: None, value: None, headers: Vec::new(), ..*original };
            let original = if copies_records { original } else { &empty };
            if !copies_records {
                added.push((OMITTED, "true".to_owned()));
            }
            if push_with_failure_time(&mut builder, original, &added, now_ms).is_ok() {
                continue;
            }
            // A record at the limits of the batch format has no room for more headers.
            push_copy(&mut builder, original, &added, now_ms)
                .or_else(|_| push_copy(&mut builder, original, &[], now_ms))?;
        }
        builder.build()
    }
}

fn header<'a>(record: &'a RecordView, name: &str) -> Option<&'a str> {
    let (_, value) = record.headers.iter().rfind(|(key, _)| key == name.as_bytes())?;
    std::str::from_utf8(value.as_deref()?).ok()
}

/// Describes a queue's or a group's letter in `partition` of its dead-letter topic.
pub fn describe_letter(partition: u32, letter: &RecordView) -> v1::DeadLetter {
    let text = |name| header(letter, name).unwrap_or_default();
    let prefix = |name, bytes| text(name)[..text(name).floor_char_boundary(bytes)].to_owned();
    let original = text(PARTITION).parse().ok().zip(text(OFFSET).parse().ok());
    v1::DeadLetter {
        partition,
        offset: letter.offset,
        key: letter.key.as_ref().map(|key| key.iter().copied().take(LISTED_NAME_BYTES).collect()),
        original_topic: prefix(TOPIC, LISTED_NAME_BYTES),
        original: original.map(|(partition, offset)| v1::QueueOffset { partition, offset }),
        group: prefix(GROUP, LISTED_REASON_BYTES),
        attempts: text(ATTEMPTS).parse().unwrap_or(0),
        reason: prefix(REASON, LISTED_REASON_BYTES),
        timestamp_ms: letter.timestamp_ms,
        value: None,
        is_of_queue: header(letter, WRITER).map(|writer| writer == BY_QUEUE),
    }
}

/// Returns the timestamp of a letter's original, which a published copy must have again.
pub fn original_timestamp_ms(letter: &RecordView) -> i64 {
    let saved = header(letter, TIMESTAMP).and_then(|text| text.parse().ok());
    saved.filter(|ms| *ms >= 0).unwrap_or(letter.timestamp_ms)
}

/// Whether a letter lacks the contents of its original.
pub(super) fn is_placeholder(letter: &RecordView) -> bool {
    header(letter, LOST).or_else(|| header(letter, OMITTED)).is_some()
}

/// Whether `record`, which is at the offset that a letter names, is still that letter's original.
pub(super) fn is_letter_of(letter: &RecordView, record: &RecordView) -> bool {
    match header(letter, OMITTED) {
        Some(_) => record.timestamp_ms < 0 || record.timestamp_ms == original_timestamp_ms(letter),
        None => (&record.key, &record.value) == (&letter.key, &letter.value),
    }
}

/// Whether a queue's letters contain their originals. A share group can turn that off (KIP-1191).
fn copies_records(view: &SharedView, queue: &Definition) -> bool {
    queue.share_group.as_ref().is_none_or(|group| view.group_config(group).copies_records())
}

/// Adds a letter whose timestamp is `now_ms`, and saves that of `original` in a header.
fn push_with_failure_time(
    builder: &mut BatchBuilder,
    original: &RecordView,
    added: &[(&str, String)],
    now_ms: i64,
) -> Result<(), BatchError> {
    let mut added = added.to_vec();
    added.push((TIMESTAMP, original.timestamp_ms.to_string()));
    push_copy(builder, &RecordView { timestamp_ms: now_ms, ..original.clone() }, &added, now_ms)
}

/// Adds a copy of `record`. If `added` is not empty, it replaces the record's dead-letter headers.
pub(super) fn push_copy(
    builder: &mut BatchBuilder,
    record: &RecordView,
    added: &[(&str, String)],
    now_ms: i64,
) -> Result<(), BatchError> {
    let is_replaced =
        |key: &str| !added.is_empty() && PREFIXES.iter().any(|it| key.starts_with(it));
    let own =
        record.headers.iter().map(|(key, value)| (String::from_utf8_lossy(key), value.as_deref()));
    let own: Vec<(Cow<'_, str>, _)> = own.filter(|(key, _)| !is_replaced(key)).collect();
    let own = own.iter().map(|(key, value)| (&**key, *value));
    let added = added.iter().map(|(key, value)| (*key, Some(value.as_bytes())));
    let headers: Vec<_> = own.chain(added).collect();
    // A negative timestamp means that there is none, and may be too far from the batch's others.
    let timestamp_ms = if record.timestamp_ms < 0 { now_ms } else { record.timestamp_ms };
    builder.push(timestamp_ms, record.key.as_deref(), record.value.as_deref(), &headers)
}

/// Returns the partition of `topic` that gets a source partition's dead letters, and its Raft
/// group. It stays the `current` one, so that redrive finds all letters in one place.
pub(super) fn target_in(
    topic: &TopicView,
    source: u32,
    current: Option<GroupId>,
) -> Option<(u32, GroupId)> {
    let mut targets = (0..).zip(topic.partitions.iter().map(|partition| partition.group));
    let index = (source as usize).checked_rem(topic.partitions.len())?;
    targets.clone().find(|(_, group)| Some(*group) == current).or_else(|| targets.nth(index))
}

/// Returns a future that performs one step of a queue's relay.
pub(super) fn perform<'a>(
    leader: &'a Leader,
    queue: &Queue,
    step: RelayStep,
) -> impl Future<Output = RelayResult> + use<'a> {
    let (id, definition, route) = (queue.id(), queue.definition().clone(), queue.relay_route());
    async move {
        let reader = leader.new_reader();
        let result = match step {
            RelayStep::Prepare(offsets) => {
                prepare(leader, id, &definition, reader, route, offsets).await
            }
            RelayStep::Send { target, metadata_index, route, letters } => {
                let view = leader.deps().node.shared_view();
                if view.metadata_index >= metadata_index && view.topics.locate(target).is_none() {
                    return RelayResult::TargetDeleted;
                }
                match follow_recovery(leader, id, target).await {
                    Ok(()) => send(leader, &definition, reader, target, &route, letters).await,
                    Err(error) => Err(error),
                }
            }
        };
        result.unwrap_or_else(|error| {
            tracing::debug!(queue = definition.name, %error, "cannot copy dead letters; will retry");
            RelayResult::Failed
        })
    }
}

/// Checks permissions and the dead-letter topic's rules, which the relay does not apply.
async fn prepare(
    leader: &Leader,
    id: QueueId,
    queue: &Definition,
    mut reader: Reader,
    route: Option<(GroupId, i64)>,
    candidates: Vec<u64>,
) -> Result<RelayResult, BrokerError> {
    let (node, name) = (&leader.deps().node, &queue.settings.dead_letter_topic);
    if node.may_enforce_access() {
        node.confirm_metadata().await?;
    }
    let view = node.shared_member_view()?;
    let latest = view.queues.get(&queue.name).filter(|it| it.id == id);
    let Some(latest) = latest.filter(|it| it.settings.dead_letter_topic == *name) else {
        // The driver has not applied a change to the queue yet.
        return Ok(RelayResult::Failed);
    };
    if let Err(denied) = latest.dead_letter_flow().authorize(&view.access) {
        let (why, count) = (denied.to_string(), candidates.len());
        tracing::warn!(
            queue = queue.name,
            why,
            count,
            "failed events are stuck, not dead-lettered"
        );
        leader.deps().metrics.denied(denied.right.name());
        return Ok(RelayResult::Denied { offsets: candidates, why });
    }
    let reject_all = |why: String| {
        let rejected = candidates.iter().map(|offset| (*offset, why.clone())).collect();
        Ok(RelayResult::Prepared { intent: None, rejected })
    };
    if queue.share_group.is_some()
        && let Some(why) = prepare_for_share_group(node, &view, latest).await?
    {
        return reject_all(why);
    }
    // The topic may just have been created.
    let view = node.shared_view();
    let current = leader.call(latest.id, |queue| queue.letter_group()).await?.value;
    let found = view.topics.get(name.as_str());
    let target = found.and_then(|topic| target_in(topic, leader.partition, current));
    let Some((topic, (_, target))) = found.zip(target) else {
        return reject_all(format!("topic '{name}' does not exist"));
    };
    match node.confirm_writable(name).await {
        Err(error) if !error.is_retriable() => return reject_all(error.to_string()),
        checked => checked?,
    }
    if current != Some(target) {
        let Some(log) = LetterLog::open(leader.deps(), target).await? else {
            return Ok(RelayResult::Failed);
        };
        leader.call(latest.id, |queue| queue.begin_letters(target, Some(log.offsets.end))).await?;
    }
    let (config, copies) = (TopicConfig::read(&topic.config), copies_records(&view, queue));
    // Older releases created this topic with its source's limit of that time.
    let is_own_topic = *name == default_dead_letter_topic(&queue.name);
    let bytes_max = if is_own_topic { usize::MAX } else { config.record_bytes_max as usize };
    let (mut offsets, mut rejected, mut bytes) = (Vec::new(), Vec::new(), 0);
    for offset in candidates {
        let record = reader.record(offset).await?;
        let size = record.as_ref().map_or(0, |it| it.payload_bytes() + 10 * it.headers.len());
        match record {
            Some(record) if copies && record.payload_bytes() > bytes_max => {
                rejected.push((offset, format!("it exceeds max.message.bytes of topic '{name}'")));
            }
            Some(record) if config.compact && !(copies && record.key.is_some()) => {
                rejected.push((offset, format!("the compacted topic '{name}' needs a key")));
            }
            _ if !offsets.is_empty() && bytes + size > INTENT_BYTES_MAX => break,
            _ => {
                bytes += size;
                offsets.push(offset);
            }
        }
    }
    let producer_id = match route.filter(|(current, _)| *current == target) {
        Some((_, producer_id)) => producer_id,
        None if offsets.is_empty() => return Ok(RelayResult::Prepared { intent: None, rejected }),
        None => relay::allocate_queue_producer_id(node, id).await?,
    };
    let intent = Intent { target, metadata_index: view.metadata_index, producer_id, offsets };
    Ok(RelayResult::Prepared { intent: Some(intent), rejected })
}

/// Makes sure that no letter arrives at a closed offset, where it would be hidden. That can happen
/// only if a recovery has truncated the dead-letter partition.
async fn follow_recovery(leader: &Leader, id: QueueId, target: GroupId) -> Result<(), BrokerError> {
    if leader.deps().node.shared_view().log_history.recovery_epoch(target) == 0 {
        return Ok(());
    }
    let Some(log) = LetterLog::open(leader.deps(), target).await? else { return Ok(()) };
    let end = log.offsets.end;
    let called = leader.call(id, |queue| queue.forget_letters_from(target, end)).await?;
    leader.wait_for_commit(called.awaited_entry).await
}

async fn send(
    leader: &Leader,
    queue: &Definition,
    mut reader: Reader,
    target: GroupId,
    route: &Route<u64>,
    letters: Vec<Letter>,
) -> Result<RelayResult, BrokerError> {
    let Dependencies { node, calls, clock, metrics, .. } = leader.deps();
    let mut with_originals = Vec::with_capacity(letters.len());
    for letter in letters {
        let original = reader.record(letter.offset).await?;
        with_originals.push((letter, original));
    }
    let origin = Origin { queue, topic: &leader.topic, partition: leader.partition };
    let copies = copies_records(&node.shared_view(), queue);
    let batch = origin.batch(route, &with_originals, copies, clock.wall_ms())?;
    let sender = RelaySender::new(node.clone(), calls.clone(), metrics.clone());
    Ok(RelayResult::Sent(sender.send(target, batch).await))
}
