//! Checks which schemas the values of a batch identify.

use super::record::RecordRef;
use super::varint::Cursor;
use super::{BatchError, BatchHeader, Compression, HEADER_BYTES, codec};
use crate::schema::{Framed, SchemaKey, VALUE_SCHEMA_HEADER};

/// A record whose value does not have an accepted schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaMismatch {
    /// Position of the record, from 0.
    pub index: u32,
    /// The schema that the value identifies, if any.
    pub schema: Option<SchemaKey>,
}

impl SchemaMismatch {
    /// Checks one record. `header` is the value of its last [`VALUE_SCHEMA_HEADER`]. A tombstone
    /// needs no schema.
    #[inline]
    pub fn of_record(
        index: u32,
        header: Option<&[u8]>,
        value: Option<&[u8]>,
        accepts: impl FnOnce(SchemaKey) -> bool,
    ) -> Option<Self> {
        let schema = Framed::parse(header, value?).map(|framed| framed.schema);
        (!schema.is_some_and(accepts)).then_some(Self { index, schema })
    }

    /// Returns the first mismatch in a validated batch. Allocates only to decompress.
    ///
    /// # Errors
    /// If the batch is malformed, or its records exceed `decompressed_bytes_max`.
    pub fn first_in(
        batch: &[u8],
        decompressed_bytes_max: usize,
        mut accepts: impl FnMut(SchemaKey) -> bool,
    ) -> Result<Option<Self>, BatchError> {
        let header = BatchHeader::read(batch)?;
        let encoded = &batch[HEADER_BYTES..];
        let decompressed;
        let mut cursor = Cursor::new(match header.compression()? {
            Compression::None => encoded,
            compression => {
                decompressed = codec::decompress(
                    compression,
                    encoded,
                    decompressed_bytes_max,
                    codec::Source::Accepted,
                )?;
                &decompressed[..]
            }
        });
        for index in 0..header.record_count.max(0).cast_unsigned() {
            let malformed = |problem| BatchError::InvalidRecord { index, problem };
            let record = RecordRef::read(&mut cursor).map_err(malformed)?;
            let mut schema_header = None;
            for header in record.headers {
                let (key, value) = header.map_err(malformed)?;
                if key == VALUE_SCHEMA_HEADER.as_bytes() {
                    schema_header = value;
                }
            }
            let mismatch = Self::of_record(index, schema_header, record.value, &mut accepts);
            if mismatch.is_some() {
                return Ok(mismatch);
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::BatchBuilder;
    use crate::schema::KEY_SCHEMA_HEADER;

    const KNOWN: &[u8] = b"\0\0\0\0\x07";
    const UNKNOWN: &[u8] = b"\0\0\0\0\x08";

    type Headers<'a> = &'a [(&'a str, Option<&'a [u8]>)];

    fn accepts(schema: SchemaKey) -> bool {
        schema == SchemaKey::Id(7)
    }

    #[test]
    fn first_record_without_an_accepted_schema_is_found_under_every_codec() {
        let (known, unknown) =
            ((VALUE_SCHEMA_HEADER, Some(KNOWN)), (VALUE_SCHEMA_HEADER, Some(UNKNOWN)));
        let other = Some(Some(SchemaKey::Id(8)));
        let cases: [(Option<&[u8]>, Headers<'_>, _); 9] = [
            (Some(KNOWN), &[], None),
            (None, &[unknown], None),
            (Some(b"plain"), &[unknown, known], None),
            (Some(KNOWN), &[(VALUE_SCHEMA_HEADER, None)], None),
            (Some(UNKNOWN), &[], other),
            (Some(KNOWN), &[known, unknown], other),
            (Some(b""), &[], Some(None)),
            (Some(&KNOWN[..4]), &[], Some(None)),
            (Some(b"plain"), &[(KEY_SCHEMA_HEADER, Some(KNOWN))], Some(None)),
        ];
        for codec in Compression::ALL {
            for (value, headers, expected) in cases {
                let mut builder = BatchBuilder::new(codec);
                builder.push(0, None, Some(KNOWN), &[]).unwrap();
                builder.push(0, None, value, headers).unwrap();
                builder.push(0, None, value, headers).unwrap();
                let found = SchemaMismatch::first_in(&builder.build().unwrap(), 1 << 20, accepts);
                let expected = expected.map(|schema| SchemaMismatch { index: 1, schema });
                assert_eq!(found.unwrap(), expected, "{codec:?} {value:?} {headers:?}");
            }
        }
    }

    #[test]
    fn decompression_is_bounded() {
        let mut builder = BatchBuilder::new(Compression::Zstd);
        builder.push(0, None, Some(&[0; 2_000]), &[]).unwrap();
        let found = SchemaMismatch::first_in(&builder.build().unwrap(), 1_000, accepts);
        assert!(matches!(found, Err(BatchError::DecompressedTooLarge { .. })), "{found:?}");
    }
}
