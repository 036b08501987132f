//! Stores a group's classic members in as many records as they need. The metadata of stream
//! processors can exceed the size limit of a single record.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_wire::internal::{ClassicChunk, ClassicGroupValue};
use prost::Message;

use super::records;
use crate::coordinator::EncodedRecord;

const CHUNK_BYTES: usize = 256 << 10;
/// Maximum stored size of a group's classic members.
const VALUE_BYTES_MAX: usize = 16 << 20;

/// Tracks how many chunks of one group are in the log.
#[derive(Debug, Default)]
pub(super) struct StoredChunks {
    count: u32,
}

impl StoredChunks {
    /// Reassembles loaded chunks. The value is `None` if a coordinator stopped in the middle of a
    /// write, in which case the members rejoin.
    pub(super) fn load(chunks: &BTreeMap<u32, ClassicChunk>) -> (Self, Option<ClassicGroupValue>) {
        let count = chunks.last_key_value().map_or(0, |(index, _)| index.saturating_add(1));
        let value = chunks.get(&0).and_then(|first| {
            let parts = chunks.range(..first.count).map(|(_, chunk)| &chunk.data[..]);
            let encoded = Bytes::from(parts.collect::<Vec<&[u8]>>().concat());
            let is_intact = crc32c::crc32c(&encoded) == first.checksum;
            ClassicGroupValue::decode(is_intact.then_some(encoded)?).ok()
        });
        (Self { count }, value)
    }

    /// Returns the records that replace the stored value.
    pub(super) fn replace(&mut self, group: &str, value: &ClassicGroupValue) -> Vec<EncodedRecord> {
        let bytes = value.encoded_len();
        if bytes > VALUE_BYTES_MAX {
            tracing::warn!(
                group,
                bytes,
                limit = VALUE_BYTES_MAX,
                "a group's member metadata is too large to store, so the group will rebalance when its coordinator changes"
            );
            return self.truncate(group, 0);
        }
        let encoded = Bytes::from(value.encode_to_vec());
        let count = u32::try_from(bytes.div_ceil(CHUNK_BYTES)).unwrap_or(u32::MAX);
        let checksum = crc32c::crc32c(&encoded);
        let record = |(index, data): (u32, &[u8])| {
            let chunk = ClassicChunk { count, checksum, data: encoded.slice_ref(data) };
            records::classic_chunk(group, index, Some(chunk))
        };
        let mut records: Vec<_> = (0..).zip(encoded.chunks(CHUNK_BYTES)).map(record).collect();
        records.extend(self.truncate(group, count));
        records
    }

    /// Returns tombstones for all chunks but the first `count`.
    pub(super) fn truncate(&mut self, group: &str, count: u32) -> Vec<EncodedRecord> {
        let surplus = count..std::mem::replace(&mut self.count, count);
        surplus.map(|index| records::classic_chunk(group, index, None)).collect()
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::ClassicMemberValue;

    use super::super::records::DecodedRecord;
    use super::*;

    fn value_of(bytes: usize, fill: u8) -> ClassicGroupValue {
        let assignment = vec![fill; bytes].into();
        let members = vec![ClassicMemberValue { assignment, ..Default::default() }];
        ClassicGroupValue { members, ..Default::default() }
    }

    fn apply(log: &mut BTreeMap<u32, ClassicChunk>, records: Vec<EncodedRecord>) {
        for (key, value) in records {
            match records::read(Some(key), value) {
                DecodedRecord::ClassicChunk(_, index, Some(chunk)) => log.insert(index, chunk),
                DecodedRecord::ClassicChunk(_, index, None) => log.remove(&index),
                other => panic!("{other:?}"),
            };
        }
    }

    #[test]
    fn value_round_trips_as_it_grows_and_shrinks() {
        let (mut stored, mut log) = (StoredChunks::default(), BTreeMap::new());
        for (bytes, chunks) in [(10, 1), (CHUNK_BYTES * 3, 4), (CHUNK_BYTES, 2), (0, 1)] {
            let value = value_of(bytes, 7);
            apply(&mut log, stored.replace("g", &value));
            let (reloaded, loaded) = StoredChunks::load(&log);
            assert_eq!((log.len(), loaded), (chunks, Some(value)));
            stored = reloaded;
        }
        apply(&mut log, stored.replace("g", &value_of(VALUE_BYTES_MAX, 7)));
        assert!(log.is_empty(), "an outdated value must not outlive one that is too large");
    }

    #[test]
    fn partly_written_value_is_discarded() {
        let (mut stored, mut log) = (StoredChunks::default(), BTreeMap::new());
        apply(&mut log, stored.replace("g", &value_of(CHUNK_BYTES * 2, 1)));
        let mut records = stored.replace("g", &value_of(CHUNK_BYTES * 2, 2));
        records.pop();
        apply(&mut log, records);
        assert_eq!(StoredChunks::load(&log).1, None);
    }
}
