//! The records of one partition of `__scheduled`. Only their index is in memory.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_wire::batch::BatchView;
use highwater_wire::internal::{
    RecurrenceRecord, ScheduleProducerRecord, ScheduleRecord, ScheduleRouteRecord,
};
use highwater_wire::v1;
use prost::Message;

use super::index::{Index, Timer};
use super::occurrence;
use crate::cluster::GroupId;
use crate::coordinator::{EncodedRecord, StoredRecord};
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Source};

/// The first byte of each kind of key. A leader epoch starts with an empty record of the first.
pub(super) const LEADERSHIP_KEY: u8 = 0;
pub(super) const SCHEDULE_KEY: u8 = 1;
pub(super) const PRODUCER_KEY: u8 = 2;
pub(super) const ROUTE_KEY: u8 = 3;
/// Separates the ID from the topic in a [`qualified_name`].
pub(super) const QUALIFIER: char = '\0';

/// A decoded record. `None` is a tombstone.
pub(super) enum Decoded {
    Leadership,
    Schedule(Bytes, Option<Box<ScheduleRecord>>),
    Producer(Option<ScheduleProducerRecord>),
    Route(GroupId, Option<ScheduleRouteRecord>),
}

impl Decoded {
    pub(super) fn new(
        StoredRecord { offset, key, value }: StoredRecord,
    ) -> Result<Self, BrokerError> {
        let key = key.unwrap_or_default();
        Ok(match key.split_first() {
            Some((&LEADERSHIP_KEY, _)) => Self::Leadership,
            Some((&SCHEDULE_KEY, _)) => Self::Schedule(key.slice(1..), decode(offset, value)?),
            Some((&PRODUCER_KEY, _)) => Self::Producer(decode(offset, value)?),
            Some((&ROUTE_KEY, target)) => {
                let target = target.try_into().map_err(|_| malformed(offset))?;
                Self::Route(GroupId::from_be_bytes(target), decode(offset, value)?)
            }
            _ => return Err(malformed(offset)),
        })
    }
}

fn decode<M: Message + Default>(
    offset: u64,
    value: Option<Bytes>,
) -> Result<Option<M>, BrokerError> {
    value.map(M::decode).transpose().map_err(|_| malformed(offset))
}

fn malformed(offset: u64) -> BrokerError {
    let topic = super::SCHEDULES_TOPIC;
    BrokerError::Internal(format!(
        "the record at offset {offset} of {topic} is missing or malformed"
    ))
}

/// Reads the partition's committed records.
pub(super) trait Log: Send {
    /// Returns consecutive records, among them the one at `offset` if it exists.
    fn read_around(&self, offset: u64) -> Result<Vec<StoredRecord>, BrokerError>;
}

impl Log for PartitionHandle {
    fn read_around(&self, offset: u64) -> Result<Vec<StoredRecord>, BrokerError> {
        let mut records = Vec::new();
        for entry in self.read(offset, 0, Source::Leader)?.entries {
            for record in BatchView::parse(entry.payload)?.records()? {
                records.push(record?.into());
            }
        }
        Ok(records)
    }
}

/// A schedule's record, without the optional fields of its encoding.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) schedule: v1::Schedule,
    pub(super) topic_id: String,
    pub(super) request_ids: Vec<u64>,
    /// By request ID.
    pub(super) fingerprints: BTreeMap<u64, u32>,
    /// The user who created or last replaced it; empty if that is unknown.
    pub(super) user: String,
    pub(super) recurring: Option<RecurrenceRecord>,
    /// Whether it is stored under its [`qualified_name`], because another topic had the ID first.
    pub(super) is_qualified: bool,
}

/// Returns the name that selects one topic's schedule. An ID has no control characters.
pub(super) fn qualified_name(id: &str, topic: &str) -> String {
    format!("{id}{QUALIFIER}{topic}")
}

impl Entry {
    fn key(&self) -> Bytes {
        let v1::Schedule { id, topic, .. } = &self.schedule;
        match self.is_qualified {
            true => key(SCHEDULE_KEY, qualified_name(id, topic).as_bytes()),
            false => key(SCHEDULE_KEY, id.as_bytes()),
        }
    }

    /// Returns the record that enters the topic at the schedule's time.
    pub(super) fn due_record(&self) -> Option<Cow<'_, v1::Record>> {
        let v1::Schedule { id, at_ms, record, .. } = &self.schedule;
        let record = record.as_ref()?;
        Some(self.recurring.as_ref().map_or(Cow::Borrowed(record), |it| {
            Cow::Owned(occurrence::with_identity(record.clone(), id, *at_ms, it.missed_since_ms))
        }))
    }
}

