//! Writes a map as a JSON object, sorted by key. Of entries with one key, the last counts.

use std::cmp::Ordering;

use prost_types::field_descriptor_proto::Type;

use super::scalar::{integer, low};
use super::{Decoder, Mismatch, Occurrence, run_of};
use crate::protobuf::types::Field;
use crate::protobuf::wire::Value;

/// How much of a key an error's path shows.
const KEY_CHARS_SHOWN: usize = 40;

/// A key in 8 bytes: a number's bits, or the start and end of a string in the payload.
#[derive(Clone, Copy)]
struct Key(u64);

impl Key {
    fn new(value: &Value) -> Self {
        let range = value.range();
        Self(value.bits() | (range.start as u64) << 32 | range.end as u64)
    }

    fn text(self) -> Value {
        Value::Delimited(low(self.0 >> 32) as usize..low(self.0) as usize)
    }

    fn compare(self, other: Self, kind: Type, payload: &[u8]) -> Ordering {
        match kind {
            Type::String => payload[self.text().range()].cmp(&payload[other.text().range()]),
            _ => integer(kind, self.0).cmp(&integer(kind, other.0)),
        }
    }
}

impl<'a> Decoder<'a> {
    pub(super) fn write_map(&mut self, map: &'a Field, run: &[Occurrence]) -> Result<(), Mismatch> {
        let (payload, (key_field, value_field)) = (self.payload, self.types.map_fields(map));
        let compare = |a: Key, b: Key| a.compare(b, key_field.kind, payload);
        let mut entries = Vec::with_capacity(run.len());
        for &entry in run {
            let fields = self.locate_entry(map, entry)?;
            entries.push((Key::new(&self.last_value(run_of(key_field, &fields))?), entry));
        }
        entries.sort_unstable_by(|a, b| compare(a.0, b.0).then(b.1.cmp(&a.1)));
        entries.dedup_by(|a, b| compare(a.0, b.0).is_eq());

        self.open('{')?;
        for (key, entry) in entries {
            self.separate()?;
            let start = self.out.len();
            match key_field.kind {
                Type::String => self.write_text(self.text(&key.text())?)?,
                Type::Bool => self.write(format_args!("\"{}\"", key.0 != 0)),
                kind => self.write(format_args!("\"{}\"", integer(kind, key.0))),
            }
            let written = start..self.out.len();
            self.out.push(':');
            let fields = self.locate_entry(map, entry)?;
            self.write_field(value_field, run_of(value_field, &fields)).map_err(|mismatch| {
                let key = self.out[written].chars().take(KEY_CHARS_SHOWN);
                mismatch.in_element(key.collect::<String>())
            })?;
        }
        self.close('}');
        Ok(())
    }

    fn locate_entry(
        &mut self,
        map: &Field,
        entry: Occurrence,
    ) -> Result<Vec<Occurrence>, Mismatch> {
        let body = self.value_at(entry)?.range();
        self.locate(&self.types.messages[map.target], body)
    }
}
