//! Returns a partition's dead letters to their queue.
//!
//! Each reopening shares an entry with the record of the processed letters, so a crash repeats
//! nothing. A letter whose original is gone stays unprocessed, for a later call that republishes.

use std::ops::Range;
use std::time::Duration;

use highwater_proto::batch::{BatchBuilder, BatchLimits, Compression, RecordView};
use highwater_proto::internal::RedrivenLetters;
use highwater_proto::v1::{self, position::At};

use super::dead_letters::{Origin, is_placeholder, push_copy, target_in};
use super::machine::{Queue, Reopening};
use super::partition::QueuePartition;
use super::reader::{Reader, offset_of};
use crate::cluster::topic_config::TimestampPolicy;
use crate::cluster::{GroupId, TopicView};
use crate::error::BrokerError;
use crate::replica::queue_limits::REDRIVEN_RANGES_MAX;
use crate::replica::{Conditions, MaySync, OffsetSet, stamp_idempotency_key};

/// A call that has made progress ends after this long, well within the deadline of a peer's call.
const TIME_MAX: Duration = Duration::from_secs(2);
/// The backoff while a message's state is changing.
const BUSY_BACKOFF: Duration = Duration::from_millis(5);

/// The partition that holds the dead letters.
enum Letters {
    Local(Box<Reader>),
    Remote { address: String, request: v1::FetchRequest },
}

/// One call.
struct Redrive<'a> {
    source: &'a QueuePartition,
    originals: Reader,
    /// The Raft group of the dead letters' partition.
    group: GroupId,
    /// Its offsets that need no more attention.
    processed: OffsetSet,
    republishes: bool,
    ends_at: Duration,
    response: v1::QueueServiceRedriveResponse,
}

/// What became of a letter.
enum Outcome {
    Processed,
    Missing,
    /// It was not tried, and the call must end.
    Postponed,
}

impl QueuePartition {
    /// Returns at most `count_max` dead letters, oldest first. If an original is gone, `republish`
    /// appends the letter to the partition instead.
    pub(crate) async fn redrive(
        &self,
        count_max: u32,
        republish: bool,
    ) -> Result<v1::QueueServiceRedriveResponse, BrokerError> {
        let (leader, resources) = (&self.leader, self.resources().await?);
        let _exclusive = resources.redrive.lock().await;
        let read =
            |it: &mut Queue| (it.definition().clone(), it.relay_route(), it.redriven().cloned());
        let (definition, route, redriven) = self.call(read).await?;
        let view = leader.deps().node.shared_member_view()?;
        let topic = view.topics.get(definition.settings.dead_letter_topic.as_str());
        let current = route.map(|(target, _)| target);
        let target = topic.and_then(|topic| target_in(topic, leader.partition, current));
        let Some((topic, (partition, group))) = topic.zip(target) else {
            return Ok(Default::default());
        };
        let (letters, offsets) = self.open_letters(topic, partition).await?;
        let redriven = redriven.filter(|redriven| redriven.group == group).unwrap_or_default();
        let deleted = std::iter::once(0..offsets.start);
        let mut redrive = Redrive {
            source: self,
            originals: leader.new_reader(),
            group,
            processed: OffsetSet::decode(&redriven.offsets).chain(deleted).collect(),
            republishes: republish,
            ends_at: leader.now().monotonic + TIME_MAX,
            response: Default::default(),
        };
        let origin =
            Origin { queue: &definition, topic: &leader.topic, partition: leader.partition };
        redrive.run(origin, letters, offsets.end, count_max.into()).await?;
        let redriven = redrive.redriven(0..0);
        self.commit(|queue| queue.set_redriven(redriven)).await?;
        Ok(redrive.response)
    }