/// Reads and writes records, and keeps the index equal to the log with the queued records.
pub(super) struct Store {
    pub(super) index: Index,
    log: Box<dyn Log>,
    /// The result of the last read. Schedules that are due together are often stored together.
    cached: Vec<StoredRecord>,
    /// The records of this iteration, which start at `log_end`.
    queued: Vec<EncodedRecord>,
    log_end: u64,
    /// The size of the records that this iteration has read and queued.
    pub(super) bytes_read: usize,
    pub(super) bytes_queued: usize,
}

impl Store {
    pub(super) fn new(log: Box<dyn Log>) -> Self {
        let (index, cached, queued) = Default::default();
        Self { index, log, cached, queued, log_end: 0, bytes_read: 0, bytes_queued: 0 }
    }

    /// Sets the offset of the next record. No other writer may use the partition from now on.
    pub(super) fn start(&mut self, log_end: u64) {
        self.log_end = log_end;
    }

    /// Returns a schedule's current record. Compaction keeps those, so it is always readable.
    pub(super) fn read(&mut self, Timer { offset, .. }: Timer) -> Result<Entry, BrokerError> {
        let stored = match offset.checked_sub(self.log_end) {
            Some(position) => {
                usize::try_from(position).ok().and_then(|it| self.queued.get(it)).cloned()
            }
            None => self.read_committed(offset)?,
        };
        let (key, value) = stored.unwrap_or_default();
        let is_qualified = key.contains(&(QUALIFIER as u8));
        self.bytes_read += value.as_ref().map_or(0, Bytes::len);
        match decode(offset, value)? {
            Some(ScheduleRecord {
                schedule: Some(schedule),
                topic_id,
                request_ids,
                fingerprints,
                user,
                recurring,
                ..
            }) => Ok(Entry {
                schedule,
                topic_id,
                request_ids,
                fingerprints,
                user,
                recurring,
                is_qualified,
            }),
            _ => Err(malformed(offset)),
        }
    }

    fn read_committed(&mut self, offset: u64) -> Result<Option<EncodedRecord>, BrokerError> {
        let find = |records: &[StoredRecord]| {
            let position = records.binary_search_by_key(&offset, |it| it.offset).ok()?;
            Some((records[position].key.clone()?, records[position].value.clone()))
        };
        if let Some(value) = find(&self.cached) {
            return Ok(Some(value));
        }
        self.cached = self.log.read_around(offset)?;
        Ok(find(&self.cached))
    }

    /// Queues a schedule's new record.
    pub(super) fn put(&mut self, entry: Entry, metadata_index: u64, now_ms: i64) -> Timer {
        let key = entry.key();
        let Entry { schedule, topic_id, request_ids, mut fingerprints, user, recurring, .. } =
            entry;
        fingerprints.retain(|id, _| request_ids.contains(id));
        let ended_at_ms = if schedule.state() == v1::ScheduleState::Scheduled { 0 } else { now_ms };
        let schedule = Some(schedule);
        let record = ScheduleRecord {
            schedule,
            topic_id,
            metadata_index,
            request_ids,
            ended_at_ms,
            user,
            recurring,
            fingerprints,
        };
        let timer = self.index.insert(&key[1..], self.next_offset(), &record);
        self.queue(key, Some(record.encode_to_vec()));
        timer
    }

    /// Queues a schedule's tombstone.
    pub(super) fn delete(&mut self, entry: &Entry) {
        let key = entry.key();
        self.index.remove(&key[1..]);
        self.queue(key, None);
    }

    pub(super) fn put_producer(&mut self, producer: ScheduleProducerRecord) {
        self.queue(key(PRODUCER_KEY, &[]), Some(producer.encode_to_vec()));
    }

    pub(super) fn put_route(&mut self, target: GroupId, route: Option<ScheduleRouteRecord>) {
        self.queue(key(ROUTE_KEY, &target.to_be_bytes()), route.map(|it| it.encode_to_vec()));
    }

    fn queue(&mut self, key: Bytes, value: Option<Vec<u8>>) {
        self.bytes_queued += key.len() + value.as_ref().map_or(0, Vec::len);
        self.queued.push((key, value.map(Bytes::from)));
    }

    pub(super) fn next_offset(&self) -> u64 {
        self.log_end + self.queued.len() as u64
    }

    /// Takes the iteration's records, with the offset of the first. They must be committed before
    /// the store is used again.
    pub(super) fn take_records(&mut self) -> (u64, Vec<EncodedRecord>) {
        let base_offset = self.log_end;
        self.log_end = self.next_offset();
        // The cached records are slices of a mapped segment, which compaction may want to delete.
        self.cached = Vec::new();
        (self.bytes_read, self.bytes_queued) = (0, 0);
        (base_offset, std::mem::take(&mut self.queued))
    }
}

fn key(kind: u8, rest: &[u8]) -> Bytes {
    [&[kind], rest].concat().into()
}
