//! The body of the Kafka fuzz target: decodes arbitrary bytes with an arbitrary request schema.

use bytes::Bytes;

// This module does not depend on the rest of the broker.
#[expect(dead_code, reason = "only the decoder is fuzzed")]
#[path = "../../broker/kafka/src/kafka/wire.rs"]
mod wire;

use wire::{ProtocolError, Reader};

/// The number of fields in a schema. The first bytes of the input select their types.
const FIELDS: usize = 12;

/// Decodes in the classic and flexible encodings. A list must not have more items than the input
/// has bytes.
pub(crate) fn read(data: &[u8]) {
    let Some((schema, body)) = data.split_at_checked(FIELDS) else { return };
    for is_flexible in [false, true] {
        let mut reader = Reader::new(Bytes::copy_from_slice(body), is_flexible);
        let _ = fields(&mut reader, schema, body.len());
    }
}

fn fields(reader: &mut Reader, schema: &[u8], bytes: usize) -> Result<(), ProtocolError> {
    for (at, kind) in schema.iter().enumerate() {
        match kind % 10 {
            0 => drop(reader.i8()?),
            1 => drop(reader.i16()?),
            2 => drop(reader.i32()?),
            3 => drop(reader.i64()?),
            4 => drop(reader.uuid()?),
            5 => drop(reader.boolean()?),
            6 => drop(reader.nullable_string()?),
            7 => drop(reader.nullable_bytes()?),
            8 => reader.tags()?,
            _ => {
                let rest = &schema[at + 1..];
                // In real requests every list item takes at least one byte.
                let item =
                    |reader: &mut Reader| reader.i8().and_then(|_| fields(reader, rest, bytes));
                assert!(reader.list(item)?.len() <= bytes);
                return Ok(());
            }
        }
    }
    Ok(())
}
