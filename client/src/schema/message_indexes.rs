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

/// The messages of a file that an event can be: all but the entry types of maps.
#[derive(Debug)]
pub(super) struct Messages(Vec<Declaration>);

/// A message's full name and its position in the file.
#[derive(Clone, Debug, Default)]
struct Declaration {
    name: String,
    indexes: Vec<usize>,
    /// The indexes if the entry types of maps are not counted. Java's serializer writes these when
    /// it normalizes a schema or works from source text.
    indexes_without_maps: Vec<usize>,
}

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
        let package = Declaration { name: file.package().to_owned(), ..Declaration::default() };
        messages.add(&package, &file.message_type);
        messages
    }

    fn add(&mut self, parent: &Declaration, messages: &[DescriptorProto]) {
        let separator = if parent.name.is_empty() { "" } else { "." };
        let declared = messages.iter().enumerate().filter(|(_, message)| !is_map_entry(message));
        for (without_maps, (index, message)) in declared.enumerate() {
            let declaration = Declaration {
                name: format!("{}{separator}{}", parent.name, message.name()),
                indexes: [&parent.indexes[..], &[index]].concat(),
                indexes_without_maps: [&parent.indexes_without_maps[..], &[without_maps]].concat(),
            };
            self.0.push(declaration.clone());
            self.add(&declaration, &message.nested_type);
        }
    }

    pub(super) fn indexes_of(&self, name: &str) -> Option<&[usize]> {
        self.0.iter().find(|message| message.name == name).map(|message| &*message.indexes)
    }

    /// Returns the message that an event's indexes identify, by the same rule as the broker.
    pub(super) fn name_at(&self, indexes: &[usize]) -> Option<&str> {
        let exact = self.0.iter().find(|message| message.indexes == indexes);
        let found = exact.or_else(|| self.0.iter().find(|it| it.indexes_without_maps == indexes));
        found.map(|message| &*message.name)
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.0.iter().map(|message| &*message.name).collect()
    }
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

#[cfg(test)]
mod tests {
    use prost_types::MessageOptions;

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

    #[test]
    fn nested_message_is_found_whether_or_not_map_entries_are_counted() {
        let message = |name: &str, nested_type| DescriptorProto {
            name: Some(name.to_owned()),
            nested_type,
            ..DescriptorProto::default()
        };
        let options = MessageOptions { map_entry: Some(true), ..MessageOptions::default() };
        let entry = DescriptorProto { options: Some(options), ..message("TagsEntry", vec![]) };
        let messages = Messages::of(&FileDescriptorProto {
            package: Some("shop".to_owned()),
            message_type: vec![message("Order", vec![entry, message("Line", vec![])])],
            ..FileDescriptorProto::default()
        });
        assert_eq!(messages.names(), ["shop.Order", "shop.Order.Line"]);
        assert_eq!(messages.indexes_of("shop.Order.Line").unwrap(), [0, 1]);
        assert_eq!(messages.name_at(&[0, 1]), Some("shop.Order.Line"));
        assert_eq!(messages.name_at(&[0, 0]), Some("shop.Order.Line"));
        assert_eq!(messages.name_at(&[0, 2]), None);
    }
}