    /// Returns a reader of a partition on any node, and the offsets that it has now. Letters that
    /// fail again during the call lie beyond them.
    async fn open_letters(
        &self,
        topic: &TopicView,
        partition: u32,
    ) -> Result<(Letters, Range<u64>), BrokerError> {
        let deps = self.leader.deps();
        let leader = match deps.node.route(&topic.name, &topic.id, partition) {
            Ok((_, handle)) => {
                let offsets =
                    handle.log_start_offset()..handle.end_offset().await.map_err(unreadable)?;
                let reader = Reader::new(handle, topic.name.clone(), deps.tasks.clone());
                return Ok((Letters::Local(Box::new(reader)), offsets));
            }
            Err(BrokerError::NotLeader { leader: Some(leader) }) => leader,
            Err(error) => return Err(unreadable(error)),
        };
        let address =
            deps.node.shared_view().nodes.get(&leader).map(|it| it.internal_address.clone());
        let address = address.ok_or_else(|| unreadable("its leader is unknown"))?;
        let request = v1::FetchRequest {
            topic: topic.name.clone(),
            topic_id: topic.id.clone(),
            partition,
            position: Some(v1::Position { at: Some(At::End(Default::default())) }),
            format: v1::FetchFormat::Records.into(),
            ..v1::FetchRequest::default()
        };
        let end = deps.calls.forward_fetch(&address, request.clone()).await.map_err(unreadable)?;
        let offsets = end.log_start_offset.cast_unsigned()..end.next_offset.cast_unsigned();
        Ok((Letters::Remote { address, request }, offsets))
    }

    /// Returns some records from `from` on, and the offset after them.
    async fn read_letters(
        &self,
        letters: &mut Letters,
        from: u64,
    ) -> Result<(Vec<RecordView>, u64), BrokerError> {
        let (address, mut request) = match letters {
            Letters::Local(reader) => {
                let found = reader.records(from).await.map_err(unreadable)?;
                return Ok(found.map_or((Vec::new(), from), |it| (it.records.to_vec(), it.end)));
            }
            Letters::Remote { address, request } => (address, request.clone()),
        };
        request.position = Some(v1::Position { at: Some(At::Offset(from.cast_signed())) });
        let page =
            self.leader.deps().calls.forward_fetch(address, request).await.map_err(unreadable)?;
        let record = |v1::FetchedRecord { offset, timestamp_ms, key, value, headers }| {
            let headers = headers.into_iter().map(|it| (it.key.into(), it.value)).collect();
            RecordView { offset, timestamp_ms, key, value, headers }
        };
        Ok((page.records.into_iter().map(record).collect(), page.next_offset.cast_unsigned()))
    }
}

/// The caller would take `NotLeader` to refer to the queue's partition.
fn unreadable(cause: impl std::fmt::Display) -> BrokerError {
    BrokerError::NotReady { why: format!("cannot read the dead-letter topic: {cause}") }
}

