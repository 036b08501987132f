//! Detects input that lists events out of order, such as the parts of a download in the wrong
//! order. Publishing it would replace newer values with older ones.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};

use highwater_client::event_json::Location;

/// Bounds the memory. Further partitions and keys are not checked.
const ENTRIES_MAX: usize = 500_000;

/// The last event of each source partition and of each key, by hash.
#[derive(Debug, Default)]
pub(super) struct SourceOrder {
    offsets: HashMap<u64, i64>,
    /// The partition and timestamp. A key is in several partitions if its topic has gained some.
    keys: HashMap<u64, (u32, i64)>,
    has_warned: bool,
}

impl SourceOrder {
    /// Returns a warning for the first event that is out of order.
    pub(super) fn check(
        &mut self,
        line: u64,
        source: &Location,
        key: Option<&[u8]>,
        timestamp_ms: Option<i64>,
    ) -> Option<String> {
        if self.has_warned {
            return None;
        }
        let partition = source.partition?;
        let offset = source.offset?;
        if let Some(topic) = &source.topic
            && let Some(last) = replace_last(&mut self.offsets, (topic, partition), offset)
            && last > offset
        {
            self.has_warned = true;
            return Some(format!(
                "warning: the input is not in log order: line {line} has offset {offset} of partition {partition}, after offset {last}; older events are published after newer ones"
            ));
        }
        let timestamp_ms = timestamp_ms?;
        let (other, last_ms) =
            replace_last(&mut self.keys, (&source.topic, key?), (partition, timestamp_ms))?;
        self.has_warned = other != partition && timestamp_ms < last_ms;
        self.has_warned.then(|| format!(
            "warning: line {line}, from partition {partition}, is published after a newer event with its key from partition {other}, so compaction would keep the older value; sort the input with: jq -s 'sort_by(.timestamp_ms)'"
        ))
    }
}

/// Stores `value` if there is room, and returns the previous value of `key`.
fn replace_last<T>(last: &mut HashMap<u64, T>, key: impl Hash, value: T) -> Option<T> {
    let hash = last.hasher().hash_one(key);
    if last.len() >= ENTRIES_MAX && !last.contains_key(&hash) {
        return None;
    }
    last.insert(hash, value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_step_back_within_a_partition_is_reported() {
        let mut order = SourceOrder::default();
        let sources =
            [("a", 0, 5), ("a", 1, 0), ("b", 0, 0), ("a", 0, 5), ("a", 0, 4), ("a", 0, 3)];
        let warnings = sources.map(|(topic, partition, offset)| {
            let topic = Some(topic.to_owned());
            let source = Location { topic, partition: Some(partition), offset: Some(offset) };
            order.check(1, &source, None, None).is_some()
        });
        assert_eq!(warnings, [false, false, false, false, true, false]);
    }
}
