//! A model of a Kafka cluster and its clients, which also records what was committed when.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use highwater_wire::batch::{self, BatchBuilder, Compression, MarkerBatch};
use rand::RngExt;

use super::connection::Connection;
use super::{Bug, Handle, World};
use crate::mirrors::source::{
    BrokerId, FetchConnection, Fetched, GroupOffset, LogBound, SourceCall, SourceCluster,
    SourceEpochEnd, SourceError, SourceErrorKind, SourceGroup, SourceLeader, SourceMetadata,
    SourceResult, SourceSetting, SourceTopic, SourceTopicId, Sources, TopicPartition,
};

/// The topic that the groups read. It gains a second partition.
pub(super) const INPUT: &str = "input";
/// The topic with transactions.
const OUTPUT: &str = "output";
/// A topic that appears later, and may be truncated, rolled back or re-created.
const FRAGILE: &str = "fragile";
pub(super) const GROUP: &str = "billing";
/// A group that also commits in the target.
pub(super) const LOCAL_GROUP: &str = "reports";
const PRODUCER_ID: i64 = 7;
/// How long the last transaction stays open after its producer has gone.
const TRANSACTION_TIMEOUT_MS: i64 = 3_000;

pub(super) fn encode(values: &[u64], is_transactional: bool) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    if is_transactional {
        builder.set_producer(PRODUCER_ID, 0, 0);
        builder.set_transactional(true);
    }
    for value in values {
        builder.push(1, None, Some(&value.to_be_bytes()), &[]).expect("a record fits");
    }
    builder.build().expect("a batch builds")
}

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub(super) start: u64,
    end: u64,
    epoch: i32,
    /// The epoch and the bytes of each batch, by the offset after it.
    batches: BTreeMap<u64, (i32, Bytes)>,
    /// Each committed record's value and commit time, including records below `start`.
    pub(super) committed: BTreeMap<u64, (u64, i64)>,
    /// The offsets and values of the open transaction.
    open: Vec<(u64, u64)>,
    /// The first offset of each aborted transaction, by its marker's.
    aborted: BTreeMap<u64, u64>,
}

impl Log {
    pub(super) fn bound(&self, bound: LogBound) -> u64 {
        match bound {
            LogBound::Start => self.start,
            LogBound::Stable => self.open.first().map_or(self.end, |(offset, _)| *offset),
            LogBound::HighWatermark => self.end,
        }
    }

    /// Every second election moves the leadership to the other of two brokers.
    pub(super) fn leader(&self) -> SourceLeader {
        SourceLeader { broker: self.epoch / 2 % 2, epoch: self.epoch }
    }

    fn push(&mut self, batch: &[u8], offsets: u64) {
        let prefix = batch::stamped_prefix(batch, self.end.cast_signed(), self.epoch);
        self.end += offsets;
        let stamped = [&prefix[..], &batch[prefix.len()..]].concat();
        self.batches.insert(self.end, (self.epoch, stamped.into()));
    }

    fn end_transaction(&mut self, is_commit: bool, now_ms: i64) {
        let open = std::mem::take(&mut self.open);
        let Some(&(first, _)) = open.first() else { return };
        match is_commit {
            true => self.committed.extend(open.iter().map(|&(at, value)| (at, (value, now_ms)))),
            false => _ = self.aborted.insert(self.end, first),
        }
        let marker = MarkerBatch {
            producer_id: PRODUCER_ID,
            producer_epoch: 0,
            is_commit,
            coordinator_epoch: 0,
        };
        self.push(&marker.encode(1), 1);
    }

    /// Elects a leader that lacks the last batch.
    fn lose_last_batch(&mut self) {
        self.epoch += 1;
        self.remove_last_batch();
    }

    fn remove_last_batch(&mut self) {
        let end = self.batches.keys().nth_back(1).copied().unwrap_or(0);
        if end >= self.start {
            self.end = end;
            self.batches.pop_last();
            self.committed.retain(|offset, _| *offset < end);
        }
    }