impl Redrive<'_> {
    async fn run(
        &mut self,
        origin: Origin<'_>,
        mut letters: Letters,
        end: u64,
        count_max: u64,
    ) -> Result<(), BrokerError> {
        // Other queues' letters after a missing one stay unprocessed too, so that a run of missing
        // letters is a single range.
        let (mut from, mut follows_missing) = (self.processed.next_absent(0), false);
        while from < end {
            let (records, next) = self.source.read_letters(&mut letters, from).await?;
            if next <= from {
                break;
            }
            let processed_before = self.processed.len();
            for letter in records.iter().filter(|letter| offset_of(letter) < end) {
                let offset = offset_of(letter);
                let Some(original) = origin.original_of(letter) else { continue };
                if self.processed.contains(offset) {
                    continue;
                }
                if !follows_missing {
                    self.processed.insert(from..offset);
                }
                if self.processed.range_count() >= REDRIVEN_RANGES_MAX && follows_missing {
                    return Ok(());
                }
                let outcome = match self.returned() >= count_max {
                    true => Outcome::Postponed,
                    false => self.process(letter, original).await?,
                };
                match outcome {
                    Outcome::Processed => (from, follows_missing) = (offset, false),
                    Outcome::Missing => follows_missing = true,
                    Outcome::Postponed => {
                        self.response.has_more = true;
                        return Ok(());
                    }
                }
            }
            if !follows_missing {
                self.processed.insert(from..next.min(end));
            }
            from = self.processed.next_absent(next);
            if from < end && self.is_late() && self.processed.len() > processed_before {
                self.response.has_more = true;
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn returned(&self) -> u64 {
        self.response.reopened + self.response.republished
    }

    fn is_late(&self) -> bool {
        self.source.leader.now().monotonic >= self.ends_at
    }

    /// Returns the stored form of the processed offsets, with `offsets` added.
    fn redriven(&self, offsets: Range<u64>) -> RedrivenLetters {
        let processed: OffsetSet = self.processed.ranges().chain([offsets]).collect();
        RedrivenLetters { group: self.group, offsets: processed.encode() }
    }

    async fn process(
        &mut self,
        letter: &RecordView,
        original: u64,
    ) -> Result<Outcome, BrokerError> {
        let offsets = offset_of(letter)..offset_of(letter) + 1;
        let redriven = self.redriven(offsets.clone());
        // The letter may be from an earlier topic or queue with the same name.
        let stored = self.originals.record(original).await?;
        let exists = stored.is_some_and(|it| (&it.key, &it.value) == (&letter.key, &letter.value));
        match if exists { self.reopen(original, &redriven).await? } else { Reopening::Gone } {
            Reopening::Open => self.response.reopened += 1,
            Reopening::Full if self.returned() == 0 => {
                return Err(self.source.call(|queue| queue.too_many_unacknowledged()).await?);
            }
            Reopening::Full | Reopening::Busy => return Ok(Outcome::Postponed),
            Reopening::Gone if is_placeholder(letter) => self.response.lost += 1,
            Reopening::Gone if !self.republishes => {
                self.response.missing += 1;
                return Ok(Outcome::Missing);
            }
            Reopening::Gone if self.is_late() && self.returned() > 0 => {
                return Ok(Outcome::Postponed);
            }
            Reopening::Gone => {
                self.republish(letter).await?;
                self.source.call(|queue| queue.set_redriven(redriven)).await?;
                self.response.republished += 1;
            }
        }
        self.processed.insert(offsets);
        Ok(Outcome::Processed)
    }

    async fn reopen(
        &self,
        original: u64,
        redriven: &RedrivenLetters,
    ) -> Result<Reopening, BrokerError> {
        loop {
            let reopen = |queue: &mut Queue| {
                let reopening = queue.reopen(original);
                if reopening == Reopening::Open {
                    queue.set_redriven(redriven.clone());
                }
                reopening
            };
            match self.source.call(reopen).await? {
                Reopening::Busy if !self.is_late() => tokio::time::sleep(BUSY_BACKOFF).await,
                reopening => return Ok(reopening),
            }
        }
    }

    /// Appends a letter to the queue's partition. Its idempotency key covers a crash before the
    /// letter is stored as processed.
    async fn republish(&self, letter: &RecordView) -> Result<(), BrokerError> {
        let leader = &self.source.leader;
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_topic_limits(BatchLimits::CEILING);
        push_copy(&mut builder, letter, &[], leader.now().wall_ms)?;
        let key = format!("redrive\n{}\n{}\n{}", self.source.id, self.group, letter.offset);
        let (batch, header) = stamp_idempotency_key(&builder.build()?, &key)?;
        let topic = leader.deps().node.topic(&leader.topic, &leader.topic_id)?;
        let conditions = Conditions {
            leader_epoch: Some(leader.epoch),
            stamps_append_time: TimestampPolicy::read(&topic.config)
                == TimestampPolicy::LogAppendTime,
            ..Conditions::default()
        };
        leader
            .handle
            .append_with(batch, &header, v1::Acks::QuorumFsync, conditions, MaySync::No)?
            .await?;
        Ok(())
    }
}
