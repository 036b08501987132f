//! Parses individual records in place, and defines the owned [`RecordView`] that readers get.
//!
//! Parsing does not allocate, except for the header list of a view.

use bytes::Bytes;

use super::RECORD_HEADERS_MAX;
use super::varint::{Cursor, Problem};

/// The minimum size of a record: length, attributes, two deltas, two null lengths, header count.
pub(super) const RECORD_ENCODED_BYTES_MIN: usize = 7;

/// A decoded record. Its byte fields are slices of the batch, or of its decompressed records, and
/// keep that buffer alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordView {
    /// The record's offset: the batch's base offset plus its delta.
    pub offset: i64,
    /// The create time, or the append time in a log-append-time batch, in milliseconds since the
    /// Unix epoch.
    pub timestamp_ms: i64,
    /// The key, if there is one.
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// Header keys and values, in order. The keys are UTF-8 if the batch passed `validate`.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

impl RecordView {
    /// Returns the total size of the key, value, header keys and header values.
    pub fn payload_bytes(&self) -> usize {
        let len_or_zero = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers: usize =
            self.headers.iter().map(|(key, value)| key.len() + len_or_zero(value)).sum();
        len_or_zero(&self.key) + len_or_zero(&self.value) + headers
    }
}

/// What a reader can select a record by, borrowed from its batch.
pub struct RecordEnvelope<'a> {
    /// The record's offset.
    pub offset: i64,
    /// The key, if there is one.
    pub key: Option<&'a [u8]>,
    pub(super) headers: HeaderRefs<'a>,
}

impl<'a> RecordEnvelope<'a> {
    /// Returns the header keys and values, in order. It stops at a malformed header, which no
    /// validated batch has.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone + use<'a> {
        self.headers.clone().map_while(Result::ok)
    }
}

impl std::fmt::Debug for RecordEnvelope<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecordEnvelope").field("offset", &self.offset).finish_non_exhaustive()
    }
}

/// A record borrowed from its batch. Its headers are parsed lazily.
pub(super) struct RecordRef<'a> {
    pub(super) attributes: u8,
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: HeaderRefs<'a>,
}

impl<'a> RecordRef<'a> {
    /// Reads the record at `cursor` and advances past it.
    #[inline(always)]
    pub(super) fn read(cursor: &mut Cursor<'a>) -> Result<Self, Problem> {
        let length = cursor.varint()?;
        let length = usize::try_from(length).map_err(|_| "its length is negative")?;
        let mut body = Cursor::new(cursor.take(length)?);
        let attributes = body.byte()?;
        let timestamp_delta = body.varlong()?;
        let offset_delta = body.varint()?;
        let key = nullable(&mut body)?;
        let value = nullable(&mut body)?;
        let count = body.varint()?;
        let count = u32::try_from(count).map_err(|_| "its header count is negative")?;
        if count == 0 && !body.rest().is_empty() {
            return Err(TRAILING_BYTES);
        }
        let headers = HeaderRefs { left: count, body };
        Ok(Self { attributes, timestamp_delta, offset_delta, key, value, headers })
    }
}

const TRAILING_BYTES: Problem = "bytes follow its last header";

/// Iterates over a record's headers. Yields an error if they are malformed or have trailing bytes.
#[derive(Clone)]
pub(super) struct HeaderRefs<'a> {
    left: u32,
    body: Cursor<'a>,
}

impl HeaderRefs<'_> {
    /// Returns the header count that the record declares.
    pub(super) fn declared_count(&self) -> u32 {
        self.left
    }
}

impl<'a> Iterator for HeaderRefs<'a> {
    type Item = Result<(&'a [u8], Option<&'a [u8]>), Problem>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            return None;
        }
        self.left -= 1;
        let header = read_header(&mut self.body).and_then(|header| {
            if self.left == 0 && !self.body.rest().is_empty() {
                Err(TRAILING_BYTES)
            } else {
                Ok(header)
            }
        });
        if header.is_err() {
            self.left = 0;
        }
        Some(header)
    }
}

fn read_header<'a>(body: &mut Cursor<'a>) -> Result<(&'a [u8], Option<&'a [u8]>), Problem> {
    let key = nullable(body)?.ok_or("a header has no key")?;
    Ok((key, nullable(body)?))
}

/// Reads a varint length and that many bytes. A length of -1 means null.
#[inline(always)]
fn nullable<'a>(body: &mut Cursor<'a>) -> Result<Option<&'a [u8]>, Problem> {
    match body.varint()? {
        -1 => Ok(None),
        length => {
            let length = usize::try_from(length).map_err(|_| "a length is negative")?;
            Ok(Some(body.take(length)?))
        }
    }
}

/// Reads all headers as slices of `buffer`, which must contain them. The list is not preallocated,
/// because the declared count is untrusted.
pub(super) fn owned_headers(
    buffer: &Bytes,
    headers: HeaderRefs<'_>,
) -> Result<Vec<(Bytes, Option<Bytes>)>, Problem> {
    if headers.declared_count() > RECORD_HEADERS_MAX {
        return Err("it has too many headers");
    }
    let mut owned = Vec::new();
    for header in headers {
        let (key, value) = header?;
        owned.push((buffer.slice_ref(key), value.map(|value| buffer.slice_ref(value))));
    }
    Ok(owned)
}