    pub(super) fn epoch_end(&self, epoch: i32) -> SourceEpochEnd {
        let last = self.batches.iter().rev().find(|(_, (it, _))| *it <= epoch);
        let (end_offset, epoch) = last.map_or((0, epoch), |(end, (epoch, _))| (*end, *epoch));
        SourceEpochEnd { epoch, end_offset }
    }

    pub(super) fn fetch(&self, from: u64, batches_max: usize) -> SourceResult<Fetched> {
        if !(self.start..=self.end).contains(&from) {
            return Err(SourceError::new(SourceErrorKind::OffsetOutOfRange, "out of range"));
        }
        let (stable_offset, mut records) = (self.bound(LogBound::Stable), BytesMut::new());
        let stable = self.batches.range(from + 1..).take_while(|(end, _)| **end <= stable_offset);
        stable.take(batches_max).for_each(|(_, (_, batch))| records.extend_from_slice(batch));
        let aborted = self.aborted.range(from..).map(|(_, first)| (*first, PRODUCER_ID)).collect();
        let (log_start_offset, high_watermark) = (self.start, self.end);
        Ok(Fetched { log_start_offset, stable_offset, high_watermark, aborted, records })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) id: SourceTopicId,
    pub(super) logs: Vec<Log>,
}

#[derive(Debug, Default)]
pub(super) struct SourceModel {
    pub(super) topics: BTreeMap<&'static str, Topic>,
    /// What topics held before they were truncated, rolled back or re-created.
    pub(super) former: Vec<Topic>,
    /// When each topic was last rolled back, by its ID.
    pub(super) rolled_back_ms: BTreeMap<SourceTopicId, i64>,
    /// A restart ends all connections.
    pub(super) restarts: u64,
    /// The offset that every group committed in the first partition of [`INPUT`], by time.
    pub(super) commits: BTreeMap<i64, u64>,
    /// Whether the groups are missing from the list, as they are between coordinators.
    pub(super) omits_groups: bool,
    last_id: u64,
    down_until_ms: i64,
    abandoned_at_ms: Option<i64>,
}

impl SourceModel {
    pub(super) fn new() -> Self {
        let mut source = Self::default();
        source.create(INPUT);
        source.create(OUTPUT);
        source
    }

    fn create(&mut self, name: &'static str) {
        self.last_id += 1;
        let topic =
            Topic { id: u128::from(self.last_id).to_be_bytes(), logs: vec![Log::default()] };
        self.former.extend(self.topics.insert(name, topic));
    }

    fn logs(&mut self, name: &str) -> &mut Vec<Log> {
        &mut self.topics.get_mut(name).expect("the topic exists").logs
    }

    pub(super) fn publish(
        &mut self,
        name: &str,
        index: usize,
        is_transactional: bool,
        now_ms: i64,
    ) {
        let values = [self.last_id + 1, self.last_id + 2];
        self.last_id += 2;
        let log = &mut self.logs(name)[index];
        let records = (log.end..).zip(values);
        match is_transactional {
            true => log.open.extend(records),
            false => log.committed.extend(records.map(|(at, value)| (at, (value, now_ms)))),
        }
        log.push(&encode(&values, is_transactional), 2);
    }

    pub(super) fn topic(&self, name: &str) -> SourceResult<&Topic> {
        self.topics.get(name).ok_or_else(unknown_topic)
    }

    pub(super) fn log(&self, id: SourceTopicId, index: usize) -> SourceResult<&Log> {
        let topic = self.topics.values().find(|topic| topic.id == id);
        topic.map(|topic| &topic.logs[index]).ok_or_else(unknown_topic)
    }

    /// The metadata of an offset is its commit time.
    fn offsets(&self) -> Vec<GroupOffset> {
        Vec::from_iter(self.commits.last_key_value().map(|(at_ms, &offset)| GroupOffset {
            topic: INPUT.into(),
            partition: 0,
            offset,
            metadata: at_ms.to_string(),
        }))
    }
}

