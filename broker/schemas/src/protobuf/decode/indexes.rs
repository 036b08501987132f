//! Reads the message indexes, which say which of a schema's messages a value is.
//!
//! They are a count and that many positions, from the file inwards, all as zigzag varints. A count
//! of 0 stands for the first message.

use crate::limits::DEPTH_MAX;
use crate::protobuf::types::{Message, Types};
use crate::protobuf::wire::{Reader, zigzag};

/// Returns the message, and the position at which its bytes start.
pub(super) fn read<'a>(types: &'a Types, payload: &[u8]) -> Result<(&'a Message, usize), String> {
    let mut reader = Reader::new(payload, 0..payload.len());
    let mut next = || usize::try_from(zigzag(reader.varint().ok()?)).ok();
    let indexes: Option<Vec<usize>> = match next() {
        Some(0) => Some(vec![0]),
        Some(count @ ..=DEPTH_MAX) => (0..count).map(|_| next()).collect(),
        _ => None,
    };
    let indexes = indexes.ok_or(
        "the value does not start with valid message indexes; write it with a schema registry's \
         Protobuf serializer",
    )?;
    // Serializers count the entry types of maps among the nested messages, except Java's when it
    // normalizes or works from source text. No event is a map entry, so that reveals such indexes.
    let message = find(types, &indexes, true).or_else(|| find(types, &indexes, false));
    let message = message.ok_or_else(|| format!("the schema has no message at {indexes:?}"))?;
    Ok((message, reader.position()))
}

fn find<'a>(types: &'a Types, indexes: &[usize], counts_entries: bool) -> Option<&'a Message> {
    let mut siblings = &types.top_level;
    let mut found = None;
    for &index in indexes {
        let messages = siblings.iter().map(|&it| &types.messages[it]);
        let message = messages.filter(|it| counts_entries || !it.is_map_entry).nth(index)?;
        siblings = &message.nested;
        found = Some(message);
    }
    found.filter(|message| !message.is_map_entry)
}
