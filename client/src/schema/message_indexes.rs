//! Protobuf's message indexes, which identify a message by its position in a `.proto` file.
//!
//! They follow the schema's ID: a count and then one index for each level of nesting, all as zigzag
//! varints. The count 0 stands for the file's first message.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use prost::encoding::{decode_varint, encode_varint};
use prost_types::{DescriptorProto, FileDescriptorProto};

use crate::error::AdminError;

/// The deepest nesting of messages, which is also protoc's limit.
const DEPTH_MAX: usize = 32;

/// Splits a payload into its message indexes and the message.
pub(super) fn split(mut payload: &[u8]) -> Result<(Vec<usize>, &[u8]), String> {
    let mut read = || {
        let zigzag = decode_varint(&mut payload).ok().filter(|zigzag| zigzag & 1 == 0)?;
        usize::try_from(zigzag >> 1).ok()
    };
    let indexes = match read() {
        Some(0) => Some(vec![0]),
        Some(count @ 1..=DEPTH_MAX) => (0..count).map(|_| read()).collect(),
        _ => None,
    };
    let indexes = indexes.ok_or("its schema ID is not followed by valid message indexes")?;
    Ok((indexes, payload))
}

/// Appends message indexes in the form that [`split`] reads.
pub(super) fn write(indexes: &[usize], out: &mut Vec<u8>) {
    if indexes == [0] {
        return out.push(0);
    }
    for number in std::iter::once(&indexes.len()).chain(indexes) {
        encode_varint((*number as u64) << 1, out);
    }
}

/// The full name and the indexes of every message in a file.
#[derive(Debug)]
pub(super) struct Messages(Vec<(String, Vec<usize>)>);

impl Messages {
    /// Reads the base64 descriptor that the registry returns.
    pub(super) fn from_serialized(text: &str) -> Result<Self, AdminError> {
        let bytes = BASE64_STANDARD.decode(text).ok();
        let file = bytes.and_then(|bytes| FileDescriptorProto::decode(&*bytes).ok());
        let what = || "the schema is not a base64 FileDescriptorProto".to_owned();
        file.map(|file| Self::of(&file)).ok_or_else(|| AdminError::Malformed { what: what() })
    }

    pub(super) fn of(file: &FileDescriptorProto) -> Self {
        let mut messages = Self(Vec::new());
        messages.add(file.package(), &[], &file.message_type);
        messages
    }

    fn add(&mut self, scope: &str, parent: &[usize], messages: &[DescriptorProto]) {
        for (index, message) in messages.iter().enumerate() {
            let separator = if scope.is_empty() { "" } else { "." };
            let name = format!("{scope}{separator}{}", message.name());
            let indexes = [parent, &[index]].concat();
            self.0.push((name.clone(), indexes.clone()));
            self.add(&name, &indexes, &message.nested_type);
        }
    }

    pub(super) fn indexes_of(&self, name: &str) -> Option<&[usize]> {
        self.0.iter().find(|message| message.0 == name).map(|message| &*message.1)
    }

    pub(super) fn name_at(&self, indexes: &[usize]) -> Option<&str> {
        self.0.iter().find(|message| message.1 == indexes).map(|message| &*message.0)
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.0.iter().map(|message| &*message.0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_are_zigzag_varints_with_a_short_form_for_the_first_message() {
        let cases: [(&[usize], &[u8]); 4] =
            [(&[0], &[0]), (&[1], &[2, 2]), (&[0, 0], &[4, 0, 0]), (&[64, 3], &[4, 128, 1, 6])];
        for (indexes, encoded) in cases {
            let mut out = Vec::new();
            write(indexes, &mut out);
            assert_eq!(out, encoded);
            out.push(8);
            assert_eq!(split(&out).unwrap(), (indexes.to_vec(), &[8][..]));
        }
    }

    #[test]
    fn truncated_negative_and_excessive_indexes_are_rejected() {
        for payload in [&[][..], &[4, 0], &[1], &[2, 3], &[0xfe, 0xff, 0xff, 0xff, 0x0f], &[0x80]] {
            assert!(split(payload).is_err(), "{payload:?}");
        }
    }
}