fn unknown_topic() -> SourceError {
    SourceError::new(SourceErrorKind::UnknownTopic, "no such topic")
}

impl World {
    /// Takes at most one action, so that the time orders all commits.
    pub(super) fn run_source(&mut self) {
        let Self { source, random, events, .. } = self;
        let now_ms = self.now_ms;
        let name = [INPUT, OUTPUT, FRAGILE][random.random_range(0..source.topics.len())];
        let index = random.random_range(0..source.logs(name).len());
        let is_at_risk = self.is_faulty && name == FRAGILE;
        match random.random_range(0..2_000) {
            0..120 => source.publish(name, index, false, now_ms),
            120..150 => source.publish(OUTPUT, 0, true, now_ms),
            150..190 => source.logs(OUTPUT)[0].end_transaction(random.random_bool(0.6), now_ms),
            190..260 => {
                // Groups also rewind, and commit beyond the end.
                let end = source.logs(INPUT)[0].end;
                source.commits.insert(now_ms, random.random_range(end.saturating_sub(6)..end + 4));
            }
            260..270 => {
                let log = &mut source.logs(name)[index];
                log.start = random.random_range(log.start..=log.bound(LogBound::Stable));
            }
            270..280 => source.logs(name)[index].epoch += 1,
            280..284 if source.topics.len() == 2 => source.create(FRAGILE),
            284..286 => source.logs(INPUT).resize(2, Log::default()),
            286..288 if self.is_faulty => {
                source.down_until_ms = now_ms + random.random_range(0..1_500)
            }
            288..290 if is_at_risk => {
                source.former.push(source.topics[FRAGILE].clone());
                source.logs(FRAGILE)[0].lose_last_batch();
                source.publish(FRAGILE, 0, false, now_ms);
                events.push("source logs truncated");
            }
            290 if is_at_risk => {
                source.create(FRAGILE);
                events.push("source topics re-created");
            }
            291..294 if is_at_risk => self.roll_back_source(),
            _ => {}
        }
    }

    /// Restarts the source with an earlier state of [`FRAGILE`], whose leader epoch repeats. Its log
    /// becomes shorter, as long as it was, or longer.
    fn roll_back_source(&mut self) {
        let Self { source, random, events, .. } = self;
        let former = source.topics[FRAGILE].clone();
        source.rolled_back_ms.insert(former.id, self.now_ms);
        source.former.push(former);
        for _ in 0..random.random_range(1..4) {
            source.logs(FRAGILE)[0].remove_last_batch();
        }
        for _ in 0..random.random_range(0..6) {
            source.publish(FRAGILE, 0, false, self.now_ms);
        }
        source.restarts += u64::from(self.bug != Some(Bug::RollbackUnchecked));
        events.push("source logs rolled back");
    }

    /// Stops the clients, which leave committed records behind an open transaction.
    pub(super) fn wind_down_source(&mut self, stays_open: bool) {
        let (source, now_ms) = (&mut self.source, self.now_ms);
        let abandoned_at_ms = *source.abandoned_at_ms.get_or_insert(now_ms);
        if now_ms == abandoned_at_ms {
            source.publish(OUTPUT, 0, true, now_ms);
            source.publish(OUTPUT, 0, false, now_ms);
        } else if !stays_open && now_ms > abandoned_at_ms + TRANSACTION_TIMEOUT_MS {
            source.logs(OUTPUT)[0].end_transaction(false, now_ms);
        }
    }
}

