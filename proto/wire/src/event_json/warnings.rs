//! Detects input that can be published, but probably not as the user intends.

use std::collections::HashMap;
use std::fmt;
use std::hash::{BuildHasher, Hash};
use std::mem::discriminant;
use std::ops::Range;

use super::{Event, Location};

/// Bounds the memory. The order of further partitions and keys is not checked.
const ENTRIES_MAX: usize = 500_000;
/// The years 2001 to 2286, in seconds.
const PLAUSIBLE_SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;
/// A timestamp's likely unit, and how many of it make a second.
const OTHER_UNITS: [(&str, i64); 3] =
    [("seconds", 1), ("microseconds", 1_000_000), ("nanoseconds", 1_000_000_000)];

/// A likely mistake in the input. Its text is ASCII and quotes no input, so it fits an HTTP header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Warning {
    /// The event comes from a list of messages or dead letters.
    Preview,
    /// An object has a field twice, which released versions accept.
    RepeatedField { line: u64, name: &'static str },
    /// `timestamp_ms` would be a recent time in another unit.
    TimestampUnit { line: u64, unit: &'static str },
    /// A partition's offsets decrease, as with the parts of a download in the wrong order.
    LogOrder { line: u64, partition: u32, offset: i64, previous_offset: i64 },
    /// A key's older event follows a newer one. Its topic has probably gained partitions.
    KeyOrder { line: u64, partition: u32, previous_partition: u32 },
}

impl fmt::Display for Warning {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Preview => formatter.write_str(
                "lists of messages and dead letters omit headers, and show data that has a schema \
                 as text: for exact copies, read the topic",
            ),
            Self::RepeatedField { line, name } => {
                write!(formatter, "line {line} repeats the field '{name}'; only the last is used")
            }
            Self::TimestampUnit { line, unit } => write!(
                formatter,
                "line {line} has a timestamp_ms that looks like {unit}, but is stored as milliseconds"
            ),
            Self::LogOrder { line, partition, offset, previous_offset } => write!(
                formatter,
                "the input is not in log order: line {line} has offset {offset} of partition \
                 {partition}, after offset {previous_offset}; older events are published after \
                 newer ones"
            ),
            Self::KeyOrder { line, partition, previous_partition } => write!(
                formatter,
                "line {line}, from partition {partition}, is published after a newer event with its \
                 key from partition {previous_partition}, so compaction would keep the older value; \
                 sort the events by time; if they are one per line, use jq -s 'sort_by(.timestamp_ms)'"
            ),
        }
    }
}

/// The first warning of each kind in one input.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    found: Vec<Warning>,
    /// The last offset of each source partition, by hash.
    offsets: HashMap<u64, i64>,
    /// The last partition and timestamp of each key, by hash.
    keys: HashMap<u64, (u32, i64)>,
}

impl Warnings {
    pub(super) fn found(&self) -> &[Warning] {
        &self.found
    }

    pub(super) fn add(&mut self, warning: Warning) {
        if self.found.iter().all(|known| discriminant(known) != discriminant(&warning)) {
            self.found.push(warning);
        }
    }

    pub(super) fn check(&mut self, event: &Event) {
        match &event.location {
            Ok(Location { topic, partition: Some(partition), offset: Some(offset) }) => {
                self.check_log_order(event.line, topic.as_deref(), *partition, *offset);
                self.check_key_order(event, topic.as_deref(), *partition);
            }
            // A copy keeps whatever timestamp was stored, so only other events are checked.
            _ => self.check_timestamp(event),
        }
    }

    fn check_timestamp(&mut self, event: &Event) {
        let Some(timestamp) = event.record.timestamp_ms else { return };
        for (unit, per_second) in OTHER_UNITS {
            if PLAUSIBLE_SECONDS.contains(&(timestamp / per_second)) {
                self.add(Warning::TimestampUnit { line: event.line, unit });
            }
        }
    }

    fn check_log_order(&mut self, line: u64, topic: Option<&str>, partition: u32, offset: i64) {
        // Without a topic, the input may be several topics one after another.
        if let Some(topic) = topic
            && let Some(previous_offset) = replace(&mut self.offsets, (topic, partition), offset)
            && previous_offset > offset
        {
            self.add(Warning::LogOrder { line, partition, offset, previous_offset });
        }
    }

    fn check_key_order(&mut self, event: &Event, topic: Option<&str>, partition: u32) {
        if let Some(key) = &event.record.key
            && let Some(timestamp_ms) = event.record.timestamp_ms
            && let Some((previous_partition, previous_ms)) =
                replace(&mut self.keys, (topic, key), (partition, timestamp_ms))
            && previous_partition != partition
            && previous_ms > timestamp_ms
        {
            self.add(Warning::KeyOrder { line: event.line, partition, previous_partition });
        }
    }
}

/// Stores `value` if there is room, and returns the previous value of `key`.
fn replace<T>(last: &mut HashMap<u64, T>, key: impl Hash, value: T) -> Option<T> {
    let hash = last.hasher().hash_one(key);
    if last.len() >= ENTRIES_MAX && !last.contains_key(&hash) {
        return None;
    }
    last.insert(hash, value)
}
