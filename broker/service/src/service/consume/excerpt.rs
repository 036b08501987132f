//! Cuts a stored batch to a reader's quota.

use bytes::Bytes;
use highwater_wire::batch::{BatchHeader, BatchView, Compression};

/// The approximate maximum number of excerpts per batch. Each one costs a pass over the whole
/// batch.
const EXCERPTS_MAX: usize = 32;

/// Returns the part of `batch` that starts at offset `from` and fits into `bytes_max`, and the
/// offset after it. Returns `None` if the batch should be sent as stored.
pub(super) fn excerpt(batch: &Bytes, from: u64, bytes_max: u64) -> Option<(Bytes, u64)> {
    let (header, from) = (BatchHeader::read(batch).ok()?, i64::try_from(from).ok()?);
    let bytes_max = usize::try_from(bytes_max).ok()?.max(batch.len() / EXCERPTS_MAX);
    let fits = batch.len() <= bytes_max && header.base_offset >= from;
    if fits || header.compression().ok()? != Compression::None {
        return None;
    }
    // Parsing verifies the checksum. Without that check, the excerpt's new checksum would hide
    // corruption.
    let part = BatchView::parse(batch.clone()).ok()?.excerpt(from, bytes_max)?;
    let next_offset = BatchHeader::read(&part).ok()?.last_offset().checked_add(1)?;
    Some((part, u64::try_from(next_offset).ok()?))
}
