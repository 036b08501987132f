//! Protobuf encoding of the messages that the raft crate serializes itself.
//!
//! Raft decodes configuration changes from proposed entries, and computes the size of entries. The
//! network and the log use separate encodings.

use std::any::Any;
use std::io::{self, Read as _};
use std::sync::LazyLock;

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::encoded_len_varint;
use protobuf::reflect::MessageDescriptor;
use protobuf::{
    Clear, CodedInputStream, CodedOutputStream, Message, ProtobufResult, UnknownFields,
};

use crate::eraftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, Entry,
    EntryType,
};

#[derive(Clone, PartialEq, prost::Message)]
struct EncodedEntry {
    #[prost(int32, tag = "1")]
    entry_type: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
    #[prost(bool, tag = "5")]
    sync_log: bool,
    #[prost(bytes = "bytes", tag = "6")]
    context: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct EncodedSingle {
    #[prost(int32, tag = "1")]
    change_type: i32,
    #[prost(uint64, tag = "2")]
    node_id: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct EncodedChangeV2 {
    #[prost(int32, tag = "1")]
    transition: i32,
    #[prost(message, repeated, tag = "2")]
    changes: Vec<EncodedSingle>,
    #[prost(bytes = "bytes", tag = "3")]
    context: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct EncodedChange {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(int32, tag = "2")]
    change_type: i32,
    #[prost(uint64, tag = "3")]
    node_id: u64,
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
}

impl From<Entry> for EncodedEntry {
    fn from(entry: Entry) -> Self {
        let Entry { entry_type, term, index, data, context, sync_log } = entry;
        Self { entry_type: entry_type as i32, term, index, data, sync_log, context }
    }
}

impl From<EncodedEntry> for Entry {
    fn from(encoded: EncodedEntry) -> Self {
        let EncodedEntry { entry_type, term, index, data, sync_log, context } = encoded;
        Self { entry_type: EntryType::from(entry_type), term, index, data, context, sync_log }
    }
}

impl From<ConfChangeV2> for EncodedChangeV2 {
    fn from(change: ConfChangeV2) -> Self {
        let single = |single: ConfChangeSingle| EncodedSingle {
            change_type: single.change_type as i32,
            node_id: single.node_id,
        };
        Self {
            transition: change.transition as i32,
            changes: change.changes.into_iter().map(single).collect(),
            context: change.context,
        }
    }
}

impl From<EncodedChangeV2> for ConfChangeV2 {
    fn from(encoded: EncodedChangeV2) -> Self {
        let single = |single: EncodedSingle| ConfChangeSingle {
            change_type: ConfChangeType::from(single.change_type),
            node_id: single.node_id,
        };
        Self {
            transition: ConfChangeTransition::from(encoded.transition),
            changes: encoded.changes.into_iter().map(single).collect(),
            context: encoded.context,
        }
    }
}

impl From<ConfChange> for EncodedChange {
    fn from(change: ConfChange) -> Self {
        let ConfChange { change_type, node_id, context, id } = change;
        Self { id, change_type: change_type as i32, node_id, context }
    }
}

impl From<EncodedChange> for ConfChange {
    fn from(encoded: EncodedChange) -> Self {
        let EncodedChange { id, change_type, node_id, context } = encoded;
        Self { change_type: ConfChangeType::from(change_type), node_id, context, id }
    }
}

fn merged<E: prost::Message>(mut before: E, bytes: &[u8]) -> ProtobufResult<E> {
    before.merge(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(before)
}

/// Implements rust-protobuf's `Message` with prost's codec.
///
/// Raft calls only the first three methods. The messages have no descriptor and keep no unknown
/// fields, so `descriptor` and `mut_unknown_fields` panic.
macro_rules! encoded_as {
    ($message:ty, $encoded:ty, $size:expr) => {
        impl Message for $message {
            #[inline]
            fn compute_size(&self) -> u32 {
                let size: fn(&Self) -> usize = $size;
                u32::try_from(size(self)).unwrap_or(u32::MAX)
            }

            fn write_to_bytes(&self) -> ProtobufResult<Vec<u8>> {
                Ok(<$encoded>::from(self.clone()).encode_to_vec())
            }

            fn merge_from_bytes(&mut self, bytes: &[u8]) -> ProtobufResult<()> {
                *self = merged(<$encoded>::from(self.clone()), bytes)?.into();
                Ok(())
            }

            fn get_cached_size(&self) -> u32 {
                self.compute_size()
            }

            fn write_to_with_cached_sizes(
                &self,
                output: &mut CodedOutputStream<'_>,
            ) -> ProtobufResult<()> {
                output.write_raw_bytes(&self.write_to_bytes()?)
            }

            fn merge_from(&mut self, input: &mut CodedInputStream<'_>) -> ProtobufResult<()> {
                let mut bytes = Vec::new();
                input.read_to_end(&mut bytes)?;
                self.merge_from_bytes(&bytes)
            }

            fn is_initialized(&self) -> bool {
                true
            }

            fn new() -> Self {
                Self::default()
            }

            fn default_instance() -> &'static Self {
                static DEFAULT: LazyLock<$message> = LazyLock::new(Default::default);
                &DEFAULT
            }

            fn as_any(&self) -> &dyn Any {
                self
            }

            fn descriptor(&self) -> &'static MessageDescriptor {
                panic!("{} has no descriptor", stringify!($message))
            }

            fn get_unknown_fields(&self) -> &UnknownFields {
                static NONE: LazyLock<UnknownFields> = LazyLock::new(UnknownFields::new);
                &NONE
            }

            fn mut_unknown_fields(&mut self) -> &mut UnknownFields {
                panic!("{} cannot store unknown fields", stringify!($message))
            }
        }

        impl Clear for $message {
            fn clear(&mut self) {
                *self = Self::default();
            }
        }
    };
}

encoded_as!(Entry, EncodedEntry, entry_size);
encoded_as!(ConfChangeV2, EncodedChangeV2, |it| EncodedChangeV2::from(it.clone()).encoded_len());
encoded_as!(ConfChange, EncodedChange, |it| EncodedChange::from(it.clone()).encoded_len());

/// Computes an entry's encoded size without copying it, since this runs for every entry sent.
#[inline]
fn entry_size(entry: &Entry) -> usize {
    let number = |value: u64| if value == 0 { 0 } else { 1 + encoded_len_varint(value) };
    let bytes = |value: &Bytes| match value.len() {
        0 => 0,
        length => 1 + encoded_len_varint(length as u64) + length,
    };
    number(entry.entry_type as u64)
        + number(entry.term)
        + number(entry.index)
        + bytes(&entry.data)
        + number(u64::from(entry.sync_log))
        + bytes(&entry.context)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry() -> Entry {
        Entry {
            entry_type: EntryType::EntryConfChangeV2,
            term: 300,
            index: 70_000,
            data: Bytes::from_static(&[7; 200]),
            context: Bytes::from_static(b"context"),
            sync_log: true,
        }
    }

    #[test]
    fn computed_size_matches_the_encoded_size() {
        for entry in [entry(), Entry::default(), Entry { term: 5, ..Entry::default() }] {
            assert_eq!(entry.compute_size() as usize, entry.write_to_bytes().unwrap().len());
        }
    }

    #[test]
    fn messages_round_trip() {
        let mut read = Entry::default();
        read.merge_from_bytes(&entry().write_to_bytes().unwrap()).unwrap();
        assert_eq!(read, entry());

        let old = ConfChange {
            change_type: ConfChangeType::AddLearnerNode,
            node_id: 9,
            context: Bytes::from_static(b"why"),
            id: 4,
        };
        let mut read = ConfChange::default();
        read.merge_from_bytes(&old.write_to_bytes().unwrap()).unwrap();
        assert_eq!(read, old);
    }

    #[test]
    fn delimited_messages_round_trip_through_one_stream() {
        let entries = [entry(), Entry::default(), Entry { term: 5, ..Entry::default() }];
        let mut bytes = Vec::new();
        for entry in &entries {
            entry.write_length_delimited_to_vec(&mut bytes).unwrap();
        }
        let mut input = CodedInputStream::from_bytes(&bytes);
        for entry in entries {
            assert_eq!(input.read_message::<Entry>().unwrap(), entry);
        }
        assert!(input.eof().unwrap());
    }

    /// The input of RUSTSEC-2024-0437, which `deny.toml` ignores.
    #[test]
    fn deeply_nested_unknown_groups_are_rejected() {
        let start_of_group_15 = (15 << 3) | 3;
        let bytes = vec![start_of_group_15; 1 << 20];
        let error = ConfChangeV2::default().merge_from_bytes(&bytes).unwrap_err();
        assert!(error.to_string().contains("recursion limit"), "{error}");
    }

    /// The expected bytes are what rust-protobuf 2.28 writes for the same change.
    #[test]
    fn conf_change_encoding_matches_rust_protobuf() {
        let change = ConfChangeV2 {
            transition: ConfChangeTransition::Explicit,
            changes: vec![
                ConfChangeSingle { change_type: ConfChangeType::AddNode, node_id: 300 },
                ConfChangeSingle { change_type: ConfChangeType::RemoveNode, node_id: 2 },
            ],
            context: Bytes::from_static(b"c"),
        };
        let bytes = [8, 2, 18, 3, 16, 0xac, 2, 18, 4, 8, 1, 16, 2, 26, 1, b'c'];
        assert_eq!(change.write_to_bytes().unwrap(), bytes);
        let mut read = ConfChangeV2::default();
        read.merge_from_bytes(&bytes).unwrap();
        assert_eq!(read, change);
        assert!(read.merge_from_bytes(&[8]).is_err());
    }
}