impl Handle {
    /// Reads the source at some instant between a request and its response.
    pub(super) fn read_source<'a, T: Send + 'a>(
        &'a self,
        read: impl FnOnce(&SourceModel) -> T + Send + 'a,
    ) -> SourceCall<'a, T> {
        Box::pin(async move {
            let has_arrived = self.transmit().await;
            let response = {
                let world = self.lock();
                (has_arrived && world.now_ms >= world.source.down_until_ms)
                    .then(|| read(&world.source))
            };
            let has_returned = self.transmit().await;
            let unreachable = || SourceError::new(SourceErrorKind::Unreachable, "no response");
            response.filter(|_| has_returned).ok_or_else(unreachable)
        })
    }
}

impl Sources for Handle {
    fn open(&self, _name: &str, _cluster_id: Option<&str>) -> SourceResult<Arc<dyn SourceCluster>> {
        Ok(Arc::new(self.clone()))
    }
}

impl SourceCluster for Handle {
    fn metadata<'a>(&'a self, topics: Option<&'a [String]>) -> SourceCall<'a, SourceMetadata> {
        let response = self.read_source(move |source| {
            let all: Vec<String> = source.topics.keys().map(|name| (*name).to_owned()).collect();
            let describe = |topic: &Topic| SourceTopic {
                id: topic.id,
                is_internal: false,
                leaders: topic.logs.iter().map(|log| Some(log.leader())).collect(),
            };
            let names = topics.unwrap_or(&all).iter();
            let topics =
                names.map(|name| (name.clone(), source.topic(name).map(describe))).collect();
            SourceMetadata { topics, ..SourceMetadata::default() }
        });
        Box::pin(async move {
            let metadata = response.await?;
            if let Some(node) = self.node {
                self.lock().observe_metadata(node, &metadata);
            }
            Ok(metadata)
        })
    }

    fn topic_configs<'a>(
        &'a self,
        topics: &'a [String],
    ) -> SourceCall<'a, Vec<SourceResult<Vec<SourceSetting>>>> {
        let (name, value) = ("cleanup.policy".to_owned(), "delete".to_owned());
        let setting = SourceSetting { name, value, is_default: false, is_topic_override: true };
        self.read_source(move |_| vec![Ok(vec![setting]); topics.len()])
    }

    fn list_offsets<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
        mut bound: LogBound,
    ) -> SourceCall<'a, Vec<SourceResult<u64>>> {
        if bound == LogBound::HighWatermark && self.lock().bug == Some(Bug::StableOffsetAsWatermark)
        {
            bound = LogBound::Stable;
        }
        self.read_source(move |source| {
            let offset = |(name, index): &TopicPartition| {
                source.topic(name).map(|topic| topic.logs[*index as usize].bound(bound))
            };
            partitions.iter().map(offset).collect()
        })
    }

    fn groups(&self) -> SourceCall<'_, BTreeMap<SourceGroup, bool>> {
        let groups =
            [(GROUP, false), (LOCAL_GROUP, false), ("jobs", true)].map(|(name, is_share_group)| {
                (SourceGroup { name: name.into(), is_share_group }, false)
            });
        self.read_source(
            move |source| if source.omits_groups { BTreeMap::new() } else { groups.into() },
        )
    }

    fn queues(&self) -> SourceCall<'_, Vec<String>> {
        self.read_source(|_| Vec::new())
    }

    fn committed_offsets<'a>(
        &'a self,
        groups: &'a [String],
        _require_stable: bool,
    ) -> SourceCall<'a, Vec<SourceResult<Vec<GroupOffset>>>> {
        self.read_source(move |source| vec![Ok(source.offsets()); groups.len()])
    }

    fn share_offsets<'a>(
        &'a self,
        groups: &'a [String],
    ) -> SourceCall<'a, Vec<SourceResult<Vec<GroupOffset>>>> {
        self.committed_offsets(groups, false)
    }

    fn connect(&self, broker: BrokerId) -> SourceCall<'_, Box<dyn FetchConnection>> {
        self.read_source(move |source| {
            Box::new(Connection::new(self.clone(), broker, source.restarts))
                as Box<dyn FetchConnection>
        })
    }
}
